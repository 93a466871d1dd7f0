//! An operator's mistakes with the backup, one after each window.
//!
//! A mistake may take from the backup only what the operator has deleted. The status may be fine
//! only while a restore works, and the backup must become whole again without further help.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_test_cluster::{POLL, Process};

use super::{Backup, CATCH_UP_MAX};
use crate::replay::Replay;
use crate::waiting::until;

/// The writer of a drill takes snapshots and prunes as fast as it can.
const DRILL_FLAGS: &str = "--every=20ms --snapshot-every=1s --keep=1s";
const DRILL_SNAPSHOTS: usize = 3;
/// How long the status may be fine while no restore works.
const UNNOTICED_MAX: Duration = Duration::from_secs(20);

impl Backup {
    /// Makes the next mistake. The writer is stopped, and `line` has the `model` at `revision`.
    pub(super) async fn make_mistake(
        &mut self,
        line: u64,
        revision: u64,
        model: &Replay,
    ) -> anyhow::Result<()> {
        self.mistakes += 1;
        let kind = match self.mistakes % 4 {
            0 => self.remove_own_line(line).await.map(|()| "refused removals of the backup's line"),
            1 => self.drill(line, revision, model).await.map(|()| "drills that write to the backup's target"),
            2 => self.start_second_writer(line).await.map(|()| "second writers of the backup"),
            _ => self.delete_files(line).await.map(|()| "deletions in the backup's target"),
        };
        self.shared.count(kind?);
        Ok(())
    }

    fn files_of(&self, line: u64) -> anyhow::Result<BTreeSet<PathBuf>> {
        Ok(fs::read_dir(self.folder_of(line)?)?.flatten().map(|file| file.path()).collect())
    }

    fn check_kept(&self, line: u64, files: &BTreeSet<PathBuf>, mistake: &str) -> anyhow::Result<()> {
        let left = self.files_of(line)?;
        let gone = Vec::from_iter(files.difference(&left));
        ensure!(gone.is_empty(), "{mistake} has deleted these files of the backup: {gone:?}");
        Ok(())
    }

    async fn remove_own_line(&self, line: u64) -> anyhow::Result<()> {
        let files = self.files_of(line)?;
        let words = format!("backup remove {} --line {line} --yes", self.target.display());
        let removal = Backup::output(self.command(&words)).await;
        let is_refused = removal.as_ref().is_err_and(|error| error.to_string().contains("may be in use"));
        ensure!(is_refused, "Expected that the line in use is not removed, found {removal:?}.");
        self.check_kept(line, &files, "A refused removal")
    }

    /// Restores a copy beside the cluster, and gives its writer the cluster's target.
    async fn drill(&self, line: u64, revision: u64, model: &Replay) -> anyhow::Result<()> {
        let files = self.files_of(line)?;
        let folders = self.folders()?;
        let copy = self.restore(line, revision).await?;
        let endpoint = copy.cluster.members[0].endpoint();
        let run = self.command_at(&format!("backup run {} {DRILL_FLAGS}", self.target.display()), &endpoint);
        let writer = self.start(&run, "drill.log")?;
        let mut snapshots = BTreeSet::new();
        let folder = until("a drill with several snapshots", async || {
            Backup::output(self.command_at("put drill yes", &endpoint)).await?;
            let folder = self.folders()?.difference(&folders).next().context("it has no line")?.clone();
            let names = fs::read_dir(&folder)?.flatten().map(|file| file.file_name());
            snapshots.extend(names.filter(|name| name.to_string_lossy().starts_with("snapshot-")));
            ensure!(snapshots.len() >= DRILL_SNAPSHOTS, "found {snapshots:?}");
            Ok(folder)
        });
        let folder = folder.await?;
        drop(writer);
        self.check_kept(line, &files, "A drill")?;
        self.compare(line, revision, model).await?;
        // `synod backup remove` would wait for ten minutes of silence.
        Ok(fs::remove_dir_all(folder)?)
    }

    async fn start_second_writer(&mut self, line: u64) -> anyhow::Result<()> {
        let run = self.writer_command();
        let mut writers: [Process; 2] = [self.start(&run, "writer.log")?, self.start(&run, "second.log")?];
        let ended = until("one writer that gives way to the other", async || {
            writers.iter_mut().position(|writer| writer.exit_status().is_some()).context("both run")
        });
        let ended = ended.await?;
        let code = writers[ended].exit_status().and_then(|status| status.code());
        ensure!(code == Some(1), "Expected that one of two writers exits with 1, found {code:?}.");
        self.writer = writers.into_iter().nth(1 - ended);
        self.check_truth(line).await
    }

    /// Deletes all snapshots of a line, or all its files, under the running writer.
    async fn delete_files(&mut self, line: u64) -> anyhow::Result<()> {
        self.supervise()?;
        self.check_truth(line).await?;
        let prefix = if self.rng.below(2) == 0 { "snapshot-" } else { "" };
        for path in self.files_of(line)? {
            if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix)) {
                // The writer may have merged or renamed it since the listing.
                let _ = fs::remove_file(path);
            }
        }
        self.check_truth(line).await
    }

    /// Waits until the status is fine and the last moment can be restored. Fails if only the former
    /// holds for long.
    async fn check_truth(&mut self, line: u64) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut unnoticed_since = None;
        loop {
            self.supervise()?;
            let status = Backup::output(self.command("backup status")).await;
            let restored = self.restore_last_moment(line).await;
            if status.is_ok() && restored.is_ok() {
                return Ok(());
            }
            unnoticed_since = status.is_ok().then(|| unnoticed_since.unwrap_or_else(Instant::now));
            ensure!(
                unnoticed_since.is_none_or(|since| since.elapsed() < UNNOTICED_MAX),
                "The backup's status has been {status:?} for {UNNOTICED_MAX:?}, but a restore gives {restored:?}."
            );
            ensure!(
                began.elapsed() < CATCH_UP_MAX,
                "Expected a whole backup after the mistake, found {status:?} and {restored:?}."
            );
            tokio::time::sleep(POLL * 10).await;
        }
    }

    async fn restore_last_moment(&self, line: u64) -> anyhow::Result<String> {
        let directory = tempfile::tempdir_in(&self.directory)?;
        let mut restore = self.command(&format!("snapshot restore --line {line} {}", self.target.display()));
        restore.arg("--data-dir").arg(directory.path().join("member"));
        Backup::output(restore).await
    }
}
