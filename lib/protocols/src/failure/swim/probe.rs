//! Probing one member per period, and pinging others on request.
//!
//! A member pings its *target*. If no ack comes in time, it asks some *helpers* to ping the target
//! too, and they pass the ack on. If the period ends without one, it suspects the target.
//!
//! With Lifeguard, a helper that gets no ack says so with a *nack*. A member that does not even
//! hear its helpers is probably slow itself. Its local health score then rises, and `health.scale`
//! lengthens its timeouts.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Context, Mono, NodeId};

use super::permutation::Permutation;
use super::types::{Claim, Message, Phase, Rumour, State, Timer};
use super::{Fx, ProbeOrder, Swim};

/// Share of the requester's timeout after which a helper sends a nack (Lifeguard: 80 %).
const NACK_AFTER_PERCENT: u32 = 80;

/// The probe of the current period.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Probe {
    /// The number of the ping, which acks and nacks repeat.
    pub number: u64,
    pub target: NodeId,
    pub since: Mono,
    pub answered: bool,
    /// The helpers that have not sent a nack. It is empty once the target has answered, and if no
    /// nacks were asked for.
    pub silent: Vec<NodeId>,
}

/// A ping on behalf of another member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct IndirectPing {
    requester: NodeId,
    /// The requester's number of its probe. The helper's own ping has another number.
    probe: u64,
    target: NodeId,
    /// Whether the nack was sent, or none is wanted.
    is_nacked: bool,
    /// How long to wait for the target after the nack.
    after_nack: Duration,
}

impl Swim {
    /// Ends a period and begins the next one.
    pub(super) fn begin_period(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if self.phase != Phase::Member {
            return;
        }
        fx.disarm(Timer::Direct);
        let ended = self.probe.take();
        if let Some(probe) = ended
            && !probe.answered
        {
            fx.note("swim probes without answer", 1);
            // The probe counts once against this member's health, and so does each silent helper.
            self.health.worsen(1 + probe.silent.len() as u32);
            self.claim_unresponsive(probe.target, self.me, cx, fx);
        }

        if let Some(target) = self.next_target(fx) {
            self.probes += 1;
            let number = self.probes;
            self.probe = Some(Probe { number, target, since: cx.now, answered: false, silent: Vec::new() });
            let rumours = self.rumours_for_probed(target);
            fx.send(target, Message::Ping { probe: number, rumours });
            let timeout = self.health.scale(self.config.timeout);
            fx.arm(Timer::Direct, timeout..=timeout);
        }
        let period = self.health.scale(self.config.period);
        fx.arm(Timer::Period, period..=period);
    }

    /// The member to probe next; `None` if no other member is present.
    fn next_target(&mut self, fx: &mut Fx) -> Option<NodeId> {
        if self.config.order == ProbeOrder::Random {
            return self.choose_member("swim probe", &[], fx);
        }
        // Search the rest of this order, then a whole new one.
        for _ in 0..2 {
            for slot in self.order.by_ref() {
                if let Some(member) = self.table.slot(slot)
                    && member.state.is_present()
                    && member.node != self.me
                {
                    return Some(member.node);
                }
            }
            self.order = Permutation::new(fx.entropy(), self.table.slots());
        }
        None
    }

    /// Asks helpers to ping the target, because it has not answered in time.
    pub(super) fn send_ping_requests(&mut self, fx: &mut Fx) {
        let Some(Probe { number, target, answered: false, .. }) = self.probe else { return };
        let helpers = self.choose_members("swim helper", self.config.helpers, &[target], fx);
        let period = self.config.period;
        let timeout = self.config.timeout;
        let wants_nack = self.config.lifeguard.probe;
        // Helpers have the rest of the period.
        let patience = wants_nack.then(|| self.health.scale(period - timeout));
        for helper in &helpers {
            let rumours = self.rumours_for(*helper);
            fx.send(*helper, Message::PingRequest { probe: number, target, patience, rumours });
        }
        if wants_nack && let Some(probe) = &mut self.probe {
            probe.silent = helpers;
        }
    }

    /// Pings `target` on behalf of `requester`. `patience` is how long the requester waits, or
    /// `None` if it wants no nack.
    pub(super) fn on_ping_request(
        &mut self,
        requester: NodeId,
        probe: u64,
        target: NodeId,
        patience: Option<Duration>,
        fx: &mut Fx,
    ) {
        if target == self.me {
            // A member that is asked to ping itself answers at once.
            let rumours = self.rumours_for(requester);
            fx.send(requester, Message::Ack { probe, rumours });
            return;
        }
        if self.relays.len() >= self.config.relays_max {
            fx.note("swim relays refused", 1);
            return;
        }

        self.probes += 1;
        let number = self.probes;
        let rumours = self.rumours_for_probed(target);
        fx.send(target, Message::Ping { probe: number, rumours });

        // No requester waits longer than a period at the worst local health.
        let longest = self.config.period * (self.config.health_max + 1);
        let whole_wait = patience.unwrap_or(self.config.period).min(longest);
        let wants_nack = patience.is_some();
        // The time until the nack or, if none is wanted, until the helper gives up. With a patience
        // of 500 ms, the nack goes out after 400 ms, and an ack is passed on for 100 ms more.
        let first_wait = if wants_nack { whole_wait * NACK_AFTER_PERCENT / 100 } else { whole_wait };
        let after_nack = whole_wait - first_wait;
        let relay = IndirectPing { requester, probe, target, is_nacked: !wants_nack, after_nack };
        self.relays.insert(number, relay);
        fx.arm(Timer::Nack(number), first_wait..=first_wait);
    }

    /// Processes an ack for this member's probe, or passes it on to the requester.
    pub(super) fn on_ack(&mut self, number: u64, cx: &Context<'_>, fx: &mut Fx) {
        if let Some(probe) = &mut self.probe
            && probe.number == number
            && !probe.answered
        {
            probe.answered = true;
            probe.silent.clear();
            if self.health.score() > 0 {
                // Poor health has lengthened this period only to wait for the ack. With the ack
                // here, the period ends at its usual time.
                let rest = self.config.period.saturating_sub(cx.now.since(probe.since));
                fx.arm(Timer::Period, rest..=rest);
            }
            self.health.improve();
            fx.disarm(Timer::Direct);
        } else if let Some(relay) = self.relays.remove(&number) {
            fx.disarm(Timer::Nack(number));
            let rumours = self.rumours_for(relay.requester);
            fx.send(relay.requester, Message::Ack { probe: relay.probe, rumours });
        }
    }

    /// Notes that a helper has answered, though the target has not.
    pub(super) fn on_nack(&mut self, helper: NodeId, number: u64) {
        if let Some(probe) = &mut self.probe
            && probe.number == number
        {
            probe.silent.retain(|silent| *silent != helper);
        }
    }

    /// Sends a nack because the target has not answered. When the timer fires again, stops waiting
    /// for it.
    pub(super) fn on_nack_timer(&mut self, number: u64, fx: &mut Fx) {
        let Some(relay) = self.relays.get_mut(&number) else { return };
        if relay.is_nacked {
            self.relays.remove(&number);
            return;
        }
        relay.is_nacked = true;
        fx.send(relay.requester, Message::Nack { probe: relay.probe });
        fx.arm(Timer::Nack(number), relay.after_nack..=relay.after_nack);
    }

    /// The rumours for a message to `to`. If that member is considered to have failed or left, the
    /// first one is this claim, so that it can refute it.
    pub(super) fn rumours_for(&mut self, to: NodeId) -> Vec<Rumour> {
        let tells_suspect = false;
        self.take_rumours(to, tells_suspect)
    }

    /// As `rumours_for`, for the target of a probe. With Lifeguard's Buddy System, a suspect learns
    /// of its suspicion in the same way.
    pub(super) fn rumours_for_probed(&mut self, target: NodeId) -> Vec<Rumour> {
        self.take_rumours(target, self.config.lifeguard.buddy)
    }

    fn take_rumours(&mut self, to: NodeId, tells_suspect: bool) -> Vec<Rumour> {
        let mut rumours = Vec::new();
        if let Some(member) = self.table.get(to) {
            let claim = match member.state {
                State::Failed => Some(Claim::Failed { by: self.me }),
                State::Left => Some(Claim::Left),
                State::Suspect if tells_suspect => Some(Claim::Suspect { by: self.me }),
                State::Alive | State::Suspect => None,
            };
            if let Some(claim) = claim {
                rumours.push(Rumour { node: to, incarnation: member.incarnation, claim });
            }
        }

        let room = self.config.rumours_max.saturating_sub(rumours.len());
        let except = (!rumours.is_empty()).then_some(to);
        let transmissions = self.config.transmissions(self.present());
        self.rumours.take(room, transmissions, except, &mut rumours);
        rumours
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use synod_machine::{Buffer, Effect, First, Input, Machine as _, Ticket};

    use super::*;
    use crate::failure::swim::{Config, Member, Table};

    /// After an unanswered probe a member waits for two periods, but only for one if an answer
    /// comes.
    #[test]
    fn local_health_lengthens_the_wait_and_not_the_pace() {
        let (n1, n2) = (NodeId(1), NodeId(2));
        let table = Table::new([Member::new(n1), Member::new(n2)].into());
        let mut swim = Swim::new(n1, Config::default(), table, vec![]);
        let mut out = Buffer::new(First, Ticket(1));
        let mut step = |milliseconds, input| {
            out.effects.clear();
            let now = Mono::from_start(Duration::from_millis(milliseconds));
            swim.step(&Context::at(n1, now), input, &mut out.effects());
            let period = out.effects.iter().find_map(|effect| match effect {
                Effect::Arm { timer: Timer::Period, least, .. } => Some(least.as_millis()),
                _ => None,
            });
            (period, swim.probe.as_ref().map_or(0, |probe| probe.number))
        };
        step(0, Input::Start { saved: vec![] });
        step(0, Input::Durable(Ticket(1)));
        assert_eq!(step(1_000, Input::Fire(Timer::Period)).0, Some(1_000));
        let (period, probe) = step(2_000, Input::Fire(Timer::Period));
        assert_eq!(period, Some(2_000), "the first probe was not answered");
        let ack = Message::Ack { probe, rumours: vec![] };
        assert_eq!(step(2_300, Input::Receive { from: n2, message: ack }).0, Some(700));
    }
}
