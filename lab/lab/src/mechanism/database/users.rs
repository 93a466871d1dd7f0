//! [`Administrator`]: changes users, roles and permissions while clients work and nodes fail.
//!
//! Some worlds have one. It sets up users and roles, and enables authentication. Then it keeps
//! granting and revoking, and sometimes disables authentication for a while. That is also its last
//! change, which few short runs reach. It repeats each change until it was made, as people do. An
//! earlier copy may still be made late, and undo a newer change. So the oracle follows the log, not
//! the administrator's list.

use std::time::Duration;

use bytes::Bytes;
use synod_database::auth::{Access, Caller, ROOT, UserChange};
use synod_database::change::Change;
use synod_database::node::{Command, Node, Reply};
use synod_machine::{NodeId, RequestId};
use synod_sim::{Clients, Plan, Stream};
use synod_storage::mvcc::KeyRange;

use super::permissions::prefix;
use super::workload::LANE;

/// The users beside [`ROOT`].
pub const USERS: [&str; 3] = ["ann", "ben", "cleo"];
const ROLES: [&str; 3] = ["left", "right", "guest"];

/// How long the administrator waits for an answer.
const PATIENCE: Duration = Duration::from_secs(1);

/// Changes the permissions of users.
#[derive(Default)]
pub struct Administrator {
    /// The remaining changes, the next one last.
    tasks: Vec<UserChange>,
    /// How many of them come after the set-up.
    later: usize,
    waiting: Option<(RequestId, Duration)>,
    /// The number of changes made.
    pub changes: u64,
}

impl Administrator {
    /// The administrator of a plan. In a world without users, it has nothing to do.
    pub fn new(plan: &Plan, has_users: bool) -> Self {
        if !has_users {
            return Administrator::default();
        }
        let mut draw = Stream::named(plan.workload, "changes of users");
        let (mut tasks, later) = (set_up(&mut draw), draw_changes(&mut draw));
        let count = later.len();
        tasks.extend(later);
        tasks.reverse();
        Administrator { tasks, later: count, ..Administrator::default() }
    }

    /// Whether anything is left to do.
    pub fn has_work(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Sends the next change to one of these nodes, unless an answer is still expected. Returns the
    /// pause until the next call; `None` if everything is done.
    pub fn act(&mut self, nodes: &[NodeId], clients: &mut Clients<Node>) -> Option<Duration> {
        let now = clients.now().since_start();
        let task = self.tasks.last()?;
        if self.waiting.is_none_or(|(_, since)| now > since + PATIENCE) {
            let command = Command::Propose(Change::Users(Caller::certified(ROOT), task.clone()));
            let node = *clients.draw.pick(nodes);
            self.waiting = Some((clients.send(LANE, node, command), now));
        }
        let pause_max = if self.tasks.len() > self.later { 30 } else { 300 };
        Some(Duration::from_millis(clients.draw.between(5, pause_max)))
    }

    /// Whether the administrator awaits the answer to this request.
    pub fn awaits(&self, id: RequestId) -> bool {
        self.waiting.is_some_and(|(waiting, _)| waiting == id)
    }

    /// Takes the answer that it waited for. If a change was denied, it was impossible: an earlier
    /// request had its effect, or there was nothing to revoke.
    pub fn answered(&mut self, reply: &Reply) {
        self.waiting = None;
        if matches!(reply, Reply::Completed | Reply::Denied(_)) {
            self.tasks.pop();
            self.changes += u64::from(*reply == Reply::Completed);
        }
    }
}

/// Adds the users, with roles and permissions, and enables authentication.
fn set_up(draw: &mut Stream) -> Vec<UserChange> {
    let mut changes = vec![add_user(ROOT), grant_role(ROOT, ROOT)];
    changes.extend(ROLES.map(|role| UserChange::AddRole(role.to_owned())));
    for (role, letter, access) in [
        ("left", 'a', Access::ReadWrite),
        ("right", 'b', Access::ReadWrite),
        ("guest", *draw.pick(&['a', 'b']), Access::Read),
    ] {
        changes.push(grant(role, prefix(letter), access));
    }
    for user in USERS {
        let (one, other) = (*draw.pick(&ROLES), *draw.pick(&ROLES));
        changes.extend([add_user(user), grant_role(user, one), grant_role(user, other)]);
    }
    changes.push(UserChange::Enable);
    changes
}

/// Draws the changes after the set-up.
fn draw_changes(draw: &mut Stream) -> Vec<UserChange> {
    let mut changes = Vec::new();
    for _ in 0..draw.between(5, 40) {
        let (user, role) = (*draw.pick(&USERS), *draw.pick(&ROLES));
        let range = prefix(*draw.pick(&['a', 'b']));
        match draw.below(15) {
            0..=3 => {
                let access = *draw.pick(&[Access::Read, Access::Write, Access::ReadWrite, Access::ReadWrite]);
                changes.push(grant(role, range, access));
            }
            4 | 5 => changes.push(UserChange::RevokePermission { role: role.to_owned(), range }),
            6..=8 => changes.push(grant_role(user, role)),
            9 | 10 => {
                changes.push(UserChange::RevokeRole { user: user.to_owned(), role: role.to_owned() });
            }
            11 => changes.push(UserChange::ChangePassword { name: user.to_owned(), password: hash() }),
            12 => {
                changes.extend([UserChange::DeleteUser(user.to_owned()), add_user(user)]);
                changes.push(grant_role(user, role));
            }
            13 => {
                let (deleted, name) = (role.to_owned(), role.to_owned());
                changes.extend([UserChange::DeleteRole(deleted), UserChange::AddRole(name)]);
                changes.extend([grant(role, range, Access::ReadWrite), grant_role(user, role)]);
            }
            _ => changes.extend([UserChange::Disable, grant_role(user, role), UserChange::Enable]),
        }
    }
    // Otherwise, clients of a long run could do little from now on.
    changes.push(UserChange::Disable);
    changes
}

fn add_user(name: &str) -> UserChange {
    UserChange::AddUser { name: name.to_owned(), password: Some(hash()) }
}

/// The hash of some password. The server checks passwords, not the database.
fn hash() -> Bytes {
    Bytes::from_static(b"hash")
}

fn grant(role: &str, range: KeyRange, access: Access) -> UserChange {
    UserChange::GrantPermission { role: role.to_owned(), range, access }
}

fn grant_role(user: &str, role: &str) -> UserChange {
    UserChange::GrantRole { user: user.to_owned(), role: role.to_owned() }
}
