//! The scripts of Raft, which document how a group behaves, and the commands that only they have.

use std::fmt::Write as _;

use synod_machine::*;
use synod_protocols::consensus::raft::*;
use synod_protocols::consensus::replicated_log::Slot;
use synod_protocols::words::text;

use super::cluster::{Cluster, Replicas, compact, remember};
use crate::steered::{Outcome, Stage, boot, run_scripts};

impl Stage<Raft> for Replicas {
    const OPTIONS: &str = "retained=0";
    const NOTES: Option<&[&str]> = Some(&[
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
    const COMMANDS: &[&str] = &[
        "join",
        "campaign",
        "persist",
        "compact",
        "credit",
        "pieces_of",
        "spoil",
        "renew",
        "delay_learners",
        "expedite",
        "next_heartbeat",
        "remember",
        "disk",
        "log",
    ];

    /// The events of the first start are not shown.
    fn founded(cluster: &mut Cluster) -> Outcome<()> {
        cluster.environment.lines = Some(Vec::new());
        Ok(())
    }

    /// A node starts with the state that it has persisted.
    fn restore(&mut self, first: Raft, history: &mut <Raft as Describe>::History) -> Raft {
        let point = self.replica(first.id()).restart(&first);
        history.log.started(first.id(), Slot(point.index.0));
        Raft::new(first.id(), first.config().clone(), point)
    }

    /// Scripts show the entries and cursors that the short text leaves out.
    fn message(message: &Message) -> String {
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
        format!("{} {text}", message.name())
    }

    fn event(_: &Raft, event: &Event) -> String {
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

    fn apply(&mut self, node: NodeId, event: &Event) {
        match event {
            Event::Committed(entries) => self.replica(node).apply(entries),
            Event::Restored(point) => assert_eq!(*point, self.replica(node).machine.point),
            _ => {}
        }
    }

    fn work(&mut self, node: NodeId, job: Job) -> Option<Done> {
        let chunk_commands = self.chunk_commands;
        self.replica(node).work(job, chunk_commands)
    }

    fn run(cluster: &mut Cluster, name: &str, args: &Arguments<'_>) -> Outcome<String> {
        let (stage, mut out) = (&mut cluster.environment.stage, String::new());
        match name {
            "join" => boot(cluster, args.at(0)?),
            "campaign" => campaign(cluster, args.at(0)?)?,
            "persist" => drop(stage.persist(args.at(0)?)),
            "compact" => compact(cluster, args.at(0)?),
            "credit" => cluster.credit = args.at(0)?,
            "pieces_of" => stage.chunk_commands = args.at(0)?,
            "spoil" => stage.replica(args.at(0)?).spoils_next = true,
            "renew" => cluster.call(args.at(0)?, |raft, _, fx| raft.renew(fx)),
            "delay_learners" => {
                let delay = args.at(1)?;
                cluster.call(args.at(0)?, |raft, _, _| raft.set_learner_delay(delay));
            }
            "expedite" => {
                let member = args.at(1)?;
                cluster.call(args.at(0)?, |raft, _, _| _ = raft.expedite(member));
            }
            "next_heartbeat" => {
                let (id, now) = (args.at(0)?, cluster.now);
                let deadline = cluster.node(id).timers.get(&Timer::Heartbeat).ok_or("it is not armed")?;
                writeln!(out, "{id} has heartbeat due in {:?}", deadline.most.since(now))?;
            }
            "remember" => {
                let (id, term) = (args.at(0)?, args.get("term")?.ok_or("expected term=")?);
                // As in the paper's figures, each digit is the term of one entry.
                let digits: String = args.get("log")?.unwrap_or_default();
                remember(
                    cluster,
                    id,
                    &digits.bytes().map(|digit| u64::from(digit - b'0')).collect::<Vec<_>>(),
                    term,
                );
            }
            "disk" => {
                for (ticket, write) in &cluster.node(args.at(0)?).log {
                    writeln!(out, "{}: {write:?}", ticket.0)?;
                }
            }
            _ => {
                let only: Option<NodeId> = args.at(0).ok();
                for (id, raft) in cluster.machines().filter(|(id, _)| only.is_none_or(|only| only == *id)) {
                    let (log, base) = (raft.log(), raft.log().base().index);
                    let entries: Vec<_> = log.range(base, log.last().index).collect();
                    writeln!(out, "{id} after {base:?}: {entries:?}")?;
                }
            }
        }
        Ok(out)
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

// Guarantee (raft): A deposed leader serves no reads (script `read_stale`).
// Guarantee (raft): A leader never commits an entry of an earlier term by counting its copies
// (script `figure_8`).
// Guarantee (raft): A follower behind a slow link completes its snapshot while writes continue
// (script `snapshot_slow_link`).
// Guarantee (raft): A follower never mixes snapshot pieces from two leaders (script
// `snapshot_of_two_leaders`).
// Guarantee (raft): A follower that can catch up from the log is not sent a snapshot (script
// `snapshot_needless`).
// Guarantee (observers): To confirm a read, the leader of a large cluster asks only a majority of
// the voters. It asks all of them if one is silent (script `read_rounds`).
// Guarantee (observers): The leader delays entries for an observer only while no client of that
// observer is waiting for them (script `learner_delay`).
#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Raft, Replicas>("raft/scripts", 15);
}
