//! Faults that matter most in a young cluster, and the outage after which one member is alone.
//!
//! A store becomes durable only after megabytes of writes. Until then a killed member starts with a
//! store that knows neither the users nor the other members' directories, and a new member replays
//! the whole log, with every list of members that there ever was.

use std::time::{Duration, Instant};

use anyhow::ensure;

use super::{Nemesis, RETRY, STEP_MAX};
use crate::fault::Fault;
use crate::supervisor::probe;

/// The faults for a young cluster. Those that stop members in order come last: that syncs stores.
const EARLY: [Fault; 3] = [Fault::StartAlone, Fault::WipeAfterOutage, Fault::ReplaceAll];
/// A log that a new member replays in several batches, and how long it is waited for at most.
const LONG_LOG_REVISIONS: u64 = 6_000;
const LONG_LOG_MAX: Duration = Duration::from_secs(20);

impl Nemesis {
    /// The selected faults for a young cluster.
    pub fn early_faults(&self) -> Vec<Fault> {
        let kinds = self.kinds();
        EARLY.into_iter().filter(|fault| kinds.values().any(|faults| faults.contains(fault))).collect()
    }

    /// Injects each of them once. Clients must write small values only.
    pub async fn inject_early_faults(&mut self) -> anyhow::Result<()> {
        for fault in self.early_faults() {
            self.supervisor.wait_until_ready(&mut self.cluster).await?;
            self.wait_for_writes(super::SOME_WRITES).await?;
            let began = Instant::now();
            while fault == Fault::ReplaceAll
                && self.shared.journal().latest_revision < LONG_LOG_REVISIONS
                && began.elapsed() < LONG_LOG_MAX
            {
                self.wait(RETRY).await?;
            }
            self.inject(fault).await?;
        }
        Ok(())
    }

    /// Kills all members, and lets clients meet one that cannot have a leader.
    pub(super) async fn start_alone(&mut self, one: usize) -> anyhow::Result<()> {
        self.kill(&self.cluster.running());
        self.supervisor.start(&mut self.cluster, one)?;
        let (address, began) = (self.cluster.members[one].place.client, Instant::now());
        // A member that accepts the connection and lets it wait has opened its port, too.
        while let Ok(Err(error)) = tokio::time::timeout(RETRY, probe(address, "/version")).await {
            ensure!(began.elapsed() < STEP_MAX, "m{} does not open its port: {error:#}", one + 1);
            self.wait(RETRY).await?;
        }
        let alone = self.rng.milliseconds(1_000, 3_000);
        self.wait(alone).await?;
        self.supervisor.restart(&mut self.cluster)
    }
}
