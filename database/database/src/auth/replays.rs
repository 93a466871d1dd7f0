//! The replay cache of logins with Kerberos tickets, which all members share.
//!
//! With its ticket a client sends an *authenticator*, which has the client's time and proves a
//! login only once. Members' clocks differ, so none of them can say when all others would refuse an
//! old one for its age. The cache therefore uses no clock: it keeps the newest authenticators, and
//! refuses all that are no newer than one that it has dropped.
//!
//! Clients choose the times of their authenticators, so one client could make the cache refuse all
//! others. Principals are therefore hashed into groups with a cache each. Another hash spreads a
//! group over records of the store, so that a login rewrites little.

use std::collections::BTreeSet;
use std::hash::Hasher as _;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::Fingerprint;

use super::AuthError;
use crate::codec::record;

/// The records of the store over which the cache of one group is spread.
const RECORDS_OF_GROUP: u64 = 16;
/// The most authenticators in one record.
const AUTHENTICATORS_MAX: usize = 64;

/// A login with a ticket that a member has checked.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct TicketLogin {
    /// The token that the client will send; `None` if it gets a signed one.
    pub token: Option<Bytes>,
    /// The user that the ticket's principal stands for.
    pub user: String,
    /// The revision of the users at which that user existed.
    pub checked: u64,
    /// The principal's group, one of 256.
    group: u8,
    authenticator: Authenticator,
}

/// What the cache keeps of an authenticator. The time comes first, so a set of them begins with the
/// oldest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Authenticator {
    /// The client's time, since 1970.
    time: Duration,
    /// The low 64 bits of its cryptographic hash. They choose the record within the group.
    low_hash: u64,
    high_hash: u64,
}

impl TicketLogin {
    /// A login with the authenticator that has this principal, time since 1970 and cryptographic
    /// hash.
    pub fn new(
        token: Option<Bytes>,
        user: String,
        checked: u64,
        (principal, time, hash): (&str, Duration, [u8; 16]),
    ) -> Self {
        let mut group = Fingerprint::default();
        group.write(principal.as_bytes());
        let hash = u128::from_le_bytes(hash);
        let authenticator = Authenticator { time, low_hash: hash as u64, high_hash: (hash >> 64) as u64 };
        TicketLogin { token, user, checked, group: group.finish() as u8, authenticator }
    }

    /// The name of the store's metadata that has the [`Replays`] for this login.
    pub(crate) fn record(&self) -> Vec<u8> {
        let low_hash = self.authenticator.low_hash;
        format!("authenticators/{}/{}", self.group, low_hash % RECORDS_OF_GROUP).into_bytes()
    }
}

/// One record of the cache.
#[derive(Debug, Default)]
pub(crate) struct Replays {
    /// The time of the newest authenticator that was dropped. All up to this time are refused.
    floor: Duration,
    seen: BTreeSet<Authenticator>,
}

record!(TicketLogin { token, user, checked, group, authenticator });
record!(Authenticator { time, low_hash, high_hash });
record!(Replays { floor, seen });

impl Replays {
    /// Remembers the authenticator of a login. It fails if that may have been seen before.
    pub fn admit(&mut self, login: &TicketLogin) -> Result<(), AuthError> {
        if login.authenticator.time <= self.floor || self.seen.contains(&login.authenticator) {
            return Err(AuthError::Replay);
        }
        self.seen.insert(login.authenticator);
        if self.seen.len() > AUTHENTICATORS_MAX {
            let oldest = self.seen.pop_first().expect("the record is full");
            self.floor = oldest.time;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::Codec as _;

    proptest! {
        // Guarantee (users): An authenticator is accepted once at most, however many follow it.
        #[test]
        fn no_authenticator_is_admitted_twice_and_the_newest_always_is(
            shown in prop::collection::vec((1..100_u64, 0..3_u8), 0..400),
        ) {
            let (mut stored, mut admitted, mut newest) = (Replays::default().to_bytes(), BTreeSet::new(), 0);
            for (second, hash) in shown {
                let login = TicketLogin::new(None, "u".into(), 1, ("u", Duration::from_secs(second), [hash; 16]));
                let mut replays = Replays::from_bytes(stored).unwrap();
                match replays.admit(&login) {
                    Ok(()) => prop_assert!(admitted.insert((second, hash))),
                    Err(_) => prop_assert!(second <= newest),
                }
                prop_assert!(replays.seen.len() <= AUTHENTICATORS_MAX);
                (stored, newest) = (replays.to_bytes(), newest.max(second));
            }
        }
    }
}
