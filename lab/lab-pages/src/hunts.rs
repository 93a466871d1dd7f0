//! The routes `/api/hunts`: one hunt at a time, which runs while a page reads its progress.
//!
//! `POST` prepares a hunt, and `GET` runs it. So a link cannot start one, and a hunt ends when its
//! visitor leaves or another one is prepared.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use synod_lab::hunt::{Campaign, Outcome, Verdict};
use synod_lab::recipe::Recipe;
use synod_lab::scenario::Scenario;
use synod_sim::{Hunt, Report};
use synod_web::{Answer, Error, Reply, Reports, Request, Routes, Stopwatch};

use super::bounded;

/// A hunt ends with this many findings.
const FINDINGS_MAX: usize = 5;
/// The longest hunt. `synod lab hunt --minutes` hunts for longer.
const TIME_MAX: Duration = Duration::from_secs(600);
/// The time between two reports of progress.
const REPORT_EVERY: Duration = Duration::from_millis(200);

#[derive(Default)]
pub struct Hunts {
    /// The number of the latest hunt. Earlier ones end when they see it.
    latest: AtomicU64,
    prepared: Mutex<Option<(u64, Prepared)>>,
}

struct Prepared {
    campaign: Campaign,
    /// The keys that a finding's link begins with.
    recipe: synod_web::Recipe,
}

impl Routes for Hunts {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(async move {
            let (method, path) = request.route();
            match (method, &path[1..]) {
                ("POST", []) => self.prepare(&request.json()?),
                ("GET", [number]) => self.start(number),
                ("DELETE", [number]) => {
                    let number = number.parse::<u64>().map_err(|_| request.unknown())?;
                    let next = number.saturating_add(1);
                    let stopped =
                        self.latest.compare_exchange(number, next, Ordering::Relaxed, Ordering::Relaxed);
                    Ok(Reply::json(json!({ "stopped": stopped.is_ok() })))
                }
                _ => Err(request.unknown()),
            }
        })
    }
}

impl Hunts {
    fn prepare(&self, body: &Value) -> Result<Reply, Error> {
        let keys =
            body["recipe"].as_str().ok_or_else(|| Error::bad("expected `recipe`, such as \"m=raft\""))?;
        let recipe = synod_web::Recipe::parse(keys);
        if let Some((key, _)) = recipe.pairs().find(|(key, _)| !["m", "set", "w"].contains(key)) {
            return Err(Error::bad(format!("a hunt takes the keys m, set and w, found {key}")));
        }
        let (entry, settings) =
            Recipe::parse(recipe.pairs()).and_then(|it| it.base().settings()).map_err(Error::bad)?;
        let number = |name: &str, default: u64| match &body[name] {
            Value::Null => Ok(default),
            value => {
                value.as_u64().ok_or_else(|| Error::bad(format!("expected a whole number for `{name}`")))
            }
        };
        let (seed, runs) = (number("seed", 1)?, number("runs", u64::MAX)?);
        bounded::check_size(&Scenario::new(entry, settings.clone(), entry.plan(seed, &settings)))
            .map_err(Error::bad)?;
        // One core stays free for the pages, and for the members of `synod dev`.
        let threads = std::thread::available_parallelism().map_or(1, |cores| (cores.get() - 1).max(1));
        let hunt =
            Hunt { seed, runs, threads, twice: false, violations_max: FINDINGS_MAX, ..Hunt::default() };
        let campaign = Campaign { entry, settings, hunt, findings: None };
        let mut prepared = self.prepared.lock().unwrap_or_else(PoisonError::into_inner);
        let number = self.latest.fetch_add(1, Ordering::Relaxed) + 1;
        *prepared = Some((number, Prepared { campaign, recipe }));
        Ok(Reply::json(json!({ "hunt": number })))
    }

    fn start(self: Arc<Self>, number: &str) -> Result<Reply, Error> {
        let mut prepared = self.prepared.lock().unwrap_or_else(PoisonError::into_inner);
        let hunt = prepared.take_if(|(prepared, _)| prepared.to_string() == number);
        drop(prepared);
        let (number, hunt) =
            hunt.ok_or_else(|| Error::new(404, format!("the hunt {number} is over; start another one")))?;
        Reply::reports("hunt", move |reports| {
            hunt.run(reports, &|| self.latest.load(Ordering::Relaxed) == number);
        })
    }
}

impl Prepared {
    fn run(&self, reports: &Reports, is_wanted: &(dyn Fn() -> bool + Sync)) {
        let (began, mut due) = (Stopwatch::start(), Duration::ZERO);
        let outcome = self.campaign.go(&mut |report, _| {
            let took = began.elapsed();
            if took >= due {
                due = took + REPORT_EVERY;
                // Each report is complete, so a slow reader may miss some.
                reports.offer(self.progress(report, took));
            }
            is_wanted() && reports.is_wanted() && took < TIME_MAX
        });
        reports.send(match outcome {
            Ok(outcome) => {
                let mut last = self.progress(&outcome.report, began.elapsed());
                last["verdict"] = last["so_far"].clone();
                last
            }
            Err(error) => json!({ "error": error.to_string() }),
        });
    }

    /// Each report has the verdict so far, because a page stops a hunt by leaving it.
    fn progress(&self, report: &Report, took: Duration) -> Value {
        let findings = report.violations.iter().filter_map(|run| {
            let violation = &run.found.as_ref()?.violation;
            Some(json!({
                "seed": run.seed.to_string(), "property": violation.property, "sentence": violation.sentence,
                "events": run.records, "recipe": self.recipe.clone().with("hunt", run.seed).to_string(),
            }))
        });
        let faults =
            report.exercised.iter().filter_map(|(name, count)| Some((name.strip_prefix("fault.")?, count)));
        let outcome = Outcome { report: report.clone(), saved: Vec::new(), files: Vec::new() };
        let (verdict, reason) = match outcome.verdict(self.campaign.entry.about()) {
            Verdict::Clean => ("clean", None),
            Verdict::Violated => ("violated", None),
            Verdict::Inconclusive(reason) => ("inconclusive", Some(reason)),
        };
        json!({
            "so_far": verdict, "reason": reason,
            "runs": report.runs, "seconds": took.as_secs_f64(), "events": report.records,
            "simulated_seconds": report.simulated.as_secs_f64(),
            "faults": faults.collect::<std::collections::BTreeMap<_, _>>(),
            "findings": findings.collect::<Vec<_>>(),
        })
    }
}
