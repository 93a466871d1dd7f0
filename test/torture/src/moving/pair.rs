//! A cluster of etcd, the cluster of Synod that follows it, and the relays between them.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{bail, ensure};
use synod_api::etcdserverpb::{AlarmRequest, StatusRequest};
use synod_test_cluster::{Cluster, POLL, Place, Program};
use synod_trial::relay::{self, Shaping};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::connection::Connection;
use crate::journal::Shared;
use crate::waiting::{output, start, until};

/// Clients wait this much longer than in the torture, so that a busy machine fails no request.
pub const GRACE: Duration = Duration::from_secs(20);

/// What a trial is given.
#[derive(Clone)]
pub struct Setting {
    pub synod: Program,
    pub etcd: Program,
    pub directory: PathBuf,
    pub seed: u64,
}

pub struct Pair {
    pub etcd: Cluster,
    pub synod: Cluster,
    /// The clients' journal, with the operator's login.
    pub shared: Shared,
    /// The flags with which the operator's commands connect.
    pub credentials: Vec<String>,
    /// The relays carry nothing while Synod's first member is in this phase.
    pub stall_in: watch::Sender<Option<&'static str>>,
    relays: JoinSet<()>,
}

impl Pair {
    /// Creates clusters of these sizes, without starting them. Clients begin at etcd.
    pub fn new(setting: &Setting, etcds: usize, synods: usize) -> anyhow::Result<Pair> {
        let cluster = |program, folder, members| {
            let directory = setting.directory.join(folder);
            std::fs::create_dir_all(&directory)?;
            anyhow::Ok(Cluster::new(program, &directory, Place::on_loopback(members)?))
        };
        let (etcd, synod) =
            (cluster(&setting.etcd, "etcd", etcds)?, cluster(&setting.synod, "synod", synods)?);
        let mut shared = Shared::new(etcd.endpoints());
        shared.access.grace = GRACE;
        let (stall_in, relays) = (watch::Sender::new(None), JoinSet::new());
        Ok(Pair { etcd, synod, shared, credentials: Vec::new(), stall_in, relays })
    }

    /// Gives Synod the addresses of etcd, or those of relays with a delay in each direction.
    pub async fn link(&mut self, delay: Option<Duration>) -> anyhow::Result<()> {
        let mut urls = Vec::new();
        for member in &self.etcd.members {
            let mut address = member.place.client;
            if let Some(delay) = delay {
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
                let target = std::mem::replace(&mut address, listener.local_addr()?);
                let (stall_in, log) = (self.stall_in.subscribe(), self.synod.members[0].log.clone());
                let is_stalled = move || stall_in.borrow().is_some_and(|it| it == phase(&log));
                self.relays.spawn(carry(listener, target, delay, is_stalled));
            }
            urls.push(format!("{}://{address}", member.scheme));
        }
        add_flags(&mut self.synod, &[format!("--follow={}", urls.join(","))]);
        Ok(())
    }

    /// Starts Synod, waits until it follows, and sends new connections of clients to it.
    pub async fn follow(&mut self, delay: Option<Duration>) -> anyhow::Result<()> {
        self.link(delay).await?;
        start(&mut self.synod).await?;
        self.shared.set_endpoints(self.synod.endpoints());
        self.in_step("following").await
    }

    /// A command of Synod's program for these endpoints.
    pub fn command(&self, words: &str, endpoints: &[String]) -> Command {
        let mut command = Command::new(&self.synod.members[0].program.path);
        command.args(words.split_whitespace()).arg(format!("--endpoints={}", endpoints.join(",")));
        command.arg(format!("--dial-timeout={GRACE:?}")).args(&self.credentials).kill_on_drop(true);
        command
    }

    /// Runs a command of `synod move`. The clusters can be changed while it runs.
    pub fn order(&self, words: &str) -> impl Future<Output = anyhow::Result<String>> + use<> {
        let mut command = self.command(&format!("move {words}"), &running(&self.synod));
        async move { output(&mut command).await }
    }

    /// Waits until the status shows a phase and no problem, and etcd has no fence. A primary keeps
    /// its fence while the standby leads.
    pub async fn in_step(&self, phase: &str) -> anyhow::Result<()> {
        until(&format!("both clusters in step in the phase {phase}"), async || {
            let status = self.order("status --skip-clients").await?;
            ensure!(status.contains(&format!(" {phase}:")), "the status is:\n{status}");
            Ok(())
        })
        .await?;
        until("the end of the fence", async || {
            let stays =
                phase == "leading" && self.etcd.members[0].program.path == self.synod.members[0].program.path;
            ensure!(
                is_fenced(&self.at_etcd().await?).await? == stays,
                "the source's fence does not fit the phase"
            );
            Ok(())
        })
        .await
    }

    /// The operator's connection to a running member of etcd.
    pub async fn at_etcd(&self) -> anyhow::Result<Connection> {
        self.shared.connect(&running(&self.etcd)[0]).await
    }

    /// The index of a cluster's leader, and a connection to it.
    pub async fn leader(&self, cluster: &Cluster) -> anyhow::Result<(usize, Connection)> {
        until("a leader", async || {
            for index in cluster.running() {
                let mut connection = self.shared.connect(&cluster.members[index].endpoint()).await?;
                let status = connection.maintenance.status(StatusRequest {}).await?.into_inner();
                if status.header.is_some_and(|header| header.member_id == status.leader) {
                    return Ok((index, connection));
                }
            }
            bail!("no member says that it leads")
        })
        .await
    }

    /// The endpoints of the running members of both clusters.
    pub fn all(&self) -> Vec<String> {
        [running(&self.synod), running(&self.etcd)].concat()
    }
}

/// Gives all members more flags, from their next start on.
pub fn add_flags(cluster: &mut Cluster, flags: &[String]) {
    cluster.members.iter_mut().for_each(|member| member.arguments.extend(flags.iter().map(Into::into)));
}

pub async fn is_fenced(etcd: &Connection) -> anyhow::Result<bool> {
    let alarms = etcd.maintenance.clone().alarm(AlarmRequest::default()).await?.into_inner().alarms;
    Ok(!alarms.is_empty() || etcd.move_state().await.is_ok_and(|state| state["phase"] == "fenced"))
}

/// The phases in a member's log. Unlike its status, that can be read at once, and after a kill.
pub fn phases(log: &Path) -> Vec<String> {
    let name = |line: &str| {
        let words = line.split_once("has a new phase")?.1.split(|it: char| !it.is_alphabetic());
        words.filter(|word| !word.is_empty()).skip_while(|word| *word != "phase").nth(1).map(str::to_owned)
    };
    std::fs::read_to_string(log).unwrap_or_default().lines().filter_map(name).collect()
}

/// The last of them.
pub fn phase(log: &Path) -> String {
    phases(log).pop().unwrap_or_default()
}

fn running(cluster: &Cluster) -> Vec<String> {
    cluster.running().into_iter().map(|index| cluster.members[index].endpoint()).collect()
}

/// Relays connections until it is dropped.
async fn carry(
    listener: TcpListener,
    target: SocketAddr,
    delay: Duration,
    is_stalled: impl Fn() -> bool + Clone + Send + Sync + 'static,
) {
    let mut connections = JoinSet::new();
    while let Ok((near, _)) = listener.accept().await {
        let is_stalled = is_stalled.clone();
        connections.spawn(async move {
            let gate = |_| async {
                while is_stalled() {
                    tokio::time::sleep(POLL).await;
                }
            };
            relay::join(
                (near, TcpStream::connect(target).await?),
                Shaping { delay, ..Shaping::default() },
                gate,
            )
            .await
        });
        while connections.try_join_next().is_some() {}
    }
}
