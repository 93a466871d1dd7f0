//! Groups the keys below a prefix by their next `/`, and adds up their sizes.
//!
//! These are the routes `keys/groups` and `keys/size` of the Keys page. Both do a bounded amount of
//! work for one request, and their answers say whether there is more.

use bytes::Bytes;
use serde_json::{Value, json};
use synod_api::etcdserverpb::RangeRequest;
use synod_client::escape::{escape, unescape};
use synod_client::prefix_end;
use synod_web::{Error, Request};

use super::Store;
use crate::errors::of_status;

/// The most groups in one answer.
const GROUPS_MAX: usize = 100;
/// The most pages of keys that are read for one answer. A page is one range request.
const PAGES_MAX: usize = 150;
/// The keys of a page in the search for groups.
const PAGE_KEYS: i64 = 200;
/// One answer about a size reads about this many bytes, in pages of about a quarter of that.
const MEASURED_BYTES: usize = 4 << 20;
/// The keys of the first page that is read for a size.
const FIRST_PAGE_KEYS: i64 = 4;
/// The most keys of a later one. Large values can follow small ones, so only this bounds the bytes
/// of a page.
const VALUE_PAGE_KEYS_MAX: i64 = 32;

/// The smallest possible key that follows `after` and is not below `prefix`. A key is never empty,
/// so an empty `after` skips none.
fn first_key(prefix: &[u8], after: &[u8]) -> Bytes {
    Bytes::from([after, &[0]].concat().max(prefix.to_vec()))
}

/// The beginning of a key up to the slash that ends its group, if it is in a group below `prefix`.
fn group_of(prefix: &[u8], key: &[u8]) -> Option<Vec<u8>> {
    let leading_slashes = key[prefix.len()..].iter().take_while(|byte| **byte == b'/').count();
    let name_start = prefix.len() + leading_slashes;
    let slash = key[name_start..].iter().position(|byte| *byte == b'/')?;
    Some(key[..=name_start + slash].to_vec())
}

/// The bytes of a parameter that is written with escapes; empty if it is missing.
fn parameter(request: &Request, name: &str) -> Result<Vec<u8>, Error> {
    unescape(request.parameter(name).unwrap_or_default()).map_err(Error::bad)
}

impl Store {
    /// The groups below `prefix` with their numbers of keys. Slashes that follow the prefix at once
    /// belong to the name of a group, so `/app/` is a group below the empty prefix.
    pub(super) async fn groups(&self, request: &Request) -> Result<Value, Error> {
        let prefix = parameter(request, "prefix")?;
        let range_end = prefix_end(&prefix);
        let mut key = first_key(&prefix, &[]);
        let mut groups = Vec::new();
        for _ in 0..PAGES_MAX {
            let page = RangeRequest {
                key,
                range_end: range_end.clone(),
                limit: PAGE_KEYS,
                keys_only: true,
                ..RangeRequest::default()
            };
            let page = self.range(page).await.map_err(of_status)?;

            // Only the first group of a page is taken. The next page begins behind all its keys.
            if let Some(group) = page.kvs.iter().find_map(|pair| group_of(&prefix, &pair.key)) {
                if groups.len() == GROUPS_MAX {
                    break;
                }
                let count = self.count_keys(&group).await?;
                groups.push(json!({"prefix": escape(&group), "count": count}));
                key = prefix_end(&group);
            } else if page.more
                && let Some(last) = page.kvs.last()
            {
                key = first_key(&prefix, &last.key);
            } else {
                return Ok(json!({"groups": groups, "more": false}));
            }
        }
        Ok(json!({"groups": groups, "more": true}))
    }

    async fn count_keys(&self, prefix: &[u8]) -> Result<i64, Error> {
        let all = RangeRequest {
            key: Bytes::copy_from_slice(prefix),
            range_end: prefix_end(prefix),
            count_only: true,
            ..RangeRequest::default()
        };
        Ok(self.range(all).await.map_err(of_status)?.count)
    }

    /// The bytes of the next keys and values with `prefix` that follow `after`, without history.
    /// The answer has the `after` for the next request, or null if no key is left.
    pub(super) async fn size(&self, request: &Request) -> Result<Value, Error> {
        let prefix = parameter(request, "prefix")?;
        let mut after = parameter(request, "after")?;
        let mut bytes = 0;
        let mut limit = FIRST_PAGE_KEYS;
        for _ in 0..PAGES_MAX {
            let key = first_key(&prefix, &after);
            let range_end = prefix_end(&prefix);
            let page = RangeRequest { key, range_end, limit, ..RangeRequest::default() };
            let page = self.range(page).await.map_err(of_status)?;
            let read: usize = page.kvs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
            bytes += read;

            match page.kvs.last() {
                Some(last) if page.more => after = last.key.to_vec(),
                _ => return Ok(json!({"bytes": bytes, "after": null})),
            }
            if bytes >= MEASURED_BYTES {
                break;
            }
            // The next page has twice as many keys if this one was small, and otherwise half.
            limit = if read < MEASURED_BYTES / 8 {
                (2 * limit).min(VALUE_PAGE_KEYS_MAX)
            } else {
                (limit / 2).max(1)
            };
        }
        Ok(json!({"bytes": bytes, "after": escape(&after)}))
    }
}
