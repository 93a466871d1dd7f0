//! `synod get`: reads a key, a range or a prefix; sorted, limited, or at an old revision.

use synod_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use synod_api::etcdserverpb::{RangeRequest, RangeResponse};
use synod_cli_support::{Exit, Failure};
use synod_client::moment::Moment;
use synod_client::{self as client, Client, Repeat, call};
use tonic::Response;

use super::{Context, block_on};
use crate::format::Format;
use crate::key_range::RangeArguments;

const EXAMPLES: &str = "\
Examples:
  synod get greeting
  synod get --prefix app/ --limit 10
  synod get a f                          keys from a up to, but excluding, f
  synod get --prefix app/ --sort-by MODIFY --order DESCEND
  synod get greeting --rev 7             the value at revision 7
  synod get greeting --print-value-only
";

/// The arguments, also of a request in a transaction's script.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    #[command(flatten)]
    keys: RangeArguments,
    /// Maximum number of keys to return. 0 means no limit
    #[arg(long, default_value_t = 0, allow_negative_numbers = true, value_name = "N")]
    limit: i64,
    /// The sort order: ASCEND or DESCEND
    #[arg(long, ignore_case = true, value_name = "ORDER", hide_possible_values = true)]
    order: Option<Order>,
    /// The field to sort by: CREATE, KEY, MODIFY, VALUE or VERSION
    #[arg(long, ignore_case = true, value_name = "TARGET", hide_possible_values = true)]
    sort_by: Option<Target>,
    /// Read the keys as they were at this revision or time. 0 means the newest
    #[arg(long, default_value = "0", allow_negative_numbers = true, value_name = "REVISION")]
    rev: Moment,
    /// Return the keys without their values
    #[arg(long)]
    keys_only: bool,
    /// Return only the number of keys (needs -w fields or -w json)
    #[arg(long, conflicts_with = "keys_only")]
    count_only: bool,
    /// Print the values without their keys (needs -w simple)
    #[arg(long)]
    print_value_only: bool,
    /// "l" (linearizable) reads the newest data. "s" (serializable) reads the member's own copy,
    /// which may be stale
    #[arg(long, default_value = "l", value_parser = ["l", "s"])]
    #[arg(hide_possible_values = true, value_name = "l|s")]
    consistency: String,
    /// Receive the keys in several messages, with the call RangeStream of etcd 3.7
    #[arg(long, hide_short_help = true)]
    stream: bool,
    /// Return only keys that were created at or after this revision
    #[arg(
        long,
        default_value = "0",
        hide_default_value = true,
        hide_short_help = true,
        value_name = "REVISION"
    )]
    min_create_rev: Moment,
    /// Return only keys that were created at or before this revision
    #[arg(
        long,
        default_value = "0",
        hide_default_value = true,
        hide_short_help = true,
        value_name = "REVISION"
    )]
    max_create_rev: Moment,
    /// Return only keys that were last changed at or after this revision
    #[arg(
        long,
        default_value = "0",
        hide_default_value = true,
        hide_short_help = true,
        value_name = "REVISION"
    )]
    min_mod_rev: Moment,
    /// Return only keys that were last changed at or before this revision
    #[arg(
        long,
        default_value = "0",
        hide_default_value = true,
        hide_short_help = true,
        value_name = "REVISION"
    )]
    max_mod_rev: Moment,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "UPPER")]
enum Order {
    Ascend,
    Descend,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "UPPER")]
enum Target {
    Create,
    Key,
    Modify,
    Value,
    Version,
}

/// Reads the keys, and prints them in the selected format.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    // Wrong keys are refused before a password is prompted for, or anything is sent.
    arguments.keys.range()?;
    let mut printer = context.printer_without_table()?;
    if arguments.count_only && printer.format == Format::Simple {
        return Err(Failure::usage("--count-only is only for `--write-out=fields` and `--write-out=json`"));
    }
    if arguments.print_value_only && printer.format != Format::Simple {
        return Err(Failure::usage("print-value-only is only for `--write-out=simple`"));
    }
    printer.style.values_only = arguments.print_value_only;

    let client = context.client()?;
    let request = arguments.request(&|moment, is_first| look_up(&client, moment, is_first))?;
    if arguments.stream {
        let answer = block_on(read_stream(&client, &request))?;
        return printer.finish(&answer);
    }
    // `Allowed`: a read may be sent again if its answer is lost.
    let answer = block_on(call!(client, Allowed, kv.range(request)))?;
    printer.finish(&answer)
}

/// Joins the messages of a stream. Only the last one has the header and the count.
async fn read_stream(client: &Client, request: &RangeRequest) -> Result<RangeResponse, Failure> {
    client.check_size(request)?;
    let read = async |channel| {
        let mut stub = client::kv(channel).max_decoding_message_size(client.answer_bytes_max());
        let mut messages = stub.range_stream(request.clone()).await?.into_inner();
        let mut whole = RangeResponse::default();
        while let Some(message) = messages.message().await? {
            let mut part = message.range_response.unwrap_or_default();
            whole.kvs.append(&mut part.kvs);
            whole = RangeResponse { kvs: whole.kvs, ..part };
        }
        Ok(Response::new(whole))
    };
    client.call(Repeat::Allowed, read).await
}

/// Turns a time into a revision: the newest one at that time, or, if the second argument is true,
/// the first one after it.
pub type LookUp<'f> = &'f dyn Fn(Moment, bool) -> Result<i64, Failure>;

/// The two values of the second argument of a `LookUp`.
const NEWEST_AT: bool = false;
const FIRST_AFTER: bool = true;

/// The [`LookUp`] at a cluster.
pub fn look_up(client: &Client, moment: Moment, is_first: bool) -> Result<i64, Failure> {
    block_on(async {
        if is_first { moment.first_revision(client).await } else { moment.revision(client).await }
    })
}

impl Arguments {
    /// The request for these arguments. `at` is called only for moments that are times.
    pub fn request(&self, at: LookUp<'_>) -> Result<RangeRequest, Failure> {
        let at = |moment, is_first| match moment {
            Moment::Revision(revision) => Ok(revision),
            Moment::Time(_) => at(moment, is_first),
        };
        let range = self.keys.range()?;
        let (order, target) = self.sorting();
        Ok(RangeRequest {
            key: range.start,
            range_end: range.end,
            limit: self.limit,
            revision: at(self.rev, NEWEST_AT)?.max(0),
            sort_order: order.into(),
            sort_target: target.into(),
            serializable: self.consistency == "s",
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: at(self.min_mod_rev, FIRST_AFTER)?,
            max_mod_revision: at(self.max_mod_rev, NEWEST_AT)?,
            min_create_revision: at(self.min_create_rev, FIRST_AFTER)?,
            max_create_revision: at(self.max_create_rev, NEWEST_AT)?,
        })
    }

    /// The order and the field to sort by. Ascending order of keys is never requested: answers have
    /// it anyway, and the request would make the server read the whole range before it applies the
    /// limit.
    fn sorting(&self) -> (SortOrder, SortTarget) {
        let target = match self.sort_by {
            None | Some(Target::Key) => SortTarget::Key,
            Some(Target::Create) => SortTarget::Create,
            Some(Target::Modify) => SortTarget::Mod,
            Some(Target::Value) => SortTarget::Value,
            Some(Target::Version) => SortTarget::Version,
        };
        let order = match self.order {
            None => SortOrder::None,
            Some(Order::Ascend) if target == SortTarget::Key => SortOrder::None,
            Some(Order::Ascend) => SortOrder::Ascend,
            Some(Order::Descend) => SortOrder::Descend,
        };
        (order, target)
    }
}
