//! The load generator for clusters: when requests are due, when the run ends, and its rate.
//!
//! The caller makes the requests, since each system has a client of its own.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// When requests are sent. Clones share the schedule and the count of answers.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The start of the run.
    pub began: Instant,
    /// No request is sent from this time on.
    pub until: Instant,
    rate: Option<u32>,
    /// The number of the next request at a fixed rate.
    next: Arc<AtomicU64>,
    answers: Arc<AtomicU64>,
}

impl Plan {
    /// A run that starts now: an open loop at `rate` requests a second, or else a closed loop.
    pub fn new(time: Duration, rate: Option<u32>) -> Self {
        let began = Instant::now();
        Self { began, until: began + time, rate, next: Arc::default(), answers: Arc::default() }
    }

    /// The intended time of the next request: now, or with a fixed rate that of its number.
    pub fn next_start(&self, now: Instant) -> Instant {
        let Some(rate) = self.rate else { return now };
        self.began + Duration::from_secs_f64(self.next.fetch_add(1, Relaxed) as f64 / f64::from(rate))
    }

    /// The intended times of one client's requests, until the run ends.
    pub fn turns(&self) -> impl Iterator<Item = Instant> {
        std::iter::repeat_with(Instant::now)
            .map_while(|now| Some(self.next_start(now)).filter(|start| now.max(*start) < self.until))
    }

    /// Counts more answers.
    pub fn count(&self, answers: u64) {
        self.answers.fetch_add(answers, Relaxed);
    }

    /// The number of answers so far.
    pub fn answers(&self) -> u64 {
        self.answers.load(Relaxed)
    }

    /// The answers per second so far.
    pub fn answer_rate(&self) -> f64 {
        self.answers() as f64 / self.began.elapsed().as_secs_f64()
    }
}

/// The CPU time of a process, in steps of 10 ms. This works only on Linux.
pub fn cpu_time(process: u32) -> std::io::Result<Duration> {
    let status = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    // Fields 14 and 15. The name, field 2, is in parentheses and may contain anything.
    let fields = status.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: Result<u64, _> = fields.skip(11).take(2).map(str::parse::<u64>).sum();
    Ok(Duration::from_millis(10 * ticks.map_err(std::io::Error::other)?))
}

#[test]
fn clients_share_the_turns_of_a_fixed_rate() {
    let plan = Plan::new(Duration::from_secs(3_600), Some(2));
    assert_eq!(plan.clone().turns().nth(3), Some(plan.began + Duration::from_millis(1_500)));
    assert_eq!(plan.turns().count(), 7_200 - 4);
    assert_eq!(Plan::new(Duration::ZERO, None).turns().count(), 0);
}
