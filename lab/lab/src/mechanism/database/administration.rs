//! [`Administration`]: the effects of changes of alarms and members, as far as their callers were
//! permitted them.

use std::collections::{BTreeMap, BTreeSet};

use synod_database::replica::Replica;
use synod_database::{Alarm, MemberChange};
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
    /// Records a change of the members whose caller was denied.
    pub fn deny_members(&mut self, entry: u64) {
        self.denied.insert(entry);
    }

    /// Records a permitted change of the alarms. Comparisons of sound replicas raise none.
    pub fn change_alarms(&mut self, entry: u64, change: &MemberChange) {
        let mut alarms = self.alarms_after(entry);
        let has_changed = match change {
            MemberChange::Raise(alarm) => alarms.insert(*alarm),
            MemberChange::Lower(alarm) => alarms.remove(alarm),
            _ => false,
        };
        if has_changed {
            self.alarms.insert(entry, alarms);
        }
    }

    /// The alarms that were requested and not lowered up to an entry, also those of former members.
    pub fn alarms_after(&self, entry: u64) -> BTreeSet<Alarm> {
        self.alarms.range(..=entry).next_back().map(|(_, alarms)| alarms.clone()).unwrap_or_default()
    }

    /// Checks a replica. The error says how it differs.
    pub fn check(&self, replica: &Replica<MemoryKv>) -> Result<(), String> {
        let (found, mut expected) = (&replica.cluster().alarms, self.alarms_after(replica.point().index.0));
        expected.retain(|alarm| !replica.member_list().is_some_and(|list| list.is_former(alarm.member)));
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
