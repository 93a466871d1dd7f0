//! The document of `synod status --json`.

use serde_json::Value;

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

    /// Whether it says that any one zone may be lost.
    pub fn allows_loss_of_zone(&self) -> bool {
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
}
