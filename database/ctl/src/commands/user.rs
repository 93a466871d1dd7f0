//! `synod user`: adds users, changes their passwords, and gives them roles.

use clap::Subcommand;
use synod_api::authpb::UserAddOptions;
use synod_api::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};
use synod_cli_support::{Exit, Failure};
use synod_client::call;

use super::{Context, block_on};
use crate::cli::{example, parse_switch, password};
use crate::format::Changed;
use crate::format::auth::{RolePermissions, UserRoles};

const ADD_EXAMPLES: &str = "\
Examples:
  synod user add ann                                   prompt for a password
  synod user add ann --new-user-password secret
  synod user add ann --interactive=false < password    read it from a file
  synod user add ann --no-password                     log in by certificate
";

/// What to do with which user.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a user
    #[command(before_help = ADD_EXAMPLES)]
    Add {
        /// The name of the new user, or NAME:PASSWORD
        #[arg(value_name = "NAME")]
        new_user: String,
        /// The password of the new user
        #[arg(long, value_name = "PASSWORD")]
        new_user_password: Option<String>,
        /// Create a user without a password, who logs in with a client certificate
        #[arg(long)]
        no_password: bool,
        /// Where the password comes from.
        #[command(flatten)]
        prompt: Prompt,
    },
    /// Delete a user
    #[command(before_help = example("user delete ann"))]
    Delete {
        /// The name of the user
        name: String,
    },
    /// Show the roles of a user
    #[command(before_help = example("user get ann --detail"))]
    Get {
        /// The name of the user
        name: String,
        /// Also show the permissions of each role
        #[arg(long)]
        detail: bool,
    },
    /// List all users
    #[command(before_help = example("user list"))]
    List,
    /// Change a user's password
    #[command(before_help = example("user passwd ann --interactive=false < password"))]
    Passwd {
        /// The name of the user
        name: String,
        /// Where the password comes from.
        #[command(flatten)]
        prompt: Prompt,
    },
    /// Grant a role to a user
    #[command(before_help = example("user grant-role ann reader"))]
    GrantRole {
        /// The name of the user
        name: String,
        /// The name of the role
        role: String,
    },
    /// Remove a role from a user
    #[command(before_help = example("user revoke-role ann reader"))]
    RevokeRole {
        /// The name of the user
        name: String,
        /// The name of the role
        role: String,
    },
}

/// Where a new password comes from.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Prompt {
    /// If false, read the password from standard input without a prompt
    #[arg(long, action = clap::ArgAction::Set, value_name = "BOOL", default_value = "true")]
    #[arg(value_parser = parse_switch, num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    interactive: bool,
}

impl Prompt {
    fn password(self, name: &str) -> Result<String, Failure> {
        if self.interactive { password::ask_twice(name) } else { password::read_line() }
    }
}

/// Changes or reads users, and prints the answer as etcdctl does. `Allowed` and `Forbidden` say
/// whether a request may be sent again if its answer is lost.
pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let mut printer = context.printer_without_table()?;
    let client = context.client()?;
    let (header, text) = match command {
        Command::Add { new_user, new_user_password, no_password, prompt } => {
            let request = add(new_user, new_user_password.as_deref(), *no_password, *prompt)?;
            let answer = block_on(call!(client, Forbidden, auth.user_add(request)))?;
            (answer.header, format!("User {} created", request.name))
        }
        Command::Delete { name } => {
            let request = AuthUserDeleteRequest { name: name.clone() };
            let answer = block_on(call!(client, Forbidden, auth.user_delete(request)))?;
            (answer.header, format!("User {name} deleted"))
        }
        Command::Get { name, detail } => {
            let request = AuthUserGetRequest { name: name.clone() };
            let answer = block_on(call!(client, Allowed, auth.user_get(request)))?;
            if !detail {
                return printer.finish(&UserRoles { name, answer });
            }
            printer.line(format_args!("User: {name}"))?;
            for role in &answer.roles {
                printer.line("")?;
                let request = AuthRoleGetRequest { role: role.clone() };
                let answer = block_on(call!(client, Allowed, auth.role_get(request)))?;
                printer.print(&RolePermissions { role, answer })?;
            }
            return Ok(Exit::Fine);
        }
        Command::List => {
            let answer = block_on(call!(client, Allowed, auth.user_list(AuthUserListRequest {})))?;
            return printer.finish(&answer);
        }
        Command::Passwd { name, prompt } => {
            let password = prompt.password(name)?;
            let request =
                AuthUserChangePasswordRequest { name: name.clone(), password, ..Default::default() };
            let answer = block_on(call!(client, Forbidden, auth.user_change_password(request)))?;
            (answer.header, "Password updated".to_owned())
        }
        Command::GrantRole { name, role } => {
            let request = AuthUserGrantRoleRequest { user: name.clone(), role: role.clone() };
            let answer = block_on(call!(client, Allowed, auth.user_grant_role(request)))?;
            (answer.header, format!("Role {role} is granted to user {name}"))
        }
        Command::RevokeRole { name, role } => {
            let request = AuthUserRevokeRoleRequest { name: name.clone(), role: role.clone() };
            let answer = block_on(call!(client, Forbidden, auth.user_revoke_role(request)))?;
            (answer.header, format!("Role {role} is revoked from user {name}"))
        }
    };
    printer.finish(&Changed { header, text })
}

/// The request for a new user. The password is a flag, part of the argument, or typed.
fn add(
    user: &str,
    password: Option<&str>,
    no_password: bool,
    prompt: Prompt,
) -> Result<AuthUserAddRequest, Failure> {
    let options = Some(UserAddOptions { no_password });
    let (name, password) = match (password, user.split_once(':')) {
        _ if no_password => (user, String::new()),
        (Some(password), _) if !password.is_empty() => (user, password.to_owned()),
        (_, Some(("", _))) => return Err(Failure::usage("empty user name is not allowed")),
        (_, Some((name, password))) => (name, password.to_owned()),
        (_, None) => (user, prompt.password(user)?),
    };
    Ok(AuthUserAddRequest { name: name.to_owned(), password, options, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_taken_from_where_etcdctl_takes_it() {
        let prompt = Prompt { interactive: true };
        let added = |user, password, no_password| {
            let request = add(user, password, no_password, prompt).expect("nothing to ask for");
            (request.name, request.password)
        };
        let pair = |name: &str, password: &str| (name.to_owned(), password.to_owned());
        assert_eq!(added("ann:a:b", None, false), pair("ann", "a:b"));
        assert_eq!(added("ann:a", Some("b"), false), pair("ann:a", "b"));
        assert_eq!(added("ann:a", Some("b"), true), pair("ann:a", ""));
        assert!(add(":a", None, false, prompt).is_err());
    }
}
