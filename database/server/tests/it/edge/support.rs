//! A real member without peers, in a temporary directory, behind listeners of the test's choice.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;

use rustls::ServerConfig;
use synod_database::auth::UserChange;
use synod_machine::NodeId;
use synod_server::engine::{AutoCompaction, MemberConfig, MemberHandle, MemberOptions};
use synod_server::member_api::{ListedMember, MembershipAction};
use synod_server::serve::{Running, ServeOptions};
use synod_transport::Reloadable;
use tokio::task::JoinHandle;

use super::*;

pub struct Server {
    running: Option<Running>,
    pub metrics: Arc<Metrics>,
    /// The address of the first listener.
    pub address: SocketAddr,
    /// Has the member's directory and peer port.
    cluster: Cluster,
}

/// A listener on a free port.
pub fn listener(tls: Option<Arc<Reloadable<ServerConfig>>>) -> Listener {
    Listener::bind("127.0.0.1:0".parse().unwrap(), tls).expect("a free port")
}

pub async fn channel(address: SocketAddr) -> Channel {
    Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.expect("it listens")
}

impl Server {
    pub async fn start() -> Self {
        Server::with(Options::default()).await
    }

    pub async fn with_limits(limits: Limits) -> Self {
        Server::with(Options { limits, ..Options::default() }).await
    }

    pub async fn with(options: Options) -> Self {
        Server::on(vec![listener(None)], options, Metrics::new()).await
    }

    /// Starts the member, and waits until it leads.
    pub async fn on(listeners: Vec<Listener>, mut edge: Options, metrics: Metrics) -> Self {
        let (address, cluster) = (listeners[0].address().unwrap(), Cluster::down(1));
        // Some connections are served by the test's own thread, others are not.
        edge.threads = NonZeroUsize::new(2).expect("it is two");
        let member = MemberConfig { quota_bytes: 1 << 31, ..cluster.config(0) };
        let options =
            ServeOptions { member, clients: Vec::new(), edge, auto_compaction: AutoCompaction::Off };
        let running = Running::start_with_options(options, MemberOptions::default(), listeners, metrics);
        let running = running.await.expect("the member starts");
        soon(running.handle().ready()).await;
        Server { metrics: Arc::clone(running.metrics()), running: Some(running), address, cluster }
    }

    pub fn handle(&self) -> MemberHandle {
        self.running.as_ref().expect("it runs").handle()
    }

    pub async fn channel(&self) -> Channel {
        channel(self.address).await
    }

    pub async fn kv(&self) -> Kv {
        Kv::new(self.channel().await)
    }

    /// The header that a response at this revision must have.
    pub fn header(&self, revision: i64) -> pb::ResponseHeader {
        let MemberConfig { cluster_id, member_id, .. } = self.cluster.founding_config(0);
        pb::ResponseHeader { cluster_id, member_id, revision, raft_term: self.handle().position().term }
    }

    /// Grants leases of 60 s.
    pub async fn grant(&self, ids: impl IntoIterator<Item = i64>) {
        let mut leases = LeaseClient::new(self.channel().await);
        for id in ids {
            ok(leases.lease_grant(pb::LeaseGrantRequest { ttl: 60, id })).await;
        }
    }

    /// Adds a voter that never starts, and waits until the member has stepped down for lack of a
    /// majority.
    pub async fn lose_leader(&mut self) {
        let (backend, slot) = (self.handle(), self.cluster.add_slot());
        let absent = ListedMember { peer_urls: self.cluster.peer_urls(slot), is_learner: false };
        let add =
            async || backend.change_members(MembershipAction::Add(NodeId(2), absent.clone())).await.ok();
        wait_for("a second voter", add).await;
        until(|| backend.position().leader.is_none()).await;
    }

    /// Enables authentication, and returns a token of the user `root`.
    pub async fn enable_auth(&self) -> String {
        let (backend, root) = (self.handle().for_clients(self.cluster.auth.clone()), || "root".to_owned());
        let password = Some(backend.hash_password(root()).await.unwrap());
        for change in [
            UserChange::AddUser { name: root(), password },
            UserChange::AddRole(root()),
            UserChange::GrantRole { user: root(), role: root() },
            UserChange::Enable,
        ] {
            soon(backend.change_users(change)).await.unwrap();
        }
        soon(backend.log_in(root(), root())).await.unwrap()
    }

    /// Begins the shutdown. The task ends with it.
    #[must_use = "the member writes to its directory until the task ends"]
    pub fn stop(&mut self) -> JoinHandle<()> {
        tokio::spawn(self.running.take().expect("it runs").stop())
    }
}
