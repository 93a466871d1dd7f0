//! What an error of the store means: damage makes the work wait, and any other ends the member.

use synod_storage::mvcc::StoreError;

use crate::level::exit_with;

/// Returns the value, or ends the member after any error of the store. It unwinds with the reason,
/// which the driver reports. There is no panic message or backtrace: a full disk is not a bug.
pub(super) fn expect_engine<T>(result: Result<T, StoreError>) -> T {
    result.unwrap_or_else(|error| exit_with(format!("the store cannot go on: {error}")))
}

/// The work has met damage, and has changed nothing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Damaged;

/// As [`expect_engine`], but damage does not end the member.
pub(super) fn unless_damaged<T>(result: Result<T, StoreError>) -> Result<T, Damaged> {
    match result {
        Err(error) if error.is_damage() => Err(Damaged),
        result => Ok(expect_engine(result)),
    }
}
