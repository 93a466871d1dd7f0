//! Connects to endpoints by the algorithm of Happy Eyeballs (RFC 8305).
//!
//! Endpoints are dialed in their order, each with a head start over the next. If one fails, the
//! next is dialed at once. So the first endpoint is used as long as it is healthy, and one that
//! hangs costs the head start only, not the whole timeout.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::Instant;
use tonic::transport::Channel;

use super::endpoint::Endpoint;

/// The time between dialing an endpoint and dialing the next.
const HEAD_START: Duration = Duration::from_millis(250);

/// An attempt to connect. It ends with the endpoint's index, and the connection or the reason.
type Dialing<'e> = Pin<Box<dyn Future<Output = (usize, Result<Channel, String>)> + Send + 'e>>;

/// The endpoints, some of them being dialed.
pub struct HappyEyeballs<'e> {
    endpoints: &'e [Endpoint],
    /// The indexes of the endpoints that are not dialed yet, in their order.
    waiting: VecDeque<usize>,
    dialing: FuturesUnordered<Dialing<'e>>,
    /// When the next endpoint is dialed.
    next: Instant,
    failures: Vec<String>,
}

impl<'e> HappyEyeballs<'e> {
    /// Dials all endpoints in turn, beginning with number `first`.
    pub fn new(endpoints: &'e [Endpoint], first: usize) -> Self {
        let count = endpoints.len();
        Self {
            endpoints,
            waiting: (0..count).map(|offset| (first + offset) % count).collect(),
            dialing: FuturesUnordered::new(),
            next: Instant::now(),
            failures: Vec::new(),
        }
    }

    /// The index and the connection of the next endpoint that connects; `None` if none is left. It
    /// is cancel safe.
    pub async fn next(&mut self) -> Option<(usize, Channel)> {
        loop {
            tokio::select! {
                biased;
                Some((index, dialed)) = self.dialing.next() => match dialed {
                    Ok(channel) => return Some((index, channel)),
                    Err(reason) => self.fail(index, &reason),
                },
                () = tokio::time::sleep_until(self.next), if !self.waiting.is_empty() => {
                    self.next = Instant::now() + HEAD_START;
                    let index = self.waiting.pop_front().expect("there is one");
                    let endpoint = &self.endpoints[index];
                    self.dialing.push(Box::pin(async move { (index, endpoint.connect().await) }));
                }
                else => return None,
            }
        }
    }

    /// Records why an endpoint cannot be used, and dials the next one at once.
    pub fn fail(&mut self, index: usize, reason: &str) {
        self.next = Instant::now();
        self.failures.push(format!("{}: {reason}", self.endpoints[index].name()));
    }

    /// Each endpoint that has failed with its reason, on one line.
    pub fn failures(&self) -> String {
        self.failures.join("; ")
    }
}
