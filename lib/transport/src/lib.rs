//! Frames between the nodes of a cluster, over TCP or Unix domain sockets, with or without TLS.
//!
//! # The problem
//!
//! Consensus sends messages to members. A network has streams that break, stall, fill up, reach the
//! wrong process, and carry whatever a stranger sends. This crate turns the one into the other. It
//! knows members by their ids, and does not look into the messages.
//!
//! # How a link works
//!
//! Each node dials every peer, sends on the connections that it dialed, and receives on those that
//! it accepted. So there are two connections between two nodes, one for each direction, and neither
//! node has to decide which of two crossing connections to keep. A connection begins with TLS (if
//! configured) and a [`Hello`] of fixed size. The acceptor admits it, or refuses it with a reason
//! ([`Refusal`]). If both ends have a [`Greeter`], these judge each other next. After that the
//! connection carries frames ([`frame`]): payloads and pings one way, pongs the other way.
//!
//! A link is *up* while the outgoing connection is admitted and open. The dialer reports
//! [`Delivery::Up`], and [`Delivery::Down`] as soon as the connection closes: often the process has
//! died, and this reveals it without a timeout. Pings find a peer that has fallen silent.
//!
//! Between transports with greeters, a link has a second connection for urgent frames
//! ([`Transport::queue_urgent`]), and can pass through a third node ([`Transport::detour`]). It is
//! up while both of its connections are.
//!
//! # Guarantees
//!
//! - Frames of one connection arrive whole, checked, in the order of [`Transport::send`], and at
//!   most once. An accepted frame can still be lost with its connection; the layer above has to
//!   send it again.
//! - At any time at most one incoming link of a peer delivers. Once a newer one has
//!   delivered, the older one never does again. Deliveries about one peer never run concurrently.
//!   `Up` and `Down` of a peer alternate, and `Up` is first.
//! - `send` never waits for the network. The queue to a peer is bounded in bytes and in frames
//!   ([`Limits`]). A frame that does not fit, or whose link is down, is dropped and counted, and
//!   the caller gets [`NotSent`]. Nothing is kept for a peer that is down: it would be outdated by
//!   the time the peer returns.
//! - Frames that were delivered and not yet handled are bounded, too. Each carries a [`Permit`].
//!   While these hold [`Limits::peer_inbound_bytes_max`], nothing more is read from that peer.
//! - A joining node may request an [`Introduction`], and gets no link.
//! - Nothing is delivered about a peer that was removed by [`Transport::set_peers`], or after the
//!   transport was dropped.
//!
//! # Trust
//!
//! A stranger costs one pending handshake. There are at most [`Limits::handshakes_max`], each for
//! at most [`Timeouts::handshake`]. A flood evicts the oldest, so a real peer, which needs one
//! round trip, is still admitted. An admitted peer costs two connections, each with one incomplete
//! frame (allocated as it arrives, not by the length in its header) and its inbound limit. Without
//! TLS nothing proves a member's id.
//!
//! # Left out
//!
//! Compression; detours over more than one node; the system's root certificates.

mod accept;
mod address;

mod authorities;
mod backoff;
mod batch;
mod chain;
mod cipher_suites;
mod config;
mod connect;
mod counters;
mod credentials;
mod delivery;
mod dial;
mod dialer_host;
mod direct_write;
mod ecdsa;
pub mod frame;
mod greeting;
mod hello;
#[doc(hidden)]
pub mod host;
mod introduction;
mod keys;
mod lane;
mod link;
mod log_throttle;
mod name_constraints;
mod panics;
mod peer;
mod queue;
mod random;
mod receive;
mod released;
mod reloadable;
mod restrictions;
mod resumption;
mod ring_provider;
mod send;
mod shared;
mod side;
mod socket;
mod stand_in;
mod tls;
mod tls_errors;
mod transport;
mod verifiers;
mod window;

pub use address::{Address, AddressError};

pub use authorities::{Authorities, client_identity, server_identity};
pub use cipher_suites::{CipherSuites, provider};
pub use config::{Config, ConfigError, Homes, Introduction, Limits, PeerAddresses, Timeouts};
pub use counters::{AcceptCounts, Counts, PeerCounts};
pub use credentials::read_credentials;
pub use delivery::Delivery;
pub use greeting::Greeter;
pub use hello::{ANSWER_BYTES, Answer, HELLO_BYTES, Hello, HelloError, Refusal, Versions, fuzz_hello};
pub use introduction::{NotIntroduced, ask_introduction};
pub use link::{FrameId, LinkState};
pub use queue::{Credit, NotSent, Payload};
pub use random::{random, random_fraction};
#[allow(deprecated)]
pub use released::Renewed;
pub use reloadable::Reloadable;
pub use restrictions::{Restrictions, Revoked, common_name};
pub use resumption::{disable_client_resumption, disable_server_resumption};
pub use socket::{FileListener, ListenOptions, SocketOptions, bind_tcp};
pub use tls::{TlsError, TlsFiles, TlsOptions};
pub use tls_errors::explain_tls;
pub use transport::{StartError, Transport};
pub use verifiers::{AnyServer, Restricted};
pub use window::Permit;
