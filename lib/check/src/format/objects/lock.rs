//! Locks with owners and fencing tokens, and plain ones.
//!
//! The owner is named by the operation, or is its client. A plain lock, Jepsen's mutex, can be
//! released by any client. A lock that was not obtained is a failed operation or the result
//! `false`. In our own notation the result of an acquisition may be its fencing token.

use super::super::Format;
use super::super::datum::Datum;
use super::super::log::Operation;
use super::keys::{Keying, Parts};
use super::{Converted, Object, has_failed, misfit};
use crate::specification::{ANYBODY, LockInput, LockOutput};

/// An operation of a lock.
///
/// # Errors
/// The operation does not fit this object.
pub fn lock(
    object: Object,
    format: Format,
    keying: Keying,
    operation: &Operation,
) -> Converted<LockInput, LockOutput> {
    let Parts { argument, answer, .. } = keying.split(operation)?;
    let owner = match argument.as_unsigned() {
        _ if object == Object::Mutex => ANYBODY,
        Some(owner) => owner,
        None => operation.client.0,
    };
    let is_refused = answer == Some(&Datum::Bool(false));
    let choose = |refused, granted| answer.map(|_| if is_refused { refused } else { granted });
    let (input, output) = match &*operation.function {
        "acquire" => {
            let token = answer.and_then(Datum::as_unsigned).filter(|_| format == Format::Lines);
            (LockInput::Acquire { owner }, choose(LockOutput::Busy, LockOutput::Acquired(token)))
        }
        "release" => (LockInput::Release { owner }, choose(LockOutput::NotHeld, LockOutput::Released)),
        "use" if object == Object::Lock => {
            let token =
                argument.as_unsigned().ok_or_else(|| misfit(operation, "a fencing token", argument))?;
            (LockInput::Use { token }, choose(LockOutput::Fenced, LockOutput::Used))
        }
        other => return Err(misfit(operation, "acquire or release", other)),
    };
    Ok((!has_failed(operation)).then_some((input, output)))
}
