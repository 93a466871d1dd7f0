//! Comparing tables with other members, and leaving the group.
//!
//! Rumours can be lost, so members also send each other their whole tables from time to time. The
//! receiver treats each entry like a rumour. A member that leaves announces it twice, one period
//! apart, and then stops.

use alloc::vec::Vec;

use synod_machine::{Context, NodeId, RequestId};

use super::types::{Claim, Member, Message, Phase, Reply, Rumour, State, Timer};
use super::{Fx, Swim};

/// The most bytes in one part of a table, so that it fits into a UDP datagram.
const SYNC_BYTES_MAX: usize = 60_000;
/// The most bytes of a member besides its metadata: three varints and the state.
const MEMBER_BYTES_MAX: usize = 32;

/// The place of a table in an exchange.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// The receiver is to send its own table back.
    Request,
    Answer,
}

impl Swim {
    /// Sends the table to a random member, and asks for that member's. It also sends it to a seed,
    /// until some member has answered, and to a failed member, which may be back or in the other
    /// half of a partitioned group.
    pub(super) fn start_sync(&mut self, fx: &mut Fx) {
        if self.phase != Phase::Member {
            return;
        }
        // The partner is chosen even while no seed has answered, because the seeds may be gone.
        // Members that know each other must still compare: nothing else recovers lost rumours.
        let seed = if self.alone { self.choose_seed(fx) } else { None };
        let partner = self.choose_member("swim sync", seed.as_slice(), fx);
        let lost = self.choose_failed(fx).filter(|lost| seed != Some(*lost));
        for to in seed.into_iter().chain(partner).chain(lost) {
            self.send_table(to, Turn::Request, fx);
        }

        let period = self.config.period;
        if self.alone && !self.seeds.is_empty() {
            fx.arm(Timer::Sync, period..=period * 2);
        } else if let Some(interval) = self.config.sync_interval {
            // Randomised, or members that started together would always compare at the same time.
            fx.arm(Timer::Sync, interval * 3 / 4..=interval * 5 / 4);
        }
    }

    /// Compares tables with a node that this one does not know, as after a restart without seeds.
    /// One such exchange in a period is enough, since it brings all members.
    pub(super) fn meet(&mut self, node: NodeId, fx: &mut Fx) {
        if self.phase == Phase::Member && !self.has_met && self.table.get(node).is_none() {
            self.has_met = true;
            self.send_table(node, Turn::Request, fx);
        }
    }

    fn choose_seed(&mut self, fx: &mut Fx) -> Option<NodeId> {
        let seeds = self.seeds.iter().filter(|seed| **seed != self.me).count() as u32;
        if seeds == 0 {
            return None;
        }
        let index = fx.choose("swim seed", seeds) as usize;
        self.seeds.iter().filter(|seed| **seed != self.me).nth(index).copied()
    }

    fn choose_failed(&self, fx: &mut Fx) -> Option<NodeId> {
        let failed = self.table.failed().len() as u32;
        if failed == 0 {
            return None;
        }
        let index = fx.choose("swim reconnect", failed) as usize;
        self.table.failed().nth(index)
    }

    /// Sends the whole table, in as many parts as it needs.
    fn send_table(&self, to: NodeId, turn: Turn, fx: &mut Fx) {
        let mut piece = Vec::new();
        let mut bytes = 0;
        for member in self.table.members() {
            let more = MEMBER_BYTES_MAX + member.metadata.len();
            let is_full = piece.len() >= self.config.sync_members_max || bytes + more > SYNC_BYTES_MAX;
            if is_full && !piece.is_empty() {
                let members = core::mem::take(&mut piece);
                fx.send(to, Message::Sync { members, reply: false });
                bytes = 0;
            }
            bytes += more;
            piece.push(member.clone());
        }
        // Only the last part asks for an answer, so that the answer reflects all parts.
        fx.send(to, Message::Sync { members: piece, reply: turn == Turn::Request });
    }

    /// Processes a part of another member's table.
    pub(super) fn on_sync(
        &mut self,
        from: NodeId,
        mut members: Vec<Member>,
        reply: bool,
        cx: &Context<'_>,
        fx: &mut Fx,
    ) {
        if members.len() > self.config.sync_members_max {
            fx.note("swim table too long", 1);
            members.truncate(self.config.sync_members_max);
        }
        self.alone = false;
        for member in members {
            self.on_sync_member(from, member, cx, fx);
        }
        if reply {
            self.send_table(from, Turn::Answer, fx);
        }
    }

    /// Processes one entry of the table of `from`, as the rumours that it stands for.
    fn on_sync_member(&mut self, from: NodeId, theirs: Member, cx: &Context<'_>, fx: &mut Fx) {
        let Member { node, state, incarnation, metadata } = theirs;
        let ours = self.table.get(node);
        let is_ahead = ours.is_none_or(|ours| incarnation > ours.incarnation);
        let is_present_here = ours.is_some_and(|ours| ours.state.is_present());

        // A table does not name the accuser of a suspect, so the suspect itself is named, which
        // means "unknown". If the table's sender or this member counted as the accuser, hearsay
        // would confirm a suspicion, and the suspect would have less time.
        let by = node;
        let mut hear = |claim: Claim| self.on_rumour(Rumour { node, incarnation, claim }, cx, fx);

        match state {
            State::Alive => hear(Claim::Alive { metadata }),
            State::Suspect => {
                // A suspicion implies an earlier announcement of that incarnation. Only an
                // announcement adds an unknown member, or brings metadata.
                if is_ahead {
                    hear(Claim::Alive { metadata });
                }
                hear(Claim::Suspect { by });
            }
            // The table may be old, so a member that is present here gets a chance to refute.
            State::Failed if is_present_here => hear(Claim::Suspect { by }),
            State::Failed => hear(Claim::Failed { by: from }),
            State::Left => hear(Claim::Left),
        }
    }

    /// Begins to leave the group.
    pub(super) fn leave(&mut self, id: RequestId, fx: &mut Fx) {
        self.phase = Phase::Leaving(id);
        for timer in [Timer::Period, Timer::Direct, Timer::Sync, Timer::Gossip] {
            fx.disarm(timer);
        }
        for node in core::mem::take(&mut self.suspicions).into_keys() {
            fx.disarm(Timer::Suspicion(node));
        }
        self.probe = None;

        if let Some(known) = self.table.get(self.me) {
            let member = Member { state: State::Left, ..known.clone() };
            self.put(member);
        }
        self.announce_leave(fx);
        fx.arm(Timer::Leave, self.config.period..=self.config.period);
    }

    /// Announces the leave a second time, and answers the command. The member then sends nothing
    /// more.
    pub(super) fn finish_leave(&mut self, fx: &mut Fx) {
        let Phase::Leaving(id) = self.phase else { return };
        self.announce_leave(fx);
        self.phase = Phase::Left;
        fx.reply(id, Reply::Left);
    }

    fn announce_leave(&mut self, fx: &mut Fx) {
        let count = self.config.transmissions(self.present());
        let rumour = Rumour { node: self.me, incarnation: self.incarnation, claim: Claim::Left };
        for node in self.choose_members("swim good-bye", count, &[], fx) {
            fx.send(node, Message::Gossip { rumours: alloc::vec![rumour.clone()] });
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_machine::{Buffer, Effect, FirstChoice, Ticket};

    use super::super::{Config, Table};
    use super::*;

    #[test]
    fn a_table_with_the_longest_metadata_travels_whole_in_parts_that_fit_a_datagram() {
        let config = Config::default();
        let metadata = alloc::vec![0; config.metadata_bytes_max];
        let member = |id| Member { metadata: metadata.clone().into(), ..Member::new(NodeId(id)) };
        let swim = Swim::new(NodeId(1), config, Table::new((1..=300).map(member).collect()), Vec::new());
        let mut buffer = Buffer::new(FirstChoice, Ticket(1));
        swim.send_table(NodeId(2), Turn::Answer, &mut buffer.effects());
        let mut sent = 0;
        for effect in buffer.effects {
            let Effect::Send { message: Message::Sync { members, .. }, .. } = effect else { continue };
            let bytes: usize = members.iter().map(|member| member.metadata.len() + MEMBER_BYTES_MAX).sum();
            assert!(bytes <= 65_507, "expected a datagram, found {bytes} bytes");
            sent += members.len();
        }
        assert_eq!(sent, 300);
    }
}
