//! The judge of the last copy: only a fault may lose an acknowledged write, or a command that has
//! said so. No loss is silent.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Violation, summary};

/// The keys and values of one copy of the store.
pub type Content = BTreeMap<String, Bytes>;

/// The acknowledged writes.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The last value of each key.
    writes: Content,
    /// The keys of which a fault has destroyed every copy.
    destroyed: BTreeSet<String>,
}

impl Ledger {
    pub fn acknowledge(&mut self, key: String, value: Bytes) {
        self.writes.insert(key, value);
    }

    pub fn writes(&self) -> &Content {
        &self.writes
    }

    /// Records a fault, with the keys that it has harmed in each copy. A key is lost only if that
    /// is so in all of them.
    pub fn destroy(&mut self, harmed_by_copy: &[BTreeSet<String>]) {
        let Some((first, others)) = harmed_by_copy.split_first() else { return };
        let is_harmed_everywhere = |key: &&String| others.iter().all(|harmed| harmed.contains(*key));
        self.destroyed.extend(first.iter().filter(is_harmed_everywhere).cloned());
    }

    pub fn has_destroyed_keys(&self) -> bool {
        !self.destroyed.is_empty()
    }

    /// Forgets the destroyed keys, because the operator has accepted their loss.
    pub fn give_up_destroyed(&mut self) {
        for key in std::mem::take(&mut self.destroyed) {
            self.writes.remove(&key);
        }
    }

    /// Forgets the writes that a copy lacks, because the operator has chosen to keep only that one.
    pub fn keep_only(&mut self, kept: &Content) {
        self.writes.retain(|key, value| kept.get(key) == Some(value));
    }

    /// The keys whose last write is in none of the copies, although no fault has destroyed it.
    pub fn missing_from(&self, copies: &[Content]) -> Vec<String> {
        let mut missing = Vec::new();
        for (key, value) in &self.writes {
            let is_kept = copies.iter().any(|copy| copy.get(key) == Some(value));
            if !is_kept && !self.destroyed.contains(key) {
                missing.push(key.clone());
            }
        }
        missing
    }
}

/// Judges all copies that can be had from the disks.
pub fn judge_disks(ledger: &Ledger, copies: &[Content]) -> Result<(), Violation> {
    let missing = ledger.missing_from(copies);
    if missing.is_empty() {
        return Ok(());
    }
    Err(Violation::LastCopy(format!(
        "no disk has the acknowledged writes of {}, which no fault has destroyed",
        summary(&missing)
    )))
}

/// Judges the answer to a linearizable read of the keys that `was_asked` for. The read of a
/// destroyed key may fail, but an answer must be right.
pub fn judge_answer(
    ledger: &Ledger,
    member: &str,
    was_asked: impl Fn(&str) -> bool,
    answer: &Content,
) -> Result<(), Violation> {
    let mut wrong = Vec::new();
    for (key, value) in &ledger.writes {
        if was_asked(key) && answer.get(key) != Some(value) {
            wrong.push(key);
        }
    }
    if wrong.is_empty() {
        return Ok(());
    }
    Err(Violation::LastCopy(format!(
        "{member} answers a read without the acknowledged writes of {}, and without an error",
        summary(&wrong)
    )))
}

/// Judges a command that was refused, by the fewest replicas that any shard had before and after
/// it.
pub fn judge_refusal(command: &str, replicas_before: usize, replicas_after: usize) -> Result<(), Violation> {
    if replicas_after >= replicas_before {
        return Ok(());
    }
    Err(Violation::LastCopy(format!(
        "`synod {command}` was refused, but a shard has {replicas_after} of its {replicas_before} replicas left"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Such as `a=1 b=2`.
    fn content(text: &str) -> Content {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), Bytes::from(value.to_owned()))).collect()
    }

    fn keys(text: &str) -> BTreeSet<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn ledger() -> Ledger {
        Ledger { writes: content("a=2 b=2 c=2"), destroyed: BTreeSet::new() }
    }

    #[test]
    fn any_disk_may_have_a_write_but_an_older_value_does_not_count() {
        assert_eq!(judge_disks(&ledger(), &[content("a=2 b=1"), content("b=2 c=2 d=1")]), Ok(()));
        let found = judge_disks(&ledger(), &[content("a=2 b=1"), content("c=2")]).unwrap_err();
        assert!(found.to_string().contains("1 key (b)"), "{found}");
        assert!(judge_disks(&ledger(), &[]).is_err());
    }

    #[test]
    fn a_fault_excuses_only_what_it_has_harmed_in_every_copy() {
        let mut ledger = ledger();
        ledger.destroy(&[keys("a b"), keys("")]);
        assert!(!ledger.has_destroyed_keys());
        ledger.destroy(&[keys("a b"), keys("b c")]);
        assert_eq!(ledger.missing_from(&[]), ["a", "c"]);
    }

    #[test]
    fn the_loss_of_a_destroyed_key_is_silent_only_once_it_is_given_up() {
        let mut ledger = ledger();
        ledger.destroy(&[keys("b")]);
        assert!(judge_answer(&ledger, "m1", |_| true, &content("a=2 c=2")).is_err());
        assert!(judge_answer(&ledger, "m1", |key| key == "b", &content("b=1")).is_err());
        assert_eq!(judge_answer(&ledger, "m1", |key| key == "a", &content("a=2")), Ok(()));
        ledger.give_up_destroyed();
        assert_eq!(judge_answer(&ledger, "m1", |_| true, &content("a=2 c=2")), Ok(()));
    }

    #[test]
    fn the_choice_of_one_copy_gives_up_only_what_that_lacks() {
        let mut ledger = ledger();
        ledger.keep_only(&content("a=2 b=1"));
        assert_eq!(ledger.missing_from(&[]), ["a"]);
    }

    #[test]
    fn a_refused_command_costs_no_replica() {
        assert_eq!(judge_refusal("member remove 1", 3, 3), Ok(()));
        assert!(judge_refusal("member remove 1", 3, 2).is_err());
    }
}
