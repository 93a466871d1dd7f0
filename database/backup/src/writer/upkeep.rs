//! Stores snapshots and hashes, and removes what is too old.

use std::time::Duration;

use futures_util::future::join;
use object_store::{ObjectStoreExt as _, WriteMultipart};
use synod_api::etcdserverpb::HashKvRequest;
use synod_cli_support::Failure;
use synod_client::moment::now_millis;
use synod_client::words::{grouped, size};
use synod_client::{self as client, Channel, Repeat};
use synod_ctl::snapshot::{Form, download};
use synod_datadir::snapshot_file::revision_of;
use tokio::time::{Instant, sleep};

use super::{End, RETRY_AFTER, Trouble, Writer};
use crate::catalogue::{Hash, Position};
use crate::cluster;
use crate::encryption::Sealer;
use crate::target::Proof;

/// S3 takes 10,000 parts, so a snapshot there may have 320 GiB.
const PART_BYTES: usize = 32 << 20;
/// Changes bring a snapshot forward when they are larger than the last one, and than this.
const LATER_BYTES_MIN: u64 = 1 << 30;
/// After a failure, work rests for this multiple of its time, because it burdens a member.
const REST_FACTOR: u32 = 4;
const PRUNE_EVERY: Duration = Duration::from_secs(3_600);

impl Writer<'_> {
    /// Runs until it is dropped.
    pub(super) async fn upkeep(&self) -> End {
        // Pruning must not wait for a snapshot, which may need its space.
        join(self.save_snapshots_and_hashes(), self.prune_regularly()).await.0
    }

    async fn save_snapshots_and_hashes(&self) -> End {
        let (mut trouble, mut hashed_at) = (Trouble::default(), None::<Instant>);
        loop {
            sleep(self.arguments.every.min(RETRY_AFTER)).await;
            let began = Instant::now();
            let result = if self.unbroken_since.get().is_none() {
                continue;
            } else if self.is_snapshot_due() {
                hashed_at = None;
                self.save_snapshot().await
            } else if hashed_at.is_none_or(|at| at.elapsed() >= self.arguments.hash_every) {
                self.save_hash().await.inspect(|()| hashed_at = Some(Instant::now()))
            } else {
                continue;
            };
            let rest = if result.is_err() { began.elapsed() * REST_FACTOR } else { Duration::ZERO };
            trouble.report(result).await;
            sleep(rest.min(Duration::from_secs(600))).await;
        }
    }

    fn is_snapshot_due(&self) -> bool {
        let Some((_, millis, bytes)) = self.snapshot.get().filter(|_| self.has_snapshot()) else {
            return true;
        };
        Duration::from_millis(now_millis().saturating_sub(millis)) >= self.arguments.snapshot_every
            || self.later_bytes.get() > bytes.max(LATER_BYTES_MIN)
    }

    async fn save_snapshot(&self) -> Result<(), Failure> {
        // Another member is tried after a failure, since this one may be damaged.
        let first = synod_transport::random() as usize % self.client.endpoints();
        let ((_, channel), mut upload) = (self.client.connect(first).await?, None);
        let (earlier_bytes, sent) = (self.later_bytes.get(), self.send_snapshot(channel, &mut upload).await);
        let sent = match sent {
            Ok(snapshot) => self.witnessed(snapshot.0.revision).await.map(|()| snapshot),
            failed => failed,
        };
        let (at, millis, bytes) = match (sent, upload) {
            (Ok(snapshot), Some(upload)) => {
                upload.finish().await.map(|_| snapshot).map_err(|error| self.target.failure(error))?
            }
            (sent, upload) => {
                if let Some(upload) = upload {
                    // The first error is the one to report.
                    let _ = upload.abort().await;
                }
                return sent.map(drop);
            }
        };
        self.snapshot.set(Some((at, millis, bytes)));
        self.later_bytes.update(|sum| sum - earlier_bytes);
        tracing::info!(
            "saved a snapshot of revision {} ({})",
            grouped(at.revision.unsigned_abs()),
            size(bytes)
        );
        Ok(())
    }

    /// Begins the upload when the snapshot's revision is known. Returns its position, time and
    /// size.
    async fn send_snapshot(
        &self,
        channel: Channel,
        upload: &mut Option<WriteMultipart>,
    ) -> Result<(Position, u64, u64), Failure> {
        let failed = |error| self.target.failure(error);
        // The member has applied this index, and all that was committed before.
        let index = cluster::present(channel.clone()).await?.index;
        let (mut sealer, mut beginning, mut bytes) = (Sealer::new(self.recipients), Vec::new(), 0);
        let mut named = None;
        let write = async |part: &[u8]| {
            bytes += part.len() as u64;
            if let Some(upload) = upload.as_mut() {
                upload.write(&sealer.add(part));
                return upload.wait_for_capacity(2).await.map_err(failed);
            }
            beginning.extend_from_slice(part);
            if let Some(revision) = revision_of(&beginning).map_err(|it| Failure::refused(it.to_string()))? {
                let (at, millis) =
                    (Position { revision, index }, cluster::present(channel.clone()).await?.millis);
                let path = self.line.snapshot_path(at, millis, self.is_encrypted());
                let parts = self.target.store.put_multipart(&path.into()).await.map_err(failed)?;
                upload
                    .insert(WriteMultipart::new_with_chunk_size(parts, PART_BYTES))
                    .write(&sealer.add(&beginning));
                named = Some((at, millis));
            }
            Ok(())
        };
        let left_out = download(channel.clone(), Form::Synod, None, write).await?;
        let Some(((at, millis), upload)) = named.zip(upload.as_mut()) else {
            return Err(Failure::refused("expected a snapshot from the member, found only its beginning"));
        };
        upload.write(&sealer.finish());
        for part in &left_out.parts {
            tracing::warn!("the member is damaged, and its snapshot lacks {part}");
        }
        if left_out.has_keys() {
            let mut sealer = Sealer::new(self.recipients);
            let mut list = sealer.add(left_out.keys().join("\n").as_bytes());
            list.extend(sealer.finish());
            self.target.put(&self.line.lacks_path(at, millis, self.is_encrypted()), list).await?;
        }
        Ok((at, millis, bytes))
    }

    async fn save_hash(&self) -> Result<(), Failure> {
        let ask = async |channel| client::maintenance(channel).hash_kv(HashKvRequest { revision: 0 }).await;
        let found = self.client.call_patiently(Repeat::Allowed, ask).await?;
        let hash = Hash {
            revision: found.hash_revision,
            compacted: found.compact_revision.max(0),
            hash: found.hash,
        };
        self.witnessed(hash.revision).await?;
        self.target.put(&self.line.hash_path(hash), Vec::new()).await
    }

    async fn prune_regularly(&self) {
        let mut trouble = Trouble::default();
        loop {
            let result = self.prune().await;
            let pause = if result.is_ok() { PRUNE_EVERY } else { PRUNE_EVERY / 60 };
            trouble.report(result).await;
            sleep(pause.min(self.arguments.keep / 2)).await;
        }
    }

    /// Also notices other writers, and files that have vanished.
    async fn prune(&self) -> Result<(), Failure> {
        let (known, saved) = (self.snapshot.get(), self.record.borrow().saved);
        let lines = self.target.lines().await?;
        // Two clocks must agree that a file is old.
        let now = now_millis().min(cluster::present(self.client.connect(0).await?.1).await?.millis);
        let since = now.saturating_sub(self.arguments.keep.as_millis() as u64);
        let own = lines.iter().find(|line| line.id == self.line.id);
        let chain = own.and_then(|line| Some(line.chain(line.snapshots.last()?.to, 0)));
        let is_whole = chain.as_ref().is_some_and(|chain| chain.end.revision >= saved);
        let has_all_keys = own.is_some_and(|line| line.last_complete(|_| true).is_some());
        if known.is_some() && known == self.snapshot.get() && self.has_snapshot() && !is_whole {
            let gap =
                chain.and_then(|it| it.gap()).unwrap_or_else(|| "its newest files are missing".to_owned());
            tracing::warn!("the backup is not whole, so a new snapshot follows: {gap}");
            self.snapshot.set(None);
        }
        for line in &lines {
            let is_other = line.id != self.line.id;
            if is_other
                && line.number >= self.line.number
                && line.millis() + PRUNE_EVERY.as_millis() as u64 > now
            {
                tracing::warn!("another cluster writes to {} too, as {}", self.target.name, line.folder());
            }
            // An earlier line may be the only one that can be restored.
            let is_ended = is_other && is_whole && has_all_keys;
            let successor = if is_ended { own } else { Some(line) };
            let Some(newest) = successor.and_then(|it| it.snapshots.last()) else { continue };
            let proof = Proof::Expired { newest_snapshot: newest.path.clone() };
            self.target.delete(line.expired(since, is_ended), proof).await?;
            if is_ended && line.millis() < since {
                self.target.remove_remains(line);
            }
        }
        Ok(())
    }
}
