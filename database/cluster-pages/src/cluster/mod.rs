//! The routes of the Cluster page and the member page.
//!
//! Members are asked only when a page asks. A *round* is one set of questions to all members, and
//! all pages share its answers for a second. A *visitor* is the sender of a request, with its
//! permissions. The page of a development cluster also has a *button* that crashes the leader
//! (`stop.rs`).

mod history;
mod record;
mod round;
mod stop;
mod view;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::json;
use synod_startup::serving::local::Crasher;
use synod_web::{Answer, Error, Reply, Request, Routes, Runs};

use super::login::{Visitor, is_for_status};
use super::members::Members;
use history::History;
use record::Recorder;
use round::Round;
use view::View;

/// How long the answers of a round are used.
const ROUND_LIFETIME: Duration = Duration::from_secs(1);

pub struct Cluster {
    members: Arc<Members>,
    recorder: Recorder,
    /// The handle with which the button crashes a member. Only a development cluster has one.
    crasher: Option<Crasher>,
    /// The newest round. It stays locked while the next one is under way.
    round: Arc<tokio::sync::Mutex<Option<Arc<Round>>>>,
    /// Whether the button has changed the cluster since the newest round began.
    has_changed: AtomicBool,
    history: Mutex<History>,
}

impl Cluster {
    pub fn new(members: Arc<Members>, runs: Arc<Runs>, crasher: Option<Crasher>) -> Cluster {
        Cluster {
            // Only the values of a development cluster are no secret.
            recorder: Recorder::new(Arc::clone(&members), runs, crasher.is_some()),
            members,
            crasher,
            round: Arc::default(),
            has_changed: AtomicBool::new(false),
            history: Mutex::default(),
        }
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A round that is at most a second old. For root, it is one that has the members' details.
    async fn round(self: &Arc<Self>, visitor: &Visitor) -> Result<Arc<Round>, Error> {
        let arrived = Instant::now();
        let mut newest = Arc::clone(&self.round).lock_owned().await;
        let has_changed = self.has_changed.swap(false, Ordering::Relaxed);
        if !has_changed
            && let Some(round) = newest.as_ref()
            && arrived.duration_since(round.at) < ROUND_LIFETIME
            && (round.is_for_root || !visitor.is_root)
        {
            return Ok(Arc::clone(round));
        }
        let cluster = Arc::clone(self);
        let visitor = visitor.clone();
        // A visitor who leaves must not cancel a round that others wait for.
        detached(async move {
            let has_paused = cluster.history().has_paused(Instant::now());
            let round = Arc::new(Round::ask(&cluster.members, &visitor, has_paused).await);
            cluster.history().observe(&round);
            Ok(Arc::clone(newest.insert(round)))
        })
        .await
    }

    /// The document of one member's page, or of the Cluster page.
    async fn show(self: &Arc<Self>, visitor: &Visitor, member: Option<&str>) -> Result<Reply, Error> {
        let round = self.round(visitor).await?;
        let view = View { round: &round, history: &self.history(), visitor, now: Instant::now() };
        let Some(name) = member else {
            let mut document = view.cluster();
            document["stopping"] = json!(self.crasher.as_ref().is_some_and(Crasher::is_busy));
            document["recording"] = json!(if visitor.is_root { self.recorder.running() } else { None });
            return Ok(Reply::json(document));
        };
        let unknown = || Error::new(404, format!("this cluster has no member {name}"));
        view.member(name).map(Reply::json).ok_or_else(unknown)
    }

    async fn respond(self: Arc<Self>, request: Request) -> Result<Reply, Error> {
        let visitor = if is_for_status(&request) {
            Visitor::for_status(&request, &self.members).await?
        } else {
            Visitor::of(&request, &self.members).await?
        };
        let (method, path) = request.route();
        let document = match (method, &path[..]) {
            ("GET", ["cluster"]) => return self.show(&visitor, None).await,
            ("GET", ["members", name]) => return self.show(&visitor, Some(name)).await,
            ("POST", ["recordings"]) => {
                visitor.require_root()?;
                let length = record::length(&request.json()?)?;
                let starting = async move { self.recorder.start(&visitor, length, Duration::ZERO).await };
                json!({"run": detached(starting).await?.id()})
            }
            ("POST", ["cluster", "put"]) if self.crasher.is_some() => {
                self.put(&visitor, stop::Put::read(&request.json()?)?).await?
            }
            ("POST", ["cluster", "stop-leader"]) if self.crasher.is_some() => {
                visitor.require_root()?;
                let put = stop::Put::read(&request.json()?)?;
                detached(async move { self.stop_leader(&visitor, put).await }).await?
            }
            _ => return Err(request.unknown()),
        };
        Ok(Reply::json(document))
    }
}

impl Routes for Cluster {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(self.respond(request))
    }

    fn time_max(&self) -> Duration {
        stop::TIME_MAX
    }
}

/// Runs work to its end, even if its request is dropped.
async fn detached<T: Send + 'static>(
    work: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    tokio::spawn(work)
        .await
        .unwrap_or_else(|error| Err(Error::new(500, format!("the request failed: {error}"))))
}

/// A duration as the pages write it.
fn in_words(duration: Duration) -> String {
    match duration.as_secs_f64() * 1000.0 {
        ms if ms < 9.95 => format!("{ms:.1} ms"),
        ms if ms < 999.5 => format!("{ms:.0} ms"),
        ms => format!("{:.1} s", ms / 1000.0),
    }
}
