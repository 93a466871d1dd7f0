//! The invariants of all processes together.

use alloc::format;
use alloc::string::String;

use synod_machine::NodeId;

use super::Process;

/// Mutual exclusion (Le Lann 1977): at most one process is in its critical section.
///
/// # Errors
///
/// The two processes that are inside.
pub fn exclusion<'a>(processes: impl IntoIterator<Item = (NodeId, &'a Process)>) -> Result<(), String> {
    crate::mutex::describe::at_most_one_inside(processes)
}

/// Never two tokens in use (Le Lann 1977): at most one process has a token. An outdated one may
/// still be in flight, and is refused wherever it arrives.
///
/// # Errors
///
/// The two tokens, and their holders.
pub fn one_token<'a>(processes: impl IntoIterator<Item = (NodeId, &'a Process)>) -> Result<(), String> {
    let mut tokens = processes.into_iter().filter_map(|(id, process)| Some((id, process.token()?)));
    match (tokens.next(), tokens.next()) {
        (Some((one, token)), Some((other, second))) => Err(format!(
            "expected one token in use, found {} at {one} and {} at {other}",
            token.number, second.number
        )),
        _ => Ok(()),
    }
}
