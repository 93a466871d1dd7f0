//! What the server and its clients agree on: names, and the bodies of requests and answers.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

/// The default address for HTTP. The port is Riak's.
pub const ADDRESS: &str = "127.0.0.1:8098";
/// The header that carries a signed context.
pub const CONTEXT: &str = "x-context";
/// The media type of siblings, up to the boundary.
pub const MULTIPART: &str = "multipart/mixed; boundary=";
const PART_HEAD: &str = "\r\nContent-Type: application/octet-stream\r\n\r\n";

/// The body of `GET /status`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Status {
    pub group: String,
    /// Equal on nodes that have the same secret.
    pub secret_check: String,
    pub node: u64,
    pub peer_address: SocketAddr,
    pub stage: Stage,
    pub replicas: u8,
    pub members: Vec<Member>,
    pub keys: u64,
    pub keys_to_hand_over: u64,
    pub partitions_awaited: usize,
    #[serde(default)]
    pub warnings: Vec<String>,
    pub counters: BTreeMap<String, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub node: u64,
    pub stage: Stage,
    pub is_up: bool,
    pub partitions: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    Joining,
    Active,
    Leaving,
    Removed,
}

/// The body of `GET /keys`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Page {
    pub keys: Vec<String>,
    pub next: Option<String>,
}

/// The body of `POST /sets/KEY`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Elements {
    pub add: Vec<String>,
    pub remove: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    Value,
    Counter,
    Set,
}

impl Kind {
    pub fn name(self) -> &'static str {
        ["value", "counter", "set"][self as usize]
    }

    /// The path of a key that is escaped already.
    pub fn path(self, key: &str) -> String {
        ["/kv/", "/counters/", "/sets/"][self as usize].to_owned() + key
    }
}

impl From<Kind> for synod_available::Kind {
    fn from(kind: Kind) -> Self {
        [Self::Value, Self::Counter, Self::Set][kind as usize]
    }
}

impl Status {
    /// The members that hold keys: the active ones, or all while all are leaving.
    pub fn ring(&self) -> impl Iterator<Item = &Member> {
        let has_active = self.members.iter().any(|member| member.stage == Stage::Active);
        self.members.iter().filter(move |member| member.stage == Stage::Active || !has_active)
    }

    /// The warning of a group that cannot have N copies, or cannot end its leaves.
    pub fn shortage(&self) -> Option<String> {
        let (first, count, wanted) = (self.ring().next()?, self.ring().count(), self.replicas);
        if first.stage == Stage::Leaving {
            return Some("all members are leaving; they go on serving until a new node joins".to_owned());
        }
        let advice = "add nodes with `synod available serve --join`";
        (count < wanted.into()).then(|| {
            format!("the group has fewer active members than N, so each key has only {count} of {wanted} copies; {advice}")
        })
    }

    pub fn member(&self, node: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.node == node)
    }

    /// Whether the group has this many members, all up, and no keys are on the way to or from here.
    pub fn is_at_rest(&self, members: usize) -> bool {
        self.members.len() == members
            && self.members.iter().all(|member| member.is_up && member.stage == Stage::Active)
            && (self.partitions_awaited, self.keys_to_hand_over) == (0, 0)
    }
}

impl Stage {
    pub fn of(stage: Option<synod_available::Stage>) -> Stage {
        match stage {
            None => Stage::Joining,
            Some(synod_available::Stage::Active) => Stage::Active,
            Some(synod_available::Stage::Leaving) => Stage::Leaving,
            Some(_) => Stage::Removed,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Stage::Joining => "joining",
            Stage::Active => "active",
            Stage::Leaving => "leaving",
            Stage::Removed => "removed",
        }
    }
}

pub fn parse_node(text: &str) -> Result<NodeId, String> {
    synod_machine::parse(text).map_err(|error| error.to_string())
}

/// A key as it stands in a path or a query.
pub fn escape(key: &[u8]) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'/').remove(b':');
    percent_encode(key, ESCAPED).to_string()
}

/// The boundary must be random, so that no value contains it.
pub fn join_parts(values: &[Bytes], boundary: &str) -> Bytes {
    let mut body = Vec::new();
    for value in values {
        body.extend([b"--", boundary.as_bytes(), PART_HEAD.as_bytes(), value, b"\r\n"].concat());
    }
    body.extend(format!("--{boundary}--\r\n").into_bytes());
    body.into()
}

/// The reverse of [`join_parts`].
pub fn split_parts(body: &Bytes, boundary: &str) -> Option<Vec<Bytes>> {
    let (head, end) = (format!("--{boundary}{PART_HEAD}"), format!("\r\n--{boundary}"));
    let (mut rest, mut values) = (&body[..], Vec::new());
    while let Some(part) = rest.strip_prefix(head.as_bytes()) {
        let length = part.windows(end.len()).position(|window| window == end.as_bytes())?;
        values.push(body.slice_ref(&part[..length]));
        rest = &part[length + "\r\n".len()..];
    }
    (rest == format!("--{boundary}--\r\n").as_bytes()).then_some(values)
}
