//! Reads the keys of entries while these wait for their commit.
//!
//! A change needs the previous version of its key. The apply thread reads one key after the other,
//! so with a store that is not in memory, the disk's latency would limit the rate of changes. These
//! threads read several at once, and the apply thread then finds them in the caches. They pass
//! nothing else on, so no answer depends on them.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use synod_database::change::Envelope;
use synod_database::raft::Entry;

const THREADS: usize = 8;
/// The bounds of the queue, which so holds at most 1 MiB. Further keys and longer ones are left to
/// the apply thread.
const WAITING_KEYS_MAX: usize = 1_024;
const KEY_BYTES_MAX: usize = 1_024;

/// The threads. They end when this is dropped, without reading the keys that wait.
pub struct ReadAhead {
    /// The sender of the queue. It is `None` only during the drop.
    keys: Option<Arc<SyncSender<Box<[u8]>>>>,
    threads: Vec<JoinHandle<()>>,
}

impl ReadAhead {
    /// Starts as many of the threads as the system allows.
    pub fn start(read: impl Fn(&[u8]) + Clone + Send + 'static) -> Self {
        let (keys, waiting) = sync_channel::<Box<[u8]>>(WAITING_KEYS_MAX);
        let waiting = Arc::new(Mutex::new(waiting));
        let keys = Arc::new(keys);
        // A closed channel still yields the keys in it. This handle shows the threads at once that
        // the sender is gone, so that they skip those.
        let owner = Arc::downgrade(&keys);
        let run = move || {
            let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
            while let Some(key) = next()
                && owner.strong_count() > 0
            {
                read(&key);
            }
        };
        let start = |_| thread::Builder::new().name("synod-read".to_owned()).spawn(run.clone()).ok();
        Self { keys: Some(keys), threads: (0..THREADS).filter_map(start).collect() }
    }

    /// Queues the single keys of each entry, without waiting. It skips the rest of an entry once
    /// that names a range. Returns the number of keys that were queued.
    pub fn add(&self, entries: &[Entry]) -> u64 {
        let Some(keys) = &self.keys else { return 0 };
        let mut queued = 0;
        for envelope in entries.iter().filter_map(Envelope::of) {
            let Some(operation) = envelope.change.operation() else { continue };
            let mut last = None;
            // `all_keys` goes on to the next key as long as the closure returns `true`.
            operation.all_keys(&mut |key| {
                // A transaction of Kubernetes names its key three times.
                let is_new = last.as_ref() != Some(key);
                last = Some(key.clone());
                if is_new && key.len() <= KEY_BYTES_MAX && keys.try_send(key[..].into()).is_ok() {
                    queued += 1;
                }
                true
            });
        }
        queued
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.keys = None;
        // The threads keep the store's directory locked, so they must be gone before it is opened
        // again.
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{RwLock, mpsc};
    use std::time::Duration;

    use synod_database::change::Change;
    use synod_database::raft::{Index, Payload, Term};
    use synod_machine::NodeId;
    use synod_storage::mvcc::{KeyRange, Operation, PutRequest, RangeRequest, RequestOp, TxnRequest};

    use super::*;

    fn update(number: usize) -> Entry {
        let put = PutRequest { key: number.to_string().into(), ..PutRequest::default() };
        let get = RangeRequest { range: KeyRange::key(put.key.clone()), ..RangeRequest::default() };
        let success = vec![RequestOp::Put(put)];
        let failure = vec![RequestOp::Range(get)];
        let change = Change::Store(Operation::Txn(TxnRequest { compare: Vec::new(), success, failure }));
        let payload = Payload::Command(Envelope::new((NodeId(1), 1, 1), 1, change).encode());
        Entry { term: Term(1), index: Index(1), payload }
    }

    // Guarantee (store): Several keys are read ahead at once, and consensus never waits for them.
    #[test]
    fn a_disk_that_hangs_gets_a_read_from_each_thread_and_only_fills_the_queue() {
        let (begin, begun) = mpsc::channel();
        let disk = Arc::new(RwLock::new(()));
        let reader = Arc::clone(&disk);
        let mut ahead = ReadAhead::start(move |key| drop((begin.send(key.to_vec()), reader.read())));
        let hang = disk.write().unwrap();
        assert_eq!(ahead.add(&Vec::from_iter((0..THREADS).map(update))), THREADS as u64);
        let mut keys = [(); THREADS].map(|()| begun.recv_timeout(Duration::from_secs(60)).unwrap());
        keys.sort();
        assert_eq!(keys.concat(), b"01234567");
        assert_eq!(ahead.add(&vec![update(9); 2 * WAITING_KEYS_MAX]), WAITING_KEYS_MAX as u64);
        ahead.keys = None;
        drop((hang, ahead));
        assert_eq!(begun.try_iter().count(), 0, "a stop waits for no further read");
    }
}
