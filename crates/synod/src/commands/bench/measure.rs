//! Runs a workload against a cluster and measures it.

use std::fs;
use std::io::{IsTerminal as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use synod_check::specification::key_value::{Request, Span};
use synod_grpc::{Event, Messages};
use synod_server::proto::etcdserverpb::PutRequest;
use tokio::task::JoinSet;

use super::super::Context;
use super::history::{self, ClientHistory, InitialState};
use super::workload::{BenchClient, PREFIX, Workload, key_with_prefix, send, value};
use super::{Arguments, ClientKind, convert, plain, request_loop, watch};
use crate::client::{ClientConnection, Dialer};
use crate::failure::Failure;

/// Connections that write the keys before reads are measured.
const FILL_CONNECTIONS: u64 = 9;
/// Requests in flight per connection.
const FILL_IN_FLIGHT: usize = 8;
/// The highest latency of the histogram, in microseconds.
const LATENCY_MICROS_MAX: u64 = 60_000_000;
/// Interval of the progress line.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// The result of a measurement.
pub struct Measurement {
    /// Latencies in microseconds.
    pub latency: Histogram<u64>,
    pub errors: u64,
    pub first_error: Option<String>,
    /// Time until the last answer.
    pub took: Duration,
    /// CPU time of this process.
    pub cpu: Duration,
    /// Number of puts, if watchers were measured.
    pub puts: Option<u64>,
    /// The clients' histories, if they were recorded.
    pub histories: Vec<ClientHistory>,
    /// Of the keys that were written.
    pub prefix: String,
    /// The initial state of the history.
    pub initial_state: InitialState,
}

impl Measurement {
    pub fn new() -> Self {
        let latency = Histogram::new_with_max(LATENCY_MICROS_MAX, 3);
        let latency = latency.expect("three digits up to a minute fit a histogram");
        Measurement {
            latency,
            errors: 0,
            first_error: None,
            took: Duration::ZERO,
            cpu: Duration::ZERO,
            puts: None,
            histories: Vec::new(),
            prefix: String::new(),
            initial_state: InitialState::Keys,
        }
    }

    /// Counts an answer.
    pub fn answered(&mut self, after: Duration) {
        self.latency.saturating_record(after.as_micros() as u64);
    }

    /// Counts a request that failed.
    pub fn failed(&mut self, reason: &str) {
        self.errors += 1;
        self.first_error.get_or_insert_with(|| reason.to_owned());
    }

    /// Adds the result of another connection.
    pub fn add(&mut self, other: Measurement) {
        self.latency.add(other.latency).expect("all histograms have one shape");
        self.errors += other.errors;
        self.took = self.took.max(other.took);
        self.first_error = self.first_error.take().or(other.first_error);
        self.histories.extend(other.histories);
    }
}

/// Connects, writes the keys if necessary, and measures.
pub async fn measure(context: &Context, arguments: &Arguments) -> Result<Measurement, Failure> {
    let dialer = Dialer::new(&context.client_options()?)?;
    // A recorded history begins empty, so that every value in it was written in it.
    if arguments.workload.reads() && !arguments.no_fill && arguments.history.is_none() {
        note!("Writing {} keys first", arguments.keys);
        fill(&dialer, arguments).await?;
    }
    let prefix = match arguments.history {
        Some(_) => history::unique_prefix(),
        None => arguments.prefix.clone(),
    };
    let initial_state = match arguments.history.is_some() && arguments.workload.has_etcd_history() {
        true => InitialState::Revision(revision(&mut dialer.dial(0).await?).await?),
        false => InitialState::Keys,
    };
    let is_plain = arguments.client == ClientKind::Plain && arguments.workload != Workload::Watch;
    let (mut lean, mut plain) = (Vec::new(), Vec::new());
    if is_plain {
        plain = plain::open(&context.client()?, connection_count(arguments)).await?;
    } else {
        lean = connect(&dialer, arguments).await?;
    }
    let began = Instant::now();
    let cpu_before = own_cpu();
    let answers = Arc::new(AtomicU64::new(0));
    let progress = tokio::spawn(progress(Arc::clone(&answers), began, arguments.seconds));
    let plan = Plan {
        began,
        until: began + arguments.seconds,
        rate: arguments.rate,
        next: Arc::default(),
        answers: Arc::clone(&answers),
    };
    let mut measurement = match arguments.workload {
        Workload::Watch => watch::measure(&dialer, lean, arguments, &answers).await?,
        _ if is_plain => {
            plain::run(context.client()?, &plain, clients(arguments, &prefix, began), &plan).await?
        }
        _ => run_clients(&dialer, lean, clients(arguments, &prefix, began), plan).await?,
    };
    progress.abort();
    if measurement.took.is_zero() {
        measurement.took = began.elapsed();
    }
    measurement.initial_state = initial_state;
    measurement.prefix = prefix;
    measurement.cpu = own_cpu().saturating_sub(cpu_before);
    Ok(measurement)
}

fn connection_count(arguments: &Arguments) -> usize {
    let in_flight = arguments.in_flight as usize;
    let by_default = match in_flight {
        1 => 1,
        2..=64 => 9,
        _ => 18,
    };
    arguments.connections.map_or(by_default, |count| count as usize).min(in_flight)
}

async fn connect(dialer: &Dialer, arguments: &Arguments) -> Result<Vec<ClientConnection>, Failure> {
    let mut connections = Vec::new();
    for number in 0..connection_count(arguments) {
        connections.push(dialer.dial(number).await?);
    }
    Ok(connections)
}

/// A client for each request in flight.
fn clients(arguments: &Arguments, prefix: &str, began: Instant) -> Vec<BenchClient> {
    let client = |number: u32| match arguments.history {
        None => BenchClient::new(number.into(), arguments),
        Some(_) => BenchClient::new(number.into(), arguments)
            .recording(ClientHistory::new(number.into(), began), prefix),
    };
    (0..arguments.in_flight).map(client).collect()
}

async fn run_clients(
    dialer: &Dialer,
    connections: Vec<ClientConnection>,
    clients: Vec<BenchClient>,
    plan: Plan,
) -> Result<Measurement, Failure> {
    let mut of_connection: Vec<Vec<BenchClient>> = connections.iter().map(|_| Vec::new()).collect();
    let count = of_connection.len();
    for (number, client) in clients.into_iter().enumerate() {
        of_connection[number % count].push(client);
    }
    let mut loops = JoinSet::new();
    for (number, (connection, clients)) in connections.into_iter().zip(of_connection).enumerate() {
        loops.spawn(request_loop::run(dialer.clone(), number, connection, clients, plan.clone()));
    }
    let mut measurement = Measurement::new();
    while let Some(part) = loops.join_next().await {
        measurement.add(part.map_err(|error| Failure::internal(error.to_string()))?);
    }
    Ok(measurement)
}

/// When requests are sent.
#[derive(Clone)]
pub struct Plan {
    began: Instant,
    /// No request is sent after this time.
    pub until: Instant,
    rate: Option<u32>,
    /// Number of the next request at a fixed rate.
    next: Arc<AtomicU64>,
    /// Number of answered requests.
    pub answers: Arc<AtomicU64>,
}

impl Plan {
    /// The intended time of the next request: now, or with a fixed rate that of its number.
    pub fn next_start(&self, now: Instant) -> Instant {
        let Some(rate) = self.rate else { return now };
        let turn = self.next.fetch_add(1, Ordering::Relaxed);
        self.began + Duration::from_secs_f64(turn as f64 / f64::from(rate))
    }

    /// Counts an answer for the progress line.
    pub fn count_answer(&self) {
        self.answers.fetch_add(1, Ordering::Relaxed);
    }
}

/// The current revision of the store.
async fn revision(connection: &mut ClientConnection) -> Result<u64, Failure> {
    let mut head = connection.head("/etcdserverpb.KV/Range");
    let request = Request::Range { span: Span::key(PREFIX), limit: 0, count_only: true };
    let convert::WireRequest::Range(message) = convert::to_wire(&request, 0) else {
        unreachable!("a range is asked for by a range")
    };
    send(connection, &mut head, &message);
    let mut messages = Messages::default();
    loop {
        let lost = |error| Failure::unreachable(format!("the connection is lost: {error}"));
        connection.turn(None).await.map_err(lost)?;
        while let Some(event) = connection.next_event() {
            if let Event::Data { data, .. } = &event {
                messages.push(data.clone());
            }
            let Some(ended) = request_loop::call_end(&event, connection.http()) else { continue };
            let answer = ended.and_then(|()| {
                let message =
                    messages.next(request_loop::ANSWER_BYTES_MAX).map_err(|error| error.to_string())?;
                convert::from_wire(&request, message.ok_or("the answer has no message")?)
            });
            let refused =
                |refusal| Failure::refused(format!("the store does not say its revision: {refusal}"));
            return Ok(answer.map_err(refused)?.revision);
        }
    }
}

/// Writes all keys once.
pub async fn fill(dialer: &Dialer, arguments: &Arguments) -> Result<(), Failure> {
    let mut filling = JoinSet::new();
    let count = u64::from(arguments.keys).min(FILL_CONNECTIONS);
    for number in 0..count {
        let connection = dialer.dial(number as usize).await?;
        filling.spawn(fill_part(
            connection,
            (number..arguments.keys.into()).step_by(count as usize),
            arguments.prefix.clone(),
            value(arguments),
        ));
    }
    while let Some(result) = filling.join_next().await {
        result.map_err(|error| Failure::internal(error.to_string()))??;
    }
    Ok(())
}

async fn fill_part(
    mut connection: ClientConnection,
    mut numbers: impl Iterator<Item = u64>,
    prefix: String,
    value: Bytes,
) -> Result<(), Failure> {
    let mut head = connection.head("/etcdserverpb.KV/Put");
    let mut in_flight = 0;
    loop {
        while in_flight < FILL_IN_FLIGHT
            && connection.http().may_open()
            && let Some(number) = numbers.next()
        {
            let key = key_with_prefix(&prefix, number);
            let request = PutRequest { key, value: value.clone(), ..PutRequest::default() };
            send(&mut connection, &mut head, &request);
            in_flight += 1;
        }
        if in_flight == 0 {
            return Ok(());
        }
        connection
            .turn(None)
            .await
            .map_err(|error| Failure::unreachable(format!("the connection is lost: {error}")))?;
        while let Some(event) = connection.next_event() {
            if let Some(ended) = request_loop::call_end(&event, connection.http()) {
                ended
                    .map_err(|refusal| Failure::refused(format!("the keys cannot be written: {refusal}")))?;
                in_flight -= 1;
            }
        }
    }
}

/// Shows the time and the current rate on a terminal, in one line.
async fn progress(answers: Arc<AtomicU64>, began: Instant, whole: Duration) {
    if !std::io::stderr().is_terminal() {
        return;
    }
    let (mut before, mut at) = (0, began);
    loop {
        tokio::time::sleep(PROGRESS_EVERY).await;
        let (now, answered) = (Instant::now(), answers.load(Ordering::Relaxed));
        let rate = (answered - before) as f64 / (now - at).as_secs_f64();
        let mut stderr = std::io::stderr().lock();
        let (gone, whole) = ((now - began).as_secs_f64(), whole.as_secs_f64());
        // Errors are ignored: progress is not essential.
        let _ =
            write!(stderr, "\r{gone:.1} of {whole:.0} s   {rate:.0}/s\x1b[K\r").and_then(|()| stderr.flush());
        (before, at) = (answered, now);
    }
}

/// User and system time of this process.
fn own_cpu() -> Duration {
    const TICKS_PER_SECOND: u64 = 100;
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // Fields 14 and 15. The process name, field 2, is in parentheses and may contain anything.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |index: usize| fields.get(index).and_then(|field| field.parse::<u64>().ok()).unwrap_or(0);
    Duration::from_millis((ticks(11) + ticks(12)) * 1_000 / TICKS_PER_SECOND)
}
