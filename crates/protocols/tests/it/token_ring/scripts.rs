//! Golden scripts: processes steered by hand. Run the tests with `UPDATE_GOLDENFILES=1` to write
//! their output anew, and read what changed.

use std::collections::BTreeMap;

use goldenscript::ArgumentConsumer;
use synod_machine::{Never, NodeId};
use synod_protocols::mutex::token_ring::*;
use synod_protocols::mutex::{Command, Reply};

use crate::steered::{Outcome, Script, Stage, World, run_all};

pub struct Ring {
    config: Config,
    /// Whether the first token is made before the script goes on.
    has_token: bool,
}

impl Default for Ring {
    fn default() -> Self {
        Ring { config: Config { attempts: 2, ..Config::of([]) }, has_token: true }
    }
}

impl Stage for Ring {
    type Machine = Process;

    const NOTES: Option<&'static [&'static str]> =
        Some(&["token_ring.refused", "token_ring.regenerated", "mutex.entered"]);

    /// `ring 4`, with `token=none` or `regeneration=unasked|never`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, Process)>>> {
        if name != "ring" {
            return Ok(None);
        }
        let count: u64 = args.next_pos().ok_or("expected a number")?.parse()?;
        self.config.ring = (1..=count).map(NodeId).collect();
        self.has_token = args.take_key("token") != Some("none");
        self.config.regeneration = match args.take_key("regeneration") {
            None => Regeneration::Asked,
            Some("unasked") => Regeneration::Unasked,
            Some("never") => Regeneration::Never,
            Some(other) => return Err(format!("no such regeneration: {other}").into()),
        };
        let ring = self.config.ring.clone();
        Ok(Some(ring.into_iter().map(|node| (node, self.again(node))).collect()))
    }

    /// All have been silent, and P1 has asked for the first token: it is on its way to P2.
    fn founded(world: &mut World<Self>) -> Outcome<()> {
        if !world.environment.stage.has_token {
            return Ok(());
        }
        for node in world.environment.stage.config.ring.clone() {
            world.fire(node, Timer::Join);
        }
        world.fire(NodeId(1), Timer::Missing);
        let is_token = |message: &Message| matches!(message, Message::Token(_));
        while !world.network.iter().any(|sent| is_token(&sent.message)) {
            world.deliver(0);
        }
        world.environment.lines = Some(Vec::new());
        world.sent = 0;
        Ok(())
    }

    fn again(&mut self, node: NodeId) -> Process {
        Process::new(node, self.config.clone())
    }

    /// `enter n1`, `leave n1`.
    fn command(&mut self, name: &str, _: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        match name {
            "enter" => Ok(Command::Enter),
            "leave" => Ok(Command::Leave),
            other => Err(format!("no such command: {other}").into()),
        }
    }

    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        match text {
            "join" => Ok(Timer::Join),
            "missing" => Ok(Timer::Missing),
            "retry" => Ok(Timer::Retry),
            other => Err(format!("no such timer: {other}").into()),
        }
    }

    fn message(&self, message: &Message) -> (String, String) {
        let text = match message {
            Message::Token(Token { number, hops, absent }) => {
                let without: Vec<String> = absent.iter().map(|node| format!(" without {node}")).collect();
                format!("{number}, hop {hops}{}", without.concat())
            }
            Message::Inquiry(number) | Message::Consent(number) => number.to_string(),
            Message::Refusal { number, known } => format!("{number}, knows {known}"),
        };
        (message.name().to_owned(), text)
    }

    fn reply(&self, reply: &Reply) -> String {
        format!("{reply:?}").to_lowercase()
    }

    fn event(&self, event: &Never) -> String {
        match *event {}
    }

    fn status(&self, process: &Process) -> String {
        let part = match process {
            _ if process.is_inside() => "INSIDE",
            _ if process.is_silent() => "silent",
            _ if process.inquires() => "inquires",
            _ if process.waits() => "waits",
            _ => "idle",
        };
        let token = process.token().map(|token| format!(", has token {}", token.number));
        let known = match process.number() {
            none if none.count == 0 => "no number".to_owned(),
            number => number.to_string(),
        };
        format!("{part}{}, knows {known}", token.unwrap_or_default())
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &Process>) -> Result<(), String> {
        exclusion(machines.iter().map(|(node, machine)| (*node, *machine)))?;
        one_token(machines.iter().map(|(node, machine)| (*node, *machine)))
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Ring>>("token_ring/scripts", 10);
}
