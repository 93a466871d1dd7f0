//! `synod ntp`: a client and a server for the Network Time Protocol (RFC 5905). This crate only
//! serves the program `synod`, and offers no API.
//!
//! [`machine`] makes the decisions, with parts of the laboratory's
//! [NTP](synod_protocols::time_sync::ntp). The corrected time is the process's own: nothing here
//! sets the system's clock.

mod address;
pub mod machine;
mod network;
mod pictures;
mod query;
mod serve;

use std::path::PathBuf;
use std::time::Duration;

use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure, log, note};
use synod_machine::NodeId;
use synod_run::Recording;

use address::Server;
use machine::keys::Keys;

/// The commands of `synod ntp`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Ask servers for the time, and show which of them agree
    Query(query::Arguments),
    /// Follow other servers or the local clock, and serve the time
    Serve(serve::Arguments),
}

/// Runs a command.
pub fn run(command: Command) -> Result<Exit, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::internal(format!("cannot start the runtime: {error}")))?;
    match command {
        Command::Query(arguments) => runtime.block_on(query::run(arguments)),
        Command::Serve(arguments) => {
            log::use_queues()?;
            log::start_simply(tracing::Level::INFO);
            runtime.block_on(serve::run(arguments))
        }
    }
}

/// The options of both commands.
#[derive(Debug, clap::Args)]
struct Common {
    /// File with symmetric keys, in chrony's format
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The key for every server that names none of its own
    #[arg(long, value_name = "ID", requires = "key_file")]
    key_id: Option<u32>,
    /// Largest error of a server that still has a vote. Windows servers often state 10s
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = error_max)]
    max_error: Duration,
    /// Record the packets for `synod lab serve`. The file is written at the end
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
}

fn error_max(text: &str) -> Result<Duration, String> {
    let error = Some(duration::parse(text)?).filter(|error| (1..3_600).contains(&error.as_secs()));
    error.ok_or_else(|| "expected at least 1s, and less than 1h".to_owned())
}

impl Common {
    fn keys(&self) -> Result<Keys, Failure> {
        use std::io::Read as _;
        use std::os::unix::fs::MetadataExt as _;
        const BYTES_MAX: u64 = 16 << 20;
        let Some(path) = &self.key_file else { return Ok(Keys::default()) };
        let name = path.display();
        let unreadable = |error| Failure::usage(format!("cannot read the keys in {name}: {error}"));
        let (file, mut bytes) = (std::fs::File::open(path).map_err(unreadable)?, Vec::new());
        if (&file).take(BYTES_MAX + 1).read_to_end(&mut bytes).map_err(unreadable)? as u64 > BYTES_MAX {
            return Err(Failure::usage(format!("{name}: expected at most 16 MiB of keys, found more")));
        }
        if file.metadata().map_err(unreadable)?.mode() & 0o004 != 0 {
            note!("Note: every user can read the keys in {name}; run chmod o-r on it");
        }
        Keys::parse(&bytes).map_err(|error| Failure::usage(format!("{name}: {error}")))
    }

    fn recording(&self, me: &str, servers: &[Server]) -> Result<Option<Recording>, Failure> {
        let Some(path) = &self.trace else { return Ok(None) };
        let created = Recording::create(path, "ntp", me)
            .map(|it| it.with_pictures(pictures::PICTURES, pictures::SENTENCES));
        let mut recording =
            created.map_err(|error| Failure::usage(format!("cannot create {}: {error}", path.display())))?;
        for (index, server) in servers.iter().enumerate() {
            let lane: NodeId = recording.add_lane(&server.name);
            assert_eq!(lane, machine::server_id(index), "expected a lane with the id of {}", server.name);
        }
        Ok(Some(recording))
    }
}
