//! Checks the answers that clients get.
//!
//! Each answer is checked as far as possible when it arrives, so that a violation is reported near
//! its cause. An acknowledged change must be the one that the oracle applied. A linearizable read
//! must include everything that any client knew when it was sent. The state of a node must not go
//! back, even by a restart. All answers together are given to the checkers, which have a model of
//! the store of their own, in windows while the run continues ([`synod_check::etcd::Windows`]). So
//! a long run needs no more memory than a short one. This is exact, because the oracle reports when
//! a change is decided whose client has given up.

use std::time::Duration;

use synod_check::etcd::{OldRead, OldReadAnswer, WindowError};
use synod_check::format::objects::etcd_answer;
use synod_check::history::{Client, OperationId};
use synod_check::specification::key_value::{Answer as ModelAnswer, Reply as ModelReply, Request, Span};
use synod_database::change::Change;
use synod_database::node::{Command, Refusal, Reply};
use synod_database::shard_map::ShardError;
use synod_database::{Answer, Consistency, LeaseTime, Query};
use synod_machine::{NodeId, RequestId};
use synod_sim::Violation;
use synod_storage::mvcc::{LeaseId, Operation, Outcome, Revision, StoreError};

use super::{AbandonedChange, ClientPool, Pending, asked};
use crate::mechanism::database::guarded_reads::{self, UserRead};
use crate::mechanism::database::leases::Leases;
use crate::mechanism::database::model;
use crate::mechanism::database::oracle::{Oracle, shard_error};
use crate::mechanism::database::properties::{EQUAL_REPLICAS, FITTING_ANSWERS, LINEARIZABILITY, PROGRESS};
use crate::mechanism::database::shards;

/// The client of the changes that expired leases make, and of those that the model lacks.
const EXPIRY: Client = Client(u64::MAX);
/// The process of these changes in histories that are written to files.
const EXPIRY_PROCESS: u64 = 999;

impl ClientPool {
    /// Checks an answer. Returns whether the operation succeeded.
    pub(super) fn judge(
        &mut self,
        from: NodeId,
        id: RequestId,
        pending: &Pending,
        reply: &Reply,
        now: Duration,
        oracle: &mut Oracle,
        leases: &mut Leases,
    ) -> Result<bool, Violation> {
        if matches!(reply, Reply::Refused(_)) || shard_error(reply).is_some() {
            return self.refused(from, id, pending, reply, now, oracle).map(|()| false);
        }
        let is_passed_on = self.logins.readers.is_passed_on(id);
        if let Command::Read { query, consistency } = &pending.command {
            let since = match consistency {
                Consistency::Linearizable => pending.committed,
                Consistency::Serializable => pending.applied,
            };
            // Without a leader, the keys of other members are read where these stand.
            if let (Consistency::Serializable, Reply::Read { revision, .. }, false) =
                (consistency, reply, is_passed_on)
            {
                judge_memory(from, since, *revision, oracle)?;
                self.judge_progress(from, pending, *revision)?;
            }
            let read = UserRead { caller: &pending.caller, query, since, is_passed_on };
            guarded_reads::judge(from, &read, reply, oracle)?;
        }
        let answer = match reply {
            Reply::Applied { revision, outcome } => {
                self.known.revision = self.known.revision.max(*revision);
                if let Ok(outcome) = outcome {
                    self.note_leases(from, pending, outcome, leases)?;
                }
                outcome.as_ref().ok().and_then(|outcome| model::outcome(*revision, outcome))
            }
            Reply::Read { revision, answer } => {
                self.judge_read(from, pending, (*revision, answer), leases, oracle)?
            }
            Reply::Lease(time) => {
                self.judge_lease(from, pending, *time, leases)?;
                None
            }
            Reply::Completed | Reply::Membership(_) if has_caller(&pending.command) => {
                oracle.check_answer(from, id, reply)?;
                None
            }
            Reply::Completed | Reply::Membership(_) => None,
            // The denial was checked above, or against the oracle.
            Reply::Denied(_) | Reply::Refused(_) => {
                self.close(pending.recorded, now, None)?;
                return Ok(false);
            }
            _ => {
                let sentence = format!("request {} was answered with a watch's output", id.0);
                return Err(Violation::new(FITTING_ANSWERS, [from], sentence));
            }
        };
        self.close(pending.recorded, now, answer)?;
        Ok(true)
    }

    /// Ends an operation that was refused. Unless its outcome is open, it must have no effect.
    fn refused(
        &mut self,
        from: NodeId,
        id: RequestId,
        pending: &Pending,
        reply: &Reply,
        now: Duration,
        oracle: &mut Oracle,
    ) -> Result<(), Violation> {
        if leaves_outcome_open(reply) {
            return self.give_up(id, pending, now, oracle);
        }
        if matches!(pending.command, Command::Propose(Change::Store(_))) {
            oracle.decline(from, id)?;
        }
        self.close(pending.recorded, now, None)
    }

    /// A client gives up on an operation, which may have taken effect or may still do so.
    pub(super) fn give_up(
        &mut self,
        id: RequestId,
        pending: &Pending,
        now: Duration,
        oracle: &Oracle,
    ) -> Result<(), Violation> {
        self.abandoned += 1;
        let Some(operation) = pending.recorded else { return Ok(()) };
        if !matches!(pending.command, Command::Propose(Change::Store(_))) {
            self.client_history.gives_up(now, id.0);
            return self.close(Some(operation), now, None);
        }
        self.abandoned_changes.insert(id, AbandonedChange { operation, node: pending.node });
        if oracle.answer(id).is_some() {
            return self.decided(id, now, oracle);
        }
        self.windows.give_up(operation);
        Ok(())
    }

    /// A change was decided. If its client has given up, the operation ends here, because every
    /// later linearizable read sees the change.
    pub fn decided(&mut self, id: RequestId, now: Duration, oracle: &Oracle) -> Result<(), Violation> {
        let Some(AbandonedChange { operation, .. }) = self.abandoned_changes.remove(&id) else {
            return Ok(());
        };
        let answer = match oracle.answer(id) {
            Some(Reply::Applied { revision, outcome: Ok(outcome) }) => model::outcome(*revision, outcome),
            _ => None,
        };
        match &answer {
            Some(answer) => self.client_history.answers(now, id.0, || etcd_answer(answer)),
            None => self.client_history.fails(now, id.0),
        }
        self.close(Some(operation), now, answer)
    }

    /// Ends an operation in the history, with its answer or as failed.
    fn close(
        &mut self,
        recorded: Option<OperationId>,
        now: Duration,
        answer: Option<ModelAnswer>,
    ) -> Result<(), Violation> {
        let Some(operation) = recorded else { return Ok(()) };
        match answer {
            Some(answer) => self.windows.complete(operation, now, answer).map_err(broken),
            None => {
                self.windows.refuse(operation);
                Ok(())
            }
        }
    }

    fn note_leases(
        &mut self,
        from: NodeId,
        pending: &Pending,
        outcome: &Outcome,
        leases: &mut Leases,
    ) -> Result<(), Violation> {
        match (&pending.command, outcome) {
            (_, Outcome::LeaseGrant { id, ttl_seconds }) => {
                self.known.granted(*id);
                leases.promised(from, *id, pending.sent, Duration::from_secs(ttl_seconds.unsigned_abs()))
            }
            (Command::Propose(Change::Store(Operation::LeaseRevoke { id })), _) => {
                self.known.ended(*id);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn judge_lease(
        &mut self,
        from: NodeId,
        pending: &Pending,
        time: Option<LeaseTime>,
        leases: &mut Leases,
    ) -> Result<(), Violation> {
        let (Command::LeaseRenew(lease) | Command::LeaseTime(lease)) = pending.command else { return Ok(()) };
        match time {
            Some(time) => leases.promised(from, lease, pending.sent, time.remaining),
            None => {
                self.known.ended(lease);
                leases.gone(from, lease)
            }
        }
    }

    fn judge_read(
        &mut self,
        from: NodeId,
        pending: &Pending,
        (revision, answer): (Revision, &Result<Answer, StoreError>),
        leases: &Leases,
        oracle: &Oracle,
    ) -> Result<Option<ModelAnswer>, Violation> {
        let Command::Read { query, consistency } = &pending.command else { return Ok(None) };
        let linearizable = *consistency == Consistency::Linearizable;
        if linearizable {
            if revision < pending.floor && self.judges_at_once {
                return Err(stale(from, pending, query, revision));
            }
            self.known.revision = self.known.revision.max(revision);
        }
        if oracle.shard_map().is_some() && self.judges_at_once {
            shards::reads::judge(from, query, (revision, answer), oracle)?;
        }
        match (query, answer) {
            (Query::Range(request), Ok(_)) if !model::has_range(request) => {}
            // Each member hashes the keys that it holds.
            (Query::HashKv(_), Ok(_)) if oracle.divided_at().is_some() => {}
            (Query::Range(request), Ok(answer)) if request.revision == 0 && linearizable => {
                return Ok(model::read_answer(revision, answer));
            }
            (Query::Txn(_), Ok(answer)) => return Ok(model::read_answer(revision, answer)),
            (Query::Range(request), Ok(Answer::Range(response))) if request.limit == 0 => {
                let at = if request.revision > 0 { request.revision } else { revision };
                let pairs = response.kvs.iter().map(model::pair).collect();
                self.note_old_read(model::span(&request.range), at, OldReadAnswer::Pairs(pairs))?;
            }
            (Query::Range(request), Err(StoreError::Compacted { .. })) => {
                let span = model::span(&request.range);
                self.note_old_read(span, request.revision, OldReadAnswer::Compacted)?;
            }
            (_, Err(StoreError::FutureRevision { requested, current })) if linearizable => {
                let sentence = format!(
                    "{from} refused revision {requested} as later than {current}; a client already knew revision {}",
                    pending.floor
                );
                return Err(Violation::new(LINEARIZABILITY, [from], sentence));
            }
            (Query::HashKv(_), Ok(Answer::HashKv { hash, revision, compacted })) => {
                self.judge_hash(from, (*revision, *compacted), *hash)?;
            }
            (Query::Leases, Ok(Answer::Leases(found))) if linearizable => {
                judge_leases(from, pending, found, leases)?;
            }
            _ => {}
        }
        Ok(None)
    }

    /// Checks that a node's state does not go back between its restarts.
    fn judge_progress(
        &mut self,
        from: NodeId,
        pending: &Pending,
        revision: Revision,
    ) -> Result<(), Violation> {
        let life = self.received.get(&pending.envelope).copied();
        if let Some((then, shown)) = pending.shown
            && life == Some(then)
            && revision < shown
        {
            let sentence = format!(
                "{from} answered at revision {revision}, after it had shown {shown} in the same life"
            );
            return Err(Violation::new(PROGRESS, [from], sentence));
        }
        if let Some((present, shown)) = self.shown.get_mut(&from)
            && life == Some(*present)
        {
            *shown = revision.max(*shown);
        }
        Ok(())
    }

    fn note_old_read(&mut self, span: Span, at: Revision, answer: OldReadAnswer) -> Result<(), Violation> {
        if !self.keeps_history {
            return Ok(());
        }
        self.old_reads += 1;
        let read = OldRead {
            id: OperationId(self.old_reads),
            span,
            at_revision: model::number(at),
            compaction_requested: model::number(self.known.compaction),
            answer,
        };
        self.windows.read_old(read).map_err(broken)
    }

    fn judge_hash(&mut self, from: NodeId, at: (Revision, Revision), hash: u64) -> Result<(), Violation> {
        let (first, known) = *self.hashes.entry(at).or_insert((from, hash));
        if known == hash {
            return Ok(());
        }
        let sentence = format!(
            "at revision {}, compacted {}, {first} hashes its keys to {known:016x} and {from} to {hash:016x}",
            at.0, at.1
        );
        Err(Violation::new(EQUAL_REPLICAS, [first, from], sentence))
    }

    /// An expired lease deleted keys. No client requested this change, and nobody could see it
    /// before it was committed.
    pub fn lease_expired(&mut self, lease: LeaseId, revision: u64, now: Duration) -> Result<(), Violation> {
        self.committed_unseen((Request::Revoke { lease }, ModelReply::Revoke), revision, now)
    }

    /// Records a change that no operation in the history has made, at the moment of its commit.
    pub fn committed_unseen(
        &mut self,
        (request, reply): (Request, ModelReply),
        revision: u64,
        now: Duration,
    ) -> Result<(), Violation> {
        if !self.keeps_history {
            return Ok(());
        }
        // This is not the number of any client's request.
        let number = u64::MAX - revision;
        self.client_history.asks(now, EXPIRY_PROCESS, number, || asked(&request));
        let answer = ModelAnswer { revision, reply };
        self.client_history.answers(now, number, || etcd_answer(&answer));
        let operation = self.windows.invoke(EXPIRY, now, request);
        self.close(Some(operation), now, Some(answer))
    }

    /// Checks the remaining answers at the end of the run.
    pub fn judge_remaining(&mut self, now: Duration) -> Result<(), Violation> {
        if !self.keeps_history {
            return Ok(());
        }
        // A change that was never committed never took effect.
        for (id, change) in std::mem::take(&mut self.abandoned_changes) {
            self.client_history.fails(now, id.0);
            self.windows.refuse(change.operation);
        }
        self.windows.finish().map(drop).map_err(broken)
    }
}

/// Whether a change that is answered in this way may have taken effect, or may still do so.
pub(super) fn leaves_outcome_open(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(Refusal::TimedOut { .. }))
        || shard_error(reply) == Some(ShardError::Unreachable)
}

fn broken(error: WindowError) -> Violation {
    Violation::new(&error.property, [], error.sentence)
}

/// Checks that a node's keys include the entries that it had `applied`, in whichever life.
fn judge_memory(from: NodeId, applied: u64, revision: Revision, oracle: &Oracle) -> Result<(), Violation> {
    match oracle.view(applied) {
        Some(view) if revision < view.revision() => {
            let sentence = format!(
                "{from} answered at revision {revision}, after it had shown {} with entry {applied} in its log",
                view.revision()
            );
            Err(Violation::new(PROGRESS, [from], sentence))
        }
        _ => Ok(()),
    }
}

/// Checks that no lease is listed that had ended before the request was sent.
fn judge_leases(
    from: NodeId,
    pending: &Pending,
    found: &[LeaseId],
    leases: &Leases,
) -> Result<(), Violation> {
    match found.iter().find(|lease| leases.ended_before(**lease, pending.sent)) {
        None => Ok(()),
        Some(lease) => {
            let sentence = format!(
                "{from} lists lease {lease}, which had ended before the request was sent at {:?}",
                pending.sent
            );
            Err(Violation::new(LINEARIZABILITY, [from], sentence))
        }
    }
}

fn stale(from: NodeId, pending: &Pending, query: &Query, revision: Revision) -> Violation {
    let sentence = format!(
        "{from} answered a linearizable read, sent at {:?}, from revision {revision}; \
         a client already knew revision {} ({query:?})",
        pending.sent, pending.floor
    );
    Violation::new(LINEARIZABILITY, [from], sentence)
}

/// Whether a command is a change of users, members or alarms whose caller needs a permission.
fn has_caller(command: &Command) -> bool {
    matches!(
        command,
        Command::Propose(Change::Users(..) | Change::Membership(Some(_), _) | Change::Cluster(Some(_), _))
    )
}
