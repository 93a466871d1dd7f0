//! The versions that a member reports.

use std::str::FromStr;

/// The etcd version that this behaves like, and reports by default.
pub const ETCD_VERSION: &str = "3.7.1";
/// The cluster version that goes with [`ETCD_VERSION`].
pub const ETCD_CLUSTER_VERSION: &str = "3.7.0";
/// This program's own version.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The feature gates of etcd 3.7, each with its stage and whether Synod has what it enables.
pub(crate) const FEATURE_GATES: [(&str, &str, bool); 9] = [
    ("CompactHashCheck", "ALPHA", true),
    ("FastLeaseKeepAlive", "BETA", false),
    ("InitialCorruptCheck", "ALPHA", true),
    ("LeaseCheckpoint", "ALPHA", true),
    ("LeaseCheckpointPersist", "ALPHA", true),
    ("PriorityRequest", "ALPHA", false),
    ("SetMemberLocalAddr", "ALPHA", false),
    ("StopGRPCServiceOnDefrag", "ALPHA", false),
    ("TxnModeWriteWithSharedBuffer", "BETA", false),
];

/// The names of etcd's feature gates.
pub fn feature_gates() -> impl Iterator<Item = &'static str> {
    FEATURE_GATES.into_iter().map(|(name, ..)| name)
}

/// The version of etcd that a member reports. Clients compare it with their minimum, which rises
/// over the years. It changes no behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdVersion {
    /// Static, because it is the label of a metric.
    text: &'static str,
    minor: u32,
}

impl EtcdVersion {
    /// All three numbers, such as `3.7.1`.
    pub fn as_str(self) -> &'static str {
        self.text
    }

    pub(crate) fn minor(self) -> u32 {
        self.minor
    }

    /// The first two numbers, such as `3.7`.
    pub(crate) fn series(self) -> &'static str {
        self.text.rsplit_once('.').map_or(self.text, |(series, _)| series)
    }

    /// The version of the cluster, such as `3.7.0`.
    pub(crate) fn cluster(self) -> String {
        format!("{}.0", self.series())
    }

    /// The version of the storage, which etcd has reported since 3.6.
    pub(crate) fn storage(self) -> Option<String> {
        (self.minor >= 6).then(|| self.cluster())
    }

    /// The JSON at `/version`.
    pub(crate) fn document(self) -> String {
        let mut versions = serde_json::json!({ "etcdserver": self.as_str(), "etcdcluster": self.cluster() });
        if let Some(storage) = self.storage() {
            versions["storage"] = storage.into();
        }
        versions["synod"] = VERSION.into();
        versions.to_string()
    }
}

impl Default for EtcdVersion {
    fn default() -> Self {
        ETCD_VERSION.parse().expect("it is a version")
    }
}

impl FromStr for EtcdVersion {
    /// What was expected.
    type Err = &'static str;

    /// Takes only plain numbers, because Patroni reads no suffix. With a version below 3.4, Patroni
    /// would look for the JSON gateway at other paths. The text of a version other than the default
    /// is never freed.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let number = |part: &str| part.parse().ok().filter(|number: &u32| number.to_string() == part);
        match text.split('.').map(number).collect::<Vec<_>>()[..] {
            [Some(3), Some(minor @ 4..), Some(_)] => {
                let text = if text == ETCD_VERSION { ETCD_VERSION } else { text.to_owned().leak() };
                Ok(EtcdVersion { text, minor })
            }
            _ => Err("a version of etcd 3 with three numbers, from 3.4.0 on, such as 3.6.14"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_three_plain_numbers() {
        assert_eq!(EtcdVersion::default().cluster(), ETCD_CLUSTER_VERSION);
        let version: EtcdVersion = "3.10.2".parse().unwrap();
        assert_eq!((version.series(), version.storage().as_deref()), ("3.10", Some("3.10.0")));
        for text in ["", "3.7", "v3.7.1", "3.7.1-rc.0", "3.07.1", "3.+7.1", "3.3.27", "4.0.0", "3.7.1.1"] {
            assert!(text.parse::<EtcdVersion>().is_err(), "{text}");
        }
    }
}
