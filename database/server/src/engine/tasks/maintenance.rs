//! Drives the member's [maintenance](synod_database::maintenance), which decides about alarms,
//! comparisons, the votes of founders and the store's format. This task gives it the published
//! state and the time, passes its commands to the core, hashes on a thread of its own, and logs the
//! alarms.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use synod_database::maintenance::{Action, Facts, HashJob, Hashes, Maintenance, MaintenanceConfig, Purpose};
use synod_database::node::Command;
use synod_database::{Alarm, AlarmKind, ClusterState};
use synod_datadir::founding;
use synod_machine::{Mono, NodeId};
use tokio::time::{Instant, sleep_until};

use super::store_format;
use crate::engine::background;
use crate::engine::handle::MemberHandle;
use crate::engine::state::alarms::Refusal;
use crate::engine::state::clients::ClientResponse;

/// How often replicas are compared by default.
pub const COMPARE_EVERY: Duration = synod_database::maintenance::COMPARE_EVERY;

/// The end of an action.
enum Ended {
    Request { purpose: Purpose, has_succeeded: bool },
    Hash(Option<Hashes>),
    Conversion { has_succeeded: bool },
}

/// The member's task, which runs until it stops. `convert_after` is the wait before the store is
/// converted to its newest format, if that is due.
///
/// Call this before the member serves clients. It is not `async`, so that the maintenance begins
/// with the store as the start has found it.
pub fn run(handle: MemberHandle, convert_after: Option<Duration>) -> impl Future<Output = ()> {
    let mut config = MaintenanceConfig::default();
    config.is_upgraded = handle.shared.lives.record().is_upgraded;
    config.convert_after = convert_after;
    config.founders = founding::founders_to_limit(&handle.config);
    let maintenance =
        Maintenance::new(config, Mono::ZERO, &handle.shared.alarms.facts(), handle.shared.store.usage());
    drive(handle, maintenance)
}

async fn drive(handle: MemberHandle, mut maintenance: Maintenance) {
    let shared = &*handle.shared;
    let alarms = &shared.alarms;
    let began = Instant::now();
    let now = || Mono::from_start(began.elapsed());

    let mut changes = alarms.facts.subscribe();
    let mut interval = alarms.compare_every.subscribe();
    let mut refusals = alarms.refusals.subscribe();
    let mut leaders = shared.leader.subscribe();
    let mut disk = shared.store.space.disk.subscribe();

    // The facts whose alarms were logged last.
    let mut logged = Arc::<Facts>::default();
    // Clients that have found the store full. They are answered when their senders are dropped from
    // this list, after the alarm is raised.
    let mut refused = Vec::new();
    let mut under_way: FuturesUnordered<BoxFuture<'_, Ended>> = FuturesUnordered::new();
    loop {
        for Refusal { usage, hold } in alarms.take_refusals() {
            maintenance.refused(usage);
            refused.push(hold);
        }
        let facts = Arc::clone(&changes.borrow_and_update());
        log_changes(&handle, logged.cluster(), facts.cluster());
        logged = Arc::clone(&facts);

        maintenance.set_compare_every(*interval.borrow_and_update());
        maintenance.set_has_older_peer(shared.raft_status().has_older_peer);
        let leader = leaders.borrow_and_update().map(NodeId);
        for action in maintenance.step(now(), &facts, shared.store.usage(), leader) {
            match action {
                Action::Request(purpose, command) => {
                    under_way.push(request(&handle, purpose, command).boxed())
                }
                Action::Hash(job) => under_way.push(hash(&handle, job).map(Ended::Hash).boxed()),
                Action::EndWatches => shared.clients.end_watches(),
                Action::ConvertStore => {
                    let conversion = store_format::convert(shared);
                    under_way
                        .push(conversion.map(|has_succeeded| Ended::Conversion { has_succeeded }).boxed());
                }
                other => panic!("expected an action that this server knows, found {other:?}"),
            }
        }
        if !maintenance.is_raising() {
            refused.clear();
        }

        let deadline = maintenance.deadline().map(|at| began + at.since_start());
        tokio::select! {
            Some(ended) = under_way.next() => match ended {
                Ended::Request { purpose, has_succeeded } => {
                    maintenance.answered(now(), purpose, has_succeeded);
                }
                Ended::Hash(hashes) => maintenance.hashed(now(), hashes),
                Ended::Conversion { has_succeeded: true } => {}
                Ended::Conversion { has_succeeded: false } => maintenance.conversion_failed(now()),
            },
            _ = changes.changed() => {}
            _ = interval.changed() => {}
            _ = refusals.changed() => {}
            _ = leaders.changed() => {}
            _ = disk.changed() => {}
            () = sleep_until(deadline.unwrap_or(began)), if deadline.is_some() => {}
        }
    }
}

async fn request(handle: &MemberHandle, purpose: Purpose, command: Command) -> Ended {
    let result = match handle.ask(command).await {
        Some(ClientResponse::ReadAllowed) => Ok(()),
        response => handle.reply_of(response).map(drop),
    };
    if let Err(error) = &result {
        tracing::debug!(?purpose, %error, "a command of the member's maintenance has failed");
    }
    Ended::Request { purpose, has_succeeded: result.is_ok() }
}

/// Hashes the store for a comparison of replicas. `None` if that has failed.
async fn hash(handle: &MemberHandle, job: HashJob) -> Option<Hashes> {
    let view = handle.shared.view().ok()?;
    background::run("synod-compare", move || job.run(&*view)).await.ok()??
}

fn log_changes(handle: &MemberHandle, before: &ClusterState, now: &ClusterState) {
    let describe = |member: NodeId| handle.shared.members.state().describe(&handle.config, member.0);
    for Alarm { member, kind } in now.alarms.difference(&before.alarms) {
        match kind {
            AlarmKind::NoSpace if handle.shared.shards.state().map.is_divided() => tracing::warn!(
                "alarm NOSPACE: the store of {} has reached its quota or filled its disk, and its shards accept no puts. Move shards to other members, or delete keys and compact history. `synod top` shows which prefixes fill it",
                describe(*member)
            ),
            AlarmKind::NoSpace => tracing::warn!(
                "alarm NOSPACE: the store of {} has reached its quota or filled its disk, and no member accepts puts. Delete keys and compact history, or free space on that disk. `synod top` shows which prefixes fill it",
                describe(*member)
            ),
            AlarmKind::Corrupt if member.0 == 0 => tracing::error!(
                "alarm CORRUPT: the members' keys differ, and there is no majority to decide which are right: no member accepts changes"
            ),
            AlarmKind::Corrupt => tracing::error!(
                "alarm CORRUPT: the keys of {} differ from those of the others, and it answers no clients",
                describe(*member)
            ),
            _ => tracing::warn!("alarm {kind:?} of {}", describe(*member)),
        }
    }
    for Alarm { member, kind } in before.alarms.difference(&now.alarms) {
        tracing::info!("alarm {kind:?} of {} is lowered", describe(*member));
    }
}
