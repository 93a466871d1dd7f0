//! Checks the traces of the mechanisms as a reader sees them: stamps, states, faults and verdicts.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use serde_json::{Value, json};
use synod_lab::catalogue::ENTRIES;
use synod_lab::entry::Entry;
use synod_lab::replay::ReplayOptions;
use synod_sim::{Odds, Plan};

#[derive(Clone, Default)]
struct Sink(Rc<RefCell<String>>);

impl std::fmt::Write for Sink {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.0.borrow_mut().push_str(text);
        Ok(())
    }
}

fn entry(name: &str) -> &'static dyn Entry {
    ENTRIES.iter().copied().find(|entry| entry.name() == name).expect("it is in the catalogue")
}

/// The story of a mechanism, with only these faults and at most 400 steps.
fn story(entry: &'static dyn Entry, faults: &str) -> Plan {
    let mut plan = entry.story(1, &entry.settings());
    (plan.faults, plan.break_assumptions, plan.records_max) = (faults.parse().expect("faults"), true, 400);
    plan
}

fn trace(entry: &'static dyn Entry, plan: Plan) -> Vec<Value> {
    let sink = Sink::default();
    entry.replay(plan, &entry.settings(), &ReplayOptions::default(), Some(Box::new(sink.clone()))).unwrap();
    let text = sink.0.borrow();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("not JSON: {line}")))
        .collect()
}

fn with<'a>(trace: &'a [Value], field: &'a str) -> impl Iterator<Item = &'a Value> {
    trace.iter().filter(move |line| !line[field].is_null())
}

fn sends(step: &Value) -> impl Iterator<Item = &Value> {
    step["out"].as_array().unwrap().iter().filter(|effect| effect["k"] == "send")
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("expected a number, found {value}"))
}

#[test]
fn the_stamp_of_each_receive_is_above_that_of_its_send() {
    let mut duplicated = 0;
    for name in ["raft", "quorum", "paxos", "swim", "lamport-mutex", "database"] {
        let mut plan = story(entry(name), "");
        plan.network.duplication = Odds::percent(30);
        let trace = trace(entry(name), plan);
        let mut senders = BTreeMap::new();
        let mut receives = 0;
        for step in with(&trace, "in") {
            senders.extend(sends(step).map(|send| (number(&send["m"]), step)));
            let Some(id) = step["in"]["m"].as_u64() else { continue };
            let [sent, received] = [senders[&id], step].map(|step| step["vector"].as_array().unwrap());
            assert!(
                sent.iter().zip(received).all(|(sent, received)| number(sent) <= number(received)),
                "{step}"
            );
            assert!(number(&senders[&id]["lamport"]) < number(&step["lamport"]), "{step}");
            receives += 1;
        }
        assert!(receives > 0, "{name}");
        let mut fates: Vec<u64> = with(&trace, "fate").map(|fate| number(&fate["m"])).collect();
        fates.sort_unstable();
        assert_eq!(fates, senders.into_keys().collect::<Vec<_>>(), "{name}: one fate for each message");
        assert!(with(&trace, "t").map(|line| number(&line["t"])).is_sorted(), "{name}");
        duplicated += with(&trace, "fate").filter(|fate| fate["fate"] == "duplicated").count();
    }
    assert!(duplicated > 20);
}

#[test]
fn the_changes_in_a_trace_add_up_to_the_log_of_a_leader() {
    for name in ["raft", "database"] {
        let trace = trace(entry(name), story(entry(name), ""));
        assert_eq!(trace[0]["roles"]["L"], "leader");
        let elected = with(&trace, "in").find(|step| step["role"] == "L").expect("a leader is elected");
        assert_eq!((&elected["weight"], &elected["set"]["role"]), (&json!("role"), &json!("leader")));
        let mut state = BTreeMap::new();
        for step in with(&trace, "set").filter(|step| step["n"] == elected["n"]) {
            for (name, value) in step["set"].as_object().unwrap() {
                assert_ne!(state.insert(name.as_str(), value), Some(value), "only changes are written");
            }
        }
        let [term, commit, log] = ["term", "commit", "log"].map(|name| state[name].as_str().unwrap());
        assert!(commit.parse::<u64>().unwrap() > 1 && log.ends_with(&format!("@{term}")), "{state:?}");
        for send in with(&trace, "in")
            .flat_map(sends)
            .filter(|send| send["kind"] != "level" && send["kind"] != "probe")
        {
            assert_eq!(send["routine"] == true, send["kind"] == "heartbeat" || send["kind"] == "alive");
        }
        assert!(
            with(&trace, "left").any(|fate| number(&fate["left"]) < number(&fate["t"])),
            "votes are held"
        );
    }
}

#[test]
fn faults_have_their_ends_and_their_losses() {
    let faults = "at 0.25s partition n1 | n2 n3 for 0.05s\nat 0.35s crash n2 for 0.05s\nat 0s drop m99999";
    let mut plan = story(entry("raft"), faults);
    plan.safety = Duration::from_millis(450);
    let trace = trace(entry("raft"), plan);
    let world = |kind: &'static str| with(&trace, "w").filter(move |line| line["w"] == kind);
    let ends: Vec<_> = world("fault end").map(|line| (number(&line["fault"]), number(&line["t"]))).collect();
    assert_eq!(ends, [(0, 300_000_000), (1, 400_000_000)]);
    assert!(world("fault").any(|line| line["kind"] == "partition" && line["groups"] == json!([[1], [2, 3]])));
    for (by, fault) in [("f0", 0), ("receiver down", 1)] {
        assert!(with(&trace, "fate").any(|fate| fate["by"] == by && fate["fault"] == fault), "{by}");
    }
    assert!(world("note").any(|line| line["what"] == "f2 drop m99999 has met no message"));
    let verdict = &with(&trace, "verdict").next().expect("a verdict")["verdict"];
    assert!(verdict["holds"].as_array().unwrap().contains(&json!("election safety")));
    assert_eq!((&verdict["violated"], &verdict["unjudged"]), (&json!([]), &json!(["liveness"])));
}

#[test]
fn an_added_fault_leaves_all_earlier_steps_as_they_were() {
    for entry in ENTRIES.iter().copied() {
        let trace = |faults: &str| trace(entry, Plan { records_max: 120, ..story(entry, faults) });
        let calm = trace("");
        let receives: Vec<&Value> = with(&calm, "in").filter(|step| step["in"]["k"] == "receive").collect();
        let Some(receive) = receives.get(receives.len() / 2) else { continue };
        let (time, id, same) = (number(&receive["t"]), &receive["in"]["m"], number(&receive["e"]) as usize);
        for fault in [format!("at 0s drop m{id}"), format!("at {time}ns crash n{} for 1s", receive["n"])] {
            let branch = trace(&fault);
            let is_earlier = |step: &&Value| number(&step["t"]) < time;
            let is_same =
                with(&calm, "in").take_while(is_earlier).eq(with(&branch, "in").take_while(is_earlier));
            assert!(is_same, "{}: {fault}", entry.name());
            assert_ne!(with(&branch, "in").nth(same), Some(*receive), "{}: {fault}", entry.name());
            let fate = with(&branch, "fate").find(|fate| fate["m"] == *id).expect("it has a fate");
            assert_eq!((&fate["fate"], &fate["fault"]), (&json!("dropped"), &json!(0)), "{}", entry.name());
        }
    }
}

#[test]
fn a_story_with_shards_names_the_messages_between_replicas() {
    let (database, sink) = (entry("database"), Sink::default());
    let settings = database.settings().with(&[("shards", "3"), ("copies", "1"), ("length", "4s")]);
    let (plan, options) = (database.story(1, &settings), ReplayOptions::default());
    let replayed = database.replay(plan, &settings, &options, Some(Box::new(sink.clone()))).unwrap();
    assert_eq!(replayed.run.found, None);
    for text in ["\"shard-call\"", "\"shard-report\"", "settle shards"] {
        assert!(sink.0.borrow().contains(text), "expected {text} in the trace");
    }
}
