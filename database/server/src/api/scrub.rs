//! The Scrub service, which is Synod's own and serves `synod scrub` and `synod repair`.

use std::sync::Arc;
use std::time::Duration;

use synod_api::summary::SCRUBBING;
use synod_database::codec::Codec as _;
use synod_database::outside_copy::Offer;
use tokio::time::Instant;
use tonic::Status;

use super::edge::Edge;
use crate::member_api::{MemberApi, RequestError};
use crate::proto::scrub::{PassRequest, PassResponse, RepairRequest, RepairResponse};

/// The time that is left for the answer to reach the client.
const ANSWER_TIME: Duration = Duration::from_secs(1);

pub struct ScrubService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> ScrubService<B> {
    /// Begins a pass over all files, or reports on one.
    pub async fn pass(&self, request: PassRequest) -> Result<PassResponse, Status> {
        let member = self.0.backend.diagnosis().ok_or(RequestError::Unsupported("a scrub"))?;
        Ok(member.scrub(request).await?)
    }

    /// Takes lost keys that `synod repair` offers from a backup or a standby, or only lists them.
    pub async fn repair(&self, request: RepairRequest) -> Result<RepairResponse, Status> {
        let member = self.0.backend.diagnosis().ok_or(RequestError::Unsupported("a repair"))?;
        let unknown =
            || Status::invalid_argument("synod: expected an offer of this version's `synod repair`");
        let offer = Offer::from_bytes(request.offer).ok_or_else(unknown)?;
        Ok(RepairResponse { receipt: member.take_offer(offer).await?.to_bytes() })
    }
}

/// Makes a change of the members, and repeats it while it is refused because a scrub is under way.
/// (The only voter reads its whole store before it accepts a second one.)
///
/// It stops when the client's `deadline` is so near that the client would time out during another
/// attempt, and never learn the reason. Without a deadline there is one attempt: nothing would tell
/// that a client of the JSON gateway has given up.
pub(crate) async fn after_scrub<T, F>(deadline: Option<Instant>, change: impl Fn() -> F) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>>,
{
    loop {
        let began = Instant::now();
        let result = change().await;
        let is_scrubbing = result.as_ref().is_err_and(|status| status.message().starts_with(SCRUBBING));
        // The next attempt is expected to take as long as this one.
        let has_time =
            deadline.is_some_and(|deadline| Instant::now() + began.elapsed() + ANSWER_TIME < deadline);
        if !is_scrubbing || !has_time {
            return result;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (damage): A client that waits long enough adds a second voter with one request. One
    // that does not hears why.
    #[tokio::test(start_paused = true)]
    async fn a_change_waits_for_the_scrub_as_long_as_its_client() {
        for (seconds, succeeds) in [(Some(5), false), (Some(20), false), (Some(60), true), (None, false)] {
            let began = Instant::now();
            let change = || async {
                tokio::time::sleep(Duration::from_secs(3)).await;
                if began.elapsed().as_secs() < 30 { Err(Status::unavailable(SCRUBBING)) } else { Ok(()) }
            };
            let deadline = seconds.map(|seconds| began + Duration::from_secs(seconds));
            assert_eq!(after_scrub(deadline, change).await.is_ok(), succeeds, "{seconds:?}");
            assert!(deadline.is_none_or(|deadline| Instant::now() < deadline), "{seconds:?}");
        }
    }
}
