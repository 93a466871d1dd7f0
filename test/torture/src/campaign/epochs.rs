//! A restore cuts the history, so the restored cluster is judged as an epoch of its own.
//!
//! The window in which the snapshot is saved is judged in full. Then the judge goes back to the
//! snapshot's revision: the restored cluster must have exactly the state of that moment, and none
//! of the old cluster's open operations may take effect in it.

use std::collections::BTreeSet;

use anyhow::ensure;
use synod_check::history::Operation;
use synod_check::specification::key_value::Request;

use super::{Action, Campaign};

impl Campaign {
    /// Runs a window with a snapshot, restores the cluster from it, and runs its first window.
    pub(super) async fn restore(&mut self) -> anyhow::Result<()> {
        let before = self.base.clone();
        self.window(&Action::SaveSnapshot).await?;
        let lost = std::mem::replace(&mut self.base, before);
        let until = lost.revision;
        let changes = self.histories(until).await?.swap_remove(0).1;

        let restored = self.nemesis.restore().await?;
        let (from, revision) = (self.base.revision, restored.revision);
        ensure!(
            (from..=until).contains(&revision),
            "The snapshot was saved between revisions {from} and {until}, and is restored at {revision}."
        );
        let kept = changes.iter().filter(|change| change.revision <= revision);
        kept.for_each(|change| self.base.apply(change));
        if self.nemesis.reshaper.is_some() {
            // The snapshot may be of a revision that changed nothing.
            self.base.revision = revision;
        }
        self.begin_epoch();
        if let Some(standby) = &mut self.standby {
            standby.outlive_restore(&lost).await?;
        }
        self.renew_standby()?;
        self.window(&Action::MeetOldMember(restored)).await.map(drop)
    }

    fn begin_epoch(&mut self) {
        let mut journal = self.shared.journal();
        journal.rewind(self.base.revision);
        journal.base_revision = self.base.revision;
        // The snapshot's leases expire once more, even those that have ended in the old cluster.
        let leases: BTreeSet<_> = self.base.pairs().map(|pair| pair.lease).filter(|&id| id != 0).collect();
        let expiry = |lease| Operation::open(journal.new_client(), journal.now(), Request::Revoke { lease });
        self.carried = leases.into_iter().map(expiry).collect();
    }
}
