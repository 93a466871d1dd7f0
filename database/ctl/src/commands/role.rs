//! `synod role`: manages roles and their permissions.

use bytes::Bytes;
use clap::Subcommand;
use synod_api::authpb::{Permission, permission};
use synod_api::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest,
    AuthRoleListRequest, AuthRoleRevokePermissionRequest,
};
use synod_cli_support::{Exit, Failure};
use synod_client::call;

use super::{Context, block_on};
use crate::cli::example;
use crate::format::Changed;
use crate::format::auth::{RolePermissions, shown_range};
use crate::key_range::{KeyRange, RangeArguments};

const GRANT_EXAMPLES: &str = "\
Examples:
  synod role grant-permission reader read greeting
  synod role grant-permission reader read a c               from a up to c
  synod role grant-permission writer readwrite app/ --prefix
";
const REVOKE_EXAMPLES: &str = "\
Examples:
  Name the same range as when the permission was granted:
      synod role revoke-permission reader a c
      synod role revoke-permission writer app/ --prefix
";

/// What to do with which role.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a role
    #[command(before_help = example("role add reader"))]
    Add {
        /// The name of the role
        role: String,
    },
    /// Delete a role, and remove it from all users
    #[command(before_help = example("role delete reader"))]
    Delete {
        /// The name of the role
        role: String,
    },
    /// Show the permissions of a role
    #[command(before_help = example("role get reader"))]
    Get {
        /// The name of the role
        role: String,
    },
    /// List all roles
    #[command(before_help = example("role list"))]
    List,
    /// Allow a role to read or write keys
    #[command(before_help = GRANT_EXAMPLES)]
    GrantPermission {
        /// The name of the role
        role: String,
        /// The kind of access: read, write or readwrite
        #[arg(value_parser = parse_access, value_name = "ACCESS")]
        access: permission::Type,
        /// The keys that the permission covers.
        #[command(flatten)]
        range: RangeArguments,
    },
    /// Remove a permission from a role
    #[command(before_help = REVOKE_EXAMPLES)]
    RevokePermission {
        /// The name of the role
        role: String,
        /// The keys of the permission.
        #[command(flatten)]
        range: RangeArguments,
    },
}

fn parse_access(text: &str) -> Result<permission::Type, String> {
    let access = permission::Type::from_str_name(&text.to_ascii_uppercase());
    access.ok_or_else(|| "expected read, write or readwrite".into())
}

/// The range for a permission. A permission cannot begin at the empty key, so that is replaced by
/// the smallest real key, a zero byte.
fn permitted(arguments: &RangeArguments) -> Result<KeyRange, Failure> {
    let range = arguments.range()?;
    let start = if range.start.is_empty() { Bytes::from_static(b"\0") } else { range.start };
    Ok(KeyRange { start, ..range })
}

/// Changes or reads roles, and prints the answer as etcdctl does. `Allowed` and `Forbidden` say
/// whether a request may be sent again if its answer is lost.
pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let mut printer = context.printer_without_table()?;
    let client = context.client()?;
    match command {
        Command::Add { role } => {
            let request = AuthRoleAddRequest { name: role.clone() };
            let header = block_on(call!(client, Forbidden, auth.role_add(request)))?.header;
            printer.print(&Changed { header, text: format!("Role {role} created") })?;
        }
        Command::Delete { role } => {
            let request = AuthRoleDeleteRequest { role: role.clone() };
            let header = block_on(call!(client, Forbidden, auth.role_delete(request)))?.header;
            printer.print(&Changed { header, text: format!("Role {role} deleted") })?;
        }
        Command::Get { role } => {
            let request = AuthRoleGetRequest { role: role.clone() };
            let answer = block_on(call!(client, Allowed, auth.role_get(request)))?;
            printer.print(&RolePermissions { role, answer })?;
        }
        Command::List => {
            let answer = block_on(call!(client, Allowed, auth.role_list(AuthRoleListRequest {})))?;
            printer.print(&answer)?;
        }
        Command::GrantPermission { role, access, range } => {
            let KeyRange { start, end } = permitted(range)?;
            let perm = Some(Permission { perm_type: (*access).into(), key: start, range_end: end });
            let request = AuthRoleGrantPermissionRequest { name: role.clone(), perm };
            let header = block_on(call!(client, Allowed, auth.role_grant_permission(request)))?.header;
            printer.print(&Changed { header, text: format!("Role {role} updated") })?;
        }
        Command::RevokePermission { role, range } => {
            let KeyRange { start, end } = permitted(range)?;
            let key = range.key();
            let what = if end.is_empty() {
                [b"key ", key].concat()
            } else {
                [b"range ", &shown_range(key, &end)[..]].concat()
            };
            let what = String::from_utf8_lossy(&what);
            let request = AuthRoleRevokePermissionRequest { role: role.clone(), key: start, range_end: end };
            let header = block_on(call!(client, Forbidden, auth.role_revoke_permission(request)))?.header;
            let text = format!("Permission of {what} is revoked from role {role}");
            printer.print(&Changed { header, text })?;
        }
    }
    Ok(Exit::Fine)
}
