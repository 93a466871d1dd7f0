//! Fetches the pages of a snapshot ([`backup`](crate::backup)) from the members that hold the keys.
//!
//! The shards are fetched one after the other, and all need the history since the same compacted
//! revision. So every member is asked to hold its sweep there, for as long as pages are fetched.

use std::time::Duration;

use synod_machine::{NodeId, Output, RequestId};
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{CopyCursor, KeyValue, RangeResponse, Revision, StoreError};

use super::calls::Owner;
use super::messages::{Request, Response, ShardMessage};
use crate::auth::AuthError;
use crate::shard_map::ShardError;
use crate::{Answer, Node, Replica, Reply};

/// The revision that the members were last asked to keep, and when to ask them again.
#[derive(Default)]
pub(super) struct Backups(Option<(Revision, Duration)>);

impl<K: Kv> Replica<K> {
    /// Fetches the page at a cursor, for the part of `span` that lies in its first shard.
    pub(super) fn fetch_backup_page(
        &mut self,
        id: RequestId,
        (span, cursor): (Span, CopyCursor),
        (compacted, until): (Revision, Revision),
    ) {
        let (now, Backups(asked)) = (self.sharding.now, &mut self.sharding.backups);
        if asked.is_none_or(|(revision, due)| revision != compacted || due <= now) {
            *asked = Some((compacted, now + self.sharding.config.report_every));
            let members: Vec<NodeId> = self.point.configuration.members().collect();
            members.into_iter().for_each(|member| self.send(member, ShardMessage::Pin(compacted)));
        }
        let rank = self.sharding.map.rank(&span.start);
        let request = Request::Copy { span: span.intersection(&self.sharding.map.span(rank)), cursor, until };
        // Without a leader the others may never apply this member's last entry, so none is named.
        self.call(Owner::Backup(id), self.sources(rank), Index(0), request);
    }

    pub(super) fn take_backup_page(&self, id: RequestId, response: Option<Response>, out: &mut Output<Node>) {
        let answer = match response {
            Some(Response::Copy(value)) => {
                let kvs = vec![KeyValue { value, ..KeyValue::default() }];
                Ok(Answer::Range(RangeResponse { kvs, ..RangeResponse::default() }))
            }
            Some(Response::Compacted(compacted)) => Err(StoreError::Compacted { requested: 0, compacted }),
            _ => return out.reply(id, Reply::Denied(AuthError::Shards(ShardError::Unreachable))),
        };
        out.reply(id, Reply::Read { revision: self.store.revision(), answer });
    }
}
