//! The invariants of all processes together, in one state or over a run.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use synod_machine::NodeId;

use super::{Attempt, DeadlockHandling, Maekawa, Request};

#[allow(deprecated)]
pub use crate::released::the_overtaken_know;

/// How often another process may enter ahead of a waiting request, once all arbiters of that
/// request know it.
///
/// Any other process shares an arbiter with the waiting one. A grant from that arbiter carries the
/// arbiter's clock, so the process's next request has a later stamp than the waiting one, and
/// queues behind it. The process can therefore enter once by a request that it had already made,
/// and once more by one that it made before the arbiter's next grant.
pub const BYPASSES_MAX: u64 = 2;

/// Mutual exclusion: at most one process is inside (Maekawa 1985, section 1; Lamport's mutual
/// exclusion property, 1986).
///
/// # Errors
///
/// The two processes that are inside.
pub fn exclusion<'a>(processes: impl IntoIterator<Item = (NodeId, &'a Maekawa)>) -> Result<(), String> {
    crate::mutex::describe::at_most_one_inside(processes)
}

/// No deadlock (Maekawa 1985, section 3.2). Only for moments when no message is in transit: if a
/// process waits then, another must be inside.
///
/// # Errors
///
/// The circular wait.
pub fn no_deadlock(processes: &BTreeMap<NodeId, &Maekawa>) -> Result<(), String> {
    if processes.values().any(|process| process.is_inside()) {
        return Ok(());
    }

    let Some(first) = processes.keys().find(|node| processes[node].attempt().is_some()) else {
        return Ok(());
    };

    // Some process waits and none is inside, so this is a deadlock. The rest only explains it, by
    // following each waiter to the holder of a permission that it lacks.
    let mut node = *first;
    let mut path: Vec<Wait> = Vec::new();
    while let Some(wait) = wait_of(node, processes) {
        if let Some(start) = path.iter().position(|earlier| earlier.waiter == node) {
            let circle: Vec<String> = path[start..]
                .iter()
                .map(|Wait { waiter, arbiter, holder }| {
                    format!("{waiter} for {arbiter}, which {holder} holds")
                })
                .collect();
            return Err(format!("expected a process to enter, found a circular wait: {}", circle.join("; ")));
        }
        node = wait.holder;
        path.push(wait);
    }
    Err(format!(
        "expected a process to enter, but {node} waits although the critical section is free and no message is in flight"
    ))
}

/// A process that waits for an arbiter, whose permission the holder has.
struct Wait {
    waiter: NodeId,
    arbiter: NodeId,
    holder: NodeId,
}

/// The wait of a process for the first arbiter whose permission it lacks.
fn wait_of(waiter: NodeId, processes: &BTreeMap<NodeId, &Maekawa>) -> Option<Wait> {
    let process = processes.get(&waiter)?;
    let attempt = process.attempt()?;
    let arbiter = *process.request_set().difference(&attempt.grants).next()?;
    let granted = processes.get(&arbiter)?.granted()?;
    Some(Wait { waiter, arbiter, holder: granted.node })
}

/// Of the requests that wait at an arbiter, all but the first were sent FAILED (rule 6; Sanders
/// 1987).
///
/// # Errors
///
/// The arbiter, and the request that was not sent FAILED.
pub fn waiting_were_sent_failed<'a>(
    processes: impl IntoIterator<Item = (NodeId, &'a Maekawa)>,
) -> Result<(), String> {
    for (node, process) in processes {
        let arbiter = &process.arbiter;
        if process.config.handling == DeadlockHandling::None {
            continue;
        }
        if let Some(request) = arbiter.queue().skip(1).find(|request| !arbiter.was_sent_failed(*request)) {
            return Err(format!(
                "expected that {node} has sent FAILED for {request}, which another request precedes"
            ));
        }
    }
    Ok(())
}

/// Fairness: counts which processes enter before others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fairness {
    /// For each request that is known to all its arbiters, how often each other process has entered
    /// since.
    waiting: BTreeMap<Request, BTreeMap<NodeId, u64>>,
    /// The request that was inside at the last observation, so that each entry counts once.
    inside: Option<Request>,
    /// The highest count so far.
    pub bypasses_most: u64,
}

impl Fairness {
    /// Observes all processes after a step. No process may enter more than [`BYPASSES_MAX`] times
    /// before a request that is known to all its arbiters.
    ///
    /// # Errors
    ///
    /// The process that waited and the one that entered.
    pub fn observe(&mut self, processes: &BTreeMap<NodeId, &Maekawa>) -> Result<(), String> {
        let inside = processes.values().find(|process| process.is_inside());
        let inside = inside.and_then(|process| process.attempt()).map(|attempt| attempt.request);
        if inside != self.inside
            && let Some(entered) = inside
        {
            self.count_bypasses(entered)?;
        }
        self.inside = inside;
        self.track_waiting(processes);
        Ok(())
    }

    /// Counts an entry against each request that still waits.
    fn count_bypasses(&mut self, entered: Request) -> Result<(), String> {
        self.waiting.remove(&entered);
        for (request, bypasses) in &mut self.waiting {
            let count = bypasses.entry(entered.node).or_default();
            *count += 1;
            self.bypasses_most = self.bypasses_most.max(*count);
            if *count > BYPASSES_MAX {
                return Err(format!(
                    "expected at most {BYPASSES_MAX} entries of another before {request}, \
                     which all its arbiters know; {} has entered {count} times",
                    entered.node
                ));
            }
        }

        Ok(())
    }

    /// Starts to count for the requests that all their arbiters know, and forgets those that no
    /// longer wait.
    fn track_waiting(&mut self, processes: &BTreeMap<NodeId, &Maekawa>) {
        let mut still_waiting = BTreeSet::new();
        for process in processes.values() {
            let Some(&Attempt { request, inside: false, .. }) = process.attempt() else { continue };
            still_waiting.insert(request);

            let knows_request = |arbiter: &NodeId| {
                let Some(process) = processes.get(arbiter) else { return false };
                process.granted() == Some(request) || process.arbiter.waits(request)
            };
            if process.request_set().iter().all(knows_request) {
                self.waiting.entry(request).or_default();
            }
        }
        self.waiting.retain(|request, _| still_waiting.contains(request));
    }
}
