//! The backup of a divided keyspace, and the loss of most of its voters.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_database::Survivor;
use synod_database::backup::PageOrder;
use synod_database::change::{Change, Envelope};
use synod_database::raft::{Configuration, EntryId};
use synod_database::replica::Replica;
use synod_machine::NodeId;
use synod_sim::Stream;
use synod_storage::kv::{MemoryKv, Span};
use synod_storage::mvcc::CopyPage;

use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::oracle::IN_MEMORY;

const PAGE_BYTES: usize = 2_000;

/// The pages of all shards as of one member's revision, from the `members` that hold them. `None`
/// if no running member has some shard with that history.
pub fn pages(view: &dyn Nodes, members: &[NodeId], at: &Replica<MemoryKv>) -> Option<Vec<Bytes>> {
    let (map, revision) = (at.shard_map(), at.revision());
    let (mut order, mut pages) = (PageOrder::new(at.compacted(), revision), Vec::new());
    let running =
        || members.iter().filter_map(|node| view.replica(*node)).filter(|it| it.revision() >= revision);
    while let Some((span, cursor)) = order.wanted().cloned() {
        let mut parts: BTreeMap<NodeId, Vec<Span>> = BTreeMap::new();
        for (keys, _) in map.iter().filter(|(keys, _)| cursor.next_key().is_none_or(|key| keys.contains(key)))
        {
            parts.entry(running().find(|it| it.held_keys().covers(&keys))?.node()).or_default().push(keys);
        }
        let read = |(node, parts): (&NodeId, &Vec<Span>)| {
            view.replica(*node)?.view().copy_part(&span, parts, &cursor, revision, PAGE_BYTES).ok()
        };
        let decode = |page: &Bytes| CopyPage::of(page).expect("the page was just made");
        let parts: Vec<Bytes> = parts.iter().map(read).collect::<Option<_>>()?;
        let bytes = match &parts[..] {
            [only] => only.clone(),
            _ => {
                CopyPage::merge(&Vec::from_iter(parts.iter().map(decode))).expect("the parts are of one page")
            }
        };
        // A source may have to write out a large deletion first.
        order
            .advance(&Some(decode(&bytes)).filter(|page| page.next != page.cursor)?)
            .expect("it is the next page");
        pages.push(bytes);
    }
    Some(pages)
}

/// The loss of half of the voters or more, and its remedy.
pub struct LostMajority {
    pub lost: Vec<NodeId>,
    /// The member that is forced, and the others that are left.
    pub forced: NodeId,
    pub survivors: BTreeMap<NodeId, Survivor>,
}

/// Draws such a loss. `None` unless it would leave every committed entry and a copy of every shard,
/// so that all checks go on as before.
pub fn lose_majority(view: &dyn Nodes, members: &[NodeId], draw: &mut Stream) -> Option<LostMajority> {
    let nodes: BTreeMap<NodeId, _> =
        members.iter().map(|id| Some((*id, view.node(*id)?.raft()))).collect::<Option<_>>()?;
    let leader = *nodes.values().find(|raft| raft.is_established())?;
    let (replica, all) = (view.replica(leader.id())?, Configuration::of(members.iter().copied()));
    let (map, mut tail) =
        (replica.shard_map(), leader.log().range(replica.point().index, leader.last_index()));
    let is_calm = map.is_divided()
        && map.shards.iter().all(|shard| shard.replicas == shard.target)
        && nodes.values().all(|raft| raft.term() == leader.term() && *raft.configuration() == all)
        && !tail.any(|entry| Envelope::of(entry).is_some_and(|it| matches!(it.change, Change::Shards(..))));
    let mut left = members.to_vec();
    draw.shuffle(&mut left);
    let lost = left.split_off(members.len() / 2);
    // A leader that is left could commit more with the last messages of the lost members.
    let forced = if left.contains(&leader.id()) { leader.id() } else { *left.first()? };
    let (raft, commit) = (nodes[&forced], leader.commit());
    let has_log = raft.durable_index() >= commit && raft.log().term(commit) == leader.log().term(commit);
    let keeps = |span: &Span, replicas: &BTreeSet<NodeId>| {
        let persisted = |id: &NodeId| {
            view.replica(*id).map(Replica::persisted_keys).filter(|it| it.1.covers(span)).map(|it| it.0)
        };
        // No truncation point can have passed the replica that is furthest.
        let furthest = replicas.iter().filter_map(persisted).chain([map.truncation, map.planned]).max();
        replicas.iter().any(|id| left.contains(id) && persisted(id) == furthest)
    };
    if !is_calm || !has_log || !map.iter().all(|(span, shard)| keeps(&span, &shard.replicas)) {
        return None;
    }
    let survivor = |id: &NodeId| {
        let (raft, store) = (nodes[id], view.replica(*id)?.view());
        let committed = EntryId { term: raft.log().term(raft.commit())?, index: raft.commit() };
        Some((*id, Survivor::of(&store, raft.term(), committed).expect(IN_MEMORY)?))
    };
    let survivors = left.iter().filter(|id| **id != forced).map(survivor).collect::<Option<_>>()?;
    Some(LostMajority { lost, forced, survivors })
}
