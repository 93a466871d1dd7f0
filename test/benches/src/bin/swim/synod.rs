//! Synod's members, on the runtime and in the simulator.

use std::net::SocketAddr;
use std::time::Duration;

use synod_benches::Outcome;
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, RequestId, Scope, Ticket, View};
use synod_protocols::failure::swim::{Config, Event, Lifeguard, Member, Swim, Table};
use synod_run::Node;
use synod_sim::Delay;
use synod_sim::manual::Cluster;

use crate::{Group, KILLS, LIMIT, NODES, PERIOD, SETTLING, STAGGER};

fn ids() -> impl Iterator<Item = NodeId> {
    (1..=NODES as u64).map(NodeId)
}

/// foca has neither Lifeguard nor a comparison of tables.
fn member(me: NodeId) -> Swim {
    let config = Config {
        period: PERIOD,
        alpha: 4,
        lifeguard: Lifeguard::NONE,
        sync_interval: None,
        ..Config::default()
    };
    Swim::new(me, config, Table::new(ids().map(Member::new).collect()), Vec::new())
}

/// The time of each kill in the simulator.
pub fn predict(seed: u64) -> Vec<Duration> {
    let mut cluster = Cluster::new().seeded(seed);
    cluster.delay = Delay::Constant(Duration::from_micros(100));
    for id in ids() {
        cluster.start(id, member(id));
        cluster.run(STAGGER, |_| ());
    }
    cluster.run(SETTLING, |_| ());
    let kill = |left: usize| {
        let (start, victim, mut informed) = (cluster.now, NodeId(left as u64 + 1), 0);
        cluster.crash(victim, 0);
        while informed < left && cluster.advance() {
            informed +=
                cluster.events.drain(..).filter(|(.., event)| *event == Event::Failed(victim)).count();
        }
        cluster.now.since(start)
    };
    (NODES - KILLS..NODES).rev().map(kill).collect()
}

pub struct Members {
    nodes: Vec<Node<Diskless>>,
    bytes_of_killed: u64,
}

impl Members {
    pub fn start(addresses: &[SocketAddr], is_sealed: bool) -> Outcome<Self> {
        let mut nodes = Vec::new();
        for (me, address) in ids().zip(addresses) {
            let config = synod_run::Config::new("bench", me).listen(*address);
            let config = if is_sealed { config.secret([0; 32]) } else { config };
            let config = ids().zip(addresses).fold(config, |config, (id, address)| config.peer(id, *address));
            nodes.push(config.start(Diskless(member(me)))?);
            std::thread::park_timeout(STAGGER);
        }
        Ok(Members { nodes, bytes_of_killed: 0 })
    }
}

fn bytes(node: &Node<Diskless>) -> u64 {
    node.counters().get("bytes sent in datagrams").copied().unwrap_or(0)
}

impl Group for Members {
    fn bytes(&self) -> u64 {
        self.bytes_of_killed + self.nodes.iter().map(bytes).sum::<u64>()
    }

    fn kill(&mut self) -> Outcome<()> {
        let victim = NodeId(self.nodes.len() as u64);
        self.bytes_of_killed += self.nodes.pop().as_ref().map_or(0, bytes);
        for node in &self.nodes {
            while node.events().wait(LIMIT)? != Event::Failed(victim) {}
        }
        Ok(())
    }
}

/// A member without a data directory, like those of foca. None restarts here.
struct Diskless(Swim);

impl Machine for Diskless {
    type Message = <Swim as Machine>::Message;
    type Timer = <Swim as Machine>::Timer;
    type Command = Never;
    type Reply = Never;
    type Event = Event;
    type Write = <Swim as Machine>::Write;
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let input = match input {
            Input::Start { saved } => Input::Start { saved },
            Input::Receive { from, message } => Input::Receive { from, message },
            Input::Fire(timer) => Input::Fire(timer),
            Input::Durable(ticket) => Input::Durable(ticket),
            Input::Link { peer, up } => Input::Link { peer, up },
        };
        fx.scope(&mut Same, |fx| self.0.step(cx, input, fx));
    }

    fn inspect(&self, view: &mut View) {
        self.0.inspect(view);
    }
}

struct Same;
type Fx<'a> = Effects<'a, Diskless>;

impl<M> Scope<M, Diskless> for Same
where
    M: Machine<
            Message = <Swim as Machine>::Message,
            Timer = <Swim as Machine>::Timer,
            Write = <Swim as Machine>::Write,
            Event = Event,
        >,
{
    fn message(&mut self, _: NodeId, message: M::Message, _: Option<Ticket>) -> M::Message {
        message
    }

    fn timer(&mut self, timer: M::Timer) -> M::Timer {
        timer
    }

    fn write(&mut self, write: M::Write) -> M::Write {
        write
    }

    fn work(&mut self, _: M::Job, _: &mut Fx<'_>) {}

    fn reply(&mut self, _: RequestId, _: M::Reply, _: &mut Fx<'_>) {}

    fn event(&mut self, event: Event, fx: &mut Fx<'_>) {
        fx.emit(event);
    }

    fn forget(&mut self, _: Ticket, _: &mut Fx<'_>) {}
}
