//! Waiting between the steps of a fault, while the members and the clients' progress are checked.

use std::time::{Duration, Instant};

use anyhow::ensure;

use super::{Nemesis, STEP_MAX};
use crate::disks::Disks;
use crate::network::Cuts;
use crate::patience::Patience;
use crate::testbed::VOTERS_MAX;

/// Interval between two checks of the members.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How long writes may fail while a majority has no fault.
const STANDSTILL_MAX: Duration = Duration::from_secs(10);
/// A shorter pause of the writes is not worth reading the members' logs.
const STANDSTILL_MIN: Duration = Duration::from_secs(2);

impl Nemesis {
    /// Waits, and checks the members meanwhile.
    pub(super) async fn wait(&mut self, time: Duration) -> anyhow::Result<()> {
        let end = Instant::now() + time;
        while Instant::now() < end {
            self.supervisor.reap(&mut self.cluster)?;
            self.check_progress()?;
            self.check_probes()?;
            if self.is_changing {
                self.crash_others()?;
            }
            tokio::time::sleep(WATCH_INTERVAL.min(time)).await;
        }
        Ok(())
    }

    /// Waits until clients have seen this many more revisions.
    pub(super) async fn wait_for_writes(&mut self, count: u64) -> anyhow::Result<()> {
        let (goal, began) = (self.shared.journal().latest_revision + count, Instant::now());
        while self.shared.journal().latest_revision < goal {
            ensure!(began.elapsed() < STEP_MAX, "Clients could not make {count} writes within {STEP_MAX:?}.");
            self.wait(WATCH_INTERVAL).await?;
        }
        Ok(())
    }

    /// Fails if the probes of a member say what is not so.
    pub(super) fn check_probes(&mut self) -> anyhow::Result<()> {
        let is_touched = |index| self.faulty.contains(&index) || self.supervisor.has_fault(index);
        let (present, running) = (self.cluster.present(), self.cluster.running());
        let is_whole = running.len() == self.size && !present.into_iter().any(is_touched);
        let is_cut = self.cuts.as_ref().is_some_and(Cuts::any);
        self.probes.judge(&self.cluster, is_touched, self.reshaper.is_some() && (is_cut || !is_whole))
    }

    /// Starts the clock for a standstill, since no client runs between two windows.
    pub fn writes_begin(&mut self) {
        self.progress.1 = Instant::now();
    }

    /// Fails if clients cannot write although enough members have no fault.
    fn check_progress(&mut self) -> anyhow::Result<()> {
        let latest = self.shared.journal().latest_revision;
        if latest != self.progress.0 {
            self.progress = (latest, Instant::now());
            return Ok(());
        }
        // A start takes long on a busy machine, and has a limit of its own.
        let is_sound =
            |index: &usize| !self.faulty.contains(index) && self.cluster.members[*index].is_ready();
        let sound = Vec::from_iter(self.cluster.running().into_iter().filter(is_sound));
        let is_cut = self.cuts.as_ref().is_some_and(Cuts::any);
        let members = self.cluster.present().len() + usize::from(self.is_changing);
        // Two members can be most replicas of every shard, and three can be most voters.
        let spare = if self.reshaper.is_some() { 1 } else { (members.min(VOTERS_MAX) - 1) / 2 };
        // One full disk raises NOSPACE for all members.
        let is_full = self.disks.as_ref().is_some_and(Disks::is_any_filled);
        if sound.len() + spare < members || is_cut || is_full {
            self.progress.1 = Instant::now();
        }
        let since = self.progress.1;
        if since.elapsed() < STANDSTILL_MIN {
            return Ok(());
        }
        self.standstill.take_if(|(began, _)| *began != since);
        let (_, patience) = self.standstill.get_or_insert_with(|| {
            // A snapshot excuses the pause only if the majority needs its receiver.
            let needed = sound.iter().filter(|_| sound.len() + spare == members);
            let members = needed.map(|index| &self.cluster.members[*index]);
            (since, Patience::new(STANDSTILL_MAX - STANDSTILL_MIN, members))
        });
        ensure!(
            patience.exhausted().is_none(),
            "No client could write for {:.0?}, though {} members had no trouble.",
            since.elapsed(),
            sound.len()
        );
        Ok(())
    }
}
