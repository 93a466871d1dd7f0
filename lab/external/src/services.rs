//! Maelstrom's services: three key-value stores and a source of timestamps.
//!
//! They are no nodes of the world, so no partition or loss keeps a node from them.

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use synod_sim::Stream;

use crate::message::Message;

pub const SERVICES: [&str; 4] = ["lin-kv", "seq-kv", "lww-kv", "lin-tso"];
/// The most changes by which a client of `seq-kv` is behind.
const STALENESS_MAX: u64 = 31;

/// A value, with the number of the change that wrote it.
type Version = (u64, Box<RawValue>);
/// The fields of a reply, and the key's new value if it changes.
type Served = (Vec<(&'static str, Box<RawValue>)>, Option<Box<RawValue>>);

pub struct Services {
    draw: Stream,
    linearizable: BTreeMap<String, Box<RawValue>>,
    sequential: Sequential,
    /// The version of each key at two replicas, whose clocks count their own writes.
    replicas: BTreeMap<String, [Option<Version>; 2]>,
    clocks: [u64; 2],
    timestamp: u64,
}

#[derive(Default)]
struct Sequential {
    versions: BTreeMap<String, Vec<Version>>,
    changes: u64,
    /// The number of changes that each client has seen.
    seen: BTreeMap<String, u64>,
}

impl Services {
    pub fn new(seed: u64) -> Services {
        let (linearizable, sequential, replicas) = Default::default();
        let draw = Stream::named(seed, "services");
        Services { draw, linearizable, sequential, replicas, clocks: [0; 2], timestamp: 0 }
    }

    /// Carries out a request to one of the [`SERVICES`].
    pub fn answer(&mut self, request: &Message) -> Message {
        let mut fields = BTreeMap::from_iter(self.serve(request));
        fields.insert("in_reply_to", request.fields().get("msg_id").map_or(raw(()), |id| (*id).to_owned()));
        Message::new(request.dest(), request.src(), &fields)
    }

    fn serve(&mut self, request: &Message) -> Vec<(&'static str, Box<RawValue>)> {
        let key = request.get::<Value>("key").unwrap_or_default().to_string();
        match (request.dest(), request.kind()) {
            ("lin-tso", "ts") => {
                self.timestamp += 1;
                vec![("type", raw("ts_ok")), ("ts", raw(self.timestamp - 1))]
            }
            ("lin-tso", _) => error(10, "expected the type ts").0,
            ("lin-kv", _) => {
                let (reply, new) = apply(request, self.linearizable.get(&key).map(Box::as_ref));
                self.linearizable.extend(new.map(|new| (key, new)));
                reply
            }
            ("seq-kv", _) => self.sequential.serve(request, key, &mut self.draw),
            _ => {
                let (copies, [from, to, at]) =
                    (self.replicas.entry(key).or_default(), [(); 3].map(|()| self.draw.below(2) as usize));
                // Equal times are ordered by value, or the replicas would never agree.
                if copies[from].as_ref().map(|(time, value)| (time, value.get()))
                    > copies[to].as_ref().map(|(time, value)| (time, value.get()))
                {
                    copies[to] = copies[from].clone();
                }
                self.clocks[to] = self.clocks[to].max(self.clocks[from]);
                let (reply, new) = apply(request, copies[at].as_ref().map(|(_, value)| value.as_ref()));
                if let Some(new) = new {
                    self.clocks[at] += 1;
                    copies[at] = Some((self.clocks[at], new));
                }
                reply
            }
        }
    }
}

impl Sequential {
    /// A request that changes nothing in an earlier state takes effect there. Any other one takes
    /// effect in the latest state.
    fn serve(
        &mut self,
        request: &Message,
        key: String,
        draw: &mut Stream,
    ) -> Vec<(&'static str, Box<RawValue>)> {
        let (versions, oldest) =
            (self.versions.entry(key).or_default(), self.changes.saturating_sub(STALENESS_MAX));
        versions.drain(..versions.partition_point(|(change, _)| *change <= oldest).saturating_sub(1));
        let seen = self.seen.entry(request.src().to_owned()).or_default();
        *seen = draw.between(oldest.max(*seen), self.changes);
        let at =
            |seen: u64| versions.iter().rfind(|(change, _)| *change <= seen).map(|(_, value)| value.as_ref());
        let (reply, new) = apply(request, at(*seen));
        if new.is_none_or(|new| at(*seen).is_some_and(|old| are_equal(old, &new))) {
            return reply;
        }
        let (reply, new) = apply(request, at(self.changes));
        self.changes += 1;
        *seen = self.changes;
        versions.extend(new.map(|new| (self.changes, new)));
        reply
    }
}

/// Applies a request to a key that has this value.
fn apply(request: &Message, value: Option<&RawValue>) -> Served {
    let fields = request.fields();
    let field = |name: &str| fields.get(name).map_or(raw(()), |value| (*value).to_owned());
    let changed = |kind: &str, name| (vec![("type", raw(kind))], Some(field(name)));
    match (request.kind(), value) {
        ("read", Some(value)) => (vec![("type", raw("read_ok")), ("value", value.to_owned())], None),
        ("write", _) => changed("write_ok", "value"),
        ("cas", Some(value)) if are_equal(value, &field("from")) => changed("cas_ok", "to"),
        ("cas", Some(value)) => error(22, &format!("current value {value} is not {}", field("from"))),
        ("cas", None) if request.get("create_if_not_exists") == Some(true) => changed("cas_ok", "to"),
        ("read" | "cas", None) => error(20, "key does not exist"),
        _ => error(10, "expected the type read, write or cas"),
    }
}

/// Whether two texts are the same value, whatever their spaces and the order of their fields.
fn are_equal(one: &RawValue, other: &RawValue) -> bool {
    let value = |text: &RawValue| serde_json::from_str::<Value>(text.get()).ok();
    one.get() == other.get() || value(one).is_some_and(|one| Some(one) == value(other))
}

fn error(code: u32, text: &str) -> Served {
    (vec![("type", raw("error")), ("code", raw(code)), ("text", raw(text))], None)
}

fn raw(value: impl Into<Value>) -> Box<RawValue> {
    to_raw_value(&value.into()).expect("a value is JSON")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ask(services: &mut Services, src: &str, dest: &str, body: Value) -> Message {
        let reply = services.answer(&Message::new(src, dest, &body).numbered(7));
        assert_eq!((reply.dest(), reply.get("in_reply_to")), (src, Some(7)));
        reply
    }

    /// What n2 reads after each of n1's writes of 1 to 200.
    fn reads(service: &str) -> Vec<u64> {
        let mut services = Services::new(1);
        let read = |value: u64| {
            ask(&mut services, "n1", service, json!({ "type": "write", "key": "x", "value": value }));
            ask(&mut services, "n2", service, json!({ "type": "read", "key": "x" })).get("value").unwrap_or(0)
        };
        (1..=200).map(read).collect()
    }

    #[test]
    fn each_store_is_as_weak_as_its_name_allows() {
        let fresh: Vec<u64> = (1..=200).collect();
        assert_eq!(reads("lin-kv"), fresh);
        assert!(reads("seq-kv") != fresh && reads("seq-kv").is_sorted());
        assert!(!reads("lww-kv").is_sorted() && reads("lww-kv")[199] > 150);
    }

    #[test]
    fn a_compare_and_set_compares_values() {
        let mut services = Services::new(1);
        let mut cas = |from: Value, creates: bool| {
            let body =
                json!({ "type": "cas", "key": 1, "from": from, "to": [2], "create_if_not_exists": creates });
            ask(&mut services, "n1", "lin-kv", body).get::<u32>("code")
        };
        let codes = [cas(json!(0), false), cas(json!(0), true), cas(json!(0), true), cas(json!([2]), false)];
        assert_eq!(codes, [Some(20), None, Some(22), None]);
    }
}
