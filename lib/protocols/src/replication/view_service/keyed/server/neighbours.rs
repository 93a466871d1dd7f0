//! The flow of updates from a server's upstream neighbour and to its downstream neighbours.
//!
//! In each view, a *follower* (a downstream neighbour) first sends `Follow`, and gets a `Transfer`
//! that replaces its uncommitted updates. It is then *in step*, and gets further updates in
//! `Replicate` messages. An `Ack` says what is durable at the follower and further downstream, and
//! [`Server::advance_stable`] derives the commits from it.
//!
//! The servers form a chain, or a primary has all backups as its followers. This file has both
//! sides: `self.in_step` is a server's own state as a follower, and `Follower` is its record of a
//! downstream neighbour. An `Lsn` is a position in the log, and the *registers* are the state that
//! the committed updates have made.
//!
//! A *joining* server is a follower that is brought up to date for the next view. At first commits
//! do not wait for it. After its first acknowledgement they do. Once it has all committed updates
//! it is *ready*, and the view service is told.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use synod_machine::{Mono, NodeId};

use super::super::{Datum, Event, Fx, Log, Lsn, Message, Update};
use super::{NONE_NEEDED, Server, Unsynced};
use crate::credible::credible_max;
use crate::pacer::Pacer;

/// The most updates of a message.
const UPDATES_MAX: usize = 64;

/// The progress of a downstream server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Follower {
    /// The position after which its first transfer in this view began.
    begins: Lsn,
    /// The last update that was sent to it. It is set back when updates have to be repeated.
    sent: Lsn,
    /// The last update that it has reported as durable there and further downstream.
    pub(super) acknowledged: Lsn,
    /// The position in its `Follow`, if that came before this server was in step itself. The
    /// transfer is sent once this server is in step.
    pub(super) early_follow: Option<Lsn>,
    /// Whether it has been sent a transfer in this view.
    in_step: bool,
    /// Whether commits wait for this follower although it is only joining. They always wait for the
    /// others.
    pub(super) delays_commits: bool,
    /// Whether a joining server has every committed update.
    is_ready: bool,
    /// When it last acknowledged something, or was sent something to acknowledge.
    heard: Mono,
    /// Spaces out the repetitions of a large transfer.
    transfers: Pacer,
}

impl<K: Datum, V: Datum> Server<K, V> {
    pub(super) fn on_neighbour(
        &mut self,
        from: NodeId,
        message: Message<K, V>,
        now: Mono,
        fx: &mut Fx<'_, K, V>,
    ) {
        let number = match &message {
            Message::Follow { view, .. }
            | Message::Transfer { view, .. }
            | Message::Replicate { view, .. }
            | Message::Ack { view, .. }
            | Message::Query { view, .. } => *view,
            // Neighbours do not send these.
            Message::Alive { .. } | Message::View { .. } | Message::Ready { .. } => {
                fx.note("view_service.ignored", 1);
                return;
            }
        };
        let place = match &self.place {
            Some(place) if number == self.view.number => place,
            _ => {
                fx.note("view_service.ignored", 1);
                return;
            }
        };

        let is_upstream = place.upstream == Some(from);
        let is_downstream = place.downstream.contains(&from);
        match message {
            Message::Follow { committed, .. } if is_downstream && committed <= self.log.last() => {
                self.transfer(from, committed, now, fx);
            }
            Message::Transfer { after, registers, updates, committed, .. } if is_upstream => {
                self.on_transfer(after, registers, updates, committed, now, fx);
            }
            Message::Replicate { updates, committed, .. } if is_upstream => {
                self.on_replicate(updates, committed, now, fx);
            }
            Message::Ack { lsn, .. } if is_downstream && lsn <= self.log.last() => {
                let follower = self.followers.entry(from).or_default();
                follower.acknowledged = follower.acknowledged.max(lsn);
                follower.sent = follower.sent.max(lsn);
                follower.heard = now;
                self.advance_stable(now, fx);
                self.pass_on(now, fx);
            }
            Message::Query { request, key, .. } if self.view.contains(from) && self.answers(now) => {
                self.answer_read(request, &key, fx);
            }
            _ => fx.note("view_service.ignored", 1),
        }
    }

    /// Answers the `Follow` of a downstream neighbour that has all updates up to `committed`.
    pub(super) fn transfer(&mut self, to: NodeId, committed: Lsn, now: Mono, fx: &mut Fx<'_, K, V>) {
        let Some(follower) = self.followers.get_mut(&to) else { return };
        if !self.in_step {
            follower.early_follow = Some(committed);
            return;
        }
        follower.heard = now;
        let is_admitted = follower.transfers.admits(to, committed.0, self.log.bytes_after(committed), now);
        if !is_admitted {
            return;
        }

        // If the log no longer has all that the follower lacks, it gets the registers instead.
        let (after, registers) = match self.log.after(committed) {
            Some(_) => (committed, None),
            None => (self.log.committed(), Some(self.log.registers().clone())),
        };
        fx.note("view_service.states", u64::from(registers.is_some()));
        let updates = self.log.after(after).unwrap_or_default();

        if !follower.in_step {
            follower.in_step = true;
            follower.begins = after;
            follower.sent = after;
        }
        // A follower that asks again may still receive the first transfer, and then ignores the
        // registers of this one. So if this transfer begins beyond `sent`, `sent` stays, and the
        // updates between the two transfers are sent later.
        if after <= follower.sent {
            follower.sent = self.log.last();
        }

        let view = self.view.number;
        let committed = self.log.committed();
        self.send_down(to, Message::Transfer { view, after, registers, updates, committed }, fx);
    }

    fn on_transfer(
        &mut self,
        after: Lsn,
        registers: Option<BTreeMap<K, V>>,
        updates: Vec<Update<K, V>>,
        committed: Lsn,
        now: Mono,
        fx: &mut Fx<'_, K, V>,
    ) {
        if self.in_step {
            // This answers a repeated `Follow`, and an earlier transfer has already aligned the
            // log.
            self.on_replicate(updates, committed, now, fx);
            return;
        }

        let fits = self.install_transfer(after, registers, updates, fx);
        if !fits {
            fx.note("view_service.ignored", 1);
            return;
        }
        self.come_into_step(now, fx);
        self.continue_log(committed, now, fx);
    }

    /// Replaces the log after `after` by the `updates`, or with `registers` the whole log. Returns
    /// `false` if the transfer does not fit this server's committed updates, or has a gap.
    fn install_transfer(
        &mut self,
        after: Lsn,
        registers: Option<BTreeMap<K, V>>,
        updates: Vec<Update<K, V>>,
        fx: &mut Fx<'_, K, V>,
    ) -> bool {
        let known = self.log.committed();
        match registers {
            // An implausibly high position is refused, because it could overflow.
            Some(registers) if after >= known && after.0 <= credible_max(known.0) => {
                let mut log = Log::starting_at(after, registers);
                let fits = log.replace_after(after, &updates);
                if !fits {
                    return false;
                }
                self.log = log;
                // The whole log was replaced, so none of it is durable before the checkpoint.
                self.durable = Lsn::default();
                let ticket = self.checkpoint(fx);
                self.writes = VecDeque::from([Unsynced { ticket, last: self.log.last() }]);
                true
            }
            None if after == known => self.append(after, updates, fx),
            _ => false,
        }
    }

    fn on_replicate(&mut self, updates: Vec<Update<K, V>>, committed: Lsn, now: Mono, fx: &mut Fx<'_, K, V>) {
        let last = self.log.last();
        if updates.iter().all(|update| update.lsn <= last) {
            // The acknowledgement may have been lost.
            self.acknowledge(fx);
        }
        // This bounds the memory for updates that arrive early.
        let limit = Lsn(last.0.saturating_add(self.config.pending_max));
        let updates = updates.into_iter().filter(|update| update.lsn <= limit);
        self.early.extend(updates.map(|update| (update.lsn, update)));
        if self.in_step {
            self.continue_log(committed, now, fx);
        }
    }

    /// Appends the updates that have arrived in order. The rest waits for earlier updates.
    /// `committed` is the upstream neighbour's last commit.
    fn continue_log(&mut self, committed: Lsn, now: Mono, fx: &mut Fx<'_, K, V>) {
        let last = self.log.last();
        // This drops the updates that the log has already.
        self.early = self.early.split_off(&last.next());
        let mut added = Vec::new();
        let mut next = last.next();
        while let Some(update) = self.early.remove(&next) {
            added.push(update);
            next = next.next();
        }

        if !added.is_empty() && self.append(last, added, fx) {
            self.pass_on(now, fx);
        }
        if self.place().is_some_and(|place| !place.decides) {
            self.commit(committed, now, fx);
        }
    }

    fn acknowledge(&mut self, fx: &mut Fx<'_, K, V>) {
        if let Some(upstream) = self.place().and_then(|place| place.upstream)
            && self.stable > Lsn::default()
        {
            fx.send(upstream, Message::Ack { view: self.view.number, lsn: self.stable });
        }
    }

    /// Sends downstream neighbours the updates that they lack. An asynchronous primary takes turns
    /// with each backup: it waits until all that it has sent is acknowledged, and then sends all
    /// new updates at once.
    pub(super) fn pass_on(&mut self, now: Mono, fx: &mut Fx<'_, K, V>) {
        let takes_turns = self.config.arrangement.is_asynchronous();
        let last = self.log.last();
        let lacks_some = |follower: &Follower| {
            let is_answered = follower.acknowledged >= follower.sent;
            follower.in_step && follower.sent < last && (is_answered || !takes_turns)
        };
        let behind = self.followers.iter().filter(|(_, follower)| lacks_some(follower));
        // A turn has as many messages as the updates need. With only one message in each round
        // trip, a distant backup would fall further and further behind.
        let messages =
            |sent: Lsn| if takes_turns { (last.0 - sent.0).div_ceil(UPDATES_MAX as u64) } else { 1 };
        let due: Vec<(NodeId, u64)> =
            behind.map(|(node, follower)| (*node, messages(follower.sent))).collect();
        for (node, messages) in due {
            for _ in 0..messages {
                self.replicate(node, now, fx);
            }
        }
    }

    /// Sends a follower one message with the updates after those that it was sent.
    fn replicate(&mut self, to: NodeId, now: Mono, fx: &mut Fx<'_, K, V>) {
        let Some(follower) = self.followers.get_mut(&to) else { return };
        let mut updates = self.log.after(follower.sent).unwrap_or_default();
        updates.truncate(UPDATES_MAX);
        // The follower owed no acknowledgement so far, so its timeout begins here.
        if follower.sent <= follower.acknowledged {
            follower.heard = now;
        }
        if let Some(last) = updates.last() {
            follower.sent = last.lsn;
        }
        let view = self.view.number;
        let committed = self.log.committed();
        self.send_down(to, Message::Replicate { view, updates, committed }, fx);
    }

    /// Sends a message to a follower. In a chain it waits until this server's log is durable, so
    /// that no crash leaves the follower with an update that this server lacks.
    fn send_down(&mut self, to: NodeId, message: Message<K, V>, fx: &mut Fx<'_, K, V>) {
        if self.config.arrangement.waits_for_disk()
            && let Some(write) = self.writes.back()
        {
            fx.hold(write.ticket, |fx| fx.send(to, message));
        } else {
            fx.send(to, message);
        }
    }

    /// Repeats the messages that may have been lost.
    pub(super) fn repeat_unanswered(&mut self, now: Mono, fx: &mut Fx<'_, K, V>) {
        if self.place.is_some() && !self.in_step {
            self.ask_to_follow(fx);
            return;
        }
        let last = self.log.last();
        let patience = self.config.repeat_after;
        let mut silent = Vec::new();
        for (node, follower) in &mut self.followers {
            let is_overdue = follower.acknowledged < last && now.since(follower.heard) >= patience;
            if follower.in_step && is_overdue {
                follower.sent = follower.acknowledged.max(follower.begins);
                follower.heard = now;
                silent.push(*node);
            }
            if follower.is_ready && self.view.joining == Some(*node) {
                fx.send(self.config.service, Message::Ready { view: self.view.number, node: *node });
            }
        }
        for node in silent {
            self.replicate(node, now, fx);
        }
    }

    /// Computes the last update that is durable here and downstream, and acknowledges it upstream.
    /// Commits it if this server decides commits.
    pub(super) fn advance_stable(&mut self, now: Mono, fx: &mut Fx<'_, K, V>) {
        let Some(place) = self.place() else { return };
        let decides = place.decides;
        // At first commits do not wait for a joining server. But the log retains all that it lacks,
        // so they do wait once that has become too much.
        let exempt = if self.log.retains_too_much() { None } else { self.view.joining };
        let counted = self
            .followers
            .iter()
            .filter(|(node, follower)| exempt != Some(**node) || follower.delays_commits);
        let stable = counted.map(|(_, follower)| follower.acknowledged).fold(self.durable, Lsn::min);
        if stable > self.stable {
            self.stable = stable;
            self.acknowledge(fx);
            if decides {
                self.commit(stable, now, fx);
            }
        }
        self.review_joining(fx);
    }

    /// Tells the view service when the joining server has caught up.
    fn review_joining(&mut self, fx: &mut Fx<'_, K, V>) {
        let committed = self.log.committed();
        let view = self.view.number;
        if let Some(node) = self.view.joining
            && let Some(follower) = self.followers.get_mut(&node)
            && follower.in_step
            && !follower.is_ready
        {
            // While writes go on, a server that is a round trip away never draws level by itself.
            // So commits wait for it as soon as it has answered. Once it has all that is committed,
            // it may be a server of the next view.
            follower.is_ready = follower.acknowledged >= committed;
            follower.delays_commits = follower.is_ready || follower.acknowledged > Lsn::default();
            if follower.is_ready {
                fx.send(self.config.service, Message::Ready { view, node });
            }
        }
    }

    /// Commits the updates up to `lsn`, and answers their clients if that is this server's part.
    /// The log retains, up to a limit, the updates that some follower has not acknowledged.
    fn commit(&mut self, lsn: Lsn, now: Mono, fx: &mut Fx<'_, K, V>) {
        let needed = self.followers.values().map(|follower| follower.acknowledged);
        let needed = needed.min().unwrap_or(NONE_NEEDED);
        let committed = self.log.commit(lsn, needed, self.config.retained_max);
        // Only the primary or the tail reports a commit to the embedding program.
        let reports = self.place.as_ref().is_some_and(|place| place.answers);
        // An asynchronous primary answers its clients earlier, in `on_durable`.
        let replies = !self.config.arrangement.is_asynchronous() && self.answers(now);
        for update in committed {
            if reports {
                fx.emit(Event::Committed(update.clone()));
            }
            self.answer_write(&update, replies, fx);
        }
    }
}
