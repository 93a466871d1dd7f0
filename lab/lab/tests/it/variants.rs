//! Checks mechanisms with other settings than their defaults, which `catalogue` covers.

use synod_lab::catalogue::{entry, experiment};
use synod_lab::entry::Settings;
use synod_lab::hunt::{Campaign, Verdict};
use synod_lab::measure::Measure;
use synod_sim::Hunt;

/// The runs of each variant's hunt.
const RUNS: u64 = 5;

/// Mechanisms, each with settings in which it must survive the same faults as with its defaults.
const VARIANTS: &[(&str, &str)] = &[
    ("ricart-agrawala", "permissions=kept"),
    ("ricart-agrawala", "detector=heartbeats"),
    ("maekawa", "coterie=grid"),
    ("chandy-lamport", "channels=ring"),
    ("rumor", "direction=pull removal=coin comparison=digest"),
    ("rumor", "direction=push-pull interest=blind comparison=full"),
    ("rumor", "rumor=false anti-entropy=push"),
    ("rumor", "anti-entropy=pull redistribute=false"),
];

/// Experiments, each with a grid of settings at which the measurements must match the formulas.
const GRIDS: &[(&str, &str)] = &[
    (
        "two-phase-cost",
        "participants=1,2,5 readers=0,2 presumption=nothing,abort,commit outcome=commit,abort",
    ),
    ("three-phase-cost", "participants=1,2,5 outcome=commit,abort"),
    ("paxos-commit-cost", "participants=5,8 failures=0,1,2 together=true,false faster=false,true"),
    ("ricart-agrawala-cost", "nodes=2,3,7 permissions=returned,kept"),
    ("maekawa-cost", "nodes=3,7,13 load=alone"),
    ("chandy-lamport", "nodes=2,5 channels=complete,ring"),
];

/// All combinations of the values in a text such as `nodes=2,3 load=alone`.
fn combinations(defaults: Settings, grid: &str) -> Vec<Settings> {
    grid.split(' ').fold(vec![defaults], |before, assignment| {
        let (name, values) = assignment.split_once('=').expect("a name and its values");
        let mut all = Vec::new();
        for value in values.split(',') {
            for mut settings in before.iter().cloned() {
                settings.put(name, value).expect("a valid setting");
                all.push(settings);
            }
        }
        all
    })
}

#[test]
fn every_variant_survives_the_faults_of_its_mechanism() {
    for (name, assignments) in VARIANTS {
        let entry = entry(name).expect("the catalogue has it");
        for settings in combinations(entry.settings(), assignments) {
            let hunt = Hunt { runs: RUNS, ..Hunt::default() };
            let campaign = Campaign { entry, settings, hunt, findings: None };
            let outcome = campaign.go(&mut |_, _| true).expect("plans can be run");
            let verdict = outcome.verdict(entry.about());
            assert_eq!(verdict, Verdict::Clean, "{name} {assignments}: {:#?}", outcome.report.violations);
        }
    }
}

#[test]
fn costs_match_their_formulas_in_a_grid_of_settings() {
    let measure = Measure { runs: Some(1), seed: 1, threads: 1, progress: &|_, _| true };
    for (name, grid) in GRIDS {
        let (_, experiment) = experiment(name).expect("the catalogue has it");
        for settings in combinations(Settings::of(experiment.parameters), grid) {
            let measurement = measure.go(experiment, &settings).expect(name);
            let is_judged = measurement.figures.iter().any(|figure| figure.expected.is_some());
            assert!(is_judged && measurement.ok(), "{measurement:#?}");
        }
    }
}
