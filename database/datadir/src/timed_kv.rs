//! The storage engine, with the durations of its commits: a slow member most often has a slow disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_storage::Progress;
use synod_storage::kv::{
    Batch, Direction, Entry, Findings, FjallKv, Head, Kv, KvError, Layout, Reader, RecordLoss, Space, Span,
};
use synod_storage::mvcc::View;

/// The storage engine of the replica.
pub type Engine = TimedKv;
/// The replica's store as of one moment. Later changes do not show in it.
pub type StoreView = View<<Engine as Kv>::Snapshot>;

/// The engine with a stopwatch: it tells `on_commit` how long each commit took to become durable.
/// All else is passed through.
pub struct TimedKv {
    engine: FjallKv,
    on_commit: Box<dyn Fn(Duration) + Send + Sync>,
    /// Commits that are not durable yet: their sequence numbers, and when they began.
    begun: VecDeque<(u64, Instant)>,
    /// For the watchdog. There is work while a commit is under way, and each one that becomes
    /// durable is a step.
    progress: Arc<Progress>,
}

impl TimedKv {
    pub(crate) fn new(engine: FjallKv, on_commit: impl Fn(Duration) + Send + Sync + 'static) -> Self {
        TimedKv { engine, on_commit: Box::new(on_commit), begun: VecDeque::new(), progress: Arc::default() }
    }

    /// The progress that the watchdog checks.
    pub fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }

    /// Runs and measures a commit that blocks until it is durable. That also completes the commits
    /// that were begun before it. The caller will not ask for those again, so they are reported
    /// here.
    fn timed<T>(&mut self, commit: impl FnOnce(&mut FjallKv) -> Result<T, KvError>) -> Result<T, KvError> {
        let began = Instant::now();
        let outcome = commit(&mut self.engine)?;
        (self.on_commit)(began.elapsed());
        self.persisted()?;
        Ok(outcome)
    }
}

impl Reader for TimedKv {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.engine.get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.engine.scan(space, span, direction)
    }

    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        self.engine.get_head(space, key)
    }

    fn scan_heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> {
        self.engine.scan_heads(space, span, direction)
    }

    fn scan_uncached(&self, space: Space, span: Span) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.engine.scan_uncached(space, span)
    }

    fn count(&self, space: Space, span: Span) -> Result<u64, KvError> {
        self.engine.count(space, span)
    }

    fn first(&self, space: Space, span: Span, direction: Direction) -> Result<Option<Entry>, KvError> {
        self.engine.first(space, span, direction)
    }
}

impl Kv for TimedKv {
    type Snapshot = <FjallKv as Kv>::Snapshot;
    type Staging = <FjallKv as Kv>::Staging;

    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        self.engine.write(batch)
    }

    fn snapshot(&self) -> Self::Snapshot {
        self.engine.snapshot()
    }

    fn persist(&mut self) -> Result<(), KvError> {
        self.timed(Kv::persist)
    }

    fn begin_persist(&mut self) -> Result<u64, KvError> {
        let sequence = self.engine.begin_persist()?;
        self.begun.push_back((sequence, Instant::now()));
        self.progress.set_work(true);
        Ok(sequence)
    }

    fn persisted(&mut self) -> Result<u64, KvError> {
        let reached = self.engine.persisted()?;
        while let Some((sequence, began)) = self.begun.front()
            && *sequence <= reached
        {
            (self.on_commit)(began.elapsed());
            self.begun.pop_front();
            self.progress.step();
            self.progress.set_work(!self.begun.is_empty());
        }
        Ok(reached)
    }

    fn stage(&mut self) -> Result<Self::Staging, KvError> {
        self.engine.stage()
    }

    fn switch(&mut self, staged: Self::Staging) -> Result<(), KvError> {
        self.timed(|engine| engine.switch(staged))
    }

    fn size_bytes(&self) -> u64 {
        self.engine.size_bytes()
    }

    fn take_findings(&mut self) -> Findings {
        self.engine.take_findings()
    }

    fn excise(&mut self, record: RecordLoss<'_>) -> Result<(), KvError> {
        self.timed(|engine| engine.excise(record))
    }

    fn keep_original(&mut self, record: RecordLoss<'_>) -> Result<bool, KvError> {
        self.timed(|engine| engine.keep_original(record))
    }

    fn originals(&self) -> usize {
        self.engine.originals()
    }

    fn original(&self, age: usize) -> Option<Self::Snapshot> {
        self.engine.original(age)
    }

    fn next_block(original: &Self::Snapshot, space: Space, key: &[u8]) -> Option<Bytes> {
        FjallKv::next_block(original, space, key)
    }

    fn release_originals(&mut self) {
        self.engine.release_originals();
    }

    fn set_layout(&mut self, layout: Layout) {
        self.engine.set_layout(layout);
    }
}

#[cfg(test)]
mod tests {
    use synod_storage::kv::FjallOptions;

    use super::*;

    // Guarantee (node): A store that has made everything durable is never reported as stalled.
    #[test]
    fn a_commit_that_waits_completes_those_before_it() {
        let switch = |kv: &mut TimedKv| kv.stage().and_then(|staged| kv.switch(staged));
        for commit in [TimedKv::persist, switch] {
            let directory = tempfile::tempdir().unwrap();
            let engine = FjallKv::open_without_threads(directory.path(), FjallOptions::default()).unwrap();
            let mut kv = TimedKv::new(engine, |_| ());
            let mut batch = Batch::default();
            batch.push(Space::Current, "k".into(), Some("v".into()));
            kv.write(batch).unwrap();
            kv.begin_persist().unwrap();
            kv.persisted().unwrap();
            assert!(kv.progress().steps().is_some(), "the watchdog waits for the commit");
            commit(&mut kv).unwrap();
            assert_eq!(kv.progress().steps(), None);
        }
    }
}
