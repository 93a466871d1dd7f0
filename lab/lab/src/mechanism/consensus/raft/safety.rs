//! Raft's safety properties for the model checker, and the history that they need.

use std::collections::BTreeMap;

use synod_machine::NodeId;
use synod_protocols::consensus::raft::{Entry, Event, Index, Raft, Role, Term};
use synod_sim::explore::{Explorable, SmallWorld};

/// The history that the properties need.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Past {
    terms: BTreeMap<NodeId, Term>,
    pub leaders: BTreeMap<Term, NodeId>,
    /// The committed entries, each with the term of the first node that knew of it.
    pub committed: BTreeMap<Index, (Entry, Term)>,
    two_leaders: Option<String>,
    two_entries: Option<String>,
}

impl Past {
    pub(super) fn see(&mut self, node: NodeId, event: &Event) {
        match event {
            Event::Role { role, term, .. } => {
                self.terms.insert(node, *term);
                if *role == Role::Leader {
                    let first = *self.leaders.entry(*term).or_insert(node);
                    if first != node {
                        self.two_leaders = Some(format!("{first} and {node} both lead in {term}"));
                    }
                }
            }
            Event::Committed(entries) => {
                let by = self.terms.get(&node).copied().unwrap_or_default();
                entries.iter().for_each(|entry| self.commit(node, entry, by));
            }
            _ => {}
        }
    }

    fn commit(&mut self, node: NodeId, entry: &Entry, by: Term) {
        let (first, since) = self.committed.entry(entry.index).or_insert_with(|| (entry.clone(), by));
        *since = by.min(*since);
        if first != entry {
            self.two_entries = Some(format!("{node} commits {entry:?}, and others {first:?}"));
        }
    }
}

/// Adds the safety properties of figure 3 of the paper to a world whose machines each have a Raft.
pub(super) fn with_safety<M: Explorable>(
    world: SmallWorld<M, Past>,
    raft_of: fn(&M) -> &Raft,
) -> SmallWorld<M, Past> {
    world
        .always("election safety", |view| view.history().two_leaders.clone().map_or(Ok(()), Err))
        .always("state machine safety", |view| view.history().two_entries.clone().map_or(Ok(()), Err))
        .always("leader completeness", move |view| {
            leader_completeness(view.machines().map(|(_, machine)| raft_of(machine)), view.history())
        })
        .always("log matching", move |view| {
            log_matching(&view.machines().map(|(node, machine)| (node, raft_of(machine))).collect::<Vec<_>>())
        })
}

/// Figure 3 of the paper: an entry committed in a term is in the logs of the leaders of all later
/// terms.
fn leader_completeness<'r>(nodes: impl Iterator<Item = &'r Raft>, past: &Past) -> Result<(), String> {
    for raft in nodes.filter(|raft| raft.role() == Role::Leader) {
        let is_lacked = |(entry, by): &&(Entry, Term)| {
            *by < raft.term() && raft.log().term(entry.index) != Some(entry.term)
        };
        if let Some((entry, by)) = past.committed.values().find(is_lacked) {
            let (node, term, id) = (raft.id(), raft.term(), entry.id());
            return Err(format!("{node} leads in {term} without {id:?}, which was committed in {by}"));
        }
    }
    Ok(())
}

/// Figure 3 of the paper: if two logs have an entry with the same index and term, they are equal up
/// to there.
fn log_matching(logs: &[(NodeId, &Raft)]) -> Result<(), String> {
    for (at, (one, a)) in logs.iter().enumerate() {
        for (other, b) in &logs[at + 1..] {
            let last = a.last_index().min(b.last_index()).0;
            let same = |index: &u64| a.log().term(Index(*index)) == b.log().term(Index(*index));
            let Some(common) = (1..=last).rev().find(same) else { continue };
            let differs = |index: &u64| a.log().entry(Index(*index)) != b.log().entry(Index(*index));
            if let Some(index) = (1..common).find(differs) {
                return Err(format!("{one} and {other} agree at {common} and differ at {index}"));
            }
        }
    }
    Ok(())
}
