//! The fields of a trace line that the index needs (`docs/build/trace.md`). Other fields are
//! skipped.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

/// The first line.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Header {
    pub synod_trace: Option<u32>,
    pub machine: String,
    pub title: Option<String>,
    pub seed: Option<String>,
    pub nodes: Vec<u64>,
    pub names: BTreeMap<u64, String>,
    pub roles: BTreeMap<char, String>,
    pub pictures: Value,
    pub says: Value,
    pub weakness: Value,
}

/// Any later line. The fields that are present determine its kind.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Line<'a> {
    pub t: u64,
    pub n: Option<u64>,
    /// A step's number; in a fate, the steps that received the message.
    pub e: Value,
    #[serde(rename = "in", borrow)]
    pub input: Option<Item<'a>>,
    #[serde(borrow)]
    pub out: Vec<Item<'a>>,
    pub role: Option<char>,
    pub set: BTreeMap<String, Value>,
    #[serde(borrow)]
    pub weight: Cow<'a, str>,
    pub m: u64,
    #[serde(borrow)]
    pub fate: Cow<'a, str>,
    #[serde(borrow)]
    pub by: Cow<'a, str>,
    pub left: Option<u64>,
    pub fault: Option<u64>,
    pub w: Option<String>,
    pub what: String,
    pub kind: Option<String>,
    pub line: Option<String>,
    pub nodes: Vec<u64>,
    pub groups: Vec<Vec<u64>>,
    pub remark: Option<String>,
    pub blocked: Option<String>,
    pub verdict: Value,
    pub focus: Vec<usize>,
    pub fingerprint: Option<String>,
}

/// An input or an effect.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Item<'a> {
    #[serde(borrow)]
    pub k: Cow<'a, str>,
    pub m: Option<u64>,
    pub to: u64,
    #[serde(borrow)]
    pub kind: Cow<'a, str>,
    #[serde(borrow)]
    pub b: Cow<'a, str>,
    pub routine: bool,
}
