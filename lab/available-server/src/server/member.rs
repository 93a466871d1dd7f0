//! Starts a node, makes it a member of its group, and stops it.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;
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
use super::origin::{self, Doubt, JOIN_WAIT_MAX};
use super::routes::Service;
use super::seeds::{self, Seed};
use super::settings::Settings;
use crate::access::Target;
use crate::client::is_refusal;
use crate::protocol::{Stage, Status};
use crate::secret::{ADVICE, Signer};

const RECLAIM: &str = ". If this is the right directory, start the node once with --reclaim";
const POLL: Duration = Duration::from_millis(50);
/// How often a node looks at its status.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// How often it asks its seeds while a member is down, and otherwise.
const SEEDS_INTERVAL_MIN: Duration = Duration::from_secs(1);
const SEEDS_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// The engine's cache of blocks. The system's page cache is behind it.
const CACHE_BYTES: u64 = 32 << 20;

/// A node that runs and answers HTTP.
pub struct Member {
    pub id: NodeId,
    pub address: SocketAddr,
    pub service: Arc<Service>,
    /// Whether its directory had an identity.
    has_returned: bool,
    doubt: Option<Doubt>,
    join: Vec<Target>,
    /// Those that answered at the start.
    seeds: Vec<Seed>,
    stop: watch::Sender<()>,
    http: JoinHandle<()>,
    directory: Directory,
}

impl Member {
    pub async fn start(mut settings: Settings) -> Result<Member, Failure> {
        let exposed = [settings.listen, settings.peer_listen].into_iter().find(|at| !at.ip().is_loopback());
        if let (Some(address), None) = (exposed, &settings.secret) {
            let problem = format!("other hosts can reach {address}, so the group needs a --secret-file");
            return Err(Failure::usage(format!("{problem}: {ADVICE}")));
        }
        // The port is only tried now. Seeds that are starting, as this one may be, must refuse
        // connections at once.
        drop(bind(settings.listen).await?);
        let directory = Directory::open(&settings.data)?;
        let has_returned = directory.identity()?.is_some();
        let (identity, seeds) = origin::identify(&settings, &directory).await?;
        let (id, listen, doubt) = (NodeId(identity.node), settings.listen, Doubt::of(&identity));
        let run = runtime(&settings, &identity, &seeds, &directory);
        let (tls, join) = (settings.tls.take(), std::mem::take(&mut settings.join));
        // It reads every record, and the other nodes of the process go on meanwhile.
        let open = move || open(settings, &identity, run, &directory).map(|service| (service, directory));
        let opened = tokio::task::spawn_blocking(open).await;
        let (service, directory) = opened.map_err(|panic| Failure::internal(panic.to_string()))??;
        let listener = bind(listen).await?;
        let address = listener.local_addr().map_err(|error| failure(error.into()))?;
        let (service, (stop, stopped)) = (Arc::new(service), watch::channel(()));
        let http = tokio::spawn(connections::accept(listener, tls, Arc::clone(&service), stopped));
        Ok(Member { id, address, service, has_returned, doubt, join, seeds, stop, http, directory })
    }

    /// Waits until the node is a member. Returns false for one that has left its group. That one
    /// keeps running, since it may have records to hand over, or not have told the others.
    pub async fn join(&self) -> Result<bool, Failure> {
        let (id, began, mut is_new) = (self.id, Instant::now(), !self.has_returned);
        let mut seeds = self.seeds.iter().filter(|seed| seed.id() != id).cycle();
        loop {
            let seed = match (self.status().await?.stage, seeds.next()) {
                (Stage::Active | Stage::Leaving, _) => break,
                (Stage::Removed, _) if self.has_returned => return Ok(false),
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
            is_new = true;
            let reply = self.service.call(Command::Join(seed.id())).await.map_err(failure)?;
            if let Reply::Refused(refusal @ Refusal::GroupFull) = reply {
                return Err(Failure::refused(refusal.to_string()));
            }
            if began.elapsed() > JOIN_WAIT_MAX {
                return Err(Failure::unreachable(format!(
                    "{} answers HTTP, but not on its port for peers; check that UDP and TCP pass between {} and {}",
                    seed.id(),
                    self.service.node.advertised_address(),
                    seed.address
                )));
            }
            tokio::time::sleep(POLL).await;
        }
        // A new member tells the seeds only after it has saved its membership, and they ignore its
        // requests until then.
        let is_unaware = |seed: &Seed| seed.status.member(id.0).is_none();
        while is_new
            && began.elapsed() < JOIN_WAIT_MAX
            && seeds::ask(&self.join).await.0.iter().any(is_unaware)
        {
            tokio::time::sleep(POLL).await;
        }
        Ok(true)
    }

    pub async fn status(&self) -> Result<Status, Failure> {
        self.service.status().await.map_err(failure)
    }

    /// Looks for missing members, and logs warnings and the changes of the group. Returns only if
    /// the node or its server fails.
    pub async fn watch(&self, is_logged: bool) -> Failure {
        tokio::select! {
            failure = self.report(is_logged) => failure,
            never = self.keep_asking_seeds() => match never {},
        }
    }

    async fn report(&self, is_logged: bool) -> Failure {
        let (mut known, mut warned) = (None::<Status>, BTreeSet::new());
        let (mut doubt, mut knows_of_loss) = (self.doubt.clone(), false);
        while !self.http.is_finished() {
            if !knows_of_loss && self.service.node.warnings().contains(&synod_run::Warning::DataLost) {
                knows_of_loss = self.service.call(Command::CatchUp).await.is_ok();
            }
            // A node whose disk hangs may give no status.
            let warnings =
                self.service.warnings().into_iter().chain(known.as_ref().and_then(Status::shortage));
            let before = std::mem::replace(&mut warned, warnings.collect());
            warned.difference(&before).for_each(|warning| note!("Warning: {}: {warning}", self.id));
            match self.status().await {
                Ok(status) => {
                    if let Some(Err(failure)) =
                        doubt.as_mut().map(|doubt| doubt.check(&status, &self.directory))
                    {
                        return failure;
                    }
                    if let Some(known) = known.filter(|_| is_logged) {
                        log_changes(&known, &status);
                    }
                    known = Some(status);
                }
                Err(failure) if failure.exit == Exit::Internal => return failure,
                Err(_) => {}
            }
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
        Failure::internal(format!("the HTTP server of {} has ended", self.id))
    }

    /// Members may all have new addresses, which only the names of the seeds still lead to.
    async fn keep_asking_seeds(&self) -> Infallible {
        let mut asked = None::<Instant>;
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            let Ok(own) = self.status().await else { continue };
            let is_complete = own.members.iter().all(|member| member.is_up);
            let interval = if is_complete { SEEDS_INTERVAL_MAX } else { SEEDS_INTERVAL_MIN };
            if asked.is_some_and(|at| at.elapsed() < interval) {
                continue;
            }
            asked = Some(Instant::now());
            let (seeds, problems) = seeds::ask(&self.join).await;
            // A seed may be down, but one that turns this node away will never help it.
            let refusals = problems.into_iter().filter(is_refusal);
            let mut warnings: Vec<_> =
                refusals.filter_map(|problem| problem.within("cannot ask a seed").message).collect();
            for seed @ Seed { name, status, address } in &seeds {
                match own.member(status.node) {
                    _ if status.group != own.group => {
                        warnings
                            .push(format!("{name} of --join is in another group; check that node's disk"));
                    }
                    Some(member) if !member.is_up => self.service.node.set_seed(seed.id(), *address),
                    None if own.stage != Stage::Removed && status.member(own.node).is_none() => warnings
                        .push(format!(
                            "{name} of --join and this node serve apart, each without the other as a member; \
                             export the keys of one side, and import them at the other"
                        )),
                    _ => {}
                }
            }
            self.service.set_seed_warnings(warnings);
        }
    }

    /// Finishes the requests under way, and closes the log.
    pub async fn stop(self) -> Result<(), Failure> {
        self.stop.send_replace(());
        self.http.await.map_err(|panic| Failure::internal(panic.to_string()))?;
        let service = Arc::into_inner(self.service).expect("all connections have ended");
        if let Some(refusal) = service.node.refusal() {
            return Err(self.directory.unusable(format!("{} cannot serve: {refusal}{RECLAIM}", self.id)));
        }
        service.node.stop().map_err(failure)
    }
}

async fn bind(address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address).await.map_err(|error| failure(synod_run::Error::Listen(address, error)))
}

/// The settings of the runtime.
fn runtime(
    settings: &Settings,
    identity: &Identity,
    seeds: &[Seed],
    directory: &Directory,
) -> synod_run::Config {
    let id = NodeId(identity.node);
    let mut run =
        synod_run::Config::new(&identity.group, id).listen(settings.peer_listen).data(directory.log());
    // Read repair and anti-entropy mend an empty or old disk, so such a node need not be refused.
    run =
        settings.advertise.iter().fold(run.takes_over().version(1, 0), |run, address| run.advertise(address));
    run =
        seeds.iter().filter(|seed| seed.id() != id).fold(run, |run, seed| run.seed(seed.id(), seed.address));
    run = if settings.reclaims { run.reclaim() } else { run };
    run = settings.peers.iter().fold(run, |run, (peer, address)| run.peer(*peer, *address));
    settings.secret.iter().fold(run, |run, secret| run.secret(secret.clone()))
}

fn open(
    settings: Settings,
    identity: &Identity,
    run: synod_run::Config,
    directory: &Directory,
) -> Result<Service, Failure> {
    let (id, mut config) = (NodeId(identity.node), Config::default());
    config.replicas = identity.replicas;
    let options = FjallOptions { cache_bytes: CACHE_BYTES, ..FjallOptions::default() };
    let engine = FjallKv::open(&directory.records(), options).map_err(|error| directory.unusable(error))?;
    let views = engine.views();
    let replica = Replica::open(engine, &config).map_err(|error| directory.unusable(error))?;
    let founders = if identity.is_founder { &[id][..] } else { &[] };
    let node = run.start_with_worker(Store::new(id, config, founders), replica).map_err(failure)?;
    directory.mark_started()?;
    let signer = Signer::new(&identity.group, settings.secret.as_deref());
    Ok(Service::new(node, views, identity.group.clone(), signer, settings))
}

fn log_changes(before: &Status, now: &Status) {
    if now.stage == Stage::Removed {
        let is_done = |status: &Status| status.keys_to_hand_over == 0;
        if before.stage != Stage::Removed || is_done(before) != is_done(now) {
            let rest = if is_done(now) { "can be stopped" } else { "hands over its keys" };
            note!("n{} is no longer a member, and {rest}.", now.node);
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
        Data(_, ref problem) if problem.contains("has replaced it") => {
            Failure::usage(format!("{error}{RECLAIM}"))
        }
        Config(_) | Listen(..) | Data(..) => Failure::usage(error.to_string()),
        Overloaded | TimedOut(_) => Failure::unreachable(error.to_string()),
        _ => Failure::internal(error.to_string()),
    }
}
