//! Ends the process after a signal, or after a member has failed.
//!
//! The members then stop gracefully, which takes a second or two. A hanging disk or a bug must not
//! prevent the exit, so a separate thread receives the signals. It ends the process after a timeout
//! or at the second signal. No data is lost, because acknowledged writes are durable; the next
//! start reads a little more of the log.
//!
//! That thread also notifies the service manager's watchdog while all members are healthy.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use synod_cli_support::Signals;
use synod_cli_support::{Exit, Failure, log, note};
use synod_server::metrics::Metrics;
use synod_server::serve::Running;
use tokio::runtime::Builder;
use tokio::sync::watch;
use tokio::time::{interval, sleep};

use super::notify;

/// The longest graceful shutdown. Container runtimes kill a process after 10 seconds.
const STOP_TIME_MAX: Duration = Duration::from_secs(9);
/// Signals within this time after the first are the same request. `timeout` and other programs that
/// start a process send each signal to it and to its group, so it comes twice.
const SAME_REQUEST: Duration = Duration::from_millis(500);

/// The shutdown of this process.
#[derive(Clone)]
pub struct Shutdown {
    requested: watch::Sender<bool>,
    failure: FirstFailure,
    members: Members,
}

/// The members' names and metrics.
#[derive(Clone, Default)]
struct Members(Arc<Mutex<Vec<(String, Arc<Metrics>)>>>);

/// The message of the first failure of a member, which ends the process.
type FirstFailure = Arc<OnceLock<String>>;

impl Shutdown {
    /// Starts the thread that receives signals. They then do not end the process directly. A
    /// later call returns the same shutdown, so a signal between two phases of a start is kept.
    pub(crate) fn watch_signals() -> Result<Shutdown, Failure> {
        static STARTED: Mutex<Option<Shutdown>> = Mutex::new(None);
        let mut started = STARTED.lock().unwrap_or_else(PoisonError::into_inner);
        match &*started {
            Some(shutdown) => Ok(shutdown.clone()),
            None => {
                let shutdown = Shutdown::start()?;
                *started = Some(shutdown.clone());
                Ok(shutdown)
            }
        }
    }

    fn start() -> Result<Shutdown, Failure> {
        let runtime = Builder::new_current_thread().enable_all().build().map_err(cannot_listen)?;
        let signals = {
            let _inside = runtime.enter();
            Signals::listen()?
        };
        let shutdown = Shutdown {
            requested: watch::Sender::new(false),
            failure: FirstFailure::default(),
            members: Members::default(),
        };
        let Shutdown { requested, failure, members } = shutdown.clone();
        let thread = thread::Builder::new().name("synod-signals".to_owned());
        let watching = thread.spawn(move || {
            let waiting = wait_for_forced_exit(signals, &requested, &members);
            let reason = runtime.block_on(exit_on_panic("receiving signals", waiting));
            let failure = failure.get().map_or_else(String::new, |failure| format!("{failure}; "));
            exit_now(&format!("{failure}{reason}{}", members.complaints()))
        });
        watching.map_err(cannot_listen)?;
        Ok(shutdown)
    }

    /// Adds a member, whose health the watchdog depends on. It replaces one of the same name.
    pub(crate) fn add_member(&self, name: &str, member: &Running) {
        self.members.lock(|members| {
            members.retain(|(known, _)| known != name);
            members.push((name.to_owned(), Arc::clone(member.metrics())));
        });
    }

    /// Whether a shutdown was requested.
    pub fn is_requested(&self) -> bool {
        *self.requested.borrow()
    }

    /// Waits until a shutdown is requested.
    pub async fn requested(&self) {
        // Fails only without a sender, and `self` has one.
        let _ = self.requested.subscribe().wait_for(|requested| *requested).await;
    }

    /// Requests the shutdown because a member has failed.
    pub(crate) fn fail(&self, member: &str, reason: &str) {
        self.failure.get_or_init(|| format!("member {member} has failed and stops: {reason}"));
        self.requested.send_replace(true);
    }
}

/// Runs a task that the process cannot do without, and that belongs to no member. A panic in it
/// ends the process. `doing` names the task in the message.
pub async fn exit_on_panic<T>(doing: &str, task: impl Future<Output = T>) -> T {
    let ended = AssertUnwindSafe(task).catch_unwind().await;
    // The panic itself has been logged.
    ended.unwrap_or_else(|_| exit_now(&format!("{doing} has failed; start again, and report this")))
}

fn exit_now(reason: &str) -> ! {
    note!("Error: {reason}; no acknowledged write is lost");
    log::flush();
    std::process::exit(Exit::Internal.code().into())
}

/// Waits for the shutdown, and then until the process must exit at once. Returns the reason.
async fn wait_for_forced_exit(
    mut signals: Signals,
    requested: &watch::Sender<bool>,
    members: &Members,
) -> String {
    let mut request = requested.subscribe();
    tokio::select! {
        () = signals.next() => {
            requested.send_replace(true);
        }
        _ = request.wait_for(|requested| *requested) => {}
        () = notify_watchdog(members) => {}
    }
    notify::tell(notify::STOPPING);
    let requested_at = Instant::now();
    let second_signal = async {
        signals.next().await;
        while requested_at.elapsed() < SAME_REQUEST {
            signals.next().await;
        }
    };
    tokio::select! {
        () = second_signal => "exited at once after a second signal".to_owned(),
        () = sleep(STOP_TIME_MAX) => format!("exited because the shutdown took more than {STOP_TIME_MAX:?}"),
    }
}

/// Notifies the service manager's watchdog while all members are healthy. Never returns.
async fn notify_watchdog(members: &Members) {
    let Some(every) = notify::alive_interval() else { return std::future::pending().await };
    let mut ticks = interval(every);
    loop {
        ticks.tick().await;
        if members.are_well() {
            notify::tell(notify::ALIVE);
        }
    }
}

impl Members {
    fn lock<T>(&self, access: impl FnOnce(&mut Vec<(String, Arc<Metrics>)>) -> T) -> T {
        access(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn are_well(&self) -> bool {
        self.lock(|members| {
            !members.is_empty() && members.iter().all(|(_, metrics)| metrics.health.is_well())
        })
    }

    /// The first complaint of each member that has one, as text to append to the reason for an
    /// exit.
    fn complaints(&self) -> String {
        let of_member = |(name, metrics): &(String, Arc<Metrics>)| {
            let complaints = metrics.health.complaints();
            complaints.first().map(|complaint| format!("; member {name}: {complaint}"))
        };
        self.lock(|members| members.iter().filter_map(of_member).collect())
    }
}

fn cannot_listen(error: std::io::Error) -> Failure {
    Failure::internal(format!("cannot listen for signals: {error}"))
}
