//! The AS and TGS exchanges in DER (RFC 4120, sections 5.4 and 5.9.1): the side of the key
//! distribution centre, and that of a client.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::time::Duration;

use der::Tag;

use super::asn1::{
    self, Fields, Malformed, Result, Value, application, fields, integer, octets, sequence, tagged, text,
};
use super::cache::Credential;
use super::sealed::{ApRequest, TGS_PART, VERSION, decode_key, seal_authenticator};
use super::{Aes, Checksum, Encrypted, EncryptionType, Key, Name, SealedTicket};
use crate::{Body, Credentials, Flags, Issued, Message, Random, Refusal, Refused, Request, Usage};

/// The longest message that is decoded.
pub const MESSAGE_BYTES_MAX: usize = 64 << 10;

const AS_REQUEST: u32 = 10;
const AS_REPLY: u32 = 11;
const TGS_REQUEST: u32 = 12;
const TGS_REPLY: u32 = 13;
const ERROR: u32 = 30;
/// The types of pre-authentication data (section 7.5.2).
const PA_TGS_REQUEST: i64 = 1;
const PA_ENCRYPTED_TIME: i64 = 2;
const PA_TYPE_INFO: i64 = 19;
/// The most that a reason shows of an invalid name.
const SHOWN_BYTES_MAX: usize = 64;

/// Decodes a request. Pre-authentication data of other types is ignored, such as that of FAST.
///
/// # Errors
/// If the bytes are no request, or one beyond the limits here. [`refuse_request`] tells which.
pub fn decode_request(bytes: &[u8]) -> Result<Request<Aes>> {
    let (kind, request) = open_request(bytes)?;
    request.expect(1, VERSION)?;
    request.expect(2, kind.into())?;
    let (wanted, mut proof) = (if kind == AS_REQUEST { PA_ENCRYPTED_TIME } else { PA_TGS_REQUEST }, None);
    for item in request.optional(3, Value::items)?.unwrap_or_default() {
        let item = item.fields()?;
        if item.get(1)?.integer()? == wanted {
            proof = proof.or(Some(Value(item.get(2)?.octets()?)));
        }
    }
    let (signed, body) = (request.get(4)?.0.to_vec(), request.get(4)?.fields()?);
    let credentials = if kind == AS_REQUEST {
        Credentials::Client(body.name(2, 1)?, proof.map(Encrypted::decode).transpose()?)
    } else {
        let ApRequest { ticket, authenticator, .. } = ApRequest::decode(proof.ok_or(Malformed)?)?;
        Credentials::Ticket(ticket, authenticator)
    };
    let mut types = Vec::new();
    for number in body.get(8)?.items()? {
        let kind = EncryptionType::of(number.integer()?).map(|kind| kind as i32);
        types.extend(kind.filter(|kind| !types.contains(kind)));
    }
    // The beginning of 1970 stands for the latest time that is allowed.
    let limit = |number| {
        body.optional(number, Value::time)
            .map(|time| time.filter(|it| !it.is_zero()).unwrap_or(Duration::MAX))
    };
    let body = Body {
        server: body.name(2, 3)?,
        till: limit(5)?,
        renew_till: limit(6)?,
        options: body.get(0)?.flags()?,
        types,
        nonce: body.get(7)?.integer()?.cast_unsigned(),
        signed,
    };
    Ok(Request { credentials, body })
}

/// The error for a request that [`decode_request`] has not taken, and the reason for the log.
/// `granting` is the realm's ticket-granting service.
///
/// # Errors
/// If the bytes are no request. They deserve no answer, which might go to a forged address.
pub fn refuse_request(bytes: &[u8], granting: &Name, now: Duration) -> Result<(Vec<u8>, String)> {
    let (kind, request) = open_request(bytes)?;
    let body = request.get(4)?.fields()?;
    check_form(&request, &body)?;
    let unknown = |refusal: Refusal, number| {
        let expected = "a name in UTF-8, of at most 8 components and 512 bytes";
        (refusal, format!("{refusal}: expected {expected}, found {}", shown(&body, number)))
    };
    let (refusal, reason) = if kind == AS_REQUEST && body.name(2, 1).is_err() {
        unknown(Refusal::ClientUnknown, 1)
    } else if body.name(2, 3).is_err() {
        unknown(Refusal::ServerUnknown, 3)
    } else {
        let reason = "a field of the request is missing, malformed or beyond the limits of this server";
        (Refusal::Generic, reason.to_string())
    };
    // MIT's clients say that the server in the error was not found, so name the one asked for.
    let server = match body.get(3) {
        Ok(name) => (body.get(2)?.0.to_vec(), name.0.to_vec()),
        Err(_) => (text(granting.realm()), asn1::name(granting)),
    };
    Ok((encode_error(&Refused::new(refusal, granting.clone(), now), server), reason))
}

/// Checks the fields that every request has, and its names, for their form but not for any limit.
fn check_form(request: &Fields<'_>, body: &Fields<'_>) -> Result<()> {
    let integer = |value: Value<'_>| value.integer().map(drop);
    let string = |value: Value<'_>| value.content(Tag::GeneralString).map(drop);
    let name = |value: Value<'_>| {
        let name = value.fields()?;
        integer(name.get(0)?)?;
        name.get(1)?.items_up_to(MESSAGE_BYTES_MAX)?.into_iter().try_for_each(string)
    };
    let (version, kind, nonce) = (request.get(1)?, request.get(2)?, body.get(7)?);
    let types = body.get(8)?.items_up_to(MESSAGE_BYTES_MAX)?;
    [version, kind, nonce].into_iter().chain(types).try_for_each(integer)?;
    body.get(0)?.flags()?;
    string(body.get(2)?)?;
    [1, 3].into_iter().try_for_each(|number| body.optional(number, name).map(drop))
}

fn open_request(bytes: &[u8]) -> Result<(u32, Fields<'_>)> {
    let value = (bytes.len() <= MESSAGE_BYTES_MAX).then_some(Value(bytes)).ok_or(Malformed)?;
    let inside = |kind| value.inside(application(kind)).map(|inner| (kind, inner));
    let (kind, request) = inside(AS_REQUEST).or_else(|_| inside(TGS_REQUEST))?;
    Ok((kind, request.fields()?))
}

/// The beginning of the name in a field of a body, in ASCII.
fn shown(body: &Fields<'_>, number: usize) -> String {
    let components = body.get(number).and_then(|name| name.fields()?.get(1)?.items()).unwrap_or_default();
    let components = components.iter().filter_map(|part| part.content(Tag::GeneralString).ok());
    let realm = body.get(2).and_then(|realm| realm.content(Tag::GeneralString)).unwrap_or_default();
    let name = [&components.collect::<Vec<_>>().join(&b'/')[..], realm].join(&b'@');
    name.escape_ascii().take(SHOWN_BYTES_MAX).map(char::from).collect()
}

/// Encodes a message. For a request it repeats the bytes of [`Body::signed`].
pub fn encode(message: &Message<Aes>) -> Vec<u8> {
    match message {
        Message::Request(request) => encode_request(request),
        Message::Issued(issued) => encode_reply(issued),
        Message::Refused(refused @ Refused { server, .. }) => {
            encode_error(refused, (text(server.realm()), asn1::name(server)))
        }
    }
}

fn encode_request(Request { credentials, body }: &Request<Aes>) -> Vec<u8> {
    let (kind, proof) = match credentials {
        Credentials::Client(_, proof) => {
            (AS_REQUEST, proof.as_ref().map(|it| data(PA_ENCRYPTED_TIME, &it.encode())))
        }
        Credentials::Ticket(ticket, authenticator) => {
            let shown =
                ApRequest { ticket: ticket.clone(), authenticator: authenticator.clone(), is_mutual: false };
            (TGS_REQUEST, Some(data(PA_TGS_REQUEST, &shown.encode())))
        }
    };
    let proof = proof.map(|proof| sequence([proof])).unwrap_or_default();
    tagged(
        application(kind),
        &fields(&[(1, &integer(VERSION)), (2, &integer(kind)), (3, &proof), (4, &body.signed)]),
    )
}

fn encode_reply(Issued { client, ticket, part, key_type, .. }: &Issued<Aes>) -> Vec<u8> {
    let kind = key_type.map_or(TGS_REPLY, |_| AS_REPLY);
    let reply = fields(&[
        (0, &integer(VERSION)),
        (1, &integer(kind)),
        (2, &key_type.map(|key_type| sequence([type_info(client, &[key_type])])).unwrap_or_default()),
        (3, &text(client.realm())),
        (4, &asn1::name(client)),
        (5, &ticket.encode()),
        (6, &part.encode()),
    ]);
    tagged(application(kind), &reply)
}

/// The server's realm and name come encoded, because they may not be a valid [`Name`].
fn encode_error(refused: &Refused<Aes>, (realm, server): (Vec<u8>, Vec<u8>)) -> Vec<u8> {
    let Refused { refusal, client, types, time, .. } = refused;
    let methods = client.as_ref().filter(|_| !types.is_empty());
    let methods =
        methods.map(|client| octets(&sequence([data(PA_ENCRYPTED_TIME, &[]), type_info(client, types)])));
    let error = fields(&[
        (0, &integer(VERSION)),
        (1, &integer(ERROR)),
        (4, &asn1::time(*time)),
        (5, &integer(time.subsec_micros())),
        (6, &integer(*refusal as i64)),
        (7, &client.as_ref().map(|client| text(client.realm())).unwrap_or_default()),
        (8, &client.as_ref().map(asn1::name).unwrap_or_default()),
        (9, &realm),
        (10, &server),
        (11, &text(&refusal.to_string())),
        (12, &methods.unwrap_or_default()),
    ]);
    tagged(application(ERROR), &error)
}

fn data(kind: i64, value: &[u8]) -> Vec<u8> {
    fields(&[(1, &integer(kind)), (2, &octets(value))])
}

/// ETYPE-INFO2: how the client derives its keys.
fn type_info(client: &Name, types: &[i32]) -> Vec<u8> {
    let salt = text(&client.salt());
    data(PA_TYPE_INFO, &sequence(types.iter().map(|kind| fields(&[(0, &integer(*kind)), (1, &salt)]))))
}

/// A client's request for a ticket, and what it needs to read the reply.
#[derive(Clone, Debug)]
pub struct Exchange {
    request: Request<Aes>,
    client: Name,
    key: Key,
}

/// What a client asks for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Wish {
    /// The server.
    pub server: Name,
    /// The end of the ticket, and of its renewals; zero for the latest that is allowed.
    pub till: Duration,
    /// The options.
    pub options: Flags,
}

impl Wish {
    /// A ticket for `server`, for as long as is allowed.
    pub fn new(server: Name) -> Wish {
        Wish { server, till: Duration::ZERO, options: Flags::default() }
    }

    fn body(self, client: Option<&Name>, random: &mut Random<'_>) -> Body<Aes> {
        let (Wish { server, till, options }, nonce) = (self, random() >> 33);
        let types: Vec<_> = EncryptionType::ALL.iter().map(|kind| *kind as i32).collect();
        let signed = fields(&[
            (0, &asn1::flags(options)),
            (1, &client.map(asn1::name).unwrap_or_default()),
            (2, &text(server.realm())),
            (3, &asn1::name(&server)),
            (5, &asn1::time(till)),
            (7, &integer(nonce.cast_signed())),
            (8, &sequence(types.iter().copied().map(integer))),
        ]);
        Body { options, ..Body::new(server, till, types, nonce, signed) }
    }
}

/// Why a client got no ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NoTicket {
    /// The key distribution centre has sent the error with this number; see [`Refusal::of`].
    Refused(i64),
    /// The reply is malformed, or not the one to this request.
    Invalid,
}

impl core::fmt::Display for NoTicket {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match *self {
            NoTicket::Refused(number) => match Refusal::of(number) {
                Some(refusal) => refusal.fmt(f),
                None => write!(f, "the answer is Kerberos error {number}"),
            },
            NoTicket::Invalid => f.write_str("the reply does not fit the request"),
        }
    }
}

impl Exchange {
    /// An AS exchange, which pre-authenticates with the client's own key.
    pub fn log_in(client: &Name, key: &Key, wish: Wish, now: Duration, random: &mut Random<'_>) -> Exchange {
        let time = fields(&[(0, &asn1::time(now)), (1, &integer(now.subsec_micros()))]);
        let credentials =
            Credentials::Client(client.clone(), Some(Encrypted::seal(key, Usage::Proof, &time, random)));
        let request = Request { credentials, body: wish.body(Some(client), random) };
        Exchange { request, client: client.clone(), key: key.clone() }
    }

    /// A TGS exchange with an earlier ticket.
    pub fn with_ticket(earlier: &Credential, wish: Wish, now: Duration, random: &mut Random<'_>) -> Exchange {
        let (Credential { client, session: key, ticket, .. }, body) = (earlier, wish.body(None, random));
        let checksum = Checksum {
            kind: key.kind().checksum_type(),
            bytes: key.checksum(Usage::TgsChecksum, &body.signed),
        };
        let authenticator = seal_authenticator(key, Usage::TgsAuthenticator, (client, now, checksum), random);
        let request = Request { credentials: Credentials::Ticket(ticket.clone(), authenticator), body };
        Exchange { request, client: client.clone(), key: key.clone() }
    }

    /// The bytes to send.
    pub fn request(&self) -> Vec<u8> {
        encode_request(&self.request)
    }

    /// Reads the reply.
    ///
    /// # Errors
    /// If it is an error, or not the reply to this request.
    pub fn finish(&self, reply: &[u8]) -> core::result::Result<Credential, NoTicket> {
        match Value(reply).inside(application(ERROR)) {
            Ok(error) => {
                let number = error.fields().and_then(|error| error.get(6)?.integer());
                Err(number.map_or(NoTicket::Invalid, NoTicket::Refused))
            }
            Err(_) => self.read_reply(Value(reply)).map_err(|_| NoTicket::Invalid),
        }
    }

    fn read_reply(&self, reply: Value<'_>) -> Result<Credential> {
        let (Request { credentials, body }, client) = (&self.request, self.client.clone());
        let (kind, usage) = match credentials {
            Credentials::Client(..) => (AS_REPLY, Usage::AsReply),
            Credentials::Ticket(..) => (TGS_REPLY, Usage::TgsReply),
        };
        let reply = reply.inside(application(kind))?.fields()?;
        let ticket = SealedTicket::decode(reply.get(5)?)?;
        let read = |part: Value<'_>| {
            // Some programs give both replies the tag of the second (section 5.4.2).
            let part =
                part.inside(application(TGS_PART)).or_else(|_| part.inside(application(TGS_PART - 1)))?;
            let part = part.fields()?;
            part.expect(2, body.nonce.cast_signed())?;
            let server = Some(part.name(9, 10)?).filter(|server| *server == body.server).ok_or(Malformed)?;
            let (session, flags, end) =
                (decode_key(part.get(0)?)?, part.get(4)?.flags()?, part.get(7)?.time()?);
            Ok(Credential { client, server, session, flags, end, ticket })
        };
        Encrypted::decode(reply.get(6)?)?.open(&self.key, usage, read).ok_or(Malformed)
    }
}

#[cfg(test)]
mod tests {
    use md5::{Digest as _, Md5};

    use super::*;
    use crate::{Account, Kdc, SKEW};

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    fn granting() -> Name {
        Name::granting("R").unwrap()
    }

    #[test]
    fn a_checksum_is_checked_or_its_type_is_refused() {
        let (key, ann) = (Key::new(17, &[7; 16]).unwrap(), Name::parse("ann", "R").unwrap());
        let accounts =
            [ann.clone(), granting()].map(|name| (name, Account::new(vec![(1, key.clone())], SKEW)));
        let kdc = Kdc::new(granting(), SKEW, accounts.into());
        let decoded = |request: &_| decode_request(&encode_request(request)).unwrap();
        let answer = |request: &_| kdc.answer(NOW, &decoded(request), &mut || 1, &mut |_| Ok(()));
        let login = Exchange::log_in(&ann, &key, Wish::new(granting()), NOW, &mut || 1);
        let first = login.finish(&encode_reply(&answer(&login.request).unwrap())).unwrap();
        let body = Wish::new(ann.clone()).body(None, &mut || 1);
        let refusal = |authenticator| {
            answer(&Request::new(Credentials::Ticket(first.ticket.clone(), authenticator), body.clone()))
                .err()
        };
        let (usage, keyed) =
            (Usage::TgsAuthenticator, first.session.checksum(Usage::TgsChecksum, &body.signed));
        for (kind, bytes, expected) in [
            (15, keyed.clone(), None),
            (7, Md5::digest(&body.signed).to_vec(), None),
            (7, Md5::digest(b"another body").to_vec(), Some(Refusal::Modified)),
            (15, Vec::new(), Some(Refusal::Modified)),
            (16, keyed, Some(Refusal::ChecksumUnknown)),
            (1, vec![0; 4], Some(Refusal::ChecksumUnknown)),
        ] {
            let sealed =
                seal_authenticator(&first.session, usage, (&ann, NOW, Checksum { kind, bytes }), &mut || 1);
            assert_eq!(refusal(sealed), expected, "type {kind}");
        }
        let bare =
            fields(&[(0, &integer(VERSION)), (1, &text("R")), (2, &asn1::name(&ann)), (5, &asn1::time(NOW))]);
        let bare = Encrypted::seal(&first.session, usage, &tagged(application(2), &bare), &mut || 1);
        assert_eq!(refusal(bare), Some(Refusal::ChecksumMissing));
    }

    // Guarantee (kerberos): A request beyond the limits of the server gets an error, and not
    // silence.
    #[test]
    fn a_request_that_cannot_be_decoded_is_refused() {
        let name = |part: &[u8], count| {
            fields(&[(0, &integer(1)), (1, &sequence(vec![tagged(Tag::GeneralString, part); count]))])
        };
        let refusal = |(kind, version), client: &[u8], server: &[u8], types| {
            let body = fields(&[
                (0, &asn1::flags(Flags::default())),
                (1, client),
                (2, &text("R")),
                (3, server),
                (7, &integer(1)),
                (8, &sequence(vec![integer(18); types])),
            ]);
            let request = fields(&[(1, &integer(version)), (2, &integer(kind)), (4, &body)]);
            let request = tagged(application(kind), &request);
            assert!(decode_request(&request).is_err());
            assert!((0..request.len()).all(|cut| refuse_request(&request[..cut], &granting(), NOW).is_err()));
            let (reply, reason) = refuse_request(&request, &granting(), NOW).unwrap();
            assert!(
                reason.len() < 200 && reason.bytes().all(|byte| (b' '..=b'~').contains(&byte)),
                "{reason}"
            );
            let error = Value(&reply).inside(application(ERROR)).unwrap().fields().unwrap();
            assert!(server.is_empty() || error.get(10).unwrap().0 == server);
            let refusal = Refusal::of(error.get(6).unwrap().integer().unwrap()).unwrap();
            assert_eq!(error.get(11).unwrap().text().unwrap(), refusal.to_string());
            refusal
        };
        let (login, next, fine) = ((AS_REQUEST, VERSION), (TGS_REQUEST, VERSION), name(b"a", 1));
        for odd in [
            name(b"zo\xeb\n", 1),
            name(b"a", 0),
            name(b"a", 9),
            name(b"a", 99),
            name(&[b'a'; 600], 1),
            vec![],
        ] {
            assert_eq!(refusal(login, &odd, &fine, 1), Refusal::ClientUnknown);
            assert_eq!(refusal(login, &fine, &odd, 1), Refusal::ServerUnknown);
            assert_eq!(refusal(next, &[], &odd, 1), Refusal::ServerUnknown);
        }
        for (kind, types) in [(login, 99), ((AS_REQUEST, 6), 1), (next, 1)] {
            assert_eq!(refusal(kind, &fine, &fine, types), Refusal::Generic);
        }
    }

    #[test]
    fn bytes_that_only_resemble_a_request_get_no_reply() {
        let is_answered = |bytes: &[u8]| refuse_request(bytes, &granting(), NOW).is_ok();
        assert!(!is_answered(b"\x6a\x0e\x30\x0c\xa4\x0a\x30\x08\xa0\0\xa2\0\xa7\0\xa8\0"));
        // The value at the place `wrong` has another tag.
        let request = |wrong: Option<usize>| {
            let at = |place, value| if wrong == Some(place) { octets(b"x") } else { value };
            let name = |place| {
                let parts = at(place, sequence([at(place + 1, text("a"))]));
                at(place + 2, fields(&[(0, &at(place + 3, integer(1))), (1, &parts)]))
            };
            let body = fields(&[
                (0, &at(0, asn1::flags(Flags::default()))),
                (1, &name(1)),
                (2, &at(5, text("R"))),
                (3, &name(6)),
                (7, &at(10, integer(1))),
                (8, &at(11, sequence([at(12, integer(18))]))),
            ]);
            let (version, kind) = (at(13, integer(VERSION)), at(14, integer(TGS_REQUEST)));
            tagged(application(TGS_REQUEST), &fields(&[(1, &version), (2, &kind), (4, &body)]))
        };
        assert!(is_answered(&request(None)));
        for place in 0..15 {
            assert!(!is_answered(&request(Some(place))), "place {place}");
        }
    }
}
