//! The members' reports, and the changes of the map that the leader derives from them.
//!
//! Such a change is a *settlement*, and decides three things:
//!
//! - The *replicas* of each shard, the members that hold it. They move towards its *target*, the
//!   members that the last plan has chosen.
//! - The *truncation point*, up to which entries may leave the log. A majority of the replicas of
//!   every shard has these entries on disk.
//! - The *complete* replicas of each shard, which are known to have it on disk up to that point.
//!
//! A report may be old. It still counts if its durable state is from after the last plan: from
//! there on a member gives up no shard that names it, and it skips entries only if it lacks some
//! that have left the log. A settlement names the map that it rests on, so that it has no effect
//! after another one or after a plan.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::Span;
use synod_storage::mvcc::Revision;

use super::{Shard, ShardError, ShardMap, SpanSet};
use crate::ShardFlaw;
use crate::codec::record;

/// A member's state, which it sends to all others from time to time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Report {
    /// The member's boot number and the number of the report in that boot. Reports may overtake
    /// each other.
    pub number: (u64, u64),
    /// The last entry that it has applied.
    pub applied: Index,
    /// The revision after that entry.
    pub revision: Revision,
    /// The keys that it holds at the entry `applied`.
    pub held: SpanSet,
    /// The last entry that is durable in its store.
    pub persisted: Index,
    /// The keys that it holds at the entry `persisted`.
    pub persisted_held: SpanSet,
    /// The shards that it is copying now.
    pub copying: Vec<CopyProgress>,
}

/// The progress of a member's copy of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct CopyProgress {
    /// The first key of the shard.
    pub start: Bytes,
    /// The bytes that have arrived since the copy began, or since the member started.
    pub bytes: u64,
    /// The bytes that the source counts for the shard; 0 while they are not known.
    pub expected_bytes: u64,
}

/// The leader's change of the map.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Settlement {
    /// [`ShardMap::version`] of the map on which it rests.
    pub after: Index,
    /// The shards that change, by rank.
    pub(crate) shards: BTreeMap<u32, Holders>,
    /// See [`ShardMap::truncation`].
    pub truncation: Index,
}

/// The fields of a [`Shard`] that the leader changes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Holders {
    pub replicas: BTreeSet<NodeId>,
    pub complete: BTreeSet<NodeId>,
}

/// For the members that hold a shard on disk, the last entry that they have there.
type Persisted = BTreeMap<NodeId, Index>;

/// What the reports show of a shard.
struct ReportedShard<'a> {
    span: Span,
    shard: &'a Shard,
    /// The replicas that it has after the settlement.
    replicas: BTreeSet<NodeId>,
    /// The members that have the shard on disk, according to the reports that still count.
    persisted: Persisted,
}

record!(Report { number, applied, revision, held, persisted, persisted_held, copying });
record!(CopyProgress { start, bytes, expected_bytes });
record!(Settlement { after, shards, truncation });
record!(Holders { replicas, complete });

impl Report {
    /// The last entry up to which the member has a span on disk; `None` if it lacks the span.
    pub fn persisted_for(&self, span: &Span) -> Option<Index> {
        self.persisted_held.covers(span).then_some(self.persisted)
    }

    /// Whether the member has a span on disk at least up to the entry `least`.
    fn has_on_disk(&self, span: &Span, least: Index) -> bool {
        self.persisted_for(span).is_some_and(|persisted| persisted >= least)
    }
}

impl CopyProgress {
    /// An estimate of the share that has arrived, from 0 to 99.
    pub fn percent(&self) -> u64 {
        self.bytes.saturating_mul(100).checked_div(self.expected_bytes).unwrap_or(0).min(99)
    }
}

impl ShardMap {
    /// The next step towards the targets, or a later truncation point, if the reports of the
    /// members that are in touch allow one. The `damaged` members do not stand in for sound ones.
    pub(crate) fn settlement(
        &self,
        reports: &BTreeMap<NodeId, &Report>,
        damaged: &BTreeSet<NodeId>,
        flaw: Option<ShardFlaw>,
    ) -> Option<Settlement> {
        // A report counts for a shard if the member has it on disk up to this entry.
        let least = self.planned.max(self.truncation);
        // This becomes the last entry that a majority of the replicas of every shard has on disk.
        let mut truncation = Index(u64::MAX);
        let mut reported_shards = Vec::with_capacity(self.shards.len());
        for (span, shard) in self.iter() {
            let current = reports.iter().filter(|(_, report)| report.has_on_disk(&span, least));
            let persisted: Persisted = current.map(|(id, report)| (*id, report.persisted)).collect();
            let replicas = shard.next_replicas(&persisted, damaged, flaw);
            let reported = ReportedShard { span, shard, replicas, persisted };
            truncation = truncation.min(reported.persisted_by_majority(reports, flaw));
            reported_shards.push(reported);
        }

        // A settlement is an entry itself, and must not be the only reason for the next one. So the
        // point has to move by more than one entry.
        let advances = truncation > self.truncation.next();
        let truncation = if advances { truncation } else { self.truncation };

        let mut shards = BTreeMap::new();
        for (rank, reported) in (0..).zip(reported_shards) {
            let complete = self.complete_replicas(&reported, truncation, reports, damaged, flaw);
            let ReportedShard { shard, replicas, .. } = reported;
            if replicas != shard.replicas || complete != shard.complete {
                shards.insert(rank, Holders { replicas, complete });
            }
        }

        let wrong = shards.values().find(|holders| !holders.complete.is_subset(&holders.replicas));
        assert!(wrong.is_none(), "expected only replicas to be complete, found {wrong:?}");
        (advances || !shards.is_empty()).then_some(Settlement { after: self.version, shards, truncation })
    }

    /// The replicas of a shard that are complete after a settlement with this truncation point.
    fn complete_replicas(
        &self,
        reported: &ReportedShard<'_>,
        truncation: Index,
        reports: &BTreeMap<NodeId, &Report>,
        damaged: &BTreeSet<NodeId>,
        flaw: Option<ShardFlaw>,
    ) -> BTreeSet<NodeId> {
        let ReportedShard { span, shard, replicas, persisted } = reported;
        let has_reached_point =
            |member: &NodeId| persisted.get(member).is_some_and(|last| *last >= truncation);
        // While the truncation point stands still, a complete replica stays so if its report
        // confirms it, even if that report is from before the last plan.
        let stands_still = truncation == self.truncation;
        let trusts_absent = flaw == Some(ShardFlaw::AbsentReplicasCount);
        let stays = |member: &NodeId| {
            shard.complete.contains(member) && (trusts_absent || self.confirms(reports, *member, span))
        };
        let is_complete = |member: &NodeId| has_reached_point(member) || (stands_still && stays(member));
        let mut complete: BTreeSet<NodeId> = replicas.iter().copied().filter(is_complete).collect();

        // Damaged replicas do not count as complete, so that the last sound one cannot be removed.
        // Without a sound one they do count, because they are the best that is left.
        if !complete.is_subset(damaged) {
            complete.retain(|member| !damaged.contains(member));
        }
        complete
    }

    /// Whether the reports confirm all replicas that this map has as complete.
    pub(crate) fn is_confirmed_by(&self, reports: &BTreeMap<NodeId, &Report>) -> bool {
        self.iter().all(|(span, shard)| shard.complete.iter().all(|id| self.confirms(reports, *id, &span)))
    }

    /// Whether a member reports that it has a span on disk up to the truncation point.
    fn confirms(&self, reports: &BTreeMap<NodeId, &Report>, member: NodeId, span: &Span) -> bool {
        reports.get(&member).is_some_and(|report| report.has_on_disk(span, self.truncation))
    }

    pub(super) fn settle(&mut self, settlement: Settlement) -> Result<(), ShardError> {
        if settlement.after != self.version {
            return Err(ShardError::MapChanged);
        }
        for (rank, Holders { replicas, complete }) in settlement.shards {
            if let Some(shard) = self.shards.get_mut(rank as usize) {
                shard.replicas = replicas;
                shard.complete = complete;
            }
        }
        self.truncation = self.truncation.max(settlement.truncation);
        Ok(())
    }
}

impl ReportedShard<'_> {
    /// The last entry that a majority of the shard's replicas has on disk.
    fn persisted_by_majority(&self, reports: &BTreeMap<NodeId, &Report>, flaw: Option<ShardFlaw>) -> Index {
        let of_replicas = self.replicas.iter().filter_map(|member| self.persisted.get(member).copied());
        let of_all = reports.values().map(|report| report.persisted);
        let majority = self.replicas.len() / 2 + 1;
        match flaw {
            Some(ShardFlaw::LogForgetsWhatVotersHave) => of_all.max().unwrap_or_default(),
            Some(ShardFlaw::LogForgetsWhatOneReplicaHas) => reached_by(1, of_replicas),
            Some(ShardFlaw::LogForgetsWhatFormerReplicaHad) => reached_by(majority, of_all),
            _ => reached_by(majority, of_replicas),
        }
    }
}

impl Shard {
    /// The replicas after a settlement. The members of the target become replicas when they have
    /// their copies. The replicas outside the target go only when three things hold: all of the
    /// target are replicas, most of the target have all that has left the log, and no last
    /// undamaged copy is lost.
    fn next_replicas(
        &self,
        persisted: &Persisted,
        damaged: &BTreeSet<NodeId>,
        flaw: Option<ShardFlaw>,
    ) -> BTreeSet<NodeId> {
        let ready = || self.target.iter().copied().filter(|member| persisted.contains_key(member));
        let replicas: BTreeSet<NodeId> = ready().chain(self.replicas.iter().copied()).collect();
        let keeps_sound_copy =
            ready().any(|member| !damaged.contains(&member)) || (&replicas - &self.target).is_subset(damaged);
        let may_go =
            self.target.is_subset(&replicas) && ready().count() > self.target.len() / 2 && keeps_sound_copy;
        if may_go || flaw == Some(ShardFlaw::GivenUpUnchecked) { self.target.clone() } else { replicas }
    }
}

/// The highest index that `count` of these have reached; 0 if there are fewer.
fn reached_by(count: usize, indexes: impl Iterator<Item = Index>) -> Index {
    let mut indexes: Vec<Index> = indexes.collect();
    indexes.sort_unstable_by(|a, b| b.cmp(a));
    indexes.get(count - 1).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first shard after a settlement. All members report that they hold it.
    fn settled(replicas: &[u64], target: &[u64], damaged: &[u64]) -> ShardMap {
        let ids = |ids: &[u64]| BTreeSet::from_iter(ids.iter().copied().map(NodeId));
        let shard = Shard { replicas: ids(replicas), target: ids(target), ..Shard::default() };
        let mut map = ShardMap { divided: Some(Index(1)), shards: vec![shard], ..ShardMap::default() };
        let report = Report { persisted: Index(9), persisted_held: SpanSet::all(), ..Report::default() };
        let reports = ids(replicas).into_iter().map(|id| (id, &report)).collect();
        let settlement = map.settlement(&reports, &ids(damaged), None).expect("a settlement");
        map.settle(settlement).expect("it fits the map");
        map
    }

    // Guarantee (damage): Neither a move nor a removal takes away the last sound replica of a
    // shard.
    #[test]
    fn the_last_sound_replica_stays() {
        let replicas = |damaged| settled(&[1, 2, 3], &[1, 2], damaged).shards[0].replicas.len();
        assert_eq!([replicas(&[1]), replicas(&[1, 2]), replicas(&[1, 2, 3])], [2, 3, 2]);
        let map = settled(&[1, 2, 3], &[1, 2, 3], &[1, 2]);
        assert_eq!(map.check_removal(NodeId(3)), Err(ShardError::OnlyReplica { shard: 1 }));
        assert_eq!(map.check_removal(NodeId(1)), Ok(()));
        assert_eq!(map.truncation, Index(9), "damage does not make the log grow");
    }
}
