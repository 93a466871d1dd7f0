//! The commands of a running node, from its standard input or its control socket, and its output.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::Permissions;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use synod_machine::{Machine, View};
use synod_run::Node;
use synod_sim::{Program, Standalone};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

use super::NodeError;
use super::output::write_line;

const LINE_BYTES_MAX: u64 = 1 << 20;
/// A command may get any number of replies. Those of this many commands are awaited.
const OPEN_COMMANDS_MAX: usize = 16_384;
const CALLER_SILENCE_MAX: Duration = Duration::from_secs(5);
const WARNINGS_EVERY: Duration = Duration::from_millis(500);
const SOCKET: &str = "control";

/// A typed line, and the caller that waits for its answer, unless it came from standard input.
type Request = (Result<String, String>, Option<UnixStream>);

/// Gives a line to the node that runs on `data`, and prints the answer.
pub(super) fn send(data: &Path, line: &str, timeout: Duration, is_json: bool) -> Result<(), NodeError> {
    if line.contains('\n') || line.trim().is_empty() || line.len() as u64 >= LINE_BYTES_MAX {
        return Err(NodeError::Usage("--send takes one command: a line of less than 1 MiB".to_owned()));
    }
    let mut node = UnixStream::connect(data.join(SOCKET)).map_err(|error| {
        NodeError::Failed(format!("no node runs on {} ({error}); give its --id or --data", data.display()))
    })?;
    let mut answer = String::new();
    let asked = writeln!(node, "{line}")
        .and_then(|()| node.set_read_timeout(Some(timeout.max(Duration::from_millis(1)))))
        .and_then(|()| BufReader::new(node).read_line(&mut answer));
    let is_late = asked.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
    let when = if is_late { format!("within {timeout:?}") } else { "before the node stopped".to_owned() };
    let answer: Value = asked.ok().and_then(|_| serde_json::from_str(&answer).ok()).ok_or_else(|| {
        NodeError::Failed(format!("`{line}` got no reply {when}; it may still take effect"))
    })?;
    if let Some(error) = answer["error"].as_str() {
        return Err(NodeError::Usage(error.to_owned()));
    }
    match answer["reply"].as_str() {
        Some(reply) if !is_json => write_line(reply),
        _ => print(&answer, is_json),
    }
    Ok(())
}

/// Takes commands and prints events, until a signal arrives or the node fails.
pub(super) fn serve(
    node: Node<Program>,
    mechanism: &Standalone,
    data: &Path,
    (greeting, is_json): (&str, bool),
) -> Result<(), NodeError> {
    let failed = |error: io::Error| NodeError::Failed(format!("cannot take commands: {error}"));
    let (requests, requested) = mpsc::channel(1);
    let path = data.join(SOCKET);
    // The node holds the lock of the directory, so a socket in it is that of an earlier process.
    let _ = std::fs::remove_file(&path);
    let listener = UnixListener::bind(&path).map_err(|error| {
        NodeError::Failed(format!(
            "cannot listen on {}: {error}; try a shorter path for --data",
            path.display()
        ))
    })?;
    std::fs::set_permissions(&path, Permissions::from_mode(0o600)).map_err(failed)?;
    let typed = requests.clone();
    std::thread::spawn(move || read_input(&typed));
    std::thread::spawn(move || accept(&listener, &requests));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    runtime.block_on(converse(&node, mechanism, requested, (greeting, is_json))).map_err(failed)?;
    let _ = std::fs::remove_file(path);
    node.stop().map_err(|error| NodeError::Failed(error.to_string()))
}

async fn converse(
    node: &Node<Program>,
    mechanism: &Standalone,
    mut requests: mpsc::Receiver<Request>,
    (greeting, is_json): (&str, bool),
) -> io::Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let hint =
        if io::stdin().is_terminal() { "Type `help` for the commands. Ctrl-C stops the node.\n" } else { "" };
    let _ = write!(io::stderr(), "{greeting}{hint}");
    let (mut open, mut warned) = (VecDeque::new(), BTreeSet::new());
    let mut looks = tokio::time::interval(WARNINGS_EVERY);
    loop {
        let (line, mut caller) = tokio::select! {
            Some(request) = requests.recv() => request,
            event = node.events().next() => {
                // Stopping the node tells why it has ended.
                let Ok(event) = event else { return Ok(()) };
                print(&json!({ "event": event }), is_json);
                continue;
            }
            _ = looks.tick() => {
                let before = std::mem::replace(&mut warned, node.warnings());
                warned.difference(&before).for_each(|new| print(&json!({ "warning": new.to_string() }), is_json));
                continue;
            }
            _ = interrupt.recv() => return Ok(()),
            _ = terminate.recv() => return Ok(()),
        };
        let command = line.clone().unwrap_or_default();
        let sent = match line.as_deref() {
            Err(problem) => Err(json!({ "error": problem })),
            Ok("help") => {
                Err(json!({ "commands": ([mechanism.commands, &["state", "counters", "help"]].concat()) }))
            }
            Ok("state") => Err(json!({ "state": state(node) })),
            Ok("counters") => Err(json!({ "counters": node.counters() })),
            Ok(line) => (mechanism.parse(line))
                .and_then(|command| node.send(command).map_err(|error| error.to_string()))
                .map_err(|problem| json!({ "error": problem })),
        };
        let replies = match sent {
            Ok(replies) => replies,
            Err(at_once) => {
                answer(&at_once, caller, is_json);
                continue;
            }
        };
        let (keep, mut dropped) = oneshot::channel::<()>();
        tokio::spawn(async move {
            let mut is_answered = false;
            while let Some(reply) =
                tokio::select! { biased; reply = replies.next() => reply.ok(), _ = &mut dropped => None }
            {
                is_answered = true;
                answer(&json!({ "command": command, "reply": reply }), caller.take(), is_json);
            }
            if !is_answered {
                let error =
                    format!("the reply to `{command}` is no longer awaited; it may still take effect");
                answer(&json!({ "error": error }), caller, is_json);
            }
        });
        open.push_back(keep);
        if open.len() > OPEN_COMMANDS_MAX {
            open.pop_front();
        }
    }
}

fn state(node: &Node<Program>) -> BTreeMap<String, String> {
    let view = node.inspect(|program| {
        let mut view = View::default();
        program.inspect(&mut view);
        view
    });
    view.unwrap_or_default().listed().cloned().collect()
}

fn answer(answer: &Value, caller: Option<UnixStream>, is_json: bool) {
    // The caller may have given up, and a late reply must not be lost.
    if caller.is_none_or(|mut caller| caller.write_all(format!("{answer}\n").as_bytes()).is_err()) {
        print(answer, is_json);
    }
}

fn print(output: &Value, is_json: bool) {
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let Some((kind, value)) = output.as_object().and_then(|fields| fields.iter().next()).filter(|_| !is_json)
    else {
        return write_line(&output.to_string());
    };
    match value {
        Value::Object(fields) => {
            fields.iter().for_each(|(name, value)| write_line(&format!("{name}: {}", plain(value))))
        }
        Value::Array(items) => items.iter().for_each(|item| write_line(&plain(item))),
        _ if kind == "command" => write_line(&format!("{} -> {}", plain(value), plain(&output["reply"]))),
        _ => write_line(&format!("{kind}: {}", plain(value))),
    }
}

/// The next line without its spaces; none at the end.
fn read_line(input: &mut impl BufRead) -> Option<Result<String, String>> {
    let mut line = Vec::new();
    input.take(LINE_BYTES_MAX).read_until(b'\n', &mut line).ok().filter(|bytes| *bytes > 0)?;
    if line.len() as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
        input.skip_until(b'\n').ok()?;
        return Some(Err("expected a line of less than 1 MiB".to_owned()));
    }
    let line = String::from_utf8(line).map_err(|_| "expected a line in UTF-8".to_owned());
    Some(line.map(|line| line.trim_start_matches('\u{feff}').trim().to_owned()))
}

fn read_input(requests: &mpsc::Sender<Request>) {
    let mut input = io::stdin().lock();
    // Reading its terminal would stop a process that runs in the background.
    if input.is_terminal() && rustix::termios::tcgetpgrp(&input) != Ok(rustix::process::getpgrp()) {
        return;
    }
    let lines = std::iter::from_fn(|| read_line(&mut input)).filter(|line| line.as_deref() != Ok(""));
    let _ = lines.map(|line| requests.blocking_send((line, None))).find(Result::is_err);
}

fn accept(listener: &UnixListener, requests: &mpsc::Sender<Request>) {
    for caller in listener.incoming() {
        let Ok(caller) = caller else {
            // The process may be out of files, which can pass.
            std::thread::sleep(Duration::from_millis(100));
            continue;
        };
        let _ = caller
            .set_read_timeout(Some(CALLER_SILENCE_MAX))
            .and(caller.set_write_timeout(Some(CALLER_SILENCE_MAX)));
        let line = read_line(&mut BufReader::new(&caller));
        if line.is_some_and(|line| requests.blocking_send((line, Some(caller))).is_err()) {
            return;
        }
    }
}
