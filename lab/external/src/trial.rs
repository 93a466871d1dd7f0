//! [`Trial`]: a program under a workload. In simulated time it tries seeds, checks that runs
//! repeat, and shrinks the first one that fails.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread;

use synod_sim::{Plan, PlanError, PlanRunner, Run, Shown, Timeline, TimelineEvent, Violation, World, shrink};

use crate::clients::Clients;
use crate::message::Names;
use crate::node::Cluster;
use crate::program::Program;
use crate::recording::{Recorder, Recording};
use crate::services::Services;
use crate::setup::Setup;
use crate::workload::PROTOCOL;

/// One seed in this many runs twice. So does every seed that fails.
const TWICE_EVERY: u64 = 8;
/// One seed runs on each core, up to these numbers of seeds and of nodes in all.
const THREADS_MAX: usize = 4;
const PROCESSES_MAX: u64 = 20;
/// The work of shrinking, in runs and in steps. A limit in seconds would make the result depend on
/// the machine.
const SHRINK_RUNS_MAX: u64 = 300;
const SHRINK_STEPS_MAX: u64 = 60_000;
const DETERMINISM: &str = "determinism";

/// A program under a workload.
#[derive(Clone)]
pub struct Trial {
    /// The node.
    pub program: Arc<Program>,
    /// The settings.
    pub setup: Setup,
}

/// The result of trying seeds.
#[derive(Clone, Debug, Default)]
pub struct Hunted {
    /// The number of seeds that were tried.
    pub runs: u64,
    /// The steps of the nodes, including those of repeated runs.
    pub steps: u64,
    /// The number of runs that prove nothing, and the reason of the last one.
    doubts: (u64, String),
    /// The seed that has failed, and its violation.
    pub failure: Option<(u64, Violation)>,
}

/// The result of one seed.
struct Tried {
    steps: u64,
    doubt: Option<String>,
    failure: Option<(u64, Violation)>,
}

impl Hunted {
    /// Why the runs prove nothing, if that is true of more than half of them.
    pub fn doubt(&self) -> Option<String> {
        let (count, reason) = &self.doubts;
        (2 * count > self.runs).then(|| format!("{count} of {} runs prove nothing: {reason}", self.runs))
    }
}

impl Trial {
    /// Tries seeds until one fails. `progress` is called after each. Several seeds run at once, and
    /// are judged in their order.
    pub fn hunt(
        &self,
        first: u64,
        runs: u64,
        progress: &mut dyn FnMut(&Hunted),
    ) -> Result<Hunted, PlanError> {
        let cores = thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
        let threads = cores.min((PROCESSES_MAX / self.setup.plan(first).nodes) as usize).max(1);
        thread::scope(|scope| {
            // Thread K tries the runs K, K + threads and so on, until one fails or nobody listens.
            let lanes = Vec::from_iter((0..threads as u64).map(|lane| {
                let (sender, results) = mpsc::sync_channel(1);
                scope.spawn(move || {
                    for index in (lane..runs).step_by(threads) {
                        let tried = self.try_seed(first.wrapping_add(index));
                        let has_passed = matches!(tried, Ok(Tried { failure: None, .. }));
                        if sender.send(tried).is_err() || !has_passed {
                            break;
                        }
                    }
                });
                results
            }));
            let mut hunted = Hunted::default();
            while hunted.runs < runs && hunted.failure.is_none() {
                let tried = lanes[(hunted.runs % threads as u64) as usize].recv();
                let Tried { steps, doubt, failure } = tried.expect("expected that no run panics")?;
                (hunted.runs, hunted.steps, hunted.failure) =
                    (hunted.runs + 1, hunted.steps + steps, failure);
                hunted.doubts = doubt.map_or(hunted.doubts.clone(), |reason| (hunted.doubts.0 + 1, reason));
                progress(&hunted);
            }
            Ok(hunted)
        })
    }

    fn try_seed(&self, seed: u64) -> Result<Tried, PlanError> {
        let plan = self.setup.plan(seed);
        let mut world = self.world(&plan, false, None)?;
        let run = world.run();
        let doubt = world.into_subject().doubt().or(run.vacuous.clone());
        let mut violation = run.found.as_ref().map(|found| found.violation.clone());
        // A node that hangs would cost its time limit again.
        let is_repeated = violation.as_ref().map_or(seed % TWICE_EVERY == 1, |it| it.property != PROTOCOL);
        if is_repeated && self.world(&plan, false, None)?.run() != run {
            violation = Some(self.difference(&plan)?);
        }
        let steps = run.records * (1 + u64::from(is_repeated));
        Ok(Tried { steps, doubt, failure: violation.map(|violation| (seed, violation)) })
    }

    /// Shrinks the run of a seed that has failed, and records it. `progress` is called for each try.
    pub fn explain(
        &self,
        seed: u64,
        violation: &Violation,
        progress: &mut dyn FnMut(),
    ) -> Result<Recording, PlanError> {
        let mut plan = self.setup.plan(seed);
        if ![PROTOCOL, DETERMINISM].contains(&violation.property.as_str()) {
            let runner = Shrinker { trial: self, plan: &plan, steps: Cell::new(0) };
            let mut goes_on = |runs, _: &Plan, _: &Run| {
                progress();
                runs < SHRINK_RUNS_MAX && runner.steps.get() < SHRINK_STEPS_MAX
            };
            plan = shrink(&runner, &plan, &mut goes_on)?.map_or(plan.clone(), |shrunk| shrunk.plan);
        }
        let mut recording = self.record(&plan)?;
        if recording.violation.as_ref().is_none_or(|shown| shown.property != violation.property) {
            recording.blame(violation.clone());
        }
        Ok(recording)
    }

    /// Runs a plan in simulated time, and records it.
    pub fn record(&self, plan: &Plan) -> Result<Recording, PlanError> {
        let mut recorder = Recorder::new(self.world(plan, true, None)?, &self.setup);
        while recorder.advance() {}
        Ok(recorder.finish(&self.setup))
    }

    pub(crate) fn names(&self, plan: &Plan) -> Names {
        Names { count: plan.nodes, has_zero: self.setup.has_zero }
    }

    pub(crate) fn world(
        &self,
        plan: &Plan,
        is_inspected: bool,
        logs: Option<&Path>,
    ) -> Result<World<Clients>, PlanError> {
        let names = self.names(plan);
        let cluster = Cluster {
            program: self.program.clone(),
            names,
            topology: self.setup.workload.has_topology.then(|| self.setup.neighbours(names)),
            has_services: self.setup.has_services,
            services: RefCell::new(Services::new(plan.seed)),
            latency: plan.network.delay.clone(),
            is_inspected,
            logs: logs.map(Path::to_owned),
            delivered: Cell::new(0),
            printed_bytes: Cell::new(0),
            spent: Cell::default(),
        };
        World::new(plan.clone(), Clients::new(&self.setup, plan, cluster))
    }

    fn timeline(&self, plan: &Plan) -> Result<Timeline, PlanError> {
        let mut world = self.world(plan, false, None)?;
        world.keep(usize::MAX);
        world.run();
        Ok(world.timeline())
    }

    /// Names the first step in which two runs of a plan differ.
    fn difference(&self, plan: &Plan) -> Result<Violation, PlanError> {
        let advice = "a node must take its time, its timers and its random numbers from the simulator";
        let (first, second) = (self.timeline(plan)?, self.timeline(plan)?);
        let events = first
            .first_difference(&second)
            .and_then(|at| first.events().get(at).zip(second.events().get(at)));
        let Some((one @ TimelineEvent { shown: Shown::Step { node, effects, .. }, .. }, other)) = events
        else {
            return Ok(Violation::new(DETERMINISM, [], format!("two runs of this seed differ; {advice}")));
        };
        let others = if let Shown::Step { effects, .. } = &other.shown { &effects[..] } else { &[] };
        let at = effects.iter().zip(others).take_while(|(one, other)| one == other).count();
        let [this, that] = [effects.get(at), others.get(at)]
            .map(|it| it.map_or("nothing".to_owned(), |it| format!("`{it}`")));
        let sentence =
            format!("the step `{}` gives {this} in one run and {that} in another; {advice}", one.words());
        Ok(Violation::new(DETERMINISM, [*node], sentence))
    }
}

struct Shrinker<'a> {
    trial: &'a Trial,
    plan: &'a Plan,
    steps: Cell<u64>,
}

impl PlanRunner for Shrinker<'_> {
    fn run(&self, plan: &Plan) -> Result<Run, PlanError> {
        // Any node fails if it has too little time to recover.
        if !plan.heal.is_zero() && plan.heal < self.plan.heal {
            return Err(PlanError::Needs(Vec::new()));
        }
        let run = self.trial.world(plan, false, None)?.run();
        let property = run.found.as_ref().map(|found| found.violation.property.as_str());
        // A node that breaks the protocol may also hang, so the shrinking ends here.
        self.steps
            .set(self.steps.get() + if property == Some(PROTOCOL) { SHRINK_STEPS_MAX } else { run.records });
        // No node can make progress with requests that it never gets.
        let is_unfair =
            matches!(property, Some("liveness" | "availability")) && !plan.commands_lost.is_empty();
        if is_unfair { Err(PlanError::Needs(Vec::new())) } else { Ok(run) }
    }

    fn timeline(&self, plan: &Plan) -> Result<Timeline, PlanError> {
        self.trial.timeline(plan)
    }

    fn fits(&self, nodes: u64) -> bool {
        nodes == 3
    }
}
