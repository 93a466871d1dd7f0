//! The jobs for the replica, and the reads that wait for it.
//!
//! The replica is the worker that owns the state. It gets only a few jobs at a time, and further
//! entries wait in the [`Backlog`]. The runtime takes no messages while many jobs are open, so a
//! long snapshot would otherwise cause an election.

use std::collections::VecDeque;
use std::mem::take;

use synod_machine::{Input, RequestId};
use synod_protocols::consensus::raft::{self, Entry, Index, Payload, SnapshotMeta};
use synod_protocols::consensus::replicated;

use super::{Done, Fx, Job, LoadedState, Member, Saved};
use crate::{Error, StateMachine};

/// The most jobs with entries that the replica has at a time.
const JOBS_MAX: usize = 2;
const JOB_BYTES_MAX: usize = 4 << 20;
/// A node takes no entries while more bytes wait for its replica.
const BACKLOG_BYTES_MAX: usize = 32 << 20;
/// What an entry takes in memory beside its bytes.
const ENTRY_BYTES: u64 = 128;
/// A snapshot is due when the log has grown by the size of the last one divided by this. The log is
/// in memory, so it must not grow much larger.
const LOG_SHARE: u64 = 4;
const READS_MAX: usize = 65_536;

/// The committed entries that the replica has not applied yet.
#[derive(Default)]
pub(super) struct Backlog {
    entries: VecDeque<Entry>,
    /// The size of `entries`.
    bytes: usize,
    /// The jobs with entries that the replica has not finished.
    jobs: usize,
    /// The last entry that was given to the replica.
    given: Index,
    /// The last entry that the replica has applied.
    applied: Index,
    /// The memory of the entries that were given to the replica since the last snapshot began.
    logged_bytes: u64,
    /// The size of the last snapshot.
    pub snapshot_bytes: u64,
    is_saving: bool,
    /// Why the last snapshot was not saved.
    pub failure: Option<String>,
    /// Why the last snapshot was not sent or received.
    pub transfer_failure: Option<String>,
}

impl Backlog {
    /// Empties the backlog, because a snapshot has brought the state to this index.
    pub(super) fn begin_at(&mut self, index: Index) {
        self.entries.clear();
        self.bytes = 0;
        self.logged_bytes = 0;
        self.given = index;
        self.applied = index;
    }

    pub(super) fn take(&mut self, event: raft::Event) {
        match event {
            raft::Event::Committed(entries) => {
                self.bytes += entries.iter().map(Entry::bytes).sum::<usize>();
                self.entries.extend(entries);
            }
            raft::Event::Restored(point) => self.begin_at(point.index),
            _ => {}
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes > BACKLOG_BYTES_MAX
    }

    /// Whether no entry waits here, and no snapshot is being saved. The replica may still be
    /// applying.
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty() && !self.is_saving
    }

    /// Notes a new snapshot of this size, which makes the failures of earlier ones obsolete.
    fn note_snapshot(&mut self, bytes: u64) {
        self.snapshot_bytes = bytes;
        self.failure = None;
        self.transfer_failure = None;
    }

    /// Takes the entries for one job, and counts it as open.
    fn next_job(&mut self) -> Vec<Entry> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        while bytes < JOB_BYTES_MAX
            && let Some(entry) = self.entries.pop_front()
        {
            self.given = entry.index;
            bytes += entry.bytes();
            entries.push(entry);
        }
        self.bytes -= bytes;
        self.logged_bytes += bytes as u64 + entries.len() as u64 * ENTRY_BYTES;
        self.jobs += 1;
        entries
    }
}

/// The reads of clients, in three stages. Raft gets one *question* for a read index at a time, and
/// all reads that have gathered by then share its answer.
#[derive(Default)]
pub(super) struct Reads {
    /// The reads that wait for the next question.
    waiting: Vec<RequestId>,
    /// The reads whose index Raft was asked for.
    asked: Vec<RequestId>,
    /// The number of such questions, which is also the id of the last one.
    questions: u64,
    /// The reads that wait until the replica has applied their index.
    indexed: VecDeque<(Index, Vec<RequestId>)>,
    /// The number of reads in all three stages.
    count: usize,
    /// Whether Raft has refused a question, so that the next waits for a tick or a new leader.
    pub is_paused: bool,
}

impl Reads {
    pub(super) fn take(&mut self, id: RequestId) -> Result<(), Error> {
        if self.count >= READS_MAX {
            return Err(replicated::Error::Overloaded.into());
        }
        self.count += 1;
        self.waiting.push(id);
        Ok(())
    }

    /// Begins the next question if one is due, and returns its id.
    pub(super) fn due(&mut self) -> Option<RequestId> {
        if !self.asked.is_empty() || self.waiting.is_empty() || self.is_paused {
            return None;
        }
        self.asked = take(&mut self.waiting);
        self.questions += 1;
        Some(RequestId(self.questions))
    }

    pub(super) fn answered(&mut self, id: RequestId, reply: &raft::Reply) {
        assert_eq!(id.0, self.questions, "expected the answer to the last question for a read index");
        if let raft::Reply::ReadAt(index) = reply {
            self.indexed.push_back((*index, take(&mut self.asked)));
        } else {
            self.waiting.append(&mut self.asked);
            self.is_paused = true;
        }
    }

    pub(super) fn drain(&mut self) -> Vec<RequestId> {
        let Reads { waiting, asked, indexed, .. } = take(self);
        waiting.into_iter().chain(asked).chain(indexed.into_iter().flat_map(|(_, ids)| ids)).collect()
    }
}

/// Whether the entry is a *mark*: an empty command, after which the replicas are compared
/// (`comparison.rs`).
pub(super) fn is_mark(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Command(bytes) if bytes.is_empty())
}

impl<S: StateMachine> Member<S> {
    /// Gives the replica its next jobs, and answers the reads that it has caught up with.
    pub(super) fn give_jobs(&mut self, fx: &mut Fx<'_, S>) {
        if self.raft.is_none() {
            return;
        }
        self.give_entries(fx);
        self.begin_snapshot_if_due(fx);
        self.answer_indexed_reads(fx);
    }

    fn give_entries(&mut self, fx: &mut Fx<'_, S>) {
        let backlog = &mut self.backlog;
        while backlog.jobs < JOBS_MAX && !backlog.entries.is_empty() {
            let entries = backlog.next_job();
            // The replica computes a digest of its state at `mark`. That takes long, and only the
            // latest digest is compared, so a mark is skipped if another one follows.
            let mut mark = entries.iter().rfind(|entry| is_mark(entry)).map(|entry| entry.index);
            if mark.is_some() && backlog.entries.iter().any(is_mark) {
                mark = None;
            }
            // Entries after the last mark call for another comparison.
            self.comparison.is_due = !entries.last().is_some_and(is_mark);
            fx.work(Job::Apply(entries, mark));
        }
    }

    /// Lets the replica save its state as of the last entry that it was given.
    fn begin_snapshot_if_due(&mut self, fx: &mut Fx<'_, S>) {
        let Some(raft) = &self.raft else { return };
        let backlog = &mut self.backlog;
        let due_after_bytes = self.settings.snapshot_after_bytes.max(backlog.snapshot_bytes / LOG_SHARE);
        // A start refuses a snapshot beside an empty log, so some of the log must be durable first.
        if backlog.logged_bytes > due_after_bytes && !backlog.is_saving && raft.durable_index() > Index(0) {
            let index = backlog.given;
            let log = raft.log();
            let term = log.term(index).expect("expected that the log begins before the last applied entry");
            let configuration = log.configuration_at(index).clone();
            backlog.logged_bytes = 0;
            backlog.is_saving = true;
            fx.work(Job::Save(SnapshotMeta { index, term, configuration }));
        }
    }

    /// Answers the reads whose index the replica has applied.
    fn answer_indexed_reads(&mut self, fx: &mut Fx<'_, S>) {
        let applied = self.backlog.applied;
        while let Some((_, ids)) = self.reads.indexed.pop_front_if(|(index, _)| *index <= applied) {
            self.reads.count -= ids.len();
            for id in ids {
                fx.reply(id, Ok(None));
            }
        }
    }

    pub(super) fn on_done(&mut self, done: Done<S::Output>, fx: &mut Fx<'_, S>) {
        let backlog = &mut self.backlog;
        let session = self.session.id();
        match done {
            Done::Loaded(Ok(saved)) => {
                backlog.snapshot_bytes = saved.as_ref().map_or(0, |Saved(_, bytes)| *bytes);
                self.loaded = Some(LoadedState { snapshot: saved.map(|Saved(point, _)| point) });
                fx.emit(Ok(()));
            }
            Done::Loaded(Err(reason)) => self.end(&reason, fx),
            Done::Applied { index, outputs, digest } => {
                backlog.jobs -= 1;
                backlog.applied = backlog.applied.max(index);
                // The commands of this process are in the log in numbered batches. Each batch has
                // one output for each of its requests.
                for (number, outputs) in outputs {
                    let requests = self.session.finish(session, number);
                    for (id, output) in requests.into_iter().zip(outputs) {
                        fx.reply(id, Ok(Some(output)));
                    }
                }
                if let Some((index, digest)) = digest {
                    self.comparison.note(None, index, digest);
                }
            }
            Done::Saved(Ok(Saved(point, bytes))) => {
                fx.note("replicated.snapshots_taken", 1);
                backlog.is_saving = false;
                backlog.note_snapshot(bytes);
                self.command_raft(raft::Command::Compact(point));
            }
            Done::Saved(Err(reason)) => {
                backlog.is_saving = false;
                backlog.failure = Some(reason);
            }
            Done::Received(Saved(_, bytes), batches) => {
                backlog.note_snapshot(bytes);
                // The snapshot includes the first `batches` batches of this process, but not their
                // outputs.
                if let Some(last) = batches.checked_sub(1) {
                    for id in self.session.finish(session, last) {
                        fx.reply(id, Err(replicated::Error::OutputLost.into()));
                    }
                }
            }
            Done::TransferFailed(reason) => backlog.transfer_failure = Some(reason),
            Done::Raft(done) => {
                // A snapshot was read to its end for a peer, so an earlier failure is over.
                if matches!(&done, raft::Done::Read { chunk, .. } if chunk.next.is_none()) {
                    backlog.transfer_failure = None;
                }
                self.inputs.push_back(Input::Done(done));
            }
        }
    }
}
