//! [`Reason`]: the cause that a weakness promises, as a condition on a run.
//!
//! A property can be violated for many reasons, and shrinking finds the shortest. Two-phase commit
//! makes no progress while its coordinator is dead, but also while a participant is. A reason keeps
//! the search and the shrinking on the story that the weakness tells.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use synod_machine::NodeId;
use synod_sim::{Plan, Run, Shown, Timeline};

/// A condition that a violating run must meet to show a weakness.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Reason {
    /// The name of the weakness.
    pub weakness: &'static str,
    /// The condition, as a clause without a full stop.
    pub clause: &'static str,
    /// Whether a run meets the condition.
    pub holds: fn(&Witness<'_>) -> bool,
}

impl Reason {
    /// The reason of the weakness with that name.
    pub const fn new(weakness: &'static str, clause: &'static str, holds: fn(&Witness<'_>) -> bool) -> Self {
        Reason { weakness, clause, holds }
    }
}

/// A run that violates a property of a weakness.
pub struct Witness<'a> {
    /// Its plan.
    pub plan: &'a Plan,
    /// Its result.
    pub run: &'a Run,
    /// Repeats the run, and records it.
    repeat: &'a (dyn Fn() -> Timeline + Sync),
    timeline: OnceCell<Timeline>,
}

impl<'a> Witness<'a> {
    pub(super) fn new(plan: &'a Plan, run: &'a Run, repeat: &'a (dyn Fn() -> Timeline + Sync)) -> Self {
        Witness { plan, run, repeat, timeline: OnceCell::new() }
    }

    /// A count of the events that the run exercised.
    pub fn count(&self, name: &str) -> u64 {
        self.run.exercised.count(name)
    }

    /// The violated property.
    pub fn property(&self) -> &str {
        self.run.found.as_ref().map_or("", |found| &found.violation.property)
    }

    /// The nodes that the violation names.
    pub fn nodes(&self) -> &[NodeId] {
        self.run.found.as_ref().map_or(&[], |found| &found.violation.nodes)
    }

    /// All events of the run. The first call repeats the run, so counts are cheaper.
    pub fn timeline(&self) -> &Timeline {
        self.timeline.get_or_init(self.repeat)
    }

    /// The effects, as text, of the steps in which `to` received a message of `from`.
    pub fn effects_of_messages(&self, from: NodeId, to: NodeId) -> Vec<&str> {
        let (mut sent, mut all) = (BTreeSet::new(), Vec::new());
        for event in self.timeline().events() {
            let Shown::Step { node, cause, effects, sends, .. } = &event.shown else { continue };
            if *node == to && cause.is_some_and(|cause| sent.contains(&cause)) {
                all.extend(effects.iter().map(String::as_str));
            }
            if *node == from {
                sent.extend(sends.iter().map(|sent| sent.id));
            }
        }
        all
    }
}

impl std::fmt::Debug for Witness<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Witness").field("plan", self.plan).field("run", self.run).finish_non_exhaustive()
    }
}
