//! A lease that is renewed for as long as a command works, as `lock` and `elect` need it.

use std::pin::Pin;

use synod_api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use synod_cli_support::Failure;
use synod_client::{Client, call};

use super::lease::keep_alive;

/// The life of a session in etcd's client, in seconds.
pub const DEFAULT_TTL_SECONDS: i64 = 60;

/// A lease of this process.
pub struct Session<'c> {
    client: &'c Client,
    pub lease: i64,
    /// The loop that renews the lease. It is no task, and runs only within [`Session::lost`].
    renewals: Pin<Box<dyn Future<Output = Result<(), Failure>> + 'c>>,
}

impl<'c> Session<'c> {
    /// Grants the lease. If `ttl_seconds` is not positive, the default applies.
    pub async fn open(client: &'c Client, ttl_seconds: i64) -> Result<Self, Failure> {
        let ttl = if ttl_seconds > 0 { ttl_seconds } else { DEFAULT_TTL_SECONDS };
        let request = LeaseGrantRequest { ttl, id: 0 };
        let lease = call!(client, Forbidden, lease.lease_grant(request)).await?.id;
        let once = false;
        Ok(Session { client, lease, renewals: Box::pin(keep_alive(client, lease, once, |_| Ok(()))) })
    }

    /// Renews the lease, and returns when it is lost. Nothing else renews it, so the caller must
    /// poll this beside its work. It may be cancelled and called again, but not after it has
    /// returned.
    pub async fn lost(&mut self) {
        // The reason for the failed renewal does not matter: the lease is gone.
        let _ = self.renewals.as_mut().await;
    }

    /// Revokes the lease, and with it all its keys. If that fails, the lease expires by itself.
    pub async fn close(self) {
        let request = LeaseRevokeRequest { id: self.lease };
        // Revoking a lease twice does no harm.
        let _ = call!(self.client, Allowed, lease.lease_revoke(request)).await;
    }
}

/// The failure of a wait that was interrupted, in etcdctl's words.
pub fn interrupted() -> Failure {
    Failure::refused("context canceled")
}
