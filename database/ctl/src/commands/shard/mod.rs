//! `synod shard`: shows and changes which members hold which keys.
//!
//! Each command begins with a [`Survey`] of all members. A change then makes a `Proposal`, says
//! what it means, and sends it as one plan. The cluster carries the plan out by itself, and the
//! command only watches.
//!
//! A survey has the shard map and each member's own figures. Users name a shard by its number, from
//! 1, and the code by its *rank*, from 0. The commands `away`, `back` and `unpin` make no plan, and
//! only change the operators' intents.
//!
//! A merge of two shards at different members takes two plans. The first moves one shard to the
//! other's members, and its proposal has `then_merge` set. The command sends the second, which
//! joins them, when that move is over.
//!
//! The calls are in `carry_out.rs`: `submit` sends a proposal, `intend` sends intents, `watch`
//! waits for the moves, and `insist` runs a command again if another plan has come first.

mod abandon;
mod carry_out;
mod evacuation;
mod intents;
mod listing;
mod proposal;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use bytes::Bytes;
use clap::Subcommand;
use synod_api::shards::{AutoRequest, CutRequest, ReplicasRequest};
use synod_api::summary::Assessment;
use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure, note};
use synod_client::json::Object;
use synod_client::survey::{self, Freshness, Survey};
use synod_client::{self as client, Client, Options, Repeat, Summary, call};
use synod_database::shard_map::placement;

use super::stopping::Roll;
use super::{Context, block_on};
use crate::format::Format;
use abandon::Abandonment;
pub use carry_out::confirm;
pub(crate) use carry_out::take_back;
use carry_out::{PATIENCE, insist, intend, submit, watch};
pub(crate) use evacuation::{evacuate, preview};
pub(crate) use intents::Members;
use intents::{Announcement, parse_absence};
use proposal::Proposal;

const EXAMPLES: &str = "\
Examples:
  Spread the keys over all members, after you have added some:
      synod shard rebalance

  Show which members hold which keys:
      synod shard list

  Let the cluster split, merge and move its shards from then on:
      synod shard auto on

A shard is a range of keys. Every member holds all keys until `rebalance` or
`copies` divides the keyspace. Each change says what it will do, and asks.
";
const LIST_EXAMPLES: &str = "\
Examples:
  synod shard list
  synod shard list -w json
";
const REBALANCE_EXAMPLES: &str = "\
Examples:
  synod shard rebalance --dry-run      only show the plan
  synod shard rebalance
  synod shard rebalance --without n2   take all shards away from n2

Learners and members that are down get no shards. The copies that a lost
member held are made anew on the others. The members of --without are marked
as leaving, and stay empty until `synod shard back` or the next rebalance.
";
const SPLIT_EXAMPLES: &str = "\
Examples:
  synod shard split /registry/events/ /registry/leases/

A split moves no data: both parts stay with the members that hold the shard.
The planner keeps the new boundaries until `synod shard unpin`.
";
const MERGE_EXAMPLES: &str = "\
Examples:
  synod shard merge 2      join the shards 2 and 3

If different members hold the two, the smaller one is moved first. The planner
leaves the result alone until `synod shard unpin`.
";
const MOVE_EXAMPLES: &str = "\
Examples:
  synod shard move 2 --from n1 --to n4

Until `synod shard unpin`, the planner moves the shard only for a repair.
";
const COPIES_EXAMPLES: &str = "\
Examples:
  synod shard copies 5

A shard takes changes while most of its copies are up: with 3 copies one may
be lost, and with 5 two.
";
const AUTO_EXAMPLES: &str = "\
Examples:
  synod shard auto           show the mode
  synod shard auto on

The leader logs each step with its reason, and `synod status` names the next
one. No mode divides a whole keyspace: `synod shard rebalance` does that.
";
const AWAY_EXAMPLES: &str = "\
Examples:
  synod shard away n2 --for 30m
  synod shard away --zone b --for 2h

The wait for their replacement begins only after that time, except in a shard
that has lost its majority. Repeat the command to set another time. Their votes
and the leadership move to other members. The command warns if the cluster
cannot do without them yet: wait until `synod member ok-to-stop` agrees.
";
const BACK_EXAMPLES: &str = "\
Examples:
  synod shard back n2
  synod shard back --zone b
";
const UNPIN_EXAMPLES: &str = "\
Examples:
  synod shard unpin 2 5
  synod shard unpin --all

`split` pins the first key of a shard. `move` and `merge` pin the whole shard.
";
const ABANDON_EXAMPLES: &str = "\
Examples:
  synod snapshot save --without-lost-shards rest.snap
  synod shard abandon 2

This is for a shard whose replicas are all lost for good. Its keys are gone
afterwards, and its range takes new keys again. The other shards keep theirs.
";

/// The change of the shards, or the wish to see them.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the shards, with their sizes and the members that hold them
    #[command(before_help = LIST_EXAMPLES)]
    List,
    /// Split large shards, and spread all shards evenly over the members
    #[command(before_help = REBALANCE_EXAMPLES)]
    Rebalance {
        /// Give no shards to these members, by name or ID
        #[arg(long, value_name = "MEMBER", value_delimiter = ',')]
        without: Vec<String>,
        /// Do not split any shard
        #[arg(long)]
        keep_boundaries: bool,
        #[command(flatten)]
        manner: Manner,
    },
    /// Begin a new shard at each of these keys
    #[command(before_help = SPLIT_EXAMPLES)]
    Split {
        /// The first key of a new shard. The key need not exist
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<OsString>,
        #[command(flatten)]
        manner: Manner,
    },
    /// Join a shard with the next one
    #[command(before_help = MERGE_EXAMPLES)]
    Merge {
        /// The number of the shard in `synod shard list`
        #[arg(value_parser = parse_shard)]
        shard: usize,
        #[command(flatten)]
        manner: Manner,
    },
    /// Move one replica of a shard to another member
    #[command(before_help = MOVE_EXAMPLES)]
    Move {
        /// The number of the shard in `synod shard list`
        #[arg(value_parser = parse_shard)]
        shard: usize,
        /// The member that gives the shard up, by name or ID
        #[arg(long, value_name = "MEMBER")]
        from: String,
        /// The member that gets the shard, by name or ID
        #[arg(long, value_name = "MEMBER")]
        to: String,
        #[command(flatten)]
        manner: Manner,
    },
    /// Set the number of replicas of each shard, and spread the shards accordingly
    #[command(before_help = COPIES_EXAMPLES)]
    Copies {
        /// The number of members that hold each shard; 3 until it is set
        #[arg(value_parser = parse_copies, value_name = "N")]
        copies: u32,
        #[command(flatten)]
        manner: Manner,
    },
    /// Show or set what the cluster does about its shards by itself
    #[command(before_help = AUTO_EXAMPLES)]
    Auto {
        /// The new mode
        #[arg(value_enum)]
        mode: Option<Mode>,
        /// Accepted like with the other commands; this one never asks
        #[arg(short, long, hide = true)]
        yes: bool,
    },
    /// Announce that members will be down for a time, so that nothing is copied
    #[command(before_help = AWAY_EXAMPLES)]
    Away {
        #[command(flatten)]
        members: Members,
        /// How long they may be down, from now on
        #[arg(long = "for", value_parser = parse_absence, value_name = "TIME")]
        time: Duration,
    },
    /// End the absence of members early, or keep members that were leaving
    #[command(before_help = BACK_EXAMPLES)]
    Back {
        #[command(flatten)]
        members: Members,
    },
    /// Leave shards that were split, merged or moved by hand to the planner again
    #[command(before_help = UNPIN_EXAMPLES)]
    Unpin {
        /// The numbers of the shards in `synod shard list`
        #[arg(value_parser = parse_shard, value_name = "SHARD", required_unless_present = "all")]
        shards: Vec<usize>,
        /// Unpin all shards
        #[arg(long, conflicts_with = "shards")]
        all: bool,
    },
    /// Give up the keys of a shard whose replicas are all lost
    #[command(before_help = ABANDON_EXAMPLES)]
    Abandon {
        /// The number of the shard in `synod shard list`
        #[arg(value_parser = parse_shard)]
        shard: usize,
        /// Only say what would be done
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Mode {
    /// Do nothing
    Off,
    /// Replace lost replicas, relieve full members, and keep up zones; the default
    Repair,
    /// Also split, merge and move shards, by their size and their load
    On,
}

/// How a change is confirmed and watched.
#[derive(Debug, clap::Args)]
struct Manner {
    /// Only say what would be done
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Return as soon as the cluster has accepted the plan
    #[arg(long)]
    no_wait: bool,
    /// Stop waiting, with exit code 2, if there is no progress for this long [default: 1m]
    #[arg(long, value_parser = duration::parse, value_name = "TIME")]
    patience: Option<Duration>,
}

fn parse_shard(text: &str) -> Result<usize, &'static str> {
    let number = text.parse().ok().filter(|number| *number > 0);
    number.ok_or("expected the number of a shard, as `synod shard list` shows it")
}

fn parse_copies(text: &str) -> Result<u32, &'static str> {
    text.parse().ok().filter(|copies| *copies > 0).ok_or("expected a number from 1 up, such as 3")
}

/// Surveys the members, and then lists the shards or changes them.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let options = context.client_options()?;
    match (&arguments.action, context.printer().format) {
        (Action::List, _) => {
            let answer = block_on(Survey::take(&options, Freshness::Any))?;
            return context.printer().finish(&answer);
        }
        (_, Format::Fields) => return Err(Failure::unsupported_format("fields")),
        (_, Format::Protobuf) => return Err(Failure::unsupported_format("protobuf")),
        // This only refuses `-w table`, before anything is sent.
        _ => context.printer_without_table()?,
    };
    match &arguments.action {
        Action::List => unreachable!("a list is printed above"),
        Action::Auto { mode, .. } => block_on(auto(context, &options, *mode)),
        Action::Abandon { shard, dry_run, yes } => {
            block_on(abandon(context, &options, *shard, *dry_run, *yes))
        }
        Action::Away { members, time } => {
            // The roll shows whether the cluster can do without these members.
            let roll = block_on(Roll::call(&options))?;
            block_on(announce(context, &options, |survey| {
                Ok(Announcement::away(&roll, &members.find(survey)?, *time))
            }))
        }
        Action::Back { members } => block_on(announce(context, &options, |survey| {
            Ok(Announcement::back(survey, &members.find(survey)?))
        })),
        Action::Unpin { shards, .. } => block_on(announce(context, &options, |survey| {
            let ranks: Result<Vec<usize>, _> = shards.iter().map(|shard| survey.rank(*shard)).collect();
            Ok(Announcement::unpin(survey, &ranks?))
        })),
        // These commands plan again if another plan comes first. `merge` and `move` must not,
        // because they name shards by numbers, which that plan may have changed. Nor must a command
        // with JSON output, because that output has room for only one plan.
        Action::Rebalance { manner, .. } | Action::Split { manner, .. } | Action::Copies { manner, .. }
            if context.printer().format != Format::Json =>
        {
            block_on(insist(async || change(context, &options, &arguments.action, manner).await))
        }
        Action::Rebalance { manner, .. }
        | Action::Split { manner, .. }
        | Action::Merge { manner, .. }
        | Action::Move { manner, .. }
        | Action::Copies { manner, .. } => block_on(change(context, &options, &arguments.action, manner)),
    }
}

/// Sends the change of the intents that `make` derives from a survey, and prints what it means.
async fn announce(
    context: &Context,
    options: &Options,
    make: impl Fn(&Survey) -> Result<Announcement, Failure>,
) -> Result<Exit, Failure> {
    let survey = Survey::take(options, Freshness::Current).await?;
    let announcement = make(&survey)?;
    let client = Client::new(options)?;
    if !intend(&client, &announcement.request).await? {
        return Err(Failure::refused("a member does not have this command: upgrade all members first"));
    }
    context.printer().finish(&announcement)
}

/// Sets the planner's mode, or with `None` only reads it, and prints what the mode means.
async fn auto(context: &Context, options: &Options, mode: Option<Mode>) -> Result<Exit, Failure> {
    let client = Client::new(options)?;
    let mut printer = context.printer();
    let request =
        AutoRequest { mode: mode.map(|mode| format!("{mode:?}").to_lowercase()).unwrap_or_default() };
    let send =
        async |channel| client::shards(channel).auto(request.clone()).await.map_err(name_missing_method);
    let mode = client.call(Repeat::Allowed, send).await?.mode;
    let is_divided = call!(client, Allowed, shards.replicas(ReplicasRequest {})).await?.divided;
    if printer.format == Format::Json {
        let object = Object::new().text("schema", "synod.auto/1").text("mode", &mode);
        printer.line(object.raw("divided", &is_divided.to_string()).finish())?;
        return Ok(Exit::Fine);
    }

    let meaning = match mode.as_str() {
        "off" => "the cluster changes its shards only on command",
        "repair" => {
            "the cluster replaces replicas that stay down or behind, and relieves members that fill up"
        }
        _ => "the cluster repairs, splits, merges and moves its shards",
    };
    printer.line(format_args!("The mode is {mode}: {meaning}."))?;
    if !is_divided && mode != "off" {
        note!("The keyspace is whole, so nothing happens until `synod shard rebalance` divides it.");
    }
    Ok(Exit::Fine)
}

async fn abandon(
    context: &Context,
    options: &Options,
    shard: usize,
    dry_run: bool,
    yes: bool,
) -> Result<Exit, Failure> {
    let survey = Survey::take(options, Freshness::Current).await?;
    let rank = survey.rank(shard)?;
    let abandonment = Abandonment::new(&survey, rank)?;
    let mut printer = context.printer();
    printer.print(&abandonment)?;
    if dry_run {
        return Ok(Exit::Fine);
    }
    if !yes {
        confirm()?;
    }

    let send = async |channel| {
        client::shards(channel).abandon(abandonment.request.clone()).await.map_err(name_missing_method)
    };
    Client::new(options)?.call(Repeat::Forbidden, send).await?;
    if printer.format == Format::Simple {
        printer.line("Done. Remove the lost members with `synod member remove`.")?;
    }
    Ok(Exit::Fine)
}

/// Gives the error of a server that is too old for a call a text that says what to do.
fn name_missing_method(status: tonic::Status) -> tonic::Status {
    match status.code() {
        tonic::Code::Unimplemented => {
            tonic::Status::unimplemented("this server does not have this command: upgrade all members first")
        }
        _ => status,
    }
}

/// Runs a command that makes a plan: proposes it, asks for confirmation, sends it, and waits.
async fn change(
    context: &Context,
    options: &Options,
    action: &Action,
    manner: &Manner,
) -> Result<Exit, Failure> {
    let survey = Survey::take(options, Freshness::Current).await?;
    let proposal = propose(options, &survey, action).await?;
    proposal.check()?;
    let mut printer = context.printer();
    printer.print(&proposal)?;
    if manner.dry_run {
        return Ok(Exit::Fine);
    }

    let is_change = proposal.is_change() || proposal.then_merge.is_some();
    if is_change && !manner.yes {
        confirm()?;
    }
    // Even a proposal that leaves the map as it is may change intents, or have moves to wait for.
    let planned = submit(options, &proposal).await?;
    if !is_change && proposal.awaited().is_empty() {
        return Ok(Exit::Fine);
    }

    if manner.no_wait {
        let merge = if proposal.then_merge.is_some() { NOT_MERGED } else { "" };
        note!("{}", format!("The cluster has accepted the plan. {GOES_ON} {merge}").trim_end());
        return Ok(Exit::Fine);
    }
    let took = match finish(options, planned, &proposal, manner.patience.unwrap_or(PATIENCE)).await {
        Ok(took) => took,
        // The merge has failed for good, so the pins that its first step has set for the second are
        // taken back.
        Err(failure) if failure.exit == Exit::Bad && proposal.then_merge.is_some() => {
            take_back(options, proposal.intents()).await;
            return Err(failure);
        }
        // The move may still finish, but nobody would take the second step.
        Err(failure) if proposal.then_merge.is_some() => {
            let message = failure.message.map(|text| format!("{text} {NOT_MERGED}"));
            return Err(Failure { message, ..failure });
        }
        Err(failure) => return Err(failure),
    };
    if printer.format == Format::Simple {
        printer.line(format_args!("Done after {:.1} s.", took.as_secs_f64()))?;
    }
    Ok(Exit::Fine)
}

/// Waits until a plan is carried out, and returns the time that this took. A merge of shards at
/// different members has a second step, which is taken then: the first has only moved one shard to
/// the other's members. `planned` is the result of `submit`.
async fn finish(
    options: &Options,
    planned: u64,
    proposal: &Proposal<'_>,
    patience: Duration,
) -> Result<Duration, Failure> {
    let took = watch(options, planned, proposal, patience).await?;
    if let Some(start) = &proposal.then_merge {
        insist(async || {
            let survey = Survey::take(options, Freshness::Current).await?;
            let merge = Proposal::finish_merge(&survey, start)?;
            submit(options, &merge).await
        })
        .await?;
    }
    Ok(took)
}

const GOES_ON: &str = "The members go on by themselves; `synod shard list` shows their progress.";
const NOT_MERGED: &str = "Repeat this command when the shard has moved, to merge the two.";

/// The proposal for a command that makes a plan.
async fn propose<'s>(
    options: &Options,
    survey: &'s Survey,
    action: &Action,
) -> Result<Proposal<'s>, Failure> {
    let mut proposal = Proposal::new(survey);
    let leader = survey::leader(options).await;
    proposal.assessment = assessment(options, survey, leader).await.unwrap_or_default();
    match action {
        Action::List
        | Action::Auto { .. }
        | Action::Abandon { .. }
        | Action::Away { .. }
        | Action::Back { .. }
        | Action::Unpin { .. } => {}
        Action::Rebalance { without, keep_boundaries, .. } => {
            let without = without.iter().map(|name| survey.find(name)).collect::<Result<Vec<_>, _>>()?;
            proposal.rebalance_without(&without);
            let members = proposal.choose_members()?;
            if !keep_boundaries {
                cut_large_shards(options, &mut proposal, members.len()).await?;
            }
            proposal.spread(&members, leader)?;
        }
        Action::Split { keys, .. } => {
            proposal.split(keys.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect())?;
        }
        Action::Merge { shard, .. } => proposal.merge(survey.rank(*shard)?)?,
        Action::Move { shard, from, to, .. } => {
            proposal.move_copy(survey.rank(*shard)?, survey.find(from)?, survey.find(to)?)?;
        }
        Action::Copies { copies, .. } => {
            proposal.set_copies(*copies)?;
            let members = proposal.choose_members()?;
            proposal.spread(&members, leader)?;
        }
    }
    Ok(proposal)
}

/// The leader's view of the members, if the keyspace is divided and the leader has one.
async fn assessment(options: &Options, survey: &Survey, leader: Option<u64>) -> Option<Assessment> {
    let leader = survey.peer(leader?).filter(|peer| peer.answer.is_ok())?;
    let client = Client::with_endpoints(options, &leader.member.client_ur_ls).ok()?;
    let summary = client.call(Repeat::Allowed, Summary::ask).await.ok()?;
    summary.outlook?.assessment
}

/// Cuts the shards that are too large for an even spread over this number of `members`. A holder of
/// each such shard supplies sample keys that divide its bytes evenly, and the cuts are chosen among
/// them.
async fn cut_large_shards(
    options: &Options,
    proposal: &mut Proposal<'_>,
    members: usize,
) -> Result<(), Failure> {
    /// The most pieces that a member finds in one request.
    const SAMPLES_MAX: usize = 4_096;
    let survey = proposal.survey;
    let sizes: Vec<u64> = proposal.shards.iter().map(|shard| shard.bytes).collect();
    let pieces = placement::pieces(&sizes, members, proposal.copies as usize);
    // From the last shard on, so that the ranks of the others stay.
    for (rank, pieces) in pieces.into_iter().enumerate().rev().filter(|(_, pieces)| *pieces > 1) {
        let urls: Vec<String> =
            survey.holders(rank).flat_map(|peer| peer.member.client_ur_ls.clone()).collect();
        let (start, end) = survey.range(rank);
        let sample_count = (pieces * placement::SAMPLES_PER_PIECE).min(SAMPLES_MAX) as u32;
        let request = CutRequest { start: start.clone(), end, pieces: sample_count };

        let holders = Client::with_endpoints(options, &urls)?;
        let send = async |channel: client::Channel| {
            let sample = client::shards(channel.clone()).sample(request.clone()).await;
            match sample {
                // An earlier version has only the call `Cut`, which misjudges large values.
                Err(status) if status.code() == tonic::Code::Unimplemented => {
                    client::shards(channel).cut(request.clone()).await
                }
                sample => sample,
            }
        };
        let samples = holders.call_patiently(Repeat::Allowed, send).await;
        let samples = samples.map_err(|failure| failure.within(&format!("cannot cut shard {}", rank + 1)))?;
        proposal.cut(rank, placement::cut(&start, sizes[rank], &samples.keys, pieces));
    }
    Ok(())
}
