//! Transactions left to chance: AC1 to AC5 hold in every run, and each known bug that is put back
//! is found.

use synod_machine::NodeId;
use synod_protocols::commit::paxos_commit::Config;
use synod_sim::{Odds, Stream};

use crate::paxos_commit::scripts::Node;
use crate::steered::commit::{self, Exercised};

fn run(seed: u64, change: impl Fn(&mut Config), exercised: &mut Exercised) -> Result<(), String> {
    let config = |draw: &mut Stream| {
        let acceptors = *draw.pick(&[1, 3]);
        let mut config = Config {
            faster: draw.happens(Odds::percent(30)),
            records_max: *draw.pick(&[1, 5, 1_000]),
            ..Config::new((1..=acceptors).map(NodeId))
        };
        change(&mut config);
        config
    };
    commit::run::<Node>(seed, config, exercised)
}

#[test]
fn the_five_conditions_hold_whatever_happens() {
    let mut exercised = Exercised::default();
    for seed in 0..1_000 {
        run(seed, |_| (), &mut exercised).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
    let Exercised { runs, committed, aborted, in_doubt } = exercised;
    assert!(runs == 1_000 && committed > 300 && aborted > 300 && in_doubt > 1_000, "{exercised:?}");
}

#[test]
fn each_known_bug_is_found() {
    let bugs: [(&str, fn(&mut Config), &str); 3] = [
        ("vote_before_durable", |config| config.flaws.vote_before_durable = true, "AC"),
        ("presume_yes", |config| config.flaws.presume_yes = true, "AC"),
        ("ignore_accepted", |config| config.flaws.ignore_accepted = true, "AC1"),
    ];
    for (name, put_back, expected) in bugs {
        let found =
            (0..20_000).find_map(|seed| Some((seed, run(seed, put_back, &mut Exercised::default()).err()?)));
        let (seed, found) = found.unwrap_or_else(|| panic!("{name} shows within 20,000 runs"));
        assert!(found.contains(expected), "{name}, seed {seed}: expected {expected}, found {found}");
    }
}
