//! Repeats a run exactly, and records it.
//!
//! A replay runs twice. One run is recorded, and may write a trace; the other is not, and
//! must still give the same records. So recording does not change a run, and a seed gives the same
//! run on any machine with the same build.

pub(crate) mod marks;

use std::fmt;

use synod_sim::live::{self, Host};
use synod_sim::{Diagram, Plan, PlanError, Run, Subject, Timeline, TraceOptions, World};

use crate::client_history::ClientHistory;
use marks::{Comparison, Marks, Parting};

#[allow(deprecated)]
pub use crate::released::Look;

/// The options of a replay.
#[derive(Clone, Debug)]
pub struct ReplayOptions {
    /// The number of events recorded, up to the end of the run.
    pub moments_max: usize,
    /// Record the state of a machine after each of its steps.
    pub states: bool,
    /// Record the operations of clients.
    pub history: bool,
    /// The form of the diagram.
    pub diagram: Diagram,
    /// The marks of a saved run, to compare this one with.
    pub marks: Marks,
}

impl Default for ReplayOptions {
    fn default() -> Self {
        ReplayOptions {
            moments_max: 400,
            states: false,
            history: false,
            diagram: Diagram::default(),
            marks: Marks::default(),
        }
    }
}

impl ReplayOptions {
    /// Records the whole run, with the states of its machines.
    pub fn whole() -> Self {
        ReplayOptions { moments_max: usize::MAX, states: true, ..ReplayOptions::default() }
    }
}

/// The result of a replay.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// The run.
    pub run: Run,
    /// The fingerprint of the other run, which is not recorded.
    pub again: u64,
    /// Whether both runs had the same result.
    pub same: bool,
    /// The space-time diagram.
    pub picture: String,
    /// The recorded events.
    #[deprecated(note = "use the method `timeline`")]
    pub film: Timeline,
    /// Marks of the run, to be saved with it.
    pub marks: Marks,
    /// The point at which the run differs from the marks of the saved one.
    pub parting: Option<Parting>,
    /// The operations of clients, if they were recorded, or why there is no such history.
    pub history: Option<Result<ClientHistory, &'static str>>,
}

impl Replayed {
    /// The recorded events.
    #[expect(deprecated, reason = "the field keeps its public name")]
    pub fn timeline(&self) -> &Timeline {
        &self.film
    }
}

/// Returns a subject's client history, or why it has none.
type HistoryOf<S> = fn(&mut S) -> Result<&mut ClientHistory, &'static str>;

/// Replays a plan: once recorded, once not.
///
/// # Errors
/// When the plan cannot be run.
pub fn replay<S: Subject>(
    plan: Plan,
    make: impl Fn(&Plan) -> S,
    name: &str,
    options: &ReplayOptions,
    trace: Option<Box<dyn fmt::Write>>,
    history_of: HistoryOf<S>,
) -> Result<Replayed, PlanError> {
    let heading = TraceOptions { machine: name, ..TraceOptions::default() };
    replay_as(plan, make, &heading, options, trace, history_of)
}

/// The number of events at the end of a run in which the steps of its violation are searched.
const FOCUS_EVENTS_MAX: usize = 20_000;

/// Runs a plan once, and writes its trace; see [`Entry::trace`](crate::entry::Entry::trace).
pub(crate) fn trace<S: Subject>(
    plan: Plan,
    (mut subject, history_of): (S, HistoryOf<S>),
    heading: &TraceOptions<'_>,
    out: Box<dyn fmt::Write>,
    goes_on: &mut dyn FnMut(u64) -> bool,
) -> Result<Option<Run>, PlanError> {
    if let Ok(history) = history_of(&mut subject) {
        history.keep();
    }
    let mut world = World::new(plan, subject)?;
    world.keep(FOCUS_EVENTS_MAX);
    let _ = world.trace_with(heading, out);
    while advance(&mut world, history_of) {
        if !goes_on(world.records()) {
            return Ok(None);
        }
    }
    Ok(Some(world.report()))
}

/// Handles one event. The client history tells which requests a violation is about.
fn advance<S: Subject>(world: &mut World<S>, history_of: HistoryOf<S>) -> bool {
    world.advance_with(&mut |subject, violation| {
        history_of(subject).map_or(Vec::new(), |history| history.witness(&violation.sentence))
    })
}

/// As [`replay`], with the whole heading of the trace.
pub(crate) fn replay_as<S: Subject>(
    plan: Plan,
    make: impl Fn(&Plan) -> S,
    heading: &TraceOptions<'_>,
    options: &ReplayOptions,
    trace: Option<Box<dyn fmt::Write>>,
    history_of: HistoryOf<S>,
) -> Result<Replayed, PlanError> {
    let again = World::new(plan.clone(), make(&plan))?.run();
    // The causes of a violation can lie long before the events that were asked for.
    let is_violated = again.found.is_some();
    let mut subject = make(&plan);
    if let (true, Ok(history)) = (options.history || is_violated, history_of(&mut subject)) {
        history.keep();
    }
    let kept = options.moments_max.max(if is_violated { FOCUS_EVENTS_MAX } else { 0 });
    let replayed = record((World::new(plan, subject)?, history_of), heading, (options, kept), trace);
    Ok(Replayed { same: replayed.run == again, again: again.fingerprint, ..replayed })
}

/// Runs a plan on real processes; see [`Entry::live`](crate::entry::Entry::live).
pub(crate) fn live<S: Subject>(
    plan: Plan,
    (mut subject, history_of): (S, HistoryOf<S>),
    heading: &TraceOptions<'_>,
    options: &ReplayOptions,
    trace: Option<Box<dyn fmt::Write>>,
    (host, slowdown): (Box<dyn Host>, f64),
) -> Result<Replayed, live::Error> {
    if let Ok(history) = history_of(&mut subject) {
        history.keep();
    }
    let title = format!("{}, real processes", heading.title.unwrap_or(heading.machine));
    let heading = TraceOptions { title: Some(&title), ..*heading };
    let world = World::live(plan, subject, host, slowdown)?;
    Ok(record((world, history_of), &heading, (options, options.moments_max.max(FOCUS_EVENTS_MAX)), trace))
}

/// Runs a world to its end, and keeps this many of its events.
#[expect(deprecated, reason = "the field `film` keeps its public name")]
fn record<S: Subject>(
    (mut world, history_of): (World<S>, HistoryOf<S>),
    heading: &TraceOptions<'_>,
    (options, kept): (&ReplayOptions, usize),
    trace: Option<Box<dyn fmt::Write>>,
) -> Replayed {
    world.keep(kept);
    if options.states {
        world.keep_states();
    }
    if let Some(out) = trace {
        // The sink reports its own errors, and the run does not need the trace.
        let _ = world.trace_with(heading, out);
    }
    let mut marks = Marks::default();
    let mut comparison = Comparison::with(&options.marks);
    loop {
        let goes_on = advance(&mut world, history_of);
        marks.note(world.records(), world.fingerprint());
        comparison.note(world.records(), world.fingerprint());
        if !goes_on {
            break;
        }
    }
    let run = world.report();
    let (picture, mut film) = (world.draw(&options.diagram), world.timeline());
    film.shots.drain(..film.shots.len().saturating_sub(options.moments_max));
    let parting = comparison.end();
    let history = options.history.then(|| history_of(&mut world.into_subject()).cloned());
    Replayed { same: true, again: run.fingerprint, run, picture, film, marks, parting, history }
}
