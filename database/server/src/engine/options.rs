//! The settings of a member that only matter while it runs.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use synod_database::VoteConfig;
use synod_transport::{ListenOptions, TlsOptions};

use super::auth::Kerberos;
use super::source::FollowOptions;
use crate::accounting::AuditLog;
use crate::version::EtcdVersion;

/// Settings of a member beyond [`MemberConfig`](super::MemberConfig). Begin with the default.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MemberOptions {
    /// Further settings of TLS between peers.
    pub peer_tls: TlsOptions,
    /// Further sockets for peers, and the options of those in `listen_peers`.
    pub peer_sockets: ListenOptions,
    /// Most entries that the log keeps behind a snapshot for followers that lag; `None` for 5,000.
    pub retained_entries_max: Option<usize>,
    /// When votes move to observers.
    pub votes: VoteConfig,
    /// The member's zone, such as a rack; empty for none. Replicas are spread over the zones.
    pub zone: String,
    /// The most learners after an addition that this member is asked for; `None` for one.
    pub learners_max: Option<u32>,
    /// The version of etcd that the member reports.
    pub etcd_version: EtcdVersion,
    /// When the store gets its newest format.
    pub store_format: StoreFormat,
    /// When the leader records the times of revisions.
    pub revision_times: RevisionTimes,
    /// The rate at which the scrubber reads the store; `None` for 16 MiB a second. With 0 it runs
    /// only on request.
    pub scrub_bytes_per_second: Option<u64>,
    /// The most bytes for the newest versions of rewritten keys; `None` for 14 MiB.
    pub version_cache_bytes: Option<usize>,
    /// The limit for the tables' filters and indexes in memory, in bytes; `None` for 4 MiB.
    pub pinned_bytes: Option<u64>,
    /// The further files that the store may keep open. It counts only with `pinned_bytes`.
    pub spare_files: usize,
    /// How long a stop waits for the store to be durable; `None` for a second. If that takes
    /// longer, the next start applies the log again.
    pub persist_timeout: Option<std::time::Duration>,
    /// The keys and rules for logins with Kerberos tickets; `None` for no such logins.
    pub kerberos: Option<Arc<Kerberos>>,
    /// A slower request is logged; `None` for 300 ms.
    pub slow_request: Option<std::time::Duration>,
    /// A batch of entries that takes longer to apply is logged; `None` for 100 ms.
    pub slow_apply: Option<std::time::Duration>,
    /// Where the changes of this member's clients are logged.
    #[doc(hidden)]
    pub audit_log: Option<Arc<dyn AuditLog>>,
    /// How to reach the source of a live migration or a standby. Without a source, its list of
    /// members is empty.
    #[doc(hidden)]
    pub follow: FollowOptions,
}

// An earlier release of this type has these two traits, so they must stay. The compiler does not
// derive them because of the trait objects, but nothing changes those through this type.
impl UnwindSafe for MemberOptions {}
impl RefUnwindSafe for MemberOptions {}

/// When a store gets format 4, which keeps large values apart from their keys. Versions before
/// 0.1.3 cannot open it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreFormat {
    /// A new store has it. Another gets it after a day without a peer of an older version.
    #[default]
    Automatic,
    /// A new store has format 3, and none is converted.
    Kept,
    /// The store gets it at once.
    Newest,
}

/// When a leader records the times of revisions. Versions before 0.1.4 cannot read these entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RevisionTimes {
    /// At once in a new cluster and for a backup; otherwise a day after the cluster's upgrade.
    #[default]
    Automatic,
    /// As soon as all members can read them.
    On,
    /// Never.
    Off,
}
