//! Measures two processes that watch each other: how often and for how long they are wrong, and how
//! soon one notices that the other has crashed.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::NodeId;
use synod_sim::{Delay, Odds, Stream};

use super::detectors::Detector;
use crate::entry::*;
use crate::lean_driver::{LeanDriver, Monitor};

/// The link between the two, and how long they are watched.
#[derive(Debug)]
pub(super) struct Watch {
    pub delay: Delay,
    pub loss: Odds,
    /// The time between two heartbeats.
    pub interval: Duration,
    /// Intervals before the measurement.
    pub warm_up: u32,
    /// Intervals of the measurement. After it, the second process crashes.
    pub intervals: u32,
    /// The limit of the wait until the crash is noticed.
    pub patience: Duration,
}

/// The result for one threshold.
#[derive(Clone, Debug, Default)]
pub(super) struct Mistakes {
    pub count: u64,
    /// The time of wrong suspicion.
    pub suspected: Duration,
    /// The time during which mistakes could happen.
    pub watched: Duration,
    /// For each crash that was noticed, the time until it was noticed for good.
    detection: Vec<Duration>,
}

impl Mistakes {
    /// The detection times of all runs in seconds. A crash that was not noticed is cut off.
    pub fn detection(&self, watch: &Watch, runs: u64) -> Sample {
        let mut times: Sample = self.detection.iter().map(Duration::as_secs_f64).collect();
        (self.detection.len() as u64..runs).for_each(|_| times.add_cut_off(watch.patience.as_secs_f64()));
        times
    }
}

/// The suspicions of one process with one threshold.
#[derive(Clone, Copy, Debug, Default)]
struct Suspicions {
    count: u64,
    /// The time of those that are over.
    lasted: Duration,
    /// When the present one began.
    since: Option<Duration>,
}

#[derive(Clone, Debug, Default)]
struct Verdicts(BTreeMap<(NodeId, u32), Suspicions>);

impl<M: Detector> Monitor<M> for Verdicts {
    fn told(&mut self, now: Duration, node: NodeId, event: &M::Event) {
        match M::threshold(event) {
            Some(threshold) => {
                let suspicions = self.0.entry((node, threshold)).or_default();
                if suspicions.since.is_none() {
                    suspicions.count += 1;
                    suspicions.since = Some(now);
                }
            }
            None => {
                for (_, suspicions) in self.0.range_mut((node, 0)..=(node, u32::MAX)) {
                    suspicions.lasted += suspicions.since.take().map_or(Duration::ZERO, |since| now - since);
                }
            }
        }
    }
}

impl Watch {
    /// Makes all runs of a trial with new processes. Returns the results by threshold.
    pub fn watch<M: Detector>(&self, trial: &Trial<'_>, config: &M::Config) -> BTreeMap<u32, Mistakes> {
        let mut all: BTreeMap<u32, Mistakes> = BTreeMap::new();
        let run = |run: u64, draw: &mut Stream| self.run::<M>(trial.seed_of(run), draw, config);
        trial.each(run, |_, mistakes| {
            for (threshold, one) in mistakes {
                let sum = all.entry(threshold).or_default();
                sum.count += one.count;
                sum.suspected += one.suspected;
                sum.watched += one.watched;
                sum.detection.extend(one.detection);
            }
        });
        all
    }

    fn run<M: Detector>(&self, seed: u64, draw: &mut Stream, config: &M::Config) -> BTreeMap<u32, Mistakes> {
        let (watcher, victim) = (NodeId(1), NodeId(2));
        let machines = [watcher, victim].map(|node| M::boot(config, node));
        let mut driver = LeanDriver::new(seed, machines, self.delay.clone(), self.loss);
        let begin = self.interval * self.warm_up;
        let crash = begin + self.interval * self.intervals + draw.duration(Duration::ZERO, self.interval);
        driver.crash(victim, crash);

        let mut verdicts = Verdicts::default();
        driver.start(&mut verdicts);
        driver.run(begin, &mut verdicts);
        for suspicions in verdicts.0.values_mut() {
            *suspicions = Suspicions { since: suspicions.since.map(|_| begin), ..Suspicions::default() };
        }
        driver.run(crash, &mut verdicts);
        let until_crash = verdicts.clone();
        driver.run(crash + self.patience, &mut verdicts);

        let mut all: BTreeMap<u32, Mistakes> = BTreeMap::new();
        for ((node, threshold), after) in verdicts.0 {
            let mistakes = all.entry(threshold).or_default();
            let before = until_crash.0.get(&(node, threshold)).copied().unwrap_or_default();
            mistakes.count += before.count;
            mistakes.suspected += before.lasted + before.since.map_or(Duration::ZERO, |since| crash - since);
            // Both were watched, although one may have made no mistake.
            mistakes.watched = (crash - begin) * 2;
            if node == watcher {
                mistakes.detection.extend(after.since.map(|since| since.saturating_sub(crash)));
            }
        }
        all
    }
}
