//! `synod make-mirror`: copies keys to another cluster, and keeps copying their changes.
//!
//! Each revision is one transaction there, or several if it has more keys than one may write. So
//! the mirror always shows a past state of the source, except while such a revision is copied.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchResponse,
};
use synod_api::mvccpb::KeyValue;
use synod_api::mvccpb::event::EventType;
use synod_cli_support::{Exit, Failure, note};
use synod_client::moment::Moment;
use synod_client::{self as client, Client, call};

use super::watch::Session;
use super::{Context, block_on};
use crate::cli::{parse_switch, password};
use crate::key_range::KeyRange;

const EXAMPLES: &str = "\
Examples:
  synod make-mirror --endpoints OLD:2379 --no-dest-prefix NEW:2379
  synod make-mirror --prefix app/ --dest-prefix copy/ 10.0.0.9:2379
";

/// Interval between two lines with the number of keys written, as in etcdctl.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// Keys that are read at once.
const PAGE_KEYS_MAX: i64 = 1_000;
/// Bytes of keys and values in a transaction, beyond which it gets no more operations.
const TXN_BYTES_MAX: usize = 512 * 1024;

/// The keys to copy, and how to reach the destination.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// An endpoint of the destination cluster
    destination: String,
    /// Copy only the keys that begin with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Replace the prefix with this one at the destination
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_prefix: String,
    /// Remove the prefix from the keys at the destination
    #[arg(long)]
    no_dest_prefix: bool,
    /// Copy only the changes from this revision or time on. 0 and 1 copy the present keys first
    #[arg(long, default_value = "0", value_name = "REVISION", hide_default_value = true)]
    rev: Moment,
    /// The most operations in one transaction at the destination. 0 means no limit
    #[arg(long, default_value_t = 128, value_name = "N")]
    max_txn_ops: usize,
    /// CA certificates for verifying the destination (PEM)
    #[arg(long, value_name = "FILE")]
    dest_cacert: Option<PathBuf>,
    /// Client certificate that is sent to the destination (PEM)
    #[arg(long, value_name = "FILE")]
    dest_cert: Option<PathBuf>,
    /// Private key of --dest-cert (PEM)
    #[arg(long, value_name = "FILE")]
    dest_key: Option<PathBuf>,
    /// Log in at the destination as this user. If no password is given, the command prompts for it
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    dest_user: Option<String>,
    /// Password at the destination. With this flag, all of --dest-user is the name
    #[arg(long, value_name = "PASSWORD")]
    dest_password: Option<String>,
    /// If false, use TLS to the destination even when no certificate is given
    #[arg(long, default_value_t = true, default_missing_value = "true", num_args = 0..=1)]
    #[arg(require_equals = true, action = clap::ArgAction::Set, value_name = "BOOL",value_parser = parse_switch)]
    dest_insecure_transport: bool,
}

/// Copies the keys, and then their changes until the process ends.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    if arguments.no_dest_prefix && !arguments.dest_prefix.is_empty() {
        return Err(Failure::usage(
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
        ));
    }
    let source = context.client()?;
    let user = arguments.dest_user.as_deref();
    let password = arguments.dest_password.as_deref();
    let destination = Client::new(&client::Options {
        endpoints: vec![arguments.destination.clone()],
        authorities: arguments.dest_cacert.clone(),
        certificate: arguments.dest_cert.clone(),
        private_key: arguments.dest_key.clone(),
        insecure_transport: arguments.dest_insecure_transport,
        // The other cluster has users of its own, and must not learn this one's password.
        user: password::user(user, password, "Destination Password: ")?,
        server_name: None,
        ..context.client_options()?
    })?;
    let operations_max = if arguments.max_txn_ops == 0 { usize::MAX } else { arguments.max_txn_ops };
    let mirror = Mirror {
        source,
        destination,
        names: Names::new(arguments),
        operations_max,
        written: AtomicU64::new(0),
    };
    block_on(async {
        let start = arguments.rev.first_revision(&mirror.source).await?;
        if start < 0 {
            return Err(Failure::usage(format!("--rev: expected 0 or more, found {start}")));
        }
        tokio::select! {
            result = mirror.run(start) => result,
            failure = report(context, &mirror.written) => Err(failure),
        }
    })
}

/// Prints now and then how many keys were written.
async fn report(context: &Context, written: &AtomicU64) -> Failure {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        if let Err(failure) = context.printer().line(format_args!("{}", written.load(Ordering::Relaxed))) {
            return failure;
        }
    }
}

/// Maps keys to their names at the destination.
struct Names {
    prefix: String,
    replacement: String,
}

impl Names {
    fn new(arguments: &Arguments) -> Self {
        let prefix = arguments.prefix.clone();
        let replacement = match (arguments.no_dest_prefix, arguments.dest_prefix.as_str()) {
            (true, _) => String::new(),
            (false, "") => prefix.clone(),
            (false, other) => other.to_owned(),
        };
        Names { prefix, replacement }
    }

    fn at_destination(&self, key: &[u8]) -> Bytes {
        let rest = key.strip_prefix(self.prefix.as_bytes()).unwrap_or(key);
        [self.replacement.as_bytes(), rest].concat().into()
    }
}

struct Mirror {
    source: Client,
    destination: Client,
    names: Names,
    operations_max: usize,
    /// The number of puts and deletions that the destination has accepted.
    written: AtomicU64,
}

impl Mirror {
    /// Copies the changes from `start_revision` on; for 0 or 1, the present keys and then their
    /// changes. It only returns with a failure.
    async fn run(&self, mut start_revision: i64) -> Result<Exit, Failure> {
        let range = KeyRange::of_prefix(&self.names.prefix);
        if start_revision <= 1 {
            let revision = self.copy(&range).await?;
            let written = self.written.load(Ordering::Relaxed);
            note!("Copied {written} keys as of revision {revision}; copying later changes");
            start_revision = revision + 1;
        }
        // The session is a watch that reconnects without losing or repeating an event.
        let mut changes = Session::new(WatchCreateRequest {
            key: range.start,
            range_end: range.end,
            start_revision,
            ..WatchCreateRequest::default()
        });
        changes.run(&self.source, async |answer| self.copy_changes(answer).await).await?;
        Err(Failure::refused("the source has ended the watch"))
    }

    /// Writes the events of a response. No transaction has events of two revisions.
    async fn copy_changes(&self, answer: WatchResponse) -> Result<(), Failure> {
        if answer.compact_revision != 0 {
            return Err(Failure::refused(client::errors::COMPACTED));
        }
        let mut batch = Batch::default();
        let mut revision = 0;
        for event in answer.events {
            let kind = event.r#type();
            let Some(kv) = event.kv else { continue };
            if kv.mod_revision != revision {
                self.write(&mut batch).await?;
                revision = kv.mod_revision;
            }
            self.add(&mut batch, kind, kv).await?;
        }
        self.write(&mut batch).await
    }

    /// Copies all keys as they are at one revision, and returns that revision.
    async fn copy(&self, range: &KeyRange) -> Result<i64, Failure> {
        // 0 reads the first page at the newest revision, which then holds for all pages.
        let mut revision = 0;
        let mut key = range.start.clone();
        loop {
            let request = RangeRequest {
                key: key.clone(),
                range_end: range.end.clone(),
                limit: PAGE_KEYS_MAX,
                revision,
                ..RangeRequest::default()
            };
            let page = call!(self.source, Allowed, kv.range(request)).await?;
            if revision == 0 {
                revision = page.header.map_or(0, |header| header.revision);
            }
            // The smallest key after the last one of this page.
            key = page.kvs.last().map(|kv| [&kv.key[..], b"\0"].concat().into()).unwrap_or_default();
            let mut batch = Batch::default();
            for kv in page.kvs {
                self.add(&mut batch, EventType::Put, kv).await?;
            }
            self.write(&mut batch).await?;
            if !page.more {
                return Ok(revision);
            }
        }
    }

    /// Adds the change of a key of the source. A batch that is full is written first.
    async fn add(&self, batch: &mut Batch, kind: EventType, kv: KeyValue) -> Result<(), Failure> {
        let key = self.names.at_destination(&kv.key);
        let bytes = key.len() + kv.value.len();
        if batch.operations.len() == self.operations_max || batch.bytes + bytes > TXN_BYTES_MAX {
            self.write(batch).await?;
        }
        batch.operations.push(operation(kind, key, kv.value));
        batch.bytes += bytes;
        Ok(())
    }

    /// Writes a batch as one transaction, and empties it. A write whose outcome is unknown is not
    /// sent again: it could take effect after a later one.
    async fn write(&self, batch: &mut Batch) -> Result<(), Failure> {
        let Batch { operations: success, .. } = std::mem::take(batch);
        if success.is_empty() {
            return Ok(());
        }
        let count = success.len() as u64;
        let request = TxnRequest { success, ..TxnRequest::default() };
        call!(self.destination, Forbidden, kv.txn(request)).await?;
        self.written.fetch_add(count, Ordering::Relaxed);
        Ok(())
    }
}

/// Operations of the next transaction.
#[derive(Default)]
struct Batch {
    operations: Vec<RequestOp>,
    /// The size of their keys and values.
    bytes: usize,
}

fn operation(kind: EventType, key: Bytes, value: Bytes) -> RequestOp {
    let request = match kind {
        EventType::Put => Request::RequestPut(PutRequest { key, value, ..PutRequest::default() }),
        EventType::Delete => {
            Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() })
        }
    };
    RequestOp { request: Some(request) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_kept_replaced_or_left_out() {
        let named = |replacement: &str| {
            let names = Names { prefix: "app/".to_owned(), replacement: replacement.to_owned() };
            names.at_destination(b"app/app/1")
        };
        assert_eq!(["app/", "copy/", ""].map(named), ["app/app/1", "copy/app/1", "app/1"]);
    }
}
