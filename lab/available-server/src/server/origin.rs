//! How a node comes to its group: it founds it, joins it, replaces a lost disk, or returns.
//!
//! `synod available init` founds a group for certain. A start on an empty directory without
//! `--join` founds one too, but may be that of a member which has lost its disk. Its peers then
//! still call it, so it listens first.

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use synod_available::Config;
use synod_cli_support::{Exit, Failure, note};
use synod_machine::NodeId;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, UdpSocket};
use tokio::time::{sleep, timeout};

use super::directory::{Directory, Identity};
use super::seeds::{self, Seed};
use super::settings::Settings;
use crate::client::is_refusal;
use crate::protocol::Status;
use crate::secret::{Signer, random};

/// How long a new node tries to reach its group, so that all can be started at once.
pub const JOIN_WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a member may seem up after its process has ended.
const DOWN_WAIT_MAX: Duration = Duration::from_secs(5);
/// Members call a missing one several times in this time.
const LISTEN: Duration = Duration::from_millis(1500);
/// Peers that were down at that time may call later. Their packets look like any stranger's, so
/// they count only if they keep coming, and only while the founder is young and alone.
const CALLS_LAST: Duration = Duration::from_secs(3);
const DOUBT_MAX: Duration = Duration::from_secs(600);

/// Finds out who a node is, and saves that if it is new. Also returns the seeds of its group.
pub async fn identify(settings: &Settings, directory: &Directory) -> Result<(Identity, Vec<Seed>), Failure> {
    if let Some(saved) = directory.identity()? {
        check_saved(&saved, settings, directory)?;
        // Seeds may be down by now, or serve another group, and the node starts without them.
        let (mut seeds, _) = seeds::ask(&settings.join).await;
        seeds.retain(|seed| seed.status.group == saved.group);
        check_secret(&seeds, settings)?;
        return Ok((saved, seeds));
    }
    if settings.join.is_empty() {
        listen_for_peers(settings.peer_listen).await?;
        let mut identity = founder(settings.node, settings.replicas);
        identity.doubted_until = Some(SystemTime::now() + DOUBT_MAX);
        note!("n{} founds a new group, since its directory is empty and it has no --join.", identity.node);
        return directory.save(&identity).map(|()| (identity, Vec::new()));
    }
    let seeds = wait_for_group(settings).await?;
    let is_taken = |node: u64| seeds.iter().any(|seed| seed.status.member(node).is_some());
    let (node, group) = (choose_id(settings.node, is_taken), &seeds[0].status);
    check_replicas(settings, group.replicas)?;
    let identity = Identity::new(group.group.clone(), node, group.replicas, false);
    directory.save(&identity)?;
    if is_taken(node) {
        note!("n{node} replaces a lost disk, and gets its keys from the other members.");
    }
    Ok((identity, seeds))
}

/// The first member of a new group.
pub fn founder(node: Option<NodeId>, replicas: Option<u8>) -> Identity {
    let group = format!("available-{:016x}", random());
    Identity::new(group, choose_id(node, |_| false), replicas.unwrap_or(Config::default().replicas), true)
}

/// Watches a node that has just founded a group for the calls of an older one.
#[derive(Clone)]
pub struct Doubt {
    until: SystemTime,
    refused: u64,
    /// The first and the last time of the present series of refused packets.
    calls: Option<(Instant, Instant)>,
}

impl Doubt {
    pub fn of(identity: &Identity) -> Option<Doubt> {
        Some(Doubt { until: identity.doubted_until?, refused: 0, calls: None })
    }

    /// Fails once the calls have lasted. Later starts on this directory then fail too.
    pub fn check(&mut self, status: &Status, directory: &Directory) -> Result<(), Failure> {
        let (now, refused) = (Instant::now(), status.counters.get("packets refused").copied().unwrap_or(0));
        let has_risen = std::mem::replace(&mut self.refused, refused) < refused;
        if !has_risen || status.members.len() > 1 || SystemTime::now() > self.until {
            return Ok(());
        }
        let first = self.calls.filter(|(_, last)| now - *last < CALLS_LAST).map_or(now, |(first, _)| first);
        self.calls = Some((first, now));
        let Some(mut identity) = directory.identity()?.filter(|_| now - first >= CALLS_LAST) else {
            return Ok(());
        };
        identity.is_disputed = true;
        directory.save(&identity).and(Err(disputed(directory)))
    }
}

fn disputed(directory: &Directory) -> Failure {
    directory.unusable(
        "this node has founded a group, but the members of an older one call it. If it has lost its disk, \
         move the directory away, and start it with its old --id and with --join and the address of a member. \
         To keep the new group and its writes, run `synod available init` on the directory",
    )
}

async fn listen_for_peers(address: SocketAddr) -> Result<(), Failure> {
    // A port that cannot be bound is reported when the node starts.
    let Some(socket) = UdpSocket::bind(address).await.ok().filter(|_| address.port() != 0) else {
        return Ok(());
    };
    // A member that has restarted since it last met this node calls it on a stream.
    let Ok(listener) = TcpListener::bind(address).await else { return Ok(()) };
    let (mut byte, mut stream) = ([0; 1], [0; 4]);
    let call = async {
        tokio::select! {
            Ok((_, caller)) = socket.recv_from(&mut byte) => caller,
            caller = async {
                // A probe of the port sends nothing, and a frame's length begins with zeros.
                loop {
                    let Ok((mut connection, caller)) = listener.accept().await else { continue };
                    let read = timeout(LISTEN / 10, connection.read_exact(&mut stream)).await;
                    if matches!(read, Ok(Ok(_))) && stream[..3] == [0; 3] {
                        break caller;
                    }
                }
            } => caller,
        }
    };
    let Ok(caller) = timeout(LISTEN, call).await else { return Ok(()) };
    Err(Failure::usage(format!(
        "the directory is empty, but {caller} calls this node as a member of an existing group. Check that its \
         disk is mounted. If that is lost, start it with its old --id and with --join and the address of a \
         member. To found another group, run `synod available init` first"
    )))
}

/// The seeds, once at least one answers and none has a running member with this node's id.
async fn wait_for_group(settings: &Settings) -> Result<Vec<Seed>, Failure> {
    let (began, mut has_noted, mut taken_since) = (Instant::now(), false, None);
    loop {
        let (seeds, mut problems) = seeds::ask(&settings.join).await;
        if let Some(other) = seeds.iter().find(|seed| seed.status.group != seeds[0].status.group) {
            let (one, other) = (&seeds[0].name, &other.name);
            let advice = "name only the members of one";
            return Err(Failure::usage(format!(
                "--join: {one} and {other} are in different groups; {advice}"
            )));
        }
        check_secret(&seeds, settings)?;
        let is_up =
            |node: &NodeId| seeds.iter().any(|seed| seed.status.member(node.0).is_some_and(|it| it.is_up));
        if let Some(node) = settings.node.filter(is_up) {
            let waited = taken_since.get_or_insert_with(Instant::now).elapsed();
            if waited > DOWN_WAIT_MAX || seeds.iter().any(|seed| seed.id() == node) {
                return Err(Failure::usage(format!(
                    "{node} is a member already, and is up; choose another --id"
                )));
            }
        } else if !seeds.is_empty() {
            return Ok(seeds);
        } else if problems.iter().all(|problem| problem.exit == Exit::Usage)
            || began.elapsed() > JOIN_WAIT_MAX
        {
            // A wrong token or certificate says more than a node that is down.
            problems.sort_by_key(is_refusal);
            return Err(problems
                .pop()
                .unwrap_or(Failure::unreachable("no address is known"))
                .within("cannot join"));
        } else if !std::mem::replace(&mut has_noted, true) {
            let names: Vec<&str> = settings.join.iter().map(|target| target.address.as_str()).collect();
            note!("Waiting up to {JOIN_WAIT_MAX:?} for a member at {}.", names.join(" or "));
        }
        sleep(Duration::from_millis(200)).await;
    }
}

fn choose_id(asked: Option<NodeId>, is_taken: impl Fn(u64) -> bool) -> u64 {
    // Short enough to type, and rare enough that nodes which join at once do not collide.
    let drawn = std::iter::repeat_with(|| 10_000_000 + random() % 90_000_000).find(|node| !is_taken(*node));
    asked.map(|node| node.0).or(drawn).expect("the draws never end")
}

fn check_saved(saved: &Identity, settings: &Settings, directory: &Directory) -> Result<(), Failure> {
    if saved.is_disputed {
        return Err(disputed(directory));
    }
    if let Some(node) = settings.node.filter(|node| node.0 != saved.node) {
        return Err(directory.unusable(format!("expected the data of {node}, found that of n{}", saved.node)));
    }
    check_replicas(settings, saved.replicas)
}

fn check_replicas(settings: &Settings, of_group: u8) -> Result<(), Failure> {
    let Some(asked) = settings.replicas.filter(|asked| *asked != of_group) else { return Ok(()) };
    Err(Failure::usage(format!("--replicas {asked}: the group has {of_group}, which never changes")))
}

fn check_secret(seeds: &[Seed], settings: &Settings) -> Result<(), Failure> {
    let own = |seed: &Seed| Signer::new(&seed.status.group, settings.secret.as_deref()).check();
    let Some(Seed { name, .. }) = seeds.iter().find(|seed| own(seed) != seed.status.secret_check) else {
        return Ok(());
    };
    Err(Failure::usage(format!("{name} has another secret; give all nodes the same --secret-file")))
}
