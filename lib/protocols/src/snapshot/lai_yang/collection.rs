//! The collector's work: from states and histories to global states.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use synod_machine::NodeId;

use super::types::Report;
use crate::snapshot::chandy_lamport::{GlobalState, Part, SnapshotId};

/// The reports that wait, and the messages in transit in the last complete snapshot.
#[derive(Clone, Debug, Hash)]
pub(super) struct Collection<S, T> {
    /// The number of the last complete snapshot.
    complete: u64,
    /// The reports, by sender and by the last snapshot that they cover.
    reports: BTreeMap<NodeId, BTreeMap<u64, Report<S, T>>>,
    /// The messages in transit, by sender and receiver, then by number.
    in_transit: BTreeMap<(NodeId, NodeId), BTreeMap<u64, T>>,
}

impl<S: Clone, T: Clone> Collection<S, T> {
    pub(super) fn new() -> Self {
        Collection { complete: 0, reports: BTreeMap::new(), in_transit: BTreeMap::new() }
    }

    /// The number of the last complete snapshot.
    pub(super) fn complete(&self) -> u64 {
        self.complete
    }

    /// Adds a report for the snapshots up to `last`. Returns whether it can be needed.
    pub(super) fn add(&mut self, from: NodeId, last: u64, report: Report<S, T>) -> bool {
        let is_needed = report.first <= last && last > self.complete;
        if is_needed {
            self.reports.entry(from).or_default().insert(last, report);
        }
        is_needed
    }

    /// The next global state for which all processes have reported.
    pub(super) fn next(&mut self, me: NodeId, members: &BTreeSet<NodeId>) -> Option<GlobalState<S, T>> {
        let wanted = self.complete + 1;
        // Reports can overtake each other.
        let covers = |(_, report): &(&u64, &Report<S, T>)| report.first <= wanted;
        let report = |member| self.reports.get(member)?.first_key_value().filter(covers);
        let lasts = members.iter().map(|member| report(member).map(|(last, _)| *last));
        // If all have recorded the same state for several snapshots, the last stands for them.
        let number = lasts.collect::<Option<BTreeSet<u64>>>()?.first().copied()?;
        self.complete = number;
        let states = self.take_histories(number);
        let parts = states.into_iter().map(|(to, state)| {
            let to_it = self.in_transit.iter().filter(|((_, receiver), _)| *receiver == to);
            let channels = to_it.map(|((from, _), messages)| (*from, messages.values().cloned().collect()));
            (to, Part { state, channels: channels.collect() })
        });
        Some(GlobalState { id: SnapshotId { collector: me, sequence: number }, parts: parts.collect() })
    }

    /// Applies the histories of the next reports to the channels: what was sent and not received is
    /// in transit. Returns the states.
    fn take_histories(&mut self, number: u64) -> BTreeMap<NodeId, S> {
        let (mut states, mut received) = (BTreeMap::new(), Vec::new());
        for (member, reports) in &mut self.reports {
            let Some(mut next) = reports.first_entry() else { continue };
            let report = next.get_mut();
            states.insert(*member, report.state.clone());
            for (to, messages) in core::mem::take(&mut report.sent) {
                self.in_transit.entry((*member, to)).or_default().extend(messages);
            }
            received.extend(core::mem::take(&mut report.received).into_iter().map(|of| (*member, of)));
            if *next.key() <= number {
                next.remove();
            }
        }
        for (to, (from, numbers)) in received {
            if let Some(channel) = self.in_transit.get_mut(&(from, to)) {
                numbers.iter().for_each(|number| drop(channel.remove(number)));
            }
        }
        states
    }
}
