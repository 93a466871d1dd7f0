//! The reads of clients from this member's views. One that meets damage waits for the repair.

use std::sync::Arc;

use futures_util::FutureExt as _;
use synod_database::{Tally, query};
use synod_datadir::StoreView;
use synod_storage::mvcc::{RangeRequest, RangeResponse, RequestOp, StoreError, TxnRequest, TxnResponse};

use super::MemberHandle;
use super::calls::Call;
use super::repair_wait::RepairWait;
use crate::engine::state::shards::HeldView;
use crate::member_api::{Consistency, KEYS_AT_ONCE_MAX, Read, RequestError};

impl MemberHandle {
    pub(super) async fn read_range(
        &self,
        request: RangeRequest,
        mut consistency: Consistency,
    ) -> Result<Read<RangeResponse>, RequestError> {
        self.shared.alarms.check_read()?;
        if self.shared.moving.is_active() {
            if let Some(view) = self.last_copy_for(consistency, |rights| rights.read(&request.range))? {
                return read_view(view, ReadCost::of_range(&request), move |view| view.range(&request)).await;
            }
            let at_source = || self.source().range(&request).boxed();
            if let Some(read) =
                self.read_in_move(consistency, |rights| rights.read(&request.range), at_source).await?
            {
                return Ok(read);
            }
            // `read_in_move` has waited until this member's store is fresh enough.
            consistency = Consistency::Serializable;
        }

        let mut call =
            self.begin_call(&*self.shared, |shared| Call::range(shared, &request.range, consistency));
        // A read that is not pageable visits every key of its range. If it is slow, it is reported
        // with the number of those keys, and not of the keys that it returns.
        let visits_all = !request.is_pageable();
        let mut wait = RepairWait::default();
        self.shared.metrics.ranges.inc();
        let read = loop {
            let held = self.view_for(&mut call, consistency, |rights| rights.read(&request.range)).await?;
            if !held.holds(&request.range) {
                drop(held);
                // Boxed, so that it does not enlarge the future of every read.
                break Box::pin(self.gather_range(request, consistency)).await;
            }
            let asked = request.clone();
            let read =
                read_view(held.view, ReadCost::of_range(&request), move |view| view.range(&asked)).await;
            if !wait.repeats(&self.shared, read.as_ref().err()).await {
                break read;
            }
        };

        call.end_read(read.as_ref().map(|Read { revision, response }| {
            let keys = if visits_all { response.count as u64 } else { response.kvs.len() as u64 };
            (*revision, Some(keys))
        }));
        read
    }

    pub(super) async fn read_transaction(
        &self,
        request: TxnRequest,
        mut consistency: Consistency,
    ) -> Result<Read<TxnResponse>, RequestError> {
        self.shared.alarms.check_read()?;
        if self.shared.moving.is_active() {
            if let Some(view) =
                self.last_copy_for(consistency, |rights| rights.txn(&request, &|_| Vec::new()))?
            {
                return read_view(view, ReadCost::of_txn(&request), move |view| view.txn(&request)).await;
            }
            let at_source = || self.source().txn(&request).boxed();
            if let Some(read) = self
                .read_in_move(consistency, |rights| rights.txn(&request, &|_| Vec::new()), at_source)
                .await?
            {
                return Ok(read);
            }
            // `read_in_move` has waited until this member's store is fresh enough.
            consistency = Consistency::Serializable;
        }

        let mut call = self.begin_call(&*self.shared, |shared| Call::read_txn(shared, &request, consistency));
        let request = Arc::new(request);
        let mut wait = RepairWait::default();
        let read = loop {
            // A transaction that only reads needs no keys of leases for its check.
            let HeldView { view, held } =
                self.view_for(&mut call, consistency, |rights| rights.txn(&request, &|_| Vec::new())).await?;
            if held.is_some_and(|held| !query::is_within(&request, &held)) {
                drop(view);
                break Box::pin(self.gather_txn(Arc::unwrap_or_clone(request), consistency)).await;
            }
            let asked = Arc::clone(&request);
            let read = move |view: &StoreView| {
                view.txn(&asked).map(|response| (Tally::of_read(&asked, &response), response))
            };
            let read = read_view(view, ReadCost::of_txn(&request), read).await;
            if !wait.repeats(&self.shared, read.as_ref().err()).await {
                break read;
            }
        };

        call.end_read(read.as_ref().map(|read| (read.revision, None)));
        let Read { revision, response: (tally, response) } = read?;
        self.shared.metrics.count_accesses(&tally);
        Ok(Read { revision, response })
    }
}

/// How long a read may take, which decides the thread that does it.
#[derive(Clone, Copy)]
pub(crate) enum ReadCost {
    /// The caller's thread reads.
    Quick,
    /// Another thread reads, because the caller's serves connections.
    Slow,
}

impl ReadCost {
    fn of_range(request: &RangeRequest) -> ReadCost {
        if is_slow_range(request) { ReadCost::Slow } else { ReadCost::Quick }
    }

    fn of_txn(txn: &TxnRequest) -> ReadCost {
        if is_slow_txn(txn) { ReadCost::Slow } else { ReadCost::Quick }
    }
}

/// Reads a view, and returns the result with the view's revision.
pub(crate) async fn read_view<T: Send + 'static>(
    view: Arc<StoreView>,
    cost: ReadCost,
    read: impl FnOnce(&StoreView) -> Result<T, StoreError> + Send + 'static,
) -> Result<Read<T>, RequestError> {
    let revision = view.revision();
    let response = match cost {
        ReadCost::Quick => read(&view),
        ReadCost::Slow => {
            let reading = tokio::task::spawn_blocking(move || read(&view));
            reading.await.map_err(|error| RequestError::Internal(format!("the read failed: {error}")))?
        }
    };
    Ok(Read { revision, response: response? })
}

/// Whether a read may visit many keys, however few it returns.
fn is_slow_range(request: &RangeRequest) -> bool {
    // Sorting and filtering visit every key in the range, and a count at an old revision may.
    let visits_all = !request.is_pageable() || request.revision > 0;
    let is_short = request.count_only || (1..=KEYS_AT_ONCE_MAX).contains(&request.limit);
    !request.range.is_single() && (visits_all || !is_short)
}

fn is_slow_txn(txn: &TxnRequest) -> bool {
    // A comparison may visit every key of its range.
    if txn.compare.iter().any(|compare| !compare.range.is_single()) {
        return true;
    }
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        RequestOp::Range(range) => is_slow_range(range),
        RequestOp::Txn(txn) => is_slow_txn(txn),
        RequestOp::Put(_) | RequestOp::Delete(_) => false,
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use synod_storage::mvcc::{Compare, CompareResult, CompareTarget, KeyRange, SortOrder, SortTarget};

    use super::*;

    fn range(change: impl FnOnce(&mut RangeRequest)) -> RangeRequest {
        let range = KeyRange { key: "a".into(), end: "z".into() };
        let mut request = RangeRequest { range, limit: 10, ..RangeRequest::default() };
        change(&mut request);
        request
    }

    #[test]
    fn slow_reads_are_distinguished_from_quick_ones() {
        let quick = [
            range(|_| {}),
            range(|range| (range.limit, range.count_only) = (0, true)),
            range(|range| (range.limit, range.range.end) = (0, Bytes::new())),
            range(|range| (range.revision, range.range.end) = (7, Bytes::new())),
        ];
        let slow = [
            range(|range| range.limit = 0),
            range(|range| range.limit = KEYS_AT_ONCE_MAX + 1),
            range(|range| range.revision = 7),
            range(|range| range.min_mod_revision = 7),
            range(|range| (range.sort_order, range.sort_target) = (SortOrder::Ascend, SortTarget::Value)),
            range(|range| (range.sort_order, range.sort_target) = (SortOrder::Descend, SortTarget::Key)),
        ];
        let nested = |range: &RangeRequest| {
            let inner =
                TxnRequest { failure: vec![RequestOp::Range(range.clone())], ..TxnRequest::default() };
            TxnRequest { success: vec![RequestOp::Txn(inner)], ..TxnRequest::default() }
        };
        for request in &quick {
            assert!(!is_slow_range(request), "{request:?}");
            assert!(!is_slow_txn(&nested(request)), "{request:?}");
        }
        for request in &slow {
            assert!(is_slow_range(request), "{request:?}");
            assert!(is_slow_txn(&nested(request)), "{request:?}");
        }
    }

    #[test]
    fn a_comparison_of_a_range_is_slow() {
        let comparing = |end: &'static str| {
            let range = KeyRange { key: "a".into(), end: end.into() };
            let compare = Compare { range, result: CompareResult::Equal, target: CompareTarget::Lease(0) };
            TxnRequest { compare: vec![compare], ..TxnRequest::default() }
        };
        assert!(is_slow_txn(&comparing("z")));
        assert!(!is_slow_txn(&comparing("")));
    }
}
