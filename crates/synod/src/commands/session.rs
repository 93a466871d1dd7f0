//! A lease that is renewed for as long as a command works, as `lock` and `elect` need it.

use std::pin::Pin;

use synod_server::proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::lease::keep_alive;
use crate::client::{self, Client, Repeat};
use crate::failure::Failure;

/// The life of a session in etcd's client, in seconds.
pub const DEFAULT_TTL_SECONDS: i64 = 60;

/// A lease of this process.
pub struct Session<'c> {
    client: &'c Client,
    pub lease: i64,
    renewals: Pin<Box<dyn Future<Output = Result<(), Failure>> + 'c>>,
}

impl<'c> Session<'c> {
    /// Grants the lease. Without a positive time it has the default.
    pub async fn open(client: &'c Client, ttl_seconds: i64) -> Result<Self, Failure> {
        let ttl = if ttl_seconds > 0 { ttl_seconds } else { DEFAULT_TTL_SECONDS };
        let request = LeaseGrantRequest { ttl, id: 0 };
        let send = async |channel| client::lease(channel).lease_grant(request).await;
        let lease = client.call(Repeat::Forbidden, send).await?.id;
        Ok(Session { client, lease, renewals: Box::pin(keep_alive(client, lease, false, |_| Ok(()))) })
    }

    /// Renews the lease until it is lost.
    pub async fn lost(&mut self) {
        // Why it could not be renewed does not matter: it is gone.
        let _ = self.renewals.as_mut().await;
    }

    /// Ends the lease, and with it all its keys. Without an answer it ends by itself.
    pub async fn close(self) {
        let request = LeaseRevokeRequest { id: self.lease };
        let send = async |channel| client::lease(channel).lease_revoke(request).await;
        // An end that was not heard of may be asked for again.
        let _ = self.client.call(Repeat::Allowed, send).await;
    }
}

/// Hears that the user, or a supervisor, wants the command to end. From then on these signals do
/// not end the process by themselves.
pub struct Interruption {
    interrupt: Signal,
    terminate: Signal,
}

impl Interruption {
    pub fn new() -> Result<Self, Failure> {
        let failed = |error| Failure::internal(format!("signals cannot be heard: {error}"));
        Ok(Interruption {
            interrupt: signal(SignalKind::interrupt()).map_err(failed)?,
            terminate: signal(SignalKind::terminate()).map_err(failed)?,
        })
    }

    pub async fn requested(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// The failure of a wait that was interrupted, in etcdctl's words.
pub fn interrupted() -> Failure {
    Failure::refused("context canceled")
}
