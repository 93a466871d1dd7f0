//! The workload `watch`: one writer and many watchers, with the latency from the put to the event.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use prost::Message;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use synod_check::specification::key_value::Span;
use synod_cli_support::Failure;
use synod_client::{ClientConnection, Dialer, PreciseSleep};
use synod_grpc::{Event, Messages, StreamId};
use synod_load::{Call, Load, Values, convert};
use synod_trial::load::Plan;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::request_loop::{ANSWER_BYTES_MAX, Caller, call_end};
use super::run::Measurement;

/// Each value begins with the time of its put, in nanoseconds since the beginning, with this many
/// hexadecimal digits.
const TIME_DIGITS: usize = 16;
/// How long watchers wait for events after the last put.
const LAST_EVENTS: Duration = Duration::from_millis(500);

/// Puts one key again and again, on a connection of its own. Every watcher records when it receives
/// the event. There are `load.clients` watchers, which are spread over the connections `callers`.
pub async fn measure(
    dialer: &Dialer,
    callers: Vec<Caller>,
    load: &Load,
    rate: Option<u32>,
    plan: &Plan,
) -> Result<Measurement, Failure> {
    let mut writer = Caller::dial(dialer, 0).await?;
    // This channel carries nothing. Each watch holds a sender until the server confirms it.
    let (unready, mut all_ready) = mpsc::unbounded_channel();
    let (stop, stopped) = watch::channel(false);
    let mut watching = JoinSet::new();
    let count = callers.len() as u64;
    let span = Span::prefix(&load.keys.prefix);
    for (number, caller) in (0..).zip(callers) {
        let has_one_more = number < load.clients % count;
        let streams = load.clients / count + u64::from(has_one_more);
        let unconfirmed = vec![unready.clone(); streams as usize];
        let mut watchers = Watchers { plan: plan.clone(), unconfirmed, measurement: Measurement::new() };
        let span = span.clone();
        let mut stopped = stopped.clone();
        watching.spawn(async move {
            tokio::select! {
                Err(reason) = watchers.run(caller.connection, streams, &span) => {
                    watchers.measurement.failed(&reason);
                }
                _ = stopped.changed() => {}
            }
            watchers.measurement
        });
    }
    drop(unready);
    // The channel closes when each watch is confirmed, or its connection has failed.
    all_ready.recv().await;

    // The parts of the values that follow their times.
    let rests = Values::letters(load.value.len().saturating_sub(TIME_DIGITS));
    // The writer's time begins when all watchers are ready.
    let writing = Plan::new(plan.until - plan.began, rate);
    let mut puts = 0;
    loop {
        let intended = writing.next_start(Instant::now());
        if rate.is_some() {
            PreciseSleep::until(intended).await;
        }
        if Instant::now() >= writing.until {
            break;
        }
        let mut value = format!("{:0TIME_DIGITS$x}", plan.began.elapsed().as_nanos()).into_bytes();
        value.extend_from_slice(&rests.take());
        writer.send(&Call::put(load.keys.key(0), value.into()));
        // The writer has one put in flight, and waits for its answer.
        while writer.wait_for_ends().await? == 0 {}
        puts += 1;
    }

    tokio::time::sleep(LAST_EVENTS).await;
    stop.send_replace(true);
    Ok(Measurement { puts: Some(puts), ..Measurement::sum(watching.join_all().await) })
}

/// The watchers of one connection.
struct Watchers {
    plan: Plan,
    /// One sender for each watch that the server has yet to confirm. They send nothing.
    unconfirmed: Vec<mpsc::UnboundedSender<()>>,
    measurement: Measurement,
}

impl Watchers {
    /// Opens `wanted` streams, and reads them until one fails.
    async fn run(
        &mut self,
        mut connection: ClientConnection,
        mut wanted: u64,
        span: &Span,
    ) -> Result<(), String> {
        let mut head = connection.head("/etcdserverpb.Watch/Watch");
        let (key, range_end) = convert::ends(span);
        let create = RequestUnion::CreateRequest(WatchCreateRequest { key, range_end, ..Default::default() });
        let create = WatchRequest { request_union: Some(create) }.encode_to_vec();
        let is_last_message = false;
        let mut streams: BTreeMap<StreamId, Messages> = BTreeMap::new();
        loop {
            while wanted > 0
                && let Some(stream) =
                    connection.http().call(&mut head, is_last_message, |out| out.extend_from_slice(&create))
            {
                streams.insert(stream, Messages::default());
                wanted -= 1;
            }
            connection.turn(None).await.map_err(|error| format!("the connection was lost: {error}"))?;
            while let Some(event) = connection.next_event() {
                if let Event::Data { stream, data, .. } = &event
                    && let Some(messages) = streams.get_mut(stream)
                {
                    messages.push(data.clone());
                    self.take(messages)?;
                }
                if let Some(ended) = call_end(&event, connection.http()) {
                    ended?;
                    return Err("the stream was closed".to_owned());
                }
            }
        }
    }

    /// Handles the complete responses of a stream, and records the latency of each event.
    fn take(&mut self, messages: &mut Messages) -> Result<(), String> {
        while let Some(message) = messages.next(ANSWER_BYTES_MAX).map_err(|error| error.to_string())? {
            let now = self.plan.began.elapsed();
            let answer = WatchResponse::decode(message).map_err(|error| error.to_string())?;
            if answer.created {
                self.unconfirmed.pop();
            }
            for at in answer.events.iter().filter_map(|event| sent_at(&event.kv.as_ref()?.value)) {
                self.measurement.answered(now.saturating_sub(at));
                self.measurement.took = now;
                self.plan.count(1);
            }
        }
        Ok(())
    }
}

/// The time of the put, from the beginning of the value. `None` if another program wrote it.
fn sent_at(value: &[u8]) -> Option<Duration> {
    let digits = std::str::from_utf8(value.get(..TIME_DIGITS)?).ok()?;
    u64::from_str_radix(digits, 16).ok().map(Duration::from_nanos)
}
