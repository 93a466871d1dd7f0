//! `synod available compare`: one workload and one partition, for the database and for the store.
//!
//! Both systems run at the same time. Each node has two clients, which read a key and then write a
//! new number to it. A client of the store resolves siblings by taking the highest number, so both
//! systems are judged as registers.

use std::fs::File;
use std::io::{BufReader, BufWriter, Write as _};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use synod_check::format::{self, Datum, Header, Kind, Object, Writer};
use synod_check::judge::{Models, Question, judge};
use synod_check::linearizability::{Effort, Limits, TimeLimit};
use synod_check::model::{Finding, Model};
use synod_cli_support::{Exit, Failure, note};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::database::{self, Cluster, MEMBERS};
use super::group::Group;
use super::network::Network;
use super::process::{DirectoryArgument, PATIENCE, cannot, remove_data, wait_for};
use crate::client::{Client, Miss, Read};
use crate::secret::random;

const EXAMPLES: &str = "\
Examples:
  synod available compare
  synod available compare --seconds 20 --dir results
  synod check results/store-1.jsonl --html store-1.html
";

const KEYS: u64 = 8;
const CLIENTS_PER_NODE: usize = 2;
const CLIENT_TIMEOUT: Duration = Duration::from_secs(1);
const CLIENT_PAUSE: Duration = Duration::from_millis(20);
/// The time of the workload before the partition, and half of that after it.
const CALM: Duration = Duration::from_secs(1);
const LATENCY_SAMPLES: usize = 200;
const MODELS: [Model; 4] = [Model::Linearizable, Model::Causal, Model::ReadYourWrites, Model::MonotonicReads];
/// The systems of the workload, with the names of their histories.
const SYSTEMS: [(System, &str); 3] =
    [(System::Database, "database"), (System::Store(2), "store-2"), (System::Store(1), "store-1")];

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// Length of the partition
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = clap::value_parser!(u64).range(3..=300))]
    seconds: u64,
    #[command(flatten)]
    directory: DirectoryArgument,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum System {
    Database,
    /// With this R and W.
    Store(u8),
}

/// What the clients of one system share.
struct Workload {
    system: System,
    began: Instant,
    is_over: AtomicBool,
    /// Gives each written value, and each process of the history, a number of its own.
    numbers: AtomicU64,
    operations: Mutex<Vec<Operation>>,
}

struct Operation {
    node: usize,
    process: u64,
    key: String,
    /// None for a read.
    written: Option<u64>,
    began: Duration,
    ended: Duration,
    kind: Kind,
    found: Vec<u64>,
}

/// The node that was cut off, and when.
struct Partition {
    node: usize,
    during: std::ops::Range<Duration>,
}

/// What became of one system.
struct Column {
    system: System,
    /// The requests during the partition that were answered, and all of them: reads and writes of
    /// the larger side, then those of the smaller one.
    answered: [(usize, usize); 4],
    reads_with_siblings: usize,
    findings: Vec<Finding>,
    history: PathBuf,
}

pub async fn run(arguments: Arguments) -> Result<Exit, Failure> {
    let (directory, network) = (arguments.directory.create("compare")?, Network::default());
    note!("Starting three processes of the database, and three of the store.");
    let mut cluster = Cluster::start(&directory, Some(&network)).await?;
    let mut group = Group::start(&directory, MEMBERS as u64, Some(&network)).await?;
    let nodes: Vec<_> = group.running().into_iter().filter_map(|id| *group.place(id).borrow()).collect();
    let addresses = |system| if system == System::Database { &cluster.addresses } else { &nodes };
    let mut latencies = Vec::new();
    for system in [System::Database, System::Store(1), System::Store(2), System::Store(3)] {
        latencies.push((system, latency(system, addresses(system)).await?));
    }

    let (began, mut clients) = (Instant::now(), JoinSet::new());
    let workloads = SYSTEMS.map(|(system, _)| Arc::new(Workload::new(system, began)));
    for workload in &workloads {
        for (node, address) in addresses(workload.system).iter().enumerate() {
            (0..CLIENTS_PER_NODE)
                .for_each(|_| drop(clients.spawn(Arc::clone(workload).client(node, *address))));
        }
    }
    sleep(CALM).await;
    let (node, leader) =
        wait_for("a leader of the database", PATIENCE, async || Ok(cluster.leader().await)).await?;
    note!("Cutting off the database's leader and one node of the store for {} s.", arguments.seconds);
    network.partition([leader, node as u64 + 1]);
    let cut = began.elapsed();
    sleep(Duration::from_secs(arguments.seconds)).await;
    let partition = Partition { node, during: cut..began.elapsed() };
    network.heal();
    sleep(2 * CALM).await;
    workloads.iter().for_each(|workload| workload.is_over.store(true, Relaxed));
    clients.join_all().await;
    cluster.check_alive().and(group.check_alive())?;
    drop((cluster, group));
    remove_data(&directory)?;

    let mut columns = Vec::new();
    for (workload, (_, name)) in workloads.iter().zip(SYSTEMS) {
        columns.push(workload.judge(&partition, directory.join(format!("{name}.jsonl")))?);
    }
    std::io::stdout().write_all(report(&columns, &latencies).as_bytes())?;
    // Only the database promises this.
    Ok(match columns[0].findings[0] {
        Finding::Kept => Exit::Fine,
        Finding::Broken(_) => Exit::Bad,
        Finding::Unknown { .. } => Exit::Partial,
    })
}

impl System {
    fn name(self) -> String {
        match self {
            System::Database => "database".to_owned(),
            System::Store(quorum) => format!("store, R=W={quorum}"),
        }
    }

    async fn read(self, client: &mut Client, key: &str) -> Result<Read, Miss> {
        match self {
            System::Database => {
                Ok(Read { values: database::get(client, key).await?.into_iter().collect(), context: None })
            }
            System::Store(quorum) => client.read(&format!("/kv/{quorum}/{key}?r={quorum}")).await,
        }
    }

    async fn write(
        self,
        client: &mut Client,
        key: &str,
        value: u64,
        context: Option<&str>,
    ) -> Result<(), Miss> {
        let value = value.to_string();
        match self {
            System::Database => database::put(client, key, value.as_bytes()).await,
            System::Store(quorum) => {
                client.write(&format!("/kv/{quorum}/{key}?w={quorum}"), Some(value.into()), context).await
            }
        }
    }
}

/// The sorted times of reads and of writes, for one client that takes the nodes in turn.
async fn latency(system: System, addresses: &[SocketAddr]) -> Result<[Vec<Duration>; 2], Failure> {
    let mut clients: Vec<Client> = addresses.iter().map(Client::new).collect();
    let (mut reads, mut writes) = (Vec::new(), Vec::new());
    let failed =
        |miss| Failure::refused(format!("{}: a request fails without any fault: {miss}", system.name()));
    for sample in 0..LATENCY_SAMPLES {
        let (client, key) = (&mut clients[sample % MEMBERS], format!("latency{sample}"));
        let began = Instant::now();
        system.write(client, &key, 0, None).await.map_err(failed)?;
        writes.push(began.elapsed());
    }
    for sample in 0..LATENCY_SAMPLES {
        let (client, key) = (&mut clients[sample % MEMBERS], format!("latency{sample}"));
        let began = Instant::now();
        system.read(client, &key).await.map_err(failed)?;
        reads.push(began.elapsed());
    }
    reads.sort();
    writes.sort();
    Ok([reads, writes])
}

impl Workload {
    fn new(system: System, began: Instant) -> Workload {
        Workload { system, began, is_over: false.into(), numbers: 1.into(), operations: Mutex::default() }
    }

    async fn client(self: Arc<Self>, node: usize, address: SocketAddr) {
        let (mut client, mut process) = (Client::new(address), self.numbers.fetch_add(1, Relaxed));
        client.timeout = CLIENT_TIMEOUT;
        while !self.is_over.load(Relaxed) {
            let (key, mut context) = (format!("k{}", random() % KEYS), None);
            for is_write in [false, true] {
                let written = is_write.then(|| self.numbers.fetch_add(1, Relaxed));
                let began = self.began.elapsed();
                let result = match written {
                    None => self.system.read(&mut client, &key).await,
                    Some(value) => {
                        let written = self.system.write(&mut client, &key, value, context.as_deref()).await;
                        written.map(|()| Read::default())
                    }
                };
                let ended = self.began.elapsed();
                let (kind, read) = match result {
                    Ok(read) => (Kind::Ok, read),
                    Err(Miss::Unknown(_)) if is_write => (Kind::Info, Read::default()),
                    Err(_) => (Kind::Fail, Read::default()),
                };
                // Nobody writes 0, so a value that is no number fails the check.
                let found = read.values.iter().map(|value| value.parse().unwrap_or(0)).collect();
                let operation =
                    Operation { node, process, key: key.clone(), written, began, ended, kind, found };
                self.operations.lock().expect("no client panics").push(operation);
                context = read.context;
                if kind == Kind::Info {
                    // The write may still be under way, and a process has one operation at a time.
                    process = self.numbers.fetch_add(1, Relaxed);
                }
                sleep(CLIENT_PAUSE).await;
            }
        }
    }

    /// Judges the history as it was saved, so that `synod check` gives the same verdicts.
    fn judge(&self, partition: &Partition, history: PathBuf) -> Result<Column, Failure> {
        let operations = self.operations.lock().expect("no client panics");
        save(&operations, partition, self.system, &history).map_err(cannot("write a history"))?;
        let unjudged = |error: String| Failure::internal(format!("{}: {error}", history.display()));
        let file = BufReader::new(File::open(&history).map_err(cannot("read a history"))?);
        let log = format::read(file, |_| {}).map_err(|error| unjudged(error.to_string()))?;
        let began = Instant::now();
        let time = Some(TimeLimit { time_max: PATIENCE, elapsed: &|| began.elapsed() });
        let effort = Effort { limits: Limits::default(), time, threads: NonZeroUsize::MIN };
        let question =
            Question { models: Models::These(MODELS.into()), object: None, effort, wants_order: false };
        let answer = judge(&log, &question).map_err(|error| unjudged(error.to_string()))?;
        let finding = |model| {
            let explained = answer.findings.iter().find(|explained| explained.judgement.model == model);
            explained.expect("each model was asked for").judgement.finding.clone()
        };
        let mut answered = [(0, 0); 4];
        let is_during = |at| partition.during.contains(at);
        for operation in operations.iter().filter(|it| is_during(&it.began) && is_during(&it.ended)) {
            let row =
                2 * usize::from(operation.node == partition.node) + usize::from(operation.written.is_some());
            answered[row] = (answered[row].0 + usize::from(operation.kind == Kind::Ok), answered[row].1 + 1);
        }
        let reads_with_siblings = operations.iter().filter(|operation| operation.found.len() > 1).count();
        Ok(Column {
            system: self.system,
            answered,
            reads_with_siblings,
            findings: MODELS.map(finding).into(),
            history,
        })
    }
}

fn save(operations: &[Operation], partition: &Partition, system: System, path: &Path) -> std::io::Result<()> {
    let source = Some(format!("synod available compare: {}", system.name()));
    let header = Header { object: Some(Object::Register), initial: Some(Datum::Nil), source };
    let mut writer = Writer::new(BufWriter::new(File::create(path)?), &header)?;
    let mut events = vec![(partition.during.start, None, true), (partition.during.end, None, false)];
    events.extend(operations.iter().flat_map(|it| [(it.began, Some(it), true), (it.ended, Some(it), false)]));
    events.sort_by_key(|(at, ..)| *at);
    let (number, mut fault) =
        (|value: Option<u64>| value.map_or(Datum::Nil, |it| Datum::Integer(it as i64)), 0);
    for event in events {
        match event {
            (at, None, true) => {
                fault = writer.fault(at, &format!("node {} is cut off", partition.node + 1))?
            }
            (at, None, false) => writer.fault_end(at, fault)?,
            (at, Some(Operation { process, key, written, .. }), true) => {
                let function = if written.is_some() { "write" } else { "read" };
                writer.event(
                    at,
                    *process,
                    Kind::Invoke,
                    function,
                    Some(&Datum::text(key)),
                    &number(*written),
                )?;
            }
            (at, Some(Operation { process, kind, found, .. }), false) => {
                writer.event(at, *process, *kind, "", None, &number(found.iter().copied().max()))?;
            }
        }
    }
    writer.finish().map(drop)
}

fn report(columns: &[Column], latencies: &[(System, [Vec<Duration>; 2])]) -> String {
    let row = |title: &str, cell: &dyn Fn(&Column) -> String| {
        let cells: String = columns.iter().map(|column| format!("{:>15}", cell(column))).collect();
        format!("{title:<33}{cells}\n")
    };
    let mut text = row("Answered during the partition", &|column| column.system.name());
    let titles = [
        "reads, the two nodes",
        "writes, the two nodes",
        "reads, the cut-off node",
        "writes, the cut-off node",
    ];
    for (index, title) in titles.into_iter().enumerate() {
        text += &row(&format!("  {title}"), &|column| {
            format!("{} of {}", column.answered[index].0, column.answered[index].1)
        });
    }
    text += "The whole history\n";
    for (index, model) in MODELS.into_iter().enumerate() {
        text += &row(&format!("  {}", model.name()), &|column| verdict(&column.findings[index]).to_owned());
    }
    text += &row("  reads with siblings", &|column| column.reads_with_siblings.to_string());
    text += "The store promises none of these models. \"Kept\" is true of this history only.\n";
    text += "\nWhat each gave up in this run\n";
    for column in columns {
        text += &format!("  {:<15}{}\n", column.system.name(), column.given_up());
    }
    text += "\nLatency without a partition, in ms    read   (99%)    write   (99%)\n";
    for (system, times) in latencies {
        let [reads, writes] = times.each_ref().map(|times| {
            let [median, high] = [50, 99].map(|share| times[times.len() * share / 100].as_secs_f64() * 1e3);
            format!("{median:>9.2}{high:>8.2}")
        });
        text += &format!("  {:<31}{reads}{writes}\n", system.name());
    }
    text += "\nFor the reason of a verdict:\n";
    columns.iter().fold(text, |text, column| format!("{text}  synod check {}\n", column.history.display()))
}

impl Column {
    fn given_up(&self) -> String {
        let is_unavailable = self.answered[3].0 == 0;
        let losses = [
            (is_unavailable, "writes at the cut-off node"),
            (matches!(self.findings[0], Finding::Broken(_)), "linearizability"),
            (self.reads_with_siblings > 0, "one value for each key"),
        ];
        let losses: Vec<&str> =
            losses.into_iter().filter_map(|(is_lost, what)| is_lost.then_some(what)).collect();
        if losses.is_empty() { "nothing that was judged".to_owned() } else { losses.join("; ") }
    }
}

fn verdict(finding: &Finding) -> &'static str {
    match finding {
        Finding::Kept => "kept",
        Finding::Broken(_) => "broken",
        Finding::Unknown { .. } => "unknown",
    }
}
