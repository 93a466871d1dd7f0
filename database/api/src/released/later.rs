//! The fields that etcd 3.6 added to messages whose structs were released without them.
//! On the wire, a message and its later fields are one message: [`Extended`].

use prost::bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};

use crate::etcdserverpb::{DowngradeInfo, StatusRequest, StatusResponse};

/// A message with its later fields.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Extended<M, F> {
    /// The released fields.
    pub message: M,
    /// The later ones.
    pub later: F,
}

/// A [`StatusResponse`] with all fields.
pub type FullStatus = Extended<StatusResponse, StatusFields>;

/// The later fields of one message.
pub trait Fields: Message {
    /// Their numbers in the protocol.
    const TAGS: &[u32];
}

/// The later fields of a [`StatusResponse`].
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct StatusFields {
    /// The version of etcd's schema, such as `3.7.0`.
    #[prost(string, tag = "11")]
    pub storage_version: String,
    /// Whether a downgrade is under way.
    #[prost(message, optional, tag = "13")]
    pub downgrade_info: Option<DowngradeInfo>,
}

impl Fields for StatusFields {
    const TAGS: &[u32] = &[11, 13];
}

/// The later fields of a [`SnapshotResponse`](crate::etcdserverpb::SnapshotResponse).
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct SnapshotFields {
    /// The storage version of the member.
    #[prost(string, tag = "4")]
    pub version: String,
}

impl Fields for SnapshotFields {
    const TAGS: &[u32] = &[4];
}

impl<M, F: Default> From<M> for Extended<M, F> {
    fn from(message: M) -> Self {
        Extended { message, later: F::default() }
    }
}

impl<M: Message, F: Fields> Message for Extended<M, F> {
    fn encode_raw(&self, out: &mut impl BufMut) {
        self.message.encode_raw(out);
        self.later.encode_raw(out);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        bytes: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        if F::TAGS.contains(&tag) {
            self.later.merge_field(tag, wire_type, bytes, context)
        } else {
            self.message.merge_field(tag, wire_type, bytes, context)
        }
    }

    fn encoded_len(&self) -> usize {
        self.message.encoded_len() + self.later.encoded_len()
    }

    fn clear(&mut self) {
        self.message.clear();
        self.later.clear();
    }
}

crate::rpcs::client::client!(
    /// The client that reads all fields of a status.
    StatusClient {
        /// Asks for a member's status.
        Status Unary status(StatusRequest) -> FullStatus;
    }
);
