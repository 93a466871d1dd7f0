//! `synod user`: adds users, changes their passwords, and gives them roles.

use clap::Subcommand;
use synod_server::proto::authpb::UserAddOptions;
use synod_server::proto::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};

use super::{Context, block_on, password};
use crate::cli::parse_switch;
use crate::client::{self, Client, Repeat};
use crate::failure::{Exit, Failure};
use crate::format::auth::{Changed, RolePermissions, UserRoles};

const ADD_EXAMPLES: &str = "\
Examples:
  synod user add ann                                   asks for the password
  synod user add ann --new-user-password secret
  synod user add ann --interactive=false < password    reads a line
  synod user add ann --no-password                     shows a certificate
";
const DELETE_EXAMPLE: &str = "Example:\n  synod user delete ann\n";
const GET_EXAMPLE: &str = "Example:\n  synod user get ann --detail\n";
const LIST_EXAMPLE: &str = "Example:\n  synod user list\n";
const PASSWD_EXAMPLE: &str = "Example:\n  synod user passwd ann --interactive=false < password\n";
const GRANT_EXAMPLE: &str = "Example:\n  synod user grant-role ann reader\n";
const REVOKE_EXAMPLE: &str = "Example:\n  synod user revoke-role ann reader\n";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a user
    #[command(help_template = crate::cli::TEMPLATE, before_help = ADD_EXAMPLES)]
    Add {
        /// The name, or NAME:PASSWORD
        #[arg(value_name = "NAME")]
        new_user: String,
        /// The password
        #[arg(long, value_name = "PASSWORD")]
        new_user_password: Option<String>,
        /// The user has no password, and shows a certificate
        #[arg(long)]
        no_password: bool,
        #[command(flatten)]
        prompt: Prompt,
    },
    /// Delete a user
    #[command(help_template = crate::cli::TEMPLATE, before_help = DELETE_EXAMPLE)]
    Delete {
        /// The user
        name: String,
    },
    /// Show the roles of a user
    #[command(help_template = crate::cli::TEMPLATE, before_help = GET_EXAMPLE)]
    Get {
        /// The user
        name: String,
        /// Show what the roles permit too
        #[arg(long)]
        detail: bool,
    },
    /// List all users
    #[command(help_template = crate::cli::TEMPLATE, before_help = LIST_EXAMPLE)]
    List,
    /// Change a user's password
    #[command(help_template = crate::cli::TEMPLATE, before_help = PASSWD_EXAMPLE)]
    Passwd {
        /// The user
        name: String,
        #[command(flatten)]
        prompt: Prompt,
    },
    /// Give a user a role
    #[command(help_template = crate::cli::TEMPLATE, before_help = GRANT_EXAMPLE)]
    GrantRole {
        /// The user
        name: String,
        /// The role
        role: String,
    },
    /// Take a role from a user
    #[command(help_template = crate::cli::TEMPLATE, before_help = REVOKE_EXAMPLE)]
    RevokeRole {
        /// The user
        name: String,
        /// The role
        role: String,
    },
}

/// Where a new password comes from.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Prompt {
    /// Ask at the terminal; false: read a line of standard input
    #[arg(long, action = clap::ArgAction::Set, value_name = "BOOL", default_value = "true", hide_default_value = true)]
    #[arg(value_parser = parse_switch, num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    interactive: bool,
}

#[cfg(test)]
impl Command {
    /// Whether a password would be asked for at the terminal.
    pub fn is_interactive(&self) -> bool {
        match self {
            Command::Add { prompt, .. } | Command::Passwd { prompt, .. } => prompt.interactive,
            _ => true,
        }
    }
}

impl Prompt {
    fn password(self, name: &str) -> Result<String, Failure> {
        if self.interactive { password::ask_twice(name) } else { password::read_line() }
    }
}

pub fn run(context: &Context, command: &Command) -> Result<Exit, Failure> {
    let mut printer = context.printer();
    printer.require_no_table()?;
    let client = context.client()?;
    match command {
        Command::Add { new_user, new_user_password, no_password, prompt } => {
            let request = add(new_user, new_user_password.as_deref(), *no_password, *prompt)?;
            let send = async |channel| client::auth(channel).user_add(request.clone()).await;
            let header = block_on(client.call(Repeat::Forbidden, send))?.header;
            printer.print(&Changed { header, text: format!("User {} created", request.name) })?;
        }
        Command::Delete { name } => {
            let request = AuthUserDeleteRequest { name: name.clone() };
            let send = async |channel| client::auth(channel).user_delete(request.clone()).await;
            let header = block_on(client.call(Repeat::Forbidden, send))?.header;
            printer.print(&Changed { header, text: format!("User {name} deleted") })?;
        }
        Command::Get { name, detail } => {
            let answer = block_on(get(&client, name))?;
            if !detail {
                printer.print(&UserRoles { name, answer })?;
                return Ok(Exit::Fine);
            }
            printer.line(format_args!("User: {name}"))?;
            for role in &answer.roles {
                printer.line(format_args!(""))?;
                let request = AuthRoleGetRequest { role: role.clone() };
                let send = async |channel| client::auth(channel).role_get(request.clone()).await;
                let answer = block_on(client.call(Repeat::Allowed, send))?;
                printer.print(&RolePermissions { role, answer })?;
            }
        }
        Command::List => {
            let send = async |channel| client::auth(channel).user_list(AuthUserListRequest {}).await;
            printer.print(&block_on(client.call(Repeat::Allowed, send))?)?;
        }
        Command::Passwd { name, prompt } => {
            let request = AuthUserChangePasswordRequest {
                name: name.clone(),
                password: prompt.password(name)?,
                ..Default::default()
            };
            let send = async |channel| client::auth(channel).user_change_password(request.clone()).await;
            let header = block_on(client.call(Repeat::Forbidden, send))?.header;
            printer.print(&Changed { header, text: "Password updated".to_owned() })?;
        }
        Command::GrantRole { name, role } => {
            let request = AuthUserGrantRoleRequest { user: name.clone(), role: role.clone() };
            let send = async |channel| client::auth(channel).user_grant_role(request.clone()).await;
            let header = block_on(client.call(Repeat::Allowed, send))?.header;
            printer.print(&Changed { header, text: format!("Role {role} is granted to user {name}") })?;
        }
        Command::RevokeRole { name, role } => {
            let request = AuthUserRevokeRoleRequest { name: name.clone(), role: role.clone() };
            let send = async |channel| client::auth(channel).user_revoke_role(request.clone()).await;
            let header = block_on(client.call(Repeat::Forbidden, send))?.header;
            printer.print(&Changed { header, text: format!("Role {role} is revoked from user {name}") })?;
        }
    }
    Ok(Exit::Fine)
}

async fn get(
    client: &Client,
    name: &str,
) -> Result<synod_server::proto::etcdserverpb::AuthUserGetResponse, Failure> {
    let request = AuthUserGetRequest { name: name.to_owned() };
    client.call(Repeat::Allowed, async |channel| client::auth(channel).user_get(request.clone()).await).await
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
