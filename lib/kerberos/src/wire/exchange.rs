//! The AS and TGS exchanges in DER (RFC 4120, sections 5.4 and 5.9.1): the side of the key
//! distribution centre, and that of a client.

use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::time::Duration;

use super::asn1::{
    self, Malformed, Result, Value, application, fields, integer, octets, sequence, tagged, text,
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

/// Decodes a request. Pre-authentication data of other types is ignored, such as that of FAST.
///
/// # Errors
/// If the bytes are no request. They deserve no answer, which might go to a forged address.
pub fn decode_request(bytes: &[u8]) -> Result<Request<Aes>> {
    let value = Some(Value(bytes)).filter(|_| bytes.len() <= MESSAGE_BYTES_MAX).ok_or(Malformed)?;
    let inside = |kind| value.inside(application(kind)).map(|inner| (kind, inner));
    let (kind, request) = inside(AS_REQUEST).or_else(|_| inside(TGS_REQUEST))?;
    let request = request.fields()?;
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

/// Encodes a message. For a request it repeats the bytes of [`Body::signed`].
pub fn encode(message: &Message<Aes>) -> Vec<u8> {
    match message {
        Message::Request(request) => encode_request(request),
        Message::Issued(issued) => encode_reply(issued),
        Message::Refused(refused) => encode_error(refused),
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

fn encode_error(Refused { refusal, client, server, types, time }: &Refused<Aes>) -> Vec<u8> {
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
        (9, &text(server.realm())),
        (10, &asn1::name(server)),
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
