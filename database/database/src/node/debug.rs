//! The short texts of a node's messages, commands, replies, events, writes, jobs and timers. They
//! take the place of derived `Debug` output, and so are what traces and diagrams show.

use std::fmt::{self, Debug, Display, Formatter};

use bytes::Bytes;
use synod_raft::words::text;
use synod_storage::mvcc::{KeyRange, Operation, PutRequest, RangeRequest, RequestOp, TxnRequest};

use super::{Command, Done, Event, Job, MemberMessage, Message, Refusal, Reply, Timer, Write};
use crate::auth::UserChange;
use crate::change::Change;
use crate::detector::Probe;
use crate::shard_map::ShardChange;
use crate::watch::{WatchControl, WatchOutput};
use crate::{
    Alarm, Consistency, LeaseTime, MemberChange, MembershipAction, MembershipChange, Query, VoteChange,
};

/// A key, or a range of keys: `a..c`, `a..` to the end.
fn keys(range: &KeyRange) -> impl Display + '_ {
    fmt::from_fn(|f| match &range.end[..] {
        [] => write!(f, "{}", text(&range.key)),
        [0] => write!(f, "{}..", text(&range.key)),
        end => write!(f, "{}..{}", text(&range.key), text(end)),
    })
}

fn put(put: &PutRequest) -> impl Display + '_ {
    fmt::from_fn(|f| write!(f, "put {}={}", text(&put.key), text(&put.value)))
}

fn range(request: &RangeRequest) -> impl Display + '_ {
    fmt::from_fn(|f| {
        write!(f, "get {}", keys(&request.range))?;
        if request.revision > 0 {
            write!(f, " at {}", request.revision)?;
        }
        Ok(())
    })
}

/// The first request of the branch for success, and the number of all other requests.
fn txn(txn: &TxnRequest) -> impl Display + '_ {
    fmt::from_fn(|f| {
        f.write_str("txn ")?;
        match txn.success.first() {
            None => f.write_str("nothing")?,
            Some(RequestOp::Range(request)) => write!(f, "{}", range(request))?,
            Some(RequestOp::Put(request)) => write!(f, "{}", put(request))?,
            Some(RequestOp::Delete(request)) => write!(f, "delete {}", keys(&request.range))?,
            Some(RequestOp::Txn(_)) => f.write_str("txn")?,
        }
        match txn.success.len() + txn.failure.len() {
            0 | 1 => Ok(()),
            all => write!(f, " +{}", all - 1),
        }
    })
}

fn operation(operation: &Operation) -> impl Display + '_ {
    fmt::from_fn(|f| match operation {
        Operation::Put(request) => write!(f, "{}", put(request)),
        Operation::Delete(request) => write!(f, "delete {}", keys(&request.range)),
        Operation::Txn(request) => write!(f, "{}", txn(request)),
        Operation::Compact { revision } => write!(f, "compact {revision}"),
        Operation::LeaseGrant { id, ttl_seconds } => write!(f, "grant lease {id:x} for {ttl_seconds}s"),
        Operation::LeaseRevoke { id } => write!(f, "revoke lease {id:x}"),
    })
}

fn watch(control: &WatchControl) -> impl Display + '_ {
    fmt::from_fn(|f| match control {
        WatchControl::Create(watch) => write!(f, "watch {}", keys(&watch.range)),
        WatchControl::Cancel(id) => write!(f, "cancel watch {id}"),
        WatchControl::Progress(_) => f.write_str("watch progress"),
    })
}

/// The proposals that were forwarded or proposed together.
fn proposals(envelopes: &[Bytes]) -> impl Display {
    let count = envelopes.len();
    fmt::from_fn(move |f| write!(f, "{count} proposal{}", if count == 1 { "" } else { "s" }))
}

impl Debug for LeaseTime {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1}s of {}s left", self.remaining.as_secs_f64(), self.granted.as_secs())
    }
}

impl Debug for Message {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Message::Raft(message) => message.fmt(f),
            Message::Forward(envelopes) => write!(f, "forward {}", proposals(envelopes)),
            Message::Expedite => f.write_str("send the delayed entries"),
            Message::Repair(message) => message.fmt(f),
            Message::Shards(messages) => messages.fmt(f),
            Message::Lease { lease, renew: true, .. } => write!(f, "lease? {lease:x}, renew"),
            Message::Lease { lease, renew: false, .. } => write!(f, "lease? {lease:x}"),
            Message::LeaseAnswer { lease, time: Some(time), .. } => write!(f, "lease {lease:x}, {time:?}"),
            Message::LeaseAnswer { lease, time: None, .. } => write!(f, "lease {lease:x} has ended"),
            Message::LeaseRefused { .. } => f.write_str("lease refused"),
            Message::Member(MemberMessage::Reads { level, .. }) => write!(f, "level {}", level.0),
            Message::Member(MemberMessage::Recovery(message)) => write!(f, "{message:?}"),
            Message::Member(MemberMessage::Probe(probe)) => match probe {
                Probe::Ping { .. } => f.write_str("probe"),
                Probe::Ack { .. } => f.write_str("probe answered"),
                Probe::PingRequest(target) => write!(f, "probe {target} for me"),
                Probe::IndirectPing(origin) => write!(f, "probe for {origin}"),
                Probe::IndirectAck(origin) => write!(f, "probe for {origin} answered"),
                Probe::Reached(target) => write!(f, "probe of {target} answered"),
            },
        }
    }
}

impl Debug for Timer {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Timer::Raft(timer) => timer.fmt(f),
            Timer::Request => f.write_str("request"),
            Timer::Resend => f.write_str("resend"),
            Timer::Lease => f.write_str("lease"),
            Timer::ShardTick => f.write_str("shard tick"),
            Timer::Repair => f.write_str("repair"),
            Timer::RepairLog => f.write_str("repair the log"),
        }
    }
}

impl Debug for Command {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Command::Batch(commands) => match &commands[..] {
                [] => f.write_str("nothing"),
                [command] => command.fmt(f),
                [first, others @ ..] => write!(f, "{first:?} and {} more", others.len()),
            },
            Command::Propose(change) => write!(f, "{}", proposed(change)),
            Command::Read { query, consistency: Consistency::Linearizable } => query.fmt(f),
            Command::Read { query, consistency: Consistency::Serializable } => write!(f, "{query:?} here"),
            Command::LeaseRenew(lease) => write!(f, "renew lease {lease:x}"),
            Command::LeaseTime(lease) => write!(f, "time of lease {lease:x}"),
            Command::Watch { control, .. } => write!(f, "{}", watch(control)),
            Command::WatchTaken { outputs, .. } => write!(f, "{outputs} watch outputs read"),
            Command::WatchClosed { .. } => f.write_str("close watches"),
            Command::AwaitCompaction(revision) => write!(f, "await compaction {revision}"),
            Command::Transfer(to) => write!(f, "transfer {to}"),
            Command::Persist => f.write_str("persist"),
        }
    }
}

fn proposed(change: &Change) -> impl Display + '_ {
    fmt::from_fn(move |f| match change {
        Change::Store(change) | Change::Guarded(_, change) => write!(f, "{}", operation(change)),
        Change::Decided(_, decided) if decided.is_outdated => {
            write!(f, "outdated {}", operation(&decided.operation))
        }
        Change::Decided(_, decided) => write!(f, "decided {}", operation(&decided.operation)),
        Change::LeaseCheckpoint(leases) => write!(f, "record the time of {} leases", leases.len()),
        Change::Users(_, change) => write!(f, "{}", user_change(change)),
        Change::TicketLogin(login) => write!(f, "log in {} with a ticket", login.user),
        Change::Move(change) => write!(f, "{change:?}"),
        Change::Time(None) => f.write_str("forget the times of revisions"),
        Change::Time(Some(mark)) => write!(f, "record the time of revision {}", mark.revision),
        Change::Backup(_) => f.write_str("record the progress of a backup"),
        Change::Publish(attributes) => write!(f, "publish {}", attributes.member),
        Change::Membership(_, change) | Change::FurtherLearner { change, .. } => {
            write!(f, "{}", membership_change(change))
        }
        Change::Votes(_, VoteChange::Begin) => f.write_str("allow observers"),
        Change::Votes(_, VoteChange::Limit { voters, .. }) => write!(f, "limit the votes to {voters:?}"),
        Change::Votes(_, VoteChange::Move { from, to, .. }) => {
            f.write_str("move a vote")?;
            if let Some(from) = from {
                write!(f, " from {from}")?;
            }
            if let Some(to) = to {
                write!(f, " to {to}")?;
            }
            Ok(())
        }
        Change::Cluster(_, change) => write!(f, "{}", member_change(*change)),
        Change::Shards(_, ShardChange::Plan(plan)) => write!(f, "plan {} shards", plan.shards.len()),
        Change::Shards(_, ShardChange::Settle(_)) => f.write_str("settle shards"),
        Change::Shards(_, ShardChange::Auto(mode)) => write!(f, "shard auto {mode}"),
        Change::Shards(_, ShardChange::Intend(_)) => f.write_str("change the intents for shards"),
        Change::Shards(_, ShardChange::Elapse(_, seconds)) => write!(f, "count absences down by {seconds} s"),
        Change::Shards(_, ShardChange::Abandon(order)) => {
            write!(f, "abandon shard {}", u64::from(order.rank) + 1)
        }
        Change::Compared { at, sums, .. } => write!(f, "{} shards compared at {at:?}", sums.len()),
    })
}

fn member_change(change: MemberChange) -> impl Display {
    fmt::from_fn(move |f| match change {
        MemberChange::Raise(Alarm { member, kind }) => write!(f, "raise alarm {kind:?} of {member}"),
        MemberChange::Lower(Alarm { member, kind }) => write!(f, "lower alarm {kind:?} of {member}"),
        MemberChange::Compare => f.write_str("compare replicas"),
        MemberChange::Compared { at, .. } => write!(f, "compared at {at:?}"),
    })
}

/// The text leaves out passwords and tokens.
fn user_change(change: &UserChange) -> impl Display + '_ {
    fmt::from_fn(move |f| match change {
        UserChange::Enable => f.write_str("enable auth"),
        UserChange::Disable => f.write_str("disable auth"),
        UserChange::Login { user, .. } => write!(f, "log in {user}"),
        UserChange::AddUser { name, .. } => write!(f, "add user {name}"),
        UserChange::DeleteUser(name) => write!(f, "delete user {name}"),
        UserChange::ChangePassword { name, .. } => write!(f, "change password of {name}"),
        UserChange::GrantRole { user, role } => write!(f, "grant {role} to {user}"),
        UserChange::RevokeRole { user, role } => write!(f, "revoke {role} from {user}"),
        UserChange::AddRole(name) => write!(f, "add role {name}"),
        UserChange::DeleteRole(name) => write!(f, "delete role {name}"),
        UserChange::GrantPermission { role, range, .. } => write!(f, "permit {role} {}", keys(range)),
        UserChange::RevokePermission { role, range } => write!(f, "forbid {role} {}", keys(range)),
    })
}

fn membership_change(change: &MembershipChange) -> impl Display {
    fmt::from_fn(move |f| match &change.action {
        MembershipAction::Add(id, member) if member.is_learner => write!(f, "add learner {id}"),
        MembershipAction::Add(id, _) => write!(f, "add member {id}"),
        MembershipAction::Remove(id) => write!(f, "remove member {id}"),
        MembershipAction::Update(id, _) => write!(f, "move member {id}"),
        MembershipAction::Promote(id) => write!(f, "promote {id}"),
        MembershipAction::Retain(id) => write!(f, "retain only {id}"),
    })
}

impl Debug for Query {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Query::Range(request) => write!(f, "{}", range(request)),
            Query::Txn(request) => write!(f, "{}", txn(request)),
            Query::Members => f.write_str("list members"),
            Query::Leases => f.write_str("list leases"),
            Query::LeaseKeys(lease) => write!(f, "keys of lease {lease:x}"),
            Query::Revision => f.write_str("get revision"),
            Query::HashKv(revision) => write!(f, "hash keys at {revision}"),
            Query::Hash => f.write_str("hash store"),
        }
    }
}

impl Debug for Reply {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Reply::Applied { revision, outcome: Ok(_) } => write!(f, "applied, revision {revision}"),
            Reply::Read { revision, answer: Ok(_) } => write!(f, "read at revision {revision}"),
            Reply::BackupPage { revision, page: Ok(_) } => write!(f, "read at revision {revision}"),
            Reply::Applied { outcome: Err(error), .. }
            | Reply::Read { answer: Err(error), .. }
            | Reply::BackupPage { page: Err(error), .. } => write!(f, "refused, {error}"),
            Reply::Receipt(Ok(receipt)) => write!(f, "restored {} keys", receipt.supplied.restored),
            Reply::Receipt(Err(reason)) => write!(f, "refused, {reason}"),
            Reply::Lease(Some(time)) => time.fmt(f),
            Reply::Lease(None) => f.write_str("no such lease"),
            Reply::Watch(output) => write!(f, "{}", watched(output)),
            Reply::Completed | Reply::Membership(Ok(())) => f.write_str("completed"),
            Reply::Membership(Err(refusal)) => write!(f, "refused, {refusal:?}"),
            Reply::Denied(error) => write!(f, "denied, {error}"),
            Reply::ShardError(error) => write!(f, "denied, {error}"),
            Reply::Refused(refusal) => write!(f, "refused, {refusal:?}"),
        }
    }
}

fn watched(output: &WatchOutput) -> impl Display + '_ {
    fmt::from_fn(|f| match output {
        WatchOutput::Created { id, .. } => write!(f, "watch {id} created"),
        WatchOutput::Events { id, events, .. } => write!(f, "watch {id} shows {} events", events.len()),
        WatchOutput::Canceled { id, .. } => write!(f, "watch {id} ended"),
        WatchOutput::Progress { revision, .. } => write!(f, "watch progress {revision}"),
    })
}

impl Debug for Refusal {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::TimedOut { .. } => f.write_str("timed out"),
            Refusal::Overloaded => f.write_str("overloaded"),
            Refusal::TooLarge => f.write_str("too large"),
            Refusal::Moving => f.write_str("not in this phase of the move"),
            Refusal::BadTarget => f.write_str("bad target"),
            Refusal::NotLeader => f.write_str("not the leader"),
            Refusal::Outdated(member) => write!(f, "{member} is outdated"),
        }
    }
}

impl Debug for Event {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Event::Role { role, term, leader } => {
                write!(f, "{role:?}, term {term:?}")?;
                if let Some(leader) = leader {
                    write!(f, ", {leader} leads")?;
                }
                Ok(())
            }
            Event::Configured(configuration) => write!(f, "configured {configuration:?}"),
        }
    }
}

impl Debug for Write {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Write::Raft(write) => write.fmt(f),
            Write::Boot { number } => write!(f, "boot {number}"),
        }
    }
}

impl Debug for Job {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Job::Apply { entries, .. } => match &entries[..] {
                [] => f.write_str("apply nothing"),
                [entry] => write!(f, "apply {:?}", entry.index),
                [first, .., last] => write!(f, "apply {:?}..{:?}", first.index, last.index),
            },
            Job::Read { query, .. } => query.fmt(f),
            Job::Watch { control, .. } => write!(f, "{}", watch(control)),
            Job::WatchTaken { outputs, .. } => write!(f, "{outputs} watch outputs read"),
            Job::WatchClosed { .. } => f.write_str("close watches"),
            Job::AwaitCompaction { revision, .. } => write!(f, "await compaction {revision}"),
            Job::ReadPage { revision, .. } => write!(f, "read a page at {revision}"),
            Job::DoubtfulLeaseKeys { lease, .. } => write!(f, "check the keys of lease {lease:x}"),
            Job::BackupPage { until, .. } => write!(f, "fetch a page of a snapshot at {until}"),
            Job::Offer { .. } => f.write_str("take lost keys from a copy"),
            Job::Snapshot(job) => job.fmt(f),
            Job::Persist { .. } => f.write_str("persist"),
            Job::LastBoot => f.write_str("find the last boot"),
            Job::Repair => f.write_str("repair"),
            Job::RepairMessage { message, .. } => message.fmt(f),
            Job::ShardTick { .. } => f.write_str("shard tick"),
            Job::ShardMessages { messages, .. } => messages.fmt(f),
            Job::Link { peer, up } => write!(f, "{peer} is {}", if *up { "up" } else { "down" }),
        }
    }
}

impl Debug for Done {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Done::Applied(applied) => write!(f, "applied {:?}", applied.index),
            Done::Persisted(point) => write!(f, "persisted {point:?}"),
            Done::Restored { leases, .. } => write!(f, "restored, {} leases", leases.len()),
            Done::Observers { observers, .. } => write!(f, "{} observers", observers.len()),
            Done::Listed(configuration) => write!(f, "members {configuration:?}"),
            Done::Snapshot(done) => done.fmt(f),
            Done::DamageEndedAlone => f.write_str("damage ended without a peer"),
            Done::LastBoot(boot) => write!(f, "last boot {boot}"),
            Done::ShardStatus(status) => write!(f, "{} shards unavailable", status.unavailable.len()),
            Done::ShardMessages { to, messages } => write!(f, "for {to}: {messages:?}"),
            Done::ShardChange(ShardChange::Settle(_)) => f.write_str("settle shards"),
            Done::ShardChange(_) => f.write_str("plan shards"),
            Done::Awaited(index) => write!(f, "a call waits for {index:?}"),
            Done::Decided { decided, .. } => write!(f, "decided {}", operation(&decided.operation)),
            Done::Damage { is_damaged, .. } => f.write_str(if *is_damaged { "damaged" } else { "repaired" }),
            Done::RepairMessage { to, message } => write!(f, "for {to}: {message:?}"),
            Done::MovePhase { .. } => f.write_str("new phase of the move"),
            Done::Denied(_) => f.write_str("transaction denied"),
        }
    }
}
