//! Lists keys, and reads a key's revisions and its lease.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use synod_api::authpb::permission::Type;
use synod_api::etcdserverpb::{
    AuthRoleGetRequest, AuthUserGetRequest, LeaseTimeToLiveRequest, RangeRequest, RangeResponse,
};
use synod_api::mvccpb::KeyValue;
use synod_client::escape::{as_text, escape, unescape};
use synod_client::{self as client, OPEN, prefix_end};
use synod_server::api::errors::COMPACTED;
use synod_web::{Error, File, Request};
use tonic::Status;

use super::{Store, read_key};
use crate::errors::{of_status, reason};

/// The most keys in one answer.
const KEYS_MAX: i64 = 200;
/// The most revisions in one answer.
const REVISIONS_MAX: usize = 10;
/// The page gets this much of a value. The whole value is a download.
const SHOWN_BYTES_MAX: usize = 64 << 10;
/// The longest wait for the leader, which alone knows a lease's remaining time.
const LEASE_TIME_MAX: Duration = Duration::from_secs(1);

impl Store {
    pub(super) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let request = RangeRequest { serializable: true, ..request };
        Ok(client::kv(self.channel.clone()).range(request).await?.into_inner())
    }

    /// A key at a revision; 0 is the newest.
    async fn get(&self, key: &Bytes, revision: i64) -> Result<Option<KeyValue>, Status> {
        let request = RangeRequest { key: key.clone(), revision, ..RangeRequest::default() };
        Ok(self.range(request).await?.kvs.pop())
    }

    /// The keys with `prefix` that follow `after`, without their values.
    pub(super) async fn list(&self, request: &Request) -> Result<Value, Error> {
        let bytes = |name| unescape(request.parameter(name).unwrap_or_default()).map_err(Error::bad);
        let prefix = bytes("prefix")?;
        let mut after = bytes("after")?;
        // A key is never empty, so this is the first key after `after` in any case.
        after.push(0);
        let key = Bytes::from(after.max(prefix.clone()));
        let range_end = prefix_end(&prefix);
        let limit = request.number("limit")?.unwrap_or(KEYS_MAX).clamp(1, KEYS_MAX);
        let page = RangeRequest { key, range_end, limit, keys_only: true, ..RangeRequest::default() };
        let found = self.range(page).await.map_err(of_status)?;

        // The number of all keys of the store, which is only counted if none was found.
        let mut in_all = None;
        if found.kvs.is_empty() {
            let all = RangeRequest {
                key: OPEN.into(),
                range_end: OPEN.into(),
                count_only: true,
                ..RangeRequest::default()
            };
            // The visitor may lack the permission to count them.
            in_all = self.range(all).await.ok().map(|all| all.count);
        }
        Ok(json!({
            "keys": found.kvs.iter().map(row).collect::<Value>(),
            "count": found.count,
            "more": found.more,
            "in_all": in_all,
            "revision": found.header.map(|header| header.revision),
            "member": self.member,
            "has_leader": self.has_leader,
        }))
    }

    /// The keys and prefixes that a user's roles may read. A search must lie within them. Without a
    /// user the list is empty.
    pub(super) async fn readable(&self, user: Option<String>) -> Result<Value, Error> {
        let Some(name) = user else { return Ok(json!([])) };
        let mut client = client::auth(self.channel.clone());
        let user = client.user_get(AuthUserGetRequest { name }).await.map_err(of_status)?.into_inner();
        let mut ranges = Vec::new();
        for role in user.roles {
            let role = client.role_get(AuthRoleGetRequest { role }).await.map_err(of_status)?.into_inner();
            for permission in role.perm.iter().filter(|permission| permission.perm_type() != Type::Write) {
                let is_prefix = prefix_end(&permission.key) == permission.range_end;
                ranges.push(json!({"key": escape(&permission.key), "prefix": is_prefix}));
            }
        }
        Ok(Value::Array(ranges))
    }

    /// A key's revisions, newest first, back to its creation. With the parameter `before`, only
    /// older ones. The field `end` of the answer says why the list ends.
    pub(super) async fn revisions(&self, request: &Request) -> Result<Value, Error> {
        let key = Bytes::from(read_key(request.parameter("key"))?);
        // The revision to read next. 0 is the newest, so `before` must not lead below 1.
        let mut at = request.number::<i64>("before")?.map_or(0, |before| before.max(2) - 1);
        let mut found: Vec<KeyValue> = Vec::new();
        let end = loop {
            match self.get(&key, at).await {
                Ok(Some(pair)) => found.push(pair),
                Ok(None) => break "created",
                Err(status) if status.message() == COMPACTED.text => break "compacted",
                Err(status) => return Err(of_status(status)),
            }
            match found.last() {
                // A read just before this change finds the key's previous version.
                Some(pair) if pair.version > 1 => at = pair.mod_revision - 1,
                _ => break "created",
            }
            if found.len() == REVISIONS_MAX {
                break "more";
            }
        };

        let is_first_page = request.parameter("before").is_none();
        let lease = match found.first() {
            Some(newest) if newest.lease != 0 && is_first_page => self.lease(newest.lease).await,
            _ => Value::Null,
        };
        Ok(json!({
            "key": escape(&key),
            "revisions": found.iter().map(revision).collect::<Value>(),
            "end": end,
            "lease": lease,
        }))
    }

    /// The times of a lease in seconds, or why they are unknown.
    async fn lease(&self, id: i64) -> Value {
        let mut client = client::lease(self.channel.clone());
        let asking = client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false });
        match tokio::time::timeout(LEASE_TIME_MAX, asking).await {
            Ok(Ok(lease)) => {
                json!({"remaining": lease.get_ref().ttl, "granted": lease.get_ref().granted_ttl})
            }
            Ok(Err(status)) => json!({"error": reason(&status)}),
            Err(_) => json!({"error": "the leader does not answer"}),
        }
    }

    /// The whole value of one revision.
    pub(super) async fn download(&self, request: &Request) -> Result<File, Error> {
        let key = Bytes::from(read_key(request.parameter("key"))?);
        let revision = request.number("revision")?.unwrap_or(0);
        let pair = self.get(&key, revision).await.map_err(of_status)?;
        let pair = pair.ok_or_else(|| Error::new(404, "the key does not exist at this revision"))?;
        let name = format!("value-{}.bin", pair.mod_revision);
        Ok(File { name, media_type: "application/octet-stream", content: pair.value })
    }
}

/// The id of a key's lease in hexadecimal, as etcdctl prints it. A number in JSON would lose its
/// last digits.
fn lease_id(pair: &KeyValue) -> Option<String> {
    (pair.lease != 0).then(|| format!("{:016x}", pair.lease))
}

/// A key in a list.
fn row(pair: &KeyValue) -> Value {
    json!({"key": escape(&pair.key), "revision": pair.mod_revision, "lease": lease_id(pair)})
}

/// One revision of a key, with the beginning of its value.
fn revision(pair: &KeyValue) -> Value {
    let shown_bytes = pair.value.len().min(SHOWN_BYTES_MAX);
    let (text, is_binary) = match as_text(&pair.value) {
        Some(text) => {
            let end = (0..=shown_bytes).rfind(|end| text.is_char_boundary(*end)).unwrap_or(0);
            (text[..end].to_owned(), false)
        }
        None => (escape(&pair.value[..shown_bytes]), true),
    };
    json!({
        "revision": pair.mod_revision,
        "created": pair.create_revision,
        "version": pair.version,
        "lease": lease_id(pair),
        "bytes": pair.value.len(),
        "text": text,
        "escaped": is_binary,
        "cut": shown_bytes < pair.value.len(),
    })
}
