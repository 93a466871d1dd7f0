//! The script for the stock client. Each step depends on the ones before it.

use super::shards::Boundaries;
use super::tables::{
    four_members, one_leader, same_hashes, three_defragmented, three_healthy, three_started,
};

/// The expected result of a step.
#[derive(Clone, Copy)]
pub enum Expected {
    /// The same output as etcd's, after normalization.
    Same,
    /// Both servers refuse it with the same message.
    SameRefusal,
    /// The command runs until it is killed. Its output is the same up to a line with these words.
    SameUntil(&'static str),
    /// The command runs until another one, `.0`, prints the words `.1`.
    Effect(&'static str, &'static str),
    /// The output depends on the machine. The function checks its shape for both servers.
    Shape(fn(&str) -> Result<(), String>),
}

/// One command.
#[derive(Clone, Copy)]
pub struct Step {
    /// The arguments, separated by spaces. `{lease}` stands for the lease that was granted last,
    /// `{member}` for the member that was added last, `{follower}` for one that does not lead, and
    /// `{endpoint}` for the first member's endpoint.
    pub command: &'static str,
    pub stdin: &'static str,
    pub expected: Expected,
}

const fn same(command: &'static str) -> Step {
    Step { command, stdin: "", expected: Expected::Same }
}

const fn fed(command: &'static str, stdin: &'static str) -> Step {
    Step { command, stdin, expected: Expected::Same }
}

const fn refused(command: &'static str) -> Step {
    Step { command, stdin: "", expected: Expected::SameRefusal }
}

const fn until(command: &'static str, words: &'static str) -> Step {
    Step { command, stdin: "", expected: Expected::SameUntil(words) }
}

const fn shape(command: &'static str, right: fn(&str) -> Result<(), String>) -> Step {
    Step { command, stdin: "", expected: Expected::Shape(right) }
}

const fn effect(command: &'static str, of: &'static str, words: &'static str) -> Step {
    Step { command, stdin: "", expected: Expected::Effect(of, words) }
}

const HOLDS: &str =
    "value(\"a\") = \"2\"\nmod(\"f/1\") > \"0\"\n\nput a 3\nget a\nput f/new made\n\nget missing\n\n";
const FAILS: &str = "create(\"a\") = \"0\"\n\nput a wrong\n\nget f/ f0\ndel f/new\n\n";
const GUARDED: &str = "version(\"nobody\") = \"0\"\n\nput nobody home\n\n\n";

/// The boundaries for `--shards`. They cut through the prefixes, the lease and the transactions.
pub const BOUNDARIES: Boundaries = "app/ e/ f/2 f/3 f/new l/ leased/2 m/ w/";

pub const STEPS: &[Step] = &[
    // Put and get.
    same("put a 1"),
    same("put a 2 --prev-kv"),
    fed("put from-input", "several words\n"),
    same("put f/1 c"),
    same("put f/2 b"),
    same("put f/3 a"),
    same("put f/2 bb"),
    same("put g last"),
    same("get a"),
    same("get a -w json"),
    same("get a -w fields"),
    same("get missing"),
    same("get a --print-value-only"),
    same("get a --consistency=s"),
    refused("put missing --ignore-value"),
    refused("put a x --lease=77"),
    // Prefix and range, sort and limit.
    same("get --prefix f/"),
    same("get --prefix f/ --keys-only"),
    same("get --prefix f/ --limit 2 -w json"),
    same("get f/1 f/3"),
    same("get f/2 --from-key"),
    same("get --prefix f/ --order DESCEND"),
    same("get --prefix f/ --sort-by VALUE --order ASCEND"),
    same("get --prefix f/ --sort-by VERSION --order DESCEND --limit 1"),
    same("get --prefix f/ --sort-by MODIFY --order DESCEND -w json"),
    same("get --prefix f/ --sort-by CREATE --order DESCEND --keys-only"),
    same("get --prefix f/ --rev 5 -w json"),
    refused("get a --rev 99999"),
    // Transactions, as typed on a terminal.
    fed("txn --interactive", HOLDS),
    fed("txn --interactive", FAILS),
    fed("txn -i -w json", GUARDED),
    same("get --prefix f/ -w json"),
    // Deletions.
    same("del missing"),
    same("del g --prev-kv"),
    same("del f/1 f/3"),
    same("put a tail"),
    same("del --prefix f/ --prev-kv"),
    same("put w/end over"),
    // Watches from an old revision.
    until("watch --rev=2 --prev-kv --prefix f/", "DELETE\nf/3"),
    until("watch --rev=2 a", "tail"),
    until("watch --rev=2 --prev-kv -w json --prefix a", "dGFpbA=="),
    until("watch --rev=3 f/ x", "over"),
    // Leases.
    same("lease grant 600"),
    same("put leased/1 one --lease={lease}"),
    same("get leased/1 -w fields"),
    same("lease timetolive {lease}"),
    // With one key: etcd lists several in random order.
    same("lease timetolive {lease} --keys"),
    same("put leased/2 two --lease={lease}"),
    same("lease keep-alive --once {lease}"),
    until("lease keep-alive {lease}", "keepalived"),
    same("lease list"),
    same("lease revoke {lease}"),
    same("get --prefix leased/"),
    same("lease timetolive {lease}"),
    refused("lease revoke {lease}"),
    refused("lease keep-alive --once {lease}"),
    // Locks. The client waits in line by itself, with the keys of the service Lock.
    same("lock l echo held"),
    same("get --prefix l/"),
    // Their keys are deleted, since they are killed.
    until("lock --ttl=600 l", "l/"),
    same("del --prefix l/"),
    until("elect e first", "first"),
    until("elect --listen e", "first"),
    same("del --prefix e/"),
    // The cluster.
    shape("endpoint status -w table", one_leader),
    shape("endpoint health -w table", three_healthy),
    shape("member list -w table", three_started),
    shape("endpoint hashkv -w table", same_hashes),
    // Compaction.
    same("compaction 7"),
    refused("compaction 7"),
    refused("compaction 99999"),
    refused("get a --rev 3"),
    same("get f/2 --rev 8 -w json"),
    refused("watch a --rev 3"),
    same("compaction 9 --physical"),
    shape("endpoint hashkv -w table", same_hashes),
    same("get --prefix \"\" -w json"),
    effect("make-mirror --prefix w/ --dest-prefix m/ {endpoint}", "get m/end", "over"),
    // Users.
    same("user add root:r"),
    same("user add ann:a"),
    refused("user add ann:a"),
    fed("user passwd ann --interactive=false", "b\n"),
    same("role add app"),
    same("role grant-permission app read a"),
    same("role grant-permission app readwrite --prefix app/"),
    same("role revoke-permission app a"),
    refused("role revoke-permission app a"),
    same("role get app"),
    same("role list"),
    same("user grant-role ann app"),
    same("user get ann --detail"),
    same("user list"),
    same("auth enable"),
    same("auth status --user=root:r"),
    refused("get app/1"),
    refused("get app/1 --user=ann:a"),
    same("put app/1 x --user=ann:b"),
    refused("get a --user=ann:b"),
    same("user revoke-role ann app --user=root:r"),
    refused("get app/1 --user=ann:b"),
    same("role delete app --user=root:r"),
    same("user delete ann --user=root:r"),
    same("auth disable --user=root:r"),
    same("get a"),
    // Maintenance.
    same("alarm list"),
    same("alarm disarm"),
    shape("defrag", three_defragmented),
    shape("endpoint status -w table", one_leader),
    same("move-leader {follower}"),
    // Nothing listens on port 1.
    shape("member add m4 --learner --peer-urls=http://127.0.0.1:1", four_members),
    refused("member promote {member}"),
    same("member update {member} --peer-urls=http://127.0.0.2:1"),
    same("member remove {member}"),
    refused("member remove {member}"),
    shape("endpoint status --cluster -w table", one_leader),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The commands that `etcdctl help` of 3.5.16 lists, except `help`, `version` and `completion`.
    /// `check` is called at the end, and `snapshot` when data is moved.
    const COMMANDS: &str = "alarm disarm|alarm list|auth disable|auth enable|auth status|compaction|defrag|\
        del|elect|endpoint hashkv|endpoint health|endpoint status|get|lease grant|lease keep-alive|\
        lease list|lease revoke|lease timetolive|lock|make-mirror|member add|member list|member promote|\
        member remove|member update|move-leader|put|role add|role delete|role get|role grant-permission|\
        role list|role revoke-permission|txn|user add|user delete|user get|user grant-role|user list|\
        user passwd|user revoke-role|watch";

    #[test]
    fn the_script_has_every_command_of_the_stock_client() {
        for command in COMMANDS.split('|') {
            let is_there =
                STEPS.iter().any(|step| format!("{} ", step.command).starts_with(&format!("{command} ")));
            assert!(is_there, "no step calls {command:?}");
        }
        for words in ["--prefix", "--sort-by", "--limit", "txn --interactive", "--prev-kv", "-w table"] {
            assert!(STEPS.iter().any(|step| step.command.contains(words)), "no step has {words:?}");
        }
    }
}
