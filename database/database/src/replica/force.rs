//! Makes a member that is down the only voter of its cluster, after the majority was lost.
//!
//! In a whole keyspace the member gives up all others. In a divided one they have keys that it
//! lacks, so the [`Survivor`]s stay as observers, and get the free votes once they have the log.
//! Only members that are known to fit this member's log stay: one that has applied other entries
//! would answer with keys that the cluster never had.
//!
//! Forcing only adds writes to the member's log: `check` decides whether that is safe, and `writes`
//! makes them. Both compare the log, given as its `saved` writes, with `state.point`, the
//! last entry that the store has applied. Either of the two may be ahead.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;
use synod_raft::{self as raft, Entry, EntryId, Index, Payload, Term};
use synod_storage::kv::{Kv, Reader, Span};
use synod_storage::mvcc::{StoreError, View};

use super::Replica;
use super::replay::entries_after;
use super::sharding::{MissingShard, missing_shard};
use super::state::State;
use crate::auth::Caller;
use crate::change::{Change, Envelope};
use crate::codec::{Codec, record};
use crate::metadata::{self, META_POINT, held_keys_of};
use crate::node::Write;
use crate::session::INTERNAL;
use crate::shard_map::SpanSet;
use crate::{ListedMember, MembershipAction, MembershipChange, Observed};

/// The state of another member of a divided keyspace, which still runs but has no leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    term: Term,
    /// The last entry that it knows to be committed.
    committed: EntryId,
    /// The last entry that it has applied.
    applied: Index,
    /// The keys that it holds at that entry.
    pub(crate) held: SpanSet,
}

record!(Survivor { term, committed, applied, held });

impl Survivor {
    /// The state of the member that has this view, term and last committed entry; `None` while its
    /// keyspace is whole.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn of<S: Reader>(
        view: &View<S>,
        term: Term,
        committed: EntryId,
    ) -> Result<Option<Survivor>, StoreError> {
        let point = view.meta(META_POINT)?.and_then(metadata::decode_point);
        let held = held_keys_of(view)?;
        let Some(((point, _), held)) = point.zip(held) else { return Ok(None) };

        // A snapshot of a divided keyspace has only the state that all members share. After one,
        // the store is ahead of the log.
        let committed = if point.index > committed.index { point.last_included() } else { committed };
        Ok(Some(Survivor { term, committed, applied: point.index, held }))
    }

    /// The binary form, which [`Survivor::decoded`] reads.
    pub fn encoded(&self) -> Vec<u8> {
        self.to_bytes().into()
    }

    /// Reads the binary form; `None` for anything else.
    pub fn decoded(bytes: Vec<u8>) -> Option<Survivor> {
        Survivor::from_bytes(bytes.into())
    }
}

/// Why a member of a divided keyspace is not forced.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ForceRefusal {
    /// The survivors are most of the voters, and may elect a leader at any moment.
    MajorityRuns,
    /// This survivor has committed entries that the member's log lacks.
    Behind(NodeId),
    /// Neither the member nor a survivor has the keys of a shard.
    ShardMissing {
        /// The number of the shard, from 1.
        shard: usize,
        /// The members that the map names as its replicas.
        replicas: BTreeSet<NodeId>,
    },
}

impl<K: Kv> Replica<K> {
    /// Returns the writes that make this member the only voter of its cluster, and their last
    /// entry, which counts as committed. The caller appends them to the member's log `saved` while
    /// the member is down. `members` are the members that it knows, itself included. The
    /// `survivors` of a divided keyspace stay as observers.
    ///
    /// All entries of the log stay, committed or not, so that nothing is lost which this member
    /// has.
    ///
    /// # Errors
    /// When keys or committed changes would be lost, or when two clusters could arise.
    pub fn force(
        &self,
        saved: &[Write],
        members: BTreeMap<NodeId, ListedMember>,
        survivors: &BTreeMap<NodeId, Survivor>,
    ) -> Result<(Vec<Write>, EntryId), ForceRefusal> {
        check(&self.base.state, saved, &members.keys().copied().collect(), survivors)?;
        Ok(writes(&self.base.state, saved, members, survivors))
    }

    /// As [`Replica::force`], without any check or survivor. A divided keyspace may lose keys.
    pub(crate) fn force_unchecked(
        &self,
        saved: &[Write],
        members: BTreeMap<NodeId, ListedMember>,
    ) -> (Vec<Write>, EntryId) {
        writes(&self.base.state, saved, members, &BTreeMap::new())
    }
}

/// Checks that no keys and no committed changes would be lost, and that no second cluster can
/// arise.
fn check<K: Kv>(
    state: &State<K>,
    saved: &[Write],
    members: &BTreeSet<NodeId>,
    survivors: &BTreeMap<NodeId, Survivor>,
) -> Result<(), ForceRefusal> {
    let tail = entries_after(state.point.index, saved);
    let voters = &state.point.configuration.voters;
    if voters.iter().filter(|voter| survivors.contains_key(voter)).count() > voters.len() / 2 {
        return Err(ForceRefusal::MajorityRuns);
    }

    let has_entry = |id: EntryId| id.index <= state.point.index || tail.iter().any(|entry| entry.id() == id);
    let survivors_ahead = survivors.iter().filter(|(_, survivor)| !has_entry(survivor.committed));
    if let Some((id, _)) = survivors_ahead.max_by_key(|(_, survivor)| survivor.committed.index) {
        return Err(ForceRefusal::Behind(*id));
    }

    // A replica that lacks entries which have left the log can only copy them from another. So a
    // survivor counts only if it has applied all entries up to the `base` of the log. That is
    // normally the shard map's `truncation` point. But if the store is ahead of the log, `writes`
    // begins the log anew at the store's entry.
    let is_store_ahead = is_store_ahead_of(state, last_entry(saved));
    let holds = |member: NodeId, span: &Span, truncation: Index| {
        let base = if is_store_ahead { state.point.index } else { truncation };
        match survivors.get(&member) {
            Some(survivor) => survivor.applied >= base && survivor.held.covers(span),
            None => member == state.config.me && state.holdings.held().covers(span),
        }
    };
    match missing_shard(state, &tail, members, holds) {
        Some(MissingShard { rank, replicas }) => {
            Err(ForceRefusal::ShardMissing { shard: rank + 1, replicas })
        }
        None => Ok(()),
    }
}

/// The last entry of the log that these writes make.
pub fn last_entry(saved: &[Write]) -> EntryId {
    let mut last = EntryId::default();
    for write in saved.iter().filter_map(Write::of_raft) {
        match write {
            raft::Write::Vote { .. } => {}
            raft::Write::Append(entries) => last = entries.last().map_or(last, Entry::id),
            raft::Write::Base(point) if point.index <= last.index => {}
            raft::Write::Base(point) | raft::Write::Reset(point) => last = point.last_included(),
        }
    }
    last
}

/// The last term that the member has seen, in its store or in its log.
fn last_term<K: Kv>(state: &State<K>, saved: &[Write]) -> Term {
    let mut term = state.point.term.max(last_entry(saved).term);
    for write in saved.iter().filter_map(Write::of_raft) {
        if let raft::Write::Vote { term: voted, .. } = write {
            term = term.max(*voted);
        }
    }
    term
}

/// Whether the store is ahead of a log that ends with `last`: its own last entry has a later term
/// or a higher index.
fn is_store_ahead_of<K: Kv>(state: &State<K>, last: EntryId) -> bool {
    state.point.last_included() > last || state.point.index > last.index
}

/// The writes for the log, and their last entry, which counts as committed.
fn writes<K: Kv>(
    state: &State<K>,
    saved: &[Write],
    members: BTreeMap<NodeId, ListedMember>,
    survivors: &BTreeMap<NodeId, Survivor>,
) -> (Vec<Write>, EntryId) {
    let mut writes = Vec::new();
    let mut last = last_entry(saved);
    // The log begins anew at the store's entry if it lags behind the store, or has no base. It has
    // no base if the first start was never durable.
    let has_base = saved.iter().any(|write| matches!(write, Write::Raft(_)));
    if is_store_ahead_of(state, last) || !has_base {
        last = state.point.last_included();
        writes.push(raft::Write::Reset(state.point.clone()));
    }

    // The forced entries get a term above all that this member and the survivors have seen.
    let seen = survivors.values().map(|survivor| survivor.term).fold(last_term(state, saved), Ord::max);
    let term = Term(seen.0 + 1);

    let payloads = forced_payloads(state.config.me, members, survivors);
    let indexed = payloads.into_iter().zip(last.index.0 + 1..);
    let entries: Vec<Entry> =
        indexed.map(|(payload, index)| Entry { term, index: Index(index), payload }).collect();

    let last = entries[1].id();
    let applied = state.point.index;
    assert!(last.index > applied, "expected the forced entries after {applied}, found them up to {last:?}");
    writes.extend([raft::Write::Vote { term, vote: None }, raft::Write::Append(entries)]);
    (writes.into_iter().map(Write::Raft).collect(), last)
}

/// The contents of the two forced entries. The first makes `me` the only voter for consensus, and
/// the second changes the list of members.
fn forced_payloads(
    me: NodeId,
    members: BTreeMap<NodeId, ListedMember>,
    survivors: &BTreeMap<NodeId, Survivor>,
) -> [Payload; 2] {
    let staying: BTreeSet<NodeId> = survivors.keys().copied().collect();
    let configuration = raft::Configuration { learners: staying.clone(), ..raft::Configuration::of([me]) };
    let observed = Observed { in_touch: staying, ..Observed::default() };
    let change = MembershipChange { founders: members, observed, action: MembershipAction::Retain(me) };
    let change = Change::Membership(Some(Caller::Member), change);
    let envelope = Envelope { origin: INTERNAL, boot: 0, sequence: 0, floor: 0, change };
    [Payload::Configuration(configuration), Payload::Command(envelope.encode())]
}
