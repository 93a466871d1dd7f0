//! `synod auth`: turns authentication on and off.

use clap::Subcommand;
use synod_api::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest, AuthUserGrantRoleRequest,
};
use synod_cli_support::{Exit, Failure};
use synod_client::{Client, call, errors};

use super::{Context, block_on};
use crate::cli::example;

const ENABLE_EXAMPLE: &str = "\
Example:
  Create the user root first:
      synod user add root
      synod auth enable
";

/// The user and the role that may do everything.
const ROOT: &str = "root";

/// What to do with the switch for authentication.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Require clients to log in
    #[command(before_help = ENABLE_EXAMPLE)]
    Enable,
    /// Allow all requests without a login
    #[command(before_help = example("--user root auth disable"))]
    Disable,
    /// Show whether authentication is enabled
    #[command(before_help = example("--user root auth status"))]
    Status,
}

/// Turns authentication on or off, or prints whether it is on.
pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let client = context.client()?;
    let mut printer = context.printer();
    match command {
        Command::Enable => {
            block_on(enable(&client))?;
            printer.line("Authentication Enabled")?;
        }
        Command::Disable => {
            // `Allowed` lets the client send the request again if its answer is lost.
            block_on(call!(client, Allowed, auth.auth_disable(AuthDisableRequest {})))?;
            printer.line("Authentication Disabled")?;
        }
        Command::Status => {
            // This only refuses `-w table`.
            context.printer_without_table()?;
            let answer = block_on(call!(client, Allowed, auth.auth_status(AuthStatusRequest {})))?;
            printer.print(&answer)?;
        }
    }
    Ok(Exit::Fine)
}

/// Like etcdctl, this grants the role root to the user root if necessary.
async fn enable(client: &Client) -> Result<(), Failure> {
    let enable = || call!(client, Allowed, auth.auth_enable(AuthEnableRequest {}));
    let Err(failure) = enable().await else { return Ok(()) };
    if failure.message.as_deref() != Some(errors::ROOT_ROLE_NOT_FOUND) {
        return Err(failure);
    }
    // The role may exist already, without having been granted.
    match call!(client, Forbidden, auth.role_add(AuthRoleAddRequest { name: ROOT.into() })).await {
        Err(failure) if failure.message.as_deref() != Some(errors::ROLE_EXISTS) => return Err(failure),
        _ => {}
    }
    let grant = AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
    call!(client, Allowed, auth.user_grant_role(grant)).await?;
    enable().await.map(drop)
}
