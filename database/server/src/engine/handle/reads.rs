//! The reads of clients from this member's views. One that meets damage waits for the repair.

use std::sync::Arc;

use futures_util::FutureExt as _;
use synod_database::{Tally, query};
use synod_datadir::StoreView;
use synod_storage::mvcc::{RangeRequest, RangeResponse, StoreError, TxnRequest, TxnResponse};

use super::calls::Call;
use super::repair_wait::RepairWait;
use super::{MemberHandle, is_slow_range, is_slow_txn};
use crate::engine::state::shards::HeldView;
use crate::member_api::{Consistency, Read, RequestError};

impl MemberHandle {
    pub(super) async fn read_range(
        &self,
        request: RangeRequest,
        mut consistency: Consistency,
    ) -> Result<Read<RangeResponse>, RequestError> {
        self.shared.alarms.check_read()?;
        if self.shared.moving.is_active() {
            let at_source = || self.source().range(&request).boxed();
            if let Some(read) =
                self.read_in_move(consistency, |it| it.read(&request.range), at_source).await?
            {
                return Ok(read);
            }
            consistency = Consistency::Serializable;
        }
        let mut call = self.follow(&*self.shared, |shared| Call::range(shared, &request.range, consistency));
        let (visits_all, mut wait) = (!request.is_pageable(), RepairWait::default());
        self.shared.metrics.ranges.inc();
        let read = loop {
            let held = self.view_for(&mut call, consistency, |rights| rights.read(&request.range)).await?;
            if !held.holds(&request.range) {
                drop(held);
                // Boxed, so that it does not enlarge the future of every read.
                break Box::pin(self.gather_range(request, consistency)).await;
            }
            let asked = request.clone();
            let read = read_view(held.view, is_slow_range(&request), move |view| view.range(&asked)).await;
            if !wait.repeats(&self.shared, read.as_ref().err()).await {
                break read;
            }
        };
        call.end_read(read.as_ref().map(|Read { revision, response }| {
            (*revision, Some(if visits_all { response.count as u64 } else { response.kvs.len() as u64 }))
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
            let at_source = || self.source().txn(&request).boxed();
            if let Some(read) =
                self.read_in_move(consistency, |it| it.txn(&request, &|_| Vec::new()), at_source).await?
            {
                return Ok(read);
            }
            consistency = Consistency::Serializable;
        }
        let mut call = self.follow(&*self.shared, |shared| Call::read_txn(shared, &request, consistency));
        let (request, mut wait) = (Arc::new(request), RepairWait::default());
        let read = loop {
            // It attaches nothing to leases.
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
            let read = read_view(view, is_slow_txn(&request), read).await;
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

/// Reads a view. With `is_slow` another thread does it: this one serves connections.
pub(crate) async fn read_view<T: Send + 'static>(
    view: Arc<StoreView>,
    is_slow: bool,
    read: impl FnOnce(&StoreView) -> Result<T, StoreError> + Send + 'static,
) -> Result<Read<T>, RequestError> {
    let revision = view.revision();
    let response = if is_slow {
        let reading = tokio::task::spawn_blocking(move || read(&view));
        reading.await.map_err(|error| RequestError::Internal(format!("the read failed: {error}")))?
    } else {
        read(&view)
    };
    Ok(Read { revision, response: response? })
}
