//! The routes `/api/studies`: measurements and explorations, which run while a page reads them.
//!
//! `POST` prepares a study, and `GET` runs it. So a link from another site cannot start one.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use synod_lab::entry::{Experiment, Exploration};
use synod_lab::measure::{Measure, rows};
use synod_lab::{catalogue, report, suggest};
use synod_sim::explore::Explore;
use synod_web::{Answer, Error, Reply, Reports, Request, Routes, Stopwatch};
use tokio::sync::Semaphore;

use crate::exploration::document;

/// The most studies that run at a time, and the most that are prepared.
const RUNNING_MAX: usize = 2;
const PREPARED_MAX: usize = 16;
/// The longest study. The commands `measure` and `explore` have no such limit.
const TIME_MAX: Duration = Duration::from_secs(600);
/// The most memory of an exploration, in bytes.
const EXPLORED_BYTES_MAX: u64 = 512 << 20;

pub struct Studies {
    count: AtomicU64,
    prepared: Mutex<VecDeque<(u64, Study)>>,
    running: Arc<Semaphore>,
}

#[derive(Clone, Copy)]
enum Study {
    Measurement(&'static Experiment),
    Exploration(&'static Exploration),
}

impl Default for Studies {
    fn default() -> Self {
        let running = Arc::new(Semaphore::new(RUNNING_MAX));
        Studies { count: AtomicU64::new(0), prepared: Mutex::default(), running }
    }
}

impl Routes for Studies {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(async move {
            let (method, path) = request.route();
            match (method, &path[1..]) {
                ("POST", []) => self.prepare(&request.json()?),
                ("GET", [number]) => self.start(number),
                _ => Err(request.unknown()),
            }
        })
    }
}

impl Studies {
    fn prepare(&self, body: &Value) -> Result<Reply, Error> {
        let text = |name: &str| body[name].as_str();
        let study = match (text("experiment"), text("mechanism").zip(text("world"))) {
            (Some(name), _) => Study::Measurement(catalogue::experiment(name).map_err(Error::bad)?.1),
            (None, Some((mechanism, name))) => {
                let about = catalogue::entry(mechanism).map_err(Error::bad)?.about();
                let unknown =
                    || suggest::unknown("small world", name, about.explorations.iter().map(|it| it.name));
                Study::Exploration(about.exploration(name).ok_or_else(|| Error::bad(unknown()))?)
            }
            (None, None) => return Err(Error::bad("expected `experiment`, or `mechanism` and `world`")),
        };
        let number = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let mut prepared = self.prepared.lock().unwrap_or_else(PoisonError::into_inner);
        prepared.push_front((number, study));
        prepared.truncate(PREPARED_MAX);
        Ok(Reply::json(json!({ "study": number })))
    }

    fn start(&self, number: &str) -> Result<Reply, Error> {
        let mut prepared = self.prepared.lock().unwrap_or_else(PoisonError::into_inner);
        let position = prepared.iter().position(|(prepared, _)| prepared.to_string() == number);
        let over = || Error::new(404, format!("the study {number} is over; start another one"));
        let (_, study) = position.and_then(|position| prepared.remove(position)).ok_or_else(over)?;
        let busy =
            |_| Error::new(503, format!("{RUNNING_MAX} other studies are running; try again in a minute"));
        let turn = self.running.clone().try_acquire_owned().map_err(busy)?;
        Reply::reports("study", move |reports| {
            let last = study.run(reports).unwrap_or_else(|error| json!({ "error": error }));
            drop(turn);
            reports.send(last);
        })
    }
}

impl Study {
    /// Sends each result as it comes, and returns the last report.
    fn run(self, reports: &Reports) -> Result<Value, String> {
        let began = Stopwatch::start();
        let goes_on = || reports.is_wanted() && began.elapsed() < TIME_MAX;
        let late =
            || format!("a page studies for at most {} minutes; use the command", TIME_MAX.as_secs() / 60);
        // One core stays free for the pages, and for the members of `synod dev`.
        let threads = std::thread::available_parallelism().map_or(1, |cores| (cores.get() - 1).max(1));
        match self {
            Study::Measurement(experiment) => {
                let all: Vec<_> = rows(experiment).collect();
                let measure = Measure { runs: None, seed: 1, threads, progress: &|_, _| goes_on() };
                for (done, settings) in all.iter().enumerate() {
                    reports.offer(json!({ "done": done, "of": all.len() }));
                    let measured = measure.go(experiment, settings);
                    let measured =
                        measured.map_err(|error| if goes_on() { error.to_string() } else { late() })?;
                    reports.send(json!({ "row": report::measure::json(&measured) }));
                }
                Ok(json!({ "end": true }))
            }
            Study::Exploration(world) => {
                let (settings, bytes_max) = (world.settings(), EXPLORED_BYTES_MAX);
                let explore = Explore { threads, bytes_max, ..Explore::default() };
                let report = catch_unwind(AssertUnwindSafe(|| {
                    (world.run)(&settings, &explore, &mut |counts| {
                        reports.offer(json!({ "depth": counts.depth, "states": counts.states }));
                        // The explorer has no other way out. This is no panic, and prints nothing.
                        if !goes_on() {
                            // In a browser it ends the module, so the page has to hear of it first.
                            if cfg!(target_family = "wasm") {
                                reports.send(json!({ "error": late() }));
                            }
                            resume_unwind(Box::new(()));
                        }
                    })
                }));
                let failed = |_| if goes_on() { "the exploration has panicked".to_owned() } else { late() };
                let mut report = report.map_err(failed)?;
                // In a browser, the explorer has no clock of its own.
                report.elapsed = began.elapsed();
                Ok(json!({ "end": true, "report": document(world, &settings, &report) }))
            }
        }
    }
}
