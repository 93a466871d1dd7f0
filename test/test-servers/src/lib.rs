//! Fake servers for the tests of the program `synod`. This crate only serves those tests, and
//! offers no API.
//!
//! The servers run in the test's own process, and their answers are scripted.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use prost::Message;
use rustls::ServerConfig;
use simple_dns::rdata::{RData, SRV};
use simple_dns::{CLASS, Name, Packet, ResourceRecord};
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::*;
use synod_grpc::{Connection, Event, Limits, Messages, Request, StreamId, Wire};
use synod_server::tls::ServerFiles;
use synod_trial::relay::{self, Shaping};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tonic::{Code, Status};

/// How the server answers all calls but watches.
#[derive(Clone, Copy, Debug)]
pub enum Behaviour {
    /// Succeeds.
    Serve,
    /// Fails with this code.
    Refuse(Code),
    /// Never answers.
    Hang,
}

/// The endpoint of a process that hangs: the kernel accepts connections, and nothing answers. It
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

/// A name server with these SRV records: name, host and port. It answers two queries.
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
    /// The proxy's own address, as `host:port`.
    pub endpoint: String,
    is_cut: Arc<AtomicBool>,
}

impl CuttableProxy {
    /// Starts a proxy, which runs until the test's runtime ends.
    pub async fn to(server: &FakeServer) -> Self {
        let (endpoint, listener) = hanging().await;
        let is_cut = Arc::new(AtomicBool::new(false));
        let (server, cut) = (server.endpoint.clone(), is_cut.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(&server).await.expect("the server is there");
                let cut = cut.clone();
                let gate = move |_| {
                    let state = if cut.load(Ordering::SeqCst) { Poll::Pending } else { Poll::Ready(()) };
                    poll_fn(move |_| state)
                };
                tokio::spawn(relay::join((client, server), Shaping::default(), gate));
            }
        });
        Self { endpoint, is_cut }
    }

    /// From now on no data passes, and no connection is closed.
    pub fn cut(&self) {
        self.is_cut.store(true, Ordering::SeqCst);
    }
}

/// Messages of a watch, in order. The last one may be a failure.
pub type WatchScript = Vec<Result<WatchResponse, Status>>;

/// The state that all connections share.
struct Fake {
    behaviour: Behaviour,
    watch: WatchScript,
    requests: AtomicUsize,
    created: mpsc::UnboundedSender<WatchCreateRequest>,
}

/// A running fake server.
pub struct FakeServer {
    /// Its address, as `host:port`.
    pub endpoint: String,
    /// The watches that were requested.
    pub created: mpsc::UnboundedReceiver<WatchCreateRequest>,
    fake: Arc<Fake>,
}

impl FakeServer {
    /// The number of calls other than watches.
    pub fn requests(&self) -> usize {
        self.fake.requests.load(Ordering::SeqCst)
    }
}

/// Starts a server, which runs until the test's runtime ends.
pub async fn start(behaviour: Behaviour, watch: WatchScript) -> FakeServer {
    start_on(None, behaviour, watch).await
}

async fn start_on(tls: Option<Arc<ServerConfig>>, behaviour: Behaviour, watch: WatchScript) -> FakeServer {
    let (endpoint, listener) = hanging().await;
    let (sender, created) = mpsc::unbounded_channel();
    let fake = Arc::new(Fake { behaviour, watch, requests: AtomicUsize::new(0), created: sender });
    let shared = Arc::clone(&fake);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(Arc::clone(&shared).serve(stream, tls.clone()));
        }
    });
    FakeServer { endpoint, created, fake }
}

/// A connection with or without TLS.
trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

struct Call {
    head: Request,
    messages: Messages,
    /// The number of request messages so far.
    received: usize,
}

impl Fake {
    async fn serve(
        self: Arc<Self>,
        stream: TcpStream,
        tls: Option<Arc<ServerConfig>>,
    ) -> std::io::Result<()> {
        let stream: Box<dyn Socket> = match tls {
            Some(tls) => Box::new(TlsAcceptor::from(tls).accept(stream).await?),
            None => Box::new(stream),
        };
        let mut wire = Wire::new(stream, Connection::server(Limits::default()), BytesMut::new());
        let (mut events, mut calls) = (VecDeque::new(), BTreeMap::new());
        loop {
            poll_fn(|cx| wire.poll_write(cx)).await?;
            if poll_fn(|cx| wire.poll_read(cx, &mut events)).await? == 0 {
                return Ok(());
            }
            for event in events.drain(..) {
                match event {
                    Event::Request { stream, request, .. } => {
                        calls.insert(
                            stream,
                            Call { head: request, messages: Messages::default(), received: 0 },
                        );
                    }
                    Event::Data { stream, data, .. } => {
                        let call = calls.get_mut(&stream).expect("a head comes first");
                        wire.http.release(stream, data.len());
                        call.messages.push(data);
                        while let Some(message) = call.messages.next(usize::MAX).expect("gRPC messages") {
                            call.received += 1;
                            self.respond(&mut wire.http, stream, call, message);
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    /// Unary calls get an empty response. A lease is renewed three times for a second each, and
    /// then it is gone.
    fn respond(&self, http: &mut Connection, stream: StreamId, call: &Call, message: Bytes) {
        if call.head.path.ends_with(b"/Watch") {
            assert!(call.head.field("hasleader").is_some(), "a watch must require a leader");
            return self.watch(http, stream, WatchRequest::decode(message).expect("a request"));
        }
        self.requests.fetch_add(usize::from(call.received == 1), Ordering::SeqCst);
        match self.behaviour {
            Behaviour::Hang => {}
            Behaviour::Refuse(code) => http.finish(stream, code as u32, "etcdserver: refused"),
            Behaviour::Serve if call.head.path.ends_with(b"/LeaseKeepAlive") => {
                let LeaseKeepAliveRequest { id } = Message::decode(message).expect("a request");
                send(
                    http,
                    stream,
                    &LeaseKeepAliveResponse { header: None, id, ttl: i64::from(call.received <= 3) },
                );
            }
            Behaviour::Serve => drop(http.answer(stream, |_| {})),
        }
    }

    /// Sends the script for a creation, and answers progress requests.
    fn watch(&self, http: &mut Connection, stream: StreamId, request: WatchRequest) {
        http.begin_answer(stream);
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                // The test may have dropped the receiver.
                let _ = self.created.send(create);
                for response in &self.watch {
                    match response {
                        Ok(response) => send(http, stream, response),
                        Err(status) => http.finish(stream, status.code() as u32, status.message()),
                    }
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                let header = Some(ResponseHeader { revision: 77, ..ResponseHeader::default() });
                send(http, stream, &WatchResponse { header, watch_id: -1, ..WatchResponse::default() });
            }
            _ => http.finish(stream, 0, ""),
        }
    }
}

fn send(http: &mut Connection, stream: StreamId, message: &impl Message) {
    http.begin_answer(stream);
    http.message(stream, |out| message.encode(out).expect("the buffer grows"));
}

/// Writes a self-signed certificate for `host` and its key into a directory.
pub fn certificate(directory: &std::path::Path, name: &str, host: &str) -> ServerFiles {
    let signed = rcgen::generate_simple_self_signed([host.to_owned()]).expect("a certificate");
    let (cert_file, key_file) =
        (directory.join(format!("{name}.pem")), directory.join(format!("{name}.key")));
    std::fs::write(&cert_file, signed.cert.pem()).expect("written");
    std::fs::write(&key_file, signed.signing_key.serialize_pem()).expect("written");
    ServerFiles { cert_file, key_file, ..ServerFiles::default() }
}

/// Starts a server with TLS.
pub async fn start_with_tls(files: &ServerFiles) -> FakeServer {
    start_on(Some(files.load().expect("valid certificates").current()), Behaviour::Serve, Vec::new()).await
}
