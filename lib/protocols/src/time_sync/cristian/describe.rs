//! The description of Cristian's algorithm: its options and texts.

use alloc::format;
use alloc::string::String;

use synod_machine::*;

use super::{Config, Cristian, Event, Message, Timer};
use crate::time_sync::ntp::{correction, time_of_day};

impl Describe for Cristian {
    /// The server, and the options of all other nodes.
    type Config = (NodeId, Config);
    type History = ();

    const ROLES: &'static [(char, &'static str)] = &[('S', "server"), ('r', "in rapport")];

    fn default_config(nodes: &[NodeId]) -> Self::Config {
        (nodes[0], Config::default())
    }

    fn set_option((_, config): &mut Self::Config, name: &str, value: &str) -> Result<(), TextError> {
        match name {
            "min" => config.delay_min = parse(value)?,
            "error" => config.error_max = parse(value)?,
            "deviation" => config.deviation_max = parse(value)?,
            "attempts" => config.attempts_max = parse(value)?,
            // The option is in parts per million.
            "drift" => config.drift_ppb = parse::<u32>(value)?.saturating_mul(1_000),
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(&(server, config): &Self::Config, node: NodeId) -> Self {
        if node == server { Cristian::server() } else { Cristian::client(server, config) }
    }

    fn role_letter(&self) -> char {
        match self.server {
            None => 'S',
            Some(_) if self.is_in_rapport => 'r',
            Some(_) => '·',
        }
    }

    fn summary(&self) -> String {
        format!("{:?}", self.reading())
    }
}

messages! {
    Message { Self::Ask { .. } => "ask"; Self::Time { time, .. } => "time {}", time_of_day(*time); }
}

words! {
    Event {
        Self::Rapport => "is in rapport";
        Self::Lost => "has lost its server";
        Self::Set(by) => "sets clock by {}", correction(*by);
    }
    Timer { Self::Attempt => "attempt"; }
}
