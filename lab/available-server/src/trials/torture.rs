//! `synod available torture`: faults for real processes, and a verdict on each promise.
//!
//! Clients read, replace and delete keys, and change counters and sets, at all nodes with
//! R = W = 2, while the faults take turns. The run ends in a partition, in which the clients stop.
//! So the replicas differ, and have to converge without any read. They are watched through
//! `/replica/KEY`, which repairs nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use http::{Method, StatusCode};
use rustix::process::Signal;
use synod_available::sim::{Act, Ledger};
use synod_cli_support::{Exit, Failure, note};
use synod_machine::NodeId;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::group::Group;
use super::judge::{Outcome, Verdict, Write, judge};
use super::network::{Network, Place};
use super::process::{DirectoryArgument, PATIENCE, cannot, remove_data, wait_for};
use crate::client::{Client, Miss, Read};
use crate::members::dismiss;
use crate::secret::random;

const EXAMPLES: &str = "\
Examples:
  synod available torture                exit code 1 if a promise is broken
  synod available torture --seconds 600 --dir results
";

/// Four, so that each side of a partition has W nodes.
const MEMBERS: u64 = 4;
const REPLICAS: usize = 3;
const JOINER: u64 = MEMBERS + 1;
const LEAVER: u64 = 1;
const CLIENTS_PER_NODE: usize = 3;
const CLIENT_PAUSE: Duration = Duration::from_millis(15);
/// The clients use this many keys at a time, and move on so that the last writes of a key stay.
const KEYS_IN_USE: u64 = 12;
const WRITES_PER_KEY: u64 = 8;
/// The same for counters and sets. The checker's time doubles with each unanswered addition.
const WRITES_PER_NAME: u64 = 30;
/// A partition lasts until each side has acknowledged this many writes.
const WRITES_PER_SIDE: usize = 20;

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// How long the faults go on. Each kind happens at least once
    #[arg(long, value_name = "N", default_value_t = 60, value_parser = clap::value_parser!(u64).range(..=3600))]
    seconds: u64,
    #[command(flatten)]
    directory: DirectoryArgument,
}

#[derive(Clone, Copy)]
enum Fault {
    Kill,
    KillAll,
    Pause,
    Partition,
    Join,
    Leave,
}

struct Torture {
    group: Group,
    network: Network,
    clients: Arc<Clients>,
    is_leaving: bool,
    partitions: usize,
    /// The first side of a partition that took too few writes.
    starved: Option<String>,
}

struct Clients {
    began: Instant,
    is_over: AtomicBool,
    values: AtomicU64,
    writes: Mutex<Vec<Write>>,
    ledger: Mutex<Ledger>,
}

pub async fn run(arguments: Arguments) -> Result<Exit, Failure> {
    use Fault::{Join, Kill, KillAll, Leave, Partition, Pause};
    let (directory, network) = (arguments.directory.create("torture")?, Network::default());
    let group = Group::start(&directory, MEMBERS, Some(&network)).await?;
    let clients = Clients {
        began: Instant::now(),
        is_over: false.into(),
        values: 0.into(),
        writes: Mutex::default(),
        ledger: Mutex::default(),
    };
    let (clients, mut tasks) = (Arc::new(clients), JoinSet::new());
    for node in (1..=JOINER).flat_map(|node| [node; CLIENTS_PER_NODE]) {
        tasks.spawn(Arc::clone(&clients).run(node, group.place(node)));
    }
    let mut torture = Torture { group, network, clients, is_leaving: false, partitions: 0, starved: None };
    let length = Duration::from_secs(arguments.seconds);
    for (fault, share) in [(Kill, 0), (Partition, 0), (Join, 1), (Pause, 0), (Leave, 2), (KillAll, 3)] {
        while torture.clients.began.elapsed() < length * share / 3 {
            torture.inject(pick(&[Kill, Kill, KillAll, Pause, Partition])).await?;
        }
        torture.inject(fault).await?;
    }
    torture.partition().await?;
    torture.clients.is_over.store(true, Relaxed);
    tasks.join_all().await;

    let writes = std::mem::take(&mut *torture.clients.writes());
    let lines: String = writes.iter().map(|write| serde_json::json!(write).to_string() + "\n").collect();
    std::fs::write(directory.join("writes.jsonl"), lines).map_err(cannot("save the writes"))?;
    let verdicts = torture.finish(&writes).await?;
    drop(torture);
    let exit = print(&writes, &verdicts)?;
    if exit == Exit::Fine {
        remove_data(&directory)?;
    }
    note!("The logs and the writes are in {}.", directory.display());
    Ok(exit)
}

impl Torture {
    async fn inject(&mut self, fault: Fault) -> Result<(), Failure> {
        sleep(between(200, 800)).await;
        let (active, node) = (self.active(), pick(&self.active()));
        match fault {
            Fault::Kill | Fault::KillAll => {
                self.retire().await?;
                let nodes = if matches!(fault, Fault::Kill) { vec![node] } else { self.group.running() };
                self.announce(&format!("kill -9 {}", names(&nodes)));
                // Stopping them first makes them all end in the same moment.
                nodes.iter().try_for_each(|node| self.group.process(*node).signal(Signal::STOP))?;
                nodes.iter().try_for_each(|node| self.group.kill(*node))?;
                sleep(between(0, 1500)).await;
                for node in nodes {
                    self.group.run(node, None).await?;
                }
            }
            Fault::Pause => {
                self.announce(&format!("pause n{node}"));
                self.group.process(node).signal(Signal::STOP)?;
                sleep(between(500, 3000)).await;
                self.group.process(node).signal(Signal::CONT)?;
            }
            Fault::Partition => {
                self.partition().await?;
                self.network.heal();
            }
            Fault::Join => {
                self.announce(&format!("n{JOINER} joins"));
                self.group.run(JOINER, Some(node)).await?;
            }
            Fault::Leave => {
                self.announce(&format!("n{LEAVER} leaves"));
                dismiss(&mut self.group.client(active[active.len() - 2]), NodeId(LEAVER), "leave", None)
                    .await?;
                self.is_leaving = true;
            }
        }
        self.group.check_alive()
    }

    /// Returns when both sides have taken writes, with the partition still in force.
    async fn partition(&mut self) -> Result<(), Failure> {
        let mut others = self.active();
        let side = [0, 1].map(|_| others.remove(random() as usize % others.len()));
        self.announce(&format!("partition {} | {}", names(&side), names(&others)));
        self.network.partition(side);
        let (clients, first) = (&self.clients, self.clients.writes().len());
        let cut = clients.began.elapsed();
        sleep(between(1000, 4000)).await;
        for side in [&side[..], &others] {
            let is_taken = |write: &&Write| {
                write.outcome == Outcome::Acknowledged && write.began > cut && side.contains(&write.node)
            };
            let enough = async || {
                Ok(clients.writes()[first..].iter().filter(is_taken).nth(WRITES_PER_SIDE - 1).map(drop))
            };
            let taken =
                wait_for(&format!("{WRITES_PER_SIDE} writes at {}", names(side)), PATIENCE, enough).await;
            self.starved = self.starved.take().or(taken.err().and_then(|failure| failure.message));
        }
        self.partitions += 1;
        Ok(())
    }

    /// Heals the last partition, and judges.
    async fn finish(&mut self, writes: &[Write]) -> Result<Vec<Verdict>, Failure> {
        let keys: Vec<u64> = (0..=writes.iter().map(|write| write.key).max().unwrap_or(0)).collect();
        let differing = self.survey(&keys).await?.1.len();
        self.announce("the clients have stopped, and the network heals");
        self.network.heal();
        wait_for(&format!("n{LEAVER} to leave"), PATIENCE, async || Ok(self.retire().await?.then_some(())))
            .await?;
        let (began, mut unequal) = (Instant::now(), keys.clone());
        let held = loop {
            self.group.check_alive()?;
            unequal = self.survey(&unequal).await?.1;
            // A key that was equal before may have changed since, so the last survey takes all.
            if unequal.is_empty() || began.elapsed() > PATIENCE {
                let held;
                (held, unequal) = self.survey(&keys).await?;
                if unequal.is_empty() || began.elapsed() > PATIENCE {
                    break held;
                }
            }
            sleep(Duration::from_millis(200)).await;
        };
        let mut verdicts = judge(writes, &held);
        verdicts.push(Verdict {
            promise: "Both sides of a partition take writes",
            cases: (self.partitions, "partitions"),
            violation: self.starved.take(),
        });
        verdicts.push(Verdict {
            promise: "The replicas converge without reads",
            cases: (differing, "keys that differed"),
            violation: unequal
                .first()
                .map(|key| format!("key {key} lacks {REPLICAS} equal copies after {PATIENCE:?}")),
        });
        verdicts.push(self.judge_merging().await?);
        Ok(verdicts)
    }

    /// Reads all copies of each counter and set, once none is on its way, and asks the checker.
    async fn judge_merging(&mut self) -> Result<Verdict, Failure> {
        self.group.wait_for_rest(PATIENCE).await?;
        let (mut client, mut last) = (self.group.client(self.active()[0]), BTreeMap::new());
        let ledger = std::mem::take(&mut *self.clients.ledger());
        for name in ledger.names() {
            let (counter, set) =
                (format!("/counters/{name}?r={REPLICAS}"), format!("/sets/{name}?r={REPLICAS}"));
            let read = async || {
                let total = client.read(&counter).await.ok().map(|read| merged::<i64>(&read));
                Ok(total.zip(client.read(&set).await.ok().map(|read| elements(&read))))
            };
            last.insert(name, wait_for("a read of a counter and a set", PATIENCE, read).await?);
        }
        Ok(Verdict {
            promise: "Counters and sets have each acknowledged update once",
            cases: (ledger.acknowledged().iter().sum(), "updates"),
            violation: ledger.check(&last).err(),
        })
    }

    /// The values that any active node holds, and the keys that do not have exactly N equal copies.
    async fn survey(&self, keys: &[u64]) -> Result<(BTreeMap<u64, Vec<u64>>, Vec<u64>), Failure> {
        let mut clients: Vec<Client> =
            self.active().into_iter().map(|node| self.group.client(node)).collect();
        let (mut held, mut unequal) = (BTreeMap::new(), Vec::new());
        for key in keys {
            let mut copies = Vec::new();
            for client in &mut clients {
                let copy = client.read(&format!("/replica/{key}")).await;
                let copy =
                    copy.map_err(|miss| Failure::refused(format!("cannot look at a replica: {miss}")))?;
                copies.extend(copy.context.is_some().then_some(copy));
            }
            if !copies.is_empty()
                && (copies.len() != REPLICAS || copies.iter().any(|copy| *copy != copies[0]))
            {
                unequal.push(*key);
            }
            held.insert(*key, copies.iter().flat_map(numbers).collect());
        }
        Ok((held, unequal))
    }

    /// Stops the node that leaves once all others know of that. Returns whether it is gone.
    async fn retire(&mut self) -> Result<bool, Failure> {
        for node in self.active() {
            if !self.group.client(node).status().await.is_ok_and(|status| status.member(LEAVER).is_none()) {
                return Ok(false);
            }
        }
        self.group.kill(LEAVER).map(|()| true)
    }

    fn active(&self) -> Vec<u64> {
        self.group.running().into_iter().filter(|node| !(self.is_leaving && *node == LEAVER)).collect()
    }

    fn announce(&self, what: &str) {
        note!("{:7.1} s  {what}", self.clients.began.elapsed().as_secs_f64());
    }
}

impl Clients {
    fn writes(&self) -> MutexGuard<'_, Vec<Write>> {
        self.writes.lock().expect("no client panics")
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("no client panics")
    }

    async fn run(self: Arc<Self>, node: u64, place: Place) {
        let (mut known, mut client) = (None, None);
        while !self.is_over.load(Relaxed) {
            sleep(CLIENT_PAUSE).await;
            let address = *place.borrow();
            if std::mem::replace(&mut known, address) != address {
                client = address.map(Client::new);
            }
            if let Some(client) = &mut client {
                self.write(node, client).await;
                if random().is_multiple_of(3) {
                    self.update(client).await;
                }
            }
        }
    }

    /// Adds to a counter, or changes a set.
    async fn update(&self, client: &mut Client) {
        let name = self.values.load(Relaxed) / WRITES_PER_NAME + random() % 2;
        let (number, path, body) = if random().is_multiple_of(3) {
            let amount = (random() % 2_000) as i64 - 500;
            (self.ledger().count(name, amount), format!("/counters/{name}?w=2"), amount.to_string())
        } else {
            let path = format!("/sets/{name}?r=2&w=2");
            let read = if random().is_multiple_of(2) { client.read(&path).await.ok() } else { None };
            match self.ledger().change_set(name, read.iter().flat_map(elements)) {
                (number, Act::Remove(element)) => (number, path, format!(r#"{{"remove": ["{element}"]}}"#)),
                (number, _) => (number, path, format!(r#"{{"add": ["{number}"]}}"#)),
            }
        };
        match client.send(Method::POST, &path, None, body.into()).await {
            Ok(response) if response.status() == StatusCode::NO_CONTENT => self.ledger().end(number, true),
            sent => {
                if let Miss::Refused(_) = sent.map_or_else(|miss| miss, |response| Miss::of(&response)) {
                    self.ledger().end(number, false);
                }
            }
        }
    }

    /// A client whose read fails writes without having seen anything.
    async fn write(&self, node: u64, client: &mut Client) {
        let number = self.values.fetch_add(1, Relaxed);
        let key = number / WRITES_PER_KEY + random() % KEYS_IN_USE;
        let path = format!("/kv/{key}?r=2&w=2");
        let is_blind = random() % 10 < 2;
        let read = if is_blind { Read::default() } else { client.read(&path).await.unwrap_or_default() };
        let value = (read.values.is_empty() || random() % 10 < 7).then_some(number);
        // Some values do not fit into a datagram.
        let body = value.map(|value| format!("{value:<width$}", width = pick(&[1, 1, 100, 3000])).into());
        let began = self.began.elapsed();
        let outcome = match client.write(&path, body, read.context.as_deref()).await {
            Ok(()) => Outcome::Acknowledged,
            Err(Miss::Refused(_)) => Outcome::Refused,
            Err(Miss::Unknown(_)) => Outcome::Unknown,
        };
        let (seen, ended) = (numbers(&read).collect(), self.began.elapsed());
        self.writes().push(Write { key, value, seen, node, began, ended, outcome });
    }
}

fn print(writes: &[Write], verdicts: &[Verdict]) -> Result<Exit, Failure> {
    let [acknowledged, refused, unknown] = [Outcome::Acknowledged, Outcome::Refused, Outcome::Unknown]
        .map(|outcome| writes.iter().filter(|write| write.outcome == outcome).count());
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "Writes: {acknowledged} acknowledged, {refused} refused, {unknown} with an unknown outcome."
    )?;
    for Verdict { promise, cases: (count, unit), violation } in verdicts {
        match violation {
            Some(violation) => writeln!(out, "Broken: {promise}: {violation}.")?,
            None if *count == 0 => writeln!(out, "Unknown: {promise}: the run had no case of it.")?,
            None => writeln!(out, "Kept: {promise} ({count} {unit}).")?,
        }
    }
    Ok(if verdicts.iter().any(|verdict| verdict.violation.is_some()) {
        Exit::Bad
    } else if verdicts.iter().any(|verdict| verdict.cases.0 == 0) {
        Exit::Partial
    } else {
        Exit::Fine
    })
}

/// Nobody writes the highest number, so a value that is no number fails the check.
fn numbers(read: &Read) -> impl Iterator<Item = u64> {
    read.values.iter().map(|value| value.trim_end().parse().unwrap_or(u64::MAX))
}

/// The counter or the set that was read. One that does not exist is zero, or empty.
fn merged<T: Default + serde::de::DeserializeOwned>(read: &Read) -> T {
    read.values
        .first()
        .map_or_else(T::default, |text| serde_json::from_str(text).expect("the store answers in JSON"))
}

fn elements(read: &Read) -> BTreeSet<u64> {
    merged::<Vec<String>>(read).iter().map(|element| element.parse().unwrap_or(u64::MAX)).collect()
}

fn names(nodes: &[u64]) -> String {
    nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>().join(" ")
}

fn pick<T: Copy>(choices: &[T]) -> T {
    choices[random() as usize % choices.len()]
}

fn between(least_ms: u64, most_ms: u64) -> Duration {
    Duration::from_millis(least_ms + random() % (most_ms - least_ms))
}
