//! Notices that the source has another history than the copy, and keeps the copy then.
//!
//! The source has *parted* from the copy if it is at a lower revision, or has made the copy's last
//! revision a second time, with other changes. The copy may then be the last one of its history. A
//! note in the replicated state records this, and nothing is taken from the source or given up
//! while it stands. A standby goes on serving its own state, and takes the note back when its
//! primary shows that history again. In a move from etcd the copy becomes stale, because the
//! clients must see what etcd has.
//!
//! Leases, compactions and users do not come with the watch that feeds the copy, and may arrive
//! before that watch shows another history. So they are read first, and taken only after a new
//! watch has shown the same changes in the copy's last revision. A deletion has no limit of size,
//! so of a large one a sample is compared instead. A *unit* of time is one election timeout.
//!
//! Four checks protect the copy. The last two are in `witness.rs`.
//!
//! | check | it fails if |
//! |---|---|
//! | `check_source_shows_no_other_history` | a new watch fails, or shows another history |
//! | `check_source_shows_same_history` | that is so, or the watch withholds its changes |
//! | `check_witness_not_lost` | a primary lacks the noted witness; both above include this |
//! | `check_copy_may_be_given_up` | the source has parted, or a primary cannot prove its history |

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use synod_storage::kv::{Reader, successor};
use synod_storage::mvcc::{
    KeyChange, KeyRange, KeyValue, Operation, Outcome, RangeRequest, RangeResponse, RequestOp, ResponseOp,
    Revision, StoreError, TxnRequest, View,
};

use super::feedback::{history, is_large_deletion};
use super::host::{Changes, Host, MoveError, MoveFlaw, Source as _, changes_of, check_replies, race};
use super::leader::Leader;
use crate::move_state::{HISTORY_TOPIC, Phase, Step};

/// A source that has compacted so far beyond the copy has skipped revisions in a restore. This is a
/// tenth of the usual skip, and etcd needs an hour of its highest load to make as many.
const BUMP_MIN: Revision = 100_000_000;
/// The units of time for which a new watch may be silent, if the source has something to send.
const WATCH_SILENCE_UNITS: u32 = 3;
/// The watch gets one more unit for so many changes of the revision, which the source must gather
/// first.
const CHANGES_PER_UNIT: usize = 10_000;
/// So many keys stand for a large deletion. They include its first and its last one.
const SAMPLE_KEYS: usize = 16;

/// The result of a new watch that has shown no other history.
#[derive(PartialEq)]
enum Inquiry {
    /// The source has shown all that it can.
    Answered,
    /// It has changes to send, and none has arrived.
    Unanswered,
}

/// What the changes of one revision show about two histories.
enum Overlap {
    Same,
    Other,
    Unknown,
}

/// A read of one key or a count of many, and what it finds in the copy.
struct SampleRead {
    request: RangeRequest,
    found: Found,
}

/// What is compared of the answer to a read.
#[derive(Clone, Copy, PartialEq)]
struct Found {
    count: i64,
    mod_revision: Option<Revision>,
}

impl Found {
    fn of(response: &RangeResponse) -> Found {
        Found { count: response.count, mod_revision: response.kvs.first().map(|kv| kv.mod_revision) }
    }
}

impl<H: Host> Leader<'_, H> {
    /// Fails while the source is known to have parted.
    pub fn check_not_parted(&self) -> Result<(), MoveError> {
        match self.progress()?.state.parting() {
            Some(reason) => Err(MoveError::Parted(reason.to_owned())),
            None => Ok(()),
        }
    }

    /// Fails if the source has answered with a revision below `own`, which the copy had before the
    /// question.
    pub fn check_not_behind(&self, found: Revision, own: Revision) -> Result<(), MoveError> {
        if found < own { Err(self.parted(&format!("has gone back to revision {found}"))) } else { Ok(()) }
    }

    /// Compares the copy's last `revision` with the source's `changes` that begin there. If they
    /// differ, the source has lost data, and has used the number again. If they cannot be compared,
    /// it fails only for a source that has parted before, which must show the same history.
    pub fn check_overlap(&self, revision: Revision, changes: &[KeyChange]) -> Result<(), MoveError> {
        let start = changes.partition_point(|change| change.kv.mod_revision < revision);
        let length = changes[start..].partition_point(|change| change.kv.mod_revision == revision);
        let theirs = &changes[start..start + length];
        match compare_revision(&*self.host.view()?, revision, theirs)? {
            Overlap::Same => Ok(()),
            Overlap::Unknown => self.check_not_parted(),
            Overlap::Other => Err(self.parted(&format!("has made revision {revision} a second time"))),
        }
    }

    /// Fails if the source has compacted so far beyond the copy that it must have skipped revisions.
    /// etcd keeps no witness, so only this shows the restore that Kubernetes recommends.
    pub fn check_not_bumped(&self, compacted: Revision) -> Result<(), MoveError> {
        if !self.is_standby() && compacted - self.progress()?.revision >= BUMP_MIN {
            return Err(self.parted(&format!("has skipped to revision {compacted}")));
        }
        Ok(())
    }

    /// The error for a source that has done something that its former history rules out. `evidence`
    /// says what, as the predicate of a sentence.
    pub fn parted(&self, evidence: &str) -> MoveError {
        let advice = self.advice_for_last_copy();
        MoveError::Parted(format!(
            "{} {evidence}, so it was restored or has lost data. {advice}",
            self.name()
        ))
    }

    pub fn advice_for_last_copy(&self) -> String {
        let own = self.host.progress();
        if !own.state.has_last_copy() {
            return "This cluster has no whole copy yet. Start it with empty directories".to_owned();
        }
        let revision = own.state.saved_revision().unwrap_or(own.revision);
        let name = self.name();
        format!(
            "This cluster keeps its copy of revision {revision}, which may be the last one. To go on from it, \
             stop {name}, and run `synod move switch --force`. To give it up, start this cluster with empty \
             directories"
        )
    }

    /// Fails unless a new watch shows the same history, as far as the source can still show it.
    /// What was read from the source before may then be taken.
    pub async fn check_source_shows_same_history(&self) -> Result<(), MoveError> {
        if self.inquire().await? == Inquiry::Unanswered {
            return Err(MoveError::Unavailable(format!(
                "a new watch of {} sends nothing, so it may have another history than the copy",
                self.name()
            )));
        }
        Ok(())
    }

    /// Fails if a new watch fails or shows another history. A silent one passes, because the source
    /// may need long for a copy that is far behind.
    pub async fn check_source_shows_no_other_history(&self) -> Result<(), MoveError> {
        self.inquire().await.map(drop)
    }

    /// Compares the copy's last revision with the source's. That takes a new watch, unless there is
    /// nothing to compare, or a sample is enough.
    async fn inquire(&self) -> Result<Inquiry, MoveError> {
        let source_revision = self.source_revision().await?;
        let revision = self.progress()?.revision;
        if revision <= 1 {
            // Every history begins with revision 1, which has no changes to compare.
            self.check_witness_not_lost().await?;
            self.check_not_parted()?;
            return Ok(Inquiry::Answered);
        }
        if self.has_same_large_deletion(revision).await? {
            self.check_witness_not_lost().await?;
            return Ok(Inquiry::Answered);
        }
        self.compare_with_new_watch(revision, source_revision).await
    }

    /// Compares the copy's last `revision` with the first changes of a watch that begins there.
    async fn compare_with_new_watch(
        &self,
        revision: Revision,
        source_revision: Revision,
    ) -> Result<Inquiry, MoveError> {
        // etcd may omit the deletions at its compacted revision. So it may have nothing to send if
        // it has no later revision than `revision`, and has compacted up to that one. A read of the
        // revision before shows the latter, because the compacted revision itself stays readable.
        let may_be_silent = source_revision <= revision && self.source().is_compacted(revision - 1).await?;
        let mut watch = self.source().watch(revision).await?;
        self.check_witness_not_lost().await?;

        let units = if may_be_silent { 1 } else { WATCH_SILENCE_UNITS };
        let mut first = self.first_changes(&mut watch, units).await;
        if first.is_none() && !may_be_silent {
            // A large revision gets more time on the same watch. A new watch would make the source
            // begin its work again.
            first = self.first_changes(&mut watch, self.units_to_gather(revision)?).await;
        }

        // With an empty list of changes, `check_overlap` fails only for a source that has parted.
        let changes = match first {
            Some(Err(MoveError::Store(StoreError::Compacted { compacted, .. }))) => {
                self.check_not_bumped(compacted)?;
                Vec::new()
            }
            Some(changes) => changes?,
            None if may_be_silent => Vec::new(),
            None => return Ok(Inquiry::Unanswered),
        };
        self.check_overlap(revision, &changes)?;
        Ok(Inquiry::Answered)
    }

    /// Whether a revision is a large deletion, and a sample shows the same one at the source. This
    /// spares a watch, which would fetch all the deletions in each check, until there is a next
    /// revision.
    async fn has_same_large_deletion(&self, revision: Revision) -> Result<bool, MoveError> {
        let sample = sample_of_deletion(&*self.host.view()?, revision)?;
        if sample.is_empty() {
            return Ok(false);
        }
        let success = sample.iter().map(|read| RequestOp::Range(read.request.clone())).collect();
        let reads = Operation::Txn(TxnRequest { success, ..TxnRequest::default() });
        // The reads fail if the source has compacted the versions, or has a fence. The watch then
        // decides.
        let Ok(Outcome::Txn(answer)) = self.source().execute(&reads).await.map(|it| it.outcome) else {
            return Ok(false);
        };
        let found = answer.responses.iter().filter_map(|response| match response {
            ResponseOp::Range { response, .. } => Some(Found::of(response)),
            _ => None,
        });
        Ok(found.eq(sample.iter().map(|read| read.found)))
    }

    /// The further units of time that a source may need for the changes of a large revision.
    fn units_to_gather(&self, revision: Revision) -> Result<u32, MoveError> {
        let view = self.host.view()?;
        if revision < view.compacted() {
            return Ok(0);
        }
        let changes = history(&*view, revision, 1)?.len();
        Ok(u32::try_from(changes / CHANGES_PER_UNIT).unwrap_or(u32::MAX))
    }

    /// The first changes of a watch; `None` once it has received no bytes for so many `units` of
    /// time.
    async fn first_changes(
        &self,
        watch: &mut impl Changes,
        units: u32,
    ) -> Option<Result<Vec<KeyChange>, MoveError>> {
        loop {
            let before = watch.received_bytes();
            let silence = self.host.sleep(self.host.config().unit * units).map(|()| None);
            let changes = race(watch.next().map(Some), silence).await;
            if changes.is_some() || watch.received_bytes() == before {
                return changes;
            }
        }
    }

    /// Records that the source has parted. The first reason stays.
    pub async fn record_parting(&self, reason: String) -> Result<(), MoveError> {
        if self.has(MoveFlaw::HidesParting) {
            return Err(MoveError::Outdated);
        }
        let state = self.progress()?.state;
        let becomes_stale = !state.is_standby && state.phase != Phase::Stale;
        let is_recorded = state.parting().is_some() && !becomes_stale;
        if !state.phase.source_leads() || is_recorded {
            return Ok(());
        }

        let mut steps = Vec::new();
        if becomes_stale {
            steps.push(Step::Enter(Phase::Stale, "etcd has another history than the copy".to_owned()));
        }
        // Entering `Stale` counts throughout the stage, so that step names the stage's first epoch.
        let mut changes = changes_of(None, self.stage, &steps);
        // A new phase drops the notes. So the note comes after it in the same batch, and names the
        // epoch that the phase begins.
        let epoch = if becomes_stale { state.epoch + 1 } else { state.epoch };
        let note = [Step::Note { topic: HISTORY_TOPIC.to_owned(), text: reason }];
        changes.extend(changes_of(None, epoch, &note));
        steps.extend(note);
        check_replies(&steps, self.host.propose(changes).await)
    }
}

/// The reads that stand for a large deletion: a count of its range and some of its keys, each
/// before and after it. The list is empty if `revision` is no large deletion, or if the one before
/// is compacted.
fn sample_of_deletion<S: Reader>(view: &View<S>, revision: Revision) -> Result<Vec<SampleRead>, MoveError> {
    if revision <= view.compacted() {
        return Ok(Vec::new());
    }
    let changes = changes_in(view, revision)?;
    if !is_large_deletion(&changes) {
        return Ok(Vec::new());
    }

    let mut keys = Vec::from_iter(changes.into_iter().map(|change| change.kv.key));
    keys.sort();
    let last = keys.len() - 1;
    let all = KeyRange { key: keys[0].clone(), end: successor(&keys[last]) };
    let mut requests = vec![RangeRequest { range: all, count_only: true, ..RangeRequest::default() }];
    // The sampled keys lie at even distances, from the first to the last.
    for number in 0..SAMPLE_KEYS {
        let range = KeyRange::key(keys[number * last / (SAMPLE_KEYS - 1)].clone());
        requests.push(RangeRequest { range, keys_only: true, ..RangeRequest::default() });
    }

    let mut sample = Vec::new();
    for request in requests {
        for revision in [revision - 1, revision] {
            let request = RangeRequest { revision, ..request.clone() };
            let found = Found::of(&view.range(&request)?);
            sample.push(SampleRead { request, found });
        }
    }
    Ok(sample)
}

/// Compares a revision of a view with the source's changes in it.
fn compare_revision<S: Reader>(
    view: &View<S>,
    revision: Revision,
    theirs: &[KeyChange],
) -> Result<Overlap, MoveError> {
    if revision < view.compacted() || theirs.is_empty() {
        return Ok(Overlap::Unknown);
    }
    let own = changes_in(view, revision)?;
    if own.is_empty() {
        // The store may still be writing the events of a large deletion, or its snapshot has lacked
        // them. Then only the source's puts can be looked up.
        return Ok(if has_puts(view, revision, theirs)? { Overlap::Unknown } else { Overlap::Other });
    }

    Ok(if lasting_puts(&own) != lasting_puts(theirs) {
        Overlap::Other
    } else if is_subsequence(theirs, &own) {
        Overlap::Same
    } else if revision == view.compacted() {
        // Snapshots, and the watches of older releases of etcd, may lack this revision's deletions.
        Overlap::Unknown
    } else {
        Overlap::Other
    })
}

/// The changes that a view has in one revision.
fn changes_in<S: Reader>(view: &View<S>, revision: Revision) -> Result<Vec<KeyChange>, MoveError> {
    // The history comes in whole revisions, so a limit of one event is enough.
    let mut changes = history(view, revision, 1)?;
    changes.retain(|change| change.kv.mod_revision == revision);
    Ok(changes)
}

/// Whether a view has, at `revision`, all the versions that these changes leave.
fn has_puts<S: Reader>(view: &View<S>, revision: Revision, changes: &[KeyChange]) -> Result<bool, MoveError> {
    for kv in lasting_puts(changes) {
        let range = KeyRange::key(kv.key.clone());
        let found = view.range(&RangeRequest { range, revision, ..RangeRequest::default() })?;
        if found.kvs.first() != Some(kv) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether `whole` has all changes of `part`, in their order.
fn is_subsequence(part: &[KeyChange], whole: &[KeyChange]) -> bool {
    // Each search goes on where the last has stopped.
    let mut rest = whole.iter();
    part.iter().all(|change| rest.any(|other| other.kv == change.kv))
}

/// The versions that the changes of a revision leave. A compaction at that revision keeps all of
/// them, but not a put that the same revision has superseded.
fn lasting_puts(changes: &[KeyChange]) -> Vec<&KeyValue> {
    let last = BTreeMap::from_iter(changes.iter().map(|change| (&change.kv.key, change)));
    last.into_values().filter(|change| !change.deleted).map(|change| &change.kv).collect()
}
