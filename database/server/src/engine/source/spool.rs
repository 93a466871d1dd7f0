//! The source's revisions that wait on disk while its snapshot is copied.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use synod_database::codec::Codec;
use synod_database::moving::{MoveError, Spool};
use synod_storage::mvcc::KeyChange;

/// About the most bytes that are taken at once.
const POP_BYTES_MAX: usize = 4 << 20;

/// A queue in a file without a name, so that no crash leaves it behind.
pub struct FileSpool {
    file: Arc<File>,
    queue: Mutex<Queue>,
}

/// The records in the file that were not taken yet. Each push appends one record.
#[derive(Default)]
struct Queue {
    /// The offset of the first record that waits.
    start: u64,
    /// The lengths of the records that wait.
    lengths: VecDeque<usize>,
    /// Whether the last pop has left no record.
    is_drained: bool,
}

impl FileSpool {
    pub fn create(directory: &Path) -> Result<FileSpool, MoveError> {
        let file = tempfile::tempfile_in(directory).map_err(failed)?;
        Ok(FileSpool { file: Arc::new(file), queue: Mutex::default() })
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn with_file<T: Send + 'static>(
        &self,
        work: impl FnOnce(&File) -> io::Result<T> + Send + 'static,
    ) -> Result<T, MoveError> {
        let file = Arc::clone(&self.file);
        let done = tokio::task::spawn_blocking(move || work(&file)).await;
        done.map_err(io::Error::other).and_then(|result| result).map_err(failed)
    }
}

impl Spool for FileSpool {
    async fn push(&self, changes: Vec<KeyChange>) -> Result<(), MoveError> {
        let record = changes.to_bytes();
        let length = record.len();
        self.with_file(move |mut file| file.write_all(&record)).await?;
        self.queue().lengths.push_back(length);
        Ok(())
    }

    async fn pop(&self) -> Result<Vec<KeyChange>, MoveError> {
        let mut length = 0;
        let start = {
            let mut queue = self.queue();
            while length < POP_BYTES_MAX
                && let Some(next) = queue.lengths.pop_front()
            {
                length += next;
            }
            queue.is_drained = queue.lengths.is_empty();
            let start = queue.start;
            queue.start += length as u64;
            start
        };
        self.with_file(move |file| read_records(file, start, length)).await
    }

    fn is_drained(&self) -> bool {
        self.queue().is_drained
    }
}

fn read_records(file: &File, start: u64, length: usize) -> io::Result<Vec<KeyChange>> {
    let mut records = vec![0; length];
    file.read_exact_at(&mut records, start)?;
    let mut records = Bytes::from(records);
    let mut changes = Vec::new();
    while !records.is_empty() {
        changes.extend(Vec::<KeyChange>::decode(&mut records).ok_or(io::ErrorKind::InvalidData)?);
    }
    Ok(changes)
}

/// Makes an error of the file an obstacle, not a transient failure, because no record may follow
/// one that is incomplete.
fn failed(error: io::Error) -> MoveError {
    MoveError::Obstacle(format!(
        "the leader cannot keep the source's revisions in its data directory: {error}"
    ))
}

#[cfg(test)]
mod tests {
    use synod_storage::mvcc::KeyValue;

    use super::*;

    #[tokio::test]
    async fn revisions_come_back_in_their_order_and_in_batches() {
        let directory = tempfile::tempdir().unwrap();
        let spool = FileSpool::create(directory.path()).unwrap();
        for mod_revision in 1..=6 {
            let kv = KeyValue {
                key: "k".into(),
                value: vec![1; 1 << 20].into(),
                mod_revision,
                ..KeyValue::default()
            };
            spool.push(vec![KeyChange { kv, sub_revision: 0, deleted: false }]).await.unwrap();
        }
        for (expected, is_drained) in [(&[1, 2, 3, 4][..], false), (&[5, 6], true), (&[], true)] {
            let found = Vec::from_iter(spool.pop().await.unwrap().iter().map(|it| it.kv.mod_revision));
            assert_eq!((&found[..], spool.is_drained()), (expected, is_drained));
        }
    }
}
