//! Golden scripts: a cluster steered by hand, in words. The files beside this one are the
//! documentation of how the group behaves; run the tests with `UPDATE_GOLDENFILES=1` to write their
//! output anew, and read what changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;
use goldenscript::ArgumentConsumer;
use synod_machine::*;
use synod_protocols::consensus::raft::*;

use crate::raft::cluster::{Cluster, StateMachines, add, compact, remember};
use crate::steered::{Outcome, Script, Stage, World, node, nodes, parse, run_all};

impl Stage for StateMachines {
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
        if name != "cluster" {
            return Ok(None);
        }
        let mut config = Config { retained_entries_max: 0, ..Config::default() };
        while let Some((key, value)) = args.next_key() {
            match key {
                "quiesce" => config.quiesce = value == "yes",
                "at_rest_ms" => config.heartbeat_at_rest = Some(Duration::from_millis(value.parse()?)),
                "pre_vote" => config.pre_vote = value == "yes",
                "check_quorum" => config.check_quorum = value == "yes",
                "append_bytes" => config.append_bytes_max = value.parse()?,
                "inflight" => config.inflight_messages_max = value.parse()?,
                "lease_ppm" => config.lease_drift_ppm = Some(value.parse()?),
                "uncommitted" => config.uncommitted_bytes_max = value.parse()?,
                "reads" => config.reads_max = value.parse()?,
                "retained" => config.retained_entries_max = value.parse()?,
                "flaw" => match value {
                    "commit_older_term" => config.flaws.commit_older_term = true,
                    "read_without_quorum" => config.flaws.read_without_quorum = true,
                    "read_joins_question" => config.flaws.read_joins_question = true,
                    "lease_ignores_drift" => config.flaws.lease_ignores_drift = true,
                    "lease_survives_transfer" => config.flaws.lease_survives_transfer = true,
                    other => return Err(format!("no such flaw: {other}").into()),
                },
                other => return Err(format!("no such option: {other}").into()),
            }
        }
        let mut voters = BTreeSet::new();
        while let Some(text) = args.next_pos() {
            voters.insert(parse(text)?);
        }
        *self = StateMachines::default();
        for id in &voters {
            self.add(*id, config.clone(), Configuration::of(voters.clone()));
        }
        Ok(Some(voters.into_iter().map(|id| (id, self.raft(id))).collect()))
    }

    /// Scripts begin with what they are about.
    fn founded(world: &mut World<Self>) -> Outcome<()> {
        world.environment.lines = Some(Vec::new());
        Ok(())
    }

    fn again(&mut self, node: NodeId) -> Raft {
        self.raft(node)
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        let text = |text: &str| Bytes::from(text.to_owned());
        Ok(match name {
            "propose" => {
                let mut batch: Vec<Bytes> = std::iter::from_fn(|| args.next_pos()).map(text).collect();
                if let Some((key, value)) = args.next_key() {
                    batch.push(Bytes::from(format!("{key}={value}")));
                }
                if batch.len() > 1 {
                    Command::ProposeBatch(batch)
                } else {
                    Command::Propose(batch.pop().ok_or("expected a command")?)
                }
            }
            "propose_in_term" => {
                let term = Term(args.next_pos().ok_or("expected a term")?.parse()?);
                Command::ProposeInTerm(term, text(args.next_pos().ok_or("expected a command")?))
            }
            "read" => Command::ReadIndex,
            "transfer" => Command::Transfer(node(args)?),
            "configure" => {
                let mut set = |key| -> Outcome<BTreeSet<NodeId>> {
                    Ok(nodes(args.take_key(key).unwrap_or(""))?.into_iter().collect())
                };
                Command::Configure { voters: set("voters")?, learners: set("learners")? }
            }
            other => return Err(format!("no such command: {other}").into()),
        })
    }

    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        Ok(match text {
            "election" => Timer::Election,
            "heartbeat" => Timer::Heartbeat,
            "check" => Timer::CheckQuorum,
            "transfer" => Timer::Transfer,
            "read" => Timer::Read,
            other => match other.strip_prefix("retry ") {
                Some(peer) => Timer::Retry(parse(peer)?),
                None => return Err(format!("no such timer: {other}").into()),
            },
        })
    }

    fn message(&self, message: &Message) -> (String, String) {
        (message.name().to_owned(), message_text(message))
    }

    fn reply(&self, reply: &Reply) -> String {
        match reply {
            Reply::Proposed { term, index } => format!("proposed as {}@{}", index.0, term.0),
            Reply::ProposedBatch { term, first, last } => {
                format!("proposed as {}..{}@{}", first.0, last.0, term.0)
            }
            Reply::ReadAt(index) => format!("read at {}", index.0),
            Reply::Completed => String::from("completed"),
            Reply::Refused(refusal) => format!("refused, {refusal:?}"),
        }
    }

    fn event(&self, event: &Event) -> String {
        match event {
            Event::Committed(entries) => {
                format!("commits {}", entries.iter().map(entry_text).collect::<Vec<_>>().join(" "))
            }
            Event::Role { role, term, leader } => {
                let leader = leader.map_or(String::from("nobody"), |leader| leader.to_string());
                format!("is {role:?} in term {}, led by {leader}", term.0)
            }
            Event::Established { index, .. } => format!("is established by entry {}", index.0),
            Event::Restored(point) => format!("is restored to {}", point.index.0),
            Event::Configured(c) => format!("goes by members {}", configuration_text(c)),
        }
    }

    fn status(&self, raft: &Raft) -> String {
        format!(
            "{:?} term {} commit {} last {}@{} durable {}{} | {}",
            raft.role(),
            raft.term().0,
            raft.commit().0,
            raft.last_index().0,
            raft.log().last().term.0,
            raft.durable_index().0,
            if raft.is_quiescent() { " at rest" } else { "" },
            self.replicas[&raft.id()].machine.commands.iter().map(text).collect::<Vec<_>>().join(" "),
        )
    }

    fn seen(&mut self, node: NodeId, event: &Event) -> Result<(), String> {
        match event {
            Event::Committed(entries) => self.replica(node).apply(entries),
            Event::Restored(point) => {
                assert_eq!(*point, self.replica(node).machine.point, "the state is the snapshot's");
            }
            _ => {}
        }
        Ok(())
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &Raft>) -> Result<(), String> {
        self.history.check(&machines.iter().map(|(id, raft)| (*id, *raft)).collect::<Vec<_>>())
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
        match name {
            "join" => {
                let replica = cluster.environment.stage.replicas.values().next();
                let config = replica.ok_or("a script begins with its cluster")?.config.clone();
                add(cluster, node(args)?, config, Configuration::default());
            }
            "campaign" => campaign(cluster, node(args)?)?,
            "persist" => drop(cluster.environment.stage.persist(node(args)?)),
            "compact" => compact(cluster, node(args)?),
            "credit" => cluster.credit = args.next_pos().unwrap_or("0").parse()?,
            "pieces_of" => {
                let commands = args.next_pos().ok_or("expected a number of commands")?;
                cluster.environment.stage.chunk_commands = commands.parse()?;
            }
            "spoil" => cluster.environment.stage.replica(node(args)?).spoils_next = true,
            "renew" => cluster.call(node(args)?, |raft, _, fx| raft.renew(fx)),
            "due" => {
                let id = node(args)?;
                let words: Vec<&str> = std::iter::from_fn(|| args.next_pos()).collect();
                let timer = cluster.environment.stage.timer(&words.join(" "))?;
                let deadline = cluster.node(id).timers.get(&timer).ok_or("it is not armed")?;
                writeln!(out, "{id} has {timer:?} due in {:?}", deadline.most.since(cluster.now))?;
            }
            "remember" => {
                let (id, term) = (node(args)?, args.take_key("term").ok_or("expected term=")?.parse()?);
                // As the figure draws it: the term of each entry, a digit each.
                let digits = args.take_key("log").unwrap_or("").chars();
                let terms = digits.map(|digit| digit.to_digit(10).map(u64::from).ok_or("expected digits"));
                remember(cluster, id, &terms.collect::<Result<Vec<u64>, _>>()?, term);
            }
            "disk" => {
                for (ticket, write) in &cluster.node(node(args)?).log {
                    writeln!(out, "{}: {}", ticket.0, write_text(write))?;
                }
            }
            "log" => {
                let only = args.next_pos().map(parse).transpose()?;
                for (id, raft) in cluster.machines().filter(|(id, _)| only.is_none_or(|only| only == *id)) {
                    let log = raft.log();
                    let entries = log.range(log.base().index, log.last().index).map(entry_text);
                    let entries = entries.collect::<Vec<_>>().join(" ");
                    writeln!(out, "{id} after {}: {entries}", log.base().index.0)?;
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// Lets a node's patience run out: fires its election deadline until it stands or asks.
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

fn write_text(write: &Write) -> String {
    match write {
        Write::Vote { term, vote: Some(vote) } => format!("in term {} voted for {vote}", term.0),
        Write::Vote { term, vote: None } => format!("in term {}", term.0),
        Write::Append(entries) => entries.iter().map(entry_text).collect::<Vec<_>>().join(" "),
        Write::Base(point) => format!("log begins after {}@{}", point.index.0, point.term.0),
        Write::Reset(point) => format!("log begins anew after {}@{}", point.index.0, point.term.0),
    }
}

fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// `index@term payload`.
fn entry_text(entry: &Entry) -> String {
    let payload = match &entry.payload {
        Payload::Noop => String::from("-"),
        Payload::Command(bytes) => text(bytes),
        Payload::Configuration(c) => configuration_text(c),
    };
    format!("{}@{}:{payload}", entry.index.0, entry.term.0)
}

fn configuration_text(c: &Configuration) -> String {
    let list = |set: &BTreeSet<NodeId>| set.iter().map(NodeId::to_string).collect::<Vec<_>>().join("+");
    let mut all = list(&c.voters);
    if c.is_joint() {
        all = format!("{all} and {}", list(&c.outgoing));
    }
    if !c.learners.is_empty() {
        all = format!("{all}, learning {}", list(&c.learners));
    }
    format!("({all})")
}

fn message_text(message: &Message) -> String {
    let place = |p: &EntryId| format!("{}@{}", p.index.0, p.term.0);
    let head = format!("term {}", message.term().0);
    let rest = match message {
        Message::Vote { last, transfer, .. } => {
            format!(" last {}{}", place(last), if *transfer { " by the leader's wish" } else { "" })
        }
        Message::Voted { ballot, granted, .. } => {
            format!(" {} for term {}", if *granted { "yes" } else { "no" }, ballot.0)
        }
        Message::Append { previous, entries, commit, .. } => {
            let entries: Vec<String> = entries.iter().map(entry_text).collect();
            format!(" after {} [{}] commit {}", place(previous), entries.join(" "), commit.0)
        }
        Message::Appended { matched, .. } => format!(" up to {}", matched.0),
        Message::Rejected { previous, hint, .. } => format!(" no {}, try {}", previous.0, place(hint)),
        Message::Heartbeat { commit, round, quiesce, .. } => {
            format!(" commit {} round {round}{}", commit.0, if *quiesce { " rest" } else { "" })
        }
        Message::Alive { round, .. } => format!(" round {round}"),
        Message::Committed { commit, .. } => format!(" commit {}", commit.0),
        Message::ReadAnswer { index, .. } => format!(" at {}", index.0),
        Message::Snapshot { point, chunk, .. } => {
            let whole = if chunk.next.is_none() { "last piece" } else { "a piece" };
            format!(" up to {} {whole} from {:?}", point.index.0, &chunk.cursor[..])
        }
        Message::SnapshotProgress { index, next, .. } => match next {
            Some(cursor) => format!(" up to {} wants {:?}", index.0, &cursor[..]),
            None => format!(" up to {} done", index.0),
        },
        Message::ReadRequest { .. } | Message::TimeoutNow { .. } | Message::Outdated { .. } => String::new(),
    };
    head + &rest
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<StateMachines>>("raft/scripts", 15);
}
