//! The part of `synod member remove` that comes before the removal. It makes every check that could
//! refuse the removal, and only then takes the member's shards away.
//!
//! It uses two inquiries. A [`Roll`] has the condition of every member, from which a [`Verdict`]
//! says whether the cluster can do without one. A divided keyspace also needs a full [`Survey`],
//! because the one within a roll lacks the keys, sizes and zones from which a [`Proposal`] for new
//! places of the shards is made. A shard's *rank* is its position in the map.
//!
//! A plan comes with a change of the *intents*, which can mark the member as leaving. That change
//! is taken back if the removal is then refused.

use std::collections::BTreeSet;

use synod_api::shards::{IntendRequest, IntentsRequest};
use synod_cli_support::{Exit, Failure, note};
use synod_client::json::Object;
use synod_client::survey::{Freshness, Survey, unless_missing};
use synod_client::{self as client, Client, Options, Repeat, errors, words};
use synod_database::shard_map::ShardError;
use synod_database::shard_map::layout::Aim;

use super::carry_out::{PATIENCE, insist, submit, take_back, watch};
use super::proposal::Proposal;
use crate::commands::stopping::{Roll, Verdict};
use crate::format::{Answer, Format, Printer};

/// The refusals of etcd that a removal can meet, beside [`errors::UNHEALTHY`].
const NOT_FOUND: &str = "etcdserver: member not found";
const TOO_FEW_STARTED: &str = "etcdserver: re-configuration failed due to not enough started members";

/// A removal that has passed all checks.
#[derive(Debug)]
pub struct Removal<'s> {
    /// What happens to the member's shards, as sentences; empty if it has none.
    account: String,
    /// The plan that comes before the removal; `None` if there is none to send.
    pub proposal: Option<Proposal<'s>>,
}

/// What `synod member remove --dry-run` prints.
#[derive(Debug)]
pub(crate) struct Preview {
    member: u64,
    text: String,
}

/// Says what a removal would do, or fails as the removal would.
pub(crate) async fn preview(options: &Options, member: u64) -> Result<Preview, Failure> {
    // The answer is not used. The call needs the same user as a removal, and a leader, so it fails
    // where a removal would.
    let request = IntentsRequest { serializable: false };
    let send = async |channel| unless_missing(client::shards(channel).intents(request).await);
    Client::new(options)?.call(Repeat::Allowed, send).await?;
    insist(async || {
        let roll = Roll::call(options).await?;
        let survey = survey_if_divided(options, &roll).await?;
        let removal = Removal::plan(&roll, survey.as_ref().unwrap_or(&roll.survey), member)?;
        let text = format!("{} can be removed. {}", roll.survey.name(member), removal.account);
        Ok(Preview { member, text: text.trim_end().to_owned() })
    })
    .await
}

/// Moves the shards of a member to the others, if its removal would be accepted. So no shard lacks
/// a copy, even for a moment. For a member that is down, the new copies are only planned, as far as
/// there is room, and not awaited. Returns the change of the intents, for [`take_back`].
pub(crate) async fn evacuate(options: &Options, member: u64) -> Result<IntendRequest, Failure> {
    insist(async || try_to_evacuate(options, member).await).await
}

/// One attempt of [`evacuate`]. It returns an empty request if it has changed no intents.
async fn try_to_evacuate(options: &Options, member: u64) -> Result<IntendRequest, Failure> {
    let roll = match call_roll(options, member).await {
        Ok(roll) => roll,
        Err(failure) if failure.exit == Exit::Unreachable => return Err(failure),
        // The roll is called without a user, and an etcd with users refuses it. The checks are then
        // left to the server.
        Err(_) => return Ok(IntendRequest::default()),
    };
    // In these cases nothing comes before the removal, and the server gives its own answer. A
    // server without a shard map is listed with 0 copies.
    let is_etcd = roll.survey.map.copies == 0;
    let is_leaderless = roll.leader.is_none() && !roll.survey.map.divided;
    if is_etcd || is_leaderless || roll.survey.peer(member).is_none() {
        return Ok(IntendRequest::default());
    }

    let survey = survey_if_divided(options, &roll).await?;
    let survey = survey.as_ref().unwrap_or(&roll.survey);
    let Removal { account, proposal } = Removal::plan(&roll, survey, member)?;
    if !account.is_empty() {
        note!("{account}");
    }
    let Some(proposal) = proposal else { return Ok(IntendRequest::default()) };
    let is_down = survey.answer(member).is_none();
    if is_down {
        // If this fails, the cluster chooses new replicas by itself when it removes the member.
        let is_accepted = submit(options, &proposal).await.is_ok();
        return Ok(if is_accepted { proposal.intents() } else { IntendRequest::default() });
    }

    move_shards(options, survey, member, &proposal).await?;
    Ok(proposal.intents())
}

/// Submits the plan for a member that runs, and waits until its shards have moved.
async fn move_shards(
    options: &Options,
    survey: &Survey,
    member: u64,
    proposal: &Proposal<'_>,
) -> Result<(), Failure> {
    let context = format!("{} was not removed", survey.name(member));
    let planned = submit(options, proposal).await.map_err(|failure| failure.within(&context))?;
    let moved = async {
        watch(options, planned, proposal, PATIENCE).await?;
        let roll = call_roll(options, member).await?;
        check_outcome(&roll, member, proposal)
    };
    if let Err(failure) = moved.await {
        // A command that has only stopped waiting leaves its plan to the cluster.
        if failure.exit == Exit::Bad {
            take_back(options, proposal.intents()).await;
        }
        return Err(failure.within(&context));
    }
    Ok(())
}

/// The roll, in which the members other than `member` count as sound if only this command cannot
/// reach them.
async fn call_roll(options: &Options, member: u64) -> Result<Roll, Failure> {
    let mut roll = Roll::call(options).await?;
    roll.trust_the_cluster(member);
    Ok(roll)
}

async fn survey_if_divided(options: &Options, roll: &Roll) -> Result<Option<Survey>, Failure> {
    if !roll.survey.map.divided {
        return Ok(None);
    }
    let survey = Survey::take(options, Freshness::Current).await?;
    Ok(Some(survey))
}

impl<'s> Removal<'s> {
    /// Makes every check that could refuse the removal, and plans the moves. It sends nothing.
    pub fn plan(roll: &Roll, survey: &'s Survey, member: u64) -> Result<Self, Failure> {
        if survey.peer(member).is_none() {
            return Err(Failure::refused(NOT_FOUND));
        }
        check_votes(roll, member)?;
        if !survey.map.divided || ranks_of(survey, member).is_empty() {
            check_copies(roll, member, None)?;
            return Ok(Removal { account: String::new(), proposal: None });
        }

        let mut proposal = Proposal::new(survey);
        proposal.assessment = roll.outlook.assessment.clone().unwrap_or_default();
        let is_running = survey.answer(member).is_some();
        if is_running {
            Self::of_running_member(roll, member, proposal)
        } else {
            Self::of_silent_member(roll, member, proposal)
        }
    }

    /// Plans the moves for a member that answers. Without a valid plan, its removal is refused.
    fn of_running_member(roll: &Roll, member: u64, mut proposal: Proposal<'s>) -> Result<Self, Failure> {
        let survey = proposal.survey;
        let name = survey.name(member);
        proposal.last_aim = Aim::Balance;
        let planned = proposal.empty(member, roll.leader).and_then(|()| proposal.check());
        planned.map_err(|failure| failure.within(&format!("{name} was not removed")))?;
        // The planner may have changed the shards between the two inquiries.
        if survey.map.planned != roll.survey.map.planned {
            return Err(Failure::refused(ShardError::MapChanged.to_string()));
        }
        let targets = Vec::from_iter(proposal.shards.iter().map(|shard| shard.target.clone()));
        check_copies(roll, member, Some(&targets))?;

        let shards = words::counted(ranks_of(survey, member).len(), "shard");
        let account = if proposal.is_change() || proposal.empties(member) {
            format!("{name} holds {shards}, which must move to other members first.\n{}", proposal.text())
        } else {
            format!("{name} holds {shards}, which all other members hold too.")
        };
        Ok(Removal { account, proposal: Some(proposal) })
    }

    /// Plans the moves for a member that is down. Its removal does not depend on a valid plan.
    fn of_silent_member(roll: &Roll, member: u64, mut proposal: Proposal<'s>) -> Result<Self, Failure> {
        let survey = proposal.survey;
        // Shards move for copies and room, but not for the later aims of zones and balance.
        proposal.last_aim = Aim::RoomAtPeak;
        let planned = proposal.empty(member, roll.leader).and_then(|()| proposal.check());
        check_copies(roll, member, None)?;

        let name = survey.name(member);
        let shards = words::counted(ranks_of(survey, member).len(), "shard");
        let account = format!(
            "{name} holds {shards} and does not answer. The cluster will copy them from other members."
        );
        // The plan would also replace other members that are down, perhaps only for a restart.
        let is_only_one_down = survey.peers.iter().filter(|peer| peer.answer.is_err()).count() == 1;
        let is_useful = planned.is_ok() && is_only_one_down && proposal.empties(member);
        Ok(Removal { account, proposal: is_useful.then_some(proposal) })
    }
}

/// Checks that a leader and a majority of the voters would be left. It fails with the errors of
/// etcd, which scripts may expect, and a note gives the reason.
fn check_votes(roll: &Roll, member: u64) -> Result<(), Failure> {
    let left = Vec::from_iter(roll.voters.iter().filter(|id| **id != member));
    let started = left.iter().filter_map(|id| roll.survey.peer(**id));
    let started = started.filter(|peer| !peer.member.client_ur_ls.is_empty());
    if roll.voters.contains(&member) && started.count() <= left.len() / 2 {
        return Err(Failure::refused(TOO_FEW_STARTED));
    }
    let verdict = Verdict::on_removal(roll, member, None);
    if verdict.lacks_votes || roll.leader.is_none() {
        note!("{} cannot be removed now: {}", roll.survey.name(member), verdict.votes_reason());
        return Err(Failure::refused(errors::UNHEALTHY));
    }
    Ok(())
}

/// Checks that each shard would keep a sound copy. If the shards move first, `targets` has the
/// members that shall hold each, and a majority of these must work.
fn check_copies(roll: &Roll, member: u64, targets: Option<&[BTreeSet<u64>]>) -> Result<(), Failure> {
    let verdict = Verdict::on_removal(roll, member, targets);
    if verdict.is_yes() {
        return Ok(());
    }
    let is_lost = verdict.bare.iter().any(|rank| roll.survey.is_lost(*rank));
    let advice = if is_lost {
        "Start one of the replicas. For keys that are lost for good, see `synod shard abandon --help`"
    } else {
        "Start or repair the members that `synod status` names, and try again"
    };
    let name = roll.survey.name(member);
    Err(Failure::refused(format!("{name} cannot be removed now: {} {advice}", verdict.reason())))
}

/// Checks the removal once more after the moves, which may have taken long.
fn check_outcome(roll: &Roll, member: u64, proposal: &Proposal<'_>) -> Result<(), Failure> {
    // The planner may have split a shard meanwhile, whose second part was not awaited.
    let left = ranks_of(&roll.survey, member);
    if !left.is_empty() && proposal.empties(member) {
        return Err(Failure::refused(format!("it still holds {}; try again", words::shards(&left))));
    }
    check_copies(roll, member, None)
}

/// The ranks of the shards that a member holds or shall hold.
fn ranks_of(survey: &Survey, member: u64) -> Vec<usize> {
    let shards = survey.map.shards.iter().enumerate();
    shards
        .filter(|(_, shard)| shard.replicas.contains(&member) || shard.target.contains(&member))
        .map(|(rank, _)| rank)
        .collect()
}

impl Answer for Preview {
    fn write(&self, out: &mut Printer<'_>) -> Result<(), Failure> {
        if out.format != Format::Json {
            return out.line(&self.text);
        }
        let document =
            Object::new().text("schema", "synod.removal/1").text("id", &format!("{:x}", self.member));
        out.line(document.text("text", &self.text).finish())
    }
}
