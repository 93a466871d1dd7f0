//! Applies committed entries in batches, and tells clients, watches and the node of the results.
//!
//! A batch reaches the engine in one write, and nobody hears of its results before that. An entry
//! that meets damage is taken back, and waits for the repair together with all later ones.

use bytes::Bytes;
use synod_machine::{Output, RequestId};
use synod_raft::{Entry, Index, Payload, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{Operation, Revision};

use super::base::{Base, reply_to_watches};
use super::batch::{Batch, RevisionEvents};
use super::failure::Damaged;
use super::savepoint::Savepoint;
use super::sharding::Sharding;
use super::state::State;
use crate::Level;
use crate::change::{Change, Envelope};
use crate::level::{exit_with, too_new};
use crate::node::{Applied, Done, Node};
use crate::shard_map::ShardChange;
use crate::watch::HubOutput;

/// Applies entries, but skips those that are applied already. `boot` is the node's boot number:
/// clients wait only for the proposals of that boot.
pub(super) fn apply<K: Kv>(
    base: &mut Base<K>,
    sharding: &mut Sharding,
    boot: u64,
    entries: Vec<Entry>,
    out: &mut Output<Node>,
) {
    let state = &mut base.state;
    // A node in a new boot learns the members, the phase of a move and the checkpoints of leases.
    if state.boot != boot {
        state.boot = boot;
        state.report_list(out);
        state.report_phase(out);
        let recorded = state.recorded_leases();
        if !recorded.checkpoints.is_empty() {
            out.done(Done::Applied(recorded));
        }
    }
    let Some(entries) = base.impairment.queue_if_stalled(entries) else { return };

    let applied = state.point.index;
    let applies_again = state.config.flaws.apply_again_after_restart;
    let mut entries = entries.into_iter().filter(|entry| entry.index > applied || applies_again).peekable();
    while let Some(first) = entries.next() {
        if prepare_batch(base, sharding, &first, out).is_err() {
            base.impairment.stall(first, entries);
            return;
        }

        let published = base.state.store.revision();
        let list_version = base.state.cluster.list_version();
        let mut batch = Batch { is_watched: base.hub.has_watches(), ..Batch::default() };
        let mut result = apply_entry(base, sharding, first, &mut batch);
        while result.is_ok()
            && let Some(entry) = entries.next_if(|entry| may_join(&base.state, &batch, entry))
        {
            result = apply_entry(base, sharding, entry, &mut batch);
        }
        finish_batch(base, sharding, batch, published, list_version, out);

        if let Err(entry) = result {
            base.impairment.stall(entry, entries);
            return;
        }
    }
}

/// Ends the pause in which the copy of a shard fetches its last pages, if there is one, and applies
/// the entries that have waited for it.
pub(super) fn resume<K: Kv>(base: &mut Base<K>, sharding: &mut Sharding, out: &mut Output<Node>) {
    if let Some(entries) = sharding.end_pause() {
        apply(base, sharding, base.state.boot, entries, out);
    }
}

/// Lets the copies of shards go on, and applies the entries that have waited whenever a pause ends.
pub(super) fn advance_copies<K: Kv>(base: &mut Base<K>, sharding: &mut Sharding, out: &mut Output<Node>) {
    while sharding.advance_copies(base, out) {
        resume(base, sharding, out);
        if !sharding.may_begin_copy() {
            break;
        }
    }
}

/// Does the work that has to come before the `first` entry of a batch.
fn prepare_batch<K: Kv>(
    base: &mut Base<K>,
    sharding: &mut Sharding,
    first: &Entry,
    out: &mut Output<Node>,
) -> Result<(), Damaged> {
    sharding.prepare_batch(&mut base.state)?;
    if is_blocked_compaction(&base.state, first) {
        base.send_deferred_events(out)?;
    }
    Ok(())
}

/// Whether a batch takes this further entry. A batch ends after an entry that has given up a lost
/// shard, and before a compaction that could remove events which watches still need.
fn may_join<K: Kv>(state: &State<K>, batch: &Batch, entry: &Entry) -> bool {
    batch.abandoned.is_none() && !(batch.is_watched && is_blocked_compaction(state, entry))
}

/// Whether an entry compacts the history while the store has range tombstones. Such a tombstone
/// stands for a large deletion whose events are not in the history yet, so watches could miss them.
fn is_blocked_compaction<K: Kv>(state: &State<K>, entry: &Entry) -> bool {
    // Giving up a shard and skipping revisions compact the history, too.
    let is_compaction = |Envelope { change, .. }| {
        matches!(change.own_or_mirrored_operation(), Some(Operation::Compact { .. }))
            || matches!(change, Change::Shards(_, ShardChange::Abandon(_)))
            || matches!(change, Change::Move(change) if change.skips_revisions())
    };
    state.store.has_range_tombstones() && Envelope::of(entry).is_some_and(is_compaction)
}

/// Applies one entry. If it needs damaged data, it is taken back and returned as the error.
fn apply_entry<K: Kv>(
    base: &mut Base<K>,
    sharding: &mut Sharding,
    entry: Entry,
    batch: &mut Batch,
) -> Result<(), Entry> {
    let Entry { term, index, payload } = entry;
    let state = &mut base.state;
    let SnapshotMeta { index: last, term: last_term, .. } = state.point;
    assert!(
        (index == last.next() && term >= last_term) || state.config.flaws.apply_again_after_restart,
        "expected {} to be applied next, of {last_term} or later, found {index} of {term}",
        last.next()
    );

    let savepoint = Savepoint::take(state, batch);
    base.persistence.entries += 1;
    state.point.index = index;
    state.point.term = term;
    match payload {
        Payload::Noop => {}
        Payload::Configuration(configuration) => {
            state.point.configuration = configuration;
            state.cluster.members_changed += 1;
        }
        Payload::Command(bytes) => {
            if apply_command(base, sharding, index, &bytes, batch).is_err() {
                savepoint.roll_back(base, batch);
                return Err(Entry { term, index, payload: Payload::Command(bytes) });
            }
        }
    }
    Ok(())
}

fn apply_command<K: Kv>(
    base: &mut Base<K>,
    sharding: &mut Sharding,
    index: Index,
    bytes: &Bytes,
    batch: &mut Batch,
) -> Result<(), Damaged> {
    let state = &mut base.state;
    let size = bytes.len();
    base.persistence.bytes += size;
    let level = Envelope::peek_level(bytes);
    if level > Level::NEWEST {
        exit_with(too_new(&format!("the entry at {index}"), level));
    }
    let envelope = Envelope::decode(bytes.clone()).expect("a committed entry holds an envelope");
    // The cluster's level rises only if the entry leaves something that older programs cannot read.
    // For any other entry, `lasting` is the first level.
    if level.lasting() > state.cluster.status.level {
        state.cluster.status.level = level.lasting();
        // Persist soon, so that an older program refuses the store at its start. Setting the count
        // of entries to its limit makes that due at the end of the batch.
        base.persistence.entries = state.config.persist_entries;
    }

    if Sharding::applies_in_parts(state, &envelope.change) {
        return sharding.apply(base, index, size, envelope, batch);
    }
    // A change that was sent twice is applied only once.
    if !state.sessions.is_new(&envelope) {
        return Ok(());
    }

    let Envelope { origin, boot, sequence, .. } = envelope;
    let reply = state.change(index, envelope, batch)?;
    sharding.follow_entry(state, index);
    // Emptying the store for the copy of a move has made it durable, so nothing is left to persist.
    if batch.has_emptied_store {
        base.persistence.settle();
    }
    if (origin, boot) == (state.config.me, state.boot) {
        batch.applied.sequences.push(sequence);
        batch.replies.push((RequestId(sequence), reply));
    }
    Ok(())
}

/// Writes a batch to the engine, and then notifies clients, watches and the node. `published` and
/// `list_version` are the revision and the version of the list of members before the batch.
fn finish_batch<K: Kv>(
    base: &mut Base<K>,
    sharding: &mut Sharding,
    batch: Batch,
    published: Revision,
    list_version: Option<Index>,
    out: &mut Output<Node>,
) {
    base.state.flush();
    // Replies follow the flush: a client must be able to read the revision in its reply.
    out.replies.extend(batch.replies);

    let revision = base.state.store.revision();
    assert!(
        revision >= published || batch.has_emptied_store,
        "expected revision {published} or a later one after a batch, found {revision}"
    );

    // Watches end where keys or their history are gone. `unblocked` has the streams of these
    // watches, whose requests for progress may have an answer now. The second argument of
    // `cancel_within` is the revision at which the span counts as compacted: the watches that need
    // an earlier one end.
    let mut outputs = HubOutput::new();
    let mut unblocked = Vec::new();
    if let Some(range) = &batch.abandoned {
        unblocked = base.hub.cancel_within(&range.span, revision, revision, &mut outputs);
        sharding.follow_abandonment(&mut base.hub, range, revision);
    }
    // A span's history is *broken* if a change has replaced lost keys without their events. That
    // may concern `revision` itself, so the span counts as compacted at the next one.
    for span in base.state.store.take_broken_history() {
        unblocked.extend(base.hub.cancel_within(&span, revision + 1, revision, &mut outputs));
        base.impairment.note_given_up(span);
    }

    sharding.finish_batch(base, published, batch.denied, out);

    for (revision, events) in &batch.revisions {
        match events {
            RevisionEvents::Now { events, .. } => base.hub.publish(*revision, events, &mut outputs),
            RevisionEvents::Later(range) => base.hub.publish_later(*revision, range),
        }
    }
    // A report of progress vouches for all earlier events, so it follows those of the batch.
    for stream in unblocked {
        base.hub.answer_progress(stream, revision, &mut outputs);
    }
    reply_to_watches(outputs, out);
    // The watches that are behind have missed these events. Their next step reads more history for
    // each run of them, so that they gain on the writers.
    if base.may_catch_up() {
        base.missed_runs += batch.revisions.len();
    }

    // The list comes first: a leader acts on the list that it has when the entry is applied.
    if base.state.cluster.list_version() != list_version {
        base.state.report_list(out);
    }
    if batch.has_new_phase {
        base.state.report_phase(out);
    }
    out.done(Done::Applied(Applied { index: base.state.point.index, ..batch.applied }));

    base.note_persisted(out);
    if base.persistence.is_due(&base.state.config) {
        base.begin_persist(out);
    }
}
