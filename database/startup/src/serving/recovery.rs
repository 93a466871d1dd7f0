//! The steps by which `synod serve` starts a member that has lost data, so that it repairs itself
//! from the other members.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use synod_cli_support::Failure;
use synod_server::engine::{self, KnownMember, Membership};

use super::{is_at_own_urls, member, peer_options, runtime_to_ask};
use crate::config::ServeConfig;
use crate::config::cluster::ClusterState;

/// Sets the directory of a diverged member aside. If this returns `true`, the configuration must
/// be loaded again.
pub fn set_diverged_aside(config: &ServeConfig) -> Result<bool, Failure> {
    engine::set_diverged_aside(&config.data_dir)
        .map_err(|error| Failure::internal(format!("{}: cannot set its data aside: {error}", config.name)))
}

/// Prepares the empty directory of a member that a running cluster has seen start. If this returns
/// `true`, the configuration must be loaded again.
pub fn rejoin(config: &ServeConfig) -> Result<bool, Failure> {
    let member = member(config)?;
    let tls = peer_options(config)?;
    // Whether a member that the cluster knows is this one.
    let is_own = |cluster: &Membership, known: &KnownMember| {
        // Equal URLs are not enough: with another token, the flags of a founder mean a new cluster
        // at the same addresses.
        let is_meant =
            config.initial_cluster_state == ClusterState::Existing || cluster.cluster_id == config.cluster_id;
        known.id == config.member_id || (is_meant && is_at_own_urls(config, known))
    };
    let data_dir = config.data_dir.display();
    let rejoined = runtime_to_ask()?.block_on(engine::rejoin(&member, &tls, is_own));
    let has_rejoined = rejoined.map_err(|error| match error {
        engine::JoinError::StartedBefore { id, name } => Failure::usage(format!(
            "member {id:x} has already been bootstrapped: {name} runs at this member's peer URLs, with another data \
             directory than {data_dir}. Stop it first, or give this member URLs of its own and add it with `synod member add`"
        )),
        error => Failure::internal(format!("{}: {error}", config.name)),
    })?;
    if has_rejoined {
        tracing::warn!(
            "the cluster knows this member with another data directory, and {data_dir} is empty (is its disk mounted?). The \
             member copies the data from the others"
        );
    }
    Ok(has_rejoined)
}

/// Runs this program again in the same process, so that a supervisor sees no end. Nothing of the
/// failed member is left then: no thread, lock or socket. Returns only if that fails.
pub fn restart() -> Failure {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    // An upgrade may have replaced the program's file. The path from `current_exe` does not exist
    // then, but this link still leads to the running program.
    let running = std::path::PathBuf::from("/proc/self/exe");
    let program = std::env::current_exe().ok().filter(|path| path.exists()).unwrap_or(running);
    synod_cli_support::log::flush();
    let error = Command::new(program).arg0(name).args(arguments).exec();
    Failure::internal(format!("cannot start again: {error}. Start the member by hand"))
}
