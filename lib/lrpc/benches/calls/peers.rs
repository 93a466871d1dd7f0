//! The same echo over each transport: its server, its client, and its marshalling alone.
//!
//! The sockets get the leanest RPC that there is: a thread that blocks, a length before each
//! message, and one `write` for both. tonic has one thread on each side, which is its fastest
//! arrangement for one call at a time.

use std::convert::Infallible;
use std::future::ready;
use std::hint::black_box;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use synod_lrpc::{Client, Interface};
use synod_protocols::rpc::call::{Value, marshal, unmarshal};
use tokio::runtime::{Builder, Runtime};
use tonic::codegen::http::uri::PathAndQuery;
use tonic_prost::ProstCodec;

pub type Outcome<T> = Result<T, Box<dyn std::error::Error>>;
/// Makes a number of calls with one payload, and checks the last answer.
pub type Calls = Box<dyn FnMut(&Bytes, u32) -> Outcome<()>>;

const ECHO: u32 = 1;
/// Room for the largest message, so that one `read` can take it.
const BUFFER_BYTES: usize = 128 << 10;

/// A server process, which ends when its standard input is closed.
pub struct Server {
    child: Child,
    _directory: tempfile::TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.wait();
    }
}

/// Starts a server on the cores of this thread, and returns a client for each transport.
pub fn start() -> Outcome<(Server, [Calls; 5])> {
    let directory = tempfile::tempdir()?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("serve").arg(directory.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn()?;
    let mut ports = String::new();
    BufReader::new(child.stdout.take().expect("it is piped")).read_line(&mut ports)?;
    let (tcp_port, grpc_port) = ports.trim().split_once(' ').ok_or("expected the server's two ports")?;
    let tcp = TcpStream::connect((Ipv4Addr::LOCALHOST, tcp_port.parse()?))?;
    tcp.set_nodelay(true)?;
    let clients = [
        over_shared_memory(Client::bind(directory.path().join("spinning"))?),
        over_shared_memory(Client::bind(directory.path().join("sleeping"))?),
        over_socket(UnixStream::connect(directory.path().join("stream"))?),
        over_socket(tcp),
        over_tonic(grpc_port)?,
    ];
    Ok((Server { child, _directory: directory }, clients))
}

pub fn serve(directory: &Path) -> Outcome<()> {
    let interface =
        || Interface::new().procedure(ECHO, |arguments, results| Ok(results.write_all(&echo(arguments)?)?));
    let _spinning = interface().export(directory.join("spinning"))?;
    let _sleeping = interface().spin(Duration::ZERO).export(directory.join("sleeping"))?;
    let unix = UnixListener::bind(directory.join("stream"))?;
    let (tcp, grpc) =
        (TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?, TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?);
    println!("{} {}", tcp.local_addr()?.port(), grpc.local_addr()?.port());
    // The client reports a thread that fails, since its connection closes.
    thread::spawn(move || serve_socket(unix.accept().ok()?.0).ok());
    thread::spawn(move || serve_socket(accept(&tcp).ok()?).ok());
    thread::spawn(move || serve_tonic(accept(&grpc).ok()?).ok());
    std::io::stdin().read_line(&mut String::new())?;
    Ok(())
}

/// The marshalling of a call in XDR, on both sides, without a transport.
pub fn xdr_alone(payload: &Bytes, count: u32) -> Outcome<()> {
    with_xdr(payload, count, |arguments| Ok(unmarshal(&black_box(echo(black_box(arguments))?))?))
}

/// The same for prost, whose buffer is reused and whose decoded bytes are not copied, as in tonic.
pub fn prost_alone(payload: &Bytes, count: u32) -> Outcome<()> {
    let mut buffer = BytesMut::new();
    for _ in 0..count {
        let mut message = payload.clone();
        for _direction in 0..2 {
            buffer.reserve(message.encoded_len());
            message.encode(&mut buffer)?;
            message = <Bytes as Message>::decode(black_box(&mut buffer))?;
        }
        black_box(message);
    }
    Ok(())
}

fn echo(arguments: &[u8]) -> Outcome<Bytes> {
    Ok(marshal(&unmarshal(arguments)?)?)
}

fn with_xdr(payload: &Bytes, count: u32, mut call: impl FnMut(&[u8]) -> Outcome<Vec<Value>>) -> Outcome<()> {
    let values = if payload.is_empty() { Vec::new() } else { vec![Value::Opaque(payload.clone())] };
    for left in (0..count).rev() {
        let results = call(&marshal(black_box(&values))?)?;
        assert!(left > 0 || results == values, "expected the arguments back");
    }
    Ok(())
}

fn over_shared_memory(mut client: Client) -> Calls {
    Box::new(move |payload, count| {
        with_xdr(payload, count, |bytes| Ok(unmarshal(client.call(ECHO, bytes)?)?))
    })
}

fn over_socket(socket: impl Read + Write + 'static) -> Calls {
    let mut frames = Frames::new(socket);
    Box::new(move |payload, count| {
        with_xdr(payload, count, |bytes| {
            frames.send(bytes)?;
            Ok(unmarshal(frames.receive()?)?)
        })
    })
}

fn serve_socket(socket: impl Read + Write) -> Outcome<()> {
    let mut frames = Frames::new(socket);
    loop {
        let results = echo(frames.receive()?)?;
        frames.send(&results)?;
    }
}

/// Messages on a stream, of which only one is under way at a time.
struct Frames<S> {
    socket: S,
    buffer: Vec<u8>,
}

impl<S: Read + Write> Frames<S> {
    fn new(socket: S) -> Frames<S> {
        Frames { socket, buffer: vec![0; BUFFER_BYTES] }
    }

    fn send(&mut self, bytes: &[u8]) -> Outcome<()> {
        self.buffer[..4].copy_from_slice(&(bytes.len() as u32).to_ne_bytes());
        self.buffer[4..][..bytes.len()].copy_from_slice(bytes);
        Ok(self.socket.write_all(&self.buffer[..4 + bytes.len()])?)
    }

    fn receive(&mut self) -> Outcome<&[u8]> {
        let filled = self.socket.read(&mut self.buffer)?;
        self.socket.read_exact(&mut self.buffer[filled.min(4)..4])?;
        let end = 4 + u32::from_ne_bytes(self.buffer[..4].try_into()?) as usize;
        self.socket.read_exact(&mut self.buffer[filled.max(4)..end])?;
        Ok(&self.buffer[4..end])
    }
}

fn over_tonic(port: &str) -> Outcome<Calls> {
    let runtime = runtime()?;
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?;
    let mut client = tonic::client::Grpc::new(runtime.block_on(endpoint.connect())?);
    Ok(Box::new(move |payload, count| {
        runtime.block_on(async {
            for left in (0..count).rev() {
                client.ready().await?;
                let (request, path) =
                    (tonic::Request::new(payload.clone()), PathAndQuery::from_static("/Echo/Echo"));
                let response = client.unary(request, path, ProstCodec::<Bytes, Bytes>::default()).await?;
                assert!(left > 0 || response.get_ref() == payload, "expected the arguments back");
            }
            Ok(())
        })
    }))
}

/// tonic's own server is this handler on hyper, plus a router that would need further crates.
fn serve_tonic(socket: TcpStream) -> Outcome<()> {
    let service = hyper::service::service_fn(|request| async {
        let echo = tower::service_fn(|request: tonic::Request<Bytes>| {
            ready(Ok(tonic::Response::new(request.into_inner())))
        });
        let mut handler = tonic::server::Grpc::new(ProstCodec::<Bytes, Bytes>::default());
        Ok::<_, Infallible>(handler.unary(echo, request).await)
    });
    socket.set_nonblocking(true)?;
    runtime()?.block_on(async {
        let socket = TokioIo::new(tokio::net::TcpStream::from_std(socket)?);
        Ok(http2::Builder::new(TokioExecutor::new()).serve_connection(socket, service).await?)
    })
}

fn accept(listener: &TcpListener) -> Outcome<TcpStream> {
    let (socket, _) = listener.accept()?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

fn runtime() -> Outcome<Runtime> {
    Ok(Builder::new_current_thread().enable_all().build()?)
}
