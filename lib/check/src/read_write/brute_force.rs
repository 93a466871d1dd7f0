//! The definitions of the models, evaluated for every order.
//!
//! It shares only the trace with the fast checkers, which the tests compare with it. Sources of
//! reads are tried in all combinations, and causality is a transitive closure. Models that are
//! defined for any object are evaluated by [`crate::views::brute_force`]. The cost is exponential
//! several times over: use it for histories of about eight operations.

use std::time::Duration;

use super::as_history::{self, Recent};
use super::trace::{Access, INITIAL_VALUE, NO_VALUE, Trace};
use crate::history::{Client, History};
use crate::linearizability::brute_force::is_linearizable;
use crate::model::Model;
use crate::specification::Keyed;
use crate::views::brute_force::{self as objects, Mask, Small};

/// Whether the history keeps the model, or `None` where there is no definition here (transactions;
/// linearizability, whose definition is tried in [`crate::linearizability::brute_force`]).
///
/// # Panics
/// The history has more than 32 operations.
pub fn keeps(model: Model, trace: &Trace<'_>) -> Option<bool> {
    let spec = Keyed::new(Recent::new(trace, 1));
    let history = as_history::history(trace, trace.events.to_vec());
    let small = Small::new(&spec, &history);
    let mut accesses = trace.accesses.clone();
    accesses.sort_by_key(|access| access.operation);
    let accesses = Accesses { accesses, before: &small.before };
    Some(match model {
        Model::Sequential | Model::Pram => return objects::keeps(model, &spec, &history),
        Model::Causal | Model::CausalMemory | Model::CausalConvergence => {
            accesses.with_sources(&|sources| small.is_causal(model, Some(&accesses.causality(sources))))
        }
        Model::ReadYourWrites => accesses.with_sources(&|sources| accesses.read_your_writes(sources)),
        Model::MonotonicReads => accesses.with_sources(&|sources| accesses.monotonic_reads(sources)),
        Model::MonotonicWrites => accesses.with_sources(&|sources| accesses.monotonic_writes(sources)),
        Model::WritesFollowReads => accesses.with_sources(&|sources| accesses.writes_follow_reads(sources)),
        Model::Eventual { quiet } => accesses.eventual(quiet),
        Model::StalenessVersions { versions } => {
            is_linearizable(&Keyed::new(Recent::new(trace, versions)), &history)
        }
        Model::StalenessTime { age_max: Duration::ZERO } => is_linearizable(&spec, &history),
        Model::StalenessTime { age_max } => {
            let mut operations = history.operations().to_vec();
            for (index, operation) in operations.iter_mut().enumerate() {
                // Operations of one client would overlap.
                operation.client = Client(index as u64);
                if !accesses.accesses[index].is_write {
                    operation.invoked = operation.invoked.saturating_sub(age_max);
                }
            }
            is_linearizable(&spec, &History::from_operations(operations).expect("each client has one"))
        }
        _ => return None,
    })
}

/// A small history of reads and writes, by the numbers of their operations.
struct Accesses<'a> {
    accesses: Vec<Access>,
    /// The answered operations of the session before each.
    before: &'a [Mask],
}

/// By read: the write that it returned, or `None` for the initial value.
type Sources = [Option<usize>];

fn has(mask: Mask, index: usize) -> bool {
    mask >> index & 1 == 1
}

impl Accesses<'_> {
    /// Whether one operation is before another in its session: an unanswered one is before none.
    fn session(&self, one: usize, other: usize) -> bool {
        has(self.before[other], one)
    }

    fn key(&self, index: usize) -> u32 {
        self.accesses[index].key
    }

    /// The reads that were answered.
    fn reads(&self) -> impl Iterator<Item = usize> + '_ {
        let is_read =
            |&index: &usize| !self.accesses[index].is_write && self.accesses[index].value != NO_VALUE;
        (0..self.accesses.len()).filter(is_read)
    }

    fn writes_of(&self, key: u32) -> impl Iterator<Item = usize> + '_ {
        (0..self.accesses.len()).filter(move |&index| self.accesses[index].is_write && self.key(index) == key)
    }

    /// Whether `is_right` holds for some choice of sources.
    fn with_sources(&self, is_right: &dyn Fn(&Sources) -> bool) -> bool {
        let reads: Vec<usize> = self.reads().collect();
        self.choose_sources(&reads, &mut vec![None; self.accesses.len()], is_right)
    }

    fn choose_sources(
        &self,
        reads: &[usize],
        sources: &mut Vec<Option<usize>>,
        is_right: &dyn Fn(&Sources) -> bool,
    ) -> bool {
        let Some((&read, reads)) = reads.split_first() else { return is_right(sources) };
        let value = self.accesses[read].value;
        let written = self.writes_of(self.key(read)).filter(|&write| self.accesses[write].value == value);
        let initial = (value == INITIAL_VALUE).then_some(None);
        written.map(Some).chain(initial).any(|source| {
            sources[read] = source;
            self.choose_sources(reads, sources, is_right)
        })
    }

    /// By operation, all that are before it in the least transitive order with these pairs.
    fn closure(&self, is_before: impl Fn(usize, usize) -> bool) -> Vec<Mask> {
        let all = 0..self.accesses.len();
        let before =
            |other| all.clone().filter(|&one| is_before(one, other)).fold(0, |mask, one| mask | 1 << one);
        let mut order: Vec<Mask> = all.clone().map(before).collect();
        for middle in all.clone() {
            for other in all.clone().filter(|&other| has(order[other], middle)).collect::<Vec<_>>() {
                order[other] |= order[middle];
            }
        }
        order
    }

    fn causality(&self, sources: &Sources) -> Vec<Mask> {
        self.closure(|one, other| self.session(one, other) || sources[other] == Some(one))
    }

    /// Whether the value that a read returned is older than a write of its key: initial, or earlier
    /// in the writer's session.
    fn is_older(&self, source: Option<usize>, write: usize) -> bool {
        source.is_none_or(|source| self.session(source, write) && self.key(source) == self.key(write))
    }

    fn read_your_writes(&self, sources: &Sources) -> bool {
        !self.reads().any(|read| {
            let mut own = self.writes_of(self.key(read)).filter(|&write| self.session(write, read));
            own.any(|write| self.is_older(sources[read], write))
        })
    }

    fn monotonic_reads(&self, sources: &Sources) -> bool {
        !self.reads().any(|read| {
            let mut seen = self
                .reads()
                .filter(|&before| self.session(before, read))
                .filter_map(|before| sources[before]);
            seen.any(|seen| self.key(seen) == self.key(read) && self.is_older(sources[read], seen))
        })
    }

    fn monotonic_writes(&self, sources: &Sources) -> bool {
        !self.reads().any(|read| {
            let mut seen = self
                .reads()
                .filter(|&before| self.session(before, read))
                .filter_map(|before| sources[before]);
            seen.any(|seen| {
                let mut earlier = self.writes_of(self.key(read)).filter(|&write| self.session(write, seen));
                self.key(seen) != self.key(read) && earlier.any(|write| self.is_older(sources[read], write))
            })
        })
    }

    fn writes_follow_reads(&self, sources: &Sources) -> bool {
        let is_write = |index: usize| self.accesses[index].is_write;
        let follows = |one: usize, other: usize| {
            is_write(other)
                && self.reads().any(|read| sources[read] == Some(one) && self.session(read, other))
        };
        let same_versions = |one: usize, other: usize| {
            is_write(one) && is_write(other) && self.key(one) == self.key(other) && self.session(one, other)
        };
        let order = self.closure(|one, other| follows(one, other) || same_versions(one, other));
        if (0..order.len()).any(|index| has(order[index], index)) {
            return false;
        }
        // The writes that each read has seen, through the reads of any session in its past.
        let causality = self.causality(sources);
        !self.reads().any(|read| {
            self.reads().filter(|&before| before == read || has(causality[read], before)).any(|before| {
                let Some(seen) = sources[before].filter(|&seen| self.key(seen) == self.key(read)) else {
                    return false;
                };
                let is_own = self.accesses[before].session == self.accesses[read].session;
                match sources[read] {
                    None => !is_own,
                    Some(source) if source == seen => false,
                    Some(source) if self.session(source, seen) => {
                        !is_own || self.is_followed(source, seen, sources, &causality)
                    }
                    Some(source) => has(order[seen], source),
                }
            })
        })
    }

    /// Whether a write is followed by a later one of its own session and key through a read, too.
    fn is_followed(&self, source: usize, seen: usize, sources: &Sources, causality: &[Mask]) -> bool {
        self.reads().filter(|&read| has(causality[seen], read)).any(|read| {
            let at_or_after = |write: usize| write == source || self.session(source, write);
            sources[read].is_some_and(|write| self.key(write) == self.key(seen) && at_or_after(write))
        })
    }

    /// The reads of a key that began more than a quiet time after all its writes agree. Whatever an
    /// unanswered write that was read did, it did by the end of the first such read.
    fn eventual(&self, quiet: Duration) -> bool {
        let is_written = |read: usize| {
            let value = self.accesses[read].value;
            value == INITIAL_VALUE
                || self.writes_of(self.key(read)).any(|write| self.accesses[write].value == value)
        };
        self.reads().all(is_written)
            && (0..self.accesses.len()).all(|index| self.agrees(self.key(index), quiet))
    }

    fn agrees(&self, key: u32, quiet: Duration) -> bool {
        let mut accesses: Vec<&Access> = self.accesses.iter().filter(|access| access.key == key).collect();
        accesses.sort_by_key(|access| access.invoked_rank);
        let (writes, mut reads): (Vec<&Access>, Vec<&Access>) =
            accesses.into_iter().partition(|access| access.is_write);
        reads.retain(|read| read.value != NO_VALUE);
        let end = |write: &&Access| match write.returned {
            Some(at) => Some((write.returned_rank, at)),
            None => {
                // Where others wrote the same value, each read of it may be the first that saw this
                // write.
                let mut seen = reads.iter().filter(|read| read.value == write.value);
                let is_only = writes.iter().filter(|other| other.value == write.value).count() == 1;
                let seen = if is_only { seen.next() } else { seen.next_back() };
                seen.and_then(|read| Some((read.returned_rank, read.returned?)))
            }
        };
        let end = writes.iter().filter_map(end).max();
        let is_quiet = |read: &&&Access| {
            end.is_none_or(|(rank, at)| {
                read.invoked_rank > rank && (quiet.is_zero() || read.invoked > at + quiet)
            })
        };
        let values: Vec<u32> = reads.iter().filter(is_quiet).map(|read| read.value).collect();
        let is_acknowledged = writes.iter().any(|write| write.returned.is_some());
        values.windows(2).all(|pair| pair[0] == pair[1])
            && !(is_acknowledged && values.first() == Some(&INITIAL_VALUE))
    }
}
