//! A member starts on a damaged store, or its store rots as it runs, while the others serve.
//!
//! It must serve again without help: it rebuilds the file, or recovers in a new directory. Only a
//! foreign name may make it refuse, with a sentence that names it. Then the name is removed and the
//! member must serve, since a refusal destroys nothing; or the member is replaced. Whether it has
//! the newest values is judged with the window, as for every member.

use std::time::Instant;

use anyhow::{Context as _, ensure};

use super::{Nemesis, RETRY, STEP_MAX, refusal};
use crate::damage::rot;
use crate::fault::Fault;
use crate::store_damage::StoreDamage;

/// The number of places that rot at once.
const ROT_PLACES: usize = 6;
/// How often a member is started, to damage it before its scrubber's first pass has ended.
const STARTS_MAX: usize = 3;
/// The end of the line with which a scrubber reports a sound store.
const SCRUBBED: &str = "the scrubber has read all files damaged=0";

impl Nemesis {
    /// Damages files of a running member. In the end its scrubber must find nothing.
    pub(super) async fn rot(&mut self, one: usize) -> anyhow::Result<()> {
        // A stop leaves tables and value files.
        for attempt in 1.. {
            self.supervisor.stop(&mut self.cluster, one).await?;
            self.supervisor.wait_until_ready(&mut self.cluster).await?;
            // After a slow start the first pass is over, and the next one is too late to wait for.
            if attempt == STARTS_MAX || !self.cluster.members[one].output().contains(SCRUBBED) {
                break;
            }
        }
        let (store, name) =
            (self.cluster.members[one].data.join("member/store"), self.cluster.members[one].name.clone());
        let places = if self.cluster.members[one].output().contains(SCRUBBED) { 0 } else { ROT_PLACES };
        for _ in 0..places {
            // A merge may remove the file at any time.
            if let Ok(damage) = rot(&store, &mut self.rng) {
                self.supervisor.timeline.push(format!("{name}: {damage}"));
                self.shared.count("places of running stores damaged");
            }
        }
        self.wait_for_writes(super::SOME_WRITES).await?;
        let began = Instant::now();
        while !self.cluster.members[one].output().contains(SCRUBBED) {
            ensure!(
                began.elapsed() < STEP_MAX * 2,
                "{name} is not repaired; {}",
                self.cluster.members[one].log_tail()
            );
            self.wait(RETRY).await?;
        }
        Ok(())
    }

    pub(super) async fn damage_store(&mut self, fault: Fault, one: usize) -> anyhow::Result<()> {
        self.stop_or_kill(one).await?;
        let choose = match fault {
            Fault::MissingFile => StoreDamage::missing_file,
            Fault::FlippedBit => StoreDamage::flipped_bit,
            _ => StoreDamage::leftover,
        };
        let damage = choose(&self.cluster.members[one].data, &mut self.rng)?;
        damage.apply()?;
        self.supervisor.timeline.push(damage.to_string());
        let outcome = self.start_damaged(one, &damage).await;
        outcome.with_context(|| format!("in the store of {}, {damage}", self.cluster.members[one].name))
    }

    async fn start_damaged(&mut self, one: usize, damage: &StoreDamage) -> anyhow::Result<()> {
        self.start_unsupervised(one)?;
        let began = Instant::now();
        let status = loop {
            let member = &mut self.cluster.members[one];
            let status = member.exit_status();
            if status.is_some() || member.is_ready() {
                break status;
            }
            ensure!(began.elapsed() < STEP_MAX, "it neither serves nor refuses; {}", member.log_tail());
            self.wait(RETRY).await?;
        };
        if let Some(status) = status {
            ensure!(damage.is_foreign(), "it has ended; {}", self.cluster.members[one].log_tail());
            refusal::check(&self.cluster.members[one], status, &[&damage.file.to_string_lossy()])?;
            self.cluster.members[one].kill();
            self.shared.count("damaged stores refused");
            if self.rng.percent(25) {
                return self.replace_refused(one).await;
            }
            damage.undo()?;
            self.cluster.start(one)?;
            self.starts(one, false).await.context("after the repair")?;
            self.supervise(one);
            return Ok(());
        }
        self.supervise(one);
        self.shared.count("damaged stores served");
        // Old values can win over new ones only when both are in tables, and a stop writes those.
        self.wait_for_writes(super::SOME_WRITES).await?;
        self.supervisor.stop(&mut self.cluster, one).await?;
        self.supervisor.wait_until_ready(&mut self.cluster).await
    }
}
