//! Symbolic encryption: encrypted data can be read only with its key.
//!
//! In the model of Dolev and Yao ("On the Security of Public Key Protocols", IEEE Transactions on
//! Information Theory 29(2), 1983) cryptography is perfect. Without the key, encrypted data can be
//! stored, forwarded, repeated and damaged, but not read, created or changed in a useful way. The
//! compiler enforces this: the body of a [`Sealed`] is only accessible with [`Sealed::open`].

use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

/// A user, a service, or the ticket-granting service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Principal(pub u16);

/// The ticket-granting service (`krbtgt`).
pub const TICKET_GRANTING: Principal = Principal(0);

/// A key. A party that has this value knows the key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Key {
    /// Shared with the key distribution centre. A user's key is derived from the password, a
    /// service has it in its key table.
    LongTerm {
        /// The user or service that shares it with the centre.
        owner: Principal,
        /// Rises with each change of the key.
        version: u32,
    },
    /// Created by the key distribution centre for a client and a server.
    Session(u64),
}

/// The usage of a key (RFC 4120, section 7.5.1). Data encrypted for one usage cannot be decrypted
/// for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Usage {
    /// The client's encrypted time in the request for the first ticket.
    PreAuthentication = 1,
    /// A ticket, encrypted with the key of its server.
    Ticket = 2,
    /// The client's part of an AS reply.
    AsReply = 3,
    /// The authenticator for the ticket-granting service.
    TgsAuthenticator = 7,
    /// The client's part of a TGS reply.
    TgsReply = 8,
    /// The authenticator for a service.
    ApAuthenticator = 11,
    /// The answer by which a service authenticates itself to the client.
    ApReply = 12,
}

/// Encrypted data.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Sealed<T> {
    key: Key,
    usage: Usage,
    body: T,
    damaged: bool,
}

/// The data cannot be decrypted: the key or the usage is wrong, or the data was damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct IntegrityError;

impl<T> Sealed<T> {
    /// Encrypts data.
    pub fn seal(key: Key, usage: Usage, body: T) -> Self {
        Sealed { key, usage, body, damaged: false }
    }

    /// Decrypts the data.
    ///
    /// # Errors
    ///
    /// If the integrity check fails.
    pub fn open(&self, key: Key, usage: Usage) -> Result<&T, IntegrityError> {
        if key == self.key && usage == self.usage && !self.damaged {
            Ok(&self.body)
        } else {
            Err(IntegrityError)
        }
    }

    /// The version of the long-term key that encrypts the data, which anyone can read. It is `None`
    /// for a session key.
    pub fn key_version(&self) -> Option<u32> {
        match self.key {
            Key::LongTerm { version, .. } => Some(version),
            Key::Session(_) => None,
        }
    }
}

impl<T: Clone> Sealed<T> {
    /// A damaged copy. Anyone can make one.
    #[must_use]
    pub fn damaged(&self) -> Self {
        Sealed { damaged: true, ..self.clone() }
    }
}

impl<T: fmt::Debug> fmt::Debug for Sealed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.damaged { "damaged " } else { "" };
        write!(f, "{mark}{{{:?}}}{:?}", self.body, self.key)
    }
}

/// A network address. It proves nothing.
pub type Address = NodeId;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_for_the_use_opens_what_is_whole() {
        let (key, other) = (Key::Session(1), Key::Session(2));
        let sealed = Sealed::seal(key, Usage::Ticket, 7);
        assert_eq!(sealed.open(key, Usage::Ticket), Ok(&7));
        assert_eq!(sealed.open(other, Usage::Ticket), Err(IntegrityError));
        assert_eq!(sealed.open(key, Usage::ApReply), Err(IntegrityError));
        assert_eq!(sealed.damaged().open(key, Usage::Ticket), Err(IntegrityError));
    }
}
