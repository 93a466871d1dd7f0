//! A member of a group, as the common ensemble sees it, and the agreement of its clocks.

use std::collections::BTreeMap;

use synod_machine::{Effect, Mono, NodeId};
use synod_protocols::time_sync::berkeley::invariants::{Corrected, agree};
use synod_protocols::time_sync::berkeley::{Berkeley, Config, Event, Message, Role};
use synod_protocols::time_sync::cristian::drift;
use synod_protocols::time_sync::ntp::{Offset, Reading, STRATUM_MAX, Timestamp};
use synod_sim::{RoleNames, Step};

use crate::mechanism::time_sync::ensemble::{Change, Timekeeper};

/// The rounds of a run.
#[derive(Debug, Default)]
pub struct Rounds {
    /// When each master asked, by master and round.
    began: BTreeMap<(NodeId, u64), Mono>,
    /// The last correction of each clock.
    corrected: BTreeMap<NodeId, Corrected>,
}

/// The names of the letters of its roles.
pub(super) const ROLES: RoleNames = &[('M', "master"), ('c', "candidate")];

impl Timekeeper for Berkeley {
    type Config = Config;
    type Memory = Rounds;

    const ROLES: RoleNames = ROLES;
    const SAMPLES: &'static str = "berkeley.corrections";

    fn start(node: NodeId, config: &Config, initial: Offset) -> Self {
        Berkeley::new(node, config.clone()).starting_at(initial)
    }

    /// Agreement needs two clocks.
    fn is_possible(survivors: &[NodeId], _: &Config) -> bool {
        survivors.len() > 1
    }

    fn is_settled(members: &[&Self]) -> bool {
        members.iter().filter(|member| Berkeley::role(member) == Role::Master).count() == 1
    }

    /// The error against true time is unknown.
    fn reading(&self) -> Reading {
        Reading { time: self.time(), error: None, stratum: STRATUM_MAX }
    }

    fn is_synchronized(&self) -> bool {
        self.agreement().is_some()
    }

    fn change(event: &Event) -> Option<Change> {
        match event {
            Event::Master => Some(Change::Followed),
            Event::Quit => Some(Change::RanOn),
            Event::Set(_) => Some(Change::Stepped),
            Event::Corrected(_) => None,
        }
    }

    /// Compares a clock that was just corrected with the others of the same round.
    fn judge(
        &self,
        rounds: &mut Rounds,
        step: &Step<'_, Self>,
        true_time: Timestamp,
    ) -> Result<(), (&'static str, String)> {
        for effect in step.effects {
            if let Effect::Send { message: Message::Ask { round }, .. } = effect {
                rounds.began.insert((step.node, *round), step.time);
            }
        }
        let is_correction =
            |effect: &Effect<Self>| matches!(effect, Effect::Emit(Event::Set(_) | Event::Corrected(_)));
        let Some(agreement) = self.agreement().filter(|_| step.effects.iter().any(is_correction)) else {
            return Ok(());
        };
        let Some(began) = rounds.began.get(&(agreement.master, agreement.round)) else { return Ok(()) };
        let corrected = Corrected { node: step.node, agreement, ahead: self.settled() - true_time };
        // Three clocks drift: the two that are compared, and the master's.
        let drift = drift(step.time - *began, super::DRIFT_PPM * 1_000) * 3;
        let mut others = rounds.corrected.values().filter(|other| other.node != step.node);
        others
            .try_for_each(|other| agree(&corrected, other, drift))
            .map_err(|sentence| ("agreement", sentence))?;
        rounds.corrected.insert(step.node, corrected);
        Ok(())
    }

    fn kind(message: &Message) -> &'static str {
        match message {
            Message::Ask { .. } => "ask",
            Message::Clock { .. } => "clock",
            Message::Correct { .. } => "correct",
            Message::Candidate => "candidate",
            Message::Accept => "accept",
            Message::Refuse => "refuse",
            Message::Quit => "quit",
        }
    }

    fn role(&self) -> char {
        match Berkeley::role(self) {
            Role::Master => 'M',
            Role::Candidate => 'c',
            Role::Member => '·',
        }
    }
}
