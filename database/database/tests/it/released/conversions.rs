//! A value survives its conversion to the released type and back, and both have the same bytes.

use bytes::BytesMut;
use proptest::prelude::*;
use synod_database::auth::AuthError;
use synod_database::codec::Codec;
use synod_database::shard_map::ShardError;
use synod_database::{Done, Event, Job, Message, Timer, Write, change, node, proposal, wire};
use synod_machine::RequestId;
use synod_storage::kv::Span;
use synod_storage::mvcc::CopyCursor;

use super::*;
use crate::bytes::{changes, envelopes, message_bytes, messages, payload, shard_messages};
use crate::pinned;

fn released_bytes(message: &Message) -> BytesMut {
    let mut out = BytesMut::new();
    wire::encode_message(message, &mut out);
    out
}

fn consistencies() -> impl Strategy<Value = Consistency> {
    prop::sample::select(vec![Consistency::Linearizable, Consistency::Serializable])
}

fn carried() -> impl Strategy<Value = node::ShardMessages> {
    payload().prop_map(|bytes| match shard_messages(&bytes) {
        node::Message::Shards(messages) => messages,
        other => panic!("expected messages of shards, found {other:?}"),
    })
}

/// One job of each kind that differs from its released form.
fn jobs() -> impl Strategy<Value = Vec<node::Job>> {
    let span = (payload(), prop::option::of(payload())).prop_map(|(start, end)| Span { start, end });
    let parts = (any::<u64>(), any::<u32>(), any::<bool>(), span, consistencies(), carried());
    parts.prop_map(|(number, revision, flag, span, consistency, messages)| {
        let (id, peer, revision) = (RequestId(number), NodeId(number), Revision::from(revision));
        let (cursor, until) = (CopyCursor::new(revision), revision + 1);
        vec![
            node::Job::Apply { boot: number, entries: Vec::new() },
            node::Job::Read { id, query: get(span.start.clone()), consistency },
            node::Job::ReadPage { id, span: span.clone(), revision, limit: 3, keys_only: flag, consistency },
            node::Job::BackupPage { id, span, cursor, compacted: revision, until },
            node::Job::WatchTaken { stream: id, outputs: 2 },
            node::Job::WatchClosed { stream: id },
            node::Job::AwaitCompaction { id, revision },
            node::Job::Snapshot(raft::Job::Read { peer, point: None, cursor: "\x1e".into() }),
            node::Job::Persist { id: flag.then_some(id) },
            node::Job::LastBoot,
            node::Job::ShardTick { leader: flag.then_some(peer), is_log_large: !flag },
            node::Job::ShardMessages { from: peer, messages },
            node::Job::Link { peer, up: flag },
        ]
    })
}

fn results() -> impl Strategy<Value = Vec<node::Done>> {
    (any::<u64>(), carried()).prop_map(|(number, messages)| {
        let (peer, index, point) = (NodeId(number), raft::Index(number), raft::SnapshotMeta::default());
        vec![
            node::Done::Applied(node::Applied { index, ..node::Applied::default() }),
            node::Done::Persisted(point.clone()),
            node::Done::Observers { version: index, observers: [peer].into() },
            node::Done::Listed(raft::Configuration::of([peer])),
            node::Done::Snapshot(raft::Done::Installed { point, next: Some("\x1e".into()) }),
            node::Done::LastBoot(number),
            node::Done::ShardStatus(Box::default()),
            node::Done::ShardMessages { to: peer, messages },
            node::Done::Awaited(index),
            node::Done::Denied((peer, 1, 2)),
        ]
    })
}

proptest! {
    #[test]
    fn messages_come_back(message in messages()) {
        let (released, bytes) = (Message::from(message.clone()), message_bytes(&message));
        prop_assert_eq!(&released_bytes(&released), &bytes);
        prop_assert_eq!(wire::decode_message(bytes), Some(released.clone()));
        prop_assert_eq!(node::Message::from(released), message);
    }

    #[test]
    fn only_the_released_decoder_knows_further_groups(message in messages(), group in 1..u32::MAX) {
        prop_assume!(!matches!(message, node::Message::Member(_)));
        let mut bytes = message_bytes(&message).to_vec();
        bytes[2..6].copy_from_slice(&group.to_le_bytes());
        prop_assert_eq!(wire::decode_message(bytes.clone().into()).map(|it| it.group()), Some(GroupId(group)));
        prop_assert_eq!(node::Message::decode(bytes.into()), None);
    }

    #[test]
    fn envelopes_come_back(envelope in envelopes()) {
        let bytes = envelope.encode();
        let released = proposal::Envelope::decode(bytes.clone()).unwrap();
        prop_assert_eq!((released.encode(), released.name()), (bytes.clone(), envelope.name()));
        prop_assert_eq!(released.change.operation(), envelope.change.operation());
        prop_assert_eq!(released.change.membership(), envelope.change.membership());
        // The released change with a caller has an encoder of its own.
        if let proposal::Change::Auth(caller, change) = &released.change {
            prop_assert_eq!(&bytes[34..], [caller.to_bytes(), change.to_bytes()].concat());
        }
        prop_assert_eq!(change::Change::from(released.change), envelope.change);
    }

    #[test]
    fn commands_come_back(change in changes(), consistency in consistencies(), lease: i64) {
        prop_assume!(!matches!(change, change::Change::LeaseCheckpoint(_)));
        let batch = node::Command::Batch(vec![
            node::Command::Propose(change),
            node::Command::Read { query: get("k"), consistency },
            node::Command::LeaseRenew(lease),
            node::Command::LeaseTime(lease),
            node::Command::Transfer(PEER),
            node::Command::Persist,
        ]);
        prop_assert_eq!(node::Command::from(Command::from(batch.clone())), batch);
    }

    #[test]
    fn jobs_and_their_results_come_back(jobs in jobs(), results in results()) {
        for job in jobs {
            prop_assert_eq!(node::Job::from(Job::from(job.clone())), job);
        }
        for done in results {
            prop_assert_eq!(node::Done::from(Done::from(done.clone())), done);
        }
    }
}

#[test]
fn replies_timers_and_events_come_back() {
    use node::Timer::{Lease, Raft, Request, Resend, ShardTick};
    let replies = [
        node::Reply::Completed,
        node::Reply::Denied(AuthError::NoUser),
        node::Reply::ShardError(ShardError::NotHeld),
        node::Reply::Refused(node::Refusal::Outdated(PEER)),
        node::Reply::Refused(node::Refusal::TimedOut { leader_known: true }),
    ];
    assert_eq!(replies.clone().map(Reply::from).map(node::Reply::from), replies);
    let timers = [Raft(raft::Timer::Election), Request, Resend, Lease, ShardTick];
    assert_eq!(timers.map(Timer::from).map(node::Timer::from), timers);
    let role = node::Event::Role { role: raft::Role::Leader, term: raft::Term(2), leader: Some(ME) };
    let events = [role, node::Event::Configured(raft::Configuration::of(THREE))];
    assert_eq!(events.clone().map(Event::from).map(node::Event::from), events);
}

#[test]
fn the_released_types_have_the_pinned_bytes() {
    for (message, bytes) in pinned::messages() {
        assert_eq!(released_bytes(&message.into()), bytes);
    }
    for (write, bytes) in pinned::writes() {
        let write = Write::from(write);
        assert_eq!((wire::record_of(&write), wire::decode_write(bytes.clone())), (bytes, Some(write)));
    }
    // No release has had the changes of later levels.
    for (envelope, bytes) in
        pinned::envelopes().into_iter().filter(|(it, _)| it.change.level() <= synod_database::Level::SHARDS)
    {
        let change::Envelope { origin, boot, sequence, floor, change, .. } = envelope;
        assert_eq!(
            proposal::Envelope { origin, boot, sequence, floor, change: change.into() }.encode(),
            bytes
        );
    }
}
