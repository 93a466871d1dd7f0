//! [`Config`]: the settings of a node, and the start of its threads.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use synod_machine::{Mono, Never, NoWorker, NodeId, Output, Ticket, Worker};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::disk;
use crate::driver::{Driver, Inputs, Notice, Outputs};
use crate::encoding::Portable;
use crate::error::Error;
use crate::links::Links;
use crate::node::Node;
use crate::packet::Cipher;
use crate::receiver::{Ending, Receiver};
use crate::streams::{self, Dialer};

const SECRET_BYTES_MIN: usize = 16;
/// The most commands that wait for a machine.
const COMMANDS_MAX: usize = 16_384;

/// The settings of a node.
#[derive(Clone)]
#[must_use]
pub struct Config {
    group: String,
    me: NodeId,
    listen: SocketAddr,
    peers: BTreeMap<NodeId, SocketAddr>,
    seeds: BTreeMap<NodeId, SocketAddr>,
    data: Option<PathBuf>,
    secret: Option<Vec<u8>>,
    wall_error: Duration,
    is_reliable: bool,
}

impl Config {
    /// A node of the group with this name. It listens on a free port of the loopback address.
    pub fn new(group: &str, me: NodeId) -> Config {
        let (group, listen) = (group.to_owned(), (Ipv4Addr::LOCALHOST, 0).into());
        let wall_error = Duration::from_millis(500);
        Config {
            group,
            me,
            listen,
            peers: BTreeMap::new(),
            seeds: BTreeMap::new(),
            data: None,
            secret: None,
            wall_error,
            is_reliable: false,
        }
    }

    /// Sets the address for UDP and TCP. Any other than a loopback address needs a secret.
    pub fn listen(self, listen: SocketAddr) -> Config {
        Config { listen, ..self }
    }

    /// Adds the fixed address of another node.
    pub fn peer(mut self, peer: NodeId, address: SocketAddr) -> Config {
        self.peers.insert(peer, address);
        self
    }

    /// Adds the present address of another node, such as the one through which this node joins. It
    /// counts as a learned address, so it is replaced when that node moves.
    pub fn seed(mut self, peer: NodeId, address: SocketAddr) -> Config {
        self.seeds.insert(peer, address);
        self
    }

    /// Sets the directory of the log. Without one, writes count as durable and are discarded.
    pub fn data(self, folder: impl Into<PathBuf>) -> Config {
        Config { data: Some(folder.into()), ..self }
    }

    /// Sets the secret that all nodes of the group share: at least 16 random bytes.
    pub fn secret(self, secret: impl Into<Vec<u8>>) -> Config {
        Config { secret: Some(secret.into()), ..self }
    }

    /// States how far the system's clock may be from the true time. The default is 500 ms.
    pub fn wall_error(self, wall_error: Duration) -> Config {
        Config { wall_error, ..self }
    }

    /// Sends all messages in order and without loss, even if the machine does not need that. A
    /// replicated log is faster so. All nodes of a group must have the same setting.
    pub fn reliable_links(self) -> Config {
        Config { is_reliable: true, ..self }
    }

    /// Starts a machine that has no jobs.
    ///
    /// # Errors
    /// [`Error::Config`], [`Error::Listen`], [`Error::Data`] or [`Error::System`].
    pub fn start<M: Portable<Job = Never>>(self, machine: M) -> Result<Node<M>, Error> {
        self.start_with_worker(machine, NoWorker)
    }

    /// Starts a machine and its worker.
    ///
    /// # Errors
    /// As for [`Config::start`].
    pub fn start_with_worker<M: Portable>(
        self,
        machine: M,
        worker: impl Worker<M> + Send + 'static,
    ) -> Result<Node<M>, Error> {
        self.check(M::NEEDS.stable_storage)?;
        let (listener, socket) = bind(self.listen).map_err(|error| Error::Listen(self.listen, error))?;
        let (log, saved, durable) = match &self.data {
            Some(folder) => disk::open(folder, &self.group, self.me)
                .map(|(log, saved, durable)| (Some((log, folder.clone())), saved, durable))
                .map_err(|error| Error::Data(folder.clone(), error.to_string()))?,
            None => (None, Vec::new(), Ticket(0)),
        };
        let (address, start, ending) = (socket.local_addr()?, Instant::now(), Ending::default());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let entered = runtime.enter();
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let socket = (tokio::net::UdpSocket::from_std(socket)?, address);
        drop(entered);
        let cipher = Cipher::new(self.me, &self.group, self.secret.as_deref());
        let is_reliable = self.is_reliable || M::NEEDS.reliable || M::NEEDS.fifo;
        let mut learned = self.data.as_deref().map(disk::addresses).unwrap_or_default();
        learned.extend(self.seeds);
        let (links, arrivals, dials) =
            Links::new((self.me, cipher, is_reliable), socket, self.peers, learned);

        let ((notices, noticed), (commands, submitted)) =
            (mpsc::unbounded_channel(), mpsc::channel(COMMANDS_MAX));
        let ((disk, requests), (jobs, given)) = (std::sync::mpsc::channel(), std::sync::mpsc::channel());
        let (emitted, events) = Receiver::new(&ending);
        let (notify, counting) = (notices.clone(), Arc::clone(&links));
        let disk_thread = spawn("run-disk", &ending, notices.clone(), move || {
            let synced = |ticket, bytes| drop(notify.send(Notice::Synced(ticket, bytes)));
            match log {
                Some((log, folder)) => {
                    return disk::write(log, &folder, &requests, synced, &counting.monitor)
                        .map_err(|error| error.to_string());
                }
                None => discard(&requests, synced),
            }
            Ok(())
        })?;
        let notify = notices.clone();
        let worker_thread = spawn("run-worker", &ending, notices.clone(), move || {
            work(worker, &given, &notify, start);
            Ok(())
        })?;
        let out = Outputs { links: Arc::clone(&links), disk, jobs, events: emitted };
        let mut inputs = Inputs { notices: noticed, commands: submitted, arrivals };
        let (serving, reason, wall_error) = (Arc::clone(&links), Arc::clone(&ending), self.wall_error);
        let core = thread::Builder::new().name("run-core".to_owned()).spawn(move || {
            // The driver outlives the guard, so that its clients learn why it has ended.
            let mut driver = Driver::new(machine, durable, out, (start, wall_error));
            let run = async {
                tokio::select! {
                    ended = driver.run(saved, &mut inputs) => ended,
                    reason = serve(serving, listener, dials) => Err(reason),
                }
            };
            guard(&reason, || runtime.block_on(run));
        })?;
        let threads = vec![core, disk_thread, worker_thread];
        Ok(Node { address, links, notices, commands, events, ending, threads })
    }

    fn check(&self, needs_disk: bool) -> Result<(), Error> {
        let problem = match self.secret.as_ref().map(Vec::len) {
            Some(found) if found < SECRET_BYTES_MIN => {
                format!("expected a secret of at least {SECRET_BYTES_MIN} bytes, found {found}")
            }
            None if !self.listen.ip().is_loopback() => {
                format!("other hosts can reach {}; give all nodes of the group the same secret", self.listen)
            }
            _ if needs_disk && self.data.is_none() => {
                "this machine needs stable storage; give the node a data directory".to_owned()
            }
            _ => return Ok(()),
        };
        Err(Error::Config(problem))
    }
}

/// Binds one port for TCP and UDP. A port that is free for one may be taken for the other.
fn bind(address: SocketAddr) -> io::Result<(TcpListener, UdpSocket)> {
    let once = || {
        let listener = TcpListener::bind(address)?;
        let socket = UdpSocket::bind(listener.local_addr()?)?;
        listener.set_nonblocking(true)?;
        socket.set_nonblocking(true)?;
        Ok((listener, socket))
    };
    let retries = if address.port() == 0 { 20 } else { 0 };
    (0..retries).fold(once(), |bound, _| bound.or_else(|_: io::Error| once()))
}

/// Runs the tasks of the links. Returns only if one of them has panicked.
async fn serve(
    links: Arc<Links>,
    listener: tokio::net::TcpListener,
    mut dials: mpsc::UnboundedReceiver<NodeId>,
) -> String {
    let mut tasks = JoinSet::new();
    tasks.spawn(Arc::clone(&links).receive_datagrams());
    tasks.spawn(streams::accept(Arc::clone(&links), listener));
    loop {
        tokio::select! {
            Some(peer) = dials.recv() => drop(tasks.spawn(Dialer::run(Arc::clone(&links), peer))),
            ended = tasks.join_next() => if let Some(Err(panic)) = ended {
                return panic.to_string();
            },
        }
    }
}

/// Stands in for the disk of a node that has none.
fn discard(requests: &std::sync::mpsc::Receiver<Vec<disk::Request>>, mut synced: impl FnMut(Ticket, usize)) {
    let writes = requests.iter().flatten().filter_map(|request| match request {
        disk::Request::Write(write) => Some(write.len()),
        disk::Request::Forget(_) | disk::Request::Addresses(_) => None,
    });
    (1..).zip(writes).for_each(|(ticket, bytes)| synced(Ticket(ticket), bytes));
}

fn work<M: Portable>(
    mut worker: impl Worker<M>,
    jobs: &std::sync::mpsc::Receiver<Vec<M::Job>>,
    notices: &mpsc::UnboundedSender<Notice<M>>,
    start: Instant,
) {
    let (now, mut has_more) = (|| Mono::from_start(start.elapsed()), true);
    loop {
        let mut batch: Vec<_> = jobs.try_iter().flatten().collect();
        if batch.is_empty() && !has_more {
            let Ok(next) = jobs.recv() else { return };
            batch = next;
        }
        let (count, mut output) = (batch.len(), Output::default());
        batch.into_iter().for_each(|job| worker.work(now(), job, &mut output));
        has_more = count > 0 || worker.idle(now(), &mut output);
        if notices.send(Notice::Worked(count, output)).is_err() {
            return;
        }
    }
}

/// Starts a thread whose failure stops the node.
fn spawn<M: Portable>(
    name: &str,
    ending: &Ending,
    notices: mpsc::UnboundedSender<Notice<M>>,
    run: impl FnOnce() -> Result<(), String> + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let ending = Arc::clone(ending);
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        guard(&ending, run);
        if let Some(reason) = ending.get() {
            let _ = notices.send(Notice::Failed(reason.clone()));
        }
    })
}

/// Records an error or a panic as the reason for the node's end, unless it has one.
fn guard(ending: &Ending, run: impl FnOnce() -> Result<(), String>) {
    let ended = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        Err(format!("it panicked: {}", text.or(panic.downcast_ref().copied()).unwrap_or("no message")))
    });
    if let Err(reason) = ended {
        let _ = ending.set(reason);
    }
}
