//! Kerberos: the AS, TGS and AP exchanges, with symbolic encryption and an adversary on the
//! network.
//!
//! # The problem
//!
//! On a network where anyone can read, repeat and write packets, a service wants to know which user
//! sends a request, and a user wants to know the service. No password should be sent, and not every
//! pair should need a key. Needham and Schroeder ("Using Encryption for Authentication in Large
//! Networks of Computers", CACM 21(12), 1978) give each participant a key that it shares with one
//! trusted server. Denning and Sacco (1981) add the time. Kerberos is this protocol as it is used
//! in practice, here in version 5: RFC 4120, *the standard*.
//!
//! # How it works
//!
//! 1. **AS exchange** (section 3.1). The client sends its name. The key distribution centre
//!    (`servers.rs`) answers with a *ticket* for its ticket-granting service, encrypted with that
//!    service's key, and with a session key, encrypted with the client's key. Without the client's
//!    key both are useless. A nonce ties the reply to the request. The client's time, encrypted
//!    with its key (pre-authentication, 5.2.7.2), prevents strangers from collecting replies.
//! 2. **TGS exchange** (3.3). The client sends the ticket and an *authenticator*: its name and
//!    time, encrypted with the session key. The service decrypts the ticket, finds the session key
//!    in it, and decrypts the authenticator with that. It answers with a ticket for the requested
//!    service and a new session key. The request itself is not encrypted, but the authenticator
//!    contains its checksum.
//! 3. **AP exchange** (3.2). The client does the same with the service itself. For mutual
//!    authentication the service returns the authenticator's time, encrypted with the session key:
//!    only a service that could decrypt the ticket could read the authenticator. (Version 4
//!    returned the time plus one. Version 5 returns it unchanged, with its own key usage.)
//!
//! A server checks (`acceptor.rs`, section 3.2.3) the key version and integrity, that the ticket is
//! for this server, that ticket and authenticator name the same client, that the clocks differ by
//! at most [`SKEW`], that the authenticator is new, and that the ticket is currently valid. It
//! remembers authenticators while their time is valid ([`ReplayCache`]). A server that lost its
//! cache refuses those that it may have seen.
//!
//! The network may contain an [`Adversary`]: all packets go through it, and addresses prove
//! nothing.
//!
//! The decisions of the key distribution centre and the check of a ticket are those of the crate
//! `synod-kerberos`, with a symbolic cipher (`symbolic.rs`). `synod kdc` and the database run the
//! same code with AES.
//!
//! # What is guaranteed
//!
//! - *Agreement*: a service accepts a client only by an authenticator that this client made for it.
//! - *No replay* (injective agreement): a service accepts each authenticator at most once.
//! - *Mutual agreement*: a client that got an answer was accepted by the service. Without mutual
//!   authentication there is no answer, and the client only knows that it has sent its request.
//! - *Secrecy*: a session key is known only to the client, the service and the key distribution
//!   centre.
//!
//! The names are from Lowe 1997; see `invariants.rs`.
//!
//! # What is assumed
//!
//! Cryptography is perfect (`encryption.rs`: the Dolev-Yao model), long-term keys are secret, and
//! the key distribution centre is honest. Wall clocks differ by at most the skew, and are never set
//! back by more than that ([`Needs::wall_clock`]). Otherwise an old authenticator could become
//! valid again after it was forgotten. A replay cache on disk, and the mark that a server has
//! started before, survive crashes ([`Needs::stable_storage`]).
//!
//! # What it costs
//!
//! Two messages for the first ticket, two for each service, and one or two for each access: 6 for
//! the first access with mutual authentication, and 2 for the next one (`cost.rs`). A durable
//! replay cache takes one forced write per access.
//!
//! # What is left out
//!
//! Ciphers and encodings (encryption is symbolic), other realms, forwarding, proxies, renewal,
//! postdating and user-to-user tickets, the messages KRB_SAFE, KRB_PRIV and KRB_CRED, subkeys, and
//! password changes. Errors are not authenticated, as in the standard: a forged one ends an access,
//! like a lost packet.
//!
//! # Example
//!
//! ```
//! use synod_protocols::kerberos::exchanges::{IntegrityError, Key, Principal, Sealed, Usage};
//!
//! let alice = Key::LongTerm { owner: Principal(7), version: 1 };
//! let reply = Sealed::seal(alice, Usage::AsReply, "your session key");
//! assert_eq!(reply.open(alice, Usage::AsReply), Ok(&"your session key"));
//! assert_eq!(reply.open(Key::Session(1), Usage::AsReply), Err(IntegrityError)); // another key
//! assert_eq!(reply.open(alice, Usage::Ticket), Err(IntegrityError));            // another use
//! ```

mod acceptor;
mod adversary;
mod client;
pub mod cost;
mod describe;
mod encryption;
pub mod invariants;
mod servers;
mod symbolic;
mod types;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, Picture, Sentence, View};

pub use acceptor::{Accepted, Acceptor, ReplayCache, SEEN_MAX, SKEW};
pub use adversary::{Adversary, AdversaryConfig, Attack, HELD_BACK_MAX, RECORDED_MAX};
pub use client::{ACCESSES_MAX, Client, ClientConfig};
pub use describe::Realm;
pub use encryption::{Address, IntegrityError, Key, Principal, Sealed, TICKET_GRANTING, Usage};
pub use servers::{Entry, Kdc, SEEN_WRITES_MAX, Service};
pub use types::{
    Authenticator, Body, Command, ErrorCode, Event, KdcPart, Packet, Reply, Seen, Stamp, TgsBody, Ticket,
    Timer, Write,
};

use crate::pictures;
use crate::role::{Same, input};

#[allow(deprecated)]
pub use crate::released::{Centre, Shut};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The assumptions of all roles.
const NEEDS: Needs = Needs { stable_storage: true, wall_clock: true, ..Needs::NONE };

/// Sends a packet to its destination, or to the adversary if there is one. `wire` is the
/// adversary's address.
fn send_packet<M: Machine<Message = Packet>>(
    wire: Option<Address>,
    source: Address,
    destination: Address,
    body: Body,
    fx: &mut Effects<'_, M>,
) {
    fx.send(wire.unwrap_or(destination), Packet { source, destination, body });
}

/// A node of any role.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Party {
    /// It gets tickets, and shows them to services.
    Client(Client),
    /// The key distribution centre.
    Centre(Kdc),
    /// It accepts the clients that show a valid ticket and a fresh authenticator.
    Service(Service),
    /// An adversary on the network.
    Adversary(Adversary),
}

impl Machine for Party {
    type Message = Packet;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = NEEDS;
    const PICTURES: &'static [Picture] = pictures::services::KERBEROS;
    const SENTENCES: &'static [Sentence] = pictures::services::KERBEROS_SAYS;

    fn step(&mut self, cx: &Context<'_>, given: Input<Self>, fx: &mut Effects<'_, Self>) {
        // The roles share all types, so `input` and `Same` pass inputs and effects on unchanged.
        match self {
            Party::Client(client) => fx.scope(&mut Same, |fx| client.step(cx, input(given), fx)),
            Party::Centre(centre) => fx.scope(&mut Same, |fx| centre.step(cx, input(given), fx)),
            Party::Service(service) => fx.scope(&mut Same, |fx| service.step(cx, input(given), fx)),
            Party::Adversary(adversary) => fx.scope(&mut Same, |fx| adversary.step(cx, input(given), fx)),
        }
    }

    fn inspect(&self, view: &mut View) {
        match self {
            Party::Client(client) => client.inspect(view),
            Party::Centre(centre) => centre.inspect(view),
            Party::Service(service) => service.inspect(view),
            Party::Adversary(adversary) => adversary.inspect(view),
        }
    }

    fn is_routine_event(event: &Event) -> bool {
        matches!(event, Event::Made { .. })
    }
}
