//! The messages, tickets and events of the exchanges (RFC 4120, section 5).
//!
//! A client gets a ticket for the ticket-granting service in the AS exchange, a ticket for a
//! service in the TGS exchange, and shows that one to the service in the AP exchange. Names in
//! capitals are those of the standard.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::{Context, RequestId};

use super::{Address, Key, Principal, Sealed};

/// Wall-clock time since the epoch in microseconds, like the standard's time with its microseconds.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stamp(pub u64);

impl Stamp {
    /// The current time of the node's wall clock.
    pub fn now(cx: &Context<'_>) -> Self {
        Stamp(u64::try_from(cx.wall.since_epoch.as_micros()).unwrap_or(u64::MAX))
    }

    /// Adds a duration.
    #[must_use]
    pub fn plus(self, time: Duration) -> Self {
        Stamp(self.0.saturating_add(u64::try_from(time.as_micros()).unwrap_or(u64::MAX)))
    }

    /// The difference between two times.
    pub fn apart(self, other: Stamp) -> Duration {
        Duration::from_micros(self.0.abs_diff(other.0))
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

/// A ticket (section 5.3), encrypted for the server and opaque to the client.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ticket {
    /// The client that may use it.
    pub client: Principal,
    /// The principal with whose long-term key it is encrypted.
    pub server: Principal,
    /// The session key.
    pub session: Key,
    /// When it becomes valid.
    pub start: Stamp,
    /// When it expires.
    pub end: Stamp,
}

/// Proof that the sender of a ticket currently has its session key (section 5.5.1).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Authenticator {
    /// It must be the client that the ticket names.
    pub client: Principal,
    /// The time, unique for this client.
    pub time: Stamp,
    /// The request that it belongs to, which stands in for the standard's checksum. It is `None`
    /// except in a request to the ticket-granting service.
    pub request: Option<TgsBody>,
}

/// The request to the ticket-granting service (KDC-REQ-BODY, section 5.4.1). It is not encrypted,
/// but covered by the authenticator's checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TgsBody {
    /// The server that a ticket is requested for.
    pub server: Principal,
    /// The requested end of the ticket.
    pub till: Stamp,
    /// Returned in the reply.
    pub nonce: u64,
}

/// The client's part of a reply of the key distribution centre (EncKDCRepPart, section 5.4.2).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KdcPart {
    /// The session key.
    pub session: Key,
    /// The server that the ticket is for.
    pub server: Principal,
    /// The nonce of the request.
    pub nonce: u64,
    /// When the ticket expires.
    pub end: Stamp,
}

/// The content of a packet.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Body {
    /// KRB_AS_REQ: requests the first ticket.
    AsRequest {
        /// Who the sender claims to be. The client's part of the reply is encrypted with its key.
        client: Principal,
        /// The server: the ticket-granting service.
        server: Principal,
        /// The requested end of the ticket.
        till: Stamp,
        /// Returned in the reply.
        nonce: u64,
        /// The proof that the client has its key: the time, encrypted with that key
        /// (PA-ENC-TIMESTAMP, section 5.2.7.2).
        proof: Option<Sealed<Stamp>>,
    },
    /// KRB_AS_REP.
    AsReply {
        /// The principal that the ticket was issued to. This field is not encrypted.
        client: Principal,
        /// The ticket, encrypted for the server.
        ticket: Sealed<Ticket>,
        /// The client's part.
        part: Sealed<KdcPart>,
    },
    /// KRB_TGS_REQ: requests a ticket for a service.
    TgsRequest {
        /// The ticket for the ticket-granting service.
        ticket: Sealed<Ticket>,
        /// Proof of the ticket's session key.
        authenticator: Sealed<Authenticator>,
        /// The request.
        body: TgsBody,
    },
    /// KRB_TGS_REP.
    TgsReply {
        /// The principal that the ticket was issued to. This field is not encrypted.
        client: Principal,
        /// The ticket, encrypted for the service.
        ticket: Sealed<Ticket>,
        /// The client's part.
        part: Sealed<KdcPart>,
    },
    /// KRB_AP_REQ: authenticates the client to a service.
    ApRequest {
        /// The ticket for the service.
        ticket: Sealed<Ticket>,
        /// Proof of the ticket's session key.
        authenticator: Sealed<Authenticator>,
        /// Whether the service must authenticate itself, too.
        mutual: bool,
    },
    /// KRB_AP_REP: authenticates the service to the client.
    ApReply {
        /// The authenticator's time, encrypted with the session key.
        part: Sealed<Stamp>,
    },
    /// KRB_ERROR, which is not authenticated.
    Error(ErrorCode),
}

/// A packet. Anyone can write any addresses into it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Packet {
    /// The address for answers.
    pub source: Address,
    /// The address of the receiver.
    pub destination: Address,
    /// The content.
    pub body: Body,
}

impl Packet {
    /// The name of its kind.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

/// An error with the standard's number (section 7.5.9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum ErrorCode {
    /// KDC_ERR_C_PRINCIPAL_UNKNOWN.
    ClientUnknown = 6,
    /// KDC_ERR_S_PRINCIPAL_UNKNOWN.
    ServerUnknown = 7,
    /// KDC_ERR_NEVER_VALID: the ticket would end before it begins.
    NeverValid = 11,
    /// KDC_ERR_PREAUTH_FAILED: the proof was made with another key.
    ProofFailed = 24,
    /// KDC_ERR_PREAUTH_REQUIRED.
    ProofRequired = 25,
    /// KRB_AP_ERR_BAD_INTEGRITY.
    BadIntegrity = 31,
    /// KRB_AP_ERR_TKT_EXPIRED.
    TicketExpired = 32,
    /// KRB_AP_ERR_TKT_NYV: not yet valid.
    TicketNotYetValid = 33,
    /// KRB_AP_ERR_REPEAT: the authenticator was seen before.
    Repeat = 34,
    /// KRB_AP_ERR_NOT_US: the ticket is for another server.
    NotUs = 35,
    /// KRB_AP_ERR_BADMATCH: ticket and authenticator name different clients.
    BadMatch = 36,
    /// KRB_AP_ERR_SKEW: the clocks are too far apart.
    Skew = 37,
    /// KRB_AP_ERR_MODIFIED: the request differs from that in the authenticator.
    Modified = 41,
    /// KRB_AP_ERR_BADKEYVER: the ticket uses an old key.
    BadKeyVersion = 44,
    /// KRB_ERR_GENERIC: here, the replay cache is full.
    Generic = 60,
}

impl ErrorCode {
    /// The standard's number.
    pub const fn number(self) -> u8 {
        self as u8
    }
}

/// A request to a client.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Authenticate to a service, and get the tickets for it.
    Access {
        /// The principal that the ticket is requested for.
        service: Principal,
        /// Whether the service must authenticate itself, too.
        mutual: bool,
    },
    /// Forget all tickets.
    Destroy,
}

/// The answer to a [`Command`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// With `mutual`, the service has accepted the client, and each has authenticated the other.
    /// Without it the request was only sent, and the client cannot know whether it arrives and is
    /// accepted.
    Authenticated {
        /// The authenticator's time.
        time: Stamp,
        /// The session key.
        session: Key,
        /// Whether the service has answered, and authenticated itself.
        mutual: bool,
    },
    /// An error was returned.
    Failed(ErrorCode),
    /// There was no answer.
    NoAnswer,
    /// Too many commands wait ([`super::ACCESSES_MAX`]), or the node is not a client.
    Busy,
    /// The tickets were deleted.
    Destroyed,
}

/// A report to the program that embeds the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// A client has made an authenticator.
    Made {
        /// The principal that the authenticator names as its maker.
        client: Principal,
        /// The server named in the ticket that the authenticator is sent with.
        server: Principal,
        /// The time in the authenticator. A running client never uses a time twice.
        time: Stamp,
    },
    /// A service has accepted a client.
    Accepted {
        /// The service.
        server: Principal,
        /// The principal that the service now believes it is talking to.
        client: Principal,
        /// The authenticator's time.
        time: Stamp,
        /// The session key.
        session: Key,
    },
    /// A server has refused an authenticator or a request.
    Refused(ErrorCode),
    /// The adversary has learnt a key.
    Learnt(Key),
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Client: repeat the request.
    Retry,
    /// Adversary: forward a delayed packet.
    Release,
}

/// The state that must survive a crash.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write {
    /// A server has started. A later start that finds this knows that it is a restart, and that a
    /// replay cache in memory was lost.
    Started,
    /// A server has accepted this authenticator.
    Seen(Seen),
    /// A checkpoint with the current replay cache.
    All(alloc::vec::Vec<Seen>),
}

/// An authenticator in a replay cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Seen {
    /// The time that the client has put into it, not that of its arrival.
    pub time: Stamp,
    /// Together with the time it identifies the authenticator at this server.
    pub client: Principal,
}

/// A command that waits.
pub(super) type Waiting = (RequestId, Command);
