//! A node's log in memory: the entries after the last compaction, and which of them are durable.
//!
//! The log begins after a *base*, the last entry that was compacted away. Compaction keeps a
//! bounded tail of entries. The entries after that tail are bounded by the leader's limit on
//! uncommitted bytes and by how often the embedding program compacts.
//!
//! Two queues record which writes contain which entries. `pending` has the writes that the disk has
//! not confirmed; the durable index rises as they are confirmed. `written` has all writes that
//! contain entries of the log; older writes may be forgotten. Truncating the log shortens the spans
//! in both, because a late confirmation does not make a removed entry durable.
//!
//! A compaction can remove tens of thousands of entries, and freeing their memory takes as long as
//! several rounds of the protocol. So they are set aside and freed in small portions
//! ([`Log::free_compacted`]).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt::{self, Display};
use core::hash::{Hash, Hasher};

use synod_machine::Ticket;

use super::{Configuration, Entry, EntryId, Index, Payload, SnapshotMeta, Term};

/// Each step frees one in `FREED_SHARE` of the compacted entries that are left, but at least
/// `FREED_MIN`, so that an idle node finishes, too.
const FREED_MIN: usize = 16;
const FREED_SHARE: usize = 64;
/// A compaction moves the remaining entries to a new allocation if the removed entries outnumber
/// them by more than this factor, or if the log's capacity exceeds its length by more than it.
const SHRINK_RATIO: usize = 4;

/// The log of one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Log {
    base: EntryId,
    /// The entries after the base. Their indices have no gap, and their terms never fall.
    entries: VecDeque<Entry>,
    /// The entries that compactions have removed, and that are still to be freed.
    freed: Compacted,
    /// The sum of [`Entry::bytes`] over `entries`.
    bytes: usize,
    /// The configurations in the order of the log. It is never empty, because the first is that of
    /// the base.
    configurations: VecDeque<ConfigurationFrom>,
    /// The last durable entry, which is between the base and the last entry.
    durable: Index,
    /// The writes that the disk has not confirmed, the oldest first.
    pending: VecDeque<WriteSpan>,
    /// The writes that contain entries of the log, the oldest first.
    written: VecDeque<WriteSpan>,
    /// See [`Log::generation`].
    generation: u64,
}

/// A configuration, and the index from which it applies.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ConfigurationFrom {
    index: Index,
    configuration: Configuration,
}

/// The range of entries that one write contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct WriteSpan {
    ticket: Ticket,
    first: Index,
    last: Index,
}

/// Compacted entries whose memory is not yet freed. They do not count when logs are compared.
#[derive(Debug, Default)]
struct Compacted(VecDeque<Entry>);

impl Clone for Compacted {
    fn clone(&self) -> Self {
        Compacted::default()
    }
}

impl PartialEq for Compacted {
    fn eq(&self, _: &Compacted) -> bool {
        true
    }
}

impl Eq for Compacted {}

impl Hash for Compacted {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Log {
    /// An empty log that begins after `base`.
    pub fn new(base: SnapshotMeta) -> Self {
        Log {
            base: base.last_included(),
            entries: VecDeque::new(),
            freed: Compacted::default(),
            bytes: 0,
            durable: base.index,
            configurations: VecDeque::from([ConfigurationFrom {
                index: base.index,
                configuration: base.configuration,
            }]),
            pending: VecDeque::new(),
            written: VecDeque::new(),
            generation: 0,
        }
    }

    /// The last entry before the log.
    pub fn base(&self) -> EntryId {
        self.base
    }

    /// Index of the first entry, or of the next one if the log is empty.
    pub fn first(&self) -> Index {
        self.base.index.next()
    }

    /// The last entry, or the base if the log is empty.
    pub fn last(&self) -> EntryId {
        self.entries.back().map_or(self.base, Entry::id)
    }

    /// The entries as runs of equal terms: `1-3@1 4-7@2`.
    pub(super) fn term_runs(&self) -> impl Display {
        fmt::from_fn(move |f| {
            let mut place = 0;
            while let Some(first) = self.entries.get(place) {
                // Terms never fall, so a binary search finds the end of the run.
                let end = self.entries.partition_point(|entry| entry.term <= first.term).max(place + 1);
                let last = &self.entries[end - 1];
                let space = if place == 0 { "" } else { " " };
                write!(f, "{space}{}-{}@{}", first.index.0, last.index.0, first.term.0)?;
                place = end;
            }
            Ok(())
        })
    }

    /// Index of the last durable entry.
    pub fn durable(&self) -> Index {
        self.durable
    }

    /// Bytes of all entries.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Rises whenever entries are removed from the end or the whole log is replaced. While it stays
    /// the same, entries were only appended.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The term of the entry at `index`, if the log or its base has it.
    pub fn term(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            Some(self.base.term)
        } else {
            self.entry(index).map(|entry| entry.term)
        }
    }

    /// The entry at `index`.
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        let offset = index.0.checked_sub(self.base.index.0.checked_add(1)?)?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    /// Whether the log contains this entry. By Log Matching it then agrees in all earlier entries
    /// with any other log that does.
    pub fn matches(&self, id: EntryId) -> bool {
        self.term(id.index) == Some(id.term)
    }

    /// The entries from `first` on that fit into `bytes_max`, but at least one if there is any.
    pub fn slice(&self, first: Index, bytes_max: usize) -> Vec<Entry> {
        let skip = first.0.saturating_sub(self.first().0);
        let Ok(skip) = usize::try_from(skip) else { return Vec::new() };
        let rest = self.entries.range(skip.min(self.entries.len())..);
        // With a known length, the vector is allocated once.
        let count = count_fitting(rest.clone(), bytes_max);
        rest.take(count).cloned().collect()
    }

    /// The entries after `after` up to and including `last`.
    pub fn range(&self, after: Index, last: Index) -> impl Iterator<Item = &Entry> {
        let offset = |index: Index| {
            usize::try_from(index.0.saturating_sub(self.base.index.0))
                .unwrap_or(usize::MAX)
                .min(self.entries.len())
        };
        let end = offset(last);
        let start = offset(after).min(end);
        self.entries.range(start..end)
    }

    /// The current configuration: the last one in the log, committed or not (paper, section 6).
    pub fn configuration(&self) -> &Configuration {
        &self.newest().configuration
    }

    /// Index of the current configuration.
    pub fn configuration_index(&self) -> Index {
        self.newest().index
    }

    /// The configuration that applies at `index`, which the log must reach.
    pub fn configuration_at(&self, index: Index) -> &Configuration {
        let found = self.configurations.iter().rev().find(|from| from.index <= index);
        &found.unwrap_or(&self.configurations[0]).configuration
    }

    /// The configuration that applies at `index`, and all later ones.
    pub fn configurations_from(&self, index: Index) -> impl Iterator<Item = &Configuration> {
        let first = self.configurations.iter().rposition(|from| from.index <= index).unwrap_or(0);
        self.configurations.range(first..).map(|from| &from.configuration)
    }

    /// The base as the metadata of a snapshot.
    pub fn base_meta(&self) -> SnapshotMeta {
        let configuration = self.configurations[0].configuration.clone();
        SnapshotMeta { index: self.base.index, term: self.base.term, configuration }
    }

    /// The last entry whose index and term are not above those of `id`: up to there a log that
    /// contains `id` may match this one. Skips whole terms, so that two logs need at most one round
    /// per conflicting term.
    pub fn find_conflict_by_term(&self, id: EntryId) -> EntryId {
        let mut index = id.index.min(self.last().index);
        while index > self.base.index {
            match self.term(index) {
                Some(term) if term <= id.term => return EntryId { term, index },
                _ => index = index.previous(),
            }
        }
        self.base
    }

    /// Appends entries, which must follow the last one.
    pub fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            let expected = self.last().index.next();
            assert!(entry.index == expected, "expected an entry at {expected}, found {}", entry.index);
            assert!(entry.term >= self.last().term, "expected terms not to fall, found {}", entry.term);
            if let Payload::Configuration(configuration) = &entry.payload {
                let configuration = configuration.clone();
                self.configurations.push_back(ConfigurationFrom { index: entry.index, configuration });
            }
            self.bytes += entry.bytes();
            self.entries.push_back(entry.clone());
        }
    }

    /// Records that the write `ticket` contains these entries.
    pub fn wrote(&mut self, ticket: Ticket, first: Index, last: Index) {
        let span = WriteSpan { ticket, first, last };
        self.pending.push_back(span);
        self.written.push_back(span);
    }

    /// Removes all entries from `index` on.
    pub fn truncate(&mut self, index: Index) {
        assert!(index > self.base.index, "expected to cut after the base {:?}, found {index}", self.base);
        while self.last().index >= index
            && let Some(entry) = self.entries.pop_back()
        {
            self.bytes -= entry.bytes();
        }
        while self.configurations.len() > 1 && self.newest().index >= index {
            self.configurations.pop_back();
        }
        let last = index.previous();
        self.durable = self.durable.min(last);
        for queue in [&mut self.pending, &mut self.written] {
            queue.retain_mut(|span| {
                span.last = span.last.min(last);
                span.first <= span.last
            });
        }
        self.generation += 1;
    }

    /// Records that all writes up to `ticket` are durable. Returns whether the durable index rose.
    pub fn confirm(&mut self, ticket: Ticket) -> bool {
        let before = self.durable;
        while let Some(span) = self.pending.pop_front_if(|span| span.ticket <= ticket) {
            self.durable = self.durable.max(span.last);
        }
        self.durable > before
    }

    /// Records that all entries are durable, as in a log that was read from disk. Their writes are
    /// older than any ticket since the start.
    pub fn confirm_all(&mut self) {
        self.pending.clear();
        self.durable = self.last().index;
        self.written.clear();
        if !self.entries.is_empty() {
            self.written.push_back(WriteSpan { ticket: Ticket(0), first: self.first(), last: self.durable });
        }
    }

    /// The write that must be durable before all entries up to `index` are; `None` if they are
    /// already.
    pub fn ticket_for(&self, index: Index) -> Option<Ticket> {
        if index <= self.durable {
            return None;
        }
        self.pending.iter().rev().find(|span| span.first <= index).map(|span| span.ticket)
    }

    /// The oldest write that contains an entry of the log.
    pub fn oldest_ticket(&self) -> Option<Ticket> {
        self.written.front().map(|span| span.ticket)
    }

    /// Removes all entries up to `index`, which the log must contain.
    pub fn compact(&mut self, index: Index) {
        let Some(term) = self.term(index) else {
            panic!("expected to compact within the log {:?}..={:?}, found {index}", self.base, self.last());
        };
        let count = (index.0 - self.base.index.0) as usize;
        self.bytes -= self.entries.range(..count).map(Entry::bytes).sum::<usize>();
        // The log keeps its memory for the next entries, unless it has been unusually long.
        let is_oversized = self.entries.capacity() / SHRINK_RATIO > self.entries.len();
        let few_remain = count / SHRINK_RATIO > self.entries.len() - count;
        let mut removed = if is_oversized || few_remain {
            let remaining = self.entries.split_off(count);
            core::mem::replace(&mut self.entries, remaining)
        } else {
            self.entries.drain(..count).collect()
        };
        if self.freed.0.is_empty() {
            self.freed.0 = removed;
        } else {
            self.freed.0.append(&mut removed);
        }

        self.base = EntryId { term, index };
        while self.configurations.get(1).is_some_and(|from| from.index <= index) {
            self.configurations.pop_front();
        }
        self.durable = self.durable.max(index);
        self.written.retain(|span| span.last > index);
    }

    /// Frees a portion of the compacted entries.
    pub fn free_compacted(&mut self) {
        let left = self.freed.0.len();
        let portion = FREED_MIN.max(left / FREED_SHARE).min(left);
        self.freed.0.drain(..portion);
        if left <= FREED_MIN && self.freed.0.capacity() > 0 {
            self.freed = Compacted::default();
        }
    }

    /// Makes the log begin after `base`. Returns whether it contained `base`. If so, the later
    /// entries stay, and otherwise the log becomes empty.
    pub fn rebase(&mut self, base: SnapshotMeta) -> bool {
        if base.index >= self.base.index && self.matches(base.last_included()) {
            self.compact(base.index);
            // The log of a joining node began with an empty configuration. For any other log this
            // changes nothing.
            self.configurations[0] =
                ConfigurationFrom { index: base.index, configuration: base.configuration };
            return true;
        }
        let generation = self.generation + 1;
        *self = Log { generation, ..Log::new(base) };
        false
    }

    /// Records that the writes from `ticket` on contain all entries again.
    pub fn rewritten(&mut self, ticket: Ticket) {
        self.written.clear();
        if !self.entries.is_empty() {
            self.written.push_back(WriteSpan { ticket, first: self.first(), last: self.last().index });
        }
    }

    /// The lowest base for a compaction that keeps at most `entries_max` entries and `bytes_max`
    /// bytes of the log up to `upto`.
    pub fn tail_before(&self, upto: Index, entries_max: usize, bytes_max: usize) -> Index {
        let mut index = upto.min(self.last().index);
        let mut bytes = 0usize;
        let mut entries = 0usize;
        while index > self.base.index
            && entries < entries_max
            && let Some(entry) = self.entry(index)
        {
            bytes += entry.bytes();
            if bytes > bytes_max {
                break;
            }
            entries += 1;
            index = index.previous();
        }
        index
    }

    fn newest(&self) -> &ConfigurationFrom {
        self.configurations.back().expect("the base's membership is never removed")
    }
}

/// How many of the first entries fit into `bytes_max`. It is at least one, if there is any.
pub(super) fn count_fitting<'e>(entries: impl IntoIterator<Item = &'e Entry>, bytes_max: usize) -> usize {
    let mut bytes = 0usize;
    // Each call adds its entry to `bytes`. The first entry fits whatever its size.
    let fits = |entry: &&Entry| {
        let before = bytes;
        bytes = bytes.saturating_add(entry.bytes());
        before == 0 || bytes <= bytes_max
    };
    entries.into_iter().take_while(fits).count()
}
