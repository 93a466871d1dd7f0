//! The breadth-first search, on several threads but with one result.
//!
//! A level, the states at one distance from the start, is expanded in rounds of some ten thousand
//! states. Threads take chunks of a round, and put the successors into the set of visited states at
//! once, without a lock. The thread that adds a state first keeps it, and expands it in the next
//! level.
//!
//! The report does not depend on which thread that was. Fingerprints decide which states make up a
//! round; a state keeps the least link to a predecessor ([`Link`](super::seen)); sleep sets are
//! intersections; counts are sums; and of several violations in a round the least is reported. A
//! round with a violation is finished first, and its path is a shortest one.

use std::time::Instant;

use super::frontier::{Frontier, Level, Queues, Round};
use super::model::Demand;
use super::report::{bytes, grouped};
use super::search_thread::{SearchThread, Shared, ThreadResults, Violation, stored_fingerprint};
use super::seen::{DEPTH_MAX, Seen};
use super::sleep_sets::SleepSets;
use super::{Counterexample, Counts, Model, Path, Report, Verdict, memory};

/// The options of an exploration.
#[derive(Clone, Copy, Debug)]
pub struct Explore {
    /// The number of threads; 0 for one per core.
    pub threads: usize,
    /// With more states than this, the exploration ends without a verdict. Each takes 21 to 32
    /// bytes, and the states of one or two levels are kept in full.
    pub states_max: u64,
    /// The exploration ends without a verdict before the process uses more memory than this. Where
    /// the system does not report the memory of the process, that of the set of visited states is
    /// used.
    pub bytes_max: u64,
    /// States at a greater depth are not explored.
    pub depth_max: u32,
    /// Partial-order reduction: of independent actions, try only one order, if the model supports
    /// it ([`Model::has_footprints`]). No state is left out.
    pub reduce: bool,
    /// Symmetry reduction: count states that differ only in the names of interchangeable parts as
    /// one, if the model supports it ([`Model::has_symmetry`]). Partial-order reduction is then
    /// off.
    pub symmetry: bool,
}

impl Default for Explore {
    fn default() -> Self {
        Explore {
            threads: 0,
            states_max: 100_000_000,
            bytes_max: 4 << 30,
            depth_max: u32::MAX,
            reduce: true,
            symmetry: true,
        }
    }
}

/// A smaller round runs on one thread, because starting others would take longer.
const PARALLEL_STATES_MIN: usize = 1_024;

impl Explore {
    /// Explores `model`.
    pub fn run<M: Model>(&self, model: &M) -> Report {
        self.run_with(model, &mut |_| {})
    }

    /// Explores `model`, and calls `progress` after each round, at least every few hundred thousand
    /// states.
    pub fn run_with<M: Model>(&self, model: &M, progress: &mut dyn FnMut(&Counts)) -> Report {
        // WebAssembly has no clock.
        let begin = (!cfg!(target_family = "wasm")).then(Instant::now);
        let threads = match self.threads {
            0 => std::thread::available_parallelism().map_or(1, usize::from),
            threads => threads,
        };
        let mut search = Search::new(model, threads, self);
        let bound = search.begin().or_else(|| search.levels(progress));
        Report { elapsed: begin.map(|begin| begin.elapsed()).unwrap_or_default(), ..search.report(bound) }
    }
}

struct Search<'m, M: Model> {
    model: &'m M,
    explore: &'m Explore,
    reduces: bool,
    symmetric: bool,
    seen: Seen,
    sleep_sets: SleepSets,
    threads: Vec<SearchThread<M>>,
    violation: Option<Violation>,
    /// For each property, the first state found where a `sometimes` property holds.
    reached: Vec<Option<u64>>,
    counts: Counts,
    /// The peak memory so far.
    memory: Option<u64>,
}

impl<'m, M: Model> Search<'m, M> {
    fn new(model: &'m M, threads: usize, explore: &'m Explore) -> Self {
        let symmetric = explore.symmetry && model.has_symmetry();
        Search {
            model,
            explore,
            // Sleep sets identify actions by node, which renaming would change.
            reduces: explore.reduce && model.has_footprints() && !symmetric,
            symmetric,
            seen: Seen::new(),
            sleep_sets: SleepSets::new(),
            threads: (0..threads).map(|_| SearchThread::new()).collect(),
            violation: None,
            reached: vec![None; model.properties().len()],
            counts: Counts::default(),
            memory: None,
        }
    }

    fn shared(&self) -> Shared<'_, M> {
        let &Search { model, ref seen, ref sleep_sets, reduces, symmetric, ref counts, .. } = self;
        Shared { model, seen, sleep_sets, depth: counts.depth, reduces, symmetric }
    }

    /// Adds the initial states. Returns a bound of the exploration if it is reached.
    fn begin(&mut self) -> Option<String> {
        self.begin_round();
        let mut thread = std::mem::replace(&mut self.threads[0], SearchThread::new());
        for state in self.model.initial() {
            thread.begin(self.shared(), state);
            while thread.is_waiting() {
                self.seen.grow(1);
                thread.work(self.shared(), &Queues::none(), 0);
            }
        }
        self.threads[0] = thread;
        self.end_round(0);
        self.bound()
    }

    /// Expands level by level. Returns a bound of the exploration if it is reached.
    fn levels(&mut self, progress: &mut dyn FnMut(&Counts)) -> Option<String> {
        loop {
            let found: Vec<Frontier<M::State>> =
                self.threads.iter_mut().map(|thread| std::mem::take(&mut thread.found)).collect();
            let mut level = Level::new(found);
            if level.len() == 0 || self.violation.is_some() {
                return None;
            }
            if self.counts.depth >= self.explore.depth_max.min(DEPTH_MAX) {
                return Some(format!("explored all states up to depth {}", self.counts.depth));
            }
            self.counts.depth += 1;
            self.sleep_sets.begin_level();
            while let Some(round) = level.round() {
                let bound = self.round(round);
                self.end_round(level.len());
                progress(&self.counts);
                if self.violation.is_some() {
                    return None;
                }
                if let Some(bound) = bound.or_else(|| self.bound()) {
                    return Some(bound);
                }
            }
            if self.threads.iter().all(|thread| thread.found.len() == 0) {
                self.counts.depth -= 1;
            }
        }
    }

    /// Expands a round on all threads. Whenever the set of visited states is full, they pause and
    /// it grows.
    fn round(&mut self, round: Round<M::State>) -> Option<String> {
        let count = if round.states < PARALLEL_STATES_MIN { 1 } else { self.threads.len() };
        let queues = Queues::new(round);
        self.begin_round();
        loop {
            let mut threads = std::mem::take(&mut self.threads);
            run_threads(&mut threads[..count], self.shared(), &queues);
            self.threads = threads;
            let done = queues.are_empty() && self.threads.iter().all(|thread| !thread.is_waiting());
            // A full set grows even at the end, so that its size depends on the number of states
            // only.
            if done && !self.seen.is_full() {
                return None;
            }
            if let Some(bound) = self.exceeds_memory(self.seen.bytes_to_grow()) {
                return Some(bound);
            }
            self.seen.grow(count);
        }
    }

    /// Informs all threads which `sometimes` properties are not reached yet.
    fn begin_round(&mut self) {
        for thread in &mut self.threads {
            // No state is less than the least fingerprint, so a reached property is not checked
            // again.
            thread.results.reached = self.reached.iter().map(|known| known.map(|_| u64::MIN)).collect();
        }
    }

    /// Adds up the results of a round. `left` states of its level are in no round yet.
    fn end_round(&mut self, left: usize) {
        let mut all = ThreadResults::default();
        for thread in &mut self.threads {
            all.add(std::mem::take(&mut thread.results));
        }
        self.violation = all.violation;
        for (mine, theirs) in self.reached.iter_mut().zip(all.reached) {
            *mine = mine.or(theirs);
        }
        let found = self.threads.iter().map(|thread| thread.found.len()).sum::<usize>();
        let counts = &mut self.counts;
        counts.states = self.seen.len();
        counts.set_bytes = self.seen.bytes();
        counts.represented += all.represented;
        counts.transitions += all.transitions;
        counts.asleep += all.asleep;
        counts.over += all.over;
        counts.cut += all.cut;
        counts.waiting = (left + found) as u64;
    }

    /// The bound of the exploration that is reached, if any.
    fn bound(&mut self) -> Option<String> {
        let most = self.explore.states_max;
        if self.counts.states > most {
            return Some(format!("the world has more than {} states, which is the limit", grouped(most)));
        }
        self.exceeds_memory(0)
    }

    /// Whether `more` bytes than now would exceed the memory bound.
    fn exceeds_memory(&mut self, more: u64) -> Option<String> {
        let taken = memory::resident_bytes();
        self.memory = self.memory.max(taken);
        let (taken, most) = (taken.unwrap_or(self.seen.bytes()), self.explore.bytes_max);
        (taken.saturating_add(more) > most).then(|| {
            let set = bytes(self.seen.bytes());
            let next =
                if more > 0 { format!(", which has to grow by {}", bytes(more)) } else { String::new() };
            format!(
                "it may take {} of memory and takes {}, {set} of it the set of states{next}",
                bytes(most),
                bytes(taken)
            )
        })
    }

    fn report(self, bound: Option<String>) -> Report {
        let properties = self.model.properties();
        let name = |index: usize| properties[index].name.clone();
        let sometimes = properties.iter().zip(&self.reached);
        let sometimes = sometimes.filter(|(property, _)| matches!(property.demand, Demand::Sometimes(_)));
        let reached: Vec<(String, Option<Path>)> = sometimes
            .map(|(property, fingerprint)| (property.name.clone(), fingerprint.map(|state| self.path(state))))
            .collect();
        let demanded = properties.iter().filter(|property| !matches!(property.demand, Demand::Sometimes(_)));
        let demanded = demanded.map(|property| property.name.clone()).collect();
        let verdict = match &self.violation {
            Some(Violation { fingerprint, property, sentence, .. }) => {
                let path = self.path(*fingerprint);
                let sentence = self.sentence(*property, &path).unwrap_or_else(|| sentence.clone());
                let (lines, diagram) = (self.model.tell(&path), self.model.draw(&path));
                let property = name(*property);
                Verdict::Violated(Counterexample { property, sentence, path, lines, diagram })
            }
            None => match (bound, self.vacuous(&reached)) {
                (Some(bound), _) => Verdict::Incomplete(bound),
                (None, Some(why)) => Verdict::Vacuous(why),
                (None, None) => Verdict::Holds,
            },
        };
        let elapsed = std::time::Duration::ZERO;
        let mut remarks = self.model.remarks();
        if self.symmetric {
            remarks.extend(self.model.symmetry());
        }
        let memory_bytes = self.memory;
        Report { counts: self.counts, elapsed, memory_bytes, verdict, reached, demanded, remarks }
    }

    fn path(&self, fingerprint: u64) -> Path {
        let shared = self.shared();
        let layers = self.seen.layers(fingerprint);
        Path::through(self.model, &layers, |state| stored_fingerprint(shared, state))
    }

    /// The property's sentence at the end of the path. With symmetry, threads may have checked
    /// another state of the same orbit.
    fn sentence(&self, property: usize, path: &Path) -> Option<String> {
        let walk = path.walk(self.model).ok()?;
        match &self.model.properties()[property].demand {
            Demand::Always(judge) | Demand::Eventually(judge) => judge(self.model, walk.states.last()?).err(),
            Demand::Sometimes(_) => None,
        }
    }

    fn vacuous(&self, reached: &[(String, Option<Path>)]) -> Option<String> {
        let never = reached.iter().filter(|(_, path)| path.is_none()).map(|(name, _)| name.as_str());
        let never: Vec<&str> = never.collect();
        if !never.is_empty() {
            return Some(format!("no state shows {}", never.join(", ")));
        }
        let eventually = |property: &&super::Property<M>| matches!(property.demand, Demand::Eventually(_));
        let owed = self.model.properties().iter().find(eventually)?;
        (self.counts.over == 0)
            .then(|| format!("no run reaches an end, and {} is checked only there", owed.name))
    }
}

/// Runs all search threads, the first of them on the calling thread.
fn run_threads<M: Model>(threads: &mut [SearchThread<M>], shared: Shared<'_, M>, queues: &Queues<M::State>) {
    std::thread::scope(|scope| {
        let mut threads = threads.iter_mut().enumerate();
        let first = threads.next();
        let others: Vec<_> = threads
            .map(|(number, thread)| scope.spawn(move || thread.work(shared, queues, number)))
            .collect();
        first.into_iter().for_each(|(number, thread)| thread.work(shared, queues, number));
        for other in others {
            other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    });
}
