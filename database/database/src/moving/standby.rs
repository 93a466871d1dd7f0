//! The work of a standby's leader, where it differs from that in a move from etcd.
//!
//! The [fence](super::primary) stays from a switch until a return. A leader raises it again in
//! its own epoch before it feeds the primary, which stops the requests of all earlier epochs.

use std::collections::BTreeMap;

use futures_util::future::try_join;
use synod_storage::mvcc::{KeyChange, LeaseId, Revision};

use super::feedback::history;
use super::host::{Exchange, Host, MoveError, Primary, Source as _, changes_of};
use super::leader::Leader;
use crate::codec::Codec as _;
use crate::move_state::{Fence, Step};

/// A request has about this many bytes at most, unless its first step is larger.
const REQUEST_BYTES_MAX: usize = 1 << 20;

impl<H: Host> Leader<'_, H> {
    pub fn is_standby(&self) -> bool {
        self.host.progress().state.is_standby
    }

    /// Sends steps to the primary, in as many requests as they need.
    pub async fn exchange(
        &self,
        epoch: u32,
        steps: &[Step],
        wants_leases: bool,
    ) -> Result<Primary, MoveError> {
        let (id, mut steps) = (self.progress()?.state.id, steps.iter().map(Step::to_bytes).peekable());
        loop {
            let (mut request, mut bytes) = (Exchange { id, epoch, ..Exchange::default() }, 0);
            while let Some(step) = steps.next_if(|step| bytes == 0 || bytes + step.len() <= REQUEST_BYTES_MAX)
            {
                bytes += step.len();
                request.steps.push(step);
            }
            let is_last = steps.peek().is_none();
            request.wants_leases = wants_leases && is_last;
            let primary = self.source().exchange(request).await?;
            if primary.fence == Some(Fence::OVERRULED) {
                return Err(self.give_way(id).await);
            } else if is_last {
                return Ok(primary);
            }
        }
    }

    /// Fences this cluster, because an operator has let the primary lead without it.
    async fn give_way(&self, id: u32) -> MoveError {
        if !self.host.progress().state.is_fenced() {
            // The next exchange repeats it.
            self.host.propose(changes_of(Some(id), u32::MAX, &[Step::Fence(true)])).await;
        }
        MoveError::Obstacle(
            "the primary leads by force, and may lack changes of this cluster. Save what you need with \
             serializable reads, and start the standby again with empty directories"
                .to_owned(),
        )
    }

    /// Copies the primary's leases and compactions, and records up to when the copy is complete.
    pub async fn follow_primary(&self, epoch: u32) -> Result<(), MoveError> {
        let (own, began, at) = (self.own_leases()?, self.host.now(), self.host.unix_seconds());
        let primary = self.exchange(epoch, &[], true).await?;
        self.reach(primary.revision).await;
        self.set_leases(epoch, &own, &primary.leases).await?;
        let lag = self.host.now().since(began);
        if primary.compacted > self.progress()?.compacted {
            self.compact(primary.compacted).await?;
        }
        self.commit(&[Step::Complete(at, lag)]).await
    }

    /// Fences the primary, and takes its last changes.
    pub async fn take_over_from_primary(&self, epoch: u32) -> Result<(), MoveError> {
        let leases = self.exchange(epoch, &[Step::Fence(true)], true).await?.leases;
        if let ((), Some(true)) = try_join(self.catch_up(), self.have_users_changed()).await? {
            return Err(MoveError::Unavailable(
                "the primary's users have changed during the switch".to_owned(),
            ));
        }
        self.set_leases(epoch, &self.own_leases()?, &leases).await
    }

    /// Fences the primary in an epoch, and returns its revision and its leases.
    pub async fn begin_to_feed_primary(
        &self,
        epoch: u32,
    ) -> Result<(Revision, BTreeMap<LeaseId, i64>), MoveError> {
        let Primary { revision, leases, .. } = self.exchange(epoch, &[Step::Fence(true)], true).await?;
        let own = self.progress()?;
        match own.state.forced_at.filter(|_| revision < own.compacted && own.state.equal.is_none()) {
            Some(forced_at) => Err(MoveError::Diverged(format!(
                "the primary is fenced now. It has {} revisions after {forced_at} that are missing here. Save what \
                 you need with serializable reads, and restore it from a snapshot of this cluster",
                (revision - forced_at).max(0)
            ))),
            None => Ok((revision, leases)),
        }
    }

    /// A watch begins with the copy's last revision. If that is another one than the copy has, the
    /// primary has lost data, and has used the number again.
    pub fn check_overlap(&self, revision: Revision, changes: &[KeyChange]) -> Result<(), MoveError> {
        let view = self.host.view()?;
        if revision <= view.compacted() {
            return Ok(());
        }
        let own = history(&view, revision, 1)?;
        let theirs = &changes[..changes.partition_point(|it| it.kv.mod_revision <= revision)];
        // The store may still be writing the events of a large deletion.
        let mut rest = own.iter();
        if own.is_empty() || theirs.iter().all(|change| rest.any(|it| it.kv == change.kv)) {
            return Ok(());
        }
        Err(MoveError::Diverged(format!("the primary has made revision {revision} a second time")))
    }
}
