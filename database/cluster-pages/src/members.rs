//! The members of the cluster, as all routes reach them.

use std::sync::{Arc, Mutex, PoisonError};

use synod_api::etcdserverpb::Member;
use synod_server::engine::MemberHandle;
use synod_server::member_api::{Consistency, MemberApi as _};
use synod_startup::serving::local::LocalMembers;
use synod_web::Error;

use super::connections::Connections;
use super::sessions::Sessions;

/// The state that all routes share.
pub struct Members {
    /// The members that run in this process.
    pub local: Arc<LocalMembers>,
    pub connections: Connections,
    /// The logins of visitors.
    pub sessions: Sessions,
    /// The last result of [`Members::list`], which is used while no member of this process runs.
    listed: Mutex<Vec<Member>>,
}

impl Members {
    pub fn new(local: Arc<LocalMembers>, connections: Connections) -> Members {
        Members { local, connections, sessions: Sessions::default(), listed: Mutex::default() }
    }

    /// The member of this process that can best serve a request.
    pub fn best_local(&self) -> Result<MemberHandle, Error> {
        // `false` sorts first. So a member that knows a leader is preferred, and among those, one
        // that need not check its callers.
        let flaws = |backend: &MemberHandle| (backend.position().leader.is_none(), backend.is_guarded());
        let best = self.local.backends().into_iter().min_by_key(flaws);
        best.ok_or_else(|| Error::new(503, "no member runs at the moment"))
    }

    /// All members, sorted by name. It asks no other process, so it needs no majority.
    pub async fn list(&self) -> Vec<Member> {
        let found = match self.best_local() {
            Ok(backend) => backend.members(Consistency::Serializable).await.ok(),
            Err(_) => None,
        };
        let mut listed = self.listed.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = found {
            let members = found.into_iter().map(|member| Member {
                id: member.id,
                name: member.name,
                peer_ur_ls: member.peer_urls,
                client_ur_ls: member.client_urls,
                is_learner: member.is_learner,
            });
            *listed = members.collect();
            listed.sort_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
            self.connections.retain(&listed);
        }
        listed.clone()
    }

    /// The ids of the observers; none while no member of this process runs.
    pub fn observers(&self) -> Vec<u64> {
        self.best_local().map(|backend| backend.observers()).unwrap_or_default()
    }

    /// The entry in the member list for `id`, which is a member of this process.
    pub async fn entry_of(&self, id: u64) -> Result<Member, Error> {
        let member = self.list().await.into_iter().find(|member| member.id == id);
        member.ok_or_else(|| Error::new(503, "this member does not belong to the cluster"))
    }
}
