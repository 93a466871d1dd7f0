//! `synod lab serve`: serves the pages of the laboratory to a browser on this machine.

use std::fs::File;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::path::Path;

use synod_cli_support::{Exit, Failure, Signals, input, note};
use synod_lab::entry::{Entry, Settings};
use synod_lab::scenario::SCENARIO_BYTES_MAX;
use synod_web::{Options, Recipe, Runs, Site};
use tokio::net::TcpListener;

use super::{common, output};

const EXAMPLES: &str = "\
Examples:
  synod lab serve                         open the printed address in a browser
  synod lab serve found.toml              open a saved run or a scenario
  synod lab serve out.jsonl               open a trace
  synod lab serve 'm=raft&n=5&s=4'        open the run of a link
  synod lab serve --listen 127.0.0.1:0    use any free port

Ctrl-C ends the server.
";

/// The usual address. Links keep working across restarts as long as it is free.
const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 7070);
/// The size of the largest trace that the pages take.
const TRACE_BYTES_MAX: u64 = 1 << 30;
/// The keys of a run's link that are not part of its recipe.
const VIEW_KEYS: [&str; 8] = ["r", "b", "at", "v", "sel", "h", "q", "task"];

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// A saved run, a scenario, a trace, a mechanism, a link, or the part of a run's link after `#`
    #[arg(value_name = "FILE|RUN")]
    run: Option<String>,
    /// The address of the pages [default: 127.0.0.1:7070, or a free port if that is taken]
    #[arg(long, value_name = "IP:PORT", value_parser = parse_address)]
    listen: Option<SocketAddr>,
}

pub fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let address =
        text.trim_start_matches("http://").trim_end_matches('/').replacen("localhost", "127.0.0.1", 1);
    address.parse().map_err(|_| "expected an IP address and a port, such as 127.0.0.1:7070".to_owned())
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let site = synod_check_cli::mount(synod_lab_pages::mount(Site::new()));
    let page = arguments.run.as_deref().map_or(Ok("/lab".to_owned()), |run| page_of(run, &site.runs()))?;
    host(arguments.listen, site, &[(String::new(), page)])
}

/// Serves a site until a signal. It first prints the address of each page after its label.
pub fn host(listen: Option<SocketAddr>, site: Site, pages: &[(String, String)]) -> Result<Exit, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::internal(format!("cannot start the server: {error}")))?;
    let served = runtime.block_on(serve(listen, site, pages));
    // A simulation that is still running has nobody to answer.
    runtime.shutdown_background();
    served
}

async fn serve(listen: Option<SocketAddr>, site: Site, pages: &[(String, String)]) -> Result<Exit, Failure> {
    let listener = match TcpListener::bind(listen.unwrap_or(ADDRESS)).await {
        Err(_) if listen.is_none() => TcpListener::bind((ADDRESS.ip(), 0)).await,
        bound => bound,
    };
    let listener = listener.map_err(common::invalid(format!("--listen {}", listen.unwrap_or(ADDRESS))))?;
    let address = listener.local_addr()?;
    let announce = async {
        pages
            .iter()
            .try_for_each(|(label, page)| output::print(&format!("{label}http://{address}{page}\n")))?;
        if !address.ip().is_loopback() {
            note!("Note: the pages have no login, so anyone who reaches {address} can run simulations here");
        }
        note!("Open this address in a browser. Ctrl-C ends the server.");
        match synod_web::serve(listener, site, Options::default()).await {}
    };
    // The handlers must exist when the address appears.
    let mut signals = Signals::listen()?;
    tokio::select! {
        () = signals.next() => Ok(Exit::Fine),
        failed = announce => failed,
    }
}

/// The path of the page that shows a file, a mechanism or a recipe. A mistake is reported at once.
fn page_of(run: &str, runs: &Runs) -> Result<String, Failure> {
    let file = Path::new(run);
    let is_link = (run.contains('=') || run.contains("://")) && !file.exists();
    if is_link {
        return page_of_link(run).map_err(Failure::usage);
    }
    if !common::is_file(run) && !file.is_file() && file.extension().is_none() {
        return Ok(format!("/lab#m={}", common::entry_of(run)?.name()));
    }
    let text = common::text_of(file, read(file))?;
    let id = if is_trace(text.as_bytes()) {
        runs.import(text)
    } else {
        runs.simulate(&Recipe::default().with("scenario", common::parse(file, &text)?))
    };
    Ok(format!("/lab/run#r={}", id.map_err(common::invalid(run))?))
}

/// The path for a link from any server, or for the part of a run's link after `#`.
fn page_of_link(link: &str) -> Result<String, String> {
    let (page, keys) =
        link.rsplit_once('#').unwrap_or(if link.contains("://") { (link, "") } else { ("", link) });
    let pairs = Recipe::parse(keys);
    let is_page = |path: &&str| page.trim_end_matches('/').ends_with(path);
    if let Some(path) = ["/lab", "/lab/learn", "/lab/measure", "/check"].into_iter().find(is_page) {
        return Ok(format!("{path}#{keys}"));
    }
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    match pairs.get("z") {
        Some(trace) if !trace.is_empty() && trace.chars().all(is_base64) => {}
        Some(_) => return Err("the link is damaged: expected a trace in base64url after z=".to_owned()),
        None => {
            let of_run = pairs.pairs().filter(|(key, _)| !VIEW_KEYS.contains(key));
            let recipe = of_run.fold(Recipe::default(), |recipe, (key, value)| recipe.with(key, value));
            synod_lab_pages::check(&recipe)?;
        }
    }
    Ok(format!("/lab/run#{pairs}"))
}

/// Reads a trace or a scenario. The beginning of the file decides which limit applies.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let (file, mut head, scenario_max) = (File::open(path)?, Vec::new(), SCENARIO_BYTES_MAX as u64);
    (&file).take(scenario_max).read_to_end(&mut head)?;
    if is_trace(&head) {
        input::read_rest(&file, head, "a trace", TRACE_BYTES_MAX)
    } else {
        input::read_rest(&file, head, "a trace, or a scenario", scenario_max)
    }
}

fn is_trace(text: &[u8]) -> bool {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text).trim_ascii_start().starts_with(b"{")
}

/// The last line of a report: the command that opens `run` in a browser.
pub fn hint(run: &str) -> String {
    format!("in a browser: synod lab serve {run}\n")
}

/// The [`hint`] for the shrunk run of a hunt's seed. `faults` are the kinds of faults, if not all.
pub fn hint_for_finding(
    entry: &'static dyn Entry,
    settings: &Settings,
    seed: u64,
    faults: &[String],
) -> String {
    let mut recipe = Recipe::default().with("m", entry.name());
    for (name, value) in settings.without_weakness().given() {
        recipe = recipe.with("set", format!("{name}={value}"));
    }
    if let Some(weakness) = settings.weakness() {
        recipe = recipe.with("w", weakness.name);
    }
    if !faults.is_empty() {
        recipe = recipe.with("faults", faults.join(","));
    }
    hint(&format!("'{}'", recipe.with("hunt", seed).with("shrink", 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_from_another_server_opens_the_same_page() {
        for (link, page) in [
            ("z=q1Yq-_&at=e3", "/lab/run#z=q1Yq-_&at=e3"),
            ("https://example.org/ds/lab/run/#m=raft&b=1&task=8", "/lab/run#m=raft&b=1&task=8"),
            ("https://example.org/ds/lab/learn/#figure=paxos&step=2", "/lab/learn#figure=paxos&step=2"),
        ] {
            assert_eq!(page_of_link(link).as_deref(), Ok(page));
        }
        assert!(["z=", "z=a+b", "m=ramft"].iter().all(|link| page_of_link(link).is_err()));
    }

    #[test]
    fn an_endless_file_is_refused_with_its_name_and_the_limit() {
        let refusals =
            [page_of("/dev/zero", &Site::new().runs()).err(), common::read(Path::new("/dev/zero")).err()];
        for refusal in refusals {
            let message = refusal.and_then(|failure| failure.message).expect("a refusal");
            assert!(
                message.starts_with("/dev/zero: expected a") && message.contains("at most 2 MiB"),
                "{message}"
            );
        }
    }
}
