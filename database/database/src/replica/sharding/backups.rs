//! Fetches the pages of a snapshot ([`backup`](crate::backup)) from the members that hold the keys.
//!
//! The versions from before the compacted revision come first, shard after shard. The changes since
//! then come from a few members at once. Each is asked for all its shards together, because a page
//! costs its source a walk through all its changes, and their *parts* are merged into one page. If
//! one of these members fails, the first shard is fetched alone, from any of its replicas.
//!
//! All shards need the history since the same compacted revision. So every member is asked to hold
//! its sweep there (to *pin* that revision), for as long as pages are fetched.
//!
//! The driver's *cursor* says where a page begins: at a key while old versions are copied, and at a
//! change afterwards. The *rank* of a shard is its place in the map, in the order of keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::{NodeId, Output, RequestId};
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{CopyCursor, CopyPage, Revision, StoreError};

use super::calls::{Calls, Owner};
use crate::node::{Node, Reply};
use crate::replica::base::Base;
use crate::shard_map::messages::{Request, Response, ShardMessage};
use crate::shard_map::{ShardError, SpanSet};

/// The first keys of the shards of one page have at most this many bytes together.
const STARTS_BYTES_MAX: usize = 256 << 10;
/// The entry that a receiver has to apply before it answers: none. Without a leader, the others may
/// never apply this member's last entry.
const ANY_ENTRY: Index = Index(0);

#[derive(Default)]
pub(super) struct Backups {
    pinned: Option<Pinned>,
    /// The pages that come in parts, by the driver's requests.
    open: BTreeMap<RequestId, Gathering>,
}

/// The revision that the members were last asked to keep.
struct Pinned {
    revision: Revision,
    /// When to ask them again.
    due: Duration,
}

/// A page whose parts are being fetched.
struct Gathering {
    /// The request for the first shard alone, in case a part fails.
    fallback: Request,
    /// The rank of that shard.
    first_rank: usize,
    /// The number of all parts.
    awaited: usize,
    /// The parts so far; `None` for one that has failed.
    parts: Vec<Option<CopyPage>>,
}

impl Backups {
    /// Fetches the page at a cursor, for `span` or for its first shards. The arguments are those of
    /// [`Job::BackupPage`](crate::node::Job::BackupPage).
    pub fn fetch<K: Kv>(
        &mut self,
        base: &Base<K>,
        calls: &mut Calls,
        id: RequestId,
        span: Span,
        cursor: CopyCursor,
        compacted: Revision,
        until: Revision,
    ) {
        self.renew_pin(base, calls, compacted);

        let state = &base.state;
        let rank = state.map.rank(&span.start);
        let first =
            Request::Copy { span: span.intersection(&state.map.span(rank)), cursor: cursor.clone(), until };
        let Some((span, sources)) = sources_of(base, &span, &cursor) else {
            return ask_every_replica(base, calls, id, rank, first);
        };

        let gathering =
            Gathering { fallback: first, first_rank: rank, awaited: sources.len(), parts: Vec::new() };
        self.open.insert(id, gathering);
        for (member, ranks) in sources {
            let parts: SpanSet =
                ranks.into_iter().map(|rank| span.intersection(&state.map.span(rank))).collect();
            let request = Request::CopyParts { span: span.clone(), parts, cursor: cursor.clone(), until };
            calls.call(state, Owner::BackupPart(id), vec![member], ANY_ENTRY, request);
        }
    }

    /// Asks all members to pin the revision `compacted`, unless they were asked for it lately.
    fn renew_pin<K: Kv>(&mut self, base: &Base<K>, calls: &mut Calls, compacted: Revision) {
        let state = &base.state;
        let is_pinned =
            self.pinned.as_ref().is_some_and(|pinned| pinned.revision == compacted && state.now < pinned.due);
        if is_pinned {
            return;
        }
        let due = state.now + state.config.sharding.report_every;
        self.pinned = Some(Pinned { revision: compacted, due });
        for member in state.point.configuration.members() {
            calls.send(&state.config, member, ShardMessage::Pin(compacted));
        }
    }

    /// Takes one member's part of a page, and answers the driver after the last one.
    pub(super) fn take_part<K: Kv>(
        &mut self,
        base: &Base<K>,
        calls: &mut Calls,
        id: RequestId,
        response: Option<Response>,
        out: &mut Output<Node>,
    ) {
        let Some(mut gathering) = self.open.remove(&id) else { return };
        let page = if let Some(Response::Copy(page)) = response { Some(page) } else { None };
        let page = if gathering.awaited == 1 {
            // The only part is the whole page, and need not be decoded.
            page
        } else {
            gathering.parts.push(page.and_then(|page| CopyPage::of(&page).ok()));
            if gathering.parts.len() < gathering.awaited {
                self.open.insert(id, gathering);
                return;
            }
            let parts: Option<Vec<CopyPage>> = gathering.parts.into_iter().collect();
            parts.and_then(|parts| CopyPage::merge(&parts))
        };

        match page {
            Some(page) => out.reply(id, reply(base.state.store.revision(), Some(Response::Copy(page)))),
            None => {
                // The map may have changed meanwhile, so the rank may name another shard, or none.
                // It only says whom to ask, because the request has its own span.
                let rank = gathering.first_rank.min(base.state.map.shards.len() - 1);
                ask_every_replica(base, calls, id, rank, gathering.fallback);
            }
        }
    }
}

/// Sends a request to the replicas of a shard in turn. If this member holds the shard, it comes
/// first, but the others follow: its own copy may be damaged, or so new that it lacks the history.
fn ask_every_replica<K: Kv>(base: &Base<K>, calls: &mut Calls, id: RequestId, rank: usize, request: Request) {
    let Base { state, reports, .. } = base;
    let me = state.holdings.held().covers(&state.map.span(rank)).then_some(state.config.me);
    let members = me.into_iter().chain(reports.other_sources(state, rank)).collect();
    calls.call(state, Owner::Backup(id), members, ANY_ENTRY, request);
}

/// The span of a page over several shards, and the members to ask, each with the ranks of its
/// shards. `None` if the first shard has to be fetched alone: the page would have no second shard,
/// the cursor is beyond its span, or some shard lacks a source that knows requests for parts.
fn sources_of<K: Kv>(
    Base { state, reports, .. }: &Base<K>,
    span: &Span,
    cursor: &CopyCursor,
) -> Option<(Span, BTreeMap<NodeId, Vec<usize>>)> {
    let map = &state.map;
    let mut ranks = Vec::new();
    let mut bytes = 0;
    for rank in map.ranks(span) {
        bytes += map.shards[rank].start.len();
        if bytes > STARTS_BYTES_MAX {
            break;
        }
        ranks.push(rank);
    }
    let [_, .., last] = ranks[..] else { return None };
    let span = span.intersection(&Span { end: map.span(last).end, ..span.clone() });

    // Old versions come from the one shard at the cursor, and changes from all shards.
    let needed = match cursor.next_key().map(|key| key.max(&span.start)) {
        Some(key) if span.contains(key) => vec![map.rank(key)],
        Some(_) => return None,
        None => ranks,
    };

    // This shares the shards out among few members. It avoids none, and does not rotate its choice.
    let cover = reports.cover(state, needed.into_iter(), &BTreeSet::new(), 0);
    let has_each_a_source = cover.unassigned.is_empty();
    let do_all_know_parts = cover.shares.keys().all(|member| reports.knows_all_requests(state, *member));
    (has_each_a_source && do_all_know_parts).then_some((span, cover.shares))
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
