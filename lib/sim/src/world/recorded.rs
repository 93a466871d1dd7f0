//! The recorded events of a world as a diagram and as a timeline.

use super::World;
use crate::diagram::Facts;
use crate::{Diagram, Subject, Timeline, TimelineEvent, erased};

impl<S: Subject> World<S> {
    /// Draws the recorded events; see [`World::keep`].
    pub fn draw(&self, diagram: &Diagram) -> String {
        diagram.draw_erased(&mut self.trace_events().map(erased::event), &self.facts())
    }

    /// The numbers of the recorded steps that the run's violation is about, in order.
    pub fn focus(&self) -> Vec<u64> {
        self.facts().focus(&mut self.trace_events().map(erased::event))
    }

    /// The timeline of the recorded events; see [`World::keep`] and [`World::keep_states`].
    #[expect(deprecated, reason = "the field keeps its public name")]
    pub fn timeline(&self) -> Timeline {
        let events = self.trace_events().map(|event| TimelineEvent::of(&erased::event(event)));
        Timeline { nodes: self.view().nodes().collect(), shots: events.collect() }
    }

    /// The facts for a diagram of the recorded events.
    fn facts(&self) -> Facts<'_> {
        Facts {
            violation: self.core.found.as_ref().map(|found| &found.violation),
            requests: &self.core.tracer.witness,
            roles: S::ROLES,
            dropped_by: Some(&self.core.tracer.dropped_by),
        }
    }
}
