//! [`Cipher`]: all that the rules need to know about names, keys and encrypted data.

mod ticket;

use core::time::Duration;

use synod_machine::Data;

pub use ticket::{Authenticator, Ticket};

/// A source of 64 random bits at a time, good enough for keys.
pub type Random<'a> = dyn FnMut() -> u64 + 'a;

/// The usage of a key (RFC 4120, section 7.5.1). Data that is encrypted for one cannot be decrypted
/// for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Usage {
    /// The client's encrypted time in an AS request.
    Proof = 1,
    /// A ticket.
    Ticket = 2,
    /// The client's part of an AS reply.
    AsReply = 3,
    /// The checksum of a TGS request.
    TgsChecksum = 6,
    /// The authenticator in a TGS request.
    TgsAuthenticator = 7,
    /// The client's part of a TGS reply, under the session key.
    TgsReply = 8,
    /// The same under the authenticator's subkey.
    TgsReplyToSubkey = 9,
    /// The authenticator for a service.
    ApAuthenticator = 11,
    /// The reply of a service.
    ApReply = 12,
}

/// A way to encrypt the parts of Kerberos. No `Debug` text of a real key or of encrypted data may
/// show its bytes, because traces have these texts.
pub trait Cipher: Data + Eq {
    /// The name of a principal.
    type Name: Data + Ord;
    /// A key.
    type Key: Data + Eq;
    /// An encrypted [`Ticket`].
    type SealedTicket: Data + Eq;
    /// An encrypted [`Authenticator`].
    type SealedAuthenticator: Data + Eq;
    /// The client's encrypted time.
    type SealedProof: Data + Eq;
    /// The client's encrypted part of a reply.
    type SealedPart: Data + Eq;
    /// The body of a request as it was sent.
    type Signed: Data + Eq;
    /// A checksum of that.
    type Checksum: Data + Eq;

    /// The number of a key's encryption type.
    fn encryption_type(key: &Self::Key) -> i32;

    /// A new key of the same type as `model`.
    fn random_key(model: &Self::Key, random: &mut Random<'_>) -> Self::Key;

    /// The server and the key version that a ticket names outside its encryption.
    fn label(ticket: &Self::SealedTicket) -> (Option<&Self::Name>, Option<u32>);

    /// Encrypts a ticket with this version of its server's key.
    fn seal_ticket(
        key: &(u32, Self::Key),
        ticket: &Ticket<Self>,
        random: &mut Random<'_>,
    ) -> Self::SealedTicket;

    /// Encrypts what a client learns of its ticket, with the nonce of its request.
    fn seal_part(
        key: &Self::Key,
        usage: Usage,
        ticket: &Ticket<Self>,
        nonce: u64,
        random: &mut Random<'_>,
    ) -> Self::SealedPart;

    /// Decrypts a ticket; `None` if the key is wrong or the data was changed.
    fn open_ticket(key: &Self::Key, ticket: &Self::SealedTicket) -> Option<Ticket<Self>>;

    /// Decrypts an authenticator.
    fn open_authenticator(
        key: &Self::Key,
        usage: Usage,
        authenticator: &Self::SealedAuthenticator,
    ) -> Option<Authenticator<Self>>;

    /// Decrypts the client's time.
    fn open_proof(key: &Self::Key, proof: &Self::SealedProof) -> Option<Duration>;

    /// Whether [`Cipher::is_signed`] can check this type of checksum with this key.
    fn knows_checksum(_key: &Self::Key, _checksum: &Self::Checksum) -> bool {
        true
    }

    /// Whether a checksum, from an authenticator under this key, was made for this body.
    fn is_signed(key: &Self::Key, checksum: &Self::Checksum, body: &Self::Signed) -> bool;
}
