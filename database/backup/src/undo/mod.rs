//! `synod undo`: puts the keys of a prefix back as they were, in a cluster that serves.

mod plan;
mod report;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use synod_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::response_op::Response;
use synod_api::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use synod_api::mvccpb::KeyValue;
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure};
use synod_client::errors::COMPACTED;
use synod_client::moment::{Moment, format_time, time_of};
use synod_client::{self as client, Client, OPEN, Repeat, call, prefix_end};
use synod_ctl::shard::confirm;
use synod_ctl::{Context, block_on};
use synod_database::Repetition;
use synod_storage::kv::FjallKv;
use synod_storage::mvcc;

use self::plan::{Fate, Keys, Rules, Step, plan};
use crate::output::print;
use crate::restore::Restore;
use crate::restore::selection::Selection;

const EXAMPLES: &str = "\
Examples:
  synod undo --prefix /registry/configmaps/shop/ --to '5 min ago'
  synod undo --prefix /app/ --to 10:41 --until 10:42 --dry-run
  synod undo --prefix /app/ --to 9179870 --from-backup s3://backups/prod

Times are in UTC unless they have an offset. It shows first what it would
change. The exit code is 2 if a key of that preview was not written.
";
const PAGE_KEYS: i64 = 256;
/// The most bytes of a prefix at one revision. All are kept in memory.
const PREFIX_BYTES_MAX: usize = 1 << 30;
/// The requests that are under way at once.
const REQUESTS_MAX: usize = 32;

/// The keys, the moment, and what to do with those that have no simple way back.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The beginning of the keys. An empty one selects all keys
    #[arg(long)]
    prefix: OsString,
    /// A revision or a time before the mistake
    #[arg(long, value_name = "MOMENT", alias = "to-revision")]
    to: Moment,
    /// A revision or a time after the mistake. Keys that have changed since are left alone
    #[arg(long, value_name = "MOMENT")]
    until: Option<Moment>,
    /// Delete the keys that were created later, or give them their earlier value
    #[arg(long)]
    delete_new: bool,
    /// Bring back the keys whose leases have ended, without a lease
    #[arg(long)]
    without_leases: bool,
    /// Read the earlier keys from this continuous backup, instead of the cluster's history
    #[arg(long, value_name = "TARGET")]
    from_backup: Option<PathBuf>,
    /// Where to unpack the backup. Nothing stays there
    #[arg(long, value_name = "DIR", default_value = ".", requires = "from_backup")]
    directory: PathBuf,
    #[command(flatten)]
    selection: Selection,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// Shows the steps, and takes them after a confirmation.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let (is_json, client) = (context.wants_json()?, context.client()?);
    if [Some(arguments.to), arguments.until].iter().any(|it| matches!(it, Some(Moment::Revision(..=0)))) {
        return Err(Failure::usage("expected a time or a revision above 0 in --to and --until"));
    }
    let prefix = Bytes::copy_from_slice(arguments.prefix.as_bytes());
    let key = if prefix.is_empty() { Bytes::from_static(OPEN) } else { prefix.clone() };
    let all =
        RangeRequest { key, range_end: prefix_end(&prefix), limit: PAGE_KEYS, ..RangeRequest::default() };
    let mut selection = arguments.selection.clone();
    let (then, revision) = match &arguments.from_backup {
        Some(target) => {
            let restore = Restore::plan(target, &selection, Some(arguments.to))?;
            selection.line = Some(restore.line());
            read_backup(restore, arguments, &all)?
        }
        None => block_on(read_past(&client, &all, arguments.to))?,
    };
    let at_end =
        arguments.until.map(|until| read_end(&client, arguments, &selection, &all, until)).transpose()?;
    if at_end.as_ref().is_some_and(|(_, end)| *end < revision) {
        return Err(Failure::usage("expected a moment in --until that is not before the one in --to"));
    }
    let (mut steps, previewed, first_deletion) = block_on(async {
        let (now, previewed) = read(&client, all.clone()).await?;
        let rules = Rules {
            at_end: at_end.as_ref().map(|(keys, _)| keys),
            ended_leases: &ended_leases(&client, &then).await?,
            deletes_new: arguments.delete_new,
            drops_leases: arguments.without_leases,
        };
        let steps = plan(&then, &now, &rules);
        let first = steps.iter().find(|step| step.fate == Fate::ComesBack && arguments.from_backup.is_none());
        let first_deletion = match first {
            Some(step) => describe_deletion(&client, &step.key, revision, previewed).await,
            None => None,
        };
        Ok((steps, previewed, first_deletion))
    })?;
    let count = steps.iter().filter(|step| step.fate.writes()).count();
    if !is_json {
        let source = if arguments.from_backup.is_some() { "the backup" } else { "the cluster's history" };
        let time = if let Moment::Time(millis) = arguments.to {
            format!(" ({})", format_time(millis))
        } else {
            String::new()
        };
        print(&format!(
            "As of revision {revision}{time}, from {source}:\n{}",
            report::preview(&steps, first_deletion)
        ))?;
    }
    let last = Cell::new(0);
    let mut result = Ok(());
    if count > 0 && !arguments.dry_run {
        if !arguments.yes {
            confirm()?;
        }
        result = block_on(write_all(&client, &mut steps, &last));
    }
    let reverse = (last.get() > 0).then(|| report::reverse(&prefix, previewed, last.get()));
    if is_json {
        print(&format!(
            "{}\n",
            report::json(&steps, revision, reverse, result.is_ok() && !arguments.dry_run)
        ))?;
    } else if !arguments.dry_run {
        print(&report::outcome(&steps, reverse, result.is_ok()))?;
    }
    result.map_err(|failure| failure.within("the undo is not complete; repeat it for the other keys"))?;
    Ok(if steps.iter().any(|step| step.fate.is_failure()) { Exit::Partial } else { Exit::Fine })
}

/// Collects pages of keys up to the limit. Returns the first key of the next page.
fn add_page(
    keys: &mut Keys,
    bytes: &mut usize,
    page: Vec<KeyValue>,
    more: bool,
) -> Result<Option<Bytes>, Failure> {
    *bytes += page.iter().map(|kv| kv.key.len() + kv.value.len() + 200).sum::<usize>();
    if *bytes > PREFIX_BYTES_MAX {
        return Err(Failure::usage("the prefix has more than 1 GiB: undo its parts one by one"));
    }
    let next = page.last().filter(|_| more).map(|last| [&last.key[..], &[0]].concat().into());
    keys.extend(page.into_iter().map(|kv| (kv.key.clone(), kv)));
    Ok(next)
}

/// The keys at the request's revision, and that revision.
async fn read(client: &Client, mut request: RangeRequest) -> Result<(Keys, i64), Failure> {
    let (mut keys, mut bytes) = (Keys::new(), 0);
    loop {
        let page = call!(client, Allowed, kv.range(request)).await?;
        if request.revision == 0 {
            request.revision = page.header.unwrap_or_default().revision;
        }
        match add_page(&mut keys, &mut bytes, page.kvs, page.more)? {
            Some(next) => request.key = next,
            None => return Ok((keys, request.revision)),
        }
    }
}

/// The keys at the end of the mistake, without their values.
fn read_end(
    client: &Client,
    arguments: &Arguments,
    selection: &Selection,
    all: &RangeRequest,
    until: Moment,
) -> Result<(Keys, i64), Failure> {
    let names = RangeRequest { keys_only: true, ..all.clone() };
    // The cluster is asked first, because the backup may not have reached the moment yet.
    match (block_on(read_past(client, &names, until)), &arguments.from_backup) {
        (Err(failure), Some(target)) if failure.exit == Exit::Bad => {
            read_backup(Restore::plan(target, selection, Some(until))?, arguments, &names)
        }
        (result, _) => result,
    }
}

async fn read_past(client: &Client, all: &RangeRequest, at: Moment) -> Result<(Keys, i64), Failure> {
    let revision = at.revision(client).await?;
    read(client, RangeRequest { revision, ..all.clone() }).await.map_err(|failure| {
        match failure.message.as_deref() {
            Some(COMPACTED) => Failure::refused(format!(
                "the cluster has compacted revision {revision}. Add --from-backup with a continuous backup"
            )),
            _ => failure,
        }
    })
}

fn read_backup(
    mut restore: Restore,
    arguments: &Arguments,
    all: &RangeRequest,
) -> Result<(Keys, i64), Failure> {
    restore.rehearse(&arguments.directory, |store| read_store(store, all))
}

fn read_store(store: &Repetition<'_, FjallKv>, all: &RangeRequest) -> Result<(Keys, i64), Failure> {
    let range = mvcc::KeyRange { key: all.key.clone(), end: all.range_end.clone() };
    let mut request =
        mvcc::RangeRequest { range, limit: PAGE_KEYS, keys_only: all.keys_only, ..Default::default() };
    let mut keys = Keys::new();
    let mut bytes = 0;
    let convert = |mvcc::KeyValue { key, value, create_revision, mod_revision, version, lease }| KeyValue {
        key,
        value,
        create_revision,
        mod_revision,
        version,
        lease,
    };
    loop {
        let page = store.view().range(&request).map_err(|error| Failure::internal(error.to_string()))?;
        match add_page(&mut keys, &mut bytes, page.kvs.into_iter().map(convert).collect(), page.more)? {
            Some(next) => request.range.key = next,
            None => return Ok((keys, store.position().0)),
        }
    }
}

async fn ended_leases(client: &Client, keys: &Keys) -> Result<BTreeSet<i64>, Failure> {
    let (_, channel) = client.connect(0).await?;
    let ask = async |id| {
        let mut leases = client::lease(channel.clone());
        let answer = client
            .within_command_timeout(leases.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false }));
        let granted = answer.await?.map_err(|status| client::failure_of(&status))?.into_inner().granted_ttl;
        Ok::<_, Failure>((granted <= 0).then_some(id))
    };
    let ids = BTreeSet::from_iter(keys.values().map(|kv| kv.lease).filter(|id| *id != 0));
    let found: Vec<_> = stream::iter(ids).map(ask).buffered(REQUESTS_MAX).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// Finds by bisection a revision that has deleted a key. The audit log has the same revision.
async fn describe_deletion(client: &Client, key: &Bytes, mut present: i64, mut gone: i64) -> Option<String> {
    while gone - present > 1 {
        let request = RangeRequest {
            key: key.clone(),
            revision: present.midpoint(gone),
            count_only: true,
            ..Default::default()
        };
        let count = call!(client, Allowed, kv.range(request)).await.ok()?.count;
        *if count > 0 { &mut present } else { &mut gone } = request.revision;
    }
    let time = time_of(client, gone).await.map(|millis| format!(", at about {}", format_time(millis)));
    Some(format!("The first was deleted by revision {gone}{}.", time.unwrap_or_default()))
}

/// Gives each key a revision of its own, because Kubernetes resumes a watch by an object's
/// revision. `last` gets the newest revision that was written.
async fn write_all(client: &Client, steps: &mut [Step], last: &Cell<i64>) -> Result<(), Failure> {
    let ((_, channel), done) = (client.connect(0).await?, Cell::new(0));
    let total = steps.iter().filter(|step| step.fate.writes()).count();
    let write = async |step: &mut Step| {
        let (request, mut kv) = (transaction(step), client::kv(channel.clone()));
        let answer = match client.within_command_timeout(kv.txn(request.clone())).await {
            Ok(Ok(answer)) => answer.into_inner(),
            // The lease has ended since the preview.
            Ok(Err(status)) if status.message().ends_with("lease not found") => {
                step.fate = Fate::IsOvertaken;
                return Ok(());
            }
            Ok(Err(status)) if is_too_large(status.message()) => {
                step.fate = Fate::IsTooLarge;
                return Ok(());
            }
            Ok(Err(status))
                if !client::is_lost_connection(&status) && !client::is_cured_by_login(status.message()) =>
            {
                return Err(client::failure_of(&status).within(&client::words::key(&step.key)));
            }
            // The comparison makes it safe to repeat.
            _ => {
                client
                    .call(Repeat::Allowed, async |other| client::kv(other).txn(request.clone()).await)
                    .await?
            }
        };
        let found = answer.responses.into_iter().find_map(|it| match it.response? {
            Response::ResponseRange(range) => {
                Some(range.kvs.into_iter().next().map(|kv| (kv.value, kv.lease)))
            }
            _ => None,
        });
        if answer.succeeded || found.as_ref() == Some(&step.version) {
            last.update(|last| last.max(answer.header.unwrap_or_default().revision));
        } else {
            step.fate = Fate::IsOvertaken;
        }
        done.update(|done| done + 1);
        Ok(())
    };
    let writes = stream::iter(steps.iter_mut().filter(|step| step.fate.writes())).map(write);
    show_while(
        || format!("{} of {total} keys", done.get()),
        writes.buffer_unordered(REQUESTS_MAX).try_collect(),
    )
    .await
}

/// The server refuses a request in one way, and gRPC a much larger one in another.
fn is_too_large(message: &str) -> bool {
    message.ends_with("request is too large") || message.contains("received message larger than max")
}

/// Writes the key if it is still as in the preview, and otherwise reads it.
fn transaction(Step { key, revision, version, .. }: &Step) -> TxnRequest {
    let write = match version.clone() {
        Some((value, lease)) => {
            Request::RequestPut(PutRequest { key: key.clone(), value, lease, ..Default::default() })
        }
        None => Request::RequestDeleteRange(DeleteRangeRequest { key: key.clone(), ..Default::default() }),
    };
    let read = Request::RequestRange(RangeRequest { key: key.clone(), ..Default::default() });
    let compare = Compare {
        key: key.clone(),
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(*revision)),
        ..Default::default()
    };
    let [success, failure] = [write, read].map(|request| vec![RequestOp { request: Some(request) }]);
    TxnRequest { compare: vec![compare], success, failure }
}
