//! [`Oracle`]: applies every committed entry once, in order, to one store that never crashes.
//!
//! The oracle gets each entry when the first node reports it as committed, before any client can
//! learn of it. It provides the revisions and changes against which answers, watches and leases are
//! checked, and a snapshot of the store after each entry, with which replicas are compared. It
//! filters duplicate proposals by its own rule, so a replica that applies one twice or not at all
//! differs from it.
//!
//! The oracle uses the product's own store. Errors in that are found by the checkers, which compare
//! all answers with a model of their own. It checks permissions by a model too
//! ([`permissions`](super::permissions)).
//!
//! It stays one store when the keyspace is divided into shards ([`divided`]).
//!
//! In a long run, it [forgets](Oracle::forget) old changes. Answers about these are then not
//! checked any more.

mod backup;
mod divided;
mod map;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use synod_check::etcd::{Change, StoreHistory};
use synod_check::specification::key_value::Blob;
use synod_database::auth::{AuthError, Caller, UserChange};
use synod_database::change::{Change as Proposed, Envelope};
use synod_database::node::Reply;
use synod_database::raft::{Configuration, Entry, Payload};
use synod_database::shard_map::{ShardChange, ShardError, ShardMap};
use synod_machine::{NodeId, RequestId};
use synod_sim::Violation;
use synod_storage::kv::{MemoryKv, MemorySnapshot};
use synod_storage::mvcc::{
    Event, Events, HistoryLimits, KeyRange, LeaseId, Operation, Revision, Store, Sweep, View,
};

use super::administration::Administration;
use super::model;
use super::permissions::{PermissionHistory, Permissions};
use super::properties::{AUTHORIZATION, DENSE_REVISIONS, NO_EFFECT, NO_LOST_WRITE};
use backup::BackupModel;
use map::MapKeeper;

/// Deletions of at least this many keys are carried out in steps. The number is small, so that this
/// happens often.
pub const MARKED_KEYS_MIN: u64 = 2;
/// The reason why calls of an engine are unwrapped.
pub const IN_MEMORY: &str = "an engine in memory does not fail";
/// The id of a replica that follows the log without being a member.
pub const OUTSIDER: NodeId = NodeId(u64::MAX);
/// The most snapshots that are kept for comparison with replicas. Replicas that lag further are not
/// compared.
const VIEWS_MAX: usize = 4_096;

/// The store, and the results of all committed entries.
pub struct Oracle {
    store: Store<MemoryKv>,
    applied: u64,
    sessions: BTreeMap<NodeId, Session>,
    answers: BTreeMap<RequestId, Reply>,
    /// Requests that were refused as having no effect.
    declined: BTreeSet<RequestId>,
    permissions: PermissionHistory,
    /// Alarms and changes of members.
    pub administration: Administration,
    /// The backup, in a world that has one.
    pub backup: BackupModel,
    /// The revision of the users and roles at each login.
    logins: BTreeMap<RequestId, u64>,
    history: StoreHistory,
    events: Vec<Event>,
    /// The number of forgotten events.
    events_forgotten: usize,
    /// Everything from this point on is kept.
    horizon: Horizon,
    /// The snapshots after the latest entries up to `applied`, the newest last.
    views: VecDeque<View<MemorySnapshot>>,
    /// The shard map, in a world with shards.
    map: Option<MapKeeper>,
    /// The plans that have changed the map.
    plans: BTreeSet<RequestId>,
    /// The last revision before the keyspace was divided.
    divided_at: Option<Revision>,
}

/// A point in a run, given by a revision and by a request id, which both rise with time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Horizon {
    /// The newest revision at that time.
    pub revision: Revision,
    /// All earlier requests have a lower id.
    pub request: RequestId,
}

#[derive(Default)]
struct Session {
    boot: u64,
    floor: u64,
    /// The proposals admitted since the node's start, from the floor on.
    admitted: BTreeSet<u64>,
}

/// A fact that follows from a committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fact {
    /// A client's change took effect or was finally refused; see [`Oracle::answer`].
    Decided(RequestId),
    /// An operation that the checkers' model lacks made the changes of this revision.
    BeyondModel(u64),
    /// A lease ended.
    Ended {
        /// The lease.
        lease: LeaseId,
        /// The revision that deleted its keys, if it had any.
        revision: Option<u64>,
        /// Whether a client revoked it.
        revoked: bool,
    },
}

impl Default for Oracle {
    fn default() -> Self {
        let mut store = Store::open(MemoryKv::new()).expect(IN_MEMORY);
        store.set_range_tombstone_keys_min(MARKED_KEYS_MIN);
        Oracle {
            views: VecDeque::from([store.view()]),
            store,
            applied: 0,
            sessions: BTreeMap::new(),
            answers: BTreeMap::new(),
            declined: BTreeSet::new(),
            permissions: PermissionHistory::default(),
            administration: Administration::default(),
            backup: BackupModel::default(),
            logins: BTreeMap::new(),
            history: StoreHistory::new(Vec::new()),
            events: Vec::new(),
            events_forgotten: 0,
            horizon: Horizon::default(),
            map: None,
            plans: BTreeSet::new(),
            divided_at: None,
        }
    }
}

impl Oracle {
    /// The oracle of a cluster that begins with these members, and gets shards.
    pub fn with_shards(founders: Configuration) -> Self {
        Oracle { map: Some(MapKeeper::new(founders, MemoryKv::new())), ..Oracle::default() }
    }

    /// Takes the entries that a node reports as committed. Returns the facts that follow from new
    /// ones.
    pub fn feed(&mut self, node: NodeId, entries: &[Entry]) -> Result<Vec<Fact>, Violation> {
        let mut facts = Vec::new();
        for entry in entries {
            if entry.index.0 <= self.applied {
                continue;
            }
            if entry.index.0 != self.applied + 1 {
                let sentence = format!(
                    "{node} reports entry {} committed; the last before was {}",
                    entry.index.0, self.applied
                );
                return Err(Violation::new("state machine safety", [node], sentence));
            }
            self.applied = entry.index.0;
            match &entry.payload {
                Payload::Command(bytes) => {
                    let envelope = Envelope::decode(bytes.clone()).expect("the database encoded it");
                    match envelope.change.operation() {
                        Some(operation) if self.divided_at.is_some() && takes_revision(operation) => {
                            self.follow_map(entry, false);
                            facts.extend(self.take_divided(node, &envelope, operation)?);
                        }
                        _ => facts.extend(self.take(node, entry, &envelope)?),
                    }
                    let id = RequestId(envelope.sequence);
                    if envelope.origin != INTERNAL && self.answers.contains_key(&id) {
                        facts.push(Fact::Decided(id));
                    }
                }
                Payload::Noop | Payload::Configuration(_) => {
                    self.follow_map(entry, true);
                    self.store.skip(self.applied);
                }
            }
            self.store.flush().expect(IN_MEMORY);
            // Persisting keeps its memory small. It never crashes.
            self.store.persist().expect(IN_MEMORY);
            self.views.push_back(self.store.view());
            if self.views.len() > VIEWS_MAX {
                self.views.pop_front();
            }
        }
        Ok(facts)
    }

    fn follow_map(&mut self, entry: &Entry, is_relevant: bool) {
        let Some(keeper) = &mut self.map else { return };
        keeper.feed(entry, is_relevant);
        if keeper.map().is_divided() {
            self.divided_at.get_or_insert(self.store.revision());
        }
    }

    /// The shard map, in a world with shards.
    pub fn shard_map(&self) -> Option<&ShardMap> {
        self.map.as_ref().map(MapKeeper::map)
    }

    /// Whether a member of a world with shards has been removed.
    pub fn is_former(&self, member: NodeId) -> bool {
        self.map.as_ref().is_some_and(|keeper| keeper.is_former(member))
    }

    /// The last revision before the keyspace was divided, if it is.
    pub fn divided_at(&self) -> Option<Revision> {
        self.divided_at
    }

    /// The index of the last applied entry.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The newest revision.
    pub fn revision(&self) -> Revision {
        self.store.revision()
    }

    /// The compacted revision.
    pub fn compacted(&self) -> Revision {
        self.store.compacted()
    }

    /// The changes with their revisions. Of forgotten changes, only the last put of each key that
    /// existed at the horizon is kept.
    pub fn history(&self) -> &StoreHistory {
        &self.history
    }

    /// The events from a [position](Oracle::position) on, each with the previous value.
    pub fn events(&self, position: usize) -> &[Event] {
        &self.events[position.saturating_sub(self.events_forgotten)..]
    }

    /// The first position that is kept.
    pub fn events_begin(&self) -> usize {
        self.events_forgotten
    }

    /// The position in the run's events of the first event at or after `revision`.
    pub fn position(&self, revision: Revision) -> usize {
        self.events_forgotten + self.events.partition_point(|event| event.kv.mod_revision < revision)
    }

    /// Everything from this point on is kept.
    pub fn horizon(&self) -> Horizon {
        self.horizon
    }

    /// Forgets everything before the horizon. All earlier requests must have been answered or given
    /// up.
    pub fn forget(&mut self, horizon: Horizon) {
        let forgotten = self.position(horizon.revision + 1) - self.events_forgotten;
        self.events.drain(..forgotten);
        self.events_forgotten += forgotten;
        self.history.changes = live_changes(&self.history.changes, model::number(horizon.revision));
        self.answers = self.answers.split_off(&horizon.request);
        self.declined = self.declined.split_off(&horizon.request);
        self.logins = self.logins.split_off(&horizon.request);
        self.plans = self.plans.split_off(&horizon.request);
        self.horizon = horizon;
    }

    /// The cluster was restored at the last entry. Its users have the revision `restored`, and the
    /// original ended with the permissions `last`.
    pub fn restore(&mut self, restored: u64, last: &Permissions) {
        self.sessions.clear();
        self.administration = Administration::default();
        self.permissions.restore(self.applied, self.store.revision(), restored, last);
    }

    /// The cluster was restored with the shards of this shared state.
    pub fn restore_shards(&mut self, shared_state: MemoryKv) {
        let keeper = self.map.insert(MapKeeper::new(Configuration::default(), shared_state));
        self.divided_at = keeper.map().is_divided().then(|| self.store.revision());
    }

    /// Whether a change will never take effect, because the node that proposed it has withdrawn it.
    pub fn is_over(&self, node: NodeId, id: RequestId) -> bool {
        // Ids of a node increase, so this also holds for the floor after a later start.
        self.sessions.get(&node).is_some_and(|session| id.0 < session.floor)
    }

    /// The snapshot after an entry, if it is kept.
    pub fn view(&self, applied: u64) -> Option<&View<MemorySnapshot>> {
        let first = self.applied + 1 - self.views.len() as u64;
        self.views.get(usize::try_from(applied.checked_sub(first)?).ok()?)
    }

    /// The snapshots from the first one of a revision on; none if that one is not kept.
    pub fn views_since(&self, revision: Revision) -> impl Iterator<Item = &View<MemorySnapshot>> {
        let first = self.views.partition_point(|view| view.revision() < revision);
        let is_kept = first > 0 || self.views[0].applied_index() == 0;
        self.views.range(if is_kept { first.. } else { self.views.len().. })
    }

    /// The answer to a request, if its change was committed and admitted.
    pub fn answer(&self, id: RequestId) -> Option<&Reply> {
        self.answers.get(&id)
    }

    /// Checks that an acknowledged change was committed, with the same answer.
    pub fn check_answer(&self, from: NodeId, id: RequestId, reply: &Reply) -> Result<(), Violation> {
        let expected = self.answer(id);
        let committed = match expected {
            Some(answer) if answer == reply => return Ok(()),
            // The oracle knows whether the caller may change the members, not whether that is wise.
            Some(Reply::Completed) if matches!(reply, Reply::Membership(_)) => return Ok(()),
            // The same holds for changes of members that shards forbid, and for the reason why a
            // plan has no effect.
            Some(Reply::ShardError(_)) if shard_error(reply).is_some() => return Ok(()),
            Some(Reply::Completed) if shard_error(reply).is_some() && !self.plans.contains(&id) => {
                return Ok(());
            }
            Some(answer) => format!("the committed entry gives {}", in_full(answer)),
            None => "it was never committed".to_owned(),
        };
        let is_denied = matches!(reply, Reply::Denied(_)) || matches!(expected, Some(Reply::Denied(_)));
        let sentence = format!("{from} answered request {} with {}, and {committed}", id.0, in_full(reply));
        Err(Violation::new(if is_denied { AUTHORIZATION } else { NO_LOST_WRITE }, [from], sentence))
    }

    /// The permissions after each entry.
    pub fn permissions(&self) -> &PermissionHistory {
        &self.permissions
    }

    /// The revision of the users and roles at a login.
    pub fn login(&self, id: RequestId) -> Option<u64> {
        self.logins.get(&id).copied()
    }

    /// Records that a change was refused as having no effect.
    pub fn decline(&mut self, node: NodeId, id: RequestId) -> Result<(), Violation> {
        self.declined.insert(id);
        if self.answers.contains_key(&id) { Err(declined(node, id)) } else { Ok(()) }
    }

    fn take(&mut self, node: NodeId, entry: &Entry, envelope: &Envelope) -> Result<Option<Fact>, Violation> {
        let is_admitted = self.admit(envelope);
        self.follow_map(entry, is_admitted && envelope.change.operation().is_none());
        if !is_admitted {
            self.store.skip(self.applied);
            return Ok(None);
        }
        let id = RequestId(envelope.sequence);
        if envelope.origin != INTERNAL && self.declined.contains(&id) {
            return Err(declined(node, id));
        }
        let nobody = if envelope.origin == INTERNAL { Caller::Member } else { Caller::Nobody };
        let (caller, operation) = match &envelope.change {
            Proposed::Store(operation) => (&nobody, operation),
            Proposed::Guarded(caller, operation) => (caller, operation),
            other => {
                self.store.skip(self.applied);
                let reply = self.administer(id, other);
                if envelope.origin != INTERNAL {
                    self.answers.insert(id, reply);
                }
                return Ok(None);
            }
        };
        if let Err(error) = self.permit(caller, operation) {
            self.store.skip(self.applied);
            self.answers.insert(id, Reply::Denied(error));
            return Ok(None);
        }
        let before = self.store.revision();
        let mut done = self.store.apply(self.applied, operation, Events::Collect).expect(IN_MEMORY);
        if let Some(range) = done.later.take() {
            done.events = self.carry_out(&range, done.revision);
        }
        self.note_changes(node, before, done.revision, done.events)?;
        let is_beyond_model = done.revision > before && model::operation(operation).is_none();
        let mut fact = is_beyond_model.then(|| Fact::BeyondModel(model::number(done.revision)));
        if let (Operation::LeaseRevoke { id }, Ok(_)) = (operation, &done.outcome) {
            let revision = (done.revision > before).then(|| model::number(done.revision));
            fact = Some(Fact::Ended { lease: *id, revision, revoked: envelope.origin != INTERNAL });
        }
        if matches!((operation, &done.outcome), (Operation::Compact { .. }, Ok(_))) {
            while self.store.compact_step(1_000).expect(IN_MEMORY) == Sweep::Unfinished {}
        }
        if envelope.origin != INTERNAL {
            self.answers.insert(id, Reply::Applied { revision: done.revision, outcome: done.outcome });
        }
        Ok(fact)
    }

    /// Whether a caller may make a change, as of the present entry.
    fn permit(&self, caller: &Caller, operation: &Operation) -> Result<(), AuthError> {
        let lease_keys = |id| self.store.lease_keys(id).expect(IN_MEMORY);
        self.permissions.newest().check_change(caller, operation, &lease_keys)
    }

    /// Makes a change that is no operation on keys, and returns the answer to it.
    fn administer(&mut self, id: RequestId, change: &Proposed) -> Reply {
        if let Proposed::Membership(Some(caller), _)
        | Proposed::Cluster(Some(caller), _)
        | Proposed::Votes(caller, _)
        | Proposed::Shards(caller, _) = change
            && let Err(error) = self.permissions.newest().check_root(caller)
        {
            if change.membership().is_some() {
                self.administration.deny_members(self.applied);
            }
            return Reply::Denied(error);
        }
        match change {
            Proposed::Users(caller, change) => {
                let reply = self.permissions.change(self.applied, self.store.revision(), caller, change);
                if reply == Reply::Completed && matches!(change, UserChange::Login { .. }) {
                    self.logins.insert(id, self.permissions.newest().revision);
                }
                return reply;
            }
            Proposed::Cluster(_, change) => self.administration.change_alarms(self.applied, change),
            Proposed::Backup(change) => self.backup.change(self.applied, self.store.compacted(), change),
            Proposed::Shards(_, ShardChange::Plan(_)) => {
                if self.shard_map().is_none_or(|map| map.planned.0 != self.applied) {
                    return Reply::ShardError(ShardError::MapChanged);
                }
                self.plans.insert(id);
            }
            _ => {}
        }
        Reply::Completed
    }

    /// Carries out a marked deletion at once, to get its events.
    fn carry_out(&mut self, range: &KeyRange, revision: Revision) -> Vec<Event> {
        while self.store.has_range_tombstones() {
            self.store.compact_step(1_000).expect(IN_MEMORY);
        }
        let page = self.store.view().history(range, revision, true, HistoryLimits::default());
        page.expect("it has just happened").events
    }

    /// Records changes, and checks that revisions increase by one.
    fn note_changes(
        &mut self,
        node: NodeId,
        before: Revision,
        after: Revision,
        events: Vec<Event>,
    ) -> Result<(), Violation> {
        let expected = before + i64::from(!events.is_empty());
        let stray = events.iter().any(|event| event.kv.mod_revision != after);
        if after != expected || stray {
            let sentence =
                format!("an operation took the store from revision {before} to {after} with {events:?}");
            return Err(Violation::new(DENSE_REVISIONS, [node], sentence));
        }
        self.history.changes.extend(events.iter().map(model::change));
        self.events.extend(events);
        Ok(())
    }

    /// Whether a proposal counts: only its first copy does, and only while its node has neither
    /// restarted nor withdrawn it.
    fn admit(&mut self, envelope: &Envelope) -> bool {
        let Envelope { origin, boot, sequence, floor, .. } = *envelope;
        if origin == INTERNAL {
            return true;
        }
        let session = self.sessions.entry(origin).or_default();
        if boot > session.boot {
            *session = Session { boot, ..Session::default() };
        }
        if boot < session.boot || sequence < session.floor || !session.admitted.insert(sequence) {
            return false;
        }
        if floor > session.floor {
            session.floor = floor;
            session.admitted = session.admitted.split_off(&floor);
        }
        true
    }
}

/// Describes how a part of a replica differs from the oracle's, if it does.
pub fn differs<T: std::fmt::Debug + PartialEq>(part: &str, found: T, expected: T) -> Option<String> {
    (found != expected).then(|| format!("has the {part} {found:?}, and the oracle has {expected:?}"))
}

/// The origin of changes that the group makes itself, such as the end of expired leases.
const INTERNAL: NodeId = NodeId(0);

/// Whether an operation takes a revision in a divided keyspace, even if it changes no key.
fn takes_revision(operation: &Operation) -> bool {
    !matches!(operation, Operation::Compact { .. } | Operation::LeaseGrant { .. })
}

/// The error of a reply that says why shards have made a request fail.
pub fn shard_error(reply: &Reply) -> Option<ShardError> {
    match reply {
        Reply::ShardError(error) => Some(*error),
        _ => None,
    }
}

/// The last put of each key that existed at the horizon, and all later changes.
fn live_changes(changes: &[Change], horizon: u64) -> Vec<Change> {
    let past = changes.partition_point(|change| change.revision <= horizon);
    let mut last: BTreeMap<&Blob, &Change> = BTreeMap::new();
    for change in &changes[..past] {
        last.insert(&change.key, change);
    }
    let mut kept: Vec<Change> = last.into_values().filter(|change| change.value.is_some()).cloned().collect();
    kept.sort_by_key(|change| change.revision);
    kept.extend_from_slice(&changes[past..]);
    kept
}

/// The full text of a reply, since two different replies can have the same short text.
fn in_full(reply: &Reply) -> String {
    match reply {
        Reply::Applied { revision, outcome } => format!("{outcome:?} at revision {revision}"),
        other => format!("{other:?}"),
    }
}

fn declined(node: NodeId, id: RequestId) -> Violation {
    let sentence = format!("request {} was refused, and it took effect", id.0);
    Violation::new(NO_EFFECT, [node], sentence)
}
