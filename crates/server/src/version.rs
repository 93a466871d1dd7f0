//! The versions that a member reports.

/// The etcd version that this behaves like. Kubernetes and others refuse versions below 3.5.8.
pub const ETCD_VERSION: &str = "3.5.16";
/// The cluster version in `/version`.
pub const ETCD_CLUSTER_VERSION: &str = "3.5.0";
/// This program's own version.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
