//! The requests in the entries of etcd's log.
//!
//! An entry has a change of the members, a request of the API of etcd 3, or one of the API of
//! etcd 2. Up to 3.5, members publish their names with the latter.
//!
//! The messages are etcd's protocol buffers, with only the fields that are needed here. One entry
//! is decoded as several of them in turn.

use bytes::Bytes;
use prost::{DecodeError, Message};
use synod_api::etcdserverpb as pb;
use synod_database::auth::UserChange;
use synod_storage::mvcc::{KeyRange, Operation};

use super::users::access_of;
use crate::requests;

/// The kind of an entry that changes the members.
pub const CONFIGURATION: i32 = 1;
/// The methods of the API of etcd 2. Only they show that an entry is such a request.
const V2_METHODS: [&str; 5] = ["PUT", "POST", "DELETE", "QGET", "SYNC"];

/// An entry of etcd's log.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Entry {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
}

/// A request that may change something.
#[derive(Debug)]
pub enum Request {
    Members(MemberChange),
    /// A member has published its name.
    Name(u64, String),
    /// A client has written a key with the API of etcd 2.
    V2Write,
    Store(Header, Box<Operation>),
    Users(Header, Box<UserChange>),
    Alarm(pb::AlarmRequest),
}

/// Raft's change of the configuration. `members.rs` has the values of `kind`.
#[derive(Clone, PartialEq, Message)]
pub struct MemberChange {
    #[prost(int32, tag = "2")]
    pub kind: i32,
    #[prost(uint64, tag = "3")]
    pub id: u64,
    /// The member as JSON.
    #[prost(bytes = "vec", tag = "4")]
    pub member: Vec<u8>,
}

/// The user who has sent a request.
#[derive(Clone, PartialEq, Message)]
pub struct Header {
    #[prost(string, tag = "2")]
    pub user: String,
    /// The revision of the users when the member accepted the request.
    #[prost(uint64, tag = "3")]
    pub users_revision: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct V2Request {
    #[prost(string, tag = "2")]
    pub method: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub path: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    pub value: Bytes,
}

/// The fields of a request that matter also if the database file has applied it.
#[derive(Clone, PartialEq, Message)]
pub struct ClusterRequest {
    #[prost(message, optional, tag = "2")]
    pub v2: Option<V2Request>,
    #[prost(message, optional, tag = "1301")]
    pub published: Option<Published>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Published {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(message, optional, tag = "2")]
    pub attributes: Option<Attributes>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Attributes {
    #[prost(string, tag = "1")]
    pub name: String,
}

/// The fields of a request that change the database file. At most one follows the header.
#[derive(Clone, PartialEq, Message)]
pub struct DatabaseRequest {
    #[prost(message, optional, tag = "100")]
    pub header: Option<Header>,
    #[prost(
        oneof = "Change",
        tags = "4, 5, 6, 7, 8, 9, 10, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204"
    )]
    pub change: Option<Change>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Change {
    #[prost(message, tag = "4")]
    Put(pb::PutRequest),
    #[prost(message, tag = "5")]
    Delete(pb::DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(pb::TxnRequest),
    #[prost(message, tag = "7")]
    Compact(pb::CompactionRequest),
    #[prost(message, tag = "8")]
    GrantLease(pb::LeaseGrantRequest),
    #[prost(message, tag = "9")]
    RevokeLease(pb::LeaseRevokeRequest),
    #[prost(message, tag = "10")]
    Alarm(pb::AlarmRequest),
    #[prost(message, tag = "1000")]
    EnableAuth(pb::AuthEnableRequest),
    #[prost(message, tag = "1011")]
    DisableAuth(pb::AuthDisableRequest),
    #[prost(message, tag = "1100")]
    AddUser(pb::AuthUserAddRequest),
    #[prost(message, tag = "1101")]
    DeleteUser(pb::AuthUserDeleteRequest),
    #[prost(message, tag = "1103")]
    SetPassword(pb::AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")]
    GrantRole(pb::AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")]
    RevokeRole(pb::AuthUserRevokeRoleRequest),
    #[prost(message, tag = "1200")]
    AddRole(pb::AuthRoleAddRequest),
    #[prost(message, tag = "1201")]
    DeleteRole(pb::AuthRoleDeleteRequest),
    #[prost(message, tag = "1203")]
    GrantPermission(pb::AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")]
    RevokePermission(pb::AuthRoleRevokePermissionRequest),
}

impl Request {
    /// The request of an entry. `None` if it changes nothing. If the database file has applied the
    /// entry (`is_applied`), also `None` for a request that changes only that file.
    pub fn decode(entry: &Entry, is_applied: bool) -> Result<Option<Request>, DecodeError> {
        let data = || entry.data.clone();
        if entry.kind == CONFIGURATION {
            return Ok(Some(Request::Members(MemberChange::decode(data())?)));
        }
        // A request of etcd 2 may be the whole entry, or a field of the newer form.
        if let Ok(request) = V2Request::decode(data())
            && V2_METHODS.contains(&request.method.as_str())
        {
            return Ok(request.into_request());
        }
        match ClusterRequest::decode(data())? {
            ClusterRequest { v2: Some(request), .. } => Ok(request.into_request()),
            ClusterRequest { published: Some(Published { id, attributes }), .. } => {
                Ok(Some(Request::Name(id, attributes.unwrap_or_default().name)))
            }
            _ if is_applied => Ok(None),
            _ => {
                let DatabaseRequest { header, change } = DatabaseRequest::decode(data())?;
                Ok(change.map(|change| change.into_request(header.unwrap_or_default())))
            }
        }
    }
}

impl V2Request {
    /// The store of etcd 2 has the cluster below `/0`, and the keys of clients below `/1`.
    fn into_request(self) -> Option<Request> {
        if !["PUT", "POST"].contains(&&*self.method) {
            return None;
        }
        if self.path.starts_with(b"/1/") {
            return Some(Request::V2Write);
        }
        let path = str::from_utf8(&self.path).ok()?;
        let id = path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?;
        let id = u64::from_str_radix(id, 16).ok()?;
        let attributes: serde_json::Value = serde_json::from_slice(&self.value).ok()?;
        let name = attributes["name"].as_str()?;
        Some(Request::Name(id, name.to_owned()))
    }
}

impl Change {
    /// Passwords are left out: changes of users are only checked, not applied.
    fn into_request(self, header: Header) -> Request {
        let store = |operation| Request::Store(header.clone(), Box::new(operation));
        let users = |change| Request::Users(header.clone(), Box::new(change));
        match self {
            Change::Put(put) => store(Operation::Put(requests::put_request(put))),
            Change::Delete(delete) => store(Operation::Delete(requests::delete_request(delete))),
            Change::Txn(txn) => store(Operation::Txn(requests::txn_request(txn))),
            Change::Compact(compact) => store(Operation::Compact { revision: compact.revision }),
            Change::GrantLease(lease) => {
                store(Operation::LeaseGrant { id: lease.id, ttl_seconds: lease.ttl })
            }
            Change::RevokeLease(lease) => store(Operation::LeaseRevoke { id: lease.id }),
            Change::Alarm(alarm) => Request::Alarm(alarm),
            Change::EnableAuth(_) => users(UserChange::Enable),
            Change::DisableAuth(_) => users(UserChange::Disable),
            Change::AddUser(user) => users(UserChange::AddUser { name: user.name, password: None }),
            Change::DeleteUser(user) => users(UserChange::DeleteUser(user.name)),
            Change::SetPassword(user) => {
                users(UserChange::ChangePassword { name: user.name, password: Bytes::new() })
            }
            Change::GrantRole(grant) => users(UserChange::GrantRole { user: grant.user, role: grant.role }),
            Change::RevokeRole(revoke) => {
                users(UserChange::RevokeRole { user: revoke.name, role: revoke.role })
            }
            Change::AddRole(role) => users(UserChange::AddRole(role.name)),
            Change::DeleteRole(role) => users(UserChange::DeleteRole(role.role)),
            Change::GrantPermission(grant) => {
                let permission = grant.perm.unwrap_or_default();
                let access = access_of(&permission);
                let range = KeyRange { key: permission.key, end: permission.range_end };
                users(UserChange::GrantPermission { role: grant.name, range, access })
            }
            Change::RevokePermission(revoke) => {
                let range = KeyRange { key: revoke.key, end: revoke.range_end };
                users(UserChange::RevokePermission { role: revoke.role, range })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn arbitrary_bytes_do_no_harm(kind in 0..3, data: Vec<u8>, is_applied: bool) {
            let _ = Request::decode(&Entry { kind, data: data.into(), ..Entry::default() }, is_applied);
        }
    }
}
