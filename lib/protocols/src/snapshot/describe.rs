//! The descriptions of both snapshot algorithms, with money transfers as their application.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Arguments, Describe, Kinds, NodeId, TextError, parse, words};

use super::chandy_lamport::{Command, Event, GlobalState, Message, Part, Reply, SnapshotId, Topology};
use super::lai_yang::{Body, LaiYang, Message as Coloured, Report};
use super::stable_property::{Detector, Event as Detection, Termination, Timer};
use super::transfers::{Account, Config, Pay, Transfer, Transfers};

/// Transfers under Chandy and Lamport's snapshots, with termination detection.
pub type WithMarkers = Detector<Transfers, Termination>;

/// Transfers under Lai and Yang's snapshots. The first node is the collector.
pub type WithColours = LaiYang<Transfers>;

/// The configuration of all nodes.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The processes whose states make up a snapshot.
    pub nodes: Vec<NodeId>,
    /// Whether the channels form a directed ring. Otherwise each node has a channel to every other.
    pub is_ring: bool,
    /// The application of every node. Its peers are taken from the channels.
    pub transfers: Config,
    /// The interval at which the first node checks for termination; `None` if it does not.
    pub period: Option<Duration>,
}

impl Setup {
    /// Connected nodes with a balance of 100 each, which pay only on command.
    fn new(nodes: &[NodeId]) -> Self {
        let pace = Duration::ZERO..=Duration::ZERO;
        let transfers = Config { peers: Vec::new(), balance: 100, tasks: Vec::new(), pace, logged_one_in: 0 };
        Setup { nodes: nodes.to_vec(), is_ring: false, transfers, period: None }
    }

    /// The channels and the application of the node `me`.
    fn node(&self, me: NodeId) -> (Topology, Transfers) {
        let mut topology = Topology::complete(me, self.nodes.iter().copied());
        if self.is_ring {
            let channels = || self.nodes.iter().zip(self.nodes.iter().cycle().skip(1));
            topology.outgoing = channels().filter(|(from, _)| **from == me).map(|(_, to)| *to).collect();
            topology.incoming = channels().filter(|(_, to)| **to == me).map(|(from, _)| *from).collect();
        }
        let peers = topology.outgoing.iter().copied().collect();
        (topology, Transfers::new(Config { peers, ..self.transfers.clone() }))
    }
}

/// The money of a global state: that in accounts, and that in transit.
pub fn money(state: &GlobalState<Account, Transfer>) -> (u64, u64) {
    let accounts = state.states().map(|(_, account)| account.balance).sum();
    let in_transit = state.in_transit().map(|(_, _, transfer)| transfer.amount).sum();
    (accounts, in_transit)
}

/// Parses `pay n2 40`, `pay n2 40 logged=true`, `snapshot`, or `join n1 1`.
fn parse_command(name: &str, words: &Arguments<'_>) -> Result<Command<Pay>, TextError> {
    match name {
        "pay" => {
            let logged = words.get("logged")?.unwrap_or(false);
            Ok(Command::Application(Pay { to: words.at(0)?, amount: words.at(1)?, logged }))
        }
        "snapshot" => Ok(Command::Snapshot),
        "join" => Ok(Command::Join(SnapshotId { collector: words.at(0)?, sequence: words.at(1)? })),
        _ => Err(TextError::Unknown),
    }
}

impl Describe for WithMarkers {
    type Config = Setup;
    type History = ();

    const ROLES: &'static [(char, &'static str)] = &[('R', "recording")];

    fn default_config(nodes: &[NodeId]) -> Setup {
        Setup::new(nodes)
    }

    fn set_option(setup: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("channels", "complete" | "ring") => setup.is_ring = value == "ring",
            ("period", _) => setup.period = Some(parse(value)?),
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        let (topology, application) = setup.node(node);
        let detector = Detector::new(node, topology, application, Termination);
        match setup.period {
            Some(period) if node == setup.nodes[0] => detector.watching(period),
            _ => detector,
        }
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command<Pay>, TextError> {
        parse_command(name, arguments)
    }

    fn role_letter(&self) -> char {
        if self.snapshots().recordings().next().is_some() { 'R' } else { '·' }
    }

    fn summary(&self) -> String {
        self.snapshots().application().balance().to_string()
    }
}

impl Describe for WithColours {
    type Config = Setup;
    type History = ();

    fn default_config(nodes: &[NodeId]) -> Setup {
        Setup::new(nodes)
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        let (topology, application) = setup.node(node);
        LaiYang::new(node, topology, setup.nodes[0], application)
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command<Pay>, TextError> {
        parse_command(name, arguments)
    }

    fn summary(&self) -> String {
        self.application().balance().to_string()
    }
}

/// The kinds of messages that a scenario can name in its faults. Both algorithms list all of them,
/// so that one scenario can run with either.
const KINDS: &[&str] = &["money", "marker", "announcement", "part"];

impl Kinds for Message<Transfer, Account> {
    const KINDS: &'static [&'static str] = KINDS;

    fn kind(&self) -> &'static str {
        match self {
            Message::Application(_) => "money",
            Message::Marker(_) => "marker",
            Message::Part { .. } => "part",
        }
    }
}

impl Kinds for Coloured<Transfer, Account> {
    const KINDS: &'static [&'static str] = KINDS;

    fn kind(&self) -> &'static str {
        match self.body {
            Body::Application { .. } => "money",
            Body::Announcement => "announcement",
            Body::Report(_) => "part",
        }
    }
}

fn in_transit(count: usize) -> String {
    if count == 0 { String::new() } else { format!(", {count} in transit") }
}

words! {
    SnapshotId { id => "{id}"; }
    Part<S, T> { Self { state, channels } => "{state:?}{}", in_transit(channels.values().map(Vec::len).sum()); }
    GlobalState<S, T> {
        state => "{} of {} nodes{}", state.id, state.parts.len(), in_transit(state.in_transit().count());
    }
    Message<T, S> {
        Self::Application(message) => "{message:?}";
        Self::Marker(id) => "marker {id}";
        Self::Part { id, part } => "part {id}: {part:?}";
    }
    Command<C> {
        Self::Snapshot => "snapshot";
        Self::Join(id) => "join {id}";
        Self::Application(command) => "{command:?}";
    }
    Reply<R, S, T> {
        Self::Snapshot(state) => "{} done{}", state.id, in_transit(state.in_transit().count());
        Self::Busy => "busy";
        Self::Joined => "joined";
        Self::Application(reply) => "{reply:?}";
    }
    Event<E, S, T> {
        Self::Recorded(id) => "recorded {id}";
        Self::Completed(state) => "completed {state:?}";
        Self::Application(event) => "{event:?}";
    }
    Timer<T> { Self::Snapshot => "snapshot"; Self::Application(timer) => "{timer:?}"; }
    Detection<E, S, T> { Self::Detected(id) => "detected {id}"; Self::Snapshot(event) => "{event:?}"; }
    Coloured<T, S> { Self { colour, body } => "{body:?}, colour {colour}"; }
    Body<T, S> {
        Self::Application { message, .. } => "{message:?}";
        Self::Announcement => "announcement";
        Self::Report(report) => "part {report:?}";
    }
    Report<S, T> { report => "{:?}, history {}", report.state, report.entries(); }
    Transfer { Self { amount, task: None } => "money {amount}"; Self { amount, .. } => "money {amount} and a task"; }
    Pay { Self { to, amount, logged } => "pay {to} {amount}{}", if *logged { ", logged" } else { "" }; }
    Account { Self { balance, tasks: 0 } => "{balance}"; Self { balance, tasks } => "{balance} with {tasks} tasks"; }
}
