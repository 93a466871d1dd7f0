//! Kills the leader of either cluster at each step of a switch and of a return. Both clusters
//! demand certificates, and a guest keeps asking Synod for keys that its role in etcd forbids.
//!
//! The order must succeed while the victim is down. A kill can come late on a busy machine, so the
//! output has the last phase that Synod's leader had logged.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_test_cluster::{POLL, ServerKind};

use super::certificates::{self, flags};
use super::clients::Clients;
use super::pair::{Pair, Setting, add_flags, is_fenced, phase};
use crate::connection::Connection;
use crate::users::{self, ROOT};
use crate::waiting::{start, until};

/// The delay between the clusters, which makes each step long enough to be hit.
const DELAY: Duration = Duration::from_millis(10);

/// A moment in a switch or a return.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The log has the order.
    Ordered,
    /// The leader has entered this phase.
    Entered(&'static str),
    /// etcd has the fence of a switch.
    Fenced,
}

use Step::{Entered, Fenced, Ordered};

/// The steps of a switch, each with one of the return after it.
const ROUNDS: [(Step, Step); 4] = [
    (Ordered, Ordered),
    (Entered("switching"), Entered("returning")),
    (Fenced, Entered("returning")),
    (Entered("leading"), Entered("following")),
];

pub async fn run(setting: &Setting, is_standby: bool) -> anyhow::Result<()> {
    let mut pair = secured(setting, 3).await?;
    add_flags(&mut pair.synod, &[format!("--standby={is_standby}")]);
    pair.follow(Some(DELAY)).await?;
    if is_standby {
        pair.shared.set_endpoints(pair.etcd.endpoints());
    }
    let mut clients = Clients::start(&pair.shared, setting.seed).await?;
    if is_standby {
        // Only the cluster that leads may take their changes.
        pair.shared.set_endpoints(pair.all());
    }
    for victim in [ServerKind::Synod, ServerKind::Etcd] {
        // Synod cannot look for other clients at a member of etcd that is down.
        let switch = if victim == ServerKind::Etcd { "switch --ignore-clients" } else { "switch" };
        let mut hit = BTreeSet::new();
        for (there, back) in ROUNDS {
            for (order, step, goal) in [(switch, there, "leading"), ("back", back, "following")] {
                clients.progress().await?;
                hit.insert(kill(&mut pair, victim, order, step, goal).await?);
                start(&mut pair.etcd).await?;
                start(&mut pair.synod).await?;
                pair.in_step(goal).await?;
            }
            clients.judge(&pair.all()).await?;
            clients.resume();
        }
        ensure!(hit.contains("switching") && hit.contains("returning"), "the kills fell only in {hit:?}");
    }
    let [allowed, denied] =
        ["allowed", "denied"].map(|it| pair.shared.journal().total(&format!("requests of the guest {it}")));
    println!("  requests of the guest: {allowed} allowed, {denied} denied");
    ensure!(allowed > 0 && denied > 0, "expected some of both");
    Ok(())
}

impl Step {
    /// Waits for this step, with the log of Synod's leader and connections to both clusters.
    pub async fn reached(self, log: &Path, synod: &Connection, etcd: &Connection) -> anyhow::Result<()> {
        loop {
            let is_reached = match self {
                Ordered => !synod.move_state().await?["order"].is_null(),
                Entered(wanted) => phase(log) == wanted,
                // Before that phase, the question would count as another client of etcd.
                Fenced => phase(log) == "switching" && is_fenced(etcd).await?,
            };
            if is_reached {
                return Ok(());
            }
            tokio::time::sleep(POLL / 2).await;
        }
    }
}

/// Gives an order, kills a leader at a step, and waits for the goal. Returns the phase of the kill.
async fn kill(
    pair: &mut Pair,
    victim: ServerKind,
    order: &str,
    step: Step,
    goal: &str,
) -> anyhow::Result<String> {
    let (synod_leader, synod) = pair.leader(&pair.synod).await?;
    let (etcd_leader, etcd) = pair.leader(&pair.etcd).await?;
    let log = pair.synod.members[synod_leader].log.clone();
    let mut command = Box::pin(pair.order(order));
    let has_ended = tokio::select! {
        reached = step.reached(&log, &synod, &etcd) => reached.map(|()| false)?,
        ended = &mut command => ended.map(|_| true).context("before the kill")?,
    };
    match victim {
        ServerKind::Synod => pair.synod.members[synod_leader].kill(),
        ServerKind::Etcd => pair.etcd.members[etcd_leader].kill(),
    }
    let hit = phase(&log);
    println!("  {order}: killed the leader of {victim:?} at the step {step:?}, in the phase {hit}");
    if !has_ended && let Err(error) = command.await {
        ensure!(error.to_string().contains("may still be carried out"), error);
        println!("  the command has lost its member");
    }
    let log = &pair.synod.members[pair.synod.running()[0]].log;
    until(&format!("the phase {goal}"), async || {
        ensure!(phase(log) == goal, "found {}", phase(log));
        Ok(())
    })
    .await?;
    Ok(hit)
}

/// Starts etcd with certificates and users, and gives Synod the flags for that. By the seed, Synod
/// is root at etcd by its certificate or by a password.
pub async fn secured(setting: &Setting, members: usize) -> anyhow::Result<Pair> {
    let (mut pair, directory) = (Pair::new(setting, members, members)?, &setting.directory);
    pair.shared.access.tls = Some(certificates::make(directory, &[])?);
    pair.credentials = flags(directory, ["cacert", "cert", "key"], "root").into();
    for cluster in [&mut pair.etcd, &mut pair.synod] {
        cluster.flags = "--client-cert-auth --bcrypt-cost=4";
        cluster.members.iter_mut().for_each(|member| member.scheme = "https");
        add_flags(cluster, &flags(directory, ["trusted-ca-file", "cert-file", "key-file"], "server"));
    }
    let has_password = setting.seed.is_multiple_of(2);
    println!("  Synod is root at etcd by a {}", if has_password { "password" } else { "certificate" });
    let names = ["follow-trusted-ca-file", "follow-cert-file", "follow-key-file"];
    add_flags(&mut pair.synod, &flags(directory, names, if has_password { "nobody" } else { "root" }));
    if has_password {
        let file = directory.join("password");
        std::fs::write(&file, format!("{}\n", ROOT.password))?;
        let login =
            [format!("--follow-user={}", ROOT.name), format!("--follow-password-file={}", file.display())];
        add_flags(&mut pair.synod, &login);
    }
    start(&mut pair.etcd).await?;
    pair.shared.set_endpoints(pair.etcd.endpoints());
    users::enable(&pair.shared).await?;
    pair.shared = pair.shared.as_user(Some(ROOT));
    Ok(pair)
}
