//! Changes of users, roles and permissions, with etcd's rules.
//!
//! Every replica applies a [`UserChange`] from the log to its [`AuthState`]. A *revision* here is
//! that of the users and roles, not of the keys. It rises with their changes, and a login is valid
//! only if it is no older than the user's `password_since` and the state's `logins_since`.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_storage::mvcc::KeyRange;

use super::{Access, AuthError, AuthState, Caller, Login, ROOT, Role, User};
use crate::codec::{Codec, variants};

/// The most bytes of all users and roles. The state is one record of the store, which snapshots
/// send in one message.
const STATE_BYTES_MAX: usize = 8 << 20;
/// How far the revision jumps in a restored cluster. It is more than the changes of users that the
/// original cluster can be expected to make after its snapshot.
const RESTORE_REVISION_GAP: u64 = 1_000_000_000;
/// The highest revision that is taken from another database. Tokens have their revision as a number
/// of JSON, which is exact up to 2^53, so this leaves room for further changes.
const IMPORTED_REVISION_MAX: u64 = 1 << 52;

/// A change of the users and roles, or a login. All but a login need the role [`ROOT`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum UserChange {
    /// From now on requests need a user. There must be a user [`ROOT`] with the role [`ROOT`].
    Enable,
    /// Requests need no user any more.
    Disable,
    /// Accept a token.
    Login {
        /// The token that the client will send.
        token: Bytes,
        /// The user whose password was right.
        user: String,
        /// The revision at which the password was checked.
        checked: u64,
    },
    /// Add a user without roles.
    AddUser {
        /// It must not be empty, and no user may have it yet.
        name: String,
        /// The hash of the password; `None` for a user who cannot have one.
        password: Option<Bytes>,
    },
    /// Delete the user of this name. [`ROOT`] must stay while authentication is enabled.
    DeleteUser(String),
    /// Replace the password of a user who exists, and end the logins with the old one.
    ChangePassword {
        /// The user whose password is replaced.
        name: String,
        /// The hash of the password. A user who cannot have one stays without.
        password: Bytes,
    },
    /// Give a user a role.
    GrantRole {
        /// The name of a user who exists.
        user: String,
        /// The name of a role that exists, or [`ROOT`], which need not have been added.
        role: String,
    },
    /// Take a role from a user.
    RevokeRole {
        /// The name of a user who exists. With authentication, [`ROOT`] must keep the role [`ROOT`].
        user: String,
        /// The name of a role that this user has.
        role: String,
    },
    /// Add a role without permissions.
    AddRole(String),
    /// Delete a role, and take it from all users.
    DeleteRole(String),
    /// Give a role a permission, or change its permission for exactly that range.
    GrantPermission {
        /// The name of a role that exists.
        role: String,
        /// It needs a first key, and must not be empty.
        range: KeyRange,
        /// It replaces an earlier access to exactly this range.
        access: Access,
    },
    /// Take a permission from a role.
    RevokePermission {
        /// The name of a role that has a permission for `range`.
        role: String,
        /// The range, as it was granted.
        range: KeyRange,
    },
}

// The tags from 13 to 21 belong to other changes: see `crate::change::tag`.
variants!(UserChange {
    0 => Enable,
    1 => Disable,
    2 => Login { token, user, checked },
    3 if password.is_some() => AddUser { name, password as present },
    4 => AddUser { name, password as skipped },
    5 => DeleteUser(name),
    6 => ChangePassword { name, password },
    7 => GrantRole { user, role },
    8 => RevokeRole { user, role },
    9 => AddRole(name),
    10 => DeleteRole(name),
    11 => GrantPermission { role, range, access },
    12 => RevokePermission { role, range },
});

impl AuthState {
    /// Applies a change by `caller`. Returns the login, if it is one.
    pub(crate) fn change(&mut self, caller: &Caller, change: UserChange) -> Result<Option<Login>, AuthError> {
        if let UserChange::Login { token, user, checked } = change {
            return self.log_in(token, user, checked).map(Some);
        }
        self.rights(caller)?.all()?;
        // The state grows by about the size of the change.
        if self.to_bytes().len() + change.to_bytes().len() > STATE_BYTES_MAX {
            return Err(AuthError::TooLarge);
        }

        // The revision rises by one after the `match`, unless an arm returns early. So within it,
        // `revision + 1` is the revision of this change, and every earlier login is older than
        // that. `allow` recomputes the rights of a user, and `allow_again` those of all users with
        // a role.
        match change {
            UserChange::Login { .. } => unreachable!("a login has returned above"),
            UserChange::Enable => return self.enable().map(|()| None),
            UserChange::Disable if !self.version.enabled => return Ok(None),
            UserChange::Disable => {
                self.version.enabled = false;
                self.logins_since = self.version.revision + 1;
            }
            UserChange::AddUser { name, password } => self.add_user(name, password)?,
            UserChange::DeleteUser(name) => {
                self.keep_root(&name)?;
                self.users.remove(&name).ok_or(AuthError::UserNotFound)?;
                self.allow(&name);
            }
            UserChange::ChangePassword { name, password } => {
                let since = self.version.revision + 1;
                let user = self.users.get_mut(&name).ok_or(AuthError::UserNotFound)?;
                user.password_since = since;
                if !user.no_password {
                    user.password = password;
                }
            }
            UserChange::GrantRole { user: name, role } => {
                let user = self.users.get_mut(&name).ok_or(AuthError::UserNotFound)?;
                if role != ROOT && !self.roles.contains_key(&role) {
                    return Err(AuthError::RoleNotFound);
                }
                if !user.roles.insert(role) {
                    return Ok(None);
                }
                self.allow(&name);
            }
            UserChange::RevokeRole { user: name, role } => {
                if role == ROOT {
                    self.keep_root(&name)?;
                }
                let user = self.users.get_mut(&name).ok_or(AuthError::UserNotFound)?;
                if !user.roles.remove(&role) {
                    return Err(AuthError::RoleNotGranted);
                }
                self.allow(&name);
            }
            UserChange::AddRole(name) => self.add_role(name)?,
            UserChange::DeleteRole(name) => self.delete_role(&name)?,
            UserChange::GrantPermission { role, range, access } => {
                if !may_be_granted(&range) {
                    return Err(AuthError::InvalidManagement);
                }
                let permissions = self.permissions(&role)?;
                permissions.insert((range.key, range.end), access);
                self.allow_again(&role);
            }
            UserChange::RevokePermission { role, range } => {
                let removed = self.permissions(&role)?.remove(&(range.key, range.end));
                removed.ok_or(AuthError::PermissionNotGranted)?;
                self.allow_again(&role);
            }
        }
        self.version.revision += 1;
        Ok(None)
    }

    /// Ends all logins for a cluster that is made from a copy. The original may have continued, and
    /// signed tokens with later revisions than the copy has. So the revision jumps beyond them.
    pub(crate) fn end_logins_of_original(&mut self) {
        self.version.revision = self.version.revision.saturating_add(RESTORE_REVISION_GAP);
        self.logins_since = self.version.revision;
    }

    /// The state that these changes make from an empty one, for the import of another database's
    /// users. The changes count on from `revision`, which that database had reached.
    pub(crate) fn made_by(revision: u64, changes: Vec<UserChange>) -> Result<AuthState, AuthError> {
        let mut state = AuthState::default();
        state.version.revision = revision.clamp(1, IMPORTED_REVISION_MAX);
        for change in changes {
            state.change(&Caller::Member, change)?;
        }
        Ok(state)
    }

    /// Replaces the users by those that the source of a move has at `revision`, which `changes`
    /// make from an empty state. Logins stay valid unless their password has changed.
    pub(crate) fn adopt(&mut self, revision: u64, changes: Vec<UserChange>) -> Result<(), AuthError> {
        let mut new = AuthState::made_by(1, changes)?;
        // The revision must rise here even if the source's is lower, or no login could be ended.
        let revision = revision.min(IMPORTED_REVISION_MAX).max(self.version.revision + 1);
        for (name, user) in &mut new.users {
            let old = self.users.get(name).filter(|old| old.password == user.password);
            user.password_since = old.map_or(revision, |old| old.password_since);
        }

        // The revision rises only if anything else differs. So `new` has the present revision for
        // the comparison below, and gets the higher one only after that.
        new.version.revision = self.version.revision;
        // If the source has disabled authentication, all logins end.
        new.logins_since =
            if self.version.enabled && !new.version.enabled { revision } else { self.logins_since };
        if new != *self {
            new.version.revision = revision;
            *self = new;
        }
        Ok(())
    }

    /// Accepts a login whose password a member found right at the revision `checked`. It fails if
    /// the password has changed since then.
    pub(crate) fn log_in(&self, token: Bytes, user: String, checked: u64) -> Result<Login, AuthError> {
        if !self.version.enabled {
            return Err(AuthError::NotEnabled);
        }
        if !self.accepts(&user, checked) {
            return Err(AuthError::WrongPassword);
        }
        Ok(Login { token, user, revision: self.version.revision })
    }

    /// Enables authentication. As in etcd, this alone does not raise the revision.
    fn enable(&mut self) -> Result<(), AuthError> {
        let root = self.users.get(ROOT).ok_or(AuthError::NoRootUser)?;
        if !root.roles.contains(ROOT) {
            return Err(AuthError::NoRootRole);
        }
        self.version.enabled = true;
        Ok(())
    }

    fn add_user(&mut self, name: String, password: Option<Bytes>) -> Result<(), AuthError> {
        if name.is_empty() {
            return Err(AuthError::NoUser);
        }
        if self.users.contains_key(&name) {
            return Err(AuthError::UserExists);
        }
        let user = User {
            no_password: password.is_none(),
            password: password.unwrap_or_default(),
            password_since: self.version.revision + 1,
            ..User::default()
        };
        self.users.insert(name.clone(), user);
        self.allow(&name);
        Ok(())
    }

    fn add_role(&mut self, name: String) -> Result<(), AuthError> {
        if self.roles.contains_key(&name) {
            return Err(AuthError::RoleExists);
        }
        if name.is_empty() {
            return Err(AuthError::EmptyRole);
        }
        self.roles.insert(name, Role::default());
        Ok(())
    }

    fn delete_role(&mut self, role: &str) -> Result<(), AuthError> {
        self.keep_root(role)?;
        self.roles.remove(role).ok_or(AuthError::RoleNotFound)?;
        // This finds the users by their role, so it comes before the role is taken from them.
        self.allow_again(role);
        for user in self.users.values_mut() {
            user.roles.remove(role);
        }
        Ok(())
    }

    fn permissions(&mut self, role: &str) -> Result<&mut BTreeMap<(Bytes, Bytes), Access>, AuthError> {
        Ok(&mut self.roles.get_mut(role).ok_or(AuthError::RoleNotFound)?.permissions)
    }

    /// Refuses to take away the user or the role `name` if it is root. While authentication is
    /// enabled, there must be a user who can change the users.
    fn keep_root(&self, name: &str) -> Result<(), AuthError> {
        if self.version.enabled && name == ROOT { Err(AuthError::InvalidManagement) } else { Ok(()) }
    }
}

/// As in etcd, a permission needs a first key, and its range must not be empty. An empty end stands
/// for a single key, and a zero byte for no upper bound.
fn may_be_granted(range: &KeyRange) -> bool {
    let KeyRange { key, end } = range;
    !key.is_empty() && (end.is_empty() || end > key || end.as_ref() == b"\0")
}
