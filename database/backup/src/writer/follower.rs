//! Fetches frames, and stores each as a piece.
//!
//! A *step* fetches one frame, enters its last revision into the cluster's record as `fetched`,
//! stores the piece, and then enters that revision as `saved`. Because of this order, no file is
//! ever ahead of the record. A member whose record is behind has another history: it has *forked*.
//!
//! Beside the changes, a frame has the users, the leases and the marks of times. The follower
//! remembers which of these the pieces have, so that later pieces can leave them out.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use synod_cli_support::{Exit, Failure};
use synod_client::Client;
use synod_client::errors::{COMPACTED, FUTURE_REVISION};
use synod_database::backup::{Frame, Record, RecordChange, Wanted};
use synod_database::codec::Codec;
use synod_storage::mvcc::LeaseId;
use tokio::time::{Instant, sleep_until, timeout};

use super::{End, Job, RETRY_AFTER, Trouble, Writer, timed};
use crate::catalogue::Position;
use crate::cluster::Member;
use crate::encryption::Sealer;
use crate::target::Proof;
use crate::{cluster, piece};

/// An idle cluster gets an empty piece at this interval, which shows that the backup is complete.
const IDLE_PIECE_EVERY: Duration = Duration::from_secs(60);
/// The pause between two lists of all leases, in seconds, is their number divided by this.
const LEASES_PER_SECOND: usize = 5_000;
/// The small pieces are replaced by one when they reach this number, or `MERGED_BYTES`.
const MERGED_PIECES: usize = 256;
const MERGED_BYTES: usize = 16 << 20;
/// If fewer pieces than this reach `MERGED_BYTES`, they are large enough and stay as they are.
const MERGED_PIECES_MIN: usize = 16;
/// The time that an endpoint gets to say whether it has the line's history.
const ANSWER_MAX: Duration = Duration::from_secs(3);
/// How long an endpoint that does not answer keeps a new line from beginning.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The value of `Wanted::marked` that asks for no marks, because none has a later revision.
const NO_MARKS: i64 = i64::MAX;

pub struct Follower<'w> {
    writer: &'w Writer<'w>,
    /// A copy of the job's client, whose endpoints are rotated after each failure.
    client: Client,
    /// The member that has served the last step. Each new one costs a login.
    member: Option<Member>,
    /// Since when the endpoints that answer have had another history.
    doubted_at: Option<Instant>,
    /// The end of the pieces; `None` at the beginning and after a gap.
    position: Option<Position>,
    /// The request for the next frame, which says what the pieces have already.
    wanted: Wanted,
    /// The leases that the pieces have, with their seconds to live; `None` before a list of all.
    leases: Option<BTreeMap<LeaseId, i64>>,
    /// When the last list of all leases came.
    listed_at: Instant,
    /// When the last piece was stored.
    stored_at: Instant,
    /// The time up to which the pieces have all revisions.
    complete_millis: u64,
    small: SmallPieces,
}

/// The pieces since the last merge.
#[derive(Default)]
struct SmallPieces {
    from: Position,
    paths: Vec<String>,
    /// Their encoded frames, one after the other.
    frames: Vec<u8>,
}

/// A piece in the target.
struct Stored {
    path: String,
    bytes: u64,
}

/// The failure of a step that is repeated, or the end of the line.
enum Halt {
    Retry(Failure),
    End(End),
}

impl From<Failure> for Halt {
    fn from(failure: Failure) -> Halt {
        Halt::Retry(failure)
    }
}

impl<'w> Follower<'w> {
    /// `position` is the end of the line's pieces. The mark of its revision may not be stored yet,
    /// so it is asked for again. Without a position, the first frame needs no marks.
    pub fn new(writer: &'w Writer<'w>, position: Option<Position>) -> Follower<'w> {
        Follower {
            writer,
            client: writer.job.client.clone(),
            member: None,
            doubted_at: None,
            position,
            wanted: Wanted { marked: position.map_or(NO_MARKS, |it| it.revision - 1), ..Wanted::default() },
            leases: None,
            listed_at: Instant::now(),
            stored_at: Instant::now(),
            complete_millis: writer.record.borrow().saved_millis,
            small: SmallPieces::default(),
        }
    }

    /// Takes steps until the line ends. Once `is_stopping` is set, it ends after a step that has
    /// begun since, and has reached the newest revision.
    pub async fn run(&mut self, is_stopping: &Cell<bool>) -> End {
        let mut trouble = Trouble::default();
        loop {
            let next_step_at = Instant::now() + self.writer.job.arguments.every;
            let is_last = is_stopping.get();
            let had_member = self.member.is_some();
            // `true` means that the backup has reached the member's revision.
            let result = match self.step_at_member().await {
                Ok(true) if is_last => return End::Stopped,
                Ok(is_current) => Ok(is_current),
                Err(Halt::End(end)) => return end,
                Err(Halt::Retry(failure)) => {
                    // A member that is corrupt answers, so the client would stay with it.
                    self.client.rotate();
                    if had_member && failure.exit == Exit::Unreachable {
                        // The loss of one member is no reason for a pause or a warning.
                        continue;
                    }
                    Err(failure)
                }
            };
            // A writer that is behind goes on at once. The sleep is in parts to notice a stop.
            let is_current = result == Ok(true);
            trouble.report(self.writer.job, result.map(drop)).await;
            while is_current && !is_stopping.get() && Instant::now() < next_step_at {
                sleep_until(next_step_at.min(Instant::now() + RETRY_AFTER)).await;
            }
        }
    }

    /// Takes a step, and keeps its member for the next one unless it has failed. Returns what
    /// `step` does.
    async fn step_at_member(&mut self) -> Result<bool, Halt> {
        let member = match self.member.take() {
            Some(member) => member,
            None => Member::connect(&self.client, 0).await?,
        };
        let is_current = match self.step(&member).await {
            Err(Halt::End(End::Forked)) => return Err(self.confirm_fork(&member).await),
            stepped => stepped?,
        };
        self.member = Some(member);
        self.doubted_at = None;
        Ok(is_current)
    }

    /// Decides what follows when the member `stranger` has another history. The line ends only if
    /// its own cluster is gone: a copy that was restored at one of the endpoints must not take the
    /// backup away from it.
    async fn confirm_fork(&mut self, stranger: &Member) -> Halt {
        let writer = self.writer;
        let others = writer.job.client.each().filter(|(endpoint, _)| *endpoint != stranger.endpoint);
        let ask = async |(_, other): (String, Client)| timeout(ANSWER_MAX, writer.has_record(&other)).await;
        let answers = join_all(others.map(ask)).await;

        let has_holder = answers.iter().any(|answer| matches!(answer, Ok(Ok(true))));
        let has_silent = answers.iter().any(|answer| !matches!(answer, Ok(Ok(_))));
        let doubt = if has_holder {
            self.doubted_at = None;
            "another endpoint still has it"
        } else if has_silent && self.doubted_at.get_or_insert_with(Instant::now).elapsed() < SILENCE_MAX {
            "another endpoint does not answer, so a new line begins only after a minute"
        } else {
            return Halt::End(End::Forked);
        };
        let endpoint = &stranger.endpoint;
        Halt::Retry(Failure::refused(format!(
            "the cluster at {endpoint} lacks the backup's history, but {doubt}"
        )))
    }

    /// Fetches and stores one frame. Returns whether the backup has reached the revision that the
    /// member had.
    async fn step(&mut self, member: &Member) -> Result<bool, Halt> {
        let Some(frame) = self.fetch_frame(member).await? else { return Ok(false) };
        let is_current = frame.until == frame.revision;
        // A frame that stops short of the member's revision does not advance the complete time.
        let millis = if is_current { frame.millis } else { self.complete_millis };
        if !frame.is_empty() || self.stored_at.elapsed() > IDLE_PIECE_EVERY {
            self.report_fetched(member, &frame).await?;
            self.store(&frame, millis).await?;
        }
        self.complete_millis = millis;
        self.report_saved(member, &frame, millis).await?;
        self.merge(millis).await?;
        Ok(is_current)
    }

    /// Fetches the next frame, gives it the leader's time, and shortens its list of leases. `None`
    /// if the cluster has compacted the next changes, so that a gap begins.
    async fn fetch_frame(&mut self, member: &Member) -> Result<Option<Frame>, Halt> {
        let pause = self.leases.as_ref().map(|all| (all.len() / LEASES_PER_SECOND) as u64);
        self.wanted.lists_leases = pause.is_none_or(|seconds| self.listed_at.elapsed().as_secs() >= seconds);
        self.wanted.after = self.position.map(|position| position.revision);
        let fetched = timed(cluster::frame(&member.client, &self.wanted), |frame| frame.millis).await;
        let (mut frame, reading) = match fetched {
            Err(failure) if failure.message.as_deref() == Some(COMPACTED) => {
                self.begin_gap(member).await?;
                return Ok(None);
            }
            Err(failure) if failure.message.as_deref() == Some(FUTURE_REVISION) => {
                return Err(Halt::End(End::Forked));
            }
            fetched => fetched?,
        };

        self.writer.clock.borrow_mut().observe(frame.marks.last().copied(), reading);
        frame.millis = self.writer.clock.borrow().time(reading);
        if self.position.is_some_and(|position| frame.index < position.index) {
            // A forced start has lost entries that made no revision, such as changes of users.
            return Err(Halt::End(End::Forked));
        }
        if frame.has_all_leases {
            self.listed_at = Instant::now();
        }
        if let Some(known) = &self.leases {
            frame.shorten(known).map_err(|error| Failure::refused(error.to_string()))?;
        }
        Ok(Some(frame))
    }

    /// Gives up the changes that the cluster has compacted.
    async fn begin_gap(&mut self, member: &Member) -> Result<(), Halt> {
        // A restored cluster has compacted everything too, but needs a new line and not a gap. This
        // report of the unchanged record ends the line in that case.
        let record = self.writer.record.borrow().clone();
        self.report(member, record).await?;
        let revision = self.wanted.after;
        let text = "the cluster has compacted changes that the backup lacks, so it has a gap";
        tracing::warn!(revision, "{text}");
        self.writer.job.note_error(text);
        self.forget_pieces();
        Ok(())
    }

    /// Enters a frame into the cluster's record as `fetched`, before its piece is stored.
    async fn report_fetched(&self, member: &Member, frame: &Frame) -> Result<(), Halt> {
        let record = self.writer.record.borrow().clone();
        // At the beginning and after a gap, the backup goes on from where this frame begins.
        let saved = if self.position.is_some() { record.saved } else { frame.after };
        // This report must carry bad news too. If the target is gone, the piece fails, and the
        // report after it is never sent.
        let has_snapshot = record.has_snapshot && self.position.is_some() && self.writer.is_sound();
        let fetched = record.fetched.max(frame.until);
        self.report(member, Record { fetched, saved, has_snapshot, ..record }).await
    }

    /// Enters a frame into the cluster's record as `saved`, unless only the time `millis` is new.
    async fn report_saved(&self, member: &Member, frame: &Frame, millis: u64) -> Result<(), Halt> {
        let saved = frame.until;
        let users = self.wanted.users.unwrap_or_default();
        let has_snapshot = self.writer.is_sound();
        let record = self.writer.record.borrow().clone();
        if record.saved != saved || record.users != users || record.has_snapshot != has_snapshot {
            self.report(member, Record { saved, users, saved_millis: millis, has_snapshot, ..record })
                .await?;
        }
        Ok(())
    }

    /// After a gap, the next piece must not build on the earlier ones, or be merged with them.
    fn forget_pieces(&mut self) {
        self.position = None;
        self.leases = None;
        self.wanted.users = None;
        self.small = SmallPieces::default();
    }

    /// Sends `record` to a member if it is news, and checks that the member then has it. Ends the
    /// line if the member has another writer's record, or another history.
    async fn report(&self, member: &Member, record: Record) -> Result<(), Halt> {
        // The cluster ignores the report unless its record has fetched this much.
        let least = self.writer.record.borrow().fetched;
        let is_news = *self.writer.record.borrow() != record;
        let change = is_news.then(|| RecordChange::Report(record.clone(), least));
        let records = cluster::records(&member.client, change).await?;
        let mut stored = records.into_iter().map(|(stored, _age)| stored);
        match stored.find(|stored| stored.line == record.line || stored.target == record.target) {
            Some(found) if found.writer == record.writer && found.fetched >= record.fetched => {
                *self.writer.record.borrow_mut() = record;
                Ok(())
            }
            Some(found)
                if found.writer != record.writer && found.fetched >= least && !found.is_inherited() =>
            {
                let text = "another `synod backup run` has taken over this backup, so this one stops";
                Err(Halt::End(End::Failed(Failure::refused(text))))
            }
            _ => Err(Halt::End(End::Forked)),
        }
    }

    /// Stores a frame as a piece with the time `millis`, and notes what the next frame can leave
    /// out.
    async fn store(&mut self, frame: &Frame, millis: u64) -> Result<(), Failure> {
        let from = self.position.unwrap_or(Position { revision: frame.after, index: frame.index });
        let to = Position { revision: frame.until, index: frame.index }.join(from);
        let encoded = frame.to_bytes();
        let Stored { path, bytes } = self.put(from, to, millis, &encoded).await?;
        if self.position.is_none() {
            self.writer.gapless_from.set(Some(from));
        }
        self.position = Some(to);
        self.writer.bytes_since_base.update(|sum| sum + bytes);
        self.stored_at = Instant::now();

        self.wanted.marked = match frame.marks.last() {
            Some(mark) => mark.revision,
            // An initial `NO_MARKS` must give way, or no mark would ever be sent.
            None => self.wanted.marked.min(frame.until),
        };
        if let Some((version, _)) = &frame.users {
            self.wanted.users = Some(*version);
        }
        let leases = self.leases.get_or_insert_default();
        for id in &frame.ended_leases {
            leases.remove(id);
        }
        leases.extend(&frame.leases);

        if self.small.paths.is_empty() {
            self.small.from = from;
        }
        self.small.paths.push(path);
        self.small.frames.extend_from_slice(&encoded);
        Ok(())
    }

    /// Replaces many small pieces by one, so that a day does not leave 86,400 files.
    async fn merge(&mut self, millis: u64) -> Result<(), Failure> {
        if self.small.paths.len() < MERGED_PIECES && self.small.frames.len() < MERGED_BYTES {
            return Ok(());
        }
        // After a failure the small pieces stay as they are.
        let SmallPieces { from, mut paths, frames } = std::mem::take(&mut self.small);
        if paths.len() >= MERGED_PIECES_MIN
            && let Some(to) = self.position
        {
            let merged = self.put(from, to, millis, &frames).await?.path;
            paths.retain(|path| *path != merged);
            let target = self.writer.job.target.clone();
            tokio::spawn(async move {
                if let Err(failure) = target.delete(paths, Proof::MergedInto(merged)).await {
                    tracing::warn!(
                        "merged pieces stay until they expire: {}",
                        failure.message.unwrap_or_default()
                    );
                }
            });
        }
        Ok(())
    }

    /// Makes a piece of encoded frames, encrypts it if there are keys, and writes it to the target.
    async fn put(&self, from: Position, to: Position, millis: u64, frames: &[u8]) -> Result<Stored, Failure> {
        let Writer { line, job: Job { target, recipients, .. }, .. } = self.writer;
        let path = line.piece_path(from, to, millis, self.writer.is_encrypted());
        let mut sealer = Sealer::new(recipients);
        let mut sealed = sealer.add(&piece::encode(&path, frames));
        sealed.extend(sealer.finish());
        let bytes = sealed.len() as u64;
        target.put(&path, sealed).await?;
        Ok(Stored { path, bytes })
    }
}
