//! Random executions of processes with clocks, for measurements without a simulated world.

use std::collections::VecDeque;
use std::time::Duration;

use synod_machine::{NodeId, Wall};
use synod_protocols::clocks::{EventId, Execution, LogicalClock};
use synod_sim::Stream;

/// The shape of an execution.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// The number of processes.
    pub nodes: u64,
    /// The number of events.
    pub events: u64,
    /// Each process sends to this many successors on a ring.
    pub partners: u64,
    /// Whether channels are FIFO.
    pub fifo: bool,
}

/// An execution with the readings of a clock.
pub struct RecordedExecution<C: LogicalClock> {
    /// The events.
    pub execution: Execution,
    /// The reading at each event.
    pub readings: Vec<C::Reading>,
    /// The timestamps of the messages.
    pub stamps: Vec<C::Stamp>,
}

/// A random execution of local events, sends and receives.
pub fn random<C: LogicalClock>(
    shape: Shape,
    clock: impl Fn(NodeId) -> C,
    stream: &mut Stream,
) -> RecordedExecution<C> {
    let nodes = shape.nodes as usize;
    let mut clocks: Vec<C> = (1..=shape.nodes).map(|id| clock(NodeId(id))).collect();
    let mut inboxes: Vec<Vec<VecDeque<(EventId, C::Stamp)>>> = vec![vec![VecDeque::new(); nodes]; nodes];
    let mut recorded =
        RecordedExecution { execution: Execution::default(), readings: Vec::new(), stamps: Vec::new() };
    let wall = Wall { since_epoch: Duration::ZERO, error: Duration::ZERO };
    for _ in 0..shape.events {
        let node = stream.below(shape.nodes) as usize;
        let id = NodeId(node as u64 + 1);
        let waiting: Vec<usize> = (0..nodes).filter(|from| !inboxes[node][*from].is_empty()).collect();
        match stream.below(5) {
            0 => {
                clocks[node].local(wall);
                recorded.execution.event(id, None);
            }
            kind if kind < 3 || waiting.is_empty() => {
                let to = (node + 1 + stream.below(shape.partners.min(shape.nodes - 1)) as usize) % nodes;
                let stamp = clocks[node].send(NodeId(to as u64 + 1), wall);
                let event = recorded.execution.event(id, None);
                inboxes[to][node].push_back((event, stamp.clone()));
                recorded.stamps.push(stamp);
            }
            _ => {
                let from = *stream.pick(&waiting);
                let inbox = &mut inboxes[node][from];
                let index = if shape.fifo { 0 } else { stream.below(inbox.len() as u64) as usize };
                if let Some((sent, stamp)) = inbox.remove(index) {
                    clocks[node].receive(NodeId(from as u64 + 1), &stamp, wall);
                    recorded.execution.event(id, Some(sent));
                }
            }
        }
        recorded.readings.push(clocks[node].reading());
    }
    recorded
}
