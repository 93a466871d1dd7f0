//! Three members in this process, with real sockets and directories, on free ports.

use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_server::backend::Backend;
use synod_server::engine::{
    AuthOptions, AutoCompaction, Member, MemberConfig, Membership, PeerMember, StartError, join,
};
use synod_server::http::Options;
use synod_server::metrics::Metrics;
use synod_server::proto::etcdserverpb as pb;
use synod_server::serve::{Running, ServeError, ServeOptions};
use synod_testing::free_ports;
use tempfile::TempDir;
use tokio::runtime::Handle;
use tonic::transport::{Channel, Endpoint};

/// The timeout of all waits.
const PATIENCE: Duration = Duration::from_secs(20);
/// The interval of polling a condition.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

pub type Kv = pb::kv_client::KvClient<Channel>;

pub struct Cluster {
    directory: TempDir,
    peer_ports: Vec<SocketAddr>,
    /// Of each member; 0 for none. Counts from its next start on.
    pub quotas_bytes: Vec<u64>,
    running: Vec<Option<Running>>,
    /// How clients prove who they are. Counts from the next start on.
    pub auth: AuthOptions,
}

impl Cluster {
    pub async fn start(members: usize) -> Cluster {
        let mut cluster = Cluster::down(members);
        for member in 0..members {
            cluster.restart(member).await;
        }
        cluster
    }

    /// A cluster whose members are not started.
    pub fn down(members: usize) -> Cluster {
        let directory = TempDir::new().expect("a directory for the members");
        let ports = free_ports(members).expect("ports for the members").into_iter();
        let peer_ports = ports.map(|port| (Ipv4Addr::LOCALHOST, port).into()).collect();
        let running = (0..members).map(|_| None).collect();
        Cluster {
            directory,
            peer_ports,
            quotas_bytes: vec![0; members],
            running,
            auth: AuthOptions::default(),
        }
    }

    /// A place for another member, with a port of its own.
    pub fn place(&mut self) -> usize {
        let port = free_ports(1).expect("a port for the member")[0];
        self.peer_ports.push((Ipv4Addr::LOCALHOST, port).into());
        self.quotas_bytes.push(0);
        self.running.push(None);
        self.running.len() - 1
    }

    /// The peer URLs of a member.
    pub fn peer_urls(&self, member: usize) -> Vec<String> {
        vec![format!("http://{}", self.peer_ports[member])]
    }

    /// Gives a member that is down another port.
    pub fn relocate(&mut self, member: usize) {
        let elsewhere = self.place();
        self.running.pop();
        self.quotas_bytes.pop();
        self.peer_ports.swap_remove(member);
        assert_eq!(elsewhere, self.peer_ports.len(), "the last one has taken its place");
    }

    /// Starts a member that was added to the cluster, on an empty directory.
    pub async fn join(&mut self, member: usize) {
        let others = (0..self.peer_ports.len()).filter(|other| *other != member);
        let others: Vec<String> = others.flat_map(|other| self.peer_urls(other)).collect();
        let (directory, urls) = (self.directory(member), self.peer_urls(member));
        soon(join(&directory, &others, None, |known| known.peer_urls == urls)).await.expect("it is expected");
        self.restart(member).await;
    }

    pub fn directory(&self, member: usize) -> PathBuf {
        self.directory.path().join(format!("m{member}"))
    }

    /// The configuration of a member. As with `synod serve`, a directory that knows its cluster
    /// decides.
    pub fn config(&self, member: usize) -> MemberConfig {
        let mut config = self.founding_config(member);
        if let Ok(Some(known)) = Membership::read(&config.data_dir) {
            (config.cluster_id, config.member_id) = (known.cluster_id, known.member_id);
            let own = known.member_id;
            let address = |url: &String| url.trim_start_matches("http://").parse().expect("an address");
            let members = known.members.into_iter().map(|known| PeerMember {
                id: known.id,
                name: if known.id == own { format!("m{member}") } else { known.name },
                addresses: known.peer_urls.iter().map(address).collect(),
                urls: known.peer_urls,
            });
            config.members = members.collect();
        }
        config
    }

    /// The configuration with which a member founds the cluster.
    pub fn founding_config(&self, member: usize) -> MemberConfig {
        let members = self.peer_ports.iter().enumerate().map(|(number, port)| PeerMember {
            id: number as u64 + 1,
            name: format!("m{number}"),
            urls: vec![format!("http://{port}")],
            addresses: vec![port.to_string().parse().expect("an address")],
        });
        MemberConfig {
            cluster_id: 0xc1,
            member_id: member as u64 + 1,
            data_dir: self.directory(member),
            client_urls: vec![format!("http://client-of-m{member}")],
            listen_peers: vec![self.peer_ports[member]],
            peer_tls: None,
            members: members.collect(),
            heartbeat: Duration::from_millis(20),
            election: Duration::from_millis(200),
            snapshot_entries: 10_000,
            quota_bytes: self.quotas_bytes[member],
            cache_bytes: 1 << 20,
        }
    }

    /// Starts a member that is down. Its old port may be released a moment after its directory.
    pub async fn restart(&mut self, member: usize) {
        let config = self.config(member);
        let running = wait_for("a port to be free", async || {
            let options = ServeOptions {
                member: config.clone(),
                clients: vec![("127.0.0.1:0".parse().expect("an address"), None)],
                edge: Options {
                    threads: NonZeroUsize::new(2).expect("it is two"),
                    auth: self.auth.clone(),
                    ..Options::default()
                },
                auto_compaction: AutoCompaction::Off,
            };
            match Running::start(options).await {
                Ok(running) => Some(running),
                Err(ServeError::Start(StartError::Transport(_))) => None,
                Err(error) => panic!("member {member} does not start: {error}"),
            }
        });
        self.running[member] = Some(running.await);
    }

    /// Ends a member at once, like a crash.
    pub fn kill(&mut self, member: usize) {
        drop(self.running[member].take());
    }

    /// Stops a member properly.
    pub async fn stop(&mut self, member: usize) {
        if let Some(running) = self.running[member].take() {
            running.stop().await;
        }
    }

    pub fn members(&self) -> std::ops::Range<usize> {
        0..self.running.len()
    }

    pub fn running(&self, member: usize) -> &Running {
        self.running[member].as_ref().expect("the member is up")
    }

    pub async fn channel(&self, member: usize) -> Channel {
        let address = self.running(member).addresses()[0];
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a URL");
        soon(endpoint.connect()).await.expect("it listens")
    }

    pub async fn kv(&self, member: usize) -> Kv {
        Kv::new(self.channel(member).await)
    }

    /// The leader, once all running members agree.
    pub async fn leader(&self) -> usize {
        wait_for("a leader that all know", async || {
            let mut leaders = self.running.iter().flatten().map(|up| up.backend().position().leader);
            let first = leaders.next().flatten()?;
            let leads = |up: &Running| up.backend().identity().member_id == first;
            let leader = self.running.iter().position(|up| up.as_ref().is_some_and(leads))?;
            leaders.all(|leader| leader == Some(first)).then_some(leader)
        })
        .await
    }

    /// A running member that does not lead.
    pub async fn follower(&self) -> usize {
        let leader = self.leader().await;
        self.members()
            .find(|member| *member != leader && self.running[*member].is_some())
            .expect("a follower")
    }
}

/// Starts a member, which must fail.
pub async fn refused(config: MemberConfig) -> StartError {
    let runtime = Handle::current();
    let started =
        tokio::task::spawn_blocking(move || Member::start(config, Metrics::new().into(), &runtime)).await;
    match started.expect("it does not panic") {
        Ok(_) => panic!("it must not start"),
        Err(error) => error,
    }
}

/// Polls until there is a result.
pub async fn wait_for<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(seen) = look().await {
            return seen;
        }
        assert!(began.elapsed() < PATIENCE, "waited in vain for {what}");
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// Fails the test after the timeout.
pub async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("it should have come long ago")
}

pub fn put(key: &str, value: &str) -> pb::PutRequest {
    let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
    pb::PutRequest { key, value, ..Default::default() }
}

pub fn get(key: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: Bytes::copy_from_slice(key.as_bytes()), ..Default::default() }
}

/// Reads a value.
pub async fn value(kv: &mut Kv, key: &str) -> Option<Bytes> {
    let answer = soon(kv.range(get(key))).await.expect("it is answered").into_inner();
    answer.kvs.into_iter().next().map(|kv| kv.value)
}
