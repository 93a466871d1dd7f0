//! Clients that misbehave within the rules of HTTP/2.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use synod_api::etcdserverpb as api;
use synod_check::specification::key_value::Span;
use synod_load::Rng;
use synod_load::convert::range;
use tokio::time::{Instant, timeout};

use super::http2::{Http2, Kind, message};
use crate::connection::{Connection, Login, Token};
use crate::journal::Shared;

/// Streams that are cancelled on one connection.
const CANCELLED_EACH: usize = 1_000;
/// Messages in flight on a cancelled stream; together they fit into one frame.
const MESSAGES: usize = 1_000;
/// How long a member may take to return the flow control credit of cancelled streams.
const OWED_MAX: Duration = Duration::from_secs(6);
/// Timeout of everything else.
const PATIENCE: Duration = Duration::from_secs(3);

/// Opens streams on one connection and cancels each with data in flight. The member must return the
/// credit to the connection's window.
pub async fn cancel(name: String, address: SocketAddr, shared: Shared, mut rng: Rng) {
    loop {
        // Members are killed in the meantime: only findings about a running member count.
        if let Ok(Some(message)) = cancel_on_one(address, &shared).await {
            shared.journal().finding(format!("{name} {message}"));
        }
        tokio::time::sleep(rng.milliseconds(50, 500)).await;
    }
}

async fn cancel_on_one(address: SocketAddr, shared: &Shared) -> anyhow::Result<Option<String>> {
    let mut http = Http2::connect(address, false).await?;
    let renewal = message(&api::LeaseKeepAliveRequest { id: 0x7000_0000_0000_0001 });
    let messages = renewal.repeat(MESSAGES);
    let needed = i64::try_from(messages.len())?;
    for number in 0..CANCELLED_EACH {
        if http.credit_bytes < needed && !is_given_back(&mut http, needed).await? {
            return Ok(Some(format!(
                "answers pings, but lets a connection send no more than {} bytes {OWED_MAX:?} after its client cancelled \
                 the last of {number} streams: windows are not given back.",
                http.credit_bytes
            )));
        }
        let stream = http.call("/etcdserverpb.Lease/LeaseKeepAlive").await?;
        // Cancelling streams before they are answered would look like a rapid reset attack.
        timeout(PATIENCE, until(&mut http, |kind, of| kind == Kind::Headers && of == stream)).await??;
        http.send_and_cancel(stream, &messages).await?;
        shared.count("streams cancelled");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(None)
}

/// Whether a running member lets the connection send `needed` bytes again.
async fn is_given_back(http: &mut Http2, needed: i64) -> anyhow::Result<bool> {
    let credited = async {
        while http.credit_bytes < needed {
            http.next().await?;
        }
        anyhow::Ok(())
    };
    if let Ok(credited) = timeout(OWED_MAX, credited).await {
        return credited.map(|()| true);
    }
    // Only a member that answers pings has lost the credit; another one may just be stopped.
    http.ping().await?;
    timeout(PATIENCE, until(http, |kind, _| kind == Kind::Pong)).await??;
    Ok(http.credit_bytes >= needed)
}

/// Reads frames until one matches.
async fn until(http: &mut Http2, is_it: impl Fn(Kind, u32) -> bool) -> anyhow::Result<()> {
    loop {
        let frame = http.next().await?;
        if is_it(frame.kind, frame.stream) {
            return Ok(());
        }
        ensure!(frame.kind != Kind::GoAway, "the member closes the connection");
    }
}

/// Requests all keys, reads a part, and pauses for seconds. Then it reads on, or disconnects.
pub async fn stop_reading(address: SocketAddr, shared: Shared, mut rng: Rng) {
    const READ_BYTES: usize = 200_000;
    loop {
        tokio::time::sleep(rng.milliseconds(500, 2_000)).await;
        let Ok(mut http) = connect(address, shared.login()).await else { continue };
        if ask_for_everything(&mut http).await.is_err() {
            continue;
        }
        let begin = async {
            let mut read = 0;
            while read < READ_BYTES {
                match http.read_some().await {
                    Ok(bytes) if bytes > 0 => read += bytes,
                    _ => return false,
                }
            }
            true
        };
        if !timeout(PATIENCE, begin).await.unwrap_or(false) {
            continue;
        }
        tokio::time::sleep(rng.milliseconds(500, 5_000)).await;
        shared.count("answers read in part");
        if rng.percent(50) {
            http.drop_dead();
        } else {
            while matches!(timeout(Duration::from_millis(300), http.read_some()).await, Ok(Ok(1..))) {}
        }
    }
}

/// Connects and disconnects: at once, within a call, or before the answer.
pub async fn leave(address: SocketAddr, shared: Shared, mut rng: Rng) {
    loop {
        tokio::time::sleep(rng.milliseconds(10, 150)).await;
        let Ok(mut http) = Http2::connect(address, false).await else { continue };
        let asked = match rng.below(4) {
            0 => Ok(()),
            1 => http.call("/etcdserverpb.KV/Range").await.map(drop),
            2 => http.call("/etcdserverpb.Watch/Watch").await.map(drop),
            _ => ask_for_everything(&mut http).await.map(drop),
        };
        if asked.is_ok() {
            shared.count("connections abandoned");
        }
        if rng.percent(70) {
            http.drop_dead();
        }
    }
}

/// Reads an answer with all keys, with flow control windows that are opened once, to their maximum.
/// Returns the longest pause and the answer's size in bytes. Only `time_max` bounds the wait for the
/// beginning, because the member may have to fetch every shard over a slow link first.
pub async fn longest_pause(
    address: SocketAddr,
    login: Option<Login>,
    time_max: Duration,
) -> anyhow::Result<(Duration, usize)> {
    let reading = async {
        let mut http = connect(address, login).await?;
        let stream = ask_for_everything(&mut http).await?;
        let (mut last, mut longest, mut bytes) = (None::<Instant>, Duration::ZERO, 0);
        loop {
            let frame = http.next().await?;
            if frame.stream == stream {
                longest = longest.max(last.replace(Instant::now()).map_or(Duration::ZERO, |at| at.elapsed()));
            }
            bytes += frame.bytes;
            if frame.stream == stream && frame.is_last {
                return Ok((longest, bytes));
            }
            if matches!(frame.kind, Kind::Reset | Kind::GoAway) {
                bail!("the member gives the answer up after {bytes} bytes");
            }
        }
    };
    timeout(time_max, reading).await.with_context(|| format!("it was not there after {time_max:?}"))?
}

/// Connects with wide windows, and logs in if there is a user.
async fn connect(address: SocketAddr, login: Option<Login>) -> anyhow::Result<Http2> {
    let token = match login {
        Some(_) => Connection::open_as(&format!("http://{address}"), login).await?.token,
        None => Token::default(),
    };
    let mut http = Http2::connect(address, true).await?;
    http.token = token.text().to_owned();
    Ok(http)
}

async fn ask_for_everything(http: &mut Http2) -> anyhow::Result<u32> {
    let request = api::RangeRequest { serializable: true, ..range(&Span::everything()) };
    let stream = http.call("/etcdserverpb.KV/Range").await?;
    http.ask(stream, &request).await?;
    Ok(stream)
}
