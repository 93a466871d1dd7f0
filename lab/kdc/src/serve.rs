//! `synod kdc serve`: answers the requests of a realm over UDP and TCP.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure, log};
use synod_ctl::Context;
use synod_run::Recording;

use crate::listeners::{Listeners, address};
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

pub const REALM_DEFAULT: &str = "SYNOD.TEST";
const REALM_BYTES_MAX: usize = 128;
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

pub fn realm(text: &str) -> Result<String, String> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ".-_".contains(letter);
    let is_realm = (1..=REALM_BYTES_MAX).contains(&text.len()) && text.chars().all(is_plain);
    let expected = || format!("expected a name such as EXAMPLE.COM, of at most {REALM_BYTES_MAX} characters");
    is_realm.then(|| text.to_owned()).ok_or_else(expected)
}

fn stale_after(text: &str) -> Result<Duration, String> {
    Some(duration::parse(text)?)
        .filter(|time| *time >= STALE_AFTER_MIN)
        .ok_or_else(|| "expected at least 5s".to_owned())
}

pub fn run(context: &Context, arguments: Arguments) -> Result<Exit, Failure> {
    log::use_queues()?;
    log::start_for("synod_kdc");
    let listeners = Listeners::bind(&arguments.listen)?;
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
        serve(server, store, listeners, &arguments).await.map(|never| match never {})
    });
    server.map_or(Ok(()), Server::finish).and(ended)
}

async fn serve(
    server: &Server,
    store: &Store,
    listeners: Listeners,
    arguments: &Arguments,
) -> Result<Infallible, Failure> {
    let updates =
        Updates { store, stale_after: arguments.stale_after, apply: &|update| server.update(update) };
    let position = updates.load().await?;
    let configuration = listeners.configuration(&store.realm);
    let serving = listeners.serve(server)?;
    announce(&store.realm, &configuration, arguments.location.directory())?;
    tokio::select! {
        never = serving => Ok(never),
        never = updates.follow(position) => Ok(never),
    }
}

/// Prints the configuration for clients, and saves it in the realm's directory.
fn announce(realm: &str, configuration: &str, directory: Option<&Path>) -> Result<(), Failure> {
    let advice = match directory.map(|directory| directory.join("krb5.conf")) {
        Some(file) => {
            let failed = |error| Failure::internal(format!("cannot write {}: {error}", file.display()));
            std::fs::write(&file, configuration).map_err(failed)?;
            format!("export KRB5_CONFIG={}", std::path::absolute(&file).map_err(failed)?.display())
        }
        None => "Save this as krb5.conf, with a line `kdc = …` for each server.".to_owned(),
    };
    log::print(&format!(
        "# The realm {realm} is ready. Its clients need this krb5.conf:\n#   {advice}\n\n{configuration}"
    ))
}
