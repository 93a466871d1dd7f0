//! The configuration of a node, and the state from which it starts.

use std::time::Duration;

use synod_machine::NodeId;
use synod_raft::{self as raft, RecoveryFlaw};
use synod_storage::mvcc::LeaseId;

use crate::detector::DetectorFlaw;
use crate::limits::CHANGE_BYTES_MAX;
use crate::repair::remnant::Remnant;
use crate::{Flaws, Level, VoteConfig};

/// The configuration of a node. Begin with [`NodeConfig::new`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeConfig {
    /// This node. Never 0, which stands for the cluster itself in the session table.
    pub me: NodeId,
    /// The settings of consensus and of pending requests.
    pub group: GroupConfig,
    /// When votes move to observers.
    pub votes: VoteConfig,
    /// How long entries may wait before they are sent to an observer, in a cluster of more than
    /// five members. They never wait while a client waits at that observer. The default is zero.
    pub observer_delay: Duration,
    /// Whether this member has lost data. It then follows without a vote, refuses changes and knows
    /// no leader until it has caught up. Set this at each start, until
    /// [`Node::recovered_at`](super::Node::recovered_at) has had a value.
    pub recovers: bool,
    /// What is left of its damaged log, from which it can fetch the lost entries without a leader.
    /// It is set only at the start that finds the damage, and if the member has lost nothing else.
    pub remnant: Option<Remnant>,
    /// A known bug of the recovery, switched on by tests.
    #[doc(hidden)]
    pub recovery_flaw: Option<RecoveryFlaw>,
    /// A known bug of the failure detector, switched on by tests.
    #[doc(hidden)]
    pub detector_flaw: Option<DetectorFlaw>,
    /// A known bug, switched on by tests: a batch of any size becomes one write.
    #[doc(hidden)]
    pub leaves_writes_uncut: bool,
}

impl NodeConfig {
    /// The defaults, with these settings of consensus and of pending requests.
    pub fn new(me: NodeId, group: GroupConfig) -> Self {
        NodeConfig {
            me,
            group,
            votes: VoteConfig::default(),
            observer_delay: Duration::ZERO,
            recovers: false,
            remnant: None,
            recovery_flaw: None,
            detector_flaw: None,
            leaves_writes_uncut: false,
        }
    }
}

/// The settings of consensus and of pending requests, which together form a node's *group*.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// The times and limits of consensus. Those of flow control are multiples of its limits.
    pub raft: raft::Config,
    /// How long a client's request may take before it times out.
    pub request_time: Duration,
    /// After this time an unanswered request is sent to the leader again.
    pub resend_after: Duration,
    /// The most pending changes of this node's clients.
    pub proposals_max: usize,
    /// The most pending reads of this node's clients.
    pub reads_max: usize,
    /// The most bytes of proposals in one message to the leader; one larger proposal is sent alone.
    pub forward_bytes_max: usize,
    /// The most leases that are revoked in one step, or checkpointed. At most 256 revocations are
    /// under way at a time.
    pub lease_ends_max: usize,
    /// The remaining time of a lease is recorded when it was not renewed for this time.
    pub lease_checkpoint_every: Duration,
    /// The first checkpoint raises the cluster's format level, unless something else did. It waits
    /// until the node has run for this time, so that a member can go back to an older program.
    pub first_lease_checkpoint_after: Duration,
    /// Known bugs, switched on by tests.
    #[doc(hidden)]
    pub flaws: Flaws,
}

impl GroupConfig {
    /// The defaults, with a configuration of Raft. Its commands are limited to
    /// [`CHANGE_BYTES_MAX`].
    pub fn new(raft: raft::Config) -> Self {
        GroupConfig {
            raft: raft::Config { command_bytes_max: raft.command_bytes_max.min(CHANGE_BYTES_MAX), ..raft },
            request_time: Duration::from_secs(7),
            resend_after: Duration::from_millis(500),
            proposals_max: 5_000,
            reads_max: 50_000,
            forward_bytes_max: 1 << 20,
            lease_ends_max: 500,
            lease_checkpoint_every: Duration::from_secs(5 * 60),
            first_lease_checkpoint_after: Duration::from_secs(24 * 3600),
            flaws: Flaws::default(),
        }
    }
}

/// The state of a replica from which its node starts: see
/// [`Replica::start_state`](crate::replica::Replica::start_state).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StartState {
    /// The last entry in the store, with the membership at that entry.
    pub applied: raft::SnapshotMeta,
    /// The leases of that state, with their times to live.
    pub leases: Vec<(LeaseId, Duration)>,
    /// The format level that is needed to read the log.
    pub level: Level,
    /// The number of this node's last boot from which the replica has applied a change.
    pub boot: u64,
}
