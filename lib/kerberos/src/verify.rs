//! A server's check of a ticket and its authenticator (RFC 4120, section 3.2.3).

use alloc::vec::Vec;
use core::time::Duration;

use crate::{Authenticator, Cipher, Flags, Refusal, Ticket, Usage};

/// The largest difference between two clocks that RFC 4120 recommends.
pub const SKEW: Duration = Duration::from_secs(300);

/// A replay cache: it remembers a fresh authenticator, or refuses it.
pub type Remember<'a, C> = dyn FnMut(&Authenticator<C>) -> Result<(), Refusal> + 'a;

/// Checks a ticket and its authenticator for `server`, which has these versions of its keys.
///
/// The version that the ticket names is only a hint: key tables that were made by hand, or for
/// Active Directory, often have the right key under another number.
///
/// # Errors
/// The first check that fails, in the order of the standard.
pub fn verify<C: Cipher>(
    (server, keys): (&C::Name, &[(u32, C::Key)]),
    (ticket, authenticator): (&C::SealedTicket, &C::SealedAuthenticator),
    usage: Usage,
    (now, skew): (Duration, Duration),
    remember: &mut Remember<'_, C>,
) -> Result<(Ticket<C>, Authenticator<C>), Refusal> {
    let (named, version) = C::label(ticket);
    if named.is_some_and(|named| named != server) {
        return Err(Refusal::NotUs);
    }
    let is_named = |(own, _): &&(u32, C::Key)| version.is_none_or(|version| version == *own);
    let (likely, others): (Vec<_>, Vec<_>) = keys.iter().partition(is_named);
    let opened = likely.iter().chain(&others).find_map(|(_, key)| C::open_ticket(key, ticket));
    let ticket =
        opened.ok_or(if likely.is_empty() { Refusal::BadKeyVersion } else { Refusal::BadIntegrity })?;
    if ticket.server != *server {
        return Err(Refusal::NotUs);
    }
    let authenticator =
        C::open_authenticator(&ticket.session, usage, authenticator).ok_or(Refusal::BadIntegrity)?;
    if authenticator.client != ticket.client {
        return Err(Refusal::BadMatch);
    }
    if authenticator.time.abs_diff(now) > skew {
        return Err(Refusal::Skew);
    }
    remember(&authenticator)?;
    if ticket.start > now.saturating_add(skew) || ticket.flags.has(Flags::INVALID) {
        return Err(Refusal::TicketNotYetValid);
    }
    if now > ticket.end.saturating_add(skew) {
        return Err(Refusal::TicketExpired);
    }
    Ok((ticket, authenticator))
}
