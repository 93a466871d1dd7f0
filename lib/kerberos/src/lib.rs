//! Kerberos 5 (RFC 4120) as pure code, with the cipher as a parameter.
//!
//! [`Kdc`] is the key distribution centre, and [`verify`] is a server's check of a ticket. Both
//! reach encrypted data only through a [`Cipher`]. The laboratory gives them a symbolic one, which
//! an adversary can be explored against (`synod lab describe kerberos`). The module `wire`, behind
//! the feature of that name, has the real one, and the formats that other programs use.
//!
//! All times are durations since 1970.
//!
//! # What is left out
//!
//! Other realms, proxies, postdated and user-to-user tickets, addresses and authorization data in
//! tickets, PKINIT and FAST. The code has had no outside audit.

#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod cipher;
mod flags;
mod kdc;
mod message;
mod refusal;
mod verify;
#[cfg(feature = "wire")]
pub mod wire;

pub use cipher::{Authenticator, Cipher, Random, Ticket, Usage};
pub use flags::Flags;
pub use kdc::{Account, Event, Kdc, Update};
pub use message::{Body, Credentials, Issued, Message, Refused, Request};
pub use refusal::Refusal;
pub use verify::{Remember, SKEW, verify};
