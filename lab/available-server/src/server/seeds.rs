//! The members that `--join` names, through which a node finds its group.

use std::net::SocketAddr;
use std::time::Duration;

use synod_cli_support::Failure;
use synod_machine::NodeId;
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::access::Target;
use crate::client::Client;
use crate::protocol::{Stage, Status};

/// A host that is gone does not refuse connections, and must not hold up the others for long.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);
/// The most addresses of one name that are asked.
const ADDRESSES_MAX: usize = 16;

/// A member that has answered.
pub struct Seed {
    /// As `--join` names it.
    pub name: String,
    pub status: Status,
    /// Its port for peers.
    pub address: SocketAddr,
}

impl Seed {
    pub fn id(&self) -> NodeId {
        NodeId(self.status.node)
    }
}

/// Resolves each name anew, and asks all its addresses. Returns the members that answer,
/// and a failure for each other address.
pub async fn ask(targets: &[Target]) -> (Vec<Seed>, Vec<Failure>) {
    let (mut seeds, mut problems) = (Vec::new(), Vec::new());
    for target in targets {
        let name = &target.address;
        let resolved =
            timeout(ANSWER_WAIT_MAX * 3, lookup_host(name)).await.unwrap_or_else(|late| Err(late.into()));
        let addresses: Vec<SocketAddr> = match resolved {
            Ok(addresses) => addresses.take(ADDRESSES_MAX).collect(),
            Err(error) => {
                problems.push(Failure::unreachable(format!("{name}: {error}")));
                continue;
            }
        };
        for at in addresses {
            ask_one(target, at).await.map_or_else(|problem| problems.push(problem), |seed| seeds.push(seed));
        }
    }
    (seeds, problems)
}

async fn ask_one(target: &Target, at: SocketAddr) -> Result<Seed, Failure> {
    let (name, mut client) = (target.address.clone(), Client::to(target.clone()));
    (client.resolved, client.timeout) = (Some(at), ANSWER_WAIT_MAX);
    let status = client.status().await?;
    if !matches!(status.stage, Stage::Active | Stage::Leaving) {
        return Err(Failure::refused(format!(
            "{name}: expected a member, but it is {}",
            status.stage.name()
        )));
    }
    let mut address = status.peer_address;
    if address.ip().is_unspecified() {
        address.set_ip(at.ip());
    }
    Ok(Seed { name, status, address })
}
