//! What a node knows of one server beyond its association: the open request, and the kiss codes.

use std::fmt;
use std::time::Duration;

use synod_machine::Mono;
use synod_protocols::time_sync::ntp::Timestamp;

use super::keys::Mac;
use super::packet::{Packet, WireTime};

/// The pause after the first kiss code `RATE`. Each further one doubles it.
const PAUSE_MIN: Duration = Duration::from_secs(4);
const PAUSE_MAX: Duration = Duration::from_secs(1 << 13);

/// A server that is asked for the time.
#[derive(Clone, Debug, Default)]
pub struct Upstream {
    /// The key of its packets.
    pub mac: Option<Mac>,
    /// Its reference id, which this node passes on while it follows it.
    pub id: [u8; 4],
    /// The reference id by which it would name this node; `None` if others have the same.
    pub my_id: Option<[u8; 4]>,
    /// Its last answer with a time.
    pub last: Option<Packet>,
    /// Why its last answer, or the lack of one, gave no time.
    pub problem: Option<Problem>,
    pub(super) requests: u32,
    pub(super) answers: u32,
    /// Its answers with a time while the node is not synchronized.
    pub(super) early_samples: u32,
    pub(super) open: Option<Request>,
    /// The time of the last request, and the least pause after it.
    pace: (Mono, Duration),
}

/// A request that waits for its answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    /// It stands for the time of sending, so that a stranger cannot guess the origin of an answer.
    pub nonce: WireTime,
    pub sent: Timestamp,
    pub at: Mono,
}

/// Why a server gives no time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "each variant's text says it")]
pub enum Problem {
    Silent,
    SilentWithKey,
    Unauthentic,
    Unsynchronized,
    Nonsense,
    TooOften,
    Denied,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Problem::Silent => "does not answer",
            Problem::SilentWithKey => "does not answer, or does not have this key",
            Problem::Unauthentic => "answers without the key",
            Problem::Unsynchronized => "is not synchronized",
            Problem::Nonsense => "answers with impossible times",
            Problem::TooOften => "asks for fewer requests (kiss code RATE)",
            Problem::Denied => "denies access (kiss code DENY or RSTR)",
        })
    }
}

impl Upstream {
    /// A server that has not been asked yet.
    pub fn new(mac: Option<Mac>, id: [u8; 4], my_id: Option<[u8; 4]>) -> Upstream {
        Upstream { mac, id, my_id, ..Upstream::default() }
    }

    /// How long the next request must wait for its kiss codes (RFC 5905, section 7.4), and for a
    /// pause of at `least` this.
    pub(super) fn wait(&self, now: Mono, least: Duration) -> Duration {
        let (last, pause) = self.pace;
        if self.requests == 0 { Duration::ZERO } else { pause.max(least).saturating_sub(now.since(last)) }
    }

    pub(super) fn on_request(&mut self, request: Request) {
        self.requests = self.requests.saturating_add(1);
        (self.open, self.pace.0) = (Some(request), request.at);
    }

    /// Adapts the pause between requests to an answer.
    pub(super) fn adapt_pace(&mut self, is_too_often: bool, poll: Duration) {
        let pause = &mut self.pace.1;
        *pause = match is_too_often {
            true => (2 * (*pause).max(poll)).clamp(PAUSE_MIN, PAUSE_MAX),
            // A kiss code may have been caused by another host behind the same address.
            false => *pause * 7 / 8,
        };
    }
}
