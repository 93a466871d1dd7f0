//! [`Logins`]: the users on whose behalf clients send requests.
//!
//! While authentication is enabled, a client logs in, and acts as that user until its login becomes
//! invalid. Sometimes it acts as no user, or as a user that a certificate names. While
//! authentication is disabled, all clients act as no user. A request may be in flight when that
//! changes. Every kind of caller sometimes requests a change that needs the role root.

use std::collections::BTreeMap;

use synod_database::auth::{AuthError, Caller, ROOT, UserChange};
use synod_database::change::Change;
use synod_database::node::{Command, Reply};
use synod_database::{Alarm, AlarmKind, ListedMember, MemberChange, MembershipAction};
use synod_machine::{NodeId, RequestId};
use synod_sim::Stream;

use super::guarded_reads::Readers;
use super::operator;
use super::permissions::Permissions;
use super::users::USERS;

/// One in this many requests needs the role root.
const ADMINISTRATION_BETWEEN: u64 = 20;

/// The logins of all clients, by their index.
#[derive(Default)]
pub struct Logins {
    /// Whether the world has users.
    pub has_users: bool,
    /// The users that clients have logged in as, each with the revision of its login.
    tokens: BTreeMap<usize, (String, u64)>,
    /// The present caller of each client. A missing client acts as no user.
    callers: BTreeMap<usize, Caller>,
    /// The caller of each read.
    pub readers: Readers,
    /// The number of requests that were not permitted.
    pub denied: u64,
}

impl Logins {
    /// The present caller of a client.
    pub fn caller(&self, client: usize) -> Caller {
        self.callers.get(&client).cloned().unwrap_or(Caller::Nobody)
    }

    /// Lets a client do everything.
    pub fn be_root(&mut self, client: usize, permissions: &Permissions) {
        self.callers
            .insert(client, if permissions.enabled { Caller::certified(ROOT) } else { Caller::Nobody });
    }

    /// Draws the caller of a client's next request. Returns a login if it needs one first.
    pub fn choose(&mut self, client: usize, permissions: &Permissions, draw: &mut Stream) -> Option<Command> {
        if !permissions.enabled {
            self.callers.insert(client, Caller::Nobody);
            return None;
        }
        let user = *draw.pick(&USERS);
        let caller = match draw.below(16) {
            0 => Caller::Nobody,
            1 | 2 => Caller::certified(ROOT),
            3 => Caller::certified(user),
            _ => match self.tokens.get(&client) {
                Some((name, revision)) => Caller::User { name: name.clone(), revision: *revision },
                None => {
                    self.callers.insert(client, Caller::Nobody);
                    let user = if draw.below(8) == 0 { ROOT } else { user };
                    return Some(log_in(client, user, permissions.revision));
                }
            },
        };
        self.callers.insert(client, caller);
        None
    }

    /// Sometimes draws a change that needs the role root, for a cluster with these `founders`. It
    /// does no harm if it is made.
    pub fn administer(
        &self,
        client: usize,
        founders: &BTreeMap<NodeId, ListedMember>,
        member: NodeId,
        draw: &mut Stream,
    ) -> Option<Command> {
        if !self.has_users || draw.below(ADMINISTRATION_BETWEEN) > 0 {
            return None;
        }
        // An alarm of member 0 outlasts every change of the members.
        let alarm = Alarm { member: NodeId(0), kind: *draw.pick(&[AlarmKind::NoSpace, AlarmKind::Corrupt]) };
        let caller = self.caller(client);
        Some(Command::Propose(match draw.below(6) {
            0 => Change::Cluster(Some(caller), MemberChange::Raise(alarm)),
            1 => Change::Cluster(Some(caller), MemberChange::Lower(alarm)),
            2 => Change::Users(caller, UserChange::AddRole("spare".to_owned())),
            3 => Change::Users(caller, UserChange::DeleteRole("spare".to_owned())),
            _ => {
                let urls = vec![format!("http://{member}:{}", draw.between(2_380, 2_389))];
                operator::change(caller, founders, MembershipAction::Update(member, urls))
            }
        }))
    }

    /// Records the caller of a read, which only the driver of the node knows.
    pub fn note_request(&self, id: RequestId, command: &Command, caller: &Caller) {
        if self.has_users && matches!(command, Command::Read { .. }) {
            self.readers.add(id, caller.clone());
        }
    }

    /// A client got an answer, which was checked. If it has logged in, `login` is the revision of
    /// its login.
    pub fn answered(&mut self, client: usize, command: &Command, reply: &Reply, login: Option<u64>) {
        match (command, reply, login) {
            (
                Command::Propose(Change::Users(_, UserChange::Login { user, .. })),
                Reply::Completed,
                Some(revision),
            ) => {
                self.tokens.insert(client, (user.clone(), revision));
            }
            (_, Reply::Denied(error), _) => {
                self.denied += 1;
                if *error == AuthError::OldRevision {
                    self.tokens.remove(&client);
                }
            }
            _ => {}
        }
    }
}

/// The command of a member that has checked a password with the users of that revision.
fn log_in(client: usize, user: &str, checked: u64) -> Command {
    let token = format!("token of client {client}").into();
    Command::Propose(Change::Users(
        Caller::Member,
        UserChange::Login { token, user: user.to_owned(), checked },
    ))
}

/// The form of a command by a caller, as the server makes it.
pub fn on_behalf_of(caller: &Caller, command: Command) -> Command {
    match command {
        Command::Propose(Change::Store(operation)) if *caller != Caller::Nobody => {
            Command::Propose(Change::Guarded(caller.clone(), operation))
        }
        command => command,
    }
}
