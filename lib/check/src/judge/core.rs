//! Finds a small set of operations that is already impossible, like the unsatisfiable core of a SAT
//! solver.
//!
//! The checker names the shortest prefix without an explanation. Most of it does not matter, but an
//! operation cannot simply be removed: without a write, a read of its value would be impossible for
//! the wrong reason. So an operation is *weakened* instead. It is treated as if it had no response,
//! so that it may take effect at any time after its invocation, or never. If a weakened history is
//! impossible, the original one is too. The operations that cannot be weakened are the core. (A
//! weakened read says nothing and is removed.)
//!
//! The response may determine the position of an operation, as revisions do for an etcd. There an
//! operation without a response could be anywhere, and a search would have to try all orders. So a
//! weakened operation keeps its response there and [returns last](Weakening::Late). That also says
//! less than before, and the core is the set of operations whose completion mattered. (Reads are
//! removed there, too.)
//!
//! The operations that can be weakened together are found by delta debugging (Zeller and
//! Hildebrandt, 2002): large pieces first, the oldest first. No single operation of the result can
//! be weakened, unless a limit ended the search early. The result need not be the smallest core.
//!
//! A stale read may be impossible after a hundred thousand operations, most of which do not matter.
//! How those that do are found depends on the object:
//!
//! - If the object knows which responses contradict each other, as an etcd does by its revisions
//!   ([`Specification::contradiction`]), these are the core.
//! - If a queue has distinct values, the operations of the pattern that it violates are the core.
//! - If values identify their writes, the zones of two values conflict, and the operations at their
//!   ends are the core.
//! - If there are few states, the history is cut near its end ([`Suffix`]), and the operations
//!   completed by then are grouped by *kind*: by input and output. A value that was written a
//!   thousand times can be read late unless all these writes are over, so such a core names one
//!   operation of a kind and counts the others. The cut is moved back until the suffix is
//!   impossible by itself. If many kinds would have to be named, everything that was completed at
//!   the cut stays completed.
//! - Otherwise all operations are tried. An operation without a response stays open forever, and
//!   many open operations make each trial expensive. So all are tried first under a relaxed
//!   condition that is cheap to refute: operations without a response may take effect any number of
//!   times. A history that is impossible even then is certainly impossible. The rest is tried again
//!   under the exact condition. If too many are left, only the latest operations are weakened, and
//!   then the earlier ones as long as there is time and trials are decided.

use super::objects::Subject;
use crate::hashing::FastMap;
use crate::history::{Event, History};
use crate::linearizability::{Effort, Suffix, check_with, conflict, is_refuted, queue_contradiction};
use crate::specification::erased::{AnyHistory, AnySpecification};
use crate::specification::{Contradiction, Effect, Specification};

/// Operations that are impossible together, whatever the others did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Core {
    /// The operations, in the order of their invocation; the one that cannot be placed is among
    /// them.
    pub operations: Vec<usize>,
    /// For some of these operations: how many earlier ones with the same input and output must be
    /// over too.
    pub alike: Vec<(usize, usize)>,
    /// How many operations of the prefix were not weakened, because they completed long before.
    pub before: usize,
    /// How many other operations the prefix has. They may have taken effect at any time after their
    /// invocation, or never.
    pub others: usize,
    /// Whether the others are known to have got their responses at some time; see the documentation
    /// of this module.
    pub others_are_answered: bool,
    /// Whether the core is minimal: no operation can be removed, nor the responses of a whole kind.
    /// (Two smaller changes that only help together are not tried.) For a contradiction: its reason
    /// needs each operation.
    pub is_minimal: bool,
}

/// The length of the first suffix in events, and the factor by which it grows.
const SUFFIX_EVENTS_FIRST: usize = 128;
const SUFFIX_EVENTS_FACTOR: usize = 8;
/// Up to this many operations are weakened under the exact condition.
const SEARCHED_MAX: usize = 2_000;
/// How many of the latest operations are weakened if the core of all would be large.
const LATEST: usize = 64;
/// A core with more operations is large.
const NAMED_MAX: usize = 24;
/// With more kinds than this, too many would have to be named.
const KINDS_MAX: usize = 32;
/// The relaxed condition is abandoned after so many trials in a row that refuted nothing.
const CHEAP: Failures = Failures { unknown: 0, others: 256 };
/// After this many undecided trials, only the latest operations are weakened.
const LONG_PAST: Failures = Failures { unknown: 8, others: u32::MAX };
/// Never give up.
const PATIENT: Failures = Failures { unknown: u32::MAX, others: u32::MAX };

/// How many trials in a row may be undecided, and how many may leave a possible history.
#[derive(Clone, Copy)]
struct Failures {
    unknown: u32,
    others: u32,
}

/// The search for a core.
#[derive(Clone, Copy)]
pub(super) struct Search<'a> {
    pub subject: &'a Subject,
    /// An impossible history of one part of the object. It ends with the return of `last`.
    pub history: &'a AnyHistory,
    pub last: usize,
    pub weakening: Weakening,
    /// Whether the specification takes hints from the answers of the history that it is made for.
    pub takes_hints: bool,
    /// The limits of each trial.
    pub trial: Effort<'a>,
    /// Called before each trial with the number of operations in it.
    pub has_time: &'a dyn Fn(usize) -> bool,
}

impl Search<'_> {
    pub fn core(self) -> Core {
        let spec = &self.subject.spec(self.history);
        let found = match self.weakening {
            Weakening::Late => spec.contradiction(self.history, self.last).map(|found| self.of(found)),
            Weakening::Unanswered if self.takes_hints => {
                queue_contradiction(spec, self.history).map(|found| self.of(found))
            }
            Weakening::Unanswered => self.by_zones(spec).or_else(|| self.by_kinds(spec)),
        };
        found.unwrap_or_else(|| self.by_trials(spec))
    }

    /// The core of responses that contradict each other.
    fn of(self, Contradiction { operations, needs_answers }: Contradiction) -> Core {
        Core { others_are_answered: needs_answers, ..self.named(self.units(operations), true) }
    }

    /// A unit for each of these operations, except the last one, which is never weakened.
    fn units(self, operations: impl IntoIterator<Item = usize>) -> Vec<Vec<usize>> {
        operations.into_iter().filter(|&index| index != self.last).map(|index| vec![index]).collect()
    }

    /// The operations at the ends of two conflicting zones.
    fn by_zones(self, spec: &AnySpecification) -> Option<Core> {
        let Self { history, last, .. } = self;
        let kept = conflict(spec, history)?;

        let mut is_weak = vec![true; history.len()];
        kept.iter().chain([&last]).for_each(|&index| is_weak[index] = false);
        let mut units = self.units(kept);
        let mut judge = |is_weak: &[bool]| Some(conflict(spec, &history.without_answers(is_weak)).is_some());
        let has_time = || (self.has_time)(history.len());
        let is_minimal = weaken(&mut units, &mut is_weak, &mut judge, PATIENT, &has_time);
        Some(self.named(units, is_minimal))
    }

    /// Operations near the end of a history of an object with few states, and the kinds of
    /// operations completed before. If there are many kinds, everything that was completed stays
    /// so.
    fn by_kinds(self, spec: &AnySpecification) -> Option<Core> {
        let history = self.history;
        let mut events = SUFFIX_EVENTS_FIRST;
        while (self.has_time)(history.len()) {
            let suffix = Suffix::new(spec, history, events)?;
            let kinds = kinds(spec, history, &suffix);
            // One operation represents its kind.
            let first_of_kind: Vec<usize> = kinds.iter().map(|kind| kind[0]).collect();
            let mut judge = |is_weak: &[bool]| {
                let still_possible = first_of_kind.iter().copied().filter(|&index| is_weak[index]);
                let still_possible: Vec<usize> = still_possible.collect();
                Some(suffix.is_refuted(&still_possible, is_weak, self.trial))
            };
            let mut is_weak = vec![false; history.len()];
            if judge(&is_weak) == Some(true) {
                let has_time = || (self.has_time)(events);
                let mut units = self.units(suffix.returned());
                let all: Vec<Vec<usize>> = kinds.iter().chain(&units).cloned().collect();
                let is_minimal = weaken(&mut units, &mut is_weak, &mut judge, PATIENT, &has_time);
                let before = (0..history.len()).filter(|&index| suffix.is_past(index)).count();
                let late = self.named(units, is_minimal);
                let late = Core { before, others: late.others - before, ..late };
                if kinds.len() > KINDS_MAX {
                    return Some(late);
                }
                is_weak.fill(false);
                let mut units = all;
                let is_minimal = weaken(&mut units, &mut is_weak, &mut judge, PATIENT, &has_time);
                let whole = self.named(units, is_minimal);
                return Some(if whole.operations.len() <= late.operations.len() { whole } else { late });
            }
            if events >= history.events().len() {
                return None;
            }
            events *= SUFFIX_EVENTS_FACTOR;
        }
        None
    }

    /// Any operations, first under the relaxed condition and then under the exact one.
    fn by_trials(self, whole: &AnySpecification) -> Core {
        let Self { subject, history, .. } = self;
        // Operations without a response cannot be weakened.
        let all = self.units(history.events().iter().filter_map(|event| event.returned()));
        let mut is_weak = vec![false; history.len()];

        let weaker = |is_weak: &[bool]| {
            let weaker = weakened(whole, history, is_weak, self.weakening);
            // A late response is still a response, so all of them are evidence.
            (subject.spec(if self.weakening == Weakening::Late { history } else { &weaker }), weaker)
        };
        let mut refute = |is_weak: &[bool]| {
            let (spec, weaker) = weaker(is_weak);
            Some(is_refuted(&spec, &weaker, self.trial))
        };
        let mut judge = |is_weak: &[bool]| {
            let (spec, weaker) = weaker(is_weak);
            let verdict = check_with(&spec, &weaker, self.trial);
            (!verdict.is_unknown()).then_some(verdict.is_violation())
        };
        let has_time = || (self.has_time)(history.len());
        let (mut kept, mut before) = (all.clone(), Vec::new());
        weaken(&mut kept, &mut is_weak, &mut refute, CHEAP, &has_time);
        let mut is_minimal =
            kept.len() <= SEARCHED_MAX && weaken(&mut kept, &mut is_weak, &mut judge, PATIENT, &has_time);
        if kept.len() > NAMED_MAX && all.len() > LATEST {
            is_weak.fill(false);
            before = all;
            kept = before.split_off(before.len() - LATEST);
            is_minimal = weaken(&mut kept, &mut is_weak, &mut judge, PATIENT, &has_time);
            let is_all_tried = weaken(&mut before, &mut is_weak, &mut judge, LONG_PAST, &has_time);
            // A few remaining operations are named; many are counted.
            if before.len() <= NAMED_MAX {
                kept.append(&mut before);
            }
            is_minimal &= is_all_tried;
        }
        let core = self.named(kept, is_minimal);
        let others = core.others - before.len();
        let others_are_answered = self.weakening == Weakening::Late;
        Core { before: before.len(), others, others_are_answered, ..core }
    }

    /// The core that consists of these units. If a whole kind remains, the last operation with the
    /// same input and output represents it.
    fn named(self, units: Vec<Vec<usize>>, is_minimal: bool) -> Core {
        let Self { history, last, .. } = self;
        let others = history.len() - units.iter().map(Vec::len).sum::<usize>() - 1;
        let (mut kinds, single): (Vec<Vec<usize>>, Vec<Vec<usize>>) =
            units.into_iter().partition(|unit| unit.len() > 1);
        let mut operations = vec![last];
        for index in single.into_iter().flatten() {
            match kinds.iter_mut().find(|kind| history.action(kind[0]) == history.action(index)) {
                Some(kind) => kind.push(index),
                None => operations.push(index),
            }
        }
        let mut alike: Vec<(usize, usize)> = Vec::new();
        for kind in kinds {
            let Some((&latest, before)) = kind.split_last() else { continue };
            operations.push(latest);
            alike.push((latest, before.len()));
        }
        operations.sort_unstable();
        Core { operations, alike, before: 0, others, others_are_answered: false, is_minimal }
    }
}

/// The operations completed before the suffix that may have changed the state, by input and output.
/// Within a kind they are in the order of their returns.
fn kinds(
    spec: &AnySpecification,
    history: &AnyHistory,
    suffix: &Suffix<'_, AnySpecification>,
) -> Vec<Vec<usize>> {
    let mut kinds: Vec<Vec<usize>> = Vec::new();
    let mut by_input: FastMap<_, Vec<usize>> = FastMap::default();
    for index in history.events().iter().filter_map(|event| event.returned()) {
        let (input, output) = history.action(index);
        // A read without its output says nothing.
        if !suffix.is_past(index) || spec.effect_within_partition(input, None) == Effect::ReadOnly {
            continue;
        }
        let same_input = by_input.entry(input).or_default();
        match same_input.iter().copied().find(|&kind| history.action(kinds[kind][0]).1 == output) {
            Some(kind) => kinds[kind].push(index),
            None => {
                same_input.push(kinds.len());
                kinds.push(vec![index]);
            }
        }
    }
    kinds
}

/// Weakens as many units in `kept` as possible and leaves the others there. Returns whether none of
/// these can be weakened alone. `judge` says whether a history is impossible, if it knows. The
/// search ends when there is no time left, or after more than `failures_max` failed trials in a
/// row.
fn weaken(
    kept: &mut Vec<Vec<usize>>,
    is_weak: &mut [bool],
    judge: &mut dyn FnMut(&[bool]) -> Option<bool>,
    failures_max: Failures,
    has_time: &dyn Fn() -> bool,
) -> bool {
    let mut size = kept.len().div_ceil(2);
    let mut in_a_row = Failures { unknown: 0, others: 0 };
    while size > 0 && has_time() {
        let mut is_any_weakened = false;
        let mut from = 0;
        while from < kept.len() && has_time() {
            let piece = from..kept.len().min(from + size);
            kept[piece.clone()].iter().flatten().for_each(|&index| is_weak[index] = true);
            let is_impossible = judge(is_weak);
            if is_impossible == Some(true) {
                kept.drain(piece);
                is_any_weakened = true;
            } else {
                kept[piece].iter().flatten().for_each(|&index| is_weak[index] = false);
                from += size;
            }
            in_a_row = match is_impossible {
                Some(true) => Failures { unknown: 0, others: 0 },
                Some(false) => Failures { unknown: 0, others: in_a_row.others + 1 },
                None => Failures { unknown: in_a_row.unknown + 1, ..in_a_row },
            };
            if in_a_row.unknown > failures_max.unknown || in_a_row.others > failures_max.others {
                return false;
            }
        }
        if size == 1 && !is_any_weakened {
            return has_time();
        }
        size = if size == 1 { 1 } else { size.div_ceil(2) };
    }
    kept.is_empty()
}

/// The effect of weakening on an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Weakening {
    /// It has no response.
    Unanswered,
    /// It returned after everything else.
    Late,
}

/// The same history with some operations weakened. Weakened reads are removed.
fn weakened(
    spec: &AnySpecification,
    history: &AnyHistory,
    is_weak: &[bool],
    weakening: Weakening,
) -> AnyHistory {
    if weakening == Weakening::Unanswered {
        return history.without_answers(is_weak);
    }
    let only_reads =
        |(input, output)| [output, None].iter().all(|output| spec.effect(input, *output) == Effect::ReadOnly);
    let is_gone: Vec<bool> =
        (0..history.len()).map(|index| is_weak[index] && only_reads(history.action(index))).collect();
    let history = &history.without_answers(&is_gone);

    let is_late = |event: &Event| matches!(*event, Event::Returned(index) if is_weak[index]);
    let (late, mut events): (Vec<Event>, Vec<Event>) = history.events().iter().copied().partition(is_late);
    events.extend(late);
    History::from_parts(history.operations().to_vec(), events)
}
