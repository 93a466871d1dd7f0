//! What an operator can do when too few members have all their data to elect a leader.
//!
//! Every member derives it from the same [`Standing`]s, which the members tell each other about
//! themselves, so all give the same advice. The last resort is to force the member with the newest
//! log.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;
use synod_raft::Index;

use super::forcing::member_to_force;
use super::{Condition, PeerData, Standing};

/// The state of a cluster that cannot repair itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Advice {
    /// The voters that have lost data.
    pub lost: BTreeSet<NodeId>,
    /// The members that have lost data, and have committed entries since.
    pub diverged: BTreeSet<NodeId>,
    /// The voters that have not been heard. They may have newer data, or complete a majority.
    pub unheard: BTreeSet<NodeId>,
    /// The member with the newest log, which is the one to force. `None` if that is not known: a
    /// member has not reported its log, all that have are empty, or their logs cannot be compared.
    pub newest: Option<NodeId>,
    /// Whether none of the members that were heard has an entry.
    are_all_empty: bool,
    /// The members whose logs may be of different histories, so that only a person can choose.
    incomparable: BTreeSet<NodeId>,
}

/// The advice for a cluster of which these members were heard lately, this one included. `None`
/// while there is a leader or can be one, and if no voter has lost data. A member without a
/// standing runs a version that cannot recover, so it has all its data.
pub fn advice(heard: &BTreeMap<NodeId, Option<Standing>>) -> Option<Advice> {
    advice_with(heard, &BTreeSet::new())
}

/// As [`advice`], if the logs of some members are known to be
/// [incomparable](super::incomparable). There is advice then even if no voter has lost data.
pub fn advice_with(
    heard: &BTreeMap<NodeId, Option<Standing>>,
    incomparable: &BTreeSet<NodeId>,
) -> Option<Advice> {
    let standings: BTreeMap<NodeId, &Standing> =
        heard.iter().filter_map(|(id, standing)| Some((*id, standing.as_ref()?))).collect();
    // The voters are those that the member with the newest log knows. The log of a diverged member
    // is of another history, and ranks below all others.
    let (_, Standing { voters, .. }) = standings.iter().max_by_key(|(id, standing)| {
        let is_of_cluster = standing.condition != Condition::Diverged;
        let is_sound = standing.condition == Condition::Sound;
        (is_of_cluster, standing.last, is_sound, Reverse(**id))
    })?;

    let those = |counts: fn(Condition) -> bool| -> BTreeSet<NodeId> {
        standings.iter().filter(|(_, standing)| counts(standing.condition)).map(|(id, _)| *id).collect()
    };
    let lost = &those(|condition| condition != Condition::Sound) & voters;
    let unheard: BTreeSet<NodeId> = voters.iter().copied().filter(|id| !heard.contains_key(id)).collect();
    let has_majority = voters.len() - lost.len() - unheard.len() > voters.len() / 2;
    let has_leader = standings.values().any(|standing| standing.has_leader);
    let diverged = those(|condition| condition == Condition::Diverged);
    let has_loss = !lost.is_empty() || !incomparable.is_empty();
    if !has_loss || has_majority || has_leader {
        return None;
    }

    let is_empty =
        |standing: &Option<Standing>| standing.as_ref().is_some_and(|it| it.last.index == Index(0));
    let are_all_empty = heard.values().all(is_empty);
    let newest = advised_member(heard).filter(|newest| !incomparable.contains(newest));
    Some(Advice { lost, diverged, unheard, newest, are_all_empty, incomparable: incomparable.clone() })
}

/// The member to force if those that were not `heard` are lost for good. `None` if the start of
/// each would be refused, or if one has not reported its log.
pub fn advised_member(heard: &BTreeMap<NodeId, Option<Standing>>) -> Option<NodeId> {
    let data_of = |standing: &Standing| PeerData {
        has_leader: standing.has_leader,
        is_recovering: standing.condition != Condition::Sound,
        is_diverged: standing.condition == Condition::Diverged,
        voters: standing.voters.clone(),
        last: Some(standing.last),
        ..PeerData::default()
    };
    let members =
        heard.iter().map(|(id, standing)| (*id, standing.as_ref().map(data_of).unwrap_or_default()));
    member_to_force(&members.collect())
}

impl Advice {
    /// The advice in words, with the members' names.
    pub fn sentences(&self, name: impl Fn(NodeId) -> String) -> String {
        let names = |ids: &BTreeSet<NodeId>| {
            let mut names: Vec<String> = ids.iter().map(|id| name(*id)).collect();
            names.sort();
            names.join(", ")
        };
        let mut text = "too few members have all their data to elect a leader. ".to_owned();
        if !self.lost.is_empty() {
            text += &format!(
                "Data was lost at {}: if a disk is only not mounted, mount it and restart that member. ",
                names(&self.lost)
            );
        }
        if !self.unheard.is_empty() {
            text += &format!("There is no answer from {}: start what is down first. ", names(&self.unheard));
        }
        if self.newest.is_none() && !self.incomparable.is_empty() {
            return format!(
                "{text}If that is not possible, choose one of {}. They may have different histories, so their indexes \
                 and revisions do not show which is newer. Read their keys with `--consistency=s`, stop the members \
                 whose data you give up, and run `synod status` again",
                names(&self.incomparable)
            );
        }
        text += &match self.newest {
            Some(newest) => format!(
                "If that is not possible, restart {} once with --force-new-cluster. It has the newest data of the members \
                 that answer, and the writes that it lacks are lost",
                name(newest)
            ),
            None if self.are_all_empty => {
                "If that is not possible, restore a backup: none of the members that answer has any data".to_owned()
            }
            None => "If that is not possible, stop the others, and restart the member with the newest data once with --force-new-cluster. \
                     `synod endpoint status` shows the index of each, and the writes that it lacks are lost"
                .to_owned(),
        };
        if self.diverged.iter().any(|id| Some(*id) != self.newest) {
            text += &format!(
                ". That includes the writes that were accepted after the loss, at {}: to keep those instead, stop the \
                 others, and force that member",
                names(&self.diverged)
            );
        }
        text
    }
}
