//! Golden scripts: processes steered by hand. Run the tests with `UPDATE_GOLDENFILES=1` to write
//! their output anew, and read what changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goldenscript::ArgumentConsumer;
use synod_machine::{Never, NodeId};
use synod_protocols::mutex::ricart_agrawala::*;
use synod_protocols::mutex::{Command, Reply};

use crate::steered::{Outcome, Script, Stage, parse, run_all};

#[derive(Default)]
pub struct Processes {
    options: Options,
    /// The clocks of the processes at the beginning.
    clocks: Vec<u64>,
}

impl Stage for Processes {
    type Machine = Process;

    const NOTES: Option<&'static [&'static str]> = Some(&["mutex.suspected"]);

    /// `processes 3`, with `clocks="4,0,6"`, and the options `permissions=kept`, `detector=100ms`
    /// (the longest delay of a message) and `defers=later`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Process)>>> {
        if name != "processes" {
            return Ok(None);
        }
        let count: usize = args.next_pos().ok_or("expected a number")?.parse()?;
        self.options = Options {
            keeps_permissions: args.take_key("permissions") == Some("kept"),
            detector: args.take_key("detector").map(detector).transpose()?,
            later_defers: args.take_key("defers") == Some("later"),
        };
        let clocks = args.take_key("clocks").unwrap_or_default().split(',').filter(|text| !text.is_empty());
        self.clocks = clocks.map(|text| Ok(text.parse()?)).collect::<Outcome<_>>()?;
        self.clocks.resize(count, 0);
        let nodes = (1..=count as u64).map(NodeId);
        Ok(Some(nodes.map(|node| (node, self.process(node, self.clocks[node.0 as usize - 1]))).collect()))
    }

    fn again(&mut self, node: NodeId) -> Process {
        self.process(node, 0)
    }

    /// `enter n1`, `leave n1`.
    fn command(&mut self, name: &str, _: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        match name {
            "enter" => Ok(Command::Enter),
            "leave" => Ok(Command::Leave),
            other => Err(format!("no such command: {other}").into()),
        }
    }

    /// `join`, `heartbeat` or `suspect n2`.
    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        match text.split_once(' ') {
            None if text == "join" => Ok(Timer::Join),
            None if text == "heartbeat" => Ok(Timer::Heartbeat),
            Some(("suspect", node)) => Ok(Timer::Suspect(parse(node)?)),
            _ => Err(format!("no such timer: {text}").into()),
        }
    }

    fn message(&self, message: &Message) -> (String, String) {
        match message {
            Message::Request(stamp) => ("request".to_owned(), format!("ts {stamp}")),
            Message::Reply(stamp) => ("reply".to_owned(), format!("to ts {stamp}")),
            Message::Alive => ("alive".to_owned(), String::new()),
            Message::Join => ("join".to_owned(), String::new()),
        }
    }

    fn reply(&self, reply: &Reply) -> String {
        format!("{reply:?}").to_lowercase()
    }

    fn event(&self, event: &Never) -> String {
        match *event {}
    }

    fn status(&self, process: &Process) -> String {
        let list =
            |nodes: &BTreeSet<NodeId>| nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join("+");
        let part = match (process.inside(), process.waiting()) {
            (Some(stamp), _) => format!("INSIDE by ts {stamp}"),
            (None, Some(stamp)) => format!("waits by ts {stamp}"),
            (None, None) => "idle".to_owned(),
        };
        let (permissions, deferred) =
            (list(process.permissions()), list(&process.deferred().keys().copied().collect()));
        let suspected = match process.suspected() {
            none if none.is_empty() => String::new(),
            some => format!(", suspects {}", list(some)),
        };
        format!("{part}, permissions [{permissions}], defers [{deferred}]{suspected}")
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &Process>) -> Result<(), String> {
        exclusion(machines.iter().map(|(node, machine)| (*node, *machine)))
    }
}

impl Processes {
    fn process(&self, node: NodeId, clock: u64) -> Process {
        let all = (1..=self.clocks.len() as u64).map(NodeId);
        Process::new(node, all, self.options).with_clock(clock)
    }
}

fn detector(delay: &str) -> Outcome<Detector> {
    let millis = delay.trim_end_matches("ms").parse()?;
    Ok(Detector::for_delay(Duration::from_millis(millis)))
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Processes>>("ricart_agrawala/scripts", 7);
}
