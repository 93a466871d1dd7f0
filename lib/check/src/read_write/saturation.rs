//! Infers which operations must precede which from what reads returned, until nothing new follows.
//!
//! A read returned the last write of its key before it. So another write of the key in its past
//! also precedes the write that it returned (rule 1); if that one precedes it in turn, the read is
//! impossible. In one order for all sessions the converse holds too: a write that follows the
//! returned one also follows the read (rule 2).
//!
//! # The models
//! They differ in what is in the past of a read, and in which reads have to be right in one order:
//!
//! | model | the past, besides the session | right in one order |
//! |---|---|---|
//! | read your writes | nothing | each read |
//! | causal consistency | causality | each read |
//! | causal convergence | causality | each read, and one order of all writes fits all |
//! | PRAM | what its session's reads returned | the reads of each session |
//! | causal memory | causality | the reads of each session |
//! | sequential consistency | causality | all reads |
//!
//! For a single read, rule 1 needs no repetition. For causality that gives the bad patterns of
//! Bouajjani, Enea, Guerraoui and Hamza (POPL 2017, section 5), which are complete: CyclicCO,
//! WriteCOInitRead and WriteCORead for causal consistency, and for causal convergence also
//! CyclicCF, a cycle of causality and the *conflict order*, which is what rule 1 infers.
//!
//! For the reads of one session rule 1, repeated, is complete as well: taking the reads in order,
//! and before each what must precede it, yields an order in which each read is correct. This is the
//! argument behind CyclicHB and WriteHBInitRead of the same paper. It only needs a base order that
//! holds for every session. (Causal memory is defined with an order for each operation, of its past
//! only. The order for the last operation of a session serves for all of them.)
//!
//! For sequential consistency the rules are not complete, and a search follows (`sequential`).
//!
//! # What it costs
//! A pass walks all operations in topological order of what is known at first and raises their
//! vector clocks: the number of operations times that of sessions. An order inferred against that
//! order takes effect in the next pass. Passes are repeated until nothing changes, usually a few
//! times. Some histories need as many passes as they have writes, so there is a limit.

use super::graph::{Clocks, Graph};
use super::known_orders::{KnownOrders, Observers, Rule};
use super::reads_from::NONE;
use crate::groups::Groups;
use crate::linearizability::Effort;
use crate::model::{Breach, Finding, Model};

/// The most passes.
const PASSES_MAX: usize = 1_000;
/// The most inferred orders, besides some for each operation: 160 MB.
const INFERRED_MAX: usize = 1 << 23;
const INFERRED_PER_OPERATION: usize = 16;

/// The reads that one order must explain together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Together {
    /// Each read by itself.
    Each,
    /// Each read by itself, and the conflict order is collected.
    EachWithConflicts,
    /// The reads of one chain.
    Chain(u32),
    /// All reads.
    All,
}

/// Decides the models of the table, except sequential consistency.
pub(super) fn decide(model: Model, graph: &Graph<'_, '_>, effort: Effort<'_>) -> Finding {
    let decided = match model {
        Model::Pram | Model::CausalMemory => each_session(model, graph, effort),
        _ => each_read(model, graph).map_err(Finding::from),
    };
    decided.err().unwrap_or(Finding::Kept)
}

fn each_read(model: Model, graph: &Graph<'_, '_>) -> Result<(), Breach> {
    let observers = if model == Model::ReadYourWrites { Observers::Nobody } else { Observers::Everybody };
    let is_convergent = model == Model::CausalConvergence;
    let together = if is_convergent { Together::EachWithConflicts } else { Together::Each };
    let orders = KnownOrders::new(graph, observers);
    let order = orders.topological()?;
    let mut saturation = Saturation::new(orders, together);
    saturation.pass(&order, true)?;
    if is_convergent && !graph.deadline.has_passed() {
        saturation.orders.topological()?;
    }
    Ok(())
}

fn each_session(model: Model, graph: &Graph<'_, '_>, effort: Effort<'_>) -> Result<(), Finding> {
    let causal_order = KnownOrders::new(graph, Observers::Everybody).topological();
    let is_reader = |chain: &u32| {
        graph.chains[*chain as usize].iter().any(|&operation| graph.source[operation as usize] != NONE)
    };
    for chain in (0..graph.width() as u32).filter(is_reader).take_while(|_| !graph.is_too_wide.get()) {
        if effort.time.is_some_and(|time| time.is_over()) {
            let reason = format!("the time limit was reached after {chain} of {} sessions", graph.width());
            return Err(Finding::Unknown { reason });
        }
        let observers = if model == Model::Pram { Observers::Chain(chain) } else { Observers::Everybody };
        let orders = KnownOrders::new(graph, observers);
        // An order of all causes serves each session. Without one PRAM may be kept all the same.
        let own_order;
        let order = match &causal_order {
            Ok(order) => order,
            Err(_) => {
                own_order = orders.topological()?;
                &own_order
            }
        };
        if !Saturation::new(orders, Together::Chain(chain)).run(order)? {
            let reason = format!("nothing was certain after {PASSES_MAX} passes over the history");
            return Err(Finding::Unknown { reason });
        }
    }
    Ok(())
}

/// The required predecessors of each operation in one order for all sessions.
///
/// # Errors
/// There is no such order.
pub(super) fn one_order(graph: &Graph<'_, '_>) -> Result<Clocks, Breach> {
    let orders = KnownOrders::new(graph, Observers::Everybody);
    let order = orders.topological()?;
    let mut saturation = Saturation::new(orders, Together::All);
    // If a limit ends the inference, it is incomplete but correct.
    saturation.run(&order)?;
    Ok(saturation.clocks)
}

struct Saturation<'g, 't, 'h> {
    orders: KnownOrders<'g, 't, 'h>,
    together: Together,
    clocks: Clocks,
    /// With one order for all: the last readers of each version.
    last_readers: Option<Groups>,
}

impl<'g, 't, 'h> Saturation<'g, 't, 'h> {
    fn new(orders: KnownOrders<'g, 't, 'h>, together: Together) -> Self {
        let graph = orders.graph;
        let last_readers = (together == Together::All).then(|| graph.last_readers());
        Self { orders, together, clocks: Clocks::new(graph), last_readers }
    }

    /// Makes passes until nothing changes; returns whether that point was reached.
    fn run(&mut self, order: &[u32]) -> Result<bool, Breach> {
        for pass in 0..PASSES_MAX {
            if !self.pass(order, pass == 0)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Walks all operations once. Returns whether anything changed that affects an operation
    /// earlier in the order. In the first pass, clocks only reach what is already known. A pass
    /// that a limit cuts short is the last one.
    ///
    /// # Errors
    /// Some reads are impossible; the error is about the one that returned first.
    fn pass(&mut self, order: &[u32], is_first: bool) -> Result<bool, Breach> {
        let graph = self.orders.graph;
        let mut is_changed = false;
        let mut impossible: Option<(u32, u32)> = None;
        for &operation in order {
            if self.orders.inferred.len() > INFERRED_MAX + INFERRED_PER_OPERATION * order.len() {
                graph.is_too_wide.set(true);
            }
            let work = graph.width() * (1 + graph.slots_of(graph.key(operation)).len());
            if graph.is_too_wide.get() || !graph.deadline.allows(work) {
                is_changed = false;
                break;
            }
            for (before, _) in self.orders.before(operation, NONE) {
                is_changed |= self.clocks.raise(operation, before) && !is_first;
            }
            let is_observer = match self.together {
                Together::Chain(chain) => graph.chain_of[operation as usize] == chain,
                _ => true,
            };
            if is_observer && graph.source[operation as usize] != NONE {
                let (has_inferred, newer) = self.observe(operation);
                is_changed |= has_inferred;
                let returned = |read: u32| graph.trace.access(read).returned_rank;
                if let Some(newer) = newer
                    && impossible.is_none_or(|(first, _)| returned(operation) < returned(first))
                {
                    impossible = Some((operation, newer));
                }
            }
            if self.last_readers.is_some() && graph.is_write(operation) {
                is_changed |= self.overwrite(operation);
            }
        }
        impossible.map_or(Ok(is_changed), |(read, newer)| Err(self.breach(read, newer)))
    }

    /// Rule 1. Returns whether a clock changed, and a write that makes the read impossible.
    fn observe(&mut self, read: u32) -> (bool, Option<u32>) {
        let graph = self.orders.graph;
        let source = graph.written_source(read);
        let mut is_changed = false;
        for &slot in graph.slots_of(graph.key(read)) {
            let last = graph.last_in(slot, self.clocks.of(read));
            let Some(last) = last.filter(|&last| Some(last) != source) else { continue };
            let Some(source) = source.filter(|&source| !graph.has(self.clocks.of(last), source)) else {
                return (is_changed, Some(last));
            };
            if self.together == Together::Each || graph.has(self.clocks.of(source), last) {
                continue;
            }
            let rule = Rule::BeforeSource { read };
            if self.together == Together::EachWithConflicts {
                self.orders.infer(last, source, rule, 0);
            } else {
                self.orders.infer(last, source, rule, self.orders.inferred.len());
                is_changed |= self.clocks.raise(source, last);
            }
        }
        (is_changed, None)
    }

    /// Rule 2, for a write: the readers of the versions that it overwrites precede it. Returns
    /// whether its clock changed.
    fn overwrite(&mut self, write: u32) -> bool {
        let graph = self.orders.graph;
        let Some(last_readers) = &self.last_readers else { return false };
        let key = graph.key(write);
        let mut past = self.clocks.of(write).to_vec();
        // The write itself is the last of its own slot.
        past[graph.chain_of[write as usize] as usize] -= 1;
        let overwritten = graph.slots_of(key).iter().filter_map(|&slot| graph.last_in(slot, &past));
        let mut is_changed = false;
        for &read in
            overwritten.chain([graph.initial_version(key)]).flat_map(|version| last_readers.get(version))
        {
            // A read that follows the write will be found impossible by rule 1.
            if !graph.has(self.clocks.of(write), read) && !graph.has(self.clocks.of(read), write) {
                self.orders.infer(read, write, Rule::BeforeOverwrite, self.orders.inferred.len());
                is_changed |= self.clocks.raise(write, read);
            }
        }
        is_changed
    }

    /// The breach that a read returned something older than a write of its key in its past.
    fn breach(&self, read: u32, newer: u32) -> Breach {
        let graph = self.orders.graph;
        let trace = graph.trace;
        let source = graph.written_source(read);
        let chain: Vec<u32> = source.into_iter().chain([newer, read]).collect();
        if self.orders.observers == Observers::Nobody {
            return self.orders.older(&chain, newer, "its session had written before");
        }
        let (anomalies, place) = match self.together {
            Together::Each | Together::EachWithConflicts => {
                (["WriteCOInitRead", "WriteCORead"], "is in its past".to_owned())
            }
            Together::Chain(_) => {
                let client = trace.sessions[trace.access(read).session as usize];
                (["WriteHBInitRead", "CyclicHB"], format!("comes before it in any order for {client}"))
            }
            Together::All => {
                (["WriteHBInitRead", "CyclicHB"], "comes before it in any order for all".to_owned())
            }
        };
        let (id, newer) = (trace.id(read), trace.id(newer));
        let (of_key, value) = (trace.of_key(graph.key(read)), trace.value_text(trace.access(read).value));
        let sentence = match source {
            None => format!("{id} returned the first value{of_key}, {value}, though {newer} {place}"),
            Some(source) => format!(
                "{id} returned {value}{of_key}, which {} wrote, though {newer}, which comes after that, {place}",
                trace.id(source)
            ),
        };
        self.orders.breach(anomalies[usize::from(source.is_some())], sentence, &chain)
    }
}
