//! The texts of a recording: inputs, effects and states, short enough for a diagram.
//!
//! The `Debug` form of a command shows values, and names members by their long ids. So everything
//! that has keys or values is described here, and the rest gets the members' names.
//!
//! An `Item` describes one input or effect. Its `number` is a ticket, the value of a note, or 1 for
//! a link that is up, depending on its kind.

use std::fmt::Debug;

use bytes::Bytes;
use synod_database::MemberMessage;
use synod_database::change::{Change, Envelope};
use synod_database::node::{Command, Done, Job, Message, Node, Write};
use synod_database::raft::{self, Entry, Payload};
use synod_machine::{Effect, Input, Machine as _, NodeId, SendId, Ticket};
use synod_storage::mvcc::{KeyRange, Operation, PutRequest, RequestOp, TxnRequest};
use synod_transport::FrameId;

use super::log_view::term_runs;
use super::role_name;
use crate::proto::inspect::{Frame, Item, State};
use crate::text::shorten;

const KEY_CHARACTERS_MAX: usize = 48;
const VALUE_CHARACTERS_MAX: usize = 24;

/// Describes things for one recording. An item is *routine* if it also occurs in an idle cluster.
pub struct Words {
    /// The members' ids, each with its name.
    names: Vec<(u64, String)>,
    shows_values: bool,
}

impl Words {
    pub fn new(names: Vec<(u64, String)>, shows_values: bool) -> Words {
        Words { names, shows_values }
    }

    /// Describes the input of a step. `received` is the frame that has brought it, if it is a
    /// message.
    pub fn input(&self, input: &Input<Node>, received: Option<FrameId>) -> Item {
        match input {
            Input::Start { .. } => item("start", String::new()),
            Input::Receive { from, message } => {
                Item { frame: received.map(frame), ..self.message("receive", *from, message) }
            }
            Input::Fire(timer) => routine_item("fire", self.named(timer)),
            Input::Command { command, .. } => {
                Item { routine: is_routine(command), ..item("command", self.command(command)) }
            }
            Input::Durable(ticket) => Item { number: ticket.0, ..routine_item("durable", String::new()) },
            // The `Debug` form of an operation has its value.
            Input::Done(Done::Decided { decided, .. }) => {
                routine_item("done", format!("decided {}", self.operation(&decided.operation)))
            }
            Input::Done(done) => {
                // All results but these are routine. For the traffic of shards, the message that
                // follows from the result says enough.
                let matters = matches!(
                    done,
                    Done::Applied(_) | Done::Restored { .. } | Done::Listed(_) | Done::Snapshot(_)
                );
                Item { routine: !matters, ..item("done", self.named(done)) }
            }
            Input::Link { peer, up } => {
                Item { peer: peer.0, number: u64::from(*up), ..routine_item("link", String::new()) }
            }
        }
    }

    /// The effects of a step, without timers and replies. The step's first message gets the id
    /// `next`. `durable` is the last durable write: a message that is held on a later one shows its
    /// ticket.
    pub fn effects(&self, effects: &[Effect<Node>], mut next: SendId, durable: Ticket) -> Vec<Item> {
        let describe = |effect: &Effect<Node>| match effect {
            Effect::Send { to, message, after } => {
                let id = next;
                next.0 += 1;
                let number = after.filter(|after| *after > durable).map_or(0, |after| after.0);
                Some(Item { message: id.0, number, ..self.message("send", *to, message) })
            }
            Effect::Write { ticket, write } => {
                let text = match write {
                    Write::Raft(raft::Write::Append(entries)) => {
                        format!("append {}", self.entries(entries))
                    }
                    write => self.named(write),
                };
                Some(Item { number: ticket.0, ..item("write", text) })
            }
            Effect::Work(Job::Apply { entries, .. }) => {
                Some(item("work", format!("apply {}", self.entries(entries))))
            }
            Effect::Work(Job::Read { .. }) => Some(routine_item("work", "allow a read".to_owned())),
            Effect::Work(job) => {
                let routine = !matches!(job, Job::Snapshot(_));
                Some(Item { routine, ..item("work", self.named(job)) })
            }
            Effect::Emit(event) => Some(item("event", self.named(event))),
            Effect::Note { name, value } => {
                Some(Item { number: *value, ..routine_item("note", (*name).to_owned()) })
            }
            Effect::Reply { .. } | Effect::Arm { .. } | Effect::Disarm(_) | Effect::Forget { .. } => None,
        };
        effects.iter().filter_map(describe).collect()
    }

    pub fn state(node: &Node) -> State {
        let raft = node.raft();
        let runs = term_runs(raft).into_iter().map(|run| format!("{}-{}@{}", run.first, run.last, run.term));
        let lacks_vote = raft.configuration().learners.contains(&raft.id());
        State {
            role: role_name(raft.role(), lacks_vote, !node.is_observer()).to_owned(),
            term: raft.term().0,
            leader: raft.leader().map_or(0, |leader| leader.0),
            commit: raft.commit().0,
            applied: node.applied().0,
            durable: raft.durable_index().0,
            log: runs.collect::<Vec<_>>().join(" "),
        }
    }

    fn message(&self, kind: &str, peer: NodeId, message: &Message) -> Item {
        let (message_kind, routine) = match message {
            Message::Raft(message) => (
                message.name(),
                matches!(message, raft::Message::Heartbeat { .. } | raft::Message::Alive { .. }),
            ),
            Message::Shards(_) => ("shards", Node::is_routine_message(message)),
            Message::Forward(_) | Message::Expedite => ("forward", false),
            Message::Lease { .. } | Message::LeaseAnswer { .. } | Message::LeaseRefused { .. } => {
                ("lease", true)
            }
            Message::Member(MemberMessage::Probe(_)) => ("probe", true),
            _ => ("level", true),
        };
        let text = match message {
            Message::Raft(raft::Message::Append { term, entries, .. }) if !entries.is_empty() => {
                format!("append {}, {term}", self.entries(entries))
            }
            Message::Forward(envelopes) if !envelopes.is_empty() => {
                format!("forward {}", and_more(self.envelope(&envelopes[0]), envelopes.len()))
            }
            message => self.named(message),
        };
        Item { peer: peer.0, message_kind: message_kind.to_owned(), routine, ..item(kind, text) }
    }

    fn entries(&self, entries: &[Entry]) -> String {
        // The leader adds one of these to the clients' changes every second.
        let is_time = |entry| matches!(Envelope::of(entry), Some(Envelope { change: Change::Time(_), .. }));
        match entries {
            [] => "nothing".to_owned(),
            [time, other] | [other, time] if is_time(time) => {
                format!("{} and a time", self.entries(std::slice::from_ref(other)))
            }
            [Entry { index, payload: Payload::Command(bytes), .. }] => {
                format!("{} ({})", index.0, self.envelope(bytes))
            }
            [Entry { index, payload: Payload::Noop, .. }] => format!("{} (no-op)", index.0),
            [entry] => format!("{} (configuration)", entry.index.0),
            [first, .., last] => format!("{}..{}", first.index.0, last.index.0),
        }
    }

    fn envelope(&self, bytes: &Bytes) -> String {
        match Envelope::decode(bytes.clone()).map(|envelope| envelope.change) {
            Some(Change::Store(operation) | Change::Guarded(_, operation)) => self.operation(&operation),
            Some(Change::Decided(_, decided)) => {
                let kind = if decided.is_outdated { "outdated" } else { "decided" };
                format!("{kind} {}", self.operation(&decided.operation))
            }
            Some(Change::LeaseCheckpoint(_)) => "checkpoint leases".to_owned(),
            Some(change) => self.command(&Command::Propose(change)),
            None => "an unknown change".to_owned(),
        }
    }

    fn command(&self, command: &Command) -> String {
        match command {
            Command::Batch(commands) => {
                let first = commands.iter().find(|command| !is_routine(command)).or(commands.first());
                and_more(first.map(|first| self.command(first)).unwrap_or_default(), commands.len())
            }
            Command::Propose(Change::Store(operation) | Change::Guarded(_, operation)) => {
                self.operation(operation)
            }
            Command::Read { .. } => "confirm a read".to_owned(),
            // This form leaves out passwords and tokens.
            command => self.named(command),
        }
    }

    pub fn operation(&self, operation: &Operation) -> String {
        match operation {
            Operation::Put(put) => self.put(put),
            Operation::Delete(delete) => format!("delete {}", keys(&delete.range)),
            Operation::Txn(txn) => self.txn(txn),
            Operation::Compact { revision } => format!("compact {revision}"),
            Operation::LeaseGrant { id, ttl_seconds } => format!("grant lease {id:x} for {ttl_seconds} s"),
            Operation::LeaseRevoke { id } => format!("revoke lease {id:x}"),
        }
    }

    pub fn range(range: &KeyRange) -> String {
        format!("get {}", keys(range))
    }

    pub fn txn(&self, txn: &TxnRequest) -> String {
        let first = match txn.success.iter().chain(&txn.failure).next() {
            None => return "txn".to_owned(),
            Some(RequestOp::Range(range)) => Words::range(&range.range),
            Some(RequestOp::Put(put)) => self.put(put),
            Some(RequestOp::Delete(delete)) => format!("delete {}", keys(&delete.range)),
            Some(RequestOp::Txn(_)) => "txn".to_owned(),
        };
        format!("txn {}", and_more(first, txn.success.len() + txn.failure.len()))
    }

    fn put(&self, put: &PutRequest) -> String {
        let key = shorten(&put.key, KEY_CHARACTERS_MAX);
        if self.shows_values {
            format!("put {key}={}", shorten(&put.value, VALUE_CHARACTERS_MAX))
        } else {
            format!("put {key}")
        }
    }

    /// The `Debug` form, with names for the ids of members.
    fn named(&self, value: &dyn Debug) -> String {
        let text = format!("{value:?}");
        // The `Debug` form of a member's id is `n` and the number.
        let rename = |piece: &str| {
            let word = piece.trim_end_matches([' ', ',']);
            let id = word.strip_prefix('n').and_then(|id| id.parse::<u64>().ok());
            match self.names.iter().find(|(known, _)| Some(*known) == id) {
                Some((_, name)) => format!("{name}{}", &piece[word.len()..]),
                None => piece.to_owned(),
            }
        };
        text.split_inclusive(' ').map(rename).collect()
    }
}

/// An item that is not routine.
fn item(kind: &str, text: String) -> Item {
    Item { kind: kind.to_owned(), text, ..Item::default() }
}

fn routine_item(kind: &str, text: String) -> Item {
    Item { routine: true, ..item(kind, text) }
}

/// Whether a command changes nothing. A client's read is recorded as a request of its own.
fn is_routine(command: &Command) -> bool {
    match command {
        Command::Batch(commands) => commands.iter().all(is_routine),
        Command::Read { .. } | Command::LeaseRenew(_) | Command::LeaseTime(_) => true,
        Command::Watch { .. } | Command::WatchTaken { .. } | Command::WatchClosed { .. } => true,
        _ => false,
    }
}

fn and_more(first: String, count: usize) -> String {
    if count > 1 { format!("{first} and {} more", count - 1) } else { first }
}

/// A range in short: `a` for one key, `a*` for a prefix, `a..` for all keys from one on, `a..b` for
/// any other range, and `*` for all keys.
fn keys(range: &KeyRange) -> String {
    let key = shorten(&range.key, KEY_CHARACTERS_MAX);
    match (&range.key[..], &range.end[..]) {
        (_, []) => key,
        ([] | [0], [0]) => "*".to_owned(),
        (_, [0]) => format!("{key}.."),
        ([prefix @ .., last], [same @ .., next]) if prefix == same && last.checked_add(1) == Some(*next) => {
            format!("{key}*")
        }
        (_, end) => format!("{key}..{}", shorten(end, KEY_CHARACTERS_MAX)),
    }
}

/// Such as `1 key` or `41,200 keys`.
pub fn counted(count: u64, noun: &str) -> String {
    let mut digits = count.to_string();
    // The commas are inserted from the right, so that the earlier positions stay valid.
    let mut ungrouped = digits.len();
    while ungrouped > 3 {
        ungrouped -= 3;
        digits.insert(ungrouped, ',');
    }
    format!("{digits} {noun}{}", if count == 1 { "" } else { "s" })
}

pub fn frame(id: FrameId) -> Frame {
    Frame { connection: id.connection, number: id.number }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_short_and_printable() {
        let range =
            |key: &'static str, end: &'static str| keys(&KeyRange { key: key.into(), end: end.into() });
        assert_eq!(
            [range("/a/", "/a0"), range("a", "c"), range("a", "\0"), range("\0", "\0")],
            ["/a/*", "a..c", "a..", "*"]
        );
        assert_eq!(shorten(b"a\n\xff", 10), r"a\n\xff");
        assert_eq!(shorten("é".repeat(100).as_bytes(), 3), "ééé…");
        assert_eq!(
            [1, 999, 1_234_567].map(|count| counted(count, "key")),
            ["1 key", "999 keys", "1,234,567 keys"]
        );
    }

    #[test]
    fn members_are_named_and_keys_are_left_alone() {
        let words = Words::new(vec![(77, "east".to_owned())], false);
        assert_eq!(words.command(&Command::Transfer(NodeId(77))), "transfer east");
        let put = PutRequest { key: "n77".into(), value: "secret".into(), ..PutRequest::default() };
        assert_eq!(words.command(&Command::Propose(Change::Store(Operation::Put(put)))), "put n77");
    }
}
