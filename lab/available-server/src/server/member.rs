//! Starts a node, makes it a member of its group, and stops it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_available::{Command, Config, Refusal, Replica, Reply, Store};
use synod_cli_support::{Exit, Failure, note};
use synod_machine::NodeId;
use synod_storage::kv::{FjallKv, FjallOptions};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::connections;
use super::directory::{Directory, Identity};
use super::routes::Service;
use crate::client::Client;
use crate::protocol::{Stage, Status};
use crate::secret::{ADVICE, Signer, random};

/// How long a new node tries to reach its group, so that all can be started at once.
const JOIN_WAIT_MAX: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);
/// The engine's cache of blocks. The system's page cache is behind it.
const CACHE_BYTES: u64 = 32 << 20;

/// What a node is started with.
pub struct Settings {
    pub data: PathBuf,
    pub listen: SocketAddr,
    pub peer_listen: SocketAddr,
    pub node: Option<NodeId>,
    pub replicas: Option<u8>,
    pub join: Option<String>,
    pub peers: Vec<(NodeId, SocketAddr)>,
    pub secret: Option<Vec<u8>>,
}

/// A node that runs and answers HTTP.
pub struct Member {
    pub id: NodeId,
    pub address: SocketAddr,
    pub service: Arc<Service>,
    seed: Option<Seed>,
    is_new: bool,
    stop: watch::Sender<()>,
    http: JoinHandle<()>,
    directory: Directory,
}

/// The member through which a node joins.
struct Seed {
    status: Status,
    address: SocketAddr,
}

impl Member {
    pub async fn start(settings: Settings) -> Result<Member, Failure> {
        let exposed = [settings.listen, settings.peer_listen].into_iter().find(|at| !at.ip().is_loopback());
        if let (Some(address), None) = (exposed, &settings.secret) {
            let problem = format!("other hosts can reach {address}, so the group needs a --secret-file");
            return Err(Failure::usage(format!("{problem}: {ADVICE}")));
        }
        let listener = TcpListener::bind(settings.listen).await;
        let listener = listener.map_err(|error| failure(synod_run::Error::Listen(settings.listen, error)))?;
        let address = listener.local_addr().map_err(|error| failure(error.into()))?;
        let directory = Directory::open(&settings.data)?;
        let saved = directory.identity()?;
        let seed = find_seed(&settings, saved.as_ref()).await?;
        let is_new = saved.is_none();
        let identity = match saved {
            Some(saved) => check_identity(saved, &settings, &directory)?,
            None => {
                let identity = new_identity(&settings, seed.as_ref())?;
                directory.save(&identity)?;
                identity
            }
        };
        let (id, known) = (NodeId(identity.node), seed.as_ref().map(|seed| (seed.id(), seed.address)));
        // It reads every record, and the other nodes of the process go on meanwhile.
        let open = move || open(&settings, &identity, known, &directory).map(|service| (service, directory));
        let opened = tokio::task::spawn_blocking(open).await;
        let (service, directory) = opened.map_err(|panic| Failure::internal(panic.to_string()))??;
        let (service, (stop, stopped)) = (Arc::new(service), watch::channel(()));
        let http = tokio::spawn(connections::accept(listener, Arc::clone(&service), stopped));
        Ok(Member { id, address, service, seed, is_new, stop, http, directory })
    }

    /// Waits until the node is a member. Returns false for one that has left its group. That one
    /// keeps running, since it may have been stopped before it could tell the others.
    pub async fn join(&self) -> Result<bool, Failure> {
        let (id, began) = (self.id, Instant::now());
        loop {
            let seed = match (self.status().await?.stage, &self.seed) {
                (Stage::Active | Stage::Leaving, _) => return Ok(true),
                (Stage::Removed, _) if !self.is_new => return Ok(false),
                (Stage::Removed, _) => {
                    let advice = "a node never returns, so join with an empty directory and another id";
                    return Err(self
                        .directory
                        .unusable(format!("{id} was removed from its group; {advice}")));
                }
                (Stage::Joining, None) => {
                    let advice = "start it with --join and the address of a member that runs";
                    return Err(Failure::usage(format!("{id} has not joined its group yet; {advice}")));
                }
                (Stage::Joining, Some(seed)) => seed,
            };
            let reply = self.service.call(Command::Join(seed.id())).await.map_err(failure)?;
            if let Reply::Refused(refusal @ Refusal::GroupFull) = reply {
                return Err(Failure::refused(refusal.to_string()));
            }
            if began.elapsed() > JOIN_WAIT_MAX {
                return Err(Failure::unreachable(format!(
                    "{} answers HTTP, but not on its port for peers; check that UDP and TCP pass between {} and {}",
                    seed.id(),
                    self.service.node.address(),
                    seed.address
                )));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    pub async fn status(&self) -> Result<Status, Failure> {
        self.service.status().await.map_err(failure)
    }

    /// Logs warnings and the changes of the group. Returns only if the node or its server fails.
    pub async fn watch(&self, is_logged: bool) -> Failure {
        let (mut known, mut warned) = (None::<Status>, BTreeSet::new());
        while !self.http.is_finished() {
            // A node whose disk hangs may give no status.
            let before = std::mem::replace(&mut warned, self.service.node.warnings());
            warned.difference(&before).for_each(|warning| note!("Warning: {}: {warning}", self.id));
            let status = match self.status().await {
                Ok(status) => status,
                Err(failure) if failure.exit == Exit::Internal => return failure,
                Err(_) => {
                    tokio::time::sleep(POLL).await;
                    continue;
                }
            };
            if let Some(known) = known.filter(|_| is_logged) {
                log_changes(&known, &status);
            }
            known = Some(status);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        Failure::internal(format!("the HTTP server of {} has ended", self.id))
    }

    /// Finishes the requests under way, and closes the log.
    pub async fn stop(self) -> Result<(), Failure> {
        self.stop.send_replace(());
        self.http.await.map_err(|panic| Failure::internal(panic.to_string()))?;
        let service = Arc::into_inner(self.service).expect("all connections have ended");
        service.node.stop().map_err(failure)
    }
}

impl Seed {
    fn id(&self) -> NodeId {
        NodeId(self.status.node)
    }
}

/// A node with data starts without its seed, which may be down or gone by now.
async fn find_seed(settings: &Settings, saved: Option<&Identity>) -> Result<Option<Seed>, Failure> {
    let Some(join) = &settings.join else { return Ok(None) };
    let (mut client, began, mut has_noted) = (Client::new(join), Instant::now(), false);
    let status = loop {
        let problem = match client.status().await {
            Ok(status) if matches!(status.stage, Stage::Active | Stage::Leaving) => break status,
            Ok(status) => {
                Failure::refused(format!("{join}: expected a member, but it is {}", status.stage.name()))
            }
            Err(failure) => failure,
        };
        if saved.is_some() {
            return Ok(None);
        }
        if problem.exit == Exit::Usage || began.elapsed() > JOIN_WAIT_MAX {
            return Err(problem.within("cannot join"));
        }
        if !std::mem::replace(&mut has_noted, true) {
            note!("Waiting up to {JOIN_WAIT_MAX:?} for a member at {join}.");
        }
        tokio::time::sleep(POLL * 4).await;
    };
    if saved.is_some_and(|saved| saved.group != status.group) {
        let advice = "leave out --join, or join with an empty directory";
        return Err(Failure::usage(format!(
            "{join} belongs to another group than this node's data; {advice}"
        )));
    }
    if Signer::new(&status.group, settings.secret.as_deref()).check() != status.secret_check {
        return Err(Failure::usage(format!(
            "{join} has another secret; give all nodes the same --secret-file"
        )));
    }
    let mut address = status.peer_address;
    if address.ip().is_unspecified() {
        address.set_ip(client.ip);
    }
    Ok(Some(Seed { status, address }))
}

fn new_identity(settings: &Settings, seed: Option<&Seed>) -> Result<Identity, Failure> {
    let is_taken = |node: &u64| seed.is_some_and(|seed| seed.status.member(*node).is_some());
    // Short enough to type, and rare enough that nodes which join at once do not collide.
    let drawn = std::iter::repeat_with(|| 10_000_000 + random() % 90_000_000).find(|node| !is_taken(node));
    let node = settings.node.map(|node| node.0).or(drawn).expect("the draws never end");
    let Some(Seed { status, .. }) = seed else {
        let replicas = settings.replicas.unwrap_or(Config::default().replicas);
        return Ok(Identity::new(format!("available-{:016x}", random()), node, replicas, true));
    };
    if status.member(node).is_some_and(|member| member.is_up) {
        return Err(Failure::usage(format!("n{node} is a member already, and is up; choose another --id")));
    }
    check_replicas(settings, status.replicas)?;
    Ok(Identity::new(status.group.clone(), node, status.replicas, false))
}

fn check_identity(saved: Identity, settings: &Settings, directory: &Directory) -> Result<Identity, Failure> {
    if let Some(node) = settings.node.filter(|node| node.0 != saved.node) {
        return Err(directory.unusable(format!("expected the data of {node}, found that of n{}", saved.node)));
    }
    check_replicas(settings, saved.replicas).map(|()| saved)
}

fn check_replicas(settings: &Settings, of_group: u8) -> Result<(), Failure> {
    let Some(asked) = settings.replicas.filter(|asked| *asked != of_group) else { return Ok(()) };
    Err(Failure::usage(format!("--replicas {asked}: the group has {of_group}, which never changes")))
}

fn open(
    settings: &Settings,
    identity: &Identity,
    seed: Option<(NodeId, SocketAddr)>,
    directory: &Directory,
) -> Result<Service, Failure> {
    let (id, mut config) = (NodeId(identity.node), Config::default());
    config.replicas = identity.replicas;
    let options = FjallOptions { cache_bytes: CACHE_BYTES, ..FjallOptions::default() };
    let engine = FjallKv::open(&directory.records(), options).map_err(|error| directory.unusable(error))?;
    let views = engine.views();
    let replica = Replica::open(engine, &config).map_err(|error| directory.unusable(error))?;
    let mut run =
        synod_run::Config::new(&identity.group, id).listen(settings.peer_listen).data(directory.log());
    run = seed.into_iter().fold(run, |run, (peer, address)| run.seed(peer, address));
    run = settings.peers.iter().fold(run, |run, (peer, address)| run.peer(*peer, *address));
    if let Some(secret) = &settings.secret {
        run = run.secret(secret.clone());
    }
    let founders = if identity.is_founder { &[id][..] } else { &[] };
    let node = run.start_with_worker(Store::new(id, config, founders), replica).map_err(failure)?;
    directory.mark_started()?;
    let signer = Signer::new(&identity.group, settings.secret.as_deref());
    Ok(Service::new(node, views, identity.group.clone(), signer, settings.listen.ip().is_loopback()))
}

fn log_changes(before: &Status, now: &Status) {
    if now.stage == Stage::Removed {
        if before.stage != Stage::Removed {
            note!("n{} is no longer a member, and can be stopped.", now.node);
        }
        return;
    }
    for member in &now.members {
        if before.member(member.node).is_none_or(|old| (old.stage, old.is_up) != (member.stage, member.is_up))
        {
            note!(
                "n{} is {} and {}.",
                member.node,
                member.stage.name(),
                if member.is_up { "up" } else { "down" }
            );
        }
    }
    for member in before.members.iter().filter(|member| now.member(member.node).is_none()) {
        note!("n{} is no longer a member.", member.node);
    }
}

fn failure(error: synod_run::Error) -> Failure {
    use synod_run::Error::{Config, Data, Listen, Overloaded, TimedOut};
    match error {
        Config(_) | Listen(..) | Data(..) => Failure::usage(error.to_string()),
        Overloaded | TimedOut(_) => Failure::unreachable(error.to_string()),
        _ => Failure::internal(error.to_string()),
    }
}
