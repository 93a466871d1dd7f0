//! The description of the φ accrual detector: its options, texts and invariant.

use alloc::vec::Vec;

use synod_machine::*;

use super::{Config, Detector, Event, Fit, Levels, Message, Phi, Timer};

impl Describe for Detector {
    type Config = (Vec<NodeId>, Config);
    type History = Levels;

    const ROLES: &'static [(char, &'static str)] = &[('?', "suspicious")];

    fn default_config(nodes: &[NodeId]) -> Self::Config {
        (nodes.into(), Config::default())
    }

    fn set_option((_, config): &mut Self::Config, name: &str, value: &str) -> Result<(), TextError> {
        let level = |text| Ok(Phi::thousandths((parse::<f64>(text)? * 1e3) as u32));
        match (name, value) {
            ("interval", _) => config.interval = parse(value)?,
            ("threshold", _) => config.thresholds = value.split(',').map(level).collect::<Result<_, _>>()?,
            ("fit", "normal") => config.fit = Fit::Normal,
            ("fit", "logistic") => config.fit = Fit::Logistic,
            ("fit", "exponential") => config.fit = Fit::Exponential,
            ("window", _) => config.window = parse(value)?,
            ("deviation-min", _) => config.deviation_min = parse(value)?,
            ("pause", _) => config.pause = parse(value)?,
            ("counts-downtime", _) => config.counts_downtime = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot((nodes, config): &Self::Config, node: NodeId) -> Self {
        Detector::new(node, nodes.iter().copied(), config.clone())
    }

    fn role_letter(&self) -> char {
        if self.peers.values().any(|peer| peer.reached > 0) { '?' } else { '·' }
    }

    fn observe(levels: &mut Levels, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Restart { .. } => levels.restarted(node),
            Observed::Event(event) => levels.observe(node, event).map_err(crate::broken("accruement"))?,
            _ => {}
        }
        Ok(())
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Message { Self::Start => "start"; Self::Heartbeat => "heartbeat"; }
}

words! {
    Timer { Self::Heartbeat => "heartbeat"; Self::Threshold(node) => "threshold {node}"; }
    Event { Self::Reached(node, phi) => "has {node} at phi {phi:?}"; Self::Trusted(node) => "trusts {node}"; }
}
