//! Golden scripts of heartbeats. Run the tests with `UPDATE_GOLDENFILES=1` to write their output
//! anew, and read what changed.

use std::collections::BTreeMap;
use std::time::Duration;

use goldenscript::ArgumentConsumer;
use synod_machine::{Machine, Never, NodeId};
use synod_protocols::failure::heartbeat::*;

use crate::detectors::{duration, kind_and_contents, run};
use crate::steered::{Outcome, Script, Stage, World, nodes, parse, run_all};

/// Scripts begin at this time on all wall clocks, with heartbeat 1.
const ORIGIN: Duration = Duration::from_secs(1_000_000);

#[derive(Default)]
struct Processes {
    names: Vec<NodeId>,
    config: Config,
    suspicions: Suspicions,
}

impl Stage for Processes {
    type Machine = Detector;

    const NOTES: Option<&'static [&'static str]> = Some(&["failure.stale", "failure.nonsense"]);

    /// `processes n1..n3` with `interval`, `shift`, `confirmations`, and `freshness=estimated` or
    /// `since-receipt`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Detector)>>> {
        if name != "processes" {
            return Ok(None);
        }
        let second = Duration::from_secs(1);
        self.config = Config { interval: second, shift: second, origin: ORIGIN, ..Config::default() };
        while let Some((key, value)) = args.next_key() {
            match (key, value) {
                ("interval", time) => self.config.interval = duration(time)?,
                ("shift", time) => self.config.shift = duration(time)?,
                ("confirmations", count) => self.config.confirmations = count.parse()?,
                ("freshness", "estimated") => self.config.freshness = Freshness::Estimated { window: 10 },
                ("freshness", "since-receipt") => self.config.freshness = Freshness::SinceReceipt,
                _ => return Err(format!("no such option: {key}={value}").into()),
            }
        }
        self.names = nodes(args.next_pos().ok_or("expected processes")?)?;
        let names = self.names.clone();
        Ok(Some(names.into_iter().map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> Detector {
        Detector::new(node, self.names.iter().copied(), self.config)
    }

    fn command(&mut self, name: &str, _: &mut ArgumentConsumer<'_>) -> Outcome<Never> {
        Err(format!("no such command: {name}").into())
    }

    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        match text.strip_prefix("freshness ") {
            Some(node) => Ok(Timer::Freshness(parse(node)?)),
            None => Ok(Timer::Heartbeat),
        }
    }

    fn message(&self, message: &Message) -> (String, String) {
        kind_and_contents(message)
    }

    fn reply(&self, reply: &<Detector as Machine>::Reply) -> String {
        match *reply {}
    }

    fn event(&self, event: &Event) -> String {
        match event {
            Event::Failed(node) => format!("takes {node} for failed"),
            _ => format!("{event:?}"),
        }
    }

    fn status(&self, detector: &Detector) -> String {
        let states = [(State::Alive, "alive"), (State::Suspected, "suspected"), (State::Failed, "failed")];
        let all = states
            .into_iter()
            .flat_map(|(state, word)| detector.in_state(state).map(move |node| format!("{node} {word}")));
        all.collect::<Vec<_>>().join(", ")
    }

    fn seen(&mut self, node: NodeId, event: &Event) -> Result<(), String> {
        self.suspicions.observe(node, event);
        Ok(())
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &Detector>) -> Result<(), String> {
        machines.iter().try_for_each(|(node, detector)| self.suspicions.confirmation(*node, detector))
    }

    fn steer(
        world: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &mut String,
    ) -> Outcome<bool> {
        run(world, name, args)
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Processes>>("detectors/heartbeat_scripts", 5);
}
