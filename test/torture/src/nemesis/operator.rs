//! One attempt to change the cluster's members, as an operator makes it.
//!
//! A change names members by their peer URLs. Each attempt first reads the list of members, so an
//! earlier attempt whose outcome is unknown is not made twice.

use std::fmt;
use std::time::Duration;

use synod_api::etcdserverpb as wire;
use synod_load::Rng;
use tonic::Status;

use crate::connection::Connection;
use crate::journal::Shared;

/// How long an attempt may take. A member gives up earlier.
const ATTEMPT_MAX: Duration = Duration::from_secs(12);

/// A change of the members.
#[derive(Clone, Debug)]
pub enum Change {
    Add { url: String, is_learner: bool },
    Remove { url: String },
    Promote { url: String },
    Update { from: String, to: String },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { url, is_learner: true } => write!(f, "`member add --learner` {url}"),
            Self::Add { url, .. } => write!(f, "`member add` {url}"),
            Self::Remove { url } => write!(f, "`member remove` {url}"),
            Self::Promote { url } => write!(f, "`member promote` {url}"),
            Self::Update { from, to } => write!(f, "`member update` {from} to {to}"),
        }
    }
}

/// Makes a change through any member. Returns the members then, or the refusal.
pub async fn attempt(shared: Shared, mut rng: Rng, change: Change) -> Result<Vec<wire::Member>, String> {
    let attempt = async {
        let connected = shared.connect_to_any(&mut rng).await;
        let mut connection = connected.map_err(|_| "no connection".to_owned())?;
        change.make(&mut connection).await.map_err(|status| status.message().to_owned())
    };
    tokio::time::timeout(ATTEMPT_MAX, attempt).await.unwrap_or_else(|_| Err("no answer".to_owned()))
}

/// The members as a majority knows them.
pub async fn members(connection: &mut Connection) -> Result<Vec<wire::Member>, Status> {
    let request = wire::MemberListRequest { linearizable: true };
    Ok(connection.cluster.member_list(request).await?.into_inner().members)
}

impl Change {
    async fn make(self, connection: &mut Connection) -> Result<Vec<wire::Member>, Status> {
        let members = members(connection).await?;
        let at = |url: &String| members.iter().find(|member| member.peer_ur_ls.contains(url));
        let cluster = &mut connection.cluster;
        let changed = match self {
            Self::Add { url, is_learner } if at(&url).is_none() => {
                let request = wire::MemberAddRequest { peer_ur_ls: vec![url], is_learner };
                cluster.member_add(request).await?.into_inner().members
            }
            Self::Remove { url } if let Some(member) = at(&url) => {
                cluster.member_remove(wire::MemberRemoveRequest { id: member.id }).await?.into_inner().members
            }
            Self::Promote { url } if let Some(member) = at(&url).filter(|member| member.is_learner) => {
                let request = wire::MemberPromoteRequest { id: member.id };
                cluster.member_promote(request).await?.into_inner().members
            }
            Self::Update { from, to } if let Some(member) = at(&from) => {
                let request = wire::MemberUpdateRequest { id: member.id, peer_ur_ls: vec![to] };
                cluster.member_update(request).await?.into_inner().members
            }
            // An earlier attempt has made it.
            _ => members,
        };
        Ok(changed)
    }
}
