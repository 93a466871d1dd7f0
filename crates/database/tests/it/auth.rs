//! Users and roles in a replica: a change is checked when it is applied.

use synod_database::auth::{Access, AuthChange, AuthError, Caller};
use synod_database::proposal::{Change, Envelope};
use synod_database::raft::{self, Entry, Index, Payload, Term};
use synod_database::*;
use synod_machine::{NodeId, Output};
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::{KeyRange, Operation, PutRequest};

const GROUP: GroupId = GroupId(0);
const ME: NodeId = NodeId(1);

struct Log {
    replica: Replica<MemoryKv>,
    index: u64,
}

impl Log {
    fn new() -> Log {
        let config = ReplicaConfig::new(ME, GROUP, raft::Configuration::of([ME]));
        Log { replica: Replica::open(config, MemoryKv::new()).unwrap(), index: 0 }
    }

    /// Applies changes of a node, as one batch.
    fn apply_by(&mut self, origin: NodeId, changes: impl IntoIterator<Item = Change>) -> Output<Node> {
        let entries = changes.into_iter().map(|change| {
            self.index += 1;
            let (boot, sequence) = (1, self.index);
            let envelope = Envelope { origin, boot, sequence, floor: 0, change };
            Entry { term: Term(1), index: Index(self.index), payload: Payload::Command(envelope.encode()) }
        });
        let entries = entries.collect();
        let mut out = Output::default();
        self.replica.work(Job::Apply { group: GROUP, boot: 1, entries }, &mut out);
        out
    }

    /// Whether each change was permitted.
    fn apply(&mut self, changes: impl IntoIterator<Item = Change>) -> Vec<Result<(), AuthError>> {
        let permitted = |reply| match reply {
            Reply::Denied(error) => Err(error),
            Reply::Completed | Reply::Applied { outcome: Ok(_), .. } => Ok(()),
            other => panic!("found {other:?}"),
        };
        self.apply_by(ME, changes).replies.into_iter().map(|(_, reply)| permitted(reply)).collect()
    }
}

fn change(change: AuthChange) -> Change {
    Change::Auth(Caller::Member, change)
}

/// `ann` may write the keys from `a` up to `b`, and users count.
fn users() -> Vec<Change> {
    let add = |name: &str| AuthChange::AddUser { name: name.to_owned(), password: Some("hash".into()) };
    let grant =
        |user: &str, role: &str| AuthChange::GrantRole { user: user.to_owned(), role: role.to_owned() };
    let range = KeyRange { key: "a".into(), end: "b".into() };
    let changes = [
        add("root"),
        add("ann"),
        grant("root", "root"),
        AuthChange::AddRole("r".to_owned()),
        AuthChange::GrantPermission { role: "r".to_owned(), range, access: Access::Write },
        grant("ann", "r"),
        AuthChange::Enable,
    ];
    changes.map(change).into()
}

fn put(key: &'static str, lease: i64) -> Operation {
    Operation::Put(PutRequest { key: key.into(), lease, ..PutRequest::default() })
}

fn by(name: &str, operation: Operation) -> Change {
    Change::Guarded(Caller::User { name: name.to_owned(), revision: u64::MAX }, operation)
}

#[test]
fn a_change_is_permitted_or_not_when_it_is_applied() {
    let mut log = Log::new();
    let revoke = AuthChange::RevokeRole { user: "ann".to_owned(), role: "r".to_owned() };
    // All of them are one batch: what is checked must have seen what is not written yet.
    let changes = [Change::Store(put("a", 0))].into_iter().chain(users()).chain([
        Change::Store(put("a", 0)),
        by("ann", put("a", 0)),
        by("ann", put("b", 0)),
        by("root", Operation::LeaseGrant { id: 7, ttl_seconds: 60 }),
        by("ann", put("a", 7)),
        by("ann", Operation::LeaseRevoke { id: 7 }),
        by("root", Operation::LeaseGrant { id: 7, ttl_seconds: 60 }),
        by("root", put("b", 7)),
        by("ann", put("a", 7)),
        by("ann", Operation::LeaseRevoke { id: 7 }),
        change(revoke),
        by("ann", put("a", 0)),
        Change::Guarded(Caller::Member, put("b", 0)),
    ]);
    let denied: Vec<(usize, AuthError)> = log
        .apply(changes)
        .into_iter()
        .enumerate()
        .filter_map(|(number, permitted)| Some((number, permitted.err()?)))
        .collect();
    let expected = [
        (8, AuthError::NoUser),
        (10, AuthError::Denied),
        (16, AuthError::Denied),
        (17, AuthError::Denied),
        (19, AuthError::Denied),
    ];
    assert_eq!(denied, expected);
    assert_eq!(log.replica.revision(), 7, "a change that is denied has no revision");
}

#[test]
fn the_group_itself_ends_leases_while_users_count() {
    let mut log = Log::new();
    log.apply(users());
    log.apply([by("root", Operation::LeaseGrant { id: 7, ttl_seconds: 60 }), by("root", put("x", 7))]);
    log.apply_by(NodeId(0), [Change::Store(Operation::LeaseRevoke { id: 7 })]);
    assert_eq!(log.replica.view().leases().unwrap(), []);
}

#[test]
fn logins_are_told_to_every_member() {
    let mut log = Log::new();
    log.apply(users());
    let checked = log.replica.auth().version().revision;
    let login = AuthChange::Login { token: "t".into(), user: "ann".to_owned(), checked };
    let out = log.apply_by(NodeId(2), [change(login)]);
    let Some(Done::Applied { applied, .. }) = out.done.first() else { panic!("found {:?}", out.done) };
    let [login] = &applied.logins[..] else { panic!("found {:?}", applied.logins) };
    assert_eq!((&login.token[..], &login.user[..], login.revision), (&b"t"[..], "ann", checked));
}
