//! A move with another Synod in etcd's place. `cargo xtask interop` and `cargo xtask move` use a
//! real etcd.

use crate::machine::{Machine, PEER, PLAIN, serve, wait_until};

#[test]
fn a_shadow_has_the_history_and_the_users_of_its_source_and_can_replace_it() {
    let machine = Machine::new();
    // Each start raises the source's term, which must differ from the shadow's own.
    for _ in 0..2 {
        machine.serve("", "").stop();
    }
    let source = machine.serve("", "--bcrypt-cost 4");
    machine.ok("synod put a 1; synod put a 2; synod put gone 1; synod del gone; synod compaction 5
        synod lease grant 600 | cut -d' ' -f2 > lease; synod put secret 1 --lease $(cat lease)
        synod role add r; synod role grant-permission r readwrite a; synod user add ann:a
        synod user grant-role ann r; synod user add root:r; synod auth enable; printf 'r\\r\\n' > password");
    let peer = "http://127.0.0.1:$PEER2";
    let flags = format!(
        "--initial-advertise-peer-urls {peer} --follow {PLAIN} --follow-user root --follow-password-file password"
    );
    let _shadow = machine.start(&serve("b", "http://127.0.0.1:$CLIENT2", peer, &flags));
    let by = |user: &str, command: &str| {
        format!("ETCDCTL_ENDPOINTS=127.0.0.1:$CLIENT2 synod --command-timeout 60s --user {user} {command}")
    };
    wait_until(|| machine.run(&by("root:r", "move status --skip-clients")).0 == 0);

    machine.ok(&by("ann:a", "put a 3"));
    for denied in ["put secret 2", "get secret", "lease revoke $(cat lease)", "move switch"] {
        machine.fails(&by("ann:a", denied), 1, "permission denied");
    }
    machine.fails(&by("root:r", "user add bob:b"), 1, "until the move is finished");
    machine.fails(&by("root:r", "move switch --force"), 1, "etcd answers");
    assert_eq!(machine.ok("synod --user ann:a put a 4 --prev-kv"), "OK\na\n3\n");
    assert_eq!(machine.ok(&by("ann:a", "get a")), "a\n4\n");
    assert_eq!(machine.ok(&by("ann:a", "get a --rev 5")), "a\n2\n");
    machine.fails(&by("ann:a", "get a --rev 4"), 1, "compacted");

    machine.ok("synod --user root:r role add later");
    wait_until(|| machine.run(&by("root:r", "role get later")).0 == 0);
    let header = "get a -w fields | grep -E 'ClusterID|RaftTerm'";
    assert_eq!(machine.ok(&by("ann:a", header)), machine.ok(&format!("synod --user ann:a {header}")));
    wait_until(|| {
        let status = machine.run(&by("root:r", "move status --skip-clients")).1;
        status.contains("Synod is 0 revisions behind") && status.contains("equal at revision")
    });
    wait_until(|| {
        let metrics = machine.http("CLIENT2", "GET /metrics", "");
        let has = |line: &str| metrics.contains(&format!("\nsynod_move_{line}"));
        ["phase 2\n", "lag_revisions 0\n", "notes 0\n", "equal_timestamp_seconds "].into_iter().all(has)
            && !has("equal_timestamp_seconds 0\n")
    });

    drop(source);
    for command in
        ["move switch --force", "lease revoke $(cat lease)", "move finish --force", "user add bob:b"]
    {
        machine.ok(&by("root:r", command));
    }
    assert_eq!(machine.ok(&by("root:r", "get --prefix ''")), "a\n4\n");
}

#[test]
fn a_cluster_with_keys_of_its_own_follows_nothing() {
    let machine = Machine::new();
    let member = machine.serve("", "");
    machine.ok("synod put a 1");
    machine.fails("synod move status", 1, "this cluster follows no etcd");
    drop(member);
    let mut member = machine.start(&serve("a", PLAIN, PEER, "--follow http://127.0.0.1:$CLIENT2"));
    member.wait_for_words("--follow needs a new cluster");
    assert_eq!(member.wait(), Some(70));
}

#[test]
fn a_check_names_missing_rights_and_passes_only_what_it_has_seen() {
    let machine = Machine::new();
    let _member = machine.serve("", "--bcrypt-cost 4");
    machine.ok(
        "synod put a b && synod user add root:r && synod user add ann:a && synod auth enable; mkdir room",
    );
    for (user, code, lines) in [
        ("", 1, ["OBSTACLE rights", "unknown  import"]),
        ("--user ann:a", 1, ["OBSTACLE rights", "unknown  import"]),
        ("--user root:r", 2, ["ok       import   the keys up to revision 2 ", "unknown  hash"]),
    ] {
        let output =
            machine.ok(&format!("synod move check --directory room {user} || echo code $?; ls -A room"));
        assert!(lines.iter().all(|line| output.contains(line)), "{output}");
        assert!(output.trim_end().ends_with(&format!("code {code}")), "{output}");
    }
    machine.fails("synod move check --directory nowhere", 64, "expected a writable directory");
}

#[test]
fn the_peer_port_names_the_client_urls_and_does_not_pass_for_an_etcd() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    let get = |path| machine.http("PEER", &format!("GET {path}"), "");
    let urls = format!(r#""clientURLs":["http://127.0.0.1:{}"]"#, machine.port("CLIENT"));
    wait_until(|| get("/members").contains(&urls));
    assert!(!get("/members").to_lowercase().contains("x-etcd-cluster-id"));
    assert!(get("/version?pretty").contains(r#""etcdserver":"3."#));
    assert!(get("/health").starts_with("HTTP/1.1 404"));
}
