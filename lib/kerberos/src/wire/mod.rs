//! The real cipher, [`Aes`], and the formats that MIT Kerberos, Heimdal and Windows use.
//!
//! | module | what it reads and writes |
//! |---|---|
//! | [`exchange`] | the messages of the key distribution centre, in DER |
//! | [`negotiate`] | the tokens of HTTP's `Negotiate`: GSS-API (RFC 4121) inside SPNEGO (RFC 4178) |
//! | [`keytab`], [`cache`] | MIT's files for the keys of a service and for the tickets of a user |
//!
//! No decoder calls itself, so the depth of its input costs nothing.

mod asn1;
mod binary;
pub mod cache;
mod crypto;
pub mod exchange;
pub mod keytab;
mod name;
pub mod negotiate;
mod sealed;

pub use asn1::Malformed;
pub use crypto::{EncryptionType, Key};
pub use name::Name;
pub use sealed::{Aes, Checksum, Encrypted, SealedTicket};
