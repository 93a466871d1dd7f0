//! Searches for a set of operations, and an order of them, that explains some of their outputs.
//!
//! An [`OrderProblem`] says which operations there are, which have to be placed, whose outputs have
//! to be correct, and which must precede which. Any other output is free: the operation changes the
//! state as if it had the output that the specification gives it. All models of the module
//! [`super`] are reduced to such problems.
//!
//! # The search
//!
//! It explores *nodes*: how far each session has come, and the resulting state. What can follow
//! depends on nothing else, so no node is visited twice. A required read-only operation is placed
//! as soon as it is legal, which loses nothing.
//!
//! If all operations are required, the search goes depth first, and the operation that was invoked
//! first is tried first, since stores mostly follow real time. Otherwise the most promising node
//! is explored first. It has the most required operations, then the fewest that the next required
//! ones do not need, then the greatest progress in the order of invocations. Unneeded operations
//! matter, since a session cannot forget what it has seen, and must also see what the author of
//! each update had seen.
//!
//! # Operations without a response
//!
//! Such an operation may take effect at any time after what its session did before it, or never,
//! and its session does not wait for it. A few of them multiply the number of orders, so three more
//! rules apply to those that are *free*: not required, and tied to no other operation. Each is
//! justified by an exchange argument: an explanation that breaks the rule can be changed into one
//! that keeps it.
//!
//! 1. *Symmetry.* Of equal ones, the first takes effect first.
//! 2. *As late as possible.* A free operation is only followed by one that could not have preceded
//!    it: that one was not legal before, or led to another state. The exception is a read that
//!    follows at once. (This is partial order reduction, Godefroid 1996.) If the order of two free
//!    operations makes no difference, the first one comes first.
//! 3. *Dominance.* Of two ways to the same node, the one with fewer free operations dominates the
//!    other.
//!
//! # What it costs
//!
//! At worst one node for each combination of session positions and state. That is exponential in
//! the number of sessions, as the problems are NP-complete. [`Budget`] bounds steps, nodes and
//! time.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::hashing::FastMap;
use crate::linearizability::{Deadline, Effort};
use crate::model::Finding;
use crate::specification::{Effect, HistoryOf, Specification};

/// An operation that may be placed.
#[derive(Clone, Debug)]
pub(super) struct Member {
    /// The index of the operation in the history.
    pub index: usize,
    /// Its output has to be correct.
    pub is_visible: bool,
    /// It has to be placed.
    pub is_required: bool,
    /// Members that have to precede it, besides those of its session.
    pub before: Vec<usize>,
}

/// An order problem: operations of which some have to be placed.
#[derive(Clone, Debug, Default)]
pub(super) struct OrderProblem {
    pub members: Vec<Member>,
    /// The members of each session, in its order.
    pub chains: Vec<Vec<usize>>,
    /// Members without a response: the member, its session, and how many of the session's other
    /// members precede it.
    pub loose: Vec<(usize, usize, usize)>,
    /// Whether an operation may be placed without earlier ones of its session.
    pub may_skip: bool,
}

/// The result of a search.
pub(super) enum Found<T> {
    /// The placed operations in order, and the state after them.
    Order(Vec<usize>, T),
    /// No order exists. At the furthest node: how many required operations were placed, the next of
    /// each session, and the state.
    Nothing { placed: usize, stuck: Vec<usize>, state: T },
    /// A limit was reached, described as a clause.
    Limit(String),
}

/// The cost of all searches for one verdict.
pub(crate) struct Budget<'a> {
    effort: Effort<'a>,
    deadline: Deadline<'a>,
    pub steps: u64,
}

impl<'a> Budget<'a> {
    pub fn new(effort: Effort<'a>) -> Self {
        Self { effort, deadline: Deadline::new(effort.time), steps: 0 }
    }

    /// The limit that was reached, if one was, by a search that has visited this many nodes.
    pub fn limit(&self, nodes: usize) -> Option<String> {
        let limits = self.effort.limits;
        if self.steps > limits.steps_max {
            return Some(format!("the limit of {} steps was reached", limits.steps_max));
        }
        if nodes > limits.configurations_max {
            return Some(format!("more than {} nodes had to be visited", limits.configurations_max));
        }
        if nodes.is_multiple_of(NODES_PER_LOOK) { self.lateness() } else { None }
    }

    /// The limit that was reached, if one was, by a search that holds this many nodes with a
    /// number for each of `width` sessions. A node can cost work for each pair of sessions.
    pub fn limit_of_width(&self, nodes: usize, width: usize) -> Option<String> {
        if nodes.saturating_mul(width) > NUMBERS_MAX {
            return Some(too_wide(width));
        }
        if self.deadline.allows(width.saturating_mul(width)) { None } else { self.lateness() }
    }

    /// Reads the clock, and says if the time is over.
    pub fn lateness(&self) -> Option<String> {
        let time = self.effort.time.filter(|time| time.is_over())?;
        Some(format!("the time limit of {:?} was reached", time.time_max))
    }

    /// The finding about a model if no time is left for it.
    pub fn is_spent(effort: Effort<'a>) -> Option<Finding> {
        let time = effort.time.filter(|time| time.is_over())?;
        let reason =
            format!("the time limit of {:?} was reached before this model was checked", time.time_max);
        Some(Finding::Unknown { reason })
    }
}

/// Nodes between two reads of the clock.
const NODES_PER_LOOK: usize = 64;
/// The most numbers that a search holds for its sessions: 512 MB.
pub(super) const NUMBERS_MAX: usize = 1 << 27;

/// The reason for giving up at [`NUMBERS_MAX`].
pub(super) fn too_wide(sessions: usize) -> String {
    format!("a search over {sessions} sessions would need too much memory")
}

/// A node of the search.
#[derive(Clone)]
struct SearchNode<T> {
    /// How far each session has come.
    frontier: Box<[u32]>,
    /// Members that have been placed, of those with a bit.
    taken: Bits,
    state: T,
    /// The free member that was placed last, if nothing has observed it, and the state before it.
    unseen: Option<(usize, T)>,
    /// How many required members have been placed.
    required: usize,
    /// How many members have been placed.
    count: usize,
    /// The last step on the way here.
    trail: Option<usize>,
}

/// A set of numbers.
type Bits = Box<[u64]>;

fn has(bits: &[u64], number: usize) -> bool {
    bits[number / 64] >> (number % 64) & 1 == 1
}

fn put(bits: &mut [u64], number: usize) {
    bits[number / 64] |= 1 << (number % 64);
}

/// The priority of a node, greatest first: most required members, fewest unneeded ones, most
/// members, earliest invocation, earliest discovery.
type Rank = (usize, Reverse<usize>, usize, Reverse<usize>, Reverse<usize>);

/// A node without the parts that rules 2 and 3 concern.
type Core<T> = (Box<[u32]>, Bits, T);

struct Search<'a, 'b, S: Specification> {
    spec: &'a S,
    history: &'a HistoryOf<S>,
    problem: &'a OrderProblem,
    budget: &'a mut Budget<'b>,
    /// By member: its session and its position in it; `None` if it has no response.
    positions: Vec<Option<(usize, u32)>>,
    /// By member: its bit, if the frontier does not tell whether it has been placed.
    bits: Vec<Option<usize>>,
    /// The bits of free members.
    free: Bits,
    /// Whether all members with a response are required.
    is_complete: bool,
    required: usize,
    /// By required member: how far the sessions must have come before.
    needs: Vec<Option<Box<[u32]>>>,
    /// For each step that was made: the member, and the step before.
    trail: Vec<(usize, Option<usize>)>,
    /// For each core, the free members that had been placed, and the unseen one.
    visited: FastMap<Core<S::State>, Vec<(Bits, Option<(usize, S::State)>)>>,
    visits: usize,
    waiting: BTreeMap<Rank, SearchNode<S::State>>,
    /// How many nodes have ever waited.
    number: usize,
    furthest: Option<SearchNode<S::State>>,
    /// The limit that was reached among the successors of a node.
    limit: Option<String>,
}

/// A node is compared with so many others that differ only in free members.
const COMPARED_MAX: usize = 64;

impl OrderProblem {
    /// Looks for an order that begins in `state`.
    pub fn search<S: Specification>(
        &self,
        spec: &S,
        history: &HistoryOf<S>,
        state: S::State,
        budget: &mut Budget<'_>,
    ) -> Found<S::State> {
        // A model can need a search for each operation, each too short to look at the clock.
        if let Some(reason) = budget.lateness() {
            return Found::Limit(reason);
        }
        let mut positions = vec![None; self.members.len()];
        for (chain, members) in self.chains.iter().enumerate() {
            for (position, &member) in members.iter().enumerate() {
                positions[member] = Some((chain, position as u32));
            }
        }
        let mut is_tied = vec![false; self.members.len()];
        self.members.iter().flat_map(|member| &member.before).for_each(|&before| is_tied[before] = true);
        let mut bits = vec![None; self.members.len()];
        let needs_bit = |&member: &usize| positions[member].is_none() || (self.may_skip && is_tied[member]);
        let with_bit: Vec<usize> = (0..self.members.len()).filter(needs_bit).collect();
        let mut free: Bits = vec![0; with_bit.len().div_ceil(64)].into();
        for (bit, &member) in with_bit.iter().enumerate() {
            bits[member] = Some(bit);
            let Member { is_required, ref before, .. } = self.members[member];
            if positions[member].is_none() && !is_required && !is_tied[member] && before.is_empty() {
                put(&mut free, bit);
            }
        }
        let is_complete = self.chains.iter().flatten().all(|&member| self.members[member].is_required);
        let required = self.members.iter().filter(|member| member.is_required).count();
        let is_wide = required.saturating_mul(self.chains.len()) > NUMBERS_MAX / 8;
        let needs = if self.may_skip || is_complete || is_wide {
            vec![None; self.members.len()]
        } else {
            self.needs(&positions)
        };
        let first = SearchNode {
            frontier: vec![0; self.chains.len()].into(),
            taken: vec![0; free.len()].into(),
            state,
            unseen: None,
            required: 0,
            count: 0,
            trail: None,
        };
        let search = Search {
            spec,
            history,
            problem: self,
            budget,
            positions,
            bits,
            free,
            is_complete,
            required,
            needs,
            trail: Vec::new(),
            visited: FastMap::default(),
            visits: 0,
            waiting: BTreeMap::new(),
            number: 0,
            furthest: None,
            limit: None,
        };
        search.run(first)
    }

    /// How far all sessions must have come before each required member, as far as that is known. It
    /// only guides the search.
    fn needs(&self, positions: &[Option<(usize, u32)>]) -> Vec<Option<Box<[u32]>>> {
        let mut needs: Vec<Option<Box<[u32]>>> = vec![None; self.members.len()];
        let is_required =
            |chain: &&Vec<usize>| chain.first().is_some_and(|&member| self.members[member].is_required);
        for chain in self.chains.iter().filter(is_required) {
            let mut need = vec![0_u32; self.chains.len()];
            let mut left: Vec<usize> = Vec::new();
            for &member in chain {
                left.extend(&self.members[member].before);
                while let Some(other) = left.pop() {
                    let Some((chain, position)) = positions[other] else { continue };
                    let before = need[chain];
                    need[chain] = before.max(position + 1);
                    let new = &self.chains[chain][before as usize..need[chain] as usize];
                    left.extend(new.iter().flat_map(|&new| &self.members[new].before));
                }
                needs[member] = Some(need.clone().into());
            }
        }
        needs
    }
}

impl<S: Specification> Search<'_, '_, S> {
    fn run(mut self, first: SearchNode<S::State>) -> Found<S::State> {
        self.wait(first, 0);
        while let Some((_, node)) = self.waiting.pop_last() {
            if node.required == self.required {
                return Found::Order(self.order(node.trail), node.state);
            }
            // A depth-first search explores few of the nodes that it defers, so it visits them
            // late.
            if self.is_complete && !self.visit(&node) {
                continue;
            }
            if let Some(limit) = self.budget.limit(self.visits) {
                return Found::Limit(limit);
            }
            self.go_on(&node);
            if let Some(limit) = self.limit.take() {
                return Found::Limit(limit);
            }
            if self.furthest.as_ref().is_none_or(|furthest| furthest.required < node.required) {
                self.furthest = Some(node);
            }
        }
        let furthest = self.furthest.take().expect("the first node was looked at");
        let stuck = self.next_required(&furthest).map(|member| self.problem.members[member].index).collect();
        Found::Nothing { placed: furthest.required, stuck, state: furthest.state }
    }

    /// Notes a node; returns whether it is new and no visited one dominates it.
    fn visit(&mut self, node: &SearchNode<S::State>) -> bool {
        let part = |mask: fn(u64) -> u64| -> Bits {
            node.taken.iter().zip(&self.free).map(|(taken, free)| taken & mask(*free)).collect()
        };
        let (tied, free) = (part(|free| !free), part(|free| free));
        let known = self.visited.entry((node.frontier.clone(), tied, node.state.clone())).or_default();
        let is_dominated = known.iter().rev().take(COMPARED_MAX).any(|(fewer, unseen)| {
            (unseen.is_none() || *unseen == node.unseen)
                && fewer.iter().zip(&free).all(|(fewer, free)| fewer & !free == 0)
        });
        if !is_dominated {
            known.push((free, node.unseen.clone()));
            self.visits += 1;
        }
        !is_dominated
    }

    /// Adds a node, after the reads that are legal there. `order` says when its last operation was
    /// invoked.
    fn wait(&mut self, mut node: SearchNode<S::State>, order: usize) {
        self.take_reads(&mut node);
        if !self.is_complete && !self.visit(&node) {
            return;
        }
        self.number += 1;
        let rank = if self.is_complete {
            (self.number, Reverse(0), 0, Reverse(0), Reverse(0))
        } else {
            let superfluous = Reverse(self.superfluous(&node));
            (node.required, superfluous, node.count, Reverse(order), Reverse(self.number))
        };
        self.waiting.insert(rank, node);
    }

    /// How many placed operations the next required ones do not need.
    fn superfluous(&self, node: &SearchNode<S::State>) -> usize {
        let needs = self.next_required(node).filter_map(|member| self.needs[member].as_ref());
        let greater = |one: Box<[u32]>, other: Box<[u32]>| {
            one.iter().zip(other).map(|(one, other)| other.max(*one)).collect()
        };
        let Some(need) = needs.cloned().reduce(greater) else { return node.count - node.required };
        node.frontier.iter().zip(need).map(|(reached, need)| reached.saturating_sub(need) as usize).sum()
    }

    /// Whether the limits allow another node, beside `more` that do not wait yet.
    fn has_room(&mut self, more: usize) -> bool {
        if self.limit.is_none() {
            let nodes = self.visits + self.waiting.len() + more;
            self.limit = self.budget.limit_of_width(nodes, self.problem.chains.len());
        }
        self.limit.is_none()
    }

    /// Goes to all nodes one operation away.
    fn go_on(&mut self, node: &SearchNode<S::State>) {
        let problem = self.problem;
        let mut next = Vec::new();
        for (chain, members) in problem.chains.iter().enumerate() {
            for (position, &member) in members.iter().enumerate().skip(node.frontier[chain] as usize) {
                if !self.has_room(next.len()) {
                    return;
                }
                if let Some(mut after) = self.take(node, member)
                    && !self.could_come_before(node, member, &after.state)
                {
                    after.frontier[chain] = position as u32 + 1;
                    next.push((problem.members[member].index, after));
                }
                if !problem.may_skip || problem.members[member].is_required {
                    break;
                }
            }
        }
        for &(member, chain, before) in &problem.loose {
            if !self.has_room(next.len()) {
                return;
            }
            let reached = node.frontier[chain] as usize;
            let passes_over = problem.chains[chain].get(reached..before).unwrap_or_default();
            let may_pass = passes_over.is_empty()
                || (problem.may_skip && passes_over.iter().all(|&other| !problem.members[other].is_required));
            let is_free = self.is_free(member);
            if !may_pass || self.is_placed(node, member) || (is_free && self.has_twin_before(node, member)) {
                continue;
            }
            let Some(mut after) = self.take(node, member) else { continue };
            let is_before = node.unseen.as_ref().is_some_and(|(last, _)| *last > member);
            if (is_free && after.state == node.state)
                || (is_before && self.could_come_before(node, member, &after.state))
            {
                continue;
            }
            after.unseen = is_free.then(|| (member, node.state.clone()));
            after.frontier[chain] = reached.max(before) as u32;
            // These come after all answered operations.
            next.push((self.history.len() + problem.members[member].index, after));
        }
        // A depth-first search first explores the node that was added last.
        next.sort_by_key(|(order, _)| Reverse(*order));
        for (order, after) in next {
            if !self.has_room(0) {
                return;
            }
            self.wait(after, order);
        }
    }

    fn is_free(&self, member: usize) -> bool {
        self.bits[member].is_some_and(|bit| has(&self.free, bit))
    }

    /// Rule 1.
    fn has_twin_before(&self, node: &SearchNode<S::State>, member: usize) -> bool {
        let input = |member: usize| &self.history.operations()[self.problem.members[member].index].input;
        self.problem.loose.iter().take_while(|(other, ..)| *other < member).any(|&(other, chain, before)| {
            self.is_free(other)
                && node.frontier[chain] as usize >= before
                && !self.is_placed(node, other)
                && input(other) == input(member)
        })
    }

    /// Rule 2: whether a member that leads to `state` could also have preceded the unseen one.
    fn could_come_before(&mut self, node: &SearchNode<S::State>, member: usize, state: &S::State) -> bool {
        let Some((last, before)) = &node.unseen else { return false };
        let between = self.step(before, member);
        between.is_some_and(|between| self.step(&between, *last).is_some_and(|after| after == *state))
    }

    /// Places all required read-only operations that are legal.
    fn take_reads(&mut self, node: &mut SearchNode<S::State>) {
        let problem = self.problem;
        for (chain, members) in problem.chains.iter().enumerate() {
            while let Some(&member) = members.get(node.frontier[chain] as usize)
                && problem.members[member].is_required
                && self.is_read_only(member)
                && self.is_due(node, member)
                && self.step(&node.state, member).is_some()
            {
                self.put(node, member);
                node.frontier[chain] += 1;
                node.unseen = None;
            }
        }
    }

    /// The node after placing a member, without the frontier, if that is legal.
    fn take(&mut self, node: &SearchNode<S::State>, member: usize) -> Option<SearchNode<S::State>> {
        if !self.is_due(node, member) {
            return None;
        }
        let state = self.step(&node.state, member)?;
        let (frontier, taken) = (node.frontier.clone(), node.taken.clone());
        let mut after = SearchNode { frontier, taken, state, unseen: None, ..*node };
        self.put(&mut after, member);
        Some(after)
    }

    fn put(&mut self, node: &mut SearchNode<S::State>, member: usize) {
        if let Some(bit) = self.bits[member] {
            put(&mut node.taken, bit);
        }
        node.required += usize::from(self.problem.members[member].is_required);
        node.count += 1;
        self.trail.push((member, node.trail));
        node.trail = Some(self.trail.len() - 1);
    }

    fn is_placed(&self, node: &SearchNode<S::State>, member: usize) -> bool {
        match (self.bits[member], self.positions[member]) {
            (Some(bit), _) => has(&node.taken, bit),
            (None, at) => at.is_some_and(|(chain, position)| node.frontier[chain] > position),
        }
    }

    /// Whether everything that must precede the member has been placed.
    fn is_due(&self, node: &SearchNode<S::State>, member: usize) -> bool {
        self.problem.members[member].before.iter().all(|&other| self.is_placed(node, other))
    }

    fn step(&mut self, state: &S::State, member: usize) -> Option<S::State> {
        self.budget.steps += 1;
        let Member { index, is_visible, .. } = self.problem.members[member];
        let operation = &self.history.operations()[index];
        self.spec.step(state, &operation.input, operation.output().filter(|_| is_visible))
    }

    fn is_read_only(&self, member: usize) -> bool {
        let Member { index, is_visible, .. } = self.problem.members[member];
        let operation = &self.history.operations()[index];
        self.spec.effect(&operation.input, operation.output().filter(|_| is_visible)) == Effect::ReadOnly
    }

    fn order(&self, last: Option<usize>) -> Vec<usize> {
        let steps: Vec<usize> = std::iter::successors(last, |&step| self.trail[step].1).collect();
        steps.into_iter().rev().map(|step| self.problem.members[self.trail[step].0].index).collect()
    }

    /// The next required member of each session.
    fn next_required(&self, node: &SearchNode<S::State>) -> impl Iterator<Item = usize> {
        let problem = self.problem;
        let is_required = move |member: &usize| problem.members[*member].is_required;
        let rests =
            problem.chains.iter().zip(&node.frontier).map(|(members, &reached)| &members[reached as usize..]);
        let loose = problem.loose.iter().map(|&(member, ..)| member).filter(is_required);
        let next = rests.filter_map(move |rest| rest.iter().copied().find(is_required));
        next.chain(loose.filter(|&member| !self.is_placed(node, member)))
    }
}
