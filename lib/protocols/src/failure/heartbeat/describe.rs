//! The description of heartbeats: their options, texts and invariant.

use alloc::vec::Vec;

use synod_machine::*;

use super::{Config, Detector, Event, Freshness, Message, State, Suspicions, Timer};
use crate::words::few;

/// The number of heartbeats from which `Freshness::Estimated` (NFD-E) estimates the next one, as in
/// the simulations of Chen, Toueg and Aguilera.
const WINDOW: usize = 32;

impl Describe for Detector {
    type Config = (Vec<NodeId>, Config);
    type History = Suspicions;

    const ROLES: &'static [(char, &'static str)] = &[('?', "suspicious"), ('x', "knows of a failure")];

    fn default_config(nodes: &[NodeId]) -> Self::Config {
        (nodes.into(), Config::default())
    }

    fn set_option((_, config): &mut Self::Config, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("interval", _) => config.interval = parse(value)?,
            ("shift", _) => config.shift = parse(value)?,
            ("origin", _) => config.origin = parse(value)?,
            ("confirmations", _) => config.confirmations = parse(value)?,
            ("freshness", "nfd-s") => config.freshness = Freshness::Synchronized,
            ("freshness", "nfd-e") => config.freshness = Freshness::Estimated { window: WINDOW },
            ("freshness", "common") => config.freshness = Freshness::SinceReceipt,
            ("window", _) => config.freshness = Freshness::Estimated { window: parse(value)? },
            ("counts-repeats", _) => config.counts_repeats = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot((nodes, config): &Self::Config, node: NodeId) -> Self {
        Detector::new(node, nodes.iter().copied(), *config)
    }

    fn role_letter(&self) -> char {
        let knows_one = |state| self.in_state(state).next().is_some();
        if knows_one(State::Failed) {
            'x'
        } else if knows_one(State::Suspected) {
            '?'
        } else {
            '·'
        }
    }

    fn observe(past: &mut Suspicions, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Event(event) => past.observe(node, event),
            Observed::Step(detector) => {
                past.confirmation(node, detector).map_err(crate::broken("confirmation"))?
            }
            _ => {}
        }
        Ok(())
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Message {
        Self { number, suspects } if suspects.is_empty() => "heartbeat {number}";
        Self { number, suspects } => "heartbeat {number}, suspects {}", few(suspects, usize::MAX);
    }
}

words! {
    Timer { Self::Heartbeat => "heartbeat"; Self::Freshness(node) => "freshness {node}"; }
    Event {
        Self::Suspected(node) => "suspects {node}";
        Self::Trusted(node) => "trusts {node}";
        Self::Failed(node) => "considers {node} failed";
    }
}
