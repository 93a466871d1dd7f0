//! Copying the leader's log to its followers, and committing it (paper, sections 5.3 and 5.4.2).
//!
//! **Entries are batched without a timer.** A proposal is appended and written at once, and sent to
//! each follower whose window has room. For the others it waits, and the next acknowledgement sends
//! all waiting entries together. So a single command is not delayed, and appends grow under load.
//!
//! **The leader writes and sends in parallel** (thesis, section 10.2.1). It counts itself in a
//! majority only up to what is on its own disk. A majority of the others can commit without it.
//!
//! **An unanswered append may only be slow.** A node with a [`Timing`](super::Timing) does not send
//! it again, but sends the append that follows it, with or without entries. A follower that lacks
//! the first one rejects the second, and only then gets the entries again.
//!
//! **A write is no larger than an append message**, because a log on disk limits the size of its
//! records. A crash between the writes of one batch leaves a shorter log, and loses only entries
//! that were not acknowledged.
//!
//! The *credit* (`cx.credit`) is the number of bytes that the transport still accepts for a peer.
//! `progress.rs` explains the modes of a follower: probing, replicating and receiving a snapshot. A
//! node is *adaptive* if it has a `Timing`.
//!
//! The leader retries when a follower has made no progress for a time, its *patience* with that
//! follower. It does not retry a *silent* follower, which has not answered at all within the
//! patience or the longest election timeout, whichever is longer.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use synod_machine::{Context, Mono, NodeId, RequestId};

use super::log::count_fitting;
use super::{
    Entry, EntryId, Event, Fx, Index, Message, Mode, Payload, Progress, Raft, Refusal, Reply, State, Term,
    Timer, Write,
};

/// The most entries in one [`Event::Committed`].
const COMMITTED_ENTRIES_MAX: usize = 1024;
/// The most bytes of entries in one such event. A single larger entry is reported alone.
const COMMITTED_BYTES_MAX: usize = 8 << 20;
/// The longest wait before something is sent again, as a multiple of [`Config::retry`].
///
/// [`Config::retry`]: super::Config::retry
const PATIENCE_FACTOR_MAX: u32 = 16;

/// The end of the entries that are in flight to a follower.
struct LastInFlight {
    entry: EntryId,
    /// Whether more bytes may follow it.
    has_room: bool,
}

/// The reply to an accepted proposal.
#[derive(Clone, Copy)]
pub(super) enum ReplyForm {
    /// [`Reply::Proposed`].
    Single,
    /// [`Reply::ProposedBatch`].
    Batch,
}

impl Raft {
    /// Appends commands from a client. If `only_in` is given, they are accepted only in that term.
    pub(super) fn propose(
        &mut self,
        cx: &Context<'_>,
        id: RequestId,
        only_in: Option<Term>,
        commands: Vec<Bytes>,
        form: ReplyForm,
        fx: &mut Fx,
    ) {
        if let Err(refusal) = self.may_propose(cx, only_in, &commands, fx) {
            Self::refuse(id, refusal, fx);
            return;
        }
        let payloads: Vec<Payload> = commands.into_iter().map(Payload::Command).collect();
        let (first, last) = self.append(payloads, fx);
        let term = self.term;
        let reply = match form {
            ReplyForm::Single => Reply::Proposed { term, index: first },
            ReplyForm::Batch => Reply::ProposedBatch { term, first, last },
        };
        fx.reply(id, reply);
        self.wake(cx, fx);
        self.broadcast_appends(cx, fx);
        // With this planted bug the leader counts itself at once, and not when its write is done.
        if self.config.flaws.reply_before_durable {
            self.maybe_commit(cx, fx);
        }
    }

    fn may_propose(
        &mut self,
        cx: &Context<'_>,
        only_in: Option<Term>,
        commands: &[Bytes],
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        let State::Leader(leader) = &self.state else {
            let leader = self.leader;
            // An idle group wakes to notice whether its leader is gone.
            self.wake(cx, fx);
            return Err(Refusal::NotLeader(leader));
        };
        if only_in.is_some_and(|term| term != self.term) {
            return Err(Refusal::NotLeader(Some(self.me)));
        }
        if self.leadership_transfer.is_some() {
            return Err(Refusal::Busy);
        }
        if commands.is_empty() || commands.iter().any(|bytes| bytes.len() > self.config.command_bytes_max) {
            return Err(Refusal::Invalid);
        }
        let bytes: usize = commands.iter().map(Bytes::len).sum();
        // The limit does not apply while nothing is uncommitted, so that commands of any size can
        // be accepted eventually.
        if leader.uncommitted_bytes > 0
            && leader.uncommitted_bytes.saturating_add(bytes) > self.config.uncommitted_bytes_max
        {
            fx.note("raft.overloaded", 1);
            return Err(Refusal::Overloaded);
        }
        Ok(())
    }

    /// Appends to the leader's own log and starts to write. Returns the first and the last new
    /// index.
    pub(super) fn append(&mut self, payloads: Vec<Payload>, fx: &mut Fx) -> (Index, Index) {
        assert!(self.is_leader(), "expected a leader to create entries, found a {:?}", self.role());
        let first = self.log.last().index.next();
        let term = self.term;
        let entries: Vec<Entry> = payloads
            .into_iter()
            .zip(first.0..)
            .map(|(payload, index)| Entry { term, index: Index(index), payload })
            .collect();
        let bytes: usize = entries.iter().map(Entry::bytes).sum();
        if let Some(leader) = self.as_leader_mut() {
            leader.uncommitted_bytes += bytes;
        }
        let last = self.write_entries(entries, fx);
        (first, last)
    }

    /// Appends entries to the log and starts to write them. Returns the last index.
    pub(super) fn write_entries(&mut self, entries: Vec<Entry>, fx: &mut Fx) -> Index {
        let before = self.log.configuration_index();
        self.write_hard_state(fx);
        let mut written = self.log.last().index;
        self.log.append(&entries);
        let EntryId { term, index: last } = self.log.last();
        assert!(term <= self.term, "expected to write entries up to {}, found {term}", self.term);

        for piece in self.cut_into_writes(entries) {
            let first = piece[0].index;
            written = piece[piece.len() - 1].index;
            let ticket = fx.write(Write::Append(piece));
            self.log.wrote(ticket, first, written);
        }
        assert!(written == last, "expected writes for the entries up to {last}, found them up to {written}");
        if self.log.configuration_index() != before {
            fx.emit(Event::Configured(self.log.configuration().clone()));
        }
        last
    }

    /// Divides entries into the contents of writes, none of which is empty.
    pub(super) fn cut_into_writes(&self, entries: Vec<Entry>) -> impl Iterator<Item = Vec<Entry>> + use<> {
        let bytes_max = if self.leaves_writes_uncut { usize::MAX } else { self.config.append_bytes_max };
        let mut rest = VecDeque::from(entries);
        core::iter::from_fn(move || match count_fitting(&rest, bytes_max) {
            0 => None,
            all if all == rest.len() => Some(core::mem::take(&mut rest).into()),
            some => Some(rest.drain(..some).collect()),
        })
    }

    /// Sends entries to every follower that lacks some and has room in its window. Entries for
    /// learners may be held back (`learner_delay.rs`).
    pub(super) fn broadcast_appends(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if self.delays_entries() {
            self.delay_new_entries(fx);
        }
        let Some(leader) = self.as_leader() else { return };
        // The vector stays empty in the usual case, where no follower has room or all have
        // everything.
        let last = self.log.last().index;
        let can_send = |progress: &Progress| progress.next <= last && progress.has_room(&self.config);
        let peers: Vec<NodeId> = leader
            .progress
            .iter()
            .filter(|(_, progress)| can_send(progress))
            .map(|(peer, _)| *peer)
            .collect();
        for peer in peers {
            self.send_appends(cx, peer, fx);
        }
    }

    /// Sends entries to a follower as far as its window and the transport have room.
    pub(super) fn send_appends(&mut self, cx: &Context<'_>, peer: NodeId, fx: &mut Fx) {
        loop {
            let State::Leader(leader) = &self.state else { return };
            let Some(progress) = leader.progress.get(&peer) else { return };
            if progress.next > self.log.last().index || !progress.has_room(&self.config) {
                return;
            }
            if self.is_delayed(peer, progress) {
                return;
            }
            let Progress { matched, next, .. } = *progress;
            assert!(matched < next, "expected to send {peer} entries after {matched}, found {next}");
            let index = next.previous();
            // The entry before `next` is unknown if compaction has removed it.
            let Some(term) = self.log.term(index) else {
                self.send_snapshot(cx, peer, fx);
                return;
            };
            // The transport may never have room for a full append. So if nothing is in flight, the
            // append is cut to half of the credit, which leaves room for the framing. While others
            // are in flight, waiting for room is cheaper than sending small ones.
            let credit = cx.credit.bytes(peer);
            let room = if progress.is_idle() { credit / 2 } else { usize::MAX };
            let entries = self.log.slice(next, self.config.append_bytes_max.min(room));
            let bytes: usize = entries.iter().map(Entry::bytes).sum();
            if credit < bytes {
                // The next heartbeat or acknowledgement tries again.
                fx.note("raft.no_credit", 1);
                return;
            }

            let last = entries.last().map_or(index, |entry| entry.index);
            let previous = EntryId { term, index };
            self.send(peer, Message::Append { term: self.term, previous, entries, commit: self.commit }, fx);
            self.note_append_sent(peer, last, bytes, cx.now);
            self.arm_retry(peer, fx);
        }
    }

    /// Records that an append up to `last` has left with the current commit index.
    fn note_append_sent(&mut self, peer: NodeId, last: Index, bytes: usize, now: Mono) {
        let State::Leader(leader) = &mut self.state else { return };
        // A learner whose entries were expedited has been sent all, and can be delayed again.
        if last == self.log.last().index {
            leader.delayed.awaited.remove(&peer);
        }
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        // `retry` continues after this entry if the probe stays unanswered.
        if self.adaptive.is_some() && matches!(progress.mode, Mode::Probe { .. }) {
            leader.probes.insert(peer, last);
        }
        progress.sent(last, bytes, now);
        progress.note_commit_sent(self.commit.min(last));
    }

    /// Arms the retry timer for the messages in flight to a follower, unless it is armed already.
    pub(super) fn arm_retry(&mut self, peer: NodeId, fx: &mut Fx) {
        let retry = self.config.retry;
        if let Some(progress) = self.progress_mut(peer)
            && !progress.is_retry_armed()
        {
            progress.set_retry_armed(true);
            fx.arm(Timer::Retry(peer), retry..=retry);
        }
    }

    /// How long a follower may make no progress before the messages in flight are sent again.
    fn patience(&self, peer: NodeId) -> Duration {
        let known = self.as_leader().and_then(|leader| leader.patience.get(&peer).copied());
        known.unwrap_or(self.config.retry)
    }

    /// Doubles [`Raft::patience`], after something was sent again. A link that needs a second for a
    /// megabyte would otherwise carry each megabyte several times.
    fn raise_patience(&mut self, peer: NodeId) {
        let doubled = self.patience(peer) * 2;
        self.set_patience(peer, doubled.min(self.config.retry * PATIENCE_FACTOR_MAX));
    }

    /// Halves [`Raft::patience`] if an answer `took` less than a quarter of it.
    fn lower_patience_if_quick(&mut self, peer: NodeId, took: Duration) {
        let patience = self.patience(peer);
        if took < patience / 4 {
            self.set_patience(peer, patience / 2);
        }
    }

    /// Stores a patience above `Config::retry`. A follower without an entry has that minimum.
    fn set_patience(&mut self, peer: NodeId, patience: Duration) {
        let retry = self.config.retry;
        let Some(leader) = self.as_leader_mut() else { return };
        if patience > retry {
            leader.patience.insert(peer, patience);
        } else {
            leader.patience.remove(&peer);
        }
    }

    /// Records an answer to something in flight.
    pub(super) fn on_progress(&mut self, cx: &Context<'_>, peer: NodeId) {
        let Some(progress) = self.progress_mut(peer) else { return };
        let took = cx.now.since(progress.retry_wait_began());
        progress.restart_retry_wait(cx.now);
        self.hear(peer, cx.now);
        self.lower_patience_if_quick(peer, took);
    }

    /// Checks whether the follower made progress. The timer is armed once while appends are in
    /// flight, not for each.
    pub(super) fn on_retry_timer(&mut self, cx: &Context<'_>, peer: NodeId, fx: &mut Fx) {
        let mut patience = self.patience(peer);
        let silence_max = self.config.election_most;
        let is_adaptive = self.adaptive.is_some();
        let Some(heard) = self.last_heard(peer) else { return };
        let Some(progress) = self.progress_mut(peer) else { return };
        progress.set_retry_armed(false);
        if progress.is_idle() {
            return;
        }
        if is_adaptive && !progress.mode_is_stream() {
            // The only way to retry a chunk of a snapshot is to send all of it again, so it first
            // gets the time that the link needs.
            patience = patience.saturating_add(cx.credit.transit(peer).saturating_mul(2));
        }

        let stalled = cx.now.since(progress.retry_wait_began());
        if stalled < patience {
            progress.set_retry_armed(true);
            let rest = patience - stalled;
            fx.arm(Timer::Retry(peer), rest..=rest);
        } else if cx.now.since(heard) < silence_max.max(patience) {
            fx.note("raft.resend", 1);
            let has_sent_new_entries = self.retry(cx, peer, fx);
            if !has_sent_new_entries {
                self.raise_patience(peer);
            }
        }
        // Otherwise the follower is silent. Its next message starts the retries again.
    }

    /// Handles messages in flight that were not answered. An adaptive node sends the append that
    /// follows them, as the module's header explains. Any other node sends them again, and so does
    /// an adaptive one if `last_in_flight` is `None`. Returns whether it has sent new entries,
    /// which a follower with a slow disk can apply before it acknowledges the others.
    pub(super) fn retry(&mut self, cx: &Context<'_>, peer: NodeId, fx: &mut Fx) -> bool {
        let in_flight = if self.adaptive.is_some() { self.last_in_flight(peer) } else { None };
        let Some(LastInFlight { entry: previous, has_room }) = in_flight else {
            self.resend(cx, peer, fx);
            return false;
        };
        let mut entries = Vec::new();
        if has_room && previous.index < self.log.last().index {
            entries = self.log.slice(previous.index.next(), self.config.append_bytes_max);
        }
        let bytes: usize = entries.iter().map(Entry::bytes).sum();
        if cx.credit.bytes(peer) < bytes {
            entries.clear();
        }

        let last = entries.last().map(|entry| entry.index);
        let Raft { term, commit, .. } = *self;
        self.send(peer, Message::Append { term, previous, entries, commit }, fx);
        if let Some(progress) = self.progress_mut(peer) {
            if let Some(last) = last {
                progress.sent(last, bytes, cx.now);
            }
            progress.restart_retry_wait(cx.now);
        }
        self.arm_retry(peer, fx);
        last.is_some()
    }

    /// The last entry in flight to a follower. `None` if the follower is down or gets a snapshot,
    /// or the entry is not known.
    fn last_in_flight(&self, peer: NodeId) -> Option<LastInFlight> {
        let leader = self.as_leader()?;
        let progress = leader.progress.get(&peer).filter(|progress| !progress.down)?;
        let (index, has_room) = match &progress.mode {
            Mode::Replicate(window) => {
                (progress.next.previous(), window.bytes() < self.config.inflight_bytes_max)
            }
            Mode::Probe { .. } => (*leader.probes.get(&peer)?, false),
            Mode::Snapshot(_) => return None,
        };
        Some(LastInFlight { entry: EntryId { term: self.log.term(index)?, index }, has_room })
    }

    /// Sends the messages in flight again, since they may be lost.
    pub(super) fn resend(&mut self, cx: &Context<'_>, peer: NodeId, fx: &mut Fx) {
        let first = self.log.first();
        let Some(progress) = self.progress_mut(peer) else { return };
        progress.restart_retry_wait(cx.now);
        if matches!(progress.mode, Mode::Snapshot(_)) {
            self.read_chunk(peer, fx);
            return;
        }
        match &mut progress.mode {
            // The last matching entry is not known yet: probe at the same index.
            Mode::Probe { waiting } => *waiting = false,
            _ => progress.probe_in(first),
        }
        self.send_appends(cx, peer, fx);
    }

    /// Handles a follower's acknowledgement that its log matches, durably, up to `matched`.
    pub(super) fn on_appended(&mut self, cx: &Context<'_>, from: NodeId, matched: Index, fx: &mut Fx) {
        // No follower can have more entries from a leader than that leader has. A node that led in
        // this term and then crashed is different: it may have lost entries that it had sent and
        // not yet synced, and a follower may still acknowledge those.
        if self.is_leader() && matched > self.log.last().index {
            fx.note("raft.nonsense", 1);
            return;
        }

        let commit = self.commit;
        self.note_acknowledged(from, matched);
        self.on_progress(cx, from);
        let Some(progress) = self.progress_mut(from) else { return };
        let was_snapshot = matches!(progress.mode, Mode::Snapshot(_));
        let has_more_than_known = progress.acknowledged(matched, cx.now);
        if was_snapshot && !matches!(progress.mode, Mode::Snapshot(_)) {
            fx.work(super::Job::Release { peer: from });
        }
        if progress.matched >= commit {
            progress.catching_up = false;
        }
        if has_more_than_known {
            self.maybe_commit(cx, fx);
        }
        self.send_appends(cx, from, fx);
        if self.progress_mut(from).is_some_and(|progress| !progress.is_idle()) {
            self.arm_retry(from, fx);
        }
        self.send_commit(from, fx);
        self.advance_transfer(cx, from, fx);
    }

    /// Handles the rejection of an append that followed the index `previous`, by probing further
    /// back. `hint` is the follower's last entry that may still match.
    pub(super) fn on_rejected(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        previous: Index,
        hint: EntryId,
        fx: &mut Fx,
    ) {
        // The highest index at which the logs may still match. They cannot match beyond the end of
        // either.
        let match_max = self.log.find_conflict_by_term(hint).index.min(previous.previous());
        self.hear(from, cx.now);
        let is_recovering = self.is_follower_recovering(from);
        // Whether the rejected append is the one that `retry` has sent after an unanswered probe.
        let lacks_probe = self.as_leader().is_some_and(|leader| leader.probes.get(&from) == Some(&previous));
        let Some(progress) = self.progress_mut(from) else { return };
        if is_recovering && match_max < progress.matched {
            // The follower has lost data, so `matched` may be too high: an acknowledgement from
            // before the loss may have arrived late.
            progress.matched = Index(0);
        }
        let is_probing = matches!(progress.mode, Mode::Probe { .. });
        // A rejection is outdated if an earlier answer has already moved the follower's progress
        // on. While probing, `refused` knows only the rejection of the probe itself, and not that
        // of the append after it.
        let is_current = progress.refused(previous) || (lacks_probe && is_probing);
        if !is_current {
            return;
        }
        fx.note("raft.rejected", 1);
        let matched = progress.matched;
        // `probe` goes back to the entry after `matched`. The logs may match further than that, so
        // the search goes on after the highest index at which they still can.
        progress.probe();
        progress.next = match_max.max(matched).next();
        self.send_appends(cx, from, fx);
    }

    /// Commits the entries that are durable at a majority, if the last of them is of this term.
    /// Entries of older terms are committed only by a later entry, because a later leader could
    /// still replace them (paper, section 5.4.2 and figure 8).
    pub(super) fn maybe_commit(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let is_flawed = self.config.flaws.reply_before_durable;
        let durable = if is_flawed { self.log.last().index } else { self.log.durable() };
        let State::Leader(leader) = &self.state else { return };
        // The highest index that a majority has on disk.
        let reached = self.voters().reached(|node| match leader.progress.get(&node) {
            _ if node == self.me => durable,
            Some(progress) => progress.matched,
            None => Index(0),
        });
        let Some(index) = reached.filter(|index| *index > self.commit) else { return };
        let last = self.log.last().index;
        assert!(index <= last, "expected a majority within the leader's log up to {last}, found {index}");
        let own_term = self.log.term(index) == Some(self.term);
        if !own_term && !self.config.flaws.commit_older_term {
            return;
        }

        self.advance_commit(index, fx);
        self.establish(fx);
        if self.as_leader().is_some_and(|leader| !leader.reads.is_empty()) {
            // If the voters have changed, the round of heartbeats that the reads wait for may have
            // its majority already, and no further answer may come to show that.
            self.confirm_rounds(cx, fx);
        }
        self.advance_membership_change(cx, fx);
        self.broadcast_commit(fx);
    }

    /// Raises the commit index to `index` and reports the entries.
    pub(super) fn advance_commit(&mut self, index: Index, fx: &mut Fx) {
        let index = index.min(self.log.last().index);
        if index <= self.commit {
            return;
        }
        let base = self.log.base().index;
        let commit = self.commit;
        assert!(base <= commit, "expected a log that begins by the commit at {commit}, found {base}");
        let mut bytes = 0;
        while self.commit < index {
            let next = self.log.range(self.commit, index).take(COMMITTED_ENTRIES_MAX);
            let upto = Index(self.commit.0 + count_fitting(next, COMMITTED_BYTES_MAX) as u64);
            let entries: Vec<Entry> = self.log.range(self.commit, upto).cloned().collect();
            bytes += entries.iter().map(Entry::bytes).sum::<usize>();
            self.commit = upto;
            fx.emit(Event::Committed(entries));
        }
        if let Some(leader) = self.as_leader_mut() {
            // The entries may be of earlier leaders, whose bytes were never added.
            leader.uncommitted_bytes = leader.uncommitted_bytes.saturating_sub(bytes);
        }
    }

    /// Sends the commit index to all followers that have no append in flight which would carry it.
    fn broadcast_commit(&mut self, fx: &mut Fx) {
        let Some(leader) = self.as_leader() else { return };
        let peers: Vec<NodeId> = leader.progress.keys().copied().collect();
        for peer in peers {
            self.send_commit(peer, fx);
        }
    }

    /// Tells a follower a new commit index, as far as its log is known to match, unless something
    /// is in flight to it.
    fn send_commit(&mut self, peer: NodeId, fx: &mut Fx) {
        let Raft { term, commit, .. } = *self;
        let Some(progress) = self.progress_mut(peer) else { return };
        let commit = commit.min(progress.matched);
        let is_unsent = commit > progress.commit_told;
        if progress.is_idle() && !progress.down && is_unsent {
            progress.note_commit_sent(commit);
            self.send(peer, Message::Committed { term, commit }, fx);
        }
    }
}
