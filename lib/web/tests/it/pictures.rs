//! The pictures and sentences that a trace declares, and the limits of a trace.

use serde_json::{Value, json};
use synod_web::{Site, Source};

use crate::runs::{Api, column};
use crate::traces::ELECTION;

/// The election with further fields in its header.
fn declaring(fields: &Value) -> Api {
    let fields = fields.to_string();
    Api::of(
        Site::new(),
        &ELECTION.replacen("\"seed\"", &format!("{},\"seed\"", &fields[1..fields.len() - 1]), 1),
    )
}

#[test]
fn the_first_sentence_that_fits_tells_a_step_and_turning_points_make_the_story() {
    let api = declaring(&json!({"says": [
        {"when": "sends vote, term {n}", "text": "{node} asks {to} in term {n}.", "turning": true},
        {"when": "gets vote* & sets vote={whom}", "text": "{node} has {no such entry}."},
        {"when": "gets vote, * & not is leader & sets vote={whom}", "text": "{node} votes for {whom}. It is term {term}."},
        {"when": "was candidate & becomes {role}", "text": "{from} makes {node} the {role}."},
    ]}));
    let texts = ["n1 asks n2 and n3 in term 1", "n2 votes for n1. It is term 1.", "n2 makes n1 the leader"];
    assert_eq!(column(&api.get("runs/r/events?from=2&to=5")["events"], "text"), json!(texts));
    let story = column(&api.get("runs/r")["story"], "text").to_string();
    assert!(story.contains(texts[0]) && !story.contains(texts[2]), "{story}");
}

#[test]
fn a_step_with_a_bug_is_not_told_by_the_rule() {
    let api = declaring(&json!({
        "says": [{"when": "gets *", "text": "{node} follows the rule."}],
        "weakness": {"text": "A node votes twice.", "when": ["sets vote=* & gets vote, *", 7]},
    }));
    let texts = column(&api.get("runs/r/events?from=3&to=5")["events"], "text");
    let faulty = texts[0].as_str().expect("a text");
    assert!(
        faulty.ends_with("This step runs the faulty code: A node votes twice.") && !faulty.contains("rule"),
        "{faulty}"
    );
    assert_eq!(texts[1], "n1 follows the rule");
}

#[test]
fn declarations_beyond_the_limits_are_left_out_with_a_remark() {
    let picture =
        |title: &str| json!({"kind": "table", "title": title, "slots": [["column", "term", "term"]]});
    let mut pictures = vec![json!(7), picture(&"long".repeat(200))];
    pictures.extend(std::iter::repeat_n(picture("fine"), 9));
    let head = declaring(&json!({"pictures": pictures, "says": [{"when": 1}]})).get("runs/r");
    assert_eq!(column(&head["pictures"], "title"), json!(vec!["fine"; 8]));
    assert!(head["remarks"][0].as_str().expect("a remark").ends_with("left out: 4."), "{}", head["remarks"]);
}

#[test]
fn a_series_has_the_values_of_an_entry_or_a_count_of_nodes() {
    let api = Api::of(Site::new(), ELECTION);
    let terms = api.get("runs/r/series?entry=te*");
    assert_eq!(terms["series"][0], json!({"n": 1, "name": "term", "points": [[0, 10, "0"], [2, 20, "1"]]}));
    let counted = api.get("runs/r/series?count=has term=1");
    assert_eq!(counted["series"][0]["points"], json!([[0, 10, "0"], [2, 20, "1"], [3, 30, "2"]]));
    assert_eq!(api.get("runs/r/event?t=45")["e"], 4);
}

#[test]
fn a_trace_that_is_too_wide_is_refused_with_its_limit() {
    let header = |nodes: u64| json!({"synod_trace": 1, "nodes": (1..=nodes).collect::<Vec<_>>()}).to_string();
    let long_line = format!("{}\n{}", header(1), json!({"remark": "x".repeat(5 << 20)}));
    let further_node = format!("{}\n{}", header(2_048), json!({"e": 0, "n": 5_000, "in": {"k": "start"}}));
    for (trace, limit) in [(header(20_000), "2048 nodes"), (further_node, "2048 nodes"), (long_line, "4 MiB")]
    {
        let error = Site::new().runs().publish("r", Source::Trace, trace, false).expect_err(limit);
        assert!(error.message.contains(limit), "{error}");
    }
}
