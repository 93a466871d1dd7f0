//! Health probes, version and metrics over plain HTTP, as in etcd: `/health`, `/livez`,
//! `/readyz`, `/version`, `/metrics`. `/writez` is Synod's own: it also fails at a cluster that
//! takes no changes, so that a load balancer follows a switch to a standby.
//!
//! `/health` and `/readyz` do a linearizable read, with a timeout; `/livez` and `serializable=true`
//! read this member's own state. All of them fail while a part of the member is stalled
//! ([`crate::health`]), and then read nothing: the disk may hang.
//!
//! The alarm CORRUPT fails `/health`, but not `/livez`: a restart does not repair it. Unlike in
//! etcd it fails `/readyz` only on the members that refuse clients because of it, so that a load
//! balancer keeps the others. Damage that a read has found in the store counts like that alarm, on
//! this member alone. So the check `data_corruption` fails for damage only while the member sends
//! its clients away (*sheds* them).

use std::io::Write as _;

use ::http::{HeaderMap, Method, Response, StatusCode, Uri, header};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use tokio::time::timeout;
use tonic::Status;

use super::plain::{self, Body, PlainCall, text};
use crate::api::{Edge, errors};
use crate::member_api::{Alarm, AlarmKind, Consistency, MemberApi, MoveApi};
use crate::metrics::{CONTENT_TYPE, Metrics};

/// A check of `/livez`, `/readyz` or `/writez`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    /// No part of the member is stalled. etcd has no such check.
    Progress,
    /// The member has its own shards, and is not cut off from the replicas of the others. etcd has
    /// no such check. An operator who replaces disks one by one must wait until each has its shards
    /// again.
    Shards,
    DataCorruption,
    SerializableRead,
    /// A serializable read that is left out once damage is reported: a restart would not repair it.
    ReadOrDamage,
    LinearizableRead,
    /// A learner refuses most calls, so a load balancer must send it no clients.
    NonLearner,
    /// The cluster is no standby, and is not fenced.
    TakesChanges,
    /// No alarm refuses puts.
    Space,
}

impl Check {
    const LIVE: &[Check] = &[Check::Progress, Check::ReadOrDamage];
    const READY: &[Check] = &[
        Check::Progress,
        Check::Shards,
        Check::DataCorruption,
        Check::SerializableRead,
        Check::LinearizableRead,
        Check::NonLearner,
    ];
    /// The checks of `/writez`. `TakesChanges` comes early and ends the probe if it fails, because
    /// a standby's linearizable read would ask its primary, and may take long to fail.
    const WRITABLE: &[Check] = &[
        Check::Progress,
        Check::TakesChanges,
        Check::Space,
        Check::Shards,
        Check::DataCorruption,
        Check::LinearizableRead,
        Check::NonLearner,
    ];

    fn name(self) -> &'static str {
        match self {
            Check::Progress => "progress",
            Check::Shards => "shards",
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead | Check::ReadOrDamage => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
            Check::TakesChanges => "takes_changes",
            Check::Space => "space",
        }
    }

    async fn run<B: MemberApi>(self, edge: &Edge<B>) -> Result<(), String> {
        match self {
            Check::Progress => check_progress(edge),
            Check::Shards if edge.metrics.health.is_restoring_shards() => {
                Err("this member is still copying shards of which it is a replica".to_owned())
            }
            Check::Shards if edge.metrics.health.is_cut_off() => Err(crate::health::CUT_OFF.to_owned()),
            Check::Shards => Ok(()),
            Check::DataCorruption => check_corruption(edge),
            Check::SerializableRead => read(edge, Consistency::Serializable).await,
            Check::ReadOrDamage if edge.metrics.health.damage().is_some() => Ok(()),
            Check::ReadOrDamage => read(edge, Consistency::Serializable).await,
            Check::LinearizableRead => read(edge, Consistency::Linearizable).await,
            Check::NonLearner if edge.backend.position().is_learner => {
                Err("not supported for learner".to_owned())
            }
            Check::NonLearner => Ok(()),
            Check::TakesChanges => match edge.backend.moves().and_then(MoveApi::refusal) {
                Some(refusal) => Err(refusal.to_owned()),
                None => Ok(()),
            },
            Check::Space if edge.backend.alarms().iter().any(|alarm| alarm.kind == AlarmKind::NoSpace) => {
                Err("alarm activated: NOSPACE".to_owned())
            }
            Check::Space => Ok(()),
        }
    }
}

/// Answers a request for one of this module's paths, and any other with 404.
pub async fn respond<B: MemberApi>(edge: &Edge<B>, call: &PlainCall) -> Response<Body> {
    let PlainCall { method, uri, headers } = call;
    let path = uri.path();
    let probe = path.split('/').nth(1).unwrap_or("");
    if !matches!(probe, "health" | "livez" | "readyz" | "writez" | "version" | "metrics") {
        return plain::not_found();
    }
    if method != Method::GET && method != Method::HEAD {
        return plain::expected_get();
    }
    match path {
        "/health" => health(edge, uri).await,
        "/version" => plain::document("application/json", edge.backend.etcd_version().document()),
        "/metrics" => metrics(edge, headers).await,
        // A path such as `/health/x` gets here too. It names no check, so the answer is 404.
        _ => {
            let (name, all) = match probe {
                "livez" => ("livez", Check::LIVE),
                "writez" => ("writez", Check::WRITABLE),
                _ => ("readyz", Check::READY),
            };
            let rest = path.strip_prefix(&format!("/{name}")).unwrap_or(path);
            checks(edge, name, all, rest, uri).await
        }
    }
}

async fn health<B: MemberApi>(edge: &Edge<B>, uri: &Uri) -> Response<Body> {
    let serializable = values(uri, "serializable").next() == Some("true");
    let result = check_health(edge, uri, serializable).await;
    let body = |health: &str, reason: &str| json!({ "health": health, "reason": reason }).to_string();
    match result {
        Ok(()) => {
            edge.metrics.health_success.inc();
            text(StatusCode::OK, body("true", ""))
        }
        Err(reason) => {
            edge.metrics.health_failures.inc();
            text(StatusCode::SERVICE_UNAVAILABLE, body("false", &reason) + "\n")
        }
    }
}

/// The checks of `/health`. The error is the `reason` in its response.
async fn check_health<B: MemberApi>(edge: &Edge<B>, uri: &Uri, serializable: bool) -> Result<(), String> {
    check_progress(edge).map_err(|complaint| format!("STALLED {complaint}"))?;
    // An alarm counts unless the query excludes it, as in `exclude=NOSPACE`.
    let counts = |kind: AlarmKind| values(uri, "exclude").all(|excluded| excluded != kind.to_string());
    if let Some(alarm) = edge.backend.alarms().iter().find(|alarm| counts(alarm.kind)) {
        return Err(format!("ALARM {}", alarm.kind));
    }
    // A full disk fails the probe even without the alarm. Raising the alarm needs a leader, and
    // members whose versions all know alarms.
    if counts(AlarmKind::NoSpace) && edge.backend.diagnosis().is_some_and(|member| member.is_disk_full()) {
        return Err(format!("ALARM {}", AlarmKind::NoSpace));
    }
    // An audit log that is required and cannot be written fails only the linearizable form. The
    // serializable form is a liveness probe, and a restart would lose the log's waiting lines.
    if !serializable && let Some(refusal) = edge.backend.account().and_then(|account| account.audit_refusal())
    {
        return Err(refusal);
    }
    if let Some(damage) = edge.metrics.health.damage()
        && counts(AlarmKind::Corrupt)
    {
        return Err(format!("DAMAGED {damage}"));
    }
    if !serializable && edge.backend.position().leader.is_none() {
        return Err("RAFT NO LEADER".to_owned());
    }
    let consistency = if serializable { Consistency::Serializable } else { Consistency::Linearizable };
    read(edge, consistency).await.map_err(|error| format!("RANGE ERROR:{error}"))
}

/// Runs the checks of a probe, and reports their results. `rest` is what follows the probe's name
/// in the path: nothing for all checks, or `/` and a check's name.
async fn checks<B: MemberApi>(
    edge: &Edge<B>,
    probe: &'static str,
    all: &[Check],
    rest: &str,
    uri: &Uri,
) -> Response<Body> {
    let wanted = |check: &&Check| match rest.strip_prefix('/') {
        Some(name) => check.name() == name,
        None => values(uri, "exclude").all(|excluded| excluded != check.name()),
    };
    let chosen: Vec<Check> = all.iter().filter(wanted).copied().collect();
    if !rest.is_empty() && chosen.is_empty() {
        return plain::not_found();
    }

    let mut report = String::new();
    let mut status = StatusCode::OK;
    for check in chosen {
        let result = check.run(edge).await;
        count_check(&edge.metrics, probe, check, result.is_ok());
        match result {
            // These two checks are not listed if they pass, so that a healthy member shows the same
            // list as etcd.
            Ok(()) if matches!(check, Check::Progress | Check::Shards) && rest.is_empty() => {}
            Ok(()) => report.push_str(&format!("[+]{} ok\n", check.name())),
            Err(error) => {
                status = StatusCode::SERVICE_UNAVAILABLE;
                report.push_str(&format!("[-]{} failed: {error}\n", check.name()));
                // The reads that follow could hang, or take long to fail.
                if matches!(check, Check::Progress | Check::TakesChanges) {
                    break;
                }
            }
        }
    }

    if status == StatusCode::OK {
        let verbose = values(uri, "verbose").next().is_some();
        report = if verbose { report + "ok\n" } else { "ok\n".to_owned() };
    }
    text(status, report)
}

fn count_check(metrics: &Metrics, probe: &'static str, check: Check, has_passed: bool) {
    let name = ("name", check.name());
    let kind = ("type", probe);
    metrics.check_results.get_or_create(&[name, kind]).set(i64::from(has_passed));
    // The other result's counter gets 0 added, so that both series exist from the first check on.
    for (status, applies) in [("success", has_passed), ("error", !has_passed)] {
        metrics.checks.get_or_create(&[name, ("status", status), kind]).inc_by(u64::from(applies));
    }
}

async fn metrics<B: MemberApi>(edge: &Edge<B>, headers: &HeaderMap) -> Response<Body> {
    let status = timeout(edge.limits.probe_timeout, edge.backend.status()).await.ok().and_then(Result::ok);
    edge.backend.measure(&edge.metrics);
    // While a part is stalled the last count stays: the disk may hang.
    if check_progress(edge).is_ok()
        && let Ok(Ok(keys)) = timeout(edge.limits.probe_timeout, edge.backend.count_keys()).await
    {
        edge.metrics.keys.set(keys);
    }
    let identity = edge.backend.identity();
    let position = edge.backend.position();
    edge.metrics.observe_as(edge.backend.etcd_version(), identity, position, status.as_ref());

    let exposition = edge.metrics.expose();
    let response = if accepts_gzip(headers) {
        plain::with_header(plain::document(CONTENT_TYPE, gzip(&exposition)), header::CONTENT_ENCODING, "gzip")
    } else {
        plain::document(CONTENT_TYPE, exposition)
    };
    plain::with_header(response, header::VARY, "Accept-Encoding")
}

/// Whether `Accept-Encoding` names gzip, and not with the weight 0.
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let fields = headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|field| field.to_str().ok());
    fields.flat_map(|field| field.split(',')).any(|item| {
        let mut parts = item.split(';').map(str::trim);
        let is_refusal = |part: &str| part.strip_prefix("q=").is_some_and(|weight| weight.parse() == Ok(0.0));
        parts.next().is_some_and(|name| name.eq_ignore_ascii_case("gzip")) && !parts.any(is_refusal)
    })
}

/// Compresses at the fastest level, because other clients wait for this thread.
fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish()).expect("a vector takes all")
}

/// Fails while a part of the member is stalled.
fn check_progress<B: MemberApi>(edge: &Edge<B>) -> Result<(), String> {
    let complaints: Vec<String> = edge.metrics.health.stalls().iter().map(ToString::to_string).collect();
    if complaints.is_empty() { Ok(()) } else { Err(complaints.join("; ")) }
}

/// Fails if this member refuses clients because of the alarm CORRUPT, or sheds them and has damage.
fn check_corruption<B: MemberApi>(edge: &Edge<B>) -> Result<(), String> {
    // The alarm of member 0 binds all members.
    let binding_ids = [0, edge.backend.identity().member_id];
    let binds = |alarm: &Alarm| alarm.kind == AlarmKind::Corrupt && binding_ids.contains(&alarm.member_id);
    if edge.backend.alarms().iter().any(binds) {
        return Err("alarm activated: CORRUPT".to_owned());
    }
    let health = &edge.metrics.health;
    match health.damage() {
        Some(damage) if health.is_shedding() => Err(damage.to_string()),
        _ => Ok(()),
    }
}

async fn read<B: MemberApi>(edge: &Edge<B>, consistency: Consistency) -> Result<(), String> {
    match timeout(edge.limits.probe_timeout, edge.backend.probe(consistency)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(Status::from(error).message().to_owned()),
        Err(_) => Err(errors::TIMEOUT.text.to_owned()),
    }
}

/// The values of a query parameter. No value that matters here needs unescaping.
fn values<'a>(uri: &'a Uri, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = uri.query().unwrap_or("").split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.filter(move |(key, _)| *key == name).map(|(_, value)| value)
}
