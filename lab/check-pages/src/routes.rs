//! The routes of the Check page, which judges a history as `synod check` does.
//!
//! `GET /api/histories` lists the models and the kinds of objects. `POST /api/histories` takes a
//! file as its body, and `model`, `spec`, `initial` and `seconds` in its query. It answers with the
//! document of `synod check --json`, the report in words and the picture.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use synod_check::format::{self, Datum, Fault, Object};
use synod_check::judge::{Models, Question, QuestionError, judge, report};
use synod_check::linearizability::{Effort, Limits, TimeLimit};
use synod_check::model::{Family, Model, Summary};
use synod_check::page::{self, Picture};
use synod_web::{Answer, Error, Reply, Request, Routes, Section, Site, Stopwatch, blocking};
use tokio::sync::Semaphore;

use crate::json::document;
use crate::{initial_value, summary};

const BODY_BYTES_MAX: usize = 64 << 20;
/// The usual and the longest time limit of a check.
const SECONDS_USUAL: u64 = 10;
const SECONDS_MAX: u64 = 60;
/// The time for the upload, for reading and for drawing, beyond the time limit.
const OVERHEAD_MAX: Duration = Duration::from_secs(60);
/// Fewer than on the command line, since the process may be a member that serves clients.
const CONFIGURATIONS_MAX: usize = 500_000;
/// Width of the report.
const COLUMNS: usize = 100;

/// Adds the Check page to a site.
pub fn mount(site: Site) -> Site {
    site.section(Section::Check).routes(&["histories"], Arc::new(Histories::default()))
}

/// Judges one history at a time, on one thread.
struct Histories {
    turn: Arc<Semaphore>,
}

impl Default for Histories {
    fn default() -> Self {
        Self { turn: Arc::new(Semaphore::new(1)) }
    }
}

impl Routes for Histories {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(async move {
            match request.route() {
                ("GET", path) if path == ["histories"] => return Ok(Reply::json(choices())),
                ("POST", path) if path == ["histories"] => {}
                _ => return Err(request.unknown()),
            }
            let settings = Settings::of(&request)?;
            let turn = self.turn.clone().acquire_owned().await.expect("the semaphore is never closed");
            let visit = Visit::default();
            let is_over = visit.is_over.clone();
            let work = move || {
                let _turn = turn;
                check(&request.body, settings, &is_over)
            };
            blocking(work).await.map(Reply::json)
        })
    }

    fn body_bytes_max(&self) -> usize {
        BODY_BYTES_MAX
    }

    fn time_max(&self) -> Duration {
        Duration::from_secs(SECONDS_MAX) + OVERHEAD_MAX
    }
}

/// Ends the search when the request is dropped, so that the next one need not wait for it.
#[derive(Default)]
struct Visit {
    is_over: Arc<AtomicBool>,
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

/// The parameters of a check.
struct Settings {
    models: Models,
    object: Option<Object>,
    initial: Option<Datum>,
    time_max: Duration,
}

impl Settings {
    fn of(request: &Request) -> Result<Self, Error> {
        let given = |name| request.parameter(name).filter(|text| !text.is_empty());
        let model = |name: &str| name.parse::<Model>().map_err(|error| Error::bad(error.to_string()));
        let models = match given("model") {
            None => Models::Usual,
            Some("all") => Models::All,
            Some(names) => Models::These(names.split(',').map(model).collect::<Result<_, _>>()?),
        };
        let object = |name: &str| {
            name.parse()
                .map_err(|expected| Error::bad(format!("expected `spec` to be {expected}, found `{name}`")))
        };
        let seconds = request.number("seconds")?.unwrap_or(SECONDS_USUAL);
        if !(1..=SECONDS_MAX).contains(&seconds) {
            return Err(Error::bad(format!(
                "expected a time limit from 1 to {SECONDS_MAX} seconds, found {seconds}; `synod check` takes any limit"
            )));
        }
        Ok(Self {
            models,
            object: given("spec").map(object).transpose()?,
            initial: given("initial").map(initial_value),
            time_max: Duration::from_secs(seconds),
        })
    }
}

/// The choices that the page offers.
fn choices() -> Value {
    let describe = |model: Model| {
        let is_of_transactions = model.family() == Family::Transactions;
        json!({ "name": model.to_string(), "title": model.title(), "transactions": is_of_transactions })
    };
    let models: Vec<Value> = Model::OPERATIONS.into_iter().chain(Model::TRANSACTIONS).map(describe).collect();
    json!({ "models": models, "objects": Object::ALL.map(Object::name), "bytes_max": BODY_BYTES_MAX })
}

fn check(file: &[u8], settings: Settings, is_over: &AtomicBool) -> Result<Value, Error> {
    let Settings { models, object, initial, time_max } = settings;
    let mut log = format::read(file, |_| {}).map_err(|error| refusal(&error, error.fault()))?;
    log.header.initial = initial.or(log.header.initial);
    let began = Stopwatch::start();
    let elapsed =
        || if is_over.load(Ordering::Relaxed) { time_max + began.elapsed() } else { began.elapsed() };
    let effort = Effort {
        limits: Limits { steps_max: u64::MAX, configurations_max: CONFIGURATIONS_MAX },
        time: Some(TimeLimit { time_max, elapsed: &elapsed }),
        ..Effort::default()
    };
    let answer =
        judge(&log, &Question { models, object, effort, wants_order: true }).map_err(
            |error| match &error {
                QuestionError::Operation { fault, .. } => refusal(&error, Some(fault)),
                QuestionError::Object(_) => refusal(&error, None),
            },
        )?;
    let judgements = answer.findings.iter().map(|explained| explained.judgement.clone()).collect();
    let picture = page::json(&Picture::new(&log, &answer, "", ""));
    let mut result = document("-", &log, &answer, began.elapsed());
    result["history"] = summary(&log, &answer).into();
    result["summary"] = Summary::new(judgements).to_string().into();
    result["report"] = report(&log, &answer, COLUMNS).into();
    result["picture"] = serde_json::from_str(&picture).expect("a picture is JSON");
    Ok(result)
}

/// The error for a file that is not a history, with the position of the mistake if it has one.
fn refusal(error: &dyn std::error::Error, fault: Option<&Fault>) -> Error {
    let error = Error::new(422, error.to_string());
    match fault {
        Some(Fault { place, .. }) => error.with("line", place.line).with("column", place.column),
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use synod_web::Method;

    use super::*;

    const STALE: &str = "[0 :invoke :write 1]\n[0 :ok :write 1]\n[1 :invoke :read nil]\n[1 :ok :read nil]\n";

    async fn post(query: &str, file: &'static str) -> Result<Value, Error> {
        let request =
            Request { body: file.into(), ..Request::new(Method::POST, &format!("/api/histories?{query}")) };
        Ok(Arc::new(Histories::default()).answer(request).await?.into_json().expect("it is JSON"))
    }

    #[tokio::test]
    async fn the_verdict_depends_on_the_model_and_comes_with_its_picture() {
        let broken = post("", STALE).await.unwrap();
        assert_eq!((&broken["verdict"], &broken["picture"]["problems"]), (&json!("broken"), &json!([1])));
        assert_eq!(post("model=sequential", STALE).await.unwrap()["verdict"], "kept");
        assert_eq!(post("model=sequential&initial=7", STALE).await.unwrap()["verdict"], "broken");
    }

    #[tokio::test]
    async fn mistakes_are_refused_with_their_position_or_with_the_choices() {
        let malformed = post("", "{:process 0 :type :invoke :f :read}\n{:process 0 ]").await.unwrap_err();
        assert_eq!(
            (malformed.status, malformed.fields),
            (422, vec![("line", json!(2)), ("column", json!(13))])
        );
        for (query, part) in
            [("model=nice", "linearizable"), ("spec=heap", "queue"), ("seconds=61", "1 to 60")]
        {
            let error = post(query, STALE).await.unwrap_err();
            assert!(error.status == 400 && error.message.contains(part), "{error}");
        }
    }
}
