//! [`Worker`]: the part of a node that is not a state machine, such as a database's store.
//!
//! A machine's steps must be short, and its whole state must fit into its writes. Neither holds for
//! a store, so it runs beside the machine. The machine gives it jobs, which it does in order. Its
//! results come back as [`Input::Done`](crate::Input::Done), or go straight to clients. A server
//! runs the worker on a thread of its own; the simulator runs it in virtual time, and crashes it.

use alloc::vec::Vec;

use crate::{Machine, Mono, RequestId};

/// Does a machine's jobs, in order.
pub trait Worker<M: Machine> {
    /// Does one job. Several jobs may be done before their output is used.
    fn work(&mut self, now: Mono, job: M::Job, out: &mut Output<M>);

    /// Called when no job is waiting, for background work such as flushing or compaction. Returns
    /// whether there is more of it.
    fn idle(&mut self, now: Mono, out: &mut Output<M>) -> bool;
}

/// The output of a worker, in order.
#[derive(Debug)]
pub struct Output<M: Machine> {
    /// Results for the machine.
    pub done: Vec<M::Done>,
    /// Replies to clients.
    pub replies: Vec<(RequestId, M::Reply)>,
}

impl<M: Machine> Default for Output<M> {
    fn default() -> Self {
        Output { done: Vec::new(), replies: Vec::new() }
    }
}

impl<M: Machine> Output<M> {
    /// Passes a result to the machine.
    pub fn done(&mut self, done: M::Done) {
        self.done.push(done);
    }

    /// Replies to a client.
    pub fn reply(&mut self, id: RequestId, reply: M::Reply) {
        self.replies.push((id, reply));
    }
}

/// The worker of a machine without jobs.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoWorker;

impl<M: Machine<Job = crate::Never>> Worker<M> for NoWorker {
    fn work(&mut self, _: Mono, job: M::Job, _: &mut Output<M>) {
        match job {}
    }
    fn idle(&mut self, _: Mono, _: &mut Output<M>) -> bool {
        false
    }
}
