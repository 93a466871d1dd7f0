//! What a member says about lost data, to the code that has started it and to its operator.
//!
//! A *standing* is what a member tells its peers about itself: whether it has all its data, and
//! where its log ends. Without a leader, the advice for the operator comes from all standings. A
//! [survey](crate::engine::survey) adds the members that a forced start would find as well.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use synod_database::guard::{Condition, Standing, advice, advice_with, advised_member};
use synod_machine::NodeId;

use super::MemberHandle;
use crate::engine::state::recovery::{Findings, Heard, RECOVERING};

/// A peer without a link counts as heard for this long after its greeting. A diverged member has no
/// links, and greets at each attempt to connect.
const HEARD_FOR: Duration = Duration::from_secs(10);
/// What a diverged member adds to [`RECOVERING`]. It may wait for ever if no peer knows of its loss
/// any more.
const DIVERGED: &str = "this member has committed entries since its loss, and waits for a peer that has a leader. If \
    the others have one and this does not end, keep its directory, which has the only copy of those entries, and start \
    it on an empty one";

/// What the advice is derived from.
struct Grounds {
    /// The standings of all members that were heard or have answered, corrected by the findings.
    standings: BTreeMap<NodeId, Option<Standing>>,
    findings: Findings,
}

impl MemberHandle {
    /// Whether the member has failed only because it has learned that it has lost data. Start it
    /// again, and it repairs itself as soon as a majority of the others runs. This waits until the
    /// data directory is ready for that start.
    pub fn must_restart(&self) -> bool {
        self.shared.recovery.must_restart()
    }

    /// The sentences about lost data for the member's status.
    pub(crate) fn describe_recovery(&self) -> Vec<String> {
        let is_recovering = self.shared.recovery.is_recovering();
        let is_diverged = self.shared.lives.record().guard.condition == Condition::Diverged;
        let mut sentences = Vec::new();
        if is_recovering && is_diverged {
            sentences.push(format!("{RECOVERING}; {DIVERGED}"));
        } else if is_recovering {
            sentences.push(RECOVERING.to_owned());
        }
        sentences.extend(self.advice());
        sentences.extend(self.shared.damage.remark());
        sentences
    }

    /// What the operator has to do, if the cluster cannot repair itself.
    pub(crate) fn advice(&self) -> Option<String> {
        let Grounds { standings, findings } = self.grounds_for_advice()?;
        let mut advice = advice_with(&standings, &findings.incomparable)?;
        advice.unheard.extend(findings.silent.iter().filter(|id| !standings.contains_key(id)));
        let name = |id| findings.names.get(&id).cloned().unwrap_or_else(|| self.name_of(id));
        Some(advice.sentences(name) + &findings.locations)
    }

    /// The member that may be forced, if those that this one does not hear are lost for good.
    pub(super) fn member_to_force(&self) -> Option<NodeId> {
        let Grounds { standings, findings } = self.grounds_for_advice()?;
        advised_member(&standings).filter(|advised| !findings.incomparable.contains(advised))
    }

    /// Whether the member list may lack the member to force: there is no leader, and members have
    /// lost data, or an unlisted peer is known.
    pub(crate) fn needs_survey(&self) -> bool {
        let Some(standings) = self.standings_without_leader() else { return false };
        advice(&standings).is_some() || !self.shared.unlisted.peers().is_empty()
    }

    /// Forgets the standings of the peers that were `silent` in a survey that `began` at that time,
    /// unless they have a link or have greeted since. The advice would otherwise name a member that
    /// the operator has just stopped.
    pub(crate) fn forget_standings(&self, silent: &[NodeId], began: Instant) {
        let Some(transport) = self.transport.upgrade() else { return };
        let links = transport.counts().peers;
        for peer in silent {
            let has_link = links.get(&peer.0).is_some_and(|link| link.up);
            if !has_link {
                self.shared.recovery.forget_unless_heard_since(*peer, began);
            }
        }
    }

    /// `None` while this member knows a leader, or waits for its first survey.
    fn grounds_for_advice(&self) -> Option<Grounds> {
        let mut standings = self.standings_without_leader()?;
        let findings =
            if self.needs_survey() { self.shared.recovery.findings()? } else { Findings::default() };
        for (id, standing) in &findings.unlisted {
            // A standing that the peer has sent itself is newer.
            standings.entry(*id).or_insert_with(|| standing.clone());
        }
        for id in &findings.diverged {
            if let Some(Some(standing)) = standings.get_mut(id) {
                standing.condition = Condition::Diverged;
            }
        }
        Some(Grounds { standings, findings })
    }

    /// The standings of this member and of those that it hears; `None` while it knows a leader. A
    /// peer of a version without standings has `None` for its own.
    fn standings_without_leader(&self) -> Option<BTreeMap<NodeId, Option<Standing>>> {
        let shared = &self.shared;
        let transport = self.transport.upgrade()?;
        if shared.raft_status().leader.is_some() {
            return None;
        }

        let links = transport.counts().peers;
        let heard = shared.recovery.standings().clone();
        let mut standings = BTreeMap::new();
        for (peer, Heard { standing, at }) in heard {
            if links.get(&peer.0).is_some_and(|link| link.up || at.elapsed() < HEARD_FOR) {
                standings.insert(peer, standing);
            }
        }

        let situation = shared.situation();
        let own = shared.lives.record().guard.standing(&situation);
        standings.insert(NodeId(self.config.member_id), Some(own));
        Some(standings)
    }

    /// A name that all members give a member, also those whose store is empty.
    pub(crate) fn name_of(&self, id: NodeId) -> String {
        let published = self.shared.members.state().attributes.get(&id).map(|known| known.name.clone());
        published.unwrap_or_else(|| self.config.name_or_id(id.0))
    }
}
