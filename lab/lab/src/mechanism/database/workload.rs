//! The operations of clients, drawn by the run's mix. There are few keys, so that operations
//! conflict.
//!
//! Every value is written only once in a run, so that a read identifies the write that it saw.

use bytes::Bytes;
use synod_database::change::Change;
use synod_database::node::Command;
use synod_database::{Consistency, Query};
use synod_machine::NodeId;
use synod_sim::Stream;
use synod_storage::mvcc::{
    Compare, CompareResult, CompareTarget, DeleteRequest, KeyRange, LeaseId, Operation, PutRequest,
    RangeRequest, RequestOp, Revision, TxnRequest,
};

use super::run_config::Load;

/// All commands to a node use one connection. A server numbers all its requests with one counter,
/// so their ids must increase in the order of arrival.
pub const LANE: u64 = 0;

/// The keys of a run.
#[derive(Clone, Copy, Debug)]
pub struct Keys {
    /// The number of keys.
    pub count: u64,
}

impl Keys {
    /// A key by number. Keys have one of two prefixes, so that prefix ranges match some of them.
    pub fn key(index: u64) -> Bytes {
        Bytes::from(format!("{}/{:02}", if index.is_multiple_of(3) { 'a' } else { 'b' }, index))
    }

    /// Draws a key.
    pub fn draw(self, draw: &mut Stream) -> Bytes {
        Keys::key(draw.below(self.count))
    }

    /// Draws a range: one key, a prefix, all keys, or an interval.
    pub fn draw_range(self, draw: &mut Stream) -> KeyRange {
        let range = |key: &'static str, end: &'static str| KeyRange { key: key.into(), end: end.into() };
        match draw.below(8) {
            0..=3 => KeyRange::key(self.draw(draw)),
            4 => range("a/", "a0"),
            5 => range("b/", "b0"),
            6 => range("\0", "\0"),
            _ => {
                let (one, other) = (self.draw(draw), self.draw(draw));
                let (key, end) = if one < other { (one, other) } else { (other, one) };
                // An interval without end.
                let end = if key == end { Bytes::from_static(b"\0") } else { end };
                KeyRange { key, end }
            }
        }
    }
}

/// The knowledge of clients. They share it, as applications that talk to each other do.
#[derive(Clone, Debug, Default)]
pub struct Knowledge {
    /// The newest revision that any client knows.
    pub revision: Revision,
    /// The granted leases, the newest last.
    pub leases: Vec<LeaseId>,
    /// The highest revision of a requested compaction.
    pub compaction: Revision,
    /// The number of operations so far.
    pub operations: u64,
    pub next_lease: LeaseId,
}

/// The most leases that clients keep using.
const LEASES_KNOWN_MAX: usize = 12;

impl Knowledge {
    /// A lease was granted.
    pub fn granted(&mut self, lease: LeaseId) {
        self.leases.push(lease);
        if self.leases.len() > LEASES_KNOWN_MAX {
            self.leases.remove(0);
        }
    }

    /// A lease has ended.
    pub fn ended(&mut self, lease: LeaseId) {
        self.leases.retain(|known| *known != lease);
    }

    fn fresh_lease(&mut self) -> LeaseId {
        self.next_lease += 1;
        0x1000 + self.next_lease
    }
}

/// Draws the next command of a client.
pub fn draw_command(load: &Load, known: &mut Knowledge, nodes: u64, draw: &mut Stream) -> Command {
    known.operations += 1;
    let shares = load.mix.shares();
    let ticket = draw.below(shares.iter().sum());
    let kind = (0..shares.len()).find(|kind| ticket < shares[..=*kind].iter().sum());
    let keys = Keys { count: load.keys };
    match kind.unwrap_or_default() {
        0 => Command::Propose(Change::Store(Operation::Put(draw_put(load, known, draw)))),
        1 => Command::Propose(Change::Store(Operation::Delete(draw_delete(keys, draw)))),
        2 => draw_txn(load, known, draw),
        3 => Command::Read {
            query: Query::Range(draw_range(keys, draw)),
            consistency: Consistency::Linearizable,
        },
        4 => draw_local_read(keys, known, draw),
        5 => draw_lease(known, draw),
        6 => {
            let back = draw.below(60) as Revision;
            let revision = (known.revision - back).max(1);
            known.compaction = known.compaction.max(revision);
            Command::Propose(Change::Store(Operation::Compact { revision }))
        }
        _ => draw_upkeep(nodes, draw),
    }
}

fn draw_value(load: &Load, known: &Knowledge, draw: &mut Stream) -> Bytes {
    let mut value = format!("v{}", known.operations).into_bytes();
    // Random bits distinguish the values of a transaction.
    value.extend(format!(".{:x}", draw.bits() & 0xffff).bytes());
    let length = draw.between(0, load.value_bytes_max) as usize;
    value.resize(length.max(value.len()), b'.');
    value.into()
}

fn draw_put(load: &Load, known: &Knowledge, draw: &mut Stream) -> PutRequest {
    let lease = if known.leases.is_empty() || draw.below(4) > 0 { 0 } else { *draw.pick(&known.leases) };
    PutRequest {
        key: Keys { count: load.keys }.draw(draw),
        value: draw_value(load, known, draw),
        lease,
        prev_kv: draw.below(3) == 0,
        ..PutRequest::default()
    }
}

fn draw_delete(keys: Keys, draw: &mut Stream) -> DeleteRequest {
    let range = if draw.below(5) == 0 { keys.draw_range(draw) } else { KeyRange::key(keys.draw(draw)) };
    DeleteRequest { range, prev_kv: draw.below(3) == 0 }
}

fn draw_range(keys: Keys, draw: &mut Stream) -> RangeRequest {
    RangeRequest {
        range: keys.draw_range(draw),
        limit: if draw.below(4) == 0 { draw.between(1, 5) as i64 } else { 0 },
        count_only: draw.below(10) == 0,
        ..RangeRequest::default()
    }
}

fn draw_compare(keys: Keys, known: &Knowledge, draw: &mut Stream) -> Compare {
    let recent = (known.revision - draw.below(20) as Revision).max(0);
    let target = match draw.below(5) {
        0 => CompareTarget::Version(draw.below(4) as i64),
        1 => CompareTarget::Create(if draw.below(2) == 0 { 0 } else { recent }),
        2 => CompareTarget::Mod(recent),
        3 => CompareTarget::Value(Bytes::from(format!("v{}", known.operations / 2))),
        _ => CompareTarget::Lease(0),
    };
    let result = *draw.pick(&[
        CompareResult::Equal,
        CompareResult::Less,
        CompareResult::Greater,
        CompareResult::NotEqual,
    ]);
    let range = if draw.below(6) == 0 { keys.draw_range(draw) } else { KeyRange::key(keys.draw(draw)) };
    Compare { range, result, target }
}

/// Draws a transaction, or a query if it only reads.
fn draw_txn(load: &Load, known: &Knowledge, draw: &mut Stream) -> Command {
    let keys = Keys { count: load.keys };
    let compare = (0..draw.below(3)).map(|_| draw_compare(keys, known, draw)).collect();
    if draw.below(5) == 0 {
        let part = |draw: &mut Stream| RequestOp::Range(draw_range(keys, draw));
        let txn = TxnRequest { compare, success: vec![part(draw), part(draw)], failure: vec![part(draw)] };
        return Command::Read { query: Query::Txn(txn), consistency: Consistency::Linearizable };
    }
    let mut success = draw_writes(load, known, draw);
    if draw.below(6) == 0 {
        // The comparisons of a nested transaction use the state before all changes. This is the
        // state at its position only if it comes first.
        let nested = TxnRequest {
            compare: vec![draw_compare(keys, known, draw)],
            success: vec![RequestOp::Range(draw_range(keys, draw))],
            failure: vec![],
        };
        success.insert(0, RequestOp::Txn(nested));
    }
    let failure = match draw.below(2) {
        0 => vec![RequestOp::Range(draw_range(keys, draw))],
        _ => draw_writes(load, known, draw),
    };
    Command::Propose(Change::Store(Operation::Txn(TxnRequest { compare, success, failure })))
}

/// Draws changes of different keys, with reads between them.
fn draw_writes(load: &Load, known: &Knowledge, draw: &mut Stream) -> Vec<RequestOp> {
    let mut order: Vec<u64> = (0..load.keys).collect();
    draw.shuffle(&mut order);
    let mut writes = Vec::new();
    for index in order.into_iter().take(draw.between(1, 4) as usize) {
        let key = Keys::key(index);
        match draw.below(5) {
            0 => {
                let range = KeyRange::key(key);
                writes.push(RequestOp::Delete(DeleteRequest { range, prev_kv: draw.below(2) == 0 }));
            }
            1 => writes.push(RequestOp::Range(draw_range(Keys { count: load.keys }, draw))),
            _ => writes.push(RequestOp::Put(PutRequest { key, ..draw_put(load, known, draw) })),
        }
    }
    writes
}

fn draw_local_read(keys: Keys, known: &Knowledge, draw: &mut Stream) -> Command {
    let range = keys.draw_range(draw);
    let back = draw.below(40) as Revision;
    let old = (known.revision - back).max(1);
    let consistency = if draw.below(3) == 0 { Consistency::Linearizable } else { Consistency::Serializable };
    let query = match draw.below(5) {
        0 => Query::HashKv(old),
        1 => Query::Leases,
        2 => Query::Range(RangeRequest { range, revision: old, ..RangeRequest::default() }),
        _ => {
            let query = Query::Range(RangeRequest { range, ..RangeRequest::default() });
            return Command::Read { query, consistency: Consistency::Serializable };
        }
    };
    Command::Read { query, consistency }
}

fn draw_lease(known: &mut Knowledge, draw: &mut Stream) -> Command {
    if known.leases.is_empty() || draw.below(4) == 0 {
        let id = known.fresh_lease();
        return Command::Propose(Change::Store(Operation::LeaseGrant {
            id,
            ttl_seconds: draw.between(1, 4) as i64,
        }));
    }
    let lease = *draw.pick(&known.leases);
    match draw.below(12) {
        0 => Command::Propose(Change::Store(Operation::LeaseRevoke { id: lease })),
        1..=3 => Command::LeaseTime(lease),
        _ => Command::LeaseRenew(lease),
    }
}

fn draw_upkeep(nodes: u64, draw: &mut Stream) -> Command {
    let node = NodeId(draw.between(1, nodes));
    match draw.below(4) {
        0 => Command::Persist,
        1 => Command::Propose(Change::Publish(synod_database::Attributes {
            member: node,
            home: node.0,
            name: format!("member {}", draw.below(100)),
            client_urls: vec![format!("http://{node}:2379")],
        })),
        _ => Command::Transfer(node),
    }
}
