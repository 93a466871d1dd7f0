//! The request loop of one connection, with all of its clients.
//!
//! All clients of a connection run in one task. The answers of one read are handled together, each
//! client then sends its next request, and all requests leave in one write. So the load generator
//! batches as the server does, to save CPU time. The clock is read once per batch.
//!
//! A client has at most one request in flight. The [`Plan`] says when requests are due and when the
//! run ends. With `--round-robin` the connections form a *ring*, in which a client moves on to the
//! next connection after each answer (`ring.rs`).

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use synod_cli_support::Failure;
use synod_client::{ClientConnection, Dialer};
use synod_grpc::{CallHead, Connection, Event, Messages, StreamId};
use synod_load::{Call, Client};
use synod_trial::load::Plan;

use super::ring::Place;
use super::run::{Measurement, PAUSE_AFTER_ERROR};

/// Pause between two attempts to reconnect.
const PAUSE_BEFORE_DIALING: Duration = Duration::from_millis(50);
/// The largest accepted answer, in bytes.
pub const ANSWER_BYTES_MAX: usize = i32::MAX as usize;

/// A connection, with the headers of the methods that were called on it.
pub struct Caller {
    pub connection: ClientConnection,
    /// The headers, by the number of their method.
    heads: BTreeMap<usize, CallHead>,
}

impl Caller {
    pub async fn dial(dialer: &Dialer, number: usize) -> Result<Self, Failure> {
        Ok(Self { connection: dialer.dial(number).await?, heads: BTreeMap::new() })
    }

    /// Buffers a call. `None` if the connection allows no more streams now.
    pub fn send(&mut self, call: &Call) -> Option<StreamId> {
        let method = call.rpc_method();
        let head = self.heads.entry(method as usize).or_insert_with(|| self.connection.head(method.path()));
        let is_last_message = true;
        self.connection.http().call(head, is_last_message, |out| call.encode(out))
    }

    /// Waits for events, and returns how many calls they end. Fails if one of the calls has failed.
    pub async fn wait_for_ends(&mut self) -> Result<usize, Failure> {
        let lost = |error| Failure::unreachable(format!("the connection was lost: {error}"));
        self.connection.turn(None).await.map_err(lost)?;
        let mut ended = 0;
        while let Some(event) = self.connection.next_event() {
            if let Some(end) = call_end(&event, self.connection.http()) {
                end.map_err(Failure::refused)?;
                ended += 1;
            }
        }
        Ok(ended)
    }
}

/// Sends requests until the plan ends. `caller` is the first connection, and `number` selects the
/// endpoint for a new one when that is lost. With a place in a ring, it passes each client on after
/// an answer.
pub async fn run(
    dialer: Dialer,
    number: usize,
    caller: Caller,
    clients: Vec<Client>,
    plan: Plan,
    place: Option<Place<Vec<Client>>>,
) -> Measurement {
    let mut requests = RequestLoop::new(clients, plan, place);
    let mut dialed = Ok::<_, Failure>(caller);
    loop {
        requests.set_connected(dialed.is_ok());
        match dialed {
            Ok(mut caller) => match requests.run_over(&mut caller).await {
                Ok(()) => break,
                Err(error) => requests.lost(&format!("the connection was lost: {error}")),
            },
            Err(failure) => {
                requests.measurement.failed(&failure.message.unwrap_or_default());
                tokio::time::sleep(PAUSE_BEFORE_DIALING).await;
            }
        }
        if Instant::now() >= requests.plan.until {
            break;
        }
        dialed = Caller::dial(&dialer, number).await;
    }

    let waiting = requests.ready.into_iter().chain(requests.later.into_values()).map(|turn| turn.client);
    let histories = waiting.chain(requests.finished).filter_map(Client::into_history).collect();
    Measurement { histories, ..requests.measurement }
}

/// How the call ended, if this event ends it. Releases the flow control window of received data.
pub fn call_end(event: &Event, http: &mut Connection) -> Option<Result<(), String>> {
    let end = match event {
        Event::Data { stream, data, .. } => {
            http.release(*stream, data.len());
            return None;
        }
        Event::Response { response, ended: true, .. } if response.end.is_none() => {
            return Some(Err(format!("the response has the HTTP status {}", response.status)));
        }
        Event::Response { response, .. } => response.end.as_ref()?,
        Event::End { end: Some(end), .. } => end,
        Event::End { end: None, .. } => return Some(Err("the answer ended without a status".to_owned())),
        Event::Reset { code, .. } => {
            return Some(Err(format!("the server reset the stream with code {}", code.0)));
        }
        Event::Request { .. } | Event::Pong(_) | Event::GoAway { .. } => return None,
    };
    // 0 is gRPC's status OK.
    Some(if end.code == 0 { Ok(()) } else { Err(end.text()) })
}

/// The clients of one connection. Each is in flight, ready, waiting for a later time, or finished.
struct RequestLoop {
    plan: Plan,
    /// The connection's place in the ring; `None` if clients stay with their connections.
    place: Option<Place<Vec<Client>>>,
    in_flight: BTreeMap<StreamId, InFlight>,
    /// Clients that may send a request now.
    ready: VecDeque<Turn>,
    /// Clients that wait, by the end of the wait and a serial number.
    later: BTreeMap<(Instant, u64), Turn>,
    /// The last serial number in `later`.
    waits: u64,
    /// Clients that send no more requests. They are kept for their histories.
    finished: Vec<Client>,
    measurement: Measurement,
}

/// A client between two requests.
struct Turn {
    client: Client,
    /// When the plan wants its next request. The latency counts from then.
    intended: Instant,
}

struct InFlight {
    client: Client,
    intended: Instant,
    /// The bytes of the answer so far.
    messages: Messages,
}

impl RequestLoop {
    fn new(clients: Vec<Client>, plan: Plan, place: Option<Place<Vec<Client>>>) -> Self {
        let mut requests = RequestLoop {
            plan,
            place,
            in_flight: BTreeMap::new(),
            ready: VecDeque::new(),
            later: BTreeMap::new(),
            waits: 0,
            finished: Vec::new(),
            measurement: Measurement::new(),
        };
        requests.plan_next(clients, Instant::now());
        requests
    }

    /// Sends requests over one connection until the run is over, or the connection fails.
    async fn run_over(&mut self, caller: &mut Caller) -> std::io::Result<()> {
        loop {
            let now = Instant::now();
            self.send_due(caller, now);

            let due = self.later.first_key_value().map(|((at, _), _)| *at);
            // `turn` writes the buffered requests, and waits for an event or its deadline. In a
            // ring, clients may arrive until the plan ends, even if none is here at the moment.
            match &mut self.place {
                Some(place) if now < self.plan.until => tokio::select! {
                    biased;
                    turned = caller.connection.turn(due.or(Some(self.plan.until))) => turned?,
                    Some(clients) = place.arrivals.recv() => self.plan_next(clients, Instant::now()),
                },
                _ if self.in_flight.is_empty() && due.is_none() && self.ready.is_empty() => return Ok(()),
                _ => caller.connection.turn(due).await?,
            }
            self.take(&mut caller.connection);
        }
    }

    /// Buffers a request for each client whose time has come, while the connection allows streams.
    fn send_due(&mut self, caller: &mut Caller, now: Instant) {
        while let Some(first) = self.later.first_entry()
            && first.key().0 <= now
        {
            self.ready.push_back(first.remove());
        }
        while let Some(Turn { mut client, intended }) = self.ready.pop_front() {
            if now >= self.plan.until || intended >= self.plan.until {
                self.finished.push(client);
                continue;
            }
            let stream =
                if caller.connection.http().may_open() { caller.send(&client.next_call()) } else { None };
            let Some(stream) = stream else {
                self.ready.push_front(Turn { client, intended });
                break;
            };
            self.in_flight.insert(stream, InFlight { client, intended, messages: Messages::default() });
        }
    }

    /// A connection that is down gives its clients to the rest of the ring.
    fn set_connected(&mut self, is_connected: bool) {
        let Some(place) = &mut self.place else { return };
        place.set_connected(is_connected);
        if !is_connected {
            let waiting = self.ready.drain(..).chain(std::mem::take(&mut self.later).into_values());
            let arrived = std::iter::from_fn(|| place.arrivals.try_recv().ok()).flatten();
            let clients = waiting.map(|turn| turn.client).chain(arrived).collect();
            place.pass_on(clients);
        }
    }

    /// Handles the received events.
    fn take(&mut self, connection: &mut ClientConnection) {
        let now = Instant::now();
        let mut answered = Vec::new();
        while let Some(event) = connection.next_event() {
            let stream = match &event {
                Event::Data { stream, data, .. } => {
                    if let Some(call) = self.in_flight.get_mut(stream) {
                        call.messages.push(data.clone());
                    }
                    *stream
                }
                Event::Response { stream, .. } | Event::End { stream, .. } | Event::Reset { stream, .. } => {
                    *stream
                }
                Event::Request { .. } | Event::Pong(_) | Event::GoAway { .. } => continue,
            };

            let Some(ended) = call_end(&event, connection.http()) else { continue };
            let Some(mut call) = self.in_flight.remove(&stream) else { continue };
            let answer = ended.and_then(|()| match call.messages.next(ANSWER_BYTES_MAX) {
                Ok(Some(message)) => Ok(message),
                Ok(None) => Err("the answer has no message".to_owned()),
                Err(error) => Err(error.to_string()),
            });
            match answer.and_then(|message| call.client.complete(Some(message))) {
                Ok(()) => {
                    self.measurement.answered(now.saturating_duration_since(call.intended));
                    answered.push(call.client);
                }
                Err(reason) => self.failed(call.client, &reason, now),
            }
        }

        self.plan.count(answered.len() as u64);
        match &self.place {
            Some(place) if !answered.is_empty() => place.pass_on(answered),
            _ => self.plan_next(answered, now),
        }
    }

    /// Fails all requests in flight.
    fn lost(&mut self, reason: &str) {
        let now = Instant::now();
        for (_, call) in std::mem::take(&mut self.in_flight) {
            self.failed(call.client, reason, now);
        }
    }

    /// Counts a failed request, and lets its client pause before the next one.
    fn failed(&mut self, mut client: Client, reason: &str, now: Instant) {
        // For an answer that could not be parsed the client has recorded the failure already.
        let _ = client.complete(None);
        self.measurement.failed(reason);
        let intended = self.plan.next_start(now + PAUSE_AFTER_ERROR);
        let until = intended.min(self.plan.until).max(now + PAUSE_AFTER_ERROR);
        self.wait(client, until, intended);
    }

    /// Gives each client the time of its next request. If that is beyond the end of the plan, the
    /// client waits only until the end.
    fn plan_next(&mut self, clients: Vec<Client>, now: Instant) {
        for client in clients {
            let intended = self.plan.next_start(now);
            if intended <= now {
                self.ready.push_back(Turn { client, intended });
            } else {
                self.wait(client, intended.min(self.plan.until), intended);
            }
        }
    }

    fn wait(&mut self, client: Client, until: Instant, intended: Instant) {
        self.waits += 1;
        self.later.insert((until, self.waits), Turn { client, intended });
    }
}
