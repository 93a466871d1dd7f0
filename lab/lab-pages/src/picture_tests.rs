//! Checks what the pages say about every mechanism: its entries, its sentences and its verdicts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::Value;
use synod_lab::catalogue;
use synod_lab::lesson::Lesson;
use synod_web::{Recipe, Runs, Simulator as _, Site};

use super::simulator::Laboratory;
use super::tests::ask;

pub(super) async fn open(runs: &Arc<Runs>, recipe: &str) -> (Value, Vec<Value>) {
    let id = runs.simulate(&Recipe::parse(recipe)).expect(recipe);
    let events = ask(runs.clone(), &format!("/api/runs/{id}/events"), None).await;
    (
        ask(runs.clone(), &format!("/api/runs/{id}"), None).await,
        events["events"].as_array().expect("events").clone(),
    )
}

/// Whether a text has a piece of Rust's notation, such as `Some(3)` or `Round { client: 1 }`.
fn is_rust(text: &str) -> bool {
    let has_struct = text.match_indices(" { ").any(|(at, _)| text[..at].ends_with(char::is_alphabetic));
    let has_word = text.split(|c: char| !c.is_alphanumeric()).any(|word| ["Some", "None"].contains(&word));
    has_struct || has_word || text.starts_with('"') || text.contains("“()”")
}

// Guarantee (pages): Every story and every worked example has a picture, and no text in Rust's
// notation.
#[tokio::test]
async fn every_run_has_a_picture_whose_entries_exist_and_is_told_in_words() {
    const SLOTS_WITH_ENTRY: [&str; 10] =
        ["label", "size", "place", "arc", "keys", "pairs", "log", "among", "value", "threshold"];
    let (runs, mut faults) = (super::mount(Site::new()).runs(), Vec::new());
    let stories = catalogue::ENTRIES.iter().map(|entry| format!("m={}", entry.name()));
    for recipe in stories.chain(Lesson::all().iter().map(|lesson| format!("figure={}", lesson.name()))) {
        let (head, events) = open(&runs, &recipe).await;
        let pictures = head["pictures"].as_array().expect("a list");
        faults.extend(pictures.is_empty().then(|| format!("{recipe} has no picture")));
        for slot in pictures.iter().flat_map(|picture| picture["slots"].as_array().expect("slots")) {
            let entry = slot[1].as_str().filter(|_| SLOTS_WITH_ENTRY.iter().any(|name| slot[0] == *name));
            let missing = entry.filter(|entry| events.iter().all(|event| event["set"].get(entry).is_none()));
            faults.extend(missing.map(|entry| format!("{recipe} never has the entry {entry}")));
        }
        let values = events.iter().flat_map(|event| event["set"].as_object().expect("entries").values());
        let mut texts = values.chain(events.iter().map(|event| &event["text"])).filter_map(Value::as_str);
        faults.extend(texts.find(|text| is_rust(text)).map(|text| format!("{recipe} shows {text}")));
        // The database has far more kinds of steps than its sentences, which are those of Raft.
        let is_told = |event: &&Value| {
            recipe.starts_with("m=")
                && !["m=database", "m=move"].contains(&recipe.as_str())
                && event["weight"] != "routine"
        };
        let plain = ["receives “", "gets the command “", "The timer", "enters the state"];
        let untold = events.iter().filter(is_told).filter_map(|event| event["text"].as_str());
        let untold = untold.filter(|text| plain.iter().any(|words| text.contains(words)));
        faults.extend(untold.map(|text| format!("{recipe} has no sentence for: {text}")));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[tokio::test]
async fn sentences_stay_true_when_a_parameter_changes_the_mechanism() {
    let runs = super::mount(Site::new()).runs();
    for (recipe, right, wrong) in [
        ("m=quorum&set=read=1&set=write=1", "is on 1 of the copies", "1 copies"),
        ("m=quorum&set=read=1&set=write=1", "concurrent values: 3, 5", "that it saw: 3, 5"),
        ("m=ricart-agrawala", "Both requests have the stamp 2", "The request of n2 is older"),
        ("m=primary-backup&set=acknowledge=at-once", "has logged update 1,", "All copies"),
        ("m=two-phase-commit&f=at 0.0138s crash n1", "But n1 goes down before", "and tells"),
        ("m=ricart-agrawala&w=later-defers", "This step runs the faulty code", " is older"),
        ("m=raft&set=bug=reply-before-durable", "This step runs the faulty code", "once it is on disk"),
        ("m=kerberos", "accepts Alice", "n5"),
        ("m=chain", "All copies have update 1,", "has logged update"),
    ] {
        let (_, events) = open(&runs, recipe).await;
        let says = |words: &str| {
            events.iter().filter_map(|event| event["text"].as_str()).any(|text| text.contains(words))
        };
        assert!(says(right) && !says(wrong), "{recipe}: expected “{right}”, and no “{wrong}”");
    }
}

#[tokio::test]
async fn the_story_of_a_larger_group_lasts_until_all_have_the_news() {
    let runs = super::mount(Site::new()).runs();
    for (recipe, when, all) in [
        ("m=swim&n=32", "has%20not%20alive%3D*failed*", "31"),
        ("m=swim&n=200", "has%20not%20alive%3D*failed*", "199"),
        ("m=rumor&n=32", "not%20has%20keys%3D0", "32"),
    ] {
        let id = runs.simulate(&Recipe::parse(recipe)).expect(recipe);
        let counts = ask(runs.clone(), &format!("/api/runs/{id}/series?count={when}"), None).await;
        let last = counts["series"][0]["points"].as_array().and_then(|points| points.last());
        assert_eq!(last.expect("a point")[2], all, "{recipe}");
    }
}

#[tokio::test]
async fn the_story_of_a_crowd_sends_no_whole_tables() {
    let (head, _) = open(&super::mount(Site::new()).runs(), "m=swim&n=65").await;
    let kinds = head["kinds"].as_array().expect("kinds");
    assert!(kinds.contains(&"ping".into()) && !kinds.contains(&"sync".into()), "{kinds:?}");
}

#[tokio::test]
async fn a_flag_begins_with_what_has_happened_and_a_weakness_opens_on_its_picture() {
    let runs = super::mount(Site::new()).runs();
    let (head, _) = open(&runs, "m=three-phase-commit&break=split-decision").await;
    let flag = head["story"].as_array().and_then(|story| story.last()?["text"].as_str()).expect("a flag");
    assert!(flag.starts_with("n1 decided") && flag.ends_with("(violates AC1)"), "{flag}");
    let (head, _) = open(&runs, "m=clocks&break=lamport-converse").await;
    assert_eq!(head["pictures"][0]["title"], "Lamport");
}

#[tokio::test]
async fn a_story_with_too_many_moments_is_thinned_out_and_not_cut_off() {
    let (head, events) = open(&super::mount(Site::new()).runs(), "m=rumor&n=300").await;
    let story = head["story"].as_array().expect("a story");
    assert!(story.len() == 200 && head["story_omitted"].as_u64() > Some(100), "{}", head["story_omitted"]);
    let time = |line: &Value| line["t"].as_u64();
    let is_turn =
        |event: &&Value| event["text"].as_str().is_some_and(|text| text.contains("hears the rumor"));
    let turns: Vec<&Value> = events.iter().filter(is_turn).collect();
    assert!(story.last().and_then(time) >= time(turns[turns.len() * 9 / 10]));
}

// Guarantee (pages): A verdict is about the run that is shown, and a blocked run says who waits for
// whom.
#[tokio::test]
async fn a_blocked_run_says_who_waits_and_claims_no_liveness() {
    let runs = super::mount(Site::new()).runs();
    for (recipe, blocked) in [
        ("m=two-phase-commit&f=at 0.0127s crash n1", Some("n2 and n3 wait for n1, which is down.")),
        ("m=flp&f=at 0.012s crash n2", Some("for n2, which is down")),
        (
            "m=raft&f=at 50ms crash n1&f=at 50ms crash n2&d=2s",
            Some("n3 waits for n1 and n2, which are down."),
        ),
        ("m=raft&f=at 50ms crash n1&d=2s", None),
        ("m=two-phase-commit", None),
    ] {
        let (head, _) = open(&runs, recipe).await;
        let (said, verdict) = (head["blocked"].as_str(), &head["verdict"]);
        assert!(
            said.is_some() == blocked.is_some() && said.unwrap_or("").contains(blocked.unwrap_or("")),
            "{recipe}: {said:?}"
        );
        let has =
            |list: &str| verdict[list].as_array().is_some_and(|names| names.contains(&"liveness".into()));
        assert!(!has("holds") && has("unjudged") && has("later"), "{recipe}: {verdict}");
    }
}

#[tokio::test]
async fn a_violation_of_liveness_follows_the_waits_to_their_cause() {
    let (head, _) = open(&super::mount(Site::new()).runs(), "m=central&f=at 0.0129s crash n2").await;
    assert!(head["verdict"].to_string().contains("n3 and n4 wait for n1; n1 waits for n2"), "{head}");
}

#[tokio::test]
async fn a_mechanism_that_survives_a_crash_is_not_called_blocked() {
    let (runs, mut faults) = (super::mount(Site::new()).runs(), Vec::new());
    for name in ["quorum", "paxos", "multi-paxos", "raft", "ben-or", "swim", "rumor"] {
        for (node, millis) in (1..=3).flat_map(|node| [11, 14, 20, 250].map(|millis| (node, millis))) {
            let recipe = format!("m={name}&f=at {millis}ms crash n{node}");
            faults.extend(
                open(&runs, &recipe).await.0["blocked"].as_str().map(|said| format!("{recipe}: {said}")),
            );
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

// Guarantee (pages): A search ends when nobody waits for it.
#[test]
fn a_search_ends_when_its_visitor_has_left() {
    let (recipe, asked) = (Recipe::parse("m=raft&break=commit-older-term"), AtomicU32::new(0));
    let is_wanted = || asked.fetch_add(1, Ordering::Relaxed) == 0;
    assert!(Laboratory::default().simulate_while(&recipe, &|_| {}, &is_wanted).is_err());
    assert!(asked.into_inner() < 100);
}

// Guarantee (pages): One request can be followed alone, from its client to the last replica.
#[tokio::test]
async fn the_way_of_a_write_reaches_every_replica() {
    let runs = super::mount(Site::new()).runs();
    let (head, events) = open(&runs, "m=database").await;
    let is_put = |event: &&Value| {
        event["in"] == "command" && event["b"].as_str().is_some_and(|text| text.starts_with("put"))
    };
    let put = events.iter().skip(events.len() / 2).find(is_put).expect("a put");
    let target = format!("/api/runs/{}/events?way={}", head["run"].as_str().expect("an id"), put["e"]);
    let way = ask(runs.clone(), &target, None).await;
    let way = way["events"].as_array().expect("events");
    assert!(way[0]["e"] == put["e"] && way.len() < 30, "{way:?}");
    for node in 1..=3 {
        assert!(
            way.iter().any(|event| event["n"] == node && event["set"].get("applied").is_some()),
            "n{node}: {way:?}"
        );
    }
}
