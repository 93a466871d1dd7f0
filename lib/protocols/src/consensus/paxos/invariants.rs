//! The invariants of a group: agreement and validity, and the requirements from which "Paxos Made
//! Simple" derives them (section 2.2: P1a, P2b, P2c).
//!
//! An acceptor's *pledge* has its promise and its last *vote*, the proposal that it has accepted. A
//! proposal is *chosen* once a quorum has durable votes for it.
//!
//! The requirements are checked one by one, because a run that violates P2c may need many more
//! steps until two nodes disagree. A [`History`] observes a node after each of its steps, before
//! its effects are carried out, and remembers every vote that was ever durable. It sees nodes, not
//! messages. [`agreement`] needs no history: it is for state-space exploration, which checks each
//! state by itself.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use synod_machine::NodeId;

use crate::BrokenInvariant;

use super::{Ballot, Paxos, Phase, Pledge, Proposal, Value};

/// The part of a group's past that the properties need.
#[derive(Clone, Debug)]
pub struct History<V> {
    /// The values that clients proposed.
    proposed: Vec<V>,
    /// The value that was proposed, or accepted, under each ballot.
    proposals: BTreeMap<Ballot, V>,
    acceptors: BTreeMap<NodeId, AcceptorHistory<V>>,
    /// The first proposal that a quorum accepted.
    chosen: Option<Proposal<V>>,
    /// The value that was learned first, and the node that learned it.
    learned: Option<(NodeId, V)>,
}

/// The past of an acceptor.
#[derive(Clone, Debug)]
struct AcceptorHistory<V> {
    /// Its durable state when it was last observed.
    durable: Pledge<V>,
    /// The ballots of all its votes that have ever been durable.
    votes: BTreeSet<Ballot>,
    /// The ballots of its votes since the last start that are not durable yet.
    unsynced: BTreeSet<Ballot>,
}

impl<V> Default for History<V> {
    fn default() -> Self {
        History {
            proposed: Vec::new(),
            proposals: BTreeMap::new(),
            acceptors: BTreeMap::new(),
            chosen: None,
            learned: None,
        }
    }
}

impl<V> Default for AcceptorHistory<V> {
    fn default() -> Self {
        AcceptorHistory { durable: Pledge::default(), votes: BTreeSet::new(), unsynced: BTreeSet::new() }
    }
}

impl<V: Value> History<V> {
    /// The proposal that a quorum accepted first, if one did.
    pub fn chosen(&self) -> Option<&Proposal<V>> {
        self.chosen.as_ref()
    }

    /// Notes that a node restarts, so that its writes that were not durable may be lost.
    pub fn restarted(&mut self, node: NodeId) {
        if let Some(past) = self.acceptors.get_mut(&node) {
            past.unsynced.clear();
        }
    }

    /// Notes that a node's disk was wiped. The loss of its votes is no violation by itself, but its
    /// consequences are. So the votes still count.
    pub fn wiped(&mut self, node: NodeId) {
        self.restarted(node);
        if let Some(past) = self.acceptors.get_mut(&node) {
            past.durable = Pledge::default();
        }
    }

    /// Observes one node. After a step, it is enough to observe the node that made it.
    ///
    /// # Errors
    /// The first property that does not hold, as a sentence.
    pub fn observe(&mut self, paxos: &Paxos<V>) -> Result<(), BrokenInvariant> {
        if let Some(wanted) = paxos.wanted()
            && !self.proposed.contains(wanted)
        {
            self.proposed.push(wanted.clone());
        }
        self.pledges_kept(paxos)?;
        let fresh = self.note_votes(paxos)?;
        self.choice_is_final(paxos, &fresh)?;
        self.only_safe_values(paxos)?;
        self.only_chosen_is_learned(paxos)
    }

    /// An acceptor's durable state is not undone (section 2.5), and its promises only rise (needed
    /// for P1a).
    fn pledges_kept(&mut self, paxos: &Paxos<V>) -> Result<(), BrokenInvariant> {
        let past = self.acceptors.entry(paxos.id()).or_default();
        let node = paxos.id();
        let old = &past.durable;
        let new = paxos.durable_pledge();
        if new.promised < old.promised {
            let sentence = format!("{node} had promised {}, and now only {}", old.promised, new.promised);
            return Err(BrokenInvariant::new("P1a", sentence));
        }
        // An acceptor without a vote has `None`, which is below every ballot.
        let vote_of = |pledge: &Pledge<V>| pledge.accepted.as_ref().map(|proposal| proposal.ballot);
        if vote_of(new) < vote_of(old) {
            let sentence = format!("{node} had accepted {:?}, and now only {:?}", old.accepted, new.accepted);
            return Err(BrokenInvariant::new("acceptances kept", sentence));
        }
        past.durable = new.clone();
        Ok(())
    }

    /// Records proposals and votes, and returns the ballots whose votes became durable. Each ballot
    /// has one value, because its proposer proposes once (section 2.2).
    fn note_votes(&mut self, paxos: &Paxos<V>) -> Result<Vec<Ballot>, BrokenInvariant> {
        let voted = paxos.pledge().accepted.iter().chain(&paxos.durable_pledge().accepted);
        let proposed = match paxos.phase() {
            Phase::Accepting(proposal) => Some(proposal),
            _ => None,
        };
        for Proposal { ballot, value } in voted.chain(proposed) {
            let known = self.proposals.entry(*ballot).or_insert_with(|| value.clone());
            if known != value {
                let sentence = format!("under {ballot} both {known:?} and {value:?} were proposed");
                return Err(BrokenInvariant::new("one value a ballot", sentence));
            }
        }

        let past = self.acceptors.entry(paxos.id()).or_default();
        past.unsynced.extend(paxos.pledge().accepted.iter().map(|proposal| proposal.ballot));
        let Some(durable) = &paxos.durable_pledge().accepted else { return Ok(Vec::new()) };

        // Writes become durable in order, so with this vote all earlier ones are durable, too. They
        // move to `fresh`, and only the votes under higher ballots stay in `unsynced`.
        let later = past.unsynced.split_off(&durable.ballot);
        let mut fresh = core::mem::replace(&mut past.unsynced, later);
        past.unsynced.remove(&durable.ballot);
        fresh.insert(durable.ballot);

        // Records the votes, and keeps those that were not recorded before.
        fresh.retain(|ballot| past.votes.insert(*ballot));
        Ok(fresh.into_iter().collect())
    }

    /// P2b: once a value is chosen, every higher-numbered proposal that is chosen has this value.
    /// Only a ballot with a new vote can have become chosen.
    fn choice_is_final(&mut self, paxos: &Paxos<V>, fresh: &[Ballot]) -> Result<(), BrokenInvariant> {
        let config = paxos.config();
        for ballot in fresh {
            let Some(value) = self.proposals.get(ballot) else { continue };
            if self.votes(*ballot) < config.accept_quorum {
                continue;
            }
            match &self.chosen {
                Some(first) if first.value != *value => {
                    let sentence = format!("{first:?} was chosen, and now {ballot}: {value:?}");
                    return Err(BrokenInvariant::new("P2b", sentence));
                }
                Some(_) => {}
                None => self.chosen = Some(Proposal { ballot: *ballot, value: value.clone() }),
            }
        }
        Ok(())
    }

    /// How many acceptors have a durable vote under a ballot.
    pub fn votes(&self, ballot: Ballot) -> usize {
        self.acceptors.values().filter(|past| past.votes.contains(&ballot)).count()
    }

    /// P2c: if a value is proposed under ballot n, there is a quorum of acceptors that will accept
    /// nothing below n any more. Either none of them has accepted anything below n, or this is the
    /// value of the highest-numbered proposal below n that any of them has accepted.
    fn only_safe_values(&self, paxos: &Paxos<V>) -> Result<(), BrokenInvariant> {
        let Phase::Accepting(Proposal { ballot, value }) = paxos.phase() else { return Ok(()) };
        let config = paxos.config();

        // For each acceptor that has promised this ballot or a higher one, the ballot of its last
        // vote below this one; `None` if it has no such vote.
        let has_promised = |acceptor: &&NodeId| {
            self.acceptors.get(acceptor).is_some_and(|past| past.durable.promised >= *ballot)
        };
        let highest: Vec<Option<Ballot>> = config
            .acceptors
            .iter()
            .filter(has_promised)
            .map(|acceptor| self.last_vote(*acceptor, *ballot))
            .collect();

        // Whether a quorum of them has no vote above `limit`. `None` is below every ballot.
        let is_quorum_up_to = |limit: Option<Ballot>| {
            highest.iter().filter(|vote| **vote <= limit).count() >= config.prepare_quorum
        };
        // Any value is allowed if a quorum has no vote at all. Otherwise the value must be that of
        // a vote which is the highest in some quorum.
        let is_free = is_quorum_up_to(None);
        let allows_value =
            |vote: &Ballot| self.proposals.get(vote) == Some(value) && is_quorum_up_to(Some(*vote));
        if is_free || highest.iter().flatten().any(allows_value) {
            return Ok(());
        }
        let sentence =
            format!("{} proposes {ballot}: {value:?}, which no promised quorum allows", paxos.id());
        Err(BrokenInvariant::new("P2c", sentence))
    }

    /// Agreement and validity (section 2.1): a value that is learned was chosen, no two nodes learn
    /// different values, and a client proposed it.
    fn only_chosen_is_learned(&mut self, paxos: &Paxos<V>) -> Result<(), BrokenInvariant> {
        let Some(value) = paxos.learned() else { return Ok(()) };
        let (first, known) = self.learned.get_or_insert_with(|| (paxos.id(), value.clone()));
        if known != value {
            let sentence = format!("{first} learned {known:?}, {} learned {value:?}", paxos.id());
            return Err(BrokenInvariant::new("agreement", sentence));
        }
        if !self.proposed.contains(value) {
            let sentence = format!("{} learned {value:?}, which no client proposed", paxos.id());
            return Err(BrokenInvariant::new("validity", sentence));
        }
        if self.chosen.as_ref().is_none_or(|chosen| chosen.value != *value) {
            let sentence =
                format!("{} learned {value:?}, and a quorum accepted {:?}", paxos.id(), self.chosen);
            return Err(BrokenInvariant::new("only chosen is learned", sentence));
        }
        Ok(())
    }

    /// The highest ballot below `limit` under which that acceptor has a durable vote.
    fn last_vote(&self, acceptor: NodeId, limit: Ballot) -> Option<Ballot> {
        self.acceptors.get(&acceptor)?.votes.range(..limit).next_back().copied()
    }
}

/// Agreement in a single state: no two nodes have learned different values, and no quorum of
/// durable votes differs from the learned value.
///
/// # Errors
/// When two nodes disagree.
pub fn agreement<'a, V: Value + 'a>(
    nodes: impl IntoIterator<Item = &'a Paxos<V>> + Clone,
) -> Result<(), BrokenInvariant> {
    let nodes = || nodes.clone().into_iter();
    let learners = || nodes().filter_map(|node| Some((node, node.learned()?)));
    let Some((first, learned)) = learners().next() else { return Ok(()) };
    let broken = |rival| {
        Err(BrokenInvariant::new("agreement", format!("{} learned {learned:?}, {rival}", first.id())))
    };
    if let Some((other, value)) = learners().find(|(_, value)| *value != learned) {
        return broken(format!("{} learned {value:?}", other.id()));
    }

    let votes = || nodes().filter_map(|node| node.durable_pledge().accepted.as_ref());
    for accepted in votes().filter(|accepted| accepted.value != *learned) {
        let count = votes().filter(|other| *other == accepted).count();
        if count >= first.config().accept_quorum {
            return broken(format!("and {count} acceptors hold {accepted:?}"));
        }
    }
    Ok(())
}
