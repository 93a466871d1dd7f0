//! Golden scripts: nodes steered by hand. Run the tests with `UPDATE_GOLDENFILES=1` to write their
//! output anew, and read what changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use goldenscript::ArgumentConsumer;
use synod_machine::NodeId;
use synod_protocols::consensus::multi_paxos::*;
use synod_protocols::consensus::replicated_log::{ReplicatedLog as _, invariants as log};

use crate::steered::{Outcome, Script, Stage, World, node, nodes, run_all, world};

/// A group, with what its invariants remember.
#[derive(Default)]
pub struct Group {
    config: Config,
    members: BTreeSet<NodeId>,
    history: invariants::History,
    log: log::History,
}

/// A group without a script.
pub fn group(config: Config, members: impl IntoIterator<Item = NodeId>) -> World<Group> {
    let members: BTreeSet<NodeId> = members.into_iter().collect();
    world(Group { config, members: members.clone(), ..Group::default() }, members)
}

impl Stage for Group {
    type Machine = MultiPaxos;

    const NOTES: Option<&'static [&'static str]> =
        Some(&["multi_paxos.promise_withheld", "multi_paxos.majority_lost", "multi_paxos.removed"]);

    /// `nodes n1..n3`, with `joining=n4`, `window=4`, `trust=no`, `flaw=read-without-quorum`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, MultiPaxos)>>> {
        if name != "nodes" {
            return Ok(None);
        }
        let members: BTreeSet<NodeId> =
            nodes(args.next_pos().ok_or("expected nodes")?)?.into_iter().collect();
        let mut config = Config { retry: Config::default().heartbeat, ..Config::default() };
        if let Some(window) = args.take_key("window") {
            config.window = window.parse()?;
        }
        config.trust_leader = args.take_key("trust") != Some("no");
        match args.take_key("flaw") {
            None => {}
            Some("read-without-quorum") => config.flaws.read_without_quorum = true,
            Some("change-at-once") => config.flaws.change_at_once = true,
            Some(other) => return Err(format!("no such flaw: {other}").into()),
        }
        let joining = nodes(args.take_key("joining").unwrap_or(""))?;
        *self = Group { config, members: members.clone(), ..Group::default() };
        Ok(Some(members.into_iter().chain(joining).map(|node| (node, self.again(node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> MultiPaxos {
        self.log.started(node, Slot(0));
        let first = if self.members.contains(&node) { self.members.clone() } else { BTreeSet::new() };
        MultiPaxos::new(node, self.config.clone(), first)
    }

    /// `propose n1 X`, `read n1`, `members n1 n2..n4`, `snapshot n1 5`.
    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        let mut word = || args.next_pos().ok_or("expected another word");
        Ok(match name {
            "propose" => Command::Propose(Bytes::from(word()?.to_owned())),
            "read" => Command::Read,
            "members" => Command::ChangeMembers(nodes(word()?)?.into_iter().collect()),
            "snapshot" => {
                let slot = Slot(word()?.parse()?);
                Command::Snapshot { slot, state: Bytes::from(format!("the state after {slot}")) }
            }
            other => return Err(format!("no such command: {other}").into()),
        })
    }

    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        match text {
            "election" => Ok(Timer::Election),
            "heartbeat" => Ok(Timer::Heartbeat),
            other => Err(format!("no such timer: {other}").into()),
        }
    }

    fn message(&self, message: &Message) -> (String, String) {
        let text = format!("{message:?}");
        (message.name().to_owned(), text.trim_start_matches(message.name()).trim_start().to_owned())
    }

    fn reply(&self, reply: &Reply) -> String {
        format!("{reply:?}")
    }

    fn event(&self, event: &Event) -> String {
        match event {
            Event::Leader(Some(leader)) => format!("follows {leader}"),
            Event::Leader(None) => "knows no leader".to_owned(),
            Event::Chosen { .. } | Event::Restored(_) => format!("reports {event:?}"),
        }
    }

    fn event_of(&self, node: &MultiPaxos, event: &Event) -> String {
        if *event == Event::Leader(Some(node.id())) { "leads".to_owned() } else { self.event(event) }
    }

    fn status(&self, node: &MultiPaxos) -> String {
        let role = match node.ballot() {
            Some(ballot) if node.leads() => format!("leads by {ballot}"),
            Some(ballot) => format!("stands by {ballot}"),
            None => format!("promised {}", node.log().promised()),
        };
        let votes: Vec<String> =
            node.log().votes().iter().map(|(slot, vote)| format!("{slot}: {vote:?}")).collect();
        format!("{role}, chosen to {}, votes [{}]", node.log().chosen(), votes.join(", "))
    }

    fn write(&self, write: &Write) -> String {
        format!("{write:?}")
    }

    fn seen(&mut self, node: NodeId, event: &Event) -> Result<(), String> {
        match MultiPaxos::report(event) {
            Some(report) => self.log.report(node, &report).map_err(|broken| broken.to_string()),
            None => Ok(()),
        }
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &MultiPaxos>) -> Result<(), String> {
        machines.values().try_for_each(|node| self.history.observe(node)).map_err(|broken| broken.to_string())
    }

    /// `fill n1 134`: so many commands, each chosen and known to all but by its own messages.
    /// `run 5s`: messages arrive, and timers fire.
    fn steer(
        world: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &mut String,
    ) -> Outcome<bool> {
        match name {
            "fill" => {
                let leader = node(args)?;
                let count: u64 = args.next_pos().ok_or("expected a number")?.parse()?;
                for number in 1..=count {
                    world.command(leader, Command::Propose(Bytes::from(format!("c{number}"))));
                    while !world.network.is_empty() {
                        world.deliver(0);
                    }
                }
            }
            "run" => {
                let seconds = args.next_pos().ok_or("expected a time such as 5s")?;
                world.run(Duration::from_secs(seconds.trim_end_matches('s').parse()?), |_| ());
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Group>>("multi_paxos/scripts", 9);
}

/// The texts of diagrams are short.
#[test]
fn texts_begin_with_their_kind() {
    let mut group = group(Config::default(), (1..=3).map(NodeId));
    let mut texts = BTreeSet::new();
    group.fire(NodeId(1), Timer::Election);
    for _ in 0..2 {
        while let Some(sent) = group.network.first() {
            let text = format!("{:?}", sent.message);
            assert!(text.starts_with(sent.message.name()), "{text}");
            assert!(text.len() <= 24, "{text}");
            texts.insert(text);
            group.deliver(0);
        }
        group.command(NodeId(1), Command::Propose(Bytes::from_static(b"X")));
    }
    assert!(texts.contains("accepted 1.n1 1") && texts.len() == 6, "{texts:?}");
}
