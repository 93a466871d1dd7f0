//! Three session guarantees: monotonic reads, monotonic writes and writes follow reads. (The
//! fourth, read your writes, needs no more than the order of sessions: see `saturation`.)
//!
//! Terry, Demers, Petersen, Spreitzer, Theimer and Welch (1994) define the guarantees by the state
//! of servers. A history shows no servers, so here they are statements about reads. One assumption
//! is needed, without which no history could break them: versions of one key that one session wrote
//! are in that session's order. A value is *older* than a write if it is the initial value, or an
//! earlier write of the key by the same session.
//!
//! - **Monotonic reads**: no read returns something older than what its session has read of the key
//!   before.
//! - **Monotonic writes**: after a session has read a write, it reads nothing older than what the
//!   writer had written to *other* keys before. (For the same key that is monotonic reads.)
//! - **Writes follow reads**: a write *follows* what its session had read before, and what the
//!   sources of those reads follow in turn. Writes do not follow each other in a cycle (then
//!   causality is cyclic, and vice versa: a cycle of causality enters a session by a read and
//!   leaves it by a later write). No read returns something older than, or followed by, what a read
//!   of the key in its past returned. The results of earlier reads of the same session count only
//!   through the writes that they follow; the rest belongs to monotonic reads.
//!
//! A write without a response follows what its session wrote before, and nothing later follows it.
//! All follow from causal consistency, the first two also from PRAM, and none from another.
//!
//! # What it costs
//! The first two take one walk over the sessions. For the third each write needs, for each session
//! that wrote its key, a binary search for each session that read it: the number of operations
//! times the square of the number of sessions times a logarithm. It is much less if one session
//! writes a key, as in many systems.

use super::graph::{Clocks, Graph};
use super::known_orders::{KnownOrders, Observers};
use super::reads_from::NONE;
use crate::model::{Breach, Finding, Model};

/// The most pairs of a slot and a session that has reached it, each of some 64 bytes.
const PAIRS_MAX: usize = 1 << 22;

/// A read of something too old.
struct Older {
    /// The chain from the returned write, if there is one, to the read; each precedes the next.
    chain: Vec<u32>,
    newer: u32,
    how_known: String,
}

/// Decides one of the three.
pub(super) fn decide(model: Model, graph: &Graph<'_, '_>) -> Finding {
    let orders = KnownOrders::new(graph, Observers::Everybody);
    let found = match model {
        Model::MonotonicReads => Ok(monotonic_reads(graph)),
        Model::MonotonicWrites => Ok(first_returned(graph, |session| monotonic_writes(graph, session))),
        _ => writes_follow_reads(&orders),
    };
    match found {
        Ok(None) => Finding::Kept,
        Ok(Some(Older { chain, newer, how_known })) => orders.older(&chain, newer, &how_known).into(),
        Err(cycle) => cycle.into(),
    }
}

/// Looks for a breach in each session. Returns the one whose read returned first.
fn first_returned(graph: &Graph<'_, '_>, look: impl FnMut(&Vec<u32>) -> Option<Older>) -> Option<Older> {
    let returned = |older: &Older| older.chain.last().map(|&read| graph.trace.access(read).returned_rank);
    graph
        .chains
        .iter()
        .take_while(|_| graph.deadline.allows(graph.width()))
        .filter_map(look)
        .min_by_key(returned)
}

fn monotonic_reads(graph: &Graph<'_, '_>) -> Option<Older> {
    let reached = Reached::by_reads(graph);
    let older = |&read: &u32| {
        let (own, position) = (graph.chain_of[read as usize], graph.position[read as usize]);
        let (chain, newer) = reached.older(read, |chain| if chain == own { position } else { 0 })?;
        Some(Older { chain, newer, how_known: "its session had read before".to_owned() })
    };
    first_returned(graph, |session| session.iter().find_map(older))
}

fn monotonic_writes(graph: &Graph<'_, '_>, session: &[u32]) -> Option<Older> {
    // By chain: how many of its operations come before a write that was read, the key of that
    // write, and the read. The furthest, and the furthest of another key.
    let mut horizons = vec![[(0, NONE, NONE); 2]; graph.width()];
    for &read in session.iter().filter(|&&operation| !graph.is_write(operation)) {
        let key = graph.key(read);
        let source = graph.written_source(read);
        let slots =
            source.map_or_else(|| graph.slots_of(key), |source| &graph.slot_of[source as usize..][..1]);
        if !graph.deadline.allows(slots.len()) {
            return None;
        }
        let newer = slots.iter().find_map(|&slot| {
            let writes = graph.writes_of_slot(slot);
            let next = writes.partition_point(|&write| source.is_some_and(|source| write <= source));
            let newer = *writes.get(next)?;
            let horizon = horizons[graph.slot_chain[slot as usize] as usize];
            let (count, _, before) = horizon.into_iter().find(|&(_, other, _)| other != key)?;
            (graph.position[newer as usize] <= count).then_some((newer, before))
        });
        if let Some((newer, before)) = newer {
            let chain = source.into_iter().chain([newer, graph.source[before as usize], before, read]);
            let how_known = "the writer of something its session had read had written before".to_owned();
            return Some(Older { chain: chain.collect(), newer, how_known });
        }
        let parent = source.map_or(NONE, |source| graph.parent[source as usize]);
        if parent != NONE {
            let [furthest, of_another_key] = &mut horizons[graph.chain_of[parent as usize] as usize];
            let new = (graph.position[parent as usize], key, read);
            if new.0 > furthest.0 {
                let last = std::mem::replace(furthest, new);
                if last.1 != key {
                    *of_another_key = last;
                }
            } else if furthest.1 != key && new.0 > of_another_key.0 {
                *of_another_key = new;
            }
        }
    }
    None
}

/// Looks for a read of something older than what was read in its past.
///
/// # Errors
/// Writes follow each other in a cycle.
fn writes_follow_reads(orders: &KnownOrders<'_, '_, '_>) -> Result<Option<Older>, Breach> {
    let graph = orders.graph;
    let mut clocks = Clocks::new(graph);
    for operation in orders.topological()? {
        if !graph.deadline.allows(graph.width()) {
            return Ok(None);
        }
        for (before, _) in orders.before(operation, NONE) {
            clocks.raise(operation, before);
        }
    }
    let reached = Reached::by_reads(graph);
    let reached_before =
        |slot, operation| reached.furthest(slot, |chain| clocks.of(operation)[chain as usize]);
    // How far the write that a read returned follows the writes of its key.
    let mut followed = Reached::new(graph);
    for &read in graph.chains.iter().flatten() {
        let Some(source) = graph.written_source(read) else { continue };
        for &slot in graph.slots_of(graph.key(read)) {
            if let Some((furthest, _)) = reached_before(slot, source) {
                followed.add(slot, furthest, read);
            }
        }
        graph.is_too_wide.set(followed.pairs > PAIRS_MAX + graph.trace.len());
        if graph.limit().is_some() {
            return Ok(None);
        }
    }
    let older = |&read: &u32| {
        let own = graph.chain_of[read as usize];
        let past = |chain| clocks.of(read)[chain as usize];
        let of_others = |chain| if chain == own { 0 } else { past(chain) };
        let (chain, newer) = reached.older(read, of_others).or_else(|| {
            let source = graph.written_source(read)?;
            let slot = graph.slot_of[source as usize];
            let (furthest, before) = followed.furthest(slot, past)?;
            if furthest < 2 * graph.position[source as usize] {
                return None;
            }
            let newer = graph.source[before as usize];
            let (_, between) = reached_before(slot, newer)?;
            Some((vec![source, between, newer, before, read], newer))
        })?;
        let before = graph.trace.id(chain[chain.len() - 2]);
        Some(Older { chain, newer, how_known: format!("{before} had returned in its past") })
    };
    Ok(first_returned(graph, |session| session.iter().find_map(older)))
}

/// How far reads have reached into each slot.
struct Reached<'g, 't, 'h> {
    graph: &'g Graph<'t, 'h>,
    /// By slot, for each session: how far, in half positions, and by which read. A read that
    /// reached no further than an earlier one of its session is left out.
    slots: Vec<Vec<(u32, Vec<(u32, u32)>)>>,
    /// The number of sessions in all slots together.
    pairs: usize,
}

impl<'g, 't, 'h> Reached<'g, 't, 'h> {
    fn new(graph: &'g Graph<'t, 'h>) -> Self {
        Self { graph, slots: vec![Vec::new(); graph.slot_chain.len()], pairs: 0 }
    }

    /// Builds the relation from the writes that reads returned.
    fn by_reads(graph: &'g Graph<'t, 'h>) -> Self {
        let mut reached = Self::new(graph);
        for &read in graph.chains.iter().flatten() {
            for (slot, furthest) in
                graph.written_source(read).into_iter().flat_map(|source| graph.reach(source))
            {
                reached.add(slot, furthest, read);
            }
        }
        reached
    }

    /// Adds a read. They come session by session, each in its order.
    fn add(&mut self, slot: u32, furthest: u32, read: u32) {
        let sessions = &mut self.slots[slot as usize];
        let session = self.graph.chain_of[read as usize];
        match sessions.last_mut() {
            Some((last, reads)) if *last == session => {
                if reads.last().is_none_or(|&(before, _)| before < furthest) {
                    reads.push((furthest, read));
                }
            }
            _ => {
                sessions.push((session, vec![(furthest, read)]));
                self.pairs += 1;
            }
        }
    }

    /// The furthest that a slot was reached, and by which read, with so many operations of each
    /// chain in the past. After the deadline nothing is found.
    fn furthest(&self, slot: u32, past: impl Fn(u32) -> u32) -> Option<(u32, u32)> {
        let of_session = |(chain, reads): &(u32, Vec<(u32, u32)>)| {
            let seen = past(*chain);
            let count = reads.partition_point(|&(_, read)| self.graph.position[read as usize] <= seen);
            count.checked_sub(1).map(|last| reads[last])
        };
        let sessions = &self.slots[slot as usize];
        self.graph
            .deadline
            .allows(1 + sessions.len())
            .then(|| sessions.iter().filter_map(of_session).max())?
    }

    /// Whether the read returned something older than a read of its key in the past: the chain of
    /// operations that shows it, and the newer write.
    fn older(&self, read: u32, past: impl Fn(u32) -> u32) -> Option<(Vec<u32>, u32)> {
        let graph = self.graph;
        let source = graph.written_source(read);
        let (_, before) = match source {
            _ if graph.is_write(read) || graph.deadline.has_passed() => None,
            None => graph.slots_of(graph.key(read)).iter().find_map(|&slot| self.furthest(slot, &past)),
            Some(source) => self
                .furthest(graph.slot_of[source as usize], past)
                .filter(|&(furthest, _)| furthest > 2 * graph.position[source as usize]),
        }?;
        let newer = graph.source[before as usize];
        Some((source.into_iter().chain([newer, before, read]).collect(), newer))
    }
}
