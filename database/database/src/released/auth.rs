//! The released change of users, which also stood for every other change with a caller.

use bytes::Bytes;
use synod_raft::Index;
use synod_storage::kv::Kv;
use synod_storage::mvcc::KeyRange;

use crate::auth::{Access, AuthError, Caller, UserChange};
use crate::change::Change;
use crate::codec::{Codec, variants};
use crate::decided::Decided;
use crate::shard_map::ShardChange;
use crate::{Importing, MemberChange, MembershipChange, VoteChange};

/// A change of the users and roles, or another one that needs the role root.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[deprecated(note = "use `auth::UserChange` and `change::Change`")]
#[allow(missing_docs, reason = "the variants are documented at their successors")]
pub enum AuthChange {
    Enable,
    Disable,
    Login { token: Bytes, user: String, checked: u64 },
    AddUser { name: String, password: Option<Bytes> },
    DeleteUser(String),
    ChangePassword { name: String, password: Bytes },
    GrantRole { user: String, role: String },
    RevokeRole { user: String, role: String },
    AddRole(String),
    DeleteRole(String),
    GrantPermission { role: String, range: KeyRange, access: Access },
    RevokePermission { role: String, range: KeyRange },
    Membership(MembershipChange),
    Alarm(MemberChange),
    Shards(ShardChange),
    Decided(Box<Decided>),
    Votes(VoteChange),
    Compared { at: Index, sums: Vec<(u32, u64)> },
}

// The binary form. `AddUser` has one tag with a password and one without.
variants!(AuthChange {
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
    13 => Membership(change),
    14 => Alarm(change),
    15 => Shards(change),
    16 => Decided(decided),
    17 => Votes(change),
    20 => Compared { at, sums },
});

impl AuthChange {
    /// The [`Change`] that this value stands for when `caller` makes it.
    pub fn by(self, caller: Caller) -> Change {
        match self {
            AuthChange::Membership(change) => Change::Membership(Some(caller), change),
            AuthChange::Alarm(change) => Change::Cluster(Some(caller), change),
            AuthChange::Shards(change) => Change::Shards(caller, change),
            AuthChange::Decided(decided) => Change::Decided(caller, decided),
            AuthChange::Votes(change) => Change::Votes(caller, change),
            AuthChange::Compared { at, sums } => Change::Compared { caller, at, sums },
            change => Change::Users(caller, change.of_users().expect("the others are changes of users")),
        }
    }

    /// This value as a [`UserChange`]; `None` for the variants that change something else. Both
    /// types have the same binary form, so the conversion goes through it.
    fn of_users(&self) -> Option<UserChange> {
        Codec::from_bytes(self.to_bytes())
    }
}

impl From<UserChange> for AuthChange {
    fn from(change: UserChange) -> AuthChange {
        Codec::from_bytes(change.to_bytes()).expect("both types have the same binary form")
    }
}

impl<K: Kv> Importing<K> {
    /// As [`Importing::alters_users`].
    #[deprecated(note = "use `alters_users`")]
    pub fn would_change_users(&self, caller: &Caller, change: AuthChange) -> bool {
        change.of_users().is_some_and(|change| self.alters_users(caller, change))
    }

    /// As [`Importing::make_users`], with the revision 0.
    ///
    /// # Errors
    /// As [`Importing::make_users`].
    #[deprecated(note = "use `make_users`")]
    pub fn change_users(&mut self, changes: Vec<AuthChange>) -> Result<(), AuthError> {
        self.change_users_after(0, changes)
    }

    /// As [`Importing::make_users`].
    ///
    /// # Errors
    /// As [`Importing::make_users`].
    #[deprecated(note = "use `make_users`")]
    pub fn change_users_after(&mut self, revision: u64, changes: Vec<AuthChange>) -> Result<(), AuthError> {
        self.make_users(revision, changes.iter().filter_map(AuthChange::of_users).collect())
    }
}
