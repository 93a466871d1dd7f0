//! Output for keys: ranges, puts, deletions, transactions and watches.
//!
//! The formats are etcdctl's. `out.message` writes protobuf, and refuses a table.

use synod_api::etcdserverpb::response_op::Response;
use synod_api::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseOp, TxnResponse, WatchResponse,
};
use synod_api::mvccpb::{Event, KeyValue};
use synod_client::json::{self, Object};

use super::fields::Fields;
use super::{Answer, Columns, Format, Printer, Written};

pub fn key_value_json(kv: &KeyValue) -> String {
    Object::new()
        .bytes("key", &kv.key)
        .number("create_revision", kv.create_revision)
        .number("mod_revision", kv.mod_revision)
        .number("version", kv.version)
        .bytes("value", &kv.value)
        .number("lease", kv.lease)
        .finish()
}

/// Writes each key and its value on two lines.
fn write_keys<'k>(out: &mut Printer<'_>, keys: impl IntoIterator<Item = &'k KeyValue>) -> Written {
    for kv in keys {
        if !out.style.values_only {
            write_bytes(out, &kv.key)?;
        }
        write_bytes(out, &kv.value)?;
    }
    Ok(())
}

fn write_bytes(out: &mut Printer<'_>, bytes: &[u8]) -> Written {
    if out.style.is_hexadecimal {
        out.line(bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>())
    } else {
        out.bytes(&[bytes])
    }
}

impl Answer for RangeResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        match out.format {
            Format::Simple => write_keys(out, &self.kvs),
            Format::Fields => {
                let keys = Fields::new().header(self.header).keys("", &self.kvs);
                out.fields(keys.value("More", self.more).value("Count", self.count))
            }
            Format::Json => out.json(range_json(self)),
            _ => out.message(self),
        }
    }
}

fn range_json(range: &RangeResponse) -> Object {
    let keys = Object::with_header(range.header).list("kvs", range.kvs.iter().map(key_value_json));
    keys.switch("more", range.more).number("count", range.count)
}

impl Answer for PutResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        match out.format {
            Format::Simple => {
                out.line("OK")?;
                write_keys(out, &self.prev_kv)
            }
            Format::Fields => out.fields(Fields::new().header(self.header).keys("Prev", &self.prev_kv)),
            Format::Json => out.json(put_json(self)),
            _ => out.message(self),
        }
    }
}

fn put_json(put: &PutResponse) -> Object {
    Object::with_header(put.header).object("prev_kv", put.prev_kv.as_ref().map(key_value_json))
}

impl Answer for DeleteRangeResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let Self { header, deleted, prev_kvs } = self;
        match out.format {
            Format::Simple => {
                out.line(deleted)?;
                write_keys(out, prev_kvs)
            }
            Format::Fields => {
                out.fields(Fields::new().header(*header).value("Deleted", deleted).keys("Prev", prev_kvs))
            }
            Format::Json => out.json(delete_json(self)),
            _ => out.message(self),
        }
    }
}

fn delete_json(delete: &DeleteRangeResponse) -> Object {
    let previous = delete.prev_kvs.iter().map(key_value_json);
    Object::with_header(delete.header).number("deleted", delete.deleted).list("prev_kvs", previous)
}

impl Answer for TxnResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        match out.format {
            Format::Simple => out.line(if self.succeeded { "SUCCESS" } else { "FAILURE" })?,
            Format::Fields => {
                out.fields(Fields::new().header(self.header).value("Succeeded", self.succeeded))?
            }
            Format::Json => return out.json(txn_json(self)),
            _ => return out.message(self),
        }
        let is_simple = out.format == Format::Simple;
        for answer in &self.responses {
            if is_simple {
                out.line("")?;
            }
            match &answer.response {
                Some(Response::ResponseRange(range)) => range.write(out)?,
                Some(Response::ResponsePut(put)) => put.write(out)?,
                Some(Response::ResponseDeleteRange(delete)) => delete.write(out)?,
                Some(Response::ResponseTxn(nested)) => nested.write(out)?,
                None => out.line(if is_simple { "unexpected response" } else { "\"Unknown\" : \"\"" })?,
            }
        }
        Ok(())
    }
}

fn txn_json(txn: &TxnResponse) -> Object {
    let response = |answer: &ResponseOp| {
        let (name, json) = match &answer.response {
            Some(Response::ResponseRange(range)) => ("response_range", range_json(range)),
            Some(Response::ResponsePut(put)) => ("response_put", put_json(put)),
            Some(Response::ResponseDeleteRange(delete)) => ("response_delete_range", delete_json(delete)),
            Some(Response::ResponseTxn(nested)) => ("response_txn", txn_json(nested)),
            None => return r#"{"Response":null}"#.to_owned(),
        };
        format!(r#"{{"Response":{{"{name}":{}}}}}"#, json.finish())
    };
    let responses = txn.responses.iter().map(response);
    Object::with_header(txn.header).switch("succeeded", txn.succeeded).list("responses", responses)
}

pub fn event_type(event: &Event) -> &'static str {
    event.r#type().as_str_name()
}

/// Whether a response is a progress notification.
pub fn is_progress(answer: &WatchResponse) -> bool {
    answer.events.is_empty() && !answer.created && !answer.canceled && answer.compact_revision == 0
}

fn event_json(event: &Event) -> String {
    let now = event.kv.as_ref().map(key_value_json);
    let before = event.prev_kv.as_ref().map(key_value_json);
    Object::new().number("type", event.r#type).object("kv", now).object("prev_kv", before).finish()
}

impl Answer for WatchResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        match out.format {
            Format::Simple => self.events.iter().try_for_each(|event| {
                out.line(event_type(event))?;
                write_keys(out, event.prev_kv.iter().chain(&event.kv))
            }),
            Format::Fields => {
                out.fields(Fields::new().header(self.header).each(&self.events, |all, event| {
                    all.value("Type", event_type(event)).keys("Prev", &event.prev_kv).keys("", &event.kv)
                }))
            }
            Format::Json => {
                // Scripts for etcdctl 3.5 iterate over the list, and would fail on the null of 3.7.
                let is_null = self.events.is_empty() && out.style.columns == Columns::New;
                let events = json::list(self.events.iter().map(event_json));
                out.json(
                    Object::new()
                        .raw("Header", &Object::from_header(self.header).finish())
                        .raw("Events", if is_null { "null" } else { &events })
                        .number_always("CompactRevision", self.compact_revision)
                        .raw("Canceled", &self.canceled.to_string())
                        .raw("Created", &self.created.to_string())
                        .raw("CancelReason", &json::string(&self.cancel_reason)),
                )
            }
            _ => out.message(self),
        }
    }
}
