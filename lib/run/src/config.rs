//! [`Config`]: the settings of a node, and the start of its threads.
//!
//! A node has three threads. `run-core` steps the machine (`driver.rs`) and runs the tasks of its
//! links (`links.rs`), `run-disk` writes the log, and `run-worker` does the machine's jobs.
//! They share an `Ending`, in which the first one that fails leaves the reason for the node's end.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use synod_machine::{Mono, Never, NoWorker, NodeId, Output, Ticket, Worker};
use synod_storage::wal::Log;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::disk::{self, OpenedLog};
use crate::driver::{Driver, Inputs, Notice, Outputs};
use crate::encoding::Portable;
use crate::error::Error;
use crate::gate::Gate;
use crate::links::{Links, OpenedLinks, State, Style};
use crate::names::{self, Names};
use crate::node::Node;
use crate::packet::{Cipher, Life, random};
use crate::receiver::{Ending, Receiver};
use crate::streams::{self, Dialer};

const SECRET_BYTES_MIN: usize = 16;
/// The most commands that wait for a machine.
const COMMANDS_MAX: usize = 16_384;
/// How often a node that may listen on any port tries another one, if the port that it got for TCP
/// is taken for UDP.
const BIND_RETRIES_MAX: usize = 20;

/// The settings of a node.
#[derive(Clone)]
#[must_use]
pub struct Config {
    group: String,
    me: NodeId,
    listen: SocketAddr,
    /// The fixed addresses of other nodes.
    peers: BTreeMap<NodeId, SocketAddr>,
    /// The addresses from [`Config::seed`]. Those from [`Config::discover`] are in `names`.
    seeds: BTreeMap<NodeId, SocketAddr>,
    data: Option<PathBuf>,
    secret: Option<Vec<u8>>,
    wall_error: Duration,
    style: Style,
    names: Names,
    guard: synod_guard::Options,
    is_guarded: bool,
}

impl Config {
    /// A node of the group with this name. It listens on a free port of the loopback address.
    pub fn new(group: &str, me: NodeId) -> Config {
        Config {
            group: group.to_owned(),
            me,
            listen: (Ipv4Addr::LOCALHOST, 0).into(),
            peers: BTreeMap::new(),
            seeds: BTreeMap::new(),
            data: None,
            secret: None,
            wall_error: Duration::from_millis(500),
            style: Style::default(),
            names: Names::default(),
            guard: synod_guard::Options::default(),
            is_guarded: false,
        }
    }

    /// A node that draws a new id, and [discovers](Config::discover) the others through these
    /// seeds. It has no past, so it needs no data directory.
    pub fn anonymous(group: &str, seeds: impl IntoIterator<Item = impl ToString>) -> Config {
        let me = NodeId(u64::from_le_bytes(random()) >> 1);
        let names = Names { is_anonymous: true, ..Names::default() };
        Config { names, ..Config::new(group, me) }.discover(seeds)
    }

    /// Sets the id, for a program that finds it [in the data](crate::saved_id) or draws it.
    pub fn with_id(self, me: NodeId) -> Config {
        Config { me, ..self }
    }

    /// The id of the node.
    pub fn id(&self) -> NodeId {
        self.me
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

    /// Adds the address of another node as `HOST:PORT`. The name is resolved again every few
    /// seconds, and need not exist yet.
    pub fn peer_host(mut self, peer: NodeId, address: impl ToString) -> Config {
        self.names.peers.insert(peer, address.to_string());
        self
    }

    /// Adds addresses of the form `HOST:PORT` at which other nodes may run, whatever their ids. For
    /// as long as this node runs, it asks every address of each name, and gives its machine an
    /// `Input::Link` for each answer. All nodes of a group must call this, if only without seeds.
    pub fn discover(mut self, seeds: impl IntoIterator<Item = impl ToString>) -> Config {
        self.names.seeds.extend(seeds.into_iter().map(|seed| seed.to_string()));
        self.style.discovers = true;
        self
    }

    /// Sets the `HOST:PORT` at which the others reach this node, if that is not the source of its
    /// packets, as behind a mapped port. A name is resolved again every few seconds.
    pub fn advertise(mut self, address: impl ToString) -> Config {
        self.names.advertised = Some(address.to_string());
        self
    }

    /// Sets the version of the machine's messages, and the oldest one that it reads. Both are 0 by
    /// default. An older message is dropped with a warning. [`Node::versions`] shows when all peers
    /// have a version, so that its new messages can be used.
    pub fn version(mut self, version: u32, oldest: u32) -> Config {
        self.style.version = version;
        self.style.oldest_version = oldest;
        self
    }

    /// Gives the node a guard, which stops it on an empty, old or foreign disk. A node with a data
    /// directory has one anyway if its machine needs stable storage.
    pub fn guarded(self) -> Config {
        Config { is_guarded: true, ..self }
    }

    /// Names the members of a group that never changes. The guard refuses another list, at a later
    /// start or at a peer. The default is the machine's `fixed_members`.
    pub fn members(mut self, members: impl IntoIterator<Item = NodeId>) -> Config {
        self.guard.members = Some(members.into_iter().collect::<BTreeSet<_>>());
        self.guarded()
    }

    /// Makes a node on an empty directory wait until it has met all [members](Config::members).
    /// Without this, it can begin a second group together with members that have never met it.
    pub fn found_unanimously(mut self) -> Config {
        self.guard.is_unanimous = true;
        self.guarded()
    }

    /// Lets the node take over its id on an empty or old disk. The node that it replaces stops.
    /// This is only for a machine that mends a loss of its data: Paxos and Raft do not.
    pub fn takes_over(mut self) -> Config {
        self.guard.takes_over = true;
        self.guarded()
    }

    /// As [`Config::takes_over`], even if another disk has replaced this one. This undoes a start
    /// on a volume that was not mounted. It is meant for one start, or two disks would take turns.
    pub fn reclaim(mut self) -> Config {
        self.guard.reclaims = true;
        self.takes_over()
    }

    /// Sets the directory of the log. Without one, writes count as durable and are discarded. A
    /// node that returns on an empty directory is [stopped](Config::guarded), unless it
    /// [takes over](Config::takes_over).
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
    pub fn reliable_links(mut self) -> Config {
        self.style.is_reliable = true;
        self
    }

    /// As [`Config::reliable_links`], but drops the messages for a node that cannot be reached.
    pub fn ordered_links(mut self) -> Config {
        self.style.is_ordered = true;
        self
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
        mut self,
        machine: M,
        worker: impl Worker<M> + Send + 'static,
    ) -> Result<Node<M>, Error> {
        self.meet_needs_of(&machine);
        self.check()?;
        let (listener, socket) = bind(self.listen).map_err(|error| Error::Listen(self.listen, error))?;
        let (log, saved, durable) = match &self.data {
            Some(folder) => {
                let opened = disk::open(folder, &self.group, self.me);
                let OpenedLog { log, saved, durable } =
                    opened.map_err(|error| Error::Data(folder.clone(), error.to_string()))?;
                (Some((log, folder.clone())), saved, durable)
            }
            None => (None, Vec::new(), Ticket(0)),
        };

        let address = socket.local_addr()?;
        let start = Instant::now();
        let ending = Ending::default();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        // Tokio's sockets can only be made within a runtime.
        let entered = runtime.enter();
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let socket = tokio::net::UdpSocket::from_std(socket)?;
        drop(entered);
        let OpenedLinks { links, arrivals, dials } = self.open_links(socket, address, durable)?;

        // The driver gets notices from the other threads and commands from the handle. It sends
        // requests to the disk, jobs to the worker, and events to the handle.
        let (notices, notice_receiver) = mpsc::unbounded_channel();
        let (commands, command_receiver) = mpsc::channel(COMMANDS_MAX);
        let (disk, request_receiver) = std::sync::mpsc::channel();
        let (jobs, job_receiver) = std::sync::mpsc::channel();
        let (event_sender, events) = Receiver::new(&ending);

        let disk_thread = spawn_disk_thread(log, request_receiver, &links, &notices, &ending)?;
        let worker_notices = notices.clone();
        let worker_thread = spawn("run-worker", &ending, notices.clone(), move || {
            work(worker, &job_receiver, &worker_notices, start);
            Ok(())
        })?;

        let out = Outputs { links: Arc::clone(&links), disk, jobs, events: event_sender };
        let mut inputs = Inputs { notices: notice_receiver, commands: command_receiver, arrivals };
        let core_links = Arc::clone(&links);
        let core_ending = Arc::clone(&ending);
        let Config { names, wall_error, .. } = self;
        let core = thread::Builder::new().name("run-core".to_owned()).spawn(move || {
            // Dropping the driver closes the channels to its clients. It must outlive
            // `record_failure`, so that they find the reason for the end when that happens.
            let mut driver = Driver::new(machine, durable, out, start, wall_error);
            let run = async {
                tokio::select! {
                    ended = driver.run(saved, &mut inputs) => ended,
                    reason = serve(Arc::clone(&core_links), listener, dials, names) => Err(reason),
                }
            };
            record_failure(&core_ending, || runtime.block_on(run));
            runtime.block_on(async {
                if let Some(gate) = &core_links.gate {
                    gate.save(&core_links.monitor).await;
                }
            });
            // A name server that does not answer must not hold up the end.
            runtime.shutdown_background();
        })?;
        let threads = vec![core, disk_thread, worker_thread];
        Ok(Node { address, links, notices, commands, events, ending, threads })
    }

    /// Switches on the guard and the kind of links that the machine needs.
    fn meet_needs_of<M: Portable>(&mut self, machine: &M) {
        if M::NEEDS.stable_storage && !self.names.is_anonymous {
            self.is_guarded = true;
        }
        if self.guard.members.is_none() {
            self.guard.members = machine.fixed_members();
        }
        if M::NEEDS.reliable || M::NEEDS.fifo {
            self.style.is_reliable = true;
        }
        if self.style.is_reliable {
            self.style.is_ordered = true;
        }
    }

    /// Begins a life of the node, whose log is open and durable up to `durable`.
    fn open_links(
        &self,
        socket: tokio::net::UdpSocket,
        address: SocketAddr,
        durable: Ticket,
    ) -> Result<OpenedLinks, Error> {
        let cipher = Cipher::new(self.me, &self.group, self.secret.as_deref());
        let life = Life::from_le_bytes(random());
        // The gate is the node's guard together with its file. Its error is returned only at the
        // end, so a wrong advertised address is reported first.
        let gate = match &self.data {
            Some(folder) if self.is_guarded => Gate::open(folder, self.me, &self.guard, life, durable)
                .map(Some)
                .map_err(|problem| Error::Data(folder.clone(), problem)),
            _ => Ok(None),
        };

        let mut learned = self.data.as_deref().map(disk::addresses).unwrap_or_default();
        learned.extend(&self.seeds);
        let advertised = self.names.advertised(address).map_err(Error::Config)?;
        let state = State {
            configured: self.peers.clone(),
            seeds: self.seeds.clone(),
            has_learned: !learned.is_empty(),
            learned,
            advertised,
            ..State::default()
        };
        Ok(Links::open(self.me, life, cipher, socket, address, self.style, gate?, state))
    }

    fn check(&self) -> Result<(), Error> {
        self.names.check().map_err(Error::Config)?;
        let problem = match self.secret.as_ref().map(Vec::len) {
            Some(found) if found < SECRET_BYTES_MIN => {
                format!("expected a secret of at least {SECRET_BYTES_MIN} bytes, found {found}")
            }
            None if !self.listen.ip().is_loopback() => {
                format!("other hosts can reach {}; give all nodes of the group the same secret", self.listen)
            }
            _ if self.is_guarded && self.data.is_none() => {
                "this machine needs stable storage; give the node a data directory".to_owned()
            }
            _ if self.names.is_anonymous && self.data.is_some() => {
                "an anonymous node cannot use its data again; give it no data directory".to_owned()
            }
            _ if self.guard.is_unanimous && self.guard.members.is_none() => {
                "a unanimous founding needs the list of members".to_owned()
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
    let retries = if address.port() == 0 { BIND_RETRIES_MAX } else { 0 };
    for _ in 0..retries {
        if let Ok(bound) = once() {
            return Ok(bound);
        }
    }
    once()
}

/// Runs the tasks of the links. Returns only if the guard stops the node, or a task has panicked.
/// The result is the reason.
async fn serve(
    links: Arc<Links>,
    listener: tokio::net::TcpListener,
    mut dials: mpsc::UnboundedReceiver<NodeId>,
    names: Names,
) -> String {
    let mut tasks = JoinSet::new();
    tasks.spawn(Arc::clone(&links).receive_datagrams());
    tasks.spawn(streams::accept(Arc::clone(&links), listener));
    tasks.spawn(names::follow(Arc::clone(&links), names));
    let known: Vec<NodeId> = {
        let state = links.state();
        state.configured.keys().chain(state.learned.keys()).copied().collect()
    };
    for peer in known {
        links.greet(peer);
    }
    let mut refusal = pin!(async {
        match &links.gate {
            Some(gate) => gate.watch(&links.monitor).await,
            None => std::future::pending().await,
        }
    });
    loop {
        tokio::select! {
            reason = &mut refusal => return reason,
            Some(peer) = dials.recv() => {
                tasks.spawn(Dialer::run(Arc::clone(&links), peer));
            }
            ended = tasks.join_next() => if let Some(Err(panic)) = ended {
                return panic.to_string();
            },
        }
    }
}

/// Starts the thread that writes the log. `log` comes with its folder, and is `None` for a node
/// without a data directory.
fn spawn_disk_thread<M: Portable>(
    log: Option<(Log, PathBuf)>,
    requests: std::sync::mpsc::Receiver<Vec<disk::Request>>,
    links: &Arc<Links>,
    notices: &mpsc::UnboundedSender<Notice<M>>,
    ending: &Ending,
) -> io::Result<JoinHandle<()>> {
    let disk_notices = notices.clone();
    let links = Arc::clone(links);
    spawn("run-disk", ending, notices.clone(), move || {
        let synced = |ticket, bytes| {
            // Without a receiver the node is stopping.
            let _ = disk_notices.send(Notice::Synced(ticket, bytes));
        };
        let Some((log, folder)) = log else {
            discard(&requests, synced);
            return Ok(());
        };
        disk::write(log, &folder, &requests, synced, &links.monitor).map_err(|error| error.to_string())
    })
}

/// Stands in for the disk of a node that has none. It reports each write as durable at once.
fn discard(requests: &std::sync::mpsc::Receiver<Vec<disk::Request>>, mut synced: impl FnMut(Ticket, usize)) {
    let writes = requests.iter().flatten().filter_map(|request| match request {
        disk::Request::Write(write) => Some(write.len()),
        disk::Request::Forget(_) | disk::Request::Addresses(_) => None,
    });
    for (ticket, bytes) in (1..).zip(writes) {
        synced(Ticket(ticket), bytes);
    }
}

/// The worker's thread. It does the jobs in batches, and background work while no job waits.
fn work<M: Portable>(
    mut worker: impl Worker<M>,
    jobs: &std::sync::mpsc::Receiver<Vec<M::Job>>,
    notices: &mpsc::UnboundedSender<Notice<M>>,
    start: Instant,
) {
    let now = || Mono::from_start(start.elapsed());
    let mut may_have_idle_work = true;
    loop {
        let mut batch: Vec<_> = jobs.try_iter().flatten().collect();
        if batch.is_empty() && !may_have_idle_work {
            let Ok(next) = jobs.recv() else { return };
            batch = next;
        }

        let count = batch.len();
        let mut output = Output::default();
        for job in batch {
            worker.work(now(), job, &mut output);
        }
        if count == 0 {
            may_have_idle_work = worker.idle(now(), &mut output);
        } else {
            // The jobs may have left background work, so the worker is asked before the thread
            // sleeps.
            may_have_idle_work = true;
        }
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
        record_failure(&ending, run);
        if let Some(reason) = ending.get() {
            let _ = notices.send(Notice::Failed(reason.clone()));
        }
    })
}

/// Calls `run`. Its error or panic becomes the reason for the node's end, unless there is one.
fn record_failure(ending: &Ending, run: impl FnOnce() -> Result<(), String>) {
    let ended = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref().copied()).unwrap_or("no message");
        Err(format!("it panicked: {text}"))
    });
    if let Err(reason) = ended {
        let _ = ending.set(reason);
    }
}
