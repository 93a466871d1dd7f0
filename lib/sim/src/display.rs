//! Records and other trace events as short text.

use std::fmt::{self, Debug};

use synod_machine::{Effect, Fate, Input, Machine, Record, loss_name};

use crate::TraceEvent;
pub(crate) use crate::erased::short;
use crate::erased::{self, Erased};

/// An input.
pub(crate) fn input(input: &Input<Erased>) -> String {
    match input {
        Input::Start { saved } => format!("start with {} writes", saved.len()),
        Input::Receive { from, message } => format!("from {from} {}", short(message)),
        Input::Fire(timer) => named("timer", timer),
        Input::Command { id, command } => format!("command {} {}", id.0, short(command)),
        Input::Durable(ticket) => format!("durable to {}", ticket.0),
        Input::Done(done) => format!("done {}", short(done)),
        Input::Link { peer, up } => format!("link to {peer} {}", if *up { "up" } else { "down" }),
    }
}

/// An effect.
pub(crate) fn effect(effect: &Effect<Erased>) -> String {
    match effect {
        Effect::Send { to, message, after: None } => format!("send {to} {}", short(message)),
        Effect::Send { to, message, after: Some(ticket) } => {
            format!("after {} send {to} {}", ticket.0, short(message))
        }
        Effect::Reply { id, reply, after: None } => format!("reply {} {}", id.0, short(reply)),
        Effect::Reply { id, reply, after: Some(ticket) } => {
            format!("after {} reply {} {}", ticket.0, id.0, short(reply))
        }
        Effect::Emit(event) => format!("emit {}", short(event)),
        Effect::Arm { timer, least, most } if least == most => format!("{} {least:?}", named("arm", timer)),
        Effect::Arm { timer, least, most } => format!("{} {least:?} to {most:?}", named("arm", timer)),
        Effect::Disarm(timer) => named("disarm", timer),
        Effect::Write { ticket, write } => format!("write {} {}", ticket.0, short(write)),
        Effect::Forget { before } => format!("forget before {}", before.0),
        Effect::Work(job) => format!("work {}", short(job)),
        Effect::Note { name, value } => format!("note {name} {value}"),
    }
}

/// A message's fate.
pub(crate) fn fate(fate: &Fate) -> String {
    match fate {
        Fate::Delivered(_) => "delivered".to_owned(),
        Fate::Dropped(loss) => format!("DROPPED {}", loss_name(*loss)),
        Fate::Blocked(fault) => format!("BLOCKED f{fault}"),
        Fate::Duplicated(records) => format!("delivered {} times", records.len()),
        Fate::InFlight => "in flight".to_owned(),
    }
}

impl<M: Machine> Debug for TraceEvent<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_event(&erased::event(self), f)
    }
}

fn write_event(event: &TraceEvent<Erased>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match event {
        TraceEvent::Record { record, .. } => {
            let Record { number, node, time, effects, .. } = record;
            write!(f, "e{number} {time} {node} {} =>", input(&record.input))?;
            effects.iter().try_for_each(|asked| write!(f, " {};", effect(asked)))
        }
        TraceEvent::Fate { time, id, from, to, fate: end } => {
            write!(f, "{time} {id} {from} -> {to} {}", fate(end))
        }
        TraceEvent::World { time, node, kind, what } => {
            write!(f, "{time} {kind}")?;
            if let Some(node) = node {
                write!(f, " {node}")?;
            }
            write!(f, " {what}")
        }
    }
}

/// A verb with a timer's name. If a machine has only one, it needs no name.
pub(crate) fn named(what: &str, timer: &dyn Debug) -> String {
    let name = short(timer);
    if name == "()" { what.to_owned() } else { format!("{what} {name}") }
}
