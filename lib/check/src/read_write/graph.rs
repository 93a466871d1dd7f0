//! The graph on which causality is defined: sessions as chains, and the reads-from relation.
//!
//! A chain is a session: its completed operations in order. A write without a response that some
//! read returned is a chain of its own, which begins after what its client had done before. It may
//! have taken effect late, so nothing that its client did afterwards follows it. A write without a
//! response that nobody read may never have happened and is left out.
//!
//! The past of an operation is a vector clock over the chains: for each chain, the length of its
//! prefix in the past. So the order of two operations is one comparison, and a clock has one number
//! per chain.

use std::cell::Cell;

use super::reads_from::{INITIAL, NONE};
use super::trace::Trace;
use crate::groups::Groups;
use crate::linearizability::Deadline;
use crate::model::Finding;

/// The most numbers in the clocks of one check: a gigabyte.
const CLOCK_NUMBERS_MAX: usize = 1 << 28;

/// The graph of a trace and the sources of its reads. Operations are named by their index in the
/// trace.
pub(super) struct Graph<'t, 'h> {
    pub(super) trace: &'t Trace<'h>,
    /// Every walk over the graph ends when this has passed; see [`Self::if_complete`].
    pub(super) deadline: &'t Deadline<'t>,
    /// Whether a walk has ended because it would have needed too much memory.
    pub(super) is_too_wide: Cell<bool>,
    pub(super) chains: Vec<Vec<u32>>,
    /// The chain of each operation; [`NONE`] if it is left out.
    pub(super) chain_of: Vec<u32>,
    /// The position of each operation in its chain, from 1.
    pub(super) position: Vec<u32>,
    /// The previous operation of the session.
    pub(super) parent: Vec<u32>,
    /// The source of each read: a write, or [`INITIAL`]. [`NONE`] for writes.
    pub(super) source: Vec<u32>,
    /// For each write, its slot: the numbered pair of its key and its chain.
    pub(super) slot_of: Vec<u32>,
    /// The writes of each slot, in the order of the chain.
    slot_writes: Groups,
    /// The slots of each key.
    slots_of_key: Groups,
    /// The chain of each slot.
    pub(super) slot_chain: Vec<u32>,
}

impl<'t, 'h> Graph<'t, 'h> {
    /// The graph in which reads have these sources; a read whose source is [`NONE`] is left out.
    ///
    /// # Errors
    /// The clocks would need too much memory; why, as a clause.
    pub(super) fn new(
        trace: &'t Trace<'h>,
        sources: &[u32],
        deadline: &'t Deadline<'t>,
    ) -> Result<Self, String> {
        let count = trace.len();
        let mut is_seen = vec![false; count];
        for &source in sources.iter().filter(|&&source| source < INITIAL) {
            is_seen[source as usize] = true;
        }
        let mut chains: Vec<Vec<u32>> = vec![Vec::new(); trace.sessions.len()];
        let mut graph = Self {
            trace,
            deadline,
            is_too_wide: Cell::new(false),
            chains: Vec::new(),
            chain_of: vec![NONE; count],
            position: vec![0; count],
            parent: vec![NONE; count],
            source: vec![NONE; count],
            slot_of: vec![NONE; count],
            slot_writes: Groups::default(),
            slots_of_key: Groups::default(),
            slot_chain: Vec::new(),
        };
        for (index, access) in trace.accesses.iter().enumerate() {
            let session = access.session as usize;
            let parent = chains[session].last().copied().unwrap_or(NONE);
            let chain = match (access.is_write, access.returned) {
                (true, None) if is_seen[index] => {
                    chains.push(Vec::new());
                    chains.len() - 1
                }
                (true, None) => continue,
                (false, _) if sources[index] == NONE => continue,
                _ => session,
            };
            chains[chain].push(index as u32);
            graph.chain_of[index] = chain as u32;
            graph.position[index] = chains[chain].len() as u32;
            graph.parent[index] = parent;
            if !access.is_write {
                graph.source[index] = sources[index];
            }
        }
        graph.chains = chains;
        if graph.width().saturating_mul(count) > CLOCK_NUMBERS_MAX {
            return Err(format!(
                "{count} operations in {} sessions need clocks of more than {CLOCK_NUMBERS_MAX} numbers",
                graph.width()
            ));
        }
        graph.number_slots();
        Ok(graph)
    }

    fn number_slots(&mut self) {
        let mut latest = vec![(NONE, NONE); self.trace.keys_count];
        let mut slot_keys = Vec::new();
        let mut pairs = Vec::new();
        for (chain, operations) in self.chains.iter().enumerate() {
            for &operation in operations {
                let access = self.trace.access(operation);
                if !access.is_write {
                    continue;
                }
                let latest = &mut latest[access.key as usize];
                if latest.0 != chain as u32 {
                    *latest = (chain as u32, slot_keys.len() as u32);
                    slot_keys.push(access.key);
                    self.slot_chain.push(chain as u32);
                }
                self.slot_of[operation as usize] = latest.1;
                pairs.push((latest.1, operation));
            }
        }
        self.slot_writes = Groups::new(slot_keys.len(), pairs.iter().copied());
        let slots = slot_keys.iter().enumerate().map(|(slot, &key)| (key, slot as u32));
        self.slots_of_key = Groups::new(self.trace.keys_count, slots);
    }

    /// The limit that has cut a walk short, if one has, as a clause.
    pub(super) fn limit(&self) -> Option<String> {
        let too_wide = || format!("the orders between {} sessions would need too much memory", self.width());
        self.is_too_wide.get().then(too_wide).or_else(|| self.deadline.reason())
    }

    /// The finding of some walks over the graph. One that was cut short can show that a model is
    /// broken, but not that it is kept.
    pub(super) fn if_complete(&self, finding: Finding) -> Finding {
        match (finding, self.limit()) {
            (Finding::Kept, Some(reason)) => Finding::Unknown { reason },
            (finding, _) => finding,
        }
    }

    /// Number of chains: of the numbers of a clock.
    pub(super) fn width(&self) -> usize {
        self.chains.len()
    }

    pub(super) fn slots_of(&self, key: u32) -> &[u32] {
        self.slots_of_key.get(key)
    }

    pub(super) fn writes_of_slot(&self, slot: u32) -> &[u32] {
        self.slot_writes.get(slot)
    }

    pub(super) fn key(&self, operation: u32) -> u32 {
        self.trace.access(operation).key
    }

    pub(super) fn is_write(&self, operation: u32) -> bool {
        self.trace.access(operation).is_write
    }

    /// How far the write reaches into the slots of its key, in half positions: a write of the slot
    /// is the same or earlier in the session if and only if twice its position is no greater. A
    /// write without a response also reaches beyond its session's earlier writes.
    pub(super) fn reach(&self, write: u32) -> impl Iterator<Item = (u32, u32)> + use<> {
        let index = write as usize;
        let own = (self.slot_of[index], 2 * self.position[index]);
        let parent = self.parent[index];
        let is_branch = self.position[index] == 1 && parent != NONE;
        let of_session = is_branch.then(|| {
            let chain = self.chain_of[parent as usize];
            let mut slots = self.slots_of(self.key(write)).iter().copied();
            let slot = slots.find(|&slot| self.slot_chain[slot as usize] == chain)?;
            Some((slot, 2 * self.position[parent as usize] + 1))
        });
        [Some(own), of_session.flatten()].into_iter().flatten()
    }

    /// The write that the read returned, if it is not the initial value.
    pub(super) fn written_source(&self, read: u32) -> Option<u32> {
        Some(self.source[read as usize]).filter(|&source| source < INITIAL)
    }

    /// The version that a read returned: a write, or for the initial value of a key a number beyond
    /// all operations. `None` for a write.
    pub(super) fn version_read(&self, read: u32) -> Option<u32> {
        match self.source[read as usize] {
            NONE => None,
            INITIAL => Some(self.initial_version(self.key(read))),
            write => Some(write),
        }
    }

    pub(super) fn initial_version(&self, key: u32) -> u32 {
        self.trace.len() as u32 + key
    }

    /// The last reader in each chain of each version; its other readers precede it.
    pub(super) fn last_readers(&self) -> Groups {
        let versions = self.trace.len() + self.trace.keys_count;
        let mut latest_chain = vec![NONE; versions];
        let mut readers = Vec::new();
        for (chain, operations) in self.chains.iter().enumerate() {
            for &read in operations.iter().rev() {
                if let Some(version) = self.version_read(read)
                    && std::mem::replace(&mut latest_chain[version as usize], chain as u32) != chain as u32
                {
                    readers.push((version, read));
                }
            }
        }
        Groups::new(versions, readers.iter().copied())
    }

    /// Whether a clock has the operation in its past.
    pub(super) fn has(&self, clock: &[u32], operation: u32) -> bool {
        clock[self.chain_of[operation as usize] as usize] >= self.position[operation as usize]
    }

    /// The last write of a slot in the past of a clock.
    pub(super) fn last_in(&self, slot: u32, clock: &[u32]) -> Option<u32> {
        let seen = clock[self.slot_chain[slot as usize] as usize];
        let writes = self.writes_of_slot(slot);
        let count = writes.partition_point(|&write| self.position[write as usize] <= seen);
        count.checked_sub(1).map(|last| writes[last])
    }
}

/// The vector clocks of all operations.
pub(super) struct Clocks {
    width: usize,
    numbers: Vec<u32>,
}

impl Clocks {
    /// Each operation has only itself in its past.
    pub(super) fn new(graph: &Graph<'_, '_>) -> Self {
        let width = graph.width();
        let mut numbers = vec![0; graph.trace.len() * width];
        for (chain, operations) in graph.chains.iter().enumerate() {
            for &operation in operations {
                numbers[operation as usize * width + chain] = graph.position[operation as usize];
            }
        }
        Self { width, numbers }
    }

    pub(super) fn of(&self, operation: u32) -> &[u32] {
        let from = operation as usize * self.width;
        &self.numbers[from..from + self.width]
    }

    /// Adds the past of one operation to that of another; whether that changed it.
    pub(super) fn raise(&mut self, operation: u32, to: u32) -> bool {
        let width = self.width;
        let row = |operation: u32| operation as usize * width..(operation as usize + 1) * width;
        let [own, other] = self.numbers.get_disjoint_mut([row(operation), row(to)]).expect("two operations");
        let mut is_changed = false;
        for (own, &number) in own.iter_mut().zip(&*other) {
            is_changed |= *own < number;
            *own = (*own).max(number);
        }
        is_changed
    }
}
