//! Finds the clients that use the source directly, in its metrics. A switch looks for them first.
//!
//! etcd counts calls by the API version that their clients state, and this cluster states a version
//! of its own. Open streams are only counted by method, so the caller subtracts the *feed*, the
//! watch by which this cluster follows. A client that is silent for two seconds and has no stream
//! is not found.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::moving::MoveError;

use super::connection::Dial;

/// How many times the metrics are read. The sample with the fewest open streams counts: this
/// cluster's own streams for renewals are short, so most samples have none of them.
const SAMPLES: u32 = 5;
const SAMPLE_PAUSE: Duration = Duration::from_millis(500);
/// The methods whose open streams are counted, and their positions.
const STREAMS: [&str; 2] = ["Watch", "LeaseKeepAlive"];
const WATCHES: usize = 0;
const RENEWALS: usize = 1;

#[derive(Debug, Default, PartialEq)]
struct Sample {
    /// The calls of other clients since the member's start, by API version.
    calls: BTreeMap<String, i64>,
    /// How many of them were streams.
    begun_streams: i64,
    /// All open streams, for each of the [`STREAMS`].
    open: [i64; 2],
    /// etcd 3.6.0 to 3.6.5 count the open streams of only one of their client URLs.
    misses_streams: bool,
}

impl Sample {
    /// `None` if the metrics count no calls.
    fn parse(metrics: &str, own_version: &str) -> Option<Sample> {
        let mut sample = Sample::default();
        for (series, value) in metrics.lines().filter_map(|line| line.rsplit_once(' ')) {
            let Some((name, labels)) = series.split_once('{') else { continue };
            let Ok(value) = value.parse::<f64>() else { continue };
            let label = |name| label_value(labels, name);
            let stream = STREAMS.iter().position(|method| label("grpc_method=") == Some(method));
            match (name, label("client_api_version="), stream) {
                ("etcd_server_client_requests_total", Some(version), _) if version != own_version => {
                    *sample.calls.entry(version.to_owned()).or_default() += value as i64;
                    if label("type=") == Some("stream") {
                        sample.begun_streams += value as i64;
                    }
                }
                ("grpc_server_started_total", _, Some(stream)) => sample.open[stream] += value as i64,
                ("grpc_server_handled_total", _, Some(stream)) => sample.open[stream] -= value as i64,
                ("etcd_server_version", ..) => {
                    let patch = label("server_version=").and_then(|version| version.strip_prefix("3.6."));
                    sample.misses_streams = patch.is_some_and(|patch| matches!(patch.parse(), Ok(0..=5u32)));
                }
                _ => {}
            }
        }
        metrics.contains("grpc_server_started_total").then_some(sample)
    }
}

/// The quoted text after `prefix`, which is the name of a label with its `=`.
fn label_value<'l>(labels: &'l str, prefix: &str) -> Option<&'l str> {
    labels.split(',').find_map(|label| label.strip_prefix(prefix)?.split('"').nth(1))
}

/// What one member has shown of other clients.
#[derive(Debug, Default, PartialEq)]
pub struct Traffic {
    /// A sentence for the operator about each sign of other clients.
    pub lines: Vec<String>,
    /// Its open watch streams, which may include this cluster's. It is 0 if no other client has
    /// ever had a stream there.
    pub doubtful_watches: i64,
    /// Its open watch streams, whoever has opened them.
    pub all_watches: i64,
    /// Whether its version of etcd leaves some open streams out of its metrics.
    pub misses_streams: bool,
}

/// Samples the metrics of one member. It is an error if they cannot be read, because a member that
/// this one cannot reach may still have clients.
pub async fn observe(member: &dyn Dial, own_version: &str) -> Result<Traffic, MoveError> {
    let name = member.name();
    let mut samples = Vec::new();
    let failed = |error: &str| {
        let cure =
            "Run that member of etcd, without --listen-client-http-urls, or switch with --ignore-clients";
        MoveError::Unavailable(format!("{name}: its metrics cannot be read: {error}\n{cure}"))
    };
    for number in 0..SAMPLES {
        let pause = if number == 0 { Duration::ZERO } else { SAMPLE_PAUSE };
        tokio::time::sleep(pause).await;
        let text = member.metrics().await.map_err(|error| failed(&error))?;
        samples.push(Sample::parse(&text, own_version).ok_or_else(|| failed("they count no calls"))?);
    }
    Ok(judge(name, &samples))
}

fn judge(name: &str, samples: &[Sample]) -> Traffic {
    let first = &samples[0];
    let last = &samples[samples.len() - 1];
    let time = SAMPLE_PAUSE * (SAMPLES - 1);
    let mut lines = Vec::new();
    for (version, calls) in &last.calls {
        let new = calls - first.calls.get(version).unwrap_or(&0);
        if new > 0 {
            lines.push(format!("{name}: calls of clients with the API version {version}: {new} in {time:?}"));
        }
    }

    let least_open = |stream: usize| samples.iter().map(|sample| sample.open[stream]).min().unwrap_or(0);
    let all_watches = least_open(WATCHES);
    // Other clients cannot have more open streams than they have begun.
    let renewals = least_open(RENEWALS).min(last.begun_streams);
    if renewals > 0 {
        lines.push(format!("{name}: open streams that renew leases: {renewals}"));
    }
    if last.misses_streams && last.begun_streams > 0 {
        lines.push(format!(
            "{name}: this version miscounts open streams; restart it once its clients have moved"
        ));
    }
    Traffic {
        lines,
        doubtful_watches: if last.begun_streams > 0 { all_watches } else { 0 },
        all_watches,
        misses_streams: last.misses_streams,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calls_and_streams_of_others_count() {
        let sample = |own: u32, others: u32| {
            let text = format!(
                "etcd_server_client_requests_total{{client_api_version=\"own\",type=\"stream\"}} {own}\n\
                 etcd_server_client_requests_total{{client_api_version=\"3.5\",type=\"stream\"}} {others}\n\
                 grpc_server_started_total{{grpc_method=\"LeaseKeepAlive\",grpc_type=\"bidi_stream\"}} 1.000003e+06\n\
                 grpc_server_handled_total{{grpc_code=\"OK\",grpc_method=\"LeaseKeepAlive\"}} 1e+06\n"
            );
            Sample::parse(&text, "own").unwrap()
        };
        assert_eq!(judge("a", &[sample(1, 0), sample(9, 0)]), Traffic::default());
        assert_eq!(
            judge("a", &[sample(1, 5), sample(1, 7)]).lines,
            ["a: calls of clients with the API version 3.5: 2 in 2s", "a: open streams that renew leases: 3"]
        );
        assert_eq!(Sample::parse("404 page not found", "own"), None);
    }

    #[test]
    fn an_etcd_that_misses_open_streams_must_have_had_none() {
        for (version, streams, lines) in [("3.6.5", 1, 1), ("3.6.5", 0, 0), ("3.6.10", 1, 0)] {
            let text = format!(
                "etcd_server_client_requests_total{{client_api_version=\"3.6\",type=\"stream\"}} {streams}\n\
                 etcd_server_version{{server_version=\"{version}\"}} 1\n\
                 grpc_server_started_total{{grpc_method=\"Watch\"}} 0\n"
            );
            assert_eq!(judge("a", &[Sample::parse(&text, "own").unwrap()]).lines.len(), lines, "{text}");
        }
    }
}
