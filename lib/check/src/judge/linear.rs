//! Linearizability of a log, with the explanation worked out.

use std::cell::Cell;
use std::time::Duration;

use super::core::{self, Core, Weakening};
use super::objects::{self, Subject};
use super::{Explained, Question};
use crate::format::objects::{Keying, keying, typed};
use crate::format::{Fault, Log, Object};
use crate::history::{Event, History, Operation, OperationId, Outcome};
use crate::linearizability::{Effort, Limits, Part, TimeLimit, WitnessLimits, check_with, divide, witness};
use crate::specification::erased::AnyHistory;
use crate::verdict::{Verdict, Violation};

/// The longest time for explaining a violation, within the time limit.
const EXPLANATION_TIME_MAX: Duration = Duration::from_secs(3);

/// Judges a log, and explains a violation. Also returns orders that explain the log, or what came
/// before the violation.
pub(super) fn judge(
    log: &Log,
    object: Object,
    question: &Question<'_>,
) -> Result<(Explained, Vec<Vec<usize>>), Fault> {
    let mut verdict = None;
    // The longest histories are those of one register, which is faster with its own types.
    if matches!(object, Object::Register | Object::CasRegister) && keying(log) == Keying::Single {
        let (register, convert) = objects::register(log, object, Keying::Single);
        let found = check_with(&register, &typed(log, convert)?.history, question.effort);
        if !found.is_violation() && !question.wants_order {
            return Ok((Explained { judgement: found.into(), core: None }, Vec::new()));
        }
        verdict = Some(found);
    }
    let subject = &Subject::new(log, object)?;
    let (history, spec) = (&subject.history, subject.spec(&subject.history));
    let verdict = verdict.unwrap_or_else(|| check_with(&spec, history, question.effort));
    if let Verdict::Violation(violation) = verdict {
        return Ok(explain(subject, object, *violation, question.effort));
    }
    let order = |part: Part<'_>| {
        let found = witness(&spec, history, &part.events, WitnessLimits::default(), question.effort.time)?;
        Some(found.order.into_iter().map(|index| subject.sources[index]).collect())
    };
    let wants_order = question.wants_order && verdict.is_linearizable();
    let orders =
        if wants_order { divide(&spec, history).into_iter().filter_map(order).collect() } else { Vec::new() };
    Ok((Explained { judgement: verdict.into(), core: None }, orders))
}

/// Finds the core of a violation, and an order of what came before it.
fn explain(
    subject: &Subject,
    object: Object,
    violation: Violation,
    effort: Effort<'_>,
) -> (Explained, Vec<Vec<usize>>) {
    let takes_hints = matches!(object, Object::Etcd | Object::KeyValue | Object::Queue);
    let budget = TimeBudget::new(&effort);
    let blamed = Event::Returned(violation.operation.id.0 as usize);
    let parts = divide(&subject.spec(&subject.history), &subject.history);
    let events = &parts.iter().find(|part| part.events.contains(&blamed)).expect("it has returned").events;
    let (prefix, violation) = shortest(subject, events, violation, takes_hints, effort, &budget);
    let source = |index: usize| subject.sources[prefix.sources[index]];
    let search = core::Search {
        subject,
        history: &prefix.history,
        last: prefix.last,
        weakening: if object == Object::Etcd { Weakening::Late } else { Weakening::Unanswered },
        takes_hints,
        trial: Effort { limits: TRIAL_LIMITS, time: budget.limit, ..Effort::default() },
        has_time: &|operations| budget.allows(operations),
    };
    let core = search.core();
    let alike = core.alike.iter().map(|&(index, count)| (source(index), count)).collect();
    let core =
        Some(Core { operations: core.operations.iter().copied().map(source).collect(), alike, ..core });
    let order = explained(subject, events, &prefix, object, budget.limit);
    let orders = Vec::from_iter(order.map(|order| order.into_iter().map(source).collect()));
    (Explained { judgement: Verdict::Violation(Box::new(violation)).into(), core }, orders)
}

/// The shortest impossible prefix of the events of a part, and the violation at its end.
///
/// The checker has named that prefix already, unless it used the relaxed condition, or the
/// specification takes evidence from later answers. Then the search may have ended before the first
/// impossible return or after it, so that return is found by bisection.
fn shortest(
    subject: &Subject,
    events: &[Event],
    found: Violation,
    takes_hints: bool,
    effort: Effort<'_>,
    budget: &TimeBudget<'_>,
) -> (Prefix, Violation) {
    let history = &subject.history;
    let ends: Vec<usize> =
        (0..events.len()).filter(|&position| events[position].returned().is_some()).collect();
    let cut = |end: usize| Prefix::new(history, &events[..=ends[end]], events[ends[end]].operation());
    let judged = |end: usize| {
        let prefix = cut(end);
        check_with(&subject.spec(&prefix.history), &prefix.history, effort)
    };
    let at = ends.iter().position(|&end| events[end].operation() as u64 == found.operation.id.0);
    let at = at.expect("the events have the impossible return");
    let as_found = |found| (cut(at), renamed(found, &|index| subject.sources[index]));
    if !takes_hints && !found.even_if_repeated {
        return as_found(found);
    }
    // The prefix that ends at `high` is impossible, and the one that ends before `low` is not.
    let (mut low, mut high) = match judged(at) {
        Verdict::Violation(_) if at == 0 || !judged(at - 1).is_violation() => (at, at),
        Verdict::Violation(_) => (0, at),
        Verdict::Linearizable => (at + 1, ends.len() - 1),
        // There is no time to look any further.
        Verdict::Unknown(_) => (at, at),
    };
    while low < high && budget.allows(history.len()) {
        let middle = usize::midpoint(low, high);
        if judged(middle).is_violation() { high = middle } else { low = middle + 1 }
    }
    let prefix = cut(high);
    // The possible states are described without the evidence of the last operation itself.
    match check_with(&subject.spec(&prefix.before()), &prefix.history, effort) {
        Verdict::Violation(violation) if violation.operation.id.0 as usize == prefix.last => {
            let violation = renamed(*violation, &|index| subject.sources[prefix.sources[index]]);
            (prefix, violation)
        }
        _ => as_found(found),
    }
}

/// An order that explains what came before the last operation of a part.
///
/// Later answers say more about the operations in flight, such as which of two equal writes was
/// read. So an order of the whole part is tried first, with the last operation unanswered, and cut
/// to the prefix. If none is found (something else is wrong later on, or the search is too long),
/// the prefix is explained alone. For a queue, the answers of the dequeues in flight are tried
/// before that, since an order without them would give those dequeues other values.
fn explained(
    subject: &Subject,
    events: &[Event],
    prefix: &Prefix,
    object: Object,
    time: Option<TimeLimit<'_>>,
) -> Option<Vec<usize>> {
    let order = |history: &AnyHistory, limits| {
        Some(witness(&subject.spec(history), history, history.events(), limits, time)?.order)
    };
    let before = prefix.before();
    let whole = Prefix::new(&subject.history, events, prefix.sources[prefix.last]).before();
    let with_answers_in_flight = || {
        let latest = *prefix.sources.last().filter(|_| object == Object::Queue)?;
        let events = Vec::from_iter(events.iter().copied().filter(|event| event.operation() <= latest));
        order(&Prefix::new(&subject.history, &events, prefix.sources[prefix.last]).before(), INFORMED_LIMITS)
    };
    let Some(mut order) = order(&whole, INFORMED_LIMITS).or_else(with_answers_in_flight) else {
        return order(&before, WitnessLimits::default());
    };
    let has_returned =
        |&index: &usize| before.operations().get(index).is_some_and(|it| it.output().is_some());
    order.truncate(order.iter().rposition(has_returned).map_or(0, |last| last + 1));
    Some(order)
}

/// The limits for an order that also explains later answers.
const INFORMED_LIMITS: WitnessLimits = WitnessLimits { steps_max: 1_000_000, worlds_max: 256 };

/// The limits of each of the many trials for a core.
const TRIAL_LIMITS: Limits = Limits { steps_max: 400_000, configurations_max: 20_000 };

/// A prefix of the events of one part of the object, as a history.
struct Prefix {
    history: AnyHistory,
    /// For each of its operations, the index in the whole history.
    sources: Vec<usize>,
    /// The operation that cannot be explained.
    last: usize,
}

impl Prefix {
    /// Operations are numbered in the order of invocation, so they have the same numbers in each
    /// prefix.
    fn new(whole: &AnyHistory, events: &[Event], last: usize) -> Self {
        let (mut operations, mut sources, mut own) =
            (Vec::<Operation<_, _>>::new(), Vec::new(), vec![0; whole.len()]);
        let renumber = |event: &Event| {
            let (index, operation) = (event.operation(), &whole.operations()[event.operation()]);
            if event.returned().is_some() {
                operations[own[index]].outcome = operation.outcome.clone();
                return Event::Returned(own[index]);
            }
            own[index] = sources.len();
            sources.push(index);
            operations.push(Operation {
                input: operation.input.clone(),
                outcome: Outcome::Open,
                ..*operation
            });
            Event::Invoked(own[index])
        };
        let events = events.iter().map(renumber).collect();
        Self { history: History::from_parts(operations, events), sources, last: own[last] }
    }

    /// The history without the answer of the last operation.
    fn before(&self) -> AnyHistory {
        self.history.without_answers(&Vec::from_iter((0..self.history.len()).map(|index| index == self.last)))
    }
}

/// The time budget of an explanation.
struct TimeBudget<'a> {
    /// The end of the time, if there is a clock.
    limit: Option<TimeLimit<'a>>,
    /// Without a clock: how many operations the trials may still process.
    operations_left: Cell<usize>,
}

impl<'a> TimeBudget<'a> {
    fn new(effort: &Effort<'a>) -> Self {
        let limit = effort.time.map(|TimeLimit { time_max, elapsed }| TimeLimit {
            time_max: time_max.min(elapsed() + EXPLANATION_TIME_MAX),
            elapsed,
        });
        Self { limit, operations_left: Cell::new(OPERATIONS_TRIED_MAX) }
    }

    /// Whether there is time for another trial, which goes over this many operations.
    fn allows(&self, operations: usize) -> bool {
        match self.limit {
            Some(TimeLimit { time_max, elapsed }) => elapsed() < time_max,
            None => {
                let left = self.operations_left.get();
                self.operations_left.set(left.saturating_sub(operations));
                left > 0
            }
        }
    }
}

/// The most operations of all trials together, if there is no clock.
const OPERATIONS_TRIED_MAX: usize = 5_000_000;

/// The same violation with other ids.
fn renamed(mut violation: Violation, name: &dyn Fn(usize) -> usize) -> Violation {
    let named =
        violation.concurrent.iter_mut().chain([&mut violation.operation]).map(|operation| &mut operation.id);
    let taken_effect =
        violation.possibilities.iter_mut().flat_map(|possibility| &mut possibility.taken_effect);
    named.chain(taken_effect).for_each(|id| *id = OperationId(name(id.0 as usize) as u64));
    violation
}
