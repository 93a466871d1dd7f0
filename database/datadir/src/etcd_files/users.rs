//! Users and roles in etcd's files.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use synod_api::authpb::permission::Type;
use synod_api::authpb::{Permission, UserAddOptions};
use synod_database::auth::{Access, AuthState, UserChange};
use synod_storage::bbolt::Buckets;
use synod_storage::mvcc::KeyRange;

/// The keys in the bucket `auth`.
pub const ENABLED: &str = "authEnabled";
pub const REVISION: &str = "authRevision";

/// A value of the bucket `authUsers`.
#[derive(Clone, PartialEq, prost::Message)]
struct User {
    #[prost(string, tag = "1")]
    name: String,
    /// Hashed by bcrypt.
    #[prost(bytes = "bytes", tag = "2")]
    password: Bytes,
    #[prost(string, repeated, tag = "3")]
    roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    options: Option<UserAddOptions>,
}

/// A value of the bucket `authRoles`.
#[derive(Clone, PartialEq, prost::Message)]
struct Role {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<Permission>,
}

/// The access that a permission allows.
pub fn access_of(permission: &Permission) -> Access {
    match permission.perm_type() {
        Type::Read => Access::Read,
        Type::Write => Access::Write,
        Type::Readwrite => Access::ReadWrite,
    }
}

/// The changes that create the role in an entry of `authRoles`. etcd may keep several permissions
/// for one range, and permits what any of them does.
pub fn decode_role(value: Bytes) -> Result<Vec<UserChange>, prost::DecodeError> {
    let Role { name, permissions } = Role::decode(value)?;
    let mut united = BTreeMap::new();
    for permission in permissions {
        let access = access_of(&permission);
        let known = united.entry((permission.key, permission.range_end)).or_insert(access);
        if *known != access {
            *known = Access::ReadWrite;
        }
    }
    let grant = |((key, end), access)| UserChange::GrantPermission {
        role: name.clone(),
        access,
        range: KeyRange { key, end },
    };
    let granted: Vec<UserChange> = united.into_iter().map(grant).collect();
    Ok(std::iter::once(UserChange::AddRole(name)).chain(granted).collect())
}

/// The changes that create the user in an entry of `authUsers`.
pub fn decode_user(value: Bytes) -> Result<Vec<UserChange>, prost::DecodeError> {
    let User { name, password, roles, options } = User::decode(value)?;
    let has_none = options.is_some_and(|options| options.no_password);
    let granted = roles.into_iter().map(|role| UserChange::GrantRole { user: name.clone(), role });
    let granted: Vec<UserChange> = granted.collect();
    let add = UserChange::AddUser { name, password: (!has_none).then_some(password) };
    Ok(std::iter::once(add).chain(granted).collect())
}

/// Writes the entries of a bucket, if it is one of the three about users and roles.
pub fn write<E>(bucket: &str, buckets: &mut Buckets<'_, E>, auth: &AuthState) -> Result<(), E> {
    let version = auth.version();
    match bucket {
        "auth" => {
            buckets.put(ENABLED.into(), vec![u8::from(version.enabled)].into())?;
            buckets.put(REVISION.into(), version.revision.to_be_bytes().to_vec().into())
        }
        "authRoles" => write_roles(buckets, auth),
        "authUsers" => write_users(buckets, auth),
        _ => Ok(()),
    }
}

fn write_roles<E>(buckets: &mut Buckets<'_, E>, auth: &AuthState) -> Result<(), E> {
    for name in auth.roles() {
        let permissions = auth.role(name).into_iter().flat_map(|role| &role.permissions);
        let permissions = permissions.map(|((key, end), access)| Permission {
            perm_type: type_of(*access).into(),
            key: key.clone(),
            range_end: end.clone(),
        });
        let role = Role { name: name.to_owned(), permissions: permissions.collect() };
        buckets.put(name.to_owned().into(), role.encode_to_vec().into())?;
    }
    Ok(())
}

fn write_users<E>(buckets: &mut Buckets<'_, E>, auth: &AuthState) -> Result<(), E> {
    for name in auth.users() {
        let Some(user) = auth.user(name) else { continue };
        let user = User {
            name: name.to_owned(),
            password: user.password.clone(),
            roles: user.roles.iter().cloned().collect(),
            options: Some(UserAddOptions { no_password: user.no_password }),
        };
        buckets.put(name.to_owned().into(), user.encode_to_vec().into())?;
    }
    Ok(())
}

fn type_of(access: Access) -> Type {
    match access {
        Access::Read => Type::Read,
        Access::Write => Type::Write,
        Access::ReadWrite => Type::Readwrite,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (recovery): Importing etcd's users merges multiple permissions for the same range.
    #[test]
    fn several_permissions_for_one_range_are_united() {
        let permission = |kind: Type, end: &'static str| Permission {
            perm_type: kind.into(),
            key: "foo".into(),
            range_end: end.into(),
        };
        let permissions = vec![
            permission(Type::Readwrite, "fop"),
            permission(Type::Read, "fop"),
            permission(Type::Write, ""),
            permission(Type::Read, ""),
            permission(Type::Read, "g"),
            permission(Type::Read, "g"),
        ];
        let changes = decode_role(Role { name: "a".to_owned(), permissions }.encode_to_vec().into()).unwrap();
        let granted = changes.into_iter().filter_map(|change| match change {
            UserChange::GrantPermission { range, access, .. } => Some((range.end, access)),
            _ => None,
        });
        let expected = [("", Access::ReadWrite), ("fop", Access::ReadWrite), ("g", Access::Read)];
        assert_eq!(granted.collect::<Vec<_>>(), expected.map(|(end, access)| (Bytes::from(end), access)));
    }
}
