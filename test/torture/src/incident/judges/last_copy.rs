//! The judge of the last copy: only a fault may lose an acknowledged write, or a command that has
//! said so. No loss is silent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bytes::Bytes;

use super::{Violation, summary};

/// The keys and values of one copy of the store.
pub type Content = BTreeMap<String, Bytes>;

/// The bytes of each file of a log.
pub type Segments = BTreeMap<PathBuf, Vec<u8>>;

/// An acknowledged write.
#[derive(Clone, Debug)]
pub struct Write {
    pub key: String,
    pub value: Bytes,
    pub revision: i64,
    /// The member that has acknowledged it.
    pub through: usize,
}

/// Writes that a command or a piece of advice says may be lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Those that none of these members has.
    NotAt(BTreeSet<usize>),
    /// The same, among those that were acknowledged after a moment.
    LaterAndNotAt(Moment, BTreeSet<usize>),
    Key(String),
    /// The end is exclusive.
    Keys {
        start: String,
        end: Option<String>,
    },
    AfterRevision(i64),
}

/// A place in the order of the acknowledgements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(u64);

/// The acknowledged writes.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The last write of each key.
    writes: BTreeMap<String, Entry>,
    /// The keys of which a fault has destroyed every copy.
    destroyed: BTreeSet<String>,
    now: Moment,
}

#[derive(Clone, Debug)]
struct Entry {
    value: Bytes,
    revision: i64,
    acknowledged: Moment,
    /// The members that have shown that they have it. Others may have it too.
    holders: BTreeSet<usize>,
}

impl Loss {
    fn covers(&self, key: &str, entry: &Entry) -> bool {
        match self {
            Self::NotAt(members) => entry.holders.is_disjoint(members),
            Self::LaterAndNotAt(moment, members) => {
                entry.acknowledged > *moment && entry.holders.is_disjoint(members)
            }
            Self::Key(named) => key == named,
            Self::Keys { start, end } => start.as_str() <= key && end.as_deref().is_none_or(|end| key < end),
            Self::AfterRevision(revision) => entry.revision > *revision,
        }
    }
}

impl Ledger {
    pub fn acknowledge(&mut self, write: Write) {
        let Write { key, value, revision, through } = write;
        self.now.0 += 1;
        self.writes.insert(key, Entry { value, revision, acknowledged: self.now, holders: [through].into() });
    }

    pub fn now(&self) -> Moment {
        self.now
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.writes.keys()
    }

    pub fn value(&self, key: &str) -> Option<Bytes> {
        self.writes.get(key).map(|entry| entry.value.clone())
    }

    /// Records that a member has all writes up to a moment.
    pub fn confirm(&mut self, member: usize, until: Moment) {
        for entry in self.writes.values_mut().filter(|entry| entry.acknowledged <= until) {
            entry.holders.insert(member);
        }
    }

    /// Records that the directory of a member is gone.
    pub fn wipe(&mut self, member: usize) {
        for entry in self.writes.values_mut() {
            entry.holders.remove(&member);
        }
    }

    /// Forgets the writes that no member is known to have. Only the wiping of a majority excuses
    /// that, since each write is in the logs of one.
    pub fn forget_wiped(&mut self) {
        self.writes.retain(|_, entry| !entry.holders.is_empty());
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

    /// The keys whose last write the `kept` copy lacks, although none of the losses names it.
    pub fn lost_unnamed(&self, kept: &Content, named: &[Loss]) -> Vec<String> {
        let mut lost = Vec::new();
        for (key, entry) in &self.writes {
            if kept.get(key) != Some(&entry.value) && !named.iter().any(|loss| loss.covers(key, entry)) {
                lost.push(key.clone());
            }
        }
        lost
    }

    /// Forgets the writes that the `kept` copy lacks and that a loss names. All others stay due.
    pub fn give_up(&mut self, kept: &Content, named: &[Loss]) {
        self.writes.retain(|key, entry| {
            kept.get(key) == Some(&entry.value) || !named.iter().any(|loss| loss.covers(key, entry))
        });
    }

    /// The same for a salvage, which may leave out only what a fault has destroyed. The fault
    /// excuses nothing afterwards.
    pub fn give_up_destroyed(&mut self, kept: &Content, named: &[Loss]) {
        let unnamed = BTreeSet::from_iter(self.lost_unnamed(kept, named));
        for key in std::mem::take(&mut self.destroyed) {
            if kept.get(&key) != self.value(&key).as_ref() && !unnamed.contains(&key) {
                self.writes.remove(&key);
            }
        }
    }

    /// The keys whose last write is in none of the copies, although no fault has destroyed it.
    pub fn missing_from(&self, copies: &[Content]) -> Vec<String> {
        let mut missing = Vec::new();
        for (key, entry) in &self.writes {
            let is_kept = copies.iter().any(|copy| copy.get(key) == Some(&entry.value));
            if !is_kept && !self.destroyed.contains(key) {
                missing.push(key.clone());
            }
        }
        missing
    }
}

/// Judges the keys of a member after its forced start, by the losses that the start has named.
pub fn judge_forced(ledger: &Ledger, member: &str, kept: &Content, named: &[Loss]) -> Result<(), Violation> {
    let lost = ledger.lost_unnamed(kept, named);
    if lost.is_empty() {
        return Ok(());
    }
    Err(Violation::LastCopy(format!(
        "the forced start of {member} has given up the writes of {}, and had not said so",
        summary(&lost)
    )))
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
    for (key, entry) in &ledger.writes {
        if was_asked(key) && answer.get(key) != Some(&entry.value) {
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

/// Judges the log of a member before and after a start that was refused.
pub fn judge_refused_start(member: &str, before: &Segments, after: &Segments) -> Result<(), Violation> {
    match before.keys().find(|file| before.get(*file) != after.get(*file)) {
        None => Ok(()),
        Some(file) => Err(Violation::LastCopy(format!(
            "the start of {member} was refused, but has changed or deleted {}",
            file.display()
        ))),
    }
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

    /// Member 0 has acknowledged `a` at revision 10, member 1 `b` at 11, and member 2 `c` at 12.
    fn ledger() -> Ledger {
        let mut ledger = Ledger::default();
        for (through, (key, value)) in content("a=2 b=2 c=2").into_iter().enumerate() {
            let revision = 10 + i64::try_from(through).unwrap();
            ledger.acknowledge(Write { key, value, revision, through });
        }
        ledger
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
        ledger.give_up_destroyed(&content("a=2 c=2"), &[Loss::Key("b".into())]);
        assert_eq!(judge_answer(&ledger, "m1", |_| true, &content("a=2 c=2")), Ok(()));
    }

    #[test]
    fn a_salvage_may_leave_out_only_what_is_both_destroyed_and_named() {
        let mut ledger = ledger();
        ledger.destroy(&[keys("a b")]);
        ledger.give_up_destroyed(&content(""), &[Loss::Keys { start: "b".into(), end: None }]);
        assert_eq!(ledger.missing_from(&[]), ["a", "c"]);
    }

    #[test]
    fn a_loss_names_no_more_than_it_says() {
        let unnamed = |loss| ledger().lost_unnamed(&content(""), &[loss]);
        assert_eq!(unnamed(Loss::NotAt([0, 2].into())), ["a", "c"]);
        assert_eq!(unnamed(Loss::LaterAndNotAt(Moment(u64::MAX), [].into())), ["a", "b", "c"]);
        assert!(unnamed(Loss::LaterAndNotAt(Moment(0), [].into())).is_empty());
        assert_eq!(unnamed(Loss::Key("a".into())), ["b", "c"]);
        assert_eq!(unnamed(Loss::Keys { start: "b".into(), end: Some("c".into()) }), ["a", "c"]);
        assert_eq!(unnamed(Loss::AfterRevision(11)), ["a", "b"]);
    }

    #[test]
    fn the_choice_of_one_copy_gives_up_only_what_that_lacks_and_never_had() {
        let mut ledger = ledger();
        ledger.give_up(&content("b=1 c=2"), &[Loss::NotAt([0].into())]);
        assert_eq!(ledger.missing_from(&[]), ["a", "c"]);
    }

    #[test]
    fn a_forced_member_keeps_all_that_it_had_and_all_that_it_has_not_named() {
        let mut ledger = ledger();
        let of_others = [Loss::NotAt([0].into())];
        assert_eq!(judge_forced(&ledger, "m1", &content("a=2"), &of_others), Ok(()));
        assert!(judge_forced(&ledger, "m1", &content("a=2"), &[]).is_err());
        ledger.confirm(0, Moment(2));
        let found = judge_forced(&ledger, "m1", &content("a=2"), &of_others).unwrap_err();
        assert!(found.to_string().contains("1 key (b)"), "{found}");
    }

    #[test]
    fn a_refused_start_leaves_the_log_as_it_was() {
        let log = |bytes: &[u8]| Segments::from([("1.wal".into(), bytes.to_vec())]);
        assert_eq!(judge_refused_start("m1", &log(b"a"), &log(b"a")), Ok(()));
        assert!(judge_refused_start("m1", &log(b"a"), &log(b"b")).is_err());
        assert!(judge_refused_start("m1", &log(b"a"), &Segments::new()).is_err());
    }

    #[test]
    fn a_wiped_majority_excuses_only_what_no_other_member_had() {
        let mut ledger = ledger();
        ledger.confirm(2, Moment(1));
        ledger.wipe(0);
        ledger.wipe(1);
        ledger.forget_wiped();
        assert_eq!(ledger.missing_from(&[]), ["a", "c"]);
    }

    #[test]
    fn a_refused_command_costs_no_replica() {
        assert_eq!(judge_refusal("member remove 1", 3, 3), Ok(()));
        assert!(judge_refusal("member remove 1", 3, 2).is_err());
    }
}
