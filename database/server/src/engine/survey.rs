//! Asks every member that can be found about its data, for a forced start and for the advice on it.
//!
//! One member's list is not enough for that. It may be older than the cluster's, or be the list of
//! a cluster that members on empty disks have founded. So a survey also asks the
//! [unlisted peers](synod_datadir::unlisted), and every member that an answer names.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use synod_database::MEMBERS_MAX;
use synod_database::guard::{PeerData, incomparable, mark_diverged};
use synod_datadir::membership::Membership;
use synod_datadir::{MemberConfig, PeerMember};
use synod_machine::NodeId;
use synod_transport::TlsOptions;

use super::join::ask_briefly;

/// No further URLs are asked after this many. It is enough for two full lists with two URLs each.
const URLS_MAX: usize = 4 * MEMBERS_MAX;

/// What the members have answered.
pub(super) struct Survey {
    /// The data of the member that asks. Here and in `peers`, `is_diverged` is also set if only the
    /// other answers show it.
    pub own: PeerData,
    /// The data of the other members that have answered.
    pub peers: BTreeMap<NodeId, PeerData>,
    /// The members, this one included, whose logs may be of different histories.
    pub incomparable: BTreeSet<NodeId>,
    /// The other members that have answered or should have, with an empty name if no list has one.
    pub members: BTreeMap<NodeId, PeerMember>,
}

/// The answer at one URL.
struct Answer {
    author: NodeId,
    data: PeerData,
    /// The author's list; `None` if the author does not run yet.
    list: Option<List>,
}

/// What a survey needs of a member list.
struct List {
    /// The log entry that has set these members. A higher one means a newer list.
    index: u64,
    members: Vec<PeerMember>,
}

impl List {
    fn of(list: &Membership) -> List {
        let mut members = Vec::new();
        for member in &list.members {
            members.push(PeerMember::at(member.id, member.name.clone(), member.peer_urls.clone()));
        }
        List { index: list.index, members }
    }
}

impl Survey {
    /// Asks the members of this member's `list`, and those that `own` or an answer names. Each round
    /// of newly named members takes at most a second.
    pub async fn take(config: &MemberConfig, tls: &TlsOptions, list: &Membership, own: PeerData) -> Survey {
        let ask = |expected, url| ask(config, tls, expected, url);
        Survey::take_with(NodeId(config.member_id), List::of(list), own, ask).await
    }

    /// Asks on behalf of the member `me`. `ask` gets the member that is expected, and its URL.
    async fn take_with<F: Future<Output = Option<Answer>>>(
        me: NodeId,
        list: List,
        own: PeerData,
        ask: impl Fn(Option<NodeId>, String) -> F,
    ) -> Survey {
        let mut members = BTreeMap::new();
        let mut answers = BTreeMap::new();
        let mut asked = BTreeSet::new();
        let mut named = Vec::from_iter(list.members.into_iter().chain(unlisted_peers(&own)));
        // A member that only older lists have was probably removed, so its silence means nothing.
        // It is asked anyway, because an older list may also be that of another history.
        let mut expected = BTreeSet::from_iter(named.iter().map(|member| NodeId(member.id)));

        while !named.is_empty() {
            let mut questions = Vec::new();
            for member in named.drain(..).filter(|member| member.id != me.0) {
                let id = NodeId(member.id);
                for url in &member.urls {
                    if !answers.contains_key(&id) && asked.len() < URLS_MAX && asked.insert(url.clone()) {
                        questions.push(ask(expected.get(&id).copied(), url.clone()));
                    }
                }
                add_member(&mut members, member);
            }
            for answer in join_all(questions).await.into_iter().flatten() {
                if let Some(theirs) = answer.list {
                    if theirs.index >= list.index {
                        expected.extend(theirs.members.iter().map(|member| NodeId(member.id)));
                    }
                    named.extend(theirs.members);
                }
                named.extend(unlisted_peers(&answer.data));
                expected.extend(answer.data.unlisted.keys());
                answers.insert(answer.author, answer.data);
            }
        }
        members.retain(|id, _| expected.contains(id) || answers.contains_key(id));

        // This also replaces the member's own answer, if another member's URL has led to it.
        answers.insert(me, own);
        mark_diverged(&mut answers);
        let incomparable = incomparable(&answers);
        let own = answers.remove(&me).expect("the member's own data was just inserted");
        Survey { own, peers: answers, incomparable, members }
    }

    /// The members that were named, and have not answered.
    pub fn silent(&self) -> Vec<NodeId> {
        self.members.keys().copied().filter(|id| !self.peers.contains_key(id)).collect()
    }

    /// The name of another member, or its id if it has none.
    pub fn name_of(&self, id: NodeId) -> String {
        match self.members.get(&id) {
            Some(member) if !member.name.is_empty() => member.name.clone(),
            _ => format!("{:x}", id.0),
        }
    }

    /// A sentence for each of these members, which the member `own_name` does not list, to tell the
    /// operator where it is. Each begins with the full stop of the text before it.
    pub fn locate(&self, unlisted: impl Iterator<Item = NodeId>, own_name: &str) -> String {
        let mut text = String::new();
        for id in unlisted {
            let Some(member) = self.members.get(&id) else { continue };
            text += &format!(
                ". The member list of {own_name} lacks {}, whose peer URL is {}",
                self.name_of(id),
                member.urls.join(" or ")
            );
        }
        text
    }
}

/// Adds a member that is new, and otherwise fills in its name if that was missing.
fn add_member(members: &mut BTreeMap<NodeId, PeerMember>, member: PeerMember) {
    let name = member.name.clone();
    let known = members.entry(NodeId(member.id)).or_insert(member);
    if known.name.is_empty() {
        known.name = name;
    }
}

fn unlisted_peers(data: &PeerData) -> impl Iterator<Item = PeerMember> {
    data.unlisted.iter().map(|(id, urls)| PeerMember::at(id.0, String::new(), urls.clone()))
}

/// Asks at a URL, where the member `expected` should be. `None` unless a member of this cluster
/// answers.
async fn ask(
    config: &MemberConfig,
    tls: &TlsOptions,
    expected: Option<NodeId>,
    url: String,
) -> Option<Answer> {
    let text = ask_briefly(&url, config, tls).await?;
    let data = Membership::peer_data(&text)?;
    let author = match expected {
        // A member that can read none of its files does not know its own id.
        Some(id) if data.is_waiting => id,
        _ => Membership::author(&text, config.cluster_id)?,
    };
    Some(Answer { author, data, list: Membership::parse(&text).as_ref().map(List::of) })
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    const ME: u64 = 1;
    const PEER: u64 = 2;
    /// Only the list of `PEER` has this member.
    const FURTHER: u64 = 3;
    const OWN_LIST_INDEX: u64 = 10;

    fn url(id: u64) -> String {
        format!("http://n{id}:2380")
    }

    fn list(index: u64, ids: &[u64]) -> List {
        let members = ids.iter().map(|id| PeerMember::at(*id, format!("n{id}"), vec![url(*id)]));
        List { index, members: members.collect() }
    }

    /// A survey in which the members that are `running` answer with a list of this index.
    async fn survey(index: u64, running: &[u64]) -> Survey {
        let ask = |_expected, asked: String| {
            let author = running.iter().copied().find(|id| url(*id) == asked);
            ready(author.map(|id| Answer {
                author: NodeId(id),
                data: PeerData::default(),
                list: Some(list(index, &[ME, PEER, FURTHER])),
            }))
        };
        Survey::take_with(NodeId(ME), list(OWN_LIST_INDEX, &[ME, PEER]), PeerData::default(), ask).await
    }

    #[tokio::test]
    async fn a_member_of_a_list_that_is_not_older_is_missed_if_it_is_silent() {
        for index in [OWN_LIST_INDEX, OWN_LIST_INDEX + 1] {
            let survey = survey(index, &[PEER]).await;
            assert_eq!(survey.silent(), [NodeId(FURTHER)]);
            assert_eq!(survey.name_of(NodeId(FURTHER)), "n3");
        }
    }

    #[tokio::test]
    async fn a_member_that_only_an_older_list_has_counts_only_if_it_answers() {
        let without = survey(OWN_LIST_INDEX - 1, &[PEER]).await;
        assert_eq!(Vec::from_iter(without.members.into_keys()), [NodeId(PEER)]);

        let with = survey(OWN_LIST_INDEX - 1, &[PEER, FURTHER]).await;
        assert_eq!(Vec::from_iter(with.peers.into_keys()), [PEER, FURTHER].map(NodeId));
    }
}
