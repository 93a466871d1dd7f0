//! Groups the keys below a prefix by their next `/`, and adds up their sizes.

use bytes::Bytes;
use serde_json::{Value, json};
use synod_api::etcdserverpb::RangeRequest;
use synod_client::escape::{escape, unescape};
use synod_client::prefix_end;
use synod_web::{Error, Request};

use super::Store;
use crate::errors::of_status;

/// The most groups in one answer, and the most pages of keys that are read in search of them.
const GROUPS_MAX: usize = 100;
const PAGES_MAX: usize = 150;
const PAGE_KEYS: i64 = 200;
/// One answer about a size reads about this many bytes, in pages of about a quarter of that.
const MEASURED_BYTES: usize = 4 << 20;
/// The keys of the first page of values, and the most keys of any such page. Large values can
/// follow small ones, so the latter bounds the bytes of a page.
const FIRST_PAGE_KEYS: i64 = 4;
const VALUE_PAGE_KEYS_MAX: i64 = 32;

/// The first key with `prefix` after `after`. A key is never empty.
fn first_key(prefix: &[u8], after: &[u8]) -> Bytes {
    Bytes::from([after, &[0]].concat().max(prefix.to_vec()))
}

fn parameter(request: &Request, name: &str) -> Result<Vec<u8>, Error> {
    unescape(request.parameter(name).unwrap_or_default()).map_err(Error::bad)
}

impl Store {
    /// The groups below `prefix` with their numbers of keys. Slashes that follow the prefix at once
    /// belong to the name of a group, so `/app/` is a group below the empty prefix.
    pub(super) async fn groups(&self, request: &Request) -> Result<Value, Error> {
        let prefix = parameter(request, "prefix")?;
        let group_of = |key: &[u8]| {
            let name = prefix.len() + key[prefix.len()..].iter().take_while(|byte| **byte == b'/').count();
            key[name..].iter().position(|byte| *byte == b'/').map(|slash| key[..=name + slash].to_vec())
        };
        let (mut key, range_end, mut groups) = (first_key(&prefix, &[]), prefix_end(&prefix), Vec::new());
        for _ in 0..PAGES_MAX {
            let (range_end, limit) = (range_end.clone(), PAGE_KEYS);
            let page = RangeRequest { key, range_end, limit, keys_only: true, ..RangeRequest::default() };
            let page = self.range(page).await.map_err(of_status)?;
            key = match (page.kvs.iter().find_map(|pair| group_of(&pair.key)), page.kvs.last()) {
                (Some(_), _) if groups.len() == GROUPS_MAX => break,
                (Some(group), _) => {
                    let (key, range_end) = (Bytes::from(group.clone()), prefix_end(&group));
                    let all = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
                    let count = self.range(all).await.map_err(of_status)?.count;
                    groups.push(json!({"prefix": escape(&group), "count": count}));
                    prefix_end(&group)
                }
                (None, Some(last)) if page.more => first_key(&prefix, &last.key),
                (None, _) => return Ok(json!({"groups": groups, "more": false})),
            };
        }
        Ok(json!({"groups": groups, "more": true}))
    }

    /// The bytes of the next keys and values with `prefix` that follow `after`, without history.
    pub(super) async fn size(&self, request: &Request) -> Result<Value, Error> {
        let (prefix, mut after) = (parameter(request, "prefix")?, parameter(request, "after")?);
        let (mut bytes, mut limit) = (0, FIRST_PAGE_KEYS);
        for _ in 0..PAGES_MAX {
            let (key, range_end) = (first_key(&prefix, &after), prefix_end(&prefix));
            let page = RangeRequest { key, range_end, limit, ..RangeRequest::default() };
            let page = self.range(page).await.map_err(of_status)?;
            let read: usize = page.kvs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
            bytes += read;
            let Some(last) = page.kvs.last().filter(|_| page.more) else {
                return Ok(json!({"bytes": bytes, "after": null}));
            };
            after = last.key.to_vec();
            if bytes >= MEASURED_BYTES {
                break;
            }
            limit = if read < MEASURED_BYTES / 8 {
                (2 * limit).min(VALUE_PAGE_KEYS_MAX)
            } else {
                (limit / 2).max(1)
            };
        }
        Ok(json!({"bytes": bytes, "after": escape(&after)}))
    }
}
