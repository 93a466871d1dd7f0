//! Converts between the released inputs and outputs of a node and their successors in `node`.
//!
//! A conversion from a released value to its successor goes *up*, and drops the value's group. The
//! opposite one goes *down*, and puts the value into the first group.
//!
//! The released enums cannot grow, so newer variants travel in old ones, marked by the groups
//! [`ROUTER`] and [`REPAIRS`], which no node has. The newer variants of [`Job`] and [`Done`] are
//! encoded, and carried as the cursor of a snapshot for [`ROUTER`].
//!
//! A command that proposes a checkpoint of leases, a step of a move, a mark or a backup's record
//! has no released form, and its conversion panics.

use std::fmt::{self, Debug, Formatter};

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::{self as raft, SnapshotMeta};
use synod_storage::mvcc::{KeyValue, RangeResponse};

use super::proposal::Change;
use super::types::*;
use crate::auth::AuthError;
use crate::codec::{Codec, decode, record, variants};
use crate::node::{self, ShardMessages, ShardStatus};
use crate::{Answer, Consistency};

const FIRST: GroupId = GroupId(0);
/// The group whose messages and timers stand for those of repairs.
const REPAIRS: GroupId = GroupId(u32::MAX - 1);

/// Implements `From` in both directions between a released type and its successor `New`, and
/// `Debug` with the successor's text. The rules make the arms of the two matches, in this order:
/// - `up pattern => value;` is an arm of the conversion to the successor;
/// - `[old] = [new];` is a pair of variants that convert into each other;
/// - `last up pattern => value;` is a further arm of the conversion to the successor;
/// - `down pattern => value;` is an arm of the conversion to the released type.
macro_rules! convert {
    ($type:ident {
        $(up $first:pat $(if $guard:expr)? => $first_to:expr;)*
        $([$($old:tt)*] = [$($new:tt)*];)*
        $(last up $last:pat => $last_to:expr;)*
        $(down $down:pat => $down_to:expr;)*
    }) => {
        const _: () = {
            use node::$type as New;

            impl From<$type> for New {
                fn from(released: $type) -> New {
                    match released {
                        $($first $(if $guard)? => $first_to,)*
                        $($type::$($old)* => New::$($new)*,)*
                        $($last => $last_to,)*
                    }
                }
            }

            impl From<New> for $type {
                fn from(successor: New) -> $type {
                    match successor {
                        $(New::$($new)* => $type::$($old)*,)*
                        $($down => $down_to,)*
                    }
                }
            }

            impl Debug for $type {
                fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
                    Debug::fmt(&New::from(self.clone()), f)
                }
            }
        };
    };
}

/// Gives each type the methods `group` and `in_group`. Its pattern lists the variants that have a
/// group, and binds that.
macro_rules! grouped {
    ($($type:ident: $group:ident in $pattern:pat,)*) => {$(
        impl $type {
            /// The group that it concerns.
            #[allow(unreachable_patterns, reason = "some types have variants without a group")]
            pub fn group(&self) -> GroupId {
                match self {
                    $pattern => *$group,
                    _ => FIRST,
                }
            }

            /// This value for the group `id`. One for `ROUTER` keeps that group as its mark.
            pub(super) fn in_group(self, id: GroupId) -> Self {
                if self.group() == ROUTER { self } else { self.moved_to(id) }
            }

            #[allow(irrefutable_let_patterns, reason = "some types have variants without a group")]
            fn moved_to(mut self, id: GroupId) -> Self {
                if let $pattern = &mut self {
                    *$group = id;
                }
                self
            }
        }
    )*};
}

/// Defines the two functions that encode and decode those variants of a successor which travel as
/// bytes. Each variant has a tag of one byte, which its fields follow.
macro_rules! carried {
    ($encode:ident, $decode:ident: $type:ty { $(
        $tag:literal => $variant:ident $(($item:ident))? $({ $($field:ident),* })?,
    )* }) => {
        fn $encode(value: $type) -> Bytes {
            type Carried = $type;
            let mut out = Vec::new();
            match value {
                $(Carried::$variant $(($item))? $({ $($field),* })? => {
                    out.push($tag);
                    $($item.encode(&mut out);)?
                    $($(Codec::encode(&$field, &mut out);)*)?
                })*
                other => unreachable!("expected a variant that the released type lacks, found {other:?}"),
            }
            out.into()
        }

        fn $decode(mut bytes: Bytes) -> Option<$type> {
            type Carried = $type;
            match decode::<u8>(&mut bytes)? {
                $($tag => {
                    $(let $item = decode(&mut bytes)?;)?
                    $($(let $field = decode(&mut bytes)?;)*)?
                    Some(Carried::$variant $(($item))? $({ $($field),* })?)
                })*
                _ => None,
            }
        }
    };
}

grouped! {
    Message: group in Message::Raft { group, .. } | Message::Forward { group, .. } | Message::Lease { group, .. }
        | Message::LeaseAnswer { group, .. } | Message::LeaseRefused { group, .. },
    Timer: group in Timer::Raft(group, _) | Timer::Shard(group, _),
    Event: group in Event::Role { group, .. } | Event::Configured { group, .. },
    Write: group in Write::Raft { group, .. },
    Job: group in Job::Apply { group, .. } | Job::Read { group, .. } | Job::Watch { group, .. }
        | Job::WatchTaken { group, .. } | Job::WatchClosed { group, .. } | Job::AwaitCompaction { group, .. }
        | Job::Snapshot { group, .. } | Job::Persist { group, .. },
    Done: group in Done::Applied { group, .. } | Done::Persisted { group, .. } | Done::Restored { group, .. }
        | Done::Listed { group, .. } | Done::Snapshot { group, .. },
}

convert!(Message {
    up Message::Forward { group: REPAIRS, envelopes } => Codec::from_bytes(envelopes.concat().into()).map_or(New::Expedite, New::Repair);
    up Message::Forward { group: ROUTER, envelopes } => New::Shards(ShardMessages(envelopes.concat().into()));
    up Message::Forward { envelopes, .. } if envelopes.is_empty() => New::Expedite;
    [Raft { group: FIRST, message }] = [Raft(message)];
    [Forward { group: FIRST, envelopes }] = [Forward(envelopes)];
    [Lease { group: FIRST, boot, id, lease, renew }] = [Lease { boot, id, lease, renew }];
    [LeaseAnswer { group: FIRST, boot, id, lease, time }] = [LeaseAnswer { boot, id, lease, time }];
    [LeaseRefused { group: FIRST, boot, id }] = [LeaseRefused { boot, id }];
    [Member(message)] = [Member(message)];
    last up other => other.moved_to(FIRST).into();
    down New::Repair(message) => Message::Forward { group: REPAIRS, envelopes: vec![message.to_bytes()] };
    down New::Expedite => Message::Forward { group: FIRST, envelopes: Vec::new() };
    down New::Shards(ShardMessages(bytes)) => Message::Forward { group: ROUTER, envelopes: vec![bytes] };
});

convert!(Timer {
    up Timer::Shard(REPAIRS, GroupTimer::Request) => New::RepairLog;
    up Timer::Shard(REPAIRS, _) => New::Repair;
    up Timer::Shard(ROUTER, _) => New::ShardTick;
    [Raft(FIRST, timer)] = [Raft(timer)];
    [Shard(FIRST, GroupTimer::Request)] = [Request];
    [Shard(FIRST, GroupTimer::Resend)] = [Resend];
    [Shard(FIRST, GroupTimer::Lease)] = [Lease];
    last up other => other.moved_to(FIRST).into();
    down New::RepairLog => Timer::Shard(REPAIRS, GroupTimer::Request);
    down New::Repair => Timer::Shard(REPAIRS, GroupTimer::Resend);
    down New::ShardTick => Timer::Shard(ROUTER, GroupTimer::Resend);
});

convert!(Event {
    [Role { group: FIRST, role, term, leader }] = [Role { role, term, leader }];
    [Configured { group: FIRST, configuration }] = [Configured(configuration)];
    last up other => other.moved_to(FIRST).into();
});

convert!(Write {
    [Raft { group: FIRST, write }] = [Raft(write)];
    [Boot { number }] = [Boot { number }];
    last up other => other.moved_to(FIRST).into();
});

convert!(Command {
    up Command::Batch(commands) => New::Batch(commands.into_iter().map(New::from).collect());
    up Command::Propose(operation) => New::Propose(Change::Store(operation).into());
    up Command::ProposeFor(caller, operation) => New::Propose(Change::Guarded(caller, operation).into());
    up Command::Auth(caller, change) => New::Propose(change.by(caller));
    up Command::Publish(attributes) => New::Propose(Change::Publish(attributes).into());
    up Command::Member(change) => New::Propose(Change::Member(change).into());
    up Command::Membership(change) => New::Propose(Change::Membership(change).into());
    [Read { query, consistency }] = [Read { query, consistency }];
    [LeaseRenew(lease)] = [LeaseRenew(lease)];
    [LeaseTime(lease)] = [LeaseTime(lease)];
    [Watch { stream, control }] = [Watch { stream, control }];
    [WatchTaken { stream, outputs }] = [WatchTaken { stream, outputs }];
    [WatchClosed { stream }] = [WatchClosed { stream }];
    [AwaitCompaction(revision)] = [AwaitCompaction(revision)];
    [Transfer(to)] = [Transfer(to)];
    [Persist] = [Persist];
    down New::Batch(commands) => Command::Batch(commands.into_iter().map(Command::from).collect());
    down New::Propose(change) => match change.into() {
        Change::Store(operation) => Command::Propose(operation),
        Change::Guarded(caller, operation) => Command::ProposeFor(caller, operation),
        Change::Auth(caller, change) => Command::Auth(caller, change),
        Change::Publish(attributes) => Command::Publish(attributes),
        Change::Member(change) => Command::Member(change),
        Change::Membership(change) => Command::Membership(change),
        change @ Change::LeaseCheckpoint(_) => panic!("expected a change that a client can make, found {change:?}"),
    };
});

convert!(Refusal {
    [TimedOut { leader_known }] = [TimedOut { leader_known }];
    [Overloaded] = [Overloaded];
    [BadTarget] = [BadTarget];
    [NotLeader] = [NotLeader];
    [Outdated(member)] = [Outdated(member)];
    // `Overloaded` is the only released refusal that also says that nothing was done, whoever runs
    // the cluster.
    down New::TooLarge | New::Moving => Refusal::Overloaded;
});

convert!(Reply {
    up Reply::Refused(refusal) => New::Refused(refusal.into());
    [Applied { revision, outcome }] = [Applied { revision, outcome }];
    [Read { revision, answer }] = [Read { revision, answer }];
    [Lease(time)] = [Lease(time)];
    [Watch(output)] = [Watch(output)];
    [Membership(result)] = [Membership(result)];
    [Completed] = [Completed];
    [Denied(AuthError::Shards(error))] = [ShardError(error)];
    [Denied(error)] = [Denied(error)];
    down New::Refused(refusal) => Reply::Refused(refusal.into());
    // No released job has this reply.
    down New::Receipt(_) => Reply::Completed;
    // The page travels as the value of the only key of a range.
    down New::BackupPage { revision, page } => {
        let as_keys = |value| RangeResponse { kvs: vec![KeyValue { value, ..KeyValue::default() }], ..RangeResponse::default() };
        Reply::Read { revision, answer: page.map(as_keys).map(Answer::Range) }
    };
});

convert!(Job {
    up Job::Snapshot { group: ROUTER, job: raft::Job::Read { cursor, .. } } => decode_job(cursor).expect("the node has encoded it");
    [Apply { group: FIRST, boot, entries }] = [Apply { boot, entries }];
    // The released read has no consistency, so its group stands for that.
    [Read { group: FIRST, id, query }] = [Read { id, query, consistency: Consistency::Linearizable }];
    [Read { group: ROUTER, id, query }] = [Read { id, query, consistency: Consistency::Serializable }];
    [Watch { group: FIRST, stream, control }] = [Watch { stream, control }];
    [WatchTaken { group: FIRST, stream, outputs }] = [WatchTaken { stream, outputs }];
    [WatchClosed { group: FIRST, stream }] = [WatchClosed { stream }];
    [AwaitCompaction { group: FIRST, id, revision }] = [AwaitCompaction { id, revision }];
    [Snapshot { group: FIRST, job }] = [Snapshot(job)];
    [Persist { group: FIRST, id }] = [Persist { id }];
    last up other => other.moved_to(FIRST).into();
    down other => Job::Snapshot { group: ROUTER, job: raft::Job::Read { peer: NodeId(0), point: None, cursor: encode_job(other) } };
});

convert!(Done {
    up Done::Snapshot { group: ROUTER, done: raft::Done::Installed { next: Some(bytes), .. } } => decode_done(bytes).expect("the replica has encoded it");
    [Applied { group: FIRST, applied }] = [Applied(applied)];
    [Persisted { group: FIRST, point }] = [Persisted(point)];
    [Restored { group: FIRST, leases, level }] = [Restored { leases, level }];
    [Listed { group: FIRST, configuration }] = [Listed(configuration)];
    [Snapshot { group: FIRST, done }] = [Snapshot(done)];
    last up other => other.moved_to(FIRST).into();
    down other => Done::Snapshot { group: ROUTER, done: raft::Done::Installed { point: SnapshotMeta::default(), next: Some(encode_done(other)) } };
});

carried!(encode_job, decode_job: node::Job {
    0 => ShardTick { leader, is_log_large },
    1 => ShardMessages { from, messages },
    2 => Link { peer, up },
    9 => ReadPage { id, span, revision, limit, keys_only, consistency },
    15 => BackupPage { id, span, cursor, compacted, until },
    30 => LastBoot,
    31 => Repair,
    32 => RepairMessage { from, message },
    33 => DoubtfulLeaseKeys { id, lease, caller, writes },
    34 => Offer { id, offer },
});
carried!(encode_done, decode_done: node::Done {
    0 => ShardStatus(status),
    1 => ShardMessages { to, messages },
    2 => ShardChange(change),
    3 => Decided { sequence, caller, decided },
    7 => Observers { version, observers },
    20 => Awaited(index),
    21 => Denied(name),
    22 => MovePhase { ends_leases },
    30 => LastBoot(boot),
    31 => Damage { is_damaged, tick_in },
    32 => RepairMessage { to, message },
    33 => DamageEndedAlone,
});
variants!(Consistency { 0 => Linearizable, 1 => Serializable });
record!(ShardMessages { 0 });
record!(ShardStatus {
    tick,
    divided,
    truncation,
    log_bytes_max,
    starts,
    unavailable,
    holders,
    are_holders_confirmed,
    skips_validation,
    ignores_users,
    report_every,
    limits,
    zones,
    away as trailing
});

impl Debug for GroupId {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "g{}", self.0)
    }
}

impl Debug for GroupTimer {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Timer::Shard(FIRST, *self).fmt(f)
    }
}
