//! Real clusters for end-to-end tests: server processes that are started, killed and paused.
//!
//! Synod's `serve` takes etcd's flags, so the same code runs Debian's etcd: as the oracle beside
//! Synod, and to try the tests themselves on a known server.
//!
//! # Cleaning up
//! Nothing is left behind unless a test fails; then the directory with data and logs is kept and
//! its path printed. Where the machine has `setpriv`, processes are started through `setpriv
//! --pdeathsig`, so that they die even if the test is killed. Elsewhere they die when their
//! [`Process`] is dropped. The kernel sends that signal when the *thread* that started the process
//! ends, so members are started from the main thread only.
//!
//! # Ports
//! A member that is restarted needs its ports again. They are below the range of outgoing
//! connections, one of which could otherwise take such a port in the meantime.

pub mod api;
mod connection;
mod memory;
mod process;
mod program;

use std::ffi::OsString;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use synod_testing::free_ports;

pub use connection::{Connection, Login, Token, leader};
pub use memory::MemoryLimit;
pub use process::{Process, Resource, Signal};
pub use program::{Program, ServerKind};

/// How long a member may take to become ready. Far more than it should need, since a machine that
/// also compiles is slow.
pub const READY_WAIT_MAX: Duration = Duration::from_secs(30);
/// Interval between two checks of a condition.
pub const POLL: Duration = Duration::from_millis(20);
/// A member logs this when it serves clients; supervisors of etcd wait for it.
const READY_LINE: &str = "ready to serve client requests";

/// Where a member runs and can be reached.
#[derive(Clone, Debug)]
pub struct Place {
    /// The address for clients.
    pub client: SocketAddr,
    /// The address for other members.
    pub peer: SocketAddr,
    /// The advertised peer address, if a proxy is in between.
    pub advertised_peer: Option<SocketAddr>,
    /// `peer` and `advertised_peer` after a move.
    pub other_peer: Option<(SocketAddr, Option<SocketAddr>)>,
    /// The network namespace to run in, if not this program's own.
    pub namespace: Option<String>,
}

impl Place {
    /// Places on the loopback interface.
    pub fn on_loopback(count: usize) -> anyhow::Result<Vec<Self>> {
        let ports = free_ports(count * 2)?;
        let address = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        Ok(ports.chunks_exact(2).map(|pair| Self::at(address(pair[0]), address(pair[1]))).collect())
    }

    /// A place in this program's own network namespace.
    pub fn at(client: SocketAddr, peer: SocketAddr) -> Self {
        Self { client, peer, advertised_peer: None, other_peer: None, namespace: None }
    }

    /// Moves the peer port to its other address, if it has one. The next move is back.
    pub fn move_peer(&mut self) {
        if let Some((peer, advertised_peer)) = &mut self.other_peer {
            std::mem::swap(peer, &mut self.peer);
            std::mem::swap(advertised_peer, &mut self.advertised_peer);
        }
    }

    /// The advertised peer URL.
    pub fn peer_url(&self) -> String {
        format!("http://{}", self.advertised_peer.unwrap_or(self.peer))
    }
}

/// One member: a place, a data directory, a log, and a process while it runs.
#[derive(Debug)]
pub struct Member {
    pub name: String,
    pub place: Place,
    pub data: PathBuf,
    /// Every start appends to it.
    pub log: PathBuf,
    pub process: Option<Process>,
    /// The program of the next start.
    pub program: Program,
    /// Arguments besides those of all members.
    pub arguments: Vec<OsString>,
    /// How it came into the cluster; known from its first start on.
    pub origin: Option<Origin>,
    /// Whether the cluster has it as a member. One that has left, or is yet to join, is not started
    /// with the others.
    pub is_member: bool,
    paused: bool,
    /// Where the current process's output begins in the log.
    log_start: u64,
}

/// The flags with which a member founded or joined its cluster. It keeps them at later starts, as a
/// unit file does.
#[derive(Clone, Debug)]
pub struct Origin {
    pub initial_cluster: String,
    /// Whether it joined a running cluster.
    pub joined: bool,
}

#[derive(Debug)]
pub struct Cluster {
    token: String,
    /// Command prefix that runs the program, and arguments added to its own.
    wrapper: Vec<OsString>,
    extra_arguments: Vec<OsString>,
    pub members: Vec<Member>,
}

impl Cluster {
    /// Creates a cluster without starting its members. Data and logs go below `directory`.
    pub fn new(program: Program, directory: &Path, places: Vec<Place>) -> anyhow::Result<Self> {
        let mut members = Vec::new();
        for (index, place) in places.into_iter().enumerate() {
            let name = format!("m{}", index + 1);
            let data = directory.join(&name);
            std::fs::create_dir_all(directory).context("the cluster's directory cannot be made")?;
            let log = directory.join(format!("{name}.log"));
            let program = program.clone();
            members.push(Member {
                name,
                place,
                data,
                log,
                process: None,
                program,
                arguments: Vec::new(),
                origin: None,
                is_member: true,
                paused: false,
                log_start: 0,
            });
        }
        let token = format!("xtask-{}", std::process::id());
        Ok(Self { token, wrapper: Vec::new(), extra_arguments: Vec::new(), members })
    }

    /// Members that are started from now on run under this limit, together.
    pub fn limit_memory(&mut self, limit: &MemoryLimit) {
        self.wrapper = limit.words();
    }

    /// Members that are started from now on run with this command prefix.
    pub fn set_wrapper(&mut self, words: &[&str]) {
        self.wrapper = words.iter().map(OsString::from).collect();
    }

    /// Members that are started from now on get these arguments too.
    pub fn add_arguments(&mut self, arguments: &[&str]) {
        self.extra_arguments.extend(arguments.iter().map(OsString::from));
    }

    /// The members' client URLs.
    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(Member::endpoint).collect()
    }

    /// The value of `--initial-cluster` with which the present members would found a cluster.
    pub fn initial_cluster(&self) -> String {
        let founders = self.members.iter().filter(|member| member.is_member);
        let founders: Vec<String> =
            founders.map(|member| format!("{}={}", member.name, member.place.peer_url())).collect();
        founders.join(",")
    }

    /// The flags that describe a member, as `snapshot restore` takes them.
    pub fn flags(&self, index: usize, origin: &Origin) -> Vec<OsString> {
        Program::flags(&self.members[index], origin, &self.token)
    }

    /// Starts a member, and does not wait until it is ready.
    pub fn start(&mut self, index: usize) -> anyhow::Result<()> {
        let founded = Origin { initial_cluster: self.initial_cluster(), joined: false };
        let member = &mut self.members[index];
        let origin = member.origin.get_or_insert(founded).clone();
        let mut arguments = member.program.serve_arguments(member, &origin, &self.token);
        arguments.extend(self.extra_arguments.iter().chain(&member.arguments).cloned());
        if member.process.is_some() {
            bail!("{} runs already", member.name);
        }
        member.log_start = std::fs::metadata(&member.log).map_or(0, |metadata| metadata.len());
        let namespace = member.place.namespace.as_deref();
        let process =
            Process::start(member.program.path(), &arguments, namespace, &self.wrapper, &member.log)
                .with_context(|| format!("{} cannot be started", member.name))?;
        member.process = Some(process);
        member.paused = false;
        Ok(())
    }

    /// Starts all members and waits until they are ready. Returns how long that took.
    pub fn start_all(&mut self) -> anyhow::Result<Duration> {
        let began = Instant::now();
        for index in self.present() {
            self.start(index)?;
        }
        self.wait_until_ready()?;
        Ok(began.elapsed())
    }

    /// Waits until all running members are ready.
    pub fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let began = Instant::now();
        while !self.all_ready()? {
            if began.elapsed() > READY_WAIT_MAX {
                bail!("the members did not serve clients within {READY_WAIT_MAX:?}; {}", self.log_tails());
            }
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Whether all running members are ready.
    fn all_ready(&mut self) -> anyhow::Result<bool> {
        self.check_alive()?;
        Ok(self.members.iter().filter(|member| member.process.is_some()).all(Member::is_ready))
    }

    /// Fails if a process has exited by itself.
    pub fn check_alive(&mut self) -> anyhow::Result<()> {
        for member in &mut self.members {
            if let Some(process) = &mut member.process
                && let Some(status) = process.exit_status()
            {
                bail!("{} ended by itself with {status}; {}", member.name, member.log_tail());
            }
        }
        Ok(())
    }

    /// The members that the cluster has.
    pub fn present(&self) -> Vec<usize> {
        self.indices(|member| member.is_member)
    }

    /// Members with a process that is not paused.
    pub fn running(&self) -> Vec<usize> {
        self.indices(|member| member.is_member && member.process.is_some() && !member.paused)
    }

    /// Members without a process.
    pub fn down(&self) -> Vec<usize> {
        self.indices(|member| member.is_member && member.process.is_none())
    }

    pub fn paused(&self) -> Vec<usize> {
        self.indices(|member| member.paused)
    }

    /// The last lines of all logs, for error messages.
    pub fn log_tails(&self) -> String {
        self.members.iter().map(Member::log_tail).collect::<Vec<_>>().join("\n")
    }

    fn indices(&self, wanted: impl Fn(&Member) -> bool) -> Vec<usize> {
        (0..self.members.len()).filter(|&index| wanted(&self.members[index])).collect()
    }
}

impl Member {
    /// Its client URL.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.place.client)
    }

    /// Whether its current process has logged that it is ready.
    pub fn is_ready(&self) -> bool {
        self.output().contains(READY_LINE)
    }

    /// The output of its current process, or of the last one.
    pub fn output(&self) -> String {
        // It is asked for many times a second, and the log of a long run is large.
        let read = || {
            let (mut log, mut bytes) = (std::fs::File::open(&self.log)?, Vec::new());
            log.seek(SeekFrom::Start(self.log_start))?;
            log.read_to_end(&mut bytes).map(|_| bytes)
        };
        String::from_utf8_lossy(&read().unwrap_or_default()).into_owned()
    }

    /// The last lines of its log, for error messages.
    pub fn log_tail(&self) -> String {
        const LINES_MAX: usize = 12;
        let output = self.output();
        let lines: Vec<&str> = output.lines().collect();
        let tail = lines[lines.len().saturating_sub(LINES_MAX)..].join("\n    ");
        format!("the end of {}:\n    {tail}", self.log.display())
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
        self.paused = false;
    }

    /// Pauses the process with SIGSTOP.
    pub fn pause(&mut self) -> anyhow::Result<()> {
        let process = self.process.as_ref().context("only a running member can be paused")?;
        process.signal(Signal::STOP)?;
        self.paused = true;
        Ok(())
    }

    /// Resumes a paused process.
    pub fn resume(&mut self) -> anyhow::Result<()> {
        if let Some(process) = self.process.as_ref().filter(|_| self.paused) {
            process.signal(Signal::CONT)?;
        }
        self.paused = false;
        Ok(())
    }
}
