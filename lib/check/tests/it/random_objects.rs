//! Compares the checkers of every kind of object with the definitions: linearizability, sequential
//! consistency and the weaker models, on small generated histories with corrupted outputs.

use std::collections::BTreeMap;

use synod_check::generate::{self, Random, Shape};
use synod_check::history::History;
use synod_check::linearizability::{self, Effort};
use synod_check::model::{Model, Summary};
use synod_check::read_write::{self, Trace};
use synod_check::specification::{
    CasOutput, CasRegister, Counter, CounterOutput, Entry, EntryOutput, HistoryOf, Keyed, Lock, LockOutput,
    Queue, QueueOutput, Register, RegisterOutput, Set, SetOutput, Specification,
};
use synod_check::{sequential, views};

use crate::support::cases;

/// An output that can be replaced by another plausible one.
trait Corrupt: Clone {
    /// Returns `None` for an output that carries no information.
    fn corrupt(&self, random: &mut Random) -> Option<Self>;
}

impl Corrupt for RegisterOutput<u64> {
    fn corrupt(&self, random: &mut Random) -> Option<Self> {
        matches!(self, Self::Value(_)).then(|| Self::Value(random.below(4)))
    }
}

impl Corrupt for CasOutput<u64> {
    fn corrupt(&self, random: &mut Random) -> Option<Self> {
        match self {
            Self::Value(_) => Some(Self::Value(random.below(4))),
            Self::Swapped(swapped) => Some(Self::Swapped(!swapped)),
            Self::Written => None,
        }
    }
}

impl Corrupt for QueueOutput<u64> {
    fn corrupt(&self, random: &mut Random) -> Option<Self> {
        match self {
            Self::Dequeued(_) => Some(Self::Dequeued((random.below(4) > 0).then(|| 1 + random.below(3)))),
            Self::Enqueued => None,
        }
    }
}

impl Corrupt for CounterOutput {
    fn corrupt(&self, random: &mut Random) -> Option<Self> {
        match self {
            Self::Value(value) => Some(Self::Value((value + random.below(5) as i64 - 2).max(0))),
            Self::Added => None,
        }
    }
}

impl Corrupt for SetOutput<u64> {
    fn corrupt(&self, random: &mut Random) -> Option<Self> {
        Some(match self {
            Self::Changed(changed) => Self::Changed(!changed),
            Self::Contained(is_in) => Self::Contained(!is_in),
            Self::Elements(_) => Self::Elements((0..2).filter(|_| random.below(2) == 0).collect()),
        })
    }
}

impl Corrupt for LockOutput {
    fn corrupt(&self, random: &mut Random) -> Option<Self> {
        Some(match self {
            Self::Acquired(Some(token)) if random.below(2) == 0 => Self::Acquired(token.checked_sub(1)),
            Self::Acquired(_) => Self::Busy,
            Self::Busy => Self::Acquired(Some(1 + random.below(4))),
            Self::Released => Self::NotHeld,
            Self::NotHeld => Self::Released,
            Self::Used => Self::Fenced,
            Self::Fenced => Self::Used,
        })
    }
}

impl Corrupt for EntryOutput {
    fn corrupt(&self, random: &mut Random) -> Option<Self> {
        const TEXTS: [Option<&str>; 4] = [None, Some("a"), Some("b"), Some("ab")];
        match self {
            Self::Value(_) => Some(Self::Value(TEXTS[random.below(4) as usize].map(Into::into))),
            Self::Swapped(swapped) => Some(Self::Swapped(!swapped)),
            Self::Done => None,
        }
    }
}

/// Tries to corrupt between one and `attempts_max` outputs.
fn corrupted<I: Clone, O: Corrupt>(
    mut history: History<I, O>,
    seed: u64,
    attempts_max: u64,
) -> History<I, O> {
    let mut random = Random::new(seed);
    for _ in 0..=random.below(attempts_max) {
        let index = random.below(history.len() as u64) as usize;
        if let Some(output) = history.action(index).1.and_then(|output| output.corrupt(&mut random)) {
            history = generate::with_output(&history, index, output);
        }
    }
    history
}

/// Counts verdicts: agreement on only one kind would prove little.
#[derive(Debug, Default)]
struct Tally {
    kept: u32,
    broken: u32,
    unknown: u32,
}

impl Tally {
    fn add(&mut self, is_kept: bool, is_broken: bool) {
        self.kept += u32::from(is_kept);
        self.broken += u32::from(is_broken);
        self.unknown += u32::from(!is_kept && !is_broken);
    }
}

/// `spec_for` may draw evidence from the history; the definition always uses the plain `spec`.
fn linearizability_agrees<S: Specification<Output: Corrupt>>(
    spec: &S,
    spec_for: impl Fn(&HistoryOf<S>) -> S,
    generate: &dyn Fn(Shape) -> HistoryOf<S>,
) {
    let check = |history: &HistoryOf<S>| linearizability::check(&spec_for(history), history);
    let mut tally = Tally::default();
    for seed in 0..u64::from(cases(1_000)) {
        let history = generate(Shape { seed, clients: 4, operations: 8, lost_per_mille: 150 });
        assert!(check(&history).is_linearizable(), "seed {seed} is correct by construction");
        let history = corrupted(history, seed, 1);
        let expected = linearizability::brute_force::is_linearizable(spec, &history);
        for verdict in [check(&history), linearizability::check(spec, &history)] {
            let found = (verdict.is_linearizable(), verdict.is_violation());
            assert_eq!(found, (expected, !expected), "seed {seed}: {verdict}");
        }
        tally.add(expected, !expected);
    }
    assert!(tally.kept > 25 && tally.broken > 25, "{tally:?}");
    for seed in 0..2 {
        let verdict = check(&generate(Shape { seed, clients: 6, operations: 500, lost_per_mille: 0 }));
        assert!(verdict.is_linearizable(), "seed {seed} is correct by construction: {verdict}");
    }
}

fn sequential_consistency_agrees<S: Specification<Output: Corrupt>>(
    spec: &S,
    generate: &dyn Fn(Shape) -> HistoryOf<S>,
) {
    let mut tally = Tally::default();
    for seed in 0..u64::from(cases(1_000)) {
        let history =
            corrupted(generate(Shape { seed, clients: 3, operations: 7, lost_per_mille: 200 }), seed, 3);
        let expected = views::brute_force::keeps(Model::Sequential, spec, &history).expect("it is defined");
        let verdict = sequential::check(spec, &history, Effort::default());
        assert_eq!((verdict.is_kept(), verdict.is_broken()), (expected, !expected), "seed {seed}: {verdict}");
        tally.add(expected, !expected);
    }
    assert!(tally.kept > 15 && tally.broken > 15, "{tally:?}");
}

/// `regressions` are seeds that once got a wrong verdict.
fn weaker_models_agree<S: Specification<Output: Corrupt>>(
    spec: &S,
    regressions: &[u64],
    generate: &dyn Fn(Shape) -> HistoryOf<S>,
) {
    let mut tallies: BTreeMap<Model, Tally> = BTreeMap::new();
    for seed in regressions.iter().copied().chain(0..u64::from(cases(300))) {
        let (clients, operations) = if seed % 3 == 0 { (2, 5) } else { (3, 6) };
        let history = corrupted(generate(Shape { seed, clients, operations, lost_per_mille: 150 }), seed, 4);
        let together = views::check_all(&views::MODELS, spec, &history, Effort::default());
        assert_eq!(Summary::new(together.clone()).contradiction(), None, "seed {seed}");
        for (model, together) in views::MODELS.into_iter().zip(&together) {
            // The definition of this model enumerates too many sets in longer histories.
            if model == Model::WritesFollowReads && history.len() > 5 {
                continue;
            }
            let alone = views::check(model, spec, &history, Effort::default());
            let expected = views::brute_force::keeps(model, spec, &history).expect("it is defined");
            for judgement in [&alone, together] {
                let agrees = judgement.is_unknown() || judgement.is_kept() == expected;
                assert!(agrees, "seed {seed}: {judgement}\n{history:?}");
            }
            tallies.entry(model).or_default().add(alone.is_kept(), alone.is_broken());
        }
    }
    for (model, tally) in tallies {
        let all = tally.kept + tally.broken + tally.unknown;
        let unknown_max = match model {
            Model::Pram | Model::ReadYourWrites => 0,
            Model::CausalConvergence => all / 4,
            _ => all / 10,
        };
        assert!(tally.unknown <= unknown_max && tally.kept > 10 && tally.broken > 2, "{model}: {tally:?}");
    }
}

fn all_models_agree<S: Specification<Output: Corrupt> + Clone>(
    spec: &S,
    regressions: &[u64],
    generate: &dyn Fn(Shape) -> HistoryOf<S>,
) {
    linearizability_agrees(spec, |_| spec.clone(), generate);
    sequential_consistency_agrees(spec, generate);
    weaker_models_agree(spec, regressions, generate);
}

#[test]
fn queues_agree_with_the_definitions() {
    // The order of concurrent enqueues stays open while the elements wait, so keep queues short.
    let short = |shape: Shape| generate::queue(Shape { operations: shape.operations.min(40), ..shape });
    linearizability_agrees(&Queue::default(), Queue::for_history, &short);
    sequential_consistency_agrees(&Queue::default(), &short);
    weaker_models_agree(&Queue::default(), &[], &short);
}

#[test]
fn counters_agree_with_the_definitions() {
    all_models_agree(&Counter::default(), &[], &generate::counter);
}

#[test]
#[ignore = "slow"]
fn sets_agree_with_the_definitions() {
    for with_elements in [false, true] {
        all_models_agree(&Set::default(), &[], &|shape| generate::set(shape, 2, with_elements));
    }
}

#[test]
fn swaps_agree_with_the_definitions() {
    all_models_agree(&CasRegister { initial: 0 }, &[], &|shape| generate::cas_register(shape, 3));
}

#[test]
#[ignore = "slow"]
fn locks_agree_with_the_definitions() {
    all_models_agree(&Lock, &[95_307], &generate::lock);
}

#[test]
fn entries_agree_with_the_definitions() {
    all_models_agree(&Keyed::new(Entry::default()), &[85_992], &|shape| generate::entries(shape, 2));
}

/// The definitions by views and by sources differ only for two session guarantees: views also count
/// an older write of the same key.
#[test]
fn both_sets_of_definitions_agree_on_reads_and_writes() {
    let spec = Keyed::new(Register { initial: 0 });
    for seed in 0..u64::from(cases(150)) {
        let shape = Shape { seed, clients: 3, operations: 6, lost_per_mille: 100 };
        let history = corrupted(generate::keyed_register(shape, 2, 3), seed, 3);
        let trace = Trace::of_keyed(&history, &0).expect("reads and writes");
        for model in views::MODELS {
            if !matches!(model, Model::MonotonicWrites | Model::WritesFollowReads) {
                let by_views = views::brute_force::keeps(model, &spec, &history);
                assert_eq!(by_views, read_write::brute_force::keeps(model, &trace), "seed {seed}, {model}");
            }
        }
    }
}

/// These histories are slow without the rules that prune redundant orders.
#[test]
fn sequential_consistency_with_unanswered_operations_is_mostly_decided() {
    let mut effort = Effort::default();
    effort.limits.configurations_max = 20_000;
    let mut tally = Tally::default();
    for seed in 0..10 {
        let shape = Shape { seed, clients: 3, operations: 40, lost_per_mille: 100 };
        for verdict in [
            sequential::check(&Queue::default(), &generate::queue(shape), effort),
            sequential::check(&CasRegister { initial: 0 }, &generate::cas_register(shape, 4), effort),
            sequential::check(&Lock, &generate::lock(shape), effort),
        ] {
            assert!(!verdict.is_broken(), "seed {seed}: {verdict}");
            tally.add(verdict.is_kept(), false);
        }
    }
    assert!(tally.kept >= tally.unknown, "{tally:?}");
}
