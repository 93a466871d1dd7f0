//! [`Trial`]: makes the runs of an experiment on several threads.
//!
//! Every run has a random stream of its own, and results are collected in the order of runs, so the
//! measured figures do not depend on the number of threads.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use synod_sim::Stream;

use super::Settings;

/// The context of an experiment.
pub struct Trial<'a> {
    /// The values of its parameters.
    pub settings: &'a Settings,
    /// The number of runs.
    pub runs: u64,
    /// The seed of all random streams.
    pub seed: u64,
    /// The number of threads, at least 1.
    pub threads: usize,
    /// Called with the runs done and their total. Ends the experiment by returning false.
    pub progress: &'a (dyn Fn(u64, u64) -> bool + Sync),
}

/// The number of blocks of runs for each thread: enough that all threads finish at about the same
/// time.
const BLOCKS_A_THREAD: u64 = 64;
const BLOCK_RUNS_MAX: u64 = 1_024;

impl Trial<'_> {
    /// The random stream of a run.
    pub fn stream(&self, run: u64) -> Stream {
        Stream::numbered(self.seed, "trial", run)
    }

    /// The seed for the simulated world of a run.
    pub fn seed_of(&self, run: u64) -> u64 {
        Stream::numbered(self.seed, "world", run).bits()
    }

    /// Reports the progress of an experiment with one long run. Returns whether to continue.
    pub fn done(&self, done: u64, of: u64) -> bool {
        (self.progress)(done, of)
    }

    /// Makes all runs, and passes each result to `take` in the order of runs. Ends early if
    /// `progress` returns false.
    pub fn each<T: Send>(&self, run: impl Fn(u64, &mut Stream) -> T + Sync, take: impl FnMut(u64, T) + Send) {
        let results = Mutex::new(InOrder { early: Vec::new(), next: 0, take });
        self.run_blocks(&|first, last| {
            let block: Vec<T> = (first..last).map(|index| run(index, &mut self.stream(index))).collect();
            let mut results = results.lock().expect("no thread panics while it holds the results");
            results.put(first, block);
            (self.progress)(results.next, self.runs)
        });
    }

    /// Passes blocks of runs to several threads: the first run, and the one after the last. Ends
    /// early if `run_block` returns false. Not generic, so that it is compiled once.
    fn run_blocks(&self, run_block: &(dyn Fn(u64, u64) -> bool + Sync)) {
        let threads = self.threads.max(1) as u64;
        let block = (self.runs / (threads * BLOCKS_A_THREAD)).clamp(1, BLOCK_RUNS_MAX);
        let next = AtomicU64::new(0);
        let over = AtomicBool::new(false);
        let work = || {
            while !over.load(Ordering::Relaxed) {
                let first = next.fetch_add(block, Ordering::Relaxed);
                if first >= self.runs {
                    break;
                }
                if !run_block(first, first.saturating_add(block).min(self.runs)) {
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
    }

    /// All results, in the order of runs.
    pub fn collect<T: Send>(&self, run: impl Fn(u64, &mut Stream) -> T + Sync) -> Vec<T> {
        let mut results = Vec::new();
        self.each(run, |_, result| results.push(result));
        results
    }
}

/// Passes on results in order, and keeps those that come early.
struct InOrder<T, F> {
    /// Blocks with their first runs. There are about as many as threads.
    early: Vec<(u64, Vec<T>)>,
    next: u64,
    take: F,
}

impl<T, F: FnMut(u64, T)> InOrder<T, F> {
    fn put(&mut self, first: u64, results: Vec<T>) {
        self.early.push((first, results));
        while let Some(place) = self.early.iter().position(|(first, _)| *first == self.next) {
            for result in self.early.swap_remove(place).1 {
                (self.take)(self.next, result);
                self.next += 1;
            }
        }
    }
}
