//! `synod kdc serve`: answers the requests of a realm over UDP and TCP.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::select_all;
use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure, log};
use synod_ctl::Context;
use synod_kerberos::Refusal;
use synod_kerberos::wire::exchange::MESSAGE_BYTES_MAX;
use synod_run::{Datagrams, Recording};

use crate::connections;
use crate::location::{Location, Purpose};
use crate::server::Server;
use crate::store::Store;
use crate::updates::Updates;

const EXAMPLES: &str = "\
Examples:
  A realm in the directory kdc.data:
      synod kdc serve --realm EXAMPLE.COM

  One of several servers, whose principals are in a cluster:
      synod kdc serve --realm EXAMPLE.COM --listen 0.0.0.0:88 \\
          --endpoints db1:2379,db2:2379,db3:2379 --master-key master.key
";

const REALM_DEFAULT: &str = "SYNOD.TEST";
const REALM_BYTES_MAX: usize = 128;
const PORT: u16 = 88;
/// A longer reply would be sent in fragments, so the client is told to use TCP.
const DATAGRAM_BYTES_MAX: usize = 1_400;
const STALE_AFTER_MIN: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The realm [default: that of the store, or SYNOD.TEST for a new one]
    #[arg(long, value_name = "REALM", value_parser = realm)]
    realm: Option<String>,
    /// Addresses for UDP and TCP. The standard port 88 needs privileges
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:1088", value_delimiter = ',')]
    #[arg(value_parser = address)]
    listen: Vec<SocketAddr>,
    /// Refuse requests when the store has been out of reach for so long
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = stale_after)]
    stale_after: Duration,
    /// Record the messages for `synod lab serve`, without secrets. The file is written at the end
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    #[command(flatten)]
    location: Location,
}

fn realm(text: &str) -> Result<String, String> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ".-_".contains(letter);
    let is_realm = (1..=REALM_BYTES_MAX).contains(&text.len()) && text.chars().all(is_plain);
    let expected = || format!("expected a name such as EXAMPLE.COM, of at most {REALM_BYTES_MAX} characters");
    is_realm.then(|| text.to_owned()).ok_or_else(expected)
}

fn address(text: &str) -> Result<SocketAddr, &'static str> {
    let address = text.parse().or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, PORT)));
    address.map_err(|_| "expected an address such as 0.0.0.0:88 or [::1]:1088")
}

fn stale_after(text: &str) -> Result<Duration, String> {
    Some(duration::parse(text)?)
        .filter(|time| *time >= STALE_AFTER_MIN)
        .ok_or_else(|| "expected at least 5s".to_owned())
}

pub fn run(context: &Context, arguments: Arguments) -> Result<Exit, Failure> {
    log::use_queues()?;
    log::start_for("synod_kdc");
    let sockets = arguments.listen.iter().map(|address| {
        let failed = |error| format!("cannot listen on {address}: {error}; choose another with --listen");
        bind(*address).map_err(|error| Failure::usage(failed(error)))
    });
    let sockets = sockets.collect::<Result<Vec<_>, _>>()?;
    let recording = arguments.trace.as_ref().map(|path| {
        let failed = |error| Failure::usage(format!("cannot create {}: {error}", path.display()));
        let recording = Recording::create(path, "kerberos", "KDC").map_err(failed);
        recording.map(|it| it.with_pictures(crate::pictures::PICTURES, crate::pictures::SENTENCES))
    });
    let (recording, mut server) = (recording.transpose()?, None);
    let purpose = Purpose::Serve(arguments.realm.as_deref().unwrap_or(REALM_DEFAULT));
    let ended = arguments.location.run(context, purpose, async |store| {
        if let Some(wanted) = arguments.realm.as_ref().filter(|wanted| **wanted != store.realm) {
            return Err(Failure::usage(format!("--realm {wanted}: the store has the realm {}", store.realm)));
        }
        let server = server.insert(Server::new(store.granting(), recording));
        serve(server, store, sockets, &arguments).await.map(|never| match never {})
    });
    server.map_or(Ok(()), Server::finish).and(ended)
}

/// Binds one port for TCP and UDP. A port that the system picks for one may be taken for the other.
fn bind(address: SocketAddr) -> io::Result<(SocketAddr, TcpListener, UdpSocket)> {
    let once = || {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let bound = listener.local_addr()?;
        Ok((bound, listener, UdpSocket::bind(bound)?))
    };
    (0..if address.port() == 0 { 16 } else { 0 }).find_map(|_| once().ok()).map_or_else(once, Ok)
}

async fn serve(
    server: &Server,
    store: &Store,
    sockets: Vec<(SocketAddr, TcpListener, UdpSocket)>,
    arguments: &Arguments,
) -> Result<Infallible, Failure> {
    let updates =
        Updates { store, stale_after: arguments.stale_after, apply: &|update| server.update(update) };
    let position = updates.load().await?;
    let (mut tasks, mut addresses) = (vec![updates.follow(position).boxed_local()], Vec::new());
    for (address, listener, socket) in sockets {
        let failed = |error| Failure::internal(format!("cannot listen on {address}: {error}"));
        tasks.push(connections::serve(listener.try_into().map_err(failed)?, server).boxed_local());
        tasks.push(datagrams(Datagrams::new(socket).map_err(failed)?, server).boxed_local());
        addresses.push(address);
    }
    announce(&store.realm, &addresses, arguments.location.directory())?;
    Ok(select_all(tasks).await.0)
}

/// Prints the configuration for clients, and saves it in the realm's directory.
fn announce(realm: &str, addresses: &[SocketAddr], directory: Option<&Path>) -> Result<(), Failure> {
    let line = |address: &SocketAddr| match address.ip().is_unspecified() {
        true => format!(
            "        # On other hosts, write this host's name here.\n        kdc = localhost:{}\n",
            address.port()
        ),
        false => format!("        kdc = {address}\n"),
    };
    // Without `dns_lookup_kdc`, MIT's clients ask DNS for a primary KDC after every answer, and
    // each query that is lost costs them 5 s.
    let configuration = format!(
        "[libdefaults]\n    default_realm = {realm}\n    dns_lookup_kdc = false\n    \
         dns_canonicalize_hostname = false\n    qualify_shortname = \"\"\n\n[realms]\n    {realm} = {{\n{}    }}\n",
        addresses.iter().map(line).collect::<String>()
    );
    let advice = match directory.map(|directory| directory.join("krb5.conf")) {
        Some(file) => {
            let failed = |error| Failure::internal(format!("cannot write {}: {error}", file.display()));
            std::fs::write(&file, &configuration).map_err(failed)?;
            format!("export KRB5_CONFIG={}", std::path::absolute(&file).map_err(failed)?.display())
        }
        None => "Save this as krb5.conf, with a line `kdc = …` for each server.".to_owned(),
    };
    log::print(&format!(
        "# The realm {realm} is ready. Its clients need this krb5.conf:\n#   {advice}\n\n{configuration}"
    ))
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
