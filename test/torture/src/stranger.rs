//! A client without a login, which must get nothing once authentication is enabled.
//!
//! A member that has just started may not have applied yet that authentication is enabled. So the
//! stranger waits at one machine's port, and sends its requests the moment it opens. It also waits
//! long: a request that waits for a leader must still be refused when there is one.

use std::net::SocketAddr;
use std::time::Duration;

use synod_api::etcdserverpb as wire;
use synod_check::specification::key_value::Span;
use synod_load::Rng;
use synod_load::convert::range;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::connection::Connection;
use crate::journal::Shared;
use crate::stop_flag::StopFlag;

/// The wait between two attempts at a closed port.
const RETRY: Duration = Duration::from_millis(5);
/// How long it waits for an answer: longer than a member keeps a request.
const PATIENCE: Duration = Duration::from_secs(10);

/// A description of what the stranger got, if anything, or the error.
type Gain = Result<Option<String>, Status>;

/// Sends requests to one machine until `stop` is set, or until it gets something.
pub async fn run(shared: Shared, address: SocketAddr, mut rng: Rng, stop: StopFlag) {
    let endpoint = format!("http://{address}");
    while !stop.is_set() {
        // A bare connection costs far less than a client, and most attempts fail.
        if !matches!(timeout(PATIENCE, TcpStream::connect(address)).await, Ok(Ok(_))) {
            tokio::time::sleep(RETRY).await;
            continue;
        }
        let Ok(connection) = Connection::open(&endpoint).await else { continue };
        let gains = tokio::join!(
            timeout(PATIENCE, read(connection.clone())),
            timeout(PATIENCE, watch(connection.clone())),
            timeout(PATIENCE, snapshot(connection.clone())),
            timeout(PATIENCE, remove_member(connection, &mut rng)),
        );
        let mut got = Vec::new();
        for gain in <[_; 4]>::from(gains).into_iter().flatten() {
            match gain {
                Ok(gain) => got.extend(gain),
                Err(status) if is_denial(&status) => shared.count("requests without a login denied"),
                // The member may be down, or without a leader.
                Err(_) => {}
            }
        }
        if !got.is_empty() {
            let got = got.join(", ");
            return shared.journal().finding(format!("{endpoint} let a client without a login {got}."));
        }
        tokio::time::sleep(rng.milliseconds(100, 400)).await;
    }
}

fn is_denial(status: &Status) -> bool {
    matches!(status.code(), Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated)
}

async fn read(mut connection: Connection) -> Gain {
    let request = wire::RangeRequest { serializable: true, limit: 1, ..range(&Span::everything()) };
    let count = connection.kv.range(request).await?.into_inner().count;
    Ok(Some(format!("read a range of {count} keys")))
}

async fn watch(mut connection: Connection) -> Gain {
    let (_requests, mut answers) = connection.watch(&Span::everything(), 0).await?;
    while let Some(answer) = answers.message().await?.filter(|answer| !answer.canceled) {
        if !answer.events.is_empty() {
            return Ok(Some("watch all keys".to_owned()));
        }
    }
    Ok(None)
}

async fn snapshot(mut connection: Connection) -> Gain {
    let mut pieces = connection.maintenance.snapshot(wire::SnapshotRequest {}).await?.into_inner();
    Ok(pieces.message().await?.map(|_| "take a snapshot".to_owned()))
}

async fn remove_member(mut connection: Connection, rng: &mut Rng) -> Gain {
    let (_, members) = connection.summary().await?;
    if members.is_empty() {
        return Ok(None);
    }
    let member = &members[rng.index(members.len())];
    connection.cluster.member_remove(wire::MemberRemoveRequest { id: member.id }).await?;
    Ok(Some(format!("remove the member {}", member.name)))
}
