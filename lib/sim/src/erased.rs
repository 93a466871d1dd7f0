//! Trace events with texts in place of the machine's values.
//!
//! Diagrams, timelines and trace files only print these values. They work on erased events, so that
//! their code is compiled once, and not for every machine.

use std::fmt::{self, Debug, Write};

use synod_machine::{Context, Effect, Effects, Input, Machine, Needs, Record, View};

use crate::TraceEvent;

/// The `Debug` text of a value, and whether its machine calls it routine.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Text(String, bool);

impl Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Stands for any machine in an erased event.
pub(crate) enum Erased {}

impl Machine for Erased {
    type Message = Text;
    type Timer = Text;
    type Command = Text;
    type Reply = Text;
    type Event = Text;
    type Write = Text;
    type Job = Text;
    type Done = Text;
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, _: &Context<'_>, _: Input<Self>, _: &mut Effects<'_, Self>) {}
    fn inspect(&self, _: &mut View) {}

    fn is_routine_message(message: &Text) -> bool {
        message.1
    }

    fn is_routine_reply(reply: &Text) -> bool {
        reply.1
    }

    fn is_routine_event(event: &Text) -> bool {
        event.1
    }
}

/// Prints a value, in full or cut short.
type Print = fn(&dyn Debug) -> String;

/// Erases a record.
pub(crate) fn record<M: Machine>(record: &Record<M>, print: Print) -> Record<Erased> {
    let text = |value: &dyn Debug| Text(print(value), false);
    let sent = |message: &M::Message| Text(print(message), M::is_routine_message(message));
    let input = match &record.input {
        // Only the number of the writes is shown.
        Input::Start { saved } => Input::Start { saved: vec![Text(String::new(), false); saved.len()] },
        Input::Receive { from, message } => Input::Receive { from: *from, message: sent(message) },
        Input::Fire(timer) => Input::Fire(text(timer)),
        Input::Command { id, command } => Input::Command { id: *id, command: text(command) },
        Input::Durable(ticket) => Input::Durable(*ticket),
        Input::Done(done) => Input::Done(text(done)),
        &Input::Link { peer, up } => Input::Link { peer, up },
    };
    let mut effects = Vec::new();
    for effect in &record.effects {
        effects.push(match *effect {
            Effect::Send { to, ref message, after } => Effect::Send { to, message: sent(message), after },
            Effect::Reply { id, ref reply, after } => {
                Effect::Reply { id, reply: Text(print(reply), M::is_routine_reply(reply)), after }
            }
            Effect::Emit(ref event) => Effect::Emit(Text(print(event), M::is_routine_event(event))),
            Effect::Arm { ref timer, least, most } => Effect::Arm { timer: text(timer), least, most },
            Effect::Disarm(ref timer) => Effect::Disarm(text(timer)),
            Effect::Write { ticket, ref write } => Effect::Write { ticket, write: text(write) },
            Effect::Forget { before } => Effect::Forget { before },
            Effect::Work(ref job) => Effect::Work(text(job)),
            Effect::Note { name, value } => Effect::Note { name, value },
        });
    }
    let &Record { number, node, time, cause, first_send, .. } = record;
    Record { number, node, time, cause, input, effects, first_send }
}

/// Erases an event, and cuts long texts short.
pub(crate) fn event<M: Machine>(event: &TraceEvent<M>) -> TraceEvent<Erased> {
    match *event {
        TraceEvent::Record { record: ref typed, role, ref kinds, ref state } => {
            let record = record(typed, short);
            TraceEvent::Record { record, role, kinds: kinds.clone(), state: state.clone() }
        }
        TraceEvent::Fate { time, id, from, to, ref fate } => {
            TraceEvent::Fate { time, id, from, to, fate: fate.clone() }
        }
        TraceEvent::World { time, node, kind, ref what } => {
            TraceEvent::World { time, node, kind, what: what.clone() }
        }
    }
}

/// Longest text of one value.
const SHOWN_CHARS_MAX: usize = 120;

/// A value's debug form, cut off at [`SHOWN_CHARS_MAX`] without formatting the rest.
pub(crate) fn short(value: &dyn Debug) -> String {
    let mut cut = Cut { text: String::new(), left: SHOWN_CHARS_MAX };
    if write!(cut, "{value:?}").is_err() {
        cut.text.push('…');
    }
    cut.text
}

struct Cut {
    text: String,
    left: usize,
}

impl Write for Cut {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for c in text.chars() {
            self.left = self.left.checked_sub(1).ok_or(fmt::Error)?;
            self.text.push(c);
        }
        Ok(())
    }
}
