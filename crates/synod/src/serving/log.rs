//! The log of members: its level, its form, and where it goes.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime as TimeFormat};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::rotating_file::RotatingFile;
use crate::config::log_rotation::Rotation;
use crate::config::serve::{Log, LogOutput};
use crate::failure::Failure;

/// Whether messages on standard error are in JSON, whose readers can read nothing else.
static IS_JSON: AtomicBool = AtomicBool::new(false);
/// Whether the log goes to files only.
static IS_ELSEWHERE: AtomicBool = AtomicBool::new(false);

/// Makes [`note`] and panics write JSON.
pub fn use_json() {
    IS_JSON.store(true, Ordering::Relaxed);
    std::panic::set_hook(Box::new(|panic| note!("Error: {panic}")));
}

/// Writes a message to standard error in JSON if the log has that format, and returns whether it
/// did. An error goes to the files of the log too, since it says why the member ends.
pub fn note(message: &str) -> bool {
    let error = message.strip_prefix("Error: ");
    let log = || match error {
        Some(error) => tracing::error!("{error}"),
        None => tracing::warn!("{}", message.trim_start_matches("Note: ")),
    };
    if error.is_some() && IS_ELSEWHERE.load(Ordering::Relaxed) {
        log();
    }
    let is_json = IS_JSON.load(Ordering::Relaxed);
    if is_json {
        let subscriber = tracing_subscriber::fmt().with_writer(io::stderr).event_format(Json).finish();
        tracing::subscriber::with_default(subscriber, log);
    }
    is_json
}

/// Starts the log at the configured level. `RUST_LOG`, such as `info,synod_server=debug`, overrides
/// the level.
pub fn start(log: &Log) -> Result<(), Failure> {
    let of_variable = std::env::var("RUST_LOG").ok().and_then(|text| text.parse().ok());
    let filter = of_variable.unwrap_or_else(|| Targets::new().with_default(log.level));
    let outputs = Arc::new(
        log.outputs.iter().map(|output| Output::open(output, log.rotation)).collect::<Result<Vec<_>, _>>()?,
    );
    let is_terminal = log.outputs == [LogOutput::Stderr] && io::IsTerminal::is_terminal(&io::stderr());
    let builder = tracing_subscriber::fmt()
        .with_max_level(Level::TRACE)
        .with_writer(move || Outputs(Arc::clone(&outputs)))
        .with_ansi(is_terminal && std::env::var_os("NO_COLOR").is_none())
        .with_target(false);
    let is_file = |output: &LogOutput| matches!(output, LogOutput::File(_));
    IS_ELSEWHERE.store(log.outputs.iter().all(is_file), Ordering::Relaxed);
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

enum Output {
    Stderr,
    Stdout,
    File(File),
    Rotating(RotatingFile),
}

impl Output {
    fn open(output: &LogOutput, rotation: Option<Rotation>) -> Result<Output, Failure> {
        let path = match output {
            LogOutput::Stderr => return Ok(Output::Stderr),
            LogOutput::Stdout => return Ok(Output::Stdout),
            LogOutput::File(path) => path,
        };
        let opened = match rotation {
            Some(rotation) => RotatingFile::open(path, rotation).map(Output::Rotating),
            None => OpenOptions::new().create(true).append(true).open(path).map(Output::File),
        };
        opened.map_err(|error| Failure::usage(format!("--log-outputs {}: {error}", path.display())))
    }
}

/// Writes each line to all outputs. A failing output does not affect the others.
struct Outputs(Arc<Vec<Output>>);

impl Write for Outputs {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut result = Ok(line.len());
        for output in self.0.iter() {
            let written = match output {
                Output::Stderr => io::stderr().write_all(line),
                Output::Stdout => io::stdout().write_all(line),
                Output::File(file) => (&*file).write_all(line),
                Output::Rotating(file) => file.write(line),
            };
            result = written.and(result);
        }
        result
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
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
        let mut time = String::new();
        TimeFormat.format_time(&mut Writer::new(&mut time))?;
        let metadata = event.metadata();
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
        let outputs =
            paths.clone().map(|path| Output::open(&LogOutput::File(path), None).expect("it can be created"));
        let outputs = Arc::new(Vec::from(outputs));
        let subscriber =
            tracing_subscriber::fmt().with_writer(move || Outputs(Arc::clone(&outputs))).event_format(Json);
        tracing::subscriber::with_default(subscriber.finish(), || {
            tracing::warn!(name = "n\"1", count = 7, "a \"message\"");
        });
        for path in paths {
            let line = std::fs::read_to_string(path).expect("written");
            let read: Value = serde_json::from_str(&line).expect("one JSON object");
            let (level, text) = (&read["level"], &read["msg"]);
            assert_eq!((level, text), (&"warn".into(), &"a \"message\"".into()), "{line}");
            assert_eq!((&read["name"], &read["count"]), (&"n\"1".into(), &7.into()), "{line}");
            assert!(line.ends_with("}\n") && read["ts"].is_string(), "{line}");
        }
    }
}
