//! The node's part in a divided keyspace. It decides by the last status of its replica.
//!
//! # Truncation
//! The shard map has a *truncation point*, and no member's log begins after it. Some replica may
//! still need the later entries. No snapshot can stand in for them, because it has only the *shared
//! state*, which all members have, and not the keys of the shards. So any member that may come to
//! lead keeps them:
//! - A member compacts its log only up to that point.
//! - A snapshot has the shared state as of the sender's present, but tells Raft that it ends at the
//!   base of the sender's log. The receiver then gets the entries that follow, and its replica
//!   skips those that it has. That base is never after the truncation point, and Raft ignores a
//!   snapshot that ends within its committed entries. So a member that has reached the point does
//!   not install such a snapshot, however late it comes.
//! - A member whose store is ahead of its log keeps that log at a start.
//!
//! # Removals
//! Every shard keeps a running replica when a member is removed. All members judge a removal by the
//! map ([`ShardMap::check_removal`]), and so agree. The map lists the *complete* replicas of each
//! shard, whose disks have all the changes that are no longer in the log. But it hears of a lost
//! replica only seconds later, and until then it would accept a removal that relies on that one.
//! So the leader holds a removal back until the map is right about it: either another complete
//! replica of each shard has answered since the request came, or the silent ones have left
//! [`Shard::complete`], and the map refuses the removal.
//!
//! [`ShardMap::check_removal`]: crate::shard_map::ShardMap::check_removal
//! [`Shard::complete`]: crate::shard_map::Shard::complete

use std::time::Duration;

use synod_raft::{self as raft, Index, Mode, Raft, SnapshotMeta};
use synod_storage::mvcc::Operation;

use super::consensus::{Consensus, RaftRequest};
use crate::change::Change;
use crate::codec::Codec;
use crate::node::effects::Fx;
use crate::node::{Message, ShardStatus};
use crate::shard_map::messages::{ShardMessage, ShardMessages};
use crate::shard_map::{Holders, ShardChange, ShardError};
use crate::{Level, MembershipAction, Observed};

/// The log counts as large from its bound divided by this. The room that remains gives new replicas
/// time to copy their shards.
const LARGE_LOG_DIVISOR: u64 = 4;
/// A replica that is busy with one job for longer counts as absent: its disk may hang.
const BUSY_FOR_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(in crate::node) struct Shards {
    status: Option<ShardStatus>,
    /// The lowest of the status's `limits`. Before this entry, no change has to wait for its
    /// replicas.
    limit_min: Index,
    /// The time since this member last sent its peers a message about shards.
    pub silent_for: Duration,
}

impl Shards {
    /// The replica's last status; `None` while the keyspace is whole.
    pub fn status(&self) -> Option<&ShardStatus> {
        self.status.as_ref()
    }

    /// Takes a new status, and returns whether it is the first.
    pub fn take_status(&mut self, consensus: &mut Consensus, status: ShardStatus) -> bool {
        let ShardStatus { divided, truncation, .. } = status;
        self.limit_min = status.limits.iter().copied().min().unwrap_or_default();
        let Some(before) = self.status.replace(status) else { return true };
        assert!(
            divided == before.divided,
            "expected a keyspace divided at {}, found {divided}",
            before.divided
        );
        if before.truncation != truncation {
            self.truncate(consensus, truncation);
        }
        false
    }

    /// Refuses an operation that may change a shard of which most replicas are out of touch. Its
    /// entry would have fewer copies than promised. The end of a lease is never refused.
    pub fn check_replicas(&self, operation: &Operation) -> Result<(), ShardError> {
        for (span, (in_touch, replicas)) in self.status.iter().flat_map(|status| &status.unavailable) {
            if operation.steps(None).iter().any(|step| step.writes() && step.span().overlaps(span)) {
                return Err(ShardError::TooFewReplicas { in_touch: *in_touch, replicas: *replicas });
            }
        }
        Ok(())
    }

    /// Whether an operation would be too far ahead of the replicas of its shards, if it became this
    /// entry. Each shard has a limit, the entry from which on its changes wait.
    pub fn must_wait(&self, operation: &Operation, entry: Index) -> bool {
        let Some(ShardStatus { starts, limits, .. }) = self.status() else { return false };
        if entry < self.limit_min {
            return false;
        }
        operation.steps(None).iter().filter(|step| step.writes()).any(|step| {
            let span = step.span();
            // `starts` has the first key of each shard. This is the shard in which the span begins.
            let first = starts.partition_point(|start| *start <= span.start).saturating_sub(1);
            let shards = starts.iter().zip(limits).skip(first);
            shards
                .take_while(|(start, _)| span.end.as_ref().is_none_or(|end| *start < end))
                .any(|(_, limit)| entry >= *limit)
        })
    }

    /// Tells the peers that this member lives, while a long job keeps its replica from reporting.
    pub fn tick(&mut self, consensus: &Consensus, fx: &mut Fx<'_, '_>) {
        let Some(status) = &self.status else { return };
        self.silent_for += status.tick;

        // True at the first tick of each interval of reports. With ticks of 200 ms and an interval
        // of 500 ms, that is after 600 ms of silence, 1,000 ms, 1,600 ms, and so on.
        let is_due =
            self.silent_for.as_millis() % status.report_every.as_millis().max(1) < status.tick.as_millis();
        let is_busy = (status.report_every * 2..BUSY_FOR_MAX).contains(&self.silent_for);
        if is_due && is_busy {
            for peer in consensus.raft.configuration().members().filter(|member| *member != consensus.me) {
                fx.send(peer, Message::Shards(ShardMessages(ShardMessage::Busy.to_bytes())));
            }
        }
    }

    /// Whether the log has reached its bound.
    pub fn is_log_full(&self, raft: &Raft) -> bool {
        self.status().is_some_and(|status| raft.log().bytes() as u64 > status.log_bytes_max)
    }

    /// Whether it is time to replace the replicas for which the log is kept.
    pub fn is_log_large(&self, raft: &Raft) -> bool {
        self.status()
            .is_some_and(|status| raft.log().bytes() as u64 > status.log_bytes_max / LARGE_LOG_DIVISOR)
    }

    /// Compacts the log up to an entry that is durable in the store, as far as the shards allow.
    /// This serves an undivided keyspace too.
    pub fn truncate(&self, consensus: &mut Consensus, persisted: Index) {
        // Raft would refuse a point beyond its commit index.
        let most = self.status().map_or(persisted, |status| status.truncation.min(consensus.raft.commit()));
        // Raft reads only the index of the point.
        let point = SnapshotMeta { index: persisted.min(most), ..SnapshotMeta::default() };
        consensus.request(RaftRequest::Untracked, raft::Command::Compact(point));
    }

    /// Makes a chunk of a snapshot that the replica has read name the base of the log as its end.
    /// See "Truncation" above.
    pub fn backdate(&self, raft: &Raft, done: &mut raft::Done) {
        let raft::Done::Read { peer, point, .. } = done else { return };
        let Some(status) = &self.status else { return };

        // All chunks of a transfer name the same end, although the base may have moved meanwhile.
        let end_of_transfer = match raft.progress().and_then(|peers| peers.get(peer)).map(|peer| &peer.mode) {
            Some(Mode::Snapshot(transfer)) => transfer.point.clone(),
            _ => None,
        };
        let end = end_of_transfer.unwrap_or_else(|| raft.log().base_meta());
        // A snapshot from before the division has all keys, and keeps its own end.
        let has_all_keys = point.index < status.divided;
        let would_move_forward = point.index < end.index;
        if !has_all_keys && !would_move_forward {
            *point = end;
        }
    }

    /// Whether the map can judge a change of the members that enters the log now. See "Removals"
    /// above.
    pub fn is_map_ready_for(
        &self,
        consensus: &Consensus,
        action: &MembershipAction,
        observed: &Observed,
    ) -> bool {
        let MembershipAction::Remove(member) = action else { return true };
        let Some(status) = &self.status else { return true };
        // Whether the member is no replica of a shard, or another complete one has answered.
        let has_successor = |holders: &Holders| {
            !holders.replicas.contains(member)
                || holders.complete.intersection(&observed.in_touch).any(|other| other != member)
        };
        let is_refused = status.holders.iter().any(|holders| holders.depend_on(*member));
        let is_safe = status.are_holders_confirmed && status.holders.iter().all(has_successor);
        (is_refused || is_safe) && !may_change_map(consensus)
    }
}

/// Whether the leader may propose the remaining times of the announced absences, as its replica has
/// computed them. That must not overwrite an operator's change which the replica has yet to apply.
/// Such a change may be in the log, or among the `inputs` that Raft has not taken yet.
pub(super) fn may_count_down(consensus: &Consensus, fx: &Fx<'_, '_>) -> bool {
    let is_intent = |change| matches!(change, Change::Shards(_, ShardChange::Intend(_)));
    consensus.may_write(Level::INTENTS, fx)
        && consensus.leads_with_state()
        && consensus.inputs.is_empty()
        && !consensus.unapplied_changes().any(is_intent)
}

/// Whether the map may change before an entry that is proposed now. Any of the `inputs` that Raft
/// has not taken yet may be a proposal that changes it.
fn may_change_map(consensus: &Consensus) -> bool {
    !consensus.leads_with_state()
        || !consensus.inputs.is_empty()
        || consensus
            .unapplied_changes()
            .any(|change| change.membership().is_some() || matches!(change, Change::Shards(..)))
}
