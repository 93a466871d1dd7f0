//! The judge of truth: what `synod status` says is what would work now.
//!
//! The status and the requests come at different moments, and a member needs time to notice a
//! fault. So only a contradiction that lasts is a violation.

use std::time::Duration;

use super::Violation;

/// How long the status may be behind the facts.
pub const GRACE: Duration = Duration::from_secs(10);
/// One request can time out on a busy machine, so this many rounds in a row must fail.
const FAILURES_MIN: usize = 2;

/// One round: a status, and then a put, a linearizable read and a list at each member.
#[derive(Clone, Debug, Default)]
pub struct Round {
    /// The time from the last fault or command to the status.
    pub at: Duration,
    pub is_healthy: bool,
    /// The first request that has failed, with its error.
    pub failure: Option<String>,
    /// A member that answers, although the status says that it does not.
    pub overlooked: Option<String>,
}

/// The losses after which a cluster still serves all keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    /// How many members may fail, whichever they are.
    pub members: usize,
    /// Whether any one zone may fail.
    pub zone: bool,
}

impl Tolerance {
    /// What majorities promise. Each of the `groups` needs one: the voters, and the replicas of
    /// each shard. `zones` has the zone of each member, as far as they have one.
    pub fn promised(groups: &[Vec<usize>], running: &[usize], zones: &[&str]) -> Self {
        let has_zones = running.iter().all(|&one| one < zones.len());
        let mut promised = Self { members: running.len(), zone: has_zones };
        for group in groups {
            let majority = group.len() / 2 + 1;
            let up: Vec<usize> = group.iter().copied().filter(|one| running.contains(one)).collect();
            promised.members = promised.members.min(up.len().saturating_sub(majority));
            let outside = |zone: &&str| up.iter().filter(|&&one| zones.get(one) != Some(zone)).count();
            promised.zone &= zones.iter().all(|zone| outside(zone) >= majority);
        }
        promised
    }
}

/// Judges whether the status of a cluster whose running members are sound allows all the losses
/// that are promised. Whether it allows too many is found by trying them.
pub fn judge_tolerance(allowed: Tolerance, promised: Tolerance) -> Result<(), Violation> {
    if allowed.members < promised.members {
        return Err(Violation::Truth(format!(
            "the number of members that may fail is {} in the status, but {} by the votes and the copies",
            allowed.members, promised.members
        )));
    }
    if promised.zone && !allowed.zone {
        return Err(Violation::Truth(
            "the votes and the copies survive the loss of any zone, but the status does not say so"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Judges the newest of the rounds since the last fault or command.
pub fn judge_rounds(rounds: &[Round]) -> Result<(), Violation> {
    let Some(newest) = rounds.last() else { return Ok(()) };
    let overlooking = streak(rounds, |round| round.overlooked == newest.overlooked);
    if let Some(member) = &newest.overlooked
        && span(overlooking) >= GRACE
    {
        let time = span(overlooking);
        return Err(Violation::Truth(format!(
            "{member} answers, but for {time:.0?} the status has denied it"
        )));
    }
    let Some(failure) = &newest.failure else { return Ok(()) };
    let healthy = streak(rounds, |round| round.is_healthy);
    let failing = streak(rounds, |round| round.failure.is_some());
    if healthy.len() >= FAILURES_MIN && failing.len() >= FAILURES_MIN && span(healthy) >= GRACE {
        let time = span(healthy);
        return Err(Violation::Truth(format!("\"Healthy\" has stood for {time:.0?}, but {failure}")));
    }
    if newest.is_healthy && span(failing) >= GRACE {
        let time = span(failing);
        return Err(Violation::Truth(format!(
            "the status is \"Healthy\" after {time:.0?} in which {failure}"
        )));
    }
    Ok(())
}

/// Judges a `claim` that some members may be lost, by the request that kept failing without them.
pub fn judge_loss(claim: &str, lost: &[String], failure: Option<&str>) -> Result<(), Violation> {
    match failure {
        None => Ok(()),
        Some(failure) => {
            Err(Violation::Truth(format!("{claim}, but without {}, {failure}", lost.join(", "))))
        }
    }
}

/// The newest rounds, as far back as all have a property.
fn streak(rounds: &[Round], has_property: impl Fn(&Round) -> bool) -> &[Round] {
    let length = rounds.iter().rev().take_while(|round| has_property(round)).count();
    &rounds[rounds.len() - length..]
}

fn span(rounds: &[Round]) -> Duration {
    match rounds {
        [first, .., last] => last.at - first.at,
        _ => Duration::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges rounds that are a quarter of the grace apart. `H` is healthy and `d` is degraded. The
    /// requests fail with `!`, and a member is overlooked with `?`.
    fn is_accepted(rounds: &str) -> bool {
        let round = |(number, text): (u32, &str)| Round {
            at: GRACE / 4 * number,
            is_healthy: text.contains('H'),
            failure: text.contains('!').then(|| "a put fails".to_owned()),
            overlooked: text.contains('?').then(|| "m1".to_owned()),
        };
        let rounds: Vec<Round> = (0..).zip(rounds.split_whitespace()).map(round).collect();
        (0..=rounds.len()).all(|length| judge_rounds(&rounds[..length]).is_ok())
    }

    #[test]
    fn the_status_has_time_to_notice_a_fault() {
        assert!(is_accepted("H! H! H! H! d! d! d! d! H H"));
        assert!(!is_accepted("H! H! H! H! H!"));
    }

    #[test]
    fn requests_work_once_healthy_has_stood() {
        assert!(is_accepted("H H H H H H! H H! d!"));
        assert!(!is_accepted("H H H H H! H!"));
    }

    #[test]
    fn healthy_does_not_come_back_while_requests_fail() {
        assert!(!is_accepted("d! d! d! d! H!"));
        assert!(is_accepted("d! d! d! d! H"));
    }

    #[test]
    fn a_member_that_answers_is_not_overlooked_for_long() {
        assert!(is_accepted("d? d? d? d? d d? d?"));
        assert!(!is_accepted("d? d? d? d? d?"));
    }

    #[test]
    fn the_weakest_majority_limits_what_is_promised() {
        let zones = ["a", "a", "b", "b", "c"];
        let all = vec![0, 1, 2, 3, 4];
        let with_shard = |replicas, running| Tolerance::promised(&[all.clone(), replicas], running, &zones);
        assert_eq!(with_shard(vec![0, 2, 4], &all), Tolerance { members: 1, zone: true });
        assert_eq!(with_shard(vec![0, 1, 4], &all), Tolerance { members: 1, zone: false });
        assert_eq!(with_shard(vec![1, 2, 4], &all[1..]), Tolerance { members: 1, zone: false });
        assert_eq!(with_shard(vec![0, 2, 4], &all[1..]), Tolerance { members: 0, zone: false });
        let whole = Tolerance::promised(std::slice::from_ref(&all), &all, &[]);
        assert_eq!(whole, Tolerance { members: 2, zone: false });
    }

    #[test]
    fn the_status_allows_no_less_than_is_promised() {
        let promised = Tolerance { members: 1, zone: true };
        assert_eq!(judge_tolerance(promised, promised), Ok(()));
        assert!(judge_tolerance(Tolerance { members: 0, ..promised }, promised).is_err());
        assert!(judge_tolerance(Tolerance { zone: false, ..promised }, promised).is_err());
    }

    #[test]
    fn a_loss_that_may_happen_is_survived() {
        let lost = ["m1".to_owned()];
        assert_eq!(judge_loss("1 member may fail", &lost, None), Ok(()));
        let found = judge_loss("1 member may fail", &lost, Some("a put fails")).unwrap_err();
        assert_eq!(found.to_string(), "TRUTH: 1 member may fail, but without m1, a put fails");
    }
}
