//! Runs many seeds on all cores until one violates a property or all are done.
//!
//! Results are reported in the order of seeds, whatever the number of threads, so that a hunt over
//! the same seeds gives the same report on any machine. Only a hunt that `progress` ends, by a
//! clock or a key, depends on speed.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::plan::{Plan, PlanError};
use crate::{Coverage, Run, Subject, run, run_twice};

/// A hunt for violations.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// Seeds that run first: those of saved findings.
    pub first: Vec<u64>,
    /// The first of the consecutive seeds that follow.
    pub seed: u64,
    /// The number of runs in all.
    pub runs: u64,
    /// The hunt ends after this many violations.
    pub violations_max: usize,
    /// The number of threads; 0 for one per core.
    pub threads: usize,
    /// Make every run twice, to check that it is deterministic.
    pub twice: bool,
}

impl Default for Hunt {
    fn default() -> Self {
        Hunt { first: Vec::new(), seed: 1, runs: 1_000, violations_max: 1, threads: 0, twice: true }
    }
}

/// The result of a hunt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The number of runs.
    pub runs: u64,
    /// Records of all runs.
    pub records: u64,
    /// Simulated time of all runs.
    pub simulated: Duration,
    /// The events that all runs exercised.
    pub exercised: Coverage,
    /// The number of runs that proved nothing.
    pub vacuous: u64,
    /// The runs with a violation, in the order of seeds.
    pub violations: Vec<Run>,
}

impl Report {
    /// Why the hunt proves nothing, if so: at least half of its runs were vacuous, or there was
    /// none.
    pub fn proves_nothing(&self) -> Option<String> {
        let mostly_vacuous = self.violations.is_empty() && self.vacuous * 2 >= self.runs;
        mostly_vacuous.then(|| format!("{} of {} runs exercised nothing", self.vacuous, self.runs))
    }

    fn add(&mut self, run: Run) {
        self.runs += 1;
        self.records += run.records;
        self.simulated += run.simulated;
        self.exercised.merge(&run.exercised);
        self.vacuous += u64::from(run.vacuous.is_some());
        if run.found.is_some() {
            self.violations.push(run);
        }
    }
}

struct Shared<'a> {
    report: Report,
    /// Finished runs that wait for an earlier one.
    early: BTreeMap<u64, Result<Run, PlanError>>,
    next: u64,
    error: Option<PlanError>,
    progress: &'a mut (dyn FnMut(&Report, &Run) -> bool + Send),
}

impl Hunt {
    /// Makes the runs. `plan` returns the plan of a seed, `make` the subject of a plan. `progress`
    /// gets every run in the order of seeds, and ends the hunt by returning false.
    ///
    /// # Errors
    /// When a plan cannot be run.
    ///
    /// # Panics
    /// When code outside the machines panics. The message names the seed.
    pub fn go<S: Subject>(
        &self,
        plan: impl Fn(u64) -> Plan + Sync,
        make: impl Fn(&Plan) -> S + Sync,
        progress: &mut (dyn FnMut(&Report, &Run) -> bool + Send),
    ) -> Result<Report, PlanError> {
        let run = |seed| {
            let plan = plan(seed);
            if self.twice { run_twice(plan, &make) } else { run(plan, &make) }
        };
        self.run_all(&run, progress)
    }

    /// Not generic, so that it is compiled once and not for each mechanism.
    fn run_all(
        &self,
        run: &(dyn Fn(u64) -> Result<Run, PlanError> + Sync),
        progress: &mut (dyn FnMut(&Report, &Run) -> bool + Send),
    ) -> Result<Report, PlanError> {
        let shared = Mutex::new(Shared {
            report: Report::default(),
            early: BTreeMap::new(),
            next: 0,
            error: None,
            progress,
        });
        let (taken, over) = (AtomicU64::new(0), AtomicBool::new(false));
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = if self.threads == 0 { cores } else { self.threads };
        let work = || {
            while !over.load(Ordering::Relaxed) {
                let index = taken.fetch_add(1, Ordering::Relaxed);
                if index >= self.runs {
                    break;
                }
                let seed = self.seed_of(index);
                // A machine's panic is a violation. This one is of a judge, a client or a driver.
                let result = catch_unwind(AssertUnwindSafe(|| run(seed))).unwrap_or_else(|_| {
                    over.store(true, Ordering::Relaxed);
                    panic!("the run with seed {seed} has panicked outside its machines")
                });
                let mut shared = shared.lock().expect("no thread panics while it holds the report");
                shared.early.insert(index, result);
                if self.report_in_order(&mut shared) {
                    over.store(true, Ordering::Relaxed);
                }
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..threads {
                scope.spawn(work);
            }
            work();
        });
        let shared = shared.into_inner().expect("all threads are done");
        shared.error.map_or(Ok(shared.report), Err)
    }

    fn seed_of(&self, index: u64) -> u64 {
        match self.first.get(index as usize) {
            Some(seed) => *seed,
            None => self.seed.wrapping_add(index - self.first.len() as u64),
        }
    }

    /// Reports finished runs in order. Returns whether the hunt is over.
    fn report_in_order(&self, shared: &mut Shared<'_>) -> bool {
        let enough = |report: &Report| report.violations.len() >= self.violations_max.max(1);
        let mut over = shared.error.is_some() || enough(&shared.report);
        while !over && let Some(result) = shared.early.remove(&shared.next) {
            shared.next += 1;
            match result {
                Ok(run) => {
                    shared.report.add(run.clone());
                    over = enough(&shared.report) || !(shared.progress)(&shared.report, &run);
                }
                Err(error) => {
                    shared.error = Some(error);
                    over = true;
                }
            }
            if over {
                // Runs that other threads still finish are not reported.
                shared.next = u64::MAX;
            }
        }
        over
    }
}
