//! Fetches the pages of a snapshot ([`backup`](crate::backup)) from the members that hold the keys.
//!
//! The shards are fetched one after the other, and all need the history since the same compacted
//! revision. So every member is asked to hold its sweep there, for as long as pages are fetched.

use std::time::Duration;

use synod_machine::RequestId;
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{CopyCursor, Revision, StoreError};

use super::calls::{Calls, Owner};
use crate::node::Reply;
use crate::replica::base::Base;
use crate::shard_map::ShardError;
use crate::shard_messages::{Request, Response, ShardMessage};

/// The revision that the members were last asked to keep, and when to ask them again.
#[derive(Default)]
pub(in crate::replica) struct Backups(Option<(Revision, Duration)>);

impl Backups {
    /// Fetches the page at a cursor, for the part of `span` that lies in its first shard.
    pub fn fetch<K: Kv>(
        &mut self,
        base: &Base<K>,
        calls: &mut Calls,
        id: RequestId,
        (span, cursor): (Span, CopyCursor),
        (compacted, until): (Revision, Revision),
    ) {
        let (Backups(asked), state) = (self, &base.state);
        if asked.is_none_or(|(revision, due)| revision != compacted || due <= state.now) {
            *asked = Some((compacted, state.now + state.config.sharding.report_every));
            for member in state.point.configuration.members() {
                calls.send(&state.config, member, ShardMessage::Pin(compacted));
            }
        }
        let rank = state.map.rank(&span.start);
        let request = Request::Copy { span: span.intersection(&state.map.span(rank)), cursor, until };
        // Without a leader the others may never apply this member's last entry, so none is named.
        calls.call_replicas(base, Owner::Backup(id), rank, Index(0), request);
    }
}

/// The reply for the driver, at a store of this revision.
pub(super) fn reply(revision: Revision, response: Option<Response>) -> Reply {
    let page = match response {
        Some(Response::Copy(page)) => Ok(page),
        Some(Response::Compacted(compacted)) => Err(StoreError::Compacted { requested: 0, compacted }),
        _ => return Reply::ShardError(ShardError::Unreachable),
    };
    Reply::BackupPage { revision, page }
}
