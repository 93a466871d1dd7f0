//! `synod top`: the prefixes and the clients that cause the load.
//!
//! Each member counts the traffic of its own clients, so all members are asked, and [`Top`] adds up
//! their figures. The sizes of the keys need a pass over a member's store, so members are asked for
//! them one by one, and only until all sizes are known.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_api::load::{SizesRequest, SizesResponse, TrafficRequest};
use synod_cli_support::go_syntax::duration;
use synod_cli_support::printable;
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure};
use synod_client::escape::{escape, unescape};
use synod_client::moment::is_unknown_service;
use synod_client::table::Table;
use synod_client::top::{Column, Figures, PREFIX_BYTES_MAX, Prefix, SECONDS_MAX, Top};
use synod_client::{Client, Options, Repeat, Summary, call, words};

use super::{Context, block_on};
use crate::format::Format;

const EXAMPLES: &str = "\
Examples:
  synod top
  synod top --last 10m --prefix /registry/pods/
  synod top -w json

In a terminal it refreshes until Ctrl-C. It needs the role root. The exit code
is 2 if a member does not answer.
";
const REFRESH: Duration = Duration::from_secs(2);
/// The pause between two questions to a member that counts sizes.
const COUNT_PAUSE: Duration = Duration::from_millis(250);
/// Moves the cursor to the top, and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[J";

/// What to show.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The period, from 10s to 10m
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = seconds)]
    last: u32,
    /// Show only the keys with this prefix, and their clients
    #[arg(long, default_value = "", hide_default_value = true, value_parser = prefix)]
    prefix: Bytes,
    /// The most rows of each table
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u16).range(1..))]
    rows: u16,
    /// Print once, also in a terminal
    #[arg(long)]
    once: bool,
    /// Leave out the sizes of keys, for which a member reads its whole store
    #[arg(long)]
    no_sizes: bool,
}

fn seconds(text: &str) -> Result<u32, String> {
    let seconds = duration::parse(text).ok().and_then(|time| time.as_secs().try_into().ok());
    let seconds = seconds.filter(|seconds| (10..=SECONDS_MAX).contains(seconds));
    seconds.ok_or_else(|| "expected a time from 10s to 10m, such as 5m".to_owned())
}

fn prefix(text: &str) -> Result<Bytes, String> {
    let prefix = unescape(text)?;
    if prefix.len() > PREFIX_BYTES_MAX {
        return Err(format!("expected at most {PREFIX_BYTES_MAX} bytes"));
    }
    Ok(prefix.into())
}

/// Prints the tables, in a terminal again and again.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let format = context.printer().format;
    if !matches!(format, Format::Json | Format::Table) {
        context.require_simple_format()?;
    }
    let refreshes = format != Format::Json && !arguments.once && std::io::stdout().is_terminal();
    let options = context.client_options()?;
    block_on(async {
        let members = find_members(&options).await?;
        loop {
            let progress_line = || "Counting the sizes of the keys; --no-sizes leaves them out".to_owned();
            let top = if refreshes {
                gather(&members, arguments, Counting::Report).await?
            } else {
                show_while(progress_line, gather(&members, arguments, Counting::Await)).await?
            };
            let text = match format {
                Format::Json => format!("{}\n", top.to_json(arguments.rows.into())),
                _ => tables(&top, arguments, format == Format::Table)?,
            };

            let mut out = std::io::stdout().lock();
            write!(out, "{}{}", if refreshes { CLEAR } else { "" }, printable(&text))?;
            out.flush()?;
            if !refreshes {
                return Ok(if top.missing.is_empty() { Exit::Fine } else { Exit::Partial });
            }
            drop(out);
            tokio::time::sleep(REFRESH).await;
        }
    })
}

/// A member, and the way to it.
struct Source {
    name: String,
    id: u64,
    cluster_id: u64,
    client: Client,
}

impl Source {
    /// Fails if another server answers. An advertised URL may lead elsewhere from this machine.
    async fn check(&self) -> Result<(), Failure> {
        let list = self.client.call(Repeat::Allowed, Summary::ask_list).await?;
        let header = list.header.unwrap_or_default();
        if header.cluster_id == self.cluster_id && header.member_id == self.id {
            return Ok(());
        }
        let name = &self.name;
        Err(Failure::refused(format!(
            "another server answers at the URL that {name} advertises: add its address to --endpoints"
        )))
    }
}

/// All members that have started, sorted by name. A member is reached at one of the given endpoints
/// if possible, and otherwise at the URLs that it advertises.
async fn find_members(options: &Options) -> Result<Vec<Source>, Failure> {
    let given = Client::new(options)?;
    let mut list = given.call(Repeat::Allowed, Summary::ask_list).await?;
    let cluster_id = list.header.unwrap_or_default().cluster_id;
    let identify = async |(_, client): (String, Client)| {
        let list = client.call(Repeat::Allowed, Summary::ask_list).await.ok()?;
        let header = list.header?;
        (header.cluster_id == cluster_id).then_some((header.member_id, client))
    };
    // The clients of the given endpoints, by the id of the member behind each.
    let mut known = BTreeMap::from_iter(join_all(given.each().map(identify)).await.into_iter().flatten());

    list.members.retain(|member| !member.client_ur_ls.is_empty());
    list.members.sort_by(|one, other| one.name.cmp(&other.name));
    let mut members = Vec::new();
    for member in &list.members {
        let client = match known.remove(&member.id) {
            Some(client) => client,
            None => Client::with_endpoints(options, &member.client_ur_ls)?,
        };
        members.push(Source { name: words::name(member), id: member.id, cluster_id, client });
    }
    Ok(members)
}

/// What to do about a member that is counting sizes.
#[derive(Clone, Copy)]
enum Counting {
    /// Wait until it has finished.
    Await,
    /// Only say in the result that they are being counted.
    Report,
}

/// Asks the members. It fails if none of them answers.
async fn gather(members: &[Source], arguments: &Arguments, counting: Counting) -> Result<Top, Failure> {
    let waits = matches!(counting, Counting::Await);
    let prefix = &arguments.prefix;
    let mut top = Top::of(arguments.prefix.clone());
    let request = TrafficRequest { seconds: arguments.last, prefix: prefix.clone() };
    let ask = async |member: &Source| {
        member.check().await?;
        call!(member.client, Allowed, load.traffic(request)).await
    };

    let mut answering = Vec::new();
    let mut failure = None;
    for (member, answer) in members.iter().zip(join_all(members.iter().map(ask)).await) {
        match answer.map_err(explain) {
            Ok(traffic) => {
                top.add_traffic(traffic);
                answering.push(member);
            }
            Err(error) => {
                top.missing.push((member.name.clone(), error.message.clone().unwrap_or_default()));
                failure = Some(error);
            }
        }
    }
    if answering.is_empty()
        && let Some(failure) = failure
    {
        return Err(failure);
    }

    for Source { name, client, .. } in answering {
        if arguments.no_sizes || !top.wants_sizes() {
            break;
        }
        match ask_sizes(client, prefix, waits).await {
            Ok(sizes) => top.add_sizes(sizes),
            Err(error) => top.missing.push((name.clone(), error.message.unwrap_or_default())),
        }
    }
    Ok(top)
}

/// Asks one member for its sizes. With `waits`, it asks again until the member has counted them.
async fn ask_sizes(client: &Client, prefix: &Bytes, waits: bool) -> Result<SizesResponse, Failure> {
    loop {
        let sizes = call!(client, Allowed, load.sizes(SizesRequest { prefix: prefix.clone() })).await?;
        if !waits || !sizes.is_counting {
            return Ok(sizes);
        }
        tokio::time::sleep(COUNT_PAUSE).await;
    }
}

fn explain(mut failure: Failure) -> Failure {
    if is_unknown_service(&failure) {
        failure.message = Some("the server is etcd or an older Synod, which does not count its load".into());
    }
    failure
}

fn tables(top: &Top, arguments: &Arguments, has_borders: bool) -> std::io::Result<String> {
    let rows_max = arguments.rows.into();
    let prefixes = top.prefixes(rows_max);
    let clients = top.clients(rows_max);
    let prefix_table = Table::new(
        "prefix,reads/s,puts/s,deleted,events/s,in/s,out/s,now,history",
        prefixes.iter().map(|row| prefix_row(top, row)),
    );
    let client_table = Table::new(
        "address,user,reads/s,puts/s,deleted,events/s,in/s,out/s,requests/s,slowest",
        clients.iter().map(|row| client_row(top, row)),
    );

    // The first row has the sums of all keys.
    let mut out = heading(top, &prefixes[0].figures, arguments).into_bytes();
    for table in [prefix_table, client_table] {
        out.push(b'\n');
        if has_borders {
            table.write(&mut out)?;
        } else {
            table.write_plain(&mut out)?;
        }
    }
    Ok(String::from_utf8_lossy(&out).into_owned())
}

/// The lines above the tables.
fn heading(top: &Top, all_keys: &Figures, arguments: &Arguments) -> String {
    let total = top.total();
    let bytes_in = size(total[Column::BytesIn]);
    let bytes_out = size(total[Column::BytesOut]);
    let requests = if top.prefix.is_empty() {
        format!("{} requests/s, ", rate(total[Column::Requests]))
    } else {
        String::new()
    };
    let mut text = format!("Last {:.0} s: {requests}{bytes_in}/s in, {bytes_out}/s out.", top.seconds);

    if top.has_sizes() {
        let history = all_keys[Column::History];
        let stored = all_keys[Column::Present] + history;
        let percent = 100.0 * history / stored.max(1.0);
        text += &format!(" The keys take {}, and {percent:.0}% of that is history.", size(stored));
    } else if !arguments.no_sizes {
        text += if top.is_counting { " The sizes are being counted." } else { " Not all sizes are known." };
    }
    for (member, reason) in &top.missing {
        text += &format!("\nThe figures of {member} are missing: {reason}");
    }
    text + "\n"
}

fn prefix_row(top: &Top, row: &Prefix) -> Vec<String> {
    let name = if row.prefix.is_empty() { "(all keys)".to_owned() } else { escape(&row.prefix) };
    let mut all = vec![format!("{}{name}", "  ".repeat(row.depth))];
    all.extend(cells(&row.figures));
    for column in [Column::Present, Column::History] {
        all.push(if top.has_sizes() { size(row.figures[column]) } else { "-".to_owned() });
    }
    all
}

fn client_row(top: &Top, row: &synod_client::top::Client<'_>) -> Vec<String> {
    let user = if row.user.is_empty() { "-".to_owned() } else { escape(row.user.as_bytes()) };
    let mut all = vec![escape(row.address.as_bytes()), user];
    all.extend(cells(&row.figures));
    if top.prefix.is_empty() {
        all.push(rate(row.figures[Column::Requests]));
        all.push(format!("{:.0} ms", row.slowest_seconds * 1e3));
    } else {
        all.extend(["-".to_owned(), "-".to_owned()]);
    }
    all
}

/// The cells that both tables have.
fn cells(figures: &Figures) -> [String; 6] {
    [
        rate(figures[Column::Reads]),
        rate(figures[Column::Puts]),
        words::grouped(figures[Column::Deleted].round() as u64),
        rate(figures[Column::Events]),
        size(figures[Column::BytesIn]),
        size(figures[Column::BytesOut]),
    ]
}

fn rate(per_second: f64) -> String {
    match per_second {
        0.0 => "0".to_owned(),
        ..0.05 => "<0.1".to_owned(),
        ..9.95 => format!("{per_second:.1}"),
        _ => words::grouped(per_second.round() as u64),
    }
}

fn size(bytes: f64) -> String {
    words::size(bytes.round() as u64)
}
