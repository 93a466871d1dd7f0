//! [`Listeners`]: the sockets of a server, and the `krb5.conf` that leads clients to them.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};

use futures_util::FutureExt as _;
use futures_util::future::select_all;
use socket2::{Domain, Socket, Type};
use synod_cli_support::Failure;
use synod_kerberos::Refusal;
use synod_kerberos::wire::exchange::MESSAGE_BYTES_MAX;
use synod_run::Datagrams;

use crate::connections;
use crate::server::Server;

const PORT: u16 = 88;
/// A longer reply would be sent in fragments, so the client is told to use TCP.
const DATAGRAM_BYTES_MAX: usize = 1_400;
const BACKLOG_CONNECTIONS: i32 = 128;

/// Each address, with its sockets for TCP and UDP.
pub struct Listeners(Vec<(SocketAddr, TcpListener, UdpSocket)>);

impl Listeners {
    pub fn bind(addresses: &[SocketAddr]) -> Result<Listeners, Failure> {
        let bound = addresses.iter().map(|address| {
            // `[::]` takes its port for IPv4 too, unless another address needs that.
            let is_rival = |other: &SocketAddr| other.is_ipv4() && other.port() == address.port();
            let is_only_v6 = address.is_ipv6() && address.port() != 0 && addresses.iter().any(is_rival);
            let failed = |error| format!("cannot listen on {address}: {error}; choose another with --listen");
            bind(*address, is_only_v6).map_err(|error| Failure::usage(failed(error)))
        });
        bound.collect::<Result<_, _>>().map(Listeners)
    }

    /// The `krb5.conf` for clients.
    pub fn configuration(&self, realm: &str) -> String {
        let line = |address: &SocketAddr| match address.ip().is_unspecified() {
            true => format!(
                "        # On other hosts, write this host's name here.\n        kdc = localhost:{}\n",
                address.port()
            ),
            false => format!("        kdc = {address}\n"),
        };
        let mut lines: Vec<_> = self.0.iter().map(|(address, ..)| line(address)).collect();
        lines.dedup();
        // Without `dns_lookup_kdc`, MIT's clients ask DNS for a primary KDC after every answer, and
        // each query that is lost costs them 5 s.
        format!(
            "[libdefaults]\n    default_realm = {realm}\n    dns_lookup_kdc = false\n    \
             dns_canonicalize_hostname = false\n    qualify_shortname = \"\"\n\n\
             [realms]\n    {realm} = {{\n{}    }}\n",
            lines.concat()
        )
    }

    /// The task that answers all requests. It must be made inside a runtime.
    pub fn serve(self, server: &Server) -> Result<impl Future<Output = Infallible>, Failure> {
        let mut tasks = Vec::new();
        for (address, listener, socket) in self.0 {
            let failed = |error| Failure::internal(format!("cannot listen on {address}: {error}"));
            tasks.push(connections::serve(listener.try_into().map_err(failed)?, server).boxed_local());
            tasks.push(datagrams(Datagrams::new(socket).map_err(failed)?, server).boxed_local());
        }
        Ok(select_all(tasks).map(|(never, ..)| never))
    }
}

/// Parses a value of `--listen`.
pub fn address(text: &str) -> Result<SocketAddr, &'static str> {
    let address = text.parse().or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, PORT)));
    address.map_err(|_| "expected an address such as 0.0.0.0:88 or [::1]:1088")
}

/// Binds one port for TCP and UDP. A port that the system picks for one may be taken for the other.
fn bind(address: SocketAddr, is_only_v6: bool) -> io::Result<(SocketAddr, TcpListener, UdpSocket)> {
    let open = |address, kind| {
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        if is_only_v6 {
            socket.set_only_v6(true)?;
        }
        // Old connections must not block a restart. For UDP, two servers would share the port.
        socket.set_reuse_address(kind == Type::STREAM)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into()).map(|()| socket)
    };
    let once = || {
        let listener = open(address, Type::STREAM)?;
        listener.listen(BACKLOG_CONNECTIONS)?;
        let listener = TcpListener::from(listener);
        let bound = listener.local_addr()?;
        Ok((bound, listener, open(bound, Type::DGRAM)?.into()))
    };
    (0..if address.port() == 0 { 16 } else { 0 }).find_map(|_| once().ok()).map_or_else(once, Ok)
}

async fn datagrams(mut socket: Datagrams, server: &Server) -> Infallible {
    let mut buffer = vec![0; MESSAGE_BYTES_MAX];
    loop {
        tokio::task::coop::consume_budget().await;
        let Ok(request) = poll_fn(|cx| socket.poll_receive(cx, &mut buffer)).await else { continue };
        let Some(mut reply) = server.answer(&buffer[..request.bytes], request.from.ip()) else { continue };
        if reply.len() > DATAGRAM_BYTES_MAX {
            reply = server.refuse(Refusal::TooBigForUdp);
        }
        if socket.answer(&request, &reply).is_err() {
            server.count("replies not sent");
        }
    }
}
