//! [`Weight`]: how much a step matters to a reader. Traces and diagrams take it from here.

use crate::{Effect, Input, Machine};

/// How much a step matters to a reader, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Weight {
    /// The step only keeps things running: a heartbeat or its answer, an idle timer, a sync, a link
    /// notice, or a refused command.
    Routine,
    /// Any other step.
    Plain,
    /// The node accepts a client's command.
    Command,
    /// The node changes its role.
    Role,
}

impl Weight {
    /// The weight that an input has by itself; see [`Weight::of_step`].
    pub fn of_input<M: Machine>(input: &Input<M>) -> Weight {
        match input {
            Input::Command { .. } => Weight::Command,
            Input::Start { .. } => Weight::Plain,
            Input::Receive { message, .. } if !M::is_routine_message(message) => Weight::Plain,
            _ => Weight::Routine,
        }
    }

    /// The weight of a step, given the [weight of its input](Weight::of_input).
    pub fn of_step<M: Machine>(input: Weight, effects: &[Effect<M>], changes_role: bool) -> Weight {
        let acts = effects.iter().any(|effect| match effect {
            Effect::Send { message, .. } => !M::is_routine_message(message),
            Effect::Reply { reply, .. } => !M::is_routine_reply(reply),
            Effect::Emit(event) => !M::is_routine_event(event),
            Effect::Write { .. } => true,
            _ => false,
        });
        let answers = effects.iter().any(|effect| matches!(effect, Effect::Reply { .. }));
        match input {
            _ if changes_role => Weight::Role,
            Weight::Command if answers && !acts => Weight::Routine,
            Weight::Routine if acts => Weight::Plain,
            input => input,
        }
    }

    /// The weight's name in traces.
    pub fn name(self) -> &'static str {
        match self {
            Weight::Routine => "routine",
            Weight::Plain => "plain",
            Weight::Command => "command",
            Weight::Role => "role",
        }
    }
}
