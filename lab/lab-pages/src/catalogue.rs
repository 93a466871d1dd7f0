//! The routes `/api/laboratory`: the mechanisms by question, one mechanism, and one lesson.

use std::sync::Arc;

use serde_json::{Value, json};
use synod_lab::catalogue;
use synod_lab::entry::{Domain, Entry, Family, Origin, Parameter, Step, Weakness};
use synod_lab::lesson::{Lesson, Stage};
use synod_web::{Answer, Error, Reply, Request, Routes, blocking};

pub struct Catalogue;

impl Routes for Catalogue {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(blocking(move || {
            let missing = |problem| Error::new(404, problem);
            let (method, path) = request.route();
            Ok(Reply::json(match (method, &path[1..]) {
                ("GET", []) => json!({ "families": Family::ALL.map(family) }),
                ("GET", ["mechanisms", name]) => mechanism(catalogue::entry(name).map_err(missing)?),
                ("GET", ["lessons", name]) => lesson(Lesson::named(name).map_err(missing)?),
                _ => return Err(request.unknown()),
            }))
        }))
    }
}

fn family(family: Family) -> Value {
    let entries = catalogue::ENTRIES.iter().copied().filter(|entry| entry.about().family == family);
    let (subject, question) = family.heading();
    let mechanisms: Vec<Value> = entries.map(card).collect();
    json!({ "name": family.name(), "subject": subject, "question": question, "mechanisms": mechanisms })
}

/// The facts of a mechanism that the gallery shows and searches.
fn card(entry: &'static dyn Entry) -> Value {
    let about = entry.about();
    let lessons = about.figures.iter().map(|figure| lesson_name(Lesson { entry, figure }));
    json!({
        "name": about.name, "title": about.title(), "question": about.question, "family": about.family.name(),
        "chapter": about.chapter, "aliases": catalogue::aliases(about.name), "lessons": lessons.collect::<Vec<_>>(),
        "weaknesses": about.weaknesses.iter().map(|it| weakness(entry, it)).collect::<Vec<_>>(),
        "thumbnail": entry.card().thumbnail,
    })
}

fn lesson_name(lesson: Lesson) -> Value {
    json!({ "name": lesson.name(), "title": lesson.figure.title(), "section": lesson.figure.section() })
}

fn weakness(entry: &'static dyn Entry, weakness: &Weakness) -> Value {
    let (origin, source) = match weakness.origin {
        Origin::Need(need) => ("assumption", need),
        Origin::Known(source) => ("limit", source),
        Origin::Planted => ("bug", ""),
    };
    json!({
        "name": weakness.name, "sentence": weakness.sentence, "violates": weakness.violates,
        "origin": origin, "source": source,
        "reasons": entry.reasons_of(weakness.name).map(|reason| reason.clause).collect::<Vec<_>>(),
    })
}

fn mechanism(entry: &'static dyn Entry) -> Value {
    let (about, settings) = (entry.about(), entry.settings());
    let properties = about
        .properties
        .iter()
        .map(|it| json!({ "name": it.name, "sentence": it.sentence, "source": it.source }));
    let costs = about.costs.iter().map(|cost| json!({ "name": cost.name, "formula": cost.formula }));
    let mut answer = card(entry);
    answer["subject"] = json!(about.family.heading().0);
    answer["essay"] = about.essay().lines().collect();
    answer["notation"] = json!(catalogue::notation(about.name));
    answer["survives"] = json!(about.survives);
    answer["papers"] = json!(about.papers);
    answer["nodes"] = json!(entry.story(1, &settings).nodes);
    answer["properties"] = properties.collect();
    answer["costs"] = costs.collect();
    let named = |name: &str, sentence: &str| json!({ "name": name, "sentence": sentence });
    answer["experiments"] = about.experiments.iter().map(|it| named(it.name, it.sentence)).collect();
    answer["explorations"] = about.explorations.iter().map(|it| named(it.name, it.sentence)).collect();
    answer["parameters"] = about.parameters.iter().map(parameter).collect();
    answer
}

fn parameter(parameter: &Parameter) -> Value {
    let choices = match parameter.domain {
        Domain::Word(words) => words,
        Domain::Switch(_) => &["true", "false"],
        _ => &[],
    };
    json!({
        "name": parameter.name, "sentence": parameter.sentence, "default": parameter.default(),
        "range": parameter.domain.to_string(), "choices": choices,
    })
}

fn lesson(lesson: Lesson) -> Value {
    let all = Lesson::all();
    let next = all.iter().skip_while(|other| other.name() != lesson.name()).nth(1);
    let nodes = lesson.nodes().into_iter().map(|(id, name)| json!({ "id": id, "name": name }));
    json!({
        "name": lesson.name(), "title": lesson.figure.title(), "next": next.copied().map(lesson_name),
        "mechanism": { "name": lesson.entry.name(), "title": lesson.entry.about().title() },
        "nodes": nodes.collect::<Vec<_>>(),
        "stages": lesson.stages().into_iter().map(stage).collect::<Vec<_>>(),
    })
}

fn stage(stage: Stage) -> Value {
    let command =
        |step: &Step| json!({ "text": step.command, "silent": step.is_silent, "answer": step.answer });
    json!({
        "text": stage.text, "commands": stage.steps.iter().map(command).collect::<Vec<_>>(),
        "before": stage.before, "after": stage.after,
    })
}
