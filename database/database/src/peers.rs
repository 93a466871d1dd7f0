//! The peers of a member, and their addresses.
//!
//! The applied list of members can be long out of date: a member that joins replays every list
//! that there ever was, a crash costs the store its last changes, and a member may have been down
//! while the others moved. To get the newer entries, it needs the very links that they describe. So
//! its peers are those of the newest [`Roster`] that it has applied, saved or received, together
//! with the members that consensus may still need and those that the end of its log adds.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use synod_machine::NodeId;
use synod_raft::{self as raft, Index};

use crate::change::{Change, Envelope, command_of};
use crate::codec::{Codec, decode, put_all, urls};
use crate::node::Write;
use crate::{Attributes, MemberList, MembershipAction};

/// The members of a cluster at one entry of its log, as members send them to each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The entry after which the cluster had these members; 0 for the founders.
    version: Index,
    /// The peer URLs of each member.
    members: BTreeMap<NodeId, Vec<String>>,
    /// The members that a forced start has given up, as in [`MemberList::lost`].
    lost: BTreeSet<NodeId>,
}

/// A member's knowledge of the other members.
#[derive(Clone, Debug)]
pub struct Peers {
    me: NodeId,
    /// The newest roster that this member has applied, saved or received.
    newest: Roster,
    /// The applied configuration of consensus.
    configuration: raft::Configuration,
    /// The members that the applied list has removed.
    removed: BTreeSet<NodeId>,
    /// The last known peer URLs, also of members that have left the list.
    urls: BTreeMap<NodeId, Vec<String>>,
    /// For each member that the log added or updated at the start, the index of the last such entry
    /// and the peer URLs in it. That entry may be uncommitted, or refused when it is applied.
    logged: BTreeMap<NodeId, (Index, Vec<String>)>,
    /// The ids of the data directories that members have published.
    directories: BTreeMap<NodeId, u64>,
}

impl Roster {
    /// The members with their peer URLs after the entry `version`; 0 for the founders.
    pub fn new(version: Index, members: BTreeMap<NodeId, Vec<String>>) -> Roster {
        Roster { version, members, lost: BTreeSet::new() }
    }

    /// The peer URLs of a member; `None` if the roster lacks it.
    #[doc(hidden)]
    pub fn urls_of(&self, id: NodeId) -> Option<&[String]> {
        self.members.get(&id).map(Vec::as_slice)
    }
}

impl Codec for Roster {
    fn encode(&self, out: &mut impl BufMut) {
        self.version.encode(out);
        put_all(self.members.iter(), out, |(id, peer_urls), out| {
            id.encode(out);
            urls::encode(peer_urls, out);
        });
        self.lost.encode(out);
    }

    fn decode(bytes: &mut Bytes) -> Option<Roster> {
        let version = decode(bytes)?;
        let count: u32 = decode(bytes)?;
        let mut members = BTreeMap::new();
        for _ in 0..count {
            let id = decode(bytes)?;
            members.insert(id, urls::decode(bytes)?);
        }
        Some(Roster { version, members, lost: decode(bytes)? })
    }
}

impl Peers {
    /// The peers at a start, by the roster of the data directory and the content of the log.
    pub fn at_start(me: NodeId, roster: Roster, saved: &[Write]) -> Peers {
        let mut peers = Peers {
            me,
            urls: roster.members.clone(),
            newest: roster,
            configuration: raft::Configuration::default(),
            removed: BTreeSet::new(),
            logged: BTreeMap::new(),
            directories: BTreeMap::new(),
        };
        peers.read_log(saved);
        peers
    }

    /// Collects the peer URLs and the ids of data directories that the entries of the log name.
    fn read_log(&mut self, saved: &[Write]) {
        let entries = saved.iter().filter_map(|write| match write {
            Write::Raft(raft::Write::Append(entries)) => Some(entries),
            _ => None,
        });
        let mut added = BTreeSet::new();
        let mut configured = BTreeSet::new();
        for entry in entries.flatten() {
            if let raft::Payload::Configuration(configuration) = &entry.payload {
                configured.extend(configuration.members());
            }

            let command = command_of(entry).filter(|bytes| !Envelope::is_operation(bytes));
            let Some(Envelope { change, .. }) = command.cloned().and_then(Envelope::decode) else { continue };
            if let Change::Publish(attributes) = &change {
                self.directories.insert(attributes.member, attributes.home);
            }
            let (id, urls) = match change.membership().map(|change| &change.action) {
                Some(MembershipAction::Add(id, member)) => {
                    added.insert(*id);
                    (*id, &member.peer_urls)
                }
                Some(MembershipAction::Update(id, peer_urls)) => (*id, peer_urls),
                _ => continue,
            };
            self.logged.insert(id, (entry.index, urls.clone()));
        }

        // An addition that was refused is in the log, too, but led to no configuration.
        self.logged.retain(|id, _| !added.contains(id) || configured.contains(id));
    }

    /// Takes over the state that the replica has applied. `list` is `None` while the members have
    /// never changed since the cluster was founded.
    pub fn apply(
        &mut self,
        list: Option<&MemberList>,
        configuration: &raft::Configuration,
        attributes: &BTreeMap<NodeId, Attributes>,
    ) {
        self.configuration.clone_from(configuration);
        self.directories.extend(attributes.iter().map(|(id, attributes)| (*id, attributes.home)));
        let Some(list) = list else { return };
        self.removed.clone_from(&list.removed);
        let members = list.members.iter().map(|(id, member)| (*id, member.peer_urls.clone()));
        // A forced start makes this member a cluster alone, and gives up the others. If its log
        // lagged behind its roster, the resulting list has a lower version, but has to win.
        let is_forced = list.members.keys().eq([&self.me]) && !list.lost.is_subset(&self.newest.lost);
        if list.version >= self.newest.version || is_forced {
            self.adopt(Roster { version: list.version, members: members.collect(), lost: list.lost.clone() });
        } else {
            // The applied list is older than the roster, and only fills in what that lacks. A
            // roster that was saved does not say which members were given up.
            self.newest.lost.extend(&list.lost);
            for (id, urls) in members {
                self.urls.entry(id).or_insert(urls);
            }
        }
    }

    /// Takes over a peer's roster if it is newer. Returns whether it was.
    ///
    /// The members that a forced start has given up may run on as a cluster of their own, with the
    /// same id. Their rosters do not know of that start, and are ignored.
    pub fn learn(&mut self, roster: Roster) -> bool {
        let is_newer = roster.version > self.newest.version
            && roster.members.contains_key(&self.me)
            && roster.lost.is_superset(&self.newest.lost);
        if is_newer {
            self.adopt(roster);
        }
        is_newer
    }

    fn adopt(&mut self, roster: Roster) {
        self.urls.extend(roster.members.clone());
        self.newest = roster;
    }

    /// The roster to send to peers. It includes removed members until consensus has dropped them.
    pub fn roster(&self) -> Roster {
        let mut roster = self.newest.clone();
        // A member that joins has no use for the configurations before its own.
        if self.configuration.members().any(|id| id == self.me) {
            for id in self.configuration.members().filter(|id| !self.newest.lost.contains(id)) {
                roster.members.entry(id).or_insert_with(|| self.urls.get(&id).cloned().unwrap_or_default());
            }
        }
        roster
    }

    /// All members to keep links to, this one included, with the peer URLs to try in turn.
    pub fn members(&self) -> BTreeMap<NodeId, Vec<String>> {
        let mut members = self.roster().members;
        for (id, (index, urls)) in &self.logged {
            if *index > self.newest.version && !self.is_former(*id) {
                // The logged URLs are tried first. The old ones stay, since the change may be
                // refused.
                let known = members.entry(*id).or_default();
                known.retain(|url| !urls.contains(url));
                known.splice(0..0, urls.iter().cloned());
            }
        }
        members
    }

    /// Whether a member was removed or given up, and consensus has dropped it.
    pub fn is_former(&self, id: NodeId) -> bool {
        self.newest.lost.contains(&id) || self.removed().any(|removed| removed == id)
    }

    /// The members to notify of their removal. Until consensus has dropped a member, a majority may
    /// need it.
    pub fn removed(&self) -> impl Iterator<Item = NodeId> {
        self.removed.iter().copied().filter(|id| self.configuration.members().all(|member| member != *id))
    }

    /// The id of the data directory that a member has published, in the store or in the log.
    pub fn directory(&self, id: NodeId) -> Option<u64> {
        self.directories.get(&id).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ListedMember;

    fn urls(id: u64) -> Vec<String> {
        vec![format!("http://n{id}:2380")]
    }

    fn roster(version: u64, ids: &[u64]) -> Roster {
        Roster::new(Index(version), ids.iter().map(|id| (NodeId(*id), urls(*id))).collect())
    }

    fn list(version: u64, ids: &[u64]) -> MemberList {
        let member = |id: &u64| (NodeId(*id), ListedMember { peer_urls: urls(*id), is_learner: false });
        let members = ids.iter().map(member).collect();
        MemberList { version: Index(version), members, ..Default::default() }
    }

    fn apply(peers: &mut Peers, list: &MemberList, voters: &[u64]) {
        let configuration = raft::Configuration::of(voters.iter().copied().map(NodeId));
        peers.apply(Some(list), &configuration, &BTreeMap::new());
    }

    // Guarantee (recovery): A joining member keeps its connections while it replays old membership
    // changes.
    #[test]
    fn a_member_that_joins_keeps_the_peers_it_was_told_while_it_replays_old_lists() {
        let mut peers = Peers::at_start(NodeId(6), roster(900, &[4, 5, 6]), &[]);
        apply(&mut peers, &list(10, &[1, 2, 3]), &[1, 2, 3]);
        assert_eq!(peers.members(), roster(0, &[4, 5, 6]).members);
        apply(&mut peers, &list(950, &[5, 6, 7]), &[5, 6, 7]);
        assert_eq!(peers.members(), roster(0, &[5, 6, 7]).members);
    }

    #[test]
    fn a_removed_member_stays_a_peer_at_its_address_while_consensus_needs_it() {
        let mut peers = Peers::at_start(NodeId(1), roster(0, &[1]), &[]);
        apply(&mut peers, &list(10, &[1, 2]), &[1, 2]);
        let without = MemberList { removed: [NodeId(2)].into(), ..list(20, &[1]) };
        apply(&mut peers, &without, &[1, 2]);
        assert_eq!((peers.members(), peers.removed().count()), (roster(0, &[1, 2]).members, 0));
        apply(&mut peers, &without, &[1]);
        assert_eq!((peers.members(), peers.removed().count()), (roster(0, &[1]).members, 1));
    }

    // Guarantee (recovery): A member that was down learns the current addresses of its peers.
    #[test]
    fn a_newer_roster_is_learned_unless_it_is_of_members_that_were_given_up() {
        let mut peers = Peers::at_start(NodeId(1), roster(5, &[1, 2, 3]), &[]);
        let mut moved = roster(9, &[1, 2, 3]);
        moved.members.insert(NodeId(2), urls(20));
        assert!(peers.learn(Roster::from_bytes(moved.to_bytes()).unwrap()));
        assert!(!peers.learn(roster(8, &[1, 2, 3])) && !peers.learn(roster(10, &[2, 3])));
        assert_eq!(peers.members(), moved.members);
        apply(&mut peers, &MemberList { lost: [NodeId(2), NodeId(3)].into(), ..list(20, &[1]) }, &[1]);
        assert!(!peers.learn(roster(99, &[1, 2, 3, 4])));
        assert_eq!(peers.members(), roster(0, &[1]).members);
    }

    #[test]
    fn a_forced_member_gives_up_peers_that_it_knows_from_a_roster_ahead_of_its_log() {
        let mut peers = Peers::at_start(NodeId(1), roster(900, &[1, 2, 4]), &[]);
        apply(&mut peers, &MemberList { lost: [NodeId(2), NodeId(3)].into(), ..list(20, &[1]) }, &[1]);
        assert!(!peers.learn(roster(950, &[1, 2, 4])));
        assert_eq!(peers.members(), roster(0, &[1]).members);
    }

    #[test]
    fn members_that_were_given_up_are_ignored_while_the_store_is_behind_the_saved_roster() {
        let mut peers = Peers::at_start(NodeId(1), roster(900, &[1, 4, 5]), &[]);
        apply(&mut peers, &MemberList { lost: [NodeId(2), NodeId(3)].into(), ..list(20, &[1, 4]) }, &[1, 4]);
        assert!(!peers.learn(roster(950, &[1, 2, 3])));
        assert_eq!(peers.members(), roster(0, &[1, 4, 5]).members);
    }

    #[test]
    fn directories_are_known_from_the_log_before_they_are_applied() {
        let change = Change::Publish(Attributes { member: NodeId(3), home: 77, ..Attributes::default() });
        let bytes = Envelope { origin: NodeId(3), boot: 1, sequence: 1, floor: 1, change }.encode();
        let entry =
            raft::Entry { term: raft::Term(1), index: Index(2), payload: raft::Payload::Command(bytes) };
        let saved = [Write::Raft(raft::Write::Append(vec![entry]))];
        let peers = Peers::at_start(NodeId(1), roster(0, &[1, 2, 3]), &saved);
        assert_eq!((peers.directory(NodeId(3)), peers.directory(NodeId(2))), (Some(77), None));
    }
}
