//! Restores the continuous backups in `tests/released`, whose writers were killed.
//!
//! | in an archive | what |
//! |---|---|
//! | `plain`, `encrypted` | two backups of one member |
//! | `identity.txt` | the key of the second, which protects nothing |
//! | `expected.json`, `expected-200.json` | `synod get --prefix / -w json`, also at revision 200 |
//! | `expected-hash.json` | `synod endpoint hashkv -w json` |
//! | `leases.txt`, `users.txt`, `role-reader.txt` | the leases, the users and a role |

use serde_json::Value;

use crate::machine::Machine;

const ARCHIVES: [&str; 1] = ["9368bcb-backups"];

// Guarantee (recovery): The continuous backups of a released version restore their last moment and
// an earlier one, with and without encryption.
#[test]
fn the_backups_of_released_versions_are_restored() {
    for name in ARCHIVES {
        let machine = Machine::new();
        machine.ok(&format!("tar -xzf '{}/tests/released/{name}.tar.gz'", env!("CARGO_MANIFEST_DIR")));
        let json = |script: &str| serde_json::from_str::<Value>(&machine.ok(script)).expect(script);
        let has_keys_of =
            |file: &str| json("synod get --prefix / -w json")["kvs"] == json(&format!("cat {file}"))["kvs"];
        for backup in ["plain", "encrypted --identity identity.txt"] {
            machine.ok(&format!("synod backup verify {backup}"));
            let restore = format!("rm -rf a.etcd; synod snapshot restore {backup} --name a --keep-revision");

            let member = machine.serve(&format!("{restore} --data-dir a.etcd --to 200"), "");
            assert!(has_keys_of("expected-200.json"), "the keys of {backup} differ at revision 200");
            member.stop();

            let member = machine.serve(&format!("{restore} --data-dir a.etcd"), "");
            assert!(has_keys_of("expected.json"), "the keys of {backup} differ");
            let hash = |script| json(script)[0]["HashKV"]["hash"].take();
            assert_eq!(hash("synod endpoint hashkv -w json"), hash("cat expected-hash.json"));
            assert_eq!(
                machine.ok("synod lease list; synod user list; synod role get reader"),
                machine.ok("cat leases.txt users.txt role-reader.txt")
            );
            member.stop();
        }
    }
}
