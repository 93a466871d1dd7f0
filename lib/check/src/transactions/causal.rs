//! Read atomicity and causal consistency, decided by constraints on the commit order.
//!
//! # The rules
//! Biswas and Enea (OOPSLA 2019, figure 3) define both models by one commit order. It includes the
//! reads-from relation and, for causality, the session order. If a transaction read a key from one
//! writer and had *seen* another writer of that key, the other writer committed before the one it
//! read from. For read atomicity a transaction has seen the writers it read from. For causality it
//! has also seen what these had seen, transitively, and what came before it in its session.
//!
//! So each read orders some pairs of writers. The model is kept if and only if these constraints
//! and the known dependencies are acyclic. No constraint depends on another one, so no search is
//! needed.
//!
//! # Costs
//! The past of a transaction is a vector clock with one number per session. It is kept until the
//! last successor has been visited. A read looks up the newest write of its key in each session
//! that wrote the key, so the time is the number of reads times the number of those sessions.
//! Memory and time are limited. The constraints that were found until then still hold, so they can
//! show that a model is broken, but not that it is kept.

use super::facts::{Facts, NONE, Read, Source, distinct};
use super::history::{History, Stored};
use super::operation::Status;
use super::question::Precedence;
use crate::groups::Groups;
use crate::linearizability::Deadline;

/// The most numbers in the clocks that are kept at one time: 256 MB.
const CLOCK_NUMBERS_MAX: usize = 1 << 26;
/// The most constraints, besides one for each read. With their edges they take 256 MB.
const CONSTRAINTS_MAX: usize = 1 << 23;

/// The constraints that the reads of a history put on the commit order.
#[derive(Debug, Default)]
pub(super) struct Constraints {
    /// The first writer comes before the second, which wrote the same key.
    pub orders: Vec<Precedence>,
    /// A read of an older version than one that is known to be later, or of none at all: the
    /// reader, the writer that it had seen, and the key.
    pub skips: Vec<(u32, u32, u32)>,
    /// The limit that left them incomplete, as a clause.
    pub limit: Option<String>,
}

impl Constraints {
    /// Adds the constraint of a read whose reader had seen another writer of the key. `position` is
    /// the position of that writer's version in the chain.
    fn seen(&mut self, facts: &Facts, read: &Read, seen: u32, position: u32) {
        if facts.writer_of(read) == Some(seen) || read.transaction == seen {
            return;
        }
        match read.source {
            Source::Initial => self.skips.push((read.transaction, seen, read.key)),
            Source::Chain(chosen) if position > chosen => self.skips.push((read.transaction, seen, read.key)),
            Source::Chain(_) => {}
            Source::Unordered(writer) => {
                self.orders.push(Precedence { before: seen, after: writer, key: read.key })
            }
        }
    }

    /// Counts some work, and returns whether the limits allow it.
    fn may_grow(&mut self, facts: &Facts, work: usize, deadline: &Deadline<'_>) -> bool {
        if !deadline.allows(work) {
            self.limit = deadline.reason();
        } else if self.orders.len() + self.skips.len() > CONSTRAINTS_MAX + facts.reads.items().len() {
            self.limit = Some(format!("the reads order more than {CONSTRAINTS_MAX} pairs of writers"));
        }
        self.limit.is_none()
    }

    fn sorted(self) -> Self {
        Self { orders: distinct(self.orders), skips: distinct(self.skips), ..self }
    }
}

/// A writer of a key: its line and its number in it, the transaction, and the position of its last
/// version in the chain.
type Writer = (u32, u32, u32, u32);

/// The writers of each key, sorted by line and number, which `line_of` gives.
fn writers(facts: &Facts, line_of: impl Fn(u32) -> (u32, u32)) -> Groups<Writer> {
    let mut all = Groups::default();
    for (key, chain) in facts.chains.iter() {
        let unordered = facts.unordered.get(key).iter().map(|writer| (writer, NONE));
        let versions = chain.iter().zip(0..).chain(unordered).filter(|(writer, _)| **writer != NONE);
        let writers = distinct(versions.map(|(&writer, position)| {
            let (line, number) = line_of(writer);
            (line, number, writer, position)
        }));
        // If one transaction wrote several versions, the last counts.
        all.push(writers.chunk_by(|one, other| one.2 == other.2).map(|own| own[own.len() - 1]));
    }
    all
}

/// Sequences of transactions in which each one has seen the previous one. These are the sessions. A
/// transaction of unknown outcome is a sequence of its own, since its session did not wait for it.
struct Lines {
    /// By transaction: its line, and its number in it from 1.
    of: Vec<(u32, u32)>,
    /// By transaction: the one before it in its session.
    before: Vec<u32>,
    count: usize,
}

impl Lines {
    fn new(history: &History, facts: &Facts) -> Self {
        let mut lines = Self {
            of: vec![(NONE, 0); history.len()],
            before: vec![NONE; history.len()],
            count: history.sessions_count(),
        };
        let mut last = vec![(NONE, 0u32); history.sessions_count()];
        for (number, record) in
            history.records().iter().enumerate().filter(|(number, _)| facts.counts[*number])
        {
            let (before, length) = &mut last[record.session as usize];
            lines.before[number] = *before;
            if record.status == Status::Committed {
                *length += 1;
                *before = number as u32;
                lines.of[number] = (record.session, *length);
            } else {
                lines.of[number] = (lines.count as u32, 1);
                lines.count += 1;
            }
        }
        lines
    }
}

/// The constraints of read atomicity.
pub(super) fn read_atomic_constraints(
    history: &History,
    facts: &Facts,
    deadline: &Deadline<'_>,
) -> Constraints {
    let writers = writers(facts, |_| (0, 0));
    let mut constraints = Constraints::default();
    // The read of each key by the transaction in question.
    let mut reads_of = vec![usize::MAX; history.keys_count()];
    for (reader, reads) in facts.reads.iter() {
        reads.iter().enumerate().for_each(|(index, read)| reads_of[read.key as usize] = index);
        let sources =
            reads.iter().filter_map(|read| facts.writer_of(read)).filter(|&source| source != reader);
        for source in distinct(sources) {
            if !constraints.may_grow(facts, history.stored(source).len(), deadline) {
                return constraints.sorted();
            }
            for operation in history.stored(source) {
                let Stored::Write { key, .. } = *operation else { continue };
                if let Some(read) = reads.get(reads_of[key as usize]).filter(|read| read.key == key) {
                    let of_key = writers.get(key);
                    let found = of_key.binary_search_by_key(&source, |writer| writer.2);
                    constraints.seen(facts, read, source, found.map_or(0, |index| of_key[index].3));
                }
            }
        }
    }
    constraints.sorted()
}

/// The constraints of causality; `None` if sessions and reads are already cyclic.
pub(super) fn causal_constraints(
    history: &History,
    facts: &Facts,
    deadline: &Deadline<'_>,
) -> Option<Constraints> {
    let lines = Lines::new(history, facts);
    let writers = writers(facts, |writer| lines.of[writer as usize]);
    let mut successors = vec![0u32; history.len()];
    let sources_of = |number: usize| {
        let sources = facts.reads.get(number as u32).iter().filter_map(|read| facts.writer_of(read));
        let is_other = move |&source: &u32| source != NONE && source as usize != number;
        sources.chain([lines.before[number]]).filter(is_other)
    };
    for number in (0..history.len()).filter(|&number| facts.counts[number]) {
        sources_of(number).for_each(|source| successors[source as usize] += 1);
    }
    let mut constraints = Constraints::default();
    let mut clocks: Vec<Option<Box<[u32]>>> = vec![None; history.len()];
    let mut clocks_kept = 0;
    for number in order(&facts.counts, sources_of)? {
        let clock_of = |source: u32| {
            clocks[source as usize].as_deref().expect("a source comes before its reader and is kept for it")
        };
        let mut clock = vec![0u32; lines.count].into_boxed_slice();
        for source in sources_of(number as usize) {
            if !constraints.may_grow(facts, lines.count, deadline) {
                return Some(constraints.sorted());
            }
            clock.iter_mut().zip(clock_of(source)).for_each(|(own, seen)| *own = (*own).max(*seen));
            let (line, position) = lines.of[source as usize];
            clock[line as usize] = clock[line as usize].max(position);
        }
        for read in facts.reads.get(number) {
            let writers = writers.get(read.key);
            if !constraints.may_grow(facts, writers.len().min(lines.count), deadline) {
                return Some(constraints.sorted());
            }
            // The writers that the source had seen itself precede it without a constraint.
            let known = match read.source {
                Source::Unordered(source) if source != number => Some(clock_of(source)),
                _ => None,
            };
            for (line, in_line, writer, position) in newest_seen(writers, &clock) {
                if known.is_none_or(|known| known[line as usize] < in_line) {
                    constraints.seen(facts, read, writer, position);
                }
            }
        }
        for source in sources_of(number as usize) {
            successors[source as usize] -= 1;
            if successors[source as usize] == 0 {
                clocks[source as usize] = None;
                clocks_kept -= 1;
            }
        }
        if successors[number as usize] > 0 {
            clocks[number as usize] = Some(clock);
            clocks_kept += 1;
        }
        if clocks_kept * lines.count > CLOCK_NUMBERS_MAX {
            let count = lines.count;
            constraints.limit =
                Some(format!("{count} sessions need clocks of more than {CLOCK_NUMBERS_MAX} numbers"));
            break;
        }
    }
    Some(constraints.sorted())
}

/// The newest writer of a key in each line, up to a clock.
fn newest_seen(mut writers: &[Writer], clock: &[u32]) -> impl Iterator<Item = Writer> {
    let lines = std::iter::from_fn(move || {
        let line = writers.first()?.0;
        // With many sessions, most lines have one writer.
        let is_alone = writers.get(1).is_none_or(|next| next.0 != line);
        writers.split_off(..if is_alone { 1 } else { writers.partition_point(|other| other.0 == line) })
    });
    lines.filter_map(|line| {
        line[..line.partition_point(|writer| writer.1 <= clock[writer.0 as usize])].last().copied()
    })
}

/// An order in which sources come first by a depth-first search, or `None` if there is none.
fn order<I: Iterator<Item = u32>>(counts: &[bool], sources_of: impl Fn(usize) -> I) -> Option<Vec<u32>> {
    // Histories are mostly in such an order already: walk them once, and return to the transactions
    // that were not ready.
    let count = counts.len();
    let mut is_done = vec![false; count];
    let mut is_open = vec![false; count];
    let mut order = Vec::with_capacity(count);
    let mut stack: Vec<(u32, bool)> = Vec::new();
    for number in (0..count as u32).filter(|&number| counts[number as usize]) {
        stack.push((number, false));
        while let Some((node, is_expanded)) = stack.pop() {
            let index = node as usize;
            if is_expanded {
                is_done[index] = true;
                order.push(node);
            } else if !is_done[index] {
                if is_open[index] {
                    return None;
                }
                is_open[index] = true;
                stack.push((node, true));
                for source in sources_of(index).filter(|&source| !is_done[source as usize]) {
                    if is_open[source as usize] {
                        return None;
                    }
                    stack.push((source, false));
                }
            }
        }
    }
    Some(order)
}
