//! Checks the laboratory through the routes and the reader of the pages.

use std::sync::Arc;

use serde_json::{Value, json};
use synod_lab::catalogue;
use synod_lab::lesson::Lesson;
use synod_lab::scenario::Scenario;
use synod_web::{Method, Recipe, Request, Routes, Simulator, Site};

use super::simulator::Laboratory;

pub(super) async fn ask(routes: Arc<dyn Routes>, target: &str, body: Option<Value>) -> Value {
    let mut request = Request::new(if body.is_some() { Method::POST } else { Method::GET }, target);
    request.body = body.map(|body| body.to_string()).unwrap_or_default().into();
    let reply = routes.answer(request).await.unwrap_or_else(|error| panic!("{target}: {error}"));
    reply.into_json().expect("JSON")
}

fn simulate(laboratory: &Laboratory, recipe: &str) -> String {
    laboratory.simulate(&Recipe::parse(recipe)).unwrap_or_else(|error| panic!("{recipe}: {error}"))
}

/// A laboratory whose runs are cut off early.
fn small(records: u64) -> Laboratory {
    let mut laboratory = Laboratory::default();
    laboratory.bounds.records = records;
    laboratory
}

#[tokio::test]
async fn every_story_is_a_run_whose_branches_keep_its_past() {
    let runs = Site::new().simulator(Arc::new(small(300))).runs();
    for entry in catalogue::ENTRIES {
        let name = entry.name();
        let id = runs.simulate(&Recipe::default().with("m", name)).expect(name);
        let head = ask(runs.clone(), &format!("/api/runs/{id}"), None).await;
        let after = head["events"].as_u64().expect("a count") / 2;
        assert!(after > 2 && head["mechanism"] == entry.name(), "{head}");
        let fault = json!({ "after": after, "fault": "crash n1 for 0.01s" });
        let branch = ask(runs.clone(), &format!("/api/runs/{id}/branches"), Some(fault)).await;
        assert!(branch["same_to"].as_u64() > Some(after), "{}: {branch}, after e{after}", entry.name());
    }
}

#[tokio::test]
async fn every_figure_is_a_run_with_its_paragraphs_and_messages() {
    let runs = super::mount(Site::new()).runs();
    for lesson in Lesson::all() {
        let id = runs.simulate(&Recipe::default().with("figure", lesson.name())).expect("a trace");
        let head = ask(runs.clone(), &format!("/api/runs/{id}"), None).await;
        assert_eq!(head["title"], lesson.figure.title());
        assert!(
            head["story"].as_array().expect("a story").iter().any(|item| item["kind"] == "note"),
            "{head}"
        );
        let arrows = lesson.figure.script.lines().filter(|line| line.starts_with('n') && line.contains("─▶"));
        let received = ["delivered", "duplicated"].map(|fate| head["fates"][fate].as_u64().unwrap_or(0));
        assert!(received.iter().sum::<u64>() >= arrows.count() as u64, "{lesson:?}: {}", head["fates"]);
    }
}

#[test]
fn a_run_without_an_end_is_cut_off_with_a_remark() {
    let mut laboratory = small(200);
    laboratory.bounds.events = 2_000;
    for recipe in ["m=raft&d=1000000s", "m=raft&f=at 0s flap 0.000000002s n1 | n2 n3 for 1000s"] {
        let trace = simulate(&laboratory, recipe);
        assert!(trace.lines().last().expect("a line").contains("The run is cut off after"), "{recipe}");
        assert!(!trace.contains("\"verdict\""), "a part of a run has no verdict");
    }
}

#[test]
fn mistakes_in_a_link_are_explained() {
    for (recipe, expected) in [
        ("", "expected a mechanism"),
        ("m=ramft", "did you mean raft?"),
        ("m=raft&n=99", "nodes: expected 1 to 9, found `99`"),
        ("m=quorum&n=3&set=copies=5", "quorum: "),
        ("m=raft&seed=4", "no such key of a run: seed"),
        ("m=raft&f=at 1s crash n7", "names n7, which is not in this world"),
        ("m=raft&f=at 1s drop apend n1 -> n2 x1", "has no message of the kind `apend`"),
        ("m=raft&x=0", "the run has no fault f0"),
        ("m=raft&break=forget-vot", "did you mean forget-vote?"),
        ("m=raft&hunt=1&break=forget-vote", "only one of"),
        ("m=central&shrink=1", "violates no property"),
        ("m=rumor&n=2000", "1024"),
        ("figure=raft&f=at 1s crash n1", "cannot be changed"),
    ] {
        let error = Laboratory::default().simulate(&Recipe::parse(recipe)).expect_err(recipe);
        assert!(error.status == 400 && error.message.contains(expected), "{recipe}: {error}");
    }
}

#[test]
fn an_exported_scenario_repeats_a_branch_of_a_shrunk_run() {
    let laboratory = Laboratory::default();
    let recipe = "m=lamport-mutex&break=no-fifo&f=at 0s pause n1 for 0.001s&f=at 0s crash n2&x=1";
    let trace = simulate(&laboratory, recipe);
    let file = laboratory.export("scenario", Some(&Recipe::parse(recipe)), &trace, "").expect("a scenario");
    let scenario: Scenario = String::from_utf8_lossy(&file.content).parse().expect("a scenario");
    let again = simulate(&laboratory, &Recipe::default().with("scenario", scenario).to_string());
    assert_eq!(again, trace);
}

#[test]
fn exports_show_every_dropped_message_and_the_link() {
    let laboratory = Laboratory::default();
    let recipe = "m=raft&d=0.4s&f=at 0s drop * n3 -> n2 x3&f=at 0s drop * n1 -> n2 x3";
    let (trace, link) = (simulate(&laboratory, recipe), "http://127.0.0.1:7070/lab/run#m=raft&at=e9");
    let export = |form, recipe| {
        let file = laboratory.export(form, recipe, &trace, link).expect(form);
        String::from_utf8(file.content.into()).expect("text")
    };
    let dropped = trace.matches("\"fate\":\"dropped\"").count();
    assert!(dropped >= 3);
    let svg = export("svg", None);
    assert_eq!(svg.matches("data-fate=\"dropped\"").count(), dropped);
    assert!(svg.contains("id=\"legend\"") && svg.contains(&link.replace('&', "&amp;")));
    assert_eq!(export("mermaid", None).matches("-xn").count(), dropped);
    assert_eq!(export("shiviz", None).matches(" lost: ").count(), dropped);
    assert!(serde_json::from_str::<Value>(&export("perfetto", None)).is_ok());
    let flags = Recipe::parse("m=raft&n=5&s=4&f=at 1s crash n2");
    assert_eq!(
        export("command", Some(&flags)),
        "synod lab run raft --seed 4 --nodes 5 --fault 'at 1s crash n2'\n"
    );
}

#[test]
fn a_long_run_is_exported_around_the_linked_event() {
    let step = |e| format!(r#"{{"e":{e},"t":{e},"n":1,"in":{{"k":"command","b":"put {e}"}},"out":[]}}"#);
    let header = r#"{"synod_trace":1,"machine":"database","nodes":[1],"names":{"1":"<east>"}}"#;
    let trace = [header.to_owned()].into_iter().chain((0..6_000).map(step)).collect::<Vec<_>>().join("\n");
    for form in ["svg", "mermaid"] {
        let file =
            Laboratory::default().export(form, None, &trace, "http://localhost/#r=1&at=e4000").expect(form);
        let text = String::from_utf8_lossy(&file.content);
        assert!(
            text.contains("put 4000") && !text.contains("put 2000") && text.contains(" of 6000"),
            "{form}"
        );
        assert!(text.contains("east") && !text.contains("<east>"), "{form}");
    }
}

#[test]
fn a_lesson_has_all_commands_of_its_figure_and_all_its_text() {
    let mut names = std::collections::BTreeSet::new();
    for lesson in Lesson::all() {
        assert!(names.insert(lesson.name()), "{lesson:?} names two figures");
        let stages = lesson.stages();
        let of_figure = lesson.figure.paragraphs().into_iter().flat_map(|paragraph| paragraph.steps);
        assert!(stages.iter().flat_map(|stage| stage.steps.clone()).eq(of_figure), "{lesson:?}");
        let told = stages.iter().flat_map(|stage| &stage.text).cloned();
        let texts = lesson
            .figure
            .paragraphs()
            .into_iter()
            .map(|paragraph| paragraph.text)
            .filter(|text| !text.is_empty());
        assert_eq!(told.collect::<Vec<_>>().join(" "), texts.collect::<Vec<_>>().join(" "), "{lesson:?}");
    }
}

#[test]
fn the_recorded_steps_of_every_figure_are_used() {
    let mut folders = vec![std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../lab/scripts/figures")];
    let mut files = 0;
    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder).expect("a folder").map(|file| file.expect("a file").path()) {
            if path.is_dir() { folders.push(path) } else { files += 1 }
        }
    }
    let used = Lesson::all().iter().filter(|lesson| lesson.is_recorded()).count();
    assert_eq!(used, files, "list each file of `figures` in RECORDED of lab/lab/src/lesson/trace.rs");
}
