//! The flags of etcd 3.4 to 3.7 that are not supported, with their neutral values and the reasons.
//!
//! A neutral value requests nothing; etcd's default is always one. Other values are refused if the
//! member would lack a behaviour that its operator relies on. Where they only tune a part that
//! Synod does not have, or request behaviour that is always on, they are ignored with a note.
//!
//! If a flag has several neutral values, `|` separates them, as in `0s|100ms`.

use super::{Kind, RefusedFlag};

const fn value(name: &'static str, neutral: &'static str, reason: &'static str) -> RefusedFlag {
    RefusedFlag { name, kind: Kind::Value, neutral, is_ignored: false, reason }
}

const fn switch(name: &'static str, neutral: &'static str, reason: &'static str) -> RefusedFlag {
    RefusedFlag { name, kind: Kind::Switch, neutral, is_ignored: false, reason }
}

/// Makes a flag's other values cause a note instead of a refusal.
const fn ignored(flag: RefusedFlag) -> RefusedFlag {
    RefusedFlag { is_ignored: true, ..flag }
}

const DISCOVERY: &str = "there is no discovery service yet; list the members in --initial-cluster, or in DNS with --discovery-srv";
const V2: &str = "Synod does not have the etcd v2 API; remove the flag";
const PROXY: &str = "Synod does not have the etcd v2 proxy; remove the flag";
const TRACING: &str = "Synod does not export traces yet; use `/metrics` and the log";
const BBOLT: &str = "Synod does not use etcd's storage engine; remove the flag";
const OWN_CLIENT: &str = "a member never connects to its own client port; remove the flag";
const CORRUPTION: &str = "Synod always verifies data from disk, and compares the members every ten minutes";
const CHECKPOINT: &str = "the remaining time of long leases is always recorded; remove the flag";
const KEEPALIVE: &str = "the server's keep-alive times are fixed; remove the flag";
const DOWNGRADE: &str = "Synod does not downgrade a cluster on request; remove the flag";
const PEER_TIMEOUT: &str = "connections between members use the election timeout; remove the flag";
const DEFRAGMENTATION: &str = "Synod keeps serving while it defragments; remove the flag";
const OBSOLETE: &str = "etcd ignores it too; remove the flag";
const COMPACTION: &str = "compaction limits its speed automatically; remove the flag";

/// The unsupported flags, in the order of etcd's help.
pub const FLAGS: &[RefusedFlag] = &[
    ignored(value("max-snapshots", "5", "Synod keeps no separate snapshot files; remove the flag")),
    ignored(value("max-wals", "5", "old log files are deleted automatically; remove the flag")),
    ignored(switch(
        "initial-election-tick-advance",
        "true",
        "Synod's election timer has no ticks; remove the flag",
    )),
    ignored(value("backend-bbolt-freelist-type", "map", BBOLT)),
    ignored(value("backend-batch-interval", "0s|100ms", BBOLT)),
    ignored(value("backend-batch-limit", "0|10000", BBOLT)),
    ignored(value("grpc-keepalive-min-time", "5s", KEEPALIVE)),
    ignored(value("grpc-keepalive-interval", "2h", KEEPALIVE)),
    ignored(value("grpc-keepalive-timeout", "20s", KEEPALIVE)),
    ignored(switch("socket-reuse-address", "false|true", "ports are always bound with SO_REUSEADDR")),
    ignored(value("raft-read-timeout", "5s", PEER_TIMEOUT)),
    ignored(value("raft-write-timeout", "5s", PEER_TIMEOUT)),
    // Clustering.
    value("discovery", "", DISCOVERY),
    value("discovery-endpoints", "", DISCOVERY),
    value("discovery-token", "", DISCOVERY),
    ignored(value("discovery-fallback", "proxy|exit", DISCOVERY)),
    ignored(value("discovery-proxy", "", DISCOVERY)),
    ignored(value("discovery-dial-timeout", "2s", DISCOVERY)),
    ignored(value("discovery-request-timeout", "5s", DISCOVERY)),
    ignored(value("discovery-keepalive-time", "2s", DISCOVERY)),
    ignored(value("discovery-keepalive-timeout", "6s", DISCOVERY)),
    ignored(switch("discovery-insecure-transport", "true", DISCOVERY)),
    ignored(switch("discovery-insecure-skip-tls-verify", "false", DISCOVERY)),
    ignored(value("discovery-cert", "", DISCOVERY)),
    ignored(value("discovery-key", "", DISCOVERY)),
    ignored(value("discovery-cacert", "", DISCOVERY)),
    ignored(value("discovery-user", "", DISCOVERY)),
    ignored(value("discovery-password", "", DISCOVERY)),
    ignored(value("force-new-cluster-bump-amount", "0", "use `synod snapshot restore --bump-revision`")),
    ignored(switch("next-cluster-version-compatible", "false", DOWNGRADE)),
    ignored(switch("strict-reconfig-check", "true", "changes that would lose the quorum are always refused")),
    ignored(switch("pre-vote", "true", "elections always begin with a pre-vote")),
    ignored(switch("enable-v2", "false", V2)),
    ignored(value("experimental-enable-v2v3", "", V2)),
    ignored(value("v2-deprecation", "not-yet|write-only", V2)),
    value("proxy", "off", PROXY),
    ignored(value("proxy-failure-wait", "5000", PROXY)),
    ignored(value("proxy-refresh-interval", "30000", PROXY)),
    ignored(value("proxy-dial-timeout", "1000", PROXY)),
    ignored(value("proxy-write-timeout", "5000", PROXY)),
    ignored(value("proxy-read-timeout", "0", PROXY)),
    // Security.
    ignored(value("client-cert-file", "", OWN_CLIENT)),
    ignored(value("client-key-file", "", OWN_CLIENT)),
    // Observation.
    ignored(switch("enable-pprof", "false", "Synod is not a Go program; use perf to profile it")),
    ignored(value("log-output", "default", "use --log-outputs")),
    ignored(value("log-package-levels", "", "all components share one log level; use --log-level")),
    ignored(switch("debug", "false", "use --log-level=debug")),
    ignored(switch("experimental-enable-distributed-tracing", "false", TRACING)),
    ignored(value("experimental-distributed-tracing-address", "localhost:4317", TRACING)),
    ignored(value("experimental-distributed-tracing-service-name", "etcd", TRACING)),
    ignored(value("experimental-distributed-tracing-instance-id", "", TRACING)),
    ignored(value("experimental-distributed-tracing-sampling-rate", "0", TRACING)),
    // Features.
    ignored(value(
        "feature-gates",
        "",
        "corruption checks and lease checkpoints are always on, and Synod has no other gates",
    )),
    ignored(switch("experimental-initial-corrupt-check", "false", CORRUPTION)),
    ignored(value("experimental-corrupt-check-time", "0s", CORRUPTION)),
    ignored(switch("experimental-compact-hash-check-enabled", "false", CORRUPTION)),
    ignored(value("experimental-compact-hash-check-time", "1m", CORRUPTION)),
    ignored(switch("experimental-enable-lease-checkpoint", "false", CHECKPOINT)),
    ignored(switch("experimental-enable-lease-checkpoint-persist", "false", CHECKPOINT)),
    ignored(value("experimental-compaction-batch-limit", "1000|0", COMPACTION)),
    ignored(value("experimental-compaction-sleep-interval", "0s|10ms", COMPACTION)),
    ignored(value("experimental-downgrade-check-time", "5s", DOWNGRADE)),
    ignored(switch(
        "experimental-memory-mlock",
        "false",
        "Synod cannot lock memory yet; disable swap instead",
    )),
    ignored(switch("experimental-txn-mode-write-with-shared-buffer", "true", BBOLT)),
    ignored(switch("experimental-stop-grpc-service-on-defrag", "false", DEFRAGMENTATION)),
    ignored(value("experimental-bootstrap-defrag-threshold-megabytes", "0", DEFRAGMENTATION)),
    // Flags of etcd 0.4.
    ignored(switch("cluster-active-size", "false", OBSOLETE)),
    ignored(switch("cluster-remove-delay", "false", OBSOLETE)),
    ignored(switch("cluster-sync-interval", "false", OBSOLETE)),
    ignored(switch("config", "false", OBSOLETE)),
    ignored(switch("force", "false", OBSOLETE)),
    ignored(switch("max-result-buffer", "false", OBSOLETE)),
    ignored(switch("max-retry-attempts", "false", OBSOLETE)),
    ignored(switch("peer-heartbeat-interval", "false", OBSOLETE)),
    ignored(switch("peer-election-timeout", "false", OBSOLETE)),
    ignored(switch("retry-interval", "false", OBSOLETE)),
    ignored(switch("snapshot", "false", OBSOLETE)),
    ignored(switch("v", "false", OBSOLETE)),
    ignored(switch("vv", "false", OBSOLETE)),
    // Unsafe.
    ignored(switch("unsafe-no-fsync", "false", "Synod syncs every write; use a faster disk")),
];
