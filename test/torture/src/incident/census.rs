//! Finds out which acknowledged writes can still be had from the disks.
//!
//! The members are paused while their directories are copied, so the copies are what a crash would
//! leave. Each is salvaged and read, and then started by force and read, until all writes are
//! found. What a member has set aside counts too. Neither works for a member with only some shards,
//! so the copies of a divided keyspace are started together (`twin.rs`).

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_check::specification::key_value::Span;
use synod_load::convert::range;
use synod_test_cluster::{Cluster, Origin, POLL};
use tokio::time::{sleep, timeout};

use super::judges::last_copy::{Content, judge_disks};
use super::requests::content;
use super::site::{FORCE, STEP_MAX, Site, run};
use crate::connection::{Access, Connection};
use crate::damage::{directories_below, files_below};

/// A member of a cluster has noted the last commit by then. `salvage` replays its log only so far.
const COMMIT_NOTED: Duration = Duration::from_millis(1_500);

#[derive(Debug)]
struct CopiedDirectory {
    /// The name of the member that it belongs to.
    member: String,
    path: PathBuf,
}

/// A way to read a copy of a directory.
#[derive(Clone, Copy, Debug)]
enum Way {
    /// `synod salvage` goes past damage, but omits the entries whose commit the member has not
    /// noted.
    Salvage,
    /// `--force-new-cluster` keeps the whole log. It changes the copy, so it comes last.
    Force,
}

impl Site {
    /// Fails if an acknowledged write is on no disk.
    pub async fn judge_last_copy(&mut self) -> anyhow::Result<()> {
        let Some(copies) = self.census().await? else { return Ok(()) };
        Ok(judge_disks(&self.ledger, &copies)?)
    }

    /// The same for a healthy cluster, whose disks must be readable.
    pub async fn judge_last_copy_at_end(&mut self) -> anyhow::Result<()> {
        self.collect_writes().await;
        let copies = if self.layout.is_divided && self.can_isolate {
            self.read_twin().await?.map(|content| vec![content])
        } else {
            self.census().await?
        };
        let copies = copies.context("the disks of a healthy cluster cannot be read")?;
        Ok(judge_disks(&self.ledger, &copies)?)
    }

    /// Reads copies until they have all acknowledged writes, or none is left. Returns `None` for a
    /// divided keyspace that cannot be listed at present, and says so in the timeline.
    pub async fn census(&mut self) -> anyhow::Result<Option<Vec<Content>>> {
        self.collect_writes().await;
        if self.layout.is_divided {
            return self.census_of_shards().await;
        }
        let mut copies = Vec::new();
        sleep(COMMIT_NOTED).await;
        let scratch = self.directory.join("census");
        let running = self.cluster.running();
        self.pause(&running).await?;
        let directories = self.copy_directories(&scratch);
        self.resume_all()?;
        let directories = directories?;
        let mut obstacles = Vec::new();
        for way in [Way::Salvage, Way::Force] {
            for copy in &directories {
                if self.ledger.missing_from(&copies).is_empty() {
                    break;
                }
                let read = match way {
                    Way::Salvage => self.read_salvaged(&copy.path).await,
                    Way::Force => self.read_forced(copy).await,
                };
                match read {
                    Ok(content) => copies.push(content),
                    Err(error) => obstacles.push(format!("{error:#}")),
                }
                self.shared.count("last copy: copies of directories read");
            }
        }
        if !self.ledger.missing_from(&copies).is_empty() {
            self.timeline.extend(obstacles);
        }
        fs::remove_dir_all(scratch)?;
        // The pause may have caused an election.
        self.rounds.clear();
        Ok(Some(copies))
    }

    async fn census_of_shards(&mut self) -> anyhow::Result<Option<Vec<Content>>> {
        if self.can_isolate
            && let Some(content) = self.read_twin().await?
        {
            return Ok(Some(vec![content]));
        }
        for one in self.cluster.running() {
            if let Ok(content) = self.read(one, &Span::everything()).await {
                self.timeline.push("DISKS NOT JUDGED here: a member is asked instead".to_owned());
                self.shared.count("last copy: disks NOT JUDGED, and a member asked instead");
                return Ok(Some(vec![content]));
            }
        }
        self.timeline.push("LAST COPY NOT JUDGED here: the shards cannot be listed".to_owned());
        self.shared.count("last copy: NOT JUDGED, since the shards could not be listed");
        Ok(None)
    }

    /// Copies each folder `member` of all machines into a data directory of its own.
    fn copy_directories(&self, scratch: &Path) -> anyhow::Result<Vec<CopiedDirectory>> {
        fs::create_dir_all(scratch)?;
        let mut copies = Vec::new();
        for machine in self.cluster.members.iter().filter(|machine| machine.data.exists()) {
            for folder in directories_below(&machine.data)? {
                if folder.ends_with("member") {
                    let copy = scratch.join(format!("{}-{}", machine.name, copies.len()));
                    copy_without_reserve(&machine.data.join(folder), &copy.join("member"))?;
                    copies.push(CopiedDirectory { member: machine.name.clone(), path: copy });
                }
            }
        }
        Ok(copies)
    }

    async fn read_salvaged(&self, directory: &Path) -> anyhow::Result<Content> {
        let snapshot = directory.with_extension("db");
        let mut salvage = self.program(["salvage", "--output"]);
        salvage.arg(&snapshot).arg(directory);
        let reply = run(salvage).await?;
        ensure!(snapshot.exists(), "a copy cannot be salvaged: {}", reply.errors);
        self.read_snapshot(&snapshot).await
    }

    async fn read_forced(&mut self, copy: &CopiedDirectory) -> anyhow::Result<Content> {
        let mut reader = self.new_reader(&copy.path);
        reader.members[0].name = copy.member.clone();
        reader.members[0].data = copy.path.clone();
        reader.members[0].arguments.push(FORCE.into());
        // The flag is refused if the members answer that they serve, or have newer data.
        self.pause(&self.cluster.running()).await?;
        let read = self.start_and_read(reader).await;
        self.resume_all()?;
        read.with_context(|| format!("{} cannot be forced and read", copy.path.display()))
    }

    /// The keys in a snapshot.
    pub async fn read_snapshot(&self, snapshot: &Path) -> anyhow::Result<Content> {
        let directory = tempfile::tempdir_in(&self.directory)?;
        let reader = self.new_reader(directory.path());
        let origin = Origin { initial_cluster: reader.initial_cluster(), joined: false };
        let mut restore = self.program(["snapshot", "restore"]);
        restore.arg(snapshot).args(reader.members[0].flags(&origin));
        let reply = run(restore).await?;
        ensure!(reply.is_success(), "{} cannot be restored: {}", snapshot.display(), reply.errors);
        let read = self.start_and_read(reader).await;
        read.with_context(|| format!("the restore of {} cannot be read", snapshot.display()))
    }

    /// A single member at addresses that no other one has.
    fn new_reader(&self, directory: &Path) -> Cluster {
        Cluster::new(&self.cluster.members[0].program, directory, vec![self.reader.clone()])
    }

    async fn start_and_read(&self, mut reader: Cluster) -> anyhow::Result<Content> {
        reader.start(0)?;
        let reading = async {
            while !reader.members[0].is_ready() {
                ensure!(reader.members[0].exit_status().is_none(), reader.members[0].last_line());
                sleep(POLL).await;
            }
            let access = Access { grace: STEP_MAX, tls: None };
            let mut member =
                Connection::open_with(&reader.members[0].endpoint(), self.login, &access).await?;
            anyhow::Ok(content(member.kv.range(range(&Span::everything())).await?))
        };
        timeout(STEP_MAX, reading).await?
    }
}

/// The reserve is large and has no content.
pub fn copy_without_reserve(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to)?;
    for folder in directories_below(from)? {
        fs::create_dir_all(to.join(folder))?;
    }
    for file in files_below(from)? {
        if !file.ends_with("reserve") {
            fs::copy(from.join(&file), to.join(&file)).with_context(|| file.display().to_string())?;
        }
    }
    Ok(())
}
