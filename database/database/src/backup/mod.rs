//! The order of the pages in a snapshot of a divided keyspace, and in a continuous backup.
//!
//! No member has all keys, so such a snapshot is not a copy of one store. It has the shared state
//! of one member ([`View::shared_chunk`](synod_storage::mvcc::View::shared_chunk)), and then a copy
//! of each shard up to that member's revision, in the pages that new replicas get. The driver
//! fetches them with [`Job::BackupPage`](crate::node::Job::BackupPage).
//!
//! A page may be about less than the span that was asked for, if it cannot cross the end of a
//! shard. The rest of the span then continues from the same cursor. So shards may be split and
//! moved while a snapshot is taken, and a reader needs no map to see that no key is missing.
//!
//! A *span* is a range of keys, and a *cursor* is the progress of its copy. The submodules are
//! about continuous backups: the changes that a writer gets (`frame.rs`), and what the cluster
//! stores about each backup (`records.rs`) and its writer (`writers.rs`).

mod frame;
pub(crate) mod records;
mod writers;

use synod_storage::kv::Span;
use synod_storage::mvcc::{CopyCursor, CopyPage, Revision, StoreError};

#[doc(hidden)]
pub use self::frame::{Frame, Wanted};
#[doc(hidden)]
pub use self::records::{BACKUPS_MAX, Record, RecordChange};
#[doc(hidden)]
pub use self::writers::WriterState;

/// The pages of a snapshot that have yet to be fetched or read.
#[derive(Clone, Debug)]
pub struct PageOrder {
    /// The spans that are not complete, each with the cursor of its next page. It is a stack, with
    /// the lowest keys on top.
    left: Vec<(Span, CopyCursor)>,
    /// The revision up to which every span is copied.
    revision: Revision,
}

impl PageOrder {
    /// The order for a snapshot whose shared state is compacted at `compacted`, and is at
    /// `revision`.
    pub fn new(compacted: Revision, revision: Revision) -> PageOrder {
        PageOrder { left: vec![(Span::ALL, CopyCursor::new(compacted))], revision }
    }

    /// The order for the changes after the revision `after`, and up to `revision`.
    #[doc(hidden)]
    pub fn of_changes(after: Revision, revision: Revision) -> PageOrder {
        let mut left = Vec::new();
        if after < revision {
            left.push((Span::ALL, CopyCursor::after(after)));
        }
        PageOrder { left, revision }
    }

    /// Lowers the revision up to which the spans are copied. The cursor after the last page must
    /// not be beyond it.
    #[doc(hidden)]
    pub fn end_with(&mut self, revision: Revision) {
        self.revision = revision;
    }

    /// The span and the cursor of the next page; `None` after the last one.
    pub fn wanted(&self) -> Option<&(Span, CopyCursor)> {
        self.left.last()
    }

    /// Takes note of a page, so that [`PageOrder::wanted`] names the one after it.
    ///
    /// # Errors
    /// When it is not the next one.
    pub fn advance(&mut self, page: &CopyPage) -> Result<(), StoreError> {
        let fits = |(span, cursor): &mut (Span, CopyCursor)| {
            let begins_there = span.start == page.span.start && *cursor == page.cursor;
            begins_there && span.covers(&page.span) && !page.span.is_empty()
        };
        let Some((span, cursor)) = self.left.pop_if(fits) else {
            return Err(StoreError::Snapshot("a page is missing or out of order".to_owned()));
        };

        // If the page covers only the first part of the span, the rest waits until that part is
        // complete.
        if page.span != span
            && let Some(start) = page.span.end.clone()
        {
            self.left.push((Span { start, end: span.end }, cursor));
        }
        if page.next.complete_up_to() != Some(self.revision) {
            self.left.push((page.span.clone(), page.next.clone()));
        }
        Ok(())
    }
}
