//! Every flag of etcd 3.4 to 3.6: supported, ignored with a note, or refused with a reason.
//!
//! A flag that is not supported may be given a neutral value, which requests nothing: unit files
//! contain `--proxy=off`. A flag has the name that etcd 3.5 gives it, and may have aliases.

mod refused;

use super::settings::{ConfigError, Setting};
use crate::go_syntax::{duration, parse_bool, parse_integer, trim_quotes};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Boolean: only after `=`. Without a value it is true.
    Switch,
    /// After `=` or as the next argument.
    Value,
}

/// A supported flag.
#[derive(Debug)]
pub struct Flag {
    /// Without dashes.
    pub name: &'static str,
    pub kind: Kind,
    /// The default value; a description in angle brackets if it depends on other flags.
    pub default: &'static str,
    pub help: &'static str,
}

/// A flag of etcd that Synod does not support.
#[derive(Debug)]
pub struct RefusedFlag {
    /// Without dashes.
    pub name: &'static str,
    pub kind: Kind,
    /// The values that request nothing, separated by `|`. The first is etcd's default.
    pub neutral: &'static str,
    /// Whether other values are ignored with a note, and not refused.
    pub is_ignored: bool,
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
    ("max-learners", "experimental-max-learners"),
    ("memory-mlock", "experimental-memory-mlock"),
    ("peer-skip-client-san-verification", "experimental-peer-skip-client-san-verification"),
    ("snapshot-catchup-entries", "experimental-snapshot-catchup-entries"),
    ("warning-apply-duration", "experimental-warning-apply-duration"),
    ("warning-unary-request-duration", "experimental-warning-unary-request-duration"),
    ("watch-progress-notify-interval", "experimental-watch-progress-notify-interval"),
    ("experimental-backend-bbolt-freelist-type", "backend-bbolt-freelist-type"),
    ("experimental-snapshot-catch-up-entries", "experimental-snapshot-catchup-entries"),
];

/// A name that the catalogue knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Name {
    /// As the user wrote it, which may be an alias.
    pub written: &'static str,
    /// The name in the catalogue.
    pub flag: &'static str,
    pub kind: Kind,
}

#[derive(Debug)]
enum Lookup {
    Known(&'static Flag),
    Refused(&'static RefusedFlag),
    Unknown,
}

fn find(name: &str) -> Lookup {
    let known = groups().flat_map(|(_, flags)| flags).find(|flag| flag.name == name);
    let refused = || refused::FLAGS.iter().find(|flag| flag.name == name);
    known.map(Lookup::Known).or_else(|| refused().map(Lookup::Refused)).unwrap_or(Lookup::Unknown)
}

/// Finds a flag by its name or an alias, without dashes.
pub fn name(written: &str) -> Option<Name> {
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
pub fn nearest(name: &str) -> Option<&'static str> {
    nearest_of(name, names())
}

/// The candidate to suggest for an unknown name: one that ends with it after a dash, or the one
/// with the smallest edit distance, preferably with `name` as a prefix, or else one that contains
/// it.
pub fn nearest_of(name: &str, candidates: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    let candidates: Vec<&str> = candidates.collect();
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

/// Whether a flag takes a duration with a unit.
pub fn is_duration(flag: &str) -> bool {
    etcd_default(flag).is_some_and(|default| default != "0" && duration::parse(default).is_ok())
}

/// Whether a flag takes a whole number.
pub fn is_number(flag: &str) -> bool {
    etcd_default(flag).and_then(parse_integer::<i64>).is_some()
}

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
        ("Observation", OBSERVATION),
    ]
    .into_iter()
}

/// The default value of a supported flag.
pub fn default_of(name: &str) -> &'static str {
    etcd_default(name)
        .unwrap_or_else(|| unreachable!("{name} is read as a setting but is not in the catalogue"))
}

/// Refuses an unsupported setting, or returns a note that it has no effect. `None` for a supported
/// one, and for a neutral value.
pub fn check(setting: &Setting) -> Result<Option<String>, ConfigError> {
    let Lookup::Refused(flag) = find(setting.name()) else { return Ok(None) };
    let value = trim_quotes(&setting.value);
    let means = |neutral| match flag.kind {
        Kind::Switch => parse_bool(value) == parse_bool(neutral),
        Kind::Value => {
            value == neutral || duration::parse(value).is_ok_and(|time| Ok(time) == duration::parse(neutral))
        }
    };
    let is_neutral = value.is_empty() || flag.neutral.split('|').any(means);
    match (is_neutral, flag.is_ignored) {
        (true, _) => Ok(None),
        (false, true) => Ok(Some(format!("{} has no effect: {}", setting.origin_name(), flag.reason))),
        (false, false) => Err(setting.refused(format_args!("not supported: {}", flag.reason))),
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
        "etcd's YAML file, or TOML, with these settings; flags and variables are ignored then.",
    ),
    value("name", "default", "This member's name, unique in the cluster."),
    value("data-dir", "<name>.etcd", "Directory for everything this member keeps."),
    value("wal-dir", "", "Directory for the log alone, for instance on a disk of its own."),
    value("listen-client-urls", "http://localhost:2379", "Addresses for clients, separated by commas."),
    value(
        "listen-client-http-urls",
        "",
        "Addresses for HTTP without gRPC; --listen-client-urls serve gRPC alone then.",
    ),
    value("listen-peer-urls", "http://localhost:2380", "Addresses for other members."),
    value("advertise-client-urls", "http://localhost:2379", "Client URLs as others reach them."),
    switch("socket-reuse-port", "Let other processes listen on the same ports (SO_REUSEPORT)."),
    switch("version", "Print the version and exit."),
];

const CLUSTER: &[Flag] = &[
    value("initial-advertise-peer-urls", "http://localhost:2380", "Peer URLs as other members reach them."),
    value(
        "initial-cluster",
        "<name>=<initial-advertise-peer-urls>",
        "All members, as name=URL, separated by commas.",
    ),
    value("discovery-srv", "", "Domain whose SRV records list the members, instead of --initial-cluster."),
    value("discovery-srv-name", "", "Tells clusters of one domain apart: part of the records' service name."),
    value("initial-cluster-state", "new", "new: found a cluster. existing: join one."),
    switch("force-new-cluster", "Go on alone with this member's data: the majority is lost for good."),
    value("initial-cluster-token", "etcd-cluster", "Tells clusters apart whose members share addresses."),
    value(
        "heartbeat-interval",
        "100",
        "Milliseconds between a leader's heartbeats; at rest a quarter of the election timeout, if that is longer.",
    ),
    value("election-timeout", "1000", "Milliseconds without a leader before an election."),
    value("snapshot-count", "100000", "Committed entries between two snapshots of the log."),
    value(
        "experimental-snapshot-catchup-entries",
        "5000",
        "Entries kept behind a snapshot for followers that lag; at most 16 MiB of them.",
    ),
];

const LIMITS: &[Flag] = &[
    value("quota-backend-bytes", "0", "Bytes the store may take; 0 means 2 GiB, negative no limit."),
    value("max-request-bytes", "1572864", "Largest request, in bytes; at most 16777216."),
    value("max-txn-ops", "128", "Most operations in a transaction."),
    value(
        "max-concurrent-streams",
        "4294967295",
        "Open calls of one client connection; the default means 4096.",
    ),
    value("auto-compaction-mode", "periodic", "Forget history by age (periodic) or by count (revision)."),
    value("auto-compaction-retention", "0", "How much to keep: hours or 10m, or revisions. 0: all."),
    value(
        "experimental-watch-progress-notify-interval",
        "10m",
        "Time between progress notices of a quiet watch.",
    ),
];

const SECURITY: &[Flag] = &[
    value("cert-file", "", "Certificate shown to clients (PEM)."),
    value("key-file", "", "Its private key (PEM)."),
    value("trusted-ca-file", "", "Authorities of client certificates (PEM); clients must show one then."),
    switch(
        "client-cert-auth",
        "Require a client certificate signed by --trusted-ca-file; its common name is a user.",
    ),
    value("auth-token", "simple", "Tokens of users: simple, or jwt with its options."),
    value("auth-token-ttl", "300", "Seconds that a simple token lives without being used."),
    value("bcrypt-cost", "10", "Cost of hashing a password, 4 to 31; one more doubles the time."),
    value("client-crl-file", "", "Certificates of clients that were revoked (PEM or DER)."),
    value("client-cert-allowed-hostname", "", "Hosts for one of which a client's certificate must be valid."),
    value("client-cert-allowed-cn", "", "Common names, one of which a client's certificate must have."),
    switch("auto-tls", "Make a certificate for https client URLs, if none is given."),
    value("cipher-suites", "", "Cipher suites of TLS 1.2 by Go's names, separated by commas."),
    value("tls-min-version", "TLS1.2", "TLS1.2 or TLS1.3, for clients and peers."),
    value("tls-max-version", "", "TLS1.2 or TLS1.3, for clients and peers."),
    value("cors", "*", "Web origins whose scripts may read answers of the JSON gateway; * for all."),
    value("host-whitelist", "*", "Names by which HTTP requests without TLS may call this member; * for all."),
    Flag {
        name: "enable-grpc-gateway",
        kind: Kind::Switch,
        default: "true",
        help: "Serve the JSON gateway, /v3/.",
    },
    value("peer-cert-file", "", "Certificate shown to other members, as server and as client (PEM)."),
    value("peer-key-file", "", "Its private key (PEM)."),
    value("peer-client-cert-file", "", "Certificate for dialing other members, if it is another (PEM)."),
    value("peer-client-key-file", "", "Its private key (PEM)."),
    value("peer-trusted-ca-file", "", "Authorities of peer certificates (PEM)."),
    switch("peer-client-cert-auth", "Require a peer certificate signed by --peer-trusted-ca-file."),
    value("peer-crl-file", "", "Certificates of members that were revoked (PEM or DER)."),
    value("peer-cert-allowed-cn", "", "Common names, one of which a peer's certificate must have."),
    value("peer-cert-allowed-hostname", "", "Hosts for one of which a peer's certificate must be valid."),
    switch(
        "peer-auto-tls",
        "Make a certificate for https peer URLs, if none is given; who the peers are is not proven then.",
    ),
    value("self-signed-cert-validity", "1", "Years for which such certificates are valid."),
];

const OBSERVATION: &[Flag] = &[
    value("log-level", "info", "debug, info, warn, error, panic or fatal."),
    value("log-outputs", "default", "stderr, stdout, or files, separated by commas."),
    switch("enable-log-rotation", "Begin a new file when one of --log-outputs is full."),
    value(
        "log-rotation-config-json",
        "{}",
        "As in {\"maxsize\": 100, \"maxage\": 7, \"maxbackups\": 10, \"compress\": true}: megabytes, days and files; 0: no limit.",
    ),
    value("log-format", "console", "console: lines to read. json: etcd's, one object a line."),
    value("logger", "", "zap makes json the default of --log-format, as does a link named etcd."),
    value("metrics", "basic", "basic, or extensive for histograms of every request."),
    value("listen-metrics-urls", "", "Further addresses, for /metrics and /health alone."),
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
