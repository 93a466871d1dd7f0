//! Reads a member's metrics, which are served without gRPC.

use synod_cli_support::Failure;

use super::Options;
use super::endpoint::Endpoint;

const RESIDENT_BYTES: &str = "process_resident_memory_bytes";

/// The memory that the first endpoint's process takes.
pub async fn resident_bytes(options: &Options) -> Result<f64, Failure> {
    let endpoints = Endpoint::all(options)?;
    let endpoint = &endpoints[0];
    let failed = |problem: String| {
        Failure::unreachable(format!("{}: its metrics cannot be read: {problem}", endpoint.name()))
    };
    let patience = options.command_timeout.unwrap_or(super::COMMAND_TIMEOUT);
    let metrics = super::fetch(options, endpoint.name(), "/metrics", patience).await.map_err(failed)?;
    value(&metrics.body, RESIDENT_BYTES).ok_or_else(|| failed(format!("{RESIDENT_BYTES} is not among them")))
}

/// The value of a metric without labels, from Prometheus' text format.
fn value(text: &str, name: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_metric_by_its_whole_name() {
        let text = "HTTP/1.0 200 OK\r\n\r\n# HELP a_b Of a.\n# TYPE a_b gauge\na_b_max 7\na_b 4.5e+07\n";
        assert_eq!(value(text, "a_b"), Some(4.5e7));
        assert_eq!(value(text, "a"), None);
    }
}
