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
    /// Reads with several candidates, each with its candidates.
    unsettled: Vec<(u32, Vec<u32>)>,
    /// The first read of a value that nobody wrote.
    thin_air: Option<u32>,
}

impl Sources {
    pub(super) fn new(trace: &Trace<'_>) -> Self {
        // The writes of each key, by value. Two stable counting sorts take linear time, unlike a
        // comparison sort.
        let writes = trace.accesses.iter().zip(0..).filter(|(access, _)| access.is_write);
        let by_value = Groups::new(trace.values_count, writes.map(|(access, index)| (access.value, index)));
        let with_key = |&index: &u32| (trace.access(index).key, (trace.access(index).value, index));
        let writes = Groups::new(trace.keys_count, by_value.items().iter().map(with_key));
        let mut sources = Self { settled: vec![NONE; trace.len()], unsettled: Vec::new(), thin_air: None };
        for (index, access) in trace.accesses.iter().enumerate() {
            if access.is_write || access.value == NO_VALUE {
                continue;
            }
            let of_key = writes.get(access.key);
            let later = &of_key[of_key.partition_point(|(value, _)| *value < access.value)..];
            let candidates = &later[..later.iter().take_while(|(value, _)| *value == access.value).count()];
            match (candidates, access.value == INITIAL_VALUE) {
                ([], true) => sources.settled[index] = INITIAL,
                ([], false) => sources.thin_air = sources.thin_air.or(Some(index as u32)),
                (&[(_, only)], false) => sources.settled[index] = only,
                (several, initial) => {
                    let candidates =
                        several.iter().map(|(_, write)| *write).chain(initial.then_some(INITIAL)).collect();
                    sources.unsettled.push((index as u32, candidates));
                }
            }
        }
        sources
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
        for (read, candidates) in &self.unsettled {
            let returned = trace.access(*read).returned_rank;
            let invoked = |write: &u32| match *write {
                INITIAL => None,
                write => Some(trace.access(write).invoked_rank),
            };
            let before = candidates.iter().filter(|write| invoked(write) < Some(returned));
            settled[*read as usize] = *before.max_by_key(|write| invoked(write)).unwrap_or(&candidates[0]);
        }
        settled
    }

    /// The number of combinations, if it is small.
    fn combinations(&self) -> Option<usize> {
        let product = |product: usize, (_, candidates): &(u32, Vec<u32>)| {
            product.checked_mul(candidates.len()).filter(|&product| product <= COMBINATIONS_MAX)
        };
        let count = self.unsettled.iter().try_fold(1, product)?;
        (count * self.settled.len() <= COMBINED_OPERATIONS_MAX).then_some(count)
    }

    fn combination(&self, mut number: usize) -> Vec<u32> {
        let mut settled = self.settled.clone();
        for (read, candidates) in &self.unsettled {
            settled[*read as usize] = candidates[number % candidates.len()];
            number /= candidates.len();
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
