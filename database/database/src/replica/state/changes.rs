//! What each change does to the state, and which permission it needs.

use std::cell::Cell;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::Kv;
use synod_storage::mvcc::{self, FirstOutcome, LeaseId, Operation, Outcome, Store, StoreError, Tolerance};

use super::{State, seconds};
use crate::auth::{
    Access, AuthError, Caller, META_STATE, META_VERSION, Replays, Rights, TicketLogin, UserChange,
};
use crate::backup::records::hold_history;
use crate::change::{Change, Envelope};
use crate::codec::{Codec, decode_stored};
use crate::decided::leases_of;
use crate::flaws::MaintenanceFlaw;
use crate::node::{Applied, Refusal, Reply};
use crate::replica::batch::Batch;
use crate::replica::failure::{Damaged, expect_engine, unless_damaged};
use crate::session::INTERNAL;
use crate::{MembershipAction, MembershipChange, times};

impl<K: Kv> State<K> {
    /// Applies the change of the entry at `index`, and returns the reply for its client. The
    /// operations on a divided keyspace are left to [`Sharding`](crate::replica::sharding).
    ///
    /// After `Damaged`, the entry waits for a repair and is applied again. So the session table
    /// records an operation only when it has met no damage: a member that waits for a repair may
    /// send the table in a snapshot.
    pub fn change(&mut self, index: Index, envelope: Envelope, batch: &mut Batch) -> Result<Reply, Damaged> {
        if self.is_barred_by_move(&envelope.change) {
            self.sessions.record(&envelope);
            return Ok(Reply::Refused(Refusal::Moving));
        }

        let (caller, operation) = match &envelope.change {
            Change::Move(change) => return self.change_move(&envelope, change, batch),
            Change::Store(operation) if envelope.origin == INTERNAL => (&Caller::Member, operation),
            Change::Store(operation) => (&Caller::Nobody, operation),
            Change::Guarded(caller, operation) => (caller, operation),
            _ => {
                // The session table is updated first, because giving up a shard flushes the store,
                // and a flush records this entry as applied. After a crash the table would
                // otherwise lack a change that is not applied again.
                self.sessions.record(&envelope);
                return Ok(self.change_metadata(index, envelope.origin, envelope.change, batch));
            }
        };

        let reply = self.operate(index, caller, operation, batch)?;
        self.sessions.record(&envelope);
        Ok(reply)
    }

    /// Applies a change that is no operation on keys and no step of a move. The store has its
    /// metadata in memory too, so these changes meet no damage.
    fn change_metadata(&mut self, index: Index, origin: NodeId, change: Change, batch: &mut Batch) -> Reply {
        if let Change::Membership(Some(caller), _)
        | Change::Cluster(Some(caller), _)
        | Change::FurtherLearner { caller, .. }
        | Change::Votes(caller, _)
        | Change::Shards(caller, _) = &change
            && let Err(error) = self.permits_all(caller)
        {
            return Reply::Denied(error);
        }

        let learners_max = change.learners_max();
        let State { store, cluster, .. } = self;
        match change {
            Change::Store(_) | Change::Guarded(..) | Change::Move(_) => {
                unreachable!("operations are applied to the keys")
            }
            // Only a divided keyspace has decisions. Here one has no effect.
            Change::Decided(caller, _) => return completed_or_denied(self.permits_all(&caller)),
            Change::Users(caller, change) => return self.change_users(&caller, change, &mut batch.applied),
            Change::TicketLogin(login) => {
                return completed_or_denied(self.log_in(*login, &mut batch.applied));
            }
            Change::Membership(_, change) | Change::FurtherLearner { change, .. } => {
                return self.change_members(index, change, learners_max);
            }
            Change::Shards(_, change) => return self.change_shards(index, change, batch),
            Change::LeaseCheckpoint(leases) => self.checkpoint_leases(leases, &mut batch.applied),
            Change::Time(Some(mark)) => expect_engine(times::add(store, mark, self.config.maintenance_flaw)),
            Change::Time(None) => expect_engine(times::clear(store)),
            Change::Backup(change) => {
                // The change may release retained history, which then has to be swept.
                self.compacting |= store.is_sweep_held();
                expect_engine(change.apply(store));
                if self.config.maintenance_flaw != Some(MaintenanceFlaw::SweepIgnoresBackups) {
                    expect_engine(hold_history(store));
                }
            }
            Change::Publish(attributes) => cluster.publish(store, attributes),
            Change::Votes(_, change) => cluster.change_votes(store, index, change),
            Change::Cluster(_, change) => {
                let change = self.screen_comparison(change);
                self.cluster.change(&mut self.store, &self.point, origin, change);
            }
            Change::Compared { at, sums, .. } => cluster.compare_shards(store, origin, at, &sums),
        }
        Reply::Completed
    }

    /// Checks that a caller may do an operation as of the present entry. `lease_keys` returns the
    /// keys that count as attached to a lease.
    pub fn permits(
        &self,
        caller: &Caller,
        operation: &Operation,
        lease_keys: &dyn Fn(LeaseId) -> Vec<Bytes>,
    ) -> Result<(), AuthError> {
        if !self.auth.version().enabled {
            return Ok(());
        }
        self.rights(caller)?.check(operation, lease_keys)
    }

    /// Checks that a caller may do everything.
    fn permits_all(&self, caller: &Caller) -> Result<(), AuthError> {
        self.auth.rights(caller)?.all()
    }

    fn rights(&self, caller: &Caller) -> Result<Rights<'_>, AuthError> {
        match caller {
            Caller::User { name, .. } if self.config.flaws.outdated_logins_count => {
                self.auth.rights(&Caller::certified(name))
            }
            caller => self.auth.rights(caller),
        }
    }

    /// Whether an operation needs the permission to write the keys of its leases.
    pub fn needs_lease_check(&self, caller: &Caller, operation: &Operation) -> bool {
        self.auth.rights(caller).is_ok_and(|rights| rights.all().is_err()) && !leases_of(operation).is_empty()
    }

    /// Does an operation, if its caller may.
    fn operate(
        &mut self,
        index: Index,
        caller: &Caller,
        operation: &Operation,
        batch: &mut Batch,
    ) -> Result<Reply, Damaged> {
        // `permits` asks for the keys of a lease, and fails if the caller may not write one of
        // them. So the callback returns only the first such key, or none. It cannot return an
        // error, so damage is noted aside.
        let has_met_damage = Cell::new(false);
        let denied_keys = |lease| match self.denied_lease_key(index, caller, operation, lease) {
            Ok(key) => Vec::from_iter(key),
            Err(Damaged) => {
                has_met_damage.set(true);
                Vec::new()
            }
        };
        let permitted = self.permits(caller, operation, &denied_keys);
        if has_met_damage.get() {
            return Err(Damaged);
        }
        if let Err(error) = permitted {
            self.tally.count(operation, None, 0);
            self.note_outcome(FirstOutcome::Unchanged);
            return Ok(Reply::Denied(error));
        }

        // A planted bug applies entries again, and the store takes only ascending indexes.
        let is_repeated = self.config.flaws.apply_again_after_restart;
        let index = if is_repeated { index.0.max(self.store.applied_index() + 1) } else { index.0 };
        let before = self.store.revision();
        let done = self.with_first_outcome(|store| store.apply(index, operation, batch.events()))?;
        let after = self.store.revision();
        assert!(
            after == before || after == before + 1,
            "expected revision {before} or the next one after entry {index}, found {after}"
        );

        let outcome =
            if after == before { FirstOutcome::Unchanged } else { FirstOutcome::of_change(&done.outcome) };
        self.note_outcome(outcome);
        Ok(self.note_effects(operation, done, batch))
    }

    /// The first key of a lease that the caller of an entry may not write.
    ///
    /// A lease may still list a lost key that a large deletion has removed. A sound store would
    /// permit the operation then, so such a key alone is no reason to deny it.
    fn denied_lease_key(
        &self,
        index: Index,
        caller: &Caller,
        operation: &Operation,
        lease: LeaseId,
    ) -> Result<Option<Bytes>, Damaged> {
        let Ok(rights) = self.rights(caller) else { return Ok(None) };
        let seek = |from: &[u8]| unless_damaged(self.store.first_lease_key(lease, from));
        let Some(key) = rights.first_denied(Access::Write, seek)? else { return Ok(None) };
        if !self.store.may_be_deleted_unseen(&key) {
            return Ok(Some(key));
        }

        // This store cannot tell whether the key still exists. If the entry was applied before a
        // crash, its first outcome shows whether it was permitted then. But `Unchanged` shows
        // nothing for a revocation, because a permitted one of a lease without keys takes no
        // revision either. An entry that is applied for the first time is denied if the store
        // refuses all that depends on lost data. In any other case the entry waits for a repair.
        let is_revocation = matches!(operation, Operation::LeaseRevoke { .. });
        match self.first_outcome(index) {
            FirstOutcome::Changed { .. } => Ok(None),
            FirstOutcome::Unchanged if !is_revocation => Ok(Some(key)),
            FirstOutcome::None if self.store.tolerance() == Tolerance::Refusing => Ok(Some(key)),
            _ => Err(Damaged),
        }
    }

    /// Applies the operation of the present entry. If the entry was applied before a crash, the
    /// store is told its outcome then, so that damage cannot make it end differently.
    pub fn with_first_outcome<T>(
        &mut self,
        apply: impl FnOnce(&mut Store<K>) -> Result<T, StoreError>,
    ) -> Result<T, Damaged> {
        self.store.set_first_outcome(self.first_outcome(self.point.index));
        let applied = apply(&mut self.store);
        self.store.set_first_outcome(FirstOutcome::None);
        unless_damaged(applied)
    }

    /// What an entry did when it was first applied.
    pub fn first_outcome(&self, index: Index) -> FirstOutcome {
        self.outcomes.of(index, &self.store, &self.config)
    }

    /// Records the outcome of the present entry.
    pub fn note_outcome(&mut self, outcome: FirstOutcome) {
        self.outcomes.note(self.point.last_included(), outcome);
    }

    /// Counts an applied operation, and keeps its effects for watches and for the node.
    pub(super) fn note_effects(
        &mut self,
        operation: &Operation,
        done: mvcc::Applied,
        batch: &mut Batch,
    ) -> Reply {
        self.tally.count(operation, done.outcome.as_ref().ok(), self.store.last_revoked_keys());
        match (operation, &done.outcome) {
            (Operation::LeaseRevoke { id }, Ok(_)) => batch.applied.leases.push((*id, None)),
            (_, Ok(Outcome::LeaseGrant { id, ttl_seconds })) => {
                batch.applied.leases.push((*id, Some(seconds(*ttl_seconds))));
                self.track_lease(*id);
                // A checkpoint in this batch belonged to an earlier lease with this id.
                batch.applied.checkpoints.entry(*id).and_modify(|remaining| *remaining = None);
            }
            (Operation::Compact { .. }, Ok(_)) => {
                self.compacting = true;
                self.drop_holds_without_room();
            }
            _ => {}
        }

        // A large deletion has written a range tombstone, which the sweep has to expand.
        self.compacting |= done.later.is_some();
        batch.add_revision(done.revision, done.events, done.later);
        Reply::Applied { revision: done.revision, outcome: done.outcome }
    }

    /// Records the seconds that remain of each lease. 0 gives a lease its full time again.
    pub(super) fn checkpoint_leases(&mut self, leases: Vec<(LeaseId, u64)>, applied: &mut Applied) {
        for (id, remaining) in leases {
            let remaining = i64::try_from(remaining).ok().filter(|remaining| *remaining > 0);
            expect_engine(self.store.checkpoint_lease(id, remaining));
            applied.checkpoints.insert(id, remaining.map(seconds));
        }
    }

    fn change_users(&mut self, caller: &Caller, change: UserChange, applied: &mut Applied) -> Reply {
        let before = self.auth.version();
        match self.auth.change(caller, change) {
            Ok(login) => applied.logins.extend(login),
            Err(error) => return Reply::Denied(error),
        }
        if self.auth.version() != before {
            self.store_users();
        }
        Reply::Completed
    }

    pub(super) fn store_users(&mut self) {
        self.store.set_meta(META_VERSION, Some(self.auth.version().to_bytes()));
        self.store.set_meta(META_STATE, Some(self.auth.to_bytes()));
    }

    /// Logs a user in with a Kerberos ticket, unless its authenticator has been used before.
    fn log_in(&mut self, login: TicketLogin, applied: &mut Applied) -> Result<(), AuthError> {
        let accepted =
            self.auth.log_in(login.token.clone().unwrap_or_default(), login.user.clone(), login.checked)?;

        // The cache of used authenticators is spread over several records of the metadata.
        let name = login.record();
        let stored = self.store.meta(&name).and_then(|stored| decode_stored(stored, "authenticators"));
        let mut replays: Replays = expect_engine(stored).unwrap_or_default();
        replays.admit(&login)?;
        self.store.set_meta(&name, Some(replays.to_bytes()));

        if login.token.is_some() {
            applied.logins.push(accepted);
        }
        Ok(())
    }

    /// Changes the members, and the shards with them. A removal that could lose keys is refused.
    fn change_members(&mut self, index: Index, change: MembershipChange, learners_max: usize) -> Reply {
        if let Err(error) = self.map.check(&change.action) {
            return Reply::ShardError(error);
        }

        let is_promotion = matches!(change.action, MembershipAction::Promote(_));
        let changed = self.cluster.change_list(&mut self.store, index, change, learners_max);
        self.tally.promotions += u64::from(is_promotion && changed.is_ok());

        if changed.is_ok() {
            self.follow_members(index);
        }
        // This only drops the intents about former members.
        self.change_intents(|_, _| {});
        Reply::Membership(changed)
    }
}

fn completed_or_denied(result: Result<(), AuthError>) -> Reply {
    match result {
        Ok(()) => Reply::Completed,
        Err(error) => Reply::Denied(error),
    }
}
