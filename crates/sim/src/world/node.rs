//! A node: its process, and what outlives it.

use std::collections::VecDeque;

use synod_machine::{Buffer, Machine, NodeId, Output, RequestId, SendId};

use super::Event;
use crate::clock::Clock;
use crate::disk::Disk;
use crate::event_queue::SimTime;
use crate::stream::NodeChoices;
use crate::subject::CONNECTIONS_MAX;
use crate::timers::Timers;
use crate::{Stream, Subject};

/// An effect that leaves the node only when its ticket is durable.
#[derive(Debug)]
pub(crate) enum Held<M: Machine> {
    Send { id: SendId, to: NodeId, message: M::Message },
    Reply { id: RequestId, reply: M::Reply },
}

/// A running process. A crash drops it completely.
pub(crate) struct Process<S: Subject> {
    pub machine: S::Machine,
    pub worker: S::Worker,
    pub buffer: Buffer<S::Machine, NodeChoices>,
    pub timers: Timers<<S::Machine as Machine>::Timer>,
    /// Held effects with their tickets, in order.
    pub held: VecDeque<(u64, Held<S::Machine>)>,
    /// Commands that the subject keeps from the machine, in order.
    pub held_commands: Vec<(RequestId, <S::Machine as Machine>::Command)>,
    pub jobs: VecDeque<<S::Machine as Machine>::Job>,
    pub output: Output<S::Machine>,
    /// The worker has an event in the queue.
    pub working: bool,
    /// The worker must be called again, with a job or with [`synod_machine::Worker::idle`].
    pub more_work: bool,
}

pub(crate) struct Node<S: Subject> {
    pub id: NodeId,
    pub process: Option<Process<S>>,
    pub disk: Disk,
    /// An earlier state of its disk.
    pub copy: Option<Disk>,
    pub persisted: Option<S::Persisted>,
    pub clock: Clock,
    /// The number of earlier processes. Events of those are ignored.
    pub life: u32,
    pub version: u32,
    /// Its disk is empty.
    pub blank: bool,
    pub wiped: bool,
    /// Its disk is lost, and it never returns.
    pub lost: bool,
    /// The subject has ended it for good.
    pub retired: bool,
    /// Earlier messages were sent before an intervention replaced its disk, and are lost.
    pub first_message: SendId,
    /// Its log is corrupted, which the next start finds.
    pub rotten: bool,
    pub crash_at_sync: bool,
    /// When to restart after a failed sync.
    pub back_after: Option<std::time::Duration>,
    /// Pairs of tickets: when the first is durable, writes before the second can be deleted.
    pub forgetting: VecDeque<(u64, u64)>,
    pub paused_until: Option<SimTime>,
    /// Events that arrived while it was paused.
    pub backlog: VecDeque<Event>,
    pub timer_draw: Stream,
    pub crash_draw: Stream,
    pub work_draw: Stream,
    /// For each client connection, the last arrival of a command and of a reply.
    pub connections: Vec<(SimTime, SimTime)>,
}

impl<S: Subject> Node<S> {
    pub(crate) fn new(id: NodeId, seed: u64, clock: Clock) -> Self {
        let draw = |label| Stream::numbered(seed, label, id.0);
        Node {
            id,
            process: None,
            disk: Disk::new(draw("disk")),
            copy: None,
            persisted: None,
            clock,
            life: 0,
            version: 1,
            blank: true,
            wiped: false,
            lost: false,
            retired: false,
            first_message: SendId(0),
            rotten: false,
            crash_at_sync: false,
            back_after: None,
            forgetting: VecDeque::new(),
            paused_until: None,
            backlog: VecDeque::new(),
            timer_draw: draw("timers"),
            crash_draw: draw("crash"),
            work_draw: draw("work"),
            connections: vec![(SimTime(0), SimTime(0)); CONNECTIONS_MAX as usize],
        }
    }

    pub(crate) fn machine(&self) -> Option<&S::Machine> {
        self.process.as_ref().map(|process| &process.machine)
    }

    pub(crate) fn worker(&self) -> Option<&S::Worker> {
        self.process.as_ref().map(|process| &process.worker)
    }

    pub(crate) fn up(&self) -> bool {
        self.process.is_some()
    }
}
