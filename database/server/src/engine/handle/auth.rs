//! Identifies the clients of a member, logs them in, and checks their rights.
//!
//! A token is either *simple*, a random text that all members learn from the log, or a signed JWT.
//! A `revision` in this file is that of the users and roles, not that of the keys.
//!
//! `self.auth` has the settings, and `self.shared.auth` the users as this member has applied them.
//! That is *guarded* while authentication is enabled, or an entry under way may enable it.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use synod_database::auth::{AuthError, Caller, Login, Rights, TicketLogin, UserChange};
use synod_database::change::Change;
use synod_database::node::Command;
use synod_datadir::StoreView;
use synod_storage::mvcc::KeyRange;

use super::MemberHandle;
use crate::engine::auth::{BCRYPT_COST, tokens};
use crate::engine::state::freshness::BEHIND;
use crate::member_api::{Consistency, Credentials, Need, Negotiated, RequestError, TICKET_REFUSED};

/// The costs that bcrypt accepts.
const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=31;
/// How long, and how often, a login with a ticket waits for a peer to report its format level.
const LEVEL_WAIT: std::time::Duration = std::time::Duration::from_millis(250);
const LEVEL_WAITS_MAX: u32 = 6;

impl MemberHandle {
    /// Checks the caller's permissions, with the users and roles in a view.
    pub(crate) fn permit(
        &self,
        view: &StoreView,
        check: impl FnOnce(Rights<'_>) -> Result<(), AuthError>,
    ) -> Result<(), RequestError> {
        if self.caller == Caller::Member || !self.shared.auth.is_guarded() {
            return Ok(());
        }
        let state = self.shared.auth.state_of(view)?;
        Ok(check(state.rights(&self.caller)?)?)
    }

    /// Whether there is anything that the caller may not do, as far as this member knows.
    pub(crate) fn is_restricted(&self) -> bool {
        self.shared.auth.is_guarded()
            && self.shared.auth.state().rights(&self.caller).and_then(|rights| rights.all()).is_err()
    }

    /// Whether the caller may watch keys, as far as this member knows.
    pub(crate) fn permit_watch(&self, range: &KeyRange) -> Result<(), RequestError> {
        if !self.shared.auth.is_guarded() {
            return Ok(());
        }
        let state = self.shared.auth.state();
        // As in etcd, a simple token becomes invalid when its user's password changes. For a JWT or
        // a certificate, `rights` decides below.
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

    /// Whether a token that this member has accepted before is still valid.
    pub(crate) fn permit_token(&self, token: &Bytes) -> Result<(), RequestError> {
        let is_valid = || match &self.auth.jwt {
            Some(jwt) => jwt.verify(token).is_some(),
            None => self.known_user(token).is_some(),
        };
        if self.shared.auth.state().version().enabled && !is_valid() {
            return Err(AuthError::InvalidToken.into());
        }
        Ok(())
    }

    /// Identifies a client, and checks that it has the rights that it needs.
    pub(crate) async fn identify_client(
        &self,
        credentials: Credentials,
        need: Need,
    ) -> Result<Caller, RequestError> {
        if need == Need::Nothing {
            return Ok(Caller::Nobody);
        }
        if self.shared.members.is_new() {
            // A member with a new data directory has neither the keys nor the users yet.
            self.wait_for(Consistency::Linearizable).await?;
        } else if self.shared.freshness.may_be_behind() {
            self.wait_for(Consistency::Linearizable).await.map_err(|error| match (error, need) {
                // The caller is an operator, who may want to save this member's data.
                (RequestError::TimeoutLeaderFailed, Need::Root) => RequestError::Refused(BEHIND.to_owned()),
                (error, _) => error,
            })?;
        }
        self.identify_by_known_users(credentials, need).await
    }

    /// As [`MemberHandle::identify_client`], with users that may be out of date.
    pub(crate) async fn identify_by_known_users(
        &self,
        credentials: Credentials,
        need: Need,
    ) -> Result<Caller, RequestError> {
        let state = self.shared.auth.state();
        if !state.version().enabled {
            return Ok(Caller::Nobody);
        }
        let caller = match credentials {
            Credentials { token: Some(token), .. } => self.user_of(&token).await?,
            Credentials { common_name: Some(name), .. } => Caller::certified(&name),
            _ => Caller::Nobody,
        };
        // `user_of` may have waited for newer users, so they are read again.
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

    /// The user of a token. If this member may only be too far behind to know, it catches up first.
    async fn user_of(&self, token: &Bytes) -> Result<Caller, RequestError> {
        if let Some(jwt) = &self.auth.jwt {
            let (name, revision) = jwt.verify(token).ok_or(AuthError::InvalidToken)?;
            let is_future = || revision > self.shared.auth.state().version().revision;
            if is_future() {
                self.wait_for(Consistency::Linearizable).await?;
            }
            // If the revision is still ahead after the wait, the token comes from another cluster
            // with the same key. It must be refused: a change of a password ends only the tokens of
            // earlier revisions, so this one would outlive it.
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

    /// The user of a simple token, if this member knows the login and that is still valid.
    fn known_user(&self, token: &Bytes) -> Option<Caller> {
        let Login { user, revision, .. } = self.shared.auth.tokens.find(token)?;
        let is_valid = self.shared.auth.state().accepts(&user, revision);
        is_valid.then_some(Caller::User { name: user, revision })
    }

    /// Checks a password, and returns a token.
    pub(crate) async fn log_in_client(&self, name: String, password: String) -> Result<String, RequestError> {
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
            return Err(AuthError::WrongPassword.into());
        }

        // The revision at which the password was right. A later change of it ends the token.
        let checked = state.version().revision;
        if let Some(jwt) = &self.auth.jwt {
            return jwt.sign(&name, checked).map_err(|error| RequestError::Refused(error.to_string()));
        }
        let token = tokens::random()?;
        let login = UserChange::Login { token: token.clone().into(), user: name, checked };
        self.propose_users(Change::Users(Caller::Member, login)).await?;
        Ok(token)
    }

    /// Checks a Kerberos ticket, and returns a token that ends with it. `offer` is the name of a
    /// scheme, a space, and the ticket in base64.
    pub(crate) async fn log_in_with_ticket(&self, offer: &str) -> Result<Negotiated, RequestError> {
        let refused = |reason: &str| RequestError::Refused(format!("{TICKET_REFUSED}: {reason}"));
        self.wait_for(Consistency::Linearizable).await?;
        let version = self.shared.auth.state().version();
        if !version.enabled {
            return Err(AuthError::NotEnabled.into());
        }

        let kerberos = self.shared.auth.kerberos.get().cloned();
        let kerberos = kerberos.ok_or_else(|| refused("this member has no --kerberos-keytab"))?;
        let ticket = offer.split_once(' ').and_then(|(_, token)| BASE64_STANDARD.decode(token.trim()).ok());
        let ticket = ticket.ok_or_else(|| refused("expected a token in base64"))?;
        let joined = tokio::task::spawn_blocking(move || kerberos.accept(&ticket)).await;
        let verdict = joined.map_err(|error| RequestError::Internal(error.to_string()))?;
        let (user, accepted) = verdict.map_err(|reason| refused(&reason))?;

        let token = match &self.auth.jwt {
            Some(jwt) => jwt
                .sign_until(&user, version.revision, accepted.end)
                .map_err(|error| RequestError::Refused(error.to_string()))?,
            None => tokens::random_until(accepted.end)?,
        };
        // The other members verify a JWT by its signature, so only a simple token goes into the
        // log. The login is proposed in either case, so that a replayed ticket is refused.
        let logged_token = self.auth.jwt.is_none().then(|| token.clone().into());
        let client = accepted.client.to_string();
        let login = TicketLogin::new(
            logged_token,
            user.clone(),
            version.revision,
            (&client, accepted.time, accepted.digest),
        );
        let result = self.propose_ticket_login(&login).await;
        result.map_err(|error| match error {
            RequestError::Outdated(member) => refused(&format!("member {member} runs an older version")),
            RequestError::Auth(AuthError::WrongPassword) => {
                refused(&format!("{client} stands for {user:?}, which is no user"))
            }
            RequestError::Auth(error @ AuthError::Replay) => refused(&error.to_string()),
            error => error,
        })?;

        let reply = format!("{} {}", Negotiated::SCHEME, BASE64_STANDARD.encode(accepted.reply));
        Ok(Negotiated { user, token, reply: reply.trim_end().to_owned() })
    }

    /// Proposes a login with a ticket, and repeats that a few times while a peer seems too old for
    /// it. A peer that has just connected counts as older, until it has reported its level.
    async fn propose_ticket_login(&self, login: &TicketLogin) -> Result<(), RequestError> {
        let propose = || self.command(Command::Propose(Change::TicketLogin(login.clone().into())));
        for _ in 0..LEVEL_WAITS_MAX {
            match propose().await {
                Err(RequestError::Outdated(_)) => tokio::time::sleep(LEVEL_WAIT).await,
                result => return result.map(drop),
            }
        }
        propose().await.map(drop)
    }

    /// Hashes a password for [`UserChange`].
    pub(crate) async fn hash_new(&self, password: String) -> Result<Bytes, RequestError> {
        let cost = self.auth.bcrypt_cost;
        let cost = if BCRYPT_COSTS.contains(&cost) { cost } else { BCRYPT_COST };
        self.shared.auth.passwords.hash(password, cost).await
    }

    /// Proposes a change of the users or a login, and waits until it is applied.
    pub(crate) async fn propose_users(&self, change: Change) -> Result<(), RequestError> {
        match self.command(Command::Propose(change)).await {
            Err(RequestError::Outdated(_)) => Err(RequestError::Unsupported(
                "a change of users, while a member is down or of an older version,",
            )),
            result => result.map(drop),
        }
    }
}
