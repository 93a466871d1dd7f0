//! The ordered key-value engine beneath the store, as a trait.
//!
//! # Problem
//! The store's logic (revisions, transactions, compaction, snapshots) must be the same compiled
//! code in the simulator, where a crash is a function call, and in the server, where it is a power
//! cut. So the trait is as small as possible: a few *spaces* of ordered keys, point reads, ordered
//! scans, atomic batches, and snapshots.
//!
//! # Guarantees of an engine
//! - A [`Batch`] is atomic: after a crash all of it is there or none of it, and never a later batch
//!   without the earlier ones.
//! - When [`Kv::persist`] returns, every batch written before it survives power loss. A crash
//!   before that may lose any suffix of the batches, which the replicated log still has. What an
//!   engine contains when it is opened survives, too.
//! - [`Kv::snapshot`] is cheap, and a snapshot never changes. Its readers and the writer do not
//!   block each other.
//! - [`Kv::switch`] replaces the whole content atomically and durably: a crash leaves the old
//!   content or the new.
//!
//! # Left out
//! Concurrent writers (one thread applies), transactions across batches, expiring keys.
//!
//! # Damage
//! The methods of [`Kv`] that are hidden from the documentation let the store survive damaged
//! files. The engine reports what it has found, and *excises* lost blocks, that is, cuts them out.
//! The spans that may then lack entries are the store's *gaps*. The content from before an excision
//! may be kept as an *original*.

mod count_cache;
mod damage;
mod heads;
mod memory;
mod memory_faults;
mod merge;
mod tree;

#[cfg(feature = "disk")]
mod fjall;
#[cfg(feature = "disk")]
mod memtable;

use bytes::Bytes;

#[doc(hidden)]
pub use self::damage::{Blocks, Findings, RecordLoss};
#[cfg(feature = "disk")]
pub use self::fjall::{
    CheckedStore, EngineTrouble, FjallKv, FjallOptions, FjallViews, Scrubbed, lower_priority,
};
#[cfg(feature = "disk")]
#[doc(hidden)]
pub use self::fjall::{
    Job, Remains, damaged_small_files, read_error_of, read_from_disk, read_from_disk_into, restore_tables,
};
pub use self::heads::Head;
pub(crate) use self::heads::HeadReader;
#[doc(hidden)]
pub use self::heads::{Layout, Split, TailName};
pub use self::tree::successor;
pub use self::{
    count_cache::CountCache,
    memory::{MemoryKv, MemorySnapshot},
};
pub(crate) use self::{
    damage::{describe_value, is_passing_cause},
    merge::merged,
};

#[cfg(feature = "disk")]
#[allow(deprecated)]
pub use crate::released::stand_back;

/// The longest key that every engine accepts, in bytes. None accepts an empty one.
pub const ENGINE_KEY_BYTES_MAX: usize = u16::MAX as usize - 1;

/// A separate set of keys in an engine.
///
/// Engines store the spaces in this order. `Log`, the store's history of changes, comes first: new
/// entries are at its end, so merges leave most of the log alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Space {
    /// Maps a revision to the change, with the version that it wrote.
    Log = 0,
    /// Maps a user key to its newest version.
    Current = 1,
    /// Maps a revision to a superseded version that `Log` does not have.
    Past = 2,
    /// Maps a user key and a revision to a pointer to the version before. Only some changes have
    /// such an entry, which shortens the search for an old version.
    Milestone = 3,
    /// Maps a lease to its time to live.
    Lease = 4,
    /// The *attachments* of keys to leases. Each is a lease and a user key, without a value.
    LeaseKey = 5,
    /// The store's own state, and the named entries of its *owner*, the code that uses the store.
    Meta = 6,
    /// Maps the first of a run of neighbouring user keys to the number of keys in that run.
    Count = 7,
}

impl Space {
    /// How many spaces there are.
    pub const COUNT: usize = 8;

    /// All spaces, in the order of their numbers.
    pub const ALL: [Self; Self::COUNT] = [
        Self::Log,
        Self::Current,
        Self::Past,
        Self::Milestone,
        Self::Lease,
        Self::LeaseKey,
        Self::Meta,
        Self::Count,
    ];

    /// The space with this number on disk and in messages.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }

    /// The name in errors.
    pub fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Current => "current",
            Self::Past => "past",
            Self::Milestone => "milestone",
            Self::Lease => "lease",
            Self::LeaseKey => "lease_key",
            Self::Meta => "meta",
            Self::Count => "count",
        }
    }
}

/// A half-open range of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Span {
    /// The first key of the span.
    pub start: Bytes,
    /// The first key after the span; `None` for no bound.
    pub end: Option<Bytes>,
}

impl Span {
    /// Every key there is.
    pub const ALL: Self = Self { start: Bytes::new(), end: None };

    /// This key alone.
    pub(crate) fn of_key(key: &Bytes) -> Self {
        Self { start: key.clone(), end: Some(successor(key)) }
    }

    /// All keys with this prefix.
    pub fn prefix(prefix: Bytes) -> Self {
        let mut end = prefix.to_vec();
        // The end is the prefix with its last byte raised, after dropping those that cannot be.
        while end.last() == Some(&u8::MAX) {
            end.pop();
        }
        let Some(last) = end.last_mut() else { return Self { start: prefix, end: None } };
        *last += 1;
        Self { start: prefix, end: Some(end.into()) }
    }

    /// A span with short bounds that has the same keys of up to `key_bytes_max` bytes.
    pub fn shortened(&self, key_bytes_max: usize) -> Self {
        // A bound that is cut to one byte more than any key compares with each key as before.
        let cut = |bound: &Bytes| bound.slice(..bound.len().min(key_bytes_max.saturating_add(1)));
        Self { start: cut(&self.start), end: self.end.as_ref().map(cut) }
    }

    /// Whether no key can be in it.
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }

    /// Whether `key` is in it.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && self.end.as_ref().is_none_or(|end| key < &end[..])
    }

    /// The keys that are in both spans.
    pub fn intersection(&self, other: &Self) -> Self {
        // The lower of the ends that exist; `None` if neither span has one.
        let end = self.end.iter().chain(&other.end).min().cloned();
        Self { start: (&self.start).max(&other.start).clone(), end }
    }

    /// Its part that lies below the start of `other`.
    pub(crate) fn part_below(&self, other: &Self) -> Self {
        self.intersection(&Self { start: Bytes::new(), end: Some(other.start.clone()) })
    }

    /// Its part from the end of `other` on. That is empty if `other` has no end.
    pub(crate) fn part_above(&self, other: &Self) -> Self {
        let above = match &other.end {
            Some(end) => Self { start: end.clone(), end: None },
            None => Self { start: Bytes::new(), end: Some(Bytes::new()) },
        };
        self.intersection(&above)
    }

    /// Its part that a scan in this direction passes before it reaches `obstacle`.
    pub(crate) fn scanned_until(&self, obstacle: &Self, direction: Direction) -> Self {
        match direction {
            Direction::Forward => self.part_below(obstacle),
            Direction::Backward => self.part_above(obstacle),
        }
    }

    /// Whether every key of `other` is in it.
    pub fn covers(&self, other: &Self) -> bool {
        let ends_within = |end| other.end.as_ref().is_some_and(|other| other <= end);
        self.start <= other.start && self.end.as_ref().is_none_or(ends_within)
    }

    /// Whether some key may be in both spans.
    pub fn overlaps(&self, other: &Self) -> bool {
        let starts_before_end = |a: &Self, b: &Self| b.end.as_ref().is_none_or(|end| a.start < *end);
        starts_before_end(self, other) && starts_before_end(other, self)
    }
}

/// The order of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ascending keys.
    Forward,
    /// Descending keys.
    Backward,
}

/// One write of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Equal keys in different spaces are different entries.
    pub space: Space,
    /// Never empty, at most [`ENGINE_KEY_BYTES_MAX`] long.
    pub key: Bytes,
    /// The new value; `None` removes the key.
    pub value: Option<Bytes>,
}

/// An atomic set of writes. Of two writes to one key the later one counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    writes: Vec<Write>,
}

impl Batch {
    /// Adds a write.
    ///
    /// # Panics
    /// On an invalid key: the store checks keys long before.
    pub fn push(&mut self, space: Space, key: Bytes, value: Option<Bytes>) {
        assert!(
            !key.is_empty() && key.len() <= ENGINE_KEY_BYTES_MAX,
            "expected an engine key of 1 to {ENGINE_KEY_BYTES_MAX} bytes, found {}",
            key.len()
        );
        self.writes.push(Write { space, key, value });
    }

    /// The writes in order.
    pub fn writes(&self) -> &[Write] {
        &self.writes
    }

    /// The writes in order.
    pub fn into_writes(self) -> Vec<Write> {
        self.writes
    }

    /// Whether it would change nothing.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }
}

/// A failure of an engine. After any of these, the state of the engine is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KvError {
    /// The operating system or the engine failed.
    #[error("{doing}: {cause}")]
    Failed {
        /// The operation, with the path or the space.
        doing: String,
        /// What the operating system or the engine has reported.
        cause: String,
    },
    /// Data on disk is damaged, or was written by another program.
    #[error("{what} is damaged: {cause}")]
    Damaged {
        /// The file, or the space and key.
        what: String,
        /// The evidence.
        cause: String,
    },
}

/// A key and its value, as a scan gives them.
pub type Entry = (Bytes, Bytes);

/// An engine, a snapshot of one, or an engine with changes on top.
pub trait Reader {
    /// The value under `key`.
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError>;

    /// The value under `key`, possibly without its end if it is long. For callers that need only
    /// the beginning.
    fn get_beginning(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        Ok(self.get_head(space, key)?.map(|head| head.bytes))
    }

    /// The value under `key`, without the part that the engine keeps apart from the keys.
    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        Ok(self.get(space, key)?.map(Head::from))
    }

    /// The entries of `span` in order. They are read as the iterator advances. The caller must stop
    /// at the first error.
    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>>;

    /// A scan with values as [`Reader::get_head`] gives them.
    fn scan_heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> {
        self.scan(space, span, direction).map(|entry| entry.map(|(key, value)| (key, value.into())))
    }

    /// A forward scan that is not expected to be repeated, so engines do not cache what it reads.
    fn scan_uncached(&self, space: Space, span: Span) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.scan(space, span, Direction::Forward)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to scan_uncached")]
    fn pass(&self, space: Space, span: Span) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.scan_uncached(space, span)
    }

    /// Counts the keys of `span`.
    fn count(&self, space: Space, span: Span) -> Result<u64, KvError> {
        let mut count = 0;
        for entry in self.scan_heads(space, span, Direction::Forward) {
            entry?;
            count += 1;
        }
        Ok(count)
    }

    /// The first entry of a scan of `span`.
    fn first(&self, space: Space, span: Span, direction: Direction) -> Result<Option<Entry>, KvError> {
        self.scan(space, span, direction).next().transpose()
    }
}

/// An engine, with the guarantees of this module's documentation.
pub trait Kv: Reader + Sized {
    /// A snapshot, for readers on other threads.
    type Snapshot: Reader + Clone + Send + Sync + 'static;
    /// New content that is written beside the present one.
    type Staging: Staging;

    /// Applies a batch atomically. It is visible at once, and durable after [`Kv::persist`].
    fn write(&mut self, batch: Batch) -> Result<(), KvError>;

    /// A snapshot of what is visible now. It never changes.
    fn snapshot(&self) -> Self::Snapshot;

    /// Waits until everything written so far survives power loss.
    fn persist(&mut self) -> Result<(), KvError>;

    /// Begins to make everything written so far survive power loss, without waiting. Returns a
    /// sequence number: it is done once [`Kv::persisted`] returns that number or a higher one.
    fn begin_persist(&mut self) -> Result<u64, KvError>;

    /// The sequence number up to which everything survives power loss.
    fn persisted(&mut self) -> Result<u64, KvError>;

    /// Begins new, empty content beside the present one. An earlier staging area is discarded.
    fn stage(&mut self) -> Result<Self::Staging, KvError>;

    /// Replaces the content by the staged one, atomically and durably. Older snapshots stay
    /// readable.
    fn switch(&mut self, staged: Self::Staging) -> Result<(), KvError>;

    /// The approximate size of the content on disk or in memory.
    fn size_bytes(&self) -> u64;

    /// Tells the engine where values may be divided. [`Store`](crate::mvcc::Store) calls this.
    #[doc(hidden)]
    fn set_layout(&mut self, _layout: Layout) {}

    /// The damage that was found since the last call. [`Store`](crate::mvcc::Store) repairs it.
    #[doc(hidden)]
    fn take_findings(&mut self) -> Findings {
        Findings::default()
    }

    /// Gives up the lost blocks, and writes the batch that `record` makes for their spans, in one
    /// atomic and durable step. Afterwards every entry in these spans is right, but some may be
    /// missing. It may also do nothing for now.
    #[doc(hidden)]
    fn excise(&mut self, _record: RecordLoss<'_>) -> Result<(), KvError> {
        Ok(())
    }

    /// As [`Kv::excise`], but keeps an original even if no block is lost. The original keeps the
    /// values that cannot be read now, whatever becomes of their entries. Returns `false` if there
    /// is no room for an original. After `true` the attempt may still have failed, and can be
    /// repeated.
    #[doc(hidden)]
    fn keep_original(&mut self, _record: RecordLoss<'_>) -> Result<bool, KvError> {
        Ok(false)
    }

    /// The number of *originals*: the contents from before each [`Kv::excise`], which are kept
    /// because an error may pass. If there are any, the last excision has kept one.
    #[doc(hidden)]
    fn originals(&self) -> usize {
        0
    }

    /// An original, if it can be opened now. The newest has the `age` 0.
    #[doc(hidden)]
    fn original(&self, _age: usize) -> Option<Self::Snapshot> {
        None
    }

    /// The first key after `key` that may be in other blocks of an original. A reader goes on there
    /// after an error. `None` stands for the end of the space.
    #[doc(hidden)]
    fn next_block(_original: &Self::Snapshot, _space: Space, _key: &[u8]) -> Option<Bytes> {
        None
    }

    /// Gives up the originals, once everything written so far is durable. These writes must have
    /// closed all gaps that the originals could fill.
    #[doc(hidden)]
    fn release_originals(&mut self) {}
}

/// New content that is written beside the present one, see [`Kv::stage`].
pub trait Staging: Reader {
    /// Adds a batch.
    fn write(&mut self, batch: Batch) -> Result<(), KvError>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_before_its_successor() {
        let end = |prefix: &'static [u8]| Span::prefix(Bytes::from_static(prefix)).end;
        assert_eq!(end(b"ab"), Some(Bytes::from_static(b"ac")));
        assert_eq!(end(b"a\xff"), Some(Bytes::from_static(b"b")));
        assert_eq!(end(b"\xff\xff"), None);
        assert_eq!(end(b""), None);
    }

    #[test]
    fn spaces_have_stable_numbers() {
        for space in Space::ALL {
            assert_eq!(Space::from_number(space as u8), Some(space));
        }
        assert_eq!(Space::from_number(8), None);
    }
}
