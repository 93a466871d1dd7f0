//! The JSON form of protocol messages, with the names and number formats of etcd's gateway.
//!
//! Fields have their names in the protocol files; requests may also use camel case. Numbers of 64
//! bits are strings, because JavaScript cannot hold them; requests may use numbers. Bytes are in
//! base64, enums have names, and fields at their default are left out. Unknown fields are ignored.

use bytes::Bytes;
use prost::Message as _;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::Value;
use tonic::Status;

use crate::api::Limits;

/// The largest response that is converted to JSON on the connection's thread. That thread also
/// serves other clients, and may carry the messages between members.
const INLINE_BYTES_MAX: usize = 256 * 1024;

/// The largest request in JSON: base64 is a third longer than its bytes, and fields have names.
pub fn request_bytes_max(limits: &Limits) -> usize {
    limits.message_bytes_max() * 2
}

/// Converts a request from JSON to an encoded protocol message of the type `message`.
///
/// # Errors
/// `InvalidArgument` for a value that does not fit its field.
pub fn encode(message: MessageDescriptor, value: Value) -> Result<Vec<u8>, Status> {
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let message = DynamicMessage::deserialize_with_options(message, value, &options)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(message.encode_to_vec())
}

/// Writes a response as JSON, with its fields in the order of the protocol.
///
/// # Errors
/// `Internal` for bytes that are not such a message.
pub async fn decode(message: MessageDescriptor, bytes: Bytes) -> Result<String, Status> {
    if bytes.len() <= INLINE_BYTES_MAX {
        return decode_here(message, bytes);
    }
    let decoding = tokio::task::spawn_blocking(move || decode_here(message, bytes));
    decoding.await.map_err(|error| Status::internal(format!("synod: {error}")))?
}

fn decode_here(message: MessageDescriptor, bytes: Bytes) -> Result<String, Status> {
    let options = SerializeOptions::new().use_proto_field_name(true);
    let internal = |error: String| Status::internal(format!("synod: {error}"));
    let message = DynamicMessage::decode(message, bytes).map_err(|error| internal(error.to_string()))?;
    let mut json = Vec::new();
    message
        .serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)
        .map_err(|error| internal(error.to_string()))?;
    String::from_utf8(json).map_err(|error| internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::proto::{etcdserverpb::RangeResponse, mvccpb::KeyValue};

    #[test]
    fn a_large_response_does_not_occupy_the_thread_that_serves_connections() {
        let json_of = |value_bytes: usize| {
            let kvs = vec![KeyValue { value: vec![0; value_bytes].into(), ..Default::default() }];
            let response = RangeResponse { kvs, ..Default::default() };
            Box::pin(decode(
                crate::proto::descriptor(synod_api::RpcMethod::Range).output(),
                response.encode_to_vec().into(),
            ))
        };
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        runtime.block_on(async {
            let (release, released) = std::sync::mpsc::channel::<()>();
            let _occupied = tokio::task::spawn_blocking(move || released.recv());
            assert_eq!(json_of(3).await.unwrap(), r#"{"kvs":[{"value":"AAAA"}]}"#);
            let mut large = json_of(3 * INLINE_BYTES_MAX);
            assert!((&mut large).now_or_never().is_none(), "expected it to wait for the other thread");
            drop(release);
            assert_eq!(large.await.unwrap().matches('A').count(), 4 * INLINE_BYTES_MAX);
        });
    }
}
