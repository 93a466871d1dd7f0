//! The reads-from relation: which write each read returned.
//!
//! If every write of a key has a unique value (a *differentiated* history), the relation is known,
//! and the weak models are decided in polynomial time. If values repeat, a read has several
//! candidates, and the problem is NP-hard (Bouajjani and others 2017). [`judge`] then takes these
//! sound steps, in order:
//!
//! 1. Leave out reads with several candidates. The models are closed under removing reads, so a
//!    model that is broken without them is broken with them.
//! 2. Give each such read the candidate that was invoked last before the read returned, which a
//!    correct store would most likely have returned. If that keeps the model, the model is kept.
//! 3. If there are few combinations of candidates, try all of them.
//! 4. Otherwise the answer is unknown, with the number of reads that have several candidates.

use std::ops::Range;

use super::trace::{INITIAL_VALUE, NO_VALUE, Trace};
use crate::groups::Groups;
use crate::model::{Breach, Finding};

/// No write or no read.
pub(super) const NONE: u32 = u32::MAX;
/// The initial value, as the source of a read.
pub(super) const INITIAL: u32 = u32::MAX - 1;

/// The most combinations of candidates that are tried.
const COMBINATIONS_MAX: usize = 512;
/// The most operations in all combinations together: a bound on time.
const COMBINED_OPERATIONS_MAX: usize = 4_000_000;

/// The sources of all reads.
pub(super) struct Sources {
    /// For each access: the write, [`INITIAL`], or [`NONE`] for writes, open reads, and reads with
    /// several candidates.
    settled: Vec<u32>,
    /// Reads with several candidates.
    unsettled: Vec<Unsettled>,
    /// The writes of each key with their values: by value, and then in the order of invocation.
    writes: Groups<(u32, u32)>,
    /// The first read of a value that nobody wrote.
    thin_air: Option<u32>,
}

/// A read with several candidates. All reads of a value share them, since they can be thousands.
struct Unsettled {
    read: u32,
    /// The writes of its value, among the items of [`Sources::writes`].
    writes: Range<usize>,
    /// Whether the initial value is a candidate too.
    may_be_initial: bool,
}

impl Unsettled {
    fn candidates(&self) -> usize {
        self.writes.len() + usize::from(self.may_be_initial)
    }
}

impl Sources {
    pub(super) fn new(trace: &Trace<'_>) -> Self {
        // The writes are nearly always in order already. Two stable counting sorts then take linear
        // time, unlike a comparison sort.
        let mut writes =
            Vec::from_iter((0..trace.len() as u32).filter(|&index| trace.access(index).is_write));
        writes.sort_by_key(|&index| trace.access(index).invoked_rank);
        let by_value =
            Groups::new(trace.values_count, writes.iter().map(|&index| (trace.access(index).value, index)));
        let with_key = |&index: &u32| (trace.access(index).key, (trace.access(index).value, index));
        let writes = Groups::new(trace.keys_count, by_value.items().iter().map(with_key));
        let (mut settled, mut unsettled, mut thin_air) = (vec![NONE; trace.len()], Vec::new(), None);
        for (access, read) in trace.accesses.iter().zip(0..) {
            if access.is_write || access.value == NO_VALUE {
                continue;
            }
            let (of_key, start) = (writes.get(access.key), writes.start(access.key) as usize);
            let from = of_key.partition_point(|(value, _)| *value < access.value);
            let to = from + of_key[from..].partition_point(|(value, _)| *value == access.value);
            match (&of_key[from..to], access.value == INITIAL_VALUE) {
                ([], true) => settled[read as usize] = INITIAL,
                ([], false) => thin_air = thin_air.or(Some(read)),
                (&[(_, only)], false) => settled[read as usize] = only,
                (_, may_be_initial) => {
                    unsettled.push(Unsettled { read, writes: start + from..start + to, may_be_initial });
                }
            }
        }
        Self { settled, unsettled, writes, thin_air }
    }

    /// A candidate of a read, by its number. The initial value is the last.
    fn candidate(&self, read: &Unsettled, number: usize) -> u32 {
        self.writes.items()[read.writes.clone()].get(number).map_or(INITIAL, |(_, write)| *write)
    }

    /// Whether each read has one source.
    pub(super) fn are_settled(&self) -> bool {
        self.unsettled.is_empty()
    }

    /// The sources that are known; [`NONE`] for the others.
    pub(super) fn settled(&self) -> &[u32] {
        &self.settled
    }

    /// A value that nobody wrote breaks every model.
    pub(super) fn thin_air(&self, trace: &Trace<'_>) -> Option<Breach> {
        let read = self.thin_air?;
        let access = trace.access(read);
        let value = trace.value_text(access.value);
        let sentence = format!("{} returned {value}, which nobody wrote", trace.id(read));
        let text =
            format!("No write{} has the value {value}, nor is it the first.", trace.of_key(access.key));
        let (witness, steps) = (vec![trace.summary(read)], vec![trace.step(text, &[read])]);
        Some(Breach { anomaly: Some("ThinAirRead".into()), sentence, witness, steps })
    }

    /// The sources that a correct store would most likely have used.
    fn likely(&self, trace: &Trace<'_>) -> Vec<u32> {
        let mut settled = self.settled.clone();
        for unsettled in &self.unsettled {
            let returned = trace.access(unsettled.read).returned_rank;
            let writes = &self.writes.items()[unsettled.writes.clone()];
            let before = writes.partition_point(|(_, write)| trace.access(*write).invoked_rank < returned);
            settled[unsettled.read as usize] = match before {
                0 if unsettled.may_be_initial => INITIAL,
                _ => self.candidate(unsettled, before.saturating_sub(1)),
            };
        }
        settled
    }

    /// The number of combinations, if it is small.
    fn combinations(&self) -> Option<usize> {
        let product = |product: usize, read: &Unsettled| {
            product.checked_mul(read.candidates()).filter(|&product| product <= COMBINATIONS_MAX)
        };
        let count = self.unsettled.iter().try_fold(1, product)?;
        (count * self.settled.len() <= COMBINED_OPERATIONS_MAX).then_some(count)
    }

    fn combination(&self, mut number: usize) -> Vec<u32> {
        let mut settled = self.settled.clone();
        for unsettled in &self.unsettled {
            settled[unsettled.read as usize] = self.candidate(unsettled, number % unsettled.candidates());
            number /= unsettled.candidates();
        }
        settled
    }
}

/// Decides a model with `decide`, which is given the source of each read and must be exact for
/// these. The model has to be closed under removing reads.
pub(super) fn judge(
    trace: &Trace<'_>,
    sources: &Sources,
    mut decide: impl FnMut(&[u32]) -> Finding,
) -> Finding {
    let first = decide(&sources.settled);
    if sources.are_settled() || !matches!(first, Finding::Kept) {
        return first;
    }
    if matches!(decide(&sources.likely(trace)), Finding::Kept) {
        return Finding::Kept;
    }
    let unsettled = sources.unsettled.len();
    let reads = if unsettled == 1 { "1 read has".to_owned() } else { format!("{unsettled} reads have") };
    let Some(combinations) = sources.combinations() else {
        let reason = format!(
            "values are written more than once, so {reads} several possible sources: too many combinations to try"
        );
        return Finding::Unknown { reason };
    };
    let mut last = None;
    for number in 0..combinations {
        match decide(&sources.combination(number)) {
            Finding::Broken(breach) => last = Some(breach),
            other => return other,
        }
    }
    let mut breach = last.expect("there is at least one combination");
    breach.sentence = format!(
        "{reads} several possible sources, and none of their {combinations} combinations is possible; in the last, {}",
        breach.sentence
    );
    Finding::Broken(breach)
}
