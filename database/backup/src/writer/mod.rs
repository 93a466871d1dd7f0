//! `synod backup run`: writes a continuous backup until the process is told to stop.
//!
//! [`follower`] stores the changes, [`upkeep`] the snapshots and hashes, and [`check`] looks at
//! what the target holds. All repeat what has failed, and [`reporter`] tells the cluster about it.
//! The four are futures of one task, and share a `Writer` through its cells.
//!
//! The writer keeps no state of its own: the target's files and the cluster's [`Record`] say where
//! to go on ([`beginning`]). A revision enters the record, as `fetched`, before any file has it. So
//! a cluster whose record is behind the files has lost history, and gets a new line.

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
use crate::target::{IfMissing, Target};
use crate::{cluster, encryption};

/// The longest period for `--every`.
const EVERY_MAX: Duration = Duration::from_secs(30);
/// The pause after a failure. It grows by this much with each further failure in a row, up to
/// `RETRY_FACTOR_MAX` times this.
const RETRY_AFTER: Duration = Duration::from_millis(500);
const RETRY_FACTOR_MAX: u32 = 8;
/// A reason that keeps recurring is logged once in this time.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// The most different reasons that are logged within that time.
const REASONS_MAX: usize = 4;
/// After a signal, the last changes get this long.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// The report that follows them gets this long.
const LAST_REPORT_WITHIN: Duration = Duration::from_secs(1);
/// After this many failed snapshots or checks in a row, the record says that the backup has no
/// snapshot, so that the cluster shows a problem.
const FAILURES_MAX: u32 = 3;

/// Why a writer leaves its line.
enum End {
    /// The cluster's history differs from the line's, or its record is gone.
    Forked,
    Failed(Failure),
    /// A signal has told the process to stop.
    Stopped,
}

/// What the process does when a line has ended without a failure.
enum AfterLine {
    BeginAnother,
    Stop,
}

/// What stays the same from one line to the next.
#[derive(Clone, Copy)]
struct Job<'a> {
    arguments: &'a Arguments,
    client: &'a Client,
    target: &'a Target,
    /// The public keys of `--encrypt-to`; empty without encryption.
    recipients: &'a [Recipient],
    errors: &'a RefCell<Errors>,
}

/// What has gone wrong since the process has started.
#[derive(Default)]
struct Errors {
    failed_attempts: u64,
    /// The text of the last error.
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
    /// The line's number and id, from which the names of files are made. Its lists of files are
    /// empty.
    line: Line,
    settings: Settings,
    clock: RefCell<LeaderClock>,
    /// The last record that the cluster has confirmed.
    record: RefCell<Record>,
    /// The position from which on the pieces have no gap; `None` before the first one.
    gapless_from: Cell<Option<Position>>,
    /// The newest snapshot; `None` if there is none, or if it has proved unusable.
    base: Cell<Option<Base>>,
    /// The bytes of the pieces since that snapshot began.
    bytes_since_base: Cell<u64>,
    /// The numbers of snapshots and of checks that have failed in a row.
    failed_snapshots: Cell<u32>,
    failed_checks: Cell<u32>,
    brake: RefCell<Brake>,
    /// The time of the last verification that the target lists; 0 without one.
    verified_millis: Cell<u64>,
    /// The number of reports of the writer's state so far, which is the serial of the last one.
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
    /// When the next snapshot is due, whatever the wall clocks say by then.
    due_at: Instant,
    /// From when on a listing must show the snapshot. The listings of some stores lag.
    listed_by: Instant,
}

pub async fn run(client: &Client, arguments: &Arguments) -> Result<Exit, Failure> {
    let recipients = encryption::recipients(&arguments.encrypt_to)?;
    if arguments.every > EVERY_MAX {
        return Err(Failure::usage(
            "--every: expected at most 30s, since a backup counts as stuck after a minute",
        ));
    }
    let target = Target::open(&arguments.target, IfMissing::Create)?;
    let job =
        Job { arguments, client, target: &target, recipients: &recipients, errors: &RefCell::default() };

    let mut signals = Signals::listen()?;
    let mut trouble = Trouble::default();
    // Whether the process has yet to begin its first line. Each turn of the loop writes one line.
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

        match write_line(&writer, position, &mut signals).await? {
            AfterLine::BeginAnother => {}
            AfterLine::Stop => return Ok(Exit::Fine),
        }
    }
}

/// Runs the four futures of a writer until one of them ends the line, or a signal comes. After a
/// signal, only the follower goes on, to store the last changes. `position` is the end of the
/// line's pieces.
async fn write_line(
    writer: &Writer<'_>,
    position: Option<Position>,
    signals: &mut Signals,
) -> Result<AfterLine, Failure> {
    let is_stopping = Cell::new(false);
    let mut follower = Follower::new(writer, position);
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
        End::Forked if !is_stopping.get() => Ok(AfterLine::BeginAnother),
        End::Failed(failure) => {
            writer.job.note_error(failure.message.as_deref().unwrap_or_default());
            writer.report_state().await;
            Err(failure)
        }
        End::Forked | End::Stopped => {
            // The cluster's status would keep an older state for as long as no writer runs.
            let _ = timeout(LAST_REPORT_WITHIN, writer.report_state()).await;
            tracing::info!(revision = writer.record.borrow().saved, "the backup has stopped");
            Ok(AfterLine::Stop)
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
        let gapless_from = self.gapless_from.get()?;
        base.at.covers(gapless_from).then_some(base)
    }

    /// Whether the backup needs no operator. Repeated failures count too. Without new snapshots
    /// nothing is pruned, and a restore takes ever longer. Without a listing, no restore can begin.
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

    /// Waits until the follower has entered a `revision` that `member` has sent into the cluster's
    /// record. Only then may a file have that revision. Fails if the member has lost the record
    /// meanwhile.
    async fn wait_until_recorded(&self, member: &Member, revision: Revision) -> Result<(), Failure> {
        while self.record.borrow().fetched < revision {
            sleep(self.job.arguments.every.min(RETRY_AFTER) / 5).await;
        }
        self.check_record(member).await
    }

    /// Whether the cluster at `endpoint` has this writer's record, with all that it has fetched.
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
    /// When the present period of `WARN_EVERY` began; `None` while the work succeeds.
    warned_at: Option<Instant>,
    /// The reasons that were logged since then.
    logged: Vec<String>,
    /// The failures in a row, up to `RETRY_FACTOR_MAX`.
    failures: u32,
}

impl Trouble {
    /// Takes the result of an attempt. After a failure it logs the reason, keeps it for the
    /// cluster, and pauses.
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
