//! Live runs: the nodes are real processes, and the world follows them.
//!
//! Each process runs its machine inside a [`Guest`], which reports every input with its clock
//! readings and random choices, before the effects leave the process. A world that is made with
//! [`World::live`](crate::World::live) plays these reports into fresh machines, and requires the
//! same effects. The subject's clients, invariants and checkers, the diagram and the trace then
//! work as in a simulated run.
//!
//! This module does no I/O. A [`Host`] starts the processes and carries the orders and reports;
//! the crate `synod-live` has one.
//!
//! # Time
//!
//! The timeouts of simulated runs assume that a message takes a millisecond at most, which a busy
//! computer cannot promise. So the clocks of a live run may run slower than real ones. They also
//! have the offsets and drifts of the plan, since all processes share one real clock.
//!
//! A step gets the time at which the world plays it, so histories and traces are in order.
//! [`ClusterView::stepped_at`](crate::ClusterView::stepped_at) has the time at which it began.
//!
//! # Faults
//!
//! `kill` and `crash` both kill the process, so unsynced writes may survive. `wipe` also deletes
//! its data, and `pause` stops it. If the plan has faults of links, each message travels as usual,
//! but its receiver holds it until the world's network has let it pass. The other faults of disks
//! and `drift` cannot be injected; see [`supports`].

mod guest;
pub(crate) mod reports;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::{Needs, NodeId};

pub use guest::Guest;

use crate::program::{Encoded, Program};
use crate::{Boot, BootKind, Crash, Fault, FaultKind, PlanError, Stream, Subject};

/// The property that is violated if the host fails. This says nothing about the mechanism.
pub const HOST_FAILED: &str = "real processes";

/// Starts and stops the processes of a live run. Each of them runs a [`Guest`]. An error says what
/// has failed, and ends the run.
pub trait Host {
    /// A monotonic clock that all processes share.
    fn clock(&self) -> Duration;

    /// Starts a process on the node's data, and waits until it takes orders.
    fn spawn(&mut self, launch: Launch) -> Result<(), String>;

    /// Gives the node's guest a command, without waiting.
    fn order(&mut self, node: NodeId, order: Encoded);

    /// Stops the node's process, or lets it continue.
    fn pause(&mut self, node: NodeId, is_paused: bool) -> Result<(), String>;

    /// Kills the node's process. Returns all reports that were made until it ended.
    fn kill(&mut self, node: NodeId) -> Result<Vec<Encoded>, String>;

    /// Deletes the data of a node without a process.
    fn wipe(&mut self, node: NodeId) -> Result<(), String>;

    /// The next report of any guest, in the order in which they were made. Waits until the clock
    /// shows `until` at most. It is an error if a process has ended by itself.
    fn next(&mut self, until: Duration) -> Result<Option<Encoded>, String>;
}

/// The start of a process, with all starts and ends before it. A subject may boot its machines
/// differently after each of these.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Launch {
    pub(crate) past: Vec<Change>,
    pub(crate) start: Start,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    Start(Start),
    End(NodeId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Start {
    pub node: NodeId,
    pub life: u32,
    pub is_blank: bool,
    pub is_wiped: bool,
}

impl Start {
    fn boot<P>(self) -> Boot<P> {
        let (node, kind) = (self.node, BootKind::of(self.is_blank, self.is_wiped));
        Boot { node, kind, version: 1, life: self.life.into(), persisted: None }
    }
}

impl Launch {
    /// The first start of a node, before all others.
    pub fn first(node: NodeId) -> Launch {
        Launch { past: Vec::new(), start: Start { node, life: 0, is_blank: true, is_wiped: false } }
    }

    /// The node.
    pub fn node(&self) -> NodeId {
        self.start.node
    }

    /// Boots the machine, unless the subject has no [codec](Subject::codec). The subject must be a
    /// new one, made like that of the world. Its boots must depend on nothing but earlier boots and
    /// crashes.
    pub fn program<S: Subject>(&self, mut subject: S) -> Option<Program> {
        let (mut workers, mut draw) = (Vec::new(), Stream::named(0, "crash"));
        for change in &self.past {
            match *change {
                Change::Start(start) => workers.push((start.node, subject.boot(start.boot()).1)),
                Change::End(node) => {
                    let (_, worker) = workers.remove(workers.iter().position(|(owner, _)| *owner == node)?);
                    subject.crash_worker(node, worker, Crash::Kill, &mut draw);
                }
            }
        }
        let (machine, worker) = subject.boot(self.start.boot());
        Some(subject.codec()?.program(machine, worker))
    }
}

/// Whether a live run can inject a fault of this kind.
pub fn supports(fault: &FaultKind) -> bool {
    use FaultKind::{CrashAtSync, Drift, FailSync, Fill, Rot, Stall, Upgrade};
    !matches!(fault, CrashAtSync(_) | Upgrade(_) | FailSync(_) | Fill(_) | Stall(_) | Rot(_) | Drift { .. })
}

/// A sentence about a mechanism's assumption that real networks or processes break, if it has one.
pub fn warning(needs: Needs) -> Option<&'static str> {
    match needs {
        Needs { bounded_delay: true, .. } => Some(
            "this mechanism assumes a bound on delays, which real networks do not have; \
             a slow link or a paused process can break its guarantees",
        ),
        Needs { reliable: true, stable_storage: false, .. } => Some(
            "this mechanism keeps nothing on disk and waits for its peers; \
             a crash can block the group, and a restart can break its guarantees",
        ),
        _ => None,
    }
}

/// Why a live run cannot begin.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The plan cannot be run at all.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// The plan has a fault that only the simulator can inject.
    #[error(
        "only the simulator can inject `{0}`; real processes take kill, crash, restart, wipe, pause, \
         jump and the faults of links"
    )]
    Fault(Fault),
    /// The subject has no [codec](Subject::codec).
    #[error("the machine has no encoding; make its subject with `EnsembleSubject::portable`")]
    NoCodec,
    /// The processes cannot be started.
    #[error("{0}")]
    Host(String),
}
