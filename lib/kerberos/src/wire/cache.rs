//! MIT's credential cache, in version 4: the file in which `kinit` keeps a user's tickets.

use alloc::vec::Vec;
use core::time::Duration;

use super::asn1::Value;
use super::binary::Input;
use super::{Key, Name, SealedTicket};
use crate::Flags;

const MAGIC: &[u8] = &[5, 4];
/// The field of the header with the difference between the clocks.
const CLOCK_OFFSET: u32 = 1;

/// A ticket with its session key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Credential {
    /// Its client.
    pub client: Name,
    /// The server that was asked for. Its realm is empty if the client did not know it.
    pub server: Name,
    /// The session key.
    pub session: Key,
    /// The ticket's flags.
    pub flags: Flags,
    /// When it expires.
    pub end: Duration,
    /// The ticket.
    pub ticket: SealedTicket,
}

/// The content of a cache.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Cache {
    /// The user.
    pub client: Name,
    /// How many seconds the key distribution centre's clock was ahead at the login.
    pub clock_offset_seconds: i32,
    /// The user's tickets with AES session keys, the newest last.
    pub credentials: Vec<Credential>,
}

/// Decodes a file; `None` if it is no cache of version 4, or is cut.
pub fn decode(file: &[u8]) -> Option<Cache> {
    let mut input = Input(file.strip_prefix(MAGIC)?);
    let (mut header, mut clock_offset_seconds) = (Input(input.counted(2)?), 0);
    while !header.0.is_empty() {
        if let (CLOCK_OFFSET, value) = (header.number(2)?, header.counted(2)?) {
            clock_offset_seconds = Input(value).number(4)?.cast_signed();
        }
    }
    let (client, mut credentials) = (name(&mut input)??, Vec::new());
    while !input.0.is_empty() {
        credentials.extend(credential(&mut input)?.filter(|credential| credential.client == client));
    }
    Some(Cache { client, clock_offset_seconds, credentials })
}

fn name(input: &mut Input<'_>) -> Option<Option<Name>> {
    let _kind = input.number(4)?;
    input.name(4)
}

/// The inner `None` is an entry of another kind, such as the settings that MIT keeps here.
fn credential(input: &mut Input<'_>) -> Option<Option<Credential>> {
    let (client, server) = (name(input)?, name(input)?);
    let session = Key::new(input.number(2)?.into(), input.counted(4)?);
    let _login_and_start = input.take(8)?;
    let end = Duration::from_secs(input.number(4)?.into());
    let _renew_till = input.take(4)?;
    let (is_user_to_user, flags) = (input.number(1)? != 0, Flags::from_bits(input.number(4)?));
    for _addresses_and_authorization in 0..2 {
        for _ in 0..input.number(4)? {
            let _kind_and_value = (input.number(2)?, input.counted(4)?);
        }
    }
    let ticket = SealedTicket::decode(Value(input.counted(4)?)).ok().filter(|_| !is_user_to_user);
    let _second_ticket = input.counted(4)?;
    let whole = || {
        Some(Credential { client: client?, server: server?, session: session?, flags, end, ticket: ticket? })
    };
    Some(whole())
}
