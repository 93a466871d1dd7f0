//! Identifies clients, and checks their permissions.
//!
//! The users and roles are replicated ([`synod_database::auth`]). The apply thread publishes them
//! here, as it does with alarms. While authentication is disabled, a request checks one flag.
//!
//! # Every path is checked A client's calls go through a handle that is bound to its [`Caller`]
//! ([`Backend::for_caller`](crate::backend::Backend::for_caller)), and the handle checks whatever
//! reaches keys. Reads are checked with the users and roles that are in the view they read, so that
//! no value is shown that was written after its reader had lost the permission. The flag is set
//! before a change of users can reach a view, and cleared only when authentication is disabled.
//!
//! # Tokens
//! A simple token is a random text that all members learn from the log ([`tokens`]). A member that
//! does not know one may only be behind: it waits for a read index from the leader, and checks
//! again. A signed token names its user ([`jwt`]).

mod jwt;
mod passwords;
mod tokens;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_database::auth::{
    AuthChange, AuthError, AuthState, Caller, Login, Rights, auth_of, auth_version_of,
};
use synod_database::proposal::{Envelope, command_of};
use synod_database::{Applied, Command, Job, Level};
use synod_storage::mvcc::KeyRange;

use super::freshness::BEHIND;
use super::requests::MemberBackend;
use super::shared::StoreView;
use crate::backend::{BackendError, Consistency, Credentials, Need};

use passwords::Passwords;
use tokens::Tokens;

pub use jwt::{Jwt, JwtError, JwtFiles};

/// etcd's default, which it also uses in place of an invalid cost.
const BCRYPT_COST: u32 = 10;
const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=31;

/// How clients prove who they are.
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// Signs tokens; without it they are random.
    pub jwt: Option<Arc<Jwt>>,
    /// How long a random token lives that is not used.
    pub token_ttl: Duration,
    /// The cost of hashing a password: one more doubles the time.
    pub bcrypt_cost: u32,
    /// A client without a token is the user that its certificate names.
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
    is_guarded: AtomicBool,
    state: RwLock<Arc<AuthState>>,
    tokens: Tokens,
    passwords: Passwords,
}

impl Auth {
    /// Whether requests have to be checked.
    pub fn is_guarded(&self) -> bool {
        self.is_guarded.load(Ordering::Acquire)
    }

    /// Prepares for a job that may change the users: from now on, a read must check the users in
    /// its view.
    pub fn expect(&self, job: &Job) {
        let changes_users = match job {
            Job::Apply { entries, .. } => {
                entries.iter().filter_map(command_of).any(|bytes| Envelope::peek_level(bytes) >= Level::AUTH)
            }
            Job::Snapshot { .. } => true,
            _ => false,
        };
        if changes_users {
            self.is_guarded.store(true, Ordering::Release);
        }
    }

    /// Publishes the state that the replica has applied. Returns whether it has changed.
    pub fn publish(&self, state: &AuthState) -> bool {
        let has_changed = self.state().version() != state.version();
        if has_changed {
            *self.state.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(state.clone());
        }
        self.is_guarded.store(state.version().enabled, Ordering::Release);
        has_changed
    }

    /// Learns of logins that were made at `since` or later, before their clients are answered.
    /// Those of an unknown age are dropped: their tokens may have died long ago.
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

    /// The users and roles that are in a view.
    pub fn state_of(&self, view: &StoreView) -> Result<Arc<AuthState>, BackendError> {
        let state = self.state();
        let is_same = state.version() == auth_version_of(view)?;
        Ok(if is_same { state } else { Arc::new(auth_of(view)?) })
    }
}

impl MemberBackend {
    /// Checks what the caller may do, with the users and roles in a view.
    pub(super) fn permit(
        &self,
        view: &StoreView,
        check: impl FnOnce(Rights<'_>) -> Result<(), AuthError>,
    ) -> Result<(), BackendError> {
        if self.caller == Caller::Member || !self.shared.auth.is_guarded() {
            return Ok(());
        }
        let state = self.shared.auth.state_of(view)?;
        Ok(check(state.rights(&self.caller)?)?)
    }

    /// Whether the caller may watch keys, as far as this member knows.
    pub(super) fn permit_watch(&self, range: &KeyRange) -> Result<(), BackendError> {
        if !self.shared.auth.is_guarded() {
            return Ok(());
        }
        let state = self.shared.auth.state();
        // A stream outlives its token. A simple token ends with its user's password, as in etcd.
        if let Caller::User { name, revision } = &self.caller
            && self.auth.jwt.is_none()
            && self.caller != Caller::certified(name)
            && state.version().enabled
            && !state.accepts(name, *revision)
        {
            return Err(AuthError::InvalidToken.into());
        }
        Ok(state.rights(&self.caller)?.read(range)?)
    }

    /// Identifies a client, and checks that it has the rights that it needs.
    pub(super) async fn identify_client(
        &self,
        credentials: Credentials,
        need: Need,
    ) -> Result<Caller, BackendError> {
        if need == Need::Nothing {
            return Ok(Caller::Nobody);
        }
        if self.shared.members.is_new() {
            // It has neither the keys yet nor the users.
            self.wait_for(Consistency::Linearizable).await?;
        } else if self.shared.freshness.may_be_behind() {
            self.wait_for(Consistency::Linearizable).await.map_err(|error| match (error, need) {
                // The caller is an operator, who may want to save this member's data.
                (BackendError::TimeoutLeaderFailed, Need::Root) => BackendError::Refused(BEHIND.to_owned()),
                (error, _) => error,
            })?;
        }
        let state = self.shared.auth.state();
        if !state.version().enabled {
            return Ok(Caller::Nobody);
        }
        let caller = match credentials {
            Credentials { token: Some(token), .. } => self.user_of(&token).await?,
            Credentials { common_name: Some(name), .. } => Caller::certified(&name),
            _ => Caller::Nobody,
        };
        // The token may have been waited for.
        let state = self.shared.auth.state();
        // A certificate may name a user that does not exist. etcd reports that where root is
        // needed.
        if let Caller::User { name, .. } = &caller
            && need == Need::Root
            && state.version().enabled
            && state.user(name).is_none()
        {
            return Err(if name.is_empty() { AuthError::NoUser } else { AuthError::UserNotFound }.into());
        }
        let rights = state.rights(&caller)?;
        if need == Need::Root {
            rights.all()?;
        }
        Ok(caller)
    }

    async fn user_of(&self, token: &Bytes) -> Result<Caller, BackendError> {
        if let Some(jwt) = &self.auth.jwt {
            let (name, revision) = jwt.verify(token).ok_or(AuthError::InvalidToken)?;
            let is_future = || revision > self.shared.auth.state().version().revision;
            if is_future() {
                self.wait_for(Consistency::Linearizable).await?;
            }
            // It is of another cluster with the same key, and no change of a password would end it.
            if is_future() {
                return Err(AuthError::OldRevision.into());
            }
            return Ok(Caller::User { name, revision });
        }
        if let Some(caller) = self.known_user(token) {
            return Ok(caller);
        }
        // This member may not have applied the login yet.
        self.wait_for(Consistency::Linearizable).await?;
        Ok(self.known_user(token).ok_or(AuthError::InvalidToken)?)
    }

    fn known_user(&self, token: &Bytes) -> Option<Caller> {
        let Login { user, revision, .. } = self.shared.auth.tokens.find(token)?;
        let counts = self.shared.auth.state().accepts(&user, revision);
        counts.then_some(Caller::User { name: user, revision })
    }

    /// Checks a password, and returns a token.
    pub(super) async fn log_in_client(&self, name: String, password: String) -> Result<String, BackendError> {
        self.wait_for(Consistency::Linearizable).await?;
        let state = self.shared.auth.state();
        if !state.version().enabled {
            return Err(AuthError::NotEnabled.into());
        }
        let user = state.user(&name).ok_or(AuthError::WrongPassword)?;
        if user.no_password {
            return Err(AuthError::NoPassword.into());
        }
        let hash = user.password.clone();
        let is_right = self.shared.auth.passwords.check(password, hash).await?;
        if !is_right {
            tracing::info!(user = name, "a wrong password was given");
            return Err(AuthError::WrongPassword.into());
        }
        let checked = state.version().revision;
        if let Some(jwt) = &self.auth.jwt {
            return jwt.sign(&name, checked).map_err(|error| BackendError::Refused(error.to_string()));
        }
        let token = tokens::random()?;
        let login = AuthChange::Login { token: token.clone().into(), user: name, checked };
        self.propose_users(Caller::Member, login).await?;
        Ok(token)
    }

    /// Hashes a password for [`AuthChange`].
    pub(super) async fn hash_new(&self, password: String) -> Result<Bytes, BackendError> {
        let cost = self.auth.bcrypt_cost;
        let cost = if BCRYPT_COSTS.contains(&cost) { cost } else { BCRYPT_COST };
        self.shared.auth.passwords.hash(password, cost).await
    }

    pub(super) async fn propose_users(&self, caller: Caller, change: AuthChange) -> Result<(), BackendError> {
        match self.command(Command::Auth(caller, change)).await {
            Err(BackendError::Outdated(_)) => Err(BackendError::Unsupported(
                "a change of users, while a member is down or of an older version,",
            )),
            result => result.map(drop),
        }
    }
}
