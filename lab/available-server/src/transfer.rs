//! The commands `keys`, `export` and `import`.
//!
//! An export has one JSON object on each line, and a last line that counts the others. It holds
//! what clients see and no versions, so it fits any group.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read as _, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Method, Response, StatusCode};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod_cli_support::{Exit, Failure, note};
use tokio::task::JoinSet;

use crate::access::Target;
use crate::client::{At, Client, Miss, values_of};
use crate::protocol::{Elements, Kind, Page, escape};

const KEYS_EXAMPLES: &str = "\
Examples:
  synod available keys --prefix cart/    one key on each line, as in a URL
  synod available keys --kind counter --at host2:8098
";
const EXPORT_EXAMPLES: &str = "\
Examples:
  synod available export all.jsonl       values, counters and sets
  synod available export --prefix cart/ | gzip > carts.jsonl.gz

Keys that change meanwhile are saved as they are at some moment of the export.
";
const IMPORT_EXAMPLES: &str = "\
Example:
  synod available import all.jsonl --at other:8098

It adds what is missing, and so can be repeated. A key that has another value
gets a sibling. A counter that exists stays as it is.
";

/// The requests in flight.
const CLIENTS: usize = 16;
/// The longest line of an export. The largest record that travels fits, also with escapes.
const LINE_BYTES_MAX: u64 = 64 << 20;
/// How long a request is repeated while the store is overloaded or lacks replicas.
const PATIENCE: Duration = Duration::from_secs(10);
/// This many of the longest elements fit into the body of a request, also with escapes.
const ELEMENTS_PER_REQUEST: usize = 160;

#[derive(Debug, clap::Args)]
#[command(before_help = KEYS_EXAMPLES)]
pub struct KeysArguments {
    #[command(flatten)]
    at: At,
    /// List only the keys that begin like this
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// What to list
    #[arg(long, value_enum, default_value = "value")]
    kind: Kind,
}

#[derive(Debug, clap::Args)]
#[command(before_help = EXPORT_EXAMPLES)]
pub struct ExportArguments {
    /// A new file [default: standard output]
    file: Option<PathBuf>,
    #[command(flatten)]
    at: At,
    /// Export only the keys that begin like this
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
}

#[derive(Debug, clap::Args)]
#[command(before_help = IMPORT_EXAMPLES)]
pub struct ImportArguments {
    /// A file that `export` has written [default: standard input]
    file: Option<PathBuf>,
    #[command(flatten)]
    at: At,
}

/// Keys are written as in a URL, and values in Base64.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
enum Line {
    Value { key: String, values: Vec<String> },
    Counter { key: String, value: i64 },
    Set { key: String, elements: BTreeSet<String> },
    End { keys: u64 },
}

pub async fn keys(arguments: KeysArguments) -> Result<Exit, Failure> {
    let mut listing = Listing::new(arguments.at.target()?, arguments.kind, arguments.prefix.as_deref());
    while let Some(keys) = listing.next().await? {
        io::stdout().write_all(keys.into_iter().map(|key| key + "\n").collect::<String>().as_bytes())?;
    }
    Ok(Exit::Fine)
}

pub async fn export(arguments: ExportArguments) -> Result<Exit, Failure> {
    let (target, prefix) = (arguments.at.target()?, arguments.prefix.as_deref());
    let status = Client::to(target.clone()).status().await?;
    if let Some(member) = status.members.iter().find(|member| !member.is_up) {
        note!("Warning: n{} is down, so the export may lack recent writes.", member.node);
    } else if !status.is_at_rest(status.members.len()) {
        note!("Warning: keys are moving between the members, so the export may lack recent writes.");
    }
    let count = match arguments.file.filter(|path| path != Path::new("-")) {
        None => write_lines(target, prefix, io::stdout()).await?,
        Some(path) => {
            let cannot = |error| Failure::usage(format!("cannot write {}: {error}", path.display()));
            let file =
                File::options().write(true).create_new(true).mode(0o600).open(&path).map_err(cannot)?;
            let written = write_lines(target, prefix, &file).await;
            // It must not be taken for a backup. If it stays, it still lacks its last line.
            let synced = written.and_then(|count| file.sync_all().map(|()| count).map_err(cannot));
            synced.inspect_err(|_| drop(std::fs::remove_file(&path)))?
        }
    };
    note!("Keys exported: {count}.");
    Ok(Exit::Fine)
}

async fn write_lines(target: Target, prefix: Option<&str>, out: impl Write) -> Result<u64, Failure> {
    let (mut out, mut pool, mut count) = (BufWriter::new(out), Pool::new(target.clone()), 0);
    let mut write = |line: &Line| writeln!(out, "{}", serde_json::to_string(line).expect("a line is JSON"));
    // A key that was deleted after it was listed has no line.
    let mut save = |line: Option<Line>| line.inspect(|_| count += 1).map_or(Ok(()), |line| write(&line));
    for kind in [Kind::Value, Kind::Counter, Kind::Set] {
        let mut listing = Listing::new(target.clone(), kind, prefix);
        while let Some(keys) = listing.next().await? {
            for key in keys {
                let task = |mut client| async move { (read(&mut client, kind, key).await, client) };
                save(pool.start(task).await?.flatten())?;
            }
        }
    }
    while let Some(line) = pool.next().await? {
        save(line)?;
    }
    write(&Line::End { keys: count })?;
    Ok(out.flush().map(|()| count)?)
}

pub async fn import(arguments: ImportArguments) -> Result<Exit, Failure> {
    let mut input: Box<dyn BufRead> = match arguments.file.filter(|path| path != Path::new("-")) {
        None => Box::new(io::stdin().lock()),
        Some(path) => {
            let cannot = |error| Failure::usage(format!("cannot read {}: {error}", path.display()));
            Box::new(BufReader::new(File::open(&path).map_err(cannot)?))
        }
    };
    let target = arguments.at.target()?;
    Client::to(target.clone()).status().await?;
    let (mut pool, mut count, mut number) = (Pool::new(target), 0, 0);
    let (mut changed, mut incomplete) = (0, 0);
    let mut tally = |restored| match restored {
        Restored::Unchanged => {}
        Restored::Changed => changed += 1,
        Restored::Incomplete => incomplete += 1,
    };
    let (mut has_ended, mut counters) = (false, BTreeSet::new());
    let problem = loop {
        let mut text = Vec::new();
        number += 1;
        match input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut text) {
            Ok(0) if has_ended => break None,
            Ok(0) => break Some("expected the last line of an export, found the end of the file".to_owned()),
            Ok(_) => {}
            Err(error) => break Some(format!("cannot read it: {error}")),
        }
        // Editors add a byte order mark, or empty lines.
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text).trim_ascii();
        match serde_json::from_slice(text) {
            _ if text.is_empty() => {}
            _ if has_ended => {
                break Some("expected the end of the file; import one export at a time".to_owned());
            }
            Err(error) => break Some(format!("expected a line of an export: {error}")),
            Ok(Line::End { keys }) if keys == count => has_ended = true,
            Ok(Line::End { keys }) => break Some(format!("expected {keys} keys before it, found {count}")),
            // Both lines would find the counter missing, and both would add to it.
            Ok(Line::Counter { key, .. }) if !counters.insert(canonical(&key)) => {
                break Some(format!("expected one line for the counter {key}, found a second"));
            }
            Ok(line) => {
                count += 1;
                let task = |mut client| async move { (restore(&mut client, line).await, client) };
                pool.start(task).await?.into_iter().for_each(&mut tally);
            }
        }
    };
    while let Some(restored) = pool.next().await? {
        tally(restored);
    }
    note!("Keys imported: {changed}. Keys left as they were: {}.", count - changed - incomplete);
    match problem {
        Some(problem) => Err(Failure::refused(format!("line {number}: {problem}"))),
        None if incomplete > 0 => Err(Failure::refused(format!(
            "keys that do not fit: {incomplete}; save and delete them, shorten their lines, and import again"
        ))),
        None => Ok(Exit::Fine),
    }
}

/// One key can be escaped in many ways.
fn canonical(key: &str) -> String {
    escape(&percent_decode_str(key).collect::<Vec<u8>>())
}

async fn read(client: &mut Client, kind: Kind, key: String) -> Result<Option<Line>, Failure> {
    let response = insist(client, Method::GET, &kind.path(&key), Bytes::new()).await?;
    Ok(Some(match kind {
        _ if response.status() == StatusCode::NOT_FOUND => return Ok(None),
        Kind::Counter => Line::Counter { key, value: json(&response)? },
        Kind::Set => Line::Set { key, elements: json(&response)? },
        Kind::Value => {
            let values = values_of(&response).ok_or_else(|| unexpected(&response))?;
            Line::Value { key, values: values.iter().map(|value| STANDARD.encode(value)).collect() }
        }
    }))
}

enum Restored {
    Unchanged,
    Changed,
    /// Merging can take a key beyond the limits that hold for writes.
    Incomplete,
}

/// Writes the part of a line that the store lacks.
async fn restore(client: &mut Client, line: Line) -> Result<Restored, Failure> {
    let (kind, key) = match &line {
        Line::Value { key, .. } => (Kind::Value, key),
        Line::Counter { key, .. } => (Kind::Counter, key),
        Line::Set { key, .. } => (Kind::Set, key),
        Line::End { .. } => return Ok(Restored::Unchanged),
    };
    let key = canonical(key);
    let (path, mut bodies) = (kind.path(&key), Vec::new());
    match (line, read(client, kind, key).await?) {
        (Line::Value { values, .. }, found) => {
            let present = if let Some(Line::Value { values, .. }) = found { values } else { Vec::new() };
            for value in values.iter().filter(|value| !present.contains(value)) {
                let bad = |_| Failure::refused(format!("{path}: expected values in Base64"));
                bodies.push(STANDARD.decode(value).map_err(bad)?);
            }
        }
        (Line::Set { elements, .. }, found) => {
            let present =
                if let Some(Line::Set { elements, .. }) = found { elements } else { BTreeSet::new() };
            for add in elements.difference(&present).cloned().collect::<Vec<_>>().chunks(ELEMENTS_PER_REQUEST)
            {
                let change = Elements { add: add.to_vec(), remove: Vec::new() };
                bodies.push(serde_json::to_vec(&change).expect("texts are JSON"));
            }
        }
        (Line::Counter { value, .. }, None) => bodies.push(value.to_string().into_bytes()),
        (Line::Counter { value, key }, Some(Line::Counter { value: found, .. })) if found != value => {
            note!("Note: the counter {key} stays at {found}; the export has {value}");
        }
        _ => {}
    }
    let method = if kind == Kind::Value { Method::PUT } else { Method::POST };
    let restored = if bodies.is_empty() { Restored::Unchanged } else { Restored::Changed };
    for body in bodies {
        let response = insist(client, method.clone(), &path, body.into()).await?;
        if response.status() == StatusCode::CONFLICT {
            note!("Warning: {path} is incomplete: {}", Miss::of(&response));
            return Ok(Restored::Incomplete);
        }
    }
    Ok(restored)
}

/// Repeats a request for as long as that is safe and may help.
async fn insist(
    client: &mut Client,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<Response<Bytes>, Failure> {
    let began = Instant::now();
    loop {
        let sent = client.send(method.clone(), path, None, body.clone()).await;
        let response = sent.map_err(|miss| client.unreachable(&miss))?;
        let status = response.status();
        let is_answer = match method.is_safe() {
            true => [StatusCode::MULTIPLE_CHOICES, StatusCode::NOT_FOUND].contains(&status),
            false => status == StatusCode::CONFLICT,
        };
        if status.is_success() || is_answer {
            return Ok(response);
        }
        let may_repeat =
            status == StatusCode::SERVICE_UNAVAILABLE || status.is_server_error() && method.is_safe();
        if !may_repeat || began.elapsed() > PATIENCE {
            return Err(Failure::refused(format!("{method} {path}: {}", Miss::of(&response))));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn json<T: DeserializeOwned>(response: &Response<Bytes>) -> Result<T, Failure> {
    serde_json::from_slice(response.body()).map_err(|_| unexpected(response))
}

fn unexpected(response: &Response<Bytes>) -> Failure {
    Failure::refused(format!(
        "expected an answer of the available store, found another ({})",
        response.status()
    ))
}

/// The pages of a listing.
struct Listing {
    client: Client,
    path: String,
    after: Option<String>,
}

impl Listing {
    fn new(target: Target, kind: Kind, prefix: Option<&str>) -> Listing {
        let path =
            format!("/keys?kind={}&prefix={}", kind.name(), escape(prefix.unwrap_or_default().as_bytes()));
        Listing { client: Client::to(target), path, after: Some(String::new()) }
    }

    async fn next(&mut self) -> Result<Option<Vec<String>>, Failure> {
        let Some(after) = &self.after else { return Ok(None) };
        let path = format!("{}&after={after}", self.path);
        let page: Page = json(&insist(&mut self.client, Method::GET, &path, Bytes::new()).await?)?;
        self.after = page.next;
        Ok(Some(page.keys))
    }
}

/// Tasks that run side by side, each with a connection of its own.
struct Pool<T> {
    target: Target,
    idle: Vec<Client>,
    tasks: JoinSet<(Result<T, Failure>, Client)>,
}

impl<T: Send + 'static> Pool<T> {
    fn new(target: Target) -> Self {
        Pool { target, idle: Vec::new(), tasks: JoinSet::new() }
    }

    /// Starts a task. Returns the result of an earlier one if it had to wait for that.
    async fn start<F>(&mut self, task: impl FnOnce(Client) -> F) -> Result<Option<T>, Failure>
    where
        F: Future<Output = (Result<T, Failure>, Client)> + Send + 'static,
    {
        let earlier = if self.tasks.len() < CLIENTS { None } else { self.next().await? };
        self.tasks.spawn(task(self.idle.pop().unwrap_or_else(|| Client::to(self.target.clone()))));
        Ok(earlier)
    }

    async fn next(&mut self) -> Result<Option<T>, Failure> {
        let Some(ended) = self.tasks.join_next().await else { return Ok(None) };
        let (result, client) = ended.map_err(|panic| Failure::internal(panic.to_string()))?;
        self.idle.push(client);
        result.map(Some)
    }
}
