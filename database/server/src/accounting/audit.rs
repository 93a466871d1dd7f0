//! The lines of the audit log: one JSON object for each change that a client of this member made.
//!
//! Requests are described by reflection. A field with a text or with bytes is shown only if `TEXTS`
//! names it, so a new field with a value or a secret stays out. A method counts as a change unless
//! `is_change` excepts it, so a new one is logged.

use std::fmt::Debug;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use prost::Message as _;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, MessageDescriptor, ReflectMessage as _, Value as Field,
};
use serde_json::{Map, Value, json};
use synod_api::RpcMethod;
use synod_api::backup::RecordsRequest;
use synod_api::etcdserverpb::AlarmRequest;
use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::moving::ExchangeRequest;
use synod_database::backup::RecordChange;
use synod_database::codec::Codec;
use synod_database::moving::Exchange;
use synod_storage::mvcc::KEY_BYTES_MAX;

use super::accesses::{self, Access, AnyResponse, Response};
use crate::proto::descriptor;
use crate::proto::load::Kind;

/// The fields with texts and keys that a line may have.
const TEXTS: &[&str] =
    &["key", "range_end", "start", "name", "user", "role", "peerURLs", "mode", "phase", "version"];
/// The fields with ids, which are hexadecimal as in etcdctl.
const IDS: &[&str] = &["ID", "lease", "memberID", "targetID", "member_id", "target", "replicas"];
/// The fields of responses that name what a change has created.
const CREATED: [&str; 4] = ["ID", "member", "key", "leader"];

/// Where the lines of the audit log go.
pub trait AuditLog: Debug + Send + Sync {
    /// Appends an object with the time and these fields, which are JSON without the braces. It must
    /// not wait.
    fn append(&self, fields: &str);

    /// Whether the lines are not being written.
    fn is_behind(&self) -> bool;

    /// Whether changes are refused while it is behind.
    fn is_required(&self) -> bool;
}

/// Whether a request may change anything.
pub fn is_change(method: RpcMethod, request: &Bytes) -> bool {
    use RpcMethod::*;
    match method {
        Txn => {
            let mut writes = false;
            if let Some(txn) = accesses::decode(method, request) {
                accesses::visit(&txn, Response::Unknown, &mut |access| writes |= access.kind != Kind::Reads);
            }
            writes
        }
        Alarm => AlarmRequest::decode(request.clone()).is_ok_and(|alarm| alarm.action() != AlarmAction::Get),
        // Without a mode it only asks for the present one.
        ShardsAuto => !request.is_empty(),
        BackupRecords => {
            let Ok(request) = RecordsRequest::decode(request.clone()) else { return false };
            // A backup reports its progress twice a second.
            !matches!(Codec::from_bytes(request.change), None | Some(RecordChange::Report(..)))
        }
        MovingExchange => {
            let Ok(request) = ExchangeRequest::decode(request.clone()) else { return false };
            Exchange::from_bytes(request.exchange).is_some_and(|exchange| exchange.has_steps())
        }
        BackupTime | BackupFrame | BackupWriters | ScrubPass => false,
        Range | RangeStream | Watch | LeaseKeepAlive | LeaseTimeToLive | LeaseLeases | MemberList
        | Status | Hash | HashKv | Snapshot | AuthStatus | Authenticate | UserGet | UserList | RoleGet
        | RoleList | Leader | Observe | InspectMember | InspectRecord | ShardsList | ShardsReplicas
        | ShardsCut | ShardsIntents | ShardsSample | MovingState | LoadTraffic | LoadSizes | HealthCheck
        | HealthWatch => false,
        _ => true,
    }
}

/// Whether a method may be needed to free the disk. Its calls are logged, but are not refused while
/// the audit log is behind.
pub fn is_cure(method: RpcMethod) -> bool {
    matches!(method, RpcMethod::Compact | RpcMethod::Defragment | RpcMethod::Alarm | RpcMethod::MoveLeader)
}

/// The fields that describe a call, as JSON without the braces; `None` if it has changed nothing.
/// Without a response, they say what it may have changed.
pub fn describe(method: RpcMethod, request: &Bytes, response: Option<&Bytes>) -> Option<String> {
    let mut text = String::new();
    if let Some(request) = accesses::decode(method, request) {
        // A transaction may have very many changes, so each becomes text at once.
        accesses::visit(&request, response.map_or(Response::Unknown, Response::Encoded), &mut |access| {
            if let Some(change) = change(&access) {
                text += if text.is_empty() { r#""changes":["# } else { "," };
                text += &change.to_string();
            }
        });
        if text.is_empty() {
            return None;
        }
        text += "]";
    } else if is_change(method, request) {
        let types = descriptor(method);
        text = format!(r#""request":{}"#, Value::from(decoded(types.input(), request)?));
        let mut created = response.and_then(|response| decoded(types.output(), response)).unwrap_or_default();
        // The function `key` adds this suffix to the name of a field that is not UTF-8.
        created.retain(|name, _| CREATED.contains(&name.trim_end_matches("_base64")));
        if !created.is_empty() {
            text += &format!(r#","response":{}"#, Value::from(created));
        }
    } else {
        return None;
    }

    let (service, _) = method.names();
    // Only etcd's services begin each response with a header.
    let has_header = !service.starts_with("synod");
    if has_header
        && let Some(AnyResponse { header: Some(header) }) = accesses::decoded(response)
        && header.revision > 0
    {
        text += &format!(r#","revision":{}"#, header.revision);
    }
    Some(text)
}

/// The JSON object for a put or a deletion; `None` for a read, or a deletion of no keys.
fn change(access: &Access<'_>) -> Option<Value> {
    let operation = match access.kind {
        Kind::Puts => "put",
        Kind::Deletions if access.deleted != Some(0) => "delete",
        _ => return None,
    };
    let mut fields = Map::from_iter([("operation".to_owned(), operation.into()), key("key", access.key)]);
    if !access.end.is_empty() {
        let (name, end) = key("range_end", access.end);
        fields.insert(name, end);
    }
    if access.lease != 0 {
        fields.insert("lease".to_owned(), format!("{:x}", access.lease).into());
    }
    if let Some(deleted) = access.deleted {
        fields.insert("deleted".to_owned(), deleted.into());
    }
    Some(fields.into())
}

/// The name and the value of a field with a key: as text, or in base64 under another name if the
/// key is not UTF-8.
fn key(name: &str, bytes: &[u8]) -> (String, Value) {
    // No key is longer, but the end of a range may be.
    let bytes = &bytes[..bytes.len().min(KEY_BYTES_MAX)];
    match str::from_utf8(bytes) {
        Ok(text) => (name.to_owned(), text.into()),
        Err(_) => (format!("{name}_base64"), BASE64_STANDARD.encode(bytes).into()),
    }
}

/// The fields that a line shows of an encoded message; `None` if it is malformed.
fn decoded(kind: MessageDescriptor, bytes: &Bytes) -> Option<Map<String, Value>> {
    DynamicMessage::decode(kind, bytes.clone()).ok().as_ref().map(fields)
}

/// The fields of a message, without texts and bytes that are not among the [`TEXTS`].
fn fields(message: &DynamicMessage) -> Map<String, Value> {
    let kind = message.descriptor();
    // Protobuf does not send a field whose value is 0. But 0 is also the first value of an enum and
    // the rank of the first shard, so those fields are always shown.
    let counts = |field: &FieldDescriptor| {
        message.has_field(field) || field.kind().as_enum().is_some() || field.name() == "rank"
    };
    kind.fields().filter(counts).filter_map(|field| show_field(message, &field)).collect()
}

/// The name and the value of a field in a line, unless it stays out.
fn show_field(message: &DynamicMessage, field: &FieldDescriptor) -> Option<(String, Value)> {
    let name = field.name();
    let value = message.get_field(field);
    match (&*value, field.kind().as_enum()) {
        (Field::Bytes(bytes), _) => TEXTS.contains(&name).then(|| key(name, bytes)),
        (Field::EnumNumber(number), Some(kind)) => {
            let choice = kind.get_value(*number).map_or(json!(number), |choice| choice.name().into());
            Some((name.to_owned(), choice))
        }
        (value, _) => Some((name.to_owned(), plain(name, value)?)),
    }
}

/// The JSON for the value of the field `name`; `None` if it stays out of the line.
fn plain(name: &str, value: &Field) -> Option<Value> {
    Some(match value {
        Field::I64(id) if IDS.contains(&name) => format!("{id:x}").into(),
        Field::U64(id) if IDS.contains(&name) => format!("{id:x}").into(),
        Field::I64(number) => json!(number),
        Field::U64(number) => json!(number),
        Field::U32(number) => json!(number),
        Field::Bool(switch) => json!(switch),
        Field::String(text) if TEXTS.contains(&name) => {
            json!(text[..text.floor_char_boundary(KEY_BYTES_MAX)])
        }
        Field::Message(message) => fields(message).into(),
        Field::List(items) => items.iter().filter_map(|item| plain(name, item)).collect(),
        _ => return None,
    })
}
