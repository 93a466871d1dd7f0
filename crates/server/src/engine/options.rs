//! The settings of a member that only matter while it runs.

use synod_database::VoteConfig;
use synod_transport::{ListenOptions, TlsOptions};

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
}
