//! The part of `synod member remove` that takes the member's shards away first.

use synod_api::shards::ReplicasRequest;
use synod_cli_support::{Exit, Failure, note};
use synod_client::survey::{self, Freshness, Survey};
use synod_client::{Client, Options, call, words};
use synod_database::shard_map::layout::Aim;

use super::carry_out::{PATIENCE, insist, submit, watch};
use super::proposal::Proposal;

/// Moves the shards of a member to the others, before it is removed. So no shard lacks a copy for
/// a moment. The copies of a member that is down are only planned, as far as there is room.
pub(crate) async fn evacuate(options: &Options, member: u64) -> Result<(), Failure> {
    match call!(Client::new(options)?, Allowed, shards.replicas(ReplicasRequest {})).await {
        Ok(map) if map.divided => insist(async || hand_over(options, member).await).await,
        Err(failure) if failure.exit == Exit::Unreachable => Err(failure),
        // The keyspace is whole, or the server has no shards.
        _ => Ok(()),
    }
}

async fn hand_over(options: &Options, member: u64) -> Result<(), Failure> {
    let survey = Survey::take(options, Freshness::Current).await?;
    let (name, mut ranks) = (survey.name(member), ranks_of(&survey, member));
    if ranks.is_empty() {
        return Ok(());
    }
    let (shards, leader) = (words::counted(ranks.len(), "shard"), survey::leader(options).await);
    let mut proposal = Proposal::new(&survey);
    proposal.last_aim = if survey.answer(member).is_some() { Aim::Balance } else { Aim::RoomAtPeak };
    let planned = proposal
        .choose_heirs(member)
        .and_then(|heirs| proposal.spread(&heirs, leader))
        .and_then(|()| proposal.check());
    if survey.answer(member).is_none() {
        ranks.retain(|rank| survey.is_lost(*rank));
        if !ranks.is_empty() {
            let lost = words::shards(&ranks);
            note!(
                "{name} holds {shards} and does not answer. No running member holds {lost}: see `synod shard abandon --help`."
            );
            return Ok(());
        }
        note!("{name} holds {shards} and does not answer. The cluster will copy them from other members.");
        // The plan would also replace other members that are down, perhaps only for a restart.
        if planned.is_ok() && survey.peers.iter().filter(|peer| peer.answer.is_err()).count() == 1 {
            // If this fails, the removal makes a plan of its own.
            drop(submit(options, &proposal).await);
        }
        return Ok(());
    }
    let moved = async {
        planned?;
        note!("{name} holds {shards}, which must move to other members first.\n{}", proposal.text());
        watch(options, (submit(options, &proposal).await?, &proposal), PATIENCE).await?;
        // The planner may have split a shard meanwhile, whose second part was not awaited.
        match &ranks_of(&Survey::take(options, Freshness::Current).await?, member)[..] {
            [] => Ok(()),
            left => Err(Failure::refused(format!("it still holds {}; try again", words::shards(left)))),
        }
    };
    moved.await.map_err(|failure| failure.within(&format!("{name} was not removed")))
}

/// The shards that a member holds or shall hold.
fn ranks_of(survey: &Survey, member: u64) -> Vec<usize> {
    let shards = survey.map.shards.iter().enumerate();
    shards
        .filter(|(_, it)| it.replicas.contains(&member) || it.target.contains(&member))
        .map(|(rank, _)| rank)
        .collect()
}
