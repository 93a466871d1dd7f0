//! Asks every member for `/livez` and `/readyz` all the time, as a kubelet does, and judges the
//! answers.
//!
//! - A member that no fault touches passes `/livez`, or it would be restarted for nothing.
//! - A member that passes `/readyz` answers reads, or it would get clients that it cannot serve.
//!
//! A busy machine fails a probe now and then, so only a long series of wrong answers counts.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_check::specification::key_value::Span;
use synod_test_cluster::{Cluster, Member, Process};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::connection::Connection;
use crate::journal::Shared;
use crate::supervisor::{KEY, PROBE_MAX, probe};

const ASK_EVERY: Duration = Duration::from_millis(500);
/// A series of wrong answers is a violation when it is this long, and has this many.
const WRONG_TIME_MAX: Duration = Duration::from_secs(10);
const WRONG_ANSWERS_MAX: usize = 4;

/// The probes of all machines. They end when this is dropped.
#[derive(Debug)]
pub struct Probes {
    machines: Vec<Machine>,
    _tasks: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Machine {
    answers: Answers,
    /// The process that has become ready.
    ready: Option<u32>,
}

#[derive(Clone, Debug, Default)]
struct Answers(Arc<Mutex<Wrong>>);

#[derive(Debug, Default)]
struct Wrong {
    not_live: Series,
    not_serving: Series,
}

/// The wrong answers since the last right one.
#[derive(Debug, Default)]
struct Series {
    /// When the first and the last of them were asked for.
    times: Option<(Instant, Instant)>,
    count: usize,
    last: String,
}

impl Probes {
    pub fn start(shared: &Shared, cluster: &Cluster) -> Self {
        let mut tasks = JoinSet::new();
        let start = |member: &Member| {
            let machine = Machine::default();
            tasks.spawn(ask(shared.clone(), member.place.client, machine.answers.clone()));
            machine
        };
        Self { machines: cluster.members.iter().map(start).collect(), _tasks: tasks }
    }

    /// Fails if a member has given wrong answers for long. It must be called while each fault
    /// lasts. `may_lack_keys` excuses reads, for a time in which replicas of a shard are away.
    pub fn judge(
        &mut self,
        cluster: &Cluster,
        is_touched: impl Fn(usize) -> bool,
        may_lack_keys: bool,
    ) -> anyhow::Result<()> {
        let running = cluster.running();
        for (index, (machine, member)) in self.machines.iter_mut().zip(&cluster.members).enumerate() {
            let process = member.process.as_ref().map(Process::id).filter(|_| running.contains(&index));
            let mut wrong = machine.answers.lock();
            if process.is_none() || machine.ready != process {
                // A start has a limit of its own.
                machine.ready = process.filter(|_| member.is_ready());
                *wrong = Wrong::default();
            }
            if is_touched(index) {
                wrong.not_live = Series::default();
            }
            if may_lack_keys {
                wrong.not_serving = Series::default();
            }
            if let Some(found) = wrong.not_live.violation() {
                return Err(member.error(format!("has no fault, but has failed /livez {found}")));
            }
            if let Some(found) = wrong.not_serving.violation() {
                return Err(member.error(format!("passes /readyz, but has answered no read {found}")));
            }
        }
        Ok(())
    }
}

impl Answers {
    fn lock(&self) -> MutexGuard<'_, Wrong> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Series {
    fn add(&mut self, asked: Instant, problem: Option<String>) {
        let first = self.times.map_or(asked, |(first, _)| first);
        let longer = |last| Series { times: Some((first, asked)), count: self.count + 1, last };
        *self = problem.map(longer).unwrap_or_default();
    }

    fn violation(&self) -> Option<String> {
        let time = self.times.map(|(first, last)| last - first)?;
        (time >= WRONG_TIME_MAX && self.count >= WRONG_ANSWERS_MAX)
            .then(|| format!("for {time:.0?}, most recently with {}", self.last))
    }
}

/// Probes one machine until the task is aborted.
async fn ask(shared: Shared, address: SocketAddr, answers: Answers) {
    let mut connection = None;
    loop {
        let asked = Instant::now();
        let problem = match timeout(PROBE_MAX, probe(address, "/livez")).await {
            // etcd 3.4 has no such probe.
            Ok(Ok(200 | 404)) => None,
            said => Some(format!("{said:?}")),
        };
        shared.count(if problem.is_none() { "probes of /livez passed" } else { "probes of /livez failed" });
        answers.lock().not_live.add(asked, problem);

        let (asked, mut problem) = (Instant::now(), None);
        let ready = timeout(PROBE_MAX, probe(address, "/readyz")).await;
        if let Ok(Ok(200 | 404)) = ready {
            shared.count("probes of /readyz passed");
        }
        if let Ok(Ok(200)) = ready {
            let read = timeout(PROBE_MAX, read(&shared, address, connection.take())).await;
            match read.unwrap_or_else(|late| Err(late.into())) {
                Ok(kept) => connection = Some(kept),
                Err(error) => problem = Some(format!("{error:#}")),
            }
        }
        answers.lock().not_serving.add(asked, problem);
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Reads linearizably, and returns the connection for the next read.
async fn read(shared: &Shared, address: SocketAddr, kept: Option<Connection>) -> anyhow::Result<Connection> {
    let mut connection = match kept {
        Some(connection) => connection,
        None => shared.connect(&format!("http://{address}")).await?,
    };
    connection.count(&Span::key(KEY)).await?;
    Ok(connection)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_wrong_answers_over_a_long_time_are_a_violation() {
        let is_violation = |answers: &[(u64, bool)]| {
            let (began, mut series) = (Instant::now(), Series::default());
            for &(second, is_right) in answers {
                series.add(began + Duration::from_secs(second), (!is_right).then(|| "503".to_owned()));
            }
            series.violation().is_some()
        };
        assert!(is_violation(&[(0, false), (3, false), (6, false), (10, false)]));
        assert!(!is_violation(&[(0, false), (1, false), (2, false), (9, false)]), "it is short");
        assert!(!is_violation(&[(0, false), (60, false)]), "the prober itself has stood still");
        assert!(!is_violation(&[(0, false), (3, false), (5, true), (6, false), (10, false)]));
    }
}
