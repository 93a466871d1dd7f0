//! Tests of the configuration, with every setting from every source.

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use proptest::prelude::*;
use synod_cli_support::log::LogOutput;
use synod_transport::CipherSuites;
use tracing::Level;

use super::certificates::TlsFiles;
use super::cluster::ClusterState;
use super::serve::{AutoCompaction, QUOTA_BYTES_DEFAULT};
use super::*;

mod etcds_rules;

fn from_flags(arguments: &[&str]) -> Result<ServeConfig, String> {
    from_all(arguments, &[]).map(|loaded| loaded.config)
}

fn from_all(arguments: &[&str], variables: &[(&str, &str)]) -> Result<Loaded, String> {
    let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
    let variables = variables.iter().map(|(name, value)| (OsString::from(name), OsString::from(value)));
    load_flags(&arguments, variables).map_err(|error| error.to_string())
}

/// Checks that each command line is refused with an error that contains the given text.
fn assert_refused(table: &[(&str, &str)]) {
    for (line, part) in table {
        let error = from_flags(&line.split(' ').collect::<Vec<_>>()).expect_err(part);
        assert!(error.contains(part), "{line}: {error}");
    }
}

fn from_toml(text: &str) -> Result<ServeConfig, String> {
    let settings = file::parse(Path::new("synod.toml"), text).map_err(|error| error.to_string())?;
    ServeConfig::from_settings(&settings).map(|loaded| loaded.config).map_err(|error| error.to_string())
}

/// Settings with values other than their defaults, as `name=value` with spaces between them, and a
/// check of their effect on the configuration.
type Effect = (&'static str, fn(&ServeConfig) -> bool);

fn clients(config: &ServeConfig) -> &TlsFiles {
    config.client_tls.as_ref().expect("TLS for clients")
}

fn peers(config: &ServeConfig) -> &TlsFiles {
    config.peer_tls.as_ref().expect("TLS for peers")
}

const EFFECTS: &[Effect] = &[
    ("name=n1", |c| c.name == "n1" && c.data_dir == Path::new("n1.etcd")),
    ("data-dir=/d", |c| c.data_dir == Path::new("/d")),
    ("wal-dir=w", |c| c.wal_dir.as_deref() == Some(Path::new("w"))),
    ("listen-client-urls=http://10.0.0.1:1 advertise-client-urls=http://h:1", |c| {
        urls::join(&c.listen_client_urls) == "http://10.0.0.1:1"
    }),
    ("advertise-client-urls=http://h:1", |c| urls::join(&c.advertise_client_urls) == "http://h:1"),
    ("listen-peer-urls=http://[::]:1", |c| urls::join(&c.listen_peer_urls) == "http://[::]:1"),
    ("listen-metrics-urls=http://[::]:9", |c| urls::join(&c.listen_metrics_urls) == "http://[::]:9"),
    ("listen-client-http-urls=unix:///s", |c| urls::join(&c.listen_client_http_urls) == "unix:///s"),
    ("initial-advertise-peer-urls=http://h:1", |c| {
        [&c.initial_advertise_peer_urls, &c.initial_cluster[0].peer_urls].map(|list| urls::join(list))
            == ["http://h:1"; 2]
    }),
    ("initial-cluster=default=http://localhost:2380,b=http://b:2380", |c| c.initial_cluster.len() == 2),
    ("initial-cluster-state=existing", |c| c.initial_cluster_state == ClusterState::Existing),
    ("zone=rack-1", |c| c.zone == "rack-1"),
    ("force-new-cluster=true", |c| c.force_new_cluster),
    ("initial-cluster-token=t", |c| c.initial_cluster_token == "t"),
    ("heartbeat-interval=20", |c| c.heartbeat_interval.as_millis() == 20),
    ("election-timeout=500", |c| c.election_timeout.as_millis() == 500),
    ("max-learners=0", |c| c.learners_max == 0),
    ("experimental-max-learners=3", |c| c.learners_max == 3),
    ("reported-etcd-version=3.6.14", |c| c.etcd_version.as_str() == "3.6.14"),
    ("cache-bytes=100000000", |c| c.cache_bytes == Some(100_000_000)),
    ("experimental-warning-unary-request-duration=2s", |c| c.slow_request.as_secs() == 2),
    ("experimental-warning-apply-duration=3s", |c| c.slow_apply.as_secs() == 3),
    ("audit-log=a", |c| c.audit_log == Some(("a".into(), false))),
    ("audit-log-required=true audit-log=a", |c| c.audit_log == Some(("a".into(), true))),
    ("scrub-bytes-per-second=0", |c| c.scrub_bytes_per_second == 0),
    ("follow=http://a:1,http://b:1 follow-compare-interval=5m", |c| {
        c.follow.urls.len() == 2 && c.follow.compare_every.as_secs() == 300
    }),
    ("standby=true follow=http://a:1", |c| c.follow.is_standby),
    ("follow-read-only=true", |c| c.follow.is_read_only),
    ("follow-trusted-ca-file=a", |c| c.follow.authorities == Some("a".into())),
    ("follow-cert-file=c follow-key-file=k", |c| c.follow.certificate == Some(("c".into(), "k".into()))),
    ("follow-user=u follow-password-file=p", |c| c.follow.login == Some(("u".into(), "p".into()))),
    ("revision-times=off", |c| c.revision_times == synod_server::engine::RevisionTimes::Off),
    ("store-format=3", |c| c.store_format == synod_server::engine::StoreFormat::Kept),
    ("kerberos-keytab=k", |c| c.auth.keytab == Some("k".into())),
    ("kerberos-users=a=b,*=*", |c| c.auth.principals == ["a=b", "*=*"]),
    ("snapshot-count=7", |c| c.snapshot_entries == 7),
    ("replace-voter-after=7s", |c| c.replace_voter_after.as_secs() == 7),
    ("experimental-snapshot-catchup-entries=7", |c| c.retained_entries == 7),
    ("quota-backend-bytes=9", |c| c.quota_bytes == Some(9)),
    ("max-request-bytes=9", |c| c.request_bytes_max == 9),
    ("max-txn-ops=9", |c| c.transaction_operations_max == 9),
    ("max-concurrent-streams=3", |c| c.streams_max == Some(3)),
    ("auth-token=jwt,sign-method=HS256,priv-key=k", |c| c.auth.jwt.is_some()),
    ("auth-token-ttl=9", |c| c.auth.token_ttl.as_secs() == 9),
    ("bcrypt-cost=5", |c| c.auth.bcrypt_cost == 5),
    ("auto-compaction-mode=revision auto-compaction-retention=5", |c| {
        c.auto_compaction == AutoCompaction::Revisions(5)
    }),
    ("auto-compaction-retention=2", |c| {
        c.auto_compaction == AutoCompaction::Periodic(Duration::from_hours(2))
    }),
    ("experimental-watch-progress-notify-interval=5s", |c| c.watch_progress_notify_interval.as_secs() == 5),
    ("cors=https://a,https://b", |c| c.cors.as_ref().is_some_and(|origins| origins.len() == 2)),
    ("host-whitelist=n1", |c| c.host_whitelist.as_ref().is_some_and(|names| names.contains("n1"))),
    ("enable-grpc-gateway=false", |c| !c.enable_grpc_gateway),
    ("socket-reuse-port=true", |c| c.reuse_port),
    ("metrics=extensive", |c| c.has_extensive_metrics),
    ("web-listen=http://127.0.0.1:1 web-write=true web-hosts=A.example", |c| {
        c.web.as_ref().is_some_and(|web| web.url.port == 1 && web.may_write && web.hosts == ["a.example"])
    }),
    ("log-level=debug", |c| c.log.level == Level::DEBUG),
    ("log-outputs=stderr,stdout,default", |c| c.log.outputs == [LogOutput::Stderr, LogOutput::Stdout]),
    ("log-outputs=stdout,/x", |c| c.log.outputs == [LogOutput::Stdout, LogOutput::File("/x".into())]),
    ("log-format=json", |c| c.log.is_json),
    ("logger=zap", |c| c.log.is_json),
    (r#"log-outputs=x enable-log-rotation=true log-rotation-config-json={"maxsize":1}"#, |c| {
        c.log.rotation.is_some_and(|rotation| rotation.bytes_max == 1 << 20)
    }),
    ("cert-file=c key-file=k", |c| clients(c).certificate == *"c" && clients(c).private_key == *"k"),
    ("cert-file=c key-file=k trusted-ca-file=a", |c| clients(c).require_certificate),
    ("cert-file=c key-file=k client-cert-auth=true", |c| clients(c).require_certificate),
    ("cert-file=c key-file=k trusted-ca-file=a client-crl-file=r", |c| {
        clients(c).revocation_list == Some("r".into())
    }),
    (
        "cert-file=c key-file=k trusted-ca-file=a client-cert-allowed-hostname=h client-cert-allowed-cn=n",
        |c| clients(c).allowed_host_names == ["h"] && clients(c).allowed_common_names == ["n"],
    ),
    ("auto-tls=true listen-metrics-urls=https://[::]:1", |c| clients(c).self_signed_years == Some(1)),
    ("experimental-peer-skip-client-san-verification=true", |c| c.skips_dialer_host),
    ("peer-auto-tls=true", |c| peers(c).certificate.ends_with("fixtures/peer/cert.pem")),
    ("peer-auto-tls=true self-signed-cert-validity=3", |c| peers(c).self_signed_years == Some(3)),
    ("peer-cert-file=c peer-key-file=k", |c| peers(c).certificate == *"c" && peers(c).private_key == *"k"),
    ("peer-cert-file=c peer-key-file=k peer-client-cert-auth=true", |c| peers(c).require_certificate),
    ("peer-cert-file=c peer-key-file=k peer-trusted-ca-file=a peer-crl-file=r", |c| {
        peers(c).trusted_authorities == Some("a".into()) && peers(c).revocation_list == Some("r".into())
    }),
    ("peer-cert-file=c peer-key-file=k peer-client-cert-file=x peer-client-key-file=y", |c| {
        peers(c).client_pair == Some(("x".into(), "y".into()))
    }),
    ("peer-cert-file=c peer-key-file=k peer-trusted-ca-file=a peer-cert-allowed-cn=a,b", |c| {
        peers(c).allowed_common_names == ["a", "b"]
    }),
    ("peer-cert-file=c peer-key-file=k peer-trusted-ca-file=a peer-cert-allowed-hostname=h", |c| {
        peers(c).allowed_host_names == ["h"]
    }),
    ("cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", |c| {
        Ok(&c.cipher_suites) != CipherSuites::choose(&[], true, true).as_ref()
    }),
    ("tls-min-version=TLS1.3", |c| !c.cipher_suites.has_tls12()),
    ("tls-max-version=TLS1.2", |c| Ok(&c.cipher_suites) == CipherSuites::choose(&[], true, false).as_ref()),
];

fn pairs(settings: &str) -> impl Iterator<Item = (&str, &str)> {
    settings.split(' ').map(|setting| setting.split_once('=').expect("name=value"))
}

// Guarantee (configuration): Every setting works as a flag, as an environment variable and in a
// configuration file.
#[test]
fn every_setting_works_as_flag_variable_and_line_of_a_file() {
    for (settings, effect) in EFFECTS {
        let flags =
            |dashes| -> Vec<String> { settings.split(' ').map(|one| format!("{dashes}{one}")).collect() };
        let variables =
            pairs(settings).map(|(name, value)| (settings::variable_name(name).into(), value.into()));
        let loaded = [load_flags(&flags("--"), []), load_flags(&flags("-"), []), load_flags(&[], variables)];
        assert!(loaded.into_iter().all(|loaded| effect(&loaded.expect(settings).config)), "{settings}");
        let file: String = pairs(settings).map(|(name, value)| format!("{name} = {value:?}\n")).collect();
        assert!(effect(&from_toml(&file).expect(settings)), "{file}");
    }
}

#[test]
fn the_table_of_effects_is_complete() {
    // These have tests of their own.
    let mut covered = vec!["config-file", "version", "discovery-srv", "discovery-srv-name"];
    covered.extend(EFFECTS.iter().flat_map(|(settings, _)| pairs(settings)).map(|(name, _)| name));
    for flag in catalogue::groups().flat_map(|(_, flags)| flags) {
        assert!(covered.contains(&flag.name), "--{} has no test", flag.name);
    }
}

// Guarantee (configuration): The defaults are the same as in etcd.
#[test]
fn defaults_are_those_of_etcd() {
    let config = from_flags(&[]).expect("no flags are needed");
    assert_eq!(config.name, "default");
    assert_eq!(config.data_dir, Path::new("default.etcd"));
    assert_eq!(urls::join(&config.listen_client_urls), "http://localhost:2379");
    assert_eq!(urls::join(&config.listen_peer_urls), "http://localhost:2380");
    assert_eq!(config.initial_cluster.len(), 1);
    assert_eq!(config.initial_cluster[0].id, config.member_id);
    assert_eq!(config.heartbeat_interval, Duration::from_millis(100));
    assert_eq!(config.election_timeout, Duration::from_secs(1));
    assert_eq!(config.snapshot_entries, 100_000);
    assert_eq!(config.quota_bytes, Some(QUOTA_BYTES_DEFAULT));
    assert_eq!(config.request_bytes_max, 1_572_864);
    assert_eq!(config.auto_compaction, AutoCompaction::Off);
    assert_eq!((config.client_tls, config.peer_tls), (None, None));
}

#[test]
fn forms_of_go_flags() {
    let config =
        from_flags(&["-name", "n1", "--data-dir", "d", "--name=n2", "-client-cert-auth=F"]).expect("valid");
    assert_eq!((config.name.as_str(), config.data_dir.as_path()), ("n2", Path::new("d")));
    assert_refused(&[
        ("--client-cert-auth true", "'true' is not a valid flag; a switch takes its value after ="),
        ("n1", "'n1' is not a valid flag"),
        ("-- x", "'x' is not a valid flag"),
        ("--name", "--name: expected a value after it"),
        ("-", "not a flag"),
        ("---name=x", "not a flag"),
        ("--client-cert-auth=maybe", "--client-cert-auth \"maybe\": expected true or false"),
        ("--listen-client-url=x", "did you mean --listen-client-urls?"),
        ("--frobnicate=x", "`synod serve --help` lists all flags"),
    ]);
    assert!(from_flags(&["--name=n1", "--"]).is_ok());
}

// Guarantee (configuration): The error for an invalid value names the setting and the expected
// value.
#[test]
fn wrong_values_are_named_with_what_was_expected() {
    assert_refused(&[
        ("--heartbeat-interval=1s", "--heartbeat-interval \"1s\": expected a whole number of milliseconds"),
        ("--heartbeat-interval=0", "above 0"),
        ("--election-timeout=499", "at least 5 times --heartbeat-interval, which is 100 ms"),
        ("--election-timeout=50001", "at most 50000 milliseconds"),
        ("--max-request-bytes=-1", "a number of bytes"),
        ("--zone=a\x07b", "without control characters"),
        ("--quota-backend-bytes=2GiB", "a number of bytes"),
        ("--auto-compaction-mode=never", "periodic or revision"),
        ("--auto-compaction-mode=revision --auto-compaction-retention=all", "a number of revisions"),
        ("--auto-compaction-retention=soon", "hours as a number, or a duration"),
        ("--listen-client-urls=http://n1:2379 --advertise-client-urls=http://a:1", "has a host name"),
        ("--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls: required when"),
        ("--advertise-client-urls=http://:1", "a host that others can reach"),
        (
            "--initial-cluster=b=http://b:1",
            "this member's name \"default\" (--name) among the members; there are b",
        ),
        ("--name=n1 --initial-cluster=n1=http://10.0.0.1:2380", "make them equal"),
        ("--initial-cluster-state=old", "new or existing"),
        ("--name=a,b", "without commas"),
        ("--name=../x", "plain file name"),
        ("--cert-file=c --listen-metrics-urls=https://[::1]:1", "--cert-file: needs --key-file too"),
        ("--peer-key-file=k", "--peer-key-file: needs --peer-cert-file too"),
        (
            "--client-cert-auth --cert-file=c --key-file=k --listen-metrics-urls=https://[::1]:1",
            "needs --trusted-ca-file",
        ),
        ("--listen-peer-urls=https://0.0.0.0:1", "https needs a certificate: give --peer-cert-file"),
        ("--log-level=loud", "debug, info, warn, error, panic or fatal"),
        ("--experimental-watch-progress-notify-interval=5", "a duration"),
    ]);
}

// Guarantee (configuration): An unsupported etcd setting is rejected by name.
#[test]
fn flags_of_etcd_that_are_missing_are_refused_by_name_from_every_source() {
    let error = from_flags(&["--discovery", "http://x"]).expect_err("unsupported");
    assert!(error.starts_with("--discovery: not supported: there is no discovery service yet"), "{error}");
    let error = from_all(&[], &[("ETCD_PROXY", "on")]).expect_err("unsupported");
    assert!(error.starts_with("ETCD_PROXY: not supported:"), "{error}");
    let error = from_toml("\ndiscovery-token = 't'\n").expect_err("unsupported");
    assert!(error.starts_with("synod.toml:2: discovery-token: not supported:"), "{error}");
    assert!(from_flags(&["--auto-tls=false", "--pre-vote", "--enable-v2=0", "--proxy", "off"]).is_ok());
}

#[test]
fn what_only_tunes_etcd_is_ignored_with_a_note() {
    let loaded = from_all(&["--max-wals=9", "--pre-vote=false"], &[("ETCD_UNSAFE_NO_FSYNC", "true")]);
    let notes = loaded.expect("it does no harm").notes.join("\n");
    for name in ["--max-wals", "--pre-vote", "ETCD_UNSAFE_NO_FSYNC"] {
        assert!(notes.contains(&format!("{name} has no effect: ")), "{notes}");
    }
}

/// The defaults are those that `etcd --help` of 3.5.16 lists.
#[test]
fn every_flag_may_have_etcds_default() {
    let advertised = "--advertise-client-urls=http://localhost:2379";
    for flag in include_str!("etcd_defaults.txt").lines() {
        let loaded = from_all(&[advertised, flag], &[]).unwrap_or_else(|error| panic!("{flag}: {error}"));
        assert_eq!(loaded.notes, Vec::<String>::new(), "{flag}");
    }
}

// Guarantee (configuration): A flag takes precedence over its environment variable.
#[test]
fn a_flag_wins_over_its_variable_and_strange_variables_are_noted() {
    let variables = [
        ("ETCD_NAME", "v"),
        ("ETCD_DATA_DIR", ""),
        ("ETCD_PORT", "tcp://10.0.0.9"),
        ("PATH", "/bin"),
        ("ETCD_Name", "x"),
    ];
    let loaded = from_all(&["--name=f"], &variables).expect("valid");
    assert_eq!(loaded.config.name, "f");
    assert_eq!(loaded.config.data_dir, Path::new("f.etcd"));
    let notes = loaded.notes.join("\n");
    assert!(notes.contains("ETCD_NAME is ignored: --name is given"), "{notes}");
    assert!(notes.contains("ETCD_PORT is not a known setting"), "{notes}");
    assert!(!notes.contains("PATH"), "{notes}");
}

#[test]
fn a_file_overrides_all_flags_and_variables() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("synod.toml");
    std::fs::write(&path, "name = \"f\"\n").expect("written");
    let path = path.to_str().expect("text");
    let by_flag =
        from_all(&["--config-file", path, "--name=x"], &[("ETCD_METRICS", "extensive")]).expect("valid");
    assert_eq!((by_flag.config.name.as_str(), by_flag.config.has_extensive_metrics), ("f", false));
    assert!(by_flag.notes[0].ends_with("these are ignored: --name, ETCD_METRICS"), "{:?}", by_flag.notes);
    let by_variable = from_all(&[], &[("ETCD_CONFIG_FILE", path)]).expect("valid");
    assert_eq!(by_variable.config.name, "f");
    let error = from_flags(&["--config-file=/nonexistent/synod.toml"]).expect_err("missing");
    assert!(error.starts_with("/nonexistent/synod.toml: "), "{error}");
}

#[test]
fn a_file_takes_numbers_switches_lists_and_tables() {
    let config = from_toml(
        "name = 'n1'\nheartbeat-interval = 1_00\nclient-cert-auth = false\n\
         advertise-client-urls = ['http://b:1', 'http://a:1']\ninitial-advertise-peer-urls = 'http://h:1'\n\
         [initial-cluster]\nn1 = 'http://h:1'\nn2 = ['http://i:1', 'http://j:1']\n",
    )
    .expect("valid");
    assert_eq!(config.heartbeat_interval, Duration::from_millis(100));
    assert_eq!(urls::join(&config.advertise_client_urls), "http://a:1,http://b:1");
    assert_eq!(urls::join(&config.initial_cluster[1].peer_urls), "http://i:1,http://j:1");
}

// Guarantee (configuration): An error in a configuration file gives the line number.
#[test]
fn errors_of_a_file_name_the_line() {
    let table = [
        (
            "name = 'n1'\nheartbeat-intervall = 1\n",
            "synod.toml:2: heartbeat-intervall is not a setting: did you mean heartbeat-interval?",
        ),
        (
            "\n\nelection-timeout = 'soon'\n",
            "synod.toml:3: election-timeout \"soon\": expected a whole number",
        ),
        ("name = 1.5\n", "synod.toml:1: name: expected a string in quotes"),
        ("listen-peer-urls = [1]\n", "synod.toml:1: listen-peer-urls: expected every item to be a string"),
        ("name: n1\n", "synod.toml:1: "),
        ("a = 1\na = 2\n", "synod.toml:2: "),
        ("config-file = 'x'\n", "has no meaning in a file"),
        ("[client-transport-security]\ncert-file = 'x'\n", "YAML format: use cert-file"),
    ];
    for (text, part) in table {
        let error = from_toml(text).expect_err(part);
        assert!(error.contains(part), "{text:?}: {error}");
    }
}

#[test]
fn a_request_limit_above_that_of_the_log_is_lowered_with_a_note() {
    for bytes in [16_777_217, 1_u64 << 32] {
        let loaded = from_all(&[&format!("--max-request-bytes={bytes}")], &[]).expect("valid");
        assert_eq!(loaded.config.request_bytes_max, (16 << 20) - (64 << 10));
        assert!(loaded.notes.concat().contains("is lowered to 16777216"), "{:?}", loaded.notes);
    }
}

#[test]
fn unwise_settings_are_noted() {
    let loaded = from_all(&["--cert-file=c", "--key-file=k", "--quota-backend-bytes=99999999999"], &[])
        .expect("valid");
    let notes = loaded.notes.join("\n");
    assert!(notes.contains("--cert-file is not used: --listen-client-urls has no https URL"), "{notes}");
    assert!(notes.contains("more than the suggested"), "{notes}");
    let loaded = from_all(&["--peer-cert-file=c", "--peer-key-file=k"], &[]).expect("valid");
    let notes = loaded.notes.join("\n");
    let expected = "--peer-cert-file is used only for outgoing connections";
    assert!(notes.contains(expected), "{notes}");
    assert_eq!(from_flags(&["--quota-backend-bytes=-1"]).expect("valid").quota_bytes, None);
}

// Guarantee (configuration): Quotes, spaces and Windows line endings around a value are ignored.
#[test]
fn values_are_read_as_files_of_variables_leave_them() {
    let variables = [
        ("ETCD_NAME", "n1\r"),
        ("ETCD_LISTEN_CLIENT_URLS", "\"http://10.0.0.1:2379, http://127.0.0.1:2379/,\"\r"),
        ("ETCD_ADVERTISE_CLIENT_URLS", "http://10.0.0.1:2379,"),
        ("ETCD_INITIAL_ADVERTISE_PEER_URLS", "HTTP://10.0.0.1:2380"),
        ("ETCD_INITIAL_CLUSTER", "n1=http://10.0.0.1:2380,\n"),
        ("ETCD_HEARTBEAT_INTERVAL", "'50'"),
        ("ETCD_LOG_LEVEL", "Debug\r"),
        ("ETCD_METRICS", "Extensive"),
        ("ETCD_AUTO_TLS", "\"false\"\r"),
        ("ETCD_CERT_FILE", "\"\""),
    ];
    let loaded = from_all(&[], &variables).expect("valid");
    let config = loaded.config;
    assert_eq!(urls::join(&config.listen_client_urls), "http://10.0.0.1:2379,http://127.0.0.1:2379");
    assert_eq!((config.initial_cluster.len(), config.heartbeat_interval), (1, Duration::from_millis(50)));
    assert_eq!(
        (config.log.level, config.has_extensive_metrics, config.client_tls),
        (Level::DEBUG, true, None)
    );
    assert_eq!(loaded.notes, Vec::<String>::new());
}

/// The quotes may be intended, and without them the member would use another directory.
#[test]
fn quotes_around_free_text_are_kept_and_noted() {
    let variables = [("ETCD_NAME", "\"n1\""), ("ETCD_INITIAL_CLUSTER", "\"n1=http://localhost:2380\"")];
    let loaded = from_all(&[], &variables).expect("valid");
    assert_eq!(loaded.config.data_dir, Path::new("\"n1\".etcd"));
    assert_eq!(
        loaded.notes,
        ["ETCD_NAME \"\\\"n1\\\"\": the quotes or spaces around it are part of the value"]
    );
}

#[test]
fn an_endless_file_is_refused() {
    assert_refused(&[(
        "--config-file=/dev/zero",
        "/dev/zero: expected a configuration file of at most 1 MiB",
    )]);
}

#[test]
fn a_file_may_come_from_windows() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("synod.toml");
    let flag = format!("--config-file={}", path.display());
    std::fs::write(&path, "\u{feff}name = 'n1'\r\n[initial-cluster]\r\nn1 = 'http://localhost:2380,'\r\n")
        .expect("written");
    assert_eq!(from_flags(&[&flag]).expect("valid").name, "n1");
    std::fs::write(&path, b"\xff\xfen\0a\0m\0e\0").expect("written");
    assert!(from_flags(&[&flag]).expect_err("UTF-16").contains("not valid UTF-8"));
}

/// The file that a member writes whose cluster was created with [`FOUNDED_WITH`].
const MEMBERSHIP: &str = concat!(
    r#"{"cluster_id":"981a763ed9dd6b9","index":0,"member_id":"83c5142ee5f1db23","members":["#,
    r#"{"id":"83c5142ee5f1db23","name":"n1","peer_urls":["http://10.0.0.1:2380"]},"#,
    r#"{"id":"7b6f116812ad3e95","name":"n2","peer_urls":["http://10.0.0.2:2380"]}],"version":1}"#,
    " checksum 68323b96\n",
);
const FOUNDED_WITH: [&str; 4] = [
    "--name=n1",
    "--initial-advertise-peer-urls=http://10.0.0.1:2380",
    "--initial-cluster=n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380",
    "--initial-cluster-token=t",
];

/// Loads the configuration of a member with this data directory.
fn served(data: &Path, arguments: &[&str]) -> Result<Loaded, String> {
    let mut flags: Vec<String> = arguments.iter().map(ToString::to_string).collect();
    flags.push(format!("--data-dir={}", data.display()));
    load(&flags, []).map_err(|error| error.to_string())
}

fn directory_of_a_member() -> tempfile::TempDir {
    let data = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(data.path().join("member")).expect("created");
    std::fs::write(data.path().join("member/membership"), MEMBERSHIP).expect("written");
    data
}

#[test]
fn a_directory_with_data_needs_no_initial_flags() {
    let data = directory_of_a_member();
    let founded = from_flags(&FOUNDED_WITH).expect("valid");
    for arguments in [&[][..], &FOUNDED_WITH, &FOUNDED_WITH[..2], &["--initial-cluster-state=existing"]] {
        let loaded = served(data.path(), arguments).expect("it knows its cluster");
        assert_eq!(loaded.notes, Vec::<String>::new(), "{arguments:?}");
        let config = loaded.config;
        assert_eq!(config.name, "n1");
        assert_eq!((config.member_id, config.cluster_id), (founded.member_id, founded.cluster_id));
        assert_eq!(config.initial_cluster, founded.initial_cluster);
    }
}

// Guarantee (configuration): Flags that contradict the data directory are ignored with a note.
#[test]
fn flags_that_contradict_a_directory_with_data_are_ignored_and_noted() {
    let data = directory_of_a_member();
    let founded = from_flags(&FOUNDED_WITH).expect("valid");
    for flag in [
        "--initial-cluster=n1=http://10.0.0.9:2380",
        "--initial-cluster=nonsense",
        "--initial-advertise-peer-urls=http://10.0.0.9:2380",
        "--initial-cluster-token=u",
    ] {
        let loaded = served(data.path(), &[flag]).expect(flag);
        assert_eq!(loaded.config.initial_cluster, founded.initial_cluster, "{flag}");
        let name = flag.split_once('=').expect("written so").0;
        assert!(loaded.notes[0].starts_with(&format!("ignored: {name}. ")), "{:?}", loaded.notes);
    }
    let renamed = served(data.path(), &["--name=first"]).expect("names may change").config;
    assert_eq!((renamed.name.as_str(), renamed.member_id), ("first", founded.member_id));
    assert!(renamed.initial_cluster.iter().any(|member| member.name == "first"));
}

#[test]
fn another_members_directory_is_refused() {
    let data = directory_of_a_member();
    for flag in ["--name=n2", "--initial-advertise-peer-urls=http://10.0.0.2:2380"] {
        let error = served(data.path(), &[flag]).expect_err(flag);
        assert!(
            error.contains("belongs to another member") && error.contains("has the data of n1"),
            "{error}"
        );
    }
}

// Guarantee (configuration): With `--initial-cluster-state=existing`, a member joins a cluster and
// never creates one.
#[test]
fn a_member_joins_a_cluster_that_exists_only_with_an_empty_directory() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let state = |data: &Path| {
        let loaded = served(data, &["--initial-cluster-state=existing"]).expect("valid");
        loaded.config.initial_cluster_state
    };
    assert_eq!(state(data.path()), ClusterState::Existing);
    assert_eq!(state(directory_of_a_member().path()), ClusterState::New, "it has joined or founded it");
    std::fs::create_dir(data.path().join("member")).expect("created");
    std::fs::write(data.path().join("member/identity"), "of an older version").expect("written");
    assert_eq!(state(data.path()), ClusterState::New);
}

#[test]
fn a_damaged_list_of_members_is_needed_only_without_flags() {
    let data = directory_of_a_member();
    std::fs::write(data.path().join("member/membership"), MEMBERSHIP.replace("10.0.0.2", "10.0.0.3"))
        .expect("written");
    let error = served(data.path(), &[]).expect_err("damaged");
    assert!(error.contains("damaged; start once with the flags"), "{error}");
    let loaded = served(data.path(), &FOUNDED_WITH).expect("the flags say it");
    assert!(loaded.notes[0].contains("damaged"), "{:?}", loaded.notes);
}

/// Any flag of etcd, supported or refused.
fn any_name() -> impl Strategy<Value = &'static str> {
    proptest::sample::select(catalogue::names().collect::<Vec<_>>())
}

proptest! {
    #[test]
    fn no_flag_panics(name in any_name(), value in "\\PC{0,24}") {
        if name != "config-file" {
            let _ = from_flags(&[&format!("--{name}={value}")]);
        }
    }

    #[test]
    fn no_file_panics(text in "\\PC{0,64}") {
        let _ = from_toml(&text);
    }

    #[test]
    fn no_value_of_a_file_panics(name in any_name(), value in "[-0-9a-z\"\\[\\]{}=., ]{0,24}") {
        let _ = from_toml(&format!("{name} = {value}"));
    }
}
