//! Tests the text of counts and violations.

use std::time::Duration;

use proptest::prelude::*;
use synod_lab::report::run::verdicts;
use synod_lab::report::{COLUMNS_MAX, exercised, fold, number, rate, time, violation};
use synod_lab::scenario::Scenario;
use synod_machine::{Mono, NodeId};
use synod_sim::{Coverage, Found, Phase, Run, Violation};

#[test]
fn numbers_and_times_are_readable() {
    assert_eq!([0, 999, 1_000, 1_234_567].map(number), ["0", "999", "1,000", "1,234,567"]);
    assert_eq!([0.26, 9.94, 10.4, 1_234.5].map(rate), ["0.3", "9.9", "10", "1,235"]);
    let times = [1, 61, 3_661, 90_000].map(|seconds| time(Duration::from_secs(seconds)));
    assert_eq!(times, ["1.0 s", "1 min 1 s", "1 h 1 min", "1 d 1 h"]);
}

#[test]
fn counts_are_grouped_in_columns() {
    let mut counts = Coverage::default();
    for (name, count) in [
        ("fault.crash", 12),
        ("note.lease expired", 3),
        ("lease.lives", 4_000),
        ("note.raft.snapshot_sent", 1_000_000),
        ("note.raft.election", 7),
        ("note.forward to a node that does not lead", 50),
    ] {
        counts.add(name, count);
    }
    let text = "\
leases         4,000 lives                           3 expired
consensus          7 election                1,000,000 snapshot sent
database          50 forward to a node that does not lead
faults            12 crash
";
    assert_eq!(exercised(&counts), text);
}

#[test]
fn a_violation_is_printed_in_full() {
    let violation_ =
        Violation::new("linearizability", [NodeId(2)], "n2 answered ".to_owned() + &"x".repeat(100));
    let found = Found {
        violation: violation_,
        time: Mono::from_start(Duration::from_millis(1_500)),
        record: 1_234,
        phase: Phase::Heal,
    };
    let run = Run {
        seed: 7,
        found: None,
        vacuous: None,
        exercised: Coverage::default(),
        records: 0,
        simulated: Duration::ZERO,
        fingerprint: 0,
        broken_needs: Vec::new(),
    };
    let text = "\
✗ linearizability violated at n2
  seed 7: 3 nodes; after the faults, at 1500.000 ms, after record 1,234
  n2 answered
";
    let shown = violation(&run, &found, 3);
    assert!(shown.starts_with(text), "{shown}");
}

#[test]
fn a_property_that_was_not_judged_has_no_check_mark() {
    let scenario: Scenario = "mechanism = \"lamport-mutex\"".parse().expect("a scenario");
    let mut run = scenario.entry.run(scenario.plan.clone(), &scenario.settings).expect("it can be run");
    let unjudged: Vec<&str> = scenario.unjudged(&run).map(|(name, _)| name).collect();
    assert_eq!(unjudged, ["liveness"], "a story ends with its faults");
    let text = verdicts(&scenario, &run);
    assert!(text.contains("✓ exclusion: ") && text.contains("? liveness: "), "{text}");
    assert!(text.contains("Not judged:"), "{text}");

    let longer = scenario.continued().expect("a hunt awaits progress");
    let judged = longer.entry.run(longer.plan.clone(), &longer.settings).expect("it can be run");
    run.exercised.judged_by(&judged.exercised);
    assert!(verdicts(&scenario, &run).contains("~ liveness: "));
}

proptest! {
    #[test]
    fn folded_text_fits_and_keeps_every_word(text in "([a-zé]{1,9} ){0,60}[a-z]{0,200}", indent in 0_usize..9) {
        let folded = fold(&text, indent);
        prop_assert!(folded.lines().all(|line| line.chars().count() <= COLUMNS_MAX));
        let squeeze = |text: &str| text.split_whitespace().collect::<String>();
        prop_assert_eq!(squeeze(&folded), squeeze(&text));
    }
}

#[test]
fn descriptions_show_essays_in_full() {
    for entry in synod_lab::catalogue::ENTRIES {
        let text = synod_lab::report::entry::describe(*entry);
        let wide: Vec<&str> = text.lines().filter(|line| line.chars().count() > COLUMNS_MAX).collect();
        assert!(wide.is_empty(), "{}: {wide:#?}", entry.name());
        let essay = entry.about().essay();
        let code = essay.split("```").skip(1).step_by(2).flat_map(str::split_whitespace);
        let missing: Vec<&str> = code.filter(|word| !text.contains(word)).collect();
        assert!(missing.is_empty(), "{} lacks {missing:?}", entry.name());
    }
}
