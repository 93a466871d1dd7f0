//! The two things that a cipher encrypts: tickets and authenticators (RFC 4120).

use core::time::Duration;

use super::Cipher;
use crate::Flags;

/// The content of a ticket (section 5.3).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Ticket<C: Cipher> {
    /// The client that may use it.
    pub client: C::Name,
    /// The server that it is for.
    pub server: C::Name,
    /// The key that both share.
    pub session: C::Key,
    /// Its flags.
    pub flags: Flags,
    /// When the client used its own key.
    pub login: Duration,
    /// When it becomes valid.
    pub start: Duration,
    /// When it expires.
    pub end: Duration,
    /// The latest end of a renewal.
    pub renew_till: Option<Duration>,
}

impl<C: Cipher> Ticket<C> {
    /// A ticket without flags, from a login at its start.
    pub fn new(client: C::Name, server: C::Name, session: C::Key, start: Duration, end: Duration) -> Self {
        Ticket {
            client,
            server,
            session,
            flags: Flags::default(),
            login: start,
            start,
            end,
            renew_till: None,
        }
    }
}

/// Proof that the sender of a ticket has its session key at present (section 5.5.1).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Authenticator<C: Cipher> {
    /// The client.
    pub client: C::Name,
    /// Its time.
    pub time: Duration,
    /// The checksum of the request that it belongs to.
    pub checksum: Option<C::Checksum>,
    /// The key that the client wants for the reply.
    pub subkey: Option<C::Key>,
}

impl<C: Cipher> Authenticator<C> {
    /// An authenticator without a subkey.
    pub fn new(client: C::Name, time: Duration, checksum: Option<C::Checksum>) -> Self {
        Authenticator { client, time, checksum, subkey: None }
    }
}
