//! The part of `synod status` that is about the health of replicas, and about the planner. In a
//! divided keyspace, each member reports its view of these as an [`Outlook`].

use std::collections::BTreeMap;

use synod_api::summary::Outlook;

use super::planner::{self, NEARLY_FULL_PERCENT};

/// The outlooks of the members of a divided keyspace, by id.
#[derive(Debug, Default)]
pub(super) struct Outlooks(pub BTreeMap<u64, Outlook>);

impl Outlooks {
    /// Whether a member is behind or nearly full according to the leader, or says itself that it
    /// does not reach some shards. Any of these makes the cluster degraded.
    pub fn show_trouble(&self, leader: Option<u64>) -> bool {
        let is_troubled = |outlook: &Outlook| {
            let has_nearly_full = outlook.fill_percents.values().any(|fill| *fill > NEARLY_FULL_PERCENT);
            !outlook.behind.is_empty() || has_nearly_full
        };
        self.of(leader).is_some_and(is_troubled) || self.0.values().any(|outlook| outlook.is_cut_off)
    }

    /// Sentences about the members that do not reach some shards, and about the leader's outlook.
    /// Each has a space before it.
    pub fn complaints(&self, leader: Option<u64>, name: &dyn Fn(u64) -> String) -> String {
        let cut_off = self.0.iter().filter(|(_, outlook)| outlook.is_cut_off);
        let cut_off = cut_off.map(|(id, _)| format!(" {} does not reach some shards.", name(*id)));
        cut_off.chain(self.of(leader).map(|outlook| planner::sentences(outlook, name))).collect()
    }

    /// Whether the leader's planner leaves some shard without this `need`, for this `reason`. Both
    /// are words of an `Obstacle`, such as `room` and `off`.
    pub fn waits(&self, leader: Option<u64>, need: &str, reason: &str) -> bool {
        let Some(outlook) = self.of(leader) else { return false };
        outlook.obstacles.iter().any(|obstacle| obstacle.need == need && obstacle.reason == reason)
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

    // Guarantee (shards): The status names an absent zone, and a member that keeps failing.
    #[test]
    fn the_leader_names_absent_zones_and_failing_members() {
        let mut outlook = Outlook::default();
        let assessment = outlook.assessment.get_or_insert_default();
        assessment.absent_zones = vec!["c".to_owned()];
        assessment.failing = vec![2];
        assert_eq!(
            Outlooks([(1, outlook)].into()).complaints(Some(1), &|id| format!("n{id}")),
            " Zone c is absent. n2 keeps failing, so it gets no shards that others can take."
        );
    }
}
