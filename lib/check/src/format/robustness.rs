//! Reads the reports of etcd's robustness tests.
//!
//! A report is a folder with one `client-N/operations.json` for each client. The file is a sequence
//! of JSON objects, each a whole operation: `ClientId`, the times `Call` and `Return` in
//! nanoseconds, the request as `Input` and the response as `Output`. They become the requests and
//! answers of an [`Object::Etcd`].
//!
//! - A put and a delete are recorded as transactions of one request, and get their names back.
//! - A response has no creation revisions, and in older reports no versions.
//! - A value of 20 bytes or more is recorded as its 32-bit FNV-1a hash, except in the request of a
//!   transaction. Here it is always the hash.
//! - After an `Error`, a request may take effect at any time, or never.
//! - Reads at old revisions, lease grants, compactions and defragmentations change no key and show
//!   no present value. They are counted and left out.

use std::collections::BTreeMap;
use std::io::BufRead;
use std::sync::Arc;

use super::cursor::{Cursor, shown};
use super::datum::Datum;
use super::entry::Entry;
use super::error::{Fault, Place, ReadError};
use super::event_order::EventOrder;
use super::header::Object;
use super::jepsen::find;
use super::json::{self, Layout};
use super::log::Log;
use super::record::{Kind, What};
use super::timestamp::Timestamp;
use super::{Format, encoding};
use crate::history::Client;
use crate::words::joined;

/// The length from which a value is recorded as a hash, in bytes.
const HASHED_FROM_BYTES: usize = 20;

/// The history in the `operations.json` files of one run of etcd's robustness tests.
#[derive(Debug, Default)]
pub struct EtcdReport {
    entries: Vec<Entry>,
    /// The name of the file in which each client was found.
    files: BTreeMap<u64, String>,
    /// The number of operations of each kind that is left out.
    left_out: BTreeMap<&'static str, usize>,
    /// The number of requests that can change the store, and the highest revision in a response.
    changes: u64,
    revision_max: u64,
    has_keys_only: bool,
}

/// Whether a text begins like a file of a report.
pub(super) fn is_its_file(trimmed: &[u8]) -> bool {
    let Some(inner) = trimmed.strip_prefix(b"{").map(<[u8]>::trim_ascii_start) else { return false };
    let has = |name: &str| find(inner, name.as_bytes()).is_some();
    let is_watch = inner.starts_with(b"\"Request\"") && has("\"WithPrefix\"");
    is_watch || has("\"ClientId\"") && has("\"Input\"") && has("\"Txn\"") && has("\"Revision\"")
}

/// Reads a report that is one text. Calls `count` for each record.
pub(super) fn read(cursor: Cursor<'_>, count: &mut dyn FnMut()) -> Result<Log, ReadError> {
    let mut report = EtcdReport::default();
    report.read(cursor, None, count)?;
    report.finish()
}

impl EtcdReport {
    /// Adds the operations of one file. Reports show its `name` beside each of its processes.
    ///
    /// # Errors
    /// The text is not an `operations.json`, or cannot be read.
    pub fn add(&mut self, name: &str, mut source: impl BufRead) -> Result<(), ReadError> {
        let text = encoding::in_utf_8(&mut source).map_err(ReadError::Source)?;
        self.read(Cursor::new(text), Some(name), &mut || {})
    }

    fn read(
        &mut self,
        mut cursor: Cursor<'_>,
        name: Option<&str>,
        count: &mut dyn FnMut(),
    ) -> Result<(), ReadError> {
        while Layout::Free.skip(&mut cursor)?.is_some() {
            let place = cursor.place();
            if cursor.ahead(2)?.starts_with(b"{:") || cursor.peek()? != Some(b'{') {
                return Err(cursor.unexpected(OPERATION));
            }
            let operation = json::read(&mut cursor, Layout::Free)?;
            let client = self.take(Fields { value: &operation, place })?;
            if let Some(name) = name {
                self.files.entry(client).or_insert_with(|| name.to_owned());
            }
            count();
            count();
        }
        Ok(())
    }

    /// Adds an operation, and returns its client.
    fn take(&mut self, operation: Fields<'_>) -> Result<u64, Fault> {
        let place = operation.place;
        if operation.has("Responses") {
            return Err(Fault::new(place, OPERATION, "a watch.json, whose events are not judged"));
        }
        if !operation.has("Input") {
            return Err(operation.fault(OPERATION));
        }
        let (input, output) = (operation.within("Input")?, operation.within("Output")?);
        let (client, call) = (operation.required("ClientId")?, operation.required("Call")?);
        let Some(request) = self.request(input)? else { return Ok(client) };
        let error = ["Error", "Err", "ClientError"].into_iter().filter_map(|name| output.get(name));
        let error = error.into_iter().find(|error| error.as_name() != Some("")).cloned();
        let is_lost = error.is_some() || output.flag("PartialResponse") || output.flag("Persisted");
        let (kind, value, end) = if is_lost {
            // Older reports give such an operation no real time of return.
            (Kind::Info, Datum::Nil, call.saturating_add(1))
        } else {
            self.revision_max = self.revision_max.max(output.required("Revision")?);
            (Kind::Ok, request.answer(input, output)?, operation.required("Return")?)
        };
        if end < call {
            return Err(Fault::new(place, "a \"Return\" after the \"Call\"", format!("{end} before {call}")));
        }
        self.entries.try_reserve(2).map_err(|_| Fault::no_memory(place))?;
        let id = Datum::list([Datum::Integer(self.entries.len() as i64)]);
        let function = Arc::<str>::from(request.function);
        for (kind, value, error, at) in
            [(Kind::Invoke, request.argument, None, call), (kind, value, error, end)]
        {
            let (process, function) = (number(client), Arc::clone(&function));
            let what = What::Client { process, kind, function, key: None, value, error };
            let time = Timestamp::read(&number(at));
            self.entries.push(Entry { place, time, index: None, id: Some(id.clone()), what });
        }
        Ok(client)
    }

    /// The request in an `Input`; `None` if it is left out.
    fn request(&mut self, input: Fields<'_>) -> Result<Option<Request>, Fault> {
        let kind = match input.text("Type")? {
            "range" if input.within("Range")?.number("Revision")? > 0 => "reads at old revisions",
            "leaseGrant" => "lease grants",
            "compact" => "compactions",
            "defragment" => "defragmentations",
            "range" => {
                self.has_keys_only |= input.within("Range")?.flag("KeysOnly");
                return Ok(Some(Request { function: "range", argument: range(input.within("Range")?)? }));
            }
            "leaseRevoke" => {
                self.changes += 1;
                let argument = Datum::map([("lease", input.within("LeaseRevoke")?.lease()?)]);
                return Ok(Some(Request { function: "revoke", argument }));
            }
            "txn" => {
                self.changes += 1;
                return transaction(input.within("Txn")?).map(Some);
            }
            other => {
                let expected = "a \"Type\": range, txn, leaseGrant, leaseRevoke, compact or defragment";
                return Err(Fault::new(input.place, expected, format!("`{}`", shown(other.as_bytes()))));
            }
        };
        *self.left_out.entry(kind).or_default() += 1;
        Ok(None)
    }

    /// The log of all files.
    ///
    /// # Errors
    /// The operations of a client contradict each other.
    pub fn finish(self) -> Result<Log, ReadError> {
        let mut log = EventOrder::new(Format::Json, self.entries)?.finish()?;
        log.header.object = Some(Object::Etcd);
        log.origin.notation = Some("etcd's robustness tests");
        // A new store is at revision 1.
        log.origin.gap = (self.revision_max > self.changes + 1).then(|| {
            format!(
                "the responses reach revision {}, and only {} of the requests can change the store. Other clients \
                 wrote too: check the operations.json of all clients together",
                self.revision_max, self.changes
            )
        });
        if !self.left_out.is_empty() {
            let kinds = self.left_out.iter().map(|(kind, count)| format!("{kind} ({count})"));
            log.remarks.push(format!("These requests are not judged: {}.", joined(kinds, ", ")));
        }
        if self.has_keys_only {
            log.remarks
                .push("A range of keys without values is judged by its count and its revision.".to_owned());
        }
        log.clients
            .extend(self.files.iter().map(|(&client, file)| (Client(client), format!("{client} in {file}"))));
        Ok(log)
    }
}

const OPERATION: &str =
    "an operation of etcd's robustness tests, {\"ClientId\":…,\"Input\":…}, as in an operations.json";

/// A request in the form of an [`Object::Etcd`].
struct Request {
    function: &'static str,
    argument: Datum,
}

impl Request {
    /// The answer in an `Output`.
    fn answer(&self, input: Fields<'_>, output: Fields<'_>) -> Result<Datum, Fault> {
        let mut members = match self.function {
            "range" => reply("range", output.within("Range")?, input.within("Range")?.flag("KeysOnly"))?,
            "revoke" => Vec::new(),
            function => {
                let response = output.within("Txn")?;
                let succeeded = !response.flag("Failure");
                let branch = if succeeded { "OperationsOnSuccess" } else { "OperationsOnFailure" };
                let (requests, results) = (input.within("Txn")?.list(branch)?, response.list("Results")?);
                if requests.len() != results.len() || function != "txn" && !succeeded {
                    return Err(
                        response.fault(&format!("{} \"Results\", one for each request", requests.len()))
                    );
                }
                let mut replies = Vec::new();
                for (request, result) in requests.into_iter().zip(results) {
                    let name = part(request)?.function;
                    replies.push((name, reply(name, result, false)?));
                }
                if function == "txn" {
                    let answers =
                        replies.into_iter().map(|(name, reply)| Datum::map([(name, Datum::map(reply))]));
                    vec![("succeeded", Datum::Bool(succeeded)), ("answers", Datum::List(answers.collect()))]
                } else {
                    replies.swap_remove(0).1
                }
            }
        };
        members.push(("revision", number(output.required("Revision")?)));
        Ok(Datum::map(members))
    }
}

fn transaction(txn: Fields<'_>) -> Result<Request, Fault> {
    let conditions = txn.list("Conditions")?;
    let (success, failure) = (txn.list("OperationsOnSuccess")?, txn.list("OperationsOnFailure")?);
    if let ([], [only], []) = (&conditions[..], &success[..], &failure[..])
        && let request @ Request { function: "put" | "delete", .. } = part(*only)?
    {
        return Ok(request);
    }
    let condition = |condition: Fields<'_>| {
        let operand = match condition.number("ExpectedVersion")? {
            0 => ("mod", number(condition.number("ExpectedRevision")?)),
            version => ("version", number(version)),
        };
        Ok(Datum::map([("key", Datum::text(condition.text("Key")?)), operand]))
    };
    let request = |request| part(request).map(|it| Datum::map([(it.function, it.argument)]));
    let argument = Datum::map([
        ("if", Datum::List(conditions.into_iter().map(condition).collect::<Result<_, Fault>>()?)),
        ("then", Datum::List(success.into_iter().map(request).collect::<Result<_, _>>()?)),
        ("else", Datum::List(failure.into_iter().map(request).collect::<Result<_, _>>()?)),
    ]);
    Ok(Request { function: "txn", argument })
}

/// A request within a transaction.
fn part(request: Fields<'_>) -> Result<Request, Fault> {
    let (function, argument) = match request.text("Type")? {
        "range-operation" => ("range", range(request.within("Range")?)?),
        "put-operation" => {
            let put = request.within("Put")?;
            (
                "put",
                Datum::map([
                    ("key", Datum::text(put.text("Key")?)),
                    ("value", put.value()?),
                    ("lease", put.lease()?),
                ]),
            )
        }
        "delete-operation" => {
            ("delete", Datum::map([("key", Datum::text(request.within("Delete")?.text("Key")?))]))
        }
        _ => return Err(request.fault("a \"Type\": range-operation, put-operation or delete-operation")),
    };
    Ok(Request { function, argument })
}

fn range(range: Fields<'_>) -> Result<Datum, Fault> {
    if !range.has("Start") {
        return Err(range.fault("a range with a \"Start\""));
    }
    Ok(Datum::map([
        ("key", Datum::text(range.text("Start")?)),
        ("end", Datum::text(range.text("End")?)),
        ("limit", number(range.number("Limit")?)),
        ("count_only", Datum::Bool(range.flag("KeysOnly"))),
    ]))
}

/// The members of the answer to a request with this name.
fn reply(name: &str, result: Fields<'_>, is_count_only: bool) -> Result<Vec<(&'static str, Datum)>, Fault> {
    let pair = |pair: Fields<'_>| {
        Ok(Datum::map([
            ("key", Datum::text(pair.text("Key")?)),
            ("value", pair.value()?),
            ("create", Datum::Nil),
            ("mod", number(pair.number("ModRevision")?)),
            ("version", pair.get("Version").cloned().unwrap_or_default()),
        ]))
    };
    Ok(match name {
        "range" => {
            let pairs = if is_count_only { Vec::new() } else { result.list("KVs")? };
            let pairs = pairs.into_iter().map(pair).collect::<Result<_, Fault>>()?;
            vec![("kvs", Datum::List(pairs)), ("count", number(result.number("Count")?))]
        }
        "delete" => vec![("deleted", number(result.number("Deleted")?))],
        _ => Vec::new(),
    })
}

fn number(number: u64) -> Datum {
    Datum::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

/// The fields of an object. As in Go, a missing field is 0, false or empty.
#[derive(Clone, Copy)]
struct Fields<'a> {
    value: &'a Datum,
    place: Place,
}

impl<'a> Fields<'a> {
    fn get(self, name: &str) -> Option<&'a Datum> {
        self.value.get(name).filter(|value| !value.is_nil())
    }

    fn has(self, name: &str) -> bool {
        self.value.get(name).is_some()
    }

    fn fault(self, expected: &str) -> Fault {
        Fault::new(
            self.place,
            expected,
            format!("`{}`", shown(json::Json(self.value).to_string().as_bytes())),
        )
    }

    /// The field with a name, which `read` understands if it is of this `kind`.
    fn field<T>(
        self,
        name: &str,
        kind: &str,
        missing: Option<T>,
        read: fn(&'a Datum) -> Option<T>,
    ) -> Result<T, Fault> {
        self.get(name).map_or(missing, read).ok_or_else(|| {
            let expected = format!("\"{name}\", {kind}");
            match self.get(name) {
                Some(value) => Self { value, ..self }.fault(&expected),
                None => Fault::new(self.place, expected, "none"),
            }
        })
    }

    fn within(self, name: &str) -> Result<Self, Fault> {
        let value = self.field(name, "an object", None, |value| value.as_map().map(|_| value))?;
        Ok(Self { value, ..self })
    }

    fn list(self, name: &str) -> Result<Vec<Self>, Fault> {
        let items = self.field(name, "a list", Some(&[][..]), Datum::as_list)?;
        Ok(items.iter().map(|value| Self { value, ..self }).collect())
    }

    fn text(self, name: &str) -> Result<&'a str, Fault> {
        self.field(name, "a string", Some(""), Datum::as_name)
    }

    fn number(self, name: &str) -> Result<u64, Fault> {
        self.field(name, "a whole number", Some(0), Datum::as_unsigned)
    }

    fn required(self, name: &str) -> Result<u64, Fault> {
        self.field(name, "a whole number", None, Datum::as_unsigned)
    }

    fn flag(self, name: &str) -> bool {
        self.get(name) == Some(&Datum::Bool(true))
    }

    fn lease(self) -> Result<Datum, Fault> {
        self.field("LeaseID", "a whole number", Some(0), Datum::as_integer).map(Datum::Integer)
    }

    /// The `Value`, or a text with its hash.
    fn value(self) -> Result<Datum, Fault> {
        if self.get("Value").is_none() {
            return Ok(Datum::text(""));
        }
        let value = self.within("Value")?;
        let fnv = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(16_777_619);
        let hash = match (value.number("Hash")?, value.text("Value")?) {
            (0, text) if text.len() < HASHED_FROM_BYTES => return Ok(Datum::text(text)),
            (0, text) => text.bytes().fold(2_166_136_261, fnv).into(),
            (hash, _) => hash,
        };
        Ok(Datum::text(format!("hash:{hash}")))
    }
}
