//! One write and two reads on three copies, for the model checker. With the write-back this is an
//! atomic register, without it is not.

use synod_machine::{NodeId, RequestId};
use synod_protocols::clocks::VersionVector;
use synod_protocols::data::Value;
use synod_protocols::replication::quorum::Config;
use synod_protocols::routing::hash_ring::{self, HashRing, Member};
use synod_sim::explore::{Observation, SmallWorld};

use super::machine::{Command, Quorum, Reply, key};
use crate::entry::*;
use crate::mechanism::shorthand::*;

pub(super) static EXPLORATIONS: &[Exploration] = explained![
    /// Three copies, R = W = 2; a write at one node, a read at each of the others, links that keep
    /// their order.
    Exploration::new("register", &[], explorer!(|_| world(true).fifo())),
    /// The same world without the write-back: a read sees the write under way, and a later one does
    /// not.
    Exploration::new("no-write-back", &[], explorer!(|_| world(false))).violates("atomicity"),
];

/// The write is the first command of the world; the reads are the second and the third.
const WRITE: RequestId = RequestId(1);

/// The history that the property needs. A linearizable register must return the value once it has
/// been read or the write is complete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Seen {
    new: bool,
    /// Whether each read began after the value had been read or the write was complete.
    late: [bool; 2],
    inversion: bool,
}

fn observe(seen: &mut Seen, observation: Observation<'_, Quorum>) {
    match observation {
        Observation::Command { id, .. } if id > WRITE => seen.late[id.0 as usize - 2] = seen.new,
        Observation::Reply { id: WRITE, reply: Reply::Written { .. }, .. } => seen.new = true,
        Observation::Reply { id, reply: Reply::Values { values, .. }, .. } => {
            seen.inversion |= values.is_empty() && seen.late[id.0 as usize - 2];
            seen.new |= !values.is_empty();
        }
        _ => {}
    }
}

fn world(write_back: bool) -> SmallWorld<Quorum, Seen> {
    let mut ring = HashRing::new(hash_ring::Config { points_per_weight: 1, seed: 0 });
    for node in 1..=3 {
        ring.insert(NodeId(node), Member { weight: 1, zone: node });
    }
    let config = Config { write_back, read_repair: false, ..Config::default() };
    let value = Value::new("new").expect("the value is short");
    let write = Command::Write { key: key(1), value, seen: VersionVector::new() };
    let boot = move |node| Quorum::new(node, ring.clone(), config.clone());
    SmallWorld::with_history(3, boot, Seen::default(), observe)
        .command(NodeId(1), write)
        .command(NodeId(2), Command::Read { key: key(1) })
        .command(NodeId(3), Command::Read { key: key(1) })
        .synchronous_disk()
        .always("atomicity", |view| {
            if view.history().inversion {
                Err("expected a later read to see the value too, found nothing".into())
            } else {
                Ok(())
            }
        })
        .sometimes("the value is read", |view| view.history().new)
}
