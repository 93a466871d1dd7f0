//! [`Permissions`]: the access of users to keys. [`PermissionHistory`] has them for every entry of
//! the log.
//!
//! This is a model of its own of the rule "a user has roles, and a role has ranges". It uses
//! nothing of the product, so that it finds mistakes in it. It is simple, because permissions are
//! only granted for [whole prefixes](prefix) that do not touch: a range is permitted only if one of
//! them has all of it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_database::Query;
use synod_database::auth::{Access, AuthError, Caller, ROOT, UserChange};
use synod_database::node::Reply;
use synod_storage::mvcc::{KeyRange, LeaseId, Operation, PutRequest, RequestOp, Revision, TxnRequest};

/// The keys that are attached to a lease.
type LeaseKeys<'f> = &'f dyn Fn(LeaseId) -> Vec<Bytes>;

/// The range of all keys that begin with a letter and a slash.
pub fn prefix(letter: char) -> KeyRange {
    // The character after the slash.
    KeyRange { key: Bytes::from(format!("{letter}/")), end: Bytes::from(format!("{letter}0")) }
}

/// Users, their roles, and the permissions of these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permissions {
    /// Whether requests need a user.
    pub enabled: bool,
    /// Rises with every change.
    pub revision: u64,
    /// Older logins of all users are invalid.
    logins_since: u64,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Vec<(KeyRange, Access)>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct User {
    /// Older logins are invalid.
    logins_since: u64,
    roles: BTreeSet<String>,
}

impl Default for Permissions {
    fn default() -> Self {
        Permissions {
            enabled: false,
            revision: 1,
            logins_since: 0,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
        }
    }
}

impl Permissions {
    /// The roles of a user, or `None` for a caller who may do everything.
    fn roles_of(&self, caller: &Caller) -> Result<Option<&BTreeSet<String>>, AuthError> {
        let (name, login) = match caller {
            _ if !self.enabled => return Ok(None),
            Caller::Member => return Ok(None),
            Caller::User { name, revision } => (name, *revision),
            _ => return Err(AuthError::NoUser),
        };
        let user = self.users.get(name).ok_or(AuthError::Denied)?;
        if login < user.logins_since || login < self.logins_since {
            return Err(AuthError::OldRevision);
        }
        Ok(if user.roles.contains(ROOT) { None } else { Some(&user.roles) })
    }

    /// Whether a caller needs no permissions.
    pub fn may_do_everything(&self, caller: &Caller) -> bool {
        self.roles_of(caller) == Ok(None)
    }

    /// Checks that a caller has all accesses that a request needs.
    fn check(&self, caller: &Caller, needs: &[(Access, KeyRange)]) -> Result<(), AuthError> {
        let Some(roles) = self.roles_of(caller)? else { return Ok(()) };
        let granted = || roles.iter().filter_map(|role| self.roles.get(role)).flatten();
        let is_granted = |(needed, range): &(Access, KeyRange)| {
            granted().any(|(by, permitted)| {
                (permitted == needed || *permitted == Access::ReadWrite) && has_all_of(by, range)
            })
        };
        if needs.iter().all(is_granted) { Ok(()) } else { Err(AuthError::Denied) }
    }

    /// Whether a caller may change keys or leases in this way.
    pub fn check_change(
        &self,
        caller: &Caller,
        operation: &Operation,
        lease_keys: LeaseKeys<'_>,
    ) -> Result<(), AuthError> {
        let mut needs = Vec::new();
        match operation {
            Operation::Put(put) => need_for_put(put, lease_keys, &mut needs),
            Operation::Delete(delete) => need_for_delete(&delete.range, delete.prev_kv, &mut needs),
            Operation::Txn(txn) => need_for_txn(txn, lease_keys, &mut needs),
            Operation::LeaseRevoke { id } => need_for_lease(*id, lease_keys, &mut needs),
            // The server lets only root propose a compaction. In the log any user's counts.
            Operation::LeaseGrant { .. } | Operation::Compact { .. } => {}
        }
        self.check(caller, &needs)
    }

    /// Whether a caller may read this. Queries that return no keys need no permission.
    pub fn check_read(&self, caller: &Caller, query: &Query) -> Result<(), AuthError> {
        let mut needs = Vec::new();
        match query {
            Query::Range(request) => needs.push((Access::Read, request.range.clone())),
            Query::Txn(txn) => need_for_txn(txn, &|_| Vec::new(), &mut needs),
            _ => return Ok(()),
        }
        self.check(caller, &needs)
    }

    /// Whether a caller may do everything.
    pub fn check_root(&self, caller: &Caller) -> Result<(), AuthError> {
        if self.roles_of(caller)?.is_some() { Err(AuthError::Denied) } else { Ok(()) }
    }

    /// Makes a change of the users and roles.
    fn change(&mut self, caller: &Caller, change: &UserChange) -> Result<(), AuthError> {
        if let UserChange::Login { user, checked, .. } = change {
            return self.log_in(user, *checked);
        }
        self.check_root(caller)?;
        let next = self.revision + 1;
        match change {
            UserChange::Enable => {
                let root = self.users.get(ROOT).ok_or(AuthError::NoRootUser)?;
                self.enabled = root.roles.contains(ROOT);
                // This alone does not raise the revision.
                return if self.enabled { Ok(()) } else { Err(AuthError::NoRootRole) };
            }
            UserChange::Disable if !self.enabled => return Ok(()),
            UserChange::Disable => (self.enabled, self.logins_since) = (false, next),
            UserChange::AddUser { name, .. } if self.users.contains_key(name) => {
                return Err(AuthError::UserExists);
            }
            UserChange::AddUser { name, .. } => {
                let user = User { logins_since: next, roles: BTreeSet::new() };
                self.users.insert(name.clone(), user);
            }
            UserChange::DeleteUser(name) => drop(self.users.remove(name).ok_or(AuthError::UserNotFound)?),
            UserChange::ChangePassword { name, .. } => self.user(name)?.logins_since = next,
            UserChange::GrantRole { user, role } => {
                let exists = role == ROOT || self.roles.contains_key(role);
                let roles = &mut self.user(user)?.roles;
                if !exists {
                    return Err(AuthError::RoleNotFound);
                }
                if !roles.insert(role.clone()) {
                    return Ok(());
                }
            }
            UserChange::RevokeRole { user, role } => {
                if !self.user(user)?.roles.remove(role) {
                    return Err(AuthError::RoleNotGranted);
                }
            }
            UserChange::AddRole(name) if self.roles.contains_key(name) => return Err(AuthError::RoleExists),
            UserChange::AddRole(name) => drop(self.roles.insert(name.clone(), Vec::new())),
            UserChange::DeleteRole(name) => {
                self.roles.remove(name).ok_or(AuthError::RoleNotFound)?;
                for user in self.users.values_mut() {
                    user.roles.remove(name);
                }
            }
            UserChange::GrantPermission { role, range, access } => {
                let ranges = self.roles.get_mut(role).ok_or(AuthError::RoleNotFound)?;
                ranges.retain(|(known, _)| known != range);
                ranges.push((range.clone(), *access));
            }
            UserChange::RevokePermission { role, range } => {
                let ranges = self.roles.get_mut(role).ok_or(AuthError::RoleNotFound)?;
                let index = ranges.iter().position(|(known, _)| known == range);
                ranges.remove(index.ok_or(AuthError::PermissionNotGranted)?);
            }
            other => panic!("expected a change that the administrator makes, found {other:?}"),
        }
        self.revision = next;
        Ok(())
    }

    fn log_in(&self, user: &str, checked: u64) -> Result<(), AuthError> {
        if !self.enabled {
            return Err(AuthError::NotEnabled);
        }
        let caller = Caller::User { name: user.to_owned(), revision: checked };
        self.roles_of(&caller).map(drop).map_err(|_| AuthError::WrongPassword)
    }

    fn user(&mut self, name: &str) -> Result<&mut User, AuthError> {
        self.users.get_mut(name).ok_or(AuthError::UserNotFound)
    }
}

/// Whether a granted prefix has all keys of a range.
fn has_all_of(granted: &KeyRange, needed: &KeyRange) -> bool {
    let ends_inside = match &needed.end[..] {
        [] => needed.key < granted.end,
        // There is no last key.
        [0] => false,
        _ => needed.end <= granted.end,
    };
    granted.key <= needed.key && ends_inside
}

fn need_for_put(put: &PutRequest, lease_keys: LeaseKeys<'_>, needs: &mut Vec<(Access, KeyRange)>) {
    needs.push((Access::Write, KeyRange::key(put.key.clone())));
    if put.prev_kv {
        needs.push((Access::Read, KeyRange::key(put.key.clone())));
    }
    if put.lease != 0 {
        need_for_lease(put.lease, lease_keys, needs);
    }
}

fn need_for_delete(range: &KeyRange, shows_values: bool, needs: &mut Vec<(Access, KeyRange)>) {
    needs.push((Access::Write, range.clone()));
    if shows_values {
        needs.push((Access::Read, range.clone()));
    }
}

/// The end of a lease deletes its keys.
fn need_for_lease(id: LeaseId, lease_keys: LeaseKeys<'_>, needs: &mut Vec<(Access, KeyRange)>) {
    needs.extend(lease_keys(id).into_iter().map(|key| (Access::Write, KeyRange::key(key))));
}

/// Both branches count, whichever is taken.
fn need_for_txn(txn: &TxnRequest, lease_keys: LeaseKeys<'_>, needs: &mut Vec<(Access, KeyRange)>) {
    needs.extend(txn.compare.iter().map(|compare| (Access::Read, compare.range.clone())));
    for part in txn.success.iter().chain(&txn.failure) {
        match part {
            RequestOp::Range(request) => needs.push((Access::Read, request.range.clone())),
            RequestOp::Put(put) => need_for_put(put, lease_keys, needs),
            RequestOp::Delete(delete) => need_for_delete(&delete.range, delete.prev_kv, needs),
            RequestOp::Txn(txn) => need_for_txn(txn, lease_keys, needs),
        }
    }
}

/// The permissions after each entry of the log. An administrator makes few changes, so all are
/// kept.
#[derive(Default)]
pub struct PermissionHistory {
    /// The permissions at the beginning.
    first: Permissions,
    changes: Vec<Changed>,
}

/// The permissions from an entry on.
struct Changed {
    entry: u64,
    /// The revision of the keys at that entry, which does not change them.
    revision: Revision,
    permissions: Permissions,
}

impl PermissionHistory {
    /// The newest permissions.
    pub fn newest(&self) -> &Permissions {
        self.changes.last().map_or(&self.first, |changed| &changed.permissions)
    }

    /// The permissions after an entry.
    pub fn after(&self, entry: u64) -> &Permissions {
        let count = self.changes.partition_point(|changed| changed.entry <= entry);
        count.checked_sub(1).map_or(&self.first, |last| &self.changes[last].permissions)
    }

    /// Applies a change of the users and roles. Returns the answer to it.
    pub fn change(&mut self, entry: u64, revision: Revision, caller: &Caller, change: &UserChange) -> Reply {
        let mut permissions = self.newest().clone();
        if let Err(error) = permissions.change(caller, change) {
            return Reply::Denied(error);
        }
        if permissions != *self.newest() {
            self.changes.push(Changed { entry, revision, permissions });
        }
        Reply::Completed
    }

    /// The cluster was restored at an entry, and its users have the revision `restored` now. The
    /// original ended with the permissions `last`, and all its logins are invalid.
    pub fn restore(&mut self, entry: u64, revision: Revision, restored: u64, last: &Permissions) {
        let permissions =
            Permissions { revision: restored, logins_since: last.revision + 1, ..self.newest().clone() };
        self.changes.push(Changed { entry, revision, permissions });
    }

    /// The permissions in all views of the store that have at least the entries up to `since`, and
    /// this revision of the keys if it is known.
    pub fn in_views(&self, since: u64, revision: Option<Revision>) -> impl Iterator<Item = &Permissions> {
        let ends = self.changes.iter().map(|next| (next.entry, next.revision));
        let ends = ends.chain([(u64::MAX, Revision::MAX)]);
        let starts = self.changes.iter().map(|changed| (changed.revision, &changed.permissions));
        let starts = [(0, &self.first)].into_iter().chain(starts);
        starts.zip(ends).filter_map(move |((from, permissions), (next_entry, to))| {
            let has_revision = revision.is_none_or(|revision| (from..=to).contains(&revision));
            (next_entry > since && has_revision).then_some(permissions)
        })
    }
}
