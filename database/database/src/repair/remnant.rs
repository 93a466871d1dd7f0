//! Puts a damaged log together again from the logs of other members, when there is no leader.
//!
//! A member that has lost entries needs a leader to recover, and a majority without it. If most
//! logs are damaged, there is neither. But a member may still know its vote and its last entry.
//! That entry determines all before it (Log Matching), so any log that has it can supply them. The
//! member collects them backwards, from sound and damaged peers alike, until they reach its own
//! log. Then it has all that it ever had, and starts again with its vote.
//!
//! Source: Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018.

use synod_raft::{Entry, EntryId, Index, Log};

use crate::codec::record;

/// What a damaged log has beyond the part with which its member starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remnant {
    /// The last entry of the log before the damage.
    pub(crate) last: EntryId,
    /// The entries of the log's intact records, in runs without a gap. Other members may need them.
    runs: Vec<Vec<Entry>>,
    /// The entries that have been collected so far. They end with `last`, and grow at the front.
    pub(crate) tail: Vec<Entry>,
}

/// A request for the entries from `from` to before `end`, of any log that has the entry `known`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct MissingEntries {
    known: EntryId,
    from: Index,
    end: Index,
}

record!(MissingEntries { known, from, end });

impl Remnant {
    pub(crate) fn new(last: EntryId, runs: Vec<Vec<Entry>>) -> Remnant {
        Remnant { last, runs, tail: Vec::new() }
    }

    /// The next request of a member whose log is committed up to `commit`. It asks for the entries
    /// from there to the beginning of the tail.
    pub(crate) fn missing(&self, commit: Index) -> MissingEntries {
        // The entry at `commit` is requested too, although the member has it. Raft can then tell
        // that the tail continues its log. No entry has the index 0.
        let from = commit.max(Index(1));
        match self.tail.first() {
            Some(first) => MissingEntries { known: first.id(), from, end: first.index },
            None => MissingEntries { known: self.last, from, end: self.last.index.next() },
        }
    }

    /// Takes the answer to the request `asked`. Returns whether the tail has grown by it.
    pub(crate) fn take(&mut self, asked: MissingEntries, mut entries: Vec<Entry>) -> bool {
        // If the tail has grown since the request, the answer no longer ends where the tail begins.
        // So the request is compared with the one that would be made now, apart from `from`.
        let MissingEntries { known, end, .. } = self.missing(asked.from);
        let is_current = asked.known == known && asked.end == end;
        let is_next = is_current && entries.last().is_some_and(|last| last.index.next() == end);
        if is_next {
            entries.append(&mut self.tail);
            self.tail = entries;
        }
        is_next
    }
}

impl MissingEntries {
    /// The last of the requested entries that a member's log or its remnant has, in ascending order
    /// and within `bytes_max`. The list is empty if the member cannot help.
    pub fn answer(&self, log: &Log, remnant: Option<&Remnant>, bytes_max: usize) -> Vec<Entry> {
        let in_log = self.find(|index| log.entry(index), bytes_max);
        if !in_log.is_empty() {
            return in_log;
        }

        let Some(remnant) = remnant else { return Vec::new() };
        for run in remnant.runs.iter().chain([&remnant.tail]) {
            let entry_at = |index| {
                let place = run.binary_search_by_key(&index, |entry| entry.index).ok()?;
                Some(&run[place])
            };
            let in_run = self.find(entry_at, bytes_max);
            if !in_run.is_empty() {
                return in_run;
            }
        }
        Vec::new()
    }

    /// The last of the requested entries that one log has; at least one, if it has any. `entry`
    /// looks an index up in that log.
    fn find<'e>(&self, entry: impl Fn(Index) -> Option<&'e Entry>, bytes_max: usize) -> Vec<Entry> {
        // Only the entries that came before `known` in its own log may be sent. A log that has
        // `known` has those (Log Matching). A log without `known` serves too, if its last requested
        // entry has the term of `known`: one leader has written both entries, so the earlier one
        // came before `known` in that leader's log.
        let has_term = |index| entry(index).is_some_and(|entry| entry.term == self.known.term);
        let is_related = has_term(self.known.index) || has_term(Index(self.end.0.saturating_sub(1)));
        if !is_related {
            return Vec::new();
        }

        let mut bytes = 0;
        let mut entries = Vec::new();
        for entry in (self.from.0..self.end.0).rev().map_while(|index| entry(Index(index))) {
            bytes += entry.bytes();
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        entries.reverse();
        entries
    }
}

#[cfg(test)]
mod tests {
    use synod_raft::{Payload, SnapshotMeta, Term};

    use super::*;

    fn run(first: u64, terms: &[u64]) -> Vec<Entry> {
        let entry = |(index, term): (u64, &u64)| Entry {
            term: Term(*term),
            index: Index(index),
            payload: Payload::Noop,
        };
        (first..).zip(terms).map(entry).collect()
    }

    // Guarantee (damage): A damaged log gets back only entries that it has had.
    #[test]
    fn entries_are_taken_only_from_logs_that_share_a_later_one() {
        let (whole, empty) = (run(1, &[1, 1, 2, 2, 2, 4]), Log::new(SnapshotMeta::default()));
        let mut remnant = Remnant::new(whole[5].id(), Vec::new());
        let mut ask = |run: Vec<Entry>| {
            let (asked, peer) = (remnant.missing(Index(0)), Remnant::new(EntryId::default(), vec![run]));
            remnant.take(asked, asked.answer(&empty, Some(&peer), usize::MAX));
            remnant.tail.clone()
        };
        assert_eq!(ask(run(1, &[1, 1, 2, 3, 3, 3])), [], "another history");
        assert_eq!(ask(whole[..5].to_vec()), [], "it lacks the last entry");
        assert_eq!(ask(whole[4..].to_vec()), whole[4..]);
        assert_eq!(ask(run(1, &[1, 1, 1, 1])), whole[4..], "it may be another history");
        assert_eq!(ask(whole[..4].to_vec()), whole, "its last entry has the term of the next");
    }
}
