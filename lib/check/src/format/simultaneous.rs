//! Orders simultaneous events.
//!
//! Nothing is known about the order of simultaneous events of different clients, so no operation
//! may be made to precede another one: invocations come first, and responses last. But a process
//! runs one operation at a time. If it gets a response and invokes again at the same time, the
//! response comes first. With one such process that is possible. With two, the response of one
//! necessarily precedes the invocation of the other, though the file does not say so. Then there
//! are two courses of events: this one, and one in which all operations that touch are concurrent.
//! A model that the first one keeps is kept, and a model that the second one breaks is broken.

use std::collections::{BTreeMap, BTreeSet};

use super::datum::Datum;
use super::entry::Entry;
use super::log::{End, Log};
use super::sessions;
use crate::history::Client;

/// Orders simultaneous records among indices that are sorted by time. Returns the lines of two
/// records of different processes that this puts into an order the file does not state.
pub(super) fn arrange(order: &mut [usize], entries: &[Entry], times: &[i64]) -> Option<[u64; 2]> {
    let mut tie = None;
    let is_invocation = |index: &&usize| entries[**index].is_invocation();
    for group in order.chunk_by_mut(|&one, &other| times[one] == times[other]) {
        if let [one, other] = group {
            // Two events are swapped only if they are a response followed by an invocation.
            let is_one_process =
                entries[*one].process().is_some_and(|own| entries[*other].process() == Some(own));
            if !is_invocation(&&*one) && is_invocation(&&*other) && !is_one_process {
                std::mem::swap(one, other);
            }
        }
        if group.len() < 3 {
            continue;
        }
        let mut by_process: BTreeMap<&Datum, Vec<usize>> = BTreeMap::new();
        let [mut first, mut between, mut last, mut chains]: [Vec<usize>; 4] = Default::default();
        for &index in &*group {
            match entries[index].process() {
                Some(process) => by_process.entry(process).or_default().push(index),
                None if is_invocation(&&index) => first.push(index),
                None => last.push(index),
            }
        }
        for events in by_process.into_values() {
            let (invocations, rest) = events.split_at(events.iter().take_while(is_invocation).count());
            let (middle, responses) =
                rest.split_at(rest.iter().rposition(|it| is_invocation(&it)).map_or(0, |it| it + 1));
            first.extend(invocations);
            between.extend(middle);
            last.extend(responses);
            chains.extend(middle.first());
        }
        tie = tie.or(chains.first_chunk().map(|both| both.map(|index| entries[index].place.line)));
        group.copy_from_slice(&[first, between, last].concat());
    }
    tie
}

/// The same log, in which operations that touch at one time are concurrent.
pub(super) fn at_once(log: &Log) -> Log {
    let mut log = log.clone();
    let mut ends: Vec<End> = log.ends().collect();
    ends.sort_by_key(|end| (end.at, !end.is_invocation));
    log.order = ends.into_iter().map(|end| (end.operation, end.is_invocation)).collect();
    let processes: BTreeSet<Client> = log.operations.iter().map(|operation| operation.client).collect();
    sessions::divide(&mut log, &Vec::from_iter(processes));
    log
}
