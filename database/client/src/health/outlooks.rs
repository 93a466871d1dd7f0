//! The part of `synod status` that is about the soundness of replicas, and about the planner.

use std::collections::BTreeMap;

use synod_api::summary::Outlook;

use crate::words::{counted, listed, verb};

/// The outlooks of the members of a divided keyspace, by id.
#[derive(Debug, Default)]
pub(super) struct Outlooks(pub BTreeMap<u64, Outlook>);

impl Outlooks {
    /// Whether some member serves worse than it seems to. Only the leader's view of the others counts.
    pub fn show_trouble(&self, leader: Option<u64>) -> bool {
        self.of(leader).is_some_and(|outlook| !outlook.behind.is_empty())
            || self.0.values().any(|it| it.is_cut_off)
    }

    /// Sentences, each with a space before it.
    pub fn complaints(&self, leader: Option<u64>, name: &dyn Fn(u64) -> String) -> String {
        let cut_off = self.0.iter().filter(|(_, outlook)| outlook.is_cut_off);
        let mut text: String =
            cut_off.map(|(id, _)| format!(" {} does not reach some shards.", name(*id))).collect();
        let Some(outlook) = self.of(leader) else { return text };
        let mut behind: Vec<String> = outlook.behind.iter().copied().map(name).collect();
        if !behind.is_empty() {
            behind.sort();
            text += &format!(" {} {} catching up.", listed(&behind), verb(behind.len(), "is", "are"));
        }
        if outlook.votes_in_one_zone > 0 {
            text += &format!(
                " One zone has {} votes, so its loss would stop the cluster.",
                outlook.votes_in_one_zone
            );
        }
        let when = match outlook.next_step_seconds as usize {
            _ if outlook.next_step.is_empty() => return text,
            0 => String::new(),
            seconds @ ..120 => format!(", in {}", counted(seconds, "second")),
            seconds => format!(", in {}", counted(seconds.div_ceil(60), "minute")),
        };
        text + &format!(" Next step{when}: {}.", outlook.next_step)
    }

    pub fn of(&self, member: Option<u64>) -> Option<&Outlook> {
        self.0.get(&member?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (shards): The status is not healthy while a replica is behind, or a member is cut off
    // from a shard.
    #[test]
    fn the_leader_names_the_unsound_and_the_next_step() {
        let mut outlooks = Outlooks([1, 2].map(|id| (id, Outlook::default())).into());
        let said = |outlooks: &Outlooks| {
            (outlooks.show_trouble(Some(1)), outlooks.complaints(Some(1), &|id| format!("n{id}")))
        };
        outlooks.0.entry(2).and_modify(|outlook| outlook.behind = vec![1]);
        assert_eq!(said(&outlooks), (false, String::new()));
        outlooks.0.entry(2).and_modify(|outlook| outlook.is_cut_off = true);
        assert_eq!(said(&outlooks), (true, " n2 does not reach some shards.".to_owned()));
        outlooks.0.remove(&2);
        let leader = outlooks.0.entry(1).or_default();
        (leader.behind, leader.next_step, leader.next_step_seconds) =
            (vec![4, 3], "replace n3".to_owned(), 250);
        let text = " n3 and n4 are catching up. Next step, in 5 minutes: replace n3.";
        assert_eq!(said(&outlooks), (true, text.to_owned()));
    }
}
