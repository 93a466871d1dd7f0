//! `synod undo`: puts the keys of a prefix back as they were, in a cluster that serves.
//!
//! It reads the keys as they were (`--to`), as they are, and perhaps at the end of the mistake
//! (`--until`). From these, `plan.rs` makes a step for each key that differs. After a *preview* of
//! the steps, each key is written by a transaction that fails if the key has changed since.

mod plan;
mod report;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use bytes::Bytes;
use futures_util::stream::{self, FuturesUnordered, StreamExt as _, TryStreamExt as _};
use synod_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::response_op::Response;
use synod_api::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    TxnResponse,
};
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure};
use synod_client::moment::{Moment, format_time, time_of};
use synod_client::{self as client, Client, Repeat, call};
use synod_ctl::shard::confirm;
use synod_ctl::{Context, block_on};
use synod_storage::mvcc::{KeyRange, KeyValue, Revision};

use self::plan::{Fate, Keys, Rules, Step, plan};
use crate::output::print;
use crate::past::cluster::Past;
use crate::past::{self, Source, stored};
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
/// The most bytes of a prefix at one revision. All are kept in memory.
const PREFIX_BYTES_MAX: usize = 1 << 30;
/// What each key counts towards that limit, beyond its name and its value.
const KEY_OVERHEAD_BYTES: usize = 200;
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
    #[command(flatten)]
    source: Source,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// The keys of the prefix at one revision.
struct State {
    keys: Keys,
    revision: Revision,
}

/// The states of the prefix that an undo compares.
struct States {
    /// The state before the mistake (`--to`).
    then: State,
    /// The state at the end of the mistake (`--until`), without the values.
    at_end: Option<State>,
    /// The newest state, on which the preview is based.
    now: State,
}

/// What is read of each key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    WithValues,
    KeysOnly,
}

/// Shows the steps, and takes them after a confirmation.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let is_json = context.wants_json()?;
    let client = context.client()?;
    past::check_moments([Some(arguments.to), arguments.until], "--to and --until")?;
    let prefix = Bytes::copy_from_slice(arguments.prefix.as_bytes());
    let past = Past { client: &client, range: &KeyRange::prefix(prefix.clone()) };
    let States { then, at_end, now } = read_states(past, arguments)?;

    let (mut steps, first_deletion) = block_on(async {
        let rules = Rules {
            at_end: at_end.as_ref().map(|end| &end.keys),
            ended_leases: &ended_leases(&client, &then.keys).await?,
            deletes_new: arguments.delete_new,
            drops_leases: arguments.without_leases,
        };
        let steps = plan(&then.keys, &now.keys, &rules);
        let first_deletion = match steps.iter().find(|step| step.fate == Fate::ComesBack) {
            Some(step) if arguments.source.from_backup.is_none() => {
                describe_deletion(&client, &step.key, then.revision, now.revision).await
            }
            _ => None,
        };
        Ok((steps, first_deletion))
    })?;
    let count = steps.iter().filter(|step| step.fate.writes()).count();
    if !is_json {
        let heading = heading(arguments, then.revision);
        print(&format!("{heading}\n{}", report::preview(&steps, first_deletion)))?;
    }

    // The newest revision that the undo has written; 0 while there is none.
    let last = Cell::new(0);
    let mut result = Ok(());
    if count > 0 && !arguments.dry_run {
        if !arguments.yes {
            confirm()?;
        }
        result = block_on(write_all(&client, &mut steps, &last));
    }

    // The command that would reverse this undo.
    let reverse = (last.get() > 0).then(|| report::reverse(&prefix, now.revision, last.get()));
    if is_json {
        let is_done = result.is_ok() && !arguments.dry_run;
        print(&format!("{}\n", report::json(&steps, then.revision, reverse, is_done)))?;
    } else if !arguments.dry_run {
        print(&report::outcome(&steps, reverse, result.is_ok()))?;
    }
    result.map_err(|failure| failure.within("the undo is not complete; repeat it for the other keys"))?;
    Ok(if steps.iter().any(|step| step.fate.is_failure()) { Exit::Partial } else { Exit::Fine })
}

fn read_states(past: Past<'_>, arguments: &Arguments) -> Result<States, Failure> {
    let source = &arguments.source;
    let mut selection = source.selection.clone();
    let then = match &source.from_backup {
        Some(target) => {
            let restore = Restore::plan(target, &selection, Some(arguments.to))?;
            // If the end of the mistake is read from the backup too, it must be of the same line.
            selection.line = Some(restore.line());
            read_backup(restore, source, past.range, Content::WithValues)?
        }
        None => read_cluster(past, Some(arguments.to), Content::WithValues)?,
    };
    let at_end = arguments.until.map(|until| read_end(past, source, &selection, until)).transpose()?;
    if at_end.as_ref().is_some_and(|end| end.revision < then.revision) {
        return Err(Failure::usage("expected a moment in --until that is not before the one in --to"));
    }
    let now = read_cluster(past, None, Content::WithValues)?;
    Ok(States { then, at_end, now })
}

/// The first line of the preview.
fn heading(arguments: &Arguments, revision: Revision) -> String {
    let place = if arguments.source.from_backup.is_some() { "the backup" } else { "the cluster's history" };
    let time = match arguments.to {
        Moment::Time(millis) => format!(" ({})", format_time(millis)),
        Moment::Revision(_) => String::new(),
    };
    format!("As of revision {revision}{time}, from {place}:")
}

/// Collects pages of keys up to the limit.
fn collect(pages: impl Iterator<Item = Result<Vec<KeyValue>, Failure>>) -> Result<Keys, Failure> {
    let mut keys = Keys::new();
    let mut bytes = 0;
    for page in pages {
        let page = page?;
        bytes += page.iter().map(|kv| kv.key.len() + kv.value.len() + KEY_OVERHEAD_BYTES).sum::<usize>();
        if bytes > PREFIX_BYTES_MAX {
            return Err(Failure::usage("the prefix has more than 1 GiB: undo its parts one by one"));
        }
        keys.extend(page.into_iter().map(|kv| (kv.key.clone(), kv)));
    }
    Ok(keys)
}

/// The keys at the end of the mistake, without their values.
fn read_end(past: Past<'_>, source: &Source, selection: &Selection, until: Moment) -> Result<State, Failure> {
    // The cluster is asked first, because the backup may not have reached the moment yet.
    match (read_cluster(past, Some(until), Content::KeysOnly), &source.from_backup) {
        (Err(failure), Some(target)) if failure.exit == Exit::Bad => {
            read_backup(Restore::plan(target, selection, Some(until))?, source, past.range, Content::KeysOnly)
        }
        (result, _) => result,
    }
}

/// Reads the keys from the cluster at a moment, or at the newest revision for `None`.
fn read_cluster(past: Past<'_>, moment: Option<Moment>, content: Content) -> Result<State, Failure> {
    let keys_only = content == Content::KeysOnly;
    let revision = block_on(past.revision(moment))?;
    Ok(State { keys: collect(past.pages(revision, keys_only))?, revision })
}

fn read_backup(
    mut restore: Restore,
    source: &Source,
    range: &KeyRange,
    content: Content,
) -> Result<State, Failure> {
    let keys_only = content == Content::KeysOnly;
    let keys =
        restore.rehearse(&source.directory, |store| collect(stored::pages(store, range, keys_only)))?;
    Ok(State { keys, revision: restore.revision() })
}

/// The ids of those leases of `keys` that the cluster no longer has.
async fn ended_leases(client: &Client, keys: &Keys) -> Result<BTreeSet<i64>, Failure> {
    let (_, channel) = client.connect(0).await?;
    let ask = async |id| {
        let mut leases = client::lease(channel.clone());
        let asking = leases.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false });
        let answer = client.within_command_timeout(asking).await?;
        let lease = answer.map_err(|status| client::failure_of(&status))?.into_inner();
        Ok::<_, Failure>((lease.granted_ttl <= 0).then_some(id))
    };
    let ids = BTreeSet::from_iter(keys.values().map(|kv| kv.lease).filter(|id| *id != 0));
    let found: Vec<_> = stream::iter(ids).map(ask).buffered(REQUESTS_MAX).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// A sentence that names a revision which has deleted the key, so that the user can look it up in
/// the audit log. It bisects between a revision at which the key was `present`, and one at which it
/// was `gone`. `None` if a read fails.
async fn describe_deletion(client: &Client, key: &Bytes, mut present: i64, mut gone: i64) -> Option<String> {
    while gone - present > 1 {
        let request = RangeRequest {
            key: key.clone(),
            revision: present.midpoint(gone),
            count_only: true,
            ..Default::default()
        };
        let found = call!(client, Allowed, kv.range(request)).await.ok()?;
        if found.count > 0 {
            present = request.revision;
        } else {
            gone = request.revision;
        }
    }
    let time = time_of(client, gone).await.map(|millis| format!(", at about {}", format_time(millis)));
    Some(format!("The first was deleted by revision {gone}{}.", time.unwrap_or_default()))
}

/// Takes the steps that write, and changes the fate of those that the cluster refuses. Each key
/// gets a revision of its own, because Kubernetes resumes a watch by an object's revision. `last`
/// gets the newest revision that was written.
async fn write_all(client: &Client, steps: &mut [Step], last: &Cell<i64>) -> Result<(), Failure> {
    let (_, channel) = client.connect(0).await?;
    let done = Cell::new(0);
    let total = steps.iter().filter(|step| step.fate.writes()).count();
    let attempt = async |step: &mut Step| {
        let request = transaction(step);
        let mut kv = client::kv(channel.clone());
        let outcome = match client.within_command_timeout(kv.txn(request.clone())).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) if let Some(fate) = fate_of_refusal(status.message()) => Err(fate),
            Ok(Err(status))
                if !client::is_lost_connection(&status) && !client::is_cured_by_login(status.message()) =>
            {
                return Err(client::failure_of(&status).within(&client::words::key(&step.key)));
            }
            // After a timeout, a lost connection or a refused token, the call is repeated with
            // failover and login. The transaction's comparison makes that safe.
            _ => repeat(client, &request).await?,
        };
        let answer = match outcome {
            Ok(answer) => answer,
            Err(fate) => {
                step.fate = fate;
                return Ok(());
            }
        };
        let revision = answer.header.unwrap_or_default().revision;
        // A repeated transaction fails if its first attempt has written the key.
        if answer.succeeded || has_found_version(answer, step) {
            last.update(|last| last.max(revision));
        } else {
            step.fate = Fate::IsOvertaken;
        }
        Ok::<(), Failure>(())
    };
    let write = async |step: &mut Step| {
        attempt(step).await?;
        done.update(|done| done + 1);
        Ok(())
    };

    let writes = steps.iter_mut().filter(|step| step.fate.writes()).map(write);
    show_while(|| format!("{} of {total} keys", done.get()), run_until_failure(writes)).await
}

/// Sends a step's transaction until it is answered, or refused for a reason of its own.
async fn repeat(client: &Client, request: &TxnRequest) -> Result<Result<TxnResponse, Fate>, Failure> {
    let send = async |channel| match client::kv(channel).txn(request.clone()).await {
        Ok(answer) => Ok(answer.map(Ok)),
        Err(status) => match fate_of_refusal(status.message()) {
            Some(fate) => Ok(Err(fate).into()),
            None => Err(status),
        },
    };
    client.call(Repeat::Allowed, send).await
}

/// The fate of a step that the cluster has refused, if the reason concerns only that step.
fn fate_of_refusal(message: &str) -> Option<Fate> {
    if message.ends_with("lease not found") {
        // The lease has ended since the preview.
        Some(Fate::IsOvertaken)
    } else if is_too_large(message) {
        Some(Fate::IsTooLarge)
    } else {
        None
    }
}

/// Runs several writes at a time, and returns the first failure. No write begins after it, but
/// those under way are awaited: they may take effect, and the command that reverses the undo must
/// cover their revisions.
async fn run_until_failure(
    mut writes: impl Iterator<Item = impl Future<Output = Result<(), Failure>>>,
) -> Result<(), Failure> {
    let mut under_way = FuturesUnordered::from_iter(writes.by_ref().take(REQUESTS_MAX));
    let mut outcome = Ok(());
    while let Some(result) = under_way.next().await {
        outcome = outcome.and(result);
        if outcome.is_ok() {
            under_way.extend(writes.next());
        }
    }
    outcome
}

/// Whether the read of a failed transaction has found the key as the step would have written it.
fn has_found_version(answer: TxnResponse, step: &Step) -> bool {
    for part in answer.responses {
        if let Some(Response::ResponseRange(range)) = part.response {
            let found = range.kvs.into_iter().next().map(|kv| (kv.value, kv.lease));
            return found == step.version;
        }
    }
    false
}

/// Whether an error says that the request was too large. The server has one text for that, and gRPC
/// another for a much larger request.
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
    TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp { request: Some(write) }],
        failure: vec![RequestOp { request: Some(read) }],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_under_way_are_awaited_after_a_failure() {
        let finished = Cell::new(0);
        let write = async |number| {
            if number == 0 {
                return Err(Failure::refused("the first write"));
            }
            tokio::task::yield_now().await;
            finished.update(|finished| finished + 1);
            Ok(())
        };
        let failure = block_on(run_until_failure((0..3 * REQUESTS_MAX).map(write))).unwrap_err();
        assert_eq!(failure.message.as_deref(), Some("the first write"));
        assert_eq!(finished.get(), REQUESTS_MAX - 1);
    }
}
