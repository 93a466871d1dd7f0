//! The authentication properties, with the names of Lowe, "A Hierarchy of Authentication
//! Specifications", 1997.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

use super::{Event, Key, Principal, Reply, Stamp};

#[allow(deprecated)]
pub use crate::released::kerberos::Ledger;

/// Remembers which authenticators were made and accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    made: BTreeSet<AuthenticatorId>,
    /// How often each was accepted.
    accepted: BTreeMap<AuthenticatorId, u64>,
    /// The session keys of accepted clients.
    keys: BTreeSet<Key>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct AuthenticatorId {
    client: Principal,
    server: Principal,
    time: Stamp,
}

/// The name of a property that does not hold, and a sentence that describes the violation.
pub type Broken = (&'static str, String);

impl History {
    /// Observes an event.
    ///
    /// # Errors
    ///
    /// *Agreement*: a service accepts a client only by an authenticator that this client has made
    /// for it. *No replay* (injective agreement): a service accepts each authenticator only once.
    /// *Secrecy*: the adversary learns no key.
    pub fn observe(&mut self, event: &Event) -> Result<(), Broken> {
        match *event {
            Event::Made { client, server, time } => {
                self.made.insert(AuthenticatorId { client, server, time });
                Ok(())
            }
            Event::Accepted { server, client, time, session } => {
                self.keys.insert(session);
                let id = AuthenticatorId { client, server, time };
                if !self.made.contains(&id) {
                    let sentence = format!(
                        "{server:?} accepts {client:?} by an authenticator of {time} that {client:?} never made for it"
                    );
                    return Err(("agreement", sentence));
                }

                let count = self.accepted.entry(id).or_default();
                *count += 1;
                if *count > 1 {
                    let sentence = format!(
                        "{server:?} has accepted the authenticator of {client:?} of {time} {count} times: expected once"
                    );
                    return Err(("no replay", sentence));
                }
                Ok(())
            }
            Event::Learnt(key) => Err((
                "secrecy",
                format!("expected the adversary to learn no key, found that it has learnt {key:?}"),
            )),
            Event::Refused(_) => Ok(()),
        }
    }

    /// *Mutual agreement*: a client accepts a service only if the service has accepted this
    /// authenticator of the client.
    ///
    /// # Errors
    ///
    /// If `reply` reports a mutual authentication by an authenticator that no service has accepted.
    pub fn answered(&self, client: Principal, reply: &Reply) -> Result<(), Broken> {
        let Reply::Authenticated { time, mutual: true, .. } = reply else { return Ok(()) };
        if self.accepted.keys().any(|id| id.client == client && id.time == *time) {
            return Ok(());
        }
        let sentence =
            format!("{client:?} accepts a service that never accepted its authenticator of {time}");
        Err(("mutual agreement", sentence))
    }

    /// Number of accepted authenticators.
    pub fn accepted(&self) -> u64 {
        self.accepted.values().sum()
    }
}
