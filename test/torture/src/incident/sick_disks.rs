//! Injects the faults of disks. Unless a fault has destroyed the last copy of some key, the cluster
//! must heal by itself once the fault has passed, with no more help than a restart after an exit.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use synod_test_cluster::POLL;
use tokio::time::{sleep, timeout};

use super::disk_fault::{DiskFault, Scope, Target};
use super::judges::last_copy::{judge_answer, judge_disks};
use super::judges::truth::GRACE;
use super::keys::{self, Family};
use super::site::{STEP_MAX, Site, run};
use crate::damage::{files_below, flip};
use crate::disks::Disks;
use crate::read_errors::{ReadError, Unreadable};

const HICCUP: Duration = Duration::from_secs(2);
/// How long a fault lasts before and after a restart: long enough for the status to be judged.
const SPELL: Duration = GRACE.saturating_add(Duration::from_secs(3));
const BLOCK_BYTES: usize = 4 << 10;
/// The size of a write that is lost or misdirected.
const WRITE_BYTES: usize = 4 * BLOCK_BYTES;
/// A damaged range also costs the rest of the store's blocks that it touches.
const MARGIN_BYTES: usize = 2 * BLOCK_BYTES;
/// A full disk has less room than this.
const TRIAL_BYTES: usize = 4 << 20;
/// How often a disk is filled, before the fault counts as having no effect.
const EXHAUSTIONS_MAX: usize = 5;
/// The end of a table, with the list of its sections.
const TRAILER_BYTES: u64 = 166;
/// After this many writes all revisions of an incident take two bytes, so that the blocks of a
/// table are where those of its predecessor were.
const EARLY_WRITES: usize = 128;
/// The compare-and-puts in the tail of the log go to the first keys, far from any damage.
const TAIL_KEYS: usize = 20;
const TAIL_CHANGES: usize = 60;
/// A member with sound peers that exits this often because of one file does so at every start.
const EXITS_MAX: u64 = 3;
/// An incident with such a fault has tested nothing, so it does not pass.
const NO_EFFECT: &str = "the fault has not taken effect";

impl Site {
    pub async fn suffer(&mut self, fault: DiskFault, scope: Scope) -> anyhow::Result<()> {
        let mut hit = self.shuffled();
        match scope {
            Scope::Single | Scope::One => hit.truncate(1),
            Scope::Two => hit.truncate(2),
            Scope::All => {}
        }
        self.touched.extend(&hit);
        self.flush().await?;
        match fault {
            DiskFault::Hiccup(target) => self.hiccup(&hit, target).await?,
            DiskFault::Unreadable(error, target) => self.lasting_errors(&hit, error, target).await?,
            DiskFault::MovedAway(target) => self.move_away(&hit, target).await?,
            DiskFault::FlippedTrailer => self.flip_trailer(&hit).await?,
            DiskFault::ReadOnly => self.turn_read_only(&hit).await?,
            DiskFault::NoInodes | DiskFault::NoSpace => self.take_room(&hit, fault).await?,
            DiskFault::OldTable => self.damage(&hit, fault, Target::Table).await?,
            DiskFault::LostWrite(target)
            | DiskFault::MisdirectedWrite(target)
            | DiskFault::ZeroedAfterKill(target) => self.damage(&hit, fault, target).await?,
        }
        if self.ledger.has_destroyed_keys() {
            self.save_snapshot().await?;
            self.follow_advice(None).await?;
        } else {
            self.wait_until_well().await?;
        }
        self.scrub().await
    }

    /// A scrub may find damage that no request has met, but it must leave none.
    async fn scrub(&mut self) -> anyhow::Result<()> {
        let reply = self.ask("scrub --cluster").await?;
        ensure!(
            reply.is_success(),
            "the cluster is healthy, but a scrub says: {}{}",
            reply.output,
            reply.errors
        );
        Ok(())
    }

    /// The snapshot of a damaged member may lack keys, but then the command must not succeed.
    async fn save_snapshot(&mut self) -> anyhow::Result<()> {
        if self.ask("snapshot save damaged.db").await?.is_success() {
            let saved = self.read_snapshot(&self.directory.join("damaged.db")).await?;
            judge_answer(&self.ledger, "`synod snapshot save`", |_| true, &saved)?;
        }
        self.shared.count("last copy: snapshots of damaged members judged");
        Ok(())
    }

    /// Leaves each member with one table and one value file, which have no history.
    async fn flush(&mut self) -> anyhow::Result<()> {
        self.compact().await?;
        self.catch_up().await?;
        self.insist("defrag --command-timeout=60s").await?;
        Ok(())
    }

    /// Restarts members one by one, which empties their caches.
    pub async fn restart(&mut self, members: &[usize]) -> anyhow::Result<()> {
        for &one in members {
            self.stop(&[one]).await?;
            self.start(one).await?;
            self.wait_until_ready(&[one]).await?;
        }
        Ok(())
    }

    async fn hiccup(&mut self, hit: &[usize], target: Target) -> anyhow::Result<()> {
        self.restart(hit).await?;
        self.begin_errors(hit, ReadError::Io, target).await?;
        let reading = async {
            loop {
                self.try_requests().await?;
            }
        };
        // The errors end on time, even if a request still waits.
        timeout(HICCUP, reading).await.unwrap_or(anyhow::Ok(()))?;
        let spared = self.spared();
        if !spared.is_empty() {
            // A cache or another copy has answered all requests. A scrub reads the disk itself.
            let scrub = |one: &usize| {
                self.client("scrub", &[*one]).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
            };
            let _scrubs = spared.iter().map(scrub).collect::<Result<Vec<_>, _>>()?;
            let began = Instant::now();
            while !self.spared().is_empty() && began.elapsed() < SPELL {
                sleep(POLL).await;
            }
        }
        self.end_errors().await
    }

    async fn lasting_errors(
        &mut self,
        hit: &[usize],
        error: ReadError,
        target: Target,
    ) -> anyhow::Result<()> {
        let is_store = matches!(target, Target::Table | Target::Values);
        if is_store {
            self.restart(hit).await?;
            self.begin_errors(hit, error, target).await?;
            self.watch(SPELL).await?;
            let family = family_in(target);
            self.try_rewrite(hit[0], &family.key(family.count() / 2)).await;
            self.note("restart with the errors");
            self.kill(hit);
        } else {
            // Only a start depends on these files. After a kill, the log has writes that the store
            // lacks.
            self.write_tail(&[]).await?;
            self.kill(hit);
            self.begin_errors(hit, error, target).await?;
        }
        if target == Target::Log && self.layout.members == 1 {
            self.force_past_errors(hit[0]).await?;
        }
        self.start_each(hit).await?;
        self.watch(SPELL).await?;
        if target == Target::Values && hit.len() < self.layout.members {
            let exits = self.exits;
            ensure!(
                exits < EXITS_MAX,
                "a member has exited {exits} times, although its peers have the values"
            );
        }
        self.end_errors().await
    }

    /// The errors may pass, so even a member without peers must not give up the end of its log.
    async fn force_past_errors(&mut self, one: usize) -> anyhow::Result<()> {
        self.start_forced(one).await?;
        let refusal = self.refusal(one, STEP_MAX).await?;
        let refusal = refusal.with_context(|| format!("{} was forced without its log", self.name(one)))?;
        ensure!(
            refusal.contains(".wal") || refusal.contains("/wal"),
            "the refusal does not name the log: {refusal}"
        );
        self.shared.count("forced starts refused");
        Ok(())
    }

    async fn begin_errors(&mut self, hit: &[usize], error: ReadError, target: Target) -> anyhow::Result<()> {
        self.note(format!("{error} in the {target} of {}", self.names(hit).join(", ")));
        for &one in hit {
            let files = files_of(&self.cluster.members[one].data, target)?;
            self.make_unreadable(one, Unreadable { files, error }).await?;
        }
        Ok(())
    }

    async fn end_errors(&mut self) -> anyhow::Result<()> {
        let spared = self.names(&self.spared());
        ensure!(spared.is_empty(), "{NO_EFFECT}: no call of {} has failed", spared.join(", "));
        let failed = self.make_readable().await?;
        self.shared.journal().add("reads of files failed", failed);
        self.note(format!("the errors pass, after {failed} failed calls"));
        Ok(())
    }

    async fn move_away(&mut self, hit: &[usize], target: Target) -> anyhow::Result<()> {
        self.restart(hit).await?;
        self.note(format!("the {target} of {} is moved away", self.names(hit).join(", ")));
        let mut moved = BTreeMap::new();
        for &one in hit {
            let file = largest_of(&self.cluster.members[one].data, target)?;
            let aside = self.directory.join(format!("moved-{one}"));
            fs::rename(&file, &aside)?;
            moved.insert(aside, file);
        }
        self.watch(SPELL / 2).await?;
        self.note("restart without it");
        self.kill(hit);
        self.start_each(hit).await?;
        self.watch(SPELL / 2).await?;
        for (aside, file) in moved {
            // If its folder is gone or its name is in use, the member has given the file up.
            let is_back = !file.exists() && fs::rename(aside, &file).is_ok();
            self.note(if is_back { "a file is put back" } else { "a file cannot be put back" });
        }
        Ok(())
    }

    async fn flip_trailer(&mut self, hit: &[usize]) -> anyhow::Result<()> {
        self.stop(hit).await?;
        for &one in hit {
            let table = largest_of(&self.cluster.members[one].data, Target::Table)?;
            let from_end = 1 + self.rng.below(TRAILER_BYTES);
            flip(&table, table.metadata()?.len() - from_end, self.rng.below(8))?;
            self.note(format!(
                "a bit is flipped {from_end} bytes before the end of the table of {}",
                self.name(one)
            ));
        }
        self.start_each(hit).await
    }

    async fn turn_read_only(&mut self, hit: &[usize]) -> anyhow::Result<()> {
        self.write_tail(&[]).await?;
        self.note(format!("the disks of {} turn read-only", self.names(hit).join(", ")));
        for &one in hit {
            self.own_disks()?.fail(one)?;
            self.expect_no_writes(one)?;
        }
        self.watch(SPELL).await?;
        self.kill(hit);
        if self.layout.members == 1 {
            self.salvage_in_place().await?;
        }
        for &one in hit {
            self.own_disks()?.repair(one).await?;
        }
        self.note("the disks are repaired");
        self.start_each(hit).await
    }

    /// A careful operator saves the data before the file system is repaired.
    async fn salvage_in_place(&mut self) -> anyhow::Result<()> {
        let snapshot = self.directory.join("before-the-repair.db");
        let mut salvage = self.program(["salvage", "--output"]);
        salvage.arg(&snapshot).arg(&self.cluster.members[0].data);
        let reply = run(salvage).await?;
        let mut copies = Vec::new();
        if reply.is_success() {
            copies.push(self.read_snapshot(&snapshot).await?);
        }
        let verdict = judge_disks(&self.ledger, &copies);
        verdict
            .with_context(|| format!("on a read-only disk, salvage says: {}{}", reply.output, reply.errors))
    }

    async fn take_room(&mut self, hit: &[usize], fault: DiskFault) -> anyhow::Result<()> {
        self.write_tail(&[]).await?;
        self.note(format!("{fault} at {}", self.names(hit).join(", ")));
        for is_restarted in [false, true] {
            if is_restarted {
                // A stop writes a table, and a start writes small files.
                self.note("restart");
                self.stop(hit).await?;
            }
            for &one in hit {
                self.exhaust(one, fault)?;
            }
            if is_restarted {
                self.start_each(hit).await?;
            }
            self.watch(if is_restarted { SPELL / 2 } else { SPELL }).await?;
        }
        for &one in hit {
            self.own_disks()?.unfill(one)?;
        }
        self.note("the room is given back");
        Ok(())
    }

    /// Takes the inodes or the space of a disk, and again if its member has freed some just then.
    fn exhaust(&mut self, one: usize, fault: DiskFault) -> anyhow::Result<()> {
        for _ in 1..EXHAUSTIONS_MAX {
            self.take_rest(one, fault)?;
            if self.expect_no_writes(one).is_ok() {
                return Ok(());
            }
        }
        self.take_rest(one, fault)?;
        self.expect_no_writes(one)
    }

    fn take_rest(&mut self, one: usize, fault: DiskFault) -> anyhow::Result<()> {
        match fault {
            DiskFault::NoInodes => self.own_disks()?.take_inodes(one),
            _ => self.own_disks()?.fill(one, 0),
        }
    }

    /// Fails if the disk of a member still takes a new file of some size.
    fn expect_no_writes(&self, one: usize) -> anyhow::Result<()> {
        let trial = self.cluster.members[one].data.with_extension("trial");
        let written = fs::write(&trial, vec![1; TRIAL_BYTES]);
        // It may not have been created.
        let _ = fs::remove_file(&trial);
        ensure!(written.is_err(), "{NO_EFFECT}: the disk of {} takes a new file", self.name(one));
        Ok(())
    }

    fn own_disks(&mut self) -> anyhow::Result<&mut Disks> {
        self.disks.as_mut().context("only a disk of a member's own is harmed")
    }

    /// Overwrites bytes in the files of members, and starts those that are down.
    async fn damage(&mut self, hit: &[usize], fault: DiskFault, target: Target) -> anyhow::Result<()> {
        let family = family_in(target);
        let place_of = |rank: usize| match hit.len() {
            _ if target == Target::Log => TAIL_KEYS / 2,
            1 | 2 => family.count() / 2,
            members => family.count() * (2 * rank + 1) / (2 * members),
        };
        let places: Vec<String> = (0..hit.len()).map(|rank| family.key(place_of(rank))).collect();
        let mut predecessors = BTreeMap::new();
        if matches!(fault, DiskFault::LostWrite(_) | DiskFault::OldTable) {
            predecessors = self.rewrite_twice(hit, target).await?;
        }
        if matches!(fault, DiskFault::ZeroedAfterKill(_)) || target == Target::Log {
            self.restart(hit).await?;
            for key in &places {
                self.compare_and_put(family, key).await?;
            }
            self.write_tail(hit).await?;
            self.kill(&self.cluster.running());
        } else if self.rng.percent(50) {
            self.stop(hit).await?;
        }
        let mut harmed = vec![BTreeSet::new(); self.layout.members];
        for (&one, key) in hit.iter().zip(&places) {
            let file = file_with(&self.cluster.members[one].data, target, key)?;
            let sound = fs::read(&file)?;
            let at = keys::find(&sound, key).context("the file has the key")? / BLOCK_BYTES * BLOCK_BYTES;
            let range = overwrite(&file, &sound, at, fault, predecessors.get(&one))?;
            ensure!(fs::read(&file)? != sound, "{NO_EFFECT}: {} has the same bytes", file.display());
            let near = range.start.saturating_sub(MARGIN_BYTES)..sound.len().min(range.end + MARGIN_BYTES);
            harmed[one] = keys::marked_in(&sound[near], self.ledger.keys());
            let shown = file.strip_prefix(&self.directory).unwrap_or(&file).display();
            self.note(format!("{fault}: bytes {range:?} of {shown}"));
        }
        self.ledger.destroy(&harmed);
        self.start_each(&self.cluster.down()).await?;
        // Damage that no request has met yet must not pass for a repair.
        self.watch(SPELL / 2).await
    }

    /// Replaces all values twice. Returns the bytes of each member's file after the first time.
    async fn rewrite_twice(
        &mut self,
        hit: &[usize],
        target: Target,
    ) -> anyhow::Result<BTreeMap<usize, Vec<u8>>> {
        for _ in 0..EARLY_WRITES {
            self.write_last_key().await?;
        }
        let mut predecessors = BTreeMap::new();
        for is_first in [true, false] {
            self.fill().await?;

            self.flush().await?;
            if is_first {
                for &one in hit {
                    predecessors.insert(one, fs::read(largest_of(&self.cluster.members[one].data, target)?)?);
                }
            }
        }
        Ok(predecessors)
    }

    /// Makes changes that only the logs have, and that depend on all earlier ones by their
    /// revisions.
    async fn write_tail(&mut self, damaged: &[usize]) -> anyhow::Result<()> {
        for number in 0..TAIL_CHANGES {
            self.compare_and_put(Family::Small, &Family::Small.key(number % TAIL_KEYS)).await?;
        }
        // The sound member then no longer has the versions that the damaged ones need for their
        // logs.
        if damaged.len() == 2 {
            self.compact().await?;
        }
        self.catch_up().await?;
        // Whether a member has noted the commit of the last entries decides what its start replays.
        sleep(self.rng.milliseconds(0, 1_000)).await;
        Ok(())
    }
}

fn family_in(target: Target) -> Family {
    if target == Target::Values { Family::Large } else { Family::Small }
}

/// Damages a file with the bytes `sound` from an offset on. Returns the range that has changed.
fn overwrite(
    file: &Path,
    sound: &[u8],
    at: usize,
    fault: DiskFault,
    predecessor: Option<&Vec<u8>>,
) -> anyhow::Result<Range<usize>> {
    let end = sound.len().min(at + WRITE_BYTES);
    let bytes = match (fault, predecessor) {
        (DiskFault::OldTable, Some(old)) => {
            fs::write(file, old)?;
            return Ok(0..sound.len());
        }
        (DiskFault::LostWrite(_), Some(old)) => old.get(at..end).context("the predecessor is too short")?,
        (DiskFault::MisdirectedWrite(_), _) => {
            let from = at.checked_sub(WRITE_BYTES).context("the key is too near the start of its file")?;
            &sound[from..from + (end - at)]
        }
        (DiskFault::ZeroedAfterKill(_), _) => &[0; BLOCK_BYTES][..BLOCK_BYTES.min(end - at)],
        _ => bail!("{fault} overwrites nothing"),
    };
    fs::File::options().write(true).open(file)?.write_all_at(bytes, at as u64)?;
    Ok(at..at + bytes.len())
}

/// The files of one kind in a data directory, with their full paths.
pub fn files_of(data: &Path, target: Target) -> anyhow::Result<Vec<PathBuf>> {
    let member = data.join("member").canonicalize()?;
    let mut files = files_below(&member)?;
    files.retain(|file| target_of(file) == Some(target));
    Ok(files.into_iter().map(|file| member.join(file)).collect())
}

fn target_of(file: &Path) -> Option<Target> {
    let folder = file.parent()?;
    match file.extension().and_then(|extension| extension.to_str()) {
        Some("wal") => Some(Target::Log),
        Some("spare") => None,
        _ if file.ends_with("reserve") => None,
        _ if folder.ends_with("1/tables") => Some(Target::Table),
        _ if folder.ends_with("values") => Some(Target::Values),
        _ => Some(Target::SmallFiles),
    }
}

fn size_of_file(file: &Path) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len())
}

fn largest_of(data: &Path, target: Target) -> anyhow::Result<PathBuf> {
    let largest = files_of(data, target)?.into_iter().max_by_key(|file| size_of_file(file));
    largest.with_context(|| format!("{} has no {target}", data.display()))
}

/// The largest file of a kind that has a value of the key.
fn file_with(data: &Path, target: Target, key: &str) -> anyhow::Result<PathBuf> {
    let mut files = files_of(data, target)?;
    files.retain(|file| fs::read(file).is_ok_and(|bytes| keys::find(&bytes, key).is_some()));
    // Of the segments of a log, which have one size, this is the newest.
    let largest = files.into_iter().max_by_key(|file| size_of_file(file));
    largest.with_context(|| format!("no {target} in {} has {key}", data.display()))
}
