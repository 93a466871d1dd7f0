//! A running member: its threads, its tasks, and their start and end.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use synod_database::change::Change;
use synod_database::guard::Condition;
use synod_database::node::{Command, Message, Node, NodeConfig, Reply, Write};
use synod_database::replica::{Replica, last_entry};
use synod_database::{Attributes, GroupConfig, raft};
use synod_datadir::lives::LivesFile;
use synod_datadir::membership::Membership;
use synod_datadir::outcomes::OutcomesFile;
use synod_datadir::unlisted::UnlistedFile;
use synod_datadir::{DataDir, Engine, MemberConfig, StartError, founding, panic_text, records_of};
use synod_machine::{NodeId, Ticket};
use synod_storage::Progress;
use synod_storage::kv::FjallViews;
use synod_storage::wal::Log;
use synod_transport::{Delivery, Homes, Introduction, ListenOptions, Timeouts, TlsOptions, Transport};
use tokio::runtime::Handle;

use super::background::catch_panic;
use super::handle::{MemberHandle, answer_questions};
use super::join;
use super::options::MemberOptions;
use super::state::freshness::{self, Freshness};
use super::state::inputs::CoreInput;
use super::state::members::Members;
use super::state::moving::Moving;
use super::state::shards::Shards;
use super::state::{Shared, SharedParts};
use super::tasks::admission::{self, Admission};
use super::tasks::{history, leader_log, maintenance, members, moving, recovery, store_format, survey};
use super::threads::apply::{Applier, Reporter};
use super::threads::core::Core;
use super::threads::disk::Disk;
use super::threads::scrub::{self, SCRUB_BYTES_PER_SECOND};
use super::threads::space;
use super::watchdog::Watchdog;
use crate::accounting::Accounts;
use crate::member_api::{Consistency, RequestError};
use crate::metrics::Metrics;

/// The default of [`MemberOptions::persist_timeout`].
const PERSIST_TIMEOUT: Duration = Duration::from_secs(1);
/// Heartbeats of a leader at rest within an election timeout. They are few because each wakes every
/// member.
const HEARTBEATS_AT_REST: u32 = 4;
/// How long the leader collects entries before it sends them to an observer for which nobody waits.
const OBSERVER_DELAY: Duration = Duration::from_millis(10);
/// The wait before a member's name and URLs are published again.
const PUBLISH_RETRY: Duration = Duration::from_millis(500);

/// A running member. The API uses its [`Member::handle`].
///
/// [`Member::stop`] ends it in good order. Dropping it ends it at once, as a crash would, and waits
/// for its threads.
pub struct Member {
    config: Arc<MemberConfig>,
    shared: Arc<Shared>,
    transport: Arc<Transport>,
    threads: Threads,
    persist_timeout: Duration,
}

/// Dropping this ends the threads. Nothing more is made durable and no peer is notified, as in a
/// crash. Afterwards the data directory can be opened again.
struct Threads {
    shared: Arc<Shared>,
    /// The core, disk and apply threads, which end when their queues are closed.
    handles: Vec<JoinHandle<()>>,
    monitors: Vec<Monitor>,
}

/// A thread that watches progress, files or free space.
struct Monitor {
    /// The thread ends when this is dropped.
    sender: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl Threads {
    fn join(&mut self) {
        self.shared.stop();
        for handle in self.handles.drain(..) {
            // A panic was reported by `Shared::fail`.
            let _ = handle.join();
        }
    }

    /// Ends the threads, and saves the member's progress for the next start.
    fn end_in_order(mut self) {
        self.join();
        let Shared { lives, freshness, .. } = &*self.shared;
        {
            let mut status = self.shared.raft_status();
            let mut record = lives.record();
            record.committed = record.committed.max(status.last_committed);
            // `stopped_at` promises the next start that this life has shown its clients nothing
            // beyond `record.committed`. A member that has failed, or may still be behind an
            // earlier life, cannot promise that.
            let is_in_order = !freshness.may_be_behind() && self.shared.failure().borrow().is_none();
            record.stopped_at = is_in_order.then_some(status.records_at_close);
            if let Some(note) = &mut status.log_note
                && let Some(records) = record.stopped_at
            {
                note.records = records;
            }
            record.note_log(status.log_note);
        }

        let stopped_at = lives.record().stopped_at;
        let saved = match stopped_at {
            Some(records) => self.shared.outcomes.save_last(records),
            None => self.shared.outcomes.save(),
        };
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot note the outcomes of the last changes");
        }
        if let Err(error) = lives.save() {
            tracing::warn!(%error, "cannot note the orderly stop: the next start is like one after a crash");
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.join();
        // This call is only made for its lock. Another thread may be saving a loss of data for the
        // next start, and the files must stay writable until it has finished.
        self.shared.recovery.must_restart();
        self.shared.lives.close();
        self.shared.outcomes.close();
        // The monitors end after the node's threads, since the watchdog reports a thread that
        // hangs.
        while let Some(Monitor { sender, thread }) = self.monitors.pop() {
            drop(sender);
            // The scrubber waits for requests too, so it does not wait on its channel.
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

/// What the data directory shows about this start of a member.
struct StartKind {
    /// Whether it is the first start, and the store is empty.
    is_new: bool,
    /// Whether it is the first start, and founds a cluster instead of joining one.
    is_founding: bool,
}

impl StartKind {
    fn of(saved: &[Write], replica: &Replica<Engine>, membership: &Membership) -> StartKind {
        // Each start writes a `Boot` to the log. An empty store alone does not prove that the
        // member is new: that of an older version may be empty too, if all its entries are still in
        // the log.
        let has_started_before = saved.iter().any(|write| matches!(write, Write::Boot { .. }));
        if has_started_before {
            return StartKind { is_new: false, is_founding: false };
        }
        // A first start founds a cluster if the store came with data, as after a restore, or if the
        // list of members has never changed. A member that joins has an empty store and a changed
        // list.
        let is_store_empty = replica.point().index.0 == 0;
        StartKind { is_new: is_store_empty, is_founding: !is_store_empty || membership.index == 0 }
    }
}

impl Member {
    /// Starts a member. The order matters:
    /// 1. The data directory is checked. A member that has lost data must not meet a peer as a
    ///    sound one.
    /// 2. Its new life is made durable, and the store's state is published. Both decide which peers
    ///    to admit.
    /// 3. The transport starts. Received messages wait in the core's queue.
    /// 4. The threads start, the core's first: when it ends, it ends the others.
    /// 5. The watchdog and the tasks start, which need the threads.
    ///
    /// # Errors
    /// [`StartError`]; nothing keeps running.
    pub fn start(
        config: MemberConfig,
        metrics: Arc<Metrics>,
        runtime: &Handle,
    ) -> Result<Member, StartError> {
        Member::start_with(config, TlsOptions::default(), metrics, runtime)
    }

    /// As [`Member::start`], with further settings of TLS between peers.
    ///
    /// # Errors
    /// As [`Member::start`].
    pub fn start_with(
        config: MemberConfig,
        tls: TlsOptions,
        metrics: Arc<Metrics>,
        runtime: &Handle,
    ) -> Result<Member, StartError> {
        let options = MemberOptions { peer_tls: tls, ..MemberOptions::default() };
        Member::start_with_options(config, options, metrics, runtime)
    }

    /// As [`Member::start`], with further settings.
    ///
    /// # Errors
    /// As [`Member::start`].
    pub fn start_with_options(
        config: MemberConfig,
        options: MemberOptions,
        metrics: Arc<Metrics>,
        runtime: &Handle,
    ) -> Result<Member, StartError> {
        let config = Arc::new(config);

        // Step 1 of the list at `Member::start`: the data directory, and the node from its content.
        let opened = open_directory(&config, &options, &metrics)?;
        let DataDir { id: directory_id, log, saved, mut replica, views, commit_progress, .. } = opened;
        configure_replica(&mut replica, &views, &options);

        let StartKind { is_new, is_founding } = StartKind::of(&saved, &replica, &opened.membership);
        let convert_after = store_format::at_start(&views, options.store_format, is_new);
        let is_recovering = opened.lives.guard.condition != Condition::Sound;
        let mut node_config = node_config(&config, options.retained_entries_max)?;
        node_config.votes = options.votes;
        node_config.recovers = is_recovering;
        node_config.remnant = opened.remnant;
        let node = Node::new(node_config, opened.boot);

        // Step 2: the new life, and the state that the threads and the API share.
        founding::note_founding(&config, &opened.membership, &saved)?;
        let members = Members::new(&config, opened.membership, &saved, options.learners_max.unwrap_or(1));
        let durable_records = records_of(&log);
        let lives = LivesFile::begin(config.data_dir.join("member"), opened.lives, opened.former_records)?;
        let shared = Arc::new(Shared::new(SharedParts {
            views,
            metrics,
            members,
            lives,
            unlisted: UnlistedFile::open(&config.data_dir),
            shards: Shards::new(options.zone),
            freshness: Freshness::new(opened.may_be_behind || is_recovering),
            moving: Moving::new(options.follow, &config),
            accounts: Accounts::new(options.slow_request, options.slow_apply, options.audit_log),
            outcomes: OutcomesFile::new(&config.data_dir.join("member"), replica.outcomes().clone()),
            etcd_version: options.etcd_version,
        }));
        if let Some(kerberos) = options.kerberos {
            shared.auth.kerberos.get_or_init(|| kerberos);
        }

        shared.store.set_size(replica.usage());
        let reporter = Reporter::new(&replica, &shared);
        shared.recovery.set_recovering(is_recovering);
        publish_log(&shared, &replica, &saved, durable_records);
        publish_replica(&shared, &replica);
        // The member is new until the cluster has the id of this data directory.
        shared.members.set_new(published_home(&shared, &config) != Some(directory_id));

        // Steps 3 to 5: the transport, the threads, the watchdog and the tasks.
        let tls = options.peer_tls;
        let sockets = &options.peer_sockets;
        let transport =
            Arc::new(start_transport(&config, tls.clone(), sockets, directory_id, &shared, runtime)?);
        let threads = Threads { shared: Arc::clone(&shared), handles: Vec::new(), monitors: Vec::new() };
        let persist_timeout = options.persist_timeout.unwrap_or(PERSIST_TIMEOUT);
        let mut member = Member { config, shared, transport, threads, persist_timeout };
        let segment_progress = Arc::clone(log.preparation());
        member.start_threads(node, saved, log, replica, reporter)?;
        member.start_watchdog([segment_progress, commit_progress], runtime)?;
        member.start_scrubber(options.scrub_bytes_per_second.unwrap_or(SCRUB_BYTES_PER_SECOND))?;
        member.start_tasks(directory_id, tls, convert_after, runtime);
        let history_task =
            history::run(member.handle(), options.revision_times, is_founding && !is_recovering);
        member.spawn_task("keeping history", history_task, runtime);
        if opened.may_be_behind && !is_recovering {
            tracing::info!("{}", freshness::BEHIND);
        }
        Ok(member)
    }

    fn start_threads(
        &mut self,
        node: Node,
        saved: Vec<Write>,
        log: Log,
        replica: Replica<Engine>,
        reporter: Reporter,
    ) -> Result<(), StartError> {
        // A ticket is the number of its record in the log.
        let next_ticket = Ticket(log.next_number().0);
        let config = Arc::clone(&self.config);
        let mut core =
            Core::new(node, config, Arc::clone(&self.shared), Arc::clone(&self.transport), next_ticket);
        self.spawn_thread("synod-core", move |shared| {
            core.start(saved);
            drop(shared.core.run(core));
            shared.disk.close();
            shared.apply.close();
            Ok(())
        })?;
        self.spawn_thread("synod-disk", move |shared| {
            // `None` after a panic, which the panicking thread reports.
            let disk = shared.disk.run(Disk::new(log, Arc::clone(shared)));
            disk.map_or(Ok(()), |disk| disk.close())
        })?;
        let data_dir = self.config.data_dir.clone();
        self.spawn_thread("synod-apply", move |shared| {
            drop(shared.apply.run(Applier::new(replica, reporter, Arc::clone(shared), data_dir)));
            Ok(())
        })?;
        let data_dir = self.config.data_dir.clone();
        self.start_monitor("synod-space", move |shared, ended| space::run(&shared.store, &data_dir, ended))
    }

    fn spawn_thread(
        &mut self,
        name: &'static str,
        run: impl FnOnce(&Arc<Shared>) -> Result<(), String> + Send + 'static,
    ) -> Result<(), StartError> {
        self.threads.handles.push(essential_thread(name, &self.shared, run)?);
        Ok(())
    }

    /// `storage` is the progress of the log's and the engine's own threads.
    fn start_watchdog(&mut self, storage: [Arc<Progress>; 2], runtime: &Handle) -> Result<(), StartError> {
        let watchdog = Watchdog::new(self.handle(), storage, runtime.clone());
        self.start_monitor("synod-watch", move |_, ended| watchdog.run(ended))
    }

    fn start_scrubber(&mut self, bytes_per_second: u64) -> Result<(), StartError> {
        let data_dir = self.config.data_dir.clone();
        self.start_monitor("synod-scrub", move |shared, ended| {
            scrub::run(shared, &data_dir, bytes_per_second, ended)
        })
    }

    /// Starts a [`Monitor`]. `run` must return when the sender of its channel is dropped.
    fn start_monitor(
        &mut self,
        name: &'static str,
        run: impl FnOnce(&Shared, &mpsc::Receiver<()>) + Send + 'static,
    ) -> Result<(), StartError> {
        let (sender, ended) = mpsc::channel();
        let thread = essential_thread(name, &self.shared, move |shared| {
            run(shared, &ended);
            Ok(())
        })?;
        self.threads.monitors.push(Monitor { sender, thread });
        Ok(())
    }

    fn start_tasks(
        &self,
        directory_id: u64,
        tls: TlsOptions,
        convert_after: Option<Duration>,
        runtime: &Handle,
    ) {
        let failure = self.transport.failure();
        let shared = Arc::clone(&self.shared);
        self.spawn_task("watching the transport", failure.map(move |reason| shared.fail(reason)), runtime);
        self.spawn_task("checking the founder", join::watch_founder(self.handle(), tls.clone()), runtime);
        self.spawn_task("surveying the members", survey::run(self.handle(), tls), runtime);
        self.spawn_task("publishing the member", publish(self.handle(), directory_id), runtime);
        self.spawn_task("doing maintenance", maintenance::run(self.handle(), convert_after), runtime);
        self.spawn_task("following the members", members::run(self.handle()), runtime);
        self.spawn_task("moving from etcd", moving::run(self.handle()), runtime);
        self.spawn_task("hashing shards", answer_questions(self.handle()), runtime);
        self.spawn_task("noting progress", admission::note_progress(self.handle()), runtime);
        self.spawn_task("following recoveries", recovery::run(self.handle()), runtime);
        self.spawn_task("confirming the state", confirm_state(self.handle()), runtime);
        self.spawn_task("following the leader", leader_log::run(self.handle()), runtime);
    }

    /// Runs an essential task until it ends or the member stops.
    fn spawn_task(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
        runtime: &Handle,
    ) {
        runtime.spawn(self.essential(name, until_stopped(task.boxed(), Arc::clone(&self.shared))));
    }

    /// A handle to this member for its own purposes, which may do everything.
    pub fn handle(&self) -> MemberHandle {
        let transport = Arc::downgrade(&self.transport);
        MemberHandle::for_member(Arc::clone(&self.config), Arc::clone(&self.shared), transport)
    }

    /// Resolves with the reason when the member has failed; never if it is stopped in good order.
    pub fn failure(&self) -> impl Future<Output = String> + Send + 'static {
        let mut failure = self.shared.failure();
        async move {
            let failed = failure.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
            match failed {
                Some(reason) => reason,
                None => std::future::pending().await,
            }
        }
    }

    /// Hands leadership to another member, if this one leads and can reach one.
    pub async fn hand_over(&self) {
        self.handle().hand_over().await;
    }

    /// Makes the store durable, and ends the member.
    pub async fn stop(self) {
        let _ = tokio::time::timeout(self.persist_timeout, self.handle().command(Command::Persist)).await;
        let Member { transport, threads, .. } = self;
        let _ = tokio::task::spawn_blocking(move || threads.end_in_order()).await;
        if let Some(transport) = Arc::into_inner(transport) {
            transport.shutdown().await;
        }
    }

    /// A task without which the member cannot work: if it panics, the member stops.
    pub(crate) fn essential(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> impl Future<Output = ()> + Send + 'static {
        let shared = Arc::clone(&self.shared);
        async move {
            if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
                shared.fail(format!("{name}: {}", panic_text(&*panic)));
            }
        }
    }
}

/// Opens the data directory. Meanwhile the peer port can tell that the member waits for its data.
fn open_directory(
    config: &MemberConfig,
    options: &MemberOptions,
    metrics: &Metrics,
) -> Result<DataDir, StartError> {
    let commit_seconds = metrics.backend_commit_seconds.clone();
    let open = || synod_datadir::open(config, move |took| commit_seconds.observe(took.as_secs_f64()));
    super::early_port::answer_during(config, &options.peer_tls, &options.peer_sockets, open)
}

/// Gives a replica that was just opened, and its store, the options that concern them.
fn configure_replica(replica: &mut Replica<Engine>, views: &FjallViews, options: &MemberOptions) {
    replica.set_zone(options.zone.clone());
    if let Some(bytes) = options.version_cache_bytes {
        replica.set_version_cache_bytes(bytes);
    }
    if let Some(bytes) = options.pinned_bytes {
        views.set_limits(bytes, options.spare_files);
    }
    replica.set_replace_after(options.votes.replace_after);
}

/// Publishes how far the log reaches at the start, and how much of it is applied.
fn publish_log(shared: &Shared, replica: &Replica<Engine>, saved: &[Write], durable_records: u64) {
    shared.update_raft_status(|raft| {
        raft.durable_records = durable_records;
        raft.committed_at_start = replica.point().index;
        // A peer that is being forced may ask before the node's first step.
        raft.last = last_entry(saved);
    });
}

/// The id of the data directory that this member has published to the cluster, as its `home`.
fn published_home(shared: &Shared, config: &MemberConfig) -> Option<u64> {
    shared.members.state().attributes.get(&NodeId(config.member_id)).map(|known| known.home)
}

/// Publishes the state of a replica that was just opened. Later the apply thread does that.
fn publish_replica(shared: &Shared, replica: &Replica<Engine>) {
    shared.store.publish(replica.revision(), replica.compacted());
    shared.alarms.publish(replica);
    shared.auth.publish(replica.auth(), replica.point().index);
    shared.members.publish(replica);
    shared.moving.publish(replica);
}

/// Starts a thread. If it fails or panics, the member stops.
fn essential_thread(
    name: &'static str,
    shared: &Arc<Shared>,
    run: impl FnOnce(&Arc<Shared>) -> Result<(), String> + Send + 'static,
) -> Result<JoinHandle<()>, StartError> {
    let shared = Arc::clone(shared);
    let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
        let reason = match catch_panic(|| run(&shared)) {
            Ok(Ok(())) => return,
            Ok(Err(reason)) => reason,
            Err(panic) => format!("{name}: {panic}"),
        };
        shared.fail(reason);
        shared.disk.close();
        shared.apply.close();
    });
    thread.map_err(StartError::Thread)
}

async fn until_stopped(task: BoxFuture<'static, ()>, shared: Arc<Shared>) {
    tokio::select! {
        () = task => {}
        () = shared.clients.closed() => {}
    }
}

fn node_config(config: &MemberConfig, retained_entries_max: Option<usize>) -> Result<NodeConfig, StartError> {
    let default = raft::Config::default();
    let raft = raft::Config {
        retained_entries_max: retained_entries_max.unwrap_or(default.retained_entries_max),
        heartbeat: config.heartbeat,
        heartbeat_at_rest: Some(config.heartbeat.max(config.election / HEARTBEATS_AT_REST)),
        election_least: config.election,
        election_most: config.election * 2,
        ..default
    };
    raft.validate().map_err(|error| StartError::Config(error.to_string()))?;
    let mut node = NodeConfig::new(NodeId(config.member_id), GroupConfig::new(raft));
    node.observer_delay = OBSERVER_DELAY;
    Ok(node)
}

fn start_transport(
    config: &Arc<MemberConfig>,
    tls: TlsOptions,
    sockets: &ListenOptions,
    directory_id: u64,
    shared: &Arc<Shared>,
    runtime: &Handle,
) -> Result<Transport, StartError> {
    let mut transport =
        synod_transport::Config::new(config.cluster_id, config.member_id, config.listen_peers.clone());
    transport.timeouts = link_timeouts(config.election);
    transport.tls = config.peer_tls.clone();
    transport.tls_options = tls;
    transport.plain_peers = shared.members.plain_peers();
    transport.home = directory_id;
    transport.homes = published_directories(Arc::clone(shared));
    transport.peers = shared.members.peers(config);
    // These handles answer questions at the peer port. They have no transport, since that is only
    // being built.
    let for_introduction = MemberHandle::for_member(Arc::clone(config), Arc::clone(shared), Weak::new());
    let for_documents = for_introduction.clone();
    transport.introduction = Introduction::new(move || for_introduction.introduction().into())
        .with_documents(move |path| for_documents.peer_document(path));

    let greeter = Arc::new(Admission::new(Arc::clone(config), Arc::clone(shared)));
    let shared = Arc::clone(shared);
    let config = Arc::clone(config);
    let admission = Arc::clone(&greeter);
    let deliver = move |delivery| {
        let input = match delivery {
            // Two kinds of frames are not for the node. These guards handle them if they match.
            Delivery::Frame { from, bytes, .. } if admission.receive_progress(from, &bytes) => return,
            Delivery::Frame { from, bytes, .. } if shared.shards.questions.receive(from, &bytes) => return,
            Delivery::Frame { from, bytes, permit } => match Message::decode(bytes) {
                Some(message) => CoreInput::Frame { from: NodeId(from), message, permit },
                None => {
                    tracing::warn!(from = format!("{from:x}"), "dropped a frame that is not of this version");
                    return;
                }
            },
            Delivery::Up { peer } => CoreInput::Link { peer: NodeId(peer), up: true },
            Delivery::Down { peer } => CoreInput::Link { peer: NodeId(peer), up: false },
            Delivery::Disowned { peer } => {
                admission.disowned_by(peer);
                return;
            }
            Delivery::Removed { peer } => {
                let peer = shared.members.state().describe(&config, peer);
                tracing::warn!(peer, "a peer reports that this member was removed");
                shared.members.removal_reported.send_replace(true);
                return;
            }
        };
        shared.submit_batched([input]);
    };
    Ok(Transport::start_listening(transport, sockets, Some(greeter), deliver, runtime)?)
}

/// The timeouts of the links to peers. A follower stands for election as soon as its link to the
/// leader closes. So a link must outlast the longest election timeout, which is twice `election`.
fn link_timeouts(election: Duration) -> Timeouts {
    let usual = Timeouts::default();
    let least = election.saturating_mul(2);
    Timeouts { silence: usual.silence.max(least), frame_stall: usual.frame_stall.max(least), ..usual }
}

/// The ids of the members' data directories, as the members published them.
fn published_directories(shared: Arc<Shared>) -> Homes {
    Homes::new(move |member| shared.members.with_peers(|peers| peers.directory(NodeId(member))))
}

/// Keeps the member's [`Freshness`] up to date, until the member stops. It makes a linearizable
/// read after the start, with each new leader, and after the process was paused.
async fn confirm_state(handle: MemberHandle) {
    let freshness = &handle.shared.freshness;
    let mut leaders = handle.shared.leader.subscribe();
    loop {
        freshness.tick(Instant::now(), freshness::TICK + handle.config.election);
        // This is unrelated to freshness, and only shares the tick.
        handle.shared.shards.past_revisions.note(Instant::now(), handle.shared.store.revision());
        let has_leader = leaders.borrow_and_update().is_some();
        if has_leader && !freshness.is_current() {
            // A successful read confirms the state. A failed one is repeated at the next tick.
            let _ = handle.wait_for(Consistency::Linearizable).await;
        }
        tokio::select! {
            () = crate::ticks::next(freshness::TICK) => {}
            _ = leaders.changed() => {}
        }
    }
}

/// Publishes this member's name and client URLs to the cluster. Retries until that is committed.
async fn publish(handle: MemberHandle, directory_id: u64) {
    let config = Arc::clone(&handle.config);

    let attributes = Attributes {
        member: NodeId(config.member_id),
        home: directory_id,
        name: config.name_of(config.member_id),
        client_urls: config.client_urls.clone(),
    };
    loop {
        match handle.command(Command::Propose(Change::Publish(attributes.clone()))).await {
            Ok(Reply::Completed) => break,
            Err(RequestError::Stopped) => return,
            _ => tokio::time::sleep(PUBLISH_RETRY).await,
        }
    }
    // This node has applied the entry, and all that was committed before it.
    handle.shared.members.set_new(false);
    tracing::info!(
        name = attributes.name,
        urls = attributes.client_urls.join(","),
        "published local member to cluster"
    );
}

#[cfg(test)]
mod tests {
    mod panics;

    use synod_database::node::Message;
    use synod_database::raft::{EntryId, Term};
    use synod_database::{Level, MemberMessage};
    use synod_transport::{Config, PeerAddresses};

    use super::*;
    use crate::engine::PeerMember;

    #[test]
    fn a_silent_link_outlasts_the_election_timeout() {
        assert_eq!(link_timeouts(Duration::from_secs(1)), Timeouts::default());
        let Timeouts { silence, frame_stall, .. } = link_timeouts(Duration::from_secs(10));
        assert_eq!([silence, frame_stall], [Duration::from_secs(20); 2]);
    }

    // Guarantee (node): A real member sends a vote only after the vote is on its disk.
    /// The test plays member 2, and asks member 1 for its vote while that member's disk hangs.
    #[test]
    fn a_vote_leaves_only_when_it_is_durable() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let data = tempfile::tempdir().unwrap();
        let loopback = || vec![([127, 0, 0, 1], 0).into()];
        let (sender, deliveries) = mpsc::channel();
        let deliver = move |delivery| drop(sender.send(delivery));
        let peer = Transport::start(Config::new(7, 2, loopback()), deliver, runtime.handle()).unwrap();
        let urls = [(1, Vec::new()), (2, vec![format!("http://{}", peer.local_addresses()[0])])];
        let members = urls.map(|(id, urls)| PeerMember::at(id, format!("n{id}"), urls)).into();
        let config = MemberConfig {
            listen_peers: loopback(),
            heartbeat: Duration::from_secs(1),
            election: Duration::from_secs(600),
            snapshot_entries: 100,
            cache_bytes: 1 << 20,
            ..MemberConfig::of_directory(data.path().to_owned(), 7, 1, members)
        };
        let member = Member::start(config, Arc::default(), runtime.handle()).unwrap();
        peer.set_peers([PeerAddresses {
            id: 1,
            addresses: vec![member.transport.local_addresses()[0].into()],
        }]);

        let deadline = Instant::now() + Duration::from_secs(60);
        let next = || deliveries.recv_timeout(deadline - Instant::now()).expect("a delivery");
        // The member's first message shows that the record of its start is durable.
        let mut is_up = false;
        let mut has_started = false;
        while !(is_up && has_started) {
            match next() {
                Delivery::Up { .. } => is_up = true,
                Delivery::Frame { .. } => has_started = true,
                other => panic!("expected a link, found {other:?}"),
            }
        }
        let send = |message: Message| {
            let mut frame = bytes::BytesMut::new();
            message.encode(&mut frame);
            peer.send(1, frame.freeze()).unwrap();
        };
        let next_answer = || loop {
            let Delivery::Frame { bytes, .. } = next() else { continue };
            // The member's timers send other messages at any time.
            if let answer @ (Message::Raft(raft::Message::Voted { .. })
            | Message::Member(MemberMessage::Reads { asks: false, .. })) = Message::decode(bytes).unwrap()
            {
                return answer;
            }
        };

        let hang = member.shared.disk.pause();
        let message =
            raft::Message::Vote { term: Term(5), last: EntryId::default(), pre: false, transfer: true };
        send(Message::Raft(message));
        // The answer to this needs no write. It would follow a vote that had left at once.
        send(Message::Member(MemberMessage::Reads { level: Level::NEWEST, asks: true }));
        let first = next_answer();
        drop(hang);
        assert!(matches!(first, Message::Member(_)), "expected no vote before the sync, found {first:?}");
        let second = next_answer();
        assert!(
            matches!(second, Message::Raft(raft::Message::Voted { granted: true, .. })),
            "expected the vote after the sync, found {second:?}"
        );
    }
}
