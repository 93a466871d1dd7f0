//! The former names of public items, which released programs may use.

#![allow(missing_docs, reason = "each item is documented under its new name")]

use synod_machine::NodeId;

use crate::explore::{Explorable, History, Observation, Path, SmallWorld, StateView};
use crate::{Hunt, Plan, PlanError, Subject, Timeline, TraceEvent, World};

#[deprecated(note = "renamed to ClusterView")]
pub type View<'a, S> = crate::ClusterView<'a, S>;
#[deprecated(note = "renamed to Coverage")]
pub type Exercised = crate::Coverage;
#[deprecated(note = "renamed to EnsembleSubject")]
pub type Staged<E> = crate::EnsembleSubject<E>;
#[deprecated(note = "renamed to ExplainedHunt")]
pub type Inquiry = crate::ExplainedHunt;
#[deprecated(note = "renamed to FaultKind")]
pub type What = crate::FaultKind;
#[deprecated(note = "renamed to InputKind")]
pub type Given = crate::InputKind;
#[deprecated(note = "renamed to TextWriter")]
pub type Lines<W> = crate::TextWriter<W>;
#[deprecated(note = "renamed to Timeline")]
pub type Film = crate::Timeline;
#[deprecated(note = "renamed to TimelineEvent")]
pub type Shot = crate::TimelineEvent;
#[deprecated(note = "renamed to TraceEvent")]
pub type Moment<M> = crate::TraceEvent<M>;
#[deprecated(note = "renamed to CONNECTIONS_MAX")]
pub const LANES_MAX: u64 = crate::CONNECTIONS_MAX;
// The compiler ignores `deprecated` on re-exports, and traits have no other alias.
#[doc(hidden)]
pub use crate::PlanRunner as Runs;

#[deprecated(note = "renamed to hunt_and_explain")]
pub fn inquire<S: Subject>(
    hunt: &Hunt,
    plan: impl Fn(u64) -> Plan + Sync,
    make: impl Fn(&Plan) -> S + Sync,
) -> Result<crate::ExplainedHunt, PlanError> {
    crate::hunt_and_explain(hunt, plan, make)
}

pub(crate) mod explore {
    #[doc(hidden)]
    #[deprecated(note = "renamed to StateView")]
    pub type View<'a, M, H> = crate::explore::StateView<'a, M, H>;
    #[doc(hidden)]
    #[deprecated(note = "renamed to ActionKind")]
    pub type What = crate::explore::ActionKind;
}

impl<M: Explorable, H: History> SmallWorld<M, H> {
    #[doc(hidden)]
    #[deprecated(note = "renamed to trace_events")]
    pub fn moments(&self, path: &Path) -> Result<Vec<TraceEvent<M>>, String> {
        self.trace_events(path)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to with_history")]
    pub fn remembering(
        count: usize,
        boot: impl Fn(NodeId) -> M + Send + Sync + 'static,
        history: H,
        observe: impl Fn(&mut H, Observation<'_, M>) + Send + Sync + 'static,
    ) -> Self {
        SmallWorld::with_history(count, boot, history, observe)
    }
}

impl<'a, M: Explorable, H: History> StateView<'a, M, H> {
    #[doc(hidden)]
    #[deprecated(note = "renamed to history")]
    pub fn memory(&self) -> &'a H {
        self.history()
    }
}

impl Timeline {
    #[doc(hidden)]
    #[deprecated(note = "renamed to first_difference")]
    pub fn parting(&self, other: &Timeline) -> Option<usize> {
        self.first_difference(other)
    }
}

impl<S: Subject> World<S> {
    #[doc(hidden)]
    #[deprecated(note = "renamed to trace_events")]
    pub fn moments(&self) -> impl Iterator<Item = &TraceEvent<S::Machine>> {
        self.trace_events()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to timeline")]
    pub fn film(&self) -> Timeline {
        self.timeline()
    }
}
