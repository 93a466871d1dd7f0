//! `synod backup run`: writes a continuous backup until the process is told to stop.
//!
//! [`follower`] stores the changes, and [`upkeep`] everything else. Both repeat what has failed.
//! The writer keeps no state of its own: the target's files and the cluster's record say where to
//! go on.

mod follower;
mod upkeep;

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::time::Duration;

use synod_cli_support::Signals;
use synod_cli_support::{Exit, Failure};
use synod_client::Client;
use synod_client::moment::{now_millis, parse_period};
use synod_database::backup::{BACKUPS_MAX, Record, RecordChange};
use synod_storage::mvcc::Revision;
use tokio::time::{Instant, sleep, timeout};

use self::follower::Follower;
use crate::catalogue::{Line, Position};
use crate::encryption::Recipient;
use crate::target::Target;
use crate::{cluster, encryption};

const RETRY_AFTER: Duration = Duration::from_millis(500);
const RETRY_FACTOR_MAX: u32 = 8;
const WARN_EVERY: Duration = Duration::from_secs(60);
/// After a signal, the last changes get this long.
const STOP_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// A directory, or s3://BUCKET/PREFIX
    target: PathBuf,
    /// How far back a restore must reach. Older files are removed
    #[arg(long, default_value = "7d", value_name = "PERIOD", value_parser = period)]
    keep: Duration,
    /// The time between two writes of changes
    #[arg(long, default_value = "1s", value_name = "PERIOD", value_parser = period)]
    every: Duration,
    /// The longest time between two snapshots. Many changes bring the next one forward
    #[arg(long, default_value = "24h", value_name = "PERIOD", value_parser = period)]
    snapshot_every: Duration,
    /// The time between two hashes of the cluster, which `backup verify` compares
    #[arg(long, default_value = "1h", value_name = "PERIOD", value_parser = period)]
    hash_every: Duration,
    /// Encrypt for this public key of age. May be given several times
    #[arg(long, value_name = "KEY")]
    encrypt_to: Vec<String>,
    /// Begin a new line of history, although the target has the backup of another cluster
    #[arg(long)]
    new_line: bool,
}

fn period(text: &str) -> Result<Duration, String> {
    let limits = Duration::from_millis(10)..=Duration::from_secs(100 * 365 * 86_400);
    let within = |period| limits.contains(&period).then_some(period);
    within(parse_period(text)?).ok_or_else(|| "expected at least 10ms, and at most 100 years".to_owned())
}

/// Why a writer leaves its line.
enum End {
    /// The cluster's history differs from the line's, or its record is gone.
    Forked,
    Failed(Failure),
    Stopped,
}

/// The writer of one line.
struct Writer<'a> {
    arguments: &'a Arguments,
    client: &'a Client,
    target: &'a Target,
    recipients: &'a [Recipient],
    /// It has no files, and only gives them their names.
    line: Line,
    /// The last record that the cluster has confirmed.
    record: RefCell<Record>,
    /// The position since which the pieces have no gap; `None` before the first one.
    unbroken_since: Cell<Option<Position>>,
    /// The newest snapshot's position, time and size.
    snapshot: Cell<Option<(Position, u64, u64)>>,
    /// The bytes of the pieces since that snapshot began.
    later_bytes: Cell<u64>,
}

pub async fn run(client: &Client, arguments: &Arguments) -> Result<Exit, Failure> {
    let recipients = encryption::recipients(&arguments.encrypt_to)?;
    if arguments.every > Duration::from_secs(30) {
        return Err(Failure::usage(
            "--every: expected at most 30s, since a backup counts as stuck after a minute",
        ));
    }
    let (target, mut signals) = (Target::open(&arguments.target, true)?, Signals::listen()?);
    let (mut trouble, mut is_first) = (Trouble::default(), true);
    loop {
        let begun = tokio::select! {
            begun = Writer::begin(arguments, client, &target, &recipients, is_first) => begun,
            () = signals.next() => return Ok(Exit::Fine),
        };
        let (writer, position) = match begun {
            // A wrong address or password should show at once.
            Err(failure) if is_first || failure.exit == Exit::Usage => return Err(failure),
            Err(failure) => {
                trouble.report(Err(failure)).await;
                continue;
            }
            Ok(begun) => begun,
        };
        is_first = false;
        let is_stopping = Cell::new(false);
        let mut follower = Follower::new(&writer, position);
        let mut following = std::pin::pin!(follower.run(&is_stopping));
        let end = tokio::select! {
            end = &mut following => end,
            end = writer.upkeep() => end,
            () = signals.next() => {
                is_stopping.set(true);
                timeout(STOP_WITHIN, following).await.unwrap_or(End::Stopped)
            }
        };
        match end {
            End::Forked if !is_stopping.get() => {}
            End::Failed(failure) => return Err(failure),
            End::Forked | End::Stopped => {
                tracing::info!(revision = writer.record.borrow().saved, "the backup has stopped");
                return Ok(Exit::Fine);
            }
        }
    }
}

impl<'a> Writer<'a> {
    /// Continues the cluster's line, or begins one. Also returns the end of its pieces.
    async fn begin(
        arguments: &'a Arguments,
        client: &'a Client,
        target: &'a Target,
        recipients: &'a [Recipient],
        is_first: bool,
    ) -> Result<(Writer<'a>, Option<Position>), Failure> {
        // A writer that still runs reports before it stores, so the records must be read last.
        let lines = target.lines().await?;
        let records = cluster::records(client, None).await?;
        let index = cluster::frame(client, &cluster::PRESENT).await?.index;
        let record_of = |line: &Line| records.iter().map(|(it, _)| it).find(|it| it.line == line.id);
        let known = lines.iter().rev().find_map(|line| Some((line, record_of(line)?)));
        let own = known.filter(|(line, record)| {
            !record.is_inherited()
                && line
                    .snapshots
                    .iter()
                    .chain(&line.pieces)
                    .all(|it| it.to.revision <= record.fetched && it.to.index <= index)
        });
        // The record of a new line replaces that of the old one before the line has a file.
        let is_begun =
            records.iter().any(|(it, _)| it.target == target.place && !it.has_snapshot && !it.is_inherited());
        if !(known.is_some() || is_begun || lines.is_empty() || arguments.new_line && is_first) {
            return Err(Failure::usage(format!(
                "{} has a backup that this cluster does not know: it is of another cluster, or was ended with \
                 `synod backup forget`. Choose another target, or add --new-line",
                target.name
            )));
        }
        let number = lines.last().map_or(1, |last| last.number + 1);
        let fresh = Line { number, id: synod_transport::random(), ..Line::default() };
        let line = own.map_or(&fresh, |(line, _)| line);
        let (position, newest) = (line.pieces.iter().map(|it| it.to).max(), line.snapshots.last());
        let leads_on = newest.filter(|it| position.is_some() && line.chain(it.to, 0).beyond.is_none());
        let record = Record {
            line: line.id,
            writer: synod_transport::random().max(1),
            target: target.place.clone(),
            has_snapshot: leads_on.is_some(),
            ..own.map_or(Record { saved_millis: now_millis(), ..Record::default() }, |(_, it)| it.clone())
        };
        let records = cluster::records(client, Some(RecordChange::Begin(record.clone()))).await?;
        if !records.iter().any(|(it, _)| it.line == line.id) {
            let text =
                format!("the cluster has {BACKUPS_MAX} backups already: end one with `synod backup forget`");
            return Err(Failure::usage(text));
        }
        // Under another host's name, the record of the former line would stay and age.
        if let Some((former, _)) = known.filter(|_| own.is_none()) {
            cluster::records(client, Some(RecordChange::Forget(former.id))).await?;
        }
        target.remove_remains(line);
        match (own, known) {
            (Some(_), _) => {
                tracing::info!(revision = position.map(|it| it.revision), "continuing the backup")
            }
            (None, Some(_)) => tracing::warn!(
                "the cluster was restored or has lost revisions, so line {number} of its history begins. The earlier \
                 ones can still be restored"
            ),
            (None, None) => tracing::info!("beginning a backup in {}", target.name),
        }
        let later = line.pieces.iter().filter(|it| newest.is_none_or(|base| !base.to.covers(it.to)));
        let writer = Writer {
            arguments,
            client,
            target,
            recipients,
            line: Line { number: line.number, id: line.id, ..Line::default() },
            record: RefCell::new(record),
            unbroken_since: Cell::new(leads_on.map(|it| it.to).or(position)),
            snapshot: Cell::new(leads_on.map(|it| (it.to, it.millis, it.bytes))),
            later_bytes: Cell::new(later.map(|it| it.bytes).sum()),
        };
        Ok((writer, position))
    }

    fn is_encrypted(&self) -> bool {
        !self.recipients.is_empty()
    }

    /// Whether the pieces lead from a snapshot to the end.
    fn has_snapshot(&self) -> bool {
        self.snapshot.get().zip(self.unbroken_since.get()).is_some_and(|((at, ..), since)| at.covers(since))
    }

    /// Waits until the cluster's record has a revision. No file may have a later one. Fails if the
    /// cluster has lost that record, because its revision may then be of another history.
    async fn witnessed(&self, revision: Revision) -> Result<(), Failure> {
        while self.record.borrow().fetched < revision {
            sleep(self.arguments.every.min(RETRY_AFTER) / 5).await;
        }
        let own = self.record.borrow().clone();
        let is_kept = |(it, _): &(Record, _)| it.writer == own.writer && it.fetched >= own.fetched;
        let records = cluster::records(self.client, None).await?;
        records
            .iter()
            .any(is_kept)
            .then_some(())
            .ok_or_else(|| Failure::refused("the cluster has lost the backup's record"))
    }
}

/// Logs the failures of work that is repeated, at a limited rate.
#[derive(Default)]
struct Trouble {
    warned_at: Option<Instant>,
    failures: u32,
}

impl Trouble {
    /// Pauses after a failure.
    async fn report(&mut self, result: Result<(), Failure>) {
        match result {
            Ok(()) => {
                if std::mem::take(self).warned_at.is_some() {
                    tracing::info!("the backup works again");
                }
            }
            Err(failure) => {
                if self.warned_at.is_none_or(|at| at.elapsed() > WARN_EVERY) {
                    self.warned_at = Some(Instant::now());
                    tracing::warn!("{}; trying again", failure.message.unwrap_or_default());
                }
                self.failures = (self.failures + 1).min(RETRY_FACTOR_MAX);
                sleep(RETRY_AFTER * self.failures).await;
            }
        }
    }
}
