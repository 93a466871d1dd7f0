//! [`Program`]: the command that starts a node, and the processes that wait for another life.

use std::cell::RefCell;
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use serde_json::json;
use synod_machine::NodeId;

use crate::message::{Message, Names};
use crate::process::{Process, Trouble};
use crate::services::{SERVICES, Services};

/// The longest wait for the reply to `init`, and for the end of a step in simulated time.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The client that sends `init` and `topology`.
pub const GREETER: &str = "c0";
/// The interpreters of files that cannot be executed.
const INTERPRETERS: [(&str, &str); 4] = [("py", "python3"), ("js", "node"), ("mjs", "node"), ("rb", "ruby")];

/// A program that is a node.
pub struct Program {
    words: Vec<OsString>,
    is_simulated: bool,
    idle: Mutex<Vec<Process>>,
}

impl Program {
    /// The command for a file, a directory with a node, or a program on the `PATH`. The error says
    /// what to change.
    pub fn command(path: &Path, arguments: &[OsString]) -> Result<Vec<OsString>, String> {
        let inside = ["node", "node.py", "node.js", "node.rb"].map(|name| path.join(name));
        let file = inside.iter().find(|file| file.is_file()).map_or(path, |file| file);
        let is_installed = |name: &Path| {
            let folders = std::env::var_os("PATH").unwrap_or_default();
            std::env::split_paths(&folders).any(|folder| folder.join(name).is_file())
        };
        let mut words = if file.is_file() {
            let mut line = Vec::new();
            let _ = File::open(file).and_then(|it| BufReader::new(it.take(256)).read_until(b'\n', &mut line));
            // With a line end of Windows, the system would not find the interpreter.
            let has_shebang = line.starts_with(b"#!") && !line.ends_with(b"\r\n");
            let may_run = file.metadata().is_ok_and(|it| it.permissions().mode() & 0o111 != 0);
            let known =
                INTERPRETERS.iter().find(|(ending, _)| file.extension().is_some_and(|it| it == *ending));
            let file = Path::new(".").join(file).into_os_string();
            match known.filter(|_| !(has_shebang && may_run)) {
                Some((_, name)) if is_installed(name.as_ref()) => vec![name.into(), file],
                Some((_, name)) => return Err(format!("it needs {name}, which is not installed")),
                None if may_run => vec![file],
                None => return Err("it is not executable; run `chmod +x` on it".to_owned()),
            }
        } else if path.is_dir() {
            return Err("expected a directory with a file node.py, node.js, node.rb or node".to_owned());
        } else if path.components().count() == 1 && is_installed(path) {
            vec![path.into()]
        } else {
            return Err("there is no such file or program".to_owned());
        };
        words.extend_from_slice(arguments);
        Ok(words)
    }

    /// Starts the command once, to learn from its reply to `init` which time it needs.
    pub fn probe(words: Vec<OsString>, nodes: u64, has_zero: bool) -> Result<Program, Trouble> {
        let mut program = Program { words, is_simulated: false, idle: Mutex::default() };
        let (mut process, names) = (program.process()?, Names { count: nodes, has_zero });
        let reply = greet(
            &mut process,
            &init(names, NodeId(1)),
            Some(&RefCell::new(Services::new(0))),
            &mut |_, _| Ok(()),
        );
        program.is_simulated =
            reply.map_err(|clause| process.trouble(clause))?.get("simulated") == Some(true);
        Ok(program)
    }

    /// Whether the node asks for its timers, its disk and its seed.
    pub fn is_simulated(&self) -> bool {
        self.is_simulated
    }

    /// Ends the processes that wait for another life.
    pub fn end_idle_processes(&self) {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// A process that waits for `init`.
    pub(crate) fn process(&self) -> Result<Process, Trouble> {
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let failed = |error: std::io::Error| {
            let advice = match Errno::from_io_error(&error) {
                Some(Errno::MFILE) => "The fault is not the node's: raise `ulimit -n`, or use fewer nodes.\n",
                Some(Errno::NOENT | Errno::NOEXEC) => {
                    "If it is a script, check its first line, and save it with Unix line ends.\n"
                }
                _ => "",
            };
            Trouble { clause: format!("cannot be started: {error}"), last_lines: advice.to_owned() }
        };
        idle.map_or_else(|| Process::spawn(&self.words).map_err(failed), Ok)
    }

    /// Takes back a process that has lost its memory, because starting an interpreter takes longer
    /// than a whole run.
    pub(crate) fn reuse(&self, mut process: Process) {
        process.forget_output();
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).push(process);
    }
}

pub fn init(names: Names, node: NodeId) -> Message {
    let body = json!({ "type": "init", "msg_id": 1, "node_id": names.of(node), "node_ids": names.all() });
    Message::new(GREETER, &names.of(node), &body)
}

/// Sends a request of the [`GREETER`], and waits for its reply. The node may need a service for that,
/// which answers at once. `other` gets the other messages.
pub fn greet(
    process: &mut Process,
    request: &Message,
    services: Option<&RefCell<Services>>,
    other: &mut dyn FnMut(Message, usize) -> Result<(), String>,
) -> Result<Message, String> {
    let (deadline, kind) = (Instant::now() + ANSWER_TIME_MAX, request.kind());
    process.send(&request.line(0, format_args!("")))?;
    loop {
        let seconds = ANSWER_TIME_MAX.as_secs();
        let late = || {
            format!("has not answered `{kind}` within {seconds} s; does it flush its output after each line?")
        };
        match process.take_by(deadline)?.ok_or_else(late)? {
            // Some nodes answer `init` twice.
            (reply, _) if reply.dest() == GREETER && (kind == "init" || reply.kind() != "init_ok") => {
                let id = request.get::<u64>("msg_id").unwrap_or_default();
                let fits =
                    reply.kind().strip_suffix("_ok") == Some(kind) && reply.get("in_reply_to") == Some(id);
                let wrong = format!("must answer `{kind}` with the type `{kind}_ok` and `in_reply_to` {id}");
                return fits.then_some(reply).ok_or(wrong);
            }
            (call, _)
                if let Some(services) = services
                    && SERVICES.contains(&call.dest())
                    && Instant::now() < deadline =>
            {
                process.send(&services.borrow_mut().answer(&call).line(0, format_args!("")))?;
            }
            (message, bytes) => other(message, bytes)?,
        }
    }
}
