//! What the server and its clients agree on: names, the status, and the body of siblings.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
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

impl Status {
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

/// The boundary must be random, so that no value contains it.
pub fn join_parts(values: &[Bytes], boundary: &str) -> Bytes {
    let mut body = Vec::new();
    for value in values {
        body.extend([b"--", boundary.as_bytes(), PART_HEAD.as_bytes(), value, b"\r\n"].concat());
    }
    body.extend(format!("--{boundary}--\r\n").into_bytes());
    body.into()
}

/// The reverse of [`join_parts`], for values that are text.
pub fn split_parts<'a>(body: &'a str, boundary: &str) -> Option<Vec<&'a str>> {
    let parts = body.strip_suffix(&format!("--{boundary}--\r\n"))?;
    parts.split(&format!("--{boundary}{PART_HEAD}")).skip(1).map(|part| part.strip_suffix("\r\n")).collect()
}
