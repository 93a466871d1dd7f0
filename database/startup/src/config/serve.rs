//! The validated configuration of one member, for `synod serve` and for each member of `synod dev`.
//!
//! [`ServeConfig::from_settings`] builds it, with a method of `Reader` for each setting that needs
//! more than parsing. An invalid setting is an error. One that is only ignored or unwise adds a
//! *note* for the operator.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use synod_cli_support::go_syntax::{duration, parse_bool, split_list, trim_quotes};
use synod_cli_support::log::{Log, LogOutput, Rotation};
use synod_server::api::{EtcdVersion, feature_gates};
pub(crate) use synod_server::engine::AutoCompaction;
use synod_server::engine::{RevisionTimes, StoreFormat};
use synod_transport::CipherSuites;
use tracing::Level;

use super::auth::{self, AuthConfig};
use super::catalogue;
use super::certificates::TlsFiles;
use super::cluster::{self, ClusterState, InitialMember};
use super::listeners::{self, Location};
use super::reader::Reader;
use super::settings::{ConfigError, FREE_TEXTS, Origin, Settings};
use super::urls::Url;
use super::web::WebConfig;
use crate::memory::CACHE_BYTES_MIN;

/// The default quota of the store, in bytes.
pub(crate) const QUOTA_BYTES_DEFAULT: u64 = 2 << 30;
/// The largest quota that causes no note.
const QUOTA_BYTES_WISE_MAX: u64 = 8 << 30;
/// The largest request limit that causes no note.
const REQUEST_BYTES_WISE_MAX: u64 = 10 << 20;
/// The largest request limit: a record of the log and a frame between members have this size.
const REQUEST_BYTES_MAX: u32 = 16 << 20;
/// The part of a record that is kept for the headers around a request.
const REQUEST_HEADERS_BYTES: u32 = 64 << 10;
/// The shortest interval of progress notifications, as in etcd.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The longest name of a zone. The shard map has one for each member.
const ZONE_BYTES_MAX: usize = 128;
/// The costs that a password can be hashed with.
const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=31;
/// The longest election timeout, as in etcd.
pub(crate) const ELECTION_TIMEOUT_MAX: Duration = Duration::from_millis(50_000);
/// The election timeout is at least this many heartbeat intervals.
const HEARTBEATS_PER_ELECTION_MIN: u32 = 5;

/// A valid configuration, with notes about settings that are ignored or not recommended.
#[derive(Debug)]
pub struct Loaded {
    /// The configuration, with the defaults of all settings that were not given.
    pub config: ServeConfig,
    /// Sentences for the operator, without the prefix `Note: `.
    pub notes: Vec<String>,
}

/// The configuration of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServeConfig {
    /// The name by which `--initial-cluster` and the member list know it.
    pub name: String,
    /// The group of members that may fail together with this one; empty if it is not known.
    pub(crate) zone: String,
    /// Derived from its peer URLs and the token (see [`cluster`]), unless the data directory has
    /// it.
    pub member_id: u64,
    /// Derived from the initial members and the token, unless the data directory has it.
    pub cluster_id: u64,
    /// The directory that holds `member/`.
    pub data_dir: PathBuf,
    /// The directory of the log, if it has one of its own.
    pub wal_dir: Option<PathBuf>,
    /// Where clients are served. No listen URL has a host name other than `localhost`; see
    /// `listeners`.
    pub listen_client_urls: Vec<Url>,
    /// Where clients are told to connect.
    pub advertise_client_urls: Vec<Url>,
    /// Where other members are served.
    pub listen_peer_urls: Vec<Url>,
    /// Where the other members are told to connect, until the member list says otherwise.
    pub initial_advertise_peer_urls: Vec<Url>,
    /// Addresses for requests without gRPC. If there are any, the client URLs serve gRPC alone.
    pub(crate) listen_client_http_urls: Vec<Url>,
    /// Additional addresses for metrics and health.
    pub(crate) listen_metrics_urls: Vec<Url>,
    /// Whether other processes may listen on the same ports.
    pub reuse_port: bool,
    /// Web origins whose scripts may read responses; `None` for all.
    pub cors: Option<BTreeSet<String>>,
    /// Names by which HTTP requests without TLS may call this member; `None` for all.
    pub host_whitelist: Option<BTreeSet<String>>,
    /// Whether IP addresses and names without a dot count as whitelisted. Only `synod dev` sets it.
    pub accepts_local_names: bool,
    /// Whether the JSON gateway is served.
    pub(crate) enable_grpc_gateway: bool,
    /// The initial members, including this one, sorted by name. If the data directory knows its
    /// members, they take the place of these.
    pub initial_cluster: Vec<InitialMember>,
    /// [`ClusterState::Existing`] only if this member has yet to join the cluster.
    pub initial_cluster_state: ClusterState,
    /// Whether this member is to become the only one of its cluster.
    pub(crate) force_new_cluster: bool,
    /// Distinguishes clusters whose members have the same addresses.
    pub initial_cluster_token: String,
    pub(crate) heartbeat_interval: Duration,
    /// Without a leader for this long, a member starts an election. At least five heartbeats.
    pub(crate) election_timeout: Duration,
    /// Committed entries between two snapshots of the log. At least 1.
    pub(crate) snapshot_entries: u64,
    /// The most entries that the log keeps behind a snapshot.
    pub(crate) retained_entries: usize,
    /// The silence after which a voter gives its vote to an observer.
    pub(crate) replace_voter_after: Duration,
    /// The most learners that the cluster may have after this member has added one.
    pub(crate) learners_max: u32,
    /// The version of etcd that clients are told.
    pub(crate) etcd_version: EtcdVersion,
    /// When the store gets its newest format.
    pub(crate) store_format: StoreFormat,
    pub(crate) revision_times: RevisionTimes,
    /// The source that the cluster follows in a live migration or as a standby.
    pub(crate) follow: super::follow::FollowConfig,
    /// The rate of the scrubber. With 0 it makes only the passes that are requested.
    pub(crate) scrub_bytes_per_second: u64,
    /// The memory for the store's caches; `None` for a share of the machine's.
    pub(crate) cache_bytes: Option<u64>,
    /// Size limit of the store, if there is one.
    pub(crate) quota_bytes: Option<u64>,
    pub(crate) request_bytes_max: u32,
    pub(crate) transaction_operations_max: u32,
    /// Open streams of a client connection; `None` for the server's own limit.
    pub(crate) streams_max: Option<u32>,
    pub(crate) auto_compaction: AutoCompaction,
    /// Interval of progress notifications for a watch without events.
    pub(crate) watch_progress_notify_interval: Duration,
    /// Certificates for clients. They are always present if a client URL is `https`.
    pub client_tls: Option<TlsFiles>,
    /// Certificates for members. They are always present if a listen URL for peers is `https`.
    /// Without one they may still serve for dialing.
    pub peer_tls: Option<TlsFiles>,
    /// Whether the certificate of an incoming peer may be for any host.
    pub(crate) skips_dialer_host: bool,
    pub(crate) auth: AuthConfig,
    /// The cipher suites for clients and members.
    pub cipher_suites: CipherSuites,
    /// From `--log-level`, `--log-outputs` and the flags that go with them.
    pub log: Log,
    /// A request is logged if it takes longer than this.
    pub(crate) slow_request: Duration,
    /// A batch of changes is logged if it takes longer than this to apply.
    pub(crate) slow_apply: Duration,
    /// The file of the audit log, and whether changes are refused while it cannot be written.
    pub(crate) audit_log: Option<(PathBuf, bool)>,
    /// Whether the metrics include histograms of all requests.
    pub(crate) has_extensive_metrics: bool,
    /// The pages for a browser, if they are served.
    pub web: Option<WebConfig>,
}

impl ServeConfig {
    /// Validates settings. Returns the first error.
    pub fn from_settings(settings: &Settings) -> Result<Loaded, ConfigError> {
        let notes = settings.iter().filter_map(|setting| catalogue::check(setting).transpose());
        let mut read = Reader { settings, notes: notes.collect::<Result<_, _>>()? };
        read.note_wrappings();
        read.note_feature_gates();

        let name = read.name()?;
        let token = read.setting("initial-cluster-token").value;
        let listen_client_urls = read.listen_urls("listen-client-urls")?;
        let listen_client_http_urls = read.listen_urls("listen-client-http-urls")?;
        let listen_peer_urls = read.listen_urls("listen-peer-urls")?;
        let listen_metrics_urls = read.listen_urls("listen-metrics-urls")?;
        let (initial_cluster, own) = read.initial_cluster(&name, &token, &listen_peer_urls)?;
        let (heartbeat_interval, election_timeout) = read.raft_times()?;
        let data_dir = read.data_dir(&name)?;
        let web_urls = read.listen_urls("web-listen")?;
        let for_clients = &[
            ("listen-client-urls", &listen_client_urls[..]),
            ("listen-client-http-urls", &listen_client_http_urls),
            ("listen-metrics-urls", &listen_metrics_urls),
            ("web-listen", &web_urls),
        ];
        let client_tls = read.client_tls(&data_dir, for_clients)?;

        let config = Self {
            member_id: own.id,
            cluster_id: cluster::cluster_id(&initial_cluster, &token),
            cipher_suites: read.cipher_suites()?,
            advertise_client_urls: read.advertise_client_urls()?,
            initial_cluster_state: read.cluster_state()?,
            force_new_cluster: read.switch("force-new-cluster")?,
            snapshot_entries: read
                .number_or_default("snapshot-count", "a number of entries, such as 100000")?,
            retained_entries: read.number_or_default(
                "experimental-snapshot-catchup-entries",
                "a number of entries, such as 5000",
            )?,
            replace_voter_after: read.duration_or_default("replace-voter-after")?,
            learners_max: read.number("max-learners", "a number of learners, such as 3")?,
            etcd_version: read.etcd_version()?,
            store_format: read.store_format()?,
            revision_times: read.revision_times()?,
            follow: read.follow()?,
            cache_bytes: read.cache_bytes()?,
            scrub_bytes_per_second: read
                .number("scrub-bytes-per-second", "a number of bytes, such as 16777216")?,
            quota_bytes: read.quota()?,
            request_bytes_max: read.request_bytes_max()?,
            transaction_operations_max: read.transaction_operations_max()?,
            streams_max: read.streams_max()?,
            reuse_port: read.switch("socket-reuse-port")?,
            auto_compaction: read.auto_compaction()?,
            watch_progress_notify_interval: read.progress_interval()?,
            auth: read.auth()?,
            web: read.web(&web_urls, &listen_client_urls, client_tls.as_ref())?,
            client_tls,
            peer_tls: read.peer_tls(&data_dir, &listen_peer_urls)?,
            skips_dialer_host: read.switch("experimental-peer-skip-client-san-verification")?,
            cors: read.names("cors"),
            host_whitelist: read.names("host-whitelist"),
            accepts_local_names: false,
            enable_grpc_gateway: read.switch("enable-grpc-gateway")?,
            log: read.log()?,
            slow_request: read.duration_or_default("experimental-warning-unary-request-duration")?,
            slow_apply: read.duration_or_default("experimental-warning-apply-duration")?,
            audit_log: read.audit_log()?,
            has_extensive_metrics: read.has_extensive_metrics(),
            name,
            zone: read.zone()?,
            data_dir,
            wal_dir: read.path("wal-dir"),
            listen_client_urls,
            listen_peer_urls,
            initial_advertise_peer_urls: own.peer_urls,
            listen_client_http_urls,
            listen_metrics_urls,
            initial_cluster,
            initial_cluster_token: token,
            heartbeat_interval,
            election_timeout,
        };
        Ok(Loaded { config, notes: read.notes })
    }

    /// Whether a member of Synod has started in the data directory, or was restored into it.
    pub(crate) fn has_identity(&self) -> bool {
        self.data_dir.join("member").join("identity").exists()
    }

    /// The URLs at which clients, probes and pages are served.
    pub(crate) fn client_listen_urls(&self) -> impl Iterator<Item = &Url> {
        let clients = self.listen_client_urls.iter().chain(&self.listen_client_http_urls);
        clients.chain(&self.listen_metrics_urls).chain(self.web.as_ref().map(|web| &web.url))
    }

    /// The certificates for clients, if a URL has TLS. Otherwise their files need not exist.
    pub fn served_client_tls(&self) -> Option<&TlsFiles> {
        let serves_tls = self.client_listen_urls().any(|url| url.is_tls);
        if serves_tls { self.client_tls.as_ref() } else { None }
    }
}

/// Whether the settings select a log in JSON.
pub(super) fn logs_json(settings: &Settings) -> Result<bool, ConfigError> {
    let Some(format) = settings.given("log-format") else {
        return Ok(settings.given("logger").is_some_and(|logger| logger.value == "zap"));
    };
    match format.value.to_ascii_lowercase().as_str() {
        "json" => Ok(true),
        "console" => Ok(false),
        _ => Err(format.expected("json or console")),
    }
}

impl Reader<'_> {
    /// Notes quotes and spaces around free text. They may be intended; if not, the member has
    /// another name or directory than the user expects.
    fn note_wrappings(&mut self) {
        let settings = self.settings;
        let wrapped = FREE_TEXTS.iter().filter_map(|name| settings.given(name));
        let wrapped = wrapped.filter(|setting| trim_quotes(&setting.value) != setting.value);
        self.notes.extend(wrapped.map(|setting| {
            format!(
                "{} {:?}: the quotes or spaces around it are part of the value",
                setting.origin_name(),
                setting.value
            )
        }));
    }

    /// Notes mistakes in `--feature-gates`. No gate has an effect, so a mistake is no reason to
    /// refuse the start.
    fn note_feature_gates(&mut self) {
        let setting = self.setting("feature-gates");
        let known = || feature_gates().chain(["AllAlpha", "AllBeta"]);
        for gate in split_list(&setting.value) {
            let (name, value) = gate.split_once('=').unwrap_or((gate, ""));
            let name = name.trim();
            let problem = if parse_bool(value.trim()).is_none() {
                format!("expected NAME=true or NAME=false, found {gate:?}")
            } else if known().all(|known| known != name) {
                let advice = catalogue::nearest_of(name, known())
                    .map_or_else(|| "remove it".to_owned(), |nearest| format!("did you mean {nearest}?"));
                format!("{name:?} is not a feature gate of etcd; {advice}")
            } else {
                continue;
            };
            self.notes.push(format!("{}: {problem}", setting.origin_name()));
        }
    }

    fn cache_bytes(&self) -> Result<Option<u64>, ConfigError> {
        let expected = format!("0, or a number of bytes from {CACHE_BYTES_MIN} on");
        match self.number("cache-bytes", &expected)? {
            0 => Ok(None),
            bytes @ CACHE_BYTES_MIN.. => Ok(Some(bytes)),
            _ => Err(self.setting("cache-bytes").expected(&expected)),
        }
    }

    fn revision_times(&self) -> Result<RevisionTimes, ConfigError> {
        let setting = self.setting("revision-times");
        match setting.value.as_str() {
            "auto" => Ok(RevisionTimes::Automatic),
            "on" | "true" => Ok(RevisionTimes::On),
            "off" | "false" => Ok(RevisionTimes::Off),
            _ => Err(setting.expected("auto, on or off")),
        }
    }

    fn store_format(&self) -> Result<StoreFormat, ConfigError> {
        let setting = self.setting("store-format");
        match setting.value.as_str() {
            "auto" => Ok(StoreFormat::Automatic),
            "3" => Ok(StoreFormat::Kept),
            "4" => Ok(StoreFormat::Newest),
            _ => Err(setting.expected("auto, 3 or 4")),
        }
    }

    fn etcd_version(&self) -> Result<EtcdVersion, ConfigError> {
        let setting = self.setting("reported-etcd-version");
        setting.value.parse().map_err(|expected| setting.expected(expected))
    }

    fn name(&self) -> Result<String, ConfigError> {
        let setting = self.setting("name");
        if setting.value.contains([',', '=']) || setting.value.chars().any(char::is_control) {
            return Err(setting.expected("a name without commas, = and control characters"));
        }
        Ok(setting.value)
    }

    fn zone(&self) -> Result<String, ConfigError> {
        let setting = self.setting("zone");
        let zone = trim_quotes(&setting.value);
        if zone.len() > ZONE_BYTES_MAX || zone.chars().any(char::is_control) {
            let expected = format!("a name of at most {ZONE_BYTES_MAX} bytes without control characters");
            return Err(setting.expected(expected));
        }
        Ok(zone.to_owned())
    }

    fn data_dir(&self, name: &str) -> Result<PathBuf, ConfigError> {
        if let Some(path) = self.path("data-dir") {
            return Ok(path);
        }
        if name.contains(['/', '\\']) || name.starts_with('.') {
            let message =
                "must be a plain file name unless --data-dir is set, because it also names the directory";
            return Err(self.setting("name").refused(message));
        }
        Ok(PathBuf::from(format!("{name}.etcd")))
    }

    /// The URLs of a listen flag. Each must have an IP address, `localhost` or the path of a
    /// socket.
    fn listen_urls(&self, name: &'static str) -> Result<Vec<Url>, ConfigError> {
        let urls = self.urls(name)?;
        // Only a TCP port for clients can serve with and without TLS at once.
        let may_be_shared =
            |location| name.starts_with("listen-client") && matches!(location, Location::Tcp(_));
        let sockets = listeners::sockets(&urls);
        if sockets.iter().any(|socket| socket.has_tls && socket.has_plain && !may_be_shared(socket.location))
        {
            return Err(self.setting(name).expected("different ports for the URLs with and without TLS"));
        }
        let Some(url) = urls.iter().find(|url| !url.is_file && url.bind_address().is_none()) else {
            return Ok(urls);
        };
        let problem = if url.host.is_empty() { "has no address" } else { "has a host name" };
        let expected =
            format!("an IP address to listen on, such as http://0.0.0.0:{}; {url} {problem}", url.port);
        Err(self.setting(name).expected(expected))
    }

    fn advertise_client_urls(&self) -> Result<Vec<Url>, ConfigError> {
        // etcd requires `--advertise-client-urls` only if the listen URLs come from a flag or a
        // variable, and accepts an empty value.
        let listens = matches!(self.setting("listen-client-urls").origin, Origin::Flag | Origin::Variable);
        if listens && self.settings.get("advertise-client-urls").is_none() {
            return Err(self.setting("advertise-client-urls").refused(
                "required when --listen-client-urls is set: list the URLs at which clients reach this \
                 member",
            ));
        }
        self.advertise_urls("advertise-client-urls")
    }

    fn milliseconds(&self, name: &'static str, example: u32) -> Result<Duration, ConfigError> {
        let expected = format!("a whole number of milliseconds above 0, such as {example}");
        match self.number(name, &expected)? {
            0 => Err(self.setting(name).expected(expected)),
            milliseconds => Ok(Duration::from_millis(milliseconds)),
        }
    }

    /// The heartbeat interval and the election timeout.
    fn raft_times(&self) -> Result<(Duration, Duration), ConfigError> {
        let heartbeat = self.milliseconds("heartbeat-interval", 100)?;
        let election = self.milliseconds("election-timeout", 1000)?;
        if election > ELECTION_TIMEOUT_MAX {
            let max = ELECTION_TIMEOUT_MAX.as_millis();
            return Err(self
                .setting("election-timeout")
                .expected(format_args!("at most {max} milliseconds")));
        }
        if election < heartbeat.saturating_mul(HEARTBEATS_PER_ELECTION_MIN) {
            return Err(self.setting("election-timeout").expected(format_args!(
                "at least {HEARTBEATS_PER_ELECTION_MIN} times --heartbeat-interval, which is {} ms",
                heartbeat.as_millis()
            )));
        }
        Ok((heartbeat, election))
    }

    /// The quota in bytes; `None` for a negative number, which means no limit.
    fn quota(&mut self) -> Result<Option<u64>, ConfigError> {
        let bytes: i64 = self.number("quota-backend-bytes", "a number of bytes, such as 8589934592")?;
        let quota = match u64::try_from(bytes) {
            Err(_) => return Ok(None),
            Ok(0) => QUOTA_BYTES_DEFAULT,
            Ok(bytes) => bytes,
        };
        if quota > QUOTA_BYTES_WISE_MAX {
            self.notes.push(format!(
                "--quota-backend-bytes {quota} is more than the suggested {QUOTA_BYTES_WISE_MAX}"
            ));
        }
        Ok(Some(quota))
    }

    fn request_bytes_max(&mut self) -> Result<u32, ConfigError> {
        let bytes: u64 = self.number_or_default("max-request-bytes", "a number of bytes, such as 1572864")?;
        let allowed = u32::try_from(bytes).unwrap_or(u32::MAX);
        // Too high a limit is lowered, and not refused. Published unit files for etcd set limits
        // that hardly any request reaches, and must still start.
        if allowed > REQUEST_BYTES_MAX {
            self.notes.push(format!(
                "--max-request-bytes {bytes} is lowered to {REQUEST_BYTES_MAX} (16 MiB), which is the largest \
                 entry that the log can store; 64 KiB of it are kept for headers"
            ));
        } else if bytes > REQUEST_BYTES_WISE_MAX {
            self.notes.push(format!(
                "--max-request-bytes {bytes} is more than the suggested {REQUEST_BYTES_WISE_MAX}"
            ));
        }
        Ok(allowed.min(REQUEST_BYTES_MAX - REQUEST_HEADERS_BYTES))
    }

    fn transaction_operations_max(&self) -> Result<u32, ConfigError> {
        let operations: u64 = self.number_or_default("max-txn-ops", "a number, such as 128")?;
        // No request is large enough to hold more than `u32::MAX` operations.
        Ok(u32::try_from(operations).unwrap_or(u32::MAX))
    }

    /// etcd's default, the highest number, stands for the server's own limit.
    fn streams_max(&self) -> Result<Option<u32>, ConfigError> {
        let streams = self.number_or_default("max-concurrent-streams", "a number, such as 1000")?;
        Ok((streams < u32::MAX).then_some(streams))
    }

    /// Reads the mode and the retention of automatic compaction. A period without a unit is in
    /// hours.
    fn auto_compaction(&mut self) -> Result<AutoCompaction, ConfigError> {
        let mode = self.setting("auto-compaction-mode");
        let retention = self.setting("auto-compaction-retention");
        let number = retention.value.parse::<u64>().ok();
        let compaction = match (mode.value.to_ascii_lowercase().as_str(), number) {
            ("periodic" | "revision", Some(0)) => AutoCompaction::Off,
            ("periodic", Some(hours)) => {
                AutoCompaction::Periodic(Duration::from_secs(hours.min(u32::MAX.into()) * 3600))
            }
            ("periodic", None) => {
                let Ok(period) = duration::parse(&retention.value) else {
                    return Err(
                        retention.expected(format_args!("hours as a number, or {}", duration::EXPECTED))
                    );
                };
                AutoCompaction::Periodic(period)
            }
            ("revision", Some(revisions)) => AutoCompaction::Revisions(revisions),
            // etcd takes the nanoseconds of such a duration for a number of revisions, which is
            // never reached.
            ("revision", None) if duration::parse(&retention.value).is_ok() => {
                let name = retention.origin_name();
                self.notes
                    .push(format!("{name} is a duration, but the mode is revision, so nothing is compacted"));
                AutoCompaction::Off
            }
            ("revision", None) => return Err(retention.expected("a number of revisions, such as 1000")),
            _ => return Err(mode.expected("periodic or revision")),
        };
        let is_zero = compaction == AutoCompaction::Periodic(Duration::ZERO);
        Ok(if is_zero { AutoCompaction::Off } else { compaction })
    }

    fn progress_interval(&mut self) -> Result<Duration, ConfigError> {
        const NAME: &str = "experimental-watch-progress-notify-interval";
        let setting = self.setting(NAME);
        if setting.value.strip_prefix('-').is_some_and(|time| duration::parse(time).is_ok()) {
            self.notes.push(format!("{} is negative, so the default is used", setting.origin_name()));
            return Ok(duration::parse(catalogue::default_of(NAME)).expect("it is a duration"));
        }
        Ok(self.duration_or_default(NAME)?.max(PROGRESS_INTERVAL_MIN))
    }

    /// A duration, of which 0 stands for the default.
    fn duration_or_default(&self, name: &'static str) -> Result<Duration, ConfigError> {
        let setting = self.setting(name);
        match duration::parse(&setting.value) {
            Ok(Duration::ZERO) => Ok(duration::parse(catalogue::default_of(name)).expect("it is a duration")),
            Ok(time) => Ok(time),
            Err(_) => Err(setting.expected(duration::EXPECTED)),
        }
    }

    /// A list of names; `None` if it is empty or has `*`, which both stand for all.
    fn names(&self, name: &'static str) -> Option<BTreeSet<String>> {
        let names: BTreeSet<String> = self.list(name).into_iter().collect();
        (!names.is_empty() && !names.contains("*")).then_some(names)
    }

    fn log(&mut self) -> Result<Log, ConfigError> {
        let is_json = logs_json(self.settings)?;
        let names = self.setting("log-outputs");
        let mut outputs = Vec::new();
        for name in split_list(&names.value) {
            let output = match name {
                // systemd copies the standard error of a service to its journal.
                "default" | "stderr" | "/dev/stderr" | "systemd/journal" => LogOutput::Stderr,
                "stdout" | "/dev/stdout" => LogOutput::Stdout,
                file => LogOutput::File(PathBuf::from(file.strip_prefix("file://").unwrap_or(file))),
            };
            if !outputs.contains(&output) {
                outputs.push(output);
            }
        }
        if outputs.is_empty() {
            outputs.push(LogOutput::Stderr);
        }

        let mut rotation = None;
        if self.switch("enable-log-rotation")? {
            let has_file = outputs.iter().any(|output| matches!(output, LogOutput::File(_)));
            if !has_file && self.path("audit-log").is_none() {
                return Err(self.setting("log-outputs").expected("a file, because log rotation is enabled"));
            }
            let setting = self.setting("log-rotation-config-json");
            let parsed = Rotation::parse(&setting.value, &mut self.notes);
            rotation = Some(parsed.map_err(|expected| setting.expected(expected))?);
        }
        Ok(Log { level: self.log_level()?, is_json, outputs, rotation })
    }

    fn audit_log(&self) -> Result<Option<(PathBuf, bool)>, ConfigError> {
        match (self.path("audit-log"), self.switch("audit-log-required")?) {
            (None, true) => {
                Err(self.setting("audit-log").expected("a file, because the audit log is required"))
            }
            (path, is_required) => Ok(path.map(|path| (path, is_required))),
        }
    }

    fn auth(&mut self) -> Result<AuthConfig, ConfigError> {
        let tokens = self.setting("auth-token");
        let jwt = auth::parse_tokens(&tokens.value, &mut self.notes)
            .map_err(|expected| tokens.expected(expected))?;
        let seconds = self.number_or_default("auth-token-ttl", "a number of seconds, such as 300")?;
        let mut bcrypt_cost = self.number("bcrypt-cost", "a number from 4 to 31, such as 10")?;
        if !BCRYPT_COSTS.contains(&bcrypt_cost) {
            self.notes.push(format!(
                "--bcrypt-cost {bcrypt_cost} is not between 4 and 31, so 10 is used, as in etcd"
            ));
            bcrypt_cost = 10;
        }
        Ok(AuthConfig {
            jwt,
            token_ttl: Duration::from_secs(seconds),
            bcrypt_cost,
            certificate_users: self.switch("client-cert-auth")?,
            keytab: self.path("kerberos-keytab"),
            principals: self.list("kerberos-users"),
        })
    }

    fn log_level(&self) -> Result<Level, ConfigError> {
        let setting = self.setting("log-level");
        Ok(match setting.value.to_ascii_lowercase().as_str() {
            "debug" => Level::DEBUG,
            "info" => Level::INFO,
            "warn" | "warning" => Level::WARN,
            "error" | "dpanic" | "panic" | "fatal" => Level::ERROR,
            _ => return Err(setting.expected("debug, info, warn, error, panic or fatal")),
        })
    }

    fn has_extensive_metrics(&mut self) -> bool {
        let setting = self.setting("metrics");
        let value = setting.value.to_ascii_lowercase();
        if value != "basic" && value != "extensive" {
            self.notes.push(format!("{}; basic is used", setting.expected("basic or extensive")));
        }
        value == "extensive"
    }
}
