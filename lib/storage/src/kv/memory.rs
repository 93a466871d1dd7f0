//! An engine in memory, for the simulator.
//!
//! The data is in persistent trees, so that a snapshot or a clone of the engine costs a few
//! reference counts. The engine keeps the state that was last persisted, and the batches since.
//! [`MemoryKv::crash`] returns to that state and applies a prefix of the batches again. These are
//! exactly the crashes that the contract of [`super::Kv`] allows: some suffix of the batches is
//! lost, but no batch is torn or reordered.
//!
//! Tests can also plant damage (`memory_faults.rs`). The store then has the engine *excise* the
//! damaged blocks, which removes their entries, and the engine may keep its former content as an
//! *original*.
//!
//! Planted damage leaves the data intact, and is only a list of *faults*. A damaged block hides all
//! entries of a span. A damaged value hides only the end of one entry, so that its *head* can still
//! be read. A read that *meets* a fault fails, and marks the fault as *found*.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    Batch, Blocks, Direction, Entry, Findings, Head, Kv, KvError, Layout, Reader, RecordLoss, Space, Span,
    Staging, memory_faults::Fault, tree::Tree,
};

/// The engine. A clone is independent, and has the same content and pending batches.
#[derive(Clone, Debug, Default)]
pub struct MemoryKv {
    /// What readers see.
    live: MemorySnapshot,
    /// What a crash returns to.
    persisted: MemorySnapshot,
    /// The batches that were written since `persisted`, oldest first.
    pending: VecDeque<Batch>,
    /// Tells where the user's value begins in an entry. It is needed only to damage such a value.
    layout: Option<Layout>,
    /// The content before each excision, from the newest to the oldest. The first is kept only if
    /// some fault may pass. From then on every excision adds one.
    originals: VecDeque<MemorySnapshot>,
    /// Whether the next persist drops the originals.
    are_originals_released: bool,
}

impl MemoryKv {
    /// An empty engine.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many batches a crash could lose.
    pub fn batches_pending(&self) -> usize {
        self.pending.len()
    }

    /// Simulates a power cut: of the batches since the last persist only the first `keep` survive.
    pub fn crash(&mut self, keep: usize) {
        self.pending.truncate(keep);
        self.are_originals_released = false;
        self.live = self.persisted.clone();
        for batch in &self.pending {
            self.live.apply(batch);
        }
        // The restart has read this state from the disk.
        self.persisted = self.live.clone();
        self.pending.clear();
    }

    /// Simulates a flipped bit in the user's value of an entry. Everything written so far counts as
    /// durable afterwards. Returns `false`, and does nothing, if the entry has no such value.
    #[doc(hidden)]
    pub fn damage_value(&mut self, space: Space, key: &Bytes) -> bool {
        let Some(fault) = self.value_fault(space, key) else { return false };
        self.add_fault(fault);
        true
    }

    /// As [`MemoryKv::damage_value`], but only until [`MemoryKv::end_read_errors`].
    #[doc(hidden)]
    pub fn make_value_unreadable(&mut self, space: Space, key: &Bytes) {
        if let Some(mut fault) = self.value_fault(space, key) {
            fault.may_pass = true;
            self.add_fault(fault);
        }
    }

    /// The fault that hides the user's value in an entry; `None` if there is none, or it is empty.
    fn value_fault(&self, space: Space, key: &Bytes) -> Option<Fault> {
        let value = self.live.spaces[space as usize].get(key)?;
        let layout = self.layout?;
        let split = layout(space, key, value)?;
        if split.head_bytes >= value.len() {
            return None;
        }
        Some(Fault::value(space, key.clone(), split.head_bytes))
    }

    /// Simulates the loss of the block that has the entries of a span. Everything written so far
    /// counts as durable afterwards.
    #[doc(hidden)]
    pub fn damage_block(&mut self, space: Space, span: Span) {
        self.add_fault(Fault::block(space, span));
    }

    /// As [`MemoryKv::damage_block`], but only until [`MemoryKv::end_read_errors`].
    #[doc(hidden)]
    pub fn make_unreadable(&mut self, space: Space, span: Span) {
        let mut fault = Fault::block(space, span);
        fault.may_pass = true;
        self.add_fault(fault);
    }

    /// Makes the unreadable blocks and values readable again, also in the originals.
    #[doc(hidden)]
    pub fn end_read_errors(&mut self) {
        for content in [&mut self.live, &mut self.persisted].into_iter().chain(&mut self.originals) {
            content.faults.retain(|fault| !fault.may_pass);
        }
    }

    /// Finds all damage, as a scrubber does. Returns whether there is any.
    #[doc(hidden)]
    pub fn scrub(&self) -> bool {
        for fault in &self.live.faults {
            fault.meet();
        }
        !self.live.faults.is_empty()
    }

    /// Whether it has damage, found or not.
    #[doc(hidden)]
    pub fn has_faults(&self) -> bool {
        !self.live.faults.is_empty()
    }

    /// The content as it would be without any damage.
    #[doc(hidden)]
    pub fn without_faults(&self) -> MemorySnapshot {
        MemorySnapshot { spaces: self.live.spaces.clone(), faults: Vec::new() }
    }

    fn add_fault(&mut self, fault: Fault) {
        self.live.faults.push(fault);
        // Only what is on a disk can be damaged, so no crash may lose the entries or the fault.
        self.persisted = self.live.clone();
        self.pending.clear();
    }
}

impl Kv for MemoryKv {
    type Snapshot = MemorySnapshot;
    type Staging = MemorySnapshot;

    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        self.live.apply(&batch);
        self.pending.push_back(batch);
        Ok(())
    }

    fn snapshot(&self) -> MemorySnapshot {
        self.live.clone()
    }

    fn persist(&mut self) -> Result<(), KvError> {
        if self.are_originals_released {
            self.are_originals_released = false;
            self.originals.clear();
        }
        self.persisted = self.live.clone();
        self.pending.clear();
        Ok(())
    }

    /// This engine persists at once, so it needs no other sequence number than 0.
    fn begin_persist(&mut self) -> Result<u64, KvError> {
        self.persist()?;
        Ok(0)
    }

    fn persisted(&mut self) -> Result<u64, KvError> {
        Ok(0)
    }

    fn stage(&mut self) -> Result<MemorySnapshot, KvError> {
        Ok(MemorySnapshot::default())
    }

    fn switch(&mut self, staged: MemorySnapshot) -> Result<(), KvError> {
        self.live = staged;
        self.originals.clear();
        self.persist()
    }

    fn size_bytes(&self) -> u64 {
        self.live.spaces.iter().map(Tree::bytes).sum()
    }

    fn set_layout(&mut self, layout: Layout) {
        self.layout = Some(layout);
    }

    fn take_findings(&mut self) -> Findings {
        let (values, blocks): (Vec<_>, Vec<_>) = self.live.faults.iter().partition(|fault| fault.is_value());
        // A damaged value is reported once each time it is met, a damaged block until its excision.
        let values = values.into_iter().filter(|fault| fault.take_found());
        Findings {
            values: values.map(|fault| (fault.space, fault.span.start.clone())).collect(),
            blocks: if blocks.into_iter().any(Fault::is_found) { Blocks::Lost } else { Blocks::Sound },
        }
    }

    fn excise(&mut self, record: RecordLoss<'_>) -> Result<(), KvError> {
        self.are_originals_released = false;
        if !self.originals.is_empty() || self.live.faults.iter().any(|fault| fault.may_pass) {
            self.originals.push_front(self.live.clone());
        }

        let lost = Vec::from_iter(self.live.faults.extract_if(.., |fault| fault.is_block()));
        for fault in &lost {
            let entries = self.live.spaces[fault.space as usize].scan(fault.span.clone(), Direction::Forward);
            for (key, _) in entries {
                if fault.hits(fault.space, &key) {
                    self.live.set(fault.space, key, None);
                }
            }
        }

        let spans = Vec::from_iter(lost.into_iter().map(|fault| (fault.space, fault.span)));
        self.live.apply(&record(&spans));
        self.persist()
    }

    fn keep_original(&mut self, record: RecordLoss<'_>) -> Result<bool, KvError> {
        self.excise(record)?;
        Ok(true)
    }

    fn originals(&self) -> usize {
        self.originals.len()
    }

    fn original(&self, age: usize) -> Option<MemorySnapshot> {
        self.originals.get(age).cloned()
    }

    fn next_block(original: &MemorySnapshot, space: Space, key: &[u8]) -> Option<Bytes> {
        // There are no real blocks here. The bounds of the faults stand in for their boundaries.
        let spans = original.faults.iter().filter(|fault| fault.space == space).map(|fault| &fault.span);
        let bounds = spans.flat_map(|span| span.end.iter().chain([&span.start]));
        bounds.filter(|bound| ***bound > *key).min().cloned()
    }

    fn release_originals(&mut self) {
        self.are_originals_released = true;
    }
}

impl Reader for MemoryKv {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.live.get(space, key)
    }

    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        self.live.get_head(space, key)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.live.scan(space, span, direction)
    }

    fn scan_heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> {
        self.live.scan_heads(space, span, direction)
    }
}

/// A snapshot of the engine, or its staged content.
#[derive(Clone, Debug, Default)]
pub struct MemorySnapshot {
    spaces: [Tree<Bytes>; Space::COUNT],
    faults: Vec<Fault>,
}

impl MemorySnapshot {
    fn apply(&mut self, batch: &Batch) {
        for write in batch.writes() {
            self.set(write.space, write.key.clone(), write.value.clone());
        }
    }

    /// Writes an entry, or removes it for `None`.
    pub(crate) fn set(&mut self, space: Space, key: Bytes, value: Option<Bytes>) {
        // A new entry replaces a damaged value, but only hides a part of a damaged block: its key
        // joins the set `newer`, which the block's fault spares.
        self.faults.retain(|fault| fault.is_block() || !fault.hits(space, &key));
        for fault in self.faults.iter_mut().filter(|fault| fault.hits(space, &key)) {
            fault.newer.insert(key.clone(), None);
        }
        match value {
            Some(value) => self.spaces[space as usize].insert(key, value),
            None => self.spaces[space as usize].remove(&key),
        }
    }

    /// The head of an entry. It is the whole `value`, unless a fault hides the end of that.
    fn head(&self, space: Space, key: &[u8], value: Bytes) -> Head {
        let mut hits = self.faults.iter().filter(|fault| fault.hits(space, key));
        let length = hits.find_map(|fault| fault.head_bytes).unwrap_or(value.len());
        Head { omitted_bytes: value.len() - length, bytes: value.slice(..length) }
    }

    /// The entries of a span up to the first damaged block, and then its error.
    fn entries(
        &self,
        space: Space,
        mut span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        // Each damaged block in the span shortens it, so the last one is the first on the scan's
        // way.
        let mut met = None;
        for fault in self.faults.iter().filter(|fault| fault.space == space && fault.is_block()) {
            if !span.is_empty() && fault.span.overlaps(&span) {
                span = span.scanned_until(&fault.span, direction);
                met = Some(fault);
            }
        }
        // The fault counts as found only if the scan gets that far.
        let error = met.into_iter().map(|fault| Err(fault.meet()));
        self.spaces[space as usize].scan(span, direction).map(Ok).chain(error)
    }
}

impl Reader for MemorySnapshot {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        match self.faults.iter().find(|fault| fault.hits(space, key)) {
            Some(fault) => Err(fault.meet()),
            None => Ok(self.spaces[space as usize].get(key).cloned()),
        }
    }

    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        match self.faults.iter().find(|fault| fault.is_block() && fault.hits(space, key)) {
            Some(fault) => Err(fault.meet()),
            None => {
                Ok(self.spaces[space as usize].get(key).map(|value| self.head(space, key, value.clone())))
            }
        }
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.entries(space, span, direction).map(move |entry| {
            let (key, value) = entry?;
            match self.faults.iter().find(|fault| fault.hits(space, &key)) {
                Some(fault) => Err(fault.meet()),
                None => Ok((key, value)),
            }
        })
    }

    fn scan_heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> {
        let head = move |(key, value): Entry| (key.clone(), self.head(space, &key, value));
        self.entries(space, span, direction).map(move |entry| entry.map(head))
    }
}

impl Staging for MemorySnapshot {
    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        self.apply(&batch);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(kv: &mut MemoryKv, key: &'static str, value: &'static str) {
        let mut batch = Batch::default();
        batch.push(Space::Current, key.into(), Some(value.into()));
        batch.push(Space::Log, key.into(), Some(value.into()));
        kv.write(batch).unwrap();
    }

    fn value(reader: &impl Reader, key: &str) -> Option<Bytes> {
        let in_one_space = reader.get(Space::Current, key.as_bytes()).unwrap();
        assert_eq!(reader.get(Space::Log, key.as_bytes()).unwrap(), in_one_space, "a batch was torn");
        in_one_space
    }

    #[test]
    fn a_crash_keeps_what_was_persisted_and_a_prefix_of_the_rest() {
        for keep in 0..=4 {
            let mut kv = MemoryKv::new();
            put(&mut kv, "a", "1");
            kv.persist().unwrap();
            put(&mut kv, "a", "2");
            put(&mut kv, "b", "2");
            put(&mut kv, "a", "3");
            assert_eq!(kv.batches_pending(), 3);
            kv.crash(keep);
            assert_eq!(value(&kv, "a").unwrap(), ["1", "2", "2", "3", "3"][keep]);
            assert_eq!(value(&kv, "b").is_some(), keep >= 2);
            let survived = value(&kv, "a");
            kv.crash(0);
            assert_eq!(value(&kv, "a"), survived, "what a restart has read is on the disk");
        }
    }

    #[test]
    fn a_snapshot_does_not_see_later_writes() {
        let mut kv = MemoryKv::new();
        put(&mut kv, "a", "1");
        let before = kv.snapshot();
        put(&mut kv, "a", "2");
        put(&mut kv, "b", "2");
        assert_eq!(value(&before, "a").unwrap(), "1");
        assert_eq!(before.count(Space::Current, Span::ALL), Ok(1));
        assert_eq!(kv.count(Space::Current, Span::ALL), Ok(2));
    }

    #[test]
    fn a_switch_replaces_everything_and_survives_a_crash() {
        let mut kv = MemoryKv::new();
        put(&mut kv, "old", "1");
        let mut staged = kv.stage().unwrap();
        let mut batch = Batch::default();
        batch.push(Space::Current, "new".into(), Some("1".into()));
        batch.push(Space::Log, "new".into(), Some("1".into()));
        Staging::write(&mut staged, batch).unwrap();
        assert!(value(&kv, "new").is_none());
        kv.switch(staged).unwrap();
        kv.crash(0);
        assert!(value(&kv, "old").is_none());
        assert_eq!(value(&kv, "new").unwrap(), "1");
    }
}
