//! A *window*: the transactions that repeat some of this cluster's revisions at etcd after a
//! switch, all on their way at once.
//!
//! etcd reorders requests that arrive together, and a transaction makes only one revision. So the
//! changes of a revision are guarded by comparisons that hold only right before it. Small revisions
//! form a *group*: one transaction has a branch for each revision, and is sent as many times as it
//! has branches. Whichever copy arrives makes the revision that is due. A copy that overtakes the
//! previous group changes nothing, and the next window sends what is then missing.
//!
//! For example, the group of the revisions 11 and 12 is one transaction, which is sent twice: "if
//! the keys are as before 11, make its changes; else if they are as before 12, make those".

use std::collections::BTreeSet;

use synod_storage::kv::Reader;
use synod_storage::mvcc::{
    Compare, CompareResult, CompareTarget, KeyChange, KeyRange, Operation, Outcome, RequestOp, ResponseOp,
    TxnRequest, TxnResponse, View,
};

use super::host::{Executed, MoveError};
use super::operations::{by_revision, is_large, requests_for};

/// The limits of a group. Each copy is an entry of etcd's log, of which etcd keeps up to 100,000 in
/// memory.
const GROUP_CHANGES_MAX: usize = 8;
const GROUP_BYTES_MAX: usize = 6_000;

pub(super) struct Window<'c> {
    /// The transactions to send, one for each revision. Those of a group are equal.
    pub operations: Vec<Operation>,
    /// The changes of each of these revisions, in their order.
    revisions: Vec<&'c [KeyChange]>,
    /// For each operation, the index in `revisions` at which its group begins.
    groups: Vec<usize>,
}

impl<'c> Window<'c> {
    /// A window with at least the first revision of `changes`. `last` is the change before them, if
    /// it is known.
    pub fn new<S: Reader>(view: &View<S>, mut last: Option<&'c KeyChange>, changes: &'c [KeyChange]) -> Self {
        let mut revisions = by_revision(changes);
        revisions.truncate(window_length(&revisions));

        let mut operations = Vec::new();
        let mut groups = Vec::new();
        let mut start = 0;
        while start < revisions.len() {
            let end = start + group_length(&revisions[start..]);
            let txn = group_txn(view, last, &revisions[start..end]);
            // Each revision of the group gets a copy of the transaction.
            groups.resize(end, start);
            operations.resize(end, Operation::Txn(txn));
            last = revisions[end - 1].last();
            start = end;
        }
        Window { operations, revisions, groups }
    }

    /// The last change that the source has, after these results of the first operations. It fails
    /// unless they have made the window's first revisions, at least one, each under its own number.
    pub fn confirmed(&self, results: Vec<Result<Executed, MoveError>>) -> Result<&'c KeyChange, MoveError> {
        let results = results.into_iter().collect::<Result<Vec<_>, _>>()?;
        // For each branch that was taken, its index in `revisions` and the revision it has made.
        let mut made = Vec::new();
        for (executed, group_start) in results.iter().zip(&self.groups) {
            if let Some(branch) = executed.branch() {
                made.push((group_start + branch, executed.revision));
            }
        }
        made.sort_unstable();

        // If the window begins at revision 11, `made` must be (0, 11), (1, 12) and so on.
        let expected = self.revisions.iter().map(|changes| changes[0].kv.mod_revision).enumerate();
        let count = expected.zip(&made).take_while(|(expected, found)| expected == *found).count();
        match self.revisions[..count].last().and_then(|changes| changes.last()) {
            Some(last) if count == made.len() => Ok(last),
            _ => Err(MoveError::Diverged(format!(
                "etcd has changed by itself before revision {}",
                self.revisions[0][0].kv.mod_revision + count as i64
            ))),
        }
    }
}

impl Executed {
    /// The branch that a transaction of a group has taken; `None` if it has changed nothing.
    pub fn branch(&self) -> Option<usize> {
        fn otherwise(txn: &TxnResponse) -> Option<&TxnResponse> {
            if let [ResponseOp::Txn { response, .. }] = &txn.responses[..] { Some(response) } else { None }
        }
        let Outcome::Txn(txn) = &self.outcome else { return None };
        std::iter::successors(Some(txn), |txn| otherwise(txn)).position(|txn| txn.succeeded)
    }
}

/// The number of revisions in a window. It ends with the first one that deletes a key which it has
/// created: no comparison tells a key that has come and gone from one that has not come yet.
fn window_length(revisions: &[&[KeyChange]]) -> usize {
    let mut created = BTreeSet::new();
    for (index, changes) in revisions.iter().enumerate() {
        created.extend(changes.iter().filter(|change| change.kv.version == 1).map(|change| &change.kv.key));
        if changes.iter().any(|change| change.deleted && created.contains(&change.kv.key)) {
            return index + 1;
        }
    }
    revisions.len()
}

/// The number of revisions in the next group.
fn group_length(revisions: &[&[KeyChange]]) -> usize {
    let mut count = 0;
    let mut bytes = 0;
    let mut fitting = 0;
    for changes in revisions {
        count += changes.len();
        // A key is in its request, and in up to three comparisons.
        bytes += changes.iter().map(|change| change.kv.key.len() * 4 + change.kv.value.len()).sum::<usize>();
        if count > GROUP_CHANGES_MAX || bytes > GROUP_BYTES_MAX {
            break;
        }
        fitting += 1;
    }
    fitting.max(1)
}

/// The transaction of a group, with a branch for each revision. `last` is the change before the
/// group, if it is known.
fn group_txn<'c, S: Reader>(
    view: &View<S>,
    mut last: Option<&'c KeyChange>,
    group: &[&'c [KeyChange]],
) -> TxnRequest {
    let mut branches = Vec::new();
    for changes in group {
        let compare = guards(last, &changes[0]);
        last = changes.last();
        let success = requests_for(changes, is_large(changes).then_some(view));
        branches.push(TxnRequest { compare, success, failure: Vec::new() });
    }
    // Each branch is tried if the comparisons of the one before it have failed.
    let nest = |later, branch| TxnRequest { failure: vec![RequestOp::Txn(later)], ..branch };
    branches.into_iter().rev().reduce(nest).expect("a group has a revision")
}

/// Comparisons that hold after the change `last`, and before the change `next`.
fn guards(last: Option<&KeyChange>, next: &KeyChange) -> Vec<Compare> {
    use {CompareResult::*, CompareTarget::*};
    let compare =
        |of: &KeyChange, result, target| Compare { range: KeyRange::key(of.kv.key.clone()), result, target };
    let is_not_made = compare(next, Less, Mod(next.kv.mod_revision));
    let has_version_before = if next.deleted {
        compare(next, Greater, Version(0))
    } else {
        compare(next, Equal, Version(next.kv.version - 1))
    };

    let mut guards = vec![is_not_made, has_version_before];
    if let Some(last) = last {
        let mod_revision = if last.deleted { 0 } else { last.kv.mod_revision };
        // A key that does not exist compares as revision 0.
        guards.push(compare(last, Equal, Mod(mod_revision)));
    }
    guards
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_storage::kv::MemoryKv;
    use synod_storage::mvcc::{DeleteRequest, Events, PutRequest, Store};

    use super::super::feedback::history;
    use super::*;

    fn execute(store: &mut Store<MemoryKv>, operation: &Operation) -> Result<Executed, MoveError> {
        let applied = store.apply(store.applied_index() + 1, operation, Events::Skip)?;
        store.flush()?;
        Ok(Executed { revision: applied.revision, outcome: applied.outcome? })
    }

    fn request((key, bytes): (u8, Option<usize>)) -> RequestOp {
        let key = bytes::Bytes::from(vec![key]);
        match bytes {
            Some(bytes) => {
                RequestOp::Put(PutRequest { key, value: vec![0; bytes].into(), ..Default::default() })
            }
            None => RequestOp::Delete(DeleteRequest { range: KeyRange::key(key), prev_kv: false }),
        }
    }

    proptest! {
        #[test]
        fn the_source_gets_the_same_history_in_any_order_of_arrival(
            txns in prop::collection::vec(
                prop::collection::btree_map(b'a'..b'g', prop::option::weighted(0.6, 0..1_500usize), 1..3), 1..40),
            order in Just(Vec::from_iter(0..40usize)).prop_shuffle(),
            sent in 1..40usize,
        ) {
            let [mut own, mut source] = [(); 2].map(|()| Store::open(MemoryKv::new()).expect("it is in memory"));
            for txn in txns {
                let success = txn.into_iter().map(request).collect();
                execute(&mut own, &Operation::Txn(TxnRequest { success, ..Default::default() }))?;
            }
            let (view, mut last) = (own.view(), None);
            while source.revision() < own.revision() {
                let changes = history(&view, source.revision() + 1, 100)?;
                let window = Window::new(&view, last.as_ref(), &changes);
                let mut results = vec![Err(MoveError::Outdated); sent.min(window.operations.len())];
                for &at in order.iter().filter(|at| **at < sent.min(window.operations.len())) {
                    results[at] = execute(&mut source, &window.operations[at]);
                    prop_assert!(window.groups[at] > 0 || results[at].clone()?.branch().is_some());
                }
                let confirmed = window.confirmed(results)?.clone();
                prop_assert_eq!(confirmed.kv.mod_revision, source.revision());
                last = Some(confirmed);
            }
            prop_assert_eq!(history(&source.view(), 1, 100)?, history(&view, 1, 100)?);
        }
    }
}
