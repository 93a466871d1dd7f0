//! Decides first-in-first-out queues with distinct elements, in linear time apart from sorting.
//!
//! # The rule
//! Suppose that every operation has a response and no element is enqueued twice. Then a history is
//! linearizable unless it has one of four patterns (Henzinger, Sezgin and Vafeiadis,
//! "Aspect-oriented linearizability proofs", 2013):
//!
//! 1. A dequeue returns an element whose enqueue has not been invoked.
//! 2. Two dequeues return the same element.
//! 3. An element overtakes another one: it is enqueued strictly later and dequeued strictly
//!    earlier.
//! 4. A dequeue finds the queue empty, although at each moment of it some element is *certainly
//!    present*: its enqueue has returned, and its dequeue has not been invoked.
//!
//! Without these patterns an order is built. Each empty dequeue gets a moment at which no element
//! is certainly present. The next element is the one whose enqueue must be over first, unless
//! another element must leave before that one can. Every operation takes effect as early as this
//! order allows.
//!
//! # Operations without a response
//! An enqueue without a response happened only if a dequeue returned its element. A dequeue without
//! a response may remove an element that no other dequeue returned. The earliest such dequeue gets
//! the element whose enqueue returned first, and so on. No other assignment is better: an element
//! that was enqueued earlier has more elements behind it, and is certainly present for longer.
//!
//! # What it gives
//! The verdict, the shortest impossible prefix by bisection, an order if there is one, and
//! otherwise the operations of the pattern. A search would have to keep every order of concurrent
//! enqueues until their elements leave.

use std::collections::VecDeque;

use super::spans::{NEVER, spans_of};
use crate::hashing::FastMap;
use crate::history::Event;
use crate::specification::{HistoryOf, Queueing, Specification};
use crate::verdict::Possibility;

/// An operation with the positions of its ends among the events, counted from 1.
#[derive(Clone, Copy, Debug)]
struct Span {
    operation: usize,
    effect: Queueing,
    invoked: usize,
    returned: usize,
}

/// An element that was in the queue.
#[derive(Clone, Copy, Debug)]
struct Element {
    enqueue: Span,
    dequeue: Option<Span>,
}

impl Element {
    /// The position before which it entered the queue.
    fn in_by(&self) -> usize {
        self.enqueue.returned.min(self.out_by())
    }

    /// The position before which it cannot have left.
    fn stays_until(&self) -> usize {
        self.dequeue.map_or(NEVER, |dequeue| dequeue.invoked)
    }

    /// The position before which it left.
    fn out_by(&self) -> usize {
        self.dequeue.map_or(NEVER, |dequeue| dequeue.returned)
    }
}

/// The operations on a queue with distinct elements.
pub(super) struct FifoQueue {
    /// In the order of their invocations.
    spans: Vec<Span>,
}

/// Why events are impossible.
#[derive(Debug)]
pub(super) struct Conflict {
    pattern: Pattern,
    /// The operations that show it, whenever the others returned.
    pub operations: Vec<usize>,
}

/// The four patterns, with the operations that their sentences name. `open` is the number of
/// earlier elements that dequeues without a response may have removed.
#[derive(Clone, Copy, Debug)]
enum Pattern {
    NotEnqueued { dequeue: usize },
    Twice { dequeue: usize },
    Overtaken { ahead: usize, behind: usize, dequeue: usize, open: usize },
    NotEmpty { first: usize, count: usize, open: usize },
}

impl FifoQueue {
    /// The operations of one part of the object; `None` if it is not such a queue.
    pub fn new<S: Specification>(spec: &S, history: &HistoryOf<S>, events: &[Event]) -> Option<Self> {
        // Most objects are not queues, which the first operation already shows.
        spec.queueing(&[history.action(events.first()?.operation())])?;
        let span = |(operation, invoked, returned)| Span {
            operation,
            effect: Queueing::MayDequeue,
            invoked,
            returned,
        };
        let mut spans: Vec<Span> = spans_of(events).into_iter().map(span).collect();
        let effects =
            spec.queueing(&Vec::from_iter(spans.iter().map(|span| history.action(span.operation))))?;
        assert_eq!(effects.len(), spans.len(), "expected the effect of each operation");
        spans.iter_mut().zip(effects).for_each(|(span, effect)| span.effect = effect);
        Some(Self { spans })
    }

    /// An order of operations that explains the first `len` events, or the reason why there is
    /// none.
    pub fn decide(&self, len: usize) -> Result<Vec<usize>, Conflict> {
        let spans = self.spans.iter().take_while(|span| span.invoked <= len).map(|&span| match span.effect {
            _ if span.returned <= len => span,
            Queueing::Enqueues(_) => Span { returned: NEVER, ..span },
            _ => Span { returned: NEVER, effect: Queueing::MayDequeue, ..span },
        });
        let spans: Vec<Span> = spans.collect();
        let elements = elements(&spans)?;
        let line = line_up(&elements)?;
        let order = order(&line, &empty_moments(&spans, &elements)?);
        assert!(is_fifo(&order), "expected the order of a queue");
        Ok(order.into_iter().map(|span| span.operation).collect())
    }
}

/// The elements that were in the queue, each with its dequeue, sorted by [`Element::in_by`].
fn elements(spans: &[Span]) -> Result<Vec<Element>, Conflict> {
    let mut by_number: FastMap<usize, Element> = FastMap::default();
    for &enqueue in spans {
        if let Queueing::Enqueues(number) = enqueue.effect {
            by_number.insert(number, Element { enqueue, dequeue: None });
        }
    }
    for &span in spans {
        let Queueing::Dequeues(number) = span.effect else { continue };
        let Some(element) = by_number.get_mut(&number).filter(|it| it.enqueue.invoked < span.returned) else {
            let pattern = Pattern::NotEnqueued { dequeue: span.operation };
            return Err(Conflict { pattern, operations: vec![span.operation] });
        };
        if let Some(other) = element.dequeue.replace(span) {
            let pattern = Pattern::Twice { dequeue: other.operation };
            return Err(Conflict { pattern, operations: vec![other.operation, span.operation] });
        }
    }
    let mut elements: Vec<Element> = by_number.into_values().filter(|it| it.in_by() != NEVER).collect();
    elements.sort_unstable_by_key(Element::in_by);
    let open = spans.iter().filter(|span| span.effect == Queueing::MayDequeue);
    for (element, &dequeue) in elements.iter_mut().filter(|it| it.dequeue.is_none()).zip(open) {
        element.dequeue = Some(dequeue);
    }
    Ok(elements)
}

/// The elements in the order in which they pass through the queue.
fn line_up(elements: &[Element]) -> Result<Vec<&Element>, Conflict> {
    let mut leaving: Vec<usize> = (0..elements.len()).collect();
    leaving.sort_by_key(|&index| elements[index].out_by());
    let (mut entering, mut leaving) = ((0..elements.len()).peekable(), leaving.into_iter().peekable());
    let (mut line, mut is_placed) = (Vec::with_capacity(elements.len()), vec![false; elements.len()]);
    loop {
        while entering.next_if(|&index| is_placed[index]).is_some() {}
        while leaving.next_if(|&index| is_placed[index]).is_some() {}
        let (Some(&first_in), Some(&first_out)) = (entering.peek(), leaving.peek()) else { return Ok(line) };
        let (ahead, behind) = (&elements[first_in], &elements[first_out]);
        let next = match behind.dequeue.filter(|dequeue| dequeue.returned < ahead.stays_until()) {
            None => first_in,
            Some(_) if behind.enqueue.invoked < ahead.in_by() => first_out,
            Some(Span { operation: dequeue, .. }) => {
                let (ahead, behind) = (ahead.enqueue.operation, behind.enqueue.operation);
                let (mut operations, open) = proof_of_presence(elements, &[first_in]);
                operations.extend([behind, dequeue]);
                return Err(Conflict {
                    pattern: Pattern::Overtaken { ahead, behind, dequeue, open },
                    operations,
                });
            }
        };
        is_placed[next] = true;
        line.push(&elements[next]);
    }
}

/// For each empty dequeue, the position of an event after which no element is certainly present.
fn empty_moments(spans: &[Span], elements: &[Element]) -> Result<Vec<(usize, Span)>, Conflict> {
    let mut moments = Vec::new();
    // The moment only moves forward, since the dequeues are in the order of their invocations.
    // `chain` has the elements that moved it, and `longest` the entered element that stays longest.
    let (mut moment, mut chain, mut entered) = (0, Vec::<usize>::new(), 0);
    let mut longest: Option<usize> = None;
    for &span in spans.iter().filter(|span| span.effect == Queueing::FindsEmpty) {
        moment = moment.max(span.invoked);
        while moment < span.returned {
            while elements.get(entered).is_some_and(|element| element.in_by() <= moment) {
                if longest.is_none_or(|it| elements[it].stays_until() < elements[entered].stays_until()) {
                    longest = Some(entered);
                }
                entered += 1;
            }
            let Some(present) = longest.filter(|&it| elements[it].stays_until() > moment) else { break };
            moment = elements[present].stays_until();
            chain.push(present);
        }
        if moment >= span.returned {
            chain.retain(|&index| elements[index].stays_until() > span.invoked);
            let last = chain.partition_point(|&index| elements[index].stays_until() < span.returned);
            chain.truncate(last + 1);
            let (mut operations, open) = proof_of_presence(elements, &chain);
            let pattern =
                Pattern::NotEmpty { first: elements[chain[0]].enqueue.operation, count: chain.len(), open };
            operations.push(span.operation);
            return Err(Conflict { pattern, operations });
        }
        moments.push((moment, span));
    }
    Ok(moments)
}

/// The operations that prove for how long these elements were in the queue. If no response shows
/// that an element left, they include the earlier elements that use up the dequeues without a
/// response. Also returns the number of those elements.
fn proof_of_presence(elements: &[Element], present: &[usize]) -> (Vec<usize>, usize) {
    let is_unclaimed = |element: &Element| element.out_by() == NEVER;
    let last = present.iter().copied().filter(|&index| is_unclaimed(&elements[index])).max();
    let earlier = elements[..last.unwrap_or(0)].iter().filter(|it| is_unclaimed(it) && it.dequeue.is_some());
    let open = earlier.clone().count();
    let all = earlier.chain(present.iter().map(|&index| &elements[index]));
    let spans = all.flat_map(|it| [Some(it.enqueue), it.dequeue.filter(|_| !is_unclaimed(it))]);
    (spans.flatten().map(|span| span.operation).collect(), open)
}

/// All operations that take effect, each as early as possible.
fn order(line: &[&Element], empties: &[(usize, Span)]) -> Vec<Span> {
    let mut points: Vec<(usize, Span)> = Vec::with_capacity(2 * line.len() + empties.len());
    let mut empties = empties.iter().copied().peekable();
    let (mut entered, mut left) = (0, 0);
    for element in line {
        while let Some(empty) = empties.next_if(|(moment, _)| *moment < element.in_by()) {
            entered = entered.max(empty.0);
            points.push(empty);
        }
        entered = entered.max(element.enqueue.invoked);
        points.push((entered, element.enqueue));
        if let Some(dequeue) = element.dequeue {
            left = left.max(entered).max(dequeue.invoked);
            points.push((left, dequeue));
        }
    }
    points.extend(empties);
    assert!(
        points.iter().all(|(point, span)| (span.invoked..span.returned).contains(point)),
        "expected each operation to take effect between its ends"
    );
    points.sort_by_key(|(point, _)| *point);
    points.into_iter().map(|(_, span)| span).collect()
}

/// Whether a queue would have given these responses in this order.
fn is_fifo(order: &[Span]) -> bool {
    let mut queue = VecDeque::new();
    order.iter().all(|span| match span.effect {
        Queueing::Enqueues(element) => {
            queue.push_back(element);
            true
        }
        Queueing::Dequeues(element) => queue.pop_front() == Some(element),
        Queueing::FindsEmpty => queue.is_empty(),
        Queueing::MayDequeue => queue.pop_front().is_some(),
    })
}

impl Conflict {
    /// Whether the conflict rests on the responses of the other dequeues: without its response, any
    /// of them could have removed an element.
    pub fn needs_answers(&self) -> bool {
        matches!(self.pattern, Pattern::Overtaken { .. } | Pattern::NotEmpty { .. })
    }

    /// The conflict in the words of a violation. `describe` puts an operation into words.
    pub fn objection(&self, describe: &dyn Fn(usize) -> String) -> Possibility {
        let objection = match self.pattern {
            Pattern::NotEnqueued { dequeue } => {
                format!("`{}` returned a value that no client had begun to enqueue", describe(dequeue))
            }
            Pattern::Twice { dequeue } => {
                format!("`{}` happened twice, and the value was enqueued once", describe(dequeue))
            }
            Pattern::Overtaken { ahead, behind, dequeue, open: 0 } => format!(
                "`{}` returned before `{}` was invoked, so its value was ahead in the queue. No dequeue can \
                 have removed that value before `{}` returned",
                describe(ahead),
                describe(behind),
                describe(dequeue)
            ),
            Pattern::Overtaken { behind, dequeue, open, .. } => format!(
                "{} values were ahead in the queue, since their enqueues returned before `{}` was invoked. The \
                 dequeues in flight or without a response can have removed only {open} of them before `{}` returned",
                open + 1,
                describe(behind),
                describe(dequeue)
            ),
            Pattern::NotEmpty { first, count: 1, open: 0 } => format!(
                "The value of `{}` was in the queue from the invocation of the empty dequeue until its return",
                describe(first)
            ),
            Pattern::NotEmpty { first, open: 0, .. } => format!(
                "The queue held a value at every moment of the empty dequeue, beginning with that of `{}`",
                describe(first)
            ),
            Pattern::NotEmpty { .. } => {
                "The queue held a value at every moment of the empty dequeue, even if each \
                 dequeue in flight or without a response removed one at once"
                    .to_owned()
            }
        };
        Possibility { state: String::new(), taken_effect: Vec::new(), objection }
    }
}

#[cfg(test)]
mod tests {
    use super::super::checker::{Checker, Stop};
    use super::super::problem::HistoryProblem;
    use super::super::random_histories::{chaos, decide};
    use super::super::{Effort, brute_force};
    use super::*;
    use crate::generate::{self, Random, Shape};
    use crate::specification::{Queue, QueueInput, QueueOutput};

    type QueueHistory = HistoryOf<Queue<u64>>;

    /// Returns whether the history is linearizable, after replaying the order if it is.
    fn is_explained(history: &QueueHistory) -> bool {
        let (spec, events) = (Queue::default(), history.events());
        let queue = FifoQueue::new(&spec, history, events).expect("the values are distinct");
        let Ok(order) = queue.decide(events.len()) else { return false };
        let step =
            |state, &index: &usize| spec.step(&state, history.action(index).0, history.action(index).1);
        assert!(order.iter().try_fold(spec.initial(), step).is_some(), "{order:?} of {history:?}");
        assert!(events.iter().filter_map(|event| event.returned()).all(|index| order.contains(&index)));
        true
    }

    // Guarantee (checkers): The fast checker for queues agrees with the definition of
    // linearizability.
    #[test]
    fn the_four_patterns_agree_with_the_definition() {
        let (mut random, mut counts) = (Random::new(1), [0; 2]);
        for _ in 0..4_000 {
            let enqueues = 1 + random.below(3);
            let history = chaos(&mut random, |random, number| {
                if number < enqueues {
                    return (QueueInput::Enqueue(number), QueueOutput::Enqueued);
                }
                let taken = (random.below(3) > 0).then(|| random.below(enqueues));
                (QueueInput::Dequeue, QueueOutput::Dequeued(taken))
            });
            let expected = brute_force::is_linearizable(&Queue::default(), &history);
            assert_eq!(is_explained(&history), expected, "{history:?}");
            counts[usize::from(expected)] += 1;
        }
        assert!(counts.iter().all(|count| *count > 500), "both verdicts must be exercised: {counts:?}");
    }

    /// Whether the general search, which keeps every configuration, explains the first `len`
    /// events.
    fn is_found(history: &QueueHistory, len: usize) -> bool {
        let is_late = Vec::from_iter(history.positions().iter().map(|(_, returned)| *returned >= len));
        let (spec, prefix) = (Queue::default(), history.without_answers(&is_late));
        let problem = HistoryProblem::new(&spec, &prefix);
        let checker = Checker::new(&problem, None, Effort::default());
        match checker.advance(&mut checker.begin(checker.limits), &prefix.events()[..len], usize::MAX) {
            Stop::Done => true,
            Stop::Ended(verdict) if verdict.is_violation() => false,
            _ => panic!("expected the search to end within its limits"),
        }
    }

    /// Two dequeues of a correct history exchange their responses.
    #[test]
    fn the_first_impossible_return_is_the_one_that_the_search_finds() {
        let (spec, mut random, mut counts) = (Queue::default(), Random::new(2), [0; 2]);
        for seed in 0..200 {
            let shape = Shape { seed, clients: 2 + seed % 3, operations: 9, lost_per_mille: 60 * (seed % 3) };
            let mut history = generate::queue(shape);
            let taken = |index| match history.action(index).1 {
                Some(output @ QueueOutput::Dequeued(_)) => Some((index, *output)),
                _ => None,
            };
            let dequeues: Vec<_> = (0..history.len()).filter_map(taken).collect();
            if !dequeues.is_empty() {
                let [one, other] = [(); 2].map(|()| dequeues[random.below(dequeues.len() as u64) as usize]);
                history =
                    generate::with_output(&generate::with_output(&history, one.0, other.1), other.0, one.1);
            }
            let is_linearizable = is_found(&history, history.events().len());
            assert_eq!(is_explained(&history), is_linearizable, "seed {seed}");
            counts[usize::from(is_linearizable)] += 1;
            if let Some(position) = decide(&spec, &history) {
                assert!(is_found(&history, position) && !is_found(&history, position + 1), "seed {seed}");
            }
        }
        assert!(counts.iter().all(|count| *count > 20), "both verdicts must be exercised: {counts:?}");
    }
}
