//! Three members in this process, with real sockets and directories, on free ports.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use pb::cluster_client::ClusterClient;
use pb::full_maintenance_client::FullMaintenanceClient;
use pb::lease_client::LeaseClient;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use synod_database::VoteConfig;
use synod_server::api::errors::ApiError;
use synod_server::engine::{
    AuthOptions, AutoCompaction, Member, MemberConfig, MemberOptions, Membership, PeerMember, StartError,
    join,
};
use synod_server::http::Options;
use synod_server::member_api::{MemberApi, WatchControl, WatchCreate, WatchOutput, WatchStream};
use synod_server::metrics::Metrics;
use synod_server::proto::etcdserverpb as pb;
use synod_server::serve::{Running, ServeError, ServeOptions};
use synod_storage::mvcc::KeyRange;
use synod_test_support::free_ports;
use tempfile::{NamedTempFile, TempDir};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio_stream::StreamExt as _;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

/// The timeout of all waits.
const PATIENCE: Duration = Duration::from_secs(20);
/// The interval of polling a condition.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// The metadata that requests a snapshot in Synod's format.
pub const OWN_FORMAT: &[(&str, &str)] = &[("snapshot-format", "synod")];

pub type Kv = pb::kv_client::KvClient<Channel>;

pub struct Cluster {
    directory: TempDir,
    peer_ports: Vec<SocketAddr>,
    /// The quota of each member from its next start on; 0 for none.
    pub quotas_bytes: Vec<u64>,
    running: Vec<Option<Running>>,
    /// The authentication of clients, from the next start on.
    pub auth: AuthOptions,
    /// The entries between two snapshots, and those kept behind one, from the next start on.
    pub log_entries: Option<u16>,
    /// When votes move, from the next start on.
    pub votes: VoteConfig,
    /// The limit of learners, from the next start on.
    pub learners_max: Option<u32>,
}

/// `TempDir` gives up in silence if a member still writes, and leaves hundreds of megabytes.
impl Drop for Cluster {
    fn drop(&mut self) {
        self.running.clear();
        let removed = std::fs::remove_dir_all(&self.directory);
        assert!(
            removed.is_ok() || std::thread::panicking(),
            "expected to remove the members' files, found {removed:?}"
        );
    }
}

impl Cluster {
    pub async fn start(members: usize) -> Cluster {
        let mut cluster = Cluster::down(members);
        for member in 0..members {
            cluster.restart(member).await;
        }
        cluster
    }

    /// Starts all members, and waits for a leader.
    pub async fn start_all(&mut self) {
        for member in self.members() {
            self.restart(member).await;
        }
        self.leader().await;
    }

    /// A cluster whose members are not started.
    pub fn down(members: usize) -> Cluster {
        let directory = TempDir::new().expect("a directory for the members");
        let ports = free_ports(members).expect("ports for the members").into_iter();
        let peer_ports = ports.map(|port| (Ipv4Addr::LOCALHOST, port).into()).collect();
        let running = (0..members).map(|_| None).collect();
        // The cheapest hash: tests are not compiled to be quick.
        let auth = AuthOptions { bcrypt_cost: 4, ..AuthOptions::default() };
        Cluster {
            directory,
            peer_ports,
            quotas_bytes: vec![0; members],
            running,
            auth,
            log_entries: None,
            votes: VoteConfig::default(),
            learners_max: None,
        }
    }

    /// Adds a slot for another member, with a port of its own.
    pub fn add_slot(&mut self) -> usize {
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
        let elsewhere = self.add_slot();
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
            snapshot_entries: self.log_entries.map_or(10_000, u64::from),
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
            let mut member_options = MemberOptions::default();
            member_options.votes = self.votes;
            // Tests look for their data in the store's files, also on a busy machine.
            member_options.persist_timeout = Some(PATIENCE);
            member_options.learners_max = self.learners_max;
            member_options.retained_entries_max = self.log_entries.map(usize::from);
            match Running::start_with_options(options, member_options, Vec::new(), Metrics::new()).await {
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
        let address = self.address(member);
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a URL");
        soon(endpoint.connect()).await.expect("it listens")
    }

    pub async fn kv(&self, member: usize) -> Kv {
        Kv::new(self.channel(member).await)
    }

    pub fn address(&self, member: usize) -> SocketAddr {
        self.running(member).addresses()[0]
    }

    pub async fn leases(&self, member: usize) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel(member).await)
    }

    pub async fn maintenance(&self, member: usize) -> FullMaintenanceClient<Channel> {
        FullMaintenanceClient::new(self.channel(member).await)
    }

    pub async fn membership(&self, member: usize) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel(member).await)
    }

    /// Puts a key through a member, and returns the revision.
    pub async fn put(&self, member: usize, key: &str, value: &str) -> i64 {
        ok(self.kv(member).await.put(put(key, value))).await.header.expect("a header").revision
    }

    pub async fn value(&self, member: usize, key: &str) -> Option<Bytes> {
        value(&mut self.kv(member).await, key).await
    }

    pub async fn grant(&self, member: usize, id: i64, ttl: i64) {
        ok(self.leases(member).await.lease_grant(pb::LeaseGrantRequest { ttl, id })).await;
    }

    pub async fn hash_kv(&self, member: usize, revision: i64) -> pb::HashKvResponse {
        ok(self.maintenance(member).await.hash_kv(pb::HashKvRequest { revision })).await
    }

    /// Creates a watch with a client, and returns the responses that follow.
    pub async fn watch(&self, member: usize, create: pb::WatchCreateRequest) -> Streaming<pb::WatchResponse> {
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = tokio_stream::once(create).chain(tokio_stream::pending());
        let mut responses = ok(WatchClient::new(self.channel(member).await).watch(requests)).await;
        assert!(soon(responses.message()).await.unwrap().unwrap().created);
        responses
    }

    /// Creates a watch of all keys inside a member.
    pub async fn watch_all(&self, member: usize, start_revision: i64) -> WatchStream {
        let mut stream = self.running(member).handle().watch_stream();
        let create = WatchCreate { range: KeyRange::all(), start_revision, ..Default::default() };
        stream.controls.ask(WatchControl::Create(create));
        assert!(matches!(soon(stream.outputs.recv()).await, Some(WatchOutput::Created { .. })));
        stream
    }

    /// The snapshot that a request with this metadata gets.
    pub async fn snapshot(&self, member: usize, metadata: &[(&'static str, &'static str)]) -> Vec<u8> {
        let mut request = tonic::Request::new(pb::SnapshotRequest {});
        for (name, value) in metadata {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        let (mut pieces, mut copy) = (ok(self.maintenance(member).await.snapshot(request)).await, Vec::new());
        loop {
            match soon(pieces.message()).await {
                Ok(Some(piece)) => copy.extend_from_slice(&piece.blob),
                Ok(None) => break,
                // A damaged member has sent all its sound keys.
                Err(error) if error.code() == tonic::Code::DataLoss => break,
                Err(error) => panic!("{error}"),
            }
        }
        assert_eq!(copy.len() % 512, 32, "etcdctl requires room for a digest");
        copy
    }

    /// Saves a snapshot in Synod's format.
    pub async fn save(&self, member: usize) -> NamedTempFile {
        let file = NamedTempFile::new().unwrap();
        fs::write(file.path(), self.snapshot(member, OWN_FORMAT).await).unwrap();
        file
    }

    /// The response to a GET, with its head.
    pub async fn fetch(&self, member: usize, path: &str) -> String {
        let mut socket = soon(tokio::net::TcpStream::connect(self.address(member))).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut text = String::new();
        soon(socket.read_to_string(&mut text)).await.unwrap();
        text
    }

    /// The value of a series of metrics.
    pub async fn figure(&self, member: usize, series: &str) -> f64 {
        figure_in(&self.fetch(member, "/metrics").await, series)
    }

    /// Ends a member at once, and deletes its directory.
    pub fn wipe(&mut self, member: usize) {
        self.kill(member);
        fs::remove_dir_all(self.directory(member)).unwrap();
    }

    /// Waits until a member fails with a reason that has all these parts.
    pub async fn assert_ends(&mut self, member: usize, parts: &[&str]) {
        let reason = soon(self.running(member).failure()).await;
        assert!(parts.iter().all(|part| reason.contains(part)), "expected {parts:?} in: {reason}");
        self.kill(member);
    }

    /// Waits until a member has learned that it has lost data, and starts it again.
    pub async fn restart_after_loss(&mut self, member: usize, reason: &str) {
        let backend = self.running(member).handle();
        soon(self.running(member).failure()).await;
        assert!(backend.must_restart());
        drop(backend);
        self.assert_ends(member, &[reason]).await;
        self.restart(member).await;
    }

    /// The leader, once all running members agree.
    pub async fn leader(&self) -> usize {
        wait_for("a leader that all know", async || {
            let mut leaders = self.running.iter().flatten().map(|up| up.handle().position().leader);
            let first = leaders.next().flatten()?;
            let leads = |up: &Running| up.handle().identity().member_id == first;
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
    tokio::time::timeout(PATIENCE, future).await.expect("expected a result within the timeout")
}

pub fn put(key: &str, value: &str) -> pb::PutRequest {
    let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
    pb::PutRequest { key, value, ..Default::default() }
}

pub fn get(key: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: Bytes::copy_from_slice(key.as_bytes()), ..Default::default() }
}

pub fn requiring_leader<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    request
}

/// Reads a value.
pub async fn value(kv: &mut Kv, key: &str) -> Option<Bytes> {
    let answer = ok(kv.range(get(key))).await;
    answer.kvs.into_iter().next().map(|kv| kv.value)
}

/// The response to a call that must succeed.
pub async fn ok<T>(call: impl Future<Output = Result<tonic::Response<T>, Status>>) -> T {
    soon(call).await.expect("the call succeeds").into_inner()
}

pub async fn wait_until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    wait_for(what, async || holds().await.then_some(())).await;
}

pub fn is(found: &Status, expected: ApiError) -> bool {
    (found.code(), found.message()) == (expected.code, expected.text)
}

#[track_caller]
pub fn assert_refused<T>(answer: Result<T, Status>, expected: ApiError) {
    let status = answer.err().expect("it must be refused");
    assert!(is(&status, expected), "found {status}");
}

/// The messages of a RangeStream call as one response. Only the last may have more than keys.
pub async fn merged(
    call: Result<tonic::Response<tonic::Streaming<pb::RangeStreamResponse>>, Status>,
) -> Result<pb::RangeResponse, Status> {
    let (mut messages, mut whole) = (call?.into_inner(), pb::RangeResponse::default());
    while let Some(message) = soon(messages.message()).await? {
        assert_eq!((whole.header, whole.more, whole.count), (None, false, 0));
        let part = message.range_response.unwrap();
        whole = pb::RangeResponse { kvs: [whole.kvs, part.kvs].concat(), ..part };
    }
    Ok(whole)
}

pub fn figure_in(metrics: &str, series: &str) -> f64 {
    let value = metrics.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("{series} is missing")).parse().unwrap()
}

pub fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}
