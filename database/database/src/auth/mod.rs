//! Users, their roles, and what these permit, as in etcd.
//!
//! # Problem
//! Any member may get a request, and permissions change while requests are in progress. A user who
//! has lost a permission must not get another change through, whichever member gets the request.
//!
//! # How it works
//! [`AuthState`] is replicated and stored with the keys. While authentication is enabled, each
//! change of keys or leases names its [`Caller`] in the log, and every replica checks it when it
//! applies the change ([`Rights::check`]): with the permissions as of that entry. A change without
//! a caller is then refused. Reads are checked with the state in the view that they read.
//!
//! A password is hashed at the member that receives it, since hashing takes long and needs random
//! numbers. So this module only knows hashes.
//!
//! # Logins
//! A client exchanges its password for a token, and may use that at any member. So a login is an
//! entry of the log too ([`UserChange::Login`]). The tokens are not part of the state: each member
//! forgets those that are not used for long ([`Login`]), and a client then logs in again. A token
//! is invalid once its user's password has changed ([`AuthState::accepts`]). A login with a Kerberos
//! ticket also uses up its authenticator ([`TicketLogin`]).
//!
//! In this module a *revision* is that of the users and roles ([`AuthVersion::revision`]), which is
//! unrelated to the revision of the keys.

mod change;
mod ranges;
mod replays;
mod rights;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{KeyRange, StoreError, View};

pub use change::UserChange;
pub(crate) use replays::Replays;
pub use replays::TicketLogin;
pub use rights::Rights;

#[allow(deprecated)]
pub use crate::released::AuthChange;

use crate::codec::{decode_stored, record, variants};
use ranges::KeySet;

/// The user and the role that may do everything.
pub const ROOT: &str = "root";

/// The name of the store's metadata that has the [`AuthVersion`]. It is read with every request
/// whose caller has to be checked.
pub(crate) const META_VERSION: &[u8] = b"auth-version";
/// The name of the metadata that has the whole [`AuthState`].
pub(crate) const META_STATE: &[u8] = b"auth";

/// The sender of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Caller {
    /// A member that acts on its own behalf. It may do everything.
    Member,
    /// A client that has not authenticated.
    Nobody,
    /// A client that has authenticated.
    User {
        /// The user as whom it has authenticated.
        name: String,
        /// [`AuthVersion::revision`] at the time when the user authenticated.
        revision: u64,
    },
}

impl Caller {
    /// A user who needs no password, since a certificate names the user. It has the highest
    /// revision, so no change of a password ends its login.
    pub fn certified(name: &str) -> Caller {
        Caller::User { name: name.to_owned(), revision: u64::MAX }
    }

    pub(crate) fn is_same_user(&self, other: &Caller) -> bool {
        matches!((self, other), (Caller::User { name, .. }, Caller::User { name: other, .. }) if name == other)
    }
}

/// Distinguishes any two states in a cluster's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AuthVersion {
    /// Whether requests need a user.
    pub enabled: bool,
    /// Rises with every change of users, roles and permissions. It begins at 1.
    pub revision: u64,
}

impl Default for AuthVersion {
    fn default() -> Self {
        AuthVersion { enabled: false, revision: 1 }
    }
}

/// All users and roles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthState {
    version: AuthVersion,
    /// Logins at earlier revisions are invalid. Disabling authentication raises it, which ends all
    /// logins.
    logins_since: u64,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Role>,
    /// The rights of each user, by name. They follow from the users and roles, and are not stored.
    allowed: BTreeMap<String, Allowed>,
}

/// A name under which clients log in, with what it has been granted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct User {
    /// The hash of the password; empty if no password matches.
    pub password: Bytes,
    /// The user cannot have a password.
    pub no_password: bool,
    /// The user's roles. [`ROOT`] may be among them without having been added.
    pub roles: BTreeSet<String>,
    /// The revision at which the password was last set. Logins at earlier revisions are invalid.
    pub password_since: u64,
}

/// A role with its permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Role {
    /// The permissions, by the key and the end of their range.
    pub permissions: BTreeMap<(Bytes, Bytes), Access>,
}

/// A kind of access to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access {
    /// Reading.
    Read,
    /// Writing and deleting.
    Write,
    /// Both.
    ReadWrite,
}

/// The keys that a user may access without the role [`ROOT`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Allowed {
    read: KeySet,
    write: KeySet,
}

/// A login that members accept from now on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Login {
    /// The token that the client sends.
    pub token: Bytes,
    /// The name of the user for whom the token stands.
    pub user: String,
    /// The revision at the login.
    pub revision: u64,
}

/// Why something is refused. The API has etcd's code and text for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's text says it")]
#[non_exhaustive]
pub enum AuthError {
    #[error("authentication is not enabled")]
    NotEnabled,
    #[error("there is no such user, or the password is wrong")]
    WrongPassword,
    #[error("a password was given for a user who has none")]
    NoPassword,
    #[error("the token is not known")]
    InvalidToken,
    #[error("the password or the permissions have changed since")]
    OldRevision,
    #[error("there is no user name")]
    NoUser,
    #[error("the user may not do that")]
    Denied,
    #[error("there is no user root")]
    NoRootUser,
    #[error("the user root lacks the role root")]
    NoRootRole,
    #[error("the user exists already")]
    UserExists,
    #[error("there is no such user")]
    UserNotFound,
    #[error("the role exists already")]
    RoleExists,
    #[error("there is no such role")]
    RoleNotFound,
    #[error("a role needs a name")]
    EmptyRole,
    #[error("the user lacks that role")]
    RoleNotGranted,
    #[error("the role lacks that permission")]
    PermissionNotGranted,
    #[error("that would lock everybody out, or the range has no keys")]
    InvalidManagement,
    #[error("there are too many users and roles")]
    TooLarge,
    #[deprecated(note = "only the adapters of released types return this; see `node::Reply::ShardError`")]
    #[error(transparent)]
    Shards(crate::shard_map::ShardError),
    #[error("the authenticator is a replay, or older than the replay cache")]
    Replay,
}

record!(AuthState { version, logins_since, users, roles, allowed as skipped });
record!(AuthVersion { revision, enabled });
record!(User { password, no_password, password_since, roles });
record!(Role { permissions });
variants!(Access { 0 => Read, 1 => Write, 2 => ReadWrite });
variants!(Caller { 0 => Member, 1 => Nobody, 2 => User { name, revision } });

impl AuthState {
    /// Decodes the state in a store, which may have none yet.
    pub(crate) fn load(stored: Option<Bytes>) -> Result<AuthState, StoreError> {
        let mut state: AuthState = decode_stored(stored, "users and roles")?.unwrap_or_default();
        for name in state.users.keys().cloned().collect::<Vec<_>>() {
            state.allow(&name);
        }
        Ok(state)
    }

    /// What tells this state from all others of the cluster, and whether requests need a user.
    pub fn version(&self) -> AuthVersion {
        self.version
    }

    /// The user with this name; `None` if there is none.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// The names of all users, in order.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    /// The role with this name; `None` if it was never added, which may hold for [`ROOT`] too.
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name)
    }

    /// The names of all roles, in order.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.keys().map(String::as_str)
    }

    /// Whether a user's login, which was made at `revision`, is still valid.
    pub fn accepts(&self, user: &str, revision: u64) -> bool {
        let is_current = |user: &User| revision >= user.password_since.max(self.logins_since);
        self.version.enabled && self.users.get(user).is_some_and(is_current)
    }

    /// The rights of a caller.
    ///
    /// # Errors
    /// Fails if the caller is not a user with a valid login.
    pub fn rights(&self, caller: &Caller) -> Result<Rights<'_>, AuthError> {
        if !self.version.enabled {
            return Ok(Rights::ALL);
        }
        let (name, revision) = match caller {
            Caller::Member => return Ok(Rights::ALL),
            Caller::Nobody => return Err(AuthError::NoUser),
            Caller::User { name, revision } => (name, *revision),
        };
        let user = self.users.get(name).ok_or(AuthError::Denied)?;
        if !self.accepts(name, revision) {
            return Err(AuthError::OldRevision);
        }
        Ok(if user.roles.contains(ROOT) { Rights::ALL } else { Rights::of(self.allowed.get(name)) })
    }

    /// Recomputes the rights of the users with a role.
    fn allow_again(&mut self, role: &str) {
        let concerned = self.users.iter().filter(|(_, user)| user.roles.contains(role));
        for name in concerned.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.allow(&name);
        }
    }

    /// Recomputes the rights of a user, or removes them if the user was deleted.
    fn allow(&mut self, name: &str) {
        let Some(user) = self.users.get(name) else {
            self.allowed.remove(name);
            return;
        };
        let mut allowed = Allowed::default();
        for role in user.roles.iter().filter_map(|role| self.roles.get(role)) {
            for ((key, end), access) in &role.permissions {
                let range = KeyRange { key: key.clone(), end: end.clone() };
                if *access != Access::Write {
                    allowed.read.insert(&range);
                }
                if *access != Access::Read {
                    allowed.write.insert(&range);
                }
            }
        }
        self.allowed.insert(name.to_owned(), allowed);
    }
}

/// The version of the state that is in a view.
///
/// # Errors
/// When the store cannot be read.
pub fn auth_version_of<S: Reader>(view: &View<S>) -> Result<AuthVersion, StoreError> {
    Ok(decode_stored(view.meta(META_VERSION)?, "users and roles")?.unwrap_or_default())
}

/// The state that is in a view.
///
/// # Errors
/// When the store cannot be read.
pub fn auth_of<S: Reader>(view: &View<S>) -> Result<AuthState, StoreError> {
    AuthState::load(view.meta(META_STATE)?)
}
