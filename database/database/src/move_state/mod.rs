//! The replicated state of a [move](crate::moving) from another cluster, the *source*, and the
//! entries that change it. The source of a standby keeps its fences here too.
//! `replica/state/mirror.rs` applies the entries.
//!
//! The *copy* is what this cluster has of the source. It begins with a *base*, the versions up to
//! the source's compacted revision, which arrives in numbered pages. Each later revision is then
//! repeated by one entry.
//!
//! A move usually goes through the phases `Copying`, `Following`, `Switching`, `Leading` and
//! `Finished`. A *return* goes from `Leading` through `Returning` back to `Following`. An
//! operator's `Order` asks for a switch, a return or the end, and the leader carries it out.
//!
//! An entry may reach the log late, so each names the *epoch* in which it was decided. The epoch
//! rises with each new phase. A *stage* is a series of epochs that differ only by attempts at a
//! switch or a return. Some steps count only in their own epoch, and the others throughout their
//! stage.
//!
//! A standby may have the last copy of a primary that has lost data, and two `Proofs` protect it.
//! The first is the witness. The leader renews it at the primary in regular *rounds*, and *notes*
//! its revision in the standby's own log. The replicas count the rounds that leave the note behind
//! the copy, and stop trusting it after too many. The second is the *saved copy*, a whole copy that
//! a member keeps on its disk while the store receives a new base.
//!
//! Several details exist for members of version 0.1.4, which know only the earlier steps.

pub(crate) mod named_grants;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{KeyChange, LeaseId, Operation, Revision, StoreError, View};

use crate::auth::UserChange;
use crate::codec::{decode_stored, record, variants};
use crate::level::Level;
use crate::move_state::named_grants::{META_GRANTS, NamedGrants};

pub(crate) const META_MOVE: &[u8] = b"move";
pub(crate) const META_PROOFS: &[u8] = b"move proofs";
/// The topic of the note that says that the source has another history than the copy.
pub(crate) const HISTORY_TOPIC: &str = "history";
/// The topic of the note on a second cluster that may take changes.
pub(crate) const RIVAL_TOPIC: &str = "rival";

/// Stands for the time to live of a lease that is known only from a key that is attached to it.
pub(crate) const UNKNOWN_TTL: i64 = 0;
/// The seconds that such a lease gets when it must have a real time to live.
pub(crate) const GUESSED_TTL: i64 = 60;
/// A standby's leader renews its witness at the primary in *rounds*, and notes each renewal in its
/// own log. After so many rounds without a renewal, the noted witness is no proof. A round takes
/// two election timeouts, and a change of either cluster's leader may cost one or two.
pub(crate) const MISSED_ROUNDS_MAX: u32 = 5;

/// A time, in seconds since 1970.
type UnixSeconds = u64;

/// The phase of a move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    /// No move has begun.
    #[default]
    Idle,
    /// The copy is not complete. The source answers all requests.
    Copying,
    /// The source makes the changes, and this cluster repeats them.
    Following,
    /// The copy is of no use. The source answers all requests until there is a new one.
    Stale,
    /// As `Following`, while the leader fences the source.
    Switching,
    /// This cluster makes the changes, and the source repeats them.
    Leading,
    /// Neither makes changes, while the source catches up.
    Returning,
    /// The source is no longer needed.
    Finished,
}

impl Phase {
    /// Whether a move has begun and is not finished, so that requests have to look at the phase.
    pub fn is_under_way(self) -> bool {
        !matches!(self, Phase::Idle | Phase::Finished)
    }

    /// Whether the source decides about keys and leases.
    pub fn source_leads(self) -> bool {
        self.passes_reads_on() || matches!(self, Phase::Following | Phase::Switching)
    }

    /// Whether reads go to the source, because the keys in this cluster's store must not be shown.
    pub fn passes_reads_on(self) -> bool {
        matches!(self, Phase::Copying | Phase::Stale)
    }

    /// Whether this cluster applies changes of its clients, and ends leases.
    pub fn takes_changes(self) -> bool {
        !self.is_under_way() || self == Phase::Leading
    }

    /// The phase to which the move goes back if a switch or a return is abandoned. Any other phase
    /// is *at rest*, and stays.
    pub fn at_rest(self) -> Phase {
        match self {
            Phase::Switching => Phase::Following,
            Phase::Returning => Phase::Leading,
            phase => phase,
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// An operator's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Order {
    /// `Leading` for a switch, `Following` for a return, or `Finished`.
    pub to: Phase,
    /// Whether the source is lost, so that nothing is asked of it.
    pub is_forced: bool,
    /// Whether other clients of the source are no obstacle.
    pub ignores_clients: bool,
}

/// The source's users and roles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Users {
    /// Their revision at the source.
    pub revision: u64,
    /// The changes that make them.
    pub changes: Vec<UserChange>,
}

/// A standby's newest instruction about the fence at its primary. Requests may arrive out of order,
/// so the greater of two counts: that of the later epoch, and within an epoch the raised one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Fence {
    /// The standby's epoch.
    pub epoch: u32,
    pub is_raised: bool,
}

impl Fence {
    /// A fence that an operator has lifted by force. No epoch is later, so that standby cannot
    /// raise it again.
    pub const OVERRULED: Fence = Fence { epoch: u32::MAX, is_raised: false };
    /// A fence that an operator has raised. Those of standbys have later epochs.
    pub(crate) const BY_HAND: Fence = Fence { epoch: 0, is_raised: true };
}

/// The facts that keep a standby from giving up what may be the last copy of its primary. They are
/// stored apart from the [`MoveState`], so 0.1.4 still opens the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proofs {
    /// The revision in the witness that the primary has confirmed (`moving/witness.rs`).
    pub witnessed: Option<Revision>,
    /// The revision of the whole copy that the leader has saved (`moving/saved_copy.rs`).
    pub(crate) saved: Option<Revision>,
    pub(crate) rounds: Rounds,
}

/// A replica's count of the leader's rounds, each of which should renew the witness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rounds {
    /// The rounds since the last noted witness that have left the copy ahead of it, up to
    /// [`MISSED_ROUNDS_MAX`].
    pub missed: u32,
    /// The value of [`MoveState::complete`] after the last counted round. 0.1.4 counts none, so a
    /// difference shows that it has applied rounds.
    pub last: Option<(UnixSeconds, Duration)>,
}

impl Proofs {
    /// Notes a witness that the primary has confirmed.
    pub(crate) fn note(&mut self, witnessed: Option<Revision>) {
        self.witnessed = witnessed;
        self.rounds.missed = 0;
    }

    /// The noted witness, unless it has stopped keeping up with the copy. If the note is at 100 and
    /// the copy at 500, a primary that was put back to its disks of revision 200 still has the
    /// witness. So the witness would no longer prove that the primary has all that the copy has.
    pub(crate) fn recent_witness(&self) -> Option<Revision> {
        if self.rounds.missed < MISSED_ROUNDS_MAX { self.witnessed } else { None }
    }
}

/// What all members agree on about a move. Only entries of the log change it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MoveState {
    /// It decides which cluster makes the changes.
    pub phase: Phase,
    /// A number that rises with each new phase.
    pub epoch: u32,
    /// The epoch in which the present stage began. Since then, [`Phase::at_rest`] has been the
    /// same, and no new copy has begun.
    pub stage: u32,
    /// The number of completed switches and returns.
    pub handovers: u32,
    /// The revision at the last of them.
    pub handed_over_at: Revision,
    /// A random number that tells this move's fences from those of another.
    pub id: u32,
    /// The source's cluster id, which clients see.
    pub cluster_id: u64,
    /// The source's term, which clients see.
    pub term: u64,
    /// The number of the base's next page; `None` when it has all of them.
    pub(crate) next_page: Option<u32>,
    /// The changes without a key with which a restore has raised the source's revision. They count
    /// in its hash. They are unrelated to the marks of times.
    pub marks: Vec<KeyChange>,
    /// The source's revision of the users that this cluster has.
    pub(crate) users_revision: u64,
    /// The order that the leader is carrying out.
    pub order: Option<Order>,
    /// Why the last order has failed, or why the present stage began, as for a stale copy. Empty if
    /// there is no reason.
    pub refusal: String,
    /// The leader's progress and problems, by topic.
    pub notes: BTreeMap<String, String>,
    /// The revision at which the hashes of both clusters were last equal, and the time of that in
    /// seconds since 1970. `None` before the first comparison, and whenever the clusters may
    /// differ.
    pub equal: Option<(Revision, UnixSeconds)>,
    /// Whether the source is a Synod that keeps its clients, the *primary*.
    pub is_standby: bool,
    /// The last time up to which a standby is known to have all changes of its primary, in seconds
    /// since 1970, and how long after that time it had them.
    pub complete: Option<(UnixSeconds, Duration)>,
    /// The last revision before a forced switch. The other cluster may have had later ones.
    pub forced_at: Option<Revision>,
    /// The fences of this cluster's standbys, by their ids. At most one is raised.
    pub(crate) fences: BTreeMap<u32, Fence>,
    /// What protects the last copy.
    pub proofs: Proofs,
    /// The grants of leases with ids that clients have chosen, which members have copied.
    pub(crate) grants: NamedGrants,
}

/// An entry of the log about a move. It is refused if the move has gone on too far since `epoch`.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct MoveChange {
    pub(crate) epoch: u32,
    /// The standby that has sent it. The epoch is then that of the standby.
    pub(crate) standby: Option<u32>,
    pub(crate) step: Step,
}

/// What an entry does. A standby also sends steps to its primary, as its requests.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Step {
    /// Empties the store for a new copy, whose base reaches up to the revision `compacted`.
    Begin { id: u32, cluster_id: u64, term: u64, compacted: Revision, users: Users, is_standby: bool },
    /// A page of the versions up to the compacted revision. An empty one is the last.
    Base { page: u32, changes: Vec<KeyChange> },
    /// Repeats the operation that has made `revision` in the other cluster, or a compaction at that
    /// revision.
    Mirror { revision: Revision, operation: Operation },
    /// Sets leases, each with its seconds to live, or with `None` if it has ended.
    Leases(Vec<(LeaseId, Option<i64>)>),
    /// As `Leases`, for a grant whose client has chosen the id. See [`NamedGrants`].
    NamedGrant { id: LeaseId, ttl_seconds: i64 },
    /// As `Leases`, but it skips the ids of named grants that came after their count was `grants`.
    LeasesSince { grants: u64, leases: Vec<(LeaseId, Option<i64>)> },
    /// Replaces the users and roles by those of the source.
    Users(Users),
    /// Records the source's id and term. The recorded term does not go down.
    Identify { cluster_id: u64, term: u64 },
    /// See [`MoveState::equal`].
    Equal { revision: Revision, at: UnixSeconds },
    /// The source has changed by itself while this cluster leads.
    Unequal,
    /// Shows a text to the operator. An empty text removes the note.
    Note { topic: String, text: String },
    /// Stores an operator's order for the leader.
    Order(Order),
    /// Drops the order, and sets [`MoveState::refusal`].
    Refuse(String),
    /// A new phase, with the reason if it is `Stale`.
    Enter(Phase, String),
    /// The copy becomes stale unless it has reached the source's compacted revision. Only the log
    /// can tell, because the entries of an earlier leader may still arrive.
    Overtaken { compacted: Revision },
    /// See [`MoveState::complete`].
    Complete { at: UnixSeconds, lag: Duration },
    /// A standby raises or lifts its fence.
    Fence { is_raised: bool },
    /// A standby that already leads puts its own fence in place of one that an operator has raised.
    TakeFence,
    /// While this cluster leads, it retains the history from this revision on, which the source
    /// has. A return needs that history.
    HoldWayBack(Revision),
    /// A standby or a fenced primary begins to lead without the other cluster. It skips and
    /// compacts this many revisions, so that clients do not keep what the other one has told them.
    Force { skipped: u64 },
    /// As `Force`, for a copy that no longer follows, or not yet.
    ForceStale { skipped: u64 },
    /// A standby leaves its witness at its primary. With `least`, the primary takes it only if it
    /// has an earlier witness of at least that revision. `holds_history` asks it to retain the
    /// history from `revision` on.
    Witness { revision: Revision, least: Option<Revision>, holds_history: bool },
    /// A standby asks for its witness. This step never enters a log.
    AskWitness,
    /// As `AskWitness`, and also for the changes from a revision on, which may be compacted.
    AskHistory(Revision),
    /// A primary releases the history after this witness.
    Lapse { standby: u32, revision: Revision },
    /// See [`Proofs::witnessed`].
    Witnessed(Option<Revision>),
    /// See [`Proofs::saved`].
    Saved(Revision),
    /// Ends a base that is the saved copy of a revision, and does what `Force` does.
    Revert { page: u32, revision: Revision, skipped: u64 },
    /// The copy goes back to `Copying`, for this reason, and keeps what it has.
    FallBehind(String),
    /// As `Identify`, for a source with a new id, whose term may be lower.
    Replace { cluster_id: u64, term: u64 },
}

variants!(Phase {
    0 => Idle, 1 => Copying, 2 => Following, 3 => Stale, 4 => Switching, 5 => Leading, 6 => Returning, 7 => Finished,
});
record!(Order { to, is_forced, ignores_clients });
record!(Users { revision, changes });
record!(MoveState {
    phase,
    epoch,
    stage,
    handovers,
    handed_over_at,
    id,
    cluster_id,
    term,
    next_page,
    marks,
    users_revision,
    order,
    refusal,
    notes,
    equal,
    is_standby,
    complete,
    forced_at,
    fences,
    proofs as skipped,
    grants as skipped,
});
record!(Proofs { witnessed, saved, rounds as trailing });
record!(Rounds { missed, last });
record!(Fence { epoch, is_raised });
record!(MoveChange { epoch, standby, step });
variants!(Step {
    0 => Begin { id, cluster_id, term, compacted, users, is_standby },
    1 => Base { page, changes },
    2 => Mirror { revision, operation },
    3 => Leases(leases),
    4 => Users(users),
    5 => Identify { cluster_id, term },
    6 => Equal { revision, at },
    7 => Note { topic, text },
    8 => Order(order),
    9 => Refuse(text),
    10 => Enter(phase, reason),
    11 => Unequal,
    12 => Overtaken { compacted },
    13 => Complete { at, lag },
    14 => Fence { is_raised },
    15 => Force { skipped },
    16 => ForceStale { skipped },
    18 => Replace { cluster_id, term },
    19 => Witness { revision, least, holds_history },
    20 => AskWitness,
    21 => AskHistory(from),
    22 => Lapse { standby, revision },
    23 => Witnessed(revision),
    24 => Saved(revision),
    25 => Revert { page, revision, skipped },
    26 => FallBehind(reason),
    27 => TakeFence,
    28 => HoldWayBack(revision),
    29 => NamedGrant { id, ttl_seconds },
    30 => LeasesSince { grants, leases },
});

impl MoveState {
    /// The state in a store, whose metadata `meta` reads.
    pub(crate) fn load(
        meta: impl Fn(&[u8]) -> Result<Option<Bytes>, StoreError>,
    ) -> Result<MoveState, StoreError> {
        let mut state: MoveState =
            decode_stored(meta(META_MOVE)?, "records of the move")?.unwrap_or_default();
        if state.is_standby {
            state.proofs = decode_stored(meta(META_PROOFS)?, "proofs of the standby")?.unwrap_or_default();
        } else if state.phase != Phase::Idle {
            state.grants = decode_stored(meta(META_GRANTS)?, "grants of the move")?.unwrap_or_default();
        }
        if state.is_standby && state.proofs.rounds.last != state.complete {
            // `end_round` keeps the two equal, so 0.1.4 has applied rounds without counting them.
            // It cannot have noted a witness meanwhile, because it lacks that step. The number of
            // missed rounds is unknown, so it is taken to be the highest.
            state.proofs.rounds = Rounds { missed: MISSED_ROUNDS_MAX, last: state.complete };
        }
        Ok(state)
    }

    /// Ends a round of a standby's leader with the copy at `revision`. See [`MoveState::complete`].
    pub(crate) fn end_round(&mut self, at: UnixSeconds, lag: Duration, revision: Revision) {
        self.complete = Some((at, lag));
        let rounds = &mut self.proofs.rounds;
        rounds.last = self.complete;
        if self.proofs.witnessed.is_some_and(|witnessed| witnessed < revision) {
            rounds.missed = MISSED_ROUNDS_MAX.min(rounds.missed + 1);
        }
    }

    /// The state in a view.
    pub fn of<S: Reader>(view: &View<S>) -> Result<MoveState, StoreError> {
        MoveState::load(|name| view.meta(name))
    }

    /// The id of the standby whose fence is raised. A fence by hand has a random id.
    pub(crate) fn fenced_by(&self) -> Option<u32> {
        self.fences.iter().find_map(|(id, fence)| fence.is_raised.then_some(*id))
    }

    /// Whether another cluster may lead in this one's place, so that its clients must be refused.
    pub fn is_fenced(&self) -> bool {
        self.fenced_by().is_some()
    }

    /// Whether the fence is an operator's, and no standby has taken its place.
    pub(crate) fn is_fenced_by_hand(&self) -> bool {
        self.fences.values().any(|fence| *fence == Fence::BY_HAND)
    }

    /// Whether a standby has ever fenced this cluster.
    pub fn was_fenced(&self) -> bool {
        !self.fences.is_empty()
    }

    /// Whether this cluster applies changes of its clients, and ends leases.
    pub fn takes_changes(&self) -> bool {
        self.phase.takes_changes() && !self.is_fenced()
    }

    /// Why the source is known to have another history than the copy, which may then be the last one.
    pub fn parting(&self) -> Option<&str> {
        self.notes.get(HISTORY_TOPIC).map(String::as_str)
    }

    /// The warning about a second cluster that may take changes after a forced switch.
    pub fn rival(&self) -> Option<&str> {
        self.notes.get(RIVAL_TOPIC).map(String::as_str)
    }

    /// Whether the store has all keys of its revision. During the base of a copy it lacks some.
    pub fn is_whole(&self) -> bool {
        self.phase != Phase::Idle && self.next_page.is_none()
    }

    /// The revision of a standby's last whole copy, while the store has only a part of the next
    /// one.
    pub fn saved_revision(&self) -> Option<Revision> {
        if self.next_page.is_some() { self.proofs.saved } else { None }
    }

    /// Whether the store or a saved copy has a whole state.
    pub fn has_last_copy(&self) -> bool {
        self.is_whole() || self.saved_revision().is_some()
    }

    /// Whether the copy is whole, but too far behind for clients to wait for it. The reason in
    /// `refusal` shows that: `Step::FallBehind` enters `Copying` with one, and a new copy without.
    pub fn has_fallen_behind(&self) -> bool {
        self.phase == Phase::Copying && !self.refusal.is_empty()
    }

    /// Whether the leader knows of no problem, and the hashes were equal.
    pub fn is_in_step(&self) -> bool {
        self.notes.is_empty() && self.equal.is_some()
    }

    /// Whether a copy that does not follow may be forced to lead. A stale copy of a sound etcd may
    /// not: it can be wrong, or lack hours of changes that this cluster has acknowledged.
    pub fn may_lead_while_stale(&self) -> bool {
        let is_worth_it = self.is_standby || self.parting().is_some() || self.has_fallen_behind();
        self.phase.passes_reads_on() && self.has_last_copy() && is_worth_it
    }

    /// Whether this cluster was a standby, and has taken over without its primary's answer.
    pub fn may_have_unfenced_primary(&self) -> bool {
        self.is_standby && self.forced_at.is_some()
    }

    /// What messages call the source.
    pub fn source_name(&self) -> &'static str {
        if self.is_standby { "the primary" } else { "etcd" }
    }

    /// Whether a change fits the epoch and the phase, or the fence of the standby that has sent it.
    pub(crate) fn accepts(&self, change: &MoveChange) -> bool {
        match change.standby {
            Some(id) => self.accepts_from_standby(id, change.epoch, &change.step),
            None => self.accepts_own(change.epoch, &change.step),
        }
    }

    /// Whether a primary takes a step of the standby `id`. A fence must not be older than the known
    /// one, and `None` is below all fences. Revisions and leases need the raised fence of their own
    /// epoch.
    fn accepts_from_standby(&self, id: u32, epoch: u32, step: &Step) -> bool {
        let known = self.fences.get(&id).copied();
        let raised = Some(Fence { epoch, is_raised: true });
        match *step {
            Step::Fence { is_raised } => {
                known <= Some(Fence { epoch, is_raised }) && self.fenced_by().is_none_or(|other| other == id)
            }
            Step::TakeFence => known <= raised && self.is_fenced_by_hand(),
            Step::Mirror { .. } | Step::Leases(_) => known == raised,
            Step::Witness { .. } => true,
            _ => false,
        }
    }

    /// Whether a step of this cluster's own move fits the phase. Each must be of the present stage,
    /// and those with `is_current` also of the present epoch.
    fn accepts_own(&self, epoch: u32, step: &Step) -> bool {
        use Phase::*;
        let phase = self.phase;
        let is_current = epoch == self.epoch;
        let fits = match step {
            Step::Begin { .. } => matches!(phase, Idle | Copying | Stale),
            Step::Base { .. } => phase == Copying,
            // A cluster that leads repeats the source's compaction before it compares the hashes.
            Step::Mirror { operation: Operation::Compact { .. }, .. } if phase == Leading => true,
            Step::Mirror { .. } => phase.source_leads() && phase != Stale && self.next_page.is_none(),
            // The users come from snapshots of the source, and of two the older one may be read
            // last. Its users must not replace the newer ones.
            Step::Users(users) if users.revision < self.users_revision && phase != Stale => false,
            Step::Leases(_) if phase == Returning => is_current,
            Step::Leases(_) | Step::Users(_) => is_current && phase.source_leads(),
            Step::NamedGrant { .. } | Step::LeasesSince { .. } => {
                is_current && phase.source_leads() && !self.is_standby
            }
            Step::Identify { .. }
            | Step::Replace { .. }
            | Step::Equal { .. }
            | Step::Unequal
            | Step::Note { .. } => phase != Finished,
            Step::Complete { .. } => phase.source_leads(),
            // These are requests to a primary, and never steps of a cluster's own move.
            Step::Fence { .. } | Step::TakeFence => false,
            Step::Witness { .. } | Step::AskWitness | Step::AskHistory(_) => false,
            // A lapse concerns no move of this cluster, and so has no epoch.
            Step::Lapse { .. } => return true,
            Step::HoldWayBack(_) => phase.at_rest() == Leading,
            Step::Witnessed(_) => self.is_standby && phase.is_under_way(),
            Step::Saved(_) => self.is_standby && phase == Stale && self.is_whole(),
            Step::Revert { page, revision, .. } => {
                phase == Copying && self.next_page == Some(*page) && self.saved_revision() == Some(*revision)
            }
            Step::FallBehind(_) => is_current && phase == Following && !self.is_standby,
            Step::ForceStale { .. } => is_current && self.is_whole() && self.may_lead_while_stale(),
            Step::Force { .. } if phase.is_under_way() => is_current && phase == Switching,
            // Outside a move, this is a primary that overrules its standby.
            Step::Force { .. } => self.is_fenced(),
            Step::Order(order) => {
                is_current
                    && matches!((phase, order.to), (Following, Leading) | (Leading, Following | Finished))
            }
            Step::Refuse(_) => is_current && phase == phase.at_rest(),
            Step::Enter(Stale, _) | Step::Overtaken { .. } => phase.source_leads(),
            Step::Enter(next, _) => is_current && self.may_enter(*next),
        };
        fits && epoch >= self.stage
    }

    fn may_enter(&self, next: Phase) -> bool {
        use Phase::*;
        let ordered = self.order.map(|order| order.to);
        match (self.phase, next) {
            (Copying, Following) => self.next_page.is_none(),
            (Following, Switching) => ordered == Some(Leading),
            (Leading, Returning) => ordered == Some(Following),
            (Leading, Finished) => ordered == Some(Finished),
            // A switch or a return succeeds or is abandoned. `Leading` may be entered again, only
            // to begin a new epoch, in which the fence of a failed attempt to finish is lifted.
            (Switching | Returning, Following | Leading) | (Leading, Leading) => true,
            _ => false,
        }
    }

    /// Begins to lead without the other cluster. The store had `revision` before its skip.
    pub(crate) fn lead_by_force(&mut self, revision: Revision) {
        // A saved copy has been loaded as a base, at the higher revision of the new copy that was
        // given up. Its keys are still those of the revision at which it was saved, so that counts.
        let revision = self.saved_revision().unwrap_or(revision);
        self.next_page = None;
        self.proofs.saved = None;
        // A fenced primary overrules its standby. Otherwise this cluster is the one that followed.
        if !self.phase.is_under_way()
            && let Some(id) = self.fenced_by()
        {
            self.fences.insert(id, Fence::OVERRULED);
            self.complete = None;
        } else {
            self.enter(Phase::Leading, revision, "");
        }
        self.forced_at = Some(revision);
        self.equal = None;
    }

    /// Enters a phase while the store is at `revision`. `reason` says why the copy has stopped
    /// following, and is empty otherwise.
    pub(crate) fn enter(&mut self, phase: Phase, revision: Revision, reason: &str) {
        let before = std::mem::replace(&mut self.phase, phase);
        self.epoch += 1;
        let is_handover = before.is_under_way() && before.source_leads() != phase.source_leads();
        if is_handover {
            self.handovers += 1;
            self.handed_over_at = revision;
            self.forced_at = None;
        }
        let begins_stage = before.at_rest() != phase.at_rest() || phase == Phase::Copying;
        if begins_stage {
            self.stage = self.epoch;
            self.order = None;
            self.refusal = reason.to_owned();
            self.notes.clear();
        }
        if phase.passes_reads_on() {
            self.equal = None;
            if !reason.is_empty() {
                self.notes.insert("cause".to_owned(), reason.to_owned());
            }
        }
    }
}

impl MoveChange {
    /// The operation that a `Mirror` repeats.
    pub(crate) fn operation(&self) -> Option<&Operation> {
        if let Step::Mirror { operation, .. } = &self.step { Some(operation) } else { None }
    }

    /// Whether it may change the phase or a fence, after which the times of leases begin anew.
    pub(crate) fn enters_phase(&self) -> bool {
        matches!(
            self.step,
            Step::Enter(..) | Step::Overtaken { .. } | Step::FallBehind(_) | Step::Fence { .. }
        ) || self.skips_revisions()
    }

    pub(crate) fn skips_revisions(&self) -> bool {
        matches!(self.step, Step::Force { .. } | Step::ForceStale { .. } | Step::Revert { .. })
    }

    /// What is proposed instead while a member runs 0.1.4, if the change has such a form.
    pub(crate) fn older_form(&self) -> Option<MoveChange> {
        let leases = match &self.step {
            &Step::NamedGrant { id, ttl_seconds } => vec![(id, Some(ttl_seconds))],
            Step::LeasesSince { leases, .. } => leases.clone(),
            _ => return None,
        };
        Some(MoveChange { epoch: self.epoch, standby: self.standby, step: Step::Leases(leases) })
    }

    /// The format level that this change needs.
    pub(crate) fn level(&self) -> Level {
        match self.step {
            Step::ForceStale { .. }
            | Step::Replace { .. }
            | Step::Witness { .. }
            | Step::Lapse { .. }
            | Step::Witnessed(_)
            | Step::Saved(_)
            | Step::Revert { .. }
            | Step::TakeFence
            | Step::NamedGrant { .. }
            | Step::LeasesSince { .. }
            | Step::HoldWayBack(_)
            | Step::FallBehind(_) => Level::WITNESSES,
            _ if self.standby.is_some() => Level::FENCES,
            _ => Level::MOVE,
        }
    }
}

/// It shows no values and no passwords.
impl fmt::Debug for MoveChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.step {
            Step::Begin { compacted, .. } => write!(f, "begin a copy at revision {compacted}"),
            Step::Base { changes, .. } => write!(f, "copy {} versions", changes.len()),
            Step::Mirror { revision, operation: Operation::Compact { .. } } => {
                write!(f, "repeat the compaction at {revision}")
            }
            Step::Mirror { revision, .. } => write!(f, "repeat revision {revision}"),
            Step::Leases(leases) | Step::LeasesSince { leases, .. } => {
                write!(f, "copy {} leases", leases.len())
            }
            Step::NamedGrant { id, .. } => write!(f, "copy the grant of lease {id:x}"),
            Step::Users(_) => f.write_str("copy the users"),
            Step::Identify { term, .. } => write!(f, "the source has term {term}"),
            Step::Equal { revision, .. } => write!(f, "equal at revision {revision}"),
            Step::Unequal => f.write_str("the source has diverged"),
            Step::Note { topic, .. } => write!(f, "note on the {topic}"),
            Step::Order(order) => write!(f, "order the phase {}", order.to),
            Step::Refuse(_) => f.write_str("refuse the order"),
            Step::Enter(phase, _) => write!(f, "enter the phase {phase}"),
            Step::Overtaken { compacted } => write!(f, "give up a copy before revision {compacted}"),
            Step::Complete { .. } => f.write_str("the copy is complete"),
            Step::Fence { is_raised: true } => f.write_str("raise a fence"),
            Step::Fence { is_raised: false } => f.write_str("lift a fence"),
            Step::TakeFence => f.write_str("replace a fence by hand"),
            Step::Force { .. } | Step::ForceStale { .. } => f.write_str("lead by force"),
            Step::Witness { revision, .. } => write!(f, "leave a witness of revision {revision}"),
            Step::HoldWayBack(revision) => write!(f, "keep the history from revision {revision} on"),
            Step::AskWitness => f.write_str("ask for the witness"),
            Step::AskHistory(from) => write!(f, "ask for the history from revision {from}"),
            Step::Lapse { revision, .. } => write!(f, "release the history from revision {revision}"),
            Step::Witnessed(_) => f.write_str("note the witness"),
            Step::Saved(revision) => write!(f, "the copy of revision {revision} is saved"),
            Step::Revert { revision, .. } => write!(f, "lead by force with the copy of revision {revision}"),
            Step::FallBehind(_) => f.write_str("pass all requests on"),
            Step::Replace { cluster_id, .. } => write!(f, "the source is now cluster {cluster_id:x}"),
        }
    }
}

#[cfg(test)]
mod tests;
