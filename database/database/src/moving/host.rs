//! What a [move](super) needs from its driver: time, this member ([`Host`]), and the other cluster
//! ([`Source`]). The server and the laboratory implement these traits. The file ends with the
//! helpers through which the rest of the module races futures and proposes steps.
//!
//! The *copy* is what this cluster has of the source. A *step* is a log entry that changes the copy
//! or the state of the move. It names the *epoch* in which it was decided, a number that rises with
//! each new phase, so that the log can refuse a late one. A standby also sends steps to its
//! primary, in an `Exchange`.

#![allow(async_fn_in_trait, reason = "each driver knows whether its own futures are `Send`")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, select};
use synod_machine::Mono;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{KeyChange, LeaseId, Operation, Outcome, Revision, StoreError, View};

use crate::auth::{AuthError, AuthVersion};
use crate::change::Change;
use crate::codec::record;
use crate::move_state::{Fence, MoveChange, MoveState, Step, Users};
use crate::node::{Refusal, Reply};

/// What a primary answers to a step that it does not know. A standby recognizes a primary of
/// version 0.1.4 by these exact words.
pub(super) const UNKNOWN_STEP: &str = "the standby has a newer version than the primary";
/// The end of the error about a member that keeps an entry out of the log, because it may not read
/// its format.
pub(super) const OLDER_MEMBER: &str = "has not started, or runs an older version";

/// The settings of a move.
#[derive(Clone, Copy, Debug)]
pub struct MoveConfig {
    /// The election timeout, called a *unit* of time. The other times are multiples of it.
    pub unit: Duration,
    /// The time between two comparisons of hashes. With zero, there is only a first comparison and
    /// those that orders need.
    pub compare_every: Duration,
    /// Whether the first copy makes this cluster a standby. Afterwards [`MoveState::is_standby`]
    /// counts instead.
    pub is_standby: bool,
    /// Whether this member refuses whatever would change the source.
    pub is_read_only: bool,
    /// The revisions that a forced switch skips. The other cluster must not have made as many.
    pub skipped_revisions: u64,
    /// A known bug, for tests.
    pub flaw: Option<MoveFlaw>,
}

impl MoveConfig {
    /// The time after which a request to the source is taken to have arrived, or to be lost.
    pub fn settling_time(&self) -> Duration {
        self.unit * 3
    }

    /// The wait before the leader begins to send changes to etcd, also after a failure. A member
    /// may act on an old state for one unit, and its last request must settle after that.
    pub(super) fn quiet_time(&self) -> Duration {
        self.unit + self.settling_time()
    }

    /// The wait before a request is repeated.
    pub(super) fn pause(&self) -> Duration {
        self.unit / 20
    }
}

/// A known bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveFlaw {
    /// A switch reads the source's last revision before the fence.
    RevisionBeforeFence,
    /// A linearizable read does not ask the source for its revision.
    ReadsFromCopy,
    /// A member acknowledges a change that has reached the source after a switch.
    TrustsLateAnswers,
    /// A switch does not ask for the leases under the fence.
    LeasesBeforeFence,
    /// A return does not renew the source's leases.
    ReturnWithoutRenewals,
    /// A standby copies anew from any primary that has compacted beyond it.
    IgnoresWitness,
    /// A standby begins a new copy without saving the old one.
    ErasesFirst,
    /// The status does not show that the source has another history.
    HidesParting,
    /// A stale copy refuses the forced switch that its status advises.
    StaleNeverLeads,
    /// A forced switch takes a refused login for a lost source.
    ForcesDespiteLogin,
}

/// Why a step has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveError {
    /// The request has not reached the source.
    #[error("{0}")]
    NotSent(String),
    /// The source runs, but refuses this cluster's password or certificate. Nothing has changed.
    #[error("{0}")]
    LoginRefused(String),
    /// A cluster with another id answers at the source's address. The request was not sent.
    #[error("{0}")]
    OtherCluster(String),
    /// There was no answer, and a change may still take effect.
    #[error("{0}")]
    Unavailable(String),
    /// The source has refused a change because of its alarm CORRUPT.
    #[error("etcd has the alarm CORRUPT")]
    Fenced,
    /// A refusal of either store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Any other refusal of the source, with its gRPC code.
    #[error("{1}")]
    Rejected(i32, String),
    /// The client lacks a permission.
    #[error(transparent)]
    Denied(#[from] AuthError),
    /// An operator has to act.
    #[error("{0}")]
    Obstacle(String),
    /// The two clusters differ, or one cannot repeat the other's changes.
    #[error("{0}")]
    Diverged(String),
    /// The source has lost revisions that the copy has.
    #[error("{0}")]
    Parted(String),
    /// The move has gone on to another epoch or stage meanwhile, so the work is obsolete.
    #[error("the move has entered another phase")]
    Outdated,
}

impl MoveError {
    /// Whether the same request may succeed soon.
    pub fn is_transient(&self) -> bool {
        self.is_unsent() || matches!(self, MoveError::Unavailable(_))
    }

    /// Whether the request has failed before the source could execute it.
    pub fn is_unsent(&self) -> bool {
        matches!(self, MoveError::NotSent(_) | MoveError::LoginRefused(_) | MoveError::OtherCluster(_))
    }
}

/// What this member has applied.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// The state of the move, as of the last applied entry.
    pub state: Arc<MoveState>,
    /// The newest revision.
    pub revision: Revision,
    /// The compacted revision.
    pub compacted: Revision,
}

/// A member of this cluster.
pub trait Host {
    /// The snapshots of its engine.
    type Reader: Reader;
    /// Its client of the source.
    type Source: Source;
    /// Its queues on disk.
    type Spool: Spool;
    /// Its place for a copy beside the store.
    type SavedCopy: SavedCopy<Self::Reader>;

    /// The settings that this member was started with.
    fn config(&self) -> MoveConfig;
    /// The client with which this member calls the other cluster.
    fn source(&self) -> &Self::Source;
    /// The monotonic time.
    fn now(&self) -> Mono;
    /// The wall clock, in seconds since 1970.
    fn unix_seconds(&self) -> u64;
    /// A random number.
    fn entropy(&self) -> u64;
    /// Waits for some time.
    async fn sleep(&self, time: Duration);
    /// What this member has applied, which may be behind the leader.
    fn progress(&self) -> Progress;
    /// Waits until the progress meets a condition.
    async fn until(&self, condition: impl Fn(&Progress) -> bool) -> Progress;
    /// A view that is at least as new as the progress.
    fn view(&self) -> Result<Arc<View<Self::Reader>>, StoreError>;
    /// Waits until the progress shows all that was committed before this call.
    async fn read_index(&self) -> Result<(), MoveError>;
    /// When the newest successful [`Host::read_index`] began.
    fn current_at(&self) -> Option<Mono>;
    /// Proposes changes in this order, and returns their replies when the progress shows them.
    async fn propose(&self, changes: Vec<Change>) -> Vec<Reply>;
    /// Whether a view has this hash of the source. The caller has checked that both have the same
    /// compacted revision.
    async fn has_hash(&self, view: Arc<View<Self::Reader>>, hash: SourceHash) -> Result<bool, MoveError>;
    /// Whether this member's disk has hardly any free space.
    fn is_disk_full(&self) -> bool {
        false
    }
    /// Fails if this cluster could not take changes, as with a full store.
    fn check_room(&self) -> Result<(), MoveError>;
    /// An empty queue.
    fn spool(&self) -> Result<Self::Spool, MoveError>;
    /// The copy that this member has saved, if any.
    fn saved_copy(&self) -> &Self::SavedCopy;
}

/// A whole state that one member of a standby keeps beside its store while a new copy replaces
/// that. It survives a restart.
pub trait SavedCopy<R> {
    /// The reader of the changes in the saved state.
    type History: Changes;

    /// The revision of the saved state; `None` if there is none.
    fn revision(&self) -> Option<Revision>;
    /// Replaces the saved state by a view, durably, unless it has that revision already.
    async fn save(&self, view: Arc<View<R>>) -> Result<(), MoveError>;
    /// Opens the saved state as a snapshot.
    async fn read(&self) -> Result<Snapshot<Self::History>, MoveError>;
    /// Removes the saved state, because the store is whole at the later revision `whole_at`.
    fn discard(&self, whole_at: Revision) -> Result<(), MoveError>;
}

/// A queue of whole revisions that need not fit into memory. It is gone when it is dropped.
pub trait Spool {
    /// Appends revisions. Only one such call is under way at a time.
    async fn push(&self, changes: Vec<KeyChange>) -> Result<(), MoveError>;
    /// Takes some of the oldest revisions; none if the queue is empty.
    async fn pop(&self) -> Result<Vec<KeyChange>, MoveError>;
    /// Whether the last [`Spool::pop`] has taken all that there was when it began.
    fn is_drained(&self) -> bool;
}

/// The source, as its user root sees it. No call waits for ever for a source that sends nothing.
/// All calls but `status` and `hash` fail if the cluster that answers is not
/// [`MoveState::cluster_id`].
pub trait Source {
    /// The changes in a snapshot.
    type History: Changes;
    /// The changes of a watch.
    type Watch: Changes;

    /// Waits until requests would leave at once.
    async fn connect(&self) -> Result<(), MoveError>;
    /// The state of one member, which may be behind.
    async fn status(&self) -> Result<SourceStatus, MoveError>;
    /// The revision of a linearizable read.
    async fn revision(&self) -> Result<Revision, MoveError>;
    /// Whether the compacted revision is above this one.
    async fn is_compacted(&self, revision: Revision) -> Result<bool, MoveError>;
    /// Sends an operation once.
    async fn execute(&self, operation: &Operation) -> Result<Executed, MoveError>;
    /// Sends transactions so that they are likely to arrive in this order. Among equal transactions
    /// the order does not matter. It may leave out the last ones, and then returns fewer results.
    async fn execute_in_order(&self, operations: &[Operation]) -> Vec<Result<Executed, MoveError>> {
        let requests: Vec<_> = operations.iter().map(|operation| self.execute(operation)).collect();
        join_all(requests).await
    }
    /// The leases of a member that has just made a linearizable read.
    async fn leases(&self) -> Result<BTreeSet<LeaseId>, MoveError>;
    /// The seconds that a lease was granted, and its keys; `None` if it has ended.
    async fn lease(&self, id: LeaseId) -> Result<Option<(i64, Vec<Bytes>)>, MoveError>;
    /// As [`Source::lease`] without the keys, which may be many.
    async fn lease_seconds(&self, id: LeaseId) -> Result<Option<i64>, MoveError> {
        Ok(self.lease(id).await?.map(|(seconds, _)| seconds))
    }
    /// Renews leases, and returns the seconds of each; `None` for one that has ended.
    async fn renew(&self, ids: &[LeaseId]) -> Result<Vec<Option<i64>>, MoveError>;
    /// The member ids of all alarms.
    async fn alarms(&self) -> Result<Vec<u64>, MoveError>;
    /// Raises or disarms the alarm CORRUPT for a member id.
    async fn set_fence(&self, id: u64, is_raised: bool) -> Result<(), MoveError>;
    /// The hash of one member at its newest revision.
    async fn hash(&self) -> Result<SourceHash, MoveError>;
    /// The version of the users; `None` if there are some, and the source does not tell it.
    async fn users_version(&self) -> Result<Option<AuthVersion>, MoveError>;
    /// A snapshot of a member that has just made a linearizable read.
    async fn snapshot(&self) -> Result<Snapshot<Self::History>, MoveError>;
    /// Watches all keys from a revision on.
    async fn watch(&self, from: Revision) -> Result<Self::Watch, MoveError>;
    /// Sends a request of a standby once.
    async fn exchange(&self, request: Exchange) -> Result<Primary, MoveError>;
    /// Describes the clients that do not come through this cluster.
    async fn other_clients(&self) -> Result<Vec<String>, MoveError>;
}

/// Changes in the order of their revisions.
pub trait Changes {
    /// The next changes; an empty list at the end of a snapshot. A revision above the compacted one
    /// is never split. Dropping the future loses nothing.
    async fn next(&mut self) -> Result<Vec<KeyChange>, MoveError>;

    /// The bytes that have arrived, also those of a revision that is not complete yet.
    fn received_bytes(&self) -> u64 {
        0
    }
}

/// A snapshot of the source.
pub struct Snapshot<H> {
    /// Its compacted revision; 0 for none.
    pub compacted: Revision,
    /// The size of its file.
    pub bytes: u64,
    /// The users and roles in it, as the changes that make them.
    pub users: Users,
    /// Its leases, with their seconds to live.
    pub leases: BTreeMap<LeaseId, i64>,
    /// All changes that it has. Those that belong in [`MoveState::marks`] have an empty key.
    pub history: H,
}

/// The state of a member of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SourceStatus {
    /// The id of the cluster that the answering member belongs to.
    pub cluster_id: u64,
    /// The term of the source's Raft, as that member knows it.
    pub term: u64,
    /// The newest revision that this member has applied. Others may be ahead.
    pub revision: Revision,
    /// Whether an alarm may be raised.
    pub has_alarms: bool,
}

/// A hash of the source's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SourceHash {
    /// The id of the cluster whose member has computed the hash.
    pub cluster_id: u64,
    /// What [`Host::has_hash`] compares with this cluster's history.
    pub hash: u32,
    /// The last revision in it.
    pub revision: Revision,
    /// The compacted revision; 0 for none.
    pub compacted: Revision,
}

/// A request of a standby.
#[derive(Clone, Debug, Default)]
pub struct Exchange {
    /// The id of the standby's move.
    pub id: u32,
    /// The standby's epoch, in which the steps count.
    pub(super) epoch: u32,
    /// The encoded [`Step`]s that the primary is to take or to answer.
    pub(super) steps: Vec<Bytes>,
    /// Whether the answer lists the primary's leases.
    pub(super) wants_leases: bool,
    /// Whether the answer has a hash, for which the primary reads its whole store.
    pub wants_hash: bool,
}

/// The state of the primary after an [`Exchange`], as a linearizable read finds it.
#[derive(Clone, Debug, Default)]
pub struct Primary {
    /// The newest revision.
    pub revision: Revision,
    /// The compacted revision; 0 for none.
    pub compacted: Revision,
    /// The [`history_hash`](super::history_hash) up to the newest revision, if it was asked for.
    pub hash: u32,
    /// The leases with their seconds to live, if they were asked for.
    pub(super) leases: BTreeMap<LeaseId, i64>,
    /// The fence of the standby that has asked.
    pub(super) fence: Option<Fence>,
    pub(super) asked: Asked,
}

/// What a primary tells only a standby that has asked for it, since 0.1.4 cannot read it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Asked {
    /// The revision in the standby's witness.
    pub witness: Option<Revision>,
    /// The first page of the changes that `Step::AskHistory` has asked for; `None` if they are not
    /// kept.
    pub history: Option<Vec<KeyChange>>,
}

record!(Exchange { id, epoch, steps, wants_leases, wants_hash });
record!(Primary { revision, compacted, hash, leases, fence, asked as trailing });
record!(Asked { witness, history });

/// The result of an operation at the source.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Executed {
    /// The revision after it.
    pub revision: Revision,
    /// The answer.
    pub outcome: Outcome,
}

/// The result of the future that ends first, and of `preferred` if both are ready. The other one is
/// dropped.
///
/// Both are boxed, because the size of nested futures would double with each level.
pub(super) fn race<T>(
    preferred: impl Future<Output = T>,
    other: impl Future<Output = T>,
) -> impl Future<Output = T> {
    let both = select(Box::pin(preferred), Box::pin(other));
    async {
        let (result, _unfinished) = both.await.factor_first();
        result
    }
}

/// Drops the work if it takes longer than `limit`. The error then calls it `what`.
pub(super) async fn within<T>(
    host: &impl Host,
    what: &str,
    limit: Duration,
    work: impl Future<Output = Result<T, MoveError>>,
) -> Result<T, MoveError> {
    let late = async {
        host.sleep(limit).await;
        Err(MoveError::Unavailable(format!("{what} has taken more than {limit:?}")))
    };
    race(work, late).await
}

/// The progress, with all that was committed one unit of time ago or earlier.
pub(super) async fn recent_progress(host: &impl Host) -> Result<Progress, MoveError> {
    while host.current_at().is_none_or(|at| host.now().since(at) > host.config().unit) {
        host.read_index().await?;
    }
    Ok(host.progress())
}

/// Proposes steps of an epoch, and fails with the first that has failed.
pub(super) async fn propose(host: &impl Host, epoch: u32, steps: &[Step]) -> Result<(), MoveError> {
    check_replies(steps, host.propose(changes_of(None, epoch, steps)).await)
}

/// The entries for steps of an epoch. `standby` is the id of a standby that has sent them.
pub(super) fn changes_of(standby: Option<u32>, epoch: u32, steps: &[Step]) -> Vec<Change> {
    let change_of = |step: &Step| Change::Move(MoveChange { epoch, standby, step: step.clone() }.into());
    steps.iter().map(change_of).collect()
}

/// Fails with the first of the replies that shows that its step has not taken effect.
pub(super) fn check_replies(steps: &[Step], replies: Vec<Reply>) -> Result<(), MoveError> {
    for (step, reply) in steps.iter().zip(replies) {
        // A `Mirror` repeats a revision of the source, which the store must have afterwards.
        let expected = if let Step::Mirror { revision, .. } = step { *revision } else { 0 };
        // The arms that give a reason are those in which the store cannot repeat the step.
        let reason = match reply {
            Reply::Completed => continue,
            Reply::Applied { revision, outcome: Ok(_) } if revision >= expected => continue,
            Reply::Applied { outcome: Ok(_), .. } => "it deletes only keys that the copy lacks".to_owned(),
            Reply::Applied { outcome: Err(error), .. } => error.to_string(),
            Reply::Refused(Refusal::TooLarge) => "it has more than 16 MB".to_owned(),
            Reply::Refused(Refusal::Moving) => return Err(MoveError::Outdated),
            Reply::Refused(Refusal::Outdated(member)) => {
                let text = format!("member {:x} {OLDER_MEMBER}", member.0);
                return Err(MoveError::Unavailable(text));
            }
            Reply::Denied(error) => {
                return Err(MoveError::Obstacle(format!("the source's users are refused: {error}")));
            }
            reply => {
                return Err(MoveError::Unavailable(format!("an entry of Synod's log has failed: {reply:?}")));
            }
        };
        // This entry is made only for its text.
        let change = MoveChange { epoch: 0, standby: None, step: step.clone() };
        return Err(MoveError::Diverged(format!("Synod cannot {change:?}: {reason}")));
    }
    Ok(())
}
