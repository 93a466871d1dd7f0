//! `synod downgrade`: the steps by which a cluster of etcd returns to its previous minor version.
//!
//! Members of Synod only validate the target. They need no downgrade to run an older program.

use synod_api::etcdserverpb::DowngradeRequest;
use synod_api::etcdserverpb::downgrade_request::DowngradeAction;
use synod_cli_support::{Exit, Failure};
use synod_client::call;

use super::{Context, block_on};
use crate::cli::example;
use crate::format::cluster::Downgraded;

/// A step of a downgrade.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Check that the cluster could return to a version
    #[command(before_help = example("downgrade validate 3.6"))]
    Validate {
        /// The previous minor version of etcd
        target_version: String,
    },
    /// Begin the downgrade of a cluster of etcd. A cluster of Synod needs none
    #[command(before_help = example("downgrade enable 3.6"))]
    Enable {
        /// The previous minor version of etcd
        target_version: String,
    },
    /// Cancel the downgrade of a cluster of etcd
    #[command(before_help = example("downgrade cancel"))]
    Cancel,
}

/// Requests the step, and prints the version of the cluster.
pub fn run(context: &Context, command: Command) -> Result<Exit, Failure> {
    let (step, action, version) = match command {
        Command::Validate { target_version } => ("validate", DowngradeAction::Validate, target_version),
        Command::Enable { target_version } => ("enable", DowngradeAction::Enable, target_version),
        Command::Cancel => ("cancel", DowngradeAction::Cancel, String::new()),
    };
    let printer = context.printer_without_table()?;
    let client = context.client()?;
    let request = DowngradeRequest { action: action.into(), version };
    // `Forbidden`: the request is not sent again if its answer is lost.
    let answer = block_on(call!(client, Forbidden, maintenance.downgrade(request)))?;
    printer.finish(&Downgraded { step, answer })
}
