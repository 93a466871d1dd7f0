//! Transactions left to chance: AC1 to AC5 hold in every run, and each known bug that is put back
//! is found.

use synod_protocols::commit::two_phase::*;
use synod_sim::{Odds, Stream};

use crate::steered::commit::{self, Exercised};
use crate::two_phase::scripts::Node;

fn config(draw: &mut Stream) -> Config {
    Config {
        presumption: *draw.pick(&[Presumption::Nothing, Presumption::Abort, Presumption::Commit]),
        cooperative: draw.happens(Odds::percent(50)),
        outcomes_max: *draw.pick(&[2, 1_000]),
        records_max: *draw.pick(&[1, 5, 1_000]),
        ..Config::default()
    }
}

fn run(seed: u64, change: impl Fn(&mut Config), exercised: &mut Exercised) -> Result<(), String> {
    let config = |draw: &mut Stream| {
        let mut config = config(draw);
        change(&mut config);
        config
    };
    commit::run::<Node>(seed, config, exercised)
}

#[test]
fn the_five_conditions_hold_whatever_happens() {
    let mut exercised = Exercised::default();
    for seed in 0..3_000 {
        run(seed, |_| (), &mut exercised).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
    let Exercised { runs, committed, aborted, in_doubt } = exercised;
    assert!(runs == 3_000 && committed > 1_000 && aborted > 1_000 && in_doubt > 1_000, "{exercised:?}");
}

#[test]
fn each_known_bug_is_found() {
    let bugs: [(&str, fn(&mut Config), &str); 6] = [
        ("vote_before_durable", |config| config.flaws.vote_before_durable = true, "AC"),
        ("tell_before_durable", |config| config.flaws.tell_before_durable = true, "AC"),
        ("abort_in_doubt", |config| config.flaws.abort_in_doubt = true, "AC1"),
        ("commit_without_all_votes", |config| config.flaws.commit_without_all_votes = true, "AC"),
        ("ask_readers", |config| (config.flaws.ask_readers, config.cooperative) = (true, true), "AC"),
        (
            "skip_collecting",
            |config| (config.flaws.skip_collecting, config.presumption) = (true, Presumption::Commit),
            "AC",
        ),
    ];
    for (name, put_back, expected) in bugs {
        let found =
            (0..20_000).find_map(|seed| Some((seed, run(seed, put_back, &mut Exercised::default()).err()?)));
        let (seed, found) = found.unwrap_or_else(|| panic!("{name} shows within 20,000 runs"));
        assert!(found.contains(expected), "{name}, seed {seed}: expected {expected}, found {found}");
    }
}

#[test]
fn configurations_are_checked() {
    let bad: [fn(&mut Config); 5] = [
        |config| config.votes_within = std::time::Duration::ZERO,
        |config| config.retry = std::time::Duration::ZERO,
        |config| config.transactions_max = 0,
        |config| config.outcomes_max = 0,
        |config| config.records_max = 0,
    ];
    assert_eq!(Config::default().validate(), Ok(()));
    for (number, spoil) in bad.iter().enumerate() {
        let mut config = Config::default();
        spoil(&mut config);
        assert!(config.validate().is_err(), "rule {number} is not checked");
    }
}
