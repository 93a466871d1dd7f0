//! Keeps the one history that clients may see, and judges both clusters and all answers by it.
//!
//! A replica of its own applies each entry at its commit, and so tells which cluster leads. The
//! history grows by the revisions of that cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_database::move_state::{MoveState, Phase};
use synod_database::moving::Executed;
use synod_database::node::Job;
use synod_database::raft::Entry;
use synod_database::replica::{Replica, ReplicaConfig};
use synod_machine::{Mono, Output, Worker};
use synod_sim::Violation;
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::{
    CompareTarget, KeyRange, KeyValue, LeaseId, Operation, Outcome, RequestOp, Revision,
};

use super::etcd::Etcd;
use super::history::{IN_MEMORY, StoreView, Version, keys};

pub const ONE_LEADER: &str = "one leader of the keys";
pub const ONE_HISTORY: &str = "one history";
pub const CURRENT_ANSWERS: &str = "current answers";
pub const LEASES: &str = "leases last";
pub const EQUAL_COPY: &str = "equal copy";
pub const EQUAL_REPLICAS: &str = "equal replicas";
pub const NO_INTERRUPTION: &str = "no interruption";
pub const LIVENESS: &str = "liveness";
pub const LAST_COPY: &str = "last copy";
pub const TRUTH: &str = "true status";
pub const ADVICE: &str = "sound advice";

/// The most revisions that share a transaction on the way back.
const GROUP_MAX: usize = 8;

pub type Verdict = Result<(), Violation>;

/// Returns a violation of a property unless a condition holds.
macro_rules! require {
    ($holds:expr, $property:expr, $($sentence:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err(synod_sim::Violation::new($property, [], format!($($sentence)+)));
        }
    };
}
pub(super) use require;

pub struct Judge {
    replica: Replica<MemoryKv>,
    /// Synod's store after all committed entries.
    pub view: StoreView,
    history: Vec<Version>,
    /// The revision of each value; `None` if its request was refused. No two requests share one.
    values: BTreeMap<Bytes, Option<Revision>>,
    /// The revisions that were acknowledged as the work of a request.
    claimed: BTreeSet<Revision>,
    /// The newest revision that a client of Synod has seen.
    shown: Revision,
    /// The newest one that a direct client of etcd has seen. A forced switch may lose it.
    shown_by_etcd: Revision,
    /// The revisions that Synod's leader has made in etcd.
    fed: BTreeSet<Revision>,
    /// The revision of the last whole copy that Synod has to keep; 0 for none.
    pub last_whole: Revision,
    /// Until when each lease must last.
    pub promises: BTreeMap<LeaseId, Duration>,
}

impl Judge {
    pub fn new(config: ReplicaConfig) -> Judge {
        let replica = Replica::open(config, MemoryKv::new()).expect(IN_MEMORY);
        Judge {
            view: Arc::new(replica.view()),
            replica,
            history: Vec::new(),
            values: BTreeMap::new(),
            claimed: BTreeSet::new(),
            fed: BTreeSet::new(),
            shown: 0,
            last_whole: 0,
            shown_by_etcd: 0,
            promises: BTreeMap::new(),
        }
    }

    pub fn state(&self) -> Arc<MoveState> {
        self.replica.move_state().clone()
    }

    pub fn etcd_leads(&self) -> bool {
        self.state().phase == Phase::Idle || self.state().phase.source_leads()
    }

    /// The revision that a request must not fall behind if it begins now.
    pub fn floor(&self) -> Revision {
        self.shown.max(self.shown_by_etcd)
    }

    /// Takes the news of etcd if it leads, and checks the leases of the cluster that does.
    pub fn observe(&mut self, etcd: &Etcd, now: Duration) -> Verdict {
        if etcd.is_replaced && self.etcd_leads() {
            // The history stands still, so the copy can take nothing from the other one.
            self.promises.clear();
            return Ok(());
        }
        while let Some(version) = etcd.versions.get(self.history.len()).filter(|_| self.etcd_leads()) {
            self.append(version.clone())?;
        }
        let (name, view) =
            if self.etcd_leads() { ("etcd", &etcd.agreed.view) } else { ("Synod", &self.view) };
        self.promises.retain(|_, until| *until > now);
        for (id, until) in &self.promises {
            let (exists, left) = (view.lease_ttl_seconds(*id).expect(IN_MEMORY).is_some(), *until - now);
            require!(exists, LEASES, "{name} leads without lease {id:x}, which has {left:?} left");
            let is_short = self.replica.move_state().phase.source_leads() && etcd.is_overdue(*id, *until);
            require!(!is_short, LEASES, "etcd gives lease {id:x} less than the promised {left:?}");
        }
        Ok(())
    }

    /// Takes the next committed entry.
    pub fn commit(&mut self, entry: &Entry, etcd: &Etcd) -> Verdict {
        let (before, former) = (self.state(), self.view.revision());
        let job = Job::Apply { boot: 0, entries: vec![entry.clone()] };
        self.replica.work(Mono::ZERO, job, &mut Output::default());
        self.view = Arc::new(self.replica.view());
        let (state, revision) = (self.state(), self.view.revision());
        self.check_last_copy(&before, former, etcd)?;
        match (before.phase, state.phase) {
            (Phase::Switching | Phase::Copying | Phase::Stale, Phase::Leading) => self.check_switch(etcd)?,
            (Phase::Returning, Phase::Following) => {
                let is_equal = etcd.revision() >= revision && self.agrees_with(etcd, revision);
                require!(is_equal, ONE_HISTORY, "etcd leads again without Synod's history up to {revision}");
                for (id, own) in self.view.leases().expect(IN_MEMORY) {
                    let theirs = etcd.agreed.view.lease_ttl_seconds(id).expect(IN_MEMORY).unwrap_or(own);
                    require!(own >= theirs, LEASES, "lease {id:x} has {theirs} s, and {own} s in the copy");
                }
            }
            (Phase::Copying, Phase::Following) => {
                require!(self.has_keys(&self.view), EQUAL_COPY, "the copy has wrong keys at {revision}");
            }
            (Phase::Leading, Phase::Finished) => {
                require!(etcd.is_fenced() || etcd.is_lost, ONE_LEADER, "the move ends without a fence");
            }
            (_, Phase::Stale) => {
                let reason = &state.refusal;
                let is_due = etcd.compacted() > revision || etcd.is_replaced;
                require!(is_due, EQUAL_COPY, "a sound copy is given up: {reason}");
            }
            _ if revision == former || state.epoch != before.epoch => {}
            (_, Phase::Leading | Phase::Finished) => self.append(Version::newest(&self.view))?,
            (_, phase) => {
                let is_equal = self.version(revision)?.changes == Version::newest(&self.view).changes;
                require!(is_equal, EQUAL_COPY, "Synod has made its own revision {revision} while {phase}");
            }
        }
        Ok(())
    }

    /// Judges what an entry has done to the last whole copy. `former` is the revision `before` it.
    fn check_last_copy(&mut self, before: &MoveState, former: Revision, etcd: &Etcd) -> Verdict {
        let state = self.state();
        let revision = self.view.revision();
        let parting = state.parting().unwrap_or_default();
        require!(parting.is_empty() || etcd.is_replaced, TRUTH, "the status is wrong: {parting}");
        if !state.phase.source_leads() {
            return Ok(());
        }
        if !state.is_whole() {
            let saved = state.saved_revision();
            let must_be_kept = before.proofs.witnessed.is_some() && before.has_last_copy();
            let is_kept = !must_be_kept || saved == Some(self.last_whole);
            require!(is_kept, LAST_COPY, "the copy of revision {} is erased, and not saved", self.last_whole);
            self.last_whole = saved.unwrap_or_default();
            return Ok(());
        }
        if !before.is_whole() || etcd.is_replaced && revision != former {
            let property = if etcd.is_replaced { LAST_COPY } else { EQUAL_COPY };
            require!(self.has_keys(&self.view), property, "the copy has other keys at revision {revision}");
        }
        if etcd.is_replaced {
            // The copy has to be fit to lead, whether or not the operator gets to force it.
            self.check_leases_of_keys()?;
        }
        self.last_whole = revision;
        Ok(())
    }

    /// Judges the answer to a change by a direct client of etcd.
    pub fn made_by_etcd(&mut self, revision: Revision) -> Verdict {
        require!(self.etcd_leads(), ONE_LEADER, "the primary takes a change while its standby leads");
        self.shown_by_etcd = revision;
        Ok(())
    }

    /// Judges a revision that Synod's leader has just made in etcd.
    pub fn fed(&mut self, etcd: &Etcd) -> Verdict {
        let revision = etcd.revision();
        require!(!self.etcd_leads(), ONE_LEADER, "Synod makes revision {revision} in etcd, which leads");
        let is_equal =
            self.version(revision).is_ok_and(|it| it.changes == etcd.versions[revision as usize].changes);
        self.fed.insert(revision);
        // A change of etcd's own may equal the one that was due, and leave a transaction over.
        let is_excused = || {
            (self.state().handed_over_at + 1..revision)
                .rev()
                .take(GROUP_MAX)
                .any(|it| !self.fed.contains(&it))
                || !self.agrees_with(etcd, revision - 1)
        };
        require!(is_equal || is_excused(), EQUAL_COPY, "etcd was equal until it was fed revision {revision}");
        Ok(())
    }

    /// Whether etcd has changed by itself, or needs revisions that Synod has compacted.
    pub fn has_lost_way_back(&self, etcd: &Etcd) -> bool {
        etcd.is_lost || etcd.revision() < self.view.compacted() || !self.agrees_with(etcd, etcd.revision())
    }

    /// Judges keys that a request has seen.
    pub fn read(
        &mut self,
        floor: Revision,
        revision: Revision,
        range: KeyRange,
        found: &[KeyValue],
    ) -> Verdict {
        self.show(floor, revision)?;
        let expected = keys(&self.version(revision)?.view, range);
        require!(found == expected, ONE_HISTORY, "revision {revision} has {expected:?}, and not {found:?}");
        Ok(())
    }

    /// Judges the answer to a change.
    pub fn changed(&mut self, floor: Revision, operation: &Operation, executed: &Executed) -> Verdict {
        let revision = executed.revision;
        match (operation, &executed.outcome) {
            (Operation::Delete(request), Outcome::Delete(answer)) => {
                if answer.deleted > 0 {
                    self.read(floor, revision - 1, request.range.clone(), &answer.prev_kvs)?;
                    self.claim(revision)?;
                }
                return self.read(floor, revision, request.range.clone(), &[]);
            }
            (Operation::Txn(request), Outcome::Txn(answer)) => {
                let before = &self.version(revision - Revision::from(answer.succeeded))?.view;
                let modified = |range| keys(before, range).first().map_or(0, |kv| kv.mod_revision);
                let holds = request
                    .compare
                    .iter()
                    .all(|it| it.target == CompareTarget::Mod(modified(it.range.clone())));
                require!(holds == answer.succeeded, ONE_HISTORY, "a comparison at {revision} is wrong");
                if !holds {
                    return self.show(floor, revision).and(self.refused(operation));
                }
            }
            _ => {}
        }
        let Some(value) = value_of(operation) else { return Ok(()) };
        let is_kept = self.values.get(value) == Some(&Some(revision));
        require!(is_kept, ONE_HISTORY, "{value:?} is acknowledged at revision {revision}, which lacks it");
        self.show(floor, revision - 1).and(self.claim(revision))
    }

    /// A client was told that its change has no effect.
    pub fn refused(&mut self, operation: &Operation) -> Verdict {
        value_of(operation).map_or(Ok(()), |value| self.settle(value, None))
    }

    fn check_switch(&mut self, etcd: &Etcd) -> Verdict {
        let (own, theirs, shown) = (self.state().handed_over_at, etcd.revision(), self.shown);
        let is_forced = self.state().forced_at.is_some();
        if is_forced || etcd.is_lost && !self.state().is_standby {
            let next = self.view.compacted();
            require!(etcd.is_lost, ONE_LEADER, "Synod leads by force while the other cluster runs");
            let has_keys =
                keys(&self.version(own)?.view, KeyRange::all()) == keys(&self.view, KeyRange::all());
            require!(has_keys, LAST_COPY, "Synod leads from revision {own} with other keys");
            require!(
                own >= self.last_whole,
                LAST_COPY,
                "Synod leads from {own}, and had {}",
                self.last_whole
            );
            require!(
                is_forced || own >= shown,
                ONE_HISTORY,
                "Synod leads from revision {own}, and has shown {shown}"
            );
            require!(
                !is_forced || next > theirs || etcd.is_replaced,
                ONE_HISTORY,
                "a watch from the primary's revision {theirs} goes on"
            );
            self.history.truncate(own as usize + 1);
            let skipped = Version { changes: Vec::new(), view: self.view.clone() };
            self.history.resize(self.view.revision() as usize + 1, skipped);
            self.values.retain(|_, revision| *revision <= Some(own));
            self.shown_by_etcd = self.shown_by_etcd.min(own);
            // A standby may lack the primary's newest leases.
            self.promises.retain(|_, _| !is_forced);
        } else {
            require!(etcd.is_fenced(), ONE_LEADER, "Synod begins to lead while etcd takes changes");
            require!(own == theirs, ONE_LEADER, "Synod leads from revision {own}, and etcd up to {theirs}");
            let [own, theirs] = [&self.view, &etcd.agreed.view].map(|it| it.leases().expect(IN_MEMORY));
            require!(own == theirs, LEASES, "Synod takes over the leases {own:?}, and etcd has {theirs:?}");
        }
        self.check_leases_of_keys()
    }

    fn check_leases_of_keys(&self) -> Verdict {
        for KeyValue { key, lease, .. } in keys(&self.view, KeyRange::all()) {
            let exists = || self.view.lease_ttl_seconds(lease).expect(IN_MEMORY).is_some();
            let is_attached = || self.view.lease_keys(lease).expect(IN_MEMORY).contains(&key);
            require!(lease == 0 || exists() && is_attached(), LEASES, "{key:?} has lost its lease {lease:x}");
        }
        Ok(())
    }

    /// Whether all that etcd can show up to a revision is part of the history.
    fn agrees_with(&self, etcd: &Etcd, revision: Revision) -> bool {
        let is_equal = |at: Revision| etcd.versions[at as usize].changes == self.history[at as usize].changes;
        let has_keys = |at: Revision| self.has_keys(&etcd.versions[at as usize].view);
        // A compaction keeps the versions that its revision shows, however old they are.
        has_keys(revision) && has_keys(etcd.compacted()) && (etcd.compacted()..=revision).all(is_equal)
    }

    fn has_keys(&self, view: &StoreView) -> bool {
        let all = |view| keys(view, KeyRange::all());
        self.version(view.revision()).is_ok_and(|version| all(&version.view) == all(view))
    }

    fn version(&self, revision: Revision) -> Result<&Version, Violation> {
        let exists = (revision as usize) < self.history.len();
        require!(exists, ONE_HISTORY, "revision {revision} is not from the cluster that leads");
        Ok(&self.history[revision as usize])
    }

    fn append(&mut self, version: Version) -> Verdict {
        for change in version.changes.iter().filter(|change| !change.deleted) {
            self.settle(&change.kv.value, Some(change.kv.mod_revision))?;
        }
        self.history.push(version);
        Ok(())
    }

    fn settle(&mut self, value: &Bytes, fate: Option<Revision>) -> Verdict {
        let known = *self.values.entry(value.clone()).or_insert(fate);
        let told = |fate: Option<_>| fate.map_or("refused".to_owned(), |at| format!("in revision {at}"));
        require!(known == fate, ONE_HISTORY, "{value:?} is {}, and also {}", told(known), told(fate));
        Ok(())
    }

    fn claim(&mut self, revision: Revision) -> Verdict {
        require!(self.claimed.insert(revision), ONE_HISTORY, "two requests have made revision {revision}");
        self.show(0, revision)
    }

    fn show(&mut self, floor: Revision, revision: Revision) -> Verdict {
        require!(
            revision >= floor,
            CURRENT_ANSWERS,
            "a request finds revision {revision} after {floor} was seen"
        );
        self.shown = self.shown.max(revision);
        Ok(())
    }
}

/// The value that an operation puts.
fn value_of(operation: &Operation) -> Option<&Bytes> {
    match operation {
        Operation::Put(put) => Some(&put.value),
        Operation::Txn(txn) => txn
            .success
            .iter()
            .find_map(|it| if let RequestOp::Put(put) = it { Some(&put.value) } else { None }),
        _ => None,
    }
}
