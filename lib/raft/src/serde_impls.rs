//! Serde for messages and writes: each is one byte string in the format of [`wire`].

use alloc::vec::Vec;

use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Message, PeerMessage, Write, wire};

macro_rules! as_bytes {
    ($type:ty, $encode:ident, $decode:ident) => {
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let mut bytes = Vec::new();
                wire::$encode(self, &mut bytes);
                serializer.serialize_bytes(&bytes)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                wire::$decode(Bytes::deserialize(deserializer)?).map_err(D::Error::custom)
            }
        }
    };
}

as_bytes!(Message, encode_message, decode_message);
as_bytes!(PeerMessage, encode_peer_message, decode_peer_message);
as_bytes!(Write, encode_write, decode_write);
