//! Decides what an undo does with each key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_storage::mvcc::KeyValue;

/// The keys of a prefix at one revision.
pub type Keys = BTreeMap<Bytes, KeyValue>;

/// What happens to a key that is not as it was. The first three fates write the key, and the others
/// say why it is left alone. `Fate::writes` depends on this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    ComesBack,
    GetsEarlierValue,
    IsDeleted,
    /// It was created after the moment, perhaps in the place of a deleted one.
    IsNew,
    /// It has changed after the end of the mistake.
    HasChangedSince,
    /// The lease that it had has ended.
    HasLostLease,
    /// It is a client's place in a lock or an election, which only that client may take or give up.
    IsOfLock,
    /// The cluster has refused the request that would write it.
    IsTooLarge,
    /// It has changed between the preview and the write, or its lease has ended then.
    IsOvertaken,
}

impl Fate {
    pub fn writes(self) -> bool {
        self <= Fate::IsDeleted
    }

    /// Whether the preview has promised a write that has not happened.
    pub fn is_failure(self) -> bool {
        matches!(self, Fate::IsTooLarge | Fate::IsOvertaken)
    }
}

/// The decision about one key.
pub struct Step {
    pub key: Bytes,
    pub fate: Fate,
    /// The key's revision in the preview; 0 if it was missing.
    pub revision: i64,
    /// The value and the lease that the key gets; `None` if it did not exist then.
    pub version: Option<(Bytes, i64)>,
}

pub struct Rules<'a> {
    /// The keys at the end of the mistake, if the user has named one.
    pub at_end: Option<&'a Keys>,
    /// The leases of the earlier keys that have ended.
    pub ended_leases: &'a BTreeSet<i64>,
    /// Whether keys that were created later are undone too (`--delete-new`).
    pub deletes_new: bool,
    /// Whether keys whose leases have ended come back without one (`--without-leases`).
    pub drops_leases: bool,
}

/// The steps from the keys of `now` to those of `then`.
pub fn plan(then: &Keys, now: &Keys, rules: &Rules<'_>) -> Vec<Step> {
    let keys = BTreeSet::from_iter(then.keys().chain(now.keys()));
    keys.into_iter().filter_map(|key| step(key, then.get(key), now.get(key), rules)).collect()
}

/// The step from a key's `new` version to its `old` one; `None` if it is as it was.
fn step(key: &Bytes, old: Option<&KeyValue>, new: Option<&KeyValue>, rules: &Rules<'_>) -> Option<Step> {
    let has_lost_lease = old.is_some_and(|old| rules.ended_leases.contains(&old.lease));
    if let (Some(old), Some(new)) = (old, new) {
        let has_its_lease = new.lease == old.lease || has_lost_lease && new.lease == 0;
        if new.value == old.value && has_its_lease {
            return None;
        }
    }

    let revision = |found: Option<&KeyValue>| found.map_or(0, |found| found.mod_revision);
    let has_changed_since = rules.at_end.is_some_and(|keys| revision(keys.get(key)) != revision(new));
    let is_created_later =
        new.is_some_and(|new| old.is_none_or(|old| old.create_revision != new.create_revision));
    let fate = if old.is_some_and(is_of_lock) || new.is_some_and(is_of_lock) {
        Fate::IsOfLock
    } else if has_changed_since {
        Fate::HasChangedSince
    } else if is_created_later && !rules.deletes_new {
        Fate::IsNew
    } else if old.is_none() {
        Fate::IsDeleted
    } else if has_lost_lease && !rules.drops_leases {
        Fate::HasLostLease
    } else if new.is_none() {
        Fate::ComesBack
    } else {
        Fate::GetsEarlierValue
    };

    let version = old.map(|old| (old.value.clone(), if has_lost_lease { 0 } else { old.lease }));
    Some(Step { key: key.clone(), fate, revision: revision(new), version })
}

/// The locks and elections of etcd's clients and servers name a key after its own lease.
fn is_of_lock(version: &KeyValue) -> bool {
    version.lease != 0 && version.key.ends_with(format!("/{:x}", version.lease).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::{Fate::*, *};

    /// Each has a key, a value, the revisions of its creation and of its change, and a lease.
    fn keys(all: &[(&'static str, &'static str, i64, i64, i64)]) -> Keys {
        let version =
            |&(key, value, create_revision, mod_revision, lease): &(&'static str, &'static str, _, _, _)| {
                let (key, value) = (Bytes::from(key), Bytes::from(value));
                (key.clone(), KeyValue { key, value, create_revision, mod_revision, lease, version: 1 })
            };
        all.iter().map(version).collect()
    }

    // Guarantee (recovery): An undo leaves alone the keys that were created later, those that have
    // changed after the mistake, and those whose leases have ended, unless it is told otherwise.
    #[test]
    fn each_kind_of_key_has_its_fate() {
        let then = keys(&[
            ("a", "1", 2, 2, 0),
            ("b", "1", 3, 3, 0),
            ("c", "1", 4, 4, 0),
            ("d", "1", 5, 5, 7),
            ("e", "1", 6, 6, 0),
        ]);
        let now = keys(&[
            ("b", "2", 3, 11, 0),
            ("c", "2", 12, 12, 0),
            ("e", "1", 13, 13, 0),
            ("f", "1", 14, 14, 0),
        ]);
        let ended_leases = &BTreeSet::from([7]);
        let fates = |at_end, deletes_new, drops_leases| {
            let steps = plan(&then, &now, &Rules { at_end, ended_leases, deletes_new, drops_leases });
            assert!(steps.iter().all(|step| step.version.as_ref().is_none_or(|(_, lease)| *lease == 0)));
            Vec::from_iter(steps.iter().map(|step| step.fate))
        };
        assert_eq!(fates(None, false, false), [ComesBack, GetsEarlierValue, IsNew, HasLostLease, IsNew]);
        assert_eq!(
            fates(None, true, true),
            [ComesBack, GetsEarlierValue, GetsEarlierValue, ComesBack, IsDeleted]
        );
        let at_end = keys(&[("a", "1", 2, 2, 0), ("b", "2", 3, 11, 0)]);
        let later = HasChangedSince;
        assert_eq!(fates(Some(&at_end), true, false), [later, GetsEarlierValue, later, HasLostLease, later]);
    }

    // Guarantee (recovery): An undo neither takes a lock that was released, nor releases one.
    #[test]
    fn the_keys_of_locks_are_left_alone() {
        let then = keys(&[("lock/1f", "", 2, 2, 0x1f), ("service/1f", "", 3, 3, 7)]);
        let now = keys(&[("lock/2a", "", 9, 9, 0x2a)]);
        let rules =
            Rules { at_end: None, ended_leases: &BTreeSet::new(), deletes_new: true, drops_leases: true };
        let fates = Vec::from_iter(plan(&then, &now, &rules).iter().map(|step| step.fate));
        assert_eq!(fates, [IsOfLock, IsOfLock, ComesBack]);
    }
}
