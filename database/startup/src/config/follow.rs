//! The settings of a cluster that follows another one, its source: `--follow`, `--standby` and the
//! `--follow-` flags.

use std::path::PathBuf;
use std::time::Duration;

use synod_cli_support::go_syntax::duration;

use super::reader::Reader;
use super::settings::ConfigError;
use super::urls::Url;

/// The shortest time between two comparisons of hashes. Each hash reads the source's whole store.
const COMPARE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How to reach the source, which is an etcd or a Synod cluster, and how to follow it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FollowConfig {
    /// The client URLs of its members; none if the cluster follows nothing.
    pub urls: Vec<Url>,
    /// The file with the CA certificates for verifying the source.
    pub authorities: Option<PathBuf>,
    /// A certificate and its key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// A user and the file with the password.
    pub login: Option<(String, PathBuf)>,
    /// The time between two comparisons of the hashes of both clusters.
    pub compare_every: Duration,
    pub is_standby: bool,
    /// Whether this cluster must change nothing at the source.
    pub is_read_only: bool,
}

impl Reader<'_> {
    pub(crate) fn follow(&self) -> Result<FollowConfig, ConfigError> {
        let interval = self.setting("follow-compare-interval");
        let compare_every =
            duration::parse(&interval.value).ok().filter(|time| *time >= COMPARE_INTERVAL_MIN);
        let urls = self.advertise_urls("follow")?;
        let is_standby = self.switch("standby")?;
        if is_standby && urls.is_empty() {
            return Err(self
                .setting("standby")
                .expected("--follow too, with the client URLs of the primary"));
        }
        Ok(FollowConfig {
            urls,
            is_standby,
            is_read_only: self.switch("follow-read-only")?,
            authorities: self.path("follow-trusted-ca-file"),
            certificate: self
                .value_with_file("follow-cert-file", "follow-key-file")?
                .map(|(file, key)| (file.into(), key)),
            login: self.value_with_file("follow-user", "follow-password-file")?,
            compare_every: compare_every.ok_or_else(|| interval.expected("at least a second, such as 1h"))?,
        })
    }

    /// The value of the flag `one` and the path in the flag `other`, which need each other.
    fn value_with_file(
        &self,
        one: &'static str,
        other: &'static str,
    ) -> Result<Option<(String, PathBuf)>, ConfigError> {
        match (self.settings.given(one), self.path(other)) {
            (Some(given), Some(path)) => Ok(Some((given.value, path))),
            (Some(given), None) => Err(given.expected(format_args!("--{other} too"))),
            (None, Some(_)) => Err(self.setting(other).expected(format_args!("--{one} too"))),
            (None, None) => Ok(None),
        }
    }
}
