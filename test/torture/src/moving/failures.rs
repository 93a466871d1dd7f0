//! The rows of the manual's table "When something fails": each failure, its result, and its cure.

use std::time::Duration;

use anyhow::{bail, ensure};
use synod_api::etcdserverpb::LeaseGrantRequest;
use synod_check::specification::key_value::Request;
use synod_test_cluster::Member;
use tokio::process::Command;

use super::clients::{Clients, perform};
use super::kills::{Step, secured};
use super::pair::{Pair, Setting, is_fenced, phase, phases};
use crate::users::GUEST;
use crate::waiting::{output, refused, start, stop, until};

/// A delay between the clusters that leaves time to act within a step.
const DELAY: Option<Duration> = Some(Duration::from_millis(10));
/// etcd takes such a key, and Synod does not.
const LARGE_KEY_BYTES: usize = 40_000;

pub async fn synod_lost(setting: &Setting) -> anyhow::Result<()> {
    let (mut pair, mut clients) = following(setting, 1, None).await?;
    give_port_back(&mut pair).await?;
    clients.judge(&pair.all()).await.map(drop)
}

pub async fn compacted(setting: &Setting) -> anyhow::Result<()> {
    let (mut pair, mut clients) = following(setting, 1, DELAY).await?;
    pair.synod.members[0].kill();
    pair.shared.set_endpoints(pair.etcd.endpoints());
    let revision = clients.judge(&pair.all()).await?;
    clients.compact(&pair.etcd.endpoints()[0], revision).await?;
    pair.shared.set_endpoints(pair.synod.endpoints());
    clients.resume();
    start(&mut pair.synod).await?;
    clients.progress().await?;
    pair.in_step("following").await?;
    let phases = phases(&pair.synod.members[0].log).join(", ");
    ensure!(phases.ends_with("stale, copying, following"), "expected a new copy, found the phases {phases}");
    // The lock is still renewed at etcd.
    pair.order("switch --ignore-clients").await?;
    clients.judge(&pair.all()).await.map(drop)
}

/// Changes an old value in etcd's file, which has no checksums.
pub async fn hashes(setting: &Setting) -> anyhow::Result<()> {
    const VALUE: &[u8] = b"a value that will rot";
    let (mut pair, mut clients) = following(setting, 1, None).await?;
    perform(&pair.shared, Request::put("rotten", VALUE)).await?;
    perform(&pair.shared, Request::delete("rotten")).await?;
    clients.judge(&pair.all()).await?;
    stop(&mut pair.etcd.members[0]).await?;
    let file = pair.etcd.members[0].data.join("member/snap/db");
    let mut bytes = std::fs::read(&file)?;
    while let Some(at) = bytes.windows(VALUE.len()).position(|it| it == VALUE) {
        bytes[at] ^= 1;
    }
    std::fs::write(file, bytes)?;
    start(&mut pair.etcd).await?;
    clients.resume();
    clients.progress().await?;
    refused(pair.order("switch").await, "differ at revision")?;
    status_says(&pair, "differ at revision").await?;
    copy_again(&pair, &mut clients).await
}

pub async fn too_large(setting: &Setting) -> anyhow::Result<()> {
    let (pair, mut clients) = following(setting, 1, None).await?;
    let (direct, key) = (pair.shared.only(pair.etcd.members[0].endpoint()), "k".repeat(LARGE_KEY_BYTES));
    let words = format!("revision {}", perform(&direct, Request::put(&key, "large")).await?);
    status_says(&pair, &words).await?;
    refused(pair.order("switch").await, &words)?;
    perform(&direct, Request::delete(&key)).await?;
    copy_again(&pair, &mut clients).await
}

/// The rights to a lease depend on its keys, and a stale copy does not know the new ones.
pub async fn stale_users(setting: &Setting) -> anyhow::Result<()> {
    let mut pair = secured(setting, 1).await?;
    pair.follow(None).await?;
    let mut clients = Clients::start(&pair.shared, setting.seed).await?;
    let direct = pair.shared.only(pair.etcd.members[0].endpoint());
    perform(&direct, Request::put("k".repeat(LARGE_KEY_BYTES), "large")).await?;
    status_says(&pair, "stale:").await?;
    let put = |key: &str, lease| Request::Put {
        key: key.as_bytes().into(),
        value: key.as_bytes().into(),
        lease,
        return_previous: false,
    };
    let (own, foreign, guest) = (1, 2, pair.shared.as_user(Some(GUEST)));
    for id in [own, foreign] {
        pair.at_etcd().await?.lease.lease_grant(LeaseGrantRequest { id, ttl: 600 }).await?;
    }
    perform(&pair.shared, put("foreign", foreign)).await?;
    for request in [Request::Revoke { lease: foreign }, put("guest/intruder", foreign)] {
        let answer = perform(&guest, request.clone()).await;
        let is_denied = answer.as_ref().is_err_and(|error| error.to_string().contains("permission denied"));
        ensure!(is_denied, "expected that the guest may not {request}, found {answer:?}");
    }
    perform(&guest, put("guest/own", own)).await?;
    perform(&guest, Request::Revoke { lease: own }).await?;
    clients.judge(&pair.all()).await.map(drop)
}

pub async fn slow(setting: &Setting) -> anyhow::Result<()> {
    let (pair, mut clients) = following(setting, 1, DELAY).await?;
    for (order, words, [before, during, after]) in [
        ("switch", "the switch", ["following", "switching", "leading"]),
        ("back", "the return", ["leading", "returning", "following"]),
    ] {
        pair.stall_in.send_replace(Some(during));
        refused(pair.order(order).await, words)?;
        pair.stall_in.send_replace(None);
        let attempts = phases(&pair.synod.members[0].log).iter().filter(|it| *it == during).count();
        println!("  {order}: {attempts} attempts were abandoned");
        ensure!(attempts > 1, "expected that an attempt is repeated");
        pair.in_step(before).await?;
        clients.progress().await?;
        pair.order(order).await?;
        pair.in_step(after).await?;
    }
    clients.judge(&pair.all()).await.map(drop)
}

pub async fn majority_lost(setting: &Setting) -> anyhow::Result<()> {
    let (mut pair, mut clients) = following(setting, 3, DELAY).await?;
    lose_majority_under_fence(&mut pair).await?;
    start(&mut pair.synod).await?;
    // The command was interrupted, so only the log has the order.
    pair.in_step("leading").await?;
    clients.progress().await?;
    pair.order("back").await?;
    pair.in_step("following").await?;

    lose_majority_under_fence(&mut pair).await?;
    pair.synod.members.iter_mut().for_each(Member::kill);
    print!("  {}", output(&mut pair.command("move back --force", &pair.etcd.endpoints())).await?);
    give_port_back(&mut pair).await?;
    clients.judge(&pair.all()).await.map(drop)
}

pub async fn etcd_lost(setting: &Setting) -> anyhow::Result<()> {
    let (mut pair, mut clients) = following(setting, 1, None).await?;
    refused(pair.order("switch --force").await, "etcd answers")?;
    pair.etcd.members[0].kill();
    let (put, get) = (Request::put("lost", "without etcd"), Request::get("lost"));
    let answers = tokio::join!(perform(&pair.shared, put), perform(&pair.shared, get));
    ensure!(matches!(answers, (Err(_), Err(_))), "expected a put and a get to fail, found {answers:?}");
    pair.order("switch --force").await?;
    clients.progress().await?;
    pair.order("finish --force").await?;
    clients.judge(&pair.all()).await.map(drop)
}

pub async fn stray_write(setting: &Setting) -> anyhow::Result<()> {
    let (mut pair, mut clients) = leading(setting).await?;
    output(&mut pair.command("put stray write", &pair.etcd.endpoints())).await?;
    status_says(&pair, "way back").await?;
    let refusal = pair.order("back").await.err().map(|error| format!("{error:#}")).unwrap_or_default();
    let names_cause = ["by itself", "differ at revision"].iter().any(|cause| refusal.contains(cause));
    ensure!(names_cause, "expected a refusal because of the stray write, found {refusal:?}");
    clients.progress().await?;
    restore_etcd(&mut pair, setting).await?;
    pair.in_step("leading").await?;
    pair.order("back").await?;
    clients.judge(&pair.all()).await.map(drop)
}

pub async fn etcd_behind(setting: &Setting) -> anyhow::Result<()> {
    let (mut pair, mut clients) = leading(setting).await?;
    pair.etcd.members[0].kill();
    let revision = clients.judge(&pair.all()).await?;
    clients.compact(&pair.synod.endpoints()[0], revision).await?;
    clients.resume();
    pair.shared.journal().forbids_failures = true;
    // The feed may still hold the old history, until it notices that etcd is gone.
    status_says(&pair, "way back").await?;
    start(&mut pair.etcd).await?;
    pair.in_step("leading").await?;
    pair.order("back").await?;
    clients.judge(&pair.all()).await.map(drop)
}

/// One etcd, and clients at the members of Synod that follow it.
async fn following(
    setting: &Setting,
    members: usize,
    delay: Option<Duration>,
) -> anyhow::Result<(Pair, Clients)> {
    let mut pair = Pair::new(setting, 1, members)?;
    start(&mut pair.etcd).await?;
    pair.follow(delay).await?;
    let clients = Clients::start(&pair.shared, setting.seed).await?;
    clients.progress().await?;
    Ok((pair, clients))
}

async fn leading(setting: &Setting) -> anyhow::Result<(Pair, Clients)> {
    let (pair, clients) = following(setting, 1, None).await?;
    pair.order("switch").await?;
    pair.in_step("leading").await?;
    clients.progress().await?;
    Ok((pair, clients))
}

async fn status_says(pair: &Pair, words: &str) -> anyhow::Result<()> {
    until("a problem in the status", async || refused(pair.order("status --skip-clients").await, words)).await
}

/// Kills Synod's first member, and restarts etcd on its port.
async fn give_port_back(pair: &mut Pair) -> anyhow::Result<()> {
    pair.synod.members[0].kill();
    stop(&mut pair.etcd.members[0]).await?;
    pair.etcd.members[0].place.client = pair.synod.members[0].place.client;
    start(&mut pair.etcd).await
}

/// Checks that a stale copy passes requests on, replaces it, and switches to the new one.
async fn copy_again(pair: &Pair, clients: &mut Clients) -> anyhow::Result<()> {
    let revision = clients.judge(&pair.all()).await?;
    status_says(pair, "stale:").await?;
    clients.resume();
    clients.compact(&pair.etcd.endpoints()[0], revision).await?;
    pair.in_step("following").await?;
    pair.order("switch").await?;
    clients.judge(&pair.all()).await.map(drop)
}

/// Orders a switch, and kills the leader, another member and the command while etcd is fenced.
async fn lose_majority_under_fence(pair: &mut Pair) -> anyhow::Result<()> {
    for _ in 0..5 {
        let ((leader, synod), etcd) = (pair.leader(&pair.synod).await?, pair.at_etcd().await?);
        let log = pair.synod.members[leader].log.clone();
        tokio::select! {
            reached = Step::Fenced.reached(&log, &synod, &etcd) => reached?,
            ended = pair.order("switch") => drop(ended?),
        }
        if phase(&log) == "switching" {
            pair.synod.members[leader].kill();
            pair.synod.members[(leader + 1) % 3].kill();
            println!("  killed two members in the phase {}", phase(&log));
            ensure!(is_fenced(&etcd).await?, "expected that the fence stays");
            return Ok(());
        }
        pair.in_step("leading").await?;
        pair.order("back").await?;
    }
    bail!("each switch had ended before its fence was seen")
}

/// Replaces etcd by one from a snapshot of Synod, with etcd's own tools.
async fn restore_etcd(pair: &mut Pair, setting: &Setting) -> anyhow::Result<()> {
    let [etcdctl, etcdutl] = ["etcdctl", "etcdutl"].map(|name| setting.etcd.path.with_file_name(name));
    let (file, founders) = (setting.directory.join("snapshot.db"), pair.etcd.initial_cluster());
    let endpoints = format!("--endpoints={}", pair.synod.members[0].endpoint());
    output(Command::new(&etcdctl).args(["snapshot", "save", &endpoints]).arg(&file)).await?;
    let member = &mut pair.etcd.members[0];
    member.kill();
    member.data.set_extension("restored");
    let mut restore = Command::new(if etcdutl.exists() { etcdutl } else { etcdctl });
    restore.args(["snapshot", "restore"]).arg(file).arg("--data-dir").arg(&member.data);
    restore.args(["--name", &member.name, "--initial-advertise-peer-urls", &member.place.peer_url()]);
    output(restore.args(["--initial-cluster", &founders, "--initial-cluster-token=restored"])).await?;
    start(&mut pair.etcd).await
}
