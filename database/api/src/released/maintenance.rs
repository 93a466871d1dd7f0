//! The service Maintenance as it was released, before etcd added fields to two of its messages.
//!
//! Programs build these structs field by field, so they can take no new one. Each has a generated
//! successor with all fields, which can grow. Both have the same bytes, and a decoder skips the
//! fields that its struct lacks.

#![allow(missing_docs, reason = "the successor describes the methods")]

use prost::Message;

use crate::etcdserverpb::{FullSnapshotResponse, FullStatusResponse, ResponseHeader};

/// Defines each struct, and its conversions to and from the successor.
macro_rules! frozen {
    ($($Name:ident -> $Full:ident { $(#[$wire:meta] $field:ident: $type:ty,)+ })+) => {$(
        #[doc = concat!("The released fields of a [`", stringify!($Full), "`].")]
        #[deprecated(note = "use the message with Full before this name")]
        #[derive(Clone, PartialEq, Eq, Hash, Message)]
        pub struct $Name {$(
            #[doc = concat!("See [`", stringify!($Full), "::", stringify!($field), "`].")]
            #[$wire]
            pub $field: $type,
        )+}

        impl From<$Name> for $Full {
            fn from($Name { $($field),+ }: $Name) -> Self {
                $Full { $($field,)+ ..Self::default() }
            }
        }

        impl From<$Full> for $Name {
            fn from($Full { $($field,)+ .. }: $Full) -> Self {
                $Name { $($field),+ }
            }
        }
    )+};
}

frozen! {
    SnapshotResponse -> FullSnapshotResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(uint64, tag = "2")] remaining_bytes: u64,
        #[prost(bytes = "bytes", tag = "3")] blob: prost::bytes::Bytes,
    }
    StatusResponse -> FullStatusResponse {
        #[prost(message, optional, tag = "1")] header: Option<ResponseHeader>,
        #[prost(string, tag = "2")] version: String,
        #[prost(int64, tag = "3")] db_size: i64,
        #[prost(uint64, tag = "4")] leader: u64,
        #[prost(uint64, tag = "5")] raft_index: u64,
        #[prost(uint64, tag = "6")] raft_term: u64,
        #[prost(uint64, tag = "7")] raft_applied_index: u64,
        #[prost(string, repeated, tag = "8")] errors: Vec<String>,
        #[prost(int64, tag = "9")] db_size_in_use: i64,
        #[prost(bool, tag = "10")] is_learner: bool,
        #[prost(int64, tag = "12")] db_size_quota: i64,
    }
}

crate::rpcs::stubs! {
    /// An operator's requests to one member.
    #[deprecated(note = "use full_maintenance_client and full_maintenance_server")]
    "etcdserverpb.Maintenance" etcdserverpb Maintenance
    maintenance_client MaintenanceClient maintenance_server MaintenanceServer {
        Alarm Unary alarm(AlarmRequest) -> AlarmResponse [];
        Status Unary status(StatusRequest) -> StatusResponse [];
        Defragment Unary defragment(DefragmentRequest) -> DefragmentResponse [];
        Hash Unary hash(HashRequest) -> HashResponse [];
        HashKv Unary hash_kv(HashKvRequest) -> HashKvResponse [];
        Snapshot ServerStream snapshot(SnapshotRequest) -> SnapshotResponse [SnapshotStream];
        MoveLeader Unary move_leader(MoveLeaderRequest) -> MoveLeaderResponse [];
        Downgrade Unary downgrade(DowngradeRequest) -> DowngradeResponse [];
    }
}

#[test]
fn a_released_struct_has_the_bytes_of_its_successor() {
    let header = Some(ResponseHeader { revision: 7, ..ResponseHeader::default() });
    let snapshot = SnapshotResponse { header, remaining_bytes: 2, blob: "3".into() };
    assert_eq!(snapshot.encode_to_vec(), FullSnapshotResponse::from(snapshot).encode_to_vec());
    let status = StatusResponse {
        header,
        version: "2".into(),
        db_size: 3,
        leader: 4,
        raft_index: 5,
        raft_term: 6,
        raft_applied_index: 7,
        errors: vec!["8".into()],
        db_size_in_use: 9,
        is_learner: true,
        db_size_quota: 12,
    };
    let full = FullStatusResponse { storage_version: "11".into(), ..status.clone().into() };
    assert_eq!(StatusResponse::from(full.clone()), status);
    assert_eq!(StatusResponse::decode(&full.encode_to_vec()[..]), Ok(status));
}
