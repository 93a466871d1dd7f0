//! The invariants of all processes together.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use synod_machine::NodeId;

use super::Process;

/// Mutual exclusion (Ricart and Agrawala 1981): at most one process is in its critical section.
///
/// # Errors
///
/// The two processes that are inside.
pub fn exclusion<'a>(processes: impl IntoIterator<Item = (NodeId, &'a Process)>) -> Result<(), String> {
    crate::mutex::describe::at_most_one_inside(processes)
}

/// Of any two processes, at most one has the other's permission. A process needs all permissions to
/// enter, so this gives mutual exclusion (Carvalho and Roucairol 1983).
///
/// # Errors
///
/// The two processes that have each other's permission.
pub fn one_permission_a_pair<'a>(
    processes: impl IntoIterator<Item = (NodeId, &'a Process)>,
) -> Result<(), String> {
    let processes: BTreeMap<NodeId, &Process> = processes.into_iter().collect();
    for (one, process) in &processes {
        let has_mine =
            |other: &&NodeId| processes.get(*other).is_some_and(|other| other.permissions.contains(one));
        if let Some(other) = process.permissions.iter().find(has_mine) {
            return Err(format!(
                "expected one of {one} and {other} to have the other's permission, found that both have"
            ));
        }
    }
    Ok(())
}
