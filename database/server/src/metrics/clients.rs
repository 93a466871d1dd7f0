//! Counts calls by the API version that their clients name in the metadata `client-api-version`.
//!
//! Clients choose that text, so the number and the form of the label's values are bounded.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode_counters;

/// Versions with series of their own. All further ones count as `other`.
const VERSIONS_MAX: usize = 16;
const VERSION_BYTES_MAX: usize = 32;

/// The number of unary calls, and that of streams.
type Calls = [AtomicU64; 2];

/// The counters of `etcd_server_client_requests_total`.
#[derive(Debug, Default)]
pub(super) struct ClientVersions {
    /// The versions with their counts. The array is filled from the front.
    versions: [(OnceLock<String>, Calls); VERSIONS_MAX],
    other: Calls,
}

impl ClientVersions {
    /// Counts a call. For a known version that takes a comparison and one addition.
    pub fn count(&self, version: Option<&[u8]>, is_stream: bool) {
        let calls = self.find(version.unwrap_or(b"unknown")).unwrap_or(&self.other);
        calls[usize::from(is_stream)].fetch_add(1, Ordering::Relaxed);
    }

    /// The counts of a version. A new version takes the first free place; `None` if there is none,
    /// or if the version cannot be a label.
    fn find(&self, version: &[u8]) -> Option<&Calls> {
        for (name, calls) in &self.versions {
            // Another thread may fill a free place first, so its name is compared in any case.
            let name = match name.get() {
                Some(name) => name,
                None => {
                    let label = label(version)?;
                    name.get_or_init(|| label.to_owned())
                }
            };
            if name.as_bytes() == version {
                return Some(calls);
            }
        }
        None
    }
}

/// The version as a label's value, if it is short and needs no escaping.
fn label(version: &[u8]) -> Option<&str> {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b".-+_".contains(byte);
    let fits = version.len() <= VERSION_BYTES_MAX && version.iter().all(is_plain) && version != b"other";
    if fits { std::str::from_utf8(version).ok() } else { None }
}

impl Collector for ClientVersions {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let named = self.versions.iter().filter_map(|(name, calls)| Some((name.get()?.as_str(), calls)));
        let series = named.chain([("other", &self.other)]).flat_map(|(version, calls)| {
            ["unary", "stream"].into_iter().zip(calls).map(move |(kind, count)| {
                ([("client_api_version", version), ("type", kind)], count.load(Ordering::Relaxed))
            })
        });
        let name = "etcd_server_client_requests";
        let help = "Calls by the API version of their client. After 16 versions, new ones count as other.";
        encode_counters(&mut encoder, name, help, series.filter(|(_, count)| *count > 0))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Metrics;
    use super::*;

    #[test]
    fn clients_cannot_add_labels_without_bound() {
        let metrics = Metrics::new();
        metrics.rpc.count_client(None, true);
        metrics.rpc.count_client(Some(b"3.5\"} 1\n"), false);
        for minor in 0..2 * VERSIONS_MAX {
            metrics.rpc.count_client(Some(format!("3.{minor}").as_bytes()), false);
        }
        metrics.rpc.count_client(Some(b"3.5"), false);
        let text = metrics.expose();
        let prefix = "etcd_server_client_requests_total{client_api_version=";
        let series: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix(prefix)).collect();
        assert_eq!(series.len(), VERSIONS_MAX + 1, "{series:?}");
        for expected in
            [r#""unknown",type="stream"} 1"#, r#""3.5",type="unary"} 2"#, r#""other",type="unary"} 18"#]
        {
            assert!(series.contains(&expected), "{expected} is missing in {series:?}");
        }
    }
}
