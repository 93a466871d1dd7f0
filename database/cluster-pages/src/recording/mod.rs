//! Records all members of a cluster, and publishes their steps as one *run*: a trace that the web
//! pages draw like that of a simulation. The Cluster page starts recordings.
//!
//! A task for each member reads its records ([`reader`]) into [`gathered`]. From these, pure code
//! makes a trace: it matches sends with receives ([`messages`]), aligns the members' clocks
//! ([`clocks`]), lists the events of each member ([`lanes`]), and merges the lists ([`trace`]). The
//! whole trace is made again for each publication.

mod clocks;
mod gathered;
mod lanes;
mod messages;
mod reader;
mod remarks;
#[cfg(test)]
mod tests;
mod trace;

use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_client::Channel;
use synod_web::{Error, Runs, Source, blocking};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout_at;

use self::gathered::{Gathered, Report};
use self::reader::Reader;

/// The longest recording.
pub const LENGTH_MAX: Duration = Duration::from_secs(30);
/// The most records of all members together.
const RECORDS_MAX: usize = 200_000;
/// How long the start waits for members that do not answer. They may join later.
const START_PATIENCE: Duration = Duration::from_secs(1);
/// How long the end waits for the last records.
const END_PATIENCE: Duration = Duration::from_secs(2);
/// The least time between two publications of a growing run.
const PUBLISH_EVERY: Duration = Duration::from_millis(500);
/// A large run is published less often: the pause is this many times as long as the work.
const PAUSE_PER_WORK: u32 = 5;

/// A member to record.
pub struct Target {
    pub id: u64,
    pub name: String,
    /// It carries the visitor's token, and connects again after a loss.
    pub channel: Channel,
}

#[derive(Clone, Copy)]
pub struct Options {
    /// At most [`LENGTH_MAX`].
    pub length: Duration,
    /// Whether the run shows the beginning of values.
    pub values: bool,
}

/// A handle to a recording. The recording continues without it.
#[derive(Clone)]
pub struct Recording {
    id: String,
    reports: Reports,
}

/// Passes reports to the task that merges them, each with its time.
#[derive(Clone)]
struct Reports {
    began: Instant,
    sender: mpsc::UnboundedSender<(i64, Report)>,
}

impl Reports {
    /// Nanoseconds since the recording began.
    fn now(&self) -> i64 {
        self.began.elapsed().as_nanos() as i64
    }

    fn send(&self, report: Report) {
        // The recording may have ended.
        let _ = self.sender.send((self.now(), report));
    }
}

impl Recording {
    /// The id of the run.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Adds a sentence for the reader to the run, at the present time.
    pub fn note(&self, text: impl Into<String>) {
        self.reports.send(Report::Note(text.into()));
    }

    pub fn is_running(&self) -> bool {
        !self.reports.sender.is_closed()
    }

    /// Ends the recording early. The next one may be started at once.
    pub fn finish(&self) {
        self.reports.send(Report::Finish);
    }
}

/// Starts a recording. When this returns, the members that answer record, and the run exists.
///
/// # Errors
/// The members' refusal if none of them records: 401 or 403 for a visitor other than root, 409
/// during another recording, 501 for older members, 503 if none answers.
pub async fn start(runs: Arc<Runs>, targets: Vec<Target>, options: Options) -> Result<Recording, Error> {
    let options = Options { length: options.length.min(LENGTH_MAX), ..options };
    let (sender, mut received) = mpsc::unbounded_channel();
    let reports = Reports { began: Instant::now(), sender };
    let mut gathered = Gathered::new(targets.iter().map(|target| (target.id, target.name.clone())));
    let records_max = RECORDS_MAX / targets.len().max(1);
    let mut readers = JoinSet::new();
    for (member, target) in targets.into_iter().enumerate() {
        let reader = Reader { member, target, options, records_left: records_max, reports: reports.clone() };
        readers.spawn(reader.run());
    }

    let start_deadline = (reports.began + START_PATIENCE).into();
    while !gathered.has_heard_all()
        && let Ok(Some((time, report))) = timeout_at(start_deadline, received.recv()).await
    {
        gathered.add(time, report);
    }
    if gathered.parts.is_empty() {
        return Err(gathered.refusal());
    }

    // The id has 48 random bits, which fill its twelve digits.
    let id = format!("{:012x}", synod_transport::random() >> 16);
    let publisher = Publisher { runs, id: id.clone() };
    let gathered = publisher.publish(gathered).await?;
    let deadline = reports.began + options.length + END_PATIENCE;
    tokio::spawn(async move {
        if let Err(error) = publisher.follow(gathered, received, readers, deadline).await {
            tracing::warn!(%error, "cannot show a recording");
        }
    });
    Ok(Recording { id, reports })
}

/// Makes the trace, and stores it among the site's runs under the recording's id.
#[derive(Clone)]
struct Publisher {
    runs: Arc<Runs>,
    id: String,
}

impl Publisher {
    /// Publishes the run while it grows, and once more at its end.
    async fn follow(
        &self,
        mut gathered: Gathered,
        mut received: mpsc::UnboundedReceiver<(i64, Report)>,
        readers: JoinSet<()>,
        deadline: Instant,
    ) -> Result<(), Error> {
        // The time of the next publication.
        let mut due = Instant::now() + PUBLISH_EVERY;
        while !gathered.is_complete() {
            match timeout_at(due.min(deadline).into(), received.recv()).await {
                Ok(Some((time, report))) => gathered.add(time, report),
                Err(_) if due < deadline => {
                    let began = Instant::now();
                    gathered = self.publish(gathered).await?;
                    due = Instant::now() + PUBLISH_EVERY.max(began.elapsed() * PAUSE_PER_WORK);
                }
                Ok(None) | Err(_) => break,
            }
        }
        // This ends the calls, and with them the members' recordings.
        drop((readers, received));
        gathered.is_final = true;
        self.publish(gathered).await.map(drop)
    }

    /// Publishes the present trace. The work moves `gathered` to another thread, so it is returned.
    async fn publish(&self, gathered: Gathered) -> Result<Gathered, Error> {
        let Publisher { runs, id } = self.clone();
        blocking(move || {
            runs.publish(&id, Source::Recorded, trace::write(&gathered), !gathered.is_final)?;
            Ok(gathered)
        })
        .await
    }
}
