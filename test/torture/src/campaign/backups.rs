//! A continuous backup beside the faults. Its writer is killed, and its target fails and fills.
//! After each window, restores to random revisions must give the model's keys.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use synod_check::etcd::Change;
use synod_load::Rng;
use synod_test_cluster::command::checked;
use synod_test_cluster::{Cluster, Origin, POLL, Place, Process, Program};

use crate::connection::Connection;
use crate::disks::Disks;
use crate::journal::Shared;
use crate::replay::Replay;

const RESTORES_PER_WINDOW: usize = 2;
const CATCH_UP_MAX: Duration = Duration::from_secs(120);
/// A short run then has several snapshots, merged pieces, and pruning.
const FLAGS: &str = "--every=20ms --snapshot-every=15s --hash-every=5s --keep=100s";

#[derive(Debug)]
pub struct Backup {
    program: Program,
    directory: PathBuf,
    target: PathBuf,
    endpoints: String,
    shared: Shared,
    rng: Rng,
    writer: Option<Process>,
    /// The target's own disk, if this user may make one.
    disk: Option<Disks>,
}

impl Backup {
    pub fn new(
        cluster: &Cluster,
        directory: &Path,
        shared: Shared,
        has_disk: bool,
        seed: u64,
    ) -> anyhow::Result<Self> {
        let directory = directory.join("backup");
        fs::create_dir(&directory)?;
        let disk = has_disk.then(|| Disks::make(&directory, 1)).transpose()?;
        let target = disk.as_ref().map_or(directory.join("target"), |disk| disk.data(0));
        let (program, endpoints) = (cluster.members[0].program.clone(), cluster.endpoints().join(","));
        Ok(Backup {
            program,
            directory,
            target,
            endpoints,
            shared,
            rng: Rng::new(seed, 2),
            writer: None,
            disk,
        })
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(&self.program.path);
        command.args(words.split(' ')).args(["--endpoints", &self.endpoints]).current_dir(&self.directory);
        command.args(self.shared.login().map(|login| format!("--user={}:{}", login.name, login.password)));
        command
    }

    async fn output(command: Command) -> anyhow::Result<String> {
        let mut command = tokio::process::Command::from(command);
        let output = command.kill_on_drop(true).output().await;
        checked(command.as_std(), output)
    }

    /// Starts the writer again as a service manager would. It ends if it starts during an outage.
    fn supervise(&mut self) -> anyhow::Result<()> {
        if self.writer.as_mut().is_none_or(|writer| writer.exit_status().is_some()) {
            let command = self.command(&format!("backup run {} {FLAGS}", self.target.display()));
            let words =
                Vec::from_iter([command.get_program()].into_iter().chain(command.get_args()).map(Into::into));
            self.writer = Some(Process::start(&words, &self.directory.join("writer.log"))?);
        }
        Ok(())
    }

    /// Undoes the faults.
    fn heal(&mut self) -> anyhow::Result<()> {
        let away = self.target.with_extension("away");
        if away.exists() {
            fs::remove_file(&self.target)?;
            fs::rename(away, &self.target)?;
        }
        self.disk.iter_mut().try_for_each(|disk| disk.unfill(0))?;
        self.supervise()
    }

    /// Injects faults until it is dropped.
    pub async fn harass(&mut self) -> anyhow::Result<()> {
        loop {
            self.heal()?;
            tokio::time::sleep(self.rng.milliseconds(2_000, 9_000)).await;
            let fault = match (self.rng.below(3), &mut self.disk) {
                (0, Some(disk)) => disk.fill(0, 0).map(|()| "full disks of the backup")?,
                (1, _) if self.writer.is_some() && self.target.is_dir() => {
                    // The writer would make a new directory in between.
                    let file = self.target.with_extension("away");
                    fs::write(&file, "")?;
                    let (here, swap) = (rustix::fs::CWD, rustix::fs::RenameFlags::EXCHANGE);
                    rustix::fs::renameat_with(here, &file, here, &self.target, swap)?;
                    "failures of the backup's target"
                }
                _ => self.writer.take().map_or("", |_| "kills of the backup's writer"),
            };
            self.shared.count(fault);
            tokio::time::sleep(self.rng.milliseconds(0, 3_000)).await;
        }
    }

    /// Judges the backup of a window, which has made `changes` after `base`.
    pub async fn check(&mut self, base: &Replay, changes: &[Change], until: u64) -> anyhow::Result<()> {
        let began = Instant::now();
        loop {
            self.heal()?;
            let status = Backup::output(self.command("backup status -w json")).await;
            let saved =
                |text: &String| serde_json::from_str::<Value>(text).ok()?["backups"][0]["revision"].as_u64();
            if status.as_ref().ok().and_then(saved) >= Some(until) {
                break;
            }
            ensure!(
                began.elapsed() < CATCH_UP_MAX,
                "Expected a backup of revision {until}, found {status:?}."
            );
            tokio::time::sleep(POLL * 10).await;
        }
        let list =
            Backup::output(self.command(&format!("backup list -w json {}", self.target.display()))).await?;
        let list: Value = serde_json::from_str(&list)?;
        let line = list["lines"].as_array().and_then(|lines| lines.last()).context("there is no line")?;
        let range =
            line["ranges"].as_array().and_then(|ranges| ranges.last()).context("there is no range")?;
        ensure!(*range == line["ranges"][0] && range["gap"].is_null(), "The backup has a gap: {list}");
        let first = range["first_revision"].as_u64().context("there is no revision")?.max(base.revision);
        for _ in (0..RESTORES_PER_WINDOW).filter(|_| first <= until) {
            let (revision, mut model) = (first + self.rng.below(until - first + 1), base.clone());
            changes
                .iter()
                .filter(|change| change.revision <= revision)
                .for_each(|change| model.apply(change));
            self.compare(&line["line"], revision, &model).await?;
            self.shared.count("restores from the backup");
        }
        Ok(())
    }

    async fn compare(&self, line: &Value, revision: u64, model: &Replay) -> anyhow::Result<()> {
        let directory = tempfile::tempdir_in(&self.directory)?;
        let mut cluster = Cluster::new(&self.program, directory.path(), Place::on_loopback(1)?);
        let origin = Origin { initial_cluster: cluster.initial_cluster(), joined: false };
        let words = format!(
            "snapshot restore --line {line} --to {revision} --keep-revision {}",
            self.target.display()
        );
        let mut restore = self.command(&words);
        restore.args(cluster.members[0].flags(&origin));
        Backup::output(restore).await?;
        cluster.start_all()?;
        let mut connection = Connection::open_as(&cluster.members[0].endpoint(), self.shared.login()).await?;
        let (_, found) = connection.all_keys(revision).await?;
        let wrong = found.iter().zip(model.pairs()).find(|(found, expected)| found != expected);
        let counts = (found.len(), model.pairs().count());
        ensure!(
            wrong.is_none() && counts.0 == counts.1,
            "The restore of revision {revision} differs from the model. Found and expected: {counts:?} keys, {wrong:?}."
        );
        Ok(())
    }

    /// Verifies all that the backup has.
    pub async fn end(&mut self) -> anyhow::Result<()> {
        self.writer = None;
        print!(
            "{}",
            Backup::output(self.command(&format!("backup verify {}", self.target.display()))).await?
        );
        Ok(())
    }
}
