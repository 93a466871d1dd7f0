//! The side of an exchange that receives a ticket and an authenticator, and checks them as in RFC
//! 4120, section 3.2.3, in the same order.
//!
//! `synod_kerberos::verify` makes the checks. This file adds the replay cache. The services and the
//! ticket-granting service in `servers.rs` each have an [`Acceptor`].

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use synod_kerberos::{Refusal, verify};

use super::symbolic::{Symbolic, error_code, general_usage, plain_ticket};
use super::{Authenticator, ErrorCode, Key, Principal, Sealed, Seen, Stamp, Ticket, Usage};

/// The largest difference between two clocks that the standard recommends (RFC 4120, section 8.2).
pub const SKEW: Duration = synod_kerberos::SKEW;

/// The highest number of authenticators in a replay cache. When it is full new ones are refused,
/// because no old one may be forgotten.
pub const SEEN_MAX: usize = 65_536;

/// How a server remembers the authenticators that it has seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReplayCache {
    /// Not at all: an authenticator can be used again while its time is valid.
    None,
    /// In memory. After a crash the server refuses all authenticators that it may have seen: those
    /// with a time up to its start plus the skew (section 3.2.3: a server that lost its memory must
    /// not accept before the skew has passed).
    #[default]
    Memory,
    /// In stable storage. An authenticator is accepted only once it is written.
    Durable,
}

/// A server's identity, key and replay cache.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Acceptor {
    /// The server.
    pub me: Principal,
    /// The version of its current key. Tickets under older ones are refused.
    pub key_version: u32,
    /// The largest difference between clocks that is accepted.
    pub skew: Duration,
    /// The kind of its replay cache.
    pub cache: ReplayCache,
    /// The replay cache.
    pub(super) seen: BTreeSet<Seen>,
    /// Authenticators with a time up to here may have been seen before a crash, and are refused. It
    /// is `None` unless a cache in memory was lost.
    pub(super) forgotten: Option<Stamp>,
}

/// An accepted client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The ticket with the client, the session key and the end of its validity.
    pub ticket: Ticket,
    /// The client's proof that it has the ticket's session key, decrypted.
    pub authenticator: Authenticator,
}

impl Acceptor {
    /// A server with its first key, the recommended skew and a replay cache in memory.
    pub fn new(me: Principal) -> Self {
        Acceptor {
            me,
            key_version: 1,
            skew: SKEW,
            cache: ReplayCache::default(),
            seen: BTreeSet::new(),
            forgotten: None,
        }
    }

    /// The current long-term key, with which tickets for this server are encrypted.
    pub fn key(&self) -> Key {
        Key::LongTerm { owner: self.me, version: self.key_version }
    }

    /// Number of authenticators in the replay cache.
    pub fn remembered(&self) -> usize {
        self.seen.len()
    }

    /// Checks a ticket and its authenticator, and remembers the authenticator.
    ///
    /// # Errors
    ///
    /// The first check that fails.
    pub fn accept(
        &mut self,
        now: Stamp,
        ticket: &Sealed<Ticket>,
        authenticator: &Sealed<Authenticator>,
        usage: Usage,
    ) -> Result<Accepted, ErrorCode> {
        let server = self.me;
        let keys = [(self.key_version, self.key())];
        let usage = general_usage(usage);
        let clock = (now.since_epoch(), self.skew);
        let remember = &mut |authenticator: &_| self.remember(now, authenticator).map(drop);
        let verified = verify::<Symbolic>((&server, &keys), (ticket, authenticator), usage, clock, remember);
        let (ticket, proof) = verified.map_err(error_code)?;

        let authenticator =
            Authenticator { client: proof.client, time: Stamp::at(proof.time), request: proof.checksum };
        Ok(Accepted { ticket: plain_ticket(&ticket), authenticator })
    }

    /// Adds an authenticator to the replay cache, or refuses it if it may have been seen before.
    pub(super) fn remember(
        &mut self,
        now: Stamp,
        authenticator: &synod_kerberos::Authenticator<Symbolic>,
    ) -> Result<Seen, Refusal> {
        let seen = Seen { time: Stamp::at(authenticator.time), client: authenticator.client };
        if self.cache == ReplayCache::None {
            return Ok(seen);
        }

        // Authenticators older than the skew are refused for their time, so they can be forgotten.
        self.seen.retain(|old| old.time.plus(self.skew) >= now);
        let may_be_forgotten = self.forgotten.is_some_and(|forgotten| seen.time <= forgotten);
        if may_be_forgotten || self.seen.contains(&seen) {
            return Err(Refusal::Repeat);
        }
        if self.seen.len() >= SEEN_MAX {
            return Err(Refusal::Generic);
        }
        self.seen.insert(seen);
        Ok(seen)
    }

    /// Restores the replay cache at a start. Every start writes `Started`, so `saved` is empty only
    /// if the server has never accepted an authenticator.
    pub(super) fn restore(&mut self, now: Stamp, saved: Vec<super::Write>) {
        let is_restart = !saved.is_empty();
        for write in saved {
            match write {
                super::Write::Started => {}
                super::Write::Seen(seen) => {
                    self.seen.insert(seen);
                }
                super::Write::All(all) => self.seen = all.into_iter().collect(),
            }
        }
        // Before the crash, the server may have accepted authenticators from clocks that are ahead
        // of its own by up to the skew.
        if is_restart && self.cache == ReplayCache::Memory {
            self.forgotten = Some(now.plus(self.skew));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: Principal = Principal(7);
    const NOON: Stamp = Stamp(43_200_000_000);

    fn shown(acceptor: &Acceptor, time: Stamp) -> (Sealed<Ticket>, Sealed<Authenticator>) {
        let session = Key::Session(1);
        let end = NOON.plus(Duration::from_secs(36_000));
        let ticket = Ticket { client: ALICE, server: acceptor.me, session, start: NOON, end };
        let authenticator = Authenticator { client: ALICE, time, request: None };
        (
            Sealed::seal(acceptor.key(), Usage::Ticket, ticket),
            Sealed::seal(session, Usage::ApAuthenticator, authenticator),
        )
    }

    fn verdict(acceptor: &mut Acceptor, now: Stamp, time: Stamp) -> Result<(), u8> {
        let (ticket, authenticator) = shown(acceptor, time);
        let accepted = acceptor.accept(now, &ticket, &authenticator, Usage::ApAuthenticator);
        accepted.map(drop).map_err(ErrorCode::number)
    }

    #[test]
    fn a_skew_of_300_s_is_accepted_and_a_microsecond_more_is_error_37() {
        let mut acceptor = Acceptor::new(Principal(1));
        assert_eq!(verdict(&mut acceptor, NOON.plus(SKEW), NOON), Ok(()));
        assert_eq!(verdict(&mut acceptor, NOON, NOON.plus(SKEW)), Ok(()));
        let beyond = SKEW + Duration::from_micros(1);
        assert_eq!(verdict(&mut acceptor, NOON.plus(beyond), NOON), Err(37));
        assert_eq!(verdict(&mut acceptor, NOON, NOON.plus(beyond)), Err(37));
    }

    #[test]
    fn a_repeated_authenticator_is_error_34_and_without_a_cache_is_accepted() {
        let mut acceptor = Acceptor::new(Principal(1));
        assert_eq!(verdict(&mut acceptor, NOON, NOON), Ok(()));
        assert_eq!(verdict(&mut acceptor, NOON, NOON), Err(34));
        acceptor.cache = ReplayCache::None;
        assert_eq!(verdict(&mut acceptor, NOON, NOON), Ok(()));
    }

    #[test]
    fn who_has_lost_its_memory_refuses_what_it_may_have_seen() {
        let mut acceptor = Acceptor::new(Principal(1));
        acceptor.restore(NOON, Vec::from([super::super::Write::Started]));
        assert_eq!(verdict(&mut acceptor, NOON, NOON), Err(34));
        assert_eq!(verdict(&mut acceptor, NOON, NOON.plus(SKEW)), Err(34));
        let later = NOON.plus(SKEW + Duration::from_micros(1));
        assert_eq!(verdict(&mut acceptor, later, later), Ok(()));
    }

    #[test]
    fn nothing_is_remembered_longer_than_it_could_be_repeated() {
        let mut acceptor = Acceptor::new(Principal(1));
        for second in 0..3_000u64 {
            let now = NOON.plus(Duration::from_secs(second));
            assert_eq!(verdict(&mut acceptor, now, now), Ok(()));
        }
        assert_eq!(acceptor.remembered(), 301);
    }
}
