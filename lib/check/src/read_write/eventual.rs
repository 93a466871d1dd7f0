//! Eventual convergence: after the last write and a quiet period, all reads agree.
//!
//! A finite history cannot break "eventually", so the quiet period has to be given (Vogels 2009
//! calls it the inconsistency window). For each key, reads that are invoked later than that after
//! the end of the last write all return one value, which is not the initial one if a write was
//! acknowledged. Earlier reads are not judged.
//!
//! A write without a response ends when the first read that returned it does, since it may have
//! taken effect until then. If nobody read it, it does not count. The guarantee follows from
//! linearizability and from bounded staleness in time, but not from sequential or causal
//! consistency, which allow a session to lag forever.
//!
//! One walk over the history decides it. If the quiet period extends past the end of the history,
//! the model is kept.

use std::collections::BTreeSet;
use std::time::Duration;

use super::trace::{Access, INITIAL_VALUE, NO_VALUE, Trace};
use crate::model::{Breach, Finding};

/// Decides eventual convergence. If values repeat, a write without a response is assumed to end
/// with the last read of its value, which may hide a breach but never invents one.
pub(super) fn decide(trace: &Trace<'_>, quiet: Duration) -> Finding {
    let ends = ends_of_writing(trace);
    let mut settled: Vec<Option<u32>> = vec![None; trace.keys_count];
    for index in 0..trace.len() as u32 {
        let access = trace.access(index);
        if access.is_write || access.value == NO_VALUE {
            continue;
        }
        let end = &ends[access.key as usize];
        // Without a quiet period the order of events decides, which is finer than their times.
        let is_quiet = quiet.is_zero() || end.at.is_none_or(|at| access.invoked > at.saturating_add(quiet));
        if !is_quiet || access.invoked_rank < end.rank {
            continue;
        }
        if access.value == INITIAL_VALUE
            && let Some(acknowledged) = end.acknowledged
        {
            return forgotten(trace, index, acknowledged, quiet).into();
        }
        match settled[access.key as usize] {
            None => settled[access.key as usize] = Some(index),
            Some(other) if trace.access(other).value != access.value => {
                return disagree(trace, other, index, end, quiet).into();
            }
            Some(_) => {}
        }
    }
    Finding::Kept
}

/// When the writing of a key ended.
#[derive(Clone, Copy, Default)]
struct End {
    at: Option<Duration>,
    /// The position in the order of all events.
    rank: u32,
    /// The last operation to end: a write, or a read of a write without a response.
    last: u32,
    /// A write that was acknowledged, of another value than the initial one.
    acknowledged: Option<u32>,
}

fn ends_of_writing(trace: &Trace<'_>) -> Vec<End> {
    let mut ends = vec![End::default(); trace.keys_count];
    let mut unanswered = BTreeSet::new();
    let mut initial_written = vec![false; trace.keys_count];
    let extend = |access: &Access, index: u32, ends: &mut Vec<End>| {
        let end = &mut ends[access.key as usize];
        if access.returned.is_some() && end.at.is_none_or(|_| end.rank < access.returned_rank) {
            (end.at, end.rank, end.last) = (access.returned, access.returned_rank, index);
        }
    };
    for (index, access) in trace.accesses.iter().enumerate().filter(|(_, access)| access.is_write) {
        initial_written[access.key as usize] |= access.value == INITIAL_VALUE;
        if access.returned.is_none() {
            unanswered.insert((access.key, access.value));
            continue;
        }
        ends[access.key as usize].acknowledged = Some(index as u32);
        extend(access, index as u32, &mut ends);
    }
    if !unanswered.is_empty() {
        let mut seen = BTreeSet::new();
        // If others wrote the same value, any read of it may be the first of this write.
        let is_repeated = repeated_values(trace);
        for (index, access) in trace.accesses.iter().enumerate().filter(|(_, access)| !access.is_write) {
            let pair = (access.key, access.value);
            if unanswered.contains(&pair) && (seen.insert(pair) || is_repeated.contains(&pair)) {
                extend(access, index as u32, &mut ends);
            }
        }
    }
    for (end, written) in ends.iter_mut().zip(initial_written) {
        end.acknowledged = end.acknowledged.filter(|_| !written);
    }
    ends
}

fn repeated_values(trace: &Trace<'_>) -> BTreeSet<(u32, u32)> {
    let mut once = BTreeSet::new();
    let writes = trace.accesses.iter().filter(|access| access.is_write);
    writes.map(|access| (access.key, access.value)).filter(|pair| !once.insert(*pair)).collect()
}

fn forgotten(trace: &Trace<'_>, read: u32, write: u32, quiet: Duration) -> Breach {
    let (id, written, access) = (trace.id(read), trace.id(write), trace.access(read));
    let (of_key, value) = (trace.of_key(access.key), trace.value_text(access.value));
    let sentence = format!(
        "{id} returned the first value{of_key}, {value}, though all writes had ended {quiet:?} before and {written} \
         was acknowledged"
    );
    let at = trace.access(write).returned.unwrap_or_default();
    let step =
        trace.step(format!("{written} ended at {at:?}, {id} began at {:?}.", access.invoked), &[write, read]);
    Breach {
        anomaly: None,
        sentence,
        witness: vec![trace.summary(write), trace.summary(read)],
        steps: vec![step],
    }
}

fn disagree(trace: &Trace<'_>, first: u32, second: u32, end: &End, quiet: Duration) -> Breach {
    let [one, other] = [first, second].map(|read| trace.value_text(trace.access(read).value));
    let (ids, of_key) = ([first, second].map(|read| trace.id(read)), trace.of_key(trace.access(first).key));
    let sentence = format!(
        "{} returned {one} and {} {other}{of_key}, though all writes had ended {quiet:?} before",
        ids[0], ids[1]
    );
    let ended =
        end.at.map(|at| (end.last, format!("The writing ended with {} at {at:?}.", trace.id(end.last))));
    let began = |read: u32| (read, format!("{} began at {:?}.", trace.id(read), trace.access(read).invoked));
    let facts = ended.into_iter().chain([first, second].map(began));
    let (witness, steps) =
        facts.map(|(index, text)| (trace.summary(index), trace.step(text, &[index]))).unzip();
    Breach { anomaly: None, sentence, witness, steps }
}
