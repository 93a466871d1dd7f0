//! Users and roles in a replica: a change is checked when it is applied.

use synod_database::auth::{Access, AuthError, Caller, TicketLogin, UserChange};

use synod_machine::{NodeId, Output};
use synod_storage::kv::{MemoryKv, Space, Span};
use synod_storage::mvcc::{DeleteRequest, KeyRange, Operation};

use crate::common::*;

struct Log {
    replica: Replica<MemoryKv>,
    index: u64,
}

impl Log {
    fn new() -> Log {
        Log { replica: open(config(ME, &[ME])), index: 0 }
    }

    /// Applies changes of a node, as one batch.
    fn apply_by(&mut self, origin: NodeId, changes: impl IntoIterator<Item = Change>) -> Output<Node> {
        let entries: Vec<_> =
            (self.index + 1..).zip(changes).map(|(index, change)| entry(index, origin, change)).collect();
        self.index += entries.len() as u64;
        apply(&mut self.replica, &entries)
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

fn change(change: UserChange) -> Change {
    Change::Users(Caller::Member, change)
}

/// `ann` may write the keys from `a` up to `b`, and authentication is enabled.
pub fn users() -> Vec<Change> {
    let add = |name: &str| UserChange::AddUser { name: name.to_owned(), password: Some("hash".into()) };
    let grant =
        |user: &str, role: &str| UserChange::GrantRole { user: user.to_owned(), role: role.to_owned() };
    let range = KeyRange { key: "a".into(), end: "b".into() };
    let changes = [
        add("root"),
        add("ann"),
        grant("root", "root"),
        UserChange::AddRole("r".to_owned()),
        UserChange::GrantPermission { role: "r".to_owned(), range, access: Access::Write },
        grant("ann", "r"),
        UserChange::Enable,
    ];
    changes.map(change).into()
}

fn by(name: &str, operation: Operation) -> Change {
    Change::Guarded(Caller::User { name: name.to_owned(), revision: u64::MAX }, operation)
}

// Guarantee (users): The permissions for a change are checked when the change is applied.
#[test]
fn a_change_is_permitted_or_not_when_it_is_applied() {
    let mut log = Log::new();
    let revoke = UserChange::RevokeRole { user: "ann".to_owned(), role: "r".to_owned() };
    // All of them are one batch: each check must see the changes that are not written yet.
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
    let results = log.apply(changes).into_iter().enumerate();
    let (denied, errors): (Vec<usize>, Vec<AuthError>) =
        results.filter_map(|(number, result)| Some((number, result.err()?))).unzip();
    assert_eq!(denied, [8, 10, 16, 17, 19]);
    assert_eq!((errors[0], &errors[1..]), (AuthError::NoUser, &[AuthError::Denied; 4][..]));
    assert_eq!(log.replica.revision(), 7, "a change that is denied has no revision");
}

// Guarantee (damage): A replay permits and denies as at first, although a lease lists lost keys.
#[test]
fn a_lost_key_that_was_deleted_does_not_change_a_permission_in_a_replay() {
    let config = changed(config(ME, &[ME]), |config| config.marked_keys_min = 2);
    let mut log = Log { replica: open(config.clone()), index: 0 };
    let large = DeleteRequest { range: KeyRange::prefix("b"), prev_kv: false };
    log.apply(users());
    log.apply([7, 8].map(|id| by("root", Operation::LeaseGrant { id, ttl_seconds: 60 })));
    log.apply(["b1", "b2", "b3"].map(|key| by("root", put(key, 7))));
    log.apply([by("root", put("c", 8)), by("root", Operation::Delete(large))]);
    work(&mut log.replica, Job::Persist { id: None });
    let disk = log.replica.engine_mut().clone();
    let before = log.replica.revision();

    let changes = [
        by("ann", put("a1", 8)),
        by("ann", Operation::LeaseRevoke { id: 8 }),
        by("ann", put("a2", 7)),
        by("root", put("z", 0)),
    ];
    let entries = (log.index + 1..).zip(changes).map(|(index, change)| entry(index, ME, change));
    let entries = Vec::from_iter(entries);
    apply(&mut log.replica, &entries);
    assert_eq!(log.replica.revision(), before + 2, "only the changes with lease 8 are denied");
    let last = entries[3].id();
    let saved = [Write::Raft(raft::Write::Append(entries))];

    let revision_after_replay = |outcomes| {
        let mut replica = Replica::open(config.clone(), disk.clone()).unwrap();
        let lost = Span { start: "b".into(), end: Some("d".into()) };
        replica.engine_mut().make_unreadable(Space::Current, lost);
        replica.engine_mut().scrub();
        replica.recall_outcomes(outcomes, &saved, false);
        work(&mut replica, Job::Repair);
        replica.replay_last_copy(&saved, last).unwrap();
        replica.revision()
    };
    assert_eq!(revision_after_replay(log.replica.outcomes().clone()), before + 2);
    assert_eq!(revision_after_replay(Outcomes::default()), before, "without a record it has to stop");
}

#[test]
fn the_cluster_itself_ends_leases_while_users_count() {
    let mut log = Log::new();
    log.apply(users());
    log.apply([by("root", Operation::LeaseGrant { id: 7, ttl_seconds: 60 }), by("root", put("x", 7))]);
    log.apply_by(INTERNAL, [Change::Store(Operation::LeaseRevoke { id: 7 })]);
    assert_eq!(log.replica.view().leases().unwrap(), []);
}

#[test]
fn logins_are_told_to_every_member() {
    let mut log = Log::new();
    log.apply(users());
    let checked = log.replica.auth().version().revision;
    let login = UserChange::Login { token: "t".into(), user: "ann".to_owned(), checked };
    let out = log.apply_by(PEER, [change(login)]);
    let Some(Done::Applied(applied)) = out.done.first() else { panic!("found {:?}", out.done) };
    let [login] = &applied.logins[..] else { panic!("found {:?}", applied.logins) };
    assert_eq!((&login.token[..], &login.user[..], login.revision), (&b"t"[..], "ann", checked));
}

fn ticket(principal: &str, second: u64) -> Change {
    let authenticator = (principal, std::time::Duration::from_secs(second), u128::from(second).to_le_bytes());
    Change::TicketLogin(TicketLogin::new(Some("t".into()), "ann".to_owned(), u64::MAX, authenticator).into())
}

// Guarantee (users): A snapshot has the replay cache, and a principal's fast clock locks no other out.
#[test]
fn a_replay_is_refused_after_a_snapshot_and_a_flood_of_another_principal() {
    let (mut log, mut other) = (Log::new(), Log::new());
    log.apply(users());
    assert_eq!(log.apply([ticket("ann@R", 1), ticket("ann@R", 1)]), [Ok(()), Err(AuthError::Replay)]);
    assert!(log.apply((100..2_100).map(|second| ticket("fast@R", second))).iter().all(Result::is_ok));
    for (point, chunk) in chunks(&mut log.replica) {
        work(&mut other.replica, Job::Snapshot(raft::Job::Install { from: ME, point, chunk }));
    }
    other.index = log.index;
    let found = other.apply([ticket("ann@R", 1), ticket("fast@R", 100), ticket("ann@R", 2)]);
    assert_eq!(found, [Err(AuthError::Replay), Err(AuthError::Replay), Ok(())]);
    assert_eq!(other.replica.cluster().level, Level::AUTH);
}
