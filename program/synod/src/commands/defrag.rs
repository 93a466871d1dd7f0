//! `synod defrag`: releases the disk space of compacted history, in running members or in the data
//! directory of a stopped one.

use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use synod_cli_support::progress::show_time;
use synod_cli_support::{Exit, Failure};
use synod_ctl::Context;
use synod_ctl::cli::Program;
use synod_server::engine::defragment_offline;

use super::file_lock::LockTimeout;

const EXAMPLES: &str = "\
Examples:
  synod defrag --cluster
  synod defrag --endpoints 10.0.0.1:2379,10.0.0.2:2379
  synod defrag --data-dir /var/lib/synod
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Defragment all members of the cluster, and not only the given endpoints
    #[arg(long)]
    cluster: bool,
    /// Defragment the data directory of a stopped member, without connecting to a cluster
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    lock: LockTimeout,
}

pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    if let Some(data_dir) = &arguments.data_dir {
        arguments.lock.wait(&data_dir.join("member/wal/LOCK"))?;
        return offline(data_dir);
    }
    if context.program == Program::Etcdutl {
        return Err(Failure::refused("required flag(s) \"data-dir\" not set"));
    }
    synod_ctl::defrag::run(context, arguments.cluster)
}

/// Prints nothing unless it fails, as `etcdutl defrag`.
fn offline(data_dir: &Path) -> Result<Exit, Failure> {
    // The new files contain all keys and values.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let shown = data_dir.display();
    let done = show_time(&format!("Defragmenting {shown}"), || defragment_offline(data_dir));
    done.map_err(|error| Failure::refused(format!("Failed to defragment etcd data[{shown}] ({error})")))?;
    Ok(Exit::Fine)
}
