//! Starts recordings of the members' steps for visitors, who can then view them as a run. There is
//! one recording at a time, which all visitors share.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::Value;
use synod_client::words::name;
use synod_web::{Error, Runs};

use crate::login::Visitor;
use crate::members::Members;
use crate::recording::{self, Options, Recording, Target};

const SECONDS_MAX: u64 = recording::LENGTH_MAX.as_secs();
/// How often a recording that was told to end is checked.
const END_POLL: Duration = Duration::from_millis(10);

pub struct Recorder {
    members: Arc<Members>,
    runs: Arc<Runs>,
    /// Whether a recording may have the values of keys.
    shows_values: bool,
    /// Held while a recording starts.
    starting: tokio::sync::Mutex<()>,
    /// The newest recording, and its planned end.
    newest: Mutex<Option<(Recording, Instant)>>,
}

/// The length that a request's body asks for.
pub fn length(body: &Value) -> Result<Duration, Error> {
    let seconds = body.get("seconds").map_or(Some(SECONDS_MAX), Value::as_u64);
    let seconds = seconds.filter(|seconds| (1..=SECONDS_MAX).contains(seconds));
    seconds.map(Duration::from_secs).ok_or_else(|| Error::bad(format!("expected 1 to {SECONDS_MAX} seconds")))
}

impl Recorder {
    pub fn new(members: Arc<Members>, runs: Arc<Runs>, shows_values: bool) -> Recorder {
        Recorder {
            members,
            runs,
            shows_values,
            starting: tokio::sync::Mutex::default(),
            newest: Mutex::default(),
        }
    }

    fn newest(&self) -> MutexGuard<'_, Option<(Recording, Instant)>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn current(&self) -> Option<(Recording, Instant)> {
        self.newest().clone().filter(|(recording, _)| recording.is_running())
    }

    /// The id of the recording that is under way.
    pub fn running(&self) -> Option<String> {
        self.current().map(|(recording, _)| recording.id().to_owned())
    }

    /// Returns the recording that is under way, if it will last for at least `needed`. Otherwise it
    /// ends that one, and starts a new one of this `length`.
    pub async fn start(
        &self,
        visitor: &Visitor,
        length: Duration,
        needed: Duration,
    ) -> Result<Recording, Error> {
        let _starting = self.starting.lock().await;
        while let Some((recording, end)) = self.current() {
            if end > Instant::now() + needed {
                return Ok(recording);
            }
            recording.finish();
            tokio::time::sleep(END_POLL).await;
        }
        self.record(visitor, length).await
    }

    async fn record(&self, visitor: &Visitor, length: Duration) -> Result<Recording, Error> {
        let targets = self.members.list().await.into_iter().map(|member| {
            let channel = self.members.connections.to(&member, &visitor.token);
            Target { id: member.id, name: name(&member), channel }
        });
        let options = Options { length, values: self.shows_values };
        let end = Instant::now() + length;
        let recording = recording::start(Arc::clone(&self.runs), targets.collect(), options).await?;
        *self.newest() = Some((recording.clone(), end));
        Ok(recording)
    }
}
