//! The outcomes of the entries that a crash would make a replica apply again.
//!
//! An outcome says whether an operation changed keys, and which of its comparisons failed. A sound
//! store finds the same outcomes again by itself. A store that has lost a block meanwhile cannot,
//! and if it is the last copy, nobody else can tell it. So the driver saves a record of them
//! ([`Outcomes`]) from time to time, and gives it to the replica at the next start. The newest
//! entries may be missing in it. A replica that needs the outcome of such an entry stops there.
//!
//! The replica need not stop if the keys were lost before the crash already, and the store had that
//! loss on disk. An entry that needed them was then refused or had not been applied. A refusal is
//! durable in the store before its reply, so an entry whose refusal a client has seen is not
//! applied again. No client has therefore seen an outcome that a repetition could contradict. To
//! recognize this case, the record also names the lost keys with which the replica has run. If the
//! store has the same ones at the next start, that loss is *inherited*.

use std::collections::VecDeque;
use std::hash::Hasher as _;

use bytes::{BufMut, Bytes};
use synod_machine::Fingerprint;
use synod_raft::{EntryId, Index, Term};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{FirstOutcome, Store};

use crate::codec::{Codec, decode};
use crate::flaws::DamageFlaw;
use crate::replica::ReplicaConfig;

/// The most [`Run`]s in the record. Beyond that, the oldest outcomes are forgotten.
const RUNS_MAX: usize = 1 << 17;

/// The stored bytes for the other outcomes than [`FirstOutcome::Changed`]. That one is stored as
/// its `failures`, which have seven bits.
const UNCHANGED: u8 = 0x80;
const UNKNOWN: u8 = 0x81;

/// The outcomes of consecutive entries. Those that are no operations on keys count as a part of the
/// next run, since nobody asks for them.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// The entry before the first run.
    after: Index,
    /// The runs in the order of the log. Each begins after the last entry of the one before it.
    runs: VecDeque<Run>,
    /// The term of the last entry of the last run. A log that has that entry has all others too.
    term: Term,
    /// A hash of the lost keys, if all entries after the durable ones were applied without them.
    lost_keys: Option<u64>,
}

/// Consecutive entries with one outcome. Nearly all entries succeed, so runs are long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    last: Index,
    outcome: FirstOutcome,
}

impl Outcomes {
    /// The last entry with an outcome.
    pub fn last(&self) -> Option<EntryId> {
        self.runs.back().map(|run| EntryId { term: self.term, index: run.last })
    }

    /// Becomes equal to `source`, of which this is an earlier state. It copies only what is new.
    pub fn follow(&mut self, source: &Outcomes) {
        self.forget_through(source.after);
        // The last run may have grown in `source`, so it is dropped here and copied again.
        self.runs.pop_back();
        let end = self.end();
        let known = source.runs.partition_point(|run| run.last <= end);
        self.runs.extend(source.runs.range(known..));
        self.term = source.term;
        self.lost_keys = source.lost_keys;
    }

    /// The last entry that the record covers or has forgotten.
    fn end(&self) -> Index {
        self.runs.back().map_or(self.after, |run| run.last)
    }

    fn get(&self, index: Index) -> Option<FirstOutcome> {
        if index <= self.after {
            return None;
        }
        let place = self.runs.partition_point(|run| run.last < index);
        self.runs.get(place).map(|run| run.outcome)
    }

    fn push(&mut self, entry: EntryId, outcome: FirstOutcome) {
        self.term = entry.term;
        match self.runs.back_mut() {
            Some(run) if run.outcome == outcome => run.last = entry.index,
            _ => self.runs.push_back(Run { last: entry.index, outcome }),
        }
        if self.runs.len() > RUNS_MAX {
            self.forget_through(self.runs[0].last);
        }
    }

    fn forget_through(&mut self, index: Index) {
        self.after = self.after.max(index);
        let gone = self.runs.partition_point(|run| run.last <= index);
        self.runs.drain(..gone);
    }
}

impl Codec for Outcomes {
    fn encode(&self, out: &mut impl BufMut) {
        self.after.encode(out);
        self.term.encode(out);
        self.lost_keys.encode(out);
        out.put_u32_le(self.runs.len() as u32);
        let mut before = self.after;
        for run in &self.runs {
            // A store persists long before a run has so many entries. If not, the length 0 makes
            // `decode` refuse the whole record.
            out.put_u32_le(u32::try_from(run.last.0 - before.0).unwrap_or(0));
            out.put_u8(match run.outcome {
                FirstOutcome::Changed { failures } => failures,
                FirstOutcome::Unchanged => UNCHANGED,
                FirstOutcome::None | FirstOutcome::Unknown => UNKNOWN,
            });
            before = run.last;
        }
    }

    fn decode(bytes: &mut Bytes) -> Option<Outcomes> {
        let after = decode(bytes)?;
        let term = decode(bytes)?;
        let lost_keys = decode(bytes)?;
        let mut outcomes = Outcomes { after, runs: VecDeque::new(), term, lost_keys };
        for _ in 0..decode::<u32>(bytes)? {
            let length = decode::<u32>(bytes).filter(|length| *length > 0)?;
            let last = Index(outcomes.end().0.checked_add(length.into())?);
            let outcome = match decode::<u8>(bytes)? {
                UNCHANGED => FirstOutcome::Unchanged,
                UNKNOWN => FirstOutcome::Unknown,
                failures if failures < UNCHANGED => FirstOutcome::Changed { failures },
                _ => return None,
            };
            outcomes.runs.push_back(Run { last, outcome });
        }
        Some(outcomes)
    }
}

/// What a replica knows about earlier applications of its entries.
#[derive(Default)]
pub(in crate::replica) struct FirstOutcomes {
    recorded: Outcomes,
    /// The last entry that may have been applied before: by an earlier life, or by a member that
    /// cannot be asked.
    repeated_through: Index,
    /// Whether the record has all operations that earlier lives have applied.
    is_complete: bool,
    /// The hash of the lost keys with which the last life has ended, if the store had the same ones
    /// at the start.
    inherited_loss: Option<u64>,
}

impl FirstOutcomes {
    /// The record, for the driver to save.
    pub fn recorded(&self) -> &Outcomes {
        &self.recorded
    }

    /// What the entry did when it was first applied. `FirstOutcome::None` lets the store treat it
    /// as a new entry, and `FirstOutcome::Unknown` says that it may have had any outcome.
    pub fn of<K: Kv>(&self, index: Index, store: &Store<K>, config: &ReplicaConfig) -> FirstOutcome {
        if index > self.repeated_through || config.damage_flaw == Some(DamageFlaw::ReplayGuesses) {
            return FirstOutcome::None;
        }
        match self.recorded.get(index) {
            Some(outcome) => outcome,
            // The replica decides as it would have done before the crash.
            None if self.inherited_loss.is_some() && self.inherited_loss == lost_keys_of(store) => {
                FirstOutcome::None
            }
            None => FirstOutcome::Unknown,
        }
    }

    /// The hash that the record may name for a store that has these `lost_keys` and has `applied`
    /// this entry. While entries may still be repeats, only the inherited loss may be named: an
    /// earlier life may have applied them with keys that were lost afterwards.
    pub(super) fn lost_keys_to_record(&self, lost_keys: Option<u64>, applied: Index) -> Option<u64> {
        let is_past_doubt = applied >= self.repeated_through || lost_keys == self.inherited_loss;
        if is_past_doubt { lost_keys } else { None }
    }

    /// The hash of the lost keys that the record names.
    pub(super) fn lost_keys(&self) -> Option<u64> {
        self.recorded.lost_keys
    }

    /// Names the lost keys of a store that has just been made durable.
    pub(super) fn set_lost_keys(&mut self, lost_keys: Option<u64>) {
        self.recorded.lost_keys = lost_keys;
    }

    /// Takes the record of the earlier lives, for a store that has just started.
    pub fn recall<K: Kv>(&mut self, mut recorded: Outcomes, is_complete: bool, store: &Store<K>) {
        if recorded.lost_keys != lost_keys_of(store) {
            recorded.lost_keys = None;
        }
        self.inherited_loss = recorded.lost_keys;
        self.expect_repeats_through(recorded.end());
        self.recorded = recorded;
        self.is_complete = is_complete;
    }

    /// Notes the last entry that the earlier lives have left in the log. Unless the record is
    /// complete, they may have applied any entry up to there.
    pub fn inherit_log(&mut self, last: Index) {
        if !self.is_complete {
            self.expect_repeats_through(last);
        }
    }

    /// Notes that the entries up to this one may have been applied before.
    pub fn expect_repeats_through(&mut self, index: Index) {
        self.repeated_through = self.repeated_through.max(index);
    }

    /// Records the outcome of the next operation, unless it has a record.
    pub fn note(&mut self, entry: EntryId, outcome: FirstOutcome) {
        if entry.index > self.recorded.end() {
            self.recorded.push(entry, outcome);
        }
    }

    /// Forgets the entries that are durable in the store, or that a snapshot has replaced.
    pub fn forget_through(&mut self, index: Index) {
        self.recorded.forget_through(index);
    }
}

/// A hash of the spans in which keys may be missing; `None` if there are no such spans, or if
/// other damage can make an operation fail too.
pub(super) fn lost_keys_of<K: Kv>(store: &Store<K>) -> Option<u64> {
    let mut hasher = Fingerprint::default();
    hasher.write(&store.only_lost_keys()?.to_bytes());
    Some(hasher.finish())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn outcome() -> impl Strategy<Value = FirstOutcome> {
        prop_oneof![
            4 => Just(FirstOutcome::Changed { failures: 0 }),
            1 => (0..UNCHANGED).prop_map(|failures| FirstOutcome::Changed { failures }),
            2 => Just(FirstOutcome::Unchanged),
            1 => Just(FirstOutcome::Unknown),
        ]
    }

    proptest! {
        #[test]
        fn a_saved_copy_has_each_outcome_that_is_not_forgotten(
            steps in prop::collection::vec((1..4u64, outcome(), 0..10u8), 1..100),
        ) {
            let mut own = FirstOutcomes::default();
            let mut copy = Outcomes::default();
            let mut model = BTreeMap::new();
            let mut index = Index(0);
            for (distance, outcome, chance) in steps {
                index.0 += distance;
                own.note(EntryId { term: Term(index.0 / 9), index }, outcome);
                model.insert(index, outcome);
                if chance == 0 {
                    let durable = Index(index.0.saturating_sub(3 * (distance - 1)));
                    own.forget_through(durable);
                    model.retain(|index, _| *index > durable);
                }
                if chance % 3 == 0 {
                    copy.follow(&own.recorded);
                    prop_assert_eq!(&copy, &own.recorded);
                }
            }
            let saved = Outcomes::from_bytes(own.recorded.to_bytes()).expect("it was encoded just now");
            for (index, outcome) in model {
                prop_assert_eq!(saved.get(index), Some(outcome));
            }
            prop_assert_eq!(saved.get(index.next()), None);
            prop_assert_eq!(saved.get(saved.after), None);
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            if let Some(outcomes) = Outcomes::from_bytes(bytes.clone().into()) {
                prop_assert_eq!(outcomes.to_bytes(), bytes);
            }
        }
    }
}
