//! The tokens of `Authorization: Negotiate` (RFC 4559): an AP exchange in GSS-API's frame (RFC 4121,
//! section 4.1), which may be inside SPNEGO (RFC 4178).
//!
//! Only the first token of a client is read, so Kerberos must be its first choice. No context is
//! kept for later messages, and channel bindings are not checked.

use alloc::vec::Vec;
use core::time::Duration;

use der::{Reader as _, SliceReader, Tag};
use ring::digest::{SHA256, digest};

use super::asn1::{self, Malformed, Result, Value, application, context, fields, integer, octets, tagged};
use super::cache::Credential;
use super::exchange::MESSAGE_BYTES_MAX;
use super::sealed::{ApRequest, VERSION, seal_authenticator};
use super::{Aes, Checksum, Encrypted, Key, Name};
use crate::{Random, Refusal, SKEW, Usage, verify};

/// Object identifiers in DER. Windows has a second one for Kerberos.
const SPNEGO: &[u8] = b"\x06\x06\x2b\x06\x01\x05\x05\x02";
const KERBEROS: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
const KERBEROS_OF_WINDOWS: &[u8] = b"\x06\x09\x2a\x86\x48\x82\xf7\x12\x01\x02\x02";
const REQUEST_ID: &[u8] = &[1, 0];
const REPLY_ID: &[u8] = &[2, 0];
const AP_REPLY: u32 = 15;
const AP_REPLY_PART: u32 = 27;
/// The type of the checksum field that GSS-API uses for its flags.
const GSS_CHECKSUM: i64 = 0x8003;

/// A client's first token.
pub struct Offer {
    request: ApRequest,
    /// The client's first choice, if the token is one of SPNEGO.
    mechanism: Option<Vec<u8>>,
}

/// A client whose ticket is valid. It is authentic only if its authenticator is new, which the
/// caller must check.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Accepted {
    /// The client.
    pub client: Name,
    /// The time of its authenticator.
    pub time: Duration,
    /// The end of its ticket. That may be up to [`SKEW`] ago.
    pub end: Duration,
    /// A hash that identifies the authenticator.
    pub digest: [u8; 16],
    /// The token that proves the service to the client. It is empty if the client expects none.
    pub reply: Vec<u8>,
}

impl Offer {
    /// Decodes a token.
    ///
    /// # Errors
    /// If it has no AP request, as one of NTLM has not.
    pub fn decode(token: &[u8]) -> Result<Offer> {
        let (mut identifier, mut inner) = unframe(token)?;
        let mut mechanism = None;
        if identifier == SPNEGO {
            let offer = Value(inner).inside(context(0))?.fields()?;
            let first = offer.get(0)?.items()?.first().map(|first| first.0);
            mechanism = Some(first.filter(|first| is_kerberos(first)).ok_or(Malformed)?.to_vec());
            (identifier, inner) = unframe(offer.get(2)?.octets()?)?;
        }
        let request = inner.strip_prefix(REQUEST_ID).filter(|_| is_kerberos(identifier)).ok_or(Malformed)?;
        Ok(Offer { request: ApRequest::decode(Value(request))?, mechanism })
    }

    /// The service that the ticket names. Nothing has been checked yet.
    pub fn service(&self) -> &Name {
        self.request.ticket.server()
    }

    /// Checks the ticket with these versions of the keys of [`Offer::service`].
    ///
    /// # Errors
    /// The first check that fails.
    pub fn accept(
        &self,
        keys: &[(u32, Key)],
        now: Duration,
        random: &mut Random<'_>,
    ) -> core::result::Result<Accepted, Refusal> {
        let ApRequest { ticket, authenticator: sealed, is_mutual } = &self.request;
        let (service, usage) = ((self.service(), keys), Usage::ApAuthenticator);
        let (ticket, proof) = verify::<Aes>(service, (ticket, sealed), usage, (now, SKEW), &mut |_| Ok(()))?;
        let mut reply = Vec::new();
        if *is_mutual {
            let (time, sequence) = (proof.time, integer((random() >> 34).cast_signed()));
            let part = fields(&[(0, &asn1::time(time)), (1, &integer(time.subsec_micros())), (3, &sequence)]);
            let part = tagged(application(AP_REPLY_PART), &part);
            let part = Encrypted::seal(&ticket.session, Usage::ApReply, &part, random).encode();
            let message = fields(&[(0, &integer(VERSION)), (1, &integer(AP_REPLY)), (2, &part)]);
            reply = frame(&[KERBEROS, REPLY_ID, &tagged(application(AP_REPLY), &message)]);
        }
        if let Some(mechanism) = &self.mechanism {
            let (completed, token) =
                (tagged(Tag::Enumerated, &[0]), if *is_mutual { octets(&reply) } else { reply });
            reply = tagged(context(1), &fields(&[(0, &completed), (1, mechanism), (2, &token)]));
        }
        // Nobody can change the encrypted bytes without the session key, unlike the rest.
        let digest = digest(&SHA256, &sealed.bytes).as_ref().as_chunks().0[0];
        Ok(Accepted { client: ticket.client, time: proof.time, end: ticket.end, digest, reply })
    }
}

/// A client's token for the service of this ticket. It asks for no reply.
pub fn offer(credential: &Credential, now: Duration, random: &mut Random<'_>) -> Vec<u8> {
    // The length of the channel bindings, no bindings, and no flags.
    let checksum = Checksum { kind: GSS_CHECKSUM, bytes: [&16_u32.to_le_bytes()[..], &[0; 20]].concat() };
    let Credential { client, session, ticket, .. } = credential;
    let authenticator = seal_authenticator(session, Usage::ApAuthenticator, (client, now, checksum), random);
    frame(&[
        KERBEROS,
        REQUEST_ID,
        &ApRequest { ticket: ticket.clone(), authenticator, is_mutual: false }.encode(),
    ])
}

fn is_kerberos(identifier: &[u8]) -> bool {
    [KERBEROS, KERBEROS_OF_WINDOWS].contains(&identifier)
}

fn frame(parts: &[&[u8]]) -> Vec<u8> {
    tagged(application(0), &parts.concat())
}

/// The identifier of a token's mechanism, and what follows it.
fn unframe(token: &[u8]) -> Result<(&[u8], &[u8])> {
    let content = Value(token).content(application(0)).ok().filter(|it| it.len() <= MESSAGE_BYTES_MAX);
    let content = content.ok_or(Malformed)?;
    Ok(content.split_at(SliceReader::new(content)?.tlv_bytes()?.len()))
}
