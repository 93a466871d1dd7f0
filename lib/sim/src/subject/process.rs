//! The software of a node: the subject's machine and worker while they run, and what they leave.

use std::collections::VecDeque;

use synod_machine::{Machine, Output, RequestId, Runner};

use super::Subject;
use crate::event_queue::SimTime;
use crate::stream::NodeChoices;

/// The deadline of a timer.
///
/// Machines move a deadline forward far more often than it passes (an election timer at every
/// heartbeat). So a queued event stays in the queue, and is queued again if it comes too early.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    /// The reading of the node's own clock at which the timer fires.
    pub reading: u64,
    /// The time and the number of the timer's event. Events with other numbers are ignored.
    pub queued: (SimTime, u32),
}

impl Deadline {
    /// The latest reading at which a real process should fire the timer. It has no event.
    pub(crate) fn real(reading: u64) -> Deadline {
        Deadline { reading, queued: (SimTime(u64::MAX), 0) }
    }
}

/// A running process. A crash drops it completely.
pub(crate) struct Process<S: Subject> {
    pub machine: S::Machine,
    pub worker: S::Worker,
    pub runner: Runner<S::Machine, Deadline>,
    pub choices: NodeChoices,
    /// Commands that the subject keeps from the machine, in order.
    pub held_commands: Vec<(RequestId, <S::Machine as Machine>::Command)>,
    pub jobs: VecDeque<<S::Machine as Machine>::Job>,
    pub output: Output<S::Machine>,
    /// The worker has an event in the queue.
    pub working: bool,
    /// The worker must be called again, with a job or with [`synod_machine::Worker::idle`].
    pub more_work: bool,
}

/// The parts of a node whose types depend on the subject.
pub(crate) struct Software<S: Subject> {
    pub process: Option<Process<S>>,
    /// The storage that the worker left behind.
    pub persisted: Option<S::Persisted>,
}
