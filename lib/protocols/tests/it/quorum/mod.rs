//! Quorum replication: scripts, extreme messages, and the merging of copies.

mod values;

use bytes::Bytes;
use synod_machine::{Mono, NodeId};
use synod_protocols::data::{Key, Value};
use synod_protocols::replication::quorum::keyed::{Command, Quorum, Reply};

use crate::extremes::{Trial, World};
use crate::steered::run_scripts;

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Quorum, ()>("quorum/scripts", 6);
}

/// Writes the current time, or reads, at one of the key's nodes.
fn write_or_read(world: &mut World<Quorum>, number: u64) {
    let key = Key::new("k1").unwrap();
    let preference = world.machine(NodeId(1)).expect("it is up").preference(&key);
    let seen = world.replies.iter().rev().find_map(|(.., reply)| match reply {
        Reply::Values { context, .. } => Some(context.clone()),
        _ => None,
    });
    let value = Value::new(world.now.since_start().as_millis().to_string()).unwrap();
    let write = Command::Write { key: key.clone(), value, seen: seen.unwrap_or_default() };
    let command = if number.is_multiple_of(2) { Command::Read { key } } else { write };
    world.command(preference[number as usize / 2 % preference.len()], command);
}

fn reads_a_new_value(world: &World<Quorum>, since: Mono) -> bool {
    let since = since.since_start().as_millis();
    let is_new = |value: &Bytes| String::from_utf8_lossy(value).parse().is_ok_and(|time: u128| time > since);
    world
        .replies
        .iter()
        .any(|(.., reply)| matches!(reply, Reply::Values { values, .. } if values.iter().any(is_new)))
}

crate::trials! { "replication/quorum/keyed" =>
    register: Trial::new(4, "sloppy=true versions=tags", write_or_read, reads_a_new_value);
    siblings: Trial::new(4, "sloppy=true versions=vectors", write_or_read, reads_a_new_value);
}
