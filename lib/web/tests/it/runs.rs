//! The API of runs, called without HTTP.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use proptest::prelude::*;
use serde_json::{Value, json};
use synod_machine::{NodeId, Observer, SendId};
use synod_web::{Error, Method, Recipe, Request, Routes as _, Runs, Site, Source};

use crate::traces::{ELECTION, Player};

pub struct Api(Arc<Runs>, tokio::runtime::Runtime);

impl Api {
    /// A site with this trace as the run `r`.
    pub fn of(site: Site, trace: &str) -> Api {
        site.runs().publish("r", Source::Trace, trace.to_owned(), false).expect("a valid trace");
        Api(site.runs(), tokio::runtime::Builder::new_current_thread().build().expect("a runtime"))
    }

    fn call(&self, method: Method, target: &str, body: &Value) -> Result<Value, Error> {
        let request = Request { body: body.to_string().into(), ..Request::new(method, target) };
        Ok(self.1.block_on(self.0.clone().answer(request))?.into_json().expect("JSON"))
    }

    pub fn get(&self, target: &str) -> Value {
        self.call(Method::GET, &format!("/api/{target}"), &Value::Null).expect(target)
    }
}

pub fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().expect("a list").iter().map(|row| row[field].clone()).collect()
}

#[test]
fn the_head_tells_the_story_and_counts_the_fates() {
    let head = Api::of(Site::new(), ELECTION).get("runs/r");
    let story = [
        "A partition separates n1, n2 from n3",
        "n1 is a candidate in term 1",
        "n1 leads term 1",
        "n2 is down: power is lost",
        "The partition ends",
    ];
    assert_eq!(column(&head["story"], "text"), json!(story));
    assert_eq!((&head["fates"]["delivered"], &head["fates"]["blocked"]), (&json!(2), &json!(2)));
    let fault = &head["faults"][0];
    assert_eq!(json!([fault["from"], fault["to"], fault["lost"]]), json!([15, 80, 2]));
}

#[test]
fn a_window_without_routine_keeps_the_changes_of_hidden_steps() {
    let api = Api::of(Site::new(), ELECTION);
    let window = api.get("runs/r/events?from=4&routine=no");
    assert_eq!(column(&window["events"], "e"), json!([4, 6, 7]));
    assert_eq!(column(&window["events"], "hidden"), json!([0, 1, 0]));
    assert_eq!(column(&window["events"], "set"), json!([{}, { "round": "1" }, { "vote": null }]));
    assert_eq!(window["before"]["1"], json!({ "role": "C", "down": false, "state": { "term": "1" } }));
    let message = &window["messages"][0];
    assert_eq!(json!([message["b"], message["left"], message["received"]]), json!(["voted yes", 33, [4]]));
    assert_eq!(column(&window["world"], "w"), json!(["crash", "fault end"]));
    for (around, shown) in [(0, [0, 1, 2]), (4, [3, 4, 6]), (99, [4, 6, 7])] {
        let window = api.get(&format!("runs/r/events?around={around}&limit=3&routine=no"));
        assert_eq!(column(&window["events"], "e"), json!(shown));
    }
    let is_down = |at| api.get(&format!("runs/r/state?at={at}"))["nodes"]["2"]["down"] == true;
    assert_eq!([5, 6, 7].map(is_down), [false, true, false]);
}

#[test]
fn a_search_needs_all_terms_and_points_at_a_mistake() {
    let api = Api::of(Site::new(), ELECTION);
    for (query, found) in [
        ("fate:blocked", json!([2, 5])),
        ("type:vote fate:lost to:n3", json!([2])),
        ("type:vote fate:blocked to:n2", json!([])),
        ("node:n2 term>0 before:e7", json!([3])),
        ("term>=1 role:leader in:command", json!([6])),
        ("vote=n1", json!([3])),
        ("YES", json!([3, 4])),
        ("\"x\"", json!([6])),
        ("saved", json!([])),
        ("m2", json!([3])),
    ] {
        assert_eq!(api.get(&format!("runs/r/search?q={query}"))["events"], found, "{query}");
    }
    for (query, at) in [("node:n1 fate:droped", 13), ("“é” colour:red", 4), ("term>x", 5), ("", 0)] {
        let error = api.call(Method::GET, &format!("/api/runs/r/search?q={query}"), &Value::Null);
        assert_eq!(error.expect_err(query).fields, [("at", json!(at))], "{query}");
    }
}

#[test]
fn a_branch_keeps_its_parent_and_a_closed_run_is_made_again() {
    let player = Arc::new(Player::default());
    let api = Api::of(Site::new().simulator(player.clone()), ELECTION);
    let root = api.0.simulate(&Recipe::parse("m=raft")).expect("a run");
    let branch =
        |body| api.call(Method::POST, &format!("/api/runs/{root}/branches"), &body).expect("a branch");
    let lost = branch(json!({ "lose": 2 }));
    assert_eq!(json!([lost["recipe"], lost["same_to"]]), json!(["m=raft&f=at+0.000000030s+drop+m2", 6]));
    assert_eq!(branch(json!({ "fault": "at 0.000000030s drop m2" })), lost);
    let crash = branch(json!({ "after": 4, "fault": "crash n1" }));
    assert_eq!(crash["recipe"], "m=raft&f=at+0.000000041s+crash+n1");
    for seed in 0..20 {
        api.0.simulate(&Recipe::default().with("s", seed)).expect("a run");
    }
    let before = player.simulations.load(Ordering::Relaxed);
    let head = api.get(&format!("runs/{root}"));
    assert_eq!(player.simulations.load(Ordering::Relaxed), before + 1);
    assert_eq!(column(&head["branches"], "change"), json!(["", "“voted” to n1 is lost", "crash n1"]));
    // A file cannot be made again, so simulated runs did not displace it.
    assert_eq!(api.get(&format!("compare?a=r&b={root}"))["same"], true);
}

#[test]
fn files_as_people_save_them_are_read_and_mistakes_name_their_line() {
    let windows = format!("\u{feff}{}\r\n", ELECTION.replace('\n', "\r\n"));
    assert_eq!(Api::of(Site::new(), &windows).get("runs/r")["events"], 8);
    let cut = Api::of(Site::new(), &ELECTION[..ELECTION.find("\"in\":{\"k\":\"command").expect("a command")]);
    assert_eq!(cut.get("runs/r")["remarks"], json!(["The trace is cut off in line 14."]));
    for (trace, expected) in [
        (String::new(), "found an empty file"),
        ("[1, 2]".to_owned(), "line 1: expected the header"),
        (ELECTION.replace("trace\":1", "trace\":2"), "use a newer Synod"),
        (ELECTION.replace("{\"e\":1,", "{\"e\":9,"), "line 3: expected step 1, found 9"),
        (ELECTION.replace("{\"e\":1,", "{e:1,"), "line 3: key must be a string at column 2"),
    ] {
        let message = Runs::default().import(trace).expect_err(expected).message;
        assert!(message.contains(expected), "expected `{expected}`, found `{message}`");
    }
}

#[test]
fn a_long_run_shows_its_beginning_and_branches_from_its_whole() {
    let player = Arc::new(Player::default());
    let api = Api::of(Site::new().simulator(player.clone()), ELECTION);
    let paused = player.pause.lock().expect("a free lock");
    let started = api.call(Method::POST, "/api/runs", &json!({ "recipe": "m=raft", "preview": true }));
    let path = format!("runs/{}", started.expect("a run")["run"].as_str().expect("an id"));
    let progress = || ["filling", "events"].map(|field| api.get(&path)[field].clone());
    assert_eq!(progress(), [json!(true), json!(2)]);
    drop(paused);
    let branch = api.call(Method::POST, &format!("/api/{path}/branches"), &json!({ "lose": 2 }));
    assert_eq!(branch.expect("a branch")["same_to"], 6);
    assert_eq!(progress(), [json!(false), json!(8)]);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default()
    })]

    /// Each step sends one message, and may receive that of any earlier step.
    #[test]
    fn causality_agrees_with_vector_clocks(steps in prop::collection::vec((1..5u64, 0..40usize), 2..20)) {
        let mut observer = Observer::new((1..5).map(NodeId));
        let mut trace = json!({ "synod_trace": 1, "nodes": [1, 2, 3, 4] }).to_string();
        let mut stamps = Vec::new();
        for (e, (node, cause)) in steps.iter().enumerate() {
            let cause = (*cause < e).then_some(*cause as u64);
            stamps.push(observer.stamp(NodeId(*node), cause.map(SendId), [SendId(e as u64)]));
            let out = json!([{ "k": "send", "m": e, "to": 1 }]);
            trace += &format!("\n{}", json!({ "e": e, "t": e, "n": node, "in": { "k": "receive", "m": cause }, "out": out }));
        }
        let (api, last) = (Api::of(Site::new(), &trace), stamps.len() - 1);
        for (at, stamp) in stamps[..last].iter().enumerate() {
            let found = api.get(&format!("runs/r/causality?at={at}&other={last}"));
            let after = stamps.iter().filter(|other| stamp.happened_before(other)).count();
            let relation = if stamp.happened_before(&stamps[last]) { "before" } else { "concurrent" };
            prop_assert_eq!(
                json!([found["lamport"], found["vector"], found["after"], found["relation"]]),
                json!([stamp.lamport, stamp.vector, after, relation])
            );
        }
    }

    #[test]
    fn a_damaged_trace_is_refused_or_answers_every_question(
        changes in prop::collection::vec((any::<prop::sample::Index>(), prop::sample::select(vec!["0", "7", "99", "18446744073709551615"])), 1..4),
    ) {
        let mut trace = ELECTION.to_owned();
        for (index, number) in changes {
            let digits: Vec<usize> = trace.match_indices(':').map(|(at, _)| at + 1).filter(|at| trace.as_bytes()[*at].is_ascii_digit()).collect();
            let at = *index.get(&digits);
            trace.replace_range(at..at + trace[at..].find([',', '}']).expect("an end"), number);
        }
        if Runs::default().import(trace.clone()).is_ok() {
            let api = Api::of(Site::new(), &trace);
            for question in ["", "overview", "events", "state?at=7", "causality?at=3&other=7", "search?q=vote"] {
                let answer = api.call(Method::GET, &format!("/api/runs/r/{question}"), &Value::Null);
                prop_assert!(answer.is_ok(), "{}: {:?}", question, answer);
            }
        }
    }
}
