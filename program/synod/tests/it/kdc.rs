//! `synod kdc` with Synod's own client. `cargo xtask services` has those of MIT and Java.

use std::fs;
use std::net::UdpSocket;
use std::time::{Duration, SystemTime};

use synod_kerberos::wire::exchange::{Exchange, Wish};
use synod_kerberos::wire::negotiate::{self, Offer};
use synod_kerberos::wire::{EncryptionType, Key, Name, keytab};

use crate::machine::Machine;

/// Logs in at `kdc` with a password, and shows a ticket to the service of this key table.
pub fn log_in(machine: &Machine, kdc: &str, (client, password): (&str, &str), table: &str) {
    let socket = UdpSocket::bind(if kdc.starts_with('[') { "[::1]:0" } else { "127.0.0.1:0" }).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let run = |exchange: Exchange| {
        let mut reply = [0; 2_000];
        socket.send_to(&exchange.request(), kdc).unwrap();
        let bytes = socket.recv(&mut reply).unwrap();
        exchange.finish(&reply[..bytes]).unwrap()
    };
    let (client, now) = (Name::parse(client, "").unwrap(), SystemTime::UNIX_EPOCH.elapsed().unwrap());
    let key = Key::from_password(EncryptionType::Aes256Sha1, password.as_bytes(), client.salt().as_bytes());
    let granting = Wish::new(Name::granting(client.realm()).unwrap());
    let first = run(Exchange::log_in(&client, &key, granting, now, &mut || 1));
    let (entries, _) = keytab::decode(&fs::read(machine.path(table)).unwrap()).unwrap();
    let second = run(Exchange::with_ticket(&first, Wish::new(entries[0].name.clone()), now, &mut || 1));
    let keys: Vec<_> = entries.into_iter().map(|entry| (entry.version, entry.key)).collect();
    let offer = Offer::decode(&negotiate::offer(&second, now, &mut || 1)).unwrap();
    assert_eq!(offer.accept(&keys, now, &mut || 1).unwrap().client, client);
}

#[test]
fn a_test_realm_serves_its_principals_and_keeps_to_its_own_files() {
    let (machine, command) = (Machine::new(), "synod kdc test-realm");
    let start = |password| {
        let mut realm = machine.start(&format!("exec {command} ann={password} HTTP/localhost"));
        realm.wait_for_words("The realm SYNOD.TEST is ready");
        let kdc = machine.ok("sed -n 's/^ *kdc = //p' test-realm/krb5.conf");
        log_in(&machine, kdc.trim(), ("ann@SYNOD.TEST", password), "test-realm/HTTP_localhost.keytab");
        realm
    };
    // A killed realm leaves its files to the next.
    drop(start("first"));
    let realm = start("a=b");
    assert_eq!(machine.ok("find test-realm -name '*.keytab' -perm 600 | wc -l").trim(), "2");
    machine.ok("mkdir other; echo mine >other/krb5.conf");
    for (arguments, error) in [
        ("bob", "another test realm is running"),
        ("bob --dir other", "krb5.conf that no test realm has written"),
        ("bob bob=x", "has bob@SYNOD.TEST already"),
        ("krbtgt/SYNOD.TEST", "already"),
        ("bob@OTHER", "expected a principal of the realm SYNOD.TEST"),
        ("bob=", "expected a password"),
    ] {
        let (code, _, errors) = machine.run(&format!("{command} {arguments}"));
        assert!(code != 0 && errors.contains(error), "{arguments}: {errors}");
    }
    assert_eq!(machine.ok("ls other; cat other/krb5.conf"), "krb5.conf\nmine\n");
    realm.stop();
    assert_eq!(machine.ok("ls test-realm"), "test-realm.lock\n");
}

#[test]
fn an_earlier_test_realm_gives_no_right_to_the_files_of_the_user() {
    let (machine, command) = (Machine::new(), "exec synod kdc test-realm --dir realm");
    let start = |name| {
        let mut realm = machine.start(&format!("{command} {name}"));
        realm.wait_for_words("is ready");
        realm
    };
    let refuses = |name, file| {
        machine.ok(&format!("echo mine >realm/{file}"));
        let (code, _, errors) = machine.run(&format!("{command} {name}"));
        assert!(code != 0 && errors.contains(&format!("{file} that no test realm")), "{errors}");
        assert_eq!(machine.ok(&format!("cat realm/{file}")), "mine\n");
    };
    drop(start("ann"));
    refuses("bob", "bob.keytab");
    start("eve").stop();
    assert_eq!(machine.ok("ls realm"), "bob.keytab\ntest-realm.lock\n");
    refuses("ann", "ann.keytab");
    refuses("eve", "eve.keytab");
    refuses("joe", "krb5.conf");
    machine.ok("rm -r realm");
    let left_over = start("ann");
    machine.ok("rm -r realm");
    let _running = start("ann");
    left_over.stop();
    machine.ok("ls realm/ann.keytab realm/krb5.conf");
}

#[test]
fn one_port_serves_both_families() {
    let machine = Machine::new();
    // Some containers have no IPv6.
    if UdpSocket::bind("[::1]:0").is_err() {
        return;
    }
    for listen in ["0.0.0.0:$PEER,[::]:$PEER", "[::]:$PEER,127.0.0.1:$PEER", "[::]:$PEER"] {
        let mut realm =
            machine.start(&format!("exec synod kdc test-realm --listen \"{listen}\" ann=a HTTP/b"));
        realm.wait_for_words("is ready");
        for kdc in ["127.0.0.1", "[::1]"].map(|host| format!("{host}:{}", machine.port("PEER"))) {
            log_in(&machine, &kdc, ("ann@SYNOD.TEST", "a"), "test-realm/HTTP_b.keytab");
            std::net::TcpStream::connect(kdc).unwrap();
        }
        realm.stop();
    }
}
