//! Settings with which etcd starts, though they are empty, odd or of another version.

use super::*;
use crate::config::flags::{Question, question};

// Guarantee (configuration): A zero or an empty value selects the default, as in etcd.
#[test]
fn zeros_and_empty_values_mean_the_default() {
    let default = from_flags(&[]).expect("valid");
    let numbers =
        ["snapshot-count", "auth-token-ttl", "max-txn-ops", "max-request-bytes", "max-concurrent-streams"];
    for name in numbers.into_iter().chain(["watch-progress-notify-interval", "self-signed-cert-validity"]) {
        assert_eq!(from_flags(&[&format!("--{name}=0")]).as_ref(), Ok(&default), "{name}");
    }
    for name in catalogue::names() {
        let loaded = from_all(&[&format!("--{name}=")], &[]).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!((&loaded.config, loaded.notes), (&default, Vec::new()), "{name}");
    }
    let listening = from_flags(&["--listen-client-urls=http://[::1]:1", "--advertise-client-urls="]);
    assert_eq!(listening.expect("valid").advertise_client_urls, default.advertise_client_urls);
    assert!(from_toml("listen-client-urls = 'http://[::1]:1'").is_ok(), "a file needs no advertised URL");
}

#[test]
fn values_without_a_meaning_are_noted() {
    for (flags, note) in [
        (&["--metrics=all"][..], "basic is used"),
        (&["--auto-compaction-mode=revision", "--auto-compaction-retention=1h"], "nothing is compacted"),
        (&["--feature-gates=InitialCorruptCheck=true"], "--feature-gates has no effect"),
        (&["--corrupt-check-time", "1h"], "--corrupt-check-time has no effect"),
        (&["--key-file=k"], "need each other"),
        (&["--watch-progress-notify-interval=-1s"], "is negative"),
        (&["--debug"], "use --log-level=debug"),
        (&["--peer-election-timeout=5"], "etcd ignores it too"),
    ] {
        let loaded = from_all(flags, &[]).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(Ok(loaded.config), from_flags(&[]));
        assert!(loaded.notes[0].contains(note), "{:?}", loaded.notes);
    }
}

#[test]
fn unusual_forms_that_etcd_takes_have_their_meaning() {
    let config =
        from_flags(&["--max-txn-ops=99999999999", "--log-outputs=file:///var/log/x"]).expect("valid");
    assert_eq!(config.transaction_operations_max, u32::MAX);
    assert_eq!(config.log.outputs, [LogOutput::File("/var/log/x".into())]);
}

#[test]
fn the_names_of_etcd_3_6_have_the_same_effect() {
    let by_flag = from_all(&["--watch-progress-notify-interval=5s", "--grpc-keepalive-interval=120m"], &[]);
    let by_variable = from_all(&[], &[("ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL", "5s")]);
    for loaded in [by_flag.expect("valid"), by_variable.expect("valid")] {
        assert_eq!(loaded.config.watch_progress_notify_interval, Duration::from_secs(5));
        assert_eq!(loaded.notes, Vec::<String>::new());
    }
}

#[test]
fn this_members_url_may_stand_in_the_initial_cluster_alone() {
    let cluster = "--initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380";
    for flag in ["--initial-cluster-state=existing", "--listen-peer-urls=http://0.0.0.0:2380"] {
        let config = from_flags(&["--name=b", cluster, flag]).expect(flag);
        assert_eq!(urls::join(&config.initial_advertise_peer_urls), "http://10.0.0.2:2380");
    }
    let unnamed = format!("{cluster},=http://10.0.0.3:2380,=http://10.0.0.4:2380");
    let joining = from_flags(&["--name=b", &unnamed, "--initial-cluster-state=existing"]);
    assert_eq!(joining.expect("valid").initial_cluster.len(), 4);
    let spelled_out = from_flags(&["--name=b", "--initial-cluster=default=http://localhost:2380"]);
    assert_eq!(spelled_out, from_flags(&["--name=b"]));
}

#[test]
fn data_makes_flags_of_discovery_harmless() {
    let flag = "--discovery=https://discovery.example/token";
    assert_eq!(served(directory_of_a_member().path(), &[flag]).expect("it has data").config.name, "n1");
    let data = tempfile::tempdir().expect("a temporary directory");
    assert!(served(data.path(), &[flag]).is_err());
    std::fs::create_dir_all(data.path().join("member/snap")).expect("created");
    std::fs::write(data.path().join("member/snap/db"), "of etcd").expect("written");
    assert!(served(data.path(), &[flag]).is_ok(), "the take-over reads the members");
}

#[test]
fn a_lone_founder_has_etcds_ids_unless_its_directory_has_others() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let ids = |config: ServeConfig| (config.cluster_id, config.member_id, config.initial_cluster[0].id);
    let of_etcd = (0xcdf8_1819_4e3a_8c32, 0x8e9e_05c5_2164_694d, 0x8e9e_05c5_2164_694d);
    assert_eq!(ids(served(data.path(), &[]).expect("valid").config), of_etcd);
    std::fs::create_dir(data.path().join("member")).expect("created");
    std::fs::write(data.path().join("member/identity"), "of an older version").expect("written");
    let older = ids(served(data.path(), &[]).expect("valid").config);
    assert!(older != of_etcd && older == ids(from_flags(&[]).expect("valid")), "{older:x?}");
}

#[test]
fn self_signed_certificates_are_not_checked() {
    let loaded = from_all(&["--peer-auto-tls", "--peer-client-cert-auth", "--peer-trusted-ca-file=a"], &[]);
    let Loaded { config, notes } = loaded.expect("valid");
    assert!(config.peer_tls.is_some_and(|tls| !tls.require_certificate && tls.trusted_authorities.is_none()));
    assert!(notes[0].contains("certificates are not checked"), "{notes:?}");
}

#[test]
fn only_clients_share_a_port_between_http_and_https() {
    let both = "http://127.0.0.1:1,https://127.0.0.1:1";
    let clients = format!("--listen-client-urls={both}");
    assert!(from_flags(&[&clients, "--advertise-client-urls=", "--auto-tls"]).is_ok());
    let error = from_flags(&[&format!("--listen-peer-urls={both}"), "--peer-auto-tls"]).expect_err("shared");
    assert!(error.contains("different ports"), "{error}");
}

#[test]
fn the_value_of_a_flag_is_no_question() {
    for (words, expected) in [
        ("--name h", None),
        ("--name --version", None),
        ("--version=false", None),
        ("--auto-tls -h", Some(Question::Help)),
        ("--name=a -version", Some(Question::Version)),
    ] {
        let arguments: Vec<String> = words.split(' ').map(String::from).collect();
        assert_eq!(question(&arguments), expected, "{words}");
    }
}

#[test]
fn gates_versions_and_limits_of_learners_are_checked() {
    let notes =
        |gates: &str| from_all(&[&format!("--feature-gates={gates}")], &[]).expect("valid").notes.join("\n");
    assert_eq!(notes("AllAlpha=true, PriorityRequest = false,").lines().count(), 1);
    for (gates, expected) in [
        ("InitialCorruptChek=true", "did you mean InitialCorruptCheck?"),
        ("AllBeta=true,Colour=true", "\"Colour\" is not a feature gate of etcd; remove it"),
        ("InitialCorruptCheck", "expected NAME=true or NAME=false"),
        ("InitialCorruptCheck=perhaps", "expected NAME=true or NAME=false"),
    ] {
        assert!(notes(gates).contains(expected), "{}", notes(gates));
    }
    assert_refused(&[
        ("--cache-bytes=512", "from 44040192 on"),
        ("--store-format=5", "expected auto, 3 or 4"),
        ("--reported-etcd-version=3.7", "expected a version of etcd 3 with three numbers"),
        ("--max-learners=-1", "expected a number of learners"),
    ]);
}
