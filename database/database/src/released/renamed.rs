//! The former names of types and methods.

use synod_machine::Mono;
use synod_storage::mvcc::LeaseId;

use super::node::{Group, GroupBoot};
use super::types::GroupTimer;
use crate::GroupConfig;
use crate::lessor::Lessor;
use crate::watch::Hub;

/// The former name of [`Group`].
#[deprecated(note = "renamed to Group")]
pub type Shard = Group;
/// The former name of [`GroupBoot`].
#[deprecated(note = "renamed to GroupBoot")]
pub type ShardBoot = GroupBoot;
/// The former name of [`GroupConfig`].
#[deprecated(note = "renamed to GroupConfig")]
pub type ShardConfig = GroupConfig;
/// The former name of [`GroupTimer`].
#[deprecated(note = "renamed to GroupTimer")]
pub type ShardTimer = GroupTimer;

impl Lessor {
    #[doc(hidden)]
    #[deprecated(note = "renamed to revoke")]
    pub fn end(&mut self, id: LeaseId) {
        self.revoke(id);
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to retry_revoke")]
    pub fn again(&mut self, ids: &[LeaseId], at: Mono) {
        self.retry_revoke(ids, at);
    }
}

impl Hub {
    #[doc(hidden)]
    #[deprecated(note = "renamed to has_deferred")]
    pub fn owes(&self) -> bool {
        self.has_deferred()
    }
}
