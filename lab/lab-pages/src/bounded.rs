//! Traces a scenario within bounds, because anyone can send a link to a run that never ends.

use std::cell::RefCell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use synod_lab::report::number;
use synod_lab::scenario::Scenario;
use synod_sim::Run;
use synod_web::Stopwatch;

/// The most nodes.
const NODES_MAX: u64 = 1_024;
/// The largest trace. A browser gives a module 4 GiB at most, and a growing text is copied.
const BYTES_MAX: usize = if cfg!(target_family = "wasm") { 192 << 20 } else { 768 << 20 };
/// A trace above this size waits until it is the only such trace in the making.
const LARGE_BYTES: usize = 16 << 20;
/// The part of such a trace that a page shows meanwhile.
const PREVIEW_BYTES: usize = 4 << 20;
/// The number of events between two looks at the clock.
const CLOCK_EVERY: u64 = 1 << 10;

static LARGE: Mutex<()> = Mutex::new(());

/// Whether a visitor still waits for the result.
pub type IsWanted<'a> = &'a (dyn Fn() -> bool + Sync);

/// The limits at which a run is cut off.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The steps of machines.
    pub records: u64,
    /// All events of the world. A fault that flaps has many without any step.
    pub events: u64,
    pub bytes: usize,
    pub time: Duration,
}

impl Default for Bounds {
    fn default() -> Self {
        Bounds { records: 1_500_000, events: 20_000_000, bytes: BYTES_MAX, time: Duration::from_secs(120) }
    }
}

/// The trace of a run.
pub struct Traced {
    pub text: String,
    /// The result, unless the run was cut off.
    pub run: Option<Run>,
}

#[derive(Clone, Default)]
struct Sink(Rc<RefCell<String>>);

impl fmt::Write for Sink {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.borrow_mut().write_str(text)
    }
}

pub fn check_size(scenario: &Scenario) -> Result<(), String> {
    match scenario.plan.nodes {
        ..=NODES_MAX => Ok(()),
        nodes => {
            Err(format!("the pages run at most {NODES_MAX} nodes, found {nodes}; `synod lab run` runs more"))
        }
    }
}

/// Runs a scenario. A run that reaches a bound, or whose checks panic, ends with a remark.
/// `preview` gets the first lines of a large trace.
pub fn trace(
    scenario: &Scenario,
    bounds: Bounds,
    preview: &dyn Fn(&str),
    is_wanted: IsWanted<'_>,
) -> Result<Traced, String> {
    check_size(scenario)?;
    let Scenario { entry, settings, plan, .. } = scenario;
    let (sink, mut began) = (Sink::default(), Stopwatch::start());
    let (mut events, mut turn, mut reached) = (0, None, None);
    let mut goes_on = |records| {
        let bytes = sink.0.borrow().len();
        if bytes > LARGE_BYTES && turn.is_none() {
            let text = sink.0.borrow();
            preview(
                &text
                    [..text.as_bytes()[..PREVIEW_BYTES].iter().rposition(|byte| *byte == b'\n').unwrap_or(0)],
            );
            turn = Some(LARGE.lock().unwrap_or_else(PoisonError::into_inner));
            began = Stopwatch::start();
        }
        events += 1;
        let bound = if records >= bounds.records || events >= bounds.events {
            "holds no more events".to_owned()
        } else if bytes >= bounds.bytes {
            format!("holds at most {} MiB of trace", bounds.bytes >> 20)
        } else if events % CLOCK_EVERY == 0 && (began.elapsed() > bounds.time || !is_wanted()) {
            format!("simulates for at most {} s", bounds.time.as_secs())
        } else {
            return true;
        };
        reached =
            Some(format!("The run is cut off after {} events, because a page {bound}.", number(records)));
        false
    };
    let ended = catch_unwind(AssertUnwindSafe(|| {
        entry.trace(plan.clone(), settings, Box::new(sink.clone()), &mut goes_on)
    }));
    let mut traced = Traced { text: sink.0.take(), run: None };
    match ended {
        Ok(run) => traced.run = run.map_err(|error| error.to_string())?,
        Err(panic) => {
            let text =
                panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
            let text = text.unwrap_or("no message");
            if traced.text.is_empty() {
                return Err(format!("the run cannot be set up: {text}"));
            }
            traced.text.truncate(traced.text.rfind('\n').map_or(0, |end| end + 1));
            reached = Some(format!("The run ends here, because the simulation panicked: {text}."));
        }
    }
    if let Some(reached) = reached {
        traced.remark(&format!("{reached} Its properties were checked only up to that point."));
    }
    Ok(traced)
}

impl Traced {
    /// Adds a sentence about the whole run, above the line that ends the trace.
    pub fn remark(&mut self, sentence: &str) {
        let last = self.text.trim_end().rfind('\n').map_or(0, |end| end + 1);
        let at = if self.text[last..].starts_with("{\"end\"") { last } else { self.text.len() };
        self.text.insert_str(at, &format!("{}\n", json!({ "remark": sentence })));
    }

    /// Adds to the verdict the properties that this run leaves unjudged, and that hold in a longer
    /// one.
    pub fn note_judged_later(&mut self, properties: &[String]) {
        let Some(start) = self.text.rfind("\n{\"verdict\"").map(|end| end + 1) else { return };
        let line = start..start + self.text[start..].lines().next().unwrap_or_default().len();
        let Ok(mut changed) = serde_json::from_str::<Value>(&self.text[line.clone()]) else { return };
        changed["verdict"]["later"] = json!(properties);
        self.text.replace_range(line, &changed.to_string());
    }
}
