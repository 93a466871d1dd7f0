//! Checks that the laboratory claims only what happened: reasons of weaknesses, faults without an
//! effect, parameters that do not fit, and measurements that were cut off.

use std::time::Duration;

use synod_lab::catalogue::{ENTRIES, entry, experiment};
use synod_lab::entry::Settings;
use synod_lab::measure::{Measure, Measurement};
use synod_lab::report;
use synod_lab::scenario::Scenario;
use synod_sim::{Delay, Fault, Plan};

fn measured(name: &str, values: &[(&str, &str)], runs: u64) -> Measurement {
    let (_, experiment) = experiment(name).expect("the catalogue has it");
    let measure = Measure { runs: Some(runs), seed: 1, threads: 1, progress: &|_, _| true };
    measure.go(experiment, &Settings::of(experiment.parameters).with(values)).expect("it can be measured")
}

#[test]
fn every_mechanism_refuses_to_drop_a_kind_of_message_that_it_lacks() {
    let fault: Fault = "at 0.1s drop banana n1 -> n2 x1".parse().expect("a fault line");
    for entry in ENTRIES {
        assert!(entry.check_fault(&fault).is_err(), "{} declares no kinds of messages", entry.name());
    }
}

#[test]
fn faults_without_an_effect_are_named() {
    let quorum = entry("quorum").expect("the catalogue has it");
    let mut scenario = Scenario::new(quorum, quorum.settings(), quorum.story(1, &quorum.settings()));
    let idle = ["at 0.02s restart n1", "at 0.02s slow n1 -> n2 x5 for 0.000000001s", "at 9s crash n1"];
    let lines = idle.join("\n") + "\nat 0s drop * n1 -> n2 x1\nat 0.05s crash n3";
    scenario.plan.faults = lines.parse().expect("fault lines");
    let run = quorum.run(scenario.plan.clone(), &scenario.settings).expect("it can be run");
    assert_eq!(scenario.idle_faults(&run).map(ToString::to_string).collect::<Vec<_>>(), idle);
}

#[test]
fn a_fault_of_a_process_at_time_zero_strikes_when_it_has_started() {
    let raft = entry("raft").expect("the catalogue has it");
    for kind in ["crash", "kill", "pause"] {
        let mut plan = raft.story(1, &raft.settings());
        plan.faults = format!("at 0s {kind} n1").parse().expect("a fault line");
        let run = raft.run(plan, &raft.settings()).expect("it can be run");
        assert!(run.exercised.idle_faults().is_empty(), "{kind}");
        assert_eq!(run.exercised.count(&format!("fault.{kind}")), 1, "{kind}");
    }
}

#[test]
fn copies_take_as_many_nodes_as_they_need_or_are_refused() {
    let quorum = entry("quorum").expect("the catalogue has it");
    let with = |values: &[(&str, &str)]| quorum.settings().with(values);
    assert_eq!(quorum.story(1, &with(&[("copies", "5")])).nodes, 5);
    assert!((1..20).all(|seed| quorum.plan(seed, &with(&[("copies", "7")])).nodes == 7));
    assert_eq!(quorum.check_parameters(&with(&[("copies", "5"), ("read", "5")])), Ok(()));
    assert!(quorum.check_parameters(&with(&[("copies", "5"), ("nodes", "3")])).is_err());
    assert!(quorum.check_parameters(&with(&[("read", "9")])).is_err_and(|error| error.contains("read=9")));
}

#[test]
fn every_weakness_has_settings_that_fit_and_every_reason_a_weakness() {
    for entry in ENTRIES {
        let (name, about) = (entry.name(), entry.about());
        for weakness in about.weaknesses {
            let settings = entry.settings().showing(weakness);
            assert_eq!(entry.check_parameters(&settings), Ok(()), "{name} {}", weakness.name);
        }
        for reason in entry.reasons() {
            assert!(about.weakness(reason.weakness).is_some(), "{name} has no {}", reason.weakness);
        }
    }
}

#[test]
fn a_dead_participant_does_not_show_that_two_phase_commit_blocks() {
    let commit = entry("two-phase-commit").expect("the catalogue has it");
    let blocking = commit.about().weakness("blocking").expect("it is known");
    let settings = commit.settings().showing(blocking);
    let stuck = (1..=80).filter_map(|seed| {
        let plan = commit.plan(seed, &settings);
        let run = commit.run(plan.clone(), &settings).expect("it can be run");
        blocking.explains(&run).then(|| commit.shows_weakness(&plan, &settings, &run))
    });
    let shown: Vec<bool> = stuck.collect();
    assert!(shown.contains(&true) && shown.contains(&false), "{shown:?}");
}

#[test]
fn a_server_comes_back_over_slow_links_while_the_writes_go_on() {
    let arrangements = [
        ("primary-backup", "acknowledge", "at-once"),
        ("primary-backup", "lease", "true"),
        ("chain", "reads", "tail"),
    ];
    for (name, parameter, value) in arrangements {
        let entry = entry(name).expect("the catalogue has it");
        let settings = entry.settings().with(&[(parameter, value), ("nodes", "3"), ("clients", "6")]);
        // With an even seed, logs are so short that the server gets all registers.
        let mut plan = Plan {
            safety: Duration::from_secs(1),
            heal: Duration::from_secs(4),
            ..entry.story(2, &settings)
        };
        plan.network.delay = Delay::micros(60_000, 90_000);
        plan.faults = "at 0.02s crash n3".parse().expect("fault lines");
        let run = entry.run(plan, &settings).expect("it can be run");
        assert_eq!(run.found, None, "{name} {parameter}={value}");
        assert!(run.exercised.count("note.view_service.states") > 0, "{name}: {:?}", run.exercised);
    }
}

#[test]
fn a_common_coin_does_not_end_ben_or_against_an_adversary_and_local_coins_do() {
    let common = measured("ben-or-adversary", &[("rounds", "20")], 40);
    let [undecided, rounds] = [0, 1].map(|place| &common.figures[place].measured);
    assert!((0.25..0.75).contains(&undecided.value) && rounds.is_cut_off(), "{common:?}");
    let local = measured("ben-or-adversary", &[("coin", "local")], 40);
    assert!(local.ok() && local.figures[1].measured.result().is_some(), "{local:?}");
}

#[test]
fn an_election_that_never_ends_has_no_time() {
    let equal = [("timeout-most", "150ms"), ("servers", "3"), ("lateness", "0s")];
    let text = report::measure::measurement(&measured("raft-election-lan", &equal, 1));
    assert!(text.contains("? p50, ms") && text.contains("≥ 599") && !text.contains('✓'), "{text}");
}
