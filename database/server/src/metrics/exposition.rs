//! Prometheus' text format 0.0.4, in the form that Go's client library gives it.
//!
//! The crate `prometheus_client` writes OpenMetrics, and this module rewrites that text. In
//! OpenMetrics the names of a counter's samples end with `_total` and the name of its family does
//! not. The older format has one name for both. Scripts and queries also rely on Go's habits:
//! families and series are sorted, a family without series is left out, and `le` is the last label
//! and has no `.0`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;

/// The media type of the exposition.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Counters that are registered as gauges, because the library would add `_total` to their names.
const COUNTERS: [&str; 7] = [
    "etcd_network_snapshot_receive_failures",
    "etcd_network_snapshot_receive_success",
    "etcd_network_snapshot_send_failures",
    "etcd_network_snapshot_send_success",
    "etcd_server_health_failures",
    "etcd_server_health_success",
    "process_cpu_seconds_total",
];

/// A metric with all its series. `samples` has their lines.
#[derive(Default)]
struct Family<'t> {
    help: &'t str,
    kind: &'t str,
    samples: Vec<Cow<'t, str>>,
}

/// The text of `/metrics`.
pub fn encode(registry: &Registry) -> String {
    let mut open_metrics = String::new();
    text::encode(&mut open_metrics, registry).expect("writing to a string does not fail");
    let mut out = String::with_capacity(open_metrics.len());
    for (name, Family { help, kind, mut samples }) in families(&open_metrics) {
        // Sorting the lines as text would put a histogram's buckets out of order.
        if kind != "histogram" {
            samples.sort_unstable();
        }
        let is_counter = COUNTERS.contains(&&*name) || name.starts_with("etcd_server_learner_promote_");
        let kind = if is_counter { "counter" } else { kind };
        writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}").expect("a string takes all");
        for sample in samples {
            out.push_str(&sample);
            out.push('\n');
        }
    }
    out
}

/// The families that have samples, by name.
fn families(open_metrics: &str) -> BTreeMap<String, Family<'_>> {
    let mut families: Vec<(String, Family<'_>)> = Vec::new();
    let mut help = "";
    for line in open_metrics.lines() {
        let field = |prefix| line.strip_prefix(prefix).and_then(|rest: &str| rest.split_once(' '));
        if let Some((_, text)) = field("# HELP ") {
            help = text;
        } else if let Some((name, kind)) = field("# TYPE ") {
            let suffix = if kind == "counter" { "_total" } else { "" };
            families.push((format!("{name}{suffix}"), Family { help, kind, ..Family::default() }));
        } else if !line.starts_with('#')
            && let Some((_, family)) = families.last_mut()
        {
            let bucket = if family.kind == "histogram" { bucket(line) } else { None };
            family.samples.push(bucket.map_or(Cow::Borrowed(line), Cow::Owned));
        }
    }
    families.into_iter().filter(|(_, family)| !family.samples.is_empty()).collect()
}

/// The sample of a bucket with the label `le` at the end, in Go's form; `None` for other samples.
fn bucket(line: &str) -> Option<String> {
    let (name, rest) = line.split_once("{le=\"")?;
    let (bound, rest) = rest.split_once('"')?;
    let (labels, count) = rest.rsplit_once('}')?;
    let labels = labels.trim_start_matches(',');
    let comma = if labels.is_empty() { "" } else { "," };
    Some(format!("{name}{{{labels}{comma}le=\"{}\"}}{count}", go_bound(bound)))
}

/// A bucket's bound as Go prints it. It is a label, so queries compare it as text.
fn go_bound(bound: &str) -> Cow<'_, str> {
    if let Ok(number) = bound.parse::<f64>()
        && number >= 1e6
        && let Some((digits, exponent)) = format!("{number:e}").split_once('e')
    {
        return format!("{digits}e+{exponent:0>2}").into();
    }
    bound.strip_suffix(".0").unwrap_or(bound).into()
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::counter::Counter;
    use prometheus_client::metrics::family::Family;
    use prometheus_client::metrics::gauge::Gauge;
    use prometheus_client::metrics::histogram::Histogram;

    use super::*;

    #[test]
    fn a_counter_has_one_name_for_its_family_and_its_sample() {
        let mut registry = Registry::default();
        let counter: Counter = Counter::default();
        let gauge: Gauge = Gauge::default();
        registry.register("things_seen", "Things seen", counter.clone());
        registry.register("things", "Things", gauge.clone());
        counter.inc();
        gauge.set(7);
        let expected = "# HELP things Things.\n# TYPE things gauge\nthings 7\n\
                        # HELP things_seen_total Things seen.\n# TYPE things_seen_total counter\nthings_seen_total 1\n";
        assert_eq!(encode(&registry), expected);
    }

    #[test]
    fn buckets_have_the_labels_that_go_gives_them() {
        let mut registry = Registry::default();
        let family = Family::<[(&str, &str); 1], _, fn() -> Histogram>::new_with_constructor(|| {
            Histogram::new([0.5, 1.0, 1_048_576.0])
        });
        registry.register("wait", "Waits", family.clone());
        assert_eq!(encode(&registry), "", "a family without series is left out");
        family.get_or_create(&[("To", "a")]).observe(1.0);
        let text = encode(&registry);
        let buckets: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("wait_bucket")).collect();
        let expected = [("0.5", 0), ("1", 1), ("1.048576e+06", 1), ("+Inf", 1)];
        assert_eq!(buckets, expected.map(|(bound, count)| format!("{{To=\"a\",le=\"{bound}\"}} {count}")));
    }
}
