//! The verdict of a query: which servers agree, and what they say of this host's clock.
//!
//! A query is too short to show a drift, so its intervals rest on each server's best sample alone.

use synod_protocols::time_sync::ntp::selection::{Candidate, cluster, combine, correctness, overlapping};
use synod_protocols::time_sync::ntp::{self, ClockFilter, Oscillator, Timestamp};

use super::estimate::DRIFT_MAX;
use super::upstream::Upstream;
use super::{DISTANCE_MIN, server_id};

/// The result of a query. Times are in seconds, and an offset is positive if this host is behind.
#[derive(Clone, Debug, PartialEq)]
pub struct Verdict {
    /// For each server in order; `None` if it has given no time.
    pub servers: Vec<Option<Opinion>>,
    /// The offset and the bound on its error, if a majority of the candidates agree.
    pub time: Option<(f64, f64)>,
}

/// What one server says.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Opinion {
    /// Its offset, and the bound on the error if the server is right.
    pub candidate: Candidate,
    /// The round trip of its best sample.
    pub delay: f64,
    /// What the selection has made of it.
    pub status: Status,
}

/// The outcome of the selection for one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It agrees with the majority, and its offset is used.
    Survivor,
    /// It agrees with the majority, but clustering has left it out.
    Outlier,
    /// It disagrees with the majority.
    Falseticker,
    /// There is no majority.
    Undecided,
    /// Its own error is too large for a vote.
    TooFar,
}

impl Verdict {
    /// Judges the samples so far. `wall` is the system's time at the hardware time `hardware`.
    pub(super) fn of(
        servers: &[Upstream],
        hardware: Timestamp,
        wall: Timestamp,
        distance_max: f64,
    ) -> Verdict {
        let (config, quartz) = (ntp::Config::default(), Oscillator { frequency: 0.0, phi: DRIFT_MAX });
        let opinion = |(index, server): (usize, &Upstream)| {
            let (node, last) = (server_id(index), server.last?);
            let mut filter = ClockFilter::default();
            server.history.samples().iter().for_each(|sample| filter.add(*sample));
            let best = filter.output(hardware, quartz, &config)?;
            let readings = 2_f64.powi(last.precision.clamp(-32, 0).into()) + 2.0 * config.resolution();
            let drift = quartz.error((hardware - best.at).seconds() + best.delay);
            let distance = (best.root_delay + best.delay) / 2.0 + best.root_dispersion + readings + drift;
            let offset = (best.offset + (hardware - wall)).seconds();
            let candidate = Candidate { node, stratum: last.stratum, offset, distance, jitter: best.jitter };
            let status = if distance > distance_max { Status::TooFar } else { Status::Undecided };
            Some(Opinion { candidate, delay: best.delay, status })
        };
        let mut servers: Vec<_> = servers.iter().enumerate().map(opinion).collect();
        let mut voters: Vec<_> =
            servers.iter_mut().flatten().filter(|it| it.status != Status::TooFar).collect();
        let exact: Vec<_> = voters.iter().map(|voter| voter.candidate).collect();
        let widen = |exact: &Candidate| Candidate { distance: exact.distance.max(DISTANCE_MIN), ..*exact };
        let widened: Vec<_> = exact.iter().map(widen).collect();
        let chimers = overlapping(&widened, distance_max);
        let survivors = cluster(chimers.clone(), config.survivors_min);
        let range = correctness(&exact).or_else(|| correctness(&widened));
        let time = survivors.first().zip(range).map(|(best, (low, high))| {
            let offset = combine(&survivors, best).offset;
            (offset, (offset - low).max(high - offset))
        });
        for voter in voters.iter_mut().filter(|_| time.is_some()) {
            let is_in = |set: &[Candidate]| set.iter().any(|other| other.node == voter.candidate.node);
            voter.status = match (is_in(&survivors), is_in(&chimers)) {
                (true, _) => Status::Survivor,
                (false, true) => Status::Outlier,
                (false, false) => Status::Falseticker,
            };
        }
        Verdict { servers, time }
    }
}
