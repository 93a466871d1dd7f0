//! The description of the Berkeley algorithm: its options and texts.

use alloc::format;
use alloc::string::String;

use synod_machine::*;

use super::{Berkeley, Config, Event, Message, Role, Timer};
use crate::time_sync::ntp::{correction, time_of_day};

impl Describe for Berkeley {
    type Config = Config;
    type History = ();

    const ROLES: &'static [(char, &'static str)] = &[('M', "master"), ('c', "candidate")];

    fn default_config(nodes: &[NodeId]) -> Config {
        Config { members: nodes.into(), ..Config::default() }
    }

    fn set_option(config: &mut Config, name: &str, value: &str) -> Result<(), TextError> {
        match name {
            "interval" => config.interval = parse(value)?,
            "gamma" => config.gamma = parse(value)?,
            "round-trip" => config.round_trip_max = parse(value)?,
            "min" => config.delay_min = parse(value)?,
            "election" => config.election_timeout = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Config, node: NodeId) -> Self {
        Berkeley::new(node, config.clone())
    }

    fn role_letter(&self) -> char {
        match self.role {
            Role::Master => 'M',
            Role::Candidate => 'c',
            Role::Member => '·',
        }
    }

    fn summary(&self) -> String {
        format!("{} {:?}", time_of_day(self.time()), self.role).to_lowercase()
    }
}

messages! {
    Message {
        Self::Ask { .. } => "ask";
        Self::Clock { time, .. } => "clock {}", time_of_day(*time);
        Self::Correct { by, .. } => "correct {}", correction(*by);
        Self::Candidate => "candidate";
        Self::Accept => "accept";
        Self::Refuse => "refuse";
        Self::Quit => "quit";
    }
}

words! {
    Event {
        Self::Master => "is the master";
        Self::Quit => "quits as master";
        Self::Set(by) => "sets clock by {}", correction(*by);
        Self::Corrected(by) => "corrects by {}", correction(*by);
    }
    Timer {
        Self::Round => "round";
        Self::Average => "average";
        Self::Election => "election";
        Self::Elected => "elected";
    }
}
