//! [`Administration`]: the effects of changes of alarms and members, as far as their callers were
//! permitted them.

use std::collections::{BTreeMap, BTreeSet};

use synod_database::auth::AuthChange;
use synod_database::{Alarm, MemberChange, Replica};
use synod_storage::kv::MemoryKv;

/// The history of alarms and of denied changes of members.
#[derive(Default)]
pub struct Administration {
    /// The alarms from an entry on.
    alarms: BTreeMap<u64, BTreeSet<Alarm>>,
    /// The entries with changes of members whose callers were denied.
    denied: BTreeSet<u64>,
}

impl Administration {
    /// Records the change of an entry.
    pub fn change(&mut self, entry: u64, change: &AuthChange, is_permitted: bool) {
        let mut alarms = self.alarms_after(entry);
        let has_changed = match (change, is_permitted) {
            (AuthChange::Alarm(MemberChange::Raise(alarm)), true) => alarms.insert(*alarm),
            (AuthChange::Alarm(MemberChange::Lower(alarm)), true) => alarms.remove(alarm),
            (AuthChange::Membership(_), false) => self.denied.insert(entry),
            _ => false,
        };
        if has_changed {
            self.alarms.insert(entry, alarms);
        }
    }

    fn alarms_after(&self, entry: u64) -> BTreeSet<Alarm> {
        self.alarms.range(..=entry).next_back().map(|(_, alarms)| alarms.clone()).unwrap_or_default()
    }

    /// Checks a replica. The error says how it differs.
    pub fn check(&self, replica: &Replica<MemoryKv>) -> Result<(), String> {
        let (found, expected) = (&replica.cluster().alarms, self.alarms_after(replica.point().index.0));
        if *found != expected {
            return Err(format!("has the alarms {found:?} and not {expected:?}"));
        }
        match replica.member_list().filter(|list| self.denied.contains(&list.version.0)) {
            Some(list) => {
                Err(format!("has changed its members at {}, whose caller was denied", list.version))
            }
            None => Ok(()),
        }
    }
}
