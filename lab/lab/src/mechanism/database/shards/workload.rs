//! Operations that are hard over several shards: sorted and filtered lists, puts that keep a value
//! or a lease, deletions of ranges within transactions, and the keys of a lease.

use bytes::Bytes;
use synod_database::change::Change;
use synod_database::node::Command;
use synod_database::{Consistency, Query};
use synod_machine::NodeId;
use synod_sim::Stream;
use synod_storage::mvcc::{
    Compare, CompareResult, CompareTarget, DeleteRequest, KeyRange, Operation, PutRequest, RangeRequest,
    RequestOp, Revision, SortOrder, SortTarget, TxnRequest,
};

use crate::mechanism::database::workload::{Keys, Knowledge};

/// One in this many commands is varied. The others stay within the checkers' own model.
const COMMANDS_BETWEEN: u64 = 4;

/// Sometimes makes a drawn command a harder one.
pub fn vary(command: &mut Command, keys: Keys, known: &Knowledge, draw: &mut Stream) {
    if draw.below(COMMANDS_BETWEEN) > 0 {
        return;
    }
    match command {
        Command::Propose(Change::Store(Operation::Put(put))) => vary_put(put, draw),
        Command::Propose(Change::Store(Operation::Delete(delete))) => delete.range = keys.draw_range(draw),
        Command::Propose(Change::Store(Operation::Txn(txn))) if draw.below(3) == 0 => {
            let delete = DeleteRequest { range: keys.draw_range(draw), prev_kv: draw.below(2) == 0 };
            let range = RangeRequest { range: keys.draw_range(draw), ..RangeRequest::default() };
            txn.success = vec![RequestOp::Delete(delete), RequestOp::Range(range)];
        }
        Command::Propose(Change::Store(Operation::Txn(txn)))
        | Command::Read { query: Query::Txn(txn), .. } => {
            for part in txn.success.iter_mut().chain(&mut txn.failure) {
                match part {
                    RequestOp::Put(put) if draw.below(2) == 0 => vary_put(put, draw),
                    RequestOp::Range(range) => vary_range(range, known, draw),
                    _ => {}
                }
            }
        }
        Command::Read { query: Query::Range(range), .. } => vary_range(range, known, draw),
        Command::LeaseTime(lease) => {
            let query = Query::LeaseKeys(*lease);
            *command = Command::Read { query, consistency: Consistency::Linearizable };
        }
        _ => {}
    }
}

fn vary_put(put: &mut PutRequest, draw: &mut Stream) {
    if draw.below(2) == 0 {
        (put.ignore_value, put.value) = (true, Bytes::new());
    } else {
        (put.ignore_lease, put.lease) = (true, 0);
    }
}

fn vary_range(request: &mut RangeRequest, known: &Knowledge, draw: &mut Stream) {
    use SortTarget::{Create, Key, Mod, Value, Version};
    if request.range.is_single() {
        request.range = KeyRange::all();
    }
    request.limit = draw.below(6) as i64;
    request.sort_order = *draw.pick(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]);
    request.sort_target = *draw.pick(&[Key, Key, Key, Version, Create, Mod, Value]);
    request.keys_only = draw.below(4) == 0;
    let recent = (known.revision - draw.below(30) as Revision).max(0);
    match draw.below(10) {
        0 => request.min_mod_revision = recent,
        1 => request.max_mod_revision = recent,
        2 => request.min_create_revision = recent,
        3 => request.max_create_revision = recent,
        _ => {}
    }
}

/// The operations that must succeed at every survivor of a world with shards: a transaction that
/// compares and writes every key, and a list of all keys.
pub fn probes(node: NodeId, keys: Keys) -> [Command; 2] {
    let put = |index| {
        let value = Bytes::from(format!("recovered at {node}"));
        RequestOp::Put(PutRequest { key: Keys::key(index), value, ..PutRequest::default() })
    };
    let exists =
        Compare { range: KeyRange::all(), result: CompareResult::Greater, target: CompareTarget::Version(0) };
    let txn =
        TxnRequest { compare: vec![exists], success: (0..keys.count).map(put).collect(), failure: vec![] };
    let query = Query::Range(RangeRequest { range: KeyRange::all(), ..RangeRequest::default() });
    [
        Command::Propose(Change::Store(Operation::Txn(txn))),
        Command::Read { query, consistency: Consistency::Linearizable },
    ]
}
