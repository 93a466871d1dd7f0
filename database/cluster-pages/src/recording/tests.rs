//! Merges made-up records of members whose true times are known.

use std::collections::BTreeMap;

use serde_json::Value;
use synod_api::inspect::departure::Outcome;
use synod_api::inspect::record::Event;
use synod_api::inspect::record_response::End;
use synod_api::inspect::{Call, Departure, Frame, Item, Record, RecordResponse, State, Step};
use synod_web::{Error, Runs, Source};

use super::gathered::{Gathered, PartEnd, Report};
use super::lanes::Aligned;
use super::trace;

const MS: i64 = 1_000_000;

/// Three members with the ids 100, 101 and 102, and their events at the true times.
#[derive(Default)]
struct World {
    events: [Vec<(i64, Event)>; 3],
    messages: u64,
    notes: Vec<(i64, &'static str)>,
}

fn item(kind: &str, text: &str) -> Item {
    Item { kind: kind.to_owned(), text: text.to_owned(), ..Item::default() }
}

impl World {
    fn step(&mut self, member: usize, time: i64, input: Item, effects: Vec<Item>) {
        let state = Some(State { role: "follower".to_owned(), term: 1, ..State::default() });
        self.events[member].push((time, Event::Step(Step { input: Some(input), effects, state })));
    }

    /// Sends a message, which leaves with `outcome` and may arrive.
    fn send(
        &mut self,
        (from, to): (usize, usize),
        text: &str,
        time: i64,
        outcome: Option<Outcome>,
        arrives: Option<i64>,
    ) {
        self.messages += 1;
        let message = self.messages;
        self.step(
            from,
            time,
            item("fire", "timer"),
            vec![Item { peer: 100 + to as u64, message, ..item("send", text) }],
        );
        let frame = Some(Frame { connection: (3 * from + to) as u64, number: message });
        let frame = frame.filter(|_| outcome == Some(Outcome::Sent));
        let departure = outcome.map(|outcome| Departure { message, outcome: outcome.into(), frame });
        self.events[from].extend(departure.map(|departure| (time + 10, Event::Departure(departure))));
        if let Some(arrives) = arrives {
            self.step(
                to,
                arrives,
                Item { peer: 100 + from as u64, frame, ..item("receive", text) },
                Vec::new(),
            );
        }
    }

    fn link(&mut self, member: usize, time: i64, peer: u64, is_up: bool) {
        self.step(
            member,
            time,
            Item { peer: 100 + peer, number: is_up.into(), ..item("link", "") },
            Vec::new(),
        );
    }

    /// Each part has its member, its true beginning and end, and how it ends (`None`: lost). The
    /// clock of member 1 gains `drift` parts in a million.
    fn gather(&mut self, parts: &[(usize, i64, i64, Option<End>)], drift: i64) -> Gathered {
        let mut gathered = Gathered::new((0..3).map(|member| (100 + member, format!("m{member}"))));
        for &(member, began, ended, end) in parts {
            let clock = |time: i64| {
                ((time - began) * (1_000_000 + drift * i64::from(member == 1)) / 1_000_000) as u64
            };
            self.events[member].sort_by_key(|(time, _)| *time);
            let events = self.events[member].iter().filter(|(time, _)| (began..=ended).contains(time));
            let records = events
                .map(|(time, event)| Record { time: clock(*time), event: Some(event.clone()) })
                .collect();
            let response = RecordResponse {
                records,
                time: clock(ended),
                end: end.unwrap_or(End::None).into(),
                member_id: 0,
            };
            gathered.add(ended + 20 * MS, Report::Records { member, asked: Some(began - 5 * MS), response });
            if end.is_none() {
                gathered.add(ended + 21 * MS, Report::Lost { member });
            }
        }
        self.notes.iter().for_each(|(time, note)| gathered.add(*time, Report::Note((*note).to_owned())));
        gathered.is_final = true;
        gathered
    }
}

struct Trace {
    lines: Vec<Value>,
    /// The fate of each message by its text, such as `dropped by link down`.
    fates: BTreeMap<String, String>,
}

impl Trace {
    /// Checks what every trace must satisfy.
    fn of(gathered: &Gathered) -> Trace {
        let text = trace::write(gathered);
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
        Runs::default().publish("id", Source::Recorded, text, false).unwrap();
        let (mut sends, mut fates, mut time) = (BTreeMap::new(), BTreeMap::new(), -1);
        for line in &lines {
            if line["in"].is_object() {
                assert!(std::mem::replace(&mut time, line["t"].as_i64().unwrap()) < time, "{line}");
                if let Some(id) = line["in"]["m"].as_u64() {
                    let (from, send): (&Value, &Value) = sends[&id];
                    assert_eq!(
                        (&from["n"], &send["to"], &send["b"]),
                        (&line["in"]["from"], &line["n"], &line["in"]["b"])
                    );
                }
                let out = line["out"].as_array().unwrap().iter();
                sends.extend(out.filter_map(|send| Some((send["m"].as_u64()?, (line, send)))));
            } else if let Some(fate) = line["fate"].as_str() {
                let (from, send) = sends[&line["m"].as_u64().unwrap()];
                assert!(
                    [&from["t"], &line["left"], &line["t"]].map(Value::as_i64).is_sorted(),
                    "{from} {line}"
                );
                let fate = line["by"].as_str().map_or(fate.to_owned(), |by| format!("{fate} by {by}"));
                assert_eq!(fates.insert(send["b"].as_str().unwrap().to_owned(), fate), None);
            }
        }
        assert_eq!(fates.len(), sends.len(), "each message has one fate");
        Trace { lines, fates }
    }

    fn texts(&self, field: &str) -> Vec<&str> {
        self.lines.iter().filter_map(|line| line[field].as_str()).collect()
    }
}

// Guarantee (node): In a recording, every message has one fate and arrives after it was sent,
// whatever the members' clocks say.
#[test]
fn messages_are_matched_and_clocks_are_aligned_whenever_members_begin() {
    for seed in 0..24u64 {
        let mut draws = 0;
        let mut draw = |below: i64| {
            draws += 1;
            (xxhash_rust::xxh3::xxh3_64_with_seed(&u64::to_le_bytes(draws), seed) % below as u64) as i64
        };
        let (mut world, mut expected) = (World::default(), Vec::new());
        let began = [0; 3].map(|_| 5 * MS + draw(200 * MS));
        for number in 0..60 {
            let (from, time, text) = (draw(3) as usize, number * 10 * MS + draw(MS), format!("\"{number}\""));
            let (to, arrives) = ((from + 1 + draw(2) as usize) % 3, time + 50_000 + draw(100_000));
            let outcome = [Outcome::LinkDown, Outcome::Replaced]
                .get(draw(12) as usize)
                .copied()
                .unwrap_or(Outcome::Sent);
            world.send((from, to), &text, time, Some(outcome), (outcome == Outcome::Sent).then_some(arrives));
            if time >= began[from] && arrives >= began[to] {
                expected.push((text, outcome));
            }
        }
        let drift = [0, 2_000][seed as usize % 2];
        let gathered =
            world.gather(&[0, 1, 2].map(|member| (member, began[member], 700 * MS, Some(End::Time))), drift);
        let fates = Trace::of(&gathered).fates;
        for (text, outcome) in expected {
            let fate = match outcome {
                Outcome::Sent => Some("delivered"),
                Outcome::LinkDown => Some("dropped by link down"),
                _ => None,
            };
            assert_eq!(fates.get(&text).map(String::as_str), fate, "seed {seed}, message {text}");
        }
        let clocks = Aligned::of(&gathered).clocks;
        let wrong = (clocks.offsets[2] - clocks.offsets[0] - (began[2] - began[0])).abs();
        let error_max = if drift == 0 { MS / 3 } else { 5 * MS };
        assert!(
            wrong <= clocks.error && clocks.error < error_max,
            "seed {seed}: {wrong} of {}",
            clocks.error
        );
    }
}

#[test]
fn a_member_that_crashes_loses_its_messages_and_comes_back() {
    let (mut world, sent) = (World::default(), Some(Outcome::Sent));
    world.send((0, 1), "there", 10 * MS, sent, Some(11 * MS));
    world.send((1, 0), "back", 12 * MS, sent, Some(13 * MS));
    world.send((0, 1), "held", 20 * MS, None, None);
    world.send((1, 0), "too late", 31 * MS, sent, None);
    world.link(1, 32 * MS, 0, false);
    world.link(1, 100 * MS, 0, true);
    world.send((1, 2), "to an old member", 110 * MS, sent, None);
    let mut gathered = world.gather(
        &[
            (0, 5 * MS, 30 * MS, None),
            (1, 5 * MS, 200 * MS, Some(End::Time)),
            (0, 150 * MS, 200 * MS, Some(End::Time)),
        ],
        0,
    );
    gathered.add(0, Report::Refused { member: 2, error: Error::new(501, "it is old") });
    let trace = Trace::of(&gathered);
    let fates = ["held", "too late", "to an old member"].map(|text| trace.fates[text].as_str());
    assert_eq!(fates, ["dropped by never left", "dropped by receiver down", "in flight"]);
    assert_eq!(trace.texts("w"), ["crash", "start"]);
    assert!(
        trace.texts("remark")[0].starts_with("m2 is not recorded: it is old."),
        "{:?}",
        trace.texts("remark")
    );
}

#[test]
fn a_crash_follows_the_note_about_its_cause_although_the_calls_were_slow_to_begin() {
    let mut world = World { notes: vec![(49 * MS, "You stop m0")], ..World::default() };
    world.link(1, 31 * MS, 0, false);
    let mut gathered = world.gather(&[(0, 5 * MS, 20 * MS, None), (1, 5 * MS, 90 * MS, Some(End::Time))], 0);
    gathered.parts[0].end = Some(PartEnd::Lost(60 * MS));
    assert_eq!(Trace::of(&gathered).texts("w"), ["note", "crash"]);
}

#[test]
fn a_lost_call_is_no_crash_and_a_silent_member_does_not_hold_the_trace_back() {
    let mut world = World::default();
    world.send((1, 2), "unheard", 3_000 * MS, Some(Outcome::Sent), None);
    let parts = [
        (0, 5 * MS, 30 * MS, None),
        (1, 5 * MS, 4_100 * MS, Some(End::Full)),
        (2, 5 * MS, 2_000 * MS, Some(End::None)),
    ];
    let trace = Trace::of(&world.gather(&parts, 0));
    assert_eq!(
        (trace.texts("what"), &*trace.fates["unheard"]),
        (vec!["The recording of m0 breaks off"], "in flight")
    );
    assert_eq!(
        trace.texts("remark")[..2],
        ["Recorded 4.1 s: the members are busy.", "m2 has sent no records since 2.0 s."]
    );
}

#[test]
fn a_request_goes_from_the_clients_to_its_member_and_back() {
    let mut world = World { notes: vec![(MS, "You press the button")], ..World::default() };
    let call = |id, kind: &str, text: &str| Call { id, kind: kind.to_owned(), text: text.to_owned() };
    world.events[0].extend([
        (10 * MS, Event::Request(call(1, "put", "put k"))),
        (13 * MS, Event::Answer(call(1, "answered", "ok, revision 2"))),
        (14 * MS, Event::Answer(call(0, "answered", "of an earlier recording"))),
        (15 * MS, Event::Request(call(2, "range", "get k"))),
        (35 * MS, Event::Answer(call(2, "abandoned", ""))),
    ]);
    world.step(0, 11 * MS, item("command", "put k"), Vec::new());
    world.step(0, 12 * MS, item("done", "applied 2"), Vec::new());
    let trace = Trace::of(&world.gather(&[(0, 5 * MS, 50 * MS, Some(End::Time))], 0));
    let steps = trace.lines.iter().filter_map(|line| Some((line["n"].as_u64()?, line["in"]["b"].as_str()?)));
    let put = [(4, "put k"), (1, "put k"), (1, "applied 2"), (4, "ok, revision 2")];
    assert_eq!(
        steps.collect::<Vec<_>>(),
        [&put[..], &[(4, "get k"), (1, "get k"), (4, "give up get k")]].concat()
    );
    let notes = [
        "You press the button",
        "m0 answers “put k” after 3.0 ms: ok, revision 2",
        "The client gives up “get k” at m0 after 20 ms",
    ];
    assert_eq!(trace.texts("what"), notes);
}
