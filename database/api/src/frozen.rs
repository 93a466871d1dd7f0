//! The messages as they were released, before etcd added fields to them.
//!
//! Programs build these structs field by field, so they can take no new one. Each has a generated
//! successor with all fields, which can grow. Both have the same bytes, and a decoder skips the
//! fields that its struct lacks.

use prost::Message;

use crate::etcdserverpb::{FullSnapshotResponse, FullStatusResponse, ResponseHeader, StatusRequest};

/// Defines each struct, and its conversion to the successor.
macro_rules! frozen {
    ($($Name:ident -> $Full:ident { $(#[$wire:meta] $field:ident: $type:ty,)+ })+) => {$(
        #[doc = concat!("The released fields of a [`", stringify!($Full), "`].")]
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

crate::rpcs::client::client!(
    /// The client that reads all fields of a status.
    FullStatusClient {
        /// Asks for a member's status.
        Status Unary status(StatusRequest) -> FullStatusResponse;
    }
);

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
    assert_eq!(StatusResponse::decode(&full.encode_to_vec()[..]), Ok(status));
}
