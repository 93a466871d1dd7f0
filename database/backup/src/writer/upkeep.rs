//! Stores snapshots and hashes, and removes what is too old.
//!
//! The newest snapshot is the `Base`, and the pieces lead on from it. A new snapshot is due at the
//! base's `due_at`, when the later pieces have become large, or when no pieces connect to a base.
//! A hash of the keys is saved after each snapshot, and then once per `--hash-every`.
//!
//! The cluster keeps a *record* of the last revision that the writer has fetched. A record that is
//! behind the files means that the cluster has lost history. So any file, including a snapshot or a
//! hash, is stored only once the record has reached its revision. Snapshots and hashes wait for
//! that in `wait_until_recorded`.

use std::time::Duration;

use futures_util::future::join;
use object_store::WriteMultipart;
use synod_api::etcdserverpb::HashKvRequest;
use synod_cli_support::Failure;
use synod_client::moment::{format_time, now_millis};
use synod_client::words::{counted, grouped, size};
use synod_client::{self as client, Channel, Repeat};
use synod_ctl::snapshot::{Form, download};
use synod_datadir::snapshot_file::revision_of;
use tokio::time::{Instant, sleep};

use super::{Base, End, RETRY_AFTER, Trouble, Writer, timed};
use crate::catalogue::{Hash, Note, Position};
use crate::cluster::{self, Member};
use crate::encryption::Sealer;
use crate::target::Proof;

/// The size of the parts of an upload. S3 takes 10,000, so a snapshot there may have 320 GiB.
const PART_BYTES: usize = 32 << 20;
/// A snapshot is taken early when the pieces since the last one are larger than both that snapshot
/// and this.
const BYTES_SINCE_BASE_MIN: u64 = 1 << 30;
/// A failed snapshot or hash is followed by a pause of this multiple of the time that it took,
/// because each attempt burdens a member.
const REST_FACTOR: u32 = 4;
const REST_MAX: Duration = Duration::from_secs(600);
const PRUNE_EVERY: Duration = Duration::from_secs(3_600);

/// What the name of a snapshot says.
struct Name {
    at: Position,
    millis: u64,
}

/// The times that decide when the next hash is saved, and what follows it.
#[derive(Default)]
struct HashTimes {
    /// When the last hash was saved; `None` makes one due, as after each snapshot.
    hashed_at: Option<Instant>,
    /// When a hash last made the replacement of an incomplete snapshot due.
    replaced_at: Option<Instant>,
}

impl Writer<'_> {
    /// Runs until it is dropped.
    pub(super) async fn upkeep(&self) -> End {
        // Pruning must not wait for a snapshot, which may need its space.
        let (end, ()) = join(self.save_snapshots_and_hashes(), self.prune_regularly()).await;
        end
    }

    async fn save_snapshots_and_hashes(&self) -> End {
        let mut trouble = Trouble::default();
        let mut times = HashTimes::default();
        loop {
            sleep(self.job.arguments.every.min(RETRY_AFTER)).await;
            let began = Instant::now();
            // A snapshot waits for the first piece, so that the pieces lead on from it. It also
            // waits during a pause of the *brake*, which keeps a target that loses snapshots again
            // and again from getting a new one each time.
            if self.gapless_from.get().is_none() || self.brake.borrow().holds(began) {
                continue;
            }

            let result = if self.is_snapshot_due() {
                times.hashed_at = None;
                let saved = self.save_snapshot().await;
                self.failed_snapshots.update(|count| if saved.is_ok() { 0 } else { count + 1 });
                saved
            } else if self.has_hash_period_passed(times.hashed_at) {
                self.save_hash().await.map(|()| self.after_hash(&mut times))
            } else {
                continue;
            };

            let rest = if result.is_err() { began.elapsed() * REST_FACTOR } else { Duration::ZERO };
            trouble.report(self.job, result).await;
            sleep(rest.min(REST_MAX)).await;
        }
    }

    /// Whether `--hash-every` has passed since a time; true without one.
    fn has_hash_period_passed(&self, since: Option<Instant>) -> bool {
        since.is_none_or(|at| at.elapsed() >= self.job.arguments.hash_every)
    }

    /// Notes that a hash was saved, and makes a new snapshot due if the last one lacks keys. A
    /// member that can hash its keys has no damage any more. Its repair has made no revision, so
    /// only a new snapshot brings the repaired keys into the backup.
    fn after_hash(&self, times: &mut HashTimes) {
        times.hashed_at = Some(Instant::now());
        // A replacement may be incomplete too, so there is at most one per `--hash-every`.
        if self.has_hash_period_passed(times.replaced_at)
            && let Some(base) = self.base.get()
            && base.lacks_keys
        {
            self.base.set(Some(Base { due_at: Instant::now(), ..base }));
            times.replaced_at = times.hashed_at;
        }
    }

    fn is_snapshot_due(&self) -> bool {
        let Some(base) = self.connected_base() else { return true };
        Instant::now() >= base.due_at || self.bytes_since_base.get() > base.bytes.max(BYTES_SINCE_BASE_MIN)
    }

    /// The leader's time, by way of the member at this connection.
    async fn time(&self, channel: Channel) -> Result<u64, Failure> {
        let (_, reading) = timed(cluster::present(channel), |frame| frame.millis).await?;
        Ok(self.clock.borrow().time(reading))
    }

    async fn save_snapshot(&self) -> Result<(), Failure> {
        let member = self.any_member().await?;
        // Pieces that are stored during the upload count as later than the new snapshot.
        let earlier_bytes = self.bytes_since_base.get();
        let mut upload = None;
        let sent = match self.send_snapshot(member.channel.clone(), &mut upload).await {
            Ok(snapshot) => self.announce(&member, snapshot).await.map(|()| snapshot),
            failed => failed,
        };
        // Finishing the upload makes the snapshot visible. After a failure it is aborted, if it has
        // begun.
        let base = match (sent, upload) {
            (Ok(snapshot), Some(upload)) => {
                upload.finish().await.map_err(|error| self.job.target.failure(error))?;
                snapshot
            }
            (sent, upload) => {
                if let Some(upload) = upload {
                    // The first error is the one to report.
                    let _ = upload.abort().await;
                }
                return sent.map(drop);
            }
        };

        // The target's listing may lag, so the checks for a lost snapshot allow it some time.
        self.base.set(Some(Base { listed_by: Instant::now() + self.check_every() / 2, ..base }));
        self.bytes_since_base.update(|sum| sum - earlier_bytes);
        tracing::info!(
            "saved a snapshot of revision {} ({})",
            grouped(base.at.revision.unsigned_abs()),
            size(base.bytes)
        );
        Ok(())
    }

    /// Prepares the end of the upload. It waits until the cluster's record has the snapshot's
    /// revision. Then it stores the size before the snapshot becomes visible, so that a later
    /// writer can tell whether it is whole.
    async fn announce(&self, member: &Member, snapshot: Base) -> Result<(), Failure> {
        self.wait_until_recorded(member, snapshot.at.revision).await?;
        let path = self.line.note_path(Note::Size(snapshot.bytes), snapshot.at, snapshot.millis);
        self.job.target.put(&path, Vec::new()).await
    }

    /// Streams a snapshot from the member into an upload, which it leaves in `upload` for the
    /// caller to finish or abort. The file's name has the revision, so the first bytes are buffered
    /// until they show it.
    async fn send_snapshot(
        &self,
        channel: Channel,
        upload: &mut Option<WriteMultipart>,
    ) -> Result<Base, Failure> {
        let failed = |error| self.job.target.failure(error);
        let due_at = Instant::now() + self.job.arguments.snapshot_every;
        // The member has applied this index, and all that was committed before, so the snapshot has
        // at least that.
        let index = cluster::present(channel.clone()).await?.index;
        let mut sealer = Sealer::new(self.job.recipients);
        let mut beginning = Vec::new();
        let mut bytes = 0;
        let mut name = None;
        let write = async |part: &[u8]| {
            if let Some(upload) = upload.as_mut() {
                let sealed = sealer.add(part);
                bytes += sealed.len() as u64;
                upload.write(&sealed);
                return upload.wait_for_capacity(2).await.map_err(failed);
            }

            // The upload has not begun, because the revision is not known yet.
            beginning.extend_from_slice(part);
            let revision = revision_of(&beginning).map_err(|error| Failure::refused(error.to_string()))?;
            if let Some(revision) = revision {
                let at = Position { revision, index };
                let millis = self.time(channel.clone()).await?;
                let path = self.line.snapshot_path(at, millis, self.is_encrypted());
                let parts = self.job.target.upload(&path).await?;
                let sealed = sealer.add(&beginning);
                bytes += sealed.len() as u64;
                let mut begun = WriteMultipart::new_with_chunk_size(parts, PART_BYTES);
                begun.write(&sealed);
                *upload = Some(begun);
                name = Some(Name { at, millis });
            }
            Ok(())
        };

        let left_out = download(channel.clone(), Form::Synod, None, write).await?;
        let Some((Name { at, millis }, upload)) = name.zip(upload.as_mut()) else {
            return Err(Failure::refused("expected a snapshot from the member, found only its beginning"));
        };
        let end = sealer.finish();
        bytes += end.len() as u64;
        upload.write(&end);

        for part in &left_out.parts {
            tracing::warn!("the member is damaged, and its snapshot lacks {part}");
        }
        if left_out.has_keys() {
            let mut sealer = Sealer::new(self.job.recipients);
            let mut list = sealer.add(left_out.keys().join("\n").as_bytes());
            list.extend(sealer.finish());
            self.job.target.put(&self.line.lacks_path(at, millis, self.is_encrypted()), list).await?;
        }
        Ok(Base { at, millis, bytes, lacks_keys: left_out.has_keys(), due_at, listed_by: Instant::now() })
    }

    async fn save_hash(&self) -> Result<(), Failure> {
        let ask = async |channel| client::maintenance(channel).hash_kv(HashKvRequest { revision: 0 }).await;
        let member = self.any_member().await?;
        let found = member.client.call_patiently(Repeat::Allowed, ask).await?;
        let hash = Hash {
            revision: found.hash_revision,
            compacted: found.compact_revision.max(0),
            hash: found.hash,
        };
        self.wait_until_recorded(&member, hash.revision).await?;
        self.job.target.put(&self.line.hash_path(hash), Vec::new()).await
    }

    async fn prune_regularly(&self) {
        let mut trouble = Trouble::default();
        loop {
            let result = self.prune().await;
            let pause = if result.is_ok() { PRUNE_EVERY } else { PRUNE_EVERY / 60 };
            trouble.report(self.job, result).await;
            sleep(pause.min(Duration::from_millis(self.settings.keep_millis / 2))).await;
        }
    }

    /// Deletes the expired files of this writer's line. Other lines are left alone, since their
    /// clusters may still run, and may keep another period.
    async fn prune(&self) -> Result<(), Failure> {
        let lines = self.job.target.lines().await?;
        let Some(line) = lines.iter().find(|line| line.id == self.line.id) else { return Ok(()) };
        let Some(newest) = line.snapshots.last() else { return Ok(()) };
        let own_time = now_millis();
        let cluster_time = self.time(self.any_member().await?.channel).await?;
        // Two clocks must agree that a file is old, or that it is from the future.
        let since = own_time.min(cluster_time).saturating_sub(self.settings.keep_millis);
        let expired = line.expired(since, own_time.max(cluster_time));
        if expired.is_empty() {
            return Ok(());
        }

        let snapshots = line.snapshots.iter().filter(|file| expired.contains(&file.path)).count();
        let files = counted(expired.len(), "file");
        self.job.target.delete(expired, Proof::Expired { newest_snapshot: newest.path.clone() }).await?;
        tracing::info!(snapshots, "removed {files} that no restore since {} needs", format_time(since));
        Ok(())
    }
}
