//! Multi-Paxos and Raft behind one interface: both give the same output for the same scripts.
//!
//! - `nodes n1..n5 members=n1..n3`, `crash n1`, `restart n1`, `isolate n1`, `cut n1 n2`, `heal`.
//! - `run 5s`: messages arrive, and timers fire.
//! - `propose n1 X`, `read n1`, `members n1 n2..n4`: a request, and its outcome after two seconds.
//! - `compact n1`: a snapshot replaces the log of a node, as far as the node has reported it.
//! - `logs`: the commands that each node has applied; `leader`: the nodes that lead.

use std::time::Duration;

use synod_machine::*;
use synod_protocols::consensus::multi_paxos::MultiPaxos;
use synod_protocols::consensus::raft::Raft;
use synod_protocols::consensus::replicated_log::invariants::History;
use synod_protocols::consensus::replicated_log::{Answer, ReplicatedLog, Slot, Value};

use crate::raft::cluster::Replicas;
use crate::steered::{self, Outcome, Stage, World, boot, configured, run_all};

/// An implementation of the log.
trait Log: Describe + ReplicatedLog {
    type Stage: Stage<Self>;
    const OPTIONS: &str;

    fn history(group: &Group<Self>) -> &History;
    /// Makes a node's state machine durable, if the node does not store snapshots itself.
    fn store_snapshot(_: &mut Self::Stage, _: NodeId) {}
}

impl Log for MultiPaxos {
    type Stage = ();
    const OPTIONS: &str = "window=4 catch-up=3";

    fn history(group: &Group<Self>) -> &History {
        &group.history.log
    }
}

impl Log for Raft {
    type Stage = Replicas;
    const OPTIONS: &str = "suspicion=none retained=0";

    fn history(group: &Group<Self>) -> &History {
        &group.history.log
    }

    fn store_snapshot(replicas: &mut Replicas, node: NodeId) {
        replicas.persist(node);
    }
}

fn start<L: Log>(nodes: &[NodeId], members: &str) -> World<L, L::Stage> {
    steered::world(configured::<L>(nodes, &format!("members={members} {}", L::OPTIONS)), nodes)
}

struct Script<L: Log>(World<L, L::Stage>);

impl<L: Log> goldenscript::Runner for Script<L> {
    type Command = goldenscript::Command;

    fn run(&mut self, line: &Self::Command, _: &goldenscript::Context) -> Outcome<String> {
        let mut args = line.consume_args();
        let (first, second) = (args.next_pos().unwrap_or_default(), args.next_pos().unwrap_or_default());
        let world = &mut self.0;
        let mut out = String::new();
        match line.name.as_str() {
            "nodes" => *world = start(&parse::<Vec<_>>(first)?, args.take_key("members").unwrap_or(first)),
            "crash" => world.crash(parse(first)?, 0),
            "restart" => boot(world, parse(first)?),
            "isolate" => world.isolate(parse(first)?),
            "cut" => drop(world.cut.insert((parse(first)?, parse(second)?))),
            "heal" => world.cut.clear(),
            "run" => world.run(parse(first)?, |_| ()),
            "propose" => out = request(world, first, L::propose(second.to_owned().into()), second)?,
            "read" => out = request(world, first, L::read(), "")?,
            "members" => out = request(world, first, L::change_members(parse(second)?), "")?,
            "compact" => {
                let node = parse(first)?;
                L::store_snapshot(&mut world.environment.stage, node);
                let slot = L::history(&world.environment.group).reported(node);
                let command = world.machine(node).and_then(|machine| machine.compact(slot, &"state".into()));
                world.command(node, command.ok_or("the node has no such slot")?);
            }
            "logs" => {
                let history = L::history(&world.environment.group);
                let log = |(node, _)| format!("{node}: {}\n", commands(history, history.reported(node)));
                out = world.machines().map(log).collect();
            }
            "leader" => {
                let leaders = world.machines().filter(|(id, node)| node.leader() == Some(*id));
                out = leaders.map(|(id, _)| id.to_string()).collect::<Vec<_>>().join(" and ") + " leads\n";
            }
            other => return Err(format!("no such command: {other}").into()),
        }
        world.violation.take().map_or(Ok(out), |violation| Err(violation.into()))
    }
}

/// Makes a request, and returns its outcome. Only the log shows whether Raft has chosen a proposal.
fn request<L: Log>(
    world: &mut World<L, L::Stage>,
    node: &str,
    command: L::Command,
    proposed: &str,
) -> Outcome<String> {
    let request = world.command(parse(node)?, command);
    world.run(Duration::from_secs(2), |_| ());
    let history = L::history(&world.environment.group);
    let proposed = Value::Commands(vec![proposed.to_owned().into()]);
    let is_chosen = |slot| history.log().get(&slot).is_some_and(|(_, value)| *value == proposed);
    let outcome = match world.reply(request).map(L::answer) {
        Some(Answer::Proposed { slot, .. }) if is_chosen(slot) => "chosen",
        Some(Answer::Chosen(_) | Answer::Done) => "chosen",
        Some(Answer::ReadAt(slot)) => &format!("reads {}", commands(history, slot)),
        Some(Answer::NotLeader(Some(leader))) => &format!("ask {leader}"),
        Some(Answer::NotLeader(None)) => "no leader",
        Some(Answer::Refused) => "refused",
        Some(Answer::Proposed { .. } | Answer::Unknown) | None => "not chosen",
    };
    Ok(format!("{node}: {outcome}\n"))
}

/// The commands of the log up to a slot.
fn commands(history: &History, to: Slot) -> String {
    let values = history.log().range(..=to).map(|(_, (_, value))| value);
    let commands = values.filter(|value| matches!(value, Value::Commands(_)));
    let texts: Vec<String> = commands.map(|value| format!("{value:?}")).collect();
    if texts.is_empty() { "nothing".to_owned() } else { texts.join(" ") }
}

#[test]
fn multi_paxos_follows_the_scripts() {
    run_all("replicated_log/scripts", 5, || Script::<MultiPaxos>(start(&[], "")));
}

// Guarantee (raft): Raft follows the same scripts for a replicated log as Multi-Paxos.
#[test]
fn raft_follows_the_scripts() {
    run_all("replicated_log/scripts", 5, || Script::<Raft>(start(&[], "")));
}
