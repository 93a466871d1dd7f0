//! `synod defrag`: releases the disk space of compacted history.

use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::fs::Mode;
use synod_server::engine::defragment_offline;
use synod_server::proto::etcdserverpb::DefragmentRequest;

use super::endpoint::{Missing, all_members};
use super::progress::{show_time, show_while};
use super::{Context, block_on};
use crate::cli::Program;
use crate::client::{self, Repeat};
use crate::failure::{Exit, Failure};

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
}

/// Defragments one member after the other, and continues after a failure.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    if let Some(data_dir) = &arguments.data_dir {
        return offline(data_dir);
    }
    if context.program == Program::Etcdutl {
        return Err(Failure::refused("required flag(s) \"data-dir\" not set"));
    }
    let mut client = context.client()?;
    if arguments.cluster {
        client = block_on(all_members(context, &client))?;
    }
    let mut printer = context.printer();
    let mut missing = Missing::default();
    for (name, member) in client.each() {
        let send = async |channel| client::maintenance(channel).defragment(DefragmentRequest {}).await;
        let began = Instant::now();
        let how_far = || format!("Defragmenting {name}: {:.0?}", began.elapsed());
        match block_on(show_while(how_far, member.call_patiently(Repeat::Allowed, send))) {
            Ok(_) => printer.line(format_args!("Finished defragmenting etcd member[{name}]"))?,
            Err(failure) => missing.note("defragment", &format!("etcd member[{name}]"), failure),
        }
    }
    Ok(missing.exit(&client))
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
