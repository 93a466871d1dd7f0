//! Golden scripts of the φ accrual detector. Run the tests with `UPDATE_GOLDENFILES=1` to write
//! their output anew, and read what changed.

use std::fmt::Write as _;
use std::time::Duration;

use goldenscript::ArgumentConsumer;
use synod_machine::{Machine, Never, NodeId};
use synod_protocols::failure::phi_accrual::*;

use crate::detectors::{duration, kind_and_contents, run};
use crate::steered::{Outcome, Script, Stage, World, node, nodes, parse, run_all};

#[derive(Default)]
struct Processes {
    names: Vec<NodeId>,
    config: Config,
    levels: Levels,
}

impl Stage for Processes {
    type Machine = Detector;

    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    /// `processes n1..n2` with `thresholds="1,8"`, `fit`, `deviation` (the least), and `pause`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Detector)>>> {
        if name != "processes" {
            return Ok(None);
        }
        self.config = Config {
            interval: Duration::from_secs(1),
            deviation_min: Duration::from_millis(100),
            ..Config::default()
        };
        while let Some((key, value)) = args.next_key() {
            match (key, value) {
                ("thresholds", list) => {
                    let read = |text: &str| Ok(Phi::thousandths(text.parse::<u32>()? * 1_000));
                    self.config.thresholds = list.split(',').map(read).collect::<Outcome<_>>()?;
                }
                ("deviation", time) => self.config.deviation_min = duration(time)?,
                ("pause", time) => self.config.pause = duration(time)?,
                ("fit", "normal") => self.config.fit = Fit::Normal,
                ("fit", "logistic") => self.config.fit = Fit::Logistic,
                ("fit", "exponential") => self.config.fit = Fit::Exponential,
                _ => return Err(format!("no such option: {key}={value}").into()),
            }
        }
        self.names = nodes(args.next_pos().ok_or("expected processes")?)?;
        let names = self.names.clone();
        Ok(Some(names.into_iter().map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> Detector {
        self.levels.restarted(node);
        Detector::new(node, self.names.iter().copied(), self.config.clone())
    }

    fn command(&mut self, name: &str, _: &mut ArgumentConsumer<'_>) -> Outcome<Never> {
        Err(format!("no such command: {name}").into())
    }

    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        match text.strip_prefix("threshold ") {
            Some(node) => Ok(Timer::Threshold(parse(node)?)),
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
            Event::Reached(..) => format!("sees {event:?}"),
            Event::Trusted(_) => format!("{event:?}"),
        }
    }

    fn status(&self, detector: &Detector) -> String {
        let others = self.names.iter().filter_map(|node| Some((node, detector.gaps(*node)?)));
        let all = others.map(|(node, gaps)| {
            format!("{} gaps of {node}: {:.3} ± {:.3} s", gaps.len(), gaps.mean(), gaps.deviation())
        });
        all.collect::<Vec<_>>().join(", ")
    }

    fn seen(&mut self, node: NodeId, event: &Event) -> Result<(), String> {
        self.levels.observe(node, event)
    }

    /// `phi n1 n2`: how suspicious n2 is to n1.
    fn steer(
        world: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        out: &mut String,
    ) -> Outcome<bool> {
        if name != "phi" {
            return run(world, name, args);
        }
        let (by, of) = (node(args)?, node(args)?);
        let level = world.machine(by).and_then(|detector| detector.phi(of, world.now));
        writeln!(out, "{:.1}", level.ok_or("it is not watched")?)?;
        Ok(true)
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Processes>>("detectors/phi_accrual_scripts", 4);
}
