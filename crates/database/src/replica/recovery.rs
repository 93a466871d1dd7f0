//! Brings a replica up to its own log at a start, before there is a leader.
//!
//! After a crash the store may be many entries behind the log, and Raft reports these only when a
//! leader names the commit index. Until then the member would decide with old users, alarms and
//! members, and show old keys. So its driver notes the commit index from time to time, and the
//! entries up to there are applied at once. The later ones may or may not be committed: if they
//! change anything, clients have to wait for a leader.

use synod_machine::Output;
use synod_raft::{self as raft, Entry, EntryId};
use synod_storage::kv::Kv;

use super::Replica;
use crate::proposal::{Change, Envelope, command_of};
use crate::{Level, Write};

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
    pub(super) fn entries_behind_store<'s>(&self, saved: &'s [Write]) -> Vec<&'s Entry> {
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

    pub(super) fn own_writes<'s>(
        &self,
        saved: &'s [Write],
    ) -> impl Iterator<Item = &'s raft::Write> + use<'s, K> {
        let own = self.config.group;
        saved.iter().filter_map(move |write| match write {
            Write::Raft { group, write } if *group == own => Some(write),
            _ => None,
        })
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
