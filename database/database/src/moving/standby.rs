//! The work of a standby's leader, where it differs from that in a move from etcd.
//!
//! The leader talks to the primary in *exchanges*, which carry steps for the primary's log. The
//! [fence](super::primary) stays from a switch until a return. Each fence names the standby's
//! *epoch*, which rises with each new phase. A leader raises the fence again in the present epoch
//! before it feeds its changes to the primary, which stops the requests of all earlier epochs.
//!
//! The steps `Fence` and `TakeFence` can both fence the primary. The second is for a primary that
//! an operator has fenced *by hand*: it puts the standby's own fence in that one's place.

use std::collections::BTreeMap;

use futures_util::future::{try_join, try_join3};
use synod_storage::mvcc::{LeaseId, Revision};

use super::host::{Exchange, Host, MoveError, Primary, Source as _, changes_of};
use super::leader::{Leader, Leases};
use super::primary::FENCED_BY_HAND;
use crate::codec::Codec as _;
use crate::move_state::{Fence, Step};

/// A request has about this many bytes at most, unless its first step is larger.
const REQUEST_BYTES_MAX: usize = 1 << 20;

impl<H: Host> Leader<'_, H> {
    pub fn is_standby(&self) -> bool {
        self.host.progress().state.is_standby
    }

    /// Sends steps to the primary, in as many requests as they need, and returns the last answer.
    /// `leases` says whether that answer includes the primary's leases.
    pub async fn exchange(&self, epoch: u32, steps: &[Step], leases: Leases) -> Result<Primary, MoveError> {
        self.exchange_as(self.progress()?.state.id, epoch, steps, leases).await
    }

    /// As [`Leader::exchange`], under the id that the move has or is going to have.
    pub async fn exchange_as(
        &self,
        id: u32,
        epoch: u32,
        steps: &[Step],
        leases: Leases,
    ) -> Result<Primary, MoveError> {
        let mut steps = steps.iter().map(Step::to_bytes).peekable();
        loop {
            let mut request = Exchange { id, epoch, ..Exchange::default() };
            let mut bytes = 0;
            while let Some(step) = steps.next_if(|step| bytes == 0 || bytes + step.len() <= REQUEST_BYTES_MAX)
            {
                bytes += step.len();
                request.steps.push(step);
            }
            let is_last = steps.peek().is_none();
            request.wants_leases = leases == Leases::Included && is_last;

            let primary = self.source().exchange(request).await?;
            if primary.fence == Some(Fence::OVERRULED) {
                return Err(self.give_way(id).await);
            }
            if is_last {
                return Ok(primary);
            }
        }
    }

    /// Fences this cluster, because an operator has let the primary lead without it. Returns the
    /// error for the operator.
    async fn give_way(&self, id: u32) -> MoveError {
        if !self.host.progress().state.is_fenced() {
            // No epoch is later than `u32::MAX`, so no late step lifts this fence. A failure is
            // ignored, because the next exchange repeats it.
            self.host.propose(changes_of(Some(id), u32::MAX, &[Step::Fence { is_raised: true }])).await;
        }
        MoveError::Obstacle(
            "the primary leads by force, and may lack changes of this cluster. Save what you need with \
             serializable reads, and start the standby again with empty directories"
                .to_owned(),
        )
    }

    /// Copies the primary's leases and compactions, and records up to when the copy is complete.
    pub async fn follow_primary(&self, epoch: u32) -> Result<(), MoveError> {
        // The copy's revision and leases before the exchange.
        let own = self.lease_baseline()?;
        let began = self.host.now();
        let began_unix_seconds = self.host.unix_seconds();
        // `lag` is the time until the copy has the revision that the primary answers.
        let reached = async {
            let primary = self.exchange(epoch, &[], Leases::Included).await?;
            self.check_not_behind(primary.revision, own.revision)?;
            self.reach(primary.revision).await?;
            Ok((primary, self.host.now().since(began)))
        };
        let ((primary, lag), ()) = try_join(reached, self.renew_witness()).await?;

        let has_compacted = primary.compacted > self.progress()?.compacted;
        if has_compacted || primary.leases != own.leases {
            // Leases and compactions may be taken only from a primary with the same history. The
            // witness is not proof enough. A primary that runs on an old copy of its disks has it
            // too, if that copy was made after the witness, and yet lacks the later changes.
            self.check_source_shows_same_history().await?;
        }
        self.adopt_leases(epoch, &own, primary.leases).await?;
        if has_compacted {
            self.compact(primary.compacted).await?;
        }
        self.commit(&[Step::Complete { at: began_unix_seconds, lag }]).await
    }

    /// Fences the primary, and takes its last changes.
    pub async fn take_over_from_primary(&self, epoch: u32) -> Result<(), MoveError> {
        let leases = self.exchange(epoch, &[Step::Fence { is_raised: true }], Leases::Included).await?.leases;
        let checks = try_join3(self.catch_up(), self.check_witness_not_lost(), self.have_users_changed());
        let ((), (), have_users_changed) = checks.await?;
        if have_users_changed == Some(true) {
            return Err(MoveError::Unavailable(
                "the primary's users have changed during the switch".to_owned(),
            ));
        }
        self.set_leases(epoch, &self.own_leases()?, &leases).await
    }

    /// Fences the primary in an epoch, also in place of a fence that an operator has raised.
    /// Returns the primary's revision, and its leases with their seconds to live.
    pub async fn begin_to_feed_primary(
        &self,
        epoch: u32,
    ) -> Result<(Revision, BTreeMap<LeaseId, i64>), MoveError> {
        let primary = match self.exchange(epoch, &[Step::Fence { is_raised: true }], Leases::Included).await {
            Err(error) if is_fence_by_hand(&error) => {
                self.exchange(epoch, &[Step::TakeFence], Leases::Included).await?
            }
            answer => answer?,
        };
        self.check_origin(&primary).await?;
        Ok((primary.revision, primary.leases))
    }

    /// Fails unless a primary that has come back after a forced switch is from a snapshot of this
    /// cluster.
    ///
    /// This cluster has skipped many revisions in that switch. Yet a high revision at the primary
    /// proves nothing, because a restore of the primary's own snapshot may skip as many. So the
    /// hashes must be equal.
    async fn check_origin(&self, primary: &Primary) -> Result<(), MoveError> {
        let own = self.progress()?;
        let Some(forced_at) = own.state.forced_at else { return Ok(()) };
        let are_hashes_equal = own.state.equal.is_some();
        if are_hashes_equal {
            return Ok(());
        }

        // In the first two cases the hashes cannot be equal, so they are not computed.
        let difference = if primary.revision < own.compacted {
            let missing = (primary.revision - forced_at).max(0);
            format!("{missing} revisions after {forced_at} that are missing here")
        } else if primary.compacted != own.compacted {
            format!("compacted at revision {}, and this cluster at {}", primary.compacted, own.compacted)
        } else {
            match self.sparingly("way back", self.prove_equality()).await {
                Err(MoveError::Diverged(_)) => "another history than this cluster".to_owned(),
                Err(error) => return Err(error),
                Ok(_) => return Ok(()),
            }
        };
        Err(MoveError::Diverged(format!(
            "the primary is fenced now. It has {difference}. Save what you need with serializable reads, and \
             restore it from a snapshot of this cluster"
        )))
    }

    /// Calls the primary of a finished move for ever, so that it refuses to lead by force.
    pub async fn show_life(&self) {
        let state = self.host.progress().state;
        while self.is_standby() {
            // The primary may have been stopped long ago.
            let _ = self.source().exchange(Exchange::sign_of_life(state.id)).await;
            self.host.sleep(self.host.config().unit).await;
        }
    }

    /// Fences the primary of a finished move when it comes back, if it was lost at the switch.
    pub async fn fence_lost_primary(&self) {
        let state = self.host.progress().state;
        if !state.is_standby {
            return;
        }
        let Some(forced_at) = state.forced_at else { return };

        // This cluster began to lead at this revision, which the old primary is assumed never to
        // reach.
        let first_own = forced_at.saturating_add_unsigned(self.host.config().skipped_revisions);
        // Sends one step, and returns whether the primary has accepted the request.
        let try_step = async |step: Step| {
            let request =
                Exchange { epoch: state.epoch, steps: vec![step.to_bytes()], ..Exchange::of(state.id) };
            self.source().exchange(request).await.is_ok()
        };
        loop {
            let is_fenced = match self.source().revision().await {
                // A successor of this cluster may have taken the primary's address and id.
                Ok(revision) if revision >= first_own => return,
                Ok(_) => try_step(Step::Fence { is_raised: true }).await,
                Err(error) if is_fence_by_hand(&error) => try_step(Step::TakeFence).await,
                Err(_) => false,
            };
            if is_fenced {
                return;
            }
            self.host.sleep(self.host.config().unit).await;
        }
    }
}

/// Whether a primary has refused a request because an operator has fenced it.
pub(super) fn is_fence_by_hand(error: &MoveError) -> bool {
    matches!(error, MoveError::Obstacle(text) if text == FENCED_BY_HAND)
}
