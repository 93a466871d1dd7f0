//! Real clusters for end-to-end tests: server processes that are started, killed and paused.
//!
//! Synod's `serve` takes etcd's flags, so the same code runs Debian's etcd: as the oracle beside
//! Synod, and to try the tests themselves on a known server.
//!
//! # Cleaning up
//! A process dies when its [`Process`] is dropped, and also when the test is
//! killed. The kernel does that when the *thread* that started the process ends, so members are
//! started from a thread that outlives them.
//!
//! # Ports
//! A member that is restarted needs its ports again. They are below the range of outgoing
//! connections, one of which could otherwise take such a port in the meantime.

use std::ffi::OsString;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use synod_test_support::{Wait, free_ports};
use tempfile::TempDir;

use crate::process::{Process, Signal};
use crate::program::{Program, ServerKind};

/// How long a member may take to become ready. Far more than it should need, since a machine that
/// also compiles is slow.
pub const READY_WAIT_MAX: Duration = Duration::from_secs(30);
/// Interval between two checks of a condition.
pub const POLL: Duration = Duration::from_millis(20);
/// A member logs this when it serves clients; supervisors of etcd wait for it.
pub const READY_LINE: &str = "ready to serve client requests";

/// The location and the addresses of a member.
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
        Ok(ports.as_chunks::<2>().0.iter().map(|pair| Self::at(address(pair[0]), address(pair[1]))).collect())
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
    /// Its name in the cluster.
    pub name: String,
    /// Its addresses.
    pub place: Place,
    /// The scheme of its client URL.
    pub scheme: &'static str,
    /// Its data directory.
    pub data: PathBuf,
    /// The file to which every start appends its output.
    pub log: PathBuf,
    /// The file that gets the standard error of the next start instead.
    pub stderr: Option<PathBuf>,
    /// Its process, unless it was killed or never started.
    pub process: Option<Process>,
    /// The program of the next start.
    pub program: Program,
    /// Arguments besides those of all members.
    pub arguments: Vec<OsString>,
    /// How it entered the cluster; known from its first start on.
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
    /// The value of `--initial-cluster`.
    pub initial_cluster: String,
    /// Whether it joined a running cluster.
    pub joined: bool,
}

/// The members of a cluster, whether they run or not.
#[derive(Debug)]
pub struct Cluster {
    /// All members, including those that have left or have yet to join.
    pub members: Vec<Member>,
    /// A command prefix with which members are started.
    pub wrapper: Vec<OsString>,
    /// Flags that all members get, separated by spaces.
    pub flags: &'static str,
    /// It is removed after the members are killed.
    _directory: Option<TempDir>,
}

impl Cluster {
    /// Creates a cluster without starting its members. Data and logs go below `directory`.
    pub fn new(program: &Program, directory: &Path, places: Vec<Place>) -> Self {
        let member = |(number, place)| Member {
            name: format!("m{number}"),
            place,
            scheme: "http",
            data: directory.join(format!("m{number}")),
            log: directory.join(format!("m{number}.log")),
            stderr: None,
            process: None,
            program: program.clone(),
            arguments: Vec::new(),
            origin: None,
            is_member: true,
            paused: false,
            log_start: 0,
        };
        Self {
            members: (1_u32..).zip(places).map(member).collect(),
            wrapper: Vec::new(),
            flags: "",
            _directory: None,
        }
    }

    /// Creates a cluster on the loopback interface, in a temporary directory.
    pub fn temporary(program: &Program, members: usize) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("synod-cluster-").tempdir()?;
        let cluster = Self::new(program, directory.path(), Place::on_loopback(members)?);
        Ok(Self { _directory: Some(directory), ..cluster })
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

    /// Starts a member, and does not wait until it is ready.
    pub fn start(&mut self, index: usize) -> anyhow::Result<()> {
        let founded = Origin { initial_cluster: self.initial_cluster(), joined: false };
        let member = &mut self.members[index];
        let origin = member.origin.get_or_insert(founded).clone();
        anyhow::ensure!(member.process.is_none(), "{} runs already", member.name);
        let mut words = Vec::new();
        if let Some(namespace) = &member.place.namespace {
            // Only the network is separate: disks that are mounted or removed later must be
            // visible.
            words.extend(["nsenter".into(), format!("--net=/run/netns/{namespace}").into()]);
        }
        words.extend(self.wrapper.iter().cloned().chain([member.program.path.clone().into()]));
        words.extend((member.program.kind == ServerKind::Synod).then(|| "serve".into()));
        words.extend(member.flags(&origin).into_iter().chain(self.flags.split_whitespace().map(Into::into)));
        words.extend(member.arguments.iter().cloned());
        member.log_start = std::fs::metadata(&member.log).map_or(0, |metadata| metadata.len());
        let stderr = member.stderr.as_ref().unwrap_or(&member.log);
        member.process = Some(Process::start_with_stderr(&words, &member.log, stderr)?);
        member.paused = false;
        Ok(())
    }

    /// Ends a member with a signal, and waits until it has exited. Fails if it does not run, or
    /// still runs after [`READY_WAIT_MAX`].
    pub fn stop(&mut self, index: usize, signal: Signal) -> anyhow::Result<()> {
        let member = &mut self.members[index];
        let process = member.process.as_mut().context("only a running member can be stopped")?;
        process.signal(signal)?;
        if process.wait_for_exit(READY_WAIT_MAX).is_none() {
            return Err(member.error(format!("did not exit within {READY_WAIT_MAX:?}")));
        }
        member.kill();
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
        let is_ready = Wait::up_to(READY_WAIT_MAX).pausing(POLL).until(|| self.all_ready())?;
        if !is_ready {
            bail!("the members did not serve clients within {READY_WAIT_MAX:?}; {}", self.log_tails());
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
            if let Some(status) = member.exit_status() {
                return Err(member.error(format!("ended by itself with {status}")));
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

    /// Members whose process is paused.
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
        format!("{}://{}", self.scheme, self.place.client)
    }

    /// The flags that describe it, as etcd, `synod serve` and `snapshot restore` take them.
    pub fn flags(&self, origin: &Origin) -> Vec<OsString> {
        let flags = [
            format!("--name={}", self.name),
            format!("--data-dir={}", self.data.display()),
            format!("--listen-client-urls={}", self.endpoint()),
            format!("--advertise-client-urls={}", self.endpoint()),
            format!("--listen-peer-urls=http://{}", self.place.peer),
            format!("--initial-advertise-peer-urls={}", self.place.peer_url()),
            format!("--initial-cluster={}", origin.initial_cluster),
            format!("--initial-cluster-token=xtask-{}", std::process::id()),
            format!("--initial-cluster-state={}", if origin.joined { "existing" } else { "new" }),
        ];
        flags.map(OsString::from).into()
    }

    /// The exit status of its process, if it has one that has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.exit_status()
    }

    /// The last line of its output that is not empty.
    pub fn last_line(&self) -> String {
        self.output().trim_end().lines().next_back().unwrap_or_default().trim().to_owned()
    }

    /// An error that consists of its name, the problem, and the end of its log.
    pub fn error(&self, problem: String) -> anyhow::Error {
        anyhow::anyhow!("{} {problem}; {}", self.name, self.log_tail())
    }

    /// Whether its current process has logged that it is ready.
    pub fn is_ready(&self) -> bool {
        self.output().contains(READY_LINE)
    }

    /// The output of its current process, or of the last one.
    pub fn output(&self) -> String {
        // This is called many times a second, and the log of a long run is large.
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
