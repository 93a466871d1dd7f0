//! A fake server for tests, in the test's own process, whose answers are scripted.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use simple_dns::rdata::{RData, SRV};
use simple_dns::{CLASS, Name, Packet, ResourceRecord};
use synod_server::proto::etcdserverpb::kv_server::{Kv, KvServer};
use synod_server::proto::etcdserverpb::lease_server::{Lease, LeaseServer};
use synod_server::proto::etcdserverpb::watch_request::RequestUnion;
use synod_server::proto::etcdserverpb::watch_server::{Watch, WatchServer};
use synod_server::proto::etcdserverpb::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Request, Response, Status, Streaming};

/// How the server answers requests for keys.
#[derive(Clone, Copy, Debug)]
pub enum Behaviour {
    Serve,
    /// Fails with this code.
    Refuse(Code),
    Hang,
}

/// The endpoint of a process that hangs: the kernel accepts connections, and nobody answers. It
/// works as long as the listener lives.
pub async fn hanging() -> (String, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    (listener.local_addr().expect("an address").to_string(), listener)
}

/// An endpoint that answers every connection with these bytes and closes it.
pub async fn answering(answer: &'static [u8]) -> String {
    let (endpoint, listener) = hanging().await;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut bytes = [0; 256];
            // The client may disconnect at any time. Its data is read to the end, because closing
            // the connection with unread data would reset it.
            let _ = stream.read(&mut bytes).await;
            let _ = stream.write_all(answer).await;
            let _ = stream.shutdown().await;
            while let Ok(1..) = stream.read(&mut bytes).await {}
        }
    });
    endpoint
}

/// A name server with these SRV records: name, host and port. It answers two questions.
pub fn name_server(records: Vec<(&'static str, &'static str, u16)>) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let address = socket.local_addr().expect("an address");
    std::thread::spawn(move || {
        let mut question = [0; 512];
        for _ in 0..2 {
            let (bytes, from) = socket.recv_from(&mut question).expect("a question");
            let asked = Packet::parse(&question[..bytes]).expect("a packet");
            let name = &asked.questions[0].qname;
            let mut answer = Packet::new_reply(asked.id());
            for (_, host, port) in records.iter().filter(|record| record.0 == name.to_string()) {
                let found = SRV { priority: 0, weight: 0, port: *port, target: Name::new_unchecked(host) };
                answer.answers.push(ResourceRecord::new(name.clone(), CLASS::IN, 60, RData::SRV(found)));
            }
            socket.send_to(&answer.build_bytes_vec().expect("it fits"), from).expect("sent");
        }
    });
    address
}

/// A proxy to a server that can be cut silently, as if the machine hung or the cable were pulled.
pub struct CuttableProxy {
    pub endpoint: String,
    is_cut: Arc<AtomicBool>,
}

impl CuttableProxy {
    pub async fn to(server: &FakeServer) -> Self {
        let (endpoint, listener) = hanging().await;
        let is_cut = Arc::new(AtomicBool::new(false));
        let (server, cut) = (server.endpoint.clone(), is_cut.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(&server).await.expect("the server is there");
                let (from_client, to_client) = client.into_split();
                let (from_server, to_server) = server.into_split();
                tokio::spawn(pass(from_client, to_server, cut.clone()));
                tokio::spawn(pass(from_server, to_client, cut.clone()));
            }
        });
        Self { endpoint, is_cut }
    }

    /// From now on all data is dropped, and no connection is closed.
    pub fn cut(&self) {
        self.is_cut.store(true, Ordering::SeqCst);
    }
}

async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, is_cut: Arc<AtomicBool>) {
    let mut bytes = [0; 4096];
    while let Ok(count @ 1..) = from.read(&mut bytes).await {
        if !is_cut.load(Ordering::SeqCst) && to.write_all(&bytes[..count]).await.is_err() {
            return;
        }
    }
}

/// Messages of a watch, in order. The last one may be a failure.
pub type WatchScript = Vec<Result<WatchResponse, Status>>;

/// The services' state.
#[derive(Debug)]
pub struct Fake {
    behaviour: Behaviour,
    watch: WatchScript,
    requests: AtomicUsize,
    created: mpsc::UnboundedSender<WatchCreateRequest>,
}

/// A running fake server.
pub struct FakeServer {
    pub endpoint: String,
    /// The watches that were requested.
    /// What it was asked to watch.
    pub created: mpsc::UnboundedReceiver<WatchCreateRequest>,
    fake: Arc<Fake>,
}

impl FakeServer {
    /// Number of requests for keys.
    pub fn requests(&self) -> usize {
        self.fake.requests.load(Ordering::SeqCst)
    }
}

/// Starts a server, which runs until the test's runtime ends.
pub async fn start(behaviour: Behaviour, watch: WatchScript) -> FakeServer {
    start_on(tonic::transport::Server::builder(), behaviour, watch).await
}

/// Starts a server with other settings.
pub async fn start_on(
    mut builder: tonic::transport::Server,
    behaviour: Behaviour,
    watch: WatchScript,
) -> FakeServer {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let endpoint = listener.local_addr().expect("an address").to_string();
    let (sender, created) = mpsc::unbounded_channel();
    let fake = Arc::new(Fake { behaviour, watch, requests: AtomicUsize::new(0), created: sender });
    let server = builder
        .add_service(KvServer::from_arc(fake.clone()))
        .add_service(LeaseServer::from_arc(fake.clone()))
        .add_service(WatchServer::from_arc(fake.clone()));
    tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    FakeServer { endpoint, created, fake }
}

impl Fake {
    async fn answer<T: Default>(&self) -> Result<Response<T>, Status> {
        self.requests.fetch_add(1, Ordering::SeqCst);
        match self.behaviour {
            Behaviour::Serve => Ok(Response::new(T::default())),
            Behaviour::Refuse(code) => Err(Status::new(code, "etcdserver: refused")),
            Behaviour::Hang => std::future::pending().await,
        }
    }
}

#[tonic::async_trait]
impl Kv for Fake {
    async fn range(&self, _: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        self.answer().await
    }
    async fn put(&self, _: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        self.answer().await
    }
    async fn delete_range(
        &self,
        _: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        self.answer().await
    }
    async fn txn(&self, _: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        self.answer().await
    }
    async fn compact(&self, _: Request<CompactionRequest>) -> Result<Response<CompactionResponse>, Status> {
        self.answer().await
    }
}

#[tonic::async_trait]
impl Lease for Fake {
    type LeaseKeepAliveStream = ReceiverStream<Result<LeaseKeepAliveResponse, Status>>;

    /// Renews a lease three times for a second each, then reports that it is gone.
    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        self.answer::<()>().await?;
        let mut requests = request.into_inner();
        let (answers, queue) = mpsc::channel(16);
        tokio::spawn(async move {
            for ttl in [1, 1, 1, 0] {
                let Some(Ok(LeaseKeepAliveRequest { id })) = requests.next().await else { return };
                let answer = LeaseKeepAliveResponse { id, ttl, ..LeaseKeepAliveResponse::default() };
                if answers.send(Ok(answer)).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(queue)))
    }
    async fn lease_grant(
        &self,
        _: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        self.answer().await
    }
    async fn lease_revoke(
        &self,
        _: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        self.answer().await
    }
    async fn lease_time_to_live(
        &self,
        _: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        self.answer().await
    }
    async fn lease_leases(
        &self,
        _: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        self.answer().await
    }
}

#[tonic::async_trait]
impl Watch for Fake {
    type WatchStream = ReceiverStream<Result<WatchResponse, Status>>;

    /// Sends the script, then answers progress requests until the client disconnects.
    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let requires_leader = request.metadata().get("hasleader").is_some();
        let mut requests = request.into_inner();
        let (answers, queue) = mpsc::channel(16);
        let (script, created) = (self.watch.clone(), self.created.clone());
        tokio::spawn(async move {
            while let Some(Ok(request)) = requests.next().await {
                match request.request_union {
                    Some(RequestUnion::CreateRequest(create)) if requires_leader => {
                        // Fails if the test no longer looks.
                        let _ = created.send(create);
                        for answer in &script {
                            let is_failure = answer.is_err();
                            if answers.send(answer.clone()).await.is_err() || is_failure {
                                return;
                            }
                        }
                    }
                    Some(RequestUnion::ProgressRequest(_)) => {
                        let header = Some(ResponseHeader { revision: 77, ..ResponseHeader::default() });
                        let progress = WatchResponse { header, watch_id: -1, ..WatchResponse::default() };
                        if answers.send(Ok(progress)).await.is_err() {
                            return;
                        }
                    }
                    _ => return,
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(queue)))
    }
}
