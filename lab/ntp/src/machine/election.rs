//! Decides which servers to believe.
//!
//! Intervals are compared as in the laboratory. But a quorum of those that answer would shrink with
//! every failure, until a falseticker is a majority by itself. So there are three more rules:
//!
//! - A server whose interval misses the majority's is *outvoted*. It has no vote until it agrees
//!   with the others again, even if they fall silent.
//! - It takes a majority of all servers that have ever given the time to overrule the node's clock.
//!   Fewer can only keep it going, and those of them that contradict it are outvoted.
//! - Only servers that agree and still answer vote on a leap second.

use synod_machine::NodeId;
use synod_protocols::time_sync::ntp::Timestamp;
use synod_protocols::time_sync::ntp::selection::{Candidate, correctness, overlapping};

use super::estimate::Estimate;
use super::upstream::Upstream;
use super::{DISTANCE_MIN, server_id};

/// What the servers that agree say.
pub struct Outcome {
    /// The places in the list of the settled ones, if there are any: by stratum, then by error.
    pub followed: Vec<usize>,
    /// Whether no second server agrees.
    pub is_alone: bool,
    /// Whether one of them has given enough samples to steer a clock by the line.
    pub is_settled: bool,
    pub line: Estimate,
    /// Where the true time must be, if most of the servers with a vote are right.
    pub bound: Estimate,
    pub leap: u8,
}

/// A server's place in the list, and what it says.
type Ballot = (usize, Estimate);

/// Holds a vote, and marks the outvoted servers. `held` is the bound of the node's clock.
pub fn elect(servers: &mut [Upstream], now: Timestamp, held: Option<Estimate>) -> Option<Outcome> {
    let electorate = servers.iter().filter(|server| server.is_elector).count();
    // Bounds widen with age, until those of silent servers overlap a falseticker's. Lines do not.
    let close = agreeing(&ballots(servers, |it| it.history.line(now).filter(|_| !it.has_missed)));
    let trusted = close.iter().filter(|(index, _)| !servers[*index].is_outvoted).count();
    if 2 * close.len() > electorate || 2 * trusted >= close.len() {
        close.iter().for_each(|(index, _)| servers[*index].is_outvoted = false);
    }
    let mut voters = ballots(servers, |it| it.history.bound(now).filter(|_| !it.is_outvoted));
    if let Some(held) = held.map(|held| held.aged(now)).filter(|_| 2 * agreeing(&voters).len() <= electorate)
    {
        voters.retain(|(index, bound)| {
            servers[*index].is_outvoted = (bound.offset - held.offset).abs() > bound.error + held.error;
            !servers[*index].is_outvoted
        });
    }
    let mut chimers: Vec<_> = agreeing(&voters).into_iter().map(|(index, _)| index).collect();
    // Until a server is settled, the rest of a majority may still be about to answer.
    let is_decided = 2 * chimers.len() > servers.len();
    if is_decided || voters.iter().any(|(index, _)| servers[*index].history.is_settled()) {
        // A tie outvotes both sides. Otherwise the side that answers for longer would win.
        voters.iter().for_each(|(index, _)| servers[*index].is_outvoted = !chimers.contains(index));
    }
    let (low, high) = correctness(&candidates(&voters))?;
    // One is enough, because the others may have fallen silent after their first answers.
    let is_settled = chimers.iter().any(|index| servers[*index].history.is_settled());
    let leaps = || chimers.iter().filter_map(|index| Some(servers[*index].last?.leap));
    let leap = [1, 2].into_iter().find(|leap| 2 * leaps().filter(|it| it == leap).count() > chimers.len());
    let is_alone = chimers.len() == 1;
    chimers.retain(|index| servers[*index].history.is_settled() == is_settled);
    let mut lines = ballots(servers, |it| it.history.line(now));
    lines.retain(|(index, _)| chimers.contains(index));
    let is_close = |(index, _): &Ballot| close.iter().any(|(other, _)| other == index);
    if lines.iter().any(is_close) {
        lines.retain(is_close);
    }
    let line = mean(&lines, now);
    let bound = Estimate { offset: low.midpoint(high), error: (high - low) / 2.0, ..line };
    chimers.sort_by_key(|index| servers[*index].last.map(|last| last.stratum));
    Some(Outcome { followed: chimers, is_alone, is_settled, line, bound, leap: leap.unwrap_or(0) })
}

/// The opinions of the servers that give the time at present.
fn ballots(servers: &[Upstream], opinion: impl Fn(&Upstream) -> Option<Estimate>) -> Vec<Ballot> {
    let widened = |it: Estimate| Estimate { error: it.error.max(DISTANCE_MIN), ..it };
    let present = servers.iter().enumerate().filter(|(_, server)| server.last.is_some());
    present.filter_map(|(index, server)| Some((index, widened(opinion(server)?)))).collect()
}

fn candidates(ballots: &[Ballot]) -> Vec<Candidate> {
    let candidate = |&(index, Estimate { offset, error, .. }): &Ballot| Candidate {
        node: server_id(index),
        stratum: 0,
        offset,
        distance: error,
        jitter: 0.0,
    };
    ballots.iter().map(candidate).collect()
}

/// Those that agree with a majority of them, by their errors.
fn agreeing(ballots: &[Ballot]) -> Vec<Ballot> {
    let ballot = |node: NodeId| ballots.iter().find(|(index, _)| server_id(*index) == node).copied();
    overlapping(&candidates(ballots), 0.0).iter().filter_map(|it| ballot(it.node)).collect()
}

/// The mean of lines, in which a precise one counts more.
fn mean(lines: &[Ballot], now: Timestamp) -> Estimate {
    let sum =
        |term: fn(&Estimate) -> f64| lines.iter().map(|(_, it)| term(it) / it.error.powi(2)).sum::<f64>();
    let weight = sum(|_| 1.0);
    Estimate {
        at: now,
        offset: sum(|it| it.offset) / weight,
        frequency: sum(|it| it.frequency) / weight,
        error: 0.0,
    }
}
