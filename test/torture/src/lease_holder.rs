//! Clients that hold leases, and then revoke them or let them expire.

use std::time::Duration;

use synod_api::etcdserverpb as wire;
use synod_check::specification::key_value::{LeaseId, Request};
use synod_load::Rng;

use crate::journal::Shared;
use crate::stop_flag::StopFlag;
use crate::workload::Worker;

/// Prefix of leased keys. The lease's id follows, then a slash and a number.
pub const PREFIX: &str = "lease/";
/// The shortest time to live that servers grant by default.
const TIME_TO_LIVE_MIN_SECONDS: u64 = 2;

/// The lease of a key that these clients wrote.
pub fn lease_of(key: &[u8]) -> Option<LeaseId> {
    let rest = std::str::from_utf8(key).ok()?.strip_prefix(PREFIX)?;
    rest.split_once('/')?.1.parse().ok()
}

/// A client that holds one lease at a time.
#[derive(Debug)]
pub struct LeaseHolder {
    shared: Shared,
    writer: Worker,
    /// It grants and renews leases, often at another member than the writer's.
    renewer: Worker,
    rng: Rng,
    seconds_min: u64,
}

impl LeaseHolder {
    pub fn new(shared: Shared, mut rng: Rng) -> Self {
        let [writer, renewer] = [1, 2].map(|name| Worker::new(&shared, Rng::new(rng.below(u64::MAX), name)));
        Self { shared, writer, renewer, rng, seconds_min: TIME_TO_LIVE_MIN_SECONDS }
    }

    /// Asks for leases of at least so many seconds.
    pub fn with_seconds(self, seconds_min: u64) -> Self {
        Self { seconds_min, ..self }
    }

    /// Acquires leases until `stop` is set.
    pub async fn run(mut self, stop: StopFlag) {
        while !stop.is_set() {
            if self.hold_one(&stop).await.is_none() {
                tokio::time::sleep(self.rng.milliseconds(20, 80)).await;
            }
        }
    }

    /// Holds one lease. `None` if it was not granted.
    async fn hold_one(&mut self, stop: &StopFlag) -> Option<()> {
        let lease = self.rng.identity();
        // If no member can be reached, no lease begins.
        self.renewer.connection().await?;
        self.shared.journal().lease_begins(lease);
        let seconds = self.seconds_min + self.rng.below(2);
        self.ask(lease, Some(seconds)).await?;
        self.shared.count("leases granted");
        for number in 0..=self.rng.below(3) {
            // The number comes first, so that the keys of a lease can be in different shards.
            let key = format!("{PREFIX}{number}/{lease}").as_bytes().into();
            let value = self.writer.generator.new_value().as_bytes().into();
            self.writer.perform(Request::Put { key, value, lease, return_previous: false }).await;
        }
        for _ in 0..self.rng.below(6) {
            tokio::time::sleep(self.rng.milliseconds(200, 1_200)).await;
            if stop.is_set() || self.ask(lease, None).await.is_none() {
                break;
            }
            self.shared.count("leases renewed");
        }
        if self.rng.percent(30) {
            self.shared.journal().lease_revoked(lease);
            self.writer.perform(Request::Revoke { lease }).await;
        }
        Some(())
    }

    /// Grants a lease for this many seconds, or renews it, and records the promised time to live.
    /// `None` on failure.
    async fn ask(&mut self, id: LeaseId, grant: Option<u64>) -> Option<()> {
        let mut client = self.renewer.connection().await?.lease;
        let sent = self.shared.journal().now();
        let asking = async {
            if let Some(seconds) = grant {
                let request = wire::LeaseGrantRequest { ttl: i64::try_from(seconds).ok()?, id };
                return Some(client.lease_grant(request).await.ok()?.into_inner().ttl);
            }
            // The sender is kept, because closing the requests would end the answers.
            let (sender, receiver) = tokio::sync::mpsc::channel(1);
            sender.send(wire::LeaseKeepAliveRequest { id }).await.ok()?;
            let requests = tokio_stream::wrappers::ReceiverStream::new(receiver);
            Some(client.lease_keep_alive(requests).await.ok()?.into_inner().message().await.ok()??.ttl)
        };
        let answer = tokio::time::timeout(self.shared.answer_timeout(), asking).await;
        let Ok(Some(seconds)) = answer else {
            self.shared.journal().failure("a grant or a renewal", answer);
            self.renewer.disconnect();
            return None;
        };
        let seconds = u64::try_from(seconds).ok().filter(|&seconds| seconds > 0)?;
        self.shared.journal().lease_renewed(id, sent, Duration::from_secs(seconds));
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_names_its_lease() {
        assert_eq!(lease_of(b"lease/0/77"), Some(77));
        assert_eq!(lease_of(b"lease/77"), None);
        assert_eq!(lease_of(b"reg/7"), None);
    }
}
