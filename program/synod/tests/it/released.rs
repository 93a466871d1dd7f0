//! Opens the archives in `tests/released`: what the services of a released version have stored.
//! All of them were killed. The server's tests have the data of the database.
//!
//! | in an archive | what |
//! |---|---|
//! | `available1` to `available3`, `group.key` | `key1` to `key50` have `value 1` and so on, but `key7` is deleted; `cart` has the siblings `milk` and `eggs` |
//! | `realm`, `http.keytab` | `OLD.EXAMPLE`, with `ann`, whose password is `correct-horse-ann`, and `HTTP/localhost`; its keys protect nothing |
//! | `paxos1` to `paxos3` | the logs of `synod node paxos`, which has chosen `blue` |

use crate::available::{get, put, serve};
use crate::machine::{Machine, wait_until};
use crate::{kdc, node};

const ARCHIVES: [&str; 2] = ["08adf66-services", "9368bcb-services"];

fn unpacked(name: &str, folders: &str) -> Machine {
    let machine = Machine::new();
    machine.ok(&format!("tar -xzf '{}/tests/released/{name}.tar.gz' {folders}", env!("CARGO_MANIFEST_DIR")));
    machine
}

// Guarantee (available store): The values, deletions and siblings that a released version stored
// are all there.
#[test]
fn the_available_store_has_its_keys_and_goes_on() {
    for name in ARCHIVES {
        let machine = unpacked(name, "available1 available2 available3 group.key");
        // Each node's port for peers follows its port for HTTP.
        machine.ok("for n in 1 2 3; do
                mv available$n n$n
                sed -e s/:27051/:$PEER/ -e s/:27053/:$EXTRA/ -e s/:27055/:$PEER2/ n$n/node/addresses >moved
                mv moved n$n/node/addresses
            done");
        // A node that runs alone cannot have its copies from another.
        for node in 1..=3 {
            let _alone = serve(&machine, node, "--secret-file group.key");
            for key in 1..=50 {
                let found = get(&machine, node, &format!("/replica/key{key}"));
                let is_right =
                    if key == 7 { found.status == 404 } else { found.body == format!("value {key}") };
                assert!(is_right, "key{key} at n{node}: {found:?}");
            }
            let cart = get(&machine, node, "/replica/cart");
            let has_both = cart.body.contains("\nmilk\r") && cart.body.contains("\neggs\r");
            assert!(cart.status == 300 && has_both, "at n{node}: {cart:?}");
        }
        let _group = [1, 2, 3].map(|node| serve(&machine, node, "--secret-file group.key"));
        wait_until(|| put(&machine, 1, "/kv/new?w=3", "v") == 204);
        assert_eq!(get(&machine, 3, "/kv/key50?r=3").body, "value 50");
    }
}

// Guarantee (store): The principals of a realm that a released version stored keep their keys.
#[test]
fn the_realm_has_its_keys_and_goes_on() {
    for name in ARCHIVES {
        let machine = unpacked(name, "realm http.keytab");
        // With this variable, the realm would be in a cluster.
        let local = |script: &str| format!("unset ETCDCTL_ENDPOINTS; {script}");
        let _servers = [("realm", "PEER"), ("new", "PEER2")].map(|(data, port)| {
            let flags = format!("--realm OLD.EXAMPLE --data {data} --listen 127.0.0.1:${port}");
            let mut server = machine.start(&local(&format!("exec synod kdc serve {flags}")));
            server.wait_for_words("[realms]");
            server
        });
        let address = format!("127.0.0.1:{}", machine.port("PEER"));
        kdc::log_in(&machine, &address, ("ann@OLD.EXAMPLE", "correct-horse-ann"), "http.keytab");
        // A key table stays as it is only if it has all keys of the principal.
        machine.ok(&local(
            "echo correct-horse-ann | synod kdc add ann --data new
            synod kdc keytab ann ann.keytab --data new
            cp ann.keytab copy; synod kdc keytab ann copy --data realm; cmp ann.keytab copy
            cp http.keytab copy; synod kdc keytab HTTP/localhost copy --data realm; cmp http.keytab copy
            synod kdc add host/new --random-key --data realm",
        ));
    }
}

// Guarantee (runtime): A value that was chosen with a released version stays chosen.
#[test]
fn paxos_keeps_its_choice() {
    for name in ARCHIVES {
        for majority in [[1, 2], [2, 3], [3, 1]] {
            let machine = unpacked(name, "paxos1 paxos2 paxos3");
            let _nodes = majority.map(|id| node::start(&machine, &format!("paxos --data paxos{id}"), id));
            let flags = format!("--id n{0} --data paxos{0} --timeout 60s", majority[0]);
            let reply = machine.ok(&format!("synod node paxos {flags} --send 'propose red'"));
            assert!(reply.contains("blue"), "{reply}");
        }
    }
}
