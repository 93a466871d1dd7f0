//! The collector of Lai and Yang's snapshot, which joins the processes' reports into global states.
//!
//! A report has a process's state, and the messages that it has sent and received since its
//! previous report. It covers several snapshots if the process learned of them at once. The
//! messages in transit are carried over from one snapshot to the next.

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

    /// Adds a report for the snapshots up to `last`. Returns `false`, and drops it, if it covers no
    /// snapshot that is still incomplete.
    pub(super) fn add(&mut self, from: NodeId, last: u64, report: Report<S, T>) -> bool {
        let is_needed = report.first <= last && last > self.complete;
        if is_needed {
            self.reports.entry(from).or_default().insert(last, report);
        }
        is_needed
    }

    /// Completes the next snapshot and returns its global state, if all processes have reported for
    /// it.
    pub(super) fn next(&mut self, me: NodeId, members: &BTreeSet<NodeId>) -> Option<GlobalState<S, T>> {
        let number = self.next_number(members)?;
        self.complete = number;

        let mut parts = BTreeMap::new();
        for (member, state) in self.take_histories(number) {
            parts.insert(member, Part { state, channels: self.channels_to(member) });
        }
        Some(GlobalState { id: SnapshotId { collector: me, sequence: number }, parts })
    }

    /// The number of the next snapshot, if every process has reported for it.
    fn next_number(&self, members: &BTreeSet<NodeId>) -> Option<u64> {
        let wanted = self.complete + 1;
        // The last snapshot that each process's oldest report covers.
        let mut lasts = BTreeSet::new();
        for member in members {
            let (last, report) = self.reports.get(member)?.first_key_value()?;
            // This report has overtaken an earlier one, which is still missing.
            if report.first > wanted {
                return None;
            }
            lasts.insert(*last);
        }
        // If all have recorded the same state for several snapshots, only the last of them is
        // completed, and stands for the others. With reports for 1 to 3 and for 1 to 2, that is 2.
        lasts.first().copied()
    }

    /// The messages in transit to a process, by sender.
    fn channels_to(&self, receiver: NodeId) -> BTreeMap<NodeId, Vec<T>> {
        let incoming = self.in_transit.iter().filter(|((_, to), _)| *to == receiver);
        incoming.map(|((from, _), messages)| (*from, messages.values().cloned().collect())).collect()
    }

    /// Applies the histories of the next reports to the channels: what was sent and not received is
    /// in transit. Returns the states.
    fn take_histories(&mut self, number: u64) -> BTreeMap<NodeId, S> {
        let mut states = BTreeMap::new();
        let mut received = Vec::new();
        for (member, reports) in &mut self.reports {
            let Some(mut next) = reports.first_entry() else { continue };
            let report = next.get_mut();
            states.insert(*member, report.state.clone());
            for (to, messages) in core::mem::take(&mut report.sent) {
                self.in_transit.entry((*member, to)).or_default().extend(messages);
            }
            for (from, numbers) in core::mem::take(&mut report.received) {
                received.push(((from, *member), numbers));
            }
            // A report that also covers later snapshots stays, without the history that was
            // applied.
            if *next.key() <= number {
                next.remove();
            }
        }

        // A second loop, because the first may reach a message's receiver before its sender.
        for (channel, numbers) in received {
            if let Some(messages) = self.in_transit.get_mut(&channel) {
                for number in numbers {
                    messages.remove(&number);
                }
            }
        }
        states
    }
}
