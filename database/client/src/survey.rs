//! The shard map, together with each member's own figures, for the commands that deal with shards.
//!
//! A member knows the sizes and the progress of only its own replicas, so all members are asked. A
//! shard's *rank* is its index in the map. Users see numbers, which count from 1.

use bytes::Bytes;
use futures_util::future::join_all;
use synod_api::etcdserverpb::{Member, MemberListRequest, StatusRequest};
use synod_api::shards::{IntentList, IntentsRequest, ListRequest, ListResponse, Shard};
use synod_cli_support::Failure;

use super::words::counted;
use crate::words::name;
use crate::{self as client, Client, Options, Repeat, call};

/// How new a survey must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// It may be out of date, and so needs no leader.
    Any,
    /// It has every earlier change. A member that is cut off from the leader does not answer.
    Current,
}

/// A member with its answer, or the reason why there is none.
#[derive(Debug)]
pub struct Peer {
    /// Its entry in the member list.
    pub member: Member,
    /// Its own map and figures. The error is a text for the user.
    pub answer: Result<ListResponse, String>,
}

/// The size and the traffic of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The number of keys in the shard.
    pub keys: u64,
    /// Their size, with the history that is not compacted yet.
    pub bytes: u64,
    /// Its changes per second.
    pub changes: u64,
}

/// What the members have said about the shards at about one time.
#[derive(Debug)]
pub struct Survey {
    /// The answer with the newest map. It has at least one shard.
    pub map: ListResponse,
    /// Sorted by name.
    pub peers: Vec<Peer>,
    /// What operators have decided; empty if the server is too old for that.
    pub intents: IntentList,
}

impl Survey {
    /// Asks the endpoints for the map and the members, and then all members at once.
    pub async fn take(options: &Options, freshness: Freshness) -> Result<Survey, Failure> {
        let client = Client::new(options)?;
        let serializable = freshness == Freshness::Any;
        let map = list(&client, ListRequest { serializable, without_sizes: true }).await?;
        let request = MemberListRequest { linearizable: !serializable };
        let members = call!(client, Allowed, cluster.member_list(request)).await?.members;

        let request = ListRequest { serializable, without_sizes: false };
        let survey = Survey::new(map, ask_each(options, members, request).await);

        let send = async |channel| {
            unless_missing(client::shards(channel).intents(IntentsRequest { serializable }).await)
        };
        let intents = client.call(Repeat::Allowed, send).await?;
        Ok(Survey { intents: intents.unwrap_or_default(), ..survey })
    }

    /// Sorts the peers, and takes the newest of `map` and their maps.
    pub fn new(map: ListResponse, mut peers: Vec<Peer>) -> Survey {
        // Shorter names first, so that n10 follows n9.
        peers.sort_by_key(|peer| (name(&peer.member).len(), name(&peer.member)));
        let answers = peers.iter().filter_map(|peer| peer.answer.as_ref().ok());
        let newer = answers.filter(|answer| answer.version > map.version).max_by_key(|answer| answer.version);
        Survey { map: newer.cloned().unwrap_or(map), peers, intents: IntentList::default() }
    }

    /// `None` if the member list lacks this id.
    pub fn peer(&self, id: u64) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.member.id == id)
    }

    /// A member's own map and figures; `None` if it has not answered.
    pub fn answer(&self, id: u64) -> Option<&ListResponse> {
        self.peer(id)?.answer.as_ref().ok()
    }

    /// Whether a member answers this command, or is at least in touch with the other members.
    pub fn is_up(&self, id: u64) -> bool {
        self.answer(id).is_some() || self.map.shards.iter().any(|shard| shard.in_touch.contains(&id))
    }

    /// The rest of a member's announced absence.
    pub fn away_seconds(&self, id: u64) -> Option<u64> {
        self.intents.away.iter().find(|absence| absence.member_id == id).map(|absence| absence.seconds)
    }

    /// The name of a member, or its id if it has none or is not listed.
    pub fn name(&self, id: u64) -> String {
        self.peer(id).map_or_else(|| format!("{id:x}"), |peer| name(&peer.member))
    }

    /// The names of members, in the order of [`Survey::peers`].
    pub fn names<'i>(&self, ids: impl IntoIterator<Item = &'i u64>) -> Vec<String> {
        let mut names: Vec<String> = ids.into_iter().map(|id| self.name(*id)).collect();
        names.sort_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
        names.dedup();
        names
    }

    /// The zone with which a member was started, or else the one that it had at the last plan.
    pub fn zone(&self, id: u64) -> &str {
        let planned = || self.map.zones.iter().find(|zone| zone.member_id == id).map(|zone| &zone.name);
        self.answer(id).map(|answer| &answer.zone).or_else(planned).map_or("", String::as_str)
    }

    /// The member with a name, or else with an ID in hexadecimal.
    pub fn find(&self, text: &str) -> Result<u64, Failure> {
        let members = || self.peers.iter().map(|peer| &peer.member);
        let named: Vec<u64> =
            members().filter(|member| name(member) == text).map(|member| member.id).collect();
        let by_id = u64::from_str_radix(text, 16).ok().filter(|id| self.peer(*id).is_some());
        match (&named[..], by_id) {
            (&[id], _) | (&[], Some(id)) => Ok(id),
            ([], None) => Err(Failure::usage(format!(
                "there is no member {text:?}: expected one of {}, or an ID from `synod member list`",
                members().map(name).collect::<Vec<_>>().join(", ")
            ))),
            _ => Err(Failure::usage(format!(
                "several members are named {text:?}: expected an ID from `synod member list`"
            ))),
        }
    }

    /// The place in the map of the shard with a number, which counts from 1.
    pub fn rank(&self, number: usize) -> Result<usize, Failure> {
        let count = self.map.shards.len();
        number.checked_sub(1).filter(|rank| *rank < count).ok_or_else(|| {
            let shards = counted(count, "shard");
            Failure::usage(format!("there is no shard {number}: `synod shard list` shows {shards}"))
        })
    }

    /// The first key of a shard, and that of the next one; empty if there is none.
    pub fn range(&self, rank: usize) -> (Bytes, Bytes) {
        range(&self.map, rank)
    }

    /// The entry for a shard in a member's own answer. `None` if the member has not answered, or if
    /// its map has other boundaries.
    pub fn shard_at(&self, id: u64, rank: usize) -> Option<&Shard> {
        let answer = self.answer(id)?;
        // Maps with the same last plan have the same boundaries. Otherwise the shard's range
        // decides.
        let is_alike = answer.planned == self.map.planned
            || (rank < answer.shards.len() && range(answer, rank) == self.range(rank));
        if is_alike { answer.shards.get(rank) } else { None }
    }

    /// The members that answer and have all keys of a shard.
    pub fn holders(&self, rank: usize) -> impl Iterator<Item = &Peer> {
        self.peers.iter().filter(move |peer| self.shard_at(peer.member.id, rank).is_some_and(|own| own.held))
    }

    /// Whether no running member has the keys of a shard, as far as the answers show.
    pub fn is_lost(&self, rank: usize) -> bool {
        let shard = &self.map.shards[rank];
        let seen = || self.peers.iter().filter_map(|peer| self.shard_at(peer.member.id, rank));
        let runs = |id: &u64| self.is_up(*id) || seen().any(|shard| shard.in_touch.contains(id));
        // A running member counts unless it says itself that it lacks the shard.
        let may_hold = |id: &u64| runs(id) && self.shard_at(*id, rank).is_none_or(|own| own.held);
        self.map.divided && !shard.replicas.iter().chain(&shard.target).any(may_hold)
    }

    /// The figures of the holder with the median size; `None` if no holder answers. The holders
    /// differ in what each has compacted so far.
    pub fn figures(&self, rank: usize) -> Option<Figures> {
        let mut all: Vec<&Shard> =
            self.holders(rank).filter_map(|peer| self.shard_at(peer.member.id, rank)).collect();
        all.sort_by_key(|own| own.bytes);
        let own = all.get(all.len() / 2)?;
        Some(Figures { keys: own.keys, bytes: own.bytes, changes: own.changes_per_second.round() as u64 })
    }

    /// The copies that are still to be made: each as the shard's rank and the receiving member.
    pub fn pending(&self) -> impl Iterator<Item = (usize, u64)> {
        self.map
            .shards
            .iter()
            .enumerate()
            .flat_map(|(rank, shard)| receivers(shard).map(move |id| (rank, id)))
    }

    /// The bytes of a shard that have arrived at a member, and all its bytes.
    pub fn copied(&self, rank: usize, id: u64) -> (u64, u64) {
        let bytes = self.figures(rank).unwrap_or_default().bytes;
        let arrived = match self.shard_at(id, rank) {
            Some(own) if own.held => bytes,
            Some(own) => own.copy.as_ref().map_or(0, |copy| copy.copied_bytes),
            None => 0,
        };
        (arrived, bytes)
    }

    /// Why a member does not get on with its copy of a shard.
    pub fn obstacle(&self, rank: usize, id: u64) -> Option<String> {
        if self.answer(id).is_none() {
            return Some("it does not answer".to_owned());
        }
        let own = self.shard_at(id, rank)?;
        let obstacle = own.copy.as_ref()?.obstacle.trim_end_matches('.');
        (!obstacle.is_empty()).then(|| obstacle.to_owned())
    }

    /// Whether every shard is where it shall be.
    pub fn is_settled(&self) -> bool {
        self.map.shards.iter().all(|shard| receivers(shard).chain(leavers(shard)).next().is_none())
    }
}

/// The members that shall hold a shard and do not yet.
pub fn receivers(shard: &Shard) -> impl Iterator<Item = u64> {
    shard.target.iter().copied().filter(|id| !shard.replicas.contains(id))
}

/// The members that still hold a shard and shall not.
pub fn leavers(shard: &Shard) -> impl Iterator<Item = u64> {
    shard.replicas.iter().copied().filter(|id| !shard.target.contains(id))
}

fn range(map: &ListResponse, rank: usize) -> (Bytes, Bytes) {
    let start = |rank| map.shards.get(rank).map(|shard: &Shard| shard.start.clone()).unwrap_or_default();
    (start(rank), start(rank + 1))
}

/// The answer to a call, or `None` if the cluster is too old for it.
pub fn unless_missing<T>(
    answer: tonic::Result<tonic::Response<T>>,
) -> tonic::Result<tonic::Response<Option<T>>> {
    match answer {
        Err(status) if status.code() == tonic::Code::Unimplemented => Ok(tonic::Response::new(None)),
        answer => Ok(answer?.map(Some)),
    }
}

/// The map of the first endpoint that answers.
async fn list(client: &Client, request: ListRequest) -> Result<ListResponse, Failure> {
    let send = async |channel| {
        client::shards(channel).list(request).await.map_err(|status| match status.code() {
            tonic::Code::Unimplemented => tonic::Status::unimplemented(
                "this server has no shards: expected a member of Synod in a version that has them",
            ),
            _ => status,
        })
    };
    let map = client.call(Repeat::Allowed, send).await?;
    if map.shards.is_empty() {
        return Err(Failure::refused("expected at least one shard in the member's answer, found none"));
    }
    Ok(map)
}

/// Asks all members at once, each at its own client URLs.
async fn ask_each(options: &Options, members: Vec<Member>, request: ListRequest) -> Vec<Peer> {
    let ask = async |member: &Member| {
        if member.client_ur_ls.is_empty() {
            return Err(Failure::unreachable("not started yet"));
        }
        // A learner is always asked for its own state, without a round through the leader.
        let request = ListRequest { serializable: request.serializable || member.is_learner, ..request };
        let client = Client::with_endpoints(options, &member.client_ur_ls)?;
        let answer = list(&client, request).await?;
        if answer.member_id != member.id {
            return Err(Failure::refused("another member answers at its client URL"));
        }
        Ok(answer)
    };
    let peer = async |member| {
        let answer = ask(&member).await.map_err(|failure| failure.message.unwrap_or_default());
        Peer { member, answer: answer.map_err(|reason| reason.replacen("no endpoint answers: ", "", 1)) }
    };
    join_all(members.into_iter().map(peer)).await
}

/// The leader's id according to the first endpoint that answers, which is 0 if that knows none.
/// `None` if no endpoint answers.
pub async fn leader(options: &Options) -> Option<u64> {
    let client = Client::new(options).ok()?;
    let status = call!(client, Allowed, maintenance.status(StatusRequest {})).await.ok()?;
    Some(status.leader)
}

/// Why the first copy that is held up does not get on, as a part of a sentence.
pub fn first_obstacle(survey: &Survey) -> Option<String> {
    survey.pending().find_map(|(rank, id)| {
        let obstacle = survey.obstacle(rank, id)?;
        Some(format!("shard {} cannot be copied to {}: {obstacle}", rank + 1, survey.name(id)))
    })
}
