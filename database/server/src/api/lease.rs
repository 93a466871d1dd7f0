//! The Lease service. It chooses a lease's id if the client gives none, and bounds its time to
//! live.

use std::sync::Arc;
use std::time::SystemTime;

use synod_storage::mvcc::{LeaseId, Operation, Outcome, StoreError};
use tonic::Status;

use super::edge::{Edge, mismatch};
use super::errors;
use super::limits::LEASE_TTL_SECONDS_MAX;
use crate::member_api::{Applied, MemberApi, RequestError};
use crate::proto::etcdserverpb as pb;

/// How many ids to try before reporting that the lease exists.
const ATTEMPTS_MAX: usize = 4;

/// Answers etcd's calls that grant, renew, revoke and list leases.
pub struct LeaseService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> LeaseService<B> {
    /// Grants a lease.
    ///
    /// # Errors
    /// The backend's.
    pub async fn lease_grant(
        &self,
        request: pb::LeaseGrantRequest,
    ) -> Result<pb::LeaseGrantResponse, Status> {
        let pb::LeaseGrantRequest { ttl, id } = request;
        if ttl > LEASE_TTL_SECONDS_MAX {
            return Err(errors::LEASE_TTL_TOO_LARGE.status());
        }
        let ttl_seconds = ttl.max(self.0.limits.lease_ttl_seconds_min());
        let applied = if id == 0 {
            self.grant_any(ttl_seconds).await
        } else {
            self.0.backend.propose(Operation::LeaseGrant { id, ttl_seconds }).await
        };
        let Applied { revision, outcome: Outcome::LeaseGrant { id, ttl_seconds } } = applied? else {
            return Err(mismatch());
        };
        let header = self.0.header(revision);
        Ok(pb::LeaseGrantResponse { header, id, ttl: ttl_seconds, error: String::new() })
    }

    /// Revokes a lease and deletes its keys.
    pub async fn lease_revoke(
        &self,
        request: pb::LeaseRevokeRequest,
    ) -> Result<pb::LeaseRevokeResponse, Status> {
        let id = request.id;
        let applied = self.0.backend.propose(Operation::LeaseRevoke { id }).await?;
        Ok(pb::LeaseRevokeResponse { header: self.0.header(applied.revision) })
    }

    /// Renews a lease. A time to live of 0 in the response means that the lease does not exist.
    pub async fn renew(
        &self,
        request: pb::LeaseKeepAliveRequest,
    ) -> Result<pb::LeaseKeepAliveResponse, Status> {
        let id = request.id;
        // The header is taken before the renewal, because at a later revision the lease may have
        // ended again.
        let header = self.0.header_now();
        let messages = self.0.metrics.rpc.streams();
        messages.keep_alive_requests.add(1);
        let ttl = self.0.backend.lease_keep_alive(id).await?;
        messages.keep_alive_responses.add(1);
        Ok(pb::LeaseKeepAliveResponse { header, id, ttl: ttl.unwrap_or(0) })
    }

    /// A lease's times and keys. A time to live of -1 means that the lease does not exist.
    pub async fn lease_time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let pb::LeaseTimeToLiveRequest { id, keys } = request;
        let lease = self.0.backend.lease_time_to_live(id, keys).await?;
        let header = self.0.header_now();
        Ok(match lease {
            Some(lease) => pb::LeaseTimeToLiveResponse {
                header,
                id,
                ttl: lease.remaining_seconds,
                granted_ttl: lease.granted_seconds,
                keys: lease.keys,
            },
            None => pb::LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() },
        })
    }

    /// Lists all leases.
    pub async fn lease_leases(
        &self,
        _request: pb::LeaseLeasesRequest,
    ) -> Result<pb::LeaseLeasesResponse, Status> {
        let leases = self.0.backend.leases().await?.into_iter().map(|id| pb::LeaseStatus { id }).collect();
        Ok(pb::LeaseLeasesResponse { header: self.0.header_now(), leases })
    }
}

impl<B: MemberApi> LeaseService<B> {
    /// Chooses an id, and another one if that is taken.
    async fn grant_any(&self, ttl_seconds: i64) -> Result<Applied, RequestError> {
        for _ in 1..ATTEMPTS_MAX {
            match self.0.backend.grant_new_id(choose_id(), ttl_seconds).await {
                Err(RequestError::Store(StoreError::LeaseExists(_))) => {}
                answer => return answer,
            }
        }
        self.0.backend.grant_new_id(choose_id(), ttl_seconds).await
    }
}

/// A positive id: the time in milliseconds, and random bits below it. So the ids grow as etcd's do,
/// and members that do not know the deadlines list leases in the order of their grants.
fn choose_id() -> LeaseId {
    const RANDOM_BITS: u32 = 21;
    let millis = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    let random = synod_transport::random() >> (u64::BITS - RANDOM_BITS);
    (((millis << RANDOM_BITS) | random) as i64 & i64::MAX).max(1)
}
