//! `synod role`: adds roles, and permits them keys.

use bytes::Bytes;
use clap::Subcommand;
use synod_server::proto::authpb::{Permission, permission};
use synod_server::proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest,
    AuthRoleListRequest, AuthRoleRevokePermissionRequest,
};

use super::key_range::{KeyRange, RangeArguments};
use super::{Context, block_on};
use crate::client::{self, Repeat};
use crate::failure::{Exit, Failure};
use crate::format::auth::{Changed, RolePermissions, shown_range};

const ADD_EXAMPLE: &str = "Example:\n  synod role add reader\n";
const DELETE_EXAMPLE: &str = "Example:\n  synod role delete reader\n";
const GET_EXAMPLE: &str = "Example:\n  synod role get reader\n";
const LIST_EXAMPLE: &str = "Example:\n  synod role list\n";
const GRANT_EXAMPLES: &str = "\
Examples:
  synod role grant-permission reader read greeting
  synod role grant-permission reader read a c               from a up to c
  synod role grant-permission writer readwrite app/ --prefix
";
const REVOKE_EXAMPLES: &str = "\
Examples:
  The range must be as it was granted:
      synod role revoke-permission reader a c
      synod role revoke-permission writer app/ --prefix
";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a role
    #[command(help_template = crate::cli::TEMPLATE, before_help = ADD_EXAMPLE)]
    Add {
        /// The role
        role: String,
    },
    /// Delete a role, and take it from all users
    #[command(help_template = crate::cli::TEMPLATE, before_help = DELETE_EXAMPLE)]
    Delete {
        /// The role
        role: String,
    },
    /// Show what a role permits
    #[command(help_template = crate::cli::TEMPLATE, before_help = GET_EXAMPLE)]
    Get {
        /// The role
        role: String,
    },
    /// List all roles
    #[command(help_template = crate::cli::TEMPLATE, before_help = LIST_EXAMPLE)]
    List,
    /// Permit a role to read or write keys
    #[command(help_template = crate::cli::TEMPLATE, before_help = GRANT_EXAMPLES)]
    GrantPermission {
        /// The role
        role: String,
        /// read, write or readwrite
        #[arg(value_parser = parse_access, value_name = "ACCESS")]
        access: permission::Type,
        #[command(flatten)]
        range: RangeArguments,
    },
    /// Take a permission from a role
    #[command(help_template = crate::cli::TEMPLATE, before_help = REVOKE_EXAMPLES)]
    RevokePermission {
        /// The role
        role: String,
        #[command(flatten)]
        range: RangeArguments,
    },
}

fn parse_access(text: &str) -> Result<permission::Type, String> {
    let access = permission::Type::from_str_name(&text.to_ascii_uppercase());
    access.ok_or_else(|| "expected read, write or readwrite".into())
}

/// A permission's range. The smallest key stands for an empty one, which cannot be permitted.
fn permitted(arguments: &RangeArguments) -> Result<KeyRange, Failure> {
    let range = arguments.range()?;
    let start = if range.start.is_empty() { Bytes::from_static(b"\0") } else { range.start };
    Ok(KeyRange { start, ..range })
}

pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let mut printer = context.printer();
    printer.require_no_table()?;
    let client = context.client()?;
    match command {
        Command::Add { role } => {
            let request = AuthRoleAddRequest { name: role.clone() };
            let send = async |channel| client::auth(channel).role_add(request.clone()).await;
            let header = block_on(client.call(Repeat::Forbidden, send))?.header;
            printer.print(&Changed { header, text: format!("Role {role} created") })?;
        }
        Command::Delete { role } => {
            let request = AuthRoleDeleteRequest { role: role.clone() };
            let send = async |channel| client::auth(channel).role_delete(request.clone()).await;
            let header = block_on(client.call(Repeat::Forbidden, send))?.header;
            printer.print(&Changed { header, text: format!("Role {role} deleted") })?;
        }
        Command::Get { role } => {
            let request = AuthRoleGetRequest { role: role.clone() };
            let send = async |channel| client::auth(channel).role_get(request.clone()).await;
            let answer = block_on(client.call(Repeat::Allowed, send))?;
            printer.print(&RolePermissions { role, answer })?;
        }
        Command::List => {
            let send = async |channel| client::auth(channel).role_list(AuthRoleListRequest {}).await;
            printer.print(&block_on(client.call(Repeat::Allowed, send))?)?;
        }
        Command::GrantPermission { role, access, range } => {
            let KeyRange { start, end } = permitted(range)?;
            let perm = Some(Permission { perm_type: (*access).into(), key: start, range_end: end });
            let request = AuthRoleGrantPermissionRequest { name: role.clone(), perm };
            let send = async |channel| client::auth(channel).role_grant_permission(request.clone()).await;
            let header = block_on(client.call(Repeat::Allowed, send))?.header;
            printer.print(&Changed { header, text: format!("Role {role} updated") })?;
        }
        Command::RevokePermission { role, range } => {
            let KeyRange { start, end } = permitted(range)?;
            let what = match end.is_empty() {
                true => [b"key ", range.key()].concat(),
                false => [b"range ".to_vec(), shown_range(range.key(), &end)].concat(),
            };
            let what = String::from_utf8_lossy(&what);
            let request = AuthRoleRevokePermissionRequest { role: role.clone(), key: start, range_end: end };
            let send = async |channel| client::auth(channel).role_revoke_permission(request.clone()).await;
            let header = block_on(client.call(Repeat::Forbidden, send))?.header;
            let text = format!("Permission of {what} is revoked from role {role}");
            printer.print(&Changed { header, text })?;
        }
    }
    Ok(Exit::Fine)
}
