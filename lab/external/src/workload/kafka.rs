//! The workload `kafka`: logs whose messages have offsets.
//!
//! As in Maelstrom, a client polls from its own position, so committed offsets are not judged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use synod_machine::NodeId;
use synod_sim::Violation;

use super::keys::Keys;
use super::{Call, Judge, Outcome, Turn, USUAL, Workload};
use crate::message::{Message, Names};

pub const KAFKA: Workload = Workload {
    name: "kafka",
    properties: &["integrity", "order", "completeness"],
    requests: &["send", "poll"],
    converges: true,
    judge: |given, _| {
        Box::new(Kafka { keys: Keys::new(given), logs: BTreeMap::new(), clients: BTreeMap::new() })
    },
    ..USUAL
};
/// The most keys of one poll at the end.
const LAST_KEYS_MAX: usize = 32;

type Offsets = BTreeMap<String, i64>;

struct Kafka {
    keys: Keys,
    logs: BTreeMap<String, Log>,
    clients: BTreeMap<usize, Client>,
}

#[derive(Default)]
struct Log {
    /// The messages that were sent and not refused, with their offsets once those are known.
    offsets: BTreeMap<i64, Option<i64>>,
    /// The message at each offset, and the request that has first shown it.
    messages: BTreeMap<i64, (i64, String)>,
    /// The ranges of offsets that a poll has passed without a message, by their ends.
    gaps: BTreeSet<(i64, i64, String)>,
    /// The offset from which each node is polled next, at the end.
    last: BTreeMap<NodeId, i64>,
}

#[derive(Default)]
struct Client {
    /// The offsets from which it polls next.
    positions: Offsets,
    uncommitted: Offsets,
    /// The offset of its last message for each key.
    sent: Offsets,
}

impl Log {
    fn note(&mut self, call: &Call, key: &str, offset: i64, message: i64) -> Result<(), Violation> {
        let shows = |property, but: String| {
            call.violation(property, &format!("has {message} at offset {offset} of key {key}, but {but}"))
        };
        let place = self.offsets.get_mut(&message);
        let place = *place
            .ok_or_else(|| shows("integrity", "no client has sent it with success".to_owned()))?
            .get_or_insert(offset);
        let (other, source) = self.messages.entry(place).or_insert_with(|| (message, call.words()));
        if place != offset || *other != message {
            return Err(shows("integrity", format!("{source} had {other} at offset {place}")));
        }
        let gap = self
            .gaps
            .range((offset.saturating_add(1), i64::MIN, String::new())..)
            .find(|(_, start, _)| *start <= offset);
        gap.map_or(Ok(()), |(.., poll)| Err(shows("completeness", format!("{poll} has skipped it"))))
    }

    fn poll(&mut self, call: &Call, key: &str, messages: &[(i64, i64)]) -> Result<i64, Violation> {
        let first = messages.first().map_or(0, |(offset, _)| *offset);
        let mut next = call.request["offsets"][key].as_i64().unwrap_or(first);
        for &(offset, message) in messages {
            if offset < next {
                return Err(call.violation(
                    "order",
                    &format!("has offset {offset} of key {key}; expected {next} or a later one"),
                ));
            }
            if let Some((skipped, (_, source))) = self.messages.range(next..offset).next() {
                return Err(call.violation(
                    "completeness",
                    &format!("skips offset {skipped} of key {key}, which {source} had"),
                ));
            }
            self.gaps.extend((next < offset).then(|| (offset, next, call.words())));
            self.note(call, key, offset, message)?;
            next = offset.saturating_add(1);
        }
        Ok(next)
    }

    /// The offset from which a node must still be polled at the end.
    fn unread(&self, node: NodeId) -> Option<i64> {
        let next = self.last.get(&node).copied().unwrap_or(0);
        self.messages.range(next..).next().map(|_| next)
    }
}

impl Kafka {
    fn answered(&mut self, call: &Call, reply: &Message) -> Result<(), Violation> {
        let client = self.clients.entry(call.client).or_default();
        match call.kind {
            "send" => {
                let (key, offset) = (
                    call.request["key"].as_str().unwrap_or_default(),
                    call.field(reply, "offset", "an integer")?,
                );
                self.logs.entry(key.to_owned()).or_default().note(call, key, offset, call.number("msg"))?;
                if let Some(before) =
                    client.sent.insert(key.to_owned(), offset).filter(|before| *before >= offset)
                {
                    return Err(call.violation(
                        "order",
                        &format!("got offset {offset} of key {key}, after its client had got {before}"),
                    ));
                }
            }
            "poll" => {
                let logs: Option<BTreeMap<String, Option<Vec<(i64, i64)>>>> =
                    call.field(reply, "msgs", "a list of [offset, message] for each key")?;
                for (key, messages) in logs.unwrap_or_default() {
                    let Some(messages) = messages.filter(|messages| !messages.is_empty()) else { continue };
                    let log = self.logs.entry(key.clone()).or_default();
                    let next = log.poll(call, &key, &messages)?;
                    log.last.extend(call.is_last.then_some((call.node, next)));
                    client.uncommitted.insert(key.clone(), next - 1);
                    client.positions.insert(key, next);
                }
            }
            "list_committed_offsets" => {
                drop(call.field::<Option<Offsets>>(reply, "offsets", "an offset for each key")?)
            }
            _ => {}
        }
        Ok(())
    }
}

impl Judge for Kafka {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        let client = self.clients.entry(turn.client).or_default();
        let request = if !client.uncommitted.is_empty() {
            json!({ "type": "commit_offsets", "offsets": std::mem::take(&mut client.uncommitted) })
        } else if client.positions.is_empty() || turn.draw.below(8) == 0 {
            let keys = [(); 3].map(|()| self.keys.for_read(turn.draw).to_string());
            client.positions =
                keys.map(|key| (key.clone(), client.positions.get(&key).copied().unwrap_or(0))).into();
            json!({ "type": "list_committed_offsets", "keys": Vec::from_iter(client.positions.keys()) })
        } else if turn.draw.below(2) == 0 {
            json!({ "type": "poll", "offsets": client.positions })
        } else {
            let (key, message) = self.keys.for_write(turn.draw);
            self.logs.entry(key.to_string()).or_default().offsets.insert(message as i64, None);
            json!({ "type": "send", "key": key.to_string(), "msg": message })
        };
        Some((turn.node, request))
    }

    fn last(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        let unread = self.logs.iter().filter_map(|(key, log)| Some((key.clone(), log.unread(turn.node)?)));
        let offsets: Offsets = unread.take(LAST_KEYS_MAX).collect();
        (!offsets.is_empty()).then(|| (turn.node, json!({ "type": "poll", "offsets": offsets })))
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, _: Duration) -> Result<(), Violation> {
        match (outcome, call.request["key"].as_str().and_then(|key| self.logs.get_mut(key))) {
            (Outcome::Ok(reply), _) => self.answered(call, reply),
            (Outcome::Refused(_), Some(log)) => match log.offsets.remove(&call.number("msg")).flatten() {
                Some(offset) => Err(call
                    .violation("integrity", &format!("was refused, but its message is at offset {offset}"))),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn missing(&self, survivors: &[NodeId], names: Names) -> Option<String> {
        let lacks =
            |node: &NodeId| self.logs.iter().find_map(|(key, log)| Some((*node, key, log.unread(*node)?)));
        let (node, key, offset) = survivors.iter().find_map(lacks)?;
        Some(format!(
            "no poll of {} has returned the messages of key {key} from offset {offset} on",
            names.of(node)
        ))
    }
}
