//! The invariants of the servers of a view, and of their answers to clients.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;

use synod_machine::{NodeId, RequestId};

use super::{Datum, Lsn, Server, Update};
use crate::BrokenInvariant;

#[allow(deprecated)]
pub use crate::released::view_node::update_propagation;

/// All updates that were committed or acknowledged so far. The checker has to keep them, because
/// servers drop old updates from their logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// The request whose update was committed at each position.
    committed: BTreeMap<Lsn, RequestId>,
    /// The updates that were acknowledged to clients. Two at one position mean that one of them was
    /// lost.
    acknowledged: BTreeSet<(Lsn, RequestId)>,
    /// The latest view in which a client was answered, and the server that answered.
    answered: Option<(u64, NodeId)>,
}

impl History {
    /// A server has committed the update of `request` at `lsn`: it must be the one that was
    /// committed or acknowledged at this position before.
    ///
    /// # Errors
    /// `no lost write`
    pub fn committed_at(&mut self, lsn: Lsn, request: RequestId) -> Result<(), BrokenInvariant> {
        let before = self.committed.insert(lsn, request);
        let replaced = before.filter(|before| *before != request);
        match replaced.or_else(|| self.acknowledged_beside(lsn, request)) {
            Some(lost) => Err(lost_write(lsn, lost, request)),
            None => Ok(()),
        }
    }

    /// An update was acknowledged to its client with this position.
    ///
    /// # Errors
    /// `no lost write`
    pub fn acknowledged(&mut self, lsn: Lsn, request: RequestId) -> Result<(), BrokenInvariant> {
        self.acknowledged.insert((lsn, request));
        let committed = self.committed.get(&lsn).copied().filter(|committed| *committed != request);
        match committed.or_else(|| self.acknowledged_beside(lsn, request)) {
            Some(other) => Err(lost_write(lsn, request, other)),
            None => Ok(()),
        }
    }

    /// Another request that was acknowledged at the position of this one.
    fn acknowledged_beside(&self, lsn: Lsn, request: RequestId) -> Option<RequestId> {
        let here = self.acknowledged.range((lsn, RequestId(0))..=(lsn, RequestId(u64::MAX)));
        here.map(|(_, other)| *other).find(|other| *other != request)
    }

    /// The server `node` has answered a client in `view`. No server of an earlier view may do so
    /// from then on: only one server at a time acts for all (Budhiraja et al. 1993, property Pb1).
    ///
    /// # Errors
    /// `one primary`
    pub fn answered(&mut self, node: NodeId, view: u64) -> Result<(), BrokenInvariant> {
        match self.answered {
            Some((later, other)) if later > view || (later == view && other != node) => {
                let sentence = format!(
                    "{node} answers a client in view {view}, after {other} has answered one in view {later}"
                );
                Err(BrokenInvariant::new("one primary", sentence))
            }
            _ => {
                self.answered = Some((view, node));
                Ok(())
            }
        }
    }

    /// Number of acknowledged updates.
    pub fn acknowledgements(&self) -> usize {
        self.acknowledged.len()
    }

    /// Number of acknowledged updates that were not committed at their position.
    pub fn lost(&self) -> usize {
        let is_lost = |(lsn, request): &&(Lsn, RequestId)| self.committed.get(lsn) != Some(request);
        self.acknowledged.iter().filter(is_lost).count()
    }
}

fn lost_write(lsn: Lsn, lost: RequestId, found: RequestId) -> BrokenInvariant {
    let sentence = format!(
        "expected the update of request {} at lsn {lsn:?}, where it was acknowledged or committed; found that of request {}",
        lost.0, found.0
    );
    BrokenInvariant::new("no lost write", sentence)
}

/// A server has no update that its upstream neighbour lacks (van Renesse and Schneider 2004,
/// section 3: *update propagation invariant*).
pub(crate) fn propagation<'a, K: Datum + 'a, V: Datum + 'a>(
    servers: impl Iterator<Item = (NodeId, &'a Server<K, V>)> + Clone,
) -> Result<(), BrokenInvariant> {
    for (id, server) in servers.clone() {
        let upstream = server.place().and_then(|place| place.upstream);
        let Some((above, upstream)) = servers.clone().find(|(other, _)| Some(*other) == upstream) else {
            continue;
        };
        // The two logs can be compared only once both servers have taken their places in one view.
        if upstream.place().is_none() || upstream.view().number != server.view().number {
            continue;
        }

        let last = server.log().last();
        let ours = server.log().get(last);
        let theirs = upstream.log().get(last);
        // An update that a log has dropped after its commit cannot be compared.
        let differs = ours.zip(theirs).is_some_and(|(ours, theirs)| ours != theirs);
        if last > upstream.log().last() || differs {
            let words = |update: Option<&Update<K, V>>| match update {
                Some(Update { key, value, .. }) => format!("{key:?}={value:?}"),
                None => "nothing".into(),
            };
            let ours = words(ours);
            let theirs = words(theirs);
            let sentence = format!(
                "{id} has {ours} at lsn {last:?}, and {above}, which it gets updates from, has {theirs}"
            );
            return Err(BrokenInvariant::new("update propagation", sentence));
        }
    }
    Ok(())
}
