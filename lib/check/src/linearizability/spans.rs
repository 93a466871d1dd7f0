//! The span of each operation among a history's events, for the checkers that need no search.

use crate::hashing::FastMap;
use crate::history::Event;

/// The position of a return that never comes.
pub(super) const NEVER: usize = usize::MAX;

/// Each operation with the positions of its invocation and its return, in the order of invocations.
/// Positions count the events from 1.
pub(super) fn spans_of(events: &[Event]) -> Vec<(usize, usize, usize)> {
    let (mut spans, mut span_of) = (Vec::<(usize, usize, usize)>::new(), FastMap::<usize, usize>::default());
    for (event, position) in events.iter().zip(1..) {
        match span_of.insert(event.operation(), spans.len()) {
            Some(span) => spans[span].2 = position,
            None => spans.push((event.operation(), position, NEVER)),
        }
    }
    spans
}
