//! The cluster's members, as replicated state.
//!
//! # Problem
//! Consensus knows its members by number. To reach them, to show them and to judge whether a change
//! of them is wise, all nodes also need the same list of their addresses.
//!
//! # How it works
//! - The list changes by entries of the log, like keys do, so all replicas have the same list at
//!   the same entry. It is in the store and in its snapshots.
//! - It names the *desired* members. The leader compares it with the configuration of consensus,
//!   and has consensus change that until both are equal (`node/group/members.rs`). If the leader
//!   dies in between, the next one continues.
//! - Whether a change is allowed depends on facts that only the leader has: which members are
//!   reachable, and a learner's progress. So the leader writes that into the change when it takes
//!   it into its log ([`Observed`]), and all replicas decide alike.
//! - Until the first change there is no list, and the members are those that founded the cluster.
//!   Each change names them, and the first one begins with them.
//! - The id of a removed member never returns: its votes and its data are void.
//! - Members beyond five are observers ([`votes`](crate::membership::votes)). They count for no majority, so
//!   they come and go whichever members are down.
//!
//! The checks are those of etcd, in etcd's order.

pub(crate) mod attributes;
pub mod votes;

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use synod_machine::NodeId;
use synod_raft::{self as raft, Index};

use crate::Level;
use crate::codec::{Codec, decode, record, urls, variants};

/// The number of votes that a cluster gives out.
pub const VOTERS_MAX: usize = 5;
/// The most members, learners included. Consensus has the same limit.
pub const MEMBERS_MAX: usize = 64;
/// The most learners, as in etcd, unless their addition names another limit.
pub const LEARNERS_MAX: usize = 1;
/// The most peer URLs of a member.
pub const PEER_URLS_MAX: usize = urls::MAX;

/// A member in the list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ListedMember {
    /// Where other members reach it; at most [`PEER_URLS_MAX`].
    pub peer_urls: Vec<String>,
    /// Whether it is a learner as in etcd: it has no vote, and answers few requests. This is false
    /// for an observer.
    pub is_learner: bool,
}

/// The replicated list of members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct MemberList {
    /// The entry of the last change of the list.
    pub version: Index,
    /// All present members: voters, learners and observers.
    pub members: BTreeMap<NodeId, ListedMember>,
    /// The ids of all members that were removed.
    pub removed: BTreeSet<NodeId>,
    /// The ids of the members that were given up when the majority was lost
    /// ([`MembershipAction::Retain`]). They may still run, and must not stop because of this list.
    pub lost: BTreeSet<NodeId>,
    /// The members that have no vote and are no learners.
    pub observers: BTreeSet<NodeId>,
}

/// A change of the list.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MembershipChange {
    /// The members that founded the cluster, for the case that there is no list yet.
    pub founders: BTreeMap<NodeId, ListedMember>,
    /// The leader's observations. The proposer leaves them empty.
    pub observed: Observed,
    /// What happens to the list, unless it is refused.
    pub action: MembershipAction,
}

/// An action on the list of members.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MembershipAction {
    /// Add a member.
    Add(NodeId, ListedMember),
    /// Remove a member.
    Remove(NodeId),
    /// Give a member other peer URLs.
    Update(NodeId, Vec<String>),
    /// Make a learner a voter, or an observer if five members vote.
    Promote(NodeId),
    /// Remove all members but this one, unchecked: the majority is lost. In a divided keyspace the
    /// members of [`Observed::in_touch`] stay, as observers.
    Retain(NodeId),
}

/// The leader's observations when it appended a change to its log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Observed {
    /// The members that are in touch with it, itself included. The leader may adjust the set to
    /// steer the check: for an addition it names all voters if enough of them are in touch.
    pub in_touch: BTreeSet<NodeId>,
    /// The members among them that have nearly the whole log.
    pub in_sync: BTreeSet<NodeId>,
}

/// Why a change was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the names say it")]
pub enum MembershipRefusal {
    UnknownMember,
    IdExists,
    PeerUrlExists,
    /// Too few of the members that would be left have ever started.
    TooFewStarted,
    /// Too few members are in contact with the leader.
    Unhealthy,
    NotLearner,
    /// The learner lags too far.
    LearnerNotReady,
    TooManyLearners,
    TooManyMembers,
}

/// The observers are written only if there are some, so that older programs can read any other
/// list. The decoder tells this from the end of the bytes, so no other value may follow a list.
impl Codec for MemberList {
    fn encode(&self, out: &mut impl BufMut) {
        self.version.encode(out);
        self.members.encode(out);
        self.removed.encode(out);
        self.lost.encode(out);
        if !self.observers.is_empty() {
            self.observers.encode(out);
        }
    }

    fn decode(bytes: &mut Bytes) -> Option<MemberList> {
        let version = decode(bytes)?;
        let members = decode(bytes)?;
        let removed = decode(bytes)?;
        let lost = decode(bytes)?;
        let observers = if bytes.is_empty() { BTreeSet::new() } else { decode(bytes)? };
        Some(MemberList { version, members, removed, lost, observers })
    }
}

record!(ListedMember { peer_urls as urls, is_learner });
record!(MembershipChange { founders, observed, action });
record!(Observed { in_touch, in_sync });
variants!(MembershipAction {
    0 => Add(id, member),
    1 => Remove(id),
    2 => Update(id, peer_urls as urls),
    3 => Promote(id),
    4 => Retain(id),
});

impl MemberList {
    /// The configuration of consensus that has these members.
    pub fn configuration(&self) -> raft::Configuration {
        let (voters, learners) = self.members.keys().partition(|id| self.is_voter(**id));
        raft::Configuration { voters, outgoing: BTreeSet::new(), learners }
    }

    /// The members that vote, by ascending id.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.members.keys().copied().filter(|id| self.is_voter(*id))
    }

    fn is_voter(&self, id: NodeId) -> bool {
        self.members.get(&id).is_some_and(|member| !member.is_learner) && !self.observers.contains(&id)
    }

    /// Whether an id is that of a former member. It never returns.
    pub fn is_former(&self, id: NodeId) -> bool {
        self.removed.contains(&id) || self.lost.contains(&id)
    }

    /// Takes back the removal of a member that is to be the only one. The removal may have been
    /// in its log without ever being committed.
    pub(crate) fn readmit(&mut self, id: NodeId, member: ListedMember) {
        self.removed.remove(&id);
        self.members.entry(id).or_insert(member);
    }

    pub(crate) fn founded(founders: BTreeMap<NodeId, ListedMember>) -> MemberList {
        MemberList { members: founders, ..MemberList::default() }
    }

    /// The list after a change by the entry at `version`, in a cluster of this format `level`.
    /// `list` is `None` before the first change. `has_started` is true for members that have
    /// published their attributes.
    pub(crate) fn changed(
        list: Option<&MemberList>,
        version: Index,
        change: MembershipChange,
        level: Level,
        learners_max: usize,
        has_started: impl Fn(NodeId) -> bool,
    ) -> Result<MemberList, MembershipRefusal> {
        let MembershipChange { founders, observed, action } = change;
        let mut list = list.cloned().unwrap_or_else(|| MemberList::founded(founders));
        // A new or promoted member becomes an observer even if a vote is free while there are
        // observers, because the leader gives that vote to the first of them that has the log.
        let as_observer =
            level >= Level::OBSERVERS && (list.voters().count() >= VOTERS_MAX || !list.observers.is_empty());
        list.check(&action, &observed, as_observer, learners_max, has_started)?;

        match action {
            MembershipAction::Add(id, member) => {
                if as_observer && !member.is_learner {
                    list.observers.insert(id);
                }
                list.members.insert(id, member);
            }
            MembershipAction::Remove(id) => {
                list.observers.remove(&id);
                list.members.remove(&id);
                list.removed.insert(id);
            }
            MembershipAction::Update(id, peer_urls) => {
                list.members.entry(id).and_modify(|member| member.peer_urls = peer_urls);
            }
            MembershipAction::Promote(id) => {
                if as_observer {
                    list.observers.insert(id);
                }
                list.members.entry(id).and_modify(|member| member.is_learner = false);
            }
            MembershipAction::Retain(id) => {
                let stays = |other: &NodeId| level >= Level::SHARDS && observed.in_touch.contains(other);
                let others = list.members.extract_if(.., |other, _| *other != id && !stays(other));
                list.lost.extend(others.map(|(other, _)| other));
                let observers =
                    list.members.iter().filter(|(other, member)| **other != id && !member.is_learner);
                list.observers = observers.map(|(other, _)| *other).collect();
                list.members.entry(id).and_modify(|member| member.is_learner = false);
            }
        }
        list.version = version;
        Ok(list)
    }

    /// Checks an action by etcd's rules. `as_observer` says that a new or promoted member gets no
    /// vote.
    fn check(
        &self,
        action: &MembershipAction,
        observed: &Observed,
        as_observer: bool,
        learners_max: usize,
        has_started: impl Fn(NodeId) -> bool,
    ) -> Result<(), MembershipRefusal> {
        match action {
            MembershipAction::Add(id, member) => {
                if !as_observer {
                    self.check_majority_for_addition(member, observed, has_started)?;
                }
                self.check_new_member(*id, member, learners_max)
            }
            MembershipAction::Remove(id) => {
                let has_no_vote = self.members.contains_key(id) && !self.is_voter(*id);
                if has_no_vote {
                    return Ok(());
                }
                self.check_majority_for_removal(*id, observed, has_started)?;
                self.known_member(*id).map(drop)
            }
            MembershipAction::Update(id, peer_urls) => {
                self.known_member(*id)?;
                self.check_urls(*id, peer_urls)
            }
            MembershipAction::Promote(id) => {
                require(self.known_member(*id)?.is_learner, MembershipRefusal::NotLearner)?;
                require(observed.in_sync.contains(id), MembershipRefusal::LearnerNotReady)?;
                let voters_then = self.voters().count() + 1;
                let started_then = self.voters().filter(|voter| has_started(*voter)).count() + 1;
                require(as_observer || started_then > voters_then / 2, MembershipRefusal::TooFewStarted)
            }
            MembershipAction::Retain(id) => self.known_member(*id).map(drop),
        }
    }

    /// Checks that the voters that have started stay a majority, and that all voters are in touch.
    fn check_majority_for_addition(
        &self,
        member: &ListedMember,
        observed: &Observed,
        has_started: impl Fn(NodeId) -> bool,
    ) -> Result<(), MembershipRefusal> {
        let voters_then = self.voters().count() + 1;
        let started_now = self.voters().filter(|voter| has_started(*voter)).count();
        // A second member may join one that was restored alone.
        let is_second = started_now == 1 && voters_then == 2;
        let has_majority = started_now > voters_then / 2 || is_second;
        require(member.is_learner || has_majority, MembershipRefusal::TooFewStarted)?;
        require(self.voters().all(|voter| observed.in_touch.contains(&voter)), MembershipRefusal::Unhealthy)
    }

    /// Checks that a member's id and URLs are new, and that the list has room for it.
    fn check_new_member(
        &self,
        id: NodeId,
        member: &ListedMember,
        learners_max: usize,
    ) -> Result<(), MembershipRefusal> {
        let is_known = self.members.contains_key(&id) || self.is_former(id);
        require(!is_known, MembershipRefusal::IdExists)?;
        self.check_urls(id, &member.peer_urls)?;
        let learners = self.members.values().filter(|member| member.is_learner).count();
        require(!member.is_learner || learners < learners_max, MembershipRefusal::TooManyLearners)?;
        require(self.members.len() < MEMBERS_MAX, MembershipRefusal::TooManyMembers)
    }

    /// Checks that a majority of the voters other than `id` has started, and that the removal does
    /// not cost the majority that is in touch.
    fn check_majority_for_removal(
        &self,
        id: NodeId,
        observed: &Observed,
        has_started: impl Fn(NodeId) -> bool,
    ) -> Result<(), MembershipRefusal> {
        let others = || self.voters().filter(|voter| *voter != id);
        let others_started = others().filter(|voter| has_started(*voter)).count();
        require(others_started > others().count() / 2, MembershipRefusal::TooFewStarted)?;

        // The removal of a member that is down cannot cost a majority.
        if !observed.in_touch.contains(&id) {
            return Ok(());
        }
        // The 1 is the member itself. Of 5 voters, 4 remain. Their majority is 3, so 4 must be in
        // touch now.
        let in_touch = self.voters().filter(|voter| observed.in_touch.contains(voter)).count();
        let voters_then = self.voters().count().saturating_sub(1);
        require(in_touch > 1 + voters_then / 2, MembershipRefusal::Unhealthy)
    }

    fn known_member(&self, id: NodeId) -> Result<&ListedMember, MembershipRefusal> {
        self.members.get(&id).ok_or(MembershipRefusal::UnknownMember)
    }

    /// No two members may share a peer URL.
    fn check_urls(&self, of: NodeId, peer_urls: &[String]) -> Result<(), MembershipRefusal> {
        let others = self.members.iter().filter(|(id, _)| **id != of);
        let is_taken = others.flat_map(|(_, member)| &member.peer_urls).any(|url| peer_urls.contains(url));
        if is_taken { Err(MembershipRefusal::PeerUrlExists) } else { Ok(()) }
    }
}

fn require(condition: bool, refusal: MembershipRefusal) -> Result<(), MembershipRefusal> {
    if condition { Ok(()) } else { Err(refusal) }
}

#[cfg(test)]
mod tests {
    use super::MembershipAction::{Add, Promote, Remove, Retain, Update};
    use super::*;

    fn member(id: u64, is_learner: bool) -> ListedMember {
        ListedMember { peer_urls: vec![format!("http://n{id}:2380")], is_learner }
    }

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// A cluster of the voters 1 to 3, where only `started` have started and `in_touch` are in
    /// touch with the leader.
    struct Cluster {
        list: MemberList,
        started: Vec<u64>,
        in_touch: Vec<u64>,
        in_sync: Vec<u64>,
    }

    impl Cluster {
        fn new(voters: u64) -> Cluster {
            let members = (1..=voters).map(|id| (NodeId(id), member(id, false))).collect();
            let all: Vec<u64> = (1..=voters).collect();
            let list = MemberList::founded(members);
            Cluster { list, started: all.clone(), in_touch: all.clone(), in_sync: all }
        }

        fn change(&mut self, action: MembershipAction) -> Result<(), MembershipRefusal> {
            let observed = Observed { in_touch: ids(&self.in_touch), in_sync: ids(&self.in_sync) };
            let change = MembershipChange { founders: BTreeMap::new(), observed, action };
            let version = self.list.version.next();
            let has_started = |id: NodeId| self.started.contains(&id.0);
            self.list =
                MemberList::changed(Some(&self.list), version, change, Level::MEMBERS, 1, has_started)?;
            assert_eq!(MemberList::from_bytes(self.list.to_bytes()).as_ref(), Some(&self.list));
            Ok(())
        }

        fn voters(&self) -> BTreeSet<NodeId> {
            self.list.configuration().voters
        }
    }

    #[test]
    fn the_first_change_begins_with_the_founders() {
        let founders: BTreeMap<_, _> = [(NodeId(1), member(1, false))].into();
        let observed = Observed { in_touch: ids(&[1]), in_sync: ids(&[1]) };
        let action = Add(NodeId(2), member(2, false));
        let change = MembershipChange { founders, observed, action };
        let list =
            MemberList::changed(None, Index(7), change, Level::MEMBERS, 1, |id| id == NodeId(1)).unwrap();
        assert_eq!((list.version, list.configuration().voters), (Index(7), ids(&[1, 2])));
    }

    #[test]
    fn a_member_is_added_only_to_a_healthy_cluster_that_does_not_know_it() {
        let mut cluster = Cluster::new(3);
        cluster.in_touch = vec![1, 2];
        assert_eq!(cluster.change(Add(NodeId(4), member(4, false))), Err(MembershipRefusal::Unhealthy));
        assert_eq!(cluster.change(Add(NodeId(4), member(4, true))), Err(MembershipRefusal::Unhealthy));
        cluster.in_touch = vec![1, 2, 3];
        assert_eq!(cluster.change(Add(NodeId(3), member(4, false))), Err(MembershipRefusal::IdExists));
        assert_eq!(cluster.change(Add(NodeId(4), member(3, false))), Err(MembershipRefusal::PeerUrlExists));
        assert_eq!(cluster.change(Add(NodeId(4), member(4, false))), Ok(()));
        // It has not started, and with another such member only 3 of 5 would be left.
        cluster.in_touch = vec![1, 2, 3, 4];
        assert_eq!(cluster.change(Add(NodeId(5), member(5, false))), Ok(()));
        assert_eq!(cluster.change(Add(NodeId(6), member(6, false))), Err(MembershipRefusal::TooFewStarted));
    }

    #[test]
    fn a_member_is_removed_only_if_a_majority_stays() {
        let mut cluster = Cluster::new(3);
        assert_eq!(cluster.change(Remove(NodeId(9))), Err(MembershipRefusal::UnknownMember));
        cluster.in_touch = vec![1, 2];
        assert_eq!(cluster.change(Remove(NodeId(2))), Err(MembershipRefusal::Unhealthy));
        assert_eq!(cluster.change(Remove(NodeId(3))), Ok(()), "it is down");
        assert_eq!((cluster.voters(), cluster.list.removed.clone()), (ids(&[1, 2]), ids(&[3])));
        let again = cluster.change(Add(NodeId(3), member(3, false)));
        assert_eq!(again, Err(MembershipRefusal::IdExists), "an id never returns");
        assert_eq!(cluster.change(Add(NodeId(4), member(3, false))), Ok(()), "its address may");
        let mut one = Cluster::new(1);
        assert_eq!(one.change(Remove(NodeId(1))), Err(MembershipRefusal::TooFewStarted));
    }

    #[test]
    fn one_learner_is_promoted_when_it_has_caught_up() {
        let mut cluster = Cluster::new(3);
        assert_eq!(cluster.change(Add(NodeId(4), member(4, true))), Ok(()));
        assert_eq!(cluster.change(Add(NodeId(5), member(5, true))), Err(MembershipRefusal::TooManyLearners));
        assert_eq!(cluster.list.configuration().learners, ids(&[4]));
        assert_eq!(cluster.change(Promote(NodeId(4))), Err(MembershipRefusal::LearnerNotReady));
        cluster.in_sync.push(4);
        assert_eq!(cluster.change(Promote(NodeId(4))), Ok(()));
        assert_eq!(cluster.voters(), ids(&[1, 2, 3, 4]));
        assert_eq!(cluster.change(Promote(NodeId(4))), Err(MembershipRefusal::NotLearner));
        assert_eq!(cluster.change(Promote(NodeId(5))), Err(MembershipRefusal::UnknownMember));
    }

    #[test]
    fn addresses_change_and_are_nobody_elses() {
        let mut cluster = Cluster::new(3);
        let urls = |id: u64| member(id, false).peer_urls;
        assert_eq!(cluster.change(Update(NodeId(1), urls(2))), Err(MembershipRefusal::PeerUrlExists));
        assert_eq!(cluster.change(Update(NodeId(4), urls(4))), Err(MembershipRefusal::UnknownMember));
        assert_eq!(cluster.change(Update(NodeId(1), urls(7))), Ok(()));
        assert_eq!(cluster.list.members[&NodeId(1)].peer_urls, urls(7));
    }

    #[test]
    fn one_member_goes_on_alone_after_the_others_were_lost() {
        let mut cluster = Cluster::new(3);
        cluster.in_touch = Vec::new();
        assert_eq!(cluster.change(Retain(NodeId(2))), Ok(()));
        assert_eq!((cluster.voters(), cluster.list.lost.clone()), (ids(&[2]), ids(&[1, 3])));
    }
}
