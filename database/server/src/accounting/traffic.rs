//! The requests of the last ten minutes, by key and by client, for `synod top`.
//!
//! The time is divided into *steps* of ten seconds, each with its own samples. A report merges the
//! steps of the period that it is asked for.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use super::client::Client;
use super::sample::{Amount, Sample};
use crate::proto::load::{Kind, TrafficRequest, TrafficResponse};

const STEP_SECONDS: u64 = 10;
/// The number of steps that are kept besides the present one.
const STEPS_MAX: u64 = 60;
/// The rows that a step keeps for keys and for clients.
const KEY_ROWS: usize = 512;
const CLIENT_ROWS: usize = 256;
/// The most rows of each list in a response.
pub const RESPONSE_ROWS_MAX: usize = 2_048;

#[derive(Clone)]
pub struct Traffic {
    began: Instant,
    /// The steps that have ended, the oldest first. An idle step may be missing. They are shared,
    /// so that a copy is quick.
    past: VecDeque<Arc<Step>>,
    present: Step,
}

#[derive(Clone)]
pub struct Step {
    /// The number of steps between `Traffic::began` and this one.
    number: u64,
    /// The exact number of requests.
    requests: f64,
    /// The accesses and events, by key and client.
    keys: Sample,
    /// The requests, accesses and events by client alone. Its rows have the empty key.
    clients: Sample,
}

impl Step {
    fn new(number: u64) -> Step {
        let keys = Sample::new(KEY_ROWS, number);
        let clients = Sample::new(CLIENT_ROWS, number);
        Step { number, requests: 0.0, keys, clients }
    }

    pub fn add(&mut self, kind: Kind, key: &[u8], client: &Client, amount: Amount) {
        self.clients.add(kind, &[], Some(client), amount);
        match kind {
            Kind::Requests => self.requests += amount.count,
            _ => self.keys.add(kind, key, Some(client), amount),
        }
    }
}

impl Traffic {
    pub fn new(began: Instant) -> Traffic {
        Traffic { began, past: VecDeque::new(), present: Step::new(0) }
    }

    /// The step for what happens at `now`.
    pub fn step(&mut self, now: Instant) -> &mut Step {
        let number = (now - self.began).as_secs() / STEP_SECONDS;
        if number > self.present.number {
            let mut ended = std::mem::replace(&mut self.present, Step::new(number));
            ended.keys.close();
            ended.clients.close();
            self.past.push_back(Arc::new(ended));
            self.past.retain(|step| step.number + STEPS_MAX >= number);
        }
        &mut self.present
    }

    /// The rows of the last `request.seconds`, rounded up to whole steps, and the rates of all
    /// steps.
    pub fn report(mut self, request: &TrafficRequest, now: Instant) -> TrafficResponse {
        let number = self.step(now).number;
        let first = number.saturating_sub(u64::from(request.seconds).div_ceil(STEP_SECONDS).min(STEPS_MAX));
        // The seconds since a step began. It is at least 1, because a period that has only just
        // begun would give wild rates.
        let since = |step| ((now - self.began).as_secs_f64() - (step * STEP_SECONDS) as f64).max(1.0);
        let all = || self.past.iter().map(Arc::as_ref).chain([&self.present]);
        let steps = || all().filter(|step| step.number >= first);

        // The requests per second in each step, the newest first.
        let mut rates = vec![0.0; number.min(STEPS_MAX) as usize + 1];
        for step in all() {
            let seconds = since(step.number).min(STEP_SECONDS as f64);
            rates[(number - step.number) as usize] = (step.requests / seconds) as f32;
        }

        let clients = steps().flat_map(|step| step.clients.rows(&request.prefix));
        TrafficResponse {
            seconds: since(first),
            keys: Sample::merge(RESPONSE_ROWS_MAX, steps().flat_map(|step| step.keys.rows(&request.prefix))),
            clients: Sample::merge(RESPONSE_ROWS_MAX, clients),
            rates,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_report_has_the_period_that_was_asked_for_and_nothing_older_is_kept() {
        let began = Instant::now();
        let client = Client::at([10, 0, 0, 1].into());
        let mut traffic = Traffic::new(began);
        let at = |seconds| began + Duration::from_secs(seconds);
        for second in 0..1_000 {
            traffic.step(at(second)).add(Kind::Requests, b"", &client, Amount::new(2, 0, 0));
        }
        let report = |seconds, now| {
            let report = traffic.clone().report(&TrafficRequest { seconds, ..Default::default() }, at(now));
            (report.seconds, report.clients.iter().map(|row| row.count).sum::<f64>(), report.rates)
        };
        assert_eq!(report(60, 1_005), (65.0, 120.0, [&[0.0][..], &[2.0; 60]].concat()));
        assert_eq!(report(u32::MAX, 1_005).1, 1_200.0);
        assert_eq!(report(600, 1_700), (600.0, 0.0, vec![0.0; 61]));
        assert_eq!(traffic.past.len(), 60);
    }
}
