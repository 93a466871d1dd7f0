//! `synod bench --client plain`: independent clients on an ordinary gRPC library, as most programs
//! have them.
//!
//! A *caller* is one client of the load, with one request in flight. `Client` is the program's etcd
//! client, which only opens the connections here.
//!
//! The library may write requests of one connection together if they are ready at once; with a
//! connection for each caller every request is a write of its own. The generator takes more CPU
//! time than with [`request_loop`](super::request_loop).

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use synod_cli_support::Failure;
use synod_client::{Channel, Client, PreciseSleep, is_lost_connection};
use synod_trial::load::Plan;
use tokio::task::JoinSet;

use super::run::{Measurement, PAUSE_AFTER_ERROR};

/// Opens a connection for [`run`].
pub async fn open(client: &Client, number: usize) -> Result<Arc<SharedChannel>, Failure> {
    let channel = connect(client, number).await?;
    let current = tokio::sync::Mutex::new(Current { generation: 0, channel });
    Ok(Arc::new(SharedChannel { number, current }))
}

/// Runs the callers over the connections until the plan ends.
pub async fn run(
    client: Client,
    connections: &[Arc<SharedChannel>],
    callers: Vec<synod_load::Client>,
    plan: &Plan,
) -> Measurement {
    let client = Arc::new(client);
    let shared = Arc::new(Mutex::new(Measurement::new()));
    let calls = callers.into_iter().zip(connections.iter().cycle()).map(|(caller, connection)| {
        call(Arc::clone(&client), Arc::clone(connection), caller, plan.clone(), Arc::clone(&shared))
    });
    let callers = calls.collect::<JoinSet<_>>().join_all().await;
    let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
    shared.histories.extend(callers.into_iter().filter_map(synod_load::Client::into_history));
    std::mem::replace(&mut *shared, Measurement::new())
}

/// Opens a connection. Numbers are spread over the endpoints in turn.
async fn connect(client: &Client, number: usize) -> Result<Channel, Failure> {
    let (_, channel) = client.connect(number % client.endpoints()).await?;
    Ok(channel)
}

/// A connection of several callers. The first that finds it lost replaces it.
pub struct SharedChannel {
    /// The number of the connection, which selects its endpoint.
    number: usize,
    current: tokio::sync::Mutex<Current>,
}

#[derive(Clone)]
struct Current {
    /// The number of connections that were lost before this one.
    generation: u64,
    channel: Channel,
}

impl SharedChannel {
    async fn get(&self) -> Current {
        self.current.lock().await.clone()
    }

    /// Replaces the connection of the generation `lost`, unless another caller has done so.
    async fn replace(&self, lost: u64, client: &Client) -> Result<(), Failure> {
        let mut current = self.current.lock().await;
        if current.generation == lost {
            let channel = connect(client, self.number).await?;
            *current = Current { generation: lost + 1, channel };
        }
        Ok(())
    }
}

/// Sends one request after the other until the plan ends. Returns the caller, for its history.
async fn call(
    client: Arc<Client>,
    connection: Arc<SharedChannel>,
    mut caller: synod_load::Client,
    plan: Plan,
    measurement: Arc<Mutex<Measurement>>,
) -> synod_load::Client {
    let mut current = connection.get().await;
    // The latency counts from the time at which the plan wants a request, even if it leaves later.
    for intended in plan.turns() {
        if intended > Instant::now() {
            PreciseSleep::until(intended).await;
        }
        let answer = caller.next_call().send(current.channel.clone()).await;
        let now = Instant::now();
        let is_lost = answer.as_ref().is_err_and(is_lost_connection);
        let completed = match answer {
            Ok(message) => caller.complete(Some(message)),
            Err(status) => caller.complete(None).and(Err(status.message().to_owned())),
        };
        let Err(mut reason) = completed else {
            plan.count(1);
            let mut measurement = measurement.lock().unwrap_or_else(PoisonError::into_inner);
            measurement.answered(now.saturating_duration_since(intended));
            continue;
        };

        if is_lost {
            reason = format!("the connection was lost: {reason}");
            // If no new connection can be opened, the next request fails and leads here again.
            if connection.replace(current.generation, &client).await.is_ok() {
                current = connection.get().await;
            }
        }
        measurement.lock().unwrap_or_else(PoisonError::into_inner).failed(&reason);
        tokio::time::sleep(PAUSE_AFTER_ERROR).await;
    }
    caller
}
