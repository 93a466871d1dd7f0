//! The invariants of all logs together (Wuu and Bernstein 1984).

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use synod_machine::NodeId;

use super::ReplicatedLog;

/// Checks that every row of every matrix is true: if the row of `k` at any process has the count
/// `t` for `j`, then `k` has the records of `j` up to `t`.
///
/// # Errors
/// The false entry, and the actual count of its process.
pub fn claims_are_true<T: Clone>(logs: &BTreeMap<NodeId, &ReplicatedLog<T>>) -> Result<(), String> {
    for (me, log) in logs {
        for (process, row) in log.clock().rows() {
            let Some(other) = logs.get(process) else { continue };
            for (author, count) in row.iter() {
                let found = other.clock().now().get(author);
                if count > found {
                    return Err(format!(
                        "the matrix of {me} shows that {process} has the records of {author} up to {count}, but it has them only up to {found}"
                    ));
                }
            }
        }
    }
    Ok(())
}

/// Checks that a log keeps only the records that some process is not known to have.
///
/// # Errors
/// A record that all processes are known to have.
pub fn nothing_is_kept_in_vain<T: Clone>(me: NodeId, log: &ReplicatedLog<T>) -> Result<(), String> {
    match log.records().iter().find(|(event, _)| log.clock().is_known_to_all(event)) {
        None => Ok(()),
        Some((event, _)) => Err(format!("{me} keeps the record {event}, which every row covers")),
    }
}
