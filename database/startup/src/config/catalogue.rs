//! Every flag of etcd 3.4 to 3.7: supported, ignored with a note, or refused with a reason.
//!
//! A flag that is not supported may be given a neutral value, which requests nothing: unit files
//! contain `--proxy=off`. A flag has the name that etcd 3.5 gives it, and may have aliases.

mod refused;

use synod_cli_support::go_syntax::{duration, parse_bool, parse_integer, trim_quotes};
use synod_server::api::ETCD_VERSION;

pub use super::settings::Kind;
pub(crate) use super::settings::Name;
use super::settings::{ConfigError, Setting};

/// A supported flag.
#[derive(Debug)]
pub struct Flag {
    /// The name without dashes.
    pub name: &'static str,
    /// Whether it takes a value.
    pub kind: Kind,
    /// The default value; a description in angle brackets if it depends on other flags.
    pub default: &'static str,
    /// Its description in the help and in the manual.
    pub help: &'static str,
}

/// A flag of etcd that Synod does not support. Despite the type's name, most of them are ignored.
#[derive(Debug)]
pub(crate) struct RefusedFlag {
    /// The name without dashes.
    pub name: &'static str,
    pub kind: Kind,
    /// The values that request nothing, separated by `|`. The first is etcd's default.
    pub(crate) neutral: &'static str,
    /// Whether other values are ignored with a note, and not refused.
    pub(crate) is_ignored: bool,
    /// The reason and the remedy, to follow "not supported".
    pub reason: &'static str,
}

/// Other names of flags, each with the name in the catalogue. Most are those of etcd 3.6.
const ALIASES: &[(&str, &str)] = &[
    ("bootstrap-defrag-threshold-megabytes", "experimental-bootstrap-defrag-threshold-megabytes"),
    ("compact-hash-check-time", "experimental-compact-hash-check-time"),
    ("compaction-batch-limit", "experimental-compaction-batch-limit"),
    ("compaction-sleep-interval", "experimental-compaction-sleep-interval"),
    ("corrupt-check-time", "experimental-corrupt-check-time"),
    ("distributed-tracing-address", "experimental-distributed-tracing-address"),
    ("distributed-tracing-instance-id", "experimental-distributed-tracing-instance-id"),
    ("distributed-tracing-sampling-rate", "experimental-distributed-tracing-sampling-rate"),
    ("distributed-tracing-service-name", "experimental-distributed-tracing-service-name"),
    ("downgrade-check-time", "experimental-downgrade-check-time"),
    ("enable-distributed-tracing", "experimental-enable-distributed-tracing"),
    ("memory-mlock", "experimental-memory-mlock"),
    ("peer-skip-client-san-verification", "experimental-peer-skip-client-san-verification"),
    ("snapshot-catchup-entries", "experimental-snapshot-catchup-entries"),
    ("warning-apply-duration", "experimental-warning-apply-duration"),
    ("warning-unary-request-duration", "experimental-warning-unary-request-duration"),
    ("watch-progress-notify-interval", "experimental-watch-progress-notify-interval"),
    ("experimental-backend-bbolt-freelist-type", "backend-bbolt-freelist-type"),
    ("experimental-max-learners", "max-learners"),
    ("experimental-snapshot-catch-up-entries", "experimental-snapshot-catchup-entries"),
];

#[derive(Debug)]
enum Lookup {
    Known(&'static Flag),
    Refused(&'static RefusedFlag),
    Unknown,
}

fn find(name: &str) -> Lookup {
    if let Some(flag) = groups().flat_map(|(_, flags)| flags).find(|flag| flag.name == name) {
        return Lookup::Known(flag);
    }
    refused::FLAGS.iter().find(|flag| flag.name == name).map_or(Lookup::Unknown, Lookup::Refused)
}

/// Finds a flag by its name or an alias, without dashes.
pub(crate) fn name(written: &str) -> Option<Name> {
    let alias = ALIASES.iter().find(|(alias, _)| *alias == written);
    let (flag, kind) = match find(alias.map_or(written, |(_, flag)| flag)) {
        Lookup::Known(flag) => (flag.name, flag.kind),
        Lookup::Refused(flag) => (flag.name, flag.kind),
        Lookup::Unknown => return None,
    };
    Some(Name { written: alias.map_or(flag, |(alias, _)| alias), flag, kind })
}

/// The names and aliases of all flags, supported and refused.
pub fn names() -> impl Iterator<Item = &'static str> {
    let known = groups().flat_map(|(_, flags)| flags).map(|flag| flag.name);
    known.chain(refused::FLAGS.iter().map(|flag| flag.name)).chain(ALIASES.iter().map(|(alias, _)| *alias))
}

/// The largest edit distance of a suggestion.
const EDITS_MAX: usize = 4;

/// The flag to suggest for an unknown name.
pub(crate) fn nearest(name: &str) -> Option<&'static str> {
    nearest_of(name, names())
}

/// The candidate to suggest for an unknown name. The first choice is one that ends with `-name`.
/// The second is the one with the smallest edit distance, if that is small; among equals, one that
/// begins with `name` wins. The last choice is one that contains `name`.
pub(crate) fn nearest_of(name: &str, candidates: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    let candidates: Vec<&str> = candidates.collect();
    // A name that is far longer than every candidate resembles none. It is not compared, because
    // that costs the product of both lengths, and a key in a file can be huge.
    if candidates.iter().all(|known| name.chars().nth(known.len() + EDITS_MAX).is_some()) {
        return None;
    }
    let suffix = format!("-{name}");
    if let Some(longer) = candidates.iter().find(|known| known.ends_with(&suffix)) {
        return Some(longer);
    }
    let near_enough = EDITS_MAX.min(name.chars().count().div_ceil(3));
    let edits =
        candidates.iter().map(|known| (strsim::levenshtein(name, known), !known.starts_with(name), *known));
    match edits.min() {
        Some((edits, _, known)) if edits <= near_enough => Some(known),
        _ => candidates.into_iter().find(|known| !name.is_empty() && known.contains(name)),
    }
}

/// Whether a flag takes a duration with a unit. Its default tells: flags have no declared types.
pub(crate) fn is_duration(flag: &str) -> bool {
    etcd_default(flag).is_some_and(|default| default != "0" && duration::parse(default).is_ok())
}

/// Whether a flag takes a whole number, as its default shows.
pub(crate) fn is_number(flag: &str) -> bool {
    etcd_default(flag).and_then(parse_integer::<i64>).is_some()
}

/// The default value of a flag, supported or not; `None` for an unknown name.
fn etcd_default(flag: &str) -> Option<&'static str> {
    match find(flag) {
        Lookup::Known(flag) => Some(flag.default),
        Lookup::Refused(flag) => flag.neutral.split('|').next(),
        Lookup::Unknown => None,
    }
}

/// The supported flags by topic, in the order of the help text.
pub fn groups() -> impl Iterator<Item = (&'static str, &'static [Flag])> {
    [
        ("Member", MEMBER),
        ("Cluster", CLUSTER),
        ("Limits and history", LIMITS),
        ("Security", SECURITY),
        ("Following another cluster", FOLLOWING),
        ("Logs and metrics", MONITORING),
        ("Pages for a browser", PAGES),
    ]
    .into_iter()
}

/// The default value of a supported flag.
pub(crate) fn default_of(name: &str) -> &'static str {
    etcd_default(name)
        .unwrap_or_else(|| unreachable!("{name} is read as a setting but is not in the catalogue"))
}

/// Refuses an unsupported setting, or returns a note that it has no effect. `None` for a supported
/// one, and for a neutral value.
pub fn check(setting: &Setting) -> Result<Option<String>, ConfigError> {
    let Lookup::Refused(flag) = find(setting.name()) else { return Ok(None) };
    let value = trim_quotes(&setting.value);
    // Whether the value means the same as a neutral one, as `60s` does for `1m`.
    let means = |neutral| match flag.kind {
        Kind::Switch => parse_bool(value) == parse_bool(neutral),
        Kind::Value => {
            value == neutral || duration::parse(value).is_ok_and(|time| Ok(time) == duration::parse(neutral))
        }
    };
    let is_neutral = value.is_empty() || flag.neutral.split('|').any(means);
    if is_neutral {
        Ok(None)
    } else if flag.is_ignored {
        Ok(Some(format!("{} has no effect: {}", setting.origin_name(), flag.reason)))
    } else {
        Err(setting.refused(format_args!("not supported: {}", flag.reason)))
    }
}

const fn value(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Value, default, help }
}

const fn switch(name: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Switch, default: "false", help }
}

const MEMBER: &[Flag] = &[
    value(
        "config-file",
        "",
        "Read all settings from this file, in etcd's YAML format or in TOML. Other flags and variables \
         are then ignored.",
    ),
    value("name", "default", "The name of this member, which must be unique in the cluster."),
    value(
        "zone",
        "",
        "The rack, room or data centre of this member. The replicas of a shard go to different zones.",
    ),
    value("data-dir", "<name>.etcd", "The directory for this member's data."),
    value("wal-dir", "", "A separate directory for the write-ahead log, such as one on its own disk."),
    value(
        "listen-client-urls",
        "http://localhost:2379",
        "The URLs to listen on for clients, separated by commas.",
    ),
    value(
        "listen-client-http-urls",
        "",
        "The URLs to listen on for plain HTTP requests. If set, --listen-client-urls serves only gRPC.",
    ),
    value("listen-peer-urls", "http://localhost:2380", "The URLs to listen on for other members."),
    value("advertise-client-urls", "http://localhost:2379", "The URLs at which clients reach this member."),
    switch("socket-reuse-port", "Let other processes listen on the same ports (SO_REUSEPORT)."),
    value(
        "reported-etcd-version",
        ETCD_VERSION,
        "The version of etcd that clients are told, if they demand another one. It changes no behaviour.",
    ),
    switch("version", "Print the version and exit."),
];

const CLUSTER: &[Flag] = &[
    value(
        "initial-advertise-peer-urls",
        "http://localhost:2380",
        "The URLs at which other members reach this member.",
    ),
    value(
        "initial-cluster",
        "<name>=<initial-advertise-peer-urls>",
        "All members of a new cluster, as NAME=URL, separated by commas.",
    ),
    value(
        "discovery-srv",
        "",
        "Look up the members in the DNS SRV records of this domain, instead of using --initial-cluster.",
    ),
    value(
        "discovery-srv-name",
        "",
        "A suffix for the service name in the SRV records, if a domain has several clusters.",
    ),
    value("initial-cluster-state", "new", "Use new to create a cluster, or existing to join one."),
    switch(
        "force-new-cluster",
        "Make this member the only member of its cluster, and keep its data. Use it when a majority of the \
     members is permanently lost. It is refused while a member with newer data runs.",
    ),
    value(
        "initial-cluster-token",
        "etcd-cluster",
        "A name that distinguishes clusters with the same addresses.",
    ),
    value(
        "heartbeat-interval",
        "100",
        "Milliseconds between the leader's heartbeats. An idle leader waits at least a quarter of the \
         election timeout.",
    ),
    value(
        "election-timeout",
        "1000",
        "The longest time, in milliseconds, that a member waits for the leader before it starts an \
         election. Slow disks and links need no higher value.",
    ),
    value(
        "replace-voter-after",
        "5m",
        "If the leader does not hear from a voter for this long, an observer takes its place.",
    ),
    value(
        "max-learners",
        "1",
        "The most learners that the cluster may have when this member is asked to add one.",
    ),
    value("snapshot-count", "100000", "The number of committed log entries between two snapshots."),
    value(
        "experimental-snapshot-catchup-entries",
        "5000",
        "The number of log entries that are kept after a snapshot for slow followers, up to 16 MiB.",
    ),
];

const FOLLOWING: &[Flag] = &[
    value(
        "follow",
        "",
        "The client URLs of all members of a running etcd or Synod. A new cluster copies and follows it, until `synod move switch`.",
    ),
    switch("standby", "Follow a Synod that keeps its clients, and refuse changes until `synod move switch`."),
    switch(
        "follow-read-only",
        "Change nothing in that cluster: refuse changes, renewals of leases and a switch.",
    ),
    value("follow-trusted-ca-file", "", "The CA certificates for verifying that cluster (PEM)."),
    value("follow-cert-file", "", "The client certificate for that cluster (PEM)."),
    value("follow-key-file", "", "Its private key (PEM)."),
    value("follow-user", "", "A user of that cluster with the role root."),
    value(
        "follow-password-file",
        "",
        "A file whose first line is that user's password. It is read at each login.",
    ),
    value(
        "follow-compare-interval",
        "1h",
        "The time between two comparisons of hashes. Each reads the whole store of one member of each cluster.",
    ),
];

const LIMITS: &[Flag] = &[
    value(
        "quota-backend-bytes",
        "0",
        "The limit for keys, history and leases, in bytes. 0 means 2 GiB, and a negative number means no limit.",
    ),
    value(
        "store-format",
        "auto",
        "4 converts the store to its newest format at once, and 3 never does. With auto, a new store has format 4, \
         and an old one gets it a day after the cluster's upgrade.",
    ),
    value(
        "revision-times",
        "auto",
        "Whether to record the times of revisions: on, off or auto. With auto, an upgraded cluster begins a day after \
         its upgrade, or with its first continuous backup.",
    ),
    value(
        "cache-bytes",
        "0",
        "The most memory for the store's caches, in bytes. It must be at least 44040192 (42 MiB). 0 means a 32nd of \
         the memory that the machine or the control group allows, up to 1 GiB.",
    ),
    value(
        "scrub-bytes-per-second",
        "16777216",
        "The rate at which the member reads its store from the disk to find damage. It pauses between two passes. \
         With 0 it makes only those that are requested.",
    ),
    value(
        "max-request-bytes",
        "1572864",
        "The size limit of a request, in bytes. It can be at most 16777216.",
    ),
    value("max-txn-ops", "128", "The maximum number of operations in a transaction."),
    value(
        "max-concurrent-streams",
        "4294967295",
        "The maximum number of open calls on one client connection. With the default value the limit is \
         4096.",
    ),
    value(
        "auto-compaction-mode",
        "periodic",
        "Whether automatic compaction keeps a period of time (periodic) or a number of revisions (revision).",
    ),
    value(
        "auto-compaction-retention",
        "0",
        "How much history automatic compaction keeps: a number of hours, a duration such as 10m, or a \
     number of revisions. 0 keeps everything.",
    ),
    value(
        "experimental-watch-progress-notify-interval",
        "10m",
        "The interval between progress notifications for a watch without events.",
    ),
];

const SECURITY: &[Flag] = &[
    value("cert-file", "", "The server certificate that is sent to clients (PEM)."),
    value("key-file", "", "The private key of --cert-file (PEM)."),
    value(
        "trusted-ca-file",
        "",
        "CA certificates for verifying clients, which must then send a certificate (PEM).",
    ),
    switch(
        "client-cert-auth",
        "Require a client certificate signed by --trusted-ca-file, and use its common name as the user \
         name.",
    ),
    value("auth-token", "simple", "The type of login tokens: simple, or jwt followed by its options."),
    value("auth-token-ttl", "300", "Seconds after which an unused simple token expires."),
    value(
        "kerberos-keytab",
        "",
        "A key table with the keys of HTTP/HOST, so that clients can log in with Kerberos tickets.",
    ),
    value(
        "kerberos-users",
        "*=*",
        "Rules from principals to users, such as */admin=root. The first that matches decides. A principal without \
         a realm is in that of the key table, which must then have only one.",
    ),
    value("bcrypt-cost", "10", "The cost of hashing a password, from 4 to 31. Each step doubles the time."),
    value("client-crl-file", "", "A list of revoked client certificates (PEM or DER)."),
    value("client-cert-allowed-hostname", "", "Accept only client certificates for one of these host names."),
    value("client-cert-allowed-cn", "", "Accept only client certificates with one of these common names."),
    switch("auto-tls", "Create a self-signed certificate for clients if --cert-file is not set."),
    value("cipher-suites", "", "The allowed TLS 1.2 cipher suites, with Go's names, separated by commas."),
    value("tls-min-version", "TLS1.2", "The oldest TLS version to accept: TLS1.2 or TLS1.3."),
    value("tls-max-version", "", "The newest TLS version to accept: TLS1.2 or TLS1.3."),
    value("cors", "*", "The web origins that may use the JSON gateway from a browser. * allows all."),
    value("host-whitelist", "*", "The host names that HTTP requests without TLS may use. * allows all."),
    Flag { default: "true", ..switch("enable-grpc-gateway", "Serve the JSON API under /v3/.") },
    value("peer-cert-file", "", "The certificate that is sent to other members (PEM)."),
    value("peer-key-file", "", "The private key of --peer-cert-file (PEM)."),
    value("peer-client-cert-file", "", "A separate certificate for outgoing connections to members (PEM)."),
    value("peer-client-key-file", "", "The private key of --peer-client-cert-file (PEM)."),
    value("peer-trusted-ca-file", "", "CA certificates for verifying other members (PEM)."),
    switch("peer-client-cert-auth", "Require a peer certificate signed by --peer-trusted-ca-file."),
    value("peer-crl-file", "", "A list of revoked peer certificates (PEM or DER)."),
    value("peer-cert-allowed-cn", "", "Accept only peer certificates with one of these common names."),
    value("peer-cert-allowed-hostname", "", "Accept only peer certificates for one of these host names."),
    switch(
        "experimental-peer-skip-client-san-verification",
        "Accept an incoming peer whose certificate is only for other hosts than its own and the members'.",
    ),
    switch(
        "peer-auto-tls",
        "Create a self-signed peer certificate if --peer-cert-file is not set. Traffic is then \
         encrypted, but peers are not authenticated.",
    ),
    value(
        "self-signed-cert-validity",
        "1",
        "The number of years for which self-signed certificates are valid.",
    ),
];

const MONITORING: &[Flag] = &[
    value("log-level", "info", "The lowest level to log: debug, info, warn, error, panic or fatal."),
    value("log-outputs", "default", "Where to log: stderr, stdout or file names, separated by commas."),
    switch("enable-log-rotation", "Start a new log file when the current one reaches its size limit."),
    value(
        "log-rotation-config-json",
        "{}",
        "The limits of log rotation, such as {\"maxsize\": 100, \"maxage\": 7, \"maxbackups\": 10, \
         \"compress\": true}. The numbers are megabytes per file, days to keep old files, and old files \
         to keep.",
    ),
    value("log-format", "console", "Use console for readable lines, or json for one JSON object per line."),
    value("logger", "", "With zap, the default log format is json, as it is under the program name etcd."),
    value(
        "experimental-warning-unary-request-duration",
        "300ms",
        "Log a request that takes longer than this.",
    ),
    value(
        "experimental-warning-apply-duration",
        "100ms",
        "Log a batch of changes that takes longer than this to apply.",
    ),
    value("audit-log", "", "A file that gets one line of JSON for each change by a client of this member."),
    switch(
        "audit-log-required",
        "Refuse changes while the audit log cannot be written, instead of dropping its lines.",
    ),
    value("metrics", "basic", "Use basic, or extensive to add latency histograms for all requests."),
    value("listen-metrics-urls", "", "Additional URLs that serve only /metrics and the probes."),
];

const PAGES: &[Flag] = &[
    value(
        "web-listen",
        "",
        "Serve the pages at this URL, such as http://127.0.0.1:2378. An https URL uses --cert-file; an \
         http URL must have a loopback address.",
    ),
    switch("web-write", "Allow the pages to change and delete keys."),
    value("web-hosts", "", "Further host names that browsers may use for the pages, separated by commas."),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_stands_twice() {
        let mut names: Vec<_> = names().collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }

    #[test]
    fn every_alias_names_a_flag() {
        for (alias, flag) in ALIASES {
            assert_eq!(name(alias).map(|name| (name.written, name.flag)), Some((*alias, *flag)));
        }
    }

    #[test]
    fn every_refusal_is_a_sentence_and_every_neutral_switch_a_switch() {
        for flag in refused::FLAGS {
            assert!(
                flag.reason.len() > 10 && !flag.reason.ends_with('.'),
                "{}: {:?}",
                flag.name,
                flag.reason
            );
            if flag.kind == Kind::Switch {
                assert!(flag.neutral.split('|').all(|value| parse_bool(value).is_some()), "{}", flag.name);
            }
        }
    }
}
