//! The log of members: its level, its form, and where it goes.
//!
//! A process that serves never writes to an output itself. Each output has a queue with a
//! thread, and notes and panics take the same way. Client commands write directly.

mod audit;
mod output;
mod queue;
mod rotating_file;
mod rotation;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt;
use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;
use serde_json::{Map, Value};
use tokio::signal::unix::{SignalKind, signal};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::{Failure, note};
pub use audit::AuditFile;
use output::{Unlocked, time_now};
use queue::Queue;
pub use rotation::Rotation;

/// How long a process that ends waits for outputs that are slow, but not blocked.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a thread that panics waits for slow outputs. It may have heartbeats to send.
const PANIC_FLUSH_TIME_MAX: Duration = Duration::from_millis(200);

/// Whether messages on standard error are in JSON, whose readers can read nothing else.
static IS_JSON: AtomicBool = AtomicBool::new(false);
/// Whether the log goes to files only.
static IS_ELSEWHERE: AtomicBool = AtomicBool::new(false);
/// The queues of a process that serves.
static STDERR: OnceLock<Queue> = OnceLock::new();
static STDOUT: OnceLock<Queue> = OnceLock::new();
static FILES: OnceLock<Vec<Queue>> = OnceLock::new();
/// The lines that any of them has dropped.
static DROPPED: LazyLock<Counter> = LazyLock::new(Counter::default);

/// The level, the format and the outputs of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    /// Less important lines are left out.
    pub level: Level,
    /// As etcd's, one JSON object a line.
    pub is_json: bool,
    /// Never empty.
    pub outputs: Vec<LogOutput>,
    /// The rotation of log files, if it is enabled.
    pub rotation: Option<Rotation>,
}

/// An item of `--log-outputs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOutput {
    /// Standard error, where notes and errors go too.
    Stderr,
    /// Standard output.
    Stdout,
    /// A file to which lines are appended.
    File(PathBuf),
}

/// Makes sure that no output can block or end this process from now on. It must call [`flush`]
/// before it exits.
pub fn use_queues() -> Result<(), Failure> {
    let _ = STDERR.set(start_queue(|| Unlocked(io::stderr()))?);
    std::panic::set_hook(Box::new(report_panic));
    // Without a handler, a file that reaches the limit of `ulimit -f` would end the process. The
    // handler outlasts this runtime.
    let too_large = SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    let handled = runtime.and_then(|runtime| runtime.block_on(async { signal(too_large).map(drop) }));
    handled.map_err(|error| Failure::internal(format!("cannot listen for signals: {error}")))
}

/// Waits for a bounded time until the lines so far are written.
pub fn flush() {
    audit::flush(Instant::now() + FLUSH_TIME_MAX);
    flush_within(FLUSH_TIME_MAX);
}

fn flush_within(time: Duration) {
    let deadline = Instant::now() + time;
    let files = FILES.get().into_iter().flatten();
    STDERR.get().into_iter().chain(STDOUT.get()).chain(files).for_each(|queue| queue.flush(deadline));
}

/// Counts the lines that any output has dropped, for the members' metrics.
pub fn dropped_lines() -> Counter {
    DROPPED.clone()
}

/// Makes [`note()`] and panics write JSON.
pub fn use_json() {
    IS_JSON.store(true, Ordering::Relaxed);
}

/// Writes a message to standard error in one piece, in JSON if the log has that format. An error
/// goes to the files of the log too, since it says why the member ends. Control characters are
/// escaped, and very long lines are shortened.
pub fn note(message: &str) {
    let message = crate::terminal::message(message);
    let error = message.strip_prefix("Error: ");
    let log = || match error {
        Some(error) => tracing::error!("{error}"),
        None => tracing::warn!("{}", message.trim_start_matches("Note: ")),
    };
    if error.is_some() && IS_ELSEWHERE.load(Ordering::Relaxed) {
        log();
    }
    if IS_JSON.load(Ordering::Relaxed) {
        let stderr = Arc::new(Outputs(vec![STDERR.get().cloned()]));
        let subscriber = tracing_subscriber::fmt().with_writer(stderr).event_format(Json).finish();
        tracing::subscriber::with_default(subscriber, log);
    } else {
        write_line(STDERR.get(), format!("{message}\n").as_bytes());
    }
}

/// Writes whole lines to standard output, for a process that serves.
pub fn print(text: &str) -> Result<(), Failure> {
    stdout().map(|queue| queue.push(text.as_bytes()))
}

/// Starts the log at the configured level. `RUST_LOG`, such as `info,synod_server=debug`, overrides
/// the level.
pub fn start(log: &Log) -> Result<(), Failure> {
    start_with(log, Targets::new())
}

fn start_with(log: &Log, exceptions: Targets) -> Result<(), Failure> {
    let of_variable = std::env::var("RUST_LOG").ok().and_then(|text| text.parse().ok());
    let filter = of_variable.unwrap_or_else(|| exceptions.with_default(log.level));
    let (mut outputs, mut files) = (Vec::new(), Vec::new());
    for output in &log.outputs {
        match output {
            LogOutput::Stderr => outputs.push(STDERR.get().cloned()),
            LogOutput::Stdout => outputs.push(Some(stdout()?.clone())),
            LogOutput::File(path) => files.push(open_file(path, log.rotation)?),
        }
    }
    IS_ELSEWHERE.store(outputs.is_empty(), Ordering::Relaxed);
    outputs.extend(files.iter().cloned().map(Some));
    if !files.is_empty() {
        let _ = FILES.set(files);
    }
    let is_terminal = log.outputs == [LogOutput::Stderr] && io::IsTerminal::is_terminal(&io::stderr());
    let builder = tracing_subscriber::fmt()
        .with_max_level(Level::TRACE)
        .with_writer(Arc::new(Outputs(outputs)))
        // It would report them with `eprintln!`, which can block and panic.
        .log_internal_errors(false)
        .with_ansi(is_terminal && std::env::var_os("NO_COLOR").is_none())
        .with_target(false);
    // Fails in tests that have already initialized it.
    let _ = if log.is_json {
        builder.event_format(Json).finish().with(filter).try_init()
    } else {
        builder.finish().with(filter).try_init()
    };
    Ok(())
}

/// Logs to standard error, to be read by people.
pub fn start_simply(level: Level) {
    let log = Log { level, is_json: false, outputs: vec![LogOutput::Stderr], rotation: None };
    start(&log).expect("standard error needs not be opened");
}

/// As [`start_simply`], with the news of one crate, and only the errors of the others.
pub fn start_for(target: &str) {
    let log = Log { level: Level::ERROR, is_json: false, outputs: vec![LogOutput::Stderr], rotation: None };
    start_with(&log, Targets::new().with_target(target, Level::INFO))
        .expect("standard error needs not be opened");
}

fn stdout() -> Result<&'static Queue, Failure> {
    match STDOUT.get() {
        Some(queue) => Ok(queue),
        None => start_queue(|| Unlocked(io::stdout())).map(|queue| STDOUT.get_or_init(|| queue)),
    }
}

fn open_file(path: &Path, rotation: Option<Rotation>) -> Result<Queue, Failure> {
    output::open_file("--log-outputs", path, rotation, |open| {
        Queue::start(open, DROPPED.clone(), dropped_notice)
    })
}

fn start_queue<W: Write>(open: impl FnOnce() -> W + Send + 'static) -> Result<Queue, Failure> {
    Queue::start(open, DROPPED.clone(), dropped_notice)
        .map_err(|error| Failure::internal(format!("cannot start a thread for the log: {error}")))
}

/// The line that stands for dropped ones.
fn dropped_notice(lines: u64) -> String {
    const MESSAGE: &str = "dropped lines of the log, because this output was blocked or failed";
    let time = time_now();
    if IS_JSON.load(Ordering::Relaxed) {
        format!(r#"{{"level":"warn","ts":"{time}","msg":"{MESSAGE}","lines":{lines}}}"#) + "\n"
    } else {
        format!("{time}  WARN {MESSAGE} lines={lines}\n")
    }
}

/// Takes the place of the default hook, which writes to standard error itself.
fn report_panic(panic: &PanicHookInfo<'_>) {
    let backtrace = Some(Backtrace::capture()).filter(|trace| trace.status() == BacktraceStatus::Captured);
    let backtrace = backtrace.map_or_else(String::new, |trace| format!("\n{trace}"));
    note!("Error: thread '{}' {panic}{backtrace}", std::thread::current().name().unwrap_or("<unnamed>"));
    // A second panic while this one unwinds aborts the process.
    flush_within(PANIC_FLUSH_TIME_MAX);
}

/// Without a queue, the line goes directly to standard error. An error is ignored, because there is
/// no other place to report it.
fn write_line(queue: Option<&Queue>, line: &[u8]) {
    match queue {
        Some(queue) => queue.push(line),
        None => drop(io::stderr().write_all(line)),
    }
}

/// Hands each line to all outputs, and never fails.
struct Outputs(Vec<Option<Queue>>);

impl Write for &Outputs {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.iter().for_each(|queue| write_line(queue.as_ref(), line));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Lines as etcd's logger writes them: `{"level":"info","ts":"…","msg":"…","name":"n1"}`.
struct Json;

impl<S, N> FormatEvent<S, N> for Json
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let (time, metadata) = (time_now(), event.metadata());
        let level = metadata.level().as_str().to_ascii_lowercase();
        let mut fields = Fields::default();
        event.record(&mut fields);
        write!(out, r#"{{"level":"{level}","ts":"{time}""#)?;
        let caller = match (metadata.file(), metadata.line()) {
            (Some(file), Some(line)) => {
                format!("{}:{line}", file.rsplit_once("src/").map_or(file, |(_, file)| file))
            }
            _ => metadata.target().to_owned(),
        };
        write!(out, r#","caller":{}"#, Value::from(caller))?;
        write!(out, r#","msg":{}"#, Value::from(fields.message))?;
        for (name, value) in fields.others {
            write!(out, ",{}:{value}", Value::from(name))?;
        }
        writeln!(out, "}}")
    }
}

#[derive(Default)]
struct Fields {
    message: String,
    others: Map<String, Value>,
}

impl Fields {
    fn add(&mut self, field: &Field, value: Value) {
        match (field.name(), value) {
            ("message", Value::String(text)) => self.message = text,
            (name, value) => {
                self.others.insert(name.to_owned(), value);
            }
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_json_is_etcds_and_goes_to_every_output() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let paths = ["a", "b"].map(|name| directory.path().join(name));
        let queues = paths.clone().map(|path| open_file(&path, None).expect("it can be created"));
        let outputs = Arc::new(Outputs(queues.clone().map(Some).into()));
        let subscriber = tracing_subscriber::fmt().with_writer(outputs).event_format(Json);
        tracing::subscriber::with_default(subscriber.finish(), || {
            tracing::warn!(name = "n\"1", count = 7, "a \"message\"");
        });
        for (path, queue) in paths.iter().zip(queues) {
            let mut line = String::new();
            // On a loaded machine one flush may give up.
            for _ in 0..60 {
                queue.flush(Instant::now() + FLUSH_TIME_MAX);
                line = std::fs::read_to_string(path).expect("written");
            }
            let read: Value = serde_json::from_str(&line).expect("one JSON object");
            let (level, text) = (&read["level"], &read["msg"]);
            assert_eq!((level, text), (&"warn".into(), &"a \"message\"".into()), "{line}");
            assert_eq!((&read["name"], &read["count"]), (&"n\"1".into(), &7.into()), "{line}");
            assert!(line.ends_with("}\n") && read["ts"].is_string(), "{line}");
        }
    }
}
