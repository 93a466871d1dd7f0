//! The counts of the events that a run exercised, and the properties that it could not judge. A
//! clean campaign means little if it never elected a leader or tore a record.

use std::collections::BTreeMap;

use synod_machine::{Fate, loss_name};

/// Counts by name: faults that took effect, fates of messages, events of disks and clients, and the
/// machines' own notes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    counts: BTreeMap<String, u64>,
    /// Properties that a single run did not judge, each with the reason.
    unjudged: BTreeMap<String, String>,
    pub(crate) idle_faults: Vec<usize>,
    pub(crate) blocked: Option<String>,
    /// The properties that only a longer run has judged.
    judged_later: Vec<String>,
}

/// Ending of the names of maxima. Several runs are merged to the largest of these, not to the sum.
const AT_MOST: &str = ", at most";

impl Coverage {
    /// A count; 0 if there is none of that name.
    pub fn count(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or(0)
    }

    /// All counts, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.counts.iter().map(|(name, count)| (name.as_str(), *count))
    }

    /// Why a single run did not judge a property, if so. The list has only the properties that the
    /// subject and the world report: see [`Subject::unjudged`](crate::Subject::unjudged).
    pub fn unjudged(&self, property: &str) -> Option<&str> {
        self.unjudged.get(property).map(String::as_str)
    }

    /// The planned faults of a single run that never took effect, as positions in its plan: a crash
    /// of a node that was down, a fault of a link that no message met, or a fault after the end.
    pub fn idle_faults(&self) -> &[usize] {
        &self.idle_faults
    }

    /// Records that a property was not judged, for a reason that is a clause without a full stop.
    pub fn leave_unjudged(&mut self, property: &str, reason: &str) {
        self.unjudged.insert(property.to_owned(), reason.to_owned());
    }

    /// Who waits for whom, if a single run ends while a fault blocks some nodes: a clause such as
    /// "n2 and n3 wait for n1, which is down".
    pub fn blocked(&self) -> Option<&str> {
        self.blocked.as_deref()
    }

    /// Takes over the judgement of a longer run that begins like this one, unless this one is
    /// [blocked](Coverage::blocked).
    pub fn judged_by(&mut self, longer: &Coverage) {
        if self.blocked.is_none() {
            let before = std::mem::replace(&mut self.unjudged, longer.unjudged.clone());
            self.judged_later = before.into_keys().filter(|name| !self.unjudged.contains_key(name)).collect();
        }
    }

    /// Whether the judgement of a property comes from [a longer run](Coverage::judged_by).
    pub fn is_judged_later(&self, property: &str) -> bool {
        self.judged_later.iter().any(|name| name == property)
    }

    /// Adds another run's counts.
    pub fn merge(&mut self, other: &Coverage) {
        for (name, count) in other.iter() {
            match name.ends_with(AT_MOST) {
                true => {
                    let most = self.counts.entry(name.to_owned()).or_default();
                    *most = count.max(*most);
                }
                false => self.add(name, count),
            }
        }
    }

    /// Adds to one count.
    pub fn add(&mut self, name: &str, count: u64) {
        match self.counts.get_mut(name) {
            Some(known) => *known += count,
            None => drop(self.counts.insert(name.to_owned(), count)),
        }
    }

    /// How many faults took effect.
    pub fn faults(&self) -> u64 {
        self.iter().filter(|(name, _)| name.starts_with("fault.")).map(|(_, count)| count).sum()
    }

    /// Why the run proves nothing, if so: it did nothing at all, or faults were planned and none
    /// took effect.
    pub fn vacuous(&self, planned_faults: usize) -> Option<String> {
        if self.count("message.delivered") + self.count("client.replies") == 0 {
            return Some("no message was delivered and no client was answered".to_owned());
        }
        (planned_faults > 0 && self.faults() == 0)
            .then(|| format!("none of the {planned_faults} planned faults took effect"))
    }
}

/// The counts of a running world. Names are compared by address, which is faster than by content.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    counts: Vec<(&'static str, u64)>,
}

impl Counters {
    pub(crate) fn add(&mut self, name: &'static str, count: u64) {
        let place = self.counts.iter().position(|(known, _)| std::ptr::eq(*known, name));
        match place {
            Some(place) => self.counts[place].1 += count,
            None => self.counts.push((name, count)),
        }
    }

    pub(crate) fn fate(&mut self, fate: &Fate) {
        let name = match fate {
            Fate::Delivered(_) => "message.delivered",
            Fate::Dropped(loss) => match loss_name(*loss) {
                "loss" => "message.dropped.loss",
                "link down" => "message.dropped.link down",
                "receiver down" => "message.dropped.receiver down",
                "never left" => "message.dropped.never left",
                "overflow" => "message.dropped.overflow",
                _ => "message.dropped.by hand",
            },
            Fate::Blocked(_) => "message.blocked",
            Fate::Duplicated(_) => "message.duplicated",
            Fate::InFlight => "message.in flight",
        };
        self.add(name, 1);
    }

    pub(crate) fn exercised(&self, notes: &Counters) -> Coverage {
        let mut exercised = Coverage::default();
        for (name, count) in &self.counts {
            exercised.add(name, *count);
        }
        for (name, count) in &notes.counts {
            exercised.add(&format!("note.{name}"), *count);
        }
        exercised
    }
}
