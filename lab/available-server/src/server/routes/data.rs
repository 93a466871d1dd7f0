//! The routes of counters and sets, and the listing of keys.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode};
use hyper::body::Incoming;
use percent_encoding::percent_decode_str;
use synod_available::{Command, Reply, Update, total};

use super::{Problem, Response, Service, json, line, parse_key, parse_quorum, quorums};
use crate::protocol::{CONTEXT, Elements, Kind, Page, escape};

/// The keys in a page of a listing.
const PAGE_KEYS_DEFAULT: u16 = 1_000;
const PAGE_KEYS_MAX: u16 = 10_000;
/// A page ends early with this many bytes of keys, since many may be built at once.
const PAGE_BYTES_MAX: usize = 256 << 10;
/// It also ends after this time, since a rare prefix can make a node read all its keys.
const PAGE_TIME_MAX: Duration = Duration::from_secs(1);

impl Service {
    pub(super) async fn merging(
        &self,
        kind: Kind,
        name: &str,
        head: &Parts,
        body: Incoming,
    ) -> Result<Response, Problem> {
        let (key, (r, w)) = (parse_key(kind, name)?, quorums(head)?);
        if head.headers.contains_key(CONTEXT) {
            return Err(Problem::bad("counters and sets take no X-Context".to_owned()));
        }
        let (update, _room) = match head.method {
            Method::GET | Method::HEAD => return self.read_merged(kind, key, r).await,
            Method::DELETE => (Update::Clear, None),
            Method::POST => {
                let (body, room) = self.receive(body).await?;
                (parse_update(kind, &body)?, Some(room))
            }
            _ => return Err(Problem::method(head, "GET, HEAD, POST, DELETE")),
        };
        self.answer(&key, Command::Update { key: key.clone(), update, r, w }).await
    }

    async fn read_merged(&self, kind: Kind, key: Bytes, r: Option<u8>) -> Result<Response, Problem> {
        Ok(match self.call(Command::Get { key, r }).await? {
            Reply::Values { values, .. } if values.is_empty() => line(StatusCode::NOT_FOUND, "not found"),
            Reply::Values { values, .. } if kind == Kind::Counter => json(&total(&values)),
            Reply::Values { values, .. } => {
                json(&values.iter().map(|element| String::from_utf8_lossy(element)).collect::<BTreeSet<_>>())
            }
            other => return self.render(&[], other),
        })
    }

    pub(super) async fn list(&self, head: &Parts) -> Result<Response, Problem> {
        let (mut kind, mut prefix, mut after) = (Kind::Value, Bytes::new(), Bytes::new());
        let (mut limit, mut r) = (PAGE_KEYS_DEFAULT, None);
        // A prefix may be any bytes, which the usual parser would turn into text.
        for pair in head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let bad =
                |expected: &str| Problem::bad(format!("expected {expected} for {name}, found `{value}`"));
            match name {
                "prefix" => prefix = percent_decode_str(&value.replace('+', " ")).collect(),
                "kind" => {
                    kind =
                        clap::ValueEnum::from_str(value, false).map_err(|_| bad("value, counter or set"))?
                }
                "after" => {
                    after = URL_SAFE_NO_PAD.decode(value).map_err(|_| bad("the `next` of a page"))?.into()
                }
                "limit" => {
                    let parsed = value.parse().ok().filter(|limit| (1..=PAGE_KEYS_MAX).contains(limit));
                    limit = parsed.ok_or_else(|| bad(&format!("a number from 1 to {PAGE_KEYS_MAX}")))?;
                }
                "r" => r = parse_quorum(name, value)?,
                _ => {
                    let expected = "the parameter prefix, kind, after, limit or r";
                    return Err(Problem::bad(format!("expected {expected}, found `{name}`")));
                }
            }
        }
        let (began, mut keys) = (Instant::now(), Vec::new());
        loop {
            let command = Command::List { kind: kind.into(), prefix: prefix.clone(), after, limit, r };
            let (names, next) = match self.call(command).await? {
                Reply::Keys { names, next } => (names, next),
                other => return self.render(&[], other),
            };
            limit -= names.len() as u16;
            keys.extend(names.iter().map(|name| escape(name)));
            let has_room = limit > 0 && keys.iter().map(String::len).sum::<usize>() < PAGE_BYTES_MAX;
            match next {
                Some(next) if has_room && began.elapsed() < PAGE_TIME_MAX => after = next,
                next => return Ok(json(&Page { keys, next: next.map(|next| URL_SAFE_NO_PAD.encode(next)) })),
            }
        }
    }
}

fn parse_update(kind: Kind, body: &[u8]) -> Result<Update, Problem> {
    if kind == Kind::Counter {
        let amount = str::from_utf8(body).ok().and_then(|text| text.trim().parse().ok());
        let bad =
            || Problem::bad("expected a whole number of 64 bits as the body, such as 1 or -5".to_owned());
        return amount.map(Update::Add).ok_or_else(bad);
    }
    let bad =
        |problem: String| Problem::bad(format!(r#"expected {{"add": [TEXT], "remove": [TEXT]}}: {problem}"#));
    let Elements { add, remove } = serde_json::from_slice(body).map_err(|error| bad(error.to_string()))?;
    if add.is_empty() && remove.is_empty() {
        return Err(bad("it names no element".to_owned()));
    }
    let [add, remove] = [add, remove].map(|texts| texts.into_iter().map(Bytes::from).collect());
    Ok(Update::Elements { add, remove })
}
