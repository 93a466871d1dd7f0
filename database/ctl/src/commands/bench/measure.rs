//! Runs a workload against a cluster and measures it.
//!
//! A *client* makes one request at a time, and several clients share a connection. `watch.rs` runs
//! the workload `watch`. The others run in `request_loop.rs`, or with `--client plain` in
//! `plain.rs`.

use std::time::Duration;

use futures_util::future::try_join_all;
use synod_cli_support::Failure;
use synod_cli_support::progress::show_while;
use synod_client::{self as client, Dialer, Options};
use synod_load::{Call, Client, Load, Values, Workload};
use synod_trial::load::{Plan, cpu_time};
use tokio::task::JoinSet;

use super::request_loop::{self, Caller};
use super::run::Measurement;
use super::{plain, ring, watch};

/// The default numbers of connections: for up to `FEW_CLIENTS_MAX` clients, and for more.
const CONNECTIONS_FOR_FEW: u32 = 9;
const CONNECTIONS_FOR_MANY: u32 = 18;
const FEW_CLIENTS_MAX: u64 = 64;
/// Connections that write the keys before reads are measured.
const FILL_CONNECTIONS: u64 = 9;
/// The puts in flight on each of these connections.
const FILL_IN_FLIGHT: usize = 8;

/// How a load is sent.
pub struct Sending {
    pub time: Duration,
    /// Requests per second, for an open loop. With `None`, a client sends its next request as soon
    /// as it has an answer.
    pub rate: Option<u32>,
    /// The number of connections; `None` for a default that depends on the number of clients.
    pub connections: Option<u32>,
    /// Whether requests go through tonic, an ordinary gRPC library.
    pub is_plain: bool,
    /// Whether clients take the connections in turn.
    pub is_round_robin: bool,
}

/// Connects and measures. Unless a history is recorded, the values have the length of `load.value`,
/// but are random letters, so that compression does not flatter a store.
pub async fn measure(options: &Options, load: &Load, sending: &Sending) -> Result<Measurement, Failure> {
    let by_default = if load.clients <= FEW_CLIENTS_MAX { CONNECTIONS_FOR_FEW } else { CONNECTIONS_FOR_MANY };
    let count = load.clients.min(sending.connections.unwrap_or(by_default).into()) as usize;
    let dialer = Dialer::new(options)?;
    let tonic_client = client::Client::new(options)?;
    // The connections are in one of these two lists, and the other stays empty. A channel is one of
    // tonic's, and a caller is a connection without that library.
    let mut callers = Vec::new();
    let mut channels = Vec::new();
    for number in 0..count {
        if sending.is_plain && load.workload != Workload::Watch {
            channels.push(plain::open(&tonic_client, number).await?);
        } else {
            callers.push(Caller::dial(&dialer, number).await?);
        }
    }

    let values = Values::letters(load.value.len());
    let own_cpu = || cpu_time(std::process::id()).unwrap_or_default();
    let plan = Plan::new(sending.time, sending.rate);
    let cpu_before = own_cpu();
    let running = async {
        if load.workload == Workload::Watch {
            return watch::measure(&dialer, callers, load, sending.rate, &plan).await;
        }
        if sending.is_plain {
            let all_clients = make_clients(load, &values, 0, 1);
            return Ok(plain::run(tonic_client, &channels, all_clients, &plan).await);
        }
        Ok(run_request_loops(&dialer, callers, load, &values, sending, &plan).await)
    };

    let progress = || {
        let seconds = plan.began.elapsed().as_secs_f64();
        format!("{seconds:.1} of {:.0} s   {:.0}/s", sending.time.as_secs_f64(), plan.answer_rate())
    };
    let mut measurement = show_while(progress, running).await?;
    // Only watchers note the time of their last event.
    if measurement.took.is_zero() {
        measurement.took = plan.began.elapsed();
    }
    measurement.cpu = own_cpu().saturating_sub(cpu_before);
    Ok(measurement)
}

/// Runs one request loop on each connection, and adds up their results. The clients are dealt out
/// in turn: of 9 connections, the first gets the clients 0, 9, 18 and so on.
async fn run_request_loops(
    dialer: &Dialer,
    callers: Vec<Caller>,
    load: &Load,
    values: &Values,
    sending: &Sending,
    plan: &Plan,
) -> Measurement {
    let count = callers.len();
    // For round robin, the loops form a ring, in which each passes a client on after an answer.
    // Otherwise the ring is empty, so each loop gets `None` for its place.
    let mut places = ring::places(if sending.is_round_robin { count } else { 0 }).into_iter();
    let loops = callers.into_iter().enumerate().map(|(number, caller)| {
        let clients = make_clients(load, values, number, count);
        request_loop::run(dialer.clone(), number, caller, clients, plan.clone(), places.next())
    });
    Measurement::sum(loops.collect::<JoinSet<_>>().join_all().await)
}

/// Makes the clients with the numbers `first`, `first + step` and so on.
fn make_clients(load: &Load, values: &Values, first: usize, step: usize) -> Vec<Client> {
    (first as u64..load.clients)
        .step_by(step)
        .map(|number| Client::new(number, load.clone()).with_values(values.clone()))
        .collect()
}

/// Writes all keys once, with values like those of [`measure`].
pub async fn fill(options: &Options, load: &Load) -> Result<(), Failure> {
    let dialer = Dialer::new(options)?;
    let count = load.keys.count.min(FILL_CONNECTIONS);
    let values = Values::letters(load.value.len());
    // Each connection writes every `count`th key, from the key with its own number on.
    let fill_part = async |first: u64| {
        let mut caller = Caller::dial(&dialer, first as usize).await?;
        let mut numbers = (first..load.keys.count).step_by(count as usize);
        let mut in_flight = 0;
        loop {
            while in_flight < FILL_IN_FLIGHT
                && caller.connection.http().may_open()
                && let Some(number) = numbers.next()
            {
                caller.send(&Call::put(load.keys.key(number), values.take()));
                in_flight += 1;
            }
            if in_flight == 0 {
                return Ok::<_, Failure>(());
            }
            in_flight -= caller.wait_for_ends().await?;
        }
    };
    let filled = try_join_all((0..count).map(&fill_part)).await;
    filled.map(drop).map_err(|failure| failure.within("cannot write the keys"))
}
