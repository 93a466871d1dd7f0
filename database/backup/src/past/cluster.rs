//! Reads the revisions that a cluster has not compacted. It needs only etcd's calls, and the
//! permission to read the keys.

use synod_api::etcdserverpb::RangeRequest;
use synod_api::mvccpb;
use synod_cli_support::Failure;
use synod_client::errors::COMPACTED;
use synod_client::moment::{Moment, TOO_EARLY, format_time, time_of};
use synod_client::{Client, call};
use synod_ctl::block_on;
use synod_storage::kv::successor;
use synod_storage::mvcc::{KeyRange, KeyValue, Revision};

const ADVICE: &str = "Add --from-backup with a continuous backup";
/// The size that a page aims at. A request can only limit the number of keys, so that limit is
/// estimated from the page before. It grows slowly and not far, because the next values may be much
/// larger.
const PAGE_BYTES: usize = 8 << 20;
const PAGE_KEYS_MIN: usize = 16;
const PAGE_KEYS_MAX: usize = 512;

/// A range of keys in a cluster, for reads at past revisions.
#[derive(Clone, Copy)]
pub struct Past<'a> {
    pub client: &'a Client,
    pub range: &'a KeyRange,
}

impl Past<'_> {
    /// The revision of a moment, or the newest one for `None`. Fails if the cluster has not reached
    /// it.
    pub async fn revision(self, moment: Option<Moment>) -> Result<Revision, Failure> {
        let Some(moment) = moment else { return self.probe(0).await };
        let revision = moment.revision(self.client).await.map_err(|failure| match &failure.message {
            Some(text) if text.contains(TOO_EARLY) => Failure::refused(format!("{text}. {ADVICE}")),
            _ => failure,
        })?;
        let newest = self.probe(0).await?;
        if revision > newest {
            return Err(Failure::refused(format!(
                "revision {revision} is in the future: the cluster has reached revision {newest}"
            )));
        }
        Ok(revision)
    }

    /// The oldest revision that can be read. No call of etcd's API returns it, so this bisects.
    pub async fn oldest(self) -> Result<Revision, Failure> {
        // The highest revision known to be compacted, and the lowest one known to be readable.
        let mut gone = 0;
        let mut kept = self.probe(0).await?;
        while kept - gone > 1 {
            // Revision 1 is tried first, because many clusters have compacted nothing.
            let middle = if gone == 0 { 1 } else { gone.midpoint(kept) };
            match self.probe(middle).await {
                Ok(_) => kept = middle,
                Err(failure) if failure.message.as_deref() == Some(COMPACTED) => gone = middle,
                Err(failure) => return Err(failure),
            }
        }
        Ok(kept)
    }

    /// The error for a compacted revision.
    pub async fn compacted(self, revision: Revision, oldest: Revision) -> Failure {
        let time =
            time_of(self.client, oldest).await.map(|millis| format!(" of about {}", format_time(millis)));
        Failure::refused(format!(
            "the cluster has compacted revision {revision}, and its history begins with revision {oldest}{}. \
             {ADVICE}",
            time.unwrap_or_default()
        ))
    }

    /// The keys at a revision, in pages. The iterator blocks, and ends after the first failure.
    pub fn pages(
        self,
        revision: Revision,
        keys_only: bool,
    ) -> impl Iterator<Item = Result<Vec<KeyValue>, Failure>> {
        let mut next = Some(RangeRequest {
            key: self.range.key.clone(),
            range_end: self.range.end.clone(),
            revision,
            keys_only,
            limit: PAGE_KEYS_MIN as i64,
            ..RangeRequest::default()
        });
        std::iter::from_fn(move || {
            let request = next.take()?;
            Some(block_on(self.page(request, &mut next)))
        })
    }

    /// Reads one page. If there are more keys, it leaves the request for them in `next`.
    async fn page(
        self,
        request: RangeRequest,
        next: &mut Option<RangeRequest>,
    ) -> Result<Vec<KeyValue>, Failure> {
        let page = match call!(self.client, Allowed, kv.range(request)).await {
            Err(failure) if failure.message.as_deref() == Some(COMPACTED) => {
                let oldest = self.oldest().await?;
                return Err(self.compacted(request.revision, oldest).await);
            }
            page => page?,
        };
        if page.more
            && let Some(last) = page.kvs.last()
        {
            let bytes: usize = page.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
            let fitting = (PAGE_BYTES * page.kvs.len() / bytes.max(1)).min(page.kvs.len() * 2);
            let limit = fitting.clamp(PAGE_KEYS_MIN, PAGE_KEYS_MAX);
            *next = Some(RangeRequest { key: successor(&last.key), limit: limit as i64, ..request });
        }
        Ok(page.kvs.into_iter().map(version_of).collect())
    }

    /// Tries the cheapest read at a revision, where 0 is the present. Returns the cluster's newest
    /// revision.
    async fn probe(self, revision: Revision) -> Result<Revision, Failure> {
        let request = RangeRequest {
            key: self.range.key.clone(),
            revision,
            count_only: true,
            ..RangeRequest::default()
        };
        let answer = call!(self.client, Allowed, kv.range(request)).await?;
        Ok(answer.header.unwrap_or_default().revision)
    }
}

/// The API's version of a key in the form of the store, which backups have too.
pub fn version_of(version: mvccpb::KeyValue) -> KeyValue {
    let mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease } = version;
    KeyValue { key, value, create_revision, mod_revision, version, lease }
}
