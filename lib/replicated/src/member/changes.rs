//! Adding, replacing and removing members, and handing over the leadership.
//!
//! The leader adds a node that asks as a learner. When the learner has caught up, it becomes a
//! voter in the place of any other with its number. A member's *number* is given by the user, and
//! Raft's id names one disk of that member. All requests are repeated until their effect is seen.
//!
//! Any member takes a client's request, passes it to the leader at each tick, and answers it when
//! it sees the new leader or the committed configuration. It also watches that configuration for
//! itself. Its *charter*, the durable record of its group, has an index at which it was a member
//! (`joined`). If a configuration from that index on lacks the node, it has been removed, and ends.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_machine::{Mono, NodeId, RequestId};
use synod_protocols::consensus::raft::{self, Configuration, Index, Progress, Raft};
use synod_protocols::consensus::replicated;

use super::{Body, Change, Fx, Member, number};
use crate::{Error, StateMachine};

const REQUESTS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Changes {
    /// The changes that this node's clients wait for.
    requests: Vec<Request>,
    /// The commit index at the last tick. A learner that has it has caught up.
    commit_at_last_tick: Index,
    /// The members that did not answer this node at the last tick, if it led.
    pub silent: BTreeSet<NodeId>,
}

struct Request {
    id: RequestId,
    change: Change,
    number: u32,
    /// The ids that had that number when the request arrived. A node that joins with it later is
    /// not meant.
    targets: Vec<NodeId>,
    deadline: Mono,
}

impl Changes {
    pub(super) fn drain(&mut self) -> impl Iterator<Item = RequestId> {
        self.requests.drain(..).map(|request| request.id)
    }
}

impl<S: StateMachine> Member<S> {
    /// Raft, if this node leads and has committed an entry of its term.
    fn as_leader(&self) -> Option<&Raft> {
        self.raft.as_ref().filter(|raft| raft.is_established())
    }

    /// Whether the member is this node, or this node leads and has lately had an answer from it.
    fn is_up(&self, now: Mono, member: NodeId) -> bool {
        let has_answered_lately =
            |progress: &Progress| now.since(progress.heard) < self.settings.election_timeout;
        member == self.me || self.progress_of(member).is_some_and(has_answered_lately)
    }

    /// This node's view of another member, if it leads.
    fn progress_of(&self, member: NodeId) -> Option<&Progress> {
        self.as_leader()?.progress()?.get(&member)
    }

    /// Whether another member with the number of `node` runs. `node` must not replace it then.
    fn is_number_in_use(&self, now: Mono, node: NodeId, members: &Configuration) -> bool {
        members
            .members()
            .any(|other| other != node && number(other) == number(node) && self.is_up(now, other))
    }

    /// Asks Raft for this configuration, if a majority of its voters is up. Any other change would
    /// stop the group.
    fn configure(&mut self, now: Mono, voters: BTreeSet<NodeId>, learners: BTreeSet<NodeId>) {
        // A new leader counts every member as heard, so a voter must also have acknowledged an
        // entry.
        let has_answered =
            |voter| self.progress_of(voter).is_some_and(|progress| progress.matched > Index(0));
        let is_available = |voter| voter == self.me || (self.is_up(now, voter) && has_answered(voter));
        let available = voters.iter().filter(|voter| is_available(**voter)).count();
        if available * 2 > voters.len() {
            self.command_raft(raft::Command::Configure { voters, learners });
        }
    }

    /// Adds a node that asks to join as a learner, in place of other learners with its number, if
    /// this node leads.
    pub(super) fn admit(&mut self, now: Mono, node: NodeId) {
        let Some(mut members) = self.as_leader().map(|raft| raft.configuration().clone()) else { return };
        if !members.members().any(|member| member == node) && !self.is_number_in_use(now, node, &members) {
            members.learners.retain(|learner| number(*learner) != number(node));
            members.learners.insert(node);
            self.configure(now, members.voters, members.learners);
        }
    }

    /// Makes one learner that has caught up a voter, in place of those with its number, if this
    /// node leads.
    fn promote(&mut self, now: Mono) {
        let Some(raft) = self.as_leader() else { return };
        let mut members = raft.configuration().clone();
        let needed = self.changes.commit_at_last_tick.max(Index(1));
        let has_caught_up = |learner: &NodeId| {
            let has_entries = self.progress_of(*learner).is_some_and(|progress| progress.matched >= needed);
            has_entries && self.is_up(now, *learner) && !self.is_number_in_use(now, *learner, &members)
        };
        let Some(learner) = members.learners.iter().copied().find(has_caught_up) else { return };
        members.learners.remove(&learner);
        members.voters.retain(|voter| number(*voter) != number(learner));
        members.voters.insert(learner);
        self.configure(now, members.voters, members.learners);
    }

    /// Carries out a request, if this node leads.
    pub(super) fn make_change(&mut self, now: Mono, change: Change, target: NodeId) {
        let Some(mut members) = self.as_leader().map(|raft| raft.configuration().clone()) else { return };
        match change {
            Change::Remove => {
                let was_voter = members.voters.remove(&target);
                let was_learner = members.learners.remove(&target);
                if was_voter || was_learner {
                    self.configure(now, members.voters, members.learners);
                }
            }
            // No command is taken during a transfer, so a transfer to a member that is down is not
            // begun.
            Change::Lead if self.is_up(now, target) => self.command_raft(raft::Command::Transfer(target)),
            Change::Lead => {}
        }
    }

    /// Takes a client's request for the member `number`. It is repeated at each tick, and answered
    /// when its effect is seen or `limit` has passed.
    pub(super) fn take_change(
        &mut self,
        now: Mono,
        id: RequestId,
        change: Change,
        number: u32,
        limit: Duration,
        fx: &mut Fx<'_, S>,
    ) -> Result<(), Error> {
        if !self.is_ready {
            return Err(Error::NotChanged);
        }
        let members = self.members().ok_or(Error::NotChanged)?;
        let is_meant =
            |id: &NodeId| super::number(*id) == number && (change != Change::Lead || members.is_voter(*id));
        let targets: Vec<NodeId> = members.members().filter(is_meant).collect();
        if targets.is_empty() {
            return Err(Error::NoSuchMember(number));
        }
        if change == Change::Remove && members.voters.iter().all(|voter| targets.contains(voter)) {
            return Err(Error::LastMember);
        }
        if self.changes.requests.len() >= REQUESTS_MAX {
            return Err(replicated::Error::Overloaded.into());
        }
        self.pass_to_leader(now, change, &targets, fx);
        self.changes.requests.push(Request { id, change, number, targets, deadline: now + limit });
        Ok(())
    }

    /// Passes a change to the leader, which may be this node.
    fn pass_to_leader(&mut self, now: Mono, change: Change, targets: &[NodeId], fx: &mut Fx<'_, S>) {
        for target in targets {
            match self.leader {
                Some(leader) if leader == self.me => self.make_change(now, change, *target),
                Some(leader) => self.send(leader, Body::Change(change, *target), fx),
                None => {}
            }
        }
    }

    /// Promotes a learner, notes the silent members, and repeats the requests that have time left.
    pub(super) fn tick_changes(&mut self, now: Mono, fx: &mut Fx<'_, S>) {
        self.promote(now);
        // This is empty unless this node leads.
        let members = self.as_leader().into_iter().flat_map(|raft| raft.configuration().members());
        self.changes.silent = members.filter(|member| !self.is_up(now, *member)).collect();
        self.changes.commit_at_last_tick = self.raft.as_ref().map_or(Index(0), Raft::commit);
        for request in std::mem::take(&mut self.changes.requests) {
            if now > request.deadline {
                fx.reply(request.id, Err(Error::NotChanged));
            } else {
                self.pass_to_leader(now, request.change, &request.targets, fx);
                self.changes.requests.push(request);
            }
        }
    }

    /// Acts on this node's committed configuration and leader.
    pub(super) fn follow_members(&mut self, fx: &mut Fx<'_, S>) {
        let Some(raft) = &self.raft else { return };
        let Some(charter) = &self.charter else { return };
        let commit = raft.commit();
        let members = raft.log().configuration_at(commit);
        // Whether the charter says that this node has joined, and it still is a member. If no
        // request waits either, `check_membership` has nothing to do.
        let is_settled = charter.joined.is_some() && members.members().any(|member| member == self.me);
        if !members.is_joint() && members.is_voter(self.me) {
            self.is_ready = true;
        }
        let is_handed_over = |request: &mut Request| {
            request.change == Change::Lead && raft.leader().map(number) == Some(request.number)
        };
        for request in self.changes.requests.extract_if(.., is_handed_over) {
            fx.reply(request.id, Ok(None));
        }
        if !is_settled || !self.changes.requests.is_empty() {
            self.check_membership(commit, &members.clone(), fx);
        }
    }

    /// Acts on a configuration that is committed at this index, here or at a peer. It answers the
    /// removals that are done, saves that this node has joined, and ends the node if it has been
    /// removed since.
    pub(super) fn check_membership(&mut self, commit: Index, members: &Configuration, fx: &mut Fx<'_, S>) {
        // A peer that lags may not know of a member yet.
        if self.raft.as_ref().is_none_or(|raft| commit < raft.commit()) {
            return;
        }
        let is_done = |request: &mut Request| {
            request.change == Change::Remove && !members.members().any(|id| request.targets.contains(&id))
        };
        for request in self.changes.requests.extract_if(.., is_done) {
            fx.reply(request.id, Ok(None));
        }
        let is_member = members.members().any(|member| member == self.me);
        let Some(charter) = &mut self.charter else { return };
        if is_member && charter.joined.is_none() {
            charter.joined = Some(commit);
            self.save_charter(fx);
        } else if !is_member && charter.joined.is_some_and(|joined| joined <= commit) {
            let is_replaced = members.members().any(|member| number(member) == number(self.me));
            let cause =
                if is_replaced { "another node has replaced it" } else { "it was removed from its group" };
            self.end(&format!("{cause}; it can join again on an empty directory"), fx);
        }
    }
}
