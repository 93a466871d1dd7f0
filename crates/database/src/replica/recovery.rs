//! Brings a replica up to its own log at a start, before there is a leader.
//!
//! After a crash the store may be many entries behind the log, and Raft reports these only when a
//! leader names the commit index. Until then the member would decide with old users, alarms and
//! members, and show old keys. So its driver notes the commit index from time to time, and the
//! entries up to there are applied at once. The later ones may or may not be committed: if they
//! change anything, clients have to wait for a leader.

use std::collections::BTreeMap;

use synod_machine::{NodeId, Output};
use synod_protocols::consensus::raft::{self, Entry, EntryId, Index, Payload};
use synod_storage::kv::{Kv, Span};

use super::Replica;
use crate::auth::{AuthChange, Caller};
use crate::proposal::{Change, Envelope, command_of};
use crate::session::INTERNAL;
use crate::shard_map::ShardChange;
use crate::{Level, ListedMember, MembershipAction, MembershipChange, Observed, Write};

/// Entries in one batch of the engine.
const BATCH_ENTRIES_MAX: usize = 4_096;

/// The result of [`Replica::replay`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replayed {
    /// The number of entries that were applied.
    pub entries: usize,
    /// Whether the replica may have applied more changes before the crash. Then its keys, users and
    /// alarms must not be used until a linearizable read has succeeded.
    pub may_be_behind: bool,
}

impl<K: Kv> Replica<K> {
    /// Applies the entries of the log `saved` up to `committed`, an entry that was once known to be
    /// committed. Call this before [`Replica::boot`].
    ///
    /// # Panics
    /// When the engine fails.
    pub fn replay(&mut self, saved: &[Write], committed: EntryId) -> Replayed {
        let log = self.entries_behind_store(saved);
        // An entry of the same term comes from the same leader. So it is committed, with all before
        // it.
        let is_committed = |entry: &&Entry| entry.term == committed.term && entry.index <= committed.index;
        let known = log.iter().rposition(is_committed).map_or(0, |last| last + 1);
        // The running member reports an entry that needs a newer program.
        let known = log[..known].iter().take_while(|entry| level(entry) <= Level::NEWEST).count();
        for batch in log[..known].chunks(BATCH_ENTRIES_MAX) {
            self.apply(self.boot, batch.iter().copied().cloned().collect(), &mut Output::default());
        }
        self.forget_status();
        let may_be_behind =
            self.point.index < committed.index || log[known..].iter().any(|entry| is_change(entry));
        Replayed { entries: known, may_be_behind }
    }

    /// The entries of the log that follow the store's last one.
    fn entries_behind_store<'s>(&self, saved: &'s [Write]) -> Vec<&'s Entry> {
        let mut log: Vec<&Entry> = Vec::new();
        for write in self.own_writes(saved) {
            match write {
                raft::Write::Append(entries) => {
                    let Some(first) = entries.first() else { continue };
                    log.truncate(log.partition_point(|entry| entry.index < first.index));
                    log.extend(entries.iter().filter(|entry| entry.index > self.point.index));
                }
                raft::Write::Reset(_) => log.clear(),
                raft::Write::Vote { .. } | raft::Write::Base(_) => {}
            }
        }
        log
    }

    fn own_writes<'s>(&self, saved: &'s [Write]) -> impl Iterator<Item = &'s raft::Write> + use<'s, K> {
        let own = self.config.group;
        saved.iter().filter_map(move |write| match write {
            Write::Raft { group, write } if *group == own => Some(write),
            _ => None,
        })
    }

    /// Whether this member holds every key, and will after all entries of its log `saved`.
    /// Otherwise [`Replica::force`] would give up the members that have the other keys.
    pub fn keeps_all_keys(&self, saved: &[Write]) -> bool {
        let (map, me) = (self.shard_map(), self.config.me);
        let change = |entry| match Envelope::of(entry)?.change {
            Change::Auth(_, AuthChange::Shards(change)) => Some(change),
            _ => None,
        };
        // A plan takes no shard from its replicas, but a settlement after it may.
        let changes = self.entries_behind_store(saved).into_iter().filter_map(change);
        let mut since_plan = changes.skip_while(|change| !matches!(change, ShardChange::Plan(_)));
        self.held_keys().covers(&Span::ALL)
            && (!map.is_divided() || map.shards.iter().all(|shard| shard.target.contains(&me)))
            && !since_plan.any(|change| matches!(change, ShardChange::Settle(_)))
    }

    /// The writes that make this member the only one of its cluster, when they are appended to its
    /// log `saved` while it is down. Also returns their last entry, which counts as committed.
    /// `members` are the members that it knows, itself included.
    ///
    /// All entries of the log stay, committed or not, so that nothing is lost which this member
    /// has. Ask [`Replica::keeps_all_keys`] first.
    pub fn force(&self, saved: &[Write], members: BTreeMap<NodeId, ListedMember>) -> (Vec<Write>, EntryId) {
        let (mut last, mut term) = (EntryId::default(), self.point.term);
        for write in self.own_writes(saved) {
            match write {
                raft::Write::Vote { term: voted, .. } => term = term.max(*voted),
                raft::Write::Append(entries) => last = entries.last().map_or(last, Entry::id),
                raft::Write::Base(point) if point.index <= last.index => {}
                raft::Write::Base(point) | raft::Write::Reset(point) => last = point.last_included(),
            }
        }
        let mut writes = Vec::new();
        // The store has entries that the log lacks, or has in place of older ones.
        if self.point.last_included() > last || self.point.index > last.index {
            last = self.point.last_included();
            writes.push(raft::Write::Reset(self.point.clone()));
        }
        let term = raft::Term(term.max(last.term).0 + 1);
        let me = self.config.me;
        let action = MembershipAction::Retain(me);
        let change = MembershipChange { founders: members, observed: Observed::default(), action };
        let change = Change::Auth(Caller::Member, AuthChange::Membership(change));
        let envelope = Envelope { origin: INTERNAL, boot: 0, sequence: 0, floor: 0, change };
        let payloads =
            [Payload::Configuration(raft::Configuration::of([me])), Payload::Command(envelope.encode())];
        let indexed = payloads.into_iter().zip(last.index.0 + 1..);
        let entries: Vec<Entry> =
            indexed.map(|(payload, index)| Entry { term, index: Index(index), payload }).collect();
        let last = entries[1].id();
        writes.extend([raft::Write::Vote { term, vote: None }, raft::Write::Append(entries)]);
        let group = self.config.group;
        (writes.into_iter().map(|write| Write::Raft { group, write }).collect(), last)
    }
}

fn level(entry: &Entry) -> Level {
    command_of(entry).map_or(Level::FIRST, |bytes| Envelope::peek_level(bytes))
}

/// Whether an entry may change an answer to a client.
fn is_change(entry: &Entry) -> bool {
    command_of(entry).is_some()
        && !matches!(Envelope::of(entry), Some(Envelope { change: Change::Publish(_), .. }))
}
