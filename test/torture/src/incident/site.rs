//! The cluster of one incident: its processes, its directories, and the operator's command line.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_load::Rng;
use synod_test_cluster::{Cluster, Origin, POLL, Place, Program, Signal};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::judges::last_copy::{Ledger, Moment};
use super::judges::truth::Round;
use super::writers::Writers;
use crate::connection::Login;
use crate::disks::Disks;
use crate::journal::Shared;
use crate::read_errors::{Tracer, Unreadable};

/// The most members of a cluster, one spare machine, and one on which copies are read.
pub const PLACES: usize = 7;
/// How long a step may take on a busy machine.
pub const STEP_MAX: Duration = Duration::from_secs(60);
/// The wait between two attempts.
pub const RETRY: Duration = Duration::from_millis(500);
pub const FORCE: &str = "--force-new-cluster";
/// How long a command may take, even if it waits for copies of shards.
const COMMAND_MAX: Duration = Duration::from_secs(150);
/// Passwords get the cheapest hashes, and the planner repairs soon.
const FLAGS: &str = "--bcrypt-cost=4 --replace-voter-after=3s";
/// A command prefix that stops the process before the program begins, so that strace can attach.
const STOP_FIRST: [&str; 4] = ["sh", "-c", r#"kill -STOP $$; exec "$@""#, "sh"];

/// The form of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    pub members: usize,
    pub is_divided: bool,
    /// The zone of each member, or none at all.
    pub zones: &'static [&'static str],
}

impl Layout {
    /// Three members, or four that hold three copies of each shard.
    pub fn usual(is_divided: bool) -> Self {
        Self { members: if is_divided { 4 } else { 3 }, is_divided, zones: &[] }
    }
}

/// The result of a command.
#[derive(Clone, Debug)]
pub struct Reply {
    pub code: i32,
    pub output: String,
    pub errors: String,
}

impl Reply {
    pub fn is_success(&self) -> bool {
        self.code == 0
    }
}

#[derive(Debug)]
pub struct Site {
    /// The members, and one spare machine after them.
    pub cluster: Cluster,
    pub layout: Layout,
    pub directory: PathBuf,
    /// The addresses at which a copy is started to read it.
    pub reader: Place,
    pub disks: Option<Disks>,
    /// For the faults and the operator's choices.
    pub rng: Rng,
    /// For keys and values. How many are drawn depends on timing, which must not change the choices.
    pub request_rng: Rng,
    /// It only counts events.
    pub shared: Shared,
    pub login: Option<Login>,
    pub ledger: Ledger,
    /// How often fresh keys were written.
    pub fresh_writes: u64,
    pub writers: Option<Writers>,
    /// How many of their writes were acknowledged.
    pub steady_writes: u64,
    /// Since when there may be two clusters, so that a read may lack acknowledged writes.
    pub split_at: Option<Moment>,
    /// Whether copies of the members can get a network of their own.
    pub can_isolate: bool,
    /// The members whose machines cannot be started at present.
    pub lost: BTreeSet<usize>,
    /// The members that a fault or a mistake has hit.
    pub touched: BTreeSet<usize>,
    /// For each member that has exited and not served since, its message.
    pub last_words: BTreeMap<usize, String>,
    /// How often members have exited by themselves.
    pub exits: u64,
    /// The rounds since the last fault or command, and its time.
    pub rounds: Vec<Round>,
    pub calm_since: Instant,
    /// What was done, in a few words each.
    pub timeline: Vec<String>,
    /// The files that a member cannot read, also after a restart.
    unreadable: BTreeMap<usize, Unreadable>,
    /// The tracers of all processes that each member has had.
    tracers: BTreeMap<usize, Vec<Tracer>>,
}

impl Site {
    /// Creates the cluster without starting it. `places` has [`PLACES`] entries.
    pub fn new(
        program: &Program,
        directory: &Path,
        places: &[Place],
        layout: Layout,
        shared: Shared,
        mut rng: Rng,
    ) -> Self {
        let mut cluster = Cluster::new(program, directory, places[..=layout.members].to_vec());
        cluster.flags = FLAGS;
        cluster.members[layout.members].is_member = false;
        for (member, zone) in cluster.members.iter_mut().zip(layout.zones) {
            member.arguments.push(format!("--zone={zone}").into());
        }
        Self {
            cluster,
            layout,
            directory: directory.to_owned(),
            reader: places[PLACES - 1].clone(),
            disks: None,
            request_rng: Rng::new(rng.below(u64::MAX), 0),
            rng,
            shared,
            login: None,
            ledger: Ledger::default(),
            fresh_writes: 0,
            writers: None,
            steady_writes: 0,
            split_at: None,
            can_isolate: false,
            lost: BTreeSet::new(),
            touched: BTreeSet::new(),
            last_words: BTreeMap::new(),
            exits: 0,
            rounds: Vec::new(),
            calm_since: Instant::now(),
            timeline: Vec::new(),
            unreadable: BTreeMap::new(),
            tracers: BTreeMap::new(),
        }
    }

    /// Ends all processes, and unmounts the disks.
    pub async fn close(mut self) -> anyhow::Result<()> {
        self.writers = None;
        self.kill(&Vec::from_iter(0..self.cluster.members.len()));
        self.make_readable().await?;
        match self.disks {
            Some(disks) => disks.unmount().await,
            None => Ok(()),
        }
    }

    /// Records a fault or a command. The status gets time to notice it.
    pub fn note(&mut self, event: impl Into<String>) {
        self.timeline.push(event.into());
        self.rounds.clear();
        self.calm_since = Instant::now();
    }

    /// Records that there may be two clusters from now on.
    pub async fn split(&mut self) {
        self.collect_writes().await;
        self.split_at = Some(self.ledger.now());
    }

    /// All clients use this login from now on.
    pub fn log_in_as(&mut self, login: Login) {
        self.login = Some(login);
        if let Some(writers) = &self.writers {
            writers.log_in_as(login);
        }
    }

    pub fn name(&self, one: usize) -> String {
        self.cluster.members[one].name.clone()
    }

    pub fn names(&self, members: &[usize]) -> Vec<String> {
        members.iter().map(|&one| self.name(one)).collect()
    }

    pub fn index_of(&self, name: &str) -> anyhow::Result<usize> {
        let found = self.cluster.members.iter().position(|member| member.name == name);
        found.with_context(|| format!("there is no member {name}"))
    }

    pub fn spare(&self) -> usize {
        self.layout.members
    }

    /// The members in a random order.
    pub fn shuffled(&mut self) -> Vec<usize> {
        let mut rest = self.cluster.present();
        (0..rest.len()).map(|_| rest.swap_remove(self.rng.index(rest.len()))).collect()
    }

    /// Starts a member, and does not wait for it.
    pub async fn start(&mut self, one: usize) -> anyhow::Result<()> {
        let Some(unreadable) = self.unreadable.get(&one).cloned() else {
            return self.cluster.start(one);
        };
        self.cluster.wrapper = STOP_FIRST.map(Into::into).into();
        let started = self.cluster.start(one);
        self.cluster.wrapper.clear();
        started?;
        self.wait_until_paused(one).await?;
        self.make_unreadable(one, unreadable).await?;
        self.cluster.members[one].process.as_ref().context("it was started")?.signal(Signal::CONT)
    }

    pub async fn start_each(&mut self, members: &[usize]) -> anyhow::Result<()> {
        for &one in members {
            self.start(one).await?;
        }
        Ok(())
    }

    /// Waits until a member is ready or has exited, but at most for `limit`. Returns its message if
    /// it has exited.
    pub async fn refusal(&mut self, one: usize, limit: Duration) -> anyhow::Result<Option<String>> {
        let began = Instant::now();
        while began.elapsed() < limit && !self.cluster.members[one].is_ready() {
            if let Some(words) = self.reap(one)? {
                return Ok(Some(words));
            }
            sleep(POLL).await;
        }
        Ok(None)
    }

    /// Waits until members are ready, which must not exit.
    pub async fn wait_until_ready(&mut self, members: &[usize]) -> anyhow::Result<()> {
        for &one in members {
            self.refusal(one, STEP_MAX).await?;
            let member = &self.cluster.members[one];
            ensure!(member.is_ready(), member.error("does not become ready".to_owned()));
        }
        Ok(())
    }

    /// Starts the members again that have exited by themselves, as a service manager does.
    pub async fn restart_exited(&mut self) -> anyhow::Result<()> {
        for one in self.cluster.running() {
            if let Some(words) = self.reap(one)? {
                if self.last_words.get(&one) != Some(&words) {
                    self.timeline.push(format!("{} exits: {words}", self.name(one)));
                }
                self.last_words.insert(one, words);
                self.exits += 1;
                self.start(one).await?;
            } else if self.cluster.members[one].is_ready() {
                self.last_words.remove(&one);
            }
        }
        Ok(())
    }

    /// Removes the process of a member if it has exited, and returns its message.
    pub fn reap(&mut self, one: usize) -> anyhow::Result<Option<String>> {
        let member = &mut self.cluster.members[one];
        if member.exit_status().is_none() {
            return Ok(None);
        }
        member.kill();
        let output = member.output();
        ensure!(!output.contains("panicked at"), member.error("has panicked".to_owned()));
        let error = output.lines().rev().find(|line| line.starts_with("Error: "));
        Ok(Some(error.map_or_else(|| member.last_line(), str::to_owned)))
    }

    /// Stops members with SIGTERM, and waits until they have exited.
    pub async fn stop(&mut self, members: &[usize]) -> anyhow::Result<()> {
        self.signal(members, Signal::TERM);
        let began = Instant::now();
        for &one in members {
            while self.cluster.members[one].process.is_some() && self.reap(one)?.is_none() {
                let member = &self.cluster.members[one];
                ensure!(began.elapsed() < STEP_MAX, member.error("still runs after SIGTERM".to_owned()));
                sleep(POLL).await;
            }
            self.last_words.remove(&one);
        }
        Ok(())
    }

    /// Kills members at the same moment.
    pub fn kill(&mut self, members: &[usize]) {
        self.signal(members, Signal::KILL);
        for &one in members {
            self.cluster.members[one].kill();
            self.last_words.remove(&one);
        }
    }

    fn signal(&self, members: &[usize], signal: Signal) {
        for process in members.iter().filter_map(|&one| self.cluster.members[one].process.as_ref()) {
            // A process that has ended needs no signal.
            let _ = process.signal(signal);
        }
    }

    /// Pauses members, and waits until none of their threads runs.
    pub async fn pause(&mut self, members: &[usize]) -> anyhow::Result<()> {
        for &one in members {
            if self.cluster.members[one].exit_status().is_none() {
                self.cluster.members[one].pause()?;
            }
        }
        for &one in members {
            self.wait_until_paused(one).await?;
        }
        Ok(())
    }

    pub fn resume_all(&mut self) -> anyhow::Result<()> {
        for one in self.cluster.paused() {
            if self.cluster.members[one].exit_status().is_none() {
                self.cluster.members[one].resume()?;
            } else {
                self.cluster.members[one].kill();
                self.cluster.start(one)?;
            }
        }
        Ok(())
    }

    async fn wait_until_paused(&mut self, one: usize) -> anyhow::Result<()> {
        let process = self.cluster.members[one].process.as_mut().context("only a process can pause")?;
        let began = Instant::now();
        while process.exit_status().is_none() && !process.is_stopped() {
            ensure!(began.elapsed() < STEP_MAX, "a member does not pause within {STEP_MAX:?}");
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Kills a member, and deletes its data directory.
    pub async fn wipe(&mut self, one: usize) -> anyhow::Result<()> {
        self.kill(&[one]);
        self.collect_writes().await;
        self.ledger.wipe(one);
        self.touched.insert(one);
        let data = &self.cluster.members[one].data;
        if data.exists() {
            fs::remove_dir_all(data).with_context(|| data.display().to_string())?;
        }
        Ok(())
    }

    /// Starts a member that does not run with `--force-new-cluster`. Later starts lack the flag.
    pub async fn start_forced(&mut self, one: usize) -> anyhow::Result<()> {
        self.cluster.members[one].arguments.push(FORCE.into());
        let started = self.start(one).await;
        self.cluster.members[one].arguments.pop();
        started
    }

    /// The flags with which the present members would found a cluster.
    pub fn founding(&self) -> Origin {
        Origin { initial_cluster: self.cluster.initial_cluster(), joined: false }
    }

    /// Lets a member fail to read some files, in its present process and in later ones.
    pub async fn make_unreadable(&mut self, one: usize, unreadable: Unreadable) -> anyhow::Result<()> {
        if let Some(process) = &mut self.cluster.members[one].process {
            let tracers = self.tracers.entry(one).or_default();
            let trace = self.directory.join(format!("failed-calls-{one}-{}", tracers.len()));
            tracers.push(unreadable.attach(process, &trace).await?);
        }
        self.unreadable.insert(one, unreadable);
        Ok(())
    }

    /// The members with unreadable files of which no call has failed yet.
    pub fn spared(&self) -> Vec<usize> {
        let is_hit =
            |one: &usize| self.tracers.get(one).into_iter().flatten().any(|it| it.failed_calls() > 0);
        self.unreadable.keys().copied().filter(|one| !is_hit(one)).collect()
    }

    /// Ends all read errors. Returns how many calls have failed.
    pub async fn make_readable(&mut self) -> anyhow::Result<u64> {
        self.unreadable.clear();
        let mut failed = 0;
        for tracer in std::mem::take(&mut self.tracers).into_values().flatten() {
            failed += tracer.end().await?;
        }
        Ok(failed)
    }

    /// The program with these arguments.
    pub fn program(&self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
        let mut command = Command::new(&self.cluster.members[0].program.path);
        command.args(arguments).current_dir(&self.directory).stdin(Stdio::null()).kill_on_drop(true);
        // Ctrl-C then reaches only this tool, which finishes the incident.
        command.process_group(0);
        command
    }

    /// A client's command for the given members.
    pub fn client(&self, line: &str, members: &[usize]) -> Command {
        let endpoints: Vec<String> =
            members.iter().map(|&one| self.cluster.members[one].endpoint()).collect();
        let mut command = self.program(line.split_whitespace());
        command.arg(format!("--endpoints={}", endpoints.join(",")));
        if let Some(login) = self.login {
            command.arg(format!("--user={}:{}", login.name, login.password));
        }
        command
    }

    /// Runs a client's command against the running members.
    pub async fn ask(&self, line: &str) -> anyhow::Result<Reply> {
        run(self.client(line, &self.cluster.running())).await
    }

    /// Repeats a client's command until it succeeds. Returns its output.
    pub async fn insist(&self, line: &str) -> anyhow::Result<String> {
        let began = Instant::now();
        loop {
            let reply = self.ask(line).await?;
            if reply.is_success() {
                return Ok(reply.output);
            }
            ensure!(began.elapsed() < STEP_MAX, "`synod {line}` keeps failing: {}", reply.errors);
            sleep(RETRY).await;
        }
    }

    /// `synod snapshot restore` for a member, with the flags that it will be started with.
    pub fn restore(&self, snapshot: &Path, one: usize) -> Command {
        let mut command = self.program(["snapshot", "restore"]);
        command.arg(snapshot).args(self.cluster.members[one].flags(&self.founding()));
        command
    }
}

/// Runs a command, which may fail but must neither hang nor panic.
pub async fn run(mut command: Command) -> anyhow::Result<Reply> {
    let ended = timeout(COMMAND_MAX, command.output()).await;
    let output = ended.with_context(|| format!("{:?} hangs", command.as_std()))??;
    let errors = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    ensure!(!errors.contains("panicked at"), "{:?} has panicked: {errors}", command.as_std());
    Ok(Reply {
        code: output.status.code().with_context(|| format!("{:?} was killed", command.as_std()))?,
        output: String::from_utf8_lossy(&output.stdout).into_owned(),
        errors,
    })
}
