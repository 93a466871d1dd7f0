//! Checks changes of keys and leases against the users' permissions, and changes the users.

use bytes::Bytes;
use synod_storage::kv::Kv;
use synod_storage::mvcc::{LeaseId, Operation, StoreError};

use super::{Replica, expect_engine};
use crate::auth::{AuthChange, AuthError, AuthState, Caller, META_STATE, META_VERSION};
use crate::codec::Codec;
use crate::{Applied, Reply};

impl<K: Kv> Replica<K> {
    /// The users and roles.
    pub fn auth(&self) -> &AuthState {
        &self.auth
    }

    /// Whether a caller may do this, as of the present entry.
    pub(super) fn check(&self, caller: &Caller, operation: &Operation) -> Result<(), AuthError> {
        self.check_with(caller, operation, &|id| expect_engine(self.store.lease_keys(id)))
    }

    /// The same, with the keys that count as attached to a lease.
    pub(super) fn check_with(
        &self,
        caller: &Caller,
        operation: &Operation,
        lease_keys: &dyn Fn(LeaseId) -> Vec<Bytes>,
    ) -> Result<(), AuthError> {
        if !self.auth.version().enabled {
            return Ok(());
        }
        let caller = match caller {
            Caller::User { name, .. } if self.config.flaws.outdated_logins_count => &Caller::certified(name),
            caller => caller,
        };
        self.auth.rights(caller)?.check(operation, lease_keys)
    }

    pub(super) fn change_auth(
        &mut self,
        caller: &Caller,
        change: AuthChange,
        applied: &mut Applied,
    ) -> Reply {
        let before = self.auth.version();
        match self.auth.change(caller, change) {
            Ok(login) => applied.logins.extend(login),
            Err(error) => return Reply::Denied(error),
        }
        if self.auth.version() != before {
            self.store.set_meta(META_VERSION, Some(self.auth.version().to_bytes()));
            self.store.set_meta(META_STATE, Some(self.auth.to_bytes()));
        }
        Reply::Completed
    }

    pub(super) fn load_auth(&mut self) -> Result<(), StoreError> {
        // The node has a boot number, unless it is just starting.
        if self.config.flaws.snapshot_keeps_users && self.boot > 0 {
            return Ok(());
        }
        self.auth = AuthState::load(self.store.meta(META_STATE)?)?;
        Ok(())
    }
}
