//! Identifies clients, and checks their permissions.
//!
//! The users and roles are replicated ([`synod_database::auth`]). The apply thread publishes them
//! here. While authentication is disabled, a request checks only one flag, `is_guarded`.
//!
//! # Every path is checked
//! A client's calls go through a handle that is bound to its caller
//! ([`for_caller`](crate::member_api::MemberApi::for_caller)), and the handle checks whatever
//! reaches keys. Reads are checked with the users and roles that are in the view they read, so that
//! no value is shown that was written after its reader had lost the permission. The flag is set
//! before a change of users can reach a view, and cleared only when authentication is disabled.
//!
//! # Tokens
//! A *simple* token is a random text that all members learn from the log ([`tokens`]). A member
//! that does not know one may only be behind: it waits for a read index from the leader, and checks
//! again. A signed token names its user ([`jwt`]).

mod jwt;
mod kerberos;
mod passwords;
pub mod tokens;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::{Duration, Instant};

use synod_database::Applied;
use synod_database::auth::{AuthState, auth_of, auth_version_of};
use synod_database::raft::Index;
use synod_datadir::StoreView;

use crate::member_api::RequestError;

use passwords::Passwords;
use tokens::Tokens;

pub use jwt::{Jwt, JwtError, JwtFiles};
pub use kerberos::{Kerberos, KerberosError};

/// etcd's default cost of hashing a password, which it also uses in place of an invalid one.
pub const BCRYPT_COST: u32 = 10;

/// The authentication settings for clients.
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// Signs tokens; without it they are random.
    pub jwt: Option<Arc<Jwt>>,
    /// How long a random token stays valid after its last use.
    pub token_ttl: Duration,
    /// The cost of hashing a password: one more doubles the time.
    pub bcrypt_cost: u32,
    /// Whether a client without a token is the user that its certificate names.
    pub certificate_users: bool,
}

impl Default for AuthOptions {
    fn default() -> Self {
        AuthOptions {
            jwt: None,
            token_ttl: Duration::from_secs(300),
            bcrypt_cost: BCRYPT_COST,
            certificate_users: false,
        }
    }
}

/// The users and roles as this member has applied them, and the logins it knows.
#[derive(Default)]
pub struct Auth {
    /// Whether authentication is enabled, or the replica has work that may enable it.
    is_guarded: AtomicBool,
    /// The index of the last entry that may change the users, among those that the replica was
    /// given. Until it is applied, `is_guarded` stays set.
    expected: AtomicU64,
    state: RwLock<Arc<AuthState>>,
    pub tokens: Tokens,
    pub passwords: Passwords,
    /// The settings for Kerberos, which are set at the start if the member takes tickets.
    pub kerberos: OnceLock<Arc<Kerberos>>,
}

impl Auth {
    /// Whether requests have to be checked.
    pub fn is_guarded(&self) -> bool {
        self.is_guarded.load(Ordering::Acquire)
    }

    /// Prepares for a snapshot or an entry that may change the users: from now on, a read must
    /// check the users in its view. The replica may put off the entry, so this lasts until it has
    /// applied the one at `index`. That is 0 for a snapshot.
    pub fn expect(&self, index: Index) {
        self.expected.fetch_max(index.0, Ordering::Relaxed);
        self.is_guarded.store(true, Ordering::Release);
    }

    /// Publishes the state after the entry at `applied`. Returns whether it has changed.
    pub fn publish(&self, state: &AuthState, applied: Index) -> bool {
        let has_changed = self.state().version() != state.version();
        if has_changed {
            *self.state.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(state.clone());
        }
        let expects_more = self.expected.load(Ordering::Relaxed) > applied.0;
        self.is_guarded.store(state.version().enabled || expects_more, Ordering::Release);
        has_changed
    }

    /// Takes the logins out of a batch of applied entries, before their clients are answered.
    /// `since` is the earliest time at which they can have been made. If that is not known they are
    /// dropped, because their tokens may have expired long ago.
    pub fn learn(&self, applied: &mut Applied, since: Option<Instant>) {
        for login in applied.logins.drain(..) {
            if let Some(since) = since {
                self.tokens.add(login, since);
            }
        }
    }

    pub fn set_token_ttl(&self, ttl: Duration) {
        self.tokens.set_ttl(ttl);
    }

    pub fn state(&self) -> Arc<AuthState> {
        Arc::clone(&self.state.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The users and roles that are in a view. They are decoded only if their version is not the
    /// published one.
    pub fn state_of(&self, view: &StoreView) -> Result<Arc<AuthState>, RequestError> {
        let state = self.state();
        let is_same = state.version() == auth_version_of(view)?;
        Ok(if is_same { state } else { Arc::new(auth_of(view)?) })
    }
}
