//! The rights of a caller to keys and leases.
//!
//! They come from `AuthState::rights`. Every replica checks a change with them when it applies the
//! change, and a member checks its reads with them.

use bytes::Bytes;
use synod_storage::mvcc::{KeyRange, LeaseId, Operation, PutRequest, RequestOp, TxnRequest};

use super::{Access, Allowed, AuthError};

/// The rights of a user.
#[derive(Clone, Copy, Debug)]
pub struct Rights<'s>(Extent<'s>);

#[derive(Clone, Copy, Debug)]
enum Extent<'s> {
    /// Everything is permitted: for the role root, for members, and while authentication is off.
    All,
    /// The keys that the user's roles permit.
    Some(&'s Allowed),
    None,
}

/// Looks up the keys that are attached to a lease.
type LeaseKeys<'f> = &'f dyn Fn(LeaseId) -> Vec<Bytes>;

impl<'s> Rights<'s> {
    pub(super) const ALL: Rights<'static> = Rights(Extent::All);

    pub(super) fn of(allowed: Option<&'s Allowed>) -> Self {
        Rights(allowed.map_or(Extent::None, Extent::Some))
    }

    /// # Errors
    /// Fails unless everything is permitted, including operations on all keys and on the cluster.
    pub fn all(&self) -> Result<(), AuthError> {
        permit(matches!(self.0, Extent::All))
    }

    /// # Errors
    /// Fails unless all keys of a range may be read.
    pub fn read(&self, range: &KeyRange) -> Result<(), AuthError> {
        permit(match self.0 {
            Extent::All => true,
            Extent::Some(allowed) => allowed.read.contains(range),
            Extent::None => false,
        })
    }

    /// # Errors
    /// Fails unless all keys of a range may be written.
    pub fn write(&self, range: &KeyRange) -> Result<(), AuthError> {
        permit(match self.0 {
            Extent::All => true,
            Extent::Some(allowed) => allowed.write.contains(range),
            Extent::None => false,
        })
    }

    /// # Errors
    /// Fails unless all of these keys may be read.
    pub fn read_keys(&self, keys: &[Bytes]) -> Result<(), AuthError> {
        keys.iter().try_for_each(|key| self.read(&KeyRange::key(key.clone())))
    }

    /// # Errors
    /// Fails unless all of these keys may be written.
    pub fn write_keys(&self, keys: &[Bytes]) -> Result<(), AuthError> {
        keys.iter().try_for_each(|key| self.write(&KeyRange::key(key.clone())))
    }

    /// Finds a key of a set, such as the keys of a lease, that may not be accessed; `None` if all
    /// may. A check gives the same result for that key as for the whole set.
    ///
    /// `seek` returns the first key of the set from a key on. The number of its calls depends on
    /// the user's permissions, and not on the size of the set.
    ///
    /// # Errors
    /// Those of `seek`.
    #[doc(hidden)]
    pub fn first_denied<E>(
        &self,
        access: Access,
        mut seek: impl FnMut(&[u8]) -> Result<Option<Bytes>, E>,
    ) -> Result<Option<Bytes>, E> {
        match (self.0, access) {
            (Extent::All, _) => Ok(None),
            (Extent::None, _) => seek(&[]),
            (Extent::Some(allowed), Access::Read) => allowed.read.first_outside(seek),
            (Extent::Some(allowed), Access::Write) => allowed.write.first_outside(seek),
            (Extent::Some(allowed), Access::ReadWrite) => {
                let unreadable = allowed.read.first_outside(&mut seek)?;
                let unwritable = allowed.write.first_outside(seek)?;
                Ok(unreadable.or(unwritable))
            }
        }
    }

    /// Checks a change. Every user may grant leases. Ending a lease, or attaching a key to it,
    /// needs permission to write all its keys.
    ///
    /// Every replica must judge an entry of the log alike, whatever its version. So any user's
    /// compaction passes here, and a server checks for root before it proposes one.
    ///
    /// # Errors
    /// When a part of it is not permitted, whether or not it would be executed.
    pub fn check(&self, operation: &Operation, lease_keys: LeaseKeys<'_>) -> Result<(), AuthError> {
        match operation {
            Operation::Put(put) => self.put(put, lease_keys),
            Operation::Delete(delete) => self.delete(&delete.range, delete.prev_kv),
            Operation::Txn(txn) => self.txn(txn, lease_keys),
            Operation::LeaseRevoke { id } => self.lease(*id, lease_keys),
            Operation::LeaseGrant { .. } | Operation::Compact { .. } => Ok(()),
        }
    }

    /// Checks a transaction: its comparisons, and both branches with all that is nested in them.
    ///
    /// # Errors
    /// As [`Rights::check`].
    pub fn txn(&self, txn: &TxnRequest, lease_keys: LeaseKeys<'_>) -> Result<(), AuthError> {
        txn.compare.iter().try_for_each(|compare| self.read(&compare.range))?;
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            RequestOp::Range(range) => self.read(&range.range),
            RequestOp::Put(put) => self.put(put, lease_keys),
            RequestOp::Delete(delete) => self.delete(&delete.range, delete.prev_kv),
            RequestOp::Txn(txn) => self.txn(txn, lease_keys),
        })
    }

    fn put(&self, put: &PutRequest, lease_keys: LeaseKeys<'_>) -> Result<(), AuthError> {
        let key = KeyRange::key(put.key.clone());
        self.write(&key)?;
        if put.prev_kv {
            self.read(&key)?;
        }
        if put.lease == 0 { Ok(()) } else { self.lease(put.lease, lease_keys) }
    }

    fn delete(&self, range: &KeyRange, shows_values: bool) -> Result<(), AuthError> {
        self.write(range)?;
        if shows_values { self.read(range) } else { Ok(()) }
    }

    fn lease(&self, id: LeaseId, lease_keys: LeaseKeys<'_>) -> Result<(), AuthError> {
        // With all rights, the keys need not be looked up.
        if self.all().is_ok() {
            return Ok(());
        }
        self.write_keys(&lease_keys(id))
    }
}

fn permit(is_permitted: bool) -> Result<(), AuthError> {
    if is_permitted { Ok(()) } else { Err(AuthError::Denied) }
}
