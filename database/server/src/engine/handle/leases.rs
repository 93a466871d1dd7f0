//! Lists the leases and the keys of one, and checks who may see or renew them.
//!
//! etcd lists first the lease that expires first. Only the leader knows the deadlines. Other
//! members, where etcd has no order at all, list the leases by their time to live. So does the
//! leader if there are very many.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_database::LeaseTime;
use synod_database::auth::{Access, AuthError};
use synod_database::node::{Command, Reply};
use synod_datadir::StoreView;
use synod_storage::kv::Span;
use synod_storage::mvcc::{LeaseId, StoreError};

use super::{MemberHandle, ReadCost, read_view, unexpected_reply};
use crate::member_api::{Consistency, LeaseTimeToLive, RequestError};

/// The most leases that are ordered by their deadlines. The core answers this many in one step.
const BY_DEADLINE_MAX: usize = 1_000;
/// After a check of all keys has failed to finish, renewals are checked against this member's own
/// keys only. This is how long that lasts, in election timeouts.
const OWN_KEYS_ELECTIONS: u32 = 10;

impl MemberHandle {
    /// Renews a lease in this cluster, and returns its time to live in seconds; `None` if there is
    /// no such lease.
    pub(super) async fn renew_here(&self, id: LeaseId) -> Result<Option<i64>, RequestError> {
        let time = self.lease(Command::LeaseRenew(id)).await?;
        Ok(time.map(|time| time.granted.as_secs() as i64))
    }

    /// A lease's times in this cluster, and its keys if `keys` is set; `None` if it does not exist.
    pub(super) async fn time_to_live_here(
        &self,
        id: LeaseId,
        keys: bool,
    ) -> Result<Option<LeaseTimeToLive>, RequestError> {
        let Some(time) = self.lease(Command::LeaseTime(id)).await? else { return Ok(None) };
        let keys = if keys {
            self.shared.alarms.check_read()?;
            match self.lease_keys(id).await {
                Ok(keys) => keys,
                Err(RequestError::Store(StoreError::LeaseNotFound(_))) => return Ok(None),
                Err(error) => return Err(error),
            }
        } else {
            Vec::new()
        };
        Ok(Some(LeaseTimeToLive {
            remaining_seconds: time.remaining.as_secs() as i64,
            granted_seconds: time.granted.as_secs() as i64,
            keys,
        }))
    }

    async fn lease(&self, command: Command) -> Result<Option<LeaseTime>, RequestError> {
        match self.command(command).await? {
            Reply::Lease(time) => Ok(time),
            _ => Err(unexpected_reply()),
        }
    }

    /// The keys of a lease, if the caller may read all of them.
    pub(crate) async fn lease_keys(&self, id: LeaseId) -> Result<Vec<Bytes>, RequestError> {
        self.wait_for(Consistency::Linearizable).await?;
        let keys = self.attached_keys(id).await?;
        self.permit_now(|rights| rights.read_keys(&keys))?;
        Ok(keys)
    }

    /// Fails unless the caller may write all keys of a lease.
    ///
    /// A lease must not expire because this member's disk hangs, or because a shard is down that
    /// may have none of its keys. So if the check takes longer than an election timeout, or a shard
    /// fails it, only this member's keys and users count. That stays so for a while, because the
    /// renewals of a stream wait for each other.
    pub(crate) async fn permit_renewal(&self, id: LeaseId) -> Result<(), RequestError> {
        let own_until = || self.shared.own_lease_keys_until.lock().unwrap_or_else(PoisonError::into_inner);
        let all_keys = async {
            self.wait_for(Consistency::Linearizable).await?;
            self.permit_lease(id, Access::Write).await
        };
        let own_keys = async { self.permit_own_keys(self.shared.view()?, id, Access::Write).await };
        // During a move without a usable copy, this member's own keys say nothing.
        if self.shared.moving.lacks_copy() {
            return all_keys.await;
        }
        if own_until().is_some_and(|until| Instant::now() < until) {
            return own_keys.await;
        }
        match tokio::time::timeout(self.config.election, all_keys).await {
            Ok(Err(RequestError::Shards(_))) | Err(_) => {
                *own_until() = Some(Instant::now() + self.config.election * OWN_KEYS_ELECTIONS);
                own_keys.await
            }
            Ok(permitted) => permitted,
        }
    }

    /// Fails unless the caller may read all keys of these leases.
    pub(super) async fn permit_listing(&self, ids: &[LeaseId]) -> Result<(), RequestError> {
        for id in ids {
            self.permit_lease(*id, Access::Read).await?;
        }
        Ok(())
    }

    /// Fails unless the caller has this access to the keys of a lease in all shards.
    async fn permit_lease(&self, id: LeaseId, access: Access) -> Result<(), RequestError> {
        // Whether this cluster has the lease's present keys. Otherwise the source is asked.
        let has_copy = !self.shared.moving.is_active() || self.wait_for_source().await?;
        let held = self.shared.held_view()?;
        let keys = if !has_copy {
            self.lease_keys_in_move(id).await
        } else if held.holds_span(&Span::ALL) {
            self.check_copy(&held.view)?;
            return self.permit_own_keys(held.view, id, access).await;
        } else {
            drop(held);
            self.gather_lease_keys(id, Some(access)).await
        };
        let keys = none_if_ended(keys)?;
        self.permit_now(|rights| match access {
            Access::Read => rights.read_keys(&keys),
            _ => rights.write_keys(&keys),
        })
    }

    /// Fails unless the caller has this access to the keys of a lease in a view. It reads only one
    /// key for each range of the permissions.
    async fn permit_own_keys(
        &self,
        view: Arc<StoreView>,
        id: LeaseId,
        access: Access,
    ) -> Result<(), RequestError> {
        let users = self.shared.auth.state_of(&view)?;
        let caller = self.caller.clone();
        let search = read_view(view, ReadCost::Slow, move |view| {
            let seek = |from: &[u8]| view.first_lease_key(id, from);
            Ok(users.rights(&caller).map(|rights| rights.first_denied(access, seek)))
        });
        // There are three layers of errors: the read may fail, the caller may have no rights at
        // all, and the search may fail in the store.
        let searched = search.await?.response?;
        let first_denied = searched?;
        if first_denied.is_some() { Err(AuthError::Denied.into()) } else { Ok(()) }
    }

    /// The keys of a lease in all shards, whoever asks.
    async fn attached_keys(&self, id: LeaseId) -> Result<Vec<Bytes>, RequestError> {
        if self.shared.moving.is_active() {
            return self.lease_keys_in_move(id).await;
        }
        let held = self.shared.held_view()?;
        if !held.holds_span(&Span::ALL) {
            return self.gather_lease_keys(id, None).await;
        }
        Ok(read_view(held.view, ReadCost::Slow, move |view| view.lease_keys(id)).await?.response)
    }

    /// The keys of a lease in this member's store.
    pub(super) async fn own_attached_keys(&self, id: LeaseId) -> Result<Vec<Bytes>, RequestError> {
        Ok(read_view(self.shared.view()?, ReadCost::Slow, move |view| view.lease_keys(id)).await?.response)
    }

    /// The leases of this cluster, if the caller may read all their keys.
    pub(crate) async fn list_leases(&self) -> Result<Vec<LeaseId>, RequestError> {
        let mut leases =
            self.read(Consistency::Linearizable, ReadCost::Quick, StoreView::leases).await?.response;
        self.check_fence()?;
        leases.sort_by_key(|(_, ttl_seconds)| *ttl_seconds);
        let ids: Vec<LeaseId> = leases.into_iter().map(|(id, _)| id).collect();
        if self.is_restricted() {
            self.permit_listing(&ids).await?;
        }
        if !self.leads() || !(2..=BY_DEADLINE_MAX).contains(&ids.len()) {
            return Ok(ids);
        }
        let mut leases: Vec<_> = self.remaining_times(&ids).await.into_iter().zip(ids).collect();
        leases.sort_by_key(|(remaining, _)| *remaining);
        Ok(leases.into_iter().map(|(_, id)| id).collect())
    }

    /// The time that each lease has left; `None` for one that has ended meanwhile. They are
    /// requested in one batch, so that they refer to one moment.
    async fn remaining_times(&self, ids: &[LeaseId]) -> Vec<Option<Duration>> {
        let replies = self.ask_all(ids.iter().copied().map(Command::LeaseTime).collect()).await;
        let remaining =
            |reply| if let Some(Reply::Lease(Some(time))) = reply { Some(time.remaining) } else { None };
        replies.into_iter().map(remaining).collect()
    }
}

/// Replaces the error for a lease that does not exist by an empty list of keys.
fn none_if_ended(keys: Result<Vec<Bytes>, RequestError>) -> Result<Vec<Bytes>, RequestError> {
    match keys {
        Err(RequestError::Store(StoreError::LeaseNotFound(_))) => Ok(Vec::new()),
        keys => keys,
    }
}
