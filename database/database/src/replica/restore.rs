//! Makes the replica of a new cluster from a copy of another cluster's store.
//!
//! The copy has the position and the members of its cluster. Keys, leases and revisions stay. The
//! new cluster continues from the same index and term, with its own members. The attributes and
//! sessions of the former members are removed, and all logins end. Every member of the new cluster
//! must be made from the same copy, or their logs would begin at different entries. The former
//! members must not run at the same time under the same cluster identity.
//!
//! The copy of a divided keyspace is its shared state and the pages of its shards
//! ([`backup`](crate::backup)). The new cluster has none of the old shards. Its keyspace is whole,
//! unless each of its members is given the same [`Division`].
//!
//! [`Importing`] does the same with the history of another database. Both end in a [`Founding`],
//! which takes last changes before the replica is complete.

mod repetition;

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::{self as raft, Index, SnapshotMeta, Term};
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{
    ClearCursor, CopyPage, Events, Importer, InPlace, Installer, KeyChange, LeaseId, Operation, Revision,
    Store, StoreError, Sweep,
};

pub use self::repetition::Repetition;
use crate::auth::{AuthError, AuthState, Caller, META_STATE, META_VERSION, UserChange, auth_of};
use crate::backup::{PageOrder, records};
use crate::codec::Codec;
use crate::level::too_new;
use crate::metadata::{
    self, META_CLUSTER, META_HELD, META_MEMBERS, META_MEMBERSHIP, META_POINT, META_SESSIONS, META_UNHELD,
    held_keys_of, is_local,
};
use crate::move_state::named_grants::META_GRANTS;
use crate::move_state::{GUESSED_TTL, META_MOVE, META_PROOFS, UNKNOWN_TTL};
use crate::shard_map::{
    Division, KeySample, META_ABANDONED, META_COMPARISON, META_INTENTS, META_SHARDS, SpanSet,
};
use crate::{Level, ListedMember, MemberList};

/// The most entries that one step of a clearing or of a sweep visits.
const CLEAR_ENTRIES_MAX: usize = 16_384;

/// Receives the copy of another cluster's store, chunk by chunk.
pub struct Restoring<K: Kv> {
    store: Store<K>,
    /// Takes the chunks. It is `None` once the shared state of a divided keyspace is installed.
    installer: Option<Installer<K::Staging>>,
    /// The progress of the pages that follow a shared state; `None` until one is installed.
    pages: Option<PageOrder>,
    /// The keys that are taken from the pages.
    kept: SpanSet,
    /// Always true, except with the known bug of [`Restoring::keep_logins`].
    ends_logins: bool,
}

/// The result of [`Restoring::finish`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The position where the new cluster's log begins, with its members.
    pub point: SnapshotMeta,
    /// The store's revision, from which the new cluster goes on.
    pub revision: Revision,
}

impl<K: Kv> Restoring<K> {
    /// Begins on an empty engine.
    ///
    /// # Errors
    /// When the engine cannot be used.
    pub fn begin(engine: K) -> Result<Self, StoreError> {
        let mut store = Store::open(engine)?;
        let installer = Some(store.begin_install()?);
        Ok(Restoring { store, installer, pages: None, kept: SpanSet::all(), ends_logins: true })
    }

    /// Takes only the keys that `member` holds in `division` from the pages of a divided keyspace,
    /// so that the others never need room. Call it before the first chunk, and later
    /// [`Founding::divide`] with the same arguments.
    pub fn keep_part(&mut self, division: &Division, member: NodeId) {
        self.kept = division.keys_of(member);
    }

    /// A known bug, switched on by tests: logins of the original count in the new cluster.
    #[doc(hidden)]
    pub fn keep_logins(&mut self) {
        self.ends_logins = false;
    }

    /// Adds the next chunk of [`View::snapshot_chunk`](synod_storage::mvcc::View::snapshot_chunk),
    /// or the next chunk or page of a [divided keyspace](crate::backup); true if it was the last.
    ///
    /// # Errors
    /// When the chunk is damaged or is not the next one of this copy.
    pub fn accept(&mut self, chunk: &Bytes) -> Result<bool, StoreError> {
        if let Some(pages) = &mut self.pages {
            let page = CopyPage::of(chunk)?;
            pages.advance(&page)?;
            for span in self.kept.spans().iter().filter(|span| span.overlaps(&page.span)) {
                self.store.import_decoded(page.within(span))?;
            }
            self.store.flush()?;
            return Ok(pages.wanted().is_none());
        }

        let Some(installer) = &mut self.installer else { return Ok(false) };
        let is_last = installer.accept(chunk)?;
        if !is_last {
            return Ok(false);
        }
        let Some(installer) = self.installer.take_if(|installer| installer.is_shared()) else {
            return Ok(true);
        };

        // The shared state of a divided keyspace is complete, and its pages follow.
        let revision = self.store.install_shared(installer, is_local)?;
        // The sweep is finished first. Then the pages' compacted versions are written once, and not
        // into the log of changes too.
        while self.store.compact_step(1)? == Sweep::Unfinished {}
        self.pages = Some(PageOrder::new(self.store.compacted(), revision));
        Ok(false)
    }

    /// Makes the copy a replica of the cluster with this `configuration`, durably.
    ///
    /// # Errors
    /// When a chunk is missing, the copy is not from a replica, or the engine fails.
    pub fn finish(self, configuration: raft::Configuration) -> Result<Restored, StoreError> {
        self.into_founding()?.finish(configuration)
    }

    /// As [`Restoring::finish`], but returns the engine, on which a replica can be opened.
    ///
    /// # Errors
    /// As [`Restoring::finish`].
    pub fn finish_into_engine(self, configuration: raft::Configuration) -> Result<K, StoreError> {
        self.into_founding()?.complete(configuration).map(|(_, store)| store.into_engine())
    }

    /// Installs the copy, for more changes before it becomes a replica.
    ///
    /// # Errors
    /// As [`Restoring::finish`].
    pub fn into_founding(self) -> Result<Founding<K>, StoreError> {
        let Restoring { mut store, installer, pages, kept, ends_logins } = self;
        let held = match installer {
            Some(installer) => {
                store.install(installer)?;
                SpanSet::all()
            }
            None if pages.is_some_and(|pages| pages.wanted().is_none()) => kept,
            None => return Err(StoreError::Snapshot("its last page is missing".to_owned())),
        };
        if held_keys_of(&store.view())?.is_some_and(|held| held != SpanSet::all()) {
            return Err(StoreError::Snapshot(
                "it has only one member's part of a divided keyspace".to_owned(),
            ));
        }

        let point = store.meta(META_POINT)?.and_then(metadata::decode_point);
        let Some((SnapshotMeta { index, term, .. }, level)) = point else {
            return Err(StoreError::Snapshot("it does not say how far its group had come".to_owned()));
        };
        if level > Level::NEWEST {
            return Err(StoreError::Snapshot(too_new("it", level)));
        }
        let auth = auth_of(&store.view())?;
        Ok(Founding { store, auth, index, term, ends_logins, members: None, held, division: None })
    }
}

/// A store with all its keys that is about to become a replica. Its changes are durable only when
/// it is finished.
pub struct Founding<K: Kv> {
    store: Store<K>,
    auth: AuthState,
    /// The index and the term of the entry after which the new cluster's log begins.
    index: Index,
    term: Term,
    ends_logins: bool,
    /// The first list of members, if [`Founding::list_members`] has given one.
    members: Option<BTreeMap<NodeId, ListedMember>>,
    /// The keys that the store has.
    held: SpanSet,
    /// The shards of the new cluster; `None` for a whole keyspace.
    division: Option<Division>,
}

impl<K: Kv> Founding<K> {
    /// Whether the users and roles permit an operation to `caller`.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn permits(&self, caller: &Caller, operation: &Operation) -> Result<bool, StoreError> {
        // The check takes a closure that cannot fail, so an error of the store is kept aside.
        let failure = Cell::new(None);
        let lease_keys = |id| {
            self.store.lease_keys(id).unwrap_or_else(|error| {
                failure.set(Some(error));
                Vec::new()
            })
        };
        let permitted = self.auth.rights(caller).and_then(|rights| rights.check(operation, &lease_keys));
        match failure.take() {
            Some(error) => Err(error),
            None => Ok(permitted.is_ok()),
        }
    }

    /// Applies an operation from the log of the original database. If the store refuses it, as any
    /// database with this API would, that is no error and changes nothing.
    ///
    /// # Errors
    /// When the engine fails, or the operation exceeds a limit of this store.
    pub fn apply(&mut self, operation: &Operation) -> Result<(), StoreError> {
        self.index = Index(self.index.0 + 1);
        match self.store.apply(self.index.0, operation, Events::Skip)?.outcome {
            Ok(_)
            | Err(
                StoreError::Compacted { .. }
                | StoreError::FutureRevision { .. }
                | StoreError::KeyNotFound
                | StoreError::LeaseNotFound(_)
                | StoreError::LeaseExists(_),
            ) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Raises the revision and compacts all history, as [`Store::bump_revision`]. A later
    /// [sample](Founding::sample) has only the present keys.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] when there is no such revision, or when the engine fails.
    pub fn bump_revision(&mut self, amount: u64) -> Result<(), StoreError> {
        self.store.bump_revision(amount)?;
        self.store.flush()
    }

    /// Gives the cluster a list of members from its beginning. A cluster with learners needs one.
    pub fn list_members(&mut self, members: BTreeMap<NodeId, ListedMember>) {
        self.members = Some(members);
    }

    /// A sample of the store's keys, for [`Division::new`].
    ///
    /// # Errors
    /// When the engine fails.
    pub fn sample(&self) -> Result<KeySample, StoreError> {
        let mut sample = KeySample::default();
        self.store.view().changes(|change| {
            sample.add(&change);
            Ok::<(), StoreError>(())
        })?;
        Ok(sample)
    }

    /// Divides the cluster's keyspace, and removes the keys that `member` does not hold.
    ///
    /// # Errors
    /// When the engine fails.
    ///
    /// # Panics
    /// If [`Restoring::keep_part`] has skipped keys that `member` holds.
    pub fn divide(&mut self, division: Division, member: NodeId) -> Result<(), StoreError> {
        let own = division.keys_of(member);
        let lacked = own.without(&self.held);
        assert!(lacked.spans().is_empty(), "expected all of the member's keys, found none of {lacked:?}");

        let foreign = self.held.without(&own);
        let mut cursor = ClearCursor::default();
        while self.store.clear_step(foreign.spans(), &mut cursor, CLEAR_ENTRIES_MAX)? == Sweep::Unfinished {}
        self.held = own;
        self.division = Some(division);
        Ok(())
    }

    /// As [`Founding::finish`], but also returns the engine, on which a replica can be opened.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn finish_with_engine(self, configuration: raft::Configuration) -> Result<(Restored, K), StoreError> {
        self.complete(configuration).map(|(restored, store)| (restored, store.into_engine()))
    }

    /// Makes the store a replica of the cluster with this `configuration`, durably.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn finish(self, configuration: raft::Configuration) -> Result<Restored, StoreError> {
        self.complete(configuration).map(|(restored, _)| restored)
    }

    /// Replaces the metadata of the former cluster by that of the new one, and makes the store
    /// durable.
    fn complete(self, configuration: raft::Configuration) -> Result<(Restored, Store<K>), StoreError> {
        let Founding { mut store, mut auth, index, term, ends_logins, members, held, division } = self;
        assert!(division.is_some() || held.covers(&Span::ALL), "expected all keys, found only {held:?}");
        let point = SnapshotMeta { index, term, configuration };
        let list = members.map(|members| MemberList { version: index, members, ..MemberList::default() });

        let has_users = auth.users().chain(auth.roles()).next().is_some();
        if ends_logins {
            auth.end_logins_of_original();
        }
        store.set_meta(META_VERSION, Some(auth.version().to_bytes()));
        store.set_meta(META_STATE, Some(auth.to_bytes()));

        // The entries that needed a higher level are not part of the new cluster. Users, roles and
        // checkpoints of leases stay, and a program that does not know them must not open the
        // store.
        let has_checkpoints = !store.view().lease_checkpoints()?.is_empty();
        let level = if division.is_some() {
            Level::SHARDS
        } else if has_checkpoints {
            Level::LEASE_CHECKPOINTS
        } else if list.is_some() {
            Level::MEMBERS
        } else if has_users {
            Level::AUTH
        } else {
            Level::FIRST
        };
        store.set_meta(META_POINT, Some(metadata::encode_point(&point, level)));

        store.set_meta(META_HELD, division.as_ref().map(|_| held.to_bytes()));
        store.set_meta(META_SHARDS, division.map(|division| division.map(index).to_bytes()));
        store.set_meta(META_UNHELD, None);
        store.set_meta(META_COMPARISON, None);
        store.set_meta(META_ABANDONED, None);
        store.set_meta(META_INTENTS, None);

        forget_move(&mut store)?;
        records::inherit(&mut store)?;
        crate::moving::witness::clear(&mut store);

        store.set_meta(META_CLUSTER, None);
        store.set_meta(META_SESSIONS, None);
        store.set_meta(META_MEMBERS, None);
        store.set_meta(META_MEMBERSHIP, list.map(|list| list.to_bytes()));

        store.flush()?;
        store.persist()?;
        Ok((Restored { point, revision: store.revision() }, store))
    }
}

/// Removes the state of a move or a standby. No source will tell the unknown times of its leases
/// any more, so they are guessed.
fn forget_move<K: Kv>(store: &mut Store<K>) -> Result<(), StoreError> {
    if store.meta(META_MOVE)?.is_none() {
        return Ok(());
    }
    for (id, ttl, _) in store.present_leases()? {
        if ttl == UNKNOWN_TTL {
            store.set_lease(id, Some(GUESSED_TTL))?;
        }
    }
    store.set_meta(META_MOVE, None);
    store.set_meta(META_PROOFS, None);
    store.set_meta(META_GRANTS, None);
    Ok(())
}

/// Takes another database's history.
pub struct Importing<K: Kv> {
    importer: Importer<InPlace<K>>,
    auth: AuthState,
}

impl<K: Kv> Importing<K> {
    /// Begins on an empty engine, or continues an interrupted import of the same history: see
    /// [`Importing::last_change`]. `compacted` is the compacted revision, 0 for none.
    ///
    /// # Errors
    /// When the engine cannot be used, or there is no such revision.
    pub fn begin(engine: K, compacted: Revision) -> Result<Self, StoreError> {
        Ok(Importing { importer: Importer::in_place(engine, compacted)?, auth: AuthState::default() })
    }

    /// The revision of the last change that was added, and its index in that revision. If there is
    /// one, all leases were added too. Users and roles have to be made again after an interruption.
    pub fn last_change(&self) -> Option<(Revision, u32)> {
        self.importer.last_change()
    }

    /// Makes all that was added durable, so that a later import continues from here.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn persist(&mut self) -> Result<(), StoreError> {
        self.importer.persist()
    }

    /// Whether a change by `caller` would alter the users and roles that were made.
    pub fn alters_users(&self, caller: &Caller, change: UserChange) -> bool {
        let before = &self.auth;
        let mut after = before.clone();
        if after.change(caller, change).is_err() {
            return false;
        }
        after.version().enabled != before.version().enabled
            || before.users().chain(after.users()).any(|name| before.user(name) != after.user(name))
            || before.roles().chain(after.roles()).any(|name| before.role(name) != after.role(name))
    }

    /// Adds a lease. All leases come before the keys that are attached to them.
    ///
    /// # Errors
    /// When the lease is there already, or the engine fails.
    pub fn grant(&mut self, id: LeaseId, ttl_seconds: i64) -> Result<(), StoreError> {
        self.importer.grant(id, ttl_seconds)
    }

    /// Makes users and roles by these changes, for a database whose users had reached this
    /// `revision`. Tokens that it has signed are not valid in the new cluster.
    ///
    /// # Errors
    /// Returns the error of the first change that does not fit the earlier ones.
    pub fn make_users(&mut self, revision: u64, changes: Vec<UserChange>) -> Result<(), AuthError> {
        self.auth = AuthState::made_by(revision, changes)?;
        Ok(())
    }

    /// Adds the next change, in the order of revisions.
    ///
    /// # Errors
    /// When it does not fit those before, or the engine fails.
    pub fn add(&mut self, change: &KeyChange) -> Result<(), StoreError> {
        self.importer.add(change)
    }

    /// Makes the history a replica of the cluster with this `configuration`, durably. The cluster's
    /// log begins at `index` and `term`: those of the other database's log, so that members that
    /// are made from different copies can be distinguished.
    ///
    /// # Errors
    /// When the engine fails, or there is no such revision.
    pub fn finish(
        self,
        revision: Revision,
        point: (Index, Term),
        configuration: raft::Configuration,
    ) -> Result<Restored, StoreError> {
        self.into_founding(revision, point)?.finish(configuration)
    }

    /// Ends the history as [`Importing::finish`] does, and allows more changes before the end.
    ///
    /// # Errors
    /// As [`Importing::finish`].
    pub fn into_founding(
        self,
        revision: Revision,
        (index, term): (Index, Term),
    ) -> Result<Founding<K>, StoreError> {
        let store = self.importer.into_store(revision, index.0)?;
        Ok(Founding {
            store,
            auth: self.auth,
            index,
            term,
            ends_logins: true,
            members: None,
            held: SpanSet::all(),
            division: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use synod_machine::{Mono, Output, Worker};
    use synod_storage::kv::MemoryKv;
    use synod_storage::mvcc::{KeyValue, SnapshotCursor};

    use super::*;
    use crate::auth::{Caller, UserChange};
    use crate::change::{Change, Envelope};
    use crate::node::Job;
    use crate::raft::{Entry, Index, Payload, Term};
    use crate::replica::{Replica, ReplicaConfig};

    const ME: NodeId = NodeId(1);

    fn replica(engine: MemoryKv) -> Replica<MemoryKv> {
        let bootstrap = raft::Configuration::of([ME]);
        Replica::open(ReplicaConfig::new(ME, bootstrap), engine).unwrap()
    }

    /// Members that are restored from a growing backup keep different parts of its history.
    #[test]
    fn compacted_history_does_not_decide_how_the_keys_are_divided() {
        let [all, present] = [0, 20].map(|compacted| {
            let mut importing = Importing::begin(MemoryKv::new(), compacted).unwrap();
            for revision in (2..=20).filter(|revision| *revision >= 12 || compacted == 0) {
                let (create_revision, version) =
                    if revision <= 12 { (2, revision - 1) } else { (revision, 1) };
                let key = Bytes::from(format!("{create_revision:02}"));
                let value = Bytes::from(vec![0; if revision < 12 { 1 << 20 } else { 100 }]);
                let kv = KeyValue { key, value, create_revision, mod_revision: revision, version, lease: 0 };
                importing.add(&KeyChange { kv, sub_revision: 0, deleted: false }).unwrap();
            }
            let mut founding = importing.into_founding(20, (Index(1), Term(1))).unwrap();
            founding.bump_revision(1).unwrap();
            Division::new(&founding.sample().unwrap(), &[ME, NodeId(2)].into(), 1)
        });
        assert_eq!(all, present);
    }

    // Guarantee (users): A version without support for users refuses a store that has users.
    /// Otherwise an older program would open the store, and let any client read it.
    #[test]
    fn a_copy_with_users_needs_a_program_that_knows_them() {
        let add = UserChange::AddUser { name: "ann".to_owned(), password: None };
        let with_user = Change::Users(Caller::Member, add);
        for (change, expected) in
            [(with_user, Level::AUTH), (Change::Publish(Default::default()), Level::FIRST)]
        {
            let envelope = Envelope { origin: ME, boot: 1, sequence: 1, floor: 0, change }.encode();
            let entry = Entry { term: Term(1), index: Index(1), payload: Payload::Command(envelope) };
            let mut copied = replica(MemoryKv::new());
            let job = Job::Apply { boot: 1, entries: vec![entry] };
            copied.work(Mono::ZERO, job, &mut Output::default());
            let chunk = copied.view().snapshot_chunk(&SnapshotCursor::default(), 1 << 20).unwrap();
            let mut restoring = Restoring::begin(MemoryKv::new()).unwrap();
            assert!(restoring.accept(&chunk.bytes).unwrap(), "it fits into one piece");
            let restored = replica(restoring.finish_into_engine(raft::Configuration::of([ME])).unwrap());
            assert_eq!(restored.auth().user("ann"), copied.auth().user("ann"));
            assert_eq!(restored.cluster().level, expected);
        }
    }
}
