//! Executes an operation: reads, compares, puts, deletes and leases.
//!
//! An operation sees the changes of earlier operations and writes to the overlay, the store's write
//! buffer. All its changes have one revision, the next of the store, and are numbered within it. If
//! it fails halfway, the caller rolls back its changes.
//!
//! Transactions follow etcd. First *all* compares, nested ones included, are evaluated on the state
//! before. Their results are the *path*: for each transaction that runs, whether it succeeds. Then
//! every put and range on the chosen path is checked on that same state. Then the operations run in
//! order, and later ones see the changes of earlier ones.
//!
//! A change replaces the key's entry in `Current`, and adds an entry to `Log` with a pointer to the
//! previous version (`versions.rs`, `record.rs`). If `Log` lacks that version, it moves to `Past`.
//!
//! In a damaged store, the [`Tolerance`] may let an operation go on without data. Tolerances are
//! compared by their order, which is `Strict < Lenient < LastCopy < Refusing`.
//! - From `Lenient` on, it may supersede a version whose damaged value it has left *unread*.
//! - From `LastCopy` on, it may *pass* a gap, a span in which keys may be missing. It then changes
//!   keys there as if none were missing. Reads within `without_guesses` still fail in a gap.
//!
//! The operation notes both in its *concessions*, which the store settles afterwards
//! (`concessions.rs`). If the answer lacks data that the client has asked for, it is noted as
//! `incomplete`. The client then gets an error, although the change is made.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, VecDeque},
};

use bytes::Bytes;

use super::{
    Compare, CompareResult, CompareTarget, DeleteRequest, DeleteResponse, Event, EventKind, KeyRange,
    KeyValue, LeaseId, PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseOp, Revision,
    StoreError, Tolerance, TxnRequest, TxnResponse,
    accounting::{LEASE_BYTES, deletion_bytes, version_bytes},
    check::check_key,
    key_counts::CountChange,
    overlay::Overlay,
    range::range,
    range_tombstones::LiveReader,
    record::{
        LoggedChange, Position, Version, VersionPointer, attachment_key, damaged, lease_key, milestone_key,
        split_lease_key,
    },
    state::{State, Window},
    version_cache::Reading,
    versions::{as_damage, expand_key, newest_version, newest_without_value, supersede},
};
use crate::kv::{Direction, Entry, Head, HeadReader, Reader, Space, Span};

/// The lease of a key that has none.
const NO_LEASE: LeaseId = 0;

/// An operation while it is executed.
pub(super) struct Execution<'a, K> {
    overlay: &'a mut Overlay<K>,
    /// The state before the operation.
    before: State,
    /// The number of changes so far.
    changes: u32,
    /// In a divided keyspace, the number of the present step (`parts.rs`). It is the sub-revision
    /// of all changes of that step. With `None`, the changes are numbered one by one.
    step: Option<u32>,
    /// The events so far; `None` if nobody wants them.
    events: Option<Vec<Event>>,
    /// The keys that were created or deleted, in order.
    created_or_deleted: Vec<CountChange>,
}

/// What an operation has done.
pub(super) struct Executed {
    /// The store's revision after the operation.
    pub revision: Revision,
    /// Empty if they were not collected.
    pub events: Vec<Event>,
    /// The keys that it has created or deleted, in order.
    pub created_or_deleted: Vec<CountChange>,
}

/// What a change does with the previous version of its key.
#[derive(Clone, Copy)]
enum PreviousUse {
    Unused,
    /// The client has asked for it, so it belongs in the answer.
    Returned,
    /// The change cannot be made without it, because it keeps the value or the lease.
    Required,
}

impl PreviousUse {
    /// For a change that can be made without it, and whose request has this `prev_kv`.
    fn returned_if(prev_kv: bool) -> Self {
        if prev_kv { Self::Returned } else { Self::Unused }
    }
}

impl<'a, K: Reader> Execution<'a, K> {
    pub fn new(overlay: &'a mut Overlay<K>, before: State, collect_events: bool) -> Self {
        let events = collect_events.then(Vec::new);
        Self { overlay, before, changes: 0, step: None, events, created_or_deleted: Vec::new() }
    }

    pub fn finish(self) -> Executed {
        if let Some(events) = &self.events {
            let changes = self.changes as usize;
            assert!(
                events.len() == changes,
                "expected an event for each of {changes} changes, found {}",
                events.len()
            );
        }

        let revision = self.revision();
        let mut events = self.events.unwrap_or_default();
        use_first_previous(&mut events);
        Executed { revision, events, created_or_deleted: self.created_or_deleted }
    }

    /// Makes `number` the sub-revision of the changes that follow.
    pub fn begin_step(&mut self, number: u32) {
        self.step = Some(number);
    }

    /// The number of events so far.
    pub fn event_count(&self) -> usize {
        self.events.as_ref().map_or(0, Vec::len)
    }

    /// The store's revision after the changes so far.
    fn revision(&self) -> Revision {
        if self.changes == 0 { self.before.revision } else { self.next_revision() }
    }

    /// The revision of this operation's changes.
    fn next_revision(&self) -> Revision {
        self.before.revision + 1
    }

    pub fn put(&mut self, request: &PutRequest) -> Result<PutResponse, StoreError> {
        check_key(&request.key)?;
        let reading = self.reading_for(request.ignore_value || request.prev_kv);
        // Both are the key's newest version: decoded, and encoded as in `Current`.
        let (previous, replaced) = self.newest(&request.key, reading)?.unzip();
        self.concede_for_put(request, previous.as_ref())?;
        // For a put on its own, etcd checks the lease before the key. In a transaction it does the
        // reverse, and `check_path_puts` has made both checks already.
        check_lease(&self.overlay.live(), request)?;
        check_previous(request, previous.as_ref())?;

        let key = &request.key;
        let version = self.next_version(request, previous.as_ref());
        let pointer = match (&previous, replaced) {
            (Some(previous), Some(replaced)) => {
                let bytes = version_bytes(key, previous) + replaced.omitted_bytes as i64;
                self.overlay.note_superseded(version.position, bytes);
                Some(supersede(self.overlay, &self.before, previous, replaced.bytes))
            }
            _ => {
                self.created_or_deleted.push(CountChange::created(key.clone()));
                None
            }
        };

        let previous_lease = previous.as_ref().map_or(NO_LEASE, |previous| previous.lease);
        if previous_lease != version.lease {
            self.detach(previous_lease, key);
            self.attach(version.lease, key);
        }
        self.write_version(key, &version, pointer);

        if self.events.is_none() && !request.prev_kv {
            return Ok(PutResponse { prev_kv: None });
        }
        let previous = previous.map(|previous| previous.into_key_value(key.clone()));
        if let Some(events) = &mut self.events {
            let kv = version.into_key_value(key.clone());
            events.push(Event { kind: EventKind::Put, kv, prev_kv: previous.clone() });
        }
        Ok(PutResponse { prev_kv: if request.prev_kv { previous } else { None } })
    }

    /// Notes the concessions of a put whose previous version is unread, or may be missing in a gap.
    /// It fails with the damage if the put cannot be made without what is lost.
    fn concede_for_put(
        &mut self,
        request: &PutRequest,
        previous: Option<&Version>,
    ) -> Result<(), StoreError> {
        if let Some(error) = self.unread_because(previous) {
            if request.ignore_value {
                return Err(error);
            }
            if request.prev_kv {
                self.overlay.concessions.incomplete = Some(error);
            }
        }
        if previous.is_none() {
            let needs_previous = request.ignore_value || request.ignore_lease;
            let previous_use = if needs_previous {
                PreviousUse::Required
            } else {
                PreviousUse::returned_if(request.prev_kv)
            };
            self.pass_missing(&request.key, previous_use)?;
        }
        Ok(())
    }

    /// Takes the next position, and returns the version that a put writes there.
    fn next_version(&mut self, request: &PutRequest, previous: Option<&Version>) -> Version {
        let value = match previous {
            Some(previous) if request.ignore_value => previous.value.clone(),
            _ => request.value.clone(),
        };
        let lease = match previous {
            Some(previous) if request.ignore_lease => previous.lease,
            _ => request.lease,
        };
        let position = self.next_position();
        Version {
            position,
            create_revision: previous.map_or(position.main, |previous| previous.create_revision),
            version: previous.map_or(1, |previous| previous.version + 1),
            lease,
            value,
        }
    }

    /// Writes a key's new version to `Current` and `Log`, and counts its bytes. `pointer` leads to
    /// the previous version. Some changes also get a *milestone*, which shortens the search for old
    /// versions.
    fn write_version(&mut self, key: &Bytes, version: &Version, pointer: Option<VersionPointer>) {
        if let Some(pointer) = pointer
            && version.leaves_milestone()
        {
            self.overlay.put(
                Space::Milestone,
                milestone_key(key, version.position),
                pointer.encode_milestone(),
            );
        }
        let encoded = LoggedChange::encode_put(&mut self.overlay.arena, pointer, key, version);
        self.overlay.put_encoded(encoded);
        self.overlay.account(key, version_bytes(key, version));
    }

    pub fn delete(&mut self, request: &DeleteRequest) -> Result<DeleteResponse, StoreError> {
        let mut prev_kvs = Vec::new();
        let mut deleted = 0;
        for (key, value) in self.live_versions(request)? {
            deleted += 1;
            let previous = self.delete_key(key, value, request.prev_kv)?;
            prev_kvs.extend(previous);
        }
        if !request.range.is_single() {
            self.pass_range(request);
        } else if deleted == 0 {
            self.pass_missing(&request.range.key, PreviousUse::returned_if(request.prev_kv))?;
        }
        // No key of the range exists any more, so a gap there can be closed.
        self.overlay.note_deleted(|| request.range.span());
        Ok(DeleteResponse { deleted, prev_kvs })
    }

    pub fn range(&mut self, request: &RangeRequest) -> Result<RangeResponse, StoreError> {
        // The stored counts of keys are updated only after the operation.
        let counts_are_current = self.created_or_deleted.is_empty();
        let window = Window { newest: self.revision(), counts_are_current, ..Window::of(&self.before) };
        // The read is `Strict`, so that its answer never takes a lost key for absent.
        let tolerance = std::mem::replace(&mut self.overlay.tolerance, Tolerance::Strict);
        let response =
            range(&self.overlay.live(), Window { gaps: Some(&self.overlay.gaps), ..window }, request);
        self.overlay.tolerance = tolerance;
        match response.map_err(|error| as_damage(error, &self.overlay.gaps)) {
            // The writes of the transaction do not depend on this read, so they may go on. The
            // empty response is only a placeholder in an incomplete answer.
            Err(error) if error.is_damage() && tolerance > Tolerance::Strict => {
                self.overlay.concessions.incomplete = Some(error);
                Ok(RangeResponse::default())
            }
            response => response,
        }
    }

    /// Ends a lease, and deletes its keys for which `is_held` is true.
    pub fn revoke(&mut self, id: LeaseId, is_held: impl Fn(&[u8]) -> bool) -> Result<(), StoreError> {
        if self.overlay.get(Space::Lease, &lease_key(id))?.is_none() {
            return Err(StoreError::LeaseNotFound(id));
        }
        let returns_previous = false;
        for key in attached_keys(&self.overlay.live(), id)?.into_iter().filter(|key| is_held(key)) {
            match self.newest(&key, self.reading_for(returns_previous))? {
                Some((version, value)) if version.lease == id => {
                    self.delete_key(key, value.bytes, returns_previous)?;
                }
                // A key that was lost and created again may have its old attachment, too.
                Some(_) => {}
                // The lease lists a key that has no version, so the key was lost.
                None => {
                    self.pass_missing(&key, PreviousUse::Unused)?;
                    self.overlay.note_deleted(|| KeyRange::key(key).span());
                }
            }
        }

        let has_lost_attachments = self.overlay.gaps.overlaps(Space::LeaseKey, &Span::prefix(lease_key(id)));
        if has_lost_attachments && !self.overlay.must_change_nothing() {
            // Any lost key may have had this lease.
            self.overlay.note_passed(|| Span::ALL);
            self.overlay.record_end_of_lease(id);
        }

        self.overlay.remove(Space::Lease, lease_key(id));
        self.overlay.sum_bytes -= LEASE_BYTES;
        Ok(())
    }

    pub fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse, StoreError> {
        fetch_compared(self.overlay, request, self.events.is_some());
        // A damaged store that repeats the operation may be told its path (`first_outcome.rs`).
        // Otherwise the path is empty so far, and the comparisons choose it.
        let mut path = VecDeque::from(self.overlay.first_path(request)?.unwrap_or_default());
        self.overlay.without_guesses(|overlay| {
            if path.is_empty() {
                choose_path(&overlay.live(), request, &mut path)?;
            }
            check_path_puts(&overlay.live(), request, &mut path.iter())
        })?;
        check_path_ranges(Window::of(&self.before), request, &mut path.iter())?;
        self.run_path(request, &mut path)
    }

    /// Notes a change of a key that was not found, if it may be missing in a gap.
    ///
    /// # Errors
    /// The damage, if the change cannot be made without the previous version.
    fn pass_missing(&mut self, key: &Bytes, previous_use: PreviousUse) -> Result<(), StoreError> {
        // With a lower tolerance, the read of such a key has failed already.
        if self.overlay.tolerance < Tolerance::LastCopy {
            return Ok(());
        }
        // The caller's read has taken a key in a gap for absent. This second read tells the two
        // cases apart: it fails in a gap, and succeeds if the key really does not exist.
        let Err(error) = self.overlay.without_guesses(|overlay| overlay.newest_head(key)) else {
            return Ok(());
        };
        match previous_use {
            PreviousUse::Required => return Err(error.into()),
            PreviousUse::Returned => self.overlay.concessions.incomplete = Some(error.into()),
            PreviousUse::Unused => {}
        }
        self.overlay.note_passed(|| KeyRange::key(key.clone()).span());
        Ok(())
    }

    /// Notes the deletion of a range, if keys may be missing there.
    fn pass_range(&mut self, request: &DeleteRequest) {
        if self.overlay.tolerance < Tolerance::LastCopy {
            return;
        }
        let span = request.range.span();
        if let Err(error) = self.overlay.gaps.check(Space::Current, &span) {
            if request.prev_kv {
                self.overlay.concessions.incomplete = Some(error.into());
            }
            self.overlay.note_passed(|| span);
        }
    }

    /// Runs the branch that the front of `path` chooses. Nested transactions take further choices.
    fn run_path(
        &mut self,
        request: &TxnRequest,
        path: &mut VecDeque<bool>,
    ) -> Result<TxnResponse, StoreError> {
        let (succeeded, operations) = branch(request, path.pop_front());
        let mut responses = Vec::with_capacity(operations.len());
        for operation in operations {
            let response = match operation {
                RequestOp::Range(request) => {
                    let response = self.range(request)?;
                    ResponseOp::Range { revision: self.revision(), response }
                }
                RequestOp::Put(request) => {
                    let response = self.put(request)?;
                    ResponseOp::Put { revision: self.revision(), response }
                }
                RequestOp::Delete(request) => {
                    let response = self.delete(request)?;
                    ResponseOp::Delete { revision: self.revision(), response }
                }
                RequestOp::Txn(request) => {
                    let response = self.run_path(request, path)?;
                    ResponseOp::Txn { revision: self.revision(), response }
                }
            };
            responses.push(response);
        }
        Ok(TxnResponse { succeeded, responses })
    }

    /// Deletes a key whose entry in `Current` is `replaced`. Returns that version if it is
    /// `wanted`.
    fn delete_key(
        &mut self,
        key: Bytes,
        replaced: Bytes,
        wanted: bool,
    ) -> Result<Option<KeyValue>, StoreError> {
        let version = Version::decode_current(replaced.clone()).map_err(damaged(Space::Current))?;
        let position = self.next_position();
        if wanted && let Some(error) = self.unread_because(Some(&version)) {
            self.overlay.concessions.incomplete = Some(error);
        }

        let pointer = supersede(self.overlay, &self.before, &version, replaced);
        self.detach(version.lease, &key);
        self.overlay.remove(Space::Current, key.clone());
        self.created_or_deleted.push(CountChange::deleted(key.clone()));
        self.overlay.put(Space::Milestone, milestone_key(&key, position), pointer.encode_milestone());
        // The deletions of one step share a position, so the user key moves into the key in `Log`.
        let (log_key, logged_key) = match self.step {
            Some(_) => (LoggedChange::expanded_log_key(position, &key), &[][..]),
            None => (position.key(), &key[..]),
        };
        self.overlay.put(Space::Log, log_key, LoggedChange::encode_delete(pointer, logged_key));
        self.overlay.account(&key, deletion_bytes(&key));

        if self.events.is_none() && !wanted {
            return Ok(None);
        }
        let previous = version.into_key_value(key.clone());
        if let Some(events) = &mut self.events {
            let kv = KeyValue { key, mod_revision: position.main, ..KeyValue::default() };
            events.push(Event { kind: EventKind::Delete, kv, prev_kv: Some(previous.clone()) });
        }
        Ok(wanted.then_some(previous))
    }

    /// The keys to delete, with their entries in `Current`.
    fn live_versions(&mut self, request: &DeleteRequest) -> Result<Vec<Entry>, StoreError> {
        let keys = &request.range;
        if keys.is_single() {
            let newest = self.newest(&keys.key, self.reading_for(request.prev_kv))?;
            return Ok(newest.map(|(_, value)| (keys.key.clone(), value.bytes)).into_iter().collect());
        }
        // These may be slices of blocks of tables, and keep the blocks in memory. Keys of a range
        // are neighbours in the blocks too, so little else is kept.
        let heads: Result<Vec<_>, _> =
            self.overlay.live().scan_heads(Space::Current, keys.span(), Direction::Forward).collect();
        heads?.into_iter().map(|(key, head)| self.overlay.complete_to_supersede(key, head)).collect()
    }

    /// The damage that has hidden the value of this version; `None` if it has not hidden it.
    fn unread_because(&self, version: Option<&Version>) -> Option<StoreError> {
        let concessions = &self.overlay.concessions;
        let error = concessions.unread_because.as_ref()?;
        let is_unread = concessions.unread.contains(&version?.position);
        is_unread.then(|| error.clone())
    }

    /// How much of a superseded version is read. Its value is needed if the request needs it, or
    /// for an event.
    fn reading_for(&self, request_needs_value: bool) -> Reading {
        Reading::with_value_if(request_needs_value || self.events.is_some())
    }

    /// The newest version of `key`, decoded and as it is in `Current`. The value may be missing,
    /// unless it is requested or has to move to `Past`. If a range tombstone has deleted the
    /// version, this writes the key's own deletion, and returns `None`.
    fn newest(&mut self, key: &Bytes, reading: Reading) -> Result<Option<(Version, Head)>, StoreError> {
        let head = match reading {
            Reading::WithValue => self.overlay.read_to_supersede(key)?.map(Head::from),
            Reading::Head => self.overlay.fetch(key, Reading::Head)?,
        };
        let Some(Head { bytes: encoded, omitted_bytes }) = head else { return Ok(None) };
        let version = Version::decode_current(encoded.clone()).map_err(damaged(Space::Current))?;
        let deletion = self.overlay.tombstones.deletion(key, &encoded).map_err(damaged(Space::Current))?;

        // The version may move to `Past`, so its value is needed after all.
        if omitted_bytes > 0 && (deletion.is_some() || self.before.pointer_to(&version).in_past) {
            return self.newest(key, Reading::WithValue);
        }
        let Some(deletion) = deletion else {
            return Ok(Some((version, Head { bytes: encoded, omitted_bytes })));
        };
        expand_key(self.overlay, &self.before, key, encoded, deletion)?;
        Ok(None)
    }

    fn next_position(&mut self) -> Position {
        let position = Position { main: self.next_revision(), sub: self.step.unwrap_or(self.changes) };
        self.changes += 1;
        position
    }

    fn attach(&mut self, lease: LeaseId, key: &[u8]) {
        if lease != NO_LEASE {
            self.overlay.put(Space::LeaseKey, attachment_key(lease, key), Bytes::new());
        }
    }

    fn detach(&mut self, lease: LeaseId, key: &[u8]) {
        if lease != NO_LEASE {
            self.overlay.remove(Space::LeaseKey, attachment_key(lease, key));
        }
    }
}

/// Reads the key of a transaction's first comparison ahead. The overlay remembers it, so a
/// compare-and-put reads it once for both. An error is ignored, because the comparison meets it
/// too.
pub(super) fn fetch_compared<K: Reader>(overlay: &mut Overlay<K>, request: &TxnRequest, with_value: bool) {
    if let Some(first) = request.compare.first().filter(|first| first.range.is_single()) {
        let _ = overlay.fetch(&first.range.key, Reading::with_value_if(with_value));
    }
}

/// A transaction without writes, on any reader.
pub(super) fn read_only_txn<R: Reader>(
    reader: &LiveReader<'_, R>,
    window: Window,
    request: &TxnRequest,
) -> Result<TxnResponse, StoreError> {
    let mut path = VecDeque::new();
    choose_path(reader, request, &mut path)?;
    check_path_ranges(window, request, &mut path.iter())?;
    read_path(reader, window, request, &mut path)
}

fn read_path<R: Reader>(
    reader: &LiveReader<'_, R>,
    window: Window,
    request: &TxnRequest,
    path: &mut VecDeque<bool>,
) -> Result<TxnResponse, StoreError> {
    let revision = window.newest;
    let (succeeded, operations) = branch(request, path.pop_front());
    let mut responses = Vec::with_capacity(operations.len());
    for operation in operations {
        responses.push(match operation {
            RequestOp::Range(request) => {
                ResponseOp::Range { revision, response: range(reader, window, request)? }
            }
            RequestOp::Txn(request) => {
                ResponseOp::Txn { revision, response: read_path(reader, window, request, path)? }
            }
            RequestOp::Put(_) | RequestOp::Delete(_) => return Err(StoreError::WriteInReadOnlyTxn),
        });
    }
    Ok(TxnResponse { succeeded, responses })
}

/// The keys attached to a lease, in order.
pub(super) fn attached_keys<R: Reader>(reader: &R, id: LeaseId) -> Result<Vec<Bytes>, StoreError> {
    let mut keys = Vec::new();
    for entry in reader.scan(Space::LeaseKey, Span::prefix(lease_key(id)), Direction::Forward) {
        let (attachment, _) = entry?;
        let (_, key) = split_lease_key(attachment).map_err(damaged(Space::LeaseKey))?;
        keys.push(key);
    }
    Ok(keys)
}

/// The first key from `from` on that is attached to a lease.
pub(super) fn first_attached_key<R: Reader>(
    reader: &R,
    id: LeaseId,
    from: &[u8],
) -> Result<Option<Bytes>, StoreError> {
    // The engine limits its keys, and further bytes do not change the order among users' keys.
    let from = &from[..from.len().min(super::KEY_BYTES_MAX + 1)];
    let span = Span { start: attachment_key(id, from), ..Span::prefix(lease_key(id)) };
    let Some((attachment, _)) = reader.first(Space::LeaseKey, span, Direction::Forward)? else {
        return Ok(None);
    };
    let (_, key) = split_lease_key(attachment).map_err(damaged(Space::LeaseKey))?;
    Ok(Some(key))
}

/// Corrects the previous versions in the events of one operation. Each must be the one before the
/// *revision*. So if the operation changed a key twice, the second event gets the same one as the
/// first. A put that creates its key has none.
fn use_first_previous(events: &mut [Event]) {
    if events.len() < 2 {
        return;
    }
    let mut first: BTreeMap<Bytes, Option<KeyValue>> = BTreeMap::new();
    for event in events {
        match first.get(&event.kv.key) {
            Some(_) if event.kv.create_revision == event.kv.mod_revision => event.prev_kv = None,
            Some(previous) => event.prev_kv.clone_from(previous),
            None => {
                first.insert(event.kv.key.clone(), event.prev_kv.clone());
            }
        }
    }
}

/// Whether a transaction succeeds with the next choice of its path, and the operations that run.
fn branch(request: &TxnRequest, chosen: Option<bool>) -> (bool, &[RequestOp]) {
    if chosen.expect("the path has one choice for every transaction on it") {
        (true, &request.success)
    } else {
        (false, &request.failure)
    }
}

/// Chooses a branch for each transaction, outer before inner, in the order in which they will run.
fn choose_path<R: Reader>(
    reader: &R,
    request: &TxnRequest,
    path: &mut VecDeque<bool>,
) -> Result<(), StoreError> {
    let mut holds = true;
    for compare in &request.compare {
        if !compare_holds(reader, compare)? {
            holds = false;
            break;
        }
    }
    path.push_back(holds);
    let (_, operations) = branch(request, Some(holds));
    for operation in operations {
        if let RequestOp::Txn(nested) = operation {
            choose_path(reader, nested, path)?;
        }
    }
    Ok(())
}

/// Checks the key, the previous version and the lease of each put on the path.
fn check_path_puts<R: Reader>(
    reader: &R,
    request: &TxnRequest,
    path: &mut dyn Iterator<Item = &bool>,
) -> Result<(), StoreError> {
    let (_, operations) = branch(request, path.next().copied());
    for operation in operations {
        match operation {
            RequestOp::Put(put) => {
                check_key(&put.key)?;
                let needs_previous = put.ignore_value || put.ignore_lease;
                let previous = if needs_previous { newest_without_value(reader, &put.key)? } else { None };
                check_previous(put, previous.as_ref())?;
                check_lease(reader, put)?;
            }
            RequestOp::Txn(nested) => check_path_puts(reader, nested, path)?,
            RequestOp::Range(_) | RequestOp::Delete(_) => {}
        }
    }
    Ok(())
}

/// Checks that each range on the path asks for a revision that can be read.
fn check_path_ranges(
    window: Window,
    request: &TxnRequest,
    path: &mut dyn Iterator<Item = &bool>,
) -> Result<(), StoreError> {
    let (_, operations) = branch(request, path.next().copied());
    for operation in operations {
        match operation {
            RequestOp::Range(request) => {
                window.resolve(request.revision)?;
            }
            RequestOp::Txn(nested) => check_path_ranges(window, nested, path)?,
            RequestOp::Put(_) | RequestOp::Delete(_) => {}
        }
    }
    Ok(())
}

fn check_previous(request: &PutRequest, previous: Option<&Version>) -> Result<(), StoreError> {
    let needs_previous = request.ignore_value || request.ignore_lease;
    if needs_previous && previous.is_none() { Err(StoreError::KeyNotFound) } else { Ok(()) }
}

pub(super) fn check_lease<R: Reader>(reader: &R, request: &PutRequest) -> Result<(), StoreError> {
    let needs_lease = request.lease != NO_LEASE && !request.ignore_lease;
    if needs_lease && reader.get(Space::Lease, &lease_key(request.lease))?.is_none() {
        return Err(StoreError::LeaseNotFound(request.lease));
    }
    Ok(())
}

/// Over a range the comparison must hold for every key. Without any key, it is made with zeros and
/// no value.
pub(super) fn compare_holds<R: Reader>(reader: &R, compare: &Compare) -> Result<bool, StoreError> {
    if compare.range.is_single() {
        let version = match compare.target {
            CompareTarget::Value(_) => newest_version(reader, &compare.range.key)?,
            _ => newest_without_value(reader, &compare.range.key)?,
        };
        return Ok(holds_for(compare, version.as_ref()));
    }
    // Only a comparison of values has to read them.
    match compare.target {
        CompareTarget::Value(_) => holds_for_all(reader, compare),
        _ => holds_for_all(&HeadReader(reader), compare),
    }
}

fn holds_for_all(reader: &impl Reader, compare: &Compare) -> Result<bool, StoreError> {
    let mut any = false;
    for entry in reader.scan(Space::Current, compare.range.span(), Direction::Forward) {
        let (_, value) = entry?;
        let version = Version::decode_current(value).map_err(damaged(Space::Current))?;
        if !holds_for(compare, Some(&version)) {
            return Ok(false);
        }
        any = true;
    }
    Ok(any || holds_for(compare, None))
}

pub(super) fn holds_for(compare: &Compare, version: Option<&Version>) -> bool {
    let number = |field: fn(&Version) -> i64| version.map_or(0, field);
    let order = match &compare.target {
        CompareTarget::Version(than) => number(|version| version.version).cmp(than),
        CompareTarget::Create(than) => number(|version| version.create_revision).cmp(than),
        CompareTarget::Mod(than) => number(|version| version.position.main).cmp(than),
        CompareTarget::Lease(than) => number(|version| version.lease).cmp(than),
        CompareTarget::Value(than) => match version {
            // A missing value is neither equal nor unequal to any.
            None => return false,
            Some(version) => version.value.cmp(than),
        },
    };
    match compare.result {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::kv::{Kv as _, KvError, MemoryKv};

    /// An engine that counts its reads of single keys.
    struct Counted(MemoryKv, Cell<usize>);

    impl Reader for Counted {
        fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
            self.1.set(self.1.get() + 1);
            self.0.get(space, key)
        }

        fn scan(
            &self,
            space: Space,
            span: Span,
            to: Direction,
        ) -> impl Iterator<Item = Result<Entry, KvError>> {
            self.0.scan(space, span, to)
        }
    }

    // Guarantee (store): A put or a compare-and-put reads a key with a short value only once.
    #[test]
    fn a_key_is_read_once_and_only_for_its_operation() {
        let (mut overlay, mut state) =
            (Overlay::new(Counted(MemoryKv::new(), Cell::new(0))), State::default());
        for (key, version, compares) in [("a", 0, true), ("a", 1, true), ("b", 0, false), ("b", 1, false)] {
            let put = PutRequest { key: key.into(), value: "v".into(), ..PutRequest::default() };
            let (target, result) = (CompareTarget::Version(version), CompareResult::Equal);
            let compare =
                Vec::from_iter(compares.then(|| Compare { range: KeyRange::key(key), target, result }));
            let txn = TxnRequest { compare, success: vec![RequestOp::Put(put)], failure: Vec::new() };
            let mut execution = Execution::new(&mut overlay, state, compares);
            assert!(execution.txn(&txn).unwrap().succeeded);
            state.revision = execution.finish().revision;
            assert_eq!(overlay.engine.1.take(), 1, "version {version} of {key}");
            let batch = overlay.take_batch();
            overlay.engine.0.write(batch).unwrap();
            overlay.cache.clear();
        }
    }
}
