//! The routes `/api/runs` and `/api/compare`. `pages/run/types.js` describes their answers.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::index::Run;
use super::store::{Open, RECIPE_BYTES_MAX, Runs};
use super::turns::Visitor;
use crate::{Answer, Error, File, Recipe, Reply, Request, Routes, blocking};

/// The largest request, which is a trace inside JSON.
const UPLOAD_BYTES_MAX: usize = 64 << 20;
/// The most slices of an overview.
const BUCKETS_MAX: usize = 10_000;

impl Routes for Runs {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(async move {
            // The server drops this future when the browser leaves.
            let (visitor, _presence) = Visitor::new();
            blocking(move || self.respond(&request, &visitor)).await
        })
    }

    /// Simulations take turns of their own. A small `POST` has a recipe or a branch, and a question
    /// can be about a run that is closed or incomplete.
    fn needs_turn(&self, request: &Request) -> bool {
        match (request.route(), [request.parameter("a"), request.parameter("b")]) {
            (("POST", _), _) => request.body.len() > RECIPE_BYTES_MAX,
            ((_, path), _) if path.len() > 1 => self.is_complete(path[1]),
            (_, sides) => sides.into_iter().flatten().all(|id| self.is_complete(id)),
        }
    }

    fn body_bytes_max(&self) -> usize {
        UPLOAD_BYTES_MAX
    }

    /// A recipe may have to find and shrink a bug first.
    fn time_max(&self) -> Duration {
        Duration::from_secs(300)
    }
}

impl Runs {
    fn respond(self: &Arc<Self>, request: &Request, visitor: &Visitor) -> Result<Reply, Error> {
        let (method, path) = request.route();
        let answer = match (method, &path[..]) {
            ("POST", ["runs"]) => json!({ "run": self.create(request.json()?, visitor)? }),
            ("GET", ["runs", id]) => self.head(&self.open(id, visitor)?),
            ("POST", ["runs", id, "branches"]) => {
                self.add_branch(&self.whole(id, visitor)?, &request.json()?, visitor)?
            }
            ("GET", ["runs", id, "export"]) => {
                return self.export(&self.whole(id, visitor)?, request).map(Reply::file);
            }
            ("GET", ["runs", id, question]) => ask(&self.open(id, visitor)?.run, question, request)?,
            ("GET", ["compare"]) => {
                let side = |name| self.whole(request.parameter(name).ok_or_else(|| missing(name))?, visitor);
                compare(&side("a")?.run, &side("b")?.run)
            }
            _ => return Err(request.unknown()),
        };
        Ok(Reply::json(answer))
    }

    fn create(self: &Arc<Self>, mut body: Value, visitor: &Visitor) -> Result<String, Error> {
        match (body.get_mut("trace").map(Value::take), body["recipe"].as_str()) {
            (Some(Value::String(trace)), None) => self.import(trace),
            // A worker has no second thread that could go on behind the preview.
            #[cfg(not(target_family = "wasm"))]
            (None, Some(recipe)) if body["preview"] == true => self.start(Recipe::parse(recipe), visitor),
            (None, Some(recipe)) => self.make(&Recipe::parse(recipe), visitor).map(|open| open.id),
            _ => Err(Error::bad("expected either `recipe` or `trace`, as a string")),
        }
    }

    fn head(&self, open: &Open) -> Value {
        let forms =
            self.simulator().map(|simulator| simulator.forms(open.recipe.as_ref())).unwrap_or_default();
        let mut head = open.run.head();
        head["run"] = json!(open.id);
        head["source"] = json!(open.source);
        head["recipe"] = json!(open.recipe.as_ref().map(Recipe::to_string));
        head["filling"] = json!(open.is_filling);
        head["branches"] = json!(self.family(&open.id));
        head["exports"] = json!([&["trace"], &forms[..]].concat());
        head
    }

    fn add_branch(&self, parent: &Open, body: &Value, visitor: &Visitor) -> Result<Value, Error> {
        let run = &parent.run;
        let at = |time: u64, fault: &str| {
            format!("at {}.{:09}s {fault}", time / 1_000_000_000, time % 1_000_000_000)
        };
        if let Some(id) = body["without"].as_u64() {
            return self.branch(parent, ("x", id.to_string()), format!("without f{id}"), visitor);
        }
        let line = match (body["lose"].as_u64(), body["after"].as_u64(), body["fault"].as_str()) {
            (Some(id), ..) => {
                let message = run.message_with_id(id);
                let message = message.ok_or_else(|| Error::bad(format!("this run has no message m{id}")))?;
                at(run.steps[message.step as usize].time, &format!("drop m{id}"))
            }
            // A fault at the very time of a step would precede it.
            (None, Some(after), Some(fault)) => {
                let after = step(run, usize::try_from(after).unwrap_or(usize::MAX))?;
                at(run.steps[after].time.saturating_add(1), fault.trim())
            }
            (None, None, Some(line)) => line.to_owned(),
            _ => return Err(Error::bad("expected `fault`, `lose` or `without`")),
        };
        let change = describe_change(run, &line);
        self.branch(parent, ("f", line), change, visitor)
    }

    fn export(&self, open: &Open, request: &Request) -> Result<File, Error> {
        let run = &open.run;
        match request.parameter("form").ok_or_else(|| missing("form"))? {
            "trace" => Ok(File {
                name: format!("{}-{}.jsonl", run.header.machine, open.id),
                media_type: "application/jsonl",
                content: run.text.clone(),
            }),
            form => {
                let trace = std::str::from_utf8(&run.text).expect("the trace was a string");
                let link = request.parameter("link").unwrap_or_default();
                self.simulator()?.export(form, open.recipe.as_ref(), trace, link)
            }
        }
    }
}

/// The name of a branch that adds a fault.
fn describe_change(run: &Run, line: &str) -> String {
    let fault =
        line.strip_prefix("at ").and_then(|rest| rest.split_once(' ')).map_or(line, |(_, fault)| fault);
    match fault.strip_prefix("drop m").and_then(|id| run.message_with_id(id.parse().ok()?)) {
        Some(message) => {
            format!("“{}” to {} is lost", run.kinds[message.kind as usize], run.name(message.to))
        }
        None => fault.to_owned(),
    }
}

/// Answers a question that needs only the run.
fn ask(run: &Run, question: &str, request: &Request) -> Result<Value, Error> {
    let at = || step(run, request.number("at")?.ok_or_else(|| missing("at"))?);
    Ok(match question {
        "overview" => run.overview(request.number("buckets")?.unwrap_or(1_000).clamp(1, BUCKETS_MAX)),
        "events" if request.parameter("way").is_some() => {
            run.window_of(&run.way(step(run, request.number("way")?.unwrap_or_default())?)?)
        }
        "events" => {
            let with_routine = request.parameter("routine") != Some("no");
            let range = match request.number("around")? {
                Some(around) => {
                    run.range_around(around, request.number("limit")?.unwrap_or(usize::MAX), with_routine)
                }
                None => request.number("from")?.unwrap_or(0)..request.number("to")?.unwrap_or(usize::MAX),
            };
            run.window(range, with_routine)
        }
        "series" => match (request.parameter("entry"), request.parameter("count")) {
            (Some(pattern), None) => run.series(pattern),
            (None, Some(when)) => run.count(when),
            _ => return Err(Error::bad("expected either `entry` or `count`")),
        },
        "event" => {
            let time: u64 = request.number("t")?.ok_or_else(|| missing("t"))?;
            json!({ "e": run.steps.partition_point(|step| step.time <= time).saturating_sub(1) })
        }
        "state" => json!({ "nodes": run.states(at()? + 1) }),
        "causality" => {
            run.causality(at()?, request.number("other")?.map(|other| step(run, other)).transpose()?)
        }
        "search" => {
            let (from, is_backward) =
                (request.number("from")?.unwrap_or(0), request.parameter("back") == Some("yes"));
            run.search(request.parameter("q").unwrap_or_default(), from, is_backward)?
        }
        _ => return Err(request.unknown()),
    })
}

/// The first step in which two runs differ.
fn compare(a: &Run, b: &Run) -> Value {
    let same_to = a.common_steps(b);
    let side = |run: &Run| {
        (same_to < run.steps.len())
            .then(|| json!({ "event": run.event(same_to, &run.parse(same_to), same_to), "nodes": run.states(same_to + 1) }))
    };
    let (a, b) = (side(a), side(b));
    json!({ "same": a.is_none() && b.is_none(), "same_to": same_to, "a": a, "b": b })
}

fn step(run: &Run, number: usize) -> Result<usize, Error> {
    let count = run.steps.len();
    let wrong = || Error::bad(format!("this run has {count} events, so there is no event e{number}"));
    (number < count).then_some(number).ok_or_else(wrong)
}

fn missing(name: &str) -> Error {
    Error::bad(format!("expected the parameter `{name}`"))
}
