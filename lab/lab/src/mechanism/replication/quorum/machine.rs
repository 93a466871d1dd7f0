//! The machine that the ensemble runs, and its keys and values.

use synod_protocols::clocks::Dot;
use synod_protocols::data::{Key, Value};
pub use synod_protocols::replication::quorum::keyed::{Command, Quorum, Record, Reply, invariants};

pub fn key(number: u64) -> Key {
    Key::new(format!("k{number}")).expect("a number is short")
}

pub fn value(number: u64) -> Value {
    Value::new(number.to_string()).expect("a number is short")
}

pub fn not_stale(number: u64, reply: &Reply, dot: &Dot) -> Result<(), String> {
    invariants::not_stale(&key(number), reply, dot)
}
