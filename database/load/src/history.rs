//! Records the requests and answers of clients, as a history for `synod check`.
//!
//! The store must have none of the keys at first, and all clients must share one clock.
//!
//! There are two kinds of histories. Puts and gets of single keys are recorded as operations of a
//! key-value store, where each key is checked by itself and the cluster may have other users.
//! Transactions and reads of several keys are recorded as etcd requests with complete answers. All
//! keys share one revision, so such a history records the initial revision, and no other client may
//! change the store meanwhile.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use synod_check::format::objects::{etcd_answer, etcd_request};
use synod_check::format::{Datum, Header, Kind, Object, Writer};
use synod_check::specification::key_value::{Answer, Reply, Request};

use crate::convert::signed;

/// The events of one or more clients.
#[derive(Clone, Debug)]
pub struct History {
    began: Instant,
    /// The store's revision at the beginning, if this is a history of etcd requests.
    initial_revision: Option<u64>,
    events: Vec<Event>,
}

/// The invocation or the completion of an operation.
#[derive(Clone, Debug)]
struct Event {
    /// The time since the history began.
    at: Duration,
    client: u64,
    kind: Kind,
    /// The name of the operation. A completion has an empty name and no key.
    function: &'static str,
    key: Option<Datum>,
    /// The argument of an invocation, or the result of a completion.
    value: Datum,
}

impl History {
    /// An empty history whose times count from now. Its clones share that clock. Without an initial
    /// revision it takes only puts and gets.
    pub fn new(initial_revision: Option<u64>) -> Self {
        Self { began: Instant::now(), initial_revision, events: Vec::new() }
    }

    /// Records that a client sends a request.
    pub(crate) fn invoke(&mut self, client: u64, request: &Request) {
        let (function, key, value) = match request {
            Request::Put { key, value, .. } if self.initial_revision.is_none() => {
                ("put", Some(key), text(value))
            }
            Request::Range { span, .. } if self.initial_revision.is_none() => {
                ("get", Some(&span.from), Datum::Nil)
            }
            _ => {
                let (function, value) = etcd_request(request);
                (function, None, value)
            }
        };
        let key = key.map(|key| key_number(key).map_or_else(|| text(key), Datum::Integer));
        self.events.push(Event { at: self.now(), client, kind: Kind::Invoke, function, key, value });
    }

    /// Records the answer, or `None` if the request has failed. A write without an answer may or
    /// may not have been executed, which is what `Kind::Info` says.
    pub(crate) fn complete(&mut self, client: u64, request: &Request, answer: Option<&Answer>) {
        let (kind, value) = match answer {
            None if request.may_change() => (Kind::Info, Datum::Nil),
            None => (Kind::Fail, Datum::Nil),
            Some(answer) if self.initial_revision.is_some() => (Kind::Ok, etcd_answer(answer)),
            Some(Answer { reply: Reply::Range { pairs, .. }, .. }) => {
                (Kind::Ok, pairs.first().map_or(Datum::Nil, |pair| text(&pair.value)))
            }
            Some(_) => (Kind::Ok, Datum::Nil),
        };
        self.events.push(Event { at: self.now(), client, kind, function: "", key: None, value });
    }

    /// The time for the next event. It is later than the last event's, however coarse the clock is.
    fn now(&self) -> Duration {
        let earliest = self.events.last().map_or(Duration::ZERO, |last| last.at + Duration::from_nanos(1));
        self.began.elapsed().max(earliest)
    }

    /// Merges the events of `clones` and writes them, with the header of this history. Its own
    /// events are not written. Returns the number of operations.
    pub fn write(&self, clones: Vec<History>, out: &mut dyn Write) -> io::Result<usize> {
        let mut events: Vec<Event> = clones.into_iter().flat_map(|history| history.events).collect();
        // At equal times invocations come first, so that the operations are concurrent.
        events.sort_by_key(|event| (event.at, event.kind != Kind::Invoke));

        let initial = |revision| Datum::map([("revision", Datum::Integer(signed(revision)))]);
        let header = Header {
            object: Some(if self.initial_revision.is_some() { Object::Etcd } else { Object::KeyValue }),
            initial: self.initial_revision.map(initial),
            source: Some(format!("synod bench {}", env!("CARGO_PKG_VERSION"))),
        };
        let mut writer = Writer::new(out, &header)?;
        for event in &events {
            writer.event(
                event.at,
                event.client,
                event.kind,
                event.function,
                event.key.as_ref(),
                &event.value,
            )?;
        }
        writer.finish()?;
        Ok(events.iter().filter(|event| event.kind == Kind::Invoke).count())
    }
}

/// The number after the last slash of a key. All keys have the same prefix, so it identifies the
/// key.
fn key_number(key: &[u8]) -> Option<i64> {
    let key = str::from_utf8(key).ok()?;
    let digits = key.rsplit('/').next()?;
    digits.parse().ok()
}

fn text(bytes: &[u8]) -> Datum {
    Datum::text(String::from_utf8_lossy(bytes))
}

#[cfg(test)]
mod tests {
    use synod_check::judge::{Models, Question, Worst, judge};
    use synod_check::linearizability::Effort;
    use synod_check::specification::key_value::Store;

    use super::*;

    /// Judges requests that ran one after the other, each from a client of its own.
    fn verdict(initial_revision: Option<u64>, operations: &[(&Request, Option<Answer>)]) -> Worst {
        let (empty, mut file) = (History::new(initial_revision), Vec::new());
        let mut history = empty.clone();
        for (client, (request, answer)) in (1..).zip(operations) {
            history.invoke(client, request);
            history.complete(client, request, answer.as_ref());
        }
        assert_eq!(empty.write(vec![history], &mut file).expect("written to memory"), operations.len());
        let log = synod_check::format::read(&file[..], |_| {}).expect("a valid history");
        let question =
            Question { models: Models::Usual, object: None, effort: Effort::default(), wants_order: false };
        judge(&log, &question).expect("a history of a store").worst()
    }

    fn put_at(revision: u64) -> Option<Answer> {
        Some(Answer { revision, reply: Reply::Put { previous: None } })
    }

    #[test]
    fn what_is_written_can_be_judged() {
        let (first, lost, get) = (Request::put("k/7", "1"), Request::put("k/7", "2"), Request::get("k/7"));
        let reading_after = |last: &Request| {
            let read = Some(Answer { revision: 3, reply: Store::default().execute(last).0.execute(&get).1 });
            verdict(None, &[(&first, put_at(2)), (&lost, None), (&get, read), (&get, None)])
        };
        assert_eq!(reading_after(&first), Worst::Kept, "the second put may not have happened");
        assert_eq!(reading_after(&lost), Worst::Kept, "or it may have");
        assert_eq!(reading_after(&get), Worst::Broken, "a written key cannot be missing");
    }

    #[test]
    fn requests_of_an_etcd_are_judged_by_their_revisions() {
        let (put, lost, get) = (Request::put("k", "1"), Request::delete("k"), Request::get("k"));
        let swap = Request::put_if_unchanged("k", 42, "2");
        let swapping_at = |revision| {
            let reply = Reply::Txn { succeeded: true, replies: vec![Reply::Put { previous: None }] };
            let swapped = Some(Answer { revision, reply });
            verdict(Some(41), &[(&put, put_at(42)), (&lost, None), (&swap, swapped), (&get, None)])
        };
        assert_eq!(swapping_at(43), Worst::Kept, "the deletion need not have happened");
        assert_eq!(swapping_at(44), Worst::Broken, "after the deletion the key has another revision");
    }
}
