//! The document of `synod status --json`.

use serde_json::Value;

use super::judges::truth::Tolerance;

/// What the status says. The default is that of a cluster of which no member answers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub is_healthy: bool,
    pub sentence: String,
    /// How many more members may fail, by the votes and by the shards.
    pub losses_allowed: usize,
    /// The ids of the members that are shown without an answer.
    pub silent: Vec<u64>,
}

impl Status {
    pub fn parse(text: &str) -> Option<Self> {
        let document: Value = serde_json::from_str(text).ok()?;
        let mut losses_allowed = document["failures_allowed"].as_u64().unwrap_or(0);
        if document["shards"].is_object() {
            losses_allowed = losses_allowed.min(document["shards"]["losses_allowed"].as_u64().unwrap_or(0));
        }
        let mut silent = Vec::new();
        for member in document["members"].as_array()? {
            if member["role"] == "no answer" {
                silent.push(u64::from_str_radix(member["id"].as_str()?, 16).ok()?);
            }
        }
        Some(Self {
            is_healthy: document["health"].as_str()? == "healthy",
            sentence: document["sentence"].as_str()?.to_owned(),
            losses_allowed: usize::try_from(losses_allowed).ok()?,
            silent,
        })
    }

    pub fn tolerance(&self) -> Tolerance {
        Tolerance { members: self.losses_allowed, zone: self.allows_loss_of_zone() }
    }

    /// How many more members may fail according to the sentence, if that says so.
    pub fn losses_in_words(&self) -> Option<usize> {
        let (before, _) = self.sentence.split_once(" may fail")?;
        match before.rsplit([';', ',', '.']).next()?.split_whitespace().next()? {
            "no" | "none" => Some(0),
            number => number.parse().ok(),
        }
    }

    /// Whether it says that any one zone may be lost.
    fn allows_loss_of_zone(&self) -> bool {
        self.sentence.contains("survives the loss of a zone") && !self.sentence.contains("stop the cluster")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shards_limit_the_losses_that_the_votes_allow() {
        let status = |shards: &str| {
            let text = format!(
                r#"{{"health":"degraded","sentence":"Degraded.","failures_allowed":2,{shards}
                "members":[{{"id":"1a","role":"leader"}},{{"id":"2b","role":"no answer"}}]}}"#
            );
            Status::parse(&text).unwrap()
        };
        assert_eq!(status("").losses_allowed, 2);
        assert_eq!(status(r#""shards":{"losses_allowed":1},"#).losses_allowed, 1);
        assert_eq!(status(r#""shards":{"losses_allowed":null},"#).losses_allowed, 0);
        assert_eq!(status("").silent, [0x2b]);
        assert!(!status("").is_healthy);
    }

    #[test]
    fn the_sentence_tells_the_losses_too() {
        let losses = |text: &str| Status { sentence: text.to_owned(), ..Status::default() }.losses_in_words();
        assert_eq!(losses("Healthy: 3 of 3 members answer, m1 leads; 1 member may fail."), Some(1));
        assert_eq!(losses("Degraded: 2 of 3 members answer, m1 leads; no more member may fail."), Some(0));
        assert_eq!(losses("Healthy: 6 of 6 members answer, m1 leads. 5 vote, 2 of them may fail."), Some(2));
        assert_eq!(losses("Unhealthy: 1 of 3 members answers."), None);
    }
}
