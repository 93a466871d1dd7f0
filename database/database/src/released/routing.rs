//! The released ways for a driver to make and to recognize the jobs of a divided keyspace.

use synod_machine::RequestId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{CopyCursor, RangeRequest, Revision};

use super::types::{Done, Job};
use crate::{Consistency, Query, node};

pub use super::types::ROUTER;

/// The job that fetches the next page of a backup. The reply is that of a range with one key, whose
/// value is the page.
#[deprecated(note = "use `node::Job::BackupPage`")]
pub fn copy_job(id: RequestId, wanted: &(Span, CopyCursor), compacted: Revision, until: Revision) -> Job {
    let (span, cursor) = wanted.clone();
    node::Job::BackupPage { id, span, cursor, compacted, until }.into()
}

/// The job that answers a query which the driver's own view cannot.
#[deprecated(note = "use `node::Job::Read`")]
pub fn read_job(id: RequestId, query: Query, consistency: Consistency) -> Job {
    node::Job::Read { id, query, consistency }.into()
}

/// The job that answers the first page of a range which the driver's own view cannot.
#[deprecated(note = "use `node::Job::read_page`")]
pub fn page_job(id: RequestId, request: &RangeRequest, consistency: Consistency) -> Job {
    node::Job::read_page(id, request, consistency).into()
}

/// Whether a job carries only a few messages of other replicas, which are about single keys.
#[deprecated(note = "use `node::ShardMessages::are_quick`")]
pub fn is_quick(job: &Job) -> bool {
    matches!(job, Job::Snapshot { group: ROUTER, .. })
        && matches!(job.clone().into(), node::Job::ShardMessages { messages, .. } if messages.are_quick())
}

/// The sequence number of the proposal about which the replica has made this decision.
#[deprecated(note = "match on `node::Done::Decided`")]
pub fn decided_sequence(done: &Done) -> Option<u64> {
    match (done.group() == ROUTER).then(|| done.clone().into())? {
        node::Done::Decided { sequence, .. } => Some(sequence),
        _ => None,
    }
}
