//! Decides registers whose values identify their writes, in linear time apart from sorting.
//!
//! # The rule
//! Suppose every operation reads or writes the whole state, and no value is written twice. Then
//! each value has a *cluster*: its write and the reads of it. Its *zone* lies between the first
//! return and the last invocation of the cluster. If that return comes first, the value must have
//! been there during the whole zone, which is a *forward* zone. Otherwise all its operations
//! overlap between the last invocation and the first return, and can take effect at any instant
//! there: a *backward* zone. The history is linearizable if and only if no read returns before its
//! write is invoked, no two forward zones overlap, and no backward zone lies within a forward one
//! (Gibbons and Korach, "Testing shared memories", 1997, section 4).
//!
//! A write without a response that nobody read need not have happened. One that was read ends at
//! the latest when its first read does. A read without a response says nothing. The initial value
//! is a cluster whose write ended before everything else.
//!
//! # What it gives
//! The verdict, and the shortest impossible prefix, by bisection. A search would have to keep all
//! orders of concurrent writes until a read distinguishes them.
//!
//! The reason for a violation is at most four operations, at the ends of two conflicting zones
//! ([`Accesses::culprits`]).

use crate::hashing::FastMap;
use crate::history::Event;
use crate::numbering::Numbering;
use crate::specification::{Access, Effect, HistoryOf, Specification};

/// The position of an event that never happens.
const NEVER: usize = usize::MAX;

/// An operation with the positions of its ends among the events, counted from 1.
#[derive(Clone, Copy, Debug)]
struct Span {
    operation: usize,
    cluster: u32,
    is_write: bool,
    invoked: usize,
    returned: usize,
}

/// The reads and writes that constrain the order.
pub(super) struct Accesses {
    spans: Vec<Span>,
    clusters: usize,
}

/// The cluster of the first value.
const FIRST: u32 = 0;

impl Accesses {
    /// The accesses of one part of the object. `None` if there are operations other than reads and
    /// writes, or if some value was written twice.
    pub fn new<S: Specification>(spec: &S, history: &HistoryOf<S>, events: &[Event]) -> Option<Self> {
        let mut values = Numbering::default();
        values.number(spec.initial());
        let mut is_written = vec![true];
        let mut spans: Vec<Span> = Vec::with_capacity(events.len() / 2);
        let mut span_of: FastMap<usize, usize> = FastMap::default();
        for (event, position) in events.iter().zip(1..) {
            let operation = event.operation();
            if let Some(span) = span_of.remove(&operation) {
                spans[span].returned = position;
                continue;
            }
            let (input, output) = history.action(operation);
            if output.is_none() && spec.effect_within_partition(input, output) == Effect::ReadOnly {
                continue;
            }
            let (cluster, is_write) = match spec.access(input, output)? {
                Access::Read(value) => (values.number(value), false),
                Access::Write(value) => (values.number(value), true),
            };
            is_written.resize(values.values().len(), false);
            if is_write && std::mem::replace(&mut is_written[cluster as usize], true) {
                return None;
            }
            span_of.insert(operation, spans.len());
            spans.push(Span { operation, cluster, is_write, invoked: position, returned: NEVER });
        }
        Some(Self { spans, clusters: is_written.len() })
    }

    /// The operations whose returns make the first `len` events impossible, whatever the others
    /// did: those at the ends of two conflicting zones, or a read that returned before its write
    /// was invoked.
    pub fn culprits(&self, len: usize) -> Option<Vec<usize>> {
        let ends = |cluster: Cluster| {
            let mut spans =
                self.spans.iter().filter(|span| span.cluster == cluster.number && span.returned != NEVER);
            let first = spans.clone().find(|span| span.returned == cluster.first_end);
            [first, spans.find(|span| span.invoked == cluster.last_begin)]
        };
        Some(self.conflict(len)?.into_iter().flat_map(ends).flatten().map(|span| span.operation).collect())
    }

    /// The writes whose value a read after all `len` events could return, the newest first, and
    /// last `None` for the initial value. Only the latest `tried_max` writes are considered.
    pub fn last_writes(mut self, len: usize, tried_max: usize) -> Vec<Option<usize>> {
        let writes = self.spans.iter().rev().filter(|span| span.is_write).take(tried_max);
        let mut tried: Vec<_> = writes.map(|span| (Some(span.operation), span.cluster)).collect();
        tried.push((None, FIRST));
        tried.retain(|&(_, cluster)| {
            self.spans.push(Span {
                operation: NEVER,
                cluster,
                is_write: false,
                invoked: len + 1,
                returned: len + 2,
            });
            let is_possible = self.is_possible(len + 2);
            self.spans.pop();
            is_possible
        });
        tried.into_iter().map(|(write, _)| write).collect()
    }

    /// Whether the first `len` events are possible.
    pub fn is_possible(&self, len: usize) -> bool {
        self.conflict(len).is_none()
    }

    /// The clusters that make the first `len` events impossible: one whose read returned before its
    /// write was invoked, or two with conflicting zones.
    fn conflict(&self, len: usize) -> Option<Vec<Cluster>> {
        let clusters = self.clusters(len);
        if let Some(cluster) = clusters.iter().find(|cluster| cluster.first_end < cluster.written) {
            return Some(vec![*cluster]);
        }
        let (mut forward, backward): (Vec<Cluster>, Vec<Cluster>) =
            clusters.into_iter().partition(|cluster| cluster.first_end < cluster.last_begin);
        forward.sort_unstable_by_key(|cluster| cluster.first_end);
        if let Some(pair) = forward.windows(2).find(|pair| pair[0].last_begin > pair[1].first_end) {
            return Some(pair.to_vec());
        }
        backward.iter().find_map(|cluster| {
            let after = forward.partition_point(|other| other.first_end < cluster.last_begin);
            let around = forward[..after].last().filter(|other| cluster.first_end <= other.last_begin)?;
            Some(vec![*around, *cluster])
        })
    }

    /// The clusters that certainly took effect within the first `len` events.
    fn clusters(&self, len: usize) -> Vec<Cluster> {
        let unseen = |number| Cluster { number, written: NEVER, first_end: NEVER, last_begin: 0 };
        let mut clusters: Vec<Cluster> = (0..self.clusters as u32).map(unseen).collect();
        clusters[FIRST as usize] = Cluster { number: FIRST, written: 0, first_end: 0, last_begin: 0 };
        for span in self.spans.iter().take_while(|span| span.invoked <= len) {
            let cluster = &mut clusters[span.cluster as usize];
            let has_returned = span.returned <= len;
            if span.is_write {
                cluster.written = span.invoked;
            }
            if has_returned {
                cluster.first_end = cluster.first_end.min(span.returned);
            }
            if has_returned || span.is_write {
                cluster.last_begin = cluster.last_begin.max(span.invoked);
            }
        }
        // A cluster without a return was not observed and may never have happened.
        clusters.retain(|cluster| cluster.first_end != NEVER);
        clusters
    }
}

/// One value: the invocation of its write, the first return and the last invocation of its
/// operations.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    number: u32,
    written: usize,
    first_end: usize,
    last_begin: usize,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::brute_force;
    use super::super::random_histories::{agree, chaos, decide};
    use super::*;
    use crate::generate::Random;
    use crate::history::{Client, History, Operation};
    use crate::specification::Register;
    use crate::specification::RegisterInput::{Read, Write};
    use crate::specification::RegisterOutput::{Value, Written};

    const SPEC: Register<u64> = Register { initial: 0 };

    /// Some reads return a value that nobody wrote.
    fn generate(random: &mut Random) -> HistoryOf<Register<u64>> {
        let writes = 1 + random.below(3);
        chaos(random, |random, number| {
            let seen = random.below(writes + 1 + number % 2);
            if number < writes { (Write(number + 1), Written) } else { (Read, Value(seen)) }
        })
    }

    #[test]
    fn the_zones_say_what_the_definition_says_and_find_the_return_that_the_search_finds() {
        agree(&SPEC, 4, generate);
    }

    #[test]
    fn the_last_writes_are_those_that_a_read_could_have_returned() {
        let (mut random, mut count) = (Random::new(2), 0);
        for _ in 0..5_000 {
            let history = generate(&mut random);
            let Some(position) = decide(&SPEC, &history) else { continue };
            let before = &history.events()[..position];
            let writes = Accesses::new(&SPEC, &history, before).unwrap().last_writes(position, 8);
            count += writes.len();
            let is_late: Vec<bool> =
                history.positions().iter().map(|(_, returned)| *returned >= position).collect();
            let mut prefix = history.without_answers(&is_late).operations().to_vec();
            let mut positions = history.positions().into_iter();
            prefix.retain(|_| positions.next().is_some_and(|(invoked, _)| invoked < position));
            for value in 0..5 {
                let late = Duration::from_secs;
                let read = Operation::returned(Client(99), late(1), late(2), Read, Value(value));
                let with_read = History::from_operations([&prefix[..], &[read]].concat()).unwrap();
                // The operation at index `i` writes `i + 1`.
                let is_named = writes.contains(&(value as usize).checked_sub(1));
                assert_eq!(
                    is_named,
                    brute_force::is_linearizable(&SPEC, &with_read),
                    "{value} in {history:?}"
                );
            }
        }
        assert!(count > 2_000, "only {count} writes were named");
    }

    #[test]
    fn a_value_that_is_written_twice_is_left_to_the_search() {
        let at = Duration::from_micros;
        let write =
            |client, value| Operation::returned(Client(client), at(client), at(5), Write(value), Written);
        for (second, is_decided) in [(2, true), (1, false), (0, false)] {
            let history = History::from_operations(vec![write(1, 1), write(2, second)]).unwrap();
            assert_eq!(Accesses::new(&SPEC, &history, history.events()).is_some(), is_decided, "{second}");
        }
    }
}
