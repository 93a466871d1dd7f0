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
    fn a_loss_that_may_happen_is_survived() {
        let lost = ["m1".to_owned()];
        assert_eq!(judge_loss("1 member may fail", &lost, None), Ok(()));
        let found = judge_loss("1 member may fail", &lost, Some("a put fails")).unwrap_err();
        assert_eq!(found.to_string(), "TRUTH: 1 member may fail, but without m1, a put fails");
    }
}
