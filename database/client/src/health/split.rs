//! Compares what the members say of their cluster: its id, its leader and its members.
//!
//! The answers come at slightly different times, and a member may lag. So neither two leaders nor
//! two lists prove a split. Together they do, and so do two leaders of one term, or two ids.
//!
//! A *side* of a split is a group of members that agree on the cluster and its leader. Without a
//! split there may still be *strangers*: members that run although the leader does not list them.

use std::collections::{BTreeMap, BTreeSet};

use crate::Summary;
use crate::words::name;

const MANUAL: &str = "see \"A split cluster\" in docs/operate/recovery.md";

/// One member's view of its cluster.
#[derive(Debug)]
struct View {
    /// The id of its cluster.
    cluster: u64,
    id: u64,
    /// The id of its leader; 0 if it knows none.
    leader: u64,
    term: u64,
    revision: i64,
    /// The end of its log; `None` if it does not tell.
    last_index: Option<u64>,
    /// The ids in its list of members; `None` if it does not give one.
    members: Option<BTreeSet<u64>>,
}

impl View {
    /// Whether this member's list is known to lack the other member.
    fn lacks(&self, other: &View) -> bool {
        self.members.as_ref().is_some_and(|members| !members.contains(&other.id))
    }

    fn is_split_from(&self, other: &View) -> bool {
        let have_two_leaders = self.leader != other.leader && self.leader != 0 && other.leader != 0;
        self.cluster != other.cluster || (have_two_leaders && (self.term == other.term || self.lacks(other)))
    }
}

/// The views of all members that have answered.
#[derive(Debug, Default)]
pub struct Views {
    views: Vec<View>,
    /// The names from all lists, by id.
    names: BTreeMap<u64, String>,
}

impl Views {
    /// Adds a member's view, unless it has answered before.
    pub fn add(&mut self, Summary { status, list, diagnosis, .. }: &Summary) {
        let Some(header) = &status.header else { return };
        let cluster = header.cluster_id;
        let id = header.member_id;
        if self.views.iter().any(|view| view.cluster == cluster && view.id == id) {
            return;
        }
        let listed = list.as_ref().ok().map(|list| &list.members);
        let named = listed.into_iter().flatten().filter(|member| !member.name.is_empty());
        self.names.extend(named.map(|member| (member.id, name(member))));
        let members = listed.map(|members| members.iter().map(|member| member.id).collect());

        self.views.push(View {
            cluster,
            id,
            leader: status.leader,
            term: status.raft_term,
            revision: header.revision,
            last_index: diagnosis.log_end.map(|end| end.index),
            members,
        });
    }

    /// Whether the members form more than one cluster.
    pub fn is_split(&self) -> bool {
        self.views.iter().any(|one| self.views.iter().any(|other| one.is_split_from(other)))
    }

    /// Sentences about the members' disagreement.
    pub fn complaints(&self) -> Vec<String> {
        if self.is_split() {
            return self.describe_sides();
        }
        let Some((leader, strangers)) = self.strangers() else { return Vec::new() };
        vec![format!("The leader {} does not list {}.", self.name_of(leader.id), self.names_of(&strangers))]
    }

    /// What to do about a split, or about members that the leader does not list. A member that is
    /// given up may have writes that no other has, so the advice compares the revisions.
    pub fn advice(&self) -> Option<String> {
        if self.is_split() {
            return Some(self.advice_on_split());
        }
        let (leader, strangers) = self.strangers()?;
        let newest = strangers.iter().max_by_key(|view| view.revision)?;
        if newest.revision > leader.revision {
            return Some(self.advice_on_newer_revision(leader, newest));
        }
        // A lower revision proves little. Without a leader, a member does not apply the last
        // entries that it had before a crash. So the ends of the logs are compared too.
        if let Some(advice) = self.advice_on_longer_log(leader, &strangers) {
            return Some(advice);
        }
        Some(
            "Stop every member that is not listed, because such members can form a second cluster. Keep their \
             data directories until you are sure that the cluster has all their writes."
                .to_owned(),
        )
    }

    fn advice_on_split(&self) -> String {
        let mut revisions = Vec::new();
        for side in self.sides().into_values() {
            if let Some(newest) = side.into_iter().max_by_key(|view| view.revision) {
                revisions.push(format!("{} has revision {}", self.name_of(newest.id), newest.revision));
            }
        }
        revisions.sort();
        format!(
            "Choose the cluster to keep: {}, and each may have writes that the other lacks. Save those that you \
             need from the other, stop its members, delete their data, and add them again: {MANUAL}.",
            revisions.join(", ")
        )
    }

    fn advice_on_newer_revision(&self, leader: &View, stranger: &View) -> String {
        format!(
            "{0} has newer data than the cluster: revision {1}, where the leader has {2}. Keep its data directory. If \
             you have given up its data on purpose, stop it. To go on from its data instead, stop the others, and \
             restart {0} once with --force-new-cluster. That gives up the writes that the cluster has accepted without {0}.",
            self.name_of(stranger.id),
            stranger.revision,
            leader.revision
        )
    }

    /// `None` unless the log of a stranger is known to be longer than the leader's.
    fn advice_on_longer_log(&self, leader: &View, strangers: &[&View]) -> Option<String> {
        // An unknown end, `None`, is less than any known one.
        let longest = strangers.iter().max_by_key(|view| view.last_index)?;
        let theirs = longest.last_index?;
        let own = leader.last_index?;
        if theirs <= own {
            return None;
        }
        Some(format!(
            "{0} may have newer data than the cluster: its log ends at entry {theirs}, and the leader's at \
             {own}. Stop every member that is not listed, because such members can form a second cluster, and \
             keep the data directory of {0}.",
            self.name_of(longest.id)
        ))
    }

    /// The groups of members that agree on the cluster and its leader, by the ids of these two.
    fn sides(&self) -> BTreeMap<(u64, u64), Vec<&View>> {
        let mut sides: BTreeMap<(u64, u64), Vec<&View>> = BTreeMap::new();
        for view in &self.views {
            sides.entry((view.cluster, view.leader)).or_default().push(view);
        }
        sides
    }

    fn describe_sides(&self) -> Vec<String> {
        let has_one_id = self.views.iter().all(|view| view.cluster == self.views[0].cluster);
        let describe = |((cluster, leader), views): ((u64, u64), Vec<&View>)| {
            let leader = if leader == 0 { "Nobody".to_owned() } else { self.name_of(leader) };
            let id = if has_one_id { String::new() } else { format!(" in cluster {cluster:x}") };
            format!("{leader} leads {}{id}.", self.names_of(&views))
        };
        let mut sides: Vec<String> = self.sides().into_iter().map(describe).collect();
        sides.sort();
        sides
    }

    /// The leader, and the members that run although it does not list them, if there are any.
    fn strangers(&self) -> Option<(&View, Vec<&View>)> {
        let leader = self.views.iter().filter(|view| view.leader == view.id).max_by_key(|view| view.term)?;
        let strangers: Vec<&View> = self.views.iter().filter(|view| leader.lacks(view)).collect();
        (!strangers.is_empty()).then_some((leader, strangers))
    }

    fn names_of(&self, views: &[&View]) -> String {
        let mut names: Vec<String> = views.iter().map(|view| self.name_of(view.id)).collect();
        names.sort();
        names.join(", ")
    }

    fn name_of(&self, id: u64) -> String {
        self.names.get(&id).cloned().unwrap_or_else(|| format!("{id:x}"))
    }
}
