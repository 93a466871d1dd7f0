//! [`Mechanism`], which a mechanism implements, and [`Entry`], the same without its types, for the
//! catalogue.

mod card;
mod header;

use std::fmt;
use std::time::Duration;

use synod_machine::{Machine, Needs, Picture, Sentence};
use synod_sim::live::{self, Host, Launch};
use synod_sim::{
    Fault, FaultKind, Hunt, Plan, PlanError, Program, Report, Run, Subject, Swarm, TraceOptions,
};

pub use self::card::Card;
use super::{About, Domain, Origin, Reason, Settings};
use crate::client_history::ClientHistory;
use crate::replay::{self, ReplayOptions, Replayed};

/// A mechanism in the laboratory. Implemented by a unit struct in the mechanism's folder.
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Mechanism: Sync + 'static {
    /// The machines with their clients and properties, mostly an
    /// [`EnsembleSubject`](super::EnsembleSubject).
    type Subject: Subject;

    /// Its description.
    const ABOUT: &'static About;

    /// Its other names, its pictures, and its form for real processes.
    const CARD: &'static Card = &Card::EMPTY;

    /// The subject of a run.
    fn subject(&self, plan: &Plan, settings: &Settings) -> Self::Subject;

    /// The distribution of plans for hunts: cluster sizes, lengths, and faults. The default has 3
    /// or 5 nodes, and every fault that does not break the machine's `NEEDS`.
    fn space(&self, settings: &Settings) -> Swarm {
        Swarm {
            needs: <Self::Subject as Subject>::Machine::NEEDS,
            nodes: settings.sizes(&[3, 5]),
            ..Swarm::default()
        }
    }

    /// The reasons that its weaknesses promise, where the violated property could have another.
    const REASONS: &'static [Reason] = &[];

    /// Checks that the parameters fit each other and a cluster of that size. Unless `nodes` is set,
    /// runs have a size that passes this check.
    ///
    /// # Errors
    /// A clause that says what was expected and what was found.
    fn check_settings(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        Ok(())
    }

    /// Adapts every plan to the settings.
    fn shape(&self, plan: &mut Plan, settings: &Settings) {}

    /// Adapts the plan of the short run without faults that `synod lab run` shows. It is called
    /// after [`Mechanism::shape`].
    fn stage(&self, plan: &mut Plan, settings: &Settings) {}

    /// Every kind of message, as [`Subject::message_kind`] names it. Faults that drop others are
    /// refused.
    const MESSAGE_KINDS: &'static [&'static str] = <Self::Subject as Subject>::MESSAGE_KINDS;

    /// The history of the subject's clients, for `synod check`.
    ///
    /// # Errors
    /// Fails if the mechanism has no client history. The reason is a clause without a full stop.
    fn client_history(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        #[expect(deprecated, reason = "older implementations have only this one")]
        Self::chronicle(subject)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to client_history")]
    fn chronicle(subject: &mut Self::Subject) -> Result<&mut ClientHistory, &'static str> {
        Err("synod check has no model for the operations of its clients")
    }
}

/// An entry of the catalogue. Every [`Mechanism`] is one.
pub trait Entry: Sync {
    /// Its description.
    fn about(&self) -> &'static About;

    /// Its other names, its pictures, and its form for real processes.
    fn card(&self) -> &'static Card {
        &Card::EMPTY
    }

    /// The needs of its machine.
    fn needs(&self) -> Needs;

    /// Every kind of message; empty if they are not known.
    fn message_kinds(&self) -> &'static [&'static str] {
        &[]
    }

    /// The pictures of its machine.
    fn pictures(&self) -> &'static [Picture] {
        &[]
    }

    /// The sentences of its machine.
    fn sentences(&self) -> &'static [Sentence] {
        &[]
    }

    /// The reasons that its weaknesses promise.
    fn reasons(&self) -> &'static [Reason] {
        &[]
    }

    /// Checks that the parameters fit each other and a cluster of that size.
    ///
    /// # Errors
    /// A clause that says what was expected and what was found.
    fn check_size(&self, _settings: &Settings, _nodes: u64) -> Result<(), String> {
        Ok(())
    }

    /// The plan of a seed in a hunt, adapted to the weakness of the settings if they have one.
    fn plan(&self, seed: u64, settings: &Settings) -> Plan;

    /// The plan of a short run without faults, for people to read.
    fn story(&self, seed: u64, settings: &Settings) -> Plan;

    /// How long a hunt waits for progress after the faults of such a plan; zero if it does not.
    fn heal(&self, plan: &Plan, settings: &Settings) -> Duration {
        self.plan(plan.seed, settings).heal
    }

    /// Whether there is a client history with the default settings.
    fn has_history(&self) -> bool;

    /// Runs a plan.
    ///
    /// # Errors
    /// When the plan cannot be run.
    fn run(&self, plan: Plan, settings: &Settings) -> Result<Run, PlanError>;

    /// Runs many seeds. `progress` gets each run in the order of seeds, and ends the hunt by
    /// returning false.
    ///
    /// # Errors
    /// When a plan cannot be run.
    fn hunt(
        &self,
        hunt: &Hunt,
        settings: &Settings,
        progress: &mut (dyn FnMut(&Report, &Run) -> bool + Send),
    ) -> Result<Report, PlanError>;

    /// Replays a plan; see [`replay`](crate::replay::replay).
    ///
    /// # Errors
    /// When the plan cannot be run.
    fn replay(
        &self,
        plan: Plan,
        settings: &Settings,
        options: &ReplayOptions,
        trace: Option<Box<dyn fmt::Write>>,
    ) -> Result<Replayed, PlanError>;

    /// Runs a plan, and writes its trace. `goes_on` gets the number of records after each event. If
    /// it returns false, the trace is cut off there, and the result is `None`.
    ///
    /// # Errors
    /// When the plan cannot be run.
    fn trace(
        &self,
        plan: Plan,
        settings: &Settings,
        out: Box<dyn fmt::Write>,
        _goes_on: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Option<Run>, PlanError> {
        self.replay(plan, settings, &ReplayOptions::default(), Some(out)).map(|replayed| Some(replayed.run))
    }

    /// Runs a plan on the real processes of a host, with their slowdown; see [`synod_sim::live`].
    ///
    /// # Errors
    /// When the plan or the mechanism cannot run live.
    fn live(
        &self,
        _plan: Plan,
        _settings: &Settings,
        _options: &ReplayOptions,
        _trace: Option<Box<dyn fmt::Write>>,
        _host: (Box<dyn Host>, f64),
    ) -> Result<Replayed, live::Error> {
        Err(live::Error::NoCodec)
    }

    /// The program of a process in a live run; none if the mechanism cannot run live.
    fn program(&self, _plan: &Plan, _settings: &Settings, _launch: Launch) -> Option<Program> {
        None
    }
}

impl dyn Entry + '_ {
    /// Its name.
    pub fn name(&self) -> &'static str {
        self.about().name
    }

    /// The default settings.
    pub fn settings(&self) -> Settings {
        Settings::of(self.about().parameters)
    }

    /// Checks that the parameters fit each other, and the size of the cluster if it is set.
    ///
    /// # Errors
    /// A clause that says what was expected and what was found.
    pub fn check_parameters(&self, settings: &Settings) -> Result<(), String> {
        self.check_size(settings, self.story(1, settings).nodes)
    }

    /// The sizes among `usual` that fit the settings. If none does and `nodes` is not set, the
    /// smallest size that fits.
    fn fitting(&self, settings: &Settings, usual: Vec<u64>) -> Vec<u64> {
        let fits = |nodes: &u64| self.check_size(settings, *nodes).is_ok();
        let mut sizes: Vec<u64> = usual.iter().copied().filter(fits).collect();
        let parameter = self.about().parameters.iter().find(|parameter| parameter.name == "nodes");
        if let Some(Domain::Integer { least, most, .. }) = parameter.map(|parameter| parameter.domain)
            && sizes.is_empty()
            && !settings.is_given("nodes")
        {
            sizes.extend((least..=most).find(fits));
        }
        if sizes.is_empty() { usual } else { sizes }
    }

    /// Checks that a fault that drops messages names a kind that the mechanism has.
    ///
    /// # Errors
    /// The unknown kind, and those that there are.
    pub fn check_fault(&self, fault: &Fault) -> Result<(), String> {
        let FaultKind::Drop { kind, .. } = &fault.what else { return Ok(()) };
        let known = self.message_kinds();
        let names_one = fault.what.dropped_message().is_some();
        if names_one || known.is_empty() || kind == "*" || known.contains(&kind.as_str()) {
            return Ok(());
        }
        let known = known.join(", ");
        Err(format!("{} has no message of the kind `{kind}`; there are: {known}, or * for any", self.name()))
    }
}

impl<M: Mechanism> Entry for M {
    fn about(&self) -> &'static About {
        M::ABOUT
    }

    fn card(&self) -> &'static Card {
        M::CARD
    }

    fn needs(&self) -> Needs {
        <M::Subject as Subject>::Machine::NEEDS
    }

    fn pictures(&self) -> &'static [Picture] {
        <M::Subject as Subject>::Machine::PICTURES
    }

    fn sentences(&self) -> &'static [Sentence] {
        <M::Subject as Subject>::Machine::SENTENCES
    }

    fn message_kinds(&self) -> &'static [&'static str] {
        M::MESSAGE_KINDS
    }

    fn reasons(&self) -> &'static [Reason] {
        M::REASONS
    }

    fn check_size(&self, settings: &Settings, nodes: u64) -> Result<(), String> {
        self.check_settings(settings, nodes)
    }

    fn plan(&self, seed: u64, settings: &Settings) -> Plan {
        let mut space = self.space(settings);
        if let Some(weakness) = settings.weakness() {
            (weakness.space)(&mut space);
        }
        space.nodes = <dyn Entry>::fitting(self, settings, space.nodes);
        let mut plan = space.plan(seed);
        plan.faults.faults.retain(|fault| settings.keeps(fault.what.name()));
        self.shape(&mut plan, settings);
        apply_weakness(&mut plan, settings);
        plan
    }

    fn story(&self, seed: u64, settings: &Settings) -> Plan {
        let space = self.space(settings);
        let nodes = match settings.iter().find(|(name, _)| *name == "nodes") {
            Some(_) => settings.integer("nodes"),
            None => space.nodes.first().copied().unwrap_or(3),
        };
        let mut plan = Plan::calm(seed, <dyn Entry>::fitting(self, settings, vec![nodes])[0]);
        plan.network.fifo = self.needs().fifo;
        plan.tolerance = space.tolerance;
        plan.safety = STORY;
        // The notices about the links of a crowd would be nearly all steps of its story.
        plan.network.link_notice.take_if(|_| plan.nodes > CROWD);
        self.shape(&mut plan, settings);
        self.stage(&mut plan, settings);
        apply_weakness(&mut plan, settings);
        plan
    }

    fn heal(&self, plan: &Plan, settings: &Settings) -> Duration {
        let mut space = self.space(settings);
        if let Some(weakness) = settings.weakness() {
            (weakness.space)(&mut space);
        }
        let mut plan = Plan { heal: space.heal, ..plan.clone() };
        self.shape(&mut plan, settings);
        apply_weakness(&mut plan, settings);
        plan.heal
    }

    fn has_history(&self) -> bool {
        let settings = Settings::of(M::ABOUT.parameters);
        let mut subject = self.subject(&self.story(0, &settings), &settings);
        M::client_history(&mut subject).is_ok()
    }

    fn run(&self, plan: Plan, settings: &Settings) -> Result<Run, PlanError> {
        synod_sim::run(plan, |plan| self.subject(plan, settings))
    }

    fn hunt(
        &self,
        hunt: &Hunt,
        settings: &Settings,
        progress: &mut (dyn FnMut(&Report, &Run) -> bool + Send),
    ) -> Result<Report, PlanError> {
        hunt.go(|seed| self.plan(seed, settings), |plan| self.subject(plan, settings), progress)
    }

    fn replay(
        &self,
        plan: Plan,
        settings: &Settings,
        options: &ReplayOptions,
        trace: Option<Box<dyn fmt::Write>>,
    ) -> Result<Replayed, PlanError> {
        let make = |plan: &Plan| self.subject(plan, settings);
        let trace = trace.map(|out| header::extended(out, self, settings));
        with_heading(self, settings, |heading| {
            replay::replay_as(plan, make, heading, options, trace, M::client_history)
        })
    }

    fn trace(
        &self,
        plan: Plan,
        settings: &Settings,
        out: Box<dyn fmt::Write>,
        goes_on: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Option<Run>, PlanError> {
        let (subject, out) = (self.subject(&plan, settings), header::extended(out, self, settings));
        with_heading(self, settings, |heading| {
            replay::trace(plan, (subject, M::client_history), heading, out, goes_on)
        })
    }

    fn live(
        &self,
        plan: Plan,
        settings: &Settings,
        options: &ReplayOptions,
        trace: Option<Box<dyn fmt::Write>>,
        host: (Box<dyn Host>, f64),
    ) -> Result<Replayed, live::Error> {
        let subject = (self.subject(&plan, settings), M::client_history as _);
        let trace = trace.map(|out| header::extended(out, self, settings));
        with_heading(self, settings, |heading| replay::live(plan, subject, heading, options, trace, host))
    }

    fn program(&self, plan: &Plan, settings: &Settings, launch: Launch) -> Option<Program> {
        launch.program(self.subject(plan, settings))
    }
}

/// The simulated time of a story.
const STORY: std::time::Duration = std::time::Duration::from_millis(500);
/// A story with more nodes than this is about a crowd.
const CROWD: u64 = 64;

/// Adapts a plan to the weakness of the settings.
fn apply_weakness(plan: &mut Plan, settings: &Settings) {
    if let Some(weakness) = settings.weakness() {
        (weakness.plan)(plan);
        // The simulator refuses a world that breaks a need, unless the plan allows that.
        plan.break_assumptions |= matches!(weakness.origin, Origin::Need(_));
    }
}

/// Calls `record` with the heading of an entry's trace, which has a title and a whole verdict.
fn with_heading<T>(entry: &dyn Entry, settings: &Settings, record: impl FnOnce(&TraceOptions<'_>) -> T) -> T {
    let weakness = settings.weakness().map_or(String::new(), |weakness| format!(", {}", weakness.name));
    let about = entry.about();
    let title = format!("{}{weakness}", entry.card().heading(about.name));
    let properties: Vec<_> = about.properties.iter().map(|property| property.name).collect();
    record(&TraceOptions { machine: about.name, title: Some(&title), properties: &properties })
}
