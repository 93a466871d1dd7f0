//! The alerts in `deploy/`, and the metrics that they need.

use std::collections::BTreeSet;

use crate::backup::start_backup;
use crate::machine::{Machine, wait_for};
use crate::shards::start_four;

const ALERTS: &str = include_str!("../../../../deploy/prometheus/alerts.yaml");
/// Makes n1 the leader.
const LEAD: &str = "synod member list >list
    ETCDCTL_ENDPOINTS=$(grep -v ', n2,' list | cut -d' ' -f5 | tr -d , | paste -s -d,)
    synod move-leader $(grep ', n1,' list | cut -d, -f1)";

/// The names of metrics in the rules. Prometheus itself has `up`.
fn names_in(rules: &str) -> BTreeSet<&str> {
    let words = rules.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("synod_") || word.starts_with("etcd_")).collect()
}

// Guarantee (configuration): The program has every metric that the alerts in `deploy/` use.
#[test]
fn every_metric_of_the_alerts_exists() {
    // A family of metrics is shown only while it has a series, so both clusters are in trouble.
    let single = Machine::new();
    let tls = "--peer-cert-file member.crt --peer-key-file member.key --peer-trusted-ca-file ca.crt";
    let _member = single.serve("", &format!("{tls} --audit-log audit.log"));
    let _writer = start_backup(&single, "b --metrics-file writer.prom");
    single.http("CLIENT", "POST /v3/maintenance/alarm", r#"{"action":"ACTIVATE","alarm":"NOSPACE"}"#);
    let divided = Machine::new();
    let mut members = start_four(&divided);
    divided.ok("synod put k v; synod shard rebalance --yes; synod shard away n2 --for 1h");
    drop(members.remove(1));
    let used = names_in(ALERTS);
    assert!(used.len() > 20, "expected the metrics of all rules, found {used:?}");
    wait_for(|| {
        // Only the leader counts the shards that wait.
        divided.run(LEAD);
        let metrics = [&single, &divided].map(|machine| machine.http("CLIENT", "GET /metrics", "")).concat();
        let metrics = single.run("cat writer.prom").1 + &metrics;
        let declared = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
        let declared: BTreeSet<&str> = declared.collect();
        let missing = Vec::from_iter(used.difference(&declared));
        if missing.is_empty() { Ok(()) } else { Err(format!("the program lacks {missing:?}")) }
    });
}

// Guarantee (api): The status and the metrics show the format level of the cluster's data, which
// decides about a downgrade.
#[test]
fn the_format_level_of_the_cluster_is_shown() {
    let machine = Machine::new();
    let _member = machine.serve("", "");
    for (change, level) in [("put key value", 1), ("user add ann --no-password", 3)] {
        machine.ok(&format!("synod {change}"));
        wait_for(|| {
            let shown =
                machine.ok("synod status; synod status --json") + &machine.http("CLIENT", "GET /metrics", "");
            let forms = [
                format!("data has format level {level}."),
                format!("\"cluster_format_level\":{level},"),
                format!("\nsynod_cluster_format_level {level}\n"),
            ];
            if forms.iter().all(|form| shown.contains(form)) { Ok(()) } else { Err(shown) }
        });
    }
}
