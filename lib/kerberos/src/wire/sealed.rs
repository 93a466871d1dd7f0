//! [`Aes`]: the encrypted parts of Kerberos in DER (RFC 4120, sections 5.2.9 to 5.5).

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use md5::{Digest as _, Md5};
use subtle::ConstantTimeEq as _;

use super::asn1::{self, Malformed, Result, Value, application, fields, integer, octets, tagged, text, time};
use super::{Key, Name};
use crate::{Authenticator, Cipher, Flags, Random, Ticket, Usage};

pub(super) const VERSION: i64 = 5;
const TICKET: u32 = 1;
const AUTHENTICATOR: u32 = 2;
const TICKET_PART: u32 = 3;
const AP_REQUEST: u32 = 14;
const AS_PART: u32 = 25;
pub(super) const TGS_PART: u32 = 26;
/// The checksum of older versions of Java. It has no key, but its authenticator is encrypted.
const RSA_MD5: i64 = 7;
/// The option of an AP request that asks for a reply.
const MUTUAL: Flags = Flags::from_bits(1 << 29);

/// The real cipher: AES, with DER inside.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Aes;

/// Encrypted data. Its text leaves out the bytes, from which a password could be guessed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Encrypted {
    kind: i64,
    version: Option<u32>,
    pub(super) bytes: Vec<u8>,
}

impl fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} encrypted bytes", self.bytes.len())
    }
}

impl Encrypted {
    pub(super) fn seal(key: &Key, usage: Usage, plain: &[u8], random: &mut Random<'_>) -> Encrypted {
        Encrypted { kind: key.kind() as i64, version: None, bytes: key.encrypt(usage, plain, random) }
    }

    pub(super) fn open<T>(
        &self,
        key: &Key,
        usage: Usage,
        read: impl FnOnce(Value<'_>) -> Result<T>,
    ) -> Option<T> {
        let plain = (self.kind == key.kind() as i64).then(|| key.decrypt(usage, &self.bytes))??;
        read(Value(&plain)).ok()
    }

    pub(super) fn decode(value: Value<'_>) -> Result<Encrypted> {
        let fields = value.fields()?;
        // Some programs send a high version as a negative number.
        let version = fields.optional(1, Value::integer)?.map(|version| version as u32);
        Ok(Encrypted { kind: fields.get(0)?.integer()?, version, bytes: fields.get(2)?.octets()?.to_vec() })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let version = self.version.map(integer).unwrap_or_default();
        fields(&[(0, &integer(self.kind)), (1, &version), (2, &octets(&self.bytes))])
    }
}

/// A ticket as its client has it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SealedTicket {
    server: Name,
    part: Encrypted,
}

impl SealedTicket {
    /// The server that it names.
    pub fn server(&self) -> &Name {
        &self.server
    }

    pub(super) fn decode(value: Value<'_>) -> Result<SealedTicket> {
        let fields = value.inside(application(TICKET))?.fields()?;
        fields.expect(0, VERSION)?;
        Ok(SealedTicket { server: fields.name(1, 2)?, part: Encrypted::decode(fields.get(3)?)? })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let (realm, name) = (text(self.server.realm()), asn1::name(&self.server));
        let ticket = fields(&[(0, &integer(VERSION)), (1, &realm), (2, &name), (3, &self.part.encode())]);
        tagged(application(TICKET), &ticket)
    }
}

/// A checksum with its type.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Checksum {
    pub(super) kind: i64,
    pub(super) bytes: Vec<u8>,
}

/// KRB_AP_REQ: a ticket with an authenticator.
pub(super) struct ApRequest {
    pub ticket: SealedTicket,
    pub authenticator: Encrypted,
    pub is_mutual: bool,
}

impl ApRequest {
    pub fn decode(value: Value<'_>) -> Result<ApRequest> {
        let fields = value.inside(application(AP_REQUEST))?.fields()?;
        fields.expect(0, VERSION)?;
        fields.expect(1, AP_REQUEST.into())?;
        Ok(ApRequest {
            is_mutual: fields.get(2)?.flags()?.has(MUTUAL),
            ticket: SealedTicket::decode(fields.get(3)?)?,
            authenticator: Encrypted::decode(fields.get(4)?)?,
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        let options = asn1::flags(if self.is_mutual { MUTUAL } else { Flags::default() });
        let (ticket, authenticator) = (self.ticket.encode(), self.authenticator.encode());
        let (version, kind) = (integer(VERSION), integer(AP_REQUEST));
        let request = fields(&[(0, &version), (1, &kind), (2, &options), (3, &ticket), (4, &authenticator)]);
        tagged(application(AP_REQUEST), &request)
    }
}

/// Encrypts an authenticator without a subkey.
pub(super) fn seal_authenticator(
    key: &Key,
    usage: Usage,
    (client, now, checksum): (&Name, Duration, Checksum),
    random: &mut Random<'_>,
) -> Encrypted {
    let authenticator = fields(&[
        (0, &integer(VERSION)),
        (1, &text(client.realm())),
        (2, &asn1::name(client)),
        (3, &fields(&[(0, &integer(checksum.kind)), (1, &octets(&checksum.bytes))])),
        (4, &integer(now.subsec_micros())),
        (5, &time(now)),
    ]);
    Encrypted::seal(key, usage, &tagged(application(AUTHENTICATOR), &authenticator), random)
}

pub(super) fn decode_key(value: Value<'_>) -> Result<Key> {
    let fields = value.fields()?;
    Key::new(fields.get(0)?.integer()?, fields.get(1)?.octets()?).ok_or(Malformed)
}

fn encode_key(key: &Key) -> Vec<u8> {
    fields(&[(0, &integer(key.kind() as i64)), (1, &octets(key.secret()))])
}

/// The four times, which a ticket and the client's part both have as their fields 5 to 8.
fn times(ticket: &Ticket<Aes>) -> [Vec<u8>; 4] {
    let Ticket { login, start, end, renew_till, .. } = *ticket;
    [time(login), time(start), time(end), renew_till.map(time).unwrap_or_default()]
}

impl Cipher for Aes {
    type Name = Name;
    type Key = Key;
    type SealedTicket = SealedTicket;
    type SealedAuthenticator = Encrypted;
    type SealedProof = Encrypted;
    type SealedPart = Encrypted;
    type Signed = Vec<u8>;
    type Checksum = Checksum;

    fn encryption_type(key: &Key) -> i32 {
        key.kind() as i32
    }

    fn random_key(model: &Key, random: &mut Random<'_>) -> Key {
        Key::random(model.kind(), random)
    }

    fn label(ticket: &SealedTicket) -> (Option<&Name>, Option<u32>) {
        (Some(&ticket.server), ticket.part.version)
    }

    fn seal_ticket(
        (version, key): &(u32, Key),
        ticket: &Ticket<Aes>,
        random: &mut Random<'_>,
    ) -> SealedTicket {
        let [login, start, end, renew_till] = times(ticket);
        let part = fields(&[
            (0, &asn1::flags(ticket.flags)),
            (1, &encode_key(&ticket.session)),
            (2, &text(ticket.client.realm())),
            (3, &asn1::name(&ticket.client)),
            // No realm lies between client and server.
            (4, &fields(&[(0, &integer(1)), (1, &octets(&[]))])),
            (5, &login),
            (6, &start),
            (7, &end),
            (8, &renew_till),
        ]);
        let part = Encrypted::seal(key, Usage::Ticket, &tagged(application(TICKET_PART), &part), random);
        SealedTicket { server: ticket.server.clone(), part: Encrypted { version: Some(*version), ..part } }
    }

    fn seal_part(
        key: &Key,
        usage: Usage,
        ticket: &Ticket<Aes>,
        nonce: u64,
        random: &mut Random<'_>,
    ) -> Encrypted {
        let [login, start, end, renew_till] = times(ticket);
        let part = fields(&[
            (0, &encode_key(&ticket.session)),
            // The list of last requests may not be empty. Its type 0 says nothing.
            (1, &asn1::sequence([fields(&[(0, &integer(0)), (1, &time(Duration::ZERO))])])),
            (2, &integer(nonce.cast_signed())),
            (4, &asn1::flags(ticket.flags)),
            (5, &login),
            (6, &start),
            (7, &end),
            (8, &renew_till),
            (9, &text(ticket.server.realm())),
            (10, &asn1::name(&ticket.server)),
        ]);
        let tag = application(if usage == Usage::AsReply { AS_PART } else { TGS_PART });
        Encrypted::seal(key, usage, &tagged(tag, &part), random)
    }

    fn open_ticket(key: &Key, sealed: &SealedTicket) -> Option<Ticket<Aes>> {
        sealed.part.open(key, Usage::Ticket, |value| {
            let fields = value.inside(application(TICKET_PART))?.fields()?;
            let (mut flags, login) = (fields.get(0)?.flags()?, fields.get(5)?.time()?);
            // Nothing here could judge the realms in between, if the issuer has not.
            if !fields.get(4)?.fields()?.get(1)?.octets()?.is_empty() && !flags.has(Flags::TRANSIT_CHECKED) {
                flags = flags | Flags::INVALID;
            }
            Ok(Ticket {
                client: fields.name(2, 3)?,
                server: sealed.server.clone(),
                session: decode_key(fields.get(1)?)?,
                flags,
                login,
                start: fields.optional(6, Value::time)?.unwrap_or(login),
                end: fields.get(7)?.time()?,
                renew_till: fields.optional(8, Value::time)?.filter(|_| flags.has(Flags::RENEWABLE)),
            })
        })
    }

    fn open_authenticator(key: &Key, usage: Usage, sealed: &Encrypted) -> Option<Authenticator<Aes>> {
        sealed.open(key, usage, |value| {
            let fields = value.inside(application(AUTHENTICATOR))?.fields()?;
            fields.expect(0, VERSION)?;
            let checksum = fields.optional(3, |checksum| {
                let fields = checksum.fields()?;
                Ok(Checksum { kind: fields.get(0)?.integer()?, bytes: fields.get(1)?.octets()?.to_vec() })
            })?;
            let (client, time) = (fields.name(1, 2)?, fields.exact_time(5, 4)?);
            Ok(Authenticator { client, time, checksum, subkey: fields.optional(6, decode_key)? })
        })
    }

    fn open_proof(key: &Key, proof: &Encrypted) -> Option<Duration> {
        proof.open(key, Usage::Proof, |value| value.fields()?.exact_time(0, 1))
    }

    fn knows_checksum(key: &Key, checksum: &Checksum) -> bool {
        [key.kind().checksum_type(), RSA_MD5].contains(&checksum.kind)
    }

    fn is_signed(key: &Key, checksum: &Checksum, body: &Vec<u8>) -> bool {
        let expected = match checksum.kind {
            RSA_MD5 => Md5::digest(body).to_vec(),
            _ => key.checksum(Usage::TgsChecksum, body),
        };
        Aes::knows_checksum(key, checksum) && expected.ct_eq(&checksum.bytes).into()
    }
}
