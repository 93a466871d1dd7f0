//! The machine that primary-backup and chain replication run, and its keys and values.

use synod_protocols::data::{Key, Value};
use synod_protocols::replication::view_service::Config;
use synod_protocols::replication::view_service::keyed::{Command, Setup};
pub use synod_protocols::replication::view_service::keyed::{Message, Node, Record, Reply};

pub fn setup(config: Config) -> Setup {
    Setup::new(config, true)
}

/// A write, or a read if there is no value.
pub fn command(letter: u8, value: Option<u64>) -> Command {
    let key = Key::new(vec![letter]).expect("a letter is short");
    match value {
        Some(value) => Command::Write(key, Value::new(value.to_string()).expect("a number is short")),
        None => Command::Read(key),
    }
}

pub fn number(value: &Option<Value>) -> u64 {
    value.as_deref().map_or(0, super::registers::number)
}
