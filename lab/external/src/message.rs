//! [`Message`]: one line of the protocol, and the [`Names`] in its addresses.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use synod_machine::NodeId;

/// The longest text of a message in a trace, in characters.
const SHOWN_CHARS_MAX: usize = 300;
/// The most kinds of messages that have a name of their own in traces.
const KINDS_MAX: usize = 10_000;

thread_local! {
    static HELD_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// The memory of all messages of this thread's runs, wherever the world keeps them.
pub fn held_bytes() -> usize {
    HELD_BYTES.get()
}

/// A message. Its body keeps the sender's text, because numbers of any size must arrive unchanged.
#[derive(Clone)]
pub struct Message(Rc<Parts>);

#[derive(Deserialize)]
struct Parts {
    src: String,
    dest: String,
    body: Box<RawValue>,
    #[serde(skip)]
    kind: &'static str,
    /// Its part of [`held_bytes`].
    #[serde(skip)]
    bytes: usize,
}

impl Drop for Parts {
    fn drop(&mut self) {
        HELD_BYTES.set(HELD_BYTES.get() - self.bytes);
    }
}

impl Message {
    pub fn new(src: &str, dest: &str, body: &impl serde::Serialize) -> Message {
        let body = to_raw_value(body).expect("a body is JSON");
        Message::of(Parts { src: src.to_owned(), dest: dest.to_owned(), body, kind: "", bytes: 0 })
    }

    /// Parses a line. The error is a clause that says what is wrong with it.
    pub fn parse(line: &str) -> Result<Message, String> {
        match serde_json::from_str::<Parts>(line) {
            Ok(parts) if line.starts_with('{') && parts.body.get().starts_with('{') => Ok(Message::of(parts)),
            Err(error) if !error.is_data() || !line.starts_with('{') => {
                Err("is no JSON object; print logs to standard error, and each message on one line"
                    .to_owned())
            }
            _ => {
                Err("is no message; expected the strings `src` and `dest`, and the object `body`".to_owned())
            }
        }
    }

    fn of(mut parts: Parts) -> Message {
        #[derive(Deserialize)]
        struct Head<'a> {
            r#type: &'a str,
        }
        parts.kind = kind(serde_json::from_str::<Head<'_>>(parts.body.get()).map_or("", |head| head.r#type));
        parts.bytes = size_of::<Parts>() + parts.src.len() + parts.dest.len() + parts.body.get().len();
        HELD_BYTES.set(HELD_BYTES.get() + parts.bytes);
        Message(Rc::new(parts))
    }

    pub fn src(&self) -> &str {
        &self.0.src
    }

    pub fn dest(&self) -> &str {
        &self.0.dest
    }

    /// The body's `type`, or `message` if that is not one short word.
    pub fn kind(&self) -> &'static str {
        self.0.kind
    }

    /// The fields of the body, as they were written.
    pub fn fields(&self) -> BTreeMap<String, &RawValue> {
        serde_json::from_str(self.0.body.get()).unwrap_or_default()
    }

    /// A field of the body, if it is present and has this type.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_str(self.fields().get(name)?.get()).ok()
    }

    /// The same message with a `msg_id`.
    pub fn numbered(&self, id: u64) -> Message {
        let (mut fields, id) = (self.fields(), to_raw_value(&id).expect("a number is JSON"));
        fields.insert("msg_id".to_owned(), &id);
        Message::new(self.src(), self.dest(), &fields)
    }

    /// The line that delivers the message. `more` has further fields, each after a comma.
    pub fn line(&self, id: u64, more: fmt::Arguments<'_>) -> String {
        let (src, dest) = (json!(self.src()), json!(self.dest()));
        format!("{{\"id\":{id},\"src\":{src},\"dest\":{dest},\"body\":{}{more}}}\n", self.0.body)
    }
}

/// The simulator needs names that live for ever, so each one is allocated once.
fn kind(name: &str) -> &'static str {
    static KINDS: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut kinds = KINDS.lock().unwrap_or_else(PoisonError::into_inner);
    let is_word = (1..=40).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if is_word && kinds.len() < KINDS_MAX && !kinds.contains(name) {
        kinds.insert(String::leak(name.to_owned()));
    }
    kinds.get(name).copied().unwrap_or("message")
}

impl Hash for Message {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.src(), self.dest(), self.0.body.get()).hash(state);
    }
}

/// The kind, and the fields that tell a reader something: `vote term=3 granted=true`.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = self.kind().to_owned();
        for (name, value) in self.fields() {
            let is_plain = name == "type" && self.kind() != "message";
            if !is_plain && name != "msg_id" && name != "in_reply_to" {
                text += &format!(" {name}={}", cut(value.get()));
            }
        }
        f.write_str(&cut(&text))
    }
}

/// The beginning of a text that a node has made.
pub fn cut(text: &str) -> String {
    text.char_indices().nth(SHOWN_CHARS_MAX).map_or(text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// A text that traces show without quotes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(pub String);

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&cut(&self.0))
    }
}

/// The names that the nodes have for each other.
#[derive(Clone, Copy, Debug)]
pub struct Names {
    pub count: u64,
    /// Maelstrom's `--node-count` begins with `n0`. That is the last node here, so that all others
    /// have the same name in messages and in faults.
    pub has_zero: bool,
}

impl Names {
    pub fn of(self, node: NodeId) -> String {
        format!("n{}", if self.has_zero { node.0 % self.count } else { node.0 })
    }

    /// All nodes, in the order of their names.
    pub fn nodes(self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = (1..=self.count).map(NodeId).collect();
        nodes.rotate_right(usize::from(self.has_zero));
        nodes
    }

    pub fn all(self) -> Value {
        self.nodes().into_iter().map(|node| self.of(node)).collect()
    }

    pub fn node(self, name: &str) -> Option<NodeId> {
        let number: u64 = name.strip_prefix('n')?.parse().ok()?;
        let node = NodeId(if number == 0 { self.count } else { number });
        (node.0 <= self.count && self.of(node) == name).then_some(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_arrives_as_it_was_written() {
        let body = r#"{"z":340282366920938463463374607431768211456,"type":"é x","a":0.1000}"#;
        let message = Message::parse(&format!(r#"{{"id":1,"src":"c1","dest":"n2","body":{body}}}"#)).unwrap();
        assert_eq!(
            message.line(7, format_args!("")),
            format!(r#"{{"id":7,"src":"c1","dest":"n2","body":{body}}}"#) + "\n"
        );
        assert_eq!(message.kind(), "message");
    }

    #[test]
    fn names_from_zero_differ_in_one_node() {
        let names = Names { count: 3, has_zero: true };
        assert_eq!(names.all(), json!(["n0", "n1", "n2"]));
        let nodes = ["n0", "n2", "n3", "n02"].map(|name| names.node(name));
        assert_eq!(nodes, [Some(NodeId(3)), Some(NodeId(2)), None, None]);
        assert_eq!(Names { has_zero: false, ..names }.node("n0"), None);
    }
}
