//! [`Processes`]: the child processes of a live run.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use synod_machine::NodeId;
use synod_sim::Encoded;
use synod_sim::live::{Host, Launch};
use synod_trial::{Child, Signal};
use tempfile::TempDir;

use crate::channel::{self, DATAGRAM_BYTES_MAX, Datagram, Frame, Welcome, read_frame, write_frame};

/// A process that has not opened its log by then has failed.
const START_MAX: Duration = Duration::from_secs(60);
/// How often a silent run looks for processes that have ended.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The host of a [live run](synod_sim::live). Its processes are copies of this program, on loopback
/// addresses and with their data in a temporary directory. Dropping it removes all of that.
#[derive(Debug)]
pub struct Processes {
    arguments: Vec<String>,
    scenario: String,
    secret: [u8; 32],
    children: BTreeMap<NodeId, Process>,
    socket: UnixDatagram,
    /// A report, or none for the end of a killed process. The run's limit on records bounds them.
    reports: mpsc::Receiver<Option<Encoded>>,
    /// The last field, so that the processes end first.
    folder: TempDir,
}

#[derive(Debug)]
struct Process {
    child: Child,
    address: Option<SocketAddr>,
    /// A thread writes the frames, because a paused process does not read them.
    frames: mpsc::Sender<Frame>,
}

impl Processes {
    /// A host that starts this program with `arguments`, which must make it call
    /// [`guest`](crate::guest). That function gets `scenario`.
    ///
    /// # Errors
    /// When the temporary directory or its socket cannot be created.
    pub fn new(arguments: &[&str], scenario: String) -> io::Result<Processes> {
        let folder = tempfile::Builder::new().prefix("synod-live-").tempdir()?;
        let path = channel::reports_path(folder.path());
        let (receiver, socket) = (UnixDatagram::bind(&path)?, UnixDatagram::unbound()?);
        socket.connect(path)?;
        let (sender, reports) = mpsc::channel();
        std::thread::Builder::new().spawn(move || collect(&receiver, &sender))?;
        let random = ring::rand::generate(&ring::rand::SystemRandom::new());
        let secret = random.map_err(|_| io::Error::other("the system has no random numbers"))?.expose();
        let arguments = arguments.iter().map(ToString::to_string).collect();
        Ok(Processes { arguments, scenario, secret, children: BTreeMap::new(), socket, reports, folder })
    }

    fn start(&self, launch: Launch) -> io::Result<Process> {
        let (ours, theirs) = UnixStream::pair()?;
        // In a group of its own, a process outlives Ctrl-C, and can remove the run's directory.
        let mut command = Command::new(std::env::current_exe()?);
        let child =
            Child::spawn(command.args(&self.arguments).stdin(OwnedFd::from(theirs)).process_group(0))?;
        // The command has the other end of the socket, which would hide the child's exit.
        drop(command);
        let (frames, queued) = mpsc::channel();
        let mut process = Process { child, address: None, frames };
        let (scenario, folder) = (self.scenario.clone(), self.folder.path().to_owned());
        write_frame(&ours, &Welcome { launch, scenario, folder, secret: self.secret })?;
        ours.set_read_timeout(Some(START_MAX))?;
        process.address = Some(read_frame(&ours)?);
        std::thread::Builder::new()
            .spawn(move || queued.iter().try_for_each(|frame| write_frame(&ours, &frame)))?;
        Ok(process)
    }
}

/// Joins the parts of reports, until the host has ended.
fn collect(socket: &UnixDatagram, reports: &mpsc::Sender<Option<Encoded>>) {
    let (mut buffer, mut parts) = ([0; DATAGRAM_BYTES_MAX], BTreeMap::<NodeId, Vec<u8>>::new());
    loop {
        let length = match socket.recv(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            received => received.unwrap_or(0),
        };
        let report = match Encoded::from(buffer[..length].to_vec()).decode() {
            Some(Datagram::Part(node, part)) => {
                parts.entry(node).or_default().extend(part.bytes());
                continue;
            }
            Some(Datagram::LastPart(node, part)) => {
                Some([&parts.remove(&node).unwrap_or_default(), part.bytes()].concat().into())
            }
            Some(Datagram::Killed(node)) => parts.remove(&node).and(None),
            None => return,
        };
        if reports.send(report).is_err() {
            return;
        }
    }
}

const NO_REPORTS: &str = "the reports of the processes cannot be read";

impl Host for Processes {
    fn clock(&self) -> Duration {
        channel::clock()
    }

    fn spawn(&mut self, launch: Launch) -> Result<(), String> {
        let node = launch.node();
        let new =
            self.start(launch).map_err(|error| format!("cannot start the process of {node}: {error}"))?;
        // Each process takes a free port, because another program may have taken its last one.
        for (peer, other) in &self.children {
            other.introduce(node, &new);
            new.introduce(*peer, other);
        }
        self.children.insert(node, new);
        Ok(())
    }

    fn order(&mut self, node: NodeId, order: Encoded) {
        // `next` reports a process that has ended.
        self.children.get(&node).inspect(|process| drop(process.frames.send(Frame::Order(order))));
    }

    fn pause(&mut self, node: NodeId, is_paused: bool) -> Result<(), String> {
        let Some(process) = self.children.get(&node) else { return Ok(()) };
        let signal = if is_paused { Signal::STOP } else { Signal::CONT };
        process.child.signal(signal).map_err(|error| format!("cannot signal {node}: {error}"))
    }

    fn kill(&mut self, node: NodeId) -> Result<Vec<Encoded>, String> {
        self.children.remove(&node);
        channel::send(&self.socket, &Datagram::Killed(node)).map_err(|_| NO_REPORTS)?;
        Ok(self.reports.iter().map_while(|report| report).collect())
    }

    fn wipe(&mut self, node: NodeId) -> Result<(), String> {
        match std::fs::remove_dir_all(channel::data_path(self.folder.path(), node)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot wipe {node}: {error}"))
            }
            _ => Ok(()),
        }
    }

    fn next(&mut self, until: Duration) -> Result<Option<Encoded>, String> {
        loop {
            match self.reports.recv_timeout(until.saturating_sub(self.clock()).min(LOOK_EVERY)) {
                Ok(report) => return Ok(report),
                Err(RecvTimeoutError::Disconnected) => return Err(NO_REPORTS.to_owned()),
                Err(RecvTimeoutError::Timeout) => {}
            }
            for (node, process) in &mut self.children {
                if let Ok(Some(status)) = process.child.try_wait() {
                    // Its last report may explain that, and may still be on its way.
                    let last = self.reports.recv_timeout(LOOK_EVERY);
                    return last.map_err(|_| format!("the process of {node} has ended by itself ({status})"));
                }
            }
            if self.clock() >= until {
                return Ok(None);
            }
        }
    }
}

impl Process {
    fn introduce(&self, peer: NodeId, other: &Process) {
        // `next` reports a process that has ended.
        other.address.inspect(|address| drop(self.frames.send(Frame::Peer(peer, *address))));
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        // An empty datagram ends the thread that collects reports.
        self.children.clear();
        let _ = self.socket.send(&[]);
    }
}
