//! Tests experiments as text, JSON and Markdown.

use serde_json::{Value, json};
use synod_lab::entry::{Measured, Tolerance};
use synod_lab::measure::{Expectation, Judged, Measurement};
use synod_lab::report::measure;

#[test]
fn a_figure_says_what_was_expected_or_nothing() {
    let expected = Expectation { value: 12.0, tolerance: Tolerance::Relative(0.01), source: "Lamport 1978" };
    let measurement = Measurement {
        experiment: "lamport-mutex-cost",
        settings: vec![("nodes", "5".to_owned()), ("delay", "0.001s".to_owned())],
        runs: 5,
        seed: 7,
        figures: vec![
            Judged {
                measured: Measured::sampled("messages an entry", 12.04, 0.01),
                expected: Some(expected),
            },
            Judged { measured: Measured::exact("rate", 0.25), expected: None },
        ],
    };
    let text = measure::measurement(&measurement);
    assert!(text.contains("✓ messages an entry"), "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    let json = measure::json(&measurement);
    assert_eq!(json["params"]["nodes"], 5);
    assert_eq!((&json["figures"][0]["ok"], &json["figures"][1]["expected"]), (&json!(true), &Value::Null));
    let page = measure::markdown(&[measurement]);
    assert!(page.contains("1 of 1 measurements are as expected."), "{page}");
    assert!(page.contains("| ✓ | messages an entry |") && !page.contains("| rate |"), "{page}");
}

fn one(experiment: &'static str, measured: Measured) -> Measurement {
    let expected = Some(Expectation { value: 10.0, tolerance: Tolerance::AtLeast, source: "a paper" });
    Measurement {
        experiment,
        settings: Vec::new(),
        runs: 1,
        seed: 7,
        figures: vec![Judged { measured, expected }],
    }
}

#[test]
fn a_figure_without_a_result_has_no_check_mark_and_no_nan() {
    for (measured, shown) in
        [(Measured::cut_off("time", 12.0), "≥ 12"), (Measured::ratio("time", 1.0, 0.0), "none")]
    {
        let measurement = one("flp", measured);
        assert!(!measurement.ok() && !measurement.misses());
        assert_eq!(measure::json(&measurement)["figures"][0]["measured"], Value::Null);
        for text in [measure::measurement(&measurement), measure::markdown(&[measurement])] {
            assert!(text.contains(shown) && !text.contains('✓') && !text.contains("NaN"), "{text}");
        }
    }
}

#[test]
fn a_miss_in_fewer_runs_than_the_experiment_has_is_not_judged() {
    let mut measurement = one("swim", Measured::exact("time", 9.0));
    assert!(!measurement.ok() && !measurement.misses());
    assert_eq!(measure::json(&measurement)["figures"][0]["ok"], Value::Null);
    let text = measure::measurement(&measurement);
    assert!(text.contains("? time") && text.contains("too few runs to judge"), "{text}");
    measurement.runs = u64::MAX;
    assert!(measurement.misses());
}

#[test]
fn a_page_is_renewed_one_experiment_at_a_time() {
    let time = |experiment, value| one(experiment, Measured::exact("time", value));
    let old = measure::markdown(&[time("flp", 1.0), time("flp", 11.0), time("rumor", 2.0)]);
    assert!(old.contains("1 of 3 measurements"), "{old}");
    let renewed = measure::renewed(&old, &[time("flp", 12.0), time("lost-writes", 13.0)]);
    let whole = measure::markdown(&[time("flp", 12.0), time("rumor", 2.0), time("lost-writes", 13.0)]);
    assert_eq!(renewed, Some(whole));
    assert_eq!(measure::renewed("# My notes\n", &[]), None);
}
