//! Asks for confirmation, sends a plan, and watches the cluster until it has carried the plan out.
//!
//! The cluster is watched by repeated [`Survey`]s, each of which has the shard map and the figures
//! of all members. The map's field `planned` is the log index of its last plan. A shard is
//! *settled* when its replicas are its *target*, the members that shall hold it. A *proposal* is
//! what a command wants: a plan, a change of the intents, or both.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_api::shards::IntendRequest;
use synod_cli_support::progress::ProgressLine;
use synod_cli_support::{Exit, Failure, Signals, note};
use synod_client::survey::{Freshness, Survey, first_obstacle, leavers, unless_missing};
use synod_client::words::{counted, percent, size};
use synod_client::{Client, Options, Repeat, call};
use synod_database::shard_map::ShardError;

use super::GOES_ON;
use super::proposal::Proposal;

/// The longest wait without any progress, unless the user sets another.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// The longest wait while a member that shall get a shard is down. It is enough for a restart.
const PATIENCE_WITH_ABSENT: Duration = Duration::from_secs(15);
/// The pause between two surveys doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The most attempts of [`insist`].
const ATTEMPTS_MAX: usize = 5;

/// Asks at the terminal whether to go on.
pub fn confirm() -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(
            "there is no terminal to ask for confirmation: add --yes to go on, or --dry-run to only see \
             the plan",
        ));
    }
    eprint!("Go on? [y/N] ");
    let mut answer = String::new();
    // An answer that cannot be read is no consent.
    let is_read = io::stdin().read_line(&mut answer).is_ok();
    let is_yes = is_read && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str());
    if !is_yes {
        return Err(Failure::refused("not confirmed, so nothing was changed"));
    }
    Ok(())
}

/// Sends a proposal's plan, if it changes the map, and its intents. Returns a number for [`watch`]:
/// a map whose `planned` is lower does not have the plan yet.
pub async fn submit(options: &Options, proposal: &Proposal<'_>) -> Result<u64, Failure> {
    let client = Client::new(options)?;
    let map = &proposal.survey.map;
    let intents = proposal.intents();
    let plan = proposal.is_change().then(|| proposal.request());
    let planned = if plan.is_some() { map.planned + 1 } else { map.planned };

    // In a divided keyspace both go into one entry, or the planner could act between them.
    if map.divided && intents != IntendRequest::default() {
        let joint = IntendRequest { plan: plan.clone(), ..intents.clone() };
        if intend(&client, &joint).await? {
            return Ok(planned);
        }
    }

    // Otherwise they go one after the other, also if a member is too old for a joint entry.
    if let Some(plan) = plan {
        call!(client, Forbidden, shards.plan(plan)).await?;
    }
    if !intend(&client, &intents).await? {
        note!("A member runs an older version, so the planner may undo this later.");
    }
    Ok(planned)
}

/// Changes the intents. Returns `false` if some member is too old for them. An empty request is not
/// sent.
pub async fn intend(client: &Client, request: &IntendRequest) -> Result<bool, Failure> {
    if *request == IntendRequest::default() {
        return Ok(true);
    }
    let send = async |channel| unless_missing(synod_client::shards(channel).intend(request.clone()).await);
    let answer = client.call(Repeat::Forbidden, send).await?;
    Ok(answer.is_some())
}

/// Undoes a change of the intents, after a later step of its command was refused.
pub(crate) async fn take_back(options: &Options, made: IntendRequest) {
    let request = IntendRequest { plan: None, removed: made.added, added: made.removed };
    let is_answered = match Client::new(options) {
        Ok(client) => intend(&client, &request).await.is_ok(),
        Err(_) => false,
    };
    if !is_answered {
        note!("The command could not take its marks back: see `synod shard list`.");
    }
}

/// Runs a command, and runs it again if its plan is refused because another one, such as the
/// planner's, came first.
pub async fn insist<T>(command: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let is_overtaken = |message: &str| message.contains(&ShardError::MapChanged.to_string());
    for _ in 1..ATTEMPTS_MAX {
        match command().await {
            Err(failure) if failure.message.as_deref().is_some_and(is_overtaken) => {
                note!("The shards have changed meanwhile, so this command plans again.");
            }
            result => return result,
        }
    }
    command().await
}

/// Shows progress until the shards of a proposal are at their targets, and returns the time that
/// this took. `planned` is the result of [`submit`].
///
/// It fails with `Exit::Partial` if it only stops waiting, after a signal or after `patience`
/// without progress, and with `Exit::Bad` if the plan was changed meanwhile.
pub async fn watch(
    options: &Options,
    planned: u64,
    proposal: &Proposal<'_>,
    patience: Duration,
) -> Result<Duration, Failure> {
    let mut signals = Signals::listen()?;
    let mut line = ProgressLine::new();
    let starts = proposal.awaited();
    let end = tokio::select! {
        end = follow(options, planned, &starts, patience, &mut line) => end,
        () = signals.next() => Err("interrupted".to_owned()),
    };
    line.clear();
    match end {
        Ok(survey) => proposal.check_outcome(&survey).map(|()| line.elapsed()),
        Err(reason) => Err(Failure { exit: Exit::Partial, message: Some(format!("{reason}. {GOES_ON}")) }),
    }
}

/// Surveys the members until the shards with the keys `starts` are settled. Returns the last
/// survey, or the reason if it gives up.
async fn follow(
    options: &Options,
    planned: u64,
    starts: &[Bytes],
    patience: Duration,
    line: &mut ProgressLine,
) -> Result<Survey, String> {
    let mut progress = Progress::new();
    let mut pause = PAUSE_MIN;
    loop {
        let mut obstacle = None;
        let mut wait_max = patience;
        match Survey::take(options, Freshness::Any).await.map(|survey| ignore_other_shards(survey, starts)) {
            // No member that answers has applied the plan yet.
            Ok(survey) if survey.map.planned < planned => {}
            Ok(survey) if survey.is_settled() => return Ok(survey),
            Ok(survey) => {
                progress.update(Remainder::of(&survey));
                if line.is_due() {
                    line.show(&progress.remainder.line(progress.total_bytes));
                }
                if survey.pending().any(|(_, id)| !survey.is_up(id)) {
                    wait_max = patience.min(PATIENCE_WITH_ABSENT);
                }
                obstacle = first_obstacle(&survey);
            }
            Err(failure) => obstacle = failure.message,
        }

        if progress.advanced_at.elapsed() >= wait_max {
            let obstacle = obstacle.map(|obstacle| format!(" ({obstacle})")).unwrap_or_default();
            return Err(format!("no progress for {} s{obstacle}", progress.advanced_at.elapsed().as_secs()));
        }
        tokio::time::sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}

/// What each survey of a plan has shown so far.
struct Progress {
    /// The work that was left at the last survey.
    remainder: Remainder,
    /// When the plan last made progress.
    advanced_at: Instant,
    /// The most bytes that were ever missing.
    total_bytes: u64,
}

impl Progress {
    fn new() -> Progress {
        Progress { remainder: Remainder::default(), advanced_at: Instant::now(), total_bytes: 0 }
    }

    fn update(&mut self, new: Remainder) {
        let old = self.remainder;
        // `bytes` is left out: sizes grow with the clients' writes, which is no progress.
        if new.copies != old.copies || new.drops != old.drops || new.arrived != old.arrived {
            self.advanced_at = Instant::now();
        }
        self.remainder = new;
        self.total_bytes = self.total_bytes.max(new.bytes);
    }
}

/// Makes all shards of a survey look settled, except those that contain one of these keys. So the
/// command does not wait for moves that are not its own.
fn ignore_other_shards(mut survey: Survey, keys: &[Bytes]) -> Survey {
    let shards = &mut survey.map.shards;
    let rank = |key: &Bytes| shards.partition_point(|shard| shard.start <= *key).saturating_sub(1);
    let awaited: BTreeSet<usize> = keys.iter().map(rank).collect();
    for (rank, shard) in shards.iter_mut().enumerate() {
        if !awaited.contains(&rank) {
            shard.target.clone_from(&shard.replicas);
        }
    }
    survey
}

/// The work that a plan still needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remainder {
    /// The new replicas that have yet to be made.
    copies: usize,
    /// The replicas that have yet to go.
    drops: usize,
    /// The bytes that are still missing.
    bytes: u64,
    /// The bytes that the unfinished copies have received.
    arrived: u64,
}

impl Remainder {
    pub fn of(survey: &Survey) -> Remainder {
        let drops = survey.map.shards.iter().flat_map(leavers).count();
        let mut remainder = Remainder { drops, ..Remainder::default() };
        for (rank, id) in survey.pending() {
            let (arrived, bytes) = survey.copied(rank, id);
            let is_held = survey.shard_at(id, rank).is_some_and(|own| own.held);
            remainder.copies += 1;
            remainder.bytes += bytes.saturating_sub(arrived);
            if !is_held {
                remainder.arrived += arrived;
            }
        }
        remainder
    }

    /// The line of progress, if `total` bytes were missing at first.
    pub fn line(&self, total: u64) -> String {
        if self.copies == 0 {
            return format!("Removing {}", counted(self.drops, "old replica"));
        }
        let done = total.saturating_sub(self.bytes);
        let share = percent(done, total);
        let left = counted(self.copies, "replica");
        format!("Copied {} of {} ({share} %), {left} to go", size(done), size(total))
    }
}
