//! Random executions, with the reading of a clock at each event.

use std::collections::VecDeque;
use std::time::Duration;

use proptest::prelude::*;
use synod_machine::{NodeId, Wall};
use synod_protocols::clocks::{EventId, Execution, LogicalClock};

/// One thing that a process does.
#[derive(Clone, Copy, Debug)]
pub enum Act {
    Local {
        node: usize,
    },
    Send {
        node: usize,
        to: usize,
    },
    /// Receives the oldest message of a channel, or any message if it is not FIFO.
    Receive {
        node: usize,
        from: usize,
        index: usize,
    },
}

/// Random acts of `nodes` processes.
pub fn acts(nodes: usize, most: usize) -> impl Strategy<Value = Vec<Act>> {
    let act = prop_oneof![
        1 => (0..nodes).prop_map(|node| Act::Local { node }),
        3 => (0..nodes, 0..nodes).prop_map(|(node, to)| Act::Send { node, to }),
        3 => (0..nodes, 0..nodes, 0..4_usize).prop_map(|(node, from, index)| Act::Receive { node, from, index }),
    ];
    proptest::collection::vec(act, 0..most)
}

/// The result of the acts: the graph of events, and the reading of a clock at each.
pub struct Played<C: LogicalClock> {
    pub execution: Execution,
    pub readings: Vec<C::Reading>,
}

/// Plays the acts with a clock at each process. `wall` gives a process's wall clock at the given
/// act.
pub fn play<C: LogicalClock>(
    nodes: usize,
    acts: &[Act],
    fifo: bool,
    clock: impl Fn(NodeId) -> C,
    wall: impl Fn(usize, usize) -> Duration,
) -> Played<C> {
    let id = |node: usize| NodeId(node as u64 + 1);
    let mut clocks: Vec<C> = (0..nodes).map(|node| clock(id(node))).collect();
    let mut channels: Vec<VecDeque<(EventId, C::Stamp)>> = vec![VecDeque::new(); nodes * nodes];
    let mut played = Played { execution: Execution::default(), readings: Vec::new() };
    for (time, act) in acts.iter().enumerate() {
        let at = |node| Wall { since_epoch: wall(node, time), error: Duration::ZERO };
        let node = match *act {
            Act::Local { node } => {
                clocks[node].local(at(node));
                played.execution.event(id(node), None);
                node
            }
            Act::Send { node, to } if node != to => {
                let stamp = clocks[node].send(id(to), at(node));
                let event = played.execution.event(id(node), None);
                channels[node * nodes + to].push_back((event, stamp));
                node
            }
            Act::Receive { node, from, index } => {
                let channel = &mut channels[from * nodes + node];
                let index = if fifo || channel.is_empty() { 0 } else { index % channel.len() };
                let Some((sent, stamp)) = channel.remove(index) else { continue };
                clocks[node].receive(id(from), &stamp, at(node));
                played.execution.event(id(node), Some(sent));
                node
            }
            Act::Send { .. } => continue,
        };
        played.readings.push(clocks[node].reading());
    }
    played
}

/// All pairs of different events.
pub fn pairs(execution: &Execution) -> impl Iterator<Item = (EventId, EventId)> + use<> {
    let count = execution.len();
    let pairs = (0..count).flat_map(move |e| (0..count).map(move |f| (EventId(e), EventId(f))));
    pairs.filter(|(e, f)| e != f)
}
