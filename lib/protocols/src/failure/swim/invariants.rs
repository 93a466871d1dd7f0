//! The invariants of a group, which hold despite losses, delays and crashes.
//!
//! A [`History`] observes a member after each of its steps and must be notified of restarts. An
//! observation checks only the entries of the member's table that may have changed since the last.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use bytes::Bytes;
use synod_machine::NodeId;

use super::{Incarnation, Member, Phase, State, Swim, Table};

/// The part of a group's past that the properties need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// The metadata that each member announced with each incarnation.
    announced: BTreeMap<(NodeId, Incarnation), Bytes>,
    /// Each member's knowledge of the others when it was last observed.
    past: BTreeMap<NodeId, Table>,
}

impl History {
    /// The node restarts, and has forgotten the other members.
    pub fn restarted(&mut self, node: NodeId) {
        self.past.remove(&node);
    }

    /// Observes a member after a step.
    ///
    /// # Errors
    /// The name of the property that does not hold, and a sentence that describes the violation.
    pub fn observe(&mut self, member: &Swim) -> Result<(), (&'static str, String)> {
        self.one_metadata(member).map_err(|sentence| (ONE_METADATA, sentence))?;
        let changed = member.table().changed_since(self.past.get(&member.id()));
        // The first table of a member comes from its configuration, and may name members that start
        // later. So it is not compared with their announcements.
        let is_first_table = member.phase() == Phase::Starting && !self.past.contains_key(&member.id());
        if !is_first_table {
            self.owners_alone(member, &changed).map_err(|sentence| (OWNERS_ALONE, sentence))?;
        }
        self.never_back(member, &changed).map_err(|sentence| (NEVER_BACK, sentence))?;
        self.past.insert(member.id(), member.table().clone());
        suspects_have_a_deadline(member).map_err(|sentence| (SUSPECTS_HAVE_A_DEADLINE, sentence))?;
        health_within_bounds(member).map_err(|sentence| (HEALTH_WITHIN_BOUNDS, sentence))
    }

    /// An incarnation stands for one value of the metadata, even after restarts of its owner
    /// (paper, section 4.2: an incarnation is used once).
    fn one_metadata(&mut self, member: &Swim) -> Result<(), String> {
        if member.phase() == Phase::Starting {
            return Ok(());
        }
        let node = member.id();
        let incarnation = member.incarnation();
        // The metadata in its own entry is what it has announced. `Swim::metadata` may be newer,
        // and still wait for an incarnation to be reserved.
        let metadata = member.table().get(node).map(|own| own.metadata.clone()).unwrap_or_default();
        let first = self.announced.entry((node, incarnation)).or_insert_with(|| metadata.clone());
        if *first == metadata {
            return Ok(());
        }
        Err(format!(
            "{node} announced {first:?} under {incarnation}, and now {metadata:?} under the same: it reused the incarnation after a restart"
        ))
    }

    /// Only its owner raises an incarnation (paper, section 4.2).
    fn owners_alone(&self, member: &Swim, changed: &[&Member]) -> Result<(), String> {
        // Incarnation 0 is never announced: members have it in the tables that they start with.
        for known in changed.iter().filter(|known| known.incarnation > Incarnation(0)) {
            let me = member.id();
            let Member { node, incarnation, metadata, .. } = known;
            let Some(announced) = self.announced.get(&(*node, *incarnation)) else {
                return Err(format!("{me} knows {node} in {incarnation}, which {node} never announced"));
            };
            // Other claims carry no metadata, so their entries may have that of an older
            // incarnation.
            if known.state == State::Alive && announced != metadata {
                return Err(format!(
                    "{me} knows {node} in {incarnation} with {metadata:?}, where it announced {announced:?}"
                ));
            }
        }
        Ok(())
    }

    /// What a member knows of another is only replaced by a higher incarnation or, within one, by a
    /// later state: Alive < Suspect < Failed < Left (paper, section 4.2, except that Failed holds
    /// for one incarnation).
    fn never_back(&self, member: &Swim, changed: &[&Member]) -> Result<(), String> {
        let Some(past) = self.past.get(&member.id()) else { return Ok(()) };
        for known in changed {
            let Some(before) = past.get(known.node) else { continue };
            if (before.incarnation, before.state) > (known.incarnation, known.state) {
                let me = member.id();
                let node = known.node;
                return Err(format!(
                    "{me} knew {node} as {:?} in {}, and now as {:?} in {}",
                    before.state, before.incarnation, known.state, known.incarnation
                ));
            }
        }
        Ok(())
    }
}

/// Violated if a member announces two values of its metadata under one incarnation.
pub const ONE_METADATA: &str = "one metadata an incarnation";
/// Violated if a table has an incarnation, or metadata for it, that its owner never announced.
pub const OWNERS_ALONE: &str = "incarnations are their owners'";
/// Violated if an entry of a table is replaced by a claim that it overrides.
pub const NEVER_BACK: &str = "knowledge never goes back";
/// Violated if a suspect has no timeout, or a member that is no suspect has one.
pub const SUSPECTS_HAVE_A_DEADLINE: &str = "suspects have a deadline";
/// Violated if the local health score exceeds [`health_max`](super::Config::health_max).
pub const HEALTH_WITHIN_BOUNDS: &str = "local health within bounds";

/// The properties that [`History::observe`] checks. Each has its name, its statement, and the
/// section of the paper that it comes from.
pub const PROPERTIES: &[(&str, &str, &str)] = &[
    (ONE_METADATA, "an incarnation stands for one announcement, even across restarts", "SWIM, 4.2"),
    (OWNERS_ALONE, "every incarnation in a table was announced by its owner", "SWIM, 4.2"),
    (NEVER_BACK, "an entry of a table is replaced only by a claim that overrides it", "SWIM, 4.2"),
    (
        SUSPECTS_HAVE_A_DEADLINE,
        "a suspicion always ends: the suspect refutes it, leaves or fails",
        "SWIM, 4.2",
    ),
    (HEALTH_WITHIN_BOUNDS, "the local health counter stays between 0 and S", "Lifeguard, IV-A"),
];

/// Every suspect has a timeout, or it would remain a suspect for ever, and only suspects have one
/// (paper, section 4.2).
fn suspects_have_a_deadline(member: &Swim) -> Result<(), String> {
    if !matches!(member.phase(), Phase::Starting | Phase::Member) {
        return Ok(());
    }
    let me = member.id();
    let suspects = member.table().members().filter(|known| known.state == State::Suspect && known.node != me);
    if let Some(known) = suspects.into_iter().find(|known| !member.suspicions().contains_key(&known.node)) {
        return Err(format!("{me} suspects {} without a deadline", known.node));
    }
    let is_suspect = |node| member.table().get(node).is_some_and(|known| known.state == State::Suspect);
    match member.suspicions().keys().find(|node| !is_suspect(**node)) {
        Some(node) => Err(format!("{me} has a deadline for {node}, which it does not suspect")),
        None => Ok(()),
    }
}

/// The local health score stays within its bounds (Lifeguard, section IV-A).
fn health_within_bounds(member: &Swim) -> Result<(), String> {
    let score = member.health().score();
    let most = member.config().health_max;
    if score <= most {
        return Ok(());
    }
    Err(format!("local health of {} is {score}, above {most}", member.id()))
}
