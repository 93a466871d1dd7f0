//! Decides grow-only sets, in time linear in the number of elements read.
//!
//! # The rule
//! Suppose each element is added once, none is removed, and reads return all elements. Then the
//! results alone determine the order. The read with fewer elements comes first, and an element was
//! added after the last read without it and before the first read with it. That gives every
//! operation a *stage*: the additions that a read is the first to show are one stage, and the reads
//! that show exactly these and all earlier elements are the next. Within a stage every order is
//! correct, and between stages only this one. So a history is linearizable if and only if the
//! results form a growing sequence, and no operation returned before the invocation of one with an
//! earlier stage.
//!
//! An addition without a response that no read shows need not have happened.
//!
//! # What it gives
//! The verdict, the shortest impossible prefix, by bisection, and two or three operations that
//! contradict each other. A search would have to keep every set of additions in flight, and copy
//! the set for each of them.

use super::spans::{NEVER, spans_of};
use crate::hashing::FastMap;
use crate::history::{Event, OperationId};
use crate::specification::{Growth, HistoryOf, Specification};
use crate::verdict::Possibility;

/// An operation with the positions of its ends among the events, counted from 1.
#[derive(Debug)]
struct Span {
    operation: usize,
    growth: Growth,
    invoked: usize,
    returned: usize,
}

/// The operations on a grow-only set.
pub(super) struct GrowOnlySet {
    spans: Vec<Span>,
    elements: usize,
}

/// Why events are impossible, and the operations whose responses show it, whatever the others did.
#[derive(Debug)]
pub(super) struct Conflict {
    reason: Reason,
    pub operations: Vec<usize>,
}

impl Conflict {
    /// The conflict in the words of a violation. `describe` puts an operation into words.
    pub fn objection(&self, describe: &dyn Fn(usize) -> String) -> Possibility {
        let any = |when: &str, index: usize| format!("any {when} `{}`", describe(self.operations[index]));
        let after = |index: usize| (any("after", index), vec![OperationId(self.operations[index] as u64)]);
        let ((state, taken_effect), objection) = match self.reason {
            Reason::Missing => (after(0), "it would have shown the element that was added"),
            Reason::TooEarly => ((any("before", 1), Vec::new()), "it would not have shown that element"),
            Reason::Unknown => {
                (("any that was possible".to_owned(), Vec::new()), "it would have shown only added elements")
            }
            Reason::Shrunk => (after(0), "it would have shown all elements of that read"),
            Reason::Disordered => (after(1), "it would also have shown the elements added before"),
        };
        Possibility { state, taken_effect, objection: objection.to_owned() }
    }
}

/// The kinds of conflicts.
#[derive(Clone, Copy, Debug)]
enum Reason {
    /// An addition returned before the invocation of a read that does not show it.
    Missing,
    /// A read returned before the invocation of an addition that it shows.
    TooEarly,
    /// A read shows an element that nobody adds.
    Unknown,
    /// A read lacks elements of an earlier read, or each of two reads lacks an element of the
    /// other.
    Shrunk,
    /// An addition returned before the invocation of another one that a read shows without it.
    Disordered,
}

impl GrowOnlySet {
    /// The operations of one part of the object; `None` if there are others than additions and
    /// reads of all elements.
    pub fn new<S: Specification>(spec: &S, history: &HistoryOf<S>, events: &[Event]) -> Option<Self> {
        // Most objects are not grow-only sets, which the first operation already shows.
        spec.growth(&[history.action(events.first()?.operation())])?;
        let span =
            |(operation, invoked, returned)| Span { operation, growth: Growth::Nothing, invoked, returned };
        let mut spans: Vec<Span> = spans_of(events).into_iter().map(span).collect();
        let growth = spec.growth(&Vec::from_iter(spans.iter().map(|span| history.action(span.operation))))?;
        assert_eq!(growth.len(), spans.len(), "expected the growth of each operation");
        let greatest = growth.iter().filter_map(|growth| match growth {
            Growth::Adds(element) => Some(element),
            Growth::Shows(elements) => elements.iter().max(),
            Growth::Nothing => None,
        });
        let elements = greatest.max().map_or(0, |greatest| greatest + 1);
        spans.iter_mut().zip(growth).for_each(|(span, growth)| span.growth = growth);
        Some(Self { spans, elements })
    }

    /// The conflict that makes the first `len` events impossible.
    pub fn conflict(&self, len: usize) -> Option<Conflict> {
        let conflict = |reason, spans: &[usize]| {
            Some(Conflict {
                reason,
                operations: spans.iter().map(|&span| self.spans[span].operation).collect(),
            })
        };
        let within = || self.spans.iter().enumerate().take_while(move |(_, span)| span.invoked <= len);
        let mut reads: Vec<(usize, &[usize])> = within()
            .filter(|(_, span)| span.returned <= len)
            .filter_map(|(index, span)| match &span.growth {
                Growth::Shows(elements) => Some((index, elements.as_slice())),
                _ => None,
            })
            .collect();
        reads.sort_by_key(|(_, elements)| elements.len());
        // By element, the first read that shows it, as an index into the sorted reads; and the
        // stage of each read.
        let mut first_shown = vec![NEVER; self.elements];
        let mut stages: Vec<usize> = Vec::with_capacity(reads.len());
        for (rank, (read, elements)) in reads.iter().enumerate() {
            let known = elements.iter().filter(|element| first_shown[**element] != NEVER).count();
            let before = rank.checked_sub(1).map(|before| reads[before]);
            if let Some((other, _)) = before.filter(|(_, shown)| known != shown.len()) {
                let mut both = [other, *read];
                both.sort_by_key(|&span| self.spans[span].returned);
                return conflict(Reason::Shrunk, &both);
            }
            let stage = match before {
                Some((_, shown)) if shown.len() == elements.len() => stages[rank - 1],
                _ => 2 * rank + 1,
            };
            stages.push(stage);
            for element in *elements {
                first_shown[*element] = first_shown[*element].min(rank);
            }
        }
        let stage_of_read: FastMap<usize, usize> =
            reads.iter().map(|(read, _)| *read).zip(stages.iter().copied()).collect();
        let mut is_added = vec![false; self.elements];
        let stage = |index: usize, span: &Span| match span.growth {
            Growth::Adds(element) => match first_shown[element] {
                // It was not observed and may not have happened.
                NEVER if span.returned > len => None,
                NEVER => Some(2 * reads.len() + 2),
                rank => Some(stages[rank] - 1),
            },
            _ => stage_of_read.get(&index).copied(),
        };
        // An operation that returned earlier must not have a later stage.
        let mut returns: Vec<(usize, usize)> = within().map(|(index, span)| (span.returned, index)).collect();
        returns.sort_unstable();
        let mut returns = returns.into_iter().peekable();
        let mut latest: Option<(usize, usize)> = None;
        for (index, span) in within() {
            while let Some((_, over)) = returns.next_if(|(returned, _)| *returned < span.invoked) {
                let over = stage(over, &self.spans[over]).map(|stage| (stage, over));
                latest = latest.max(over);
            }
            if let Growth::Adds(element) = span.growth {
                is_added[element] = true;
            }
            let Some(own) = stage(index, span) else { continue };
            let Some((_, over)) = latest.filter(|(stage, _)| *stage > own) else { continue };
            return match (&self.spans[over].growth, &span.growth) {
                (Growth::Adds(_), Growth::Adds(element)) => {
                    let (witness, _) = reads[first_shown[*element]];
                    conflict(Reason::Disordered, &[over, index, witness])
                }
                (Growth::Adds(_), _) => conflict(Reason::Missing, &[over, index]),
                (_, Growth::Adds(_)) => conflict(Reason::TooEarly, &[over, index]),
                _ => conflict(Reason::Shrunk, &[over, index]),
            };
        }
        let unknown = reads.iter().find(|(_, elements)| elements.iter().any(|element| !is_added[*element]));
        unknown.and_then(|(read, _)| conflict(Reason::Unknown, &[*read]))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::random_histories::{agree, chaos};
    use crate::specification::{Set, SetInput, SetOutput};

    // Guarantee (checkers): The fast checker for grow-only sets agrees with the definition of
    // linearizability.
    #[test]
    fn the_stages_say_what_the_definition_says_and_find_the_return_that_the_search_finds() {
        agree(&Set::default(), 3, |random| {
            let additions = 1 + random.below(4);
            chaos(random, |random, number| {
                if number < additions {
                    return (SetInput::Add(number), SetOutput::Changed(true));
                }
                // A read shows the first elements; some have one more or less, or one that nobody
                // adds.
                let mut shown: BTreeSet<u64> = (0..random.below(additions + 1)).collect();
                let other = random.below(additions + number % 2);
                if random.below(3) == 0 && !shown.remove(&other) {
                    shown.insert(other);
                }
                (SetInput::Elements, SetOutput::Elements(shown))
            })
        });
    }
}
