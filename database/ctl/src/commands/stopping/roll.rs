//! Asks every member how it is, in a way that needs neither a leader nor a user.
//!
//! The result is a [`Roll`], as of a roll call: the members, the shard map, and a [`Trouble`] for
//! each member that the cluster cannot count on. `verdict.rs` draws the conclusions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use synod_api::etcdserverpb::{FullStatusResponse, Member};
use synod_api::shards::{Absence, ListResponse, ReplicasRequest, Shard};
use synod_api::summary::Outlook;
use synod_cli_support::Failure;
use synod_client::survey::{Peer, Survey, unless_missing};
use synod_client::{self as client, Client, Options, Repeat, Summary};

/// A member is behind if it needs longer to apply what was committed when it was first asked.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(50);
/// The prefixes of the errors with which a member reports a fault of its own. Damage is reported as
/// a stall.
const AILMENTS: [&str; 2] = ["stalled: ", "recovering:"];

/// Why the cluster cannot count on a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// It does not answer this command.
    Silent,
    /// It is damaged, stalled or recovering, as this error of its status says.
    Ailing(String),
    /// It has the alarm `CORRUPT`.
    Corrupt,
    /// It does not follow the leader.
    CutOff,
    /// It has not applied the committed entries within `CATCH_UP_TIME`.
    Behind,
    /// Its disk is nearly full, so its log may stall it at any moment.
    DiskFull,
}

/// The state of all members at about one time.
#[derive(Debug)]
pub struct Roll {
    /// The members, the shards and the announced absences. It has no keys, sizes or zones.
    pub survey: Survey,
    pub voters: BTreeSet<u64>,
    /// The leader in the newest term for which a member names one.
    pub leader: Option<u64>,
    /// The members that have a trouble, by id.
    pub troubles: BTreeMap<u64, Trouble>,
    /// The leader's view of the shards and members, or another member's if the leader does not
    /// answer. It is empty for a whole keyspace.
    pub outlook: Outlook,
}

/// The answers of one member.
struct Answers {
    summary: Summary,
    map: ListResponse,
}

impl Answers {
    fn applied_index(&self) -> u64 {
        self.summary.status.raft_applied_index
    }
}

impl Roll {
    /// Asks the endpoints for the members, and then all members at once. The first answer also
    /// gives the commit index that each member should have applied. If another member is further
    /// ahead, its list and its index count instead, and the members that this concerns are asked
    /// again.
    pub async fn call(options: &Options) -> Result<Roll, Failure> {
        // A login would need a leader.
        let options = &Options { user: None, ..options.clone() };
        // No commit index is known yet, so the first answer waits for no entry.
        let first = ask(&Client::new(options)?, 0).await?;
        // A member that is down is not dialled again and again: its silence is an answer too.
        let options = &Options { waits_for_server: false, ..options.clone() };
        let first_id = first.summary.status.header.map(|header| header.member_id);
        let mut list = first.summary.list.map_err(|status| client::failure_of(&status))?;
        let mut answers = ask_each(options, &list.members, first.summary.status.raft_index).await;
        let mut committed = first.summary.status.raft_index;

        // An endpoint that lags has an old list of members, and an old commit index.
        let newest = answers.iter().flatten().max_by_key(|answers| answers.applied_index());
        if let Some(Answers { summary: Summary { list: Ok(newer), status, .. }, .. }) = newest
            && status.raft_applied_index > first.summary.status.raft_applied_index
        {
            let has_same_members = newer.members == list.members;
            list = newer.clone();
            committed = committed.max(status.raft_index);
            if !has_same_members {
                answers = ask_each(options, &list.members, committed).await;
            }
        }

        // A member that has not applied `committed`, which may have risen, is asked once more.
        let again = list.members.iter().zip(answers).map(async |(member, answer)| match answer {
            Ok(late) if late.applied_index() < committed => ask_member(options, member, committed).await,
            // The member may be within reach at the endpoint, but not at its advertised URLs, as
            // with a forwarded port.
            Err(_) if first_id == Some(member.id) => ask_at(Client::new(options), member, committed).await,
            answer => answer,
        });
        let answers = join_all(again).await;
        Ok(Roll::of(list.members.into_iter().zip(answers).collect(), &list.observers, first.map, committed))
    }

    /// The roll for each member's answers. `map` is the endpoint's shard map, and `committed` the
    /// log index that every member should have applied.
    fn of(
        members: Vec<(Member, Result<Answers, String>)>,
        observers: &[u64],
        map: ListResponse,
        committed: u64,
    ) -> Roll {
        let leader = newest_leader(&members);
        let outlook = best_outlook(&members, leader);

        let mut voters = BTreeSet::new();
        let mut troubles = BTreeMap::new();
        let mut peers = Vec::new();
        for (member, answers) in members {
            if !member.is_learner && !observers.contains(&member.id) {
                voters.insert(member.id);
            }
            let trouble = match &answers {
                Ok(Answers { summary, .. }) => Trouble::of(member.id, &summary.status, leader, committed)
                    .or(summary.is_disk_full().then_some(Trouble::DiskFull)),
                Err(_) => Some(Trouble::Silent),
            };
            if let Some(trouble) = trouble {
                troubles.insert(member.id, trouble);
            }
            peers.push(Peer { member, answer: answers.map(|answers| answers.map) });
        }

        let mut survey = Survey::new(map, peers);
        let absences =
            outlook.away_seconds.iter().map(|(id, left)| Absence { member_id: *id, seconds: *left });
        survey.intents.away.extend(absences);
        Roll { survey, voters, leader, troubles, outlook }
    }

    /// Drops the trouble of the members that only this command cannot reach, since the cluster is
    /// in touch with them. The member `except` keeps its trouble.
    pub fn trust_the_cluster(&mut self, except: u64) {
        let mut trusted = self.out_of_reach();
        trusted.retain(|id| *id != except);
        if !trusted.is_empty() && self.survey.map.divided {
            // The map does not say whether a member without shards is in touch, so such members are
            // trusted too. If that is wrong, the leader refuses the removal when it counts the
            // votes. That is early enough, because no shard is moved while a member is out of
            // reach.
            let shards = &self.survey.map.shards;
            let has_shards = |id: &u64| {
                shards.iter().any(|shard| shard.replicas.contains(id) || shard.target.contains(id))
            };
            trusted.extend(self.silent().filter(|id| *id != except && !has_shards(id)));
        }
        self.troubles.retain(|id, _| !trusted.contains(id));
    }

    /// The members that do not answer this command, although the cluster is in touch with them.
    fn out_of_reach(&self) -> BTreeSet<u64> {
        self.silent().filter(|id| self.survey.is_up(*id)).collect()
    }

    fn silent(&self) -> impl Iterator<Item = u64> {
        self.troubles.iter().filter(|(_, trouble)| **trouble == Trouble::Silent).map(|(id, _)| *id)
    }
}

impl Trouble {
    /// The trouble that a member's status shows. The member should have applied `committed`.
    pub fn of(member: u64, status: &FullStatusResponse, leader: Option<u64>, committed: u64) -> Option<Self> {
        let is_ailment = |error: &&String| AILMENTS.iter().any(|prefix| error.starts_with(prefix));
        let corrupt = format!("memberID:{member} alarm:CORRUPT");
        if let Some(error) = status.errors.iter().find(is_ailment) {
            Some(Trouble::Ailing(error.trim_end_matches('.').to_owned()))
        } else if status.errors.iter().any(|error| error.trim_end() == corrupt) {
            Some(Trouble::Corrupt)
        } else if leader.is_some_and(|leader| status.leader != leader) {
            Some(Trouble::CutOff)
        } else if status.raft_applied_index < committed {
            Some(Trouble::Behind)
        } else {
            None
        }
    }

    /// Whether the member's keys may be incomplete or wrong, or cannot be had.
    pub fn affects_keys(&self) -> bool {
        !matches!(self, Trouble::CutOff | Trouble::Behind | Trouble::DiskFull)
    }

    /// The rest of a sentence about the member.
    pub fn text(&self) -> String {
        match self {
            Trouble::Silent => "does not answer".to_owned(),
            Trouble::Ailing(error) => format!("is {error}"),
            Trouble::Corrupt => "has the alarm CORRUPT".to_owned(),
            Trouble::CutOff => "does not follow the leader".to_owned(),
            Trouble::Behind => "is catching up".to_owned(),
            Trouble::DiskFull => "has a nearly full disk".to_owned(),
        }
    }
}

/// The leader in the newest term for which a member names one. The id 0 names none.
fn newest_leader(members: &[(Member, Result<Answers, String>)]) -> Option<u64> {
    let answers = members.iter().filter_map(|(_, answers)| answers.as_ref().ok());
    let statuses = answers.map(|answers| &answers.summary.status);
    let newest = statuses.filter(|status| status.leader != 0).max_by_key(|status| status.raft_term);
    newest.map(|status| status.leader)
}

/// The leader's outlook if it has answered, and otherwise that of the member that has applied most.
fn best_outlook(members: &[(Member, Result<Answers, String>)], leader: Option<u64>) -> Outlook {
    let answering = members.iter().filter_map(|(member, answers)| Some((member.id, answers.as_ref().ok()?)));
    let best = answering.max_by_key(|(id, answers)| (leader == Some(*id), answers.applied_index()));
    best.and_then(|(_, answers)| answers.summary.outlook.clone()).unwrap_or_default()
}

async fn ask_each(options: &Options, members: &[Member], committed: u64) -> Vec<Result<Answers, String>> {
    join_all(members.iter().map(|member| ask_member(options, member, committed))).await
}

/// Asks a member at its advertised URLs. The error is a text for the user.
async fn ask_member(options: &Options, member: &Member, committed: u64) -> Result<Answers, String> {
    if member.client_ur_ls.is_empty() {
        return Err("not started yet".to_owned());
    }
    ask_at(Client::with_endpoints(options, &member.client_ur_ls), member, committed).await
}

/// Asks the server of a client, which has to be this member.
async fn ask_at(client: Result<Client, Failure>, member: &Member, committed: u64) -> Result<Answers, String> {
    let asking = async { ask(&client?, committed).await };
    let answers = asking.await.map_err(|failure| failure.message.unwrap_or_default())?;
    if answers.summary.status.header.is_some_and(|header| header.member_id != member.id) {
        return Err("another member answers at its client URL".to_owned());
    }
    Ok(answers)
}

/// Asks a server for its summary and its shard map. The server gets a little time to apply the
/// entry `committed`; after that, its answer is returned even if it has not.
async fn ask(client: &Client, committed: u64) -> Result<Answers, Failure> {
    let began = Instant::now();
    let mut summary = client.call(Repeat::Allowed, Summary::ask).await?;
    while summary.status.raft_applied_index < committed && began.elapsed() < CATCH_UP_TIME {
        tokio::time::sleep(CATCH_UP_PAUSE).await;
        summary = client.call(Repeat::Allowed, Summary::ask).await?;
    }

    let send = async |channel| unless_missing(client::shards(channel).replicas(ReplicasRequest {}).await);
    let map = match client.call(Repeat::Allowed, send).await {
        Ok(map) => map,
        Err(failure) if summary.outlook.is_some() => return Err(failure),
        // Without an outlook the keyspace is whole. A learner refuses the call.
        Err(_) => None,
    };
    // The stand-in for a missing map: one shard, undivided, with 0 for the number of copies.
    let whole = || ListResponse { shards: vec![Shard::default()], ..ListResponse::default() };
    Ok(Answers { summary, map: map.unwrap_or_else(whole) })
}
