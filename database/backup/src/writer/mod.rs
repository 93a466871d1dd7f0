//! `synod backup run`: writes a continuous backup until the process is told to stop.
//!
//! [`follower`] stores the changes, [`upkeep`] the snapshots and hashes, and [`check`] looks at
//! what the target holds. All repeat what has failed, and [`reporter`] tells the cluster about it.
//! The writer keeps no state of its own: the target's files and the cluster's record say where to
//! go on ([`beginning`]).

mod arguments;
mod beginning;
mod brake;
mod check;
mod clock;
mod follower;
mod metrics;
mod neighbours;
mod reporter;
mod upkeep;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use synod_cli_support::Signals;
use synod_cli_support::{Exit, Failure};
use synod_client::Client;
use synod_client::moment::now_millis;
use synod_database::backup::Record;
use synod_storage::mvcc::Revision;
use tokio::time::{Instant, sleep, timeout};

pub use self::arguments::Arguments;
use self::brake::Brake;
use self::clock::{LeaderClock, Reading};
use self::follower::Follower;
use crate::catalogue::{Line, Position, Settings};
use crate::cluster::Member;
use crate::encryption::Recipient;
use crate::target::Target;
use crate::{cluster, encryption};

/// The longest period for `--every`.
const EVERY_MAX: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_millis(500);
const RETRY_FACTOR_MAX: u32 = 8;
const WARN_EVERY: Duration = Duration::from_secs(60);
/// The most different reasons that are logged within that time.
const REASONS_MAX: usize = 4;
/// After a signal, the last changes get this long.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// The report that follows them gets this long.
const LAST_REPORT_WITHIN: Duration = Duration::from_secs(1);
/// After so many failed snapshots or checks in a row, the cluster is told that it lacks a snapshot.
const FAILURES_MAX: u32 = 3;

/// Why a writer leaves its line.
enum End {
    /// The cluster's history differs from the line's, or its record is gone.
    Forked,
    Failed(Failure),
    Stopped,
}

/// What stays the same from one line to the next.
#[derive(Clone, Copy)]
struct Job<'a> {
    arguments: &'a Arguments,
    client: &'a Client,
    target: &'a Target,
    recipients: &'a [Recipient],
    errors: &'a RefCell<Errors>,
}

/// What has gone wrong since the process has started.
#[derive(Default)]
struct Errors {
    failed_attempts: u64,
    last: String,
    /// The time of the last error, as in the log; 0 without one.
    last_millis: u64,
}

impl Job<'_> {
    /// Keeps an error for the next report to the cluster.
    fn note_error(self, text: &str) {
        let mut errors = self.errors.borrow_mut();
        text.clone_into(&mut errors.last);
        errors.last_millis = now_millis();
    }
}

/// The writer of one line.
struct Writer<'a> {
    job: Job<'a>,
    /// It has no files, and only gives them their names.
    line: Line,
    settings: Settings,
    clock: RefCell<LeaderClock>,
    /// The last record that the cluster has confirmed.
    record: RefCell<Record>,
    /// The position since which the pieces have no gap; `None` before the first one.
    unbroken_since: Cell<Option<Position>>,
    base: Cell<Option<Base>>,
    /// The bytes of the pieces since that snapshot began.
    later_bytes: Cell<u64>,
    /// The failures since the last success.
    failed_snapshots: Cell<u32>,
    failed_checks: Cell<u32>,
    brake: RefCell<Brake>,
    /// The time of the last verification that the target lists; 0 without one.
    verified_millis: Cell<u64>,
    /// How often it has reported its state.
    reports: Cell<u64>,
}

/// The newest snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Base {
    at: Position,
    millis: u64,
    /// Its size in the target.
    bytes: u64,
    /// Whether a damaged member has left keys out.
    lacks_keys: bool,
    /// When the next one is taken, whatever the clocks say by then.
    due_at: Instant,
    /// From when a listing must have it. Those of some stores lag.
    listed_by: Instant,
}

pub async fn run(client: &Client, arguments: &Arguments) -> Result<Exit, Failure> {
    let recipients = encryption::recipients(&arguments.encrypt_to)?;
    if arguments.every > EVERY_MAX {
        return Err(Failure::usage(
            "--every: expected at most 30s, since a backup counts as stuck after a minute",
        ));
    }
    let target = Target::open(&arguments.target, true)?;
    let job =
        Job { arguments, client, target: &target, recipients: &recipients, errors: &RefCell::default() };

    let mut signals = Signals::listen()?;
    let mut trouble = Trouble::default();
    let mut is_first = true;
    loop {
        let begun = tokio::select! {
            begun = Writer::begin(job, is_first) => begun,
            () = signals.next() => return Ok(Exit::Fine),
        };
        let (writer, position) = match begun {
            // A wrong address or password should show at once.
            Err(failure) if is_first || failure.exit == Exit::Usage => return Err(failure),
            Err(failure) => {
                trouble.report(job, Err(failure)).await;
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
            end = writer.check_regularly() => end,
            end = writer.report_regularly() => end,
            () = signals.next() => {
                is_stopping.set(true);
                timeout(STOP_WITHIN, following).await.unwrap_or(End::Stopped)
            }
        };

        match end {
            End::Forked if !is_stopping.get() => {}
            End::Failed(failure) => {
                job.note_error(failure.message.as_deref().unwrap_or_default());
                writer.report_state().await;
                return Err(failure);
            }
            End::Forked | End::Stopped => {
                // The cluster's status would keep an older state for as long as no writer runs.
                let _ = timeout(LAST_REPORT_WITHIN, writer.report_state()).await;
                tracing::info!(revision = writer.record.borrow().saved, "the backup has stopped");
                return Ok(Exit::Fine);
            }
        }
    }
}

/// The answer to a request, with the member's time that `millis_of` finds in it.
async fn timed<T>(
    request: impl Future<Output = Result<T, Failure>>,
    millis_of: impl FnOnce(&T) -> u64,
) -> Result<(T, Reading), Failure> {
    let asked = Instant::now();
    let answer = request.await?;
    let reading =
        Reading { millis: millis_of(&answer), own_millis: now_millis(), asked, answered: Instant::now() };
    Ok((answer, reading))
}

impl Writer<'_> {
    fn is_encrypted(&self) -> bool {
        !self.job.recipients.is_empty()
    }

    /// Whether the pieces lead from a snapshot to the end.
    fn has_snapshot(&self) -> bool {
        self.connected_base().is_some()
    }

    /// The newest snapshot, if the pieces lead from it to the end.
    fn connected_base(&self) -> Option<Base> {
        let base = self.base.get()?;
        let since = self.unbroken_since.get()?;
        base.at.covers(since).then_some(base)
    }

    /// Whether the backup needs no operator. Without new snapshots nothing is pruned, and a restore
    /// takes ever longer. Without a listing, none can begin.
    fn is_sound(&self) -> bool {
        self.has_snapshot() && self.failed_snapshots.get().max(self.failed_checks.get()) < FAILURES_MAX
    }

    /// Chooses a member that has the history of this line. It is a random one, so that another is
    /// tried after a failure.
    async fn any_member(&self) -> Result<Member, Failure> {
        let count = self.job.client.endpoints();
        let first = synod_transport::random() as usize % count;
        let mut tried = 0;
        loop {
            let member = Member::connect(self.job.client, (first + tried) % count).await?;
            tried += 1;
            match self.check_record(&member).await {
                Err(_) if tried < count => {}
                checked => return checked.map(|()| member),
            }
        }
    }

    /// Waits until the cluster's record has a revision that `member` has sent. No file may have a
    /// later one. Fails if the member has lost that record meanwhile.
    async fn witnessed(&self, member: &Member, revision: Revision) -> Result<(), Failure> {
        while self.record.borrow().fetched < revision {
            sleep(self.job.arguments.every.min(RETRY_AFTER) / 5).await;
        }
        self.check_record(member).await
    }

    async fn has_record(&self, endpoint: &Client) -> Result<bool, Failure> {
        let own = self.record.borrow().clone();
        let records = cluster::records(endpoint, None).await?;
        Ok(records.iter().any(|(stored, _age)| stored.writer == own.writer && stored.fetched >= own.fetched))
    }

    /// Fails unless a member has this writer's record. Without it, its history may be another one.
    async fn check_record(&self, member: &Member) -> Result<(), Failure> {
        if !self.has_record(&member.client).await? {
            return Err(Failure::refused(format!(
                "the cluster at {} lacks the backup's record",
                member.endpoint
            )));
        }
        Ok(())
    }
}

/// Logs the failures of work that is repeated, at a limited rate.
#[derive(Default)]
struct Trouble {
    warned_at: Option<Instant>,
    /// The reasons that were logged since then.
    logged: Vec<String>,
    failures: u32,
}

impl Trouble {
    /// Pauses after a failure.
    async fn report(&mut self, job: Job<'_>, result: Result<(), Failure>) {
        match result {
            Ok(()) => {
                if self.warned_at.is_some() {
                    tracing::info!("the backup works again");
                }
                *self = Trouble::default();
            }
            Err(failure) => {
                let text = failure.message.unwrap_or_default();
                job.errors.borrow_mut().failed_attempts += 1;
                job.note_error(&text);
                if self.warned_at.is_none_or(|at| at.elapsed() > WARN_EVERY) {
                    self.warned_at = Some(Instant::now());
                    self.logged.clear();
                }
                // A lost connection must not hide the graver reason that follows it.
                if self.logged.len() < REASONS_MAX && !self.logged.contains(&text) {
                    tracing::warn!("{text}; trying again");
                    self.logged.push(text);
                }
                self.failures = (self.failures + 1).min(RETRY_FACTOR_MAX);
                sleep(RETRY_AFTER * self.failures).await;
            }
        }
    }
}
