//! The former handle to a member.

use std::time::Duration;

use crate::engine::{AuthOptions, AutoCompaction, Member, MemberHandle, auto_compact};
use crate::serve::Running;

/// A [`MemberHandle`] that is a [`Backend`](crate::backend::Backend).
#[deprecated(note = "use `MemberHandle`")]
#[derive(Clone)]
pub struct MemberBackend(pub(super) MemberHandle);

impl MemberBackend {
    /// As [`MemberHandle::for_clients`].
    pub fn for_clients(self, auth: AuthOptions) -> MemberBackend {
        MemberBackend(self.0.for_clients(auth))
    }

    /// As [`MemberHandle::ready`].
    pub async fn ready(&self) {
        self.0.ready().await;
    }

    /// As [`MemberHandle::has_users`].
    pub fn has_users(&self) -> bool {
        self.0.has_users()
    }

    /// As [`MemberHandle::stopped`].
    pub async fn stopped(&self) {
        self.0.stopped().await;
    }

    /// As [`MemberHandle::compare_every`].
    pub fn compare_every(&self, every: Duration) {
        self.0.compare_every(every);
    }

    pub(super) fn handle(&self) -> &MemberHandle {
        &self.0
    }
}

impl Member {
    /// As [`Member::handle`].
    #[deprecated(note = "use `handle`")]
    pub fn backend(&self) -> MemberBackend {
        MemberBackend(self.handle())
    }
}

impl Running {
    /// As [`Running::handle`].
    #[deprecated(note = "use `handle`")]
    pub fn backend(&self) -> MemberBackend {
        MemberBackend(self.handle())
    }
}

/// As [`auto_compact`].
#[deprecated(note = "use `auto_compact`")]
pub async fn compact_history(backend: MemberBackend, mode: AutoCompaction) {
    auto_compact(backend.0, mode).await;
}
