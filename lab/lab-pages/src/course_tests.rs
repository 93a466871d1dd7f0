//! Checks the runs behind the course's *Break it* links, and the sentences that tell faulty runs.

use std::time::Duration;

use serde_json::Value;
use synod_lab::catalogue;
use synod_lab::entry::Origin;
use synod_lab::recipe::{Recipe, stored_run};
use synod_lab::scenario::Scenario;
use synod_sim::Plan;
use synod_web::Site;

use super::picture_tests::open;

/// Each link with its number of nodes, its violated property, and the [`facts`] that its run must
/// have in this order. Unless it is about liveness, the last of them is in the last step.
#[rustfmt::skip]
const HARMS: &[(&str, &str, usize, &str, &[&str])] = &[
    ("flp", "one-crash", 3, "liveness", &["n1 send hello", "n2 waits for=n1", "n3 waits for=n1"]),
    ("two-generals", "late-messenger", 2, "coordination", &["n1 event attacks", "n2 event stays"]),
    ("clocks", "lamport-converse", 3, "converse", &["n1 Lamport=1", "n3 Lamport=2"]),
    ("clocks", "wall-clock-jump", 3, "hybrid bound", &["n1 send word", "n2 _ahead=49"]),
    ("chandy-lamport", "no-fifo", 3, "channel state",
        &["n3 send money", "n3 send marker", "n1 receive marker", "n1 receive money", "n1 event completed"]),
    ("paxos", "ignore-accepted", 3, "agreement", &["n3 chosen=1", "n1 says: The promise of n2 reports 1", "n1 chosen=2"]),
    ("raft", "forget-vote", 3, "election safety",
        &["n1 send voted yes, term 1", "n2 role=leader", "n1 says: n1 starts. This step runs the faulty code", "n1 send voted yes, term 1", "n3 role=leader"]),
    ("token-ring", "slow-holder", 3, "exclusion", &["n1 part=inside", "n2 says: n2 takes the silent", "n3 part=inside"]),
    ("maekawa", "no-handling", 3, "liveness", &["n1 waits for=n2", "n3 waits for=n1", "n2 waits for=n3"]),
    ("two-phase-commit", "blocking", 3, "liveness",
        &["n1 event votes yes", "n3 event votes yes", "n2 event votes yes", "n1 send commit", "n3 send inquire", "n2 send inquire"]),
    ("three-phase-commit", "split-decision", 3, "AC1", &["n2 event commits n1.1", "n3 event aborts n1.1"]),
    ("quorum", "quorums-that-miss", 3, "no stale read", &["n1 reply written", "n3 reply no value"]),
    ("primary-backup", "no-lease", 3, "one primary", &["n3 reply written", "n2 says: n2 has no lease", "n2 reply no value"]),
    ("chord", "original-join", 6, "one live successor", &["n6 says: n6 is on the ring, but knows only its successor"]),
    ("chord", "serve-at-once", 6, "latest value", &["n6 says: n6 is on the ring, and serves", "n3 reply no such key"]),
    ("heartbeat", "hasty", 3, "accuracy", &["n2 send heartbeat", "n1 event suspects n2"]),
    ("swim", "no-incarnations", 3, "accuracy", &["n3 event suspects n2", "n2 send ", "n3 says: Without incarnations"]),
    ("ntp", "asymmetric-path", 3, "accuracy", &["n3 event follows", "n3 clock=0:01:18.755"]),
    ("ntp", "falsetickers-in-majority", 4, "within its bound", &["n4 event follows n2"]),
    ("rpc", "at-least-once-repeats", 3, "at most once",
        &["n2 event executed n3.1#1", "n3 send request n3.1#1", "n2 event executed n3.1#1"]),
    ("lrpc", "mutable-arguments", 3, "stable arguments", &["n2 event checks 4", "n2 event uses 9999"]),
    ("kerberos", "no-replay-cache", 5, "no replay", &["n3 event accepts p5", "n3 event accepts p5"]),
    ("kerberos", "service-key-known", 5, "agreement", &["n4 event learns", "n2 event accepts p5"]),
    ("cap", "available-and-consistent", 3, "linearizability", &["n2 command write x=2", "n3 reply 0"]),
    ("cap", "consistent-and-available", 3, "availability", &["n3 command write", "n3 reply unavailable"]),
    ("rumor", "rumors-alone", 5, "liveness", &["n1 event loses interest", "n3 event loses interest", "n4 event loses interest"]),
    ("rumor", "short-certificates", 3, "no resurrection",
        &["n3 _copies=key 7=deleted", "n3 says: n3 drops a death certificate", "n3 _copies=key 7=938"]),
    ("database", "read-of-deposed-leader", 3, "linearizability",
        &["n3 role=leader", "n2 role=leader", "n2 command put a/03", "n3 says: n3 gets the command “get a/03”. This step runs the faulty code"]),
];

/// The most steps of a stored run.
const STEPS_MAX: usize = 150;

/// The words before the sentence of a weakness, at a faulty step and at the violation.
const BUG: &str = "This step runs the faulty code: ";
const HARM: &str = "The weakness shows here: ";

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn effects(step: &Value) -> &[Value] {
    step["out"].as_array().expect("effects")
}

/// The input, the sentence, the effects and the changed entries of a step, each after its node.
fn facts(step: &Value) -> Vec<String> {
    let input =
        [format!("{} {}", text(&step["in"]), text(&step["b"])), format!("says: {}", text(&step["text"]))];
    let effects = effects(step).iter().map(|effect| format!("{} {}", text(&effect["k"]), text(&effect["b"])));
    let entries = step["set"].as_object().expect("entries").iter();
    let entries = entries.map(|(name, value)| format!("{name}={}", text(value)));
    input.into_iter().chain(effects).chain(entries).map(|fact| format!("n{} {fact}", step["n"])).collect()
}

fn stored(mechanism: &str, weakness: &str) -> Scenario {
    let entry = catalogue::entry(mechanism).expect(mechanism);
    stored_run(entry, weakness).unwrap_or_else(|| panic!("{mechanism} has no stored run for {weakness}"))
}

#[test]
fn every_link_of_the_course_has_a_stored_run_and_a_harm() {
    let course = include_str!("../../../lib/web/pages/laboratory/course.js");
    let lists = course.split("breaks: [[").skip(1).filter_map(|rest| rest.split_once("]]"));
    let names: Vec<&str> = lists.flat_map(|(list, _)| list.split('"').skip(1).step_by(2)).collect();
    assert_eq!(
        names,
        Vec::from_iter(HARMS.iter().flat_map(|(mechanism, weakness, ..)| [*mechanism, *weakness]))
    );
    for (mechanism, weakness, ..) in HARMS {
        let shrinks = |more: &[(&str, &str)]| {
            let keys = [&[("m", *mechanism), ("break", *weakness)], more].concat();
            Recipe::parse(keys).expect("a recipe").base().shrinks()
        };
        assert!(!shrinks(&[]) && shrinks(&[("s", "1")]), "{mechanism} {weakness}");
    }
}

#[tokio::test]
async fn every_stored_run_ends_in_its_harm() {
    let (runs, mut faults) = (super::mount(Site::new()).runs(), Vec::new());
    for (mechanism, weakness, nodes, property, wanted) in HARMS {
        let recipe = format!("m={mechanism}&break={weakness}");
        let (head, steps) = open(&runs, &recipe).await;
        let size = (head["nodes"].as_array().expect("nodes").len(), steps.len());
        let violated = &head["verdict"]["violated"][0];
        if size.0 != *nodes || size.1 > STEPS_MAX || violated["property"] != *property {
            faults.push(format!("{recipe} has {size:?} nodes and steps, and violates {violated}"));
        }
        let mut all = steps.iter().flat_map(facts);
        let missing = wanted.iter().find(|wanted| !all.any(|fact| fact.starts_with(**wanted)));
        faults.extend(missing.map(|fact| format!("{recipe} lacks “{fact}” in its place")));
        let sentence = stored(mechanism, weakness).settings.weakness().expect(weakness).sentence;
        if !steps.iter().any(|step| text(&step["text"]).ends_with(sentence)) {
            faults.push(format!("{recipe} never tells its weakness"));
        }
        let (harm, last) = (wanted[wanted.len() - 1], facts(&steps[steps.len() - 1]));
        if *property != "liveness" && !last.iter().any(|fact| fact.starts_with(harm)) {
            faults.push(format!("{recipe} ends with {last:?}"));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn the_harm_of_a_stored_run_comes_from_its_weakness_and_lasts() {
    let is_sound = |(mechanism, weakness): &(&str, &str)| {
        let scenario = stored(mechanism, weakness);
        let Scenario { entry, settings, plan, .. } = scenario.continued().unwrap_or(scenario);
        // A run that is stuck is cut short, but must still be stuck a minute later.
        let plan = if plan.heal.is_zero() { plan } else { Plan { heal: Duration::from_secs(60), ..plan } };
        let run = entry.run(plan.clone(), &settings).expect("it can be run");
        entry.shows_weakness(&plan, &settings, &run)
            && settings.weakness().is_some_and(|it| it.name == *weakness)
    };
    let links = HARMS.iter().map(|(mechanism, weakness, ..)| (*mechanism, *weakness));
    assert_eq!(Vec::from_iter(links.filter(|link| !is_sound(link))), []);
}

#[tokio::test]
async fn every_planted_bug_is_told_at_a_step_that_has_it() {
    let (runs, mut untold) = (super::mount(Site::new()).runs(), Vec::new());
    // Most bugs of these two are in parts without sentences, and are told only at the violation.
    for entry in catalogue::ENTRIES.iter().filter(|entry| !["database", "move"].contains(&entry.name())) {
        'bugs: for bug in entry.about().weaknesses.iter().filter(|it| it.origin == Origin::Planted) {
            for seed in 1..=20 {
                let (_, steps) = open(&runs, &format!("m={}&w={}&hunt={seed}", entry.name(), bug.name)).await;
                let marks = [BUG, "This is the bug"];
                if steps.iter().any(|step| marks.iter().any(|mark| text(&step["text"]).contains(mark))) {
                    continue 'bugs;
                }
            }
            untold.push((entry.name(), bug.name));
        }
    }
    assert_eq!(untold, []);
}

#[tokio::test]
async fn a_rumor_leaves_a_residue_without_any_fault() {
    let (head, steps) = open(&super::mount(Site::new()).runs(), "m=rumor&break=rumors-alone").await;
    let informed = steps.iter().filter(|step| step["set"]["keys"] == "1").count();
    assert_eq!((informed, head["faults"].as_array().map(Vec::len)), (3, Some(0)));
}

/// Words that claim that a step sends a message.
const SENDS: &[&str] = &[
    " and asks ",
    " asks the ",
    " sends ",
    " tells ",
    " will tell ",
    " passes ",
    " permits ",
    " repeats ",
    " pings ",
    " probes ",
    " answers the ping",
    " confirms. ",
];
/// Words that claim that a step changes its node.
const CHANGES: &[&str] = &[
    " frees its locks",
    " locks its",
    " now knows that all",
    " logs ",
    " stores ",
    " drops ",
    " is now ",
    " wants to enter, and waits",
    " holds back",
    " has its grant back",
    " checks the argument",
    " its place in the order",
    " steps down",
    " takes the newer",
];

#[tokio::test]
async fn a_sentence_claims_only_what_its_step_does() {
    let (runs, mut faults) = (super::mount(Site::new()).runs(), std::collections::BTreeMap::new());
    // Most sentences were written for runs without faults, in which no message is late or repeated.
    let others = ["central", "ricart-agrawala", "chain", "paxos-commit"];
    let mut mechanisms: Vec<&str> = HARMS.iter().map(|(mechanism, ..)| *mechanism).chain(others).collect();
    mechanisms.dedup();
    let drawn = mechanisms.iter().flat_map(|name| [1, 2].map(|seed| format!("m={name}&hunt={seed}&d=1s")));
    let links = HARMS.iter().map(|(mechanism, weakness, ..)| format!("m={mechanism}&break={weakness}"));
    let restart = "m=raft&n=1&d=0.5s&f=at 0.4s crash n1 for 0.01s".to_owned();
    for recipe in links.chain(drawn.filter(|recipe| !recipe.starts_with("m=database"))).chain([restart]) {
        for step in open(&runs, &recipe).await.1 {
            let has = |kind: &str| effects(&step).iter().any(|effect| effect["k"] == kind);
            let changes = step["set"].as_object().is_some_and(|entries| !entries.is_empty());
            // The sentence of a weakness is about the whole run.
            let told = [BUG, HARM]
                .iter()
                .fold(text(&step["text"]), |told, mark| told.split(mark).next().unwrap_or(told));
            let claim = |words: &[&'static str]| words.iter().copied().find(|words| told.contains(words));
            let is_idle = !changes && !["send", "write", "event"].into_iter().any(has);
            let wrong = (claim(SENDS).filter(|_| !has("send")))
                .or(claim(CHANGES).filter(|_| is_idle))
                .or(claim(&[" steps down", " follows in"]).filter(|_| step["in"] == "start"));
            if let Some(words) = wrong {
                let mechanism = recipe.split('&').next().map(str::to_owned);
                faults
                    .entry((mechanism, words))
                    .or_insert(format!("{recipe} e{}: {}", step["e"], step["text"]));
            }
        }
    }
    assert!(faults.is_empty(), "{}", Vec::from_iter(faults.into_values()).join("\n"));
}
