//! The preparation of a move. `cargo xtask interop` runs it against a real etcd.

use crate::machine::{Machine, wait_until};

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
