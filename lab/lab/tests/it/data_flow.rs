//! Plays the figure of the database with its compiled nodes, and compares their answers with the
//! script. `UPDATE_GOLDENFILES=1` writes the answers into the script.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::auth::Caller;
use synod_database::change::{Change, Envelope};
use synod_database::node::*;
use synod_database::replica::{Replica, ReplicaConfig};
use synod_database::shard_map::ShardChange;
use synod_database::{Answer, Consistency, Query, raft, shard_map};
use synod_lab::catalogue::figures_of;
use synod_machine::{Context, Effect, Input, Machine, Mono, NodeId, Output, RequestId, Worker, parse};
use synod_sim::manual::{Cluster, Environment};
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::{KeyRange, Operation, PutRequest, RangeRequest, RangeResponse};

const NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
/// The first key of each shard, and the member that does not hold it.
const SHARDS: [(&str, NodeId); 2] = [("", NodeId(4)), ("m", NodeId(3))];
const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/mechanism/database/figure");

/// The stores of the nodes, and the lines of the present command.
#[derive(Default)]
struct Stores {
    replicas: BTreeMap<NodeId, Replica<MemoryKv>>,
    lines: Vec<String>,
}

impl Environment<Node> for Stores {
    fn effect(&mut self, cx: &Context<'_>, _: &Node, effect: &Effect<Node>) -> Result<(), String> {
        let text = match effect {
            Effect::Emit(event @ Event::Role { .. }) => format!("is {event:?}"),
            Effect::Write { write: Write::Raft(raft::Write::Append(entries)), .. } => {
                format!("appends {}", entries.iter().map(entry).collect::<Vec<_>>().join(", "))
            }
            Effect::Write { write, .. } => format!("writes {write:?}"),
            _ => return Ok(()),
        };
        self.lines.push(format!("    {} {text}", cx.me));
        Ok(())
    }

    fn reply(&mut self, node: NodeId, id: RequestId, reply: &Reply) -> Result<(), String> {
        let text = match reply {
            Reply::Read { answer: Ok(Answer::Range(range)), .. } => format!("{}, {reply:?}", value(range)),
            _ => format!("{reply:?}"),
        };
        self.lines.push(format!("    {node} answers request {}: {text}", id.0));
        Ok(())
    }

    fn work(&mut self, node: NodeId, now: Mono, job: Job, out: &mut Output<Node>) {
        if let Job::Apply { entries, .. } = &job {
            self.lines.extend(entries.iter().map(|applied| format!("    {node} applies {}", entry(applied))));
        }
        self.replicas.get_mut(&node).expect("each node has a store").work(now, job, out);
    }
}

fn entry(entry: &raft::Entry) -> String {
    match Envelope::of(entry).map(|envelope| envelope.change) {
        Some(Change::Store(operation)) => {
            format!("[{:?}: {:?}]", entry.id(), Command::Propose(Change::Store(operation)))
        }
        Some(_) => format!("[{:?}: a change of the cluster]", entry.id()),
        None => format!("[{entry:?}]"),
    }
}

fn get(key: &str) -> Query {
    Query::Range(RangeRequest { range: KeyRange::key(key.to_owned()), ..RangeRequest::default() })
}

fn value(range: &RangeResponse) -> String {
    let found = range.kvs.first();
    found.map_or("empty".into(), |kv| format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii()))
}

/// Whether a message is a member's regular report about itself, which the figure leaves out.
fn is_report(message: &Message) -> bool {
    matches!(message, Message::Shards(_) | Message::Member(_)) && Node::is_routine_message(message)
}

/// The kind of a message, and the rest of its text.
fn words(message: &Message) -> (String, String) {
    let text = format!("{message:?}");
    if matches!(message, Message::Shards(_)) {
        return (if text.ends_with('?') { "call" } else { "answer" }.to_owned(), text);
    }
    let (kind, rest) = text.split_once(' ').unwrap_or((&text, ""));
    (kind.to_owned(), rest.to_owned())
}

struct Player(Cluster<Node, Stores>);

impl Player {
    fn new() -> Self {
        let mut cluster = Cluster::with(Stores::default());
        (cluster.sync_at_once, cluster.work_at_once) = (false, false);
        Player(cluster)
    }

    /// Carries out a command, and returns its answer.
    fn play(&mut self, command: &str) -> Vec<String> {
        let node = |word: &str| parse::<NodeId>(word).expect("a node");
        let time = |word: &str| parse::<Duration>(word).expect("a duration");
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["start", ..] => {
                NODES.into_iter().for_each(|node| self.boot(node));
                self.settle("");
                self.time_out();
                self.settle("");
                self.divide();
            }
            ["shards"] => return self.shards(),
            ["get", name, key] => {
                let read = Command::Read { query: get(key), consistency: Consistency::Linearizable };
                self.0.command(node(name), read);
            }
            ["restart", name] => self.boot(node(name)),
            ["crash", name] => self.0.crash(node(name), 0),
            ["put", name, assignment] => {
                let (key, value) = assignment.split_once('=').expect("key=value");
                let (key, value) = (key.to_owned().into(), value.to_owned().into());
                let put = PutRequest { key, value, ..PutRequest::default() };
                self.0.command(node(name), Command::Propose(Change::Store(Operation::Put(put))));
            }
            ["deliver", ref kinds @ ..] => _ = self.deliver(|kind| kinds.is_empty() || kinds.contains(&kind)),
            ["sync", name] => _ = self.0.sync(node(name)),
            ["apply" | "work", name] => while self.0.work(node(name)) {},
            ["settle", "except", kind] => self.settle(kind),
            ["wait", length] => self.pass(time(length), Self::report),
            ["run", length] => self.pass(time(length), |player| player.settle("")),
            ["suspicion"] => return NODES.into_iter().filter_map(|node| self.suspicion(node)).collect(),
            ["timeout"] => self.time_out(),
            ["status"] => return NODES.map(|node| self.status(node)).into(),
            _ => panic!("no such command: {command}"),
        }
        std::mem::take(&mut self.0.environment.lines)
    }

    /// Starts a node with its log and an empty store, which it fills from the log.
    fn boot(&mut self, me: NodeId) {
        let config = ReplicaConfig::new(me, raft::Configuration::of(NODES));
        let replica = Replica::open(config, MemoryKv::new()).expect("an empty store");
        let config = NodeConfig::new(me, GroupConfig::new(raft::Config::default()));
        let node = Node::new(config, replica.start_state().expect("it is new"));
        self.0.environment.replicas.insert(me, replica);
        self.0.start(me, node);
    }

    /// Divides the keys as an operator would, and waits until each shard is where it shall be.
    fn divide(&mut self) {
        let leader = NODES[0];
        for (node, peer) in NODES.into_iter().flat_map(|node| NODES.map(|peer| (node, peer))) {
            if node != peer {
                self.0.step(node, Input::Link { peer, up: true });
            }
        }
        self.settle("");
        let mut plan = self.replica(leader).shard_map().unchanged();
        let all_but = |other| NODES.into_iter().filter(|node| *node != other).collect();
        plan.shards = SHARDS.into_iter().map(|(start, other)| (start.into(), all_but(other))).collect();
        self.0.command(leader, Command::Propose(Change::Shards(Caller::Member, ShardChange::Plan(plan))));
        self.pass(Duration::from_secs(5), |player| player.settle(""));
        assert!(matches!(self.0.replies.pop(), Some((.., Reply::Completed))), "expected an accepted plan");
    }

    fn replica(&self, node: NodeId) -> &Replica<MemoryKv> {
        &self.0.environment.replicas[&node]
    }

    /// The shard map, as the client's member has it.
    fn shards(&self) -> Vec<String> {
        let shards = &self.replica(NodeId(3)).shard_map().shards;
        let line = |(place, shard): (usize, &shard_map::Shard)| {
            let keys = match shards.get(place + 1) {
                Some(next) => format!("before {}", next.start.escape_ascii()),
                None => format!("from {} on", shard.start.escape_ascii()),
            };
            let members: Vec<String> = shard.replicas.iter().map(NodeId::to_string).collect();
            format!("shard {}: keys {keys}, held by {}", place + 1, members.join(" "))
        };
        shards.iter().enumerate().map(line).collect()
    }

    /// Lets the replicas count the time, and send each other their reports.
    fn report(&mut self) {
        while NODES.into_iter().any(|node| self.0.work(node)) || self.deliver(|_| false) {}
    }

    /// Delivers the messages whose kind is wanted, and those that they cause.
    fn deliver(&mut self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let mut has_delivered = false;
        while let Some(index) = self.0.network.iter().position(|sent| is_report(&sent.message)) {
            has_delivered |= self.0.deliver(index);
        }
        while let Some(index) = self.0.network.iter().position(|sent| is_wanted(&words(&sent.message).0)) {
            let sent = &self.0.network[index];
            let (from, to, (kind, rest)) = (sent.from, sent.to, words(&sent.message));
            let end = if self.0.connects(from, to) { '▶' } else { '✕' };
            self.0.environment.lines.push(format!("{from} ─{kind}─{end} {to}  {rest}"));
            self.0.deliver(index);
            has_delivered = true;
        }
        has_delivered
    }

    /// Syncs, applies and delivers until only messages of the kind `except` are left.
    fn settle(&mut self, except: &str) {
        while NODES.into_iter().any(|node| self.0.sync(node) || self.0.work(node))
            || self.deliver(|kind| kind != except)
        {}
    }

    /// Lets time pass, and calls `after` when a timer has fired.
    fn pass(&mut self, time: Duration, after: fn(&mut Self)) {
        let end = self.0.now + time;
        after(self);
        while let Some((_, node, timer)) = self.0.next_timer().filter(|(at, ..)| *at <= end) {
            self.0.fire(node, timer);
            after(self);
        }
        self.0.now = end;
    }

    /// Lets time pass until a node asks for votes. Repetitions to a dead leader are lost meanwhile.
    fn time_out(&mut self) {
        while self.0.network.is_empty() {
            let (_, node, timer) = self.0.next_timer().expect("each node has an election timer");
            self.0.fire(node, timer);
            self.report();
            self.deliver(|kind| kind == "forward");
        }
        let node = self.0.network[0].from;
        let Some(group) = self.group(node) else { return };
        let waited = group.raft().leader_silence(self.0.now).as_millis();
        // The last line is the change of role that this timeout has caused.
        let lines = &mut self.0.environment.lines;
        lines.insert(lines.len() - 1, format!("    {node} has heard no leader for {waited} ms"));
    }

    fn group(&self, node: NodeId) -> Option<&Node> {
        self.0.machine(node)
    }

    /// A follower's level of suspicion.
    fn suspicion(&self, node: NodeId) -> Option<String> {
        let (leader, phi) =
            self.group(node)?.links(self.0.now).find_map(|(peer, link)| Some((peer, link.phi?)))?;
        Some(format!("{node} has φ = {:.1} for {leader}", phi.value()))
    }

    fn status(&self, node: NodeId) -> String {
        let Some(group) = self.group(node) else {
            return format!("{node} down");
        };
        let (_, Ok(Answer::Range(range))) = self.replica(node).answer(&get("x")) else {
            panic!("expected keys")
        };
        let value = value(&range);
        let raft = group.raft();
        let (last, durable, commit) = (raft.last_index().0, raft.durable_index().0, raft.commit().0);
        let (role, term) = (raft.role(), raft.term().0);
        format!(
            "{node} {role:?}, term {term}, log {last}, on disk {durable}, committed {commit}, store {value}"
        )
    }
}

#[test]
fn a_put_passes_through_all_parts_as_the_figure_shows() {
    let (_, figure) = figures_of("database").expect("the database has a figure")[0];
    let (mut player, mut blocks) = (Player::new(), Vec::new());
    let is_updated = std::env::var_os("UPDATE_GOLDENFILES").is_some();
    let script =
        if is_updated { std::fs::read_to_string(PATH).expect("the script") } else { figure.script.into() };
    for block in script.trim_end().split("\n\n") {
        let head: Vec<&str> = block.lines().take_while(|line| *line != "---").collect();
        let mut lines = vec![head.join("\n"), "---".to_owned()];
        for command in head.into_iter().filter(|line| !line.starts_with('#')) {
            let answer = player.play(command.trim_matches(['(', ')']));
            if !command.starts_with('(') {
                lines.push(format!("$ {command}"));
                lines.extend(answer);
            }
        }
        blocks.push(lines.join("\n") + "\n");
    }
    let played = blocks.join("\n");
    if is_updated {
        std::fs::write(PATH, &played).expect("the script can be written");
    } else {
        assert!(played == figure.script, "the script is out of date; the nodes answer:\n{played}");
    }
    let [(_, NodeId(3), _, put), (_, NodeId(3), _, read)] = &player.0.replies[..] else {
        panic!("expected two answers of n3, found {:?}", player.0.replies)
    };
    assert!(matches!(put, Reply::Applied { outcome: Ok(_), .. }));
    assert!(matches!(read, Reply::Read { answer: Ok(Answer::Range(range)), .. } if value(range) == "x=5"));
    assert_eq!(player.0.machine(NodeId(3)).and_then(|node| node.leader()), Some(NodeId(2)));
    assert_eq!(NODES.map(|node| player.status(node).ends_with("store x=5")), [true, true, false, true]);
}
