//! A server's check of a ticket and its authenticator (RFC 4120, section 3.2.3).

use core::time::Duration;

use crate::{Authenticator, Cipher, Flags, Refusal, Ticket, Usage};

/// The largest difference between two clocks that RFC 4120 recommends.
pub const SKEW: Duration = Duration::from_secs(300);

/// A replay cache: it remembers a fresh authenticator, or refuses it.
pub type Remember<'a, C> = dyn FnMut(&Authenticator<C>) -> Result<(), Refusal> + 'a;

/// Checks a ticket and its authenticator for `server`, which has these versions of its keys.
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
    let mut keys = keys.iter().filter(|(own, _)| version.is_none_or(|version| version == *own)).peekable();
    keys.peek().ok_or(Refusal::BadKeyVersion)?;
    let ticket = keys.find_map(|(_, key)| C::open_ticket(key, ticket)).ok_or(Refusal::BadIntegrity)?;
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
