//! Requests over TCP, each after its length (RFC 4120, section 7.2.2).

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::{AbortHandle, abortable};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use synod_kerberos::wire::exchange::MESSAGE_BYTES_MAX;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use crate::server::Server;

/// A further connection ends the oldest, so that idle ones cannot lock clients out.
const CONNECTIONS_MAX: usize = 256;
const EXCHANGE_TIME_MAX: Duration = Duration::from_secs(10);
/// The wait after a failed accept: the system may lack files or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub async fn serve(listener: TcpListener, server: &Server) -> Infallible {
    let (mut connections, mut handles) = (FuturesUnordered::new(), VecDeque::<AbortHandle>::new());
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, from)) => {
                    let (connection, handle) = abortable(converse(stream, from.ip(), server));
                    handles.retain(|handle| !handle.is_aborted());
                    if handles.len() >= CONNECTIONS_MAX {
                        handles.pop_front().inspect(AbortHandle::abort);
                    }
                    handles.push_back(handle.clone());
                    connections.push(async move {
                        let _ = connection.await;
                        handle.abort();
                    });
                }
                Err(error) => {
                    server.count("connections not accepted");
                    tracing::debug!(%error, "cannot accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(()) = connections.next() => {}
        }
    }
}

async fn converse(mut stream: TcpStream, from: IpAddr, server: &Server) {
    while let Ok(Ok(true)) = timeout(EXCHANGE_TIME_MAX, exchange(&mut stream, from, server)).await {}
}

/// Answers one request. Returns whether another may follow.
async fn exchange(stream: &mut TcpStream, from: IpAddr, server: &Server) -> io::Result<bool> {
    let length = stream.read_u32().await? as usize;
    let reply = if length <= MESSAGE_BYTES_MAX {
        let mut request = vec![0; length];
        stream.read_exact(&mut request).await?;
        server.answer(&request, from)
    } else {
        Some(server.refuse(synod_kerberos::Refusal::TooLong))
    };
    let Some(reply) = reply else { return Ok(false) };
    stream.write_all(&[&(reply.len() as u32).to_be_bytes()[..], &reply].concat()).await?;
    Ok(length <= MESSAGE_BYTES_MAX)
}
