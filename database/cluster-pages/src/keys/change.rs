//! Saves and deletes a key, only if it still has the revision that the visitor has seen.

use bytes::Bytes;
use serde_json::{Value, json};
use synod_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_api::etcdserverpb::request_op::Request as Operation;
use synod_api::etcdserverpb::response_op::Response as Outcome;
use synod_api::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use synod_client as client;
use synod_client::escape::unescape;
use synod_web::Error;
use tonic::Status;

use super::{Store, read_key};
use crate::errors::of_status;

impl Store {
    /// Saves the `value` of a request's body. If its field `escaped` is true, the text has escapes
    /// such as `\x00`. An existing key keeps its lease.
    pub(super) async fn save(&self, body: &Value) -> Result<Value, Error> {
        let (key, revision) = key_and_revision(body)?;
        let text =
            body["value"].as_str().ok_or_else(|| Error::bad("expected a value, which may be empty"))?;
        let value = if body["escaped"] == true { unescape(text).map_err(Error::bad)? } else { text.into() };
        let put = PutRequest {
            key: key.clone(),
            value: value.into(),
            ignore_lease: revision > 0,
            ..Default::default()
        };
        self.change(key, revision, Operation::RequestPut(put)).await
    }

    /// Deletes a key that the visitor has typed once more, as `confirm`.
    pub(super) async fn delete(&self, body: &Value) -> Result<Value, Error> {
        let (key, revision) = key_and_revision(body)?;
        if body["confirm"] != body["key"] {
            return Err(Error::bad("type the key once more to delete it"));
        }
        let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
        self.change(key, revision, Operation::RequestDeleteRange(delete)).await
    }

    /// Performs `operation` if `key` was last changed at `revision`, where 0 means that the key
    /// does not exist. Otherwise it fails with 409 and the key's present revision.
    async fn change(&self, key: Bytes, revision: i64, operation: Operation) -> Result<Value, Error> {
        let compare = Compare {
            key: key.clone(),
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let read = Operation::RequestRange(RangeRequest { key, keys_only: true, ..Default::default() });
        let request = TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp { request: Some(operation) }],
            failure: vec![RequestOp { request: Some(read) }],
        };
        let response = client::kv(self.channel.clone()).txn(request).await.map_err(error_of_change)?;
        let response = response.into_inner();
        if response.succeeded {
            return Ok(json!({"revision": response.header.map(|header| header.revision)}));
        }

        // The key's present revision, or 0 if it does not exist.
        let present = match response.responses.first().and_then(|outcome| outcome.response.as_ref()) {
            Some(Outcome::ResponseRange(range)) => range.kvs.first().map_or(0, |pair| pair.mod_revision),
            _ => 0,
        };
        let conflict = match (revision, present) {
            (_, 0) => "another client has deleted the key".to_owned(),
            (0, _) => "the key exists already".to_owned(),
            _ => format!("another client has changed the key at revision {present}"),
        };
        Err(Error::new(409, format!("{conflict}, so your change was not made")).with("revision", present))
    }
}

fn error_of_change(status: Status) -> Error {
    let mut error = of_status(status);
    if error.status == 503 {
        error.message += "; whether the change has happened is not known";
    }
    error
}

fn key_and_revision(body: &Value) -> Result<(Bytes, i64), Error> {
    let revision = body["if_revision"].as_i64().filter(|revision| *revision >= 0);
    let missing = || Error::bad("expected `if_revision`: the key's revision, or 0 for a new key");
    let key = read_key(body["key"].as_str())?;
    let revision = revision.ok_or_else(missing)?;
    Ok((key.into(), revision))
}
