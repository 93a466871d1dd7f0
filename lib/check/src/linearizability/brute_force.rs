//! The definition of linearizability, evaluated for every order.
//!
//! It shares only the specification with the fast checker, which the tests compare with it. Its
//! cost is factorial: use it for histories of about ten operations.

use crate::specification::{HistoryOf, Specification};

/// Whether some order of the operations respects real time and the specification. Open operations
/// may be left out.
pub fn is_linearizable<S: Specification>(spec: &S, history: &HistoryOf<S>) -> bool {
    let left: Vec<_> = history.positions().into_iter().enumerate().collect();
    can_follow(spec, history, &spec.initial(), &left)
}

/// Whether the operations that are `left`, each with the positions of its ends, can follow a state.
fn can_follow<S: Specification>(
    spec: &S,
    history: &HistoryOf<S>,
    state: &S::State,
    left: &[(usize, (usize, usize))],
) -> bool {
    // The operation that returned first must precede every operation invoked after that return.
    let first_return = left.iter().map(|(_, (_, returned))| *returned).min().unwrap_or(usize::MAX);
    let can_be_next = |&(index, (invoked, _)): &(usize, (usize, usize))| {
        let (input, output) = history.action(index);
        let others = || left.iter().copied().filter(|other| other.0 != index).collect::<Vec<_>>();
        invoked < first_return
            && spec
                .step(state, input, output)
                .is_some_and(|after| can_follow(spec, history, &after, &others()))
    };
    first_return == usize::MAX || left.iter().any(can_be_next)
}
