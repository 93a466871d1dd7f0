//! The diagram of each story shows what its mechanism is for, whatever the seed.

use synod_lab::catalogue::entry;
use synod_lab::replay::ReplayOptions;
use synod_sim::{Diagram, Shown};

/// The texts that the diagram of each mechanism must contain.
const POINTS: &[(&str, &[&str])] = &[
    ("two-generals", &["attack", "received 1", "attacks"]),
    ("clocks", &["word C ", "V {"]),
    ("differential-clock", &["} of {"]),
    ("matrix-clock", &["records"]),
    ("chandy-lamport", &["money 100", "marker", "done, 1 in"]),
    ("lai-yang", &["money 100, colour 0", "announcement", "part"]),
    ("paxos", &["prepare", "promise", "accepted", "chosen"]),
    ("multi-paxos", &["prepare", "promise", "accepted"]),
    ("guard", &["welcome", "chosen 1", "n2 killed", " S"]),
    ("central", &["request", "grant", "release"]),
    ("lamport-mutex", &["request", "acknowledge", "entered", "release"]),
    ("token-ring", &["token", "entered", "leave"]),
    ("ricart-agrawala", &["request", "reply", "entered", "leave"]),
    ("maekawa", &["request", "grant", "entered"]),
    ("three-phase-commit", &["vote-commit", "pre-commit", " commit n"]),
    ("paxos-commit", &["prepare", "2a", "2b"]),
    ("cap", &["partition", "unavailable", "eventual"]),
    ("chord", &["route", "stored", "join", "[64000]", "get"]),
    ("phi-accrual", &["crash n3", "suspicious"]),
    ("swim", &["crash n3", "ping-req n3", "n3:suspect"]),
    ("cristian", &["ask", "time", "in rapport"]),
    ("berkeley", &["master", "clock", "correct +", "correct -"]),
    ("ntp", &["T2-T1", "stratum 2"]),
    ("rpc", &["import", "request", "response"]),
    ("lrpc", &["bound", "trap", "upcall", "return", "3 copies"]),
    ("kerberos", &["as-rep", "tgs-rep", "ap-rep"]),
    ("rumor", &["write", "infective", "heard needed", "heard knew"]),
];

/// The events that must occur in a story. The diagram shows them if the row has room.
const EVENTS: &[(&str, &str)] = &[
    ("lai-yang", "1 in transit"),
    ("guard", "stops, it"),
    ("phi-accrual", "has n3 at phi 8"),
    ("swim", "considers n3 failed"),
    ("cristian", "sets clock by"),
    ("ntp", "steps by"),
];

const SEEDS: u64 = 5;

#[test]
fn every_story_shows_its_point() {
    let diagram = Diagram { lines_max: 32, ..Diagram::default() };
    let options = ReplayOptions { moments_max: usize::MAX, diagram, ..ReplayOptions::default() };
    let mut wrong = Vec::new();
    for (name, points) in POINTS {
        let entry = entry(name).expect(name);
        let settings = entry.settings();
        for seed in 1..=SEEDS {
            let told = entry.replay(entry.story(seed, &settings), &settings, &options, None).expect(name);
            let rows = told.picture.split(" legend").next().unwrap_or_default();
            let mut missing: Vec<&&str> = points.iter().filter(|point| !rows.contains(**point)).collect();
            let occurs = |text: &str| {
                told.timeline().events().iter().any(|event| {
                    matches!(&event.shown, Shown::Step { effects, .. } if effects.iter().any(|effect| effect.contains(text)))
                })
            };
            missing
                .extend(EVENTS.iter().filter(|(of, text)| of == name && !occurs(text)).map(|(_, text)| text));
            if !missing.is_empty() || told.run.found.is_some() {
                wrong.push(format!("{name}, seed {seed}, lacks {missing:?}: {:?}\n{rows}", told.run.found));
                break;
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn parameters_that_contradict_each_other_are_refused() {
    for (name, values, word) in [
        ("paxos", &[("nodes", "3"), ("prepare-quorum", "4")][..], "acceptors"),
        ("paxos", &[("nodes", "3"), ("roles", "apart")], "4 nodes"),
        ("paxos-commit", &[("nodes", "4"), ("failures", "2")], "2F + 1"),
        ("ntp", &[("nodes", "3"), ("primaries", "3")], "client"),
        ("ntp", &[("min-poll", "6")], "max-poll"),
        ("berkeley", &[("interval", "10ms")], "round-trip"),
        ("berkeley", &[("election", "1s")], "interval"),
        ("cristian", &[("deviation", "1ms")], "error"),
        ("two-generals", &[("first-needs", "3")], "at most 1"),
        ("matrix-clock", &[("nodes", "3"), ("forgotten", "3")], "other processes"),
        ("rumor", &[("nodes", "3"), ("retention-sites", "4")], "sites"),
        ("swim", &[("nodes", "3"), ("helpers", "2")], "at most 1"),
    ] {
        let entry = entry(name).expect(name);
        let refusal = entry.check_parameters(&entry.settings().with(values)).expect_err(name);
        assert!(refusal.contains(word), "{name}: {refusal}");
    }
}

#[test]
fn the_adversary_of_a_story_attacks_only_on_request() {
    let entry = entry("kerberos").expect("the catalogue has it");
    let attacks = |settings| {
        let run = entry.run(entry.story(1, &settings), &settings).expect("it can be run");
        run.exercised.iter().filter(|(name, _)| name.contains(".attack.")).count()
    };
    assert_eq!(attacks(entry.settings()), 0);
    assert!(attacks(entry.settings().with(&[("attack", "all")])) > 0);
}
