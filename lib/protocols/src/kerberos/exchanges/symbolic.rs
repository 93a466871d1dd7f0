//! [`Symbolic`]: the laboratory's encryption as a cipher of `synod_kerberos`, whose key distribution
//! centre and check of tickets also run with real ciphers.
//!
//! That crate is called `general` here, because it has types with the same names as this mechanism.
//! The file converts between the two.

use core::time::Duration;

use synod_kerberos::{self as general, Cipher, Random, Refusal};

use super::{Authenticator, ErrorCode, KdcPart, Key, Principal, Sealed, Stamp, TgsBody, Ticket, Usage};

/// The only encryption type.
pub(super) const TYPE: i32 = 0;

/// The cipher whose encrypted data is a [`Sealed`]. Its tickets have no flags, and so cannot be
/// renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Symbolic;

impl Stamp {
    pub(super) fn since_epoch(self) -> Duration {
        Duration::from_micros(self.0)
    }

    pub(super) fn at(since_epoch: Duration) -> Stamp {
        Stamp::default().plus(since_epoch)
    }
}

impl Cipher for Symbolic {
    type Name = Principal;
    type Key = Key;
    type SealedTicket = Sealed<Ticket>;
    type SealedAuthenticator = Sealed<Authenticator>;
    type SealedProof = Sealed<Stamp>;
    type SealedPart = Sealed<KdcPart>;
    type Signed = TgsBody;
    // The checksum travels inside the encrypted authenticator, so a copy of the body is a perfect
    // one.
    type Checksum = TgsBody;

    fn encryption_type(_: &Key) -> i32 {
        TYPE
    }

    fn random_key(_: &Key, random: &mut Random<'_>) -> Key {
        Key::Session(random())
    }

    fn label(ticket: &Sealed<Ticket>) -> (Option<&Principal>, Option<u32>) {
        // A symbolic ticket does not name its server outside the encryption.
        (None, ticket.key_version())
    }

    fn seal_ticket(
        (_, key): &(u32, Key),
        ticket: &general::Ticket<Self>,
        _: &mut Random<'_>,
    ) -> Sealed<Ticket> {
        Sealed::seal(*key, Usage::Ticket, plain_ticket(ticket))
    }

    fn seal_part(
        key: &Key,
        usage: general::Usage,
        ticket: &general::Ticket<Self>,
        nonce: u64,
        _: &mut Random<'_>,
    ) -> Sealed<KdcPart> {
        let Ticket { server, session, end, .. } = plain_ticket(ticket);
        Sealed::seal(*key, own_usage(usage), KdcPart { session, server, nonce, end })
    }

    fn open_ticket(key: &Key, ticket: &Sealed<Ticket>) -> Option<general::Ticket<Self>> {
        let &Ticket { client, server, session, start, end } = ticket.open(*key, Usage::Ticket).ok()?;
        Some(general::Ticket::new(client, server, session, start.since_epoch(), end.since_epoch()))
    }

    fn open_authenticator(
        key: &Key,
        usage: general::Usage,
        authenticator: &Sealed<Authenticator>,
    ) -> Option<general::Authenticator<Self>> {
        let &Authenticator { client, time, request } = authenticator.open(*key, own_usage(usage)).ok()?;
        Some(general::Authenticator::new(client, time.since_epoch(), request))
    }

    fn open_proof(key: &Key, proof: &Sealed<Stamp>) -> Option<Duration> {
        proof.open(*key, Usage::PreAuthentication).ok().map(|time| time.since_epoch())
    }

    fn is_signed(_: &Key, checksum: &TgsBody, body: &TgsBody) -> bool {
        checksum == body
    }
}

/// Converts a decrypted ticket of `synod_kerberos` to this mechanism's type.
pub(super) fn plain_ticket(ticket: &general::Ticket<Symbolic>) -> Ticket {
    let &general::Ticket { client, server, session, start, end, .. } = ticket;
    Ticket { client, server, session, start: Stamp::at(start), end: Stamp::at(end) }
}

/// Each usage of this mechanism, with its counterpart. `synod_kerberos` has a few more.
const USAGES: [(Usage, general::Usage); 7] = [
    (Usage::PreAuthentication, general::Usage::Proof),
    (Usage::Ticket, general::Usage::Ticket),
    (Usage::AsReply, general::Usage::AsReply),
    (Usage::TgsAuthenticator, general::Usage::TgsAuthenticator),
    (Usage::TgsReply, general::Usage::TgsReply),
    (Usage::ApAuthenticator, general::Usage::ApAuthenticator),
    (Usage::ApReply, general::Usage::ApReply),
];

fn own_usage(usage: general::Usage) -> Usage {
    let pair = USAGES.iter().find(|(_, general)| *general == usage);
    let (own, _) = pair.expect("no authenticator here has a subkey");
    *own
}

pub(super) fn general_usage(usage: Usage) -> general::Usage {
    let pair = USAGES.iter().find(|(own, _)| *own == usage);
    let (_, general) = pair.expect("the table has every usage");
    *general
}

pub(super) fn error_code(refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::ClientUnknown => ErrorCode::ClientUnknown,
        Refusal::ServerUnknown => ErrorCode::ServerUnknown,
        Refusal::NeverValid => ErrorCode::NeverValid,
        Refusal::ProofFailed => ErrorCode::ProofFailed,
        Refusal::ProofRequired => ErrorCode::ProofRequired,
        Refusal::BadIntegrity => ErrorCode::BadIntegrity,
        Refusal::TicketExpired => ErrorCode::TicketExpired,
        Refusal::TicketNotYetValid => ErrorCode::TicketNotYetValid,
        Refusal::Repeat => ErrorCode::Repeat,
        Refusal::NotUs => ErrorCode::NotUs,
        Refusal::BadMatch => ErrorCode::BadMatch,
        Refusal::Skew => ErrorCode::Skew,
        Refusal::Modified | Refusal::ChecksumMissing => ErrorCode::Modified,
        Refusal::BadKeyVersion => ErrorCode::BadKeyVersion,
        _ => ErrorCode::Generic,
    }
}
