//! The parts of `Describe` that all algorithms for mutual exclusion share: roles, commands, and the
//! checks of exclusion and order.
//!
//! A process shows whether it is inside or waits by its role letter. So the checks here work for
//! every algorithm without a further trait.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use synod_machine::{BrokenInvariant, Describe, NodeId, StateInvariant, TextError, words};

use super::{Command, Reply};

const INSIDE: char = 'I';
const WAITING: char = 'w';

pub(super) const ROLES: &[(char, &str)] = &[(INSIDE, "inside"), (WAITING, "waiting")];

pub(super) fn role_letter(is_inside: bool, waits: bool) -> char {
    match (is_inside, waits) {
        (true, _) => INSIDE,
        (false, true) => WAITING,
        (false, false) => '·',
    }
}

/// Whether a process of any of these algorithms is in its critical section.
pub fn is_inside(process: &impl Describe<Command = Command>) -> bool {
    process.role_letter() == INSIDE
}

/// Whether the client of a process waits to enter.
pub fn waits(process: &impl Describe<Command = Command>) -> bool {
    process.role_letter() == WAITING
}

pub(super) fn parse_command(name: &str) -> Result<Command, TextError> {
    match name {
        "enter" => Ok(Command::Enter),
        "leave" => Ok(Command::Leave),
        _ => Err(TextError::Unknown),
    }
}

/// Mutual exclusion: at most one process is in its critical section.
pub(super) const fn exclusion<P: Describe<Command = Command>>() -> StateInvariant<P> {
    StateInvariant { property: "exclusion", holds: |processes| at_most_one_inside(processes.iter().copied()) }
}

pub(super) fn at_most_one_inside<'a, P: Describe<Command = Command>>(
    processes: impl IntoIterator<Item = (NodeId, &'a P)>,
) -> Result<(), String> {
    let mut inside = processes.into_iter().filter(|(_, process)| is_inside(*process));
    let (Some((one, _)), Some((other, _))) = (inside.next(), inside.next()) else { return Ok(()) };
    Err(format!("{one} and {other} are in the critical section together"))
}

/// The stamp of the last request that entered the critical section, and its process; `None` before
/// the first entry.
pub(super) type LastEntry = Option<(u64, NodeId)>;

/// Checks after a step of `node` that processes enter in the order of (stamp, process). `inside` is
/// the stamp of its request if it is in the critical section.
pub(super) fn check_order(
    last: &mut LastEntry,
    node: NodeId,
    inside: Option<u64>,
) -> Result<(), BrokenInvariant> {
    let Some(stamp) = inside else { return Ok(()) };
    let entered = (stamp, node);
    let Some(before) = last.replace(entered) else { return Ok(()) };
    if before == entered {
        // The process is still inside.
        return Ok(());
    }
    in_order(before, entered).map_err(|sentence| BrokenInvariant::new("order", sentence))
}

/// Order (Lamport 1978, condition II): entries are granted in the order of (stamp, process). `last`
/// is the previous entry.
pub fn in_order(last: (u64, NodeId), entered: (u64, NodeId)) -> Result<(), String> {
    if last < entered {
        return Ok(());
    }
    let (before, first) = last;
    let (stamp, next) = entered;
    Err(format!("{next} entered with request {stamp} after {first} with the later request {before}"))
}

/// Processes as `[n1+n3]`.
pub(super) fn list<'a>(processes: impl IntoIterator<Item = &'a NodeId>) -> String {
    format!("[{}]", processes.into_iter().map(NodeId::to_string).collect::<Vec<_>>().join("+"))
}

// This table defines the `Debug` texts that traces and diagrams show.
words! {
    Command { Self::Enter => "enter"; Self::Leave => "leave"; }
    Reply { Self::Entered => "entered"; Self::Refused => "refused"; }
}
