//! Synod's extension of `Maintenance/Status`, which gives the health of a member to any client.
//!
//! With authentication, etcd's status and member list need a user, and a login needs a leader. The
//! health of a cluster is needed most when there is none. A summary shows no leases, users or peer
//! URLs, and with authentication no keys.
//!
//! A server without the extension skips the request's field, and its response lacks these fields.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::etcdserverpb::FullStatusResponse;
use crate::observers::ListResponse;
#[allow(deprecated)]
pub use crate::released::summary::{SummaryClient, SummaryResponse};

/// A [`StatusRequest`](crate::etcdserverpb::StatusRequest) that can ask for a summary.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct SummaryRequest {
    /// Whether the response shall be a [`FullSummaryResponse`].
    #[prost(bool, tag = "1000")]
    pub summary: bool,
}

impl SummaryRequest {
    /// The request that asks for a summary.
    pub const WANTED: SummaryRequest = SummaryRequest { summary: true };
}

/// What one member knows of itself and of its cluster.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct FullSummaryResponse {
    /// The member's status.
    #[prost(message, optional, tag = "1000")]
    pub status: Option<FullStatusResponse>,
    /// Its list of members and observers, without their peer URLs.
    #[prost(message, optional, tag = "1001")]
    pub list: Option<ListResponse>,
    /// Its links to the other members.
    #[prost(message, repeated, tag = "1002")]
    pub links: Vec<Link>,
    /// The release of Synod that it runs.
    #[prost(message, optional, tag = "1003")]
    pub release: Option<Release>,
    /// Its view of the replicas, if the keyspace is divided.
    #[prost(message, optional, tag = "1004")]
    pub outlook: Option<Outlook>,
    /// Its troubles that do not affect its vote, each as the rest of a sentence about the member.
    #[prost(string, repeated, tag = "1005")]
    pub warnings: Vec<String>,
    /// The age of the oldest continuous backup, if there is one.
    #[prost(double, optional, tag = "1006")]
    pub backup_age_seconds: Option<f64>,
    /// The time of its system's clock while it answered, in nanoseconds since 1970.
    #[prost(fixed64, optional, tag = "1007")]
    pub clock_nanoseconds: Option<u64>,
    /// The format level that a program needs to read its log and its store.
    #[prost(uint32, optional, tag = "1020")]
    pub cluster_format_level: Option<u32>,
    /// The term and the index of the last entry in its log.
    #[prost(message, optional, tag = "1021")]
    pub log_end: Option<LogEnd>,
    /// The id of the member to start with `--force-new-cluster`, if those that this one does not
    /// hear are lost for good. It is absent while each such start would be refused.
    #[prost(uint64, optional, tag = "1022")]
    pub member_to_force: Option<u64>,
    /// How long ago the leader had entries that it still lacks. A short lag is absent.
    #[prost(uint64, optional, tag = "1023")]
    pub lag_seconds: Option<u64>,
    /// Whether its disk has too few free bytes or inodes. A warning says which.
    #[prost(bool, tag = "1024")]
    pub is_disk_full: bool,
    /// Its name. A list lacks that until the member has applied the entry with it.
    #[prost(string, tag = "1025")]
    pub name: String,
    /// The last reports of the backups' writers, without the texts of their errors.
    #[prost(message, repeated, tag = "1040")]
    pub backup_writers: Vec<crate::backup::Writer>,
}

/// The last entry of a member's log, which need not be committed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct LogEnd {
    /// The term of the entry.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Its index; 0 for an empty log.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Whether the member has committed entries after a loss of data, so that its log is not the
    /// cluster's.
    #[prost(bool, tag = "3")]
    pub is_diverged: bool,
}

/// The beginning of the error with which a member refuses a second voter until it has read its
/// store. The request has had no effect, and can be repeated.
#[doc(hidden)]
pub const SCRUBBING: &str = "synod: the only voter is reading its store for damage";

/// A continuous backup that is older than this is in trouble.
#[doc(hidden)]
pub const BACKUP_AGE_MAX: Duration = Duration::from_secs(60);

/// The writer of a backup counts as dead if it has not reported for longer than this.
#[doc(hidden)]
pub const WRITER_SILENCE_MAX: Duration = Duration::from_secs(180);

/// A member's view of the replicas of a divided keyspace, and of the planner.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Outlook {
    /// The mode of the planner: `off`, `repair` or `on`.
    #[prost(string, tag = "1")]
    pub auto: String,
    /// The planner's next step as a command, if the member leads and there is one.
    #[prost(string, tag = "2")]
    pub next_step: String,
    /// The time until that step is due, in seconds.
    #[prost(uint64, tag = "3")]
    pub next_step_seconds: u64,
    /// The ids of the members in touch that are behind, or that lack a shard of theirs.
    #[prost(uint64, repeated, tag = "4")]
    pub behind: Vec<u64>,
    /// Whether the member reaches no replica of a shard that the leader reaches.
    #[prost(bool, tag = "5")]
    pub is_cut_off: bool,
    /// The number of running voters in one zone, if the others would be no majority of the voters.
    /// It is 0 with fewer than three zones.
    #[prost(uint32, tag = "6")]
    pub votes_in_one_zone: u32,
    /// What keeps the planner from further steps, if the member leads.
    #[prost(message, repeated, tag = "7")]
    pub obstacles: Vec<Obstacle>,
    /// The ids of the members that are leaving.
    #[prost(uint64, repeated, tag = "8")]
    pub leaving: Vec<u64>,
    /// The rest of each announced absence, by the member's id.
    #[prost(btree_map = "uint64, uint64", tag = "9")]
    pub away_seconds: BTreeMap<u64, u64>,
    /// The share of its quota that each member's shards take, by its id.
    #[prost(btree_map = "uint64, uint64", tag = "10")]
    pub fill_percents: BTreeMap<u64, u64>,
    /// The most shards that the loss of one zone would leave without a majority, or all if it would
    /// leave the voters without one; absent without zones.
    #[prost(uint32, optional, tag = "11")]
    pub stopped_by_zone: Option<u32>,
    /// The most shards that it would leave without a running replica.
    #[prost(uint32, tag = "12")]
    pub lost_with_zone: u32,
    /// Its view of the members, if it leads. Earlier versions have none.
    #[prost(message, optional, tag = "13")]
    pub assessment: Option<Assessment>,
}

/// The leader's view of the members of a divided keyspace, and its advice. Members are named by id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Assessment {
    /// The members that are out of touch, in ascending order.
    #[prost(uint64, repeated, tag = "1")]
    pub absent: Vec<u64>,
    /// Those of them whose whole zone is.
    #[prost(uint64, repeated, tag = "2")]
    pub absent_with_zone: Vec<u64>,
    /// The names of these zones. With authentication there are none.
    #[prost(string, repeated, tag = "3")]
    pub absent_zones: Vec<String>,
    /// The members that keep failing.
    #[prost(uint64, repeated, tag = "4")]
    pub failing: Vec<u64>,
    /// The members in touch that are damaged or corrupt, stay behind, or keep failing.
    #[prost(uint64, repeated, tag = "5")]
    pub unreliable: Vec<u64>,
    /// The members that take no further shards, because their quota or their disk is full.
    #[prost(uint64, repeated, tag = "6")]
    pub lack_room: Vec<u64>,
    /// The most bytes that a member can hold, where its disk or its alarm sets a bound.
    #[prost(btree_map = "uint64, uint64", tag = "7")]
    pub room_bytes: BTreeMap<u64, u64>,
    /// What brings missing copies back now: `rebalance`, `back`, `make_room` or `add_member`. It is
    /// empty if none is missing, or if only the return of members helps.
    #[prost(string, tag = "8")]
    pub remedy: String,
    /// The members for the remedy `back`.
    #[prost(uint64, repeated, tag = "9")]
    pub recalled: Vec<u64>,
}

/// Shards that need a step which the planner does not take.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Obstacle {
    /// What they need: `copy`, `evacuation`, `room`, `zone` or `load`.
    #[prost(string, tag = "1")]
    pub need: String,
    /// Why they wait, such as `no_room`. The manual's page on shards lists the reasons.
    #[prost(string, tag = "2")]
    pub reason: String,
    /// Their places in the list of shards, from 0.
    #[prost(uint32, repeated, tag = "3")]
    pub ranks: Vec<u32>,
    /// For the reason `single_key`, the first such key. It is empty with authentication.
    #[prost(bytes = "bytes", tag = "4")]
    pub key: prost::bytes::Bytes,
}

/// A release of Synod. The version in a status is that of the etcd which the member behaves like.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Release {
    /// Synod's own version, such as `0.1.3`.
    #[prost(string, tag = "1")]
    pub version: String,
    /// The highest format level that it reads.
    #[prost(uint32, tag = "2")]
    pub format_level: u32,
}

/// What a member's failure detector has measured of one peer. Unknown figures are absent.
#[derive(Clone, Copy, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct Link {
    /// The id of the peer.
    #[prost(uint64, tag = "1")]
    pub peer: u64,
    /// The time from a ping to its answer.
    #[prost(double, optional, tag = "2")]
    pub round_trip_seconds: Option<f64>,
    /// The level of suspicion, if the peer is the member's leader.
    #[prost(double, optional, tag = "3")]
    pub phi: Option<f64>,
    /// How long a sync of the peer's log takes.
    #[prost(double, optional, tag = "4")]
    pub sync_seconds: Option<f64>,
    /// How far the peer's clock is ahead.
    #[prost(double, optional, tag = "5")]
    pub clock_offset_seconds: Option<f64>,
    /// The member through which the link passes; 0 for a direct link.
    #[prost(uint64, tag = "6")]
    pub via: u64,
}

crate::rpcs::client::client!(
    /// The client of the extension.
    FullSummaryClient {
        /// Asks for a member's summary.
        Status Unary summary(SummaryRequest) -> FullSummaryResponse;
    }
);
