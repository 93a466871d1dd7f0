//! The cluster's members as this member has applied them. The apply thread publishes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use synod_database::node::Write;
use synod_database::peers::{Peers, Roster};
use synod_database::replica::Replica;
use synod_database::{Attributes, ListedMember, MemberList, raft};
use synod_datadir::membership::Membership;
use synod_datadir::{MemberConfig, peer_url};
use synod_machine::NodeId;
use synod_storage::kv::Kv;
use synod_transport::{Address, PeerAddresses};
use tokio::sync::watch;

use crate::member_api::Member;

/// The published state of the members.
pub struct Members {
    /// The first members of the cluster, which voted before the log had any configuration.
    pub founders: Vec<u64>,
    /// The most learners after an addition through this member.
    pub learners_max: u32,
    /// The members to keep links to. Beside the applied list, it draws on the log and on the
    /// rosters of peers, which may be newer.
    peers: Mutex<Peers>,
    pub state: watch::Sender<Arc<MembersState>>,
    /// A peer has reported that this member was removed.
    pub removal_reported: watch::Sender<bool>,
    /// The cluster does not know yet that this member has this data directory. Until then the store
    /// may lack data that was written long before, and clients have to wait.
    is_new: AtomicBool,
    /// Whether the applied list has this member as a learner. An observer does not count here,
    /// although Raft treats it as one.
    is_learner: AtomicBool,
    /// [`Replica::members_changed`] at the last publication.
    published: AtomicU64,
}

/// A replica's state of the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersState {
    /// `None` if the members never changed.
    pub list: Option<MemberList>,
    /// What each member has published of itself: its name, client URLs and data directory.
    pub attributes: BTreeMap<NodeId, Attributes>,
    /// The applied configuration of consensus, which follows the list.
    pub configuration: raft::Configuration,
}

impl Members {
    /// The members at a start, as the data directory and its log `saved` know them.
    pub fn new(config: &MemberConfig, known: Membership, saved: &[Write], learners_max: u32) -> Members {
        // Until the members have changed for the first time, the configuration names them.
        let members = if known.index == 0 { Membership::of(config).members } else { known.members };
        let members = members.into_iter().map(|member| (NodeId(member.id), member.peer_urls)).collect();
        let roster = Roster::new(raft::Index(known.index), members);
        Members {
            founders: known.founders,
            learners_max,
            peers: Mutex::new(Peers::at_start(NodeId(config.member_id), roster, saved)),
            state: watch::Sender::default(),
            removal_reported: watch::Sender::default(),
            is_new: AtomicBool::new(false),
            is_learner: AtomicBool::new(false),
            published: AtomicU64::new(0),
        }
    }

    /// Publishes the replica's members, if they may have changed.
    pub fn publish<K: Kv>(&self, replica: &Replica<K>) {
        let changed = replica.members_changed();
        if self.published.swap(changed, Ordering::Relaxed) != changed {
            let configuration = &replica.point().configuration;
            self.with_peers(|peers| peers.apply(replica.member_list(), configuration, replica.attributes()));
            let listed = replica.member_list().and_then(|list| list.members.get(&replica.node()));
            self.is_learner.store(listed.is_some_and(|member| member.is_learner), Ordering::Release);
            self.state.send_replace(Arc::new(MembersState {
                list: replica.member_list().cloned(),
                attributes: replica.attributes().clone(),
                configuration: configuration.clone(),
            }));
        }
    }

    pub fn state(&self) -> Arc<MembersState> {
        Arc::clone(&self.state.borrow())
    }

    pub fn with_peers<T>(&self, act: impl FnOnce(&mut Peers) -> T) -> T {
        act(&mut self.peers.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Takes over a peer's roster, its list of members with their URLs, if that is newer than all
    /// that this member knows. Returns whether it was.
    pub fn learn(&self, roster: Roster) -> bool {
        let is_newer = self.with_peers(|peers| peers.learn(roster));
        // The state is unchanged. This only wakes the task that passes the peers to the transport.
        self.state.send_if_modified(|_| is_newer)
    }

    /// The members to keep links to.
    pub fn peers(&self, config: &MemberConfig) -> Vec<PeerAddresses> {
        let addresses = |(id, urls): (NodeId, Vec<String>)| {
            let configured = config.members.iter().find(|member| member.id == id.0 && member.urls == urls);
            let plain: Vec<String> = urls.iter().filter(|url| peer_url::is_plain(url)).cloned().collect();
            // A peer that is changing to TLS has both kinds of URLs. A member without a certificate
            // can only use the plain ones.
            let is_changing_to_tls = !plain.is_empty() && plain.len() < urls.len();
            let addresses = match configured {
                _ if config.peer_tls.is_none() && is_changing_to_tls => peer_url::addresses(&plain),
                Some(member) => member.addresses.clone(),
                None => peer_url::addresses(&urls),
            };
            PeerAddresses { id: id.0, addresses }
        };
        self.with_peers(|peers| peers.members()).into_iter().map(addresses).collect()
    }

    /// Where members are reached without TLS.
    pub fn plain_peers(&self) -> BTreeSet<Address> {
        let members = self.with_peers(|peers| peers.members());
        let mut plain = BTreeSet::new();
        // An address may be listed with both schemes. A member's first URLs are its newest, so they
        // are visited last, and win.
        for url in members.values().flat_map(|urls| urls.iter().rev()) {
            let Some(address) = peer_url::address(url) else { continue };
            if peer_url::is_plain(url) {
                plain.insert(address);
            } else {
                plain.remove(&address);
            }
        }
        plain
    }

    pub fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Acquire)
    }

    pub fn is_new(&self) -> bool {
        self.is_new.load(Ordering::Acquire)
    }

    pub fn set_new(&self, is_new: bool) {
        self.is_new.store(is_new, Ordering::Release);
    }
}

impl MembersState {
    /// All members by ascending id: those of the list, or those that founded the cluster. One that
    /// has never started has no name.
    pub fn all(&self, config: &MemberConfig) -> Vec<Member> {
        let member = |(id, ListedMember { peer_urls, is_learner }): (NodeId, ListedMember)| {
            let Attributes { name, client_urls, .. } = self.attributes.get(&id).cloned().unwrap_or_default();
            Member { id: id.0, name, peer_urls, client_urls, is_learner }
        };
        let listed = self.list.as_ref().map_or_else(|| config.listed(), |list| list.members.clone());
        listed.into_iter().map(member).collect()
    }

    /// The members that vote, or will when consensus has followed the list.
    pub fn voters(&self, config: &MemberConfig) -> BTreeSet<NodeId> {
        match &self.list {
            Some(list) => list.voters().collect(),
            None => config.members.iter().map(|member| NodeId(member.id)).collect(),
        }
    }

    pub fn observers(&self) -> BTreeSet<NodeId> {
        self.list.as_ref().map(|list| list.observers.clone()).unwrap_or_default()
    }

    /// A member's name and addresses, for messages.
    pub fn describe(&self, config: &MemberConfig, id: u64) -> String {
        match self.all(config).into_iter().find(|member| member.id == id) {
            Some(Member { name, peer_urls, .. }) => {
                let name = if name.is_empty() { config.name_of(id) } else { name };
                format!("{name} ({})", peer_urls.join(","))
            }
            None => format!("{id:x}"),
        }
    }

    /// Whether consensus still has a member that the list has dropped.
    pub fn has_leaving(&self) -> bool {
        let is_leaving =
            |list: &MemberList| self.configuration.members().any(|id| !list.members.contains_key(&id));
        self.list.as_ref().is_some_and(is_leaving)
    }

    /// Whether consensus has the members that the list requires.
    pub fn is_settled(&self) -> bool {
        self.list.as_ref().is_none_or(|list| list.configuration() == self.configuration)
    }

    /// Whether a member is out of the list and of consensus.
    pub fn has_left(&self, id: NodeId) -> bool {
        let is_removed = self.list.as_ref().is_some_and(|list| list.removed.contains(&id));
        is_removed && !self.configuration.members().any(|member| member == id)
    }
}
