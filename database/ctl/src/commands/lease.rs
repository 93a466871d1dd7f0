//! `synod lease`: grants, renews and revokes leases, which delete their keys when they expire.

use std::time::Duration;

use clap::Subcommand;
use synod_api::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
};
use synod_cli_support::{Exit, Failure};
use synod_client::{self as client, Client, call};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use super::put::parse_lease;
use super::{Context, block_on};
use crate::cli::example;
use crate::format::lease::TimeToLive;
use crate::format::{Changed, Format};

/// The number of renewals within a lease's time to live.
const RENEWALS_PER_LIFE: u32 = 3;
/// The shortest interval between two renewals, however short the lease is.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// Pause before the next endpoint is tried.
const RENEWAL_PAUSE: Duration = Duration::from_millis(200);
/// While no endpoint responds, a lease is assumed to live at most this long.
const LIFE_MAX: Duration = Duration::from_secs(60 * 60);

/// What to do with which lease.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

impl Arguments {
    /// Whether it grants or revokes a lease.
    pub fn is_change(&self) -> bool {
        matches!(self.action, Action::Grant { .. } | Action::Revoke { .. })
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a lease
    #[command(before_help = example("lease grant 60"))]
    Grant {
        /// Number of seconds after which the lease expires unless it is renewed
        #[arg(allow_negative_numbers = true)]
        ttl: i64,
    },
    /// End a lease and delete its keys
    #[command(before_help = example("lease revoke 694d81417acd4754"))]
    Revoke {
        /// The ID of the lease, in hexadecimal
        #[arg(value_parser = parse_lease, value_name = "LEASE")]
        id: i64,
    },
    /// Renew a lease again and again, until Ctrl-C or until it is revoked
    #[command(before_help = example("lease keep-alive 694d81417acd4754"))]
    KeepAlive {
        /// The ID of the lease, in hexadecimal
        #[arg(value_parser = parse_lease, value_name = "LEASE")]
        id: i64,
        /// Renew the lease once and exit
        #[arg(long)]
        once: bool,
    },
    /// Show how long a lease has left
    #[command(before_help = example("lease timetolive 694d81417acd4754 --keys"))]
    Timetolive {
        /// The ID of the lease, in hexadecimal
        #[arg(value_parser = parse_lease, value_name = "LEASE")]
        id: i64,
        /// Also list the keys that are attached to the lease
        #[arg(long)]
        keys: bool,
    },
    /// List all leases
    #[command(before_help = example("lease list"))]
    List,
}

/// Sends the request, and prints the answer. A renewal goes on until the lease or the process ends.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let mut printer = context.printer_without_table()?;
    let client = context.client()?;
    match arguments.action {
        Action::Grant { ttl } => {
            // The id 0 lets the server choose one. A second attempt could grant a second lease, so
            // repeating the request is `Forbidden`.
            let answer =
                block_on(call!(client, Forbidden, lease.lease_grant(LeaseGrantRequest { ttl, id: 0 })));
            printer.print(&answer.map_err(|failure| failure.within("failed to grant lease"))?)?;
        }
        Action::Revoke { id } => {
            let answer = block_on(call!(client, Forbidden, lease.lease_revoke(LeaseRevokeRequest { id })));
            let answer = answer.map_err(|failure| failure.within("failed to revoke lease"))?;
            printer.print(&Changed { header: answer.header, text: format!("lease {id:016x} revoked") })?;
        }
        Action::KeepAlive { id, once } => {
            block_on(keep_alive(&client, id, once, |answer| printer.print(answer)))?;
            if printer.format == Format::Simple && !once {
                printer.line(format_args!("lease {id:016x} expired or revoked."))?;
            }
        }
        Action::Timetolive { id, keys: with_keys } => {
            let request = LeaseTimeToLiveRequest { id, keys: with_keys };
            let answer = block_on(call!(client, Allowed, lease.lease_time_to_live(request)))?;
            printer.print(&TimeToLive { answer, with_keys })?;
        }
        Action::List => {
            let answer = block_on(call!(client, Allowed, lease.lease_leases(LeaseLeasesRequest {})))?;
            printer.print(&answer)?;
        }
    }
    Ok(Exit::Fine)
}

/// Renews a lease, once or until it is gone, and passes each answer to `show`. If an endpoint
/// fails, the next one is tried: at first each endpoint once, and after a renewal until the lease
/// must have expired.
pub(crate) async fn keep_alive(
    client: &Client,
    id: i64,
    once: bool,
    mut show: impl FnMut(&LeaseKeepAliveResponse) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut renewals = Renewals { endpoint: 0, stream: None };
    let mut failures = 0;
    let mut lives_until = Instant::now();
    loop {
        let answer = match renewals.renew(client, id).await {
            Ok(answer) => answer,
            Err(failure) => {
                failures += 1;
                let is_hopeless = failures >= client.endpoints() && Instant::now() >= lives_until;
                if failure.exit != Exit::Unreachable || is_hopeless {
                    return Err(failure);
                }
                renewals = Renewals { endpoint: renewals.endpoint + 1, stream: None };
                tokio::time::sleep(RENEWAL_PAUSE).await;
                continue;
            }
        };

        // A lease that has expired or was revoked has no positive time to live.
        match answer.ttl {
            ..=0 if once => return Err(Failure::refused("etcdserver: requested lease not found")),
            ..=0 => return Ok(()),
            _ => show(&answer)?,
        }
        if once {
            return Ok(());
        }

        let life = Duration::from_secs(answer.ttl.unsigned_abs());
        failures = 0;
        lives_until = Instant::now() + life.min(LIFE_MAX);
        tokio::time::sleep((life / RENEWALS_PER_LIFE).max(RENEWAL_INTERVAL_MIN)).await;
    }
}

/// The keep-alive stream of a lease to one endpoint.
struct Renewals {
    /// The number of the endpoint in use, or of the first one to try.
    endpoint: usize,
    /// Opened by the first renewal.
    stream: Option<Stream>,
}

struct Stream {
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    answers: tonic::Streaming<LeaseKeepAliveResponse>,
}

impl Renewals {
    /// Renews the lease once. A stream may outlive its token; then a new stream is opened, with a
    /// new login.
    async fn renew(&mut self, client: &Client, id: i64) -> Result<LeaseKeepAliveResponse, Failure> {
        let was_open = self.stream.is_some();
        match self.send(client, id).await {
            Err(Failure { message: Some(error), .. }) if was_open && client::is_cured_by_login(&error) => {
                self.stream = None;
                self.send(client, id).await
            }
            answer => answer,
        }
    }

    /// Sends one request, on a new stream if none is open, and waits for its answer.
    async fn send(&mut self, client: &Client, id: i64) -> Result<LeaseKeepAliveResponse, Failure> {
        let ended = || Failure::unreachable("the server ended the stream");
        let request = LeaseKeepAliveRequest { id };
        if let Some(stream) = &self.stream {
            stream.requests.send(request).await.map_err(|_| ended())?;
        } else {
            let (endpoint, channel) = client.connect(self.endpoint).await?;
            self.endpoint = endpoint;
            let (requests, queue) = mpsc::channel(1);
            requests.try_send(request).expect("a new queue has room for one");
            let mut stub = client::lease(channel);
            let opening = stub.lease_keep_alive(ReceiverStream::new(queue));
            let answers = client.within_command_timeout(opening).await?;
            let answers = answers.map_err(|status| client::failure_of(&status))?.into_inner();
            self.stream = Some(Stream { requests, answers });
        }

        let stream = self.stream.as_mut().expect("it was opened");
        let answer = client.within_command_timeout(stream.answers.message()).await?;
        let answer = answer.map_err(|status| client::failure_of(&status))?;
        answer.ok_or_else(ended)
    }
}

#[cfg(test)]
mod tests {
    use synod_client::Options;
    use synod_test_servers::{self as fake, Behaviour};

    use super::*;

    #[tokio::test]
    async fn a_lease_is_renewed_by_whoever_answers_until_it_is_gone() {
        let hanging = fake::start(Behaviour::Hang, vec![]).await;
        let server = fake::start(Behaviour::Serve, vec![]).await;
        let command_timeout = Some(Duration::from_secs(1));
        let options = Options { command_timeout, ..Options::to([&hanging.endpoint, &server.endpoint]) };
        let client = Client::new(&options).expect("valid");
        let mut renewed = 0;
        let show = |_: &LeaseKeepAliveResponse| {
            renewed += 1;
            Ok(())
        };
        assert_eq!(keep_alive(&client, 7, false, show).await, Ok(()));
        assert_eq!((renewed, hanging.requests()), (3, 1));
    }
}
