//! Random histories for the tests of the checks that need no search.

use std::time::Duration;

use super::checker::Checker;
use super::problem::{HistoryProblem, Problem as _};
use super::strategy::first_impossible;
use super::{Effort, brute_force, check, conflict};
use crate::generate::Random;
use crate::history::{Client, History, Operation};
use crate::specification::{HistoryOf, Specification};

/// Up to seven operations at random times. `draw` gets the number of each.
pub(super) fn chaos<I, O>(random: &mut Random, draw: impl Fn(&mut Random, u64) -> (I, O)) -> History<I, O> {
    let mut free_at = vec![0; 2 + random.below(3) as usize];
    let operations = (0..2 + random.below(6)).map(|number| {
        let client = random.below(free_at.len() as u64);
        let from = free_at[client as usize] + random.below(6);
        let to = from + 1 + random.below(10);
        free_at[client as usize] = to + 1;
        let at = |tick| Duration::from_micros(tick * 10 + client);
        match (draw(random, number), random.below(6)) {
            ((input, _), 0) => Operation::open(Client(client), at(from), input),
            ((input, output), _) => Operation::returned(Client(client), at(from), at(to), input, output),
        }
    });
    History::from_operations(operations.collect()).expect("a client waits for its answer")
}

/// The position of the first impossible return of a history that needs no search.
pub(super) fn decide<S: Specification>(spec: &S, history: &HistoryOf<S>) -> Option<usize> {
    let is_possible = HistoryProblem::new(spec, history).prefix_check(history.events());
    first_impossible(history.events().len(), &is_possible.expect("the history needs no search"))
}

/// Asserts that verdicts are those of the definition, that violations are those of the search, and
/// that a conflict has at most `culprits_max` operations, which are impossible whatever the others
/// did.
pub(super) fn agree<S: Specification>(
    spec: &S,
    culprits_max: usize,
    generate: impl Fn(&mut Random) -> HistoryOf<S>,
) {
    let (mut random, mut counts) = (Random::new(1), [0; 2]);
    for _ in 0..8_000 {
        let history = generate(&mut random);
        let impossible = decide(spec, &history);
        assert_eq!(impossible.is_none(), brute_force::is_linearizable(spec, &history), "{history:?}");
        counts[usize::from(impossible.is_none())] += 1;
        let Some(position) = impossible else { continue };
        let last = history.events()[position].returned().expect("only a return can be impossible");
        let is_late: Vec<bool> =
            history.positions().iter().map(|(_, returned)| *returned > position).collect();
        let culprits = conflict(spec, &history.without_answers(&is_late)).expect("it is impossible");
        assert!(culprits.contains(&last) && culprits.len() <= culprits_max, "{culprits:?} in {history:?}");
        let is_weak: Vec<bool> = (0..history.len()).map(|index| !culprits.contains(&index)).collect();
        assert!(!brute_force::is_linearizable(spec, &history.without_answers(&is_weak)), "{history:?}");
        if counts[0] % 5 == 0 {
            let problem = HistoryProblem::new(spec, &history);
            let searched = Checker::new(&problem, None, Effort::default()).search(history.events());
            let searched = searched.violation().expect("it is impossible");
            let named = check(spec, &history);
            assert!(searched.even_if_repeated || named.violation() == Some(searched), "{history:?}");
        }
    }
    assert!(counts.iter().all(|count| *count > 800), "both verdicts must be exercised: {counts:?}");
}
