//! What a node knows of one server: its samples, its vote, and when to ask it.

use std::fmt;
use std::time::Duration;

use synod_machine::Mono;
use synod_protocols::time_sync::ntp::Timestamp;

use super::history::{History, News};
use super::keys::Mac;
use super::packet::{Packet, WireTime};

/// The pause after the first kiss code `RATE`. Each further one doubles it.
const PAUSE_MIN: Duration = Duration::from_secs(4);
const PAUSE_MAX: Duration = Duration::from_secs(1 << 13);
/// The time between the requests of a burst. Afterwards it doubles until it is the usual one.
pub(super) const BURST_INTERVAL: Duration = Duration::from_secs(2);
const BURST_REQUESTS: u32 = 6;
/// A server whose time jumps again and again gets a burst only after so many requests.
const REQUESTS_BETWEEN_BURSTS: u32 = 16;
const INTERVAL_MAX: Duration = Duration::from_secs(256);

/// A server that is asked for the time.
#[derive(Clone, Debug, Default)]
pub struct Upstream {
    /// The key of its packets.
    pub mac: Option<Mac>,
    /// Its reference id, which this node passes on while it follows it.
    pub id: [u8; 4],
    /// The reference id by which it would name this node; `None` if others have the same.
    pub my_id: Option<[u8; 4]>,
    /// Its last answer, if that gave a time and is recent. Without one it has no vote.
    pub last: Option<Packet>,
    /// Why its last answer, or the lack of one, gave no time.
    pub problem: Option<Problem>,
    pub(super) requests: u32,
    pub(super) answers: u32,
    pub(super) history: History,
    /// When it has last answered, until it counts as silent.
    pub(super) heard: Option<Mono>,
    /// Whether its last request was lost, or gave a doubtful sample. Its line may be old then.
    pub(super) has_missed: bool,
    /// Whether it has given a time of its own, however long ago.
    pub(super) is_elector: bool,
    pub(super) is_outvoted: bool,
    /// The requests since its last burst began.
    pub(super) since_burst: u32,
    /// The number of requests from which a jump of its time gets a burst again.
    next_burst: u32,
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
    Unresolved,
    Silent,
    SilentWithKey,
    Unauthentic,
    Unsynchronized,
    Nonsense,
    Loop,
    /// With the whole seconds of its error.
    TooFar(u32),
    TooOften,
    Denied,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Problem::TooFar(seconds) => {
                let enough = seconds + 1;
                return write!(
                    f,
                    "has an error of over {seconds} s; it takes --max-error {enough}s to follow it"
                );
            }
            Problem::Unresolved => "has no usable address",
            Problem::Loop => "follows this server",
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

    /// A server that cannot be asked before it is [`Found`](super::Found).
    pub fn unresolved(mac: Option<Mac>) -> Upstream {
        Upstream { mac, problem: Some(Problem::Unresolved), ..Upstream::default() }
    }

    /// The time until the next request. It grows to four times `poll` while the line fits.
    pub(super) fn interval(&self, poll: Duration) -> Duration {
        let calm = if self.has_missed { 0 } else { self.history.fitted().saturating_sub(16) / 8 };
        let after_burst = self.since_burst.saturating_sub(BURST_REQUESTS - 1).min(8);
        (poll * (1 << calm)).min(BURST_INTERVAL * (1 << after_burst)).min(INTERVAL_MAX)
    }

    pub(super) fn is_in_burst(&self) -> bool {
        self.since_burst < BURST_REQUESTS
    }

    /// Begins a burst if a sample calls for one, and returns whether it has.
    pub(super) fn begin_burst(&mut self, news: News) -> bool {
        match news {
            News::First => {}
            News::Break if self.requests >= self.next_burst => {
                self.next_burst = self.requests.saturating_add(REQUESTS_BETWEEN_BURSTS);
            }
            _ => return false,
        }
        self.since_burst = 1;
        true
    }

    /// How long the next request must wait for its kiss codes (RFC 5905, section 7.4), and for a
    /// pause of at `least` this.
    pub(super) fn wait(&self, now: Mono, least: Duration) -> Duration {
        let (last, pause) = self.pace;
        if self.requests == 0 { Duration::ZERO } else { pause.max(least).saturating_sub(now.since(last)) }
    }

    pub(super) fn on_request(&mut self, request: Request) {
        self.requests = self.requests.saturating_add(1);
        self.since_burst = self.since_burst.saturating_add(1);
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
