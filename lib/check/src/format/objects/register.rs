//! Registers, with and without compare-and-swap.
//!
//! A failed compare-and-swap did not happen, for whatever reason. The logs of Jepsen's tests are
//! more precise: if it failed for a reason other than the value, they name the reason (`:fail :cas
//! :timed-out`). So a failure without a reason is the observation of another value, and is checked.
//! This is not assumed of histories in EDN, JSON or plain text, since many tests record less there.
//! Nor is it assumed if reads or writes of the log failed without a reason too, since an
//! unreachable store looks the same.

use super::super::Format;
use super::super::datum::Datum;
use super::super::error::Fault;
use super::super::log::{Ending, Log, Operation};
use super::keys::{Keying, Parts};
use super::{Converted, Object, has_failed, misfit};
use crate::specification::{CasInput, CasOutput};

/// Whether in this log a compare-and-swap that failed without a reason has observed another value.
pub fn tells_refusals(log: &Log) -> bool {
    let fails_silently = |operation: &Operation| {
        &*operation.function != "cas" && matches!(operation.ending, Ending::Failed { error: None, .. })
    };
    log.format == Format::JepsenLog && !log.operations.iter().any(fails_silently)
}

/// An operation of a register. `object` says whether it may be a compare-and-swap, `tells_refusals`
/// whether one that failed without a reason is an observation ([`tells_refusals`]).
///
/// # Errors
/// The operation does not fit this object.
pub fn cas_register(
    object: Object,
    tells_refusals: bool,
    keying: Keying,
    operation: &Operation,
) -> Converted<CasInput<Datum>, CasOutput<Datum>> {
    let Parts { argument, answer, .. } = keying.split(operation)?;
    let is_refusal = tells_refusals
        && matches!(&operation.ending, Ending::Failed { error: None, value, .. } if *value == operation.argument);
    let (input, output) = match &*operation.function {
        "read" | "r" | "get" => (CasInput::Read, answer.cloned().map(CasOutput::Value)),
        "write" | "w" | "put" => (CasInput::Write(argument.clone()), answer.map(|_| CasOutput::Written)),
        "cas" if object == Object::CasRegister => {
            let (expected, new) = swap(operation, argument)?;
            let input = CasInput::CompareAndSwap { expected: expected.clone(), new: new.clone() };
            if is_refusal {
                return Ok(Some((input, Some(CasOutput::Swapped(false)))));
            }
            (input, answer.map(|answer| CasOutput::Swapped(*answer != Datum::Bool(false))))
        }
        other if object == Object::CasRegister => return Err(misfit(operation, "read, write or cas", other)),
        other => return Err(misfit(operation, "read or write", other)),
    };
    Ok((!has_failed(operation)).then_some((input, output)))
}

/// The expected and the new value of a compare-and-swap.
pub(super) fn swap<'a>(operation: &Operation, argument: &'a Datum) -> Result<(&'a Datum, &'a Datum), Fault> {
    argument.as_pair().ok_or_else(|| misfit(operation, "a compare-and-swap of `[expected new]`", argument))
}
