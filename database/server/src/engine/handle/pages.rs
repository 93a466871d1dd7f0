//! Fetches all keys of a divided keyspace for a snapshot, or the latest changes of any keyspace for
//! a continuous backup. Both end at one view's revision.
//!
//! They come in *pages*. Each has a part of a *span*, a range of keys, and begins at a *cursor*,
//! the progress of that span's copy. A store notes a large deletion as one range at first, and
//! *writes it out* for each key later. A page can have only the second form.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_database::backup::PageOrder;
use synod_database::held_keys_of;
use synod_database::node::{Job, Reply};
use synod_database::shard_map::{ShardError, SpanSet};
use synod_datadir::StoreView;
use synod_storage::kv::Span;
use synod_storage::mvcc::{CopyCursor, CopyPage, Revision, StoreError};
use tokio::runtime::{Builder, Runtime};

use super::{MemberHandle, unexpected_reply};
use crate::member_api::RequestError;

/// A snapshot fails when no replica of a shard has given a page for this long.
const PATIENCE: Duration = Duration::from_secs(10);
/// It waits this long while a replica answers, but has yet to write out a large deletion.
const DELETION_PATIENCE: Duration = Duration::from_secs(300);
/// The approximate size of a page from an undivided store.
const PAGE_BYTES: usize = 2 << 20;
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A reader of the pages of all shards, each of which it returns both encoded and decoded. It
/// blocks, so it needs a thread of its own.
pub(crate) struct Pages {
    handle: MemberHandle,
    /// Lets this thread wait for the replica's replies.
    runtime: Runtime,
    /// The spans and cursors that are still to be fetched.
    order: PageOrder,
    /// The keys that are left out.
    lost: SpanSet,
    /// The revision from which the pages need the history.
    compacted: Revision,
    /// The last revision in the pages.
    revision: Revision,
    is_divided: bool,
    /// Whether it fetches only changes, for a continuous backup.
    is_continuous: bool,
}

impl Pages {
    /// The pages for a snapshot of a view, without the `lost` keys.
    pub fn new(handle: MemberHandle, view: &StoreView, lost: SpanSet) -> Result<Pages, RequestError> {
        let runtime = Builder::new_current_thread().build();
        let runtime =
            runtime.map_err(|error| RequestError::Internal(format!("cannot start a runtime: {error}")))?;
        let compacted = view.compacted();
        let revision = view.revision();
        let order = PageOrder::new(compacted, revision);
        let is_divided = held_keys_of(view)?.is_some();
        Ok(Pages { handle, runtime, order, lost, compacted, revision, is_divided, is_continuous: false })
    }

    /// The pages with the changes after a revision.
    pub fn of_changes(
        handle: MemberHandle,
        view: &StoreView,
        after: Revision,
    ) -> Result<Pages, RequestError> {
        let order = PageOrder::of_changes(after, view.revision());
        let pages = Pages::new(handle, view, SpanSet::default())?;
        // The first change that is needed has the revision `after + 1`. A compaction keeps the
        // changes at its own revision, so the history may be compacted up to there.
        Ok(Pages { order, compacted: after + 1, is_continuous: true, ..pages })
    }

    /// Makes the pages end early, but not within a revision. `page` is the last one fetched, and
    /// the revision in which the next one begins becomes the last. Returns that revision.
    pub fn end_soon(&mut self, page: &CopyPage) -> Revision {
        self.revision = self.revision.min(page.next.oldest_needed());
        self.order.end_with(self.revision);
        self.revision
    }

    /// The next page; `None` after the last one.
    pub fn fetch(&mut self) -> Result<Option<(Bytes, CopyPage)>, RequestError> {
        let Some((span, cursor)) = self.order.wanted().cloned() else { return Ok(None) };
        let began = Instant::now();
        loop {
            match self.ask(span.clone(), cursor.clone()) {
                Ok((bytes, page)) if page.next != page.cursor => {
                    self.order.advance(&page)?;
                    return Ok(Some((bytes, page)));
                }
                // A page does not advance past a large deletion until the store has written that
                // out for each key. An empty arm leads to another attempt.
                Ok(_) if began.elapsed() < DELETION_PATIENCE => {}
                Ok(_) => return Err(self.unreachable(&span)),
                Err(error) if self.is_divided && is_transient(&error) && began.elapsed() < PATIENCE => {}
                Err(error) => return Err(self.with_advice(error, &span)),
            }
            thread::sleep(RETRY_AFTER);
        }
    }

    /// One attempt at the page of `span` at `cursor`: from this member's store if the keyspace is
    /// undivided, and otherwise through the replica.
    fn ask(&self, span: Span, cursor: CopyCursor) -> Result<(Bytes, CopyPage), RequestError> {
        let bytes = if self.is_divided {
            self.page_of_shards(span, cursor)?
        } else {
            // Each page takes a new view, because an old one would never see a large deletion
            // written out.
            self.whole_view()?.copy_page(&span, &cursor, self.revision, PAGE_BYTES)?
        };
        let page = CopyPage::of(&bytes)?;
        Ok((bytes, page))
    }

    /// An encoded page of a divided keyspace. It ends where lost keys begin or end.
    fn page_of_shards(&self, mut span: Span, cursor: CopyCursor) -> Result<Bytes, RequestError> {
        let compacted = self.compacted;
        let until = self.revision;
        let first_lost = self.lost.spans().iter().find(|lost| lost.overlaps(&span));
        if let Some(lost) = first_lost {
            if lost.start <= span.start {
                // The span begins with lost keys, for which an empty page stands.
                return Ok(CopyPage::empty(&span.intersection(lost), &cursor, until));
            }
            span.end = Some(lost.start.clone());
        }

        let job = |id| Job::BackupPage { id, span, cursor, compacted, until };
        match self.runtime.block_on(self.handle.ask_replica(job))? {
            Reply::BackupPage { page, .. } => Ok(page?),
            _ => Err(unexpected_reply()),
        }
    }

    /// The newest view, which must have all keys.
    fn whole_view(&self) -> Result<Arc<StoreView>, RequestError> {
        let view = self.handle.shared.view()?;
        // The keyspace has just been divided, so the caller has to begin again.
        if held_keys_of(&*view)?.is_some() { Err(ShardError::MapChanged.into()) } else { Ok(view) }
    }

    /// The error with which a fetch of `span` gives up. For a snapshot of a divided keyspace, a
    /// transient error that has lasted is replaced by advice to the operator.
    fn with_advice(&self, error: RequestError, span: &Span) -> RequestError {
        if !self.is_divided || self.is_continuous {
            return error;
        }
        match error {
            RequestError::Store(StoreError::Compacted { .. }) => {
                let text = "the replicas have compacted the history that the snapshot needs. Try again at a \
                            member that is not behind, and read the snapshot without long pauses. If a \
                            shard's only copy has given up lost keys, compact the history first";
                RequestError::Refused(text.to_owned())
            }
            error if is_transient(&error) => self.unreachable(span),
            error => error,
        }
    }

    fn unreachable(&self, span: &Span) -> RequestError {
        RequestError::Refused(format!(
            "no replica gives the keys from \"{}\" on as of revision {}. Start a member that holds them, or \
             save the other shards with `synod snapshot save --without-lost-shards`. If \
             there is no leader, take the snapshot from a member with a lower revision",
            span.start.escape_ascii(),
            self.revision
        ))
    }
}

/// Whether another attempt may succeed, at the same replica or at another one.
fn is_transient(error: &RequestError) -> bool {
    matches!(error, RequestError::TooManyRequests | RequestError::Store(StoreError::Compacted { .. }))
        || *error == ShardError::Unreachable.into()
}
