//! The judge of advice: it is not refused, loses nothing that it did not name, and leads to health
//! or to other advice.

use super::{Violation, summary};

/// What came of following a piece of advice to the letter.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// With the words of the refusal.
    Refused(String),
    /// The acknowledged writes that no disk has any more, without those that the advice has named.
    Lost(Vec<String>),
    /// The cluster is as healthy as its remaining machines allow.
    Health,
    OtherAdvice,
    /// The same advice still stands after a long wait.
    SameAdvice,
    /// The cluster stays ill, with this status, and there is no advice.
    NoAdvice(String),
}

pub fn judge(advice: &str, outcome: &Outcome) -> Result<(), Violation> {
    let problem = match outcome {
        Outcome::Health | Outcome::OtherAdvice => return Ok(()),
        Outcome::Lost(keys) if keys.is_empty() => return Ok(()),
        Outcome::Lost(keys) => format!("has lost the writes of {}, and had not said so", summary(keys)),
        Outcome::Refused(words) => format!("is refused: {words}"),
        Outcome::SameAdvice => "was followed, and is given again".to_owned(),
        Outcome::NoAdvice(status) => format!("leads neither to health nor to other advice: {status}"),
    };
    Err(Violation::Advice(format!("the advice to {advice} {problem}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_must_lead_on_and_lose_nothing() {
        for good in [Outcome::Health, Outcome::OtherAdvice, Outcome::Lost(Vec::new())] {
            assert_eq!(judge("start m1", &good), Ok(()));
        }
        let problem = |outcome| judge("start m1", &outcome).unwrap_err().to_string();
        assert_eq!(problem(Outcome::Refused("no".into())), "ADVICE: the advice to start m1 is refused: no");
        assert!(problem(Outcome::Lost(vec!["a".into(), "b".into()])).contains("2 keys (a to b)"));
        assert!(problem(Outcome::SameAdvice).contains("is given again"));
        assert!(problem(Outcome::NoAdvice("Unhealthy".into())).ends_with("Unhealthy"));
    }
}
