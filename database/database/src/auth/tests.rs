//! The expected results of changes are those of etcd 3.5.16.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;
use synod_storage::mvcc::{
    Compare, CompareResult, CompareTarget, DeleteRequest, KeyRange, Operation, PutRequest, RangeRequest,
    RequestOp, TxnRequest,
};

use super::ranges::KeySet;
use super::*;
use crate::codec::Codec;

fn range(key: &'static str, end: &'static str) -> KeyRange {
    KeyRange { key: key.into(), end: end.into() }
}

fn add_user(name: &str) -> UserChange {
    UserChange::AddUser { name: name.to_owned(), password: Some("hash".into()) }
}

fn grant_role(user: &str, role: &str) -> UserChange {
    UserChange::GrantRole { user: user.to_owned(), role: role.to_owned() }
}

fn revoke_role(user: &str, role: &str) -> UserChange {
    UserChange::RevokeRole { user: user.to_owned(), role: role.to_owned() }
}

fn grant(role: &str, range: KeyRange, access: Access) -> UserChange {
    UserChange::GrantPermission { role: role.to_owned(), range, access }
}

fn user(name: &str, revision: u64) -> Caller {
    Caller::User { name: name.to_owned(), revision }
}

/// Applies changes without a caller, which must succeed.
fn state(changes: impl IntoIterator<Item = UserChange>) -> AuthState {
    let mut state = AuthState::default();
    for change in changes {
        let described = format!("{change:?}");
        assert_eq!(state.change(&Caller::Nobody, change), Ok(None), "{described}");
    }
    state
}

/// Authentication is enabled; `reader` may read `a`, `writer` may write it, and `both` may read and
/// write the keys from `b` up to `d`.
fn guarded() -> AuthState {
    let roles = [
        ("reader", range("a", ""), Access::Read),
        ("writer", range("a", ""), Access::Write),
        ("both", range("b", "d"), Access::ReadWrite),
    ];
    let mut changes = vec![add_user(ROOT), grant_role(ROOT, ROOT)];
    for (name, range, access) in roles {
        changes.extend([add_user(name), UserChange::AddRole(name.to_owned())]);
        changes.extend([grant(name, range, access), grant_role(name, name)]);
    }
    changes.push(UserChange::Enable);
    state(changes)
}

// Guarantee (users): Changes to users and roles follow etcd's rules.
#[test]
fn changes_are_refused_as_by_etcd_and_raise_the_revision_alike() {
    use AuthError::*;
    let name = |name: &str| name.to_owned();
    let no_password = UserChange::AddUser { name: name("np"), password: None };
    let change_password =
        |user: &str| UserChange::ChangePassword { name: name(user), password: "other".into() };
    let revoke = |key, end| UserChange::RevokePermission { role: name("r"), range: range(key, end) };
    let steps = [
        (UserChange::Enable, Err(NoRootUser), 1),
        (add_user(""), Err(NoUser), 1),
        (add_user(ROOT), Ok(None), 2),
        (UserChange::Enable, Err(NoRootRole), 2),
        (add_user(ROOT), Err(UserExists), 2),
        (no_password, Ok(None), 3),
        (change_password("np"), Ok(None), 4),
        (change_password("nobody"), Err(UserNotFound), 4),
        (grant_role(ROOT, ROOT), Ok(None), 5),
        (grant_role(ROOT, ROOT), Ok(None), 5),
        (grant_role(ROOT, "nothing"), Err(RoleNotFound), 5),
        (grant_role("nobody", "nothing"), Err(UserNotFound), 5),
        (UserChange::AddRole(name("")), Err(EmptyRole), 5),
        (UserChange::AddRole(name("r")), Ok(None), 6),
        (UserChange::AddRole(name("r")), Err(RoleExists), 6),
        (grant("r", range("b", "a"), Access::Read), Err(InvalidManagement), 6),
        (grant("r", range("b", "b"), Access::Read), Err(InvalidManagement), 6),
        (grant("r", range("", "b"), Access::Read), Err(InvalidManagement), 6),
        (grant("r", range("x", "\0"), Access::Write), Ok(None), 7),
        (grant("r", range("x", "\0"), Access::Write), Ok(None), 8),
        (grant("nothing", range("x", ""), Access::Write), Err(RoleNotFound), 8),
        (revoke("x", ""), Err(PermissionNotGranted), 8),
        (revoke("x", "\0"), Ok(None), 9),
        (revoke_role("np", "r"), Err(RoleNotGranted), 9),
        (revoke_role(ROOT, ROOT), Ok(None), 10),
        (grant_role(ROOT, ROOT), Ok(None), 11),
        (UserChange::Disable, Ok(None), 11),
        (UserChange::Enable, Ok(None), 11),
        (UserChange::DeleteUser(name(ROOT)), Err(InvalidManagement), 11),
        (UserChange::DeleteRole(name(ROOT)), Err(InvalidManagement), 11),
        (revoke_role(ROOT, ROOT), Err(InvalidManagement), 11),
        (UserChange::DeleteRole(name("nothing")), Err(RoleNotFound), 11),
        (UserChange::DeleteRole(name("r")), Ok(None), 12),
        (UserChange::DeleteUser(name("nobody")), Err(UserNotFound), 12),
        (UserChange::DeleteUser(name("np")), Ok(None), 13),
        (UserChange::Disable, Ok(None), 14),
        (UserChange::DeleteUser(name(ROOT)), Ok(None), 15),
    ];
    let mut state = AuthState::default();
    for (change, expected, revision) in steps {
        let described = format!("{change:?}");
        assert_eq!(state.change(&Caller::Member, change), expected, "{described}");
        assert_eq!(state.version().revision, revision, "after {described}");
        assert_eq!(AuthState::load(Some(state.to_bytes())).as_ref(), Ok(&state), "after {described}");
    }
}

#[test]
fn while_users_count_only_root_changes_them() {
    for (caller, expected) in [
        (Caller::Nobody, Err(AuthError::NoUser)),
        (user("both", 99), Err(AuthError::Denied)),
        (user("nobody", 99), Err(AuthError::Denied)),
        (user(ROOT, 1), Err(AuthError::OldRevision)),
        (user(ROOT, 99), Ok(None)),
        (Caller::Member, Ok(None)),
    ] {
        assert_eq!(guarded().change(&caller, add_user("new")), expected, "{caller:?}");
    }
}

// Guarantee (users): A transaction needs permission for all its operations, including those in the
// branch that does not run.
#[test]
fn each_part_of_a_change_needs_its_permission() {
    let state = guarded();
    let put = |key: &'static str| PutRequest { key: key.into(), ..PutRequest::default() };
    let delete = |key, end| DeleteRequest { range: range(key, end), prev_kv: false };
    let get = |key, end| RequestOp::Range(RangeRequest { range: range(key, end), ..RangeRequest::default() });
    let txn = |op| Operation::Txn(TxnRequest { success: vec![op], ..TxnRequest::default() });
    let failing = |op| Operation::Txn(TxnRequest { failure: vec![op], ..TxnRequest::default() });
    let nested = |op| txn(RequestOp::Txn(TxnRequest { failure: vec![op], ..TxnRequest::default() }));
    let (result, target) = (CompareResult::Equal, CompareTarget::Version(0));
    let compare = Compare { range: range("a", ""), result, target };
    let comparing = Operation::Txn(TxnRequest { compare: vec![compare], ..TxnRequest::default() });
    let shown = |key| PutRequest { prev_kv: true, ..put(key) };
    let leased = |key, lease| PutRequest { lease, ..put(key) };
    // Each operation has the users who may do it, besides root.
    let cases: [(Operation, &[&str]); 21] = [
        (Operation::Put(put("a")), &["writer"]),
        (Operation::Put(put("aa")), &[]),
        (Operation::Put(put("b")), &["both"]),
        (Operation::Put(shown("a")), &[]),
        (Operation::Put(shown("c")), &["both"]),
        (Operation::Put(leased("a", 1)), &["writer"]),
        (Operation::Put(leased("a", 2)), &[]),
        (Operation::Delete(delete("a", "")), &["writer"]),
        (Operation::Delete(DeleteRequest { prev_kv: true, ..delete("a", "") }), &[]),
        (Operation::Delete(delete("b", "d")), &["both"]),
        (Operation::Delete(delete("b", "d\0")), &[]),
        (Operation::Delete(delete("b", "\0")), &[]),
        (txn(RequestOp::Put(put("a"))), &["writer"]),
        (txn(RequestOp::Put(shown("a"))), &[]),
        (txn(RequestOp::Put(leased("a", 2))), &[]),
        (failing(get("a", "")), &["reader"]),
        (nested(get("a", "")), &["reader"]),
        (nested(RequestOp::Delete(delete("b", "c"))), &["both"]),
        (comparing, &["reader"]),
        (Operation::LeaseRevoke { id: 2 }, &["both"]),
        (Operation::LeaseGrant { id: 3, ttl_seconds: 9 }, &["reader", "writer", "both"]),
    ];
    let lease_keys = |id| if id == 2 { vec![Bytes::from("b")] } else { Vec::new() };
    for (operation, permitted) in cases {
        for name in ["reader", "writer", "both", ROOT] {
            let caller = user(name, 99);
            let found = state.rights(&caller).unwrap().check(&operation, &lease_keys).is_ok();
            assert_eq!(found, name == ROOT || permitted.contains(&name), "{name}: {operation:?}");
        }
    }
    assert_eq!(state.rights(&Caller::Nobody).unwrap_err(), AuthError::NoUser);
}

// Guarantee (users): Disabling authentication ends all logins.
#[test]
fn a_login_counts_until_the_password_changes_or_users_do_not_count_any_more() {
    let mut state = guarded();
    let log_in = |state: &mut AuthState, name: &str, checked| {
        let change = UserChange::Login { token: "t".into(), user: name.to_owned(), checked };
        state.change(&Caller::Member, change)
    };
    let checked = state.version().revision;
    let login = log_in(&mut state, "both", checked).unwrap().expect("a login");
    assert!(state.accepts("both", login.revision));
    state.change(&Caller::Member, revoke_role("both", "both")).unwrap();
    assert!(state.accepts("both", login.revision), "permissions are looked up with each request");
    let change = UserChange::ChangePassword { name: "both".to_owned(), password: "new".into() };
    state.change(&Caller::Member, change).unwrap();
    assert!(!state.accepts("both", login.revision));
    assert_eq!(state.rights(&user("both", login.revision)).unwrap_err(), AuthError::OldRevision);
    assert_eq!(log_in(&mut state, "both", checked), Err(AuthError::WrongPassword), "it was the old one");
    let again = state.version().revision;
    assert!(log_in(&mut state, "both", again).is_ok());
    state.change(&Caller::Member, UserChange::Disable).unwrap();
    assert_eq!(log_in(&mut state, "both", again), Err(AuthError::NotEnabled));
    assert!(state.rights(&Caller::Nobody).unwrap().all().is_ok());
    state.change(&Caller::Member, UserChange::Enable).unwrap();
    assert!(!state.accepts("both", again), "disabling ends all logins");
}

#[test]
fn a_user_who_is_added_again_is_another_one() {
    let mut state = guarded();
    let before = state.version().revision;
    state.change(&Caller::Member, UserChange::DeleteUser("both".to_owned())).unwrap();
    assert!(!state.accepts("both", before));
    state.change(&Caller::Member, add_user("both")).unwrap();
    assert!(!state.accepts("both", before));
}

#[test]
fn the_state_has_a_bound() {
    let mut state = AuthState::default();
    let mut large =
        |number: usize| state.change(&Caller::Member, add_user(&format!("{number}{}", "x".repeat(1 << 20))));
    let refused = (0..9).find_map(|number| large(number).err());
    assert_eq!(refused, Some(AuthError::TooLarge));
}

/// A range over the keys `a` to `h`, by the numbers of its first key and its end; `None` for a
/// single key, and an end of 8 for all keys that follow.
type Numbers = (u8, Option<u8>);

fn numbers() -> impl Strategy<Value = Numbers> {
    (0..8_u8, prop::option::of(1..9_u8)).prop_map(|(key, end)| (key, end.map(|end| end.max(key + 1))))
}

fn of_numbers((key, end): Numbers) -> KeyRange {
    let text = |number: u8| Bytes::from(vec![b'a' + number]);
    let end = match end {
        None => Bytes::new(),
        Some(8) => Bytes::from_static(b"\0"),
        Some(end) => text(end),
    };
    KeyRange { key: text(key), end }
}

/// The model: each key is a cell of its own, and so are the keys between two of them.
fn cells((key, end): Numbers) -> BTreeSet<u8> {
    end.map_or_else(|| [key * 2].into(), |end| (key * 2..end * 2).collect())
}

proptest! {
    #[test]
    fn a_set_has_the_keys_of_its_ranges(added in prop::collection::vec(numbers(), 0..8), asked in numbers()) {
        let mut set = KeySet::default();
        let mut model = BTreeSet::new();
        for range in added {
            set.insert(&of_numbers(range));
            model.extend(cells(range));
        }
        prop_assert_eq!(set.contains(&of_numbers(asked)), cells(asked).is_subset(&model), "{:?}", set);
    }

    // Guarantee (users): The check of a lease reads at most one key for each range of the user's
    // permissions, and one more.
    #[test]
    fn a_key_outside_a_set_is_found_with_few_seeks(
        added in prop::collection::vec(numbers(), 0..8),
        others in prop::collection::vec(numbers(), 0..200),
    ) {
        let mut set = KeySet::default();
        added.iter().for_each(|range| set.insert(&of_numbers(*range)));
        let is_outside = |key: &Bytes| !set.contains(&KeyRange::key(key.clone()));
        // Most keys are inside, so that the search gets far.
        let mut keys: BTreeSet<Bytes> = others.iter().map(|range| of_numbers(*range).key).collect();
        keys.retain(|key| !is_outside(key) || *key == of_numbers(others[0]).key);
        let mut seeks = 0;
        let found = set.first_outside(|from| {
            seeks += 1;
            Ok::<_, ()>(keys.iter().find(|key| key[..] >= *from).cloned())
        });
        prop_assert_eq!(found, Ok(keys.into_iter().find(is_outside)));
        prop_assert!(seeks <= added.len() + 1, "{seeks} seeks for {set:?}");
    }

    #[test]
    fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
        if let Some(state) = AuthState::from_bytes(bytes.clone().into()) {
            prop_assert_eq!(AuthState::from_bytes(state.to_bytes()), Some(state));
        }
        if let Some(change) = UserChange::from_bytes(bytes.into()) {
            prop_assert_eq!(UserChange::from_bytes(change.to_bytes()), Some(change));
        }
    }
}
