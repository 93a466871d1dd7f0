//! The scripts of Raft, which document how a group behaves, and the commands that only they have.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use goldenscript::ArgumentConsumer;
use synod_machine::*;
use synod_protocols::consensus::raft::*;
use synod_protocols::words::text;

use super::cluster::{Cluster, Replicas, compact, remember};
use crate::steered::{Described, Outcome, Script, Stage, boot, configured, node, run_all};

impl Stage for Replicas {
    type Machine = Raft;
    const NOTES: Option<&'static [&'static str]> = Some(&[
        "raft.resend",
        "raft.quiesced",
        "raft.woken",
        "raft.vote_withheld",
        "raft.quorum_lost",
        "raft.truncated",
        "raft.nonsense",
        "raft.suspected",
        "raft.no_credit",
        "raft.overloaded",
    ]);

    fn found(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Option<Vec<(NodeId, Raft)>>> {
        if name != "nodes" {
            return Ok(None);
        }
        let nodes: Vec<NodeId> = parse(args.next_pos().unwrap_or_default())?;
        let mut config = configured::<Raft>(&nodes, "retained=0");
        while let Some((option, value)) = args.next_key() {
            Raft::set_option(&mut config, option, value)?;
        }
        *self = Replicas { group: Group::new(config), ..Replicas::default() };
        Ok(Some(nodes.into_iter().map(|id| (id, self.raft(id))).collect()))
    }

    /// The events of the first start are not shown.
    fn founded(cluster: &mut Cluster) -> Outcome<()> {
        cluster.environment.lines = Some(Vec::new());
        Ok(())
    }

    fn again(&mut self, node: NodeId) -> Raft {
        self.raft(node)
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        Described::<Raft>::default().command(name, args)
    }

    /// Scripts show the entries and cursors that the short text leaves out.
    fn message(&self, message: &Message) -> (String, String) {
        let short = format!("{message:?}")[message.name().len()..].trim_start_matches([',', ' ']).to_owned();
        let text = match message {
            Message::Append { term, previous, entries, commit } => {
                format!("{entries:?} after {previous:?}, commit {commit:?}, {term}")
            }
            Message::Snapshot { chunk: Chunk { cursor, .. }, .. }
            | Message::SnapshotProgress { next: Some(cursor), .. } => {
                format!("{short}, from command {}", text(if cursor.is_empty() { b"0" } else { cursor }))
            }
            _ => short,
        };
        (message.name().to_owned(), text)
    }

    fn event(&self, event: &Event) -> String {
        match event {
            Event::Committed(entries) => format!("commits {entries:?}"),
            Event::Configured(members) => format!("has the members ({members:?})"),
            Event::Restored(point) => format!("is restored to {point:?}"),
            Event::Established { index, .. } => format!("is established by entry {index:?}"),
            Event::Role { .. } => format!("is {event:?}"),
        }
    }

    fn status(&self, raft: &Raft) -> String {
        let commands = self.replicas[&raft.id()].machine.commands.iter();
        commands.fold(raft.summary() + " |", |line, command| format!("{line} {}", text(command)))
    }

    fn seen(&mut self, node: NodeId, event: &Event) -> Result<(), String> {
        match event {
            Event::Committed(entries) => self.replica(node).apply(entries),
            Event::Restored(point) => assert_eq!(*point, self.replica(node).machine.point),
            _ => {}
        }
        self.group.observe(node, Observed::Event(event)).map_err(|broken| broken.to_string())
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &Raft>) -> Result<(), String> {
        let observe = |(id, raft): (&NodeId, &&Raft)| self.group.observe(*id, Observed::Step(raft));
        machines.iter().try_for_each(observe).map_err(|broken| broken.to_string())
    }

    fn work(&mut self, node: NodeId, job: Job) -> Option<Done> {
        let chunk_commands = self.chunk_commands;
        self.replica(node).work(job, chunk_commands)
    }

    fn steer(
        cluster: &mut Cluster,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        out: &mut String,
    ) -> Outcome<bool> {
        let stage = &mut cluster.environment.stage;
        match name {
            "join" => boot(cluster, node(args)?),
            "campaign" => campaign(cluster, node(args)?)?,
            "persist" => drop(stage.persist(node(args)?)),
            "compact" => compact(cluster, node(args)?),
            "credit" => cluster.credit = parse(args.next_pos().unwrap_or("0"))?,
            "pieces_of" => stage.chunk_commands = parse(args.next_pos().unwrap_or_default())?,
            "spoil" => stage.replica(node(args)?).spoils_next = true,
            "renew" => cluster.call(node(args)?, |raft, _, fx| raft.renew(fx)),
            "next_heartbeat" => {
                let (id, now) = (node(args)?, cluster.now);
                let deadline = cluster.node(id).timers.get(&Timer::Heartbeat).ok_or("it is not armed")?;
                writeln!(out, "{id} has heartbeat due in {:?}", deadline.most.since(now))?;
            }
            "remember" => {
                let (id, term) = (node(args)?, parse(args.take_key("term").unwrap_or_default())?);
                // As in the paper's figures, each digit is the term of one entry.
                let digits = args.take_key("log").unwrap_or_default().bytes();
                remember(cluster, id, &digits.map(|digit| u64::from(digit - b'0')).collect::<Vec<_>>(), term);
            }
            "disk" => {
                for (ticket, write) in &cluster.node(node(args)?).log {
                    writeln!(out, "{}: {write:?}", ticket.0)?;
                }
            }
            "log" => {
                let only: Option<NodeId> = args.next_pos().map(parse).transpose()?;
                for (id, raft) in cluster.machines().filter(|(id, _)| only.is_none_or(|only| only == *id)) {
                    let (log, base) = (raft.log(), raft.log().base().index);
                    let entries: Vec<_> = log.range(base, log.last().index).collect();
                    writeln!(out, "{id} after {base:?}: {entries:?}")?;
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// Fires a node's election timer until the node begins an election or a pre-vote.
fn campaign(cluster: &mut Cluster, id: NodeId) -> Outcome<()> {
    let state = |cluster: &Cluster| cluster.machine(id).map(|raft| (raft.role(), raft.term()));
    let before = state(cluster);
    for _ in 0..4 {
        if !cluster.fire(id, Timer::Election) {
            return Err(format!("{id} waits for no election").into());
        }
        if state(cluster) != before || before.is_some_and(|(role, _)| role != Role::Follower) {
            break;
        }
    }
    Ok(())
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Replicas>>("raft/scripts", 15);
}
