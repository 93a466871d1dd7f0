//! A continuous backup beside the faults. Its writer is killed, and its target fails and fills.
//! After each window, restores to random revisions must give the model's keys. So must a restore
//! to the last revision before a piece that is damaged or missing. Then an operator makes a
//! mistake.

mod operator;

use std::collections::BTreeSet;
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use synod_check::etcd::Change;
use synod_load::Rng;
use synod_test_cluster::command::checked;
use synod_test_cluster::{Cluster, Origin, POLL, Place, Process, Program};
use tempfile::TempDir;

use crate::connection::Connection;
use crate::disks::Disks;
use crate::journal::Shared;
use crate::replay::Replay;

const RESTORES_PER_WINDOW: usize = 2;
const LINES_KEPT: usize = 2;
/// What a restore adds to the revision by default.
const REVISION_GAP: u64 = 1_000_000_000;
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
    /// The number of the operator's mistakes so far.
    mistakes: u64,
}

/// A member that was restored from the backup.
struct Restored {
    cluster: Cluster,
    /// What the restore has added to the revision.
    gap: u64,
    _directory: TempDir,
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
            mistakes: 0,
        })
    }

    fn command(&self, words: &str) -> Command {
        self.command_at(words, &self.endpoints)
    }

    fn command_at(&self, words: &str, endpoints: &str) -> Command {
        let mut command = Command::new(&self.program.path);
        command.args(words.split(' ')).args(["--endpoints", endpoints]).current_dir(&self.directory);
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
            self.writer = Some(self.start(&self.writer_command(), "writer.log")?);
        }
        Ok(())
    }

    fn writer_command(&self) -> Command {
        self.command(&format!("backup run {} {FLAGS}", self.target.display()))
    }

    fn start(&self, command: &Command, log: &str) -> anyhow::Result<Process> {
        let words = [command.get_program()].into_iter().chain(command.get_args());
        Process::start(&Vec::from_iter(words.map(Into::into)), &self.directory.join(log))
    }

    /// The folders of the lines of history.
    fn folders(&self) -> anyhow::Result<BTreeSet<PathBuf>> {
        let entries = fs::read_dir(&self.target)?.flatten();
        let lines = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("line-"));
        Ok(lines.map(|entry| entry.path()).collect())
    }

    fn folder_of(&self, line: u64) -> anyhow::Result<PathBuf> {
        let beginning = format!("line-{line:04}-");
        let is_line =
            |path: &PathBuf| path.file_name().is_some_and(|it| it.to_string_lossy().starts_with(&beginning));
        self.folders()?.into_iter().find(is_line).context("the line has no folder")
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
        let line = line["line"].as_u64().context("the line has no number")?;
        self.remove_old_lines(&list).await?;
        let model_at = |revision| {
            let mut model = base.clone();
            changes.iter().filter(|it| it.revision <= revision).for_each(|change| model.apply(change));
            model
        };
        for _ in (0..RESTORES_PER_WINDOW).filter(|_| first <= until) {
            let revision = first + self.rng.below(until - first + 1);
            self.compare(line, revision, &model_at(revision)).await?;
            self.shared.count("restores from the backup");
        }
        // The writer would merge the piece, or heal the gap with a snapshot.
        self.writer = None;
        if let Some((piece, before)) = self.choose_piece(line, first..=until)? {
            self.spoil(line, &piece, before, &model_at(before)).await?;
        }
        if first <= until {
            self.make_mistake(line, until, &model_at(until)).await?;
        }
        self.supervise()
    }

    /// Verifies and deletes the older lines of a listing. They never expire, and would fill the disk.
    async fn remove_old_lines(&self, list: &Value) -> anyhow::Result<()> {
        let lines = list["lines"].as_array().context("there are no lines")?;
        for line in lines.iter().rev().skip(LINES_KEPT) {
            let line = line["line"].as_u64().context("the line has no number")?;
            let verify = format!("backup verify --line {line} {}", self.target.display());
            Backup::output(self.command(&verify)).await?;
            // `synod backup remove` would wait for ten minutes of silence.
            fs::remove_dir_all(self.folder_of(line)?)?;
            self.shared.count("old lines of the backup removed");
        }
        Ok(())
    }

    /// A piece that no other file can replace, and the revision before it, which is among `known`.
    fn choose_piece(
        &mut self,
        line: u64,
        known: RangeInclusive<u64>,
    ) -> anyhow::Result<Option<(PathBuf, u64)>> {
        let (mut snapshots, mut pieces) = (Vec::<u64>::new(), Vec::<(u64, u64, PathBuf)>::new());
        for file in fs::read_dir(self.folder_of(line)?)?.flatten() {
            // The name of an unfinished file has a further part.
            match Vec::from_iter(file.file_name().to_string_lossy().split(['-', '#']))[..] {
                ["snapshot", revision, _, _] => snapshots.push(revision.parse()?),
                ["changes", from, _, to, _, _] => pieces.push((from.parse()?, to.parse()?, file.path())),
                _ => {}
            }
        }
        pieces.sort();
        let needed = Vec::from_iter(pieces.iter().filter(|(from, to, _)| {
            let is_alone = from < to && pieces.iter().filter(|it| it.0 < *to && it.1 > *from).count() == 1;
            let is_read = snapshots.iter().any(|it| it <= from) && !snapshots.contains(&(from + 1));
            // Without its last piece, a backup only seems to be older.
            known.contains(from) && is_alone && is_read && pieces.iter().any(|it| it.0 >= *to)
        }));
        let chosen = needed.get(self.rng.index(needed.len().max(1)));
        Ok(chosen.map(|(from, _, path)| (path.clone(), *from)))
    }

    /// Damages a piece, removes it, and puts it back. A restore that needs it must name it, and the
    /// revision before it must stay whole.
    async fn spoil(&mut self, line: u64, piece: &Path, before: u64, model: &Replay) -> anyhow::Result<()> {
        let (sound, lost) = (fs::read(piece)?, before + 1);
        let mut damaged = sound.clone();
        damaged[self.rng.index(sound.len())] ^= 1 << self.rng.below(8);
        let unusable = vec![format!("{} cannot be used", piece.strip_prefix(&self.target)?.display())];
        let missing = vec![format!("revision {lost} is missing"), format!("revisions {lost} to ")];
        for (content, names) in [(Some(damaged), unusable), (None, missing)] {
            content.map_or_else(|| fs::remove_file(piece), |bytes| fs::write(piece, bytes))?;
            let found = self.compare(line, lost, model).await.map_err(|error| error.to_string());
            ensure!(
                found.as_ref().is_err_and(|text| names.iter().any(|name| text.contains(name))),
                "Expected the restore of revision {lost} to fail with one of {names:?}, found {found:?}."
            );
            self.compare(line, before, model).await?;
            self.shared.count("damaged or missing pieces of the backup");
        }
        Ok(fs::write(piece, sound)?)
    }

    async fn restore(&self, line: u64, revision: u64) -> anyhow::Result<Restored> {
        let directory = tempfile::tempdir_in(&self.directory)?;
        let mut cluster = Cluster::new(&self.program, directory.path(), Place::on_loopback(1)?);
        let origin = Origin { initial_cluster: cluster.initial_cluster(), joined: false };
        // A restore that raises the revision repeats the changes without their history.
        let (flag, gap) =
            if revision.is_multiple_of(2) { ("--keep-revision ", 0) } else { ("", REVISION_GAP) };
        let words = format!("snapshot restore --line {line} --to {revision} {flag}{}", self.target.display());
        let mut restore = self.command(&words);
        restore.args(cluster.members[0].flags(&origin));
        Backup::output(restore).await?;
        cluster.start_all()?;
        Ok(Restored { cluster, gap, _directory: directory })
    }

    async fn compare(&self, line: u64, revision: u64, model: &Replay) -> anyhow::Result<()> {
        let restored = self.restore(line, revision).await?;
        let endpoint = restored.cluster.members[0].endpoint();
        let mut connection = Connection::open_as(&endpoint, self.shared.login()).await?;
        let (_, found) = connection.all_keys(revision + restored.gap).await?;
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
