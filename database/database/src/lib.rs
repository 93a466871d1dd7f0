//! One database node, as a state machine.
//!
//! ```text
//!          commands (from clients)                 messages (from peers)
//!                     |                                         |
//!             +-------v-----------------------------------------v-------+
//!             | Node        pending proposals and reads, leases, members |
//!             |   Raft      the order of changes                         |
//!             +-----+----------------------+--------------------+-------+
//!             writes | tickets back         | jobs   done back   | replies
//!             +------v-----+         +------v-------------------v-------+
//!             | log on disk|         | Replica   store, sessions, shards |
//!             +------------+         |   Hub     watches                 |
//!                                    +-----------------------------------+
//! ```
//!
//! [`node::Node`] is a [`Machine`](synod_machine::Machine): it takes decisions.
//! [`replica::Replica`] is its [`Worker`](synod_machine::Worker): it holds the store, applies
//! committed entries in order, reads, and notifies watches. The simulator and the server run the
//! same compiled code of both, and neither reads a clock, a file or a socket. A slow read or a huge
//! range keeps the worker busy, but never delays a heartbeat.
//!
//! # The life of a change
//! A client's operation gets an [`Envelope`](change::Envelope) with the node's session and a
//! sequence number, and is sent to the leader. It is sent again if the leader changes or a
//! message is lost. The session table is replicated with the store and lets only the first copy
//! take effect. The node where the client waits answers when its own replica has applied the
//! operation.
//!
//! # The life of a read
//! A linearizable read gets a read index (one round for all waiting reads), waits until the replica
//! has applied up to there, and then reads a snapshot. Reads are never in the log.
//!
//! # Leases
//! The leases are replicated; the leader keeps their time (see [`lessor`]).
//!
//! # Users
//! Users and roles are replicated with the store, and each change is checked when it is applied
//! (see [`auth`]).
//!
//! # Observers
//! At most five members vote. The others answer clients as followers do, and stand in for voters
//! that are lost (see [`votes`]).
//!
//! # Shards
//! The keys can be divided among the members, while the log stays one (see [`shard_map`]). Then a
//! replica applies its part of each change, and calls other replicas for the keys that it lacks.
//!
//! # Failures
//! The node measures heartbeats, links and disks. From these it decides when to suspect its leader,
//! when to hand over, and when to go round a bad link (see [`detector`]).
//!
//! # Damage
//! A replica whose store is damaged fetches what it has lost from the others, and goes on
//! meanwhile as far as it can (see [`replica::DamageReport`]).
//!
//! # Maintenance
//! A driver steps a small machine beside the node, which decides about alarms, comparisons and the
//! votes of founders, and asks it whether a change has room (see [`maintenance`]).
//!
//! # Before there is a leader
//! A driver brings a replica up to its log with [`replica::Replica::replay`], keeps links to the
//! members that [`peers`] names, and admits only those that the [`guard`] lets pass.
//!
//! # Programs written for 0.1.2 or earlier
//! The deprecated types at the root of the crate, such as [`Node`] and [`Replica`], still work.
//! They are adapters over those in [`node`] and [`replica`], and convert to them with [`From`].

pub mod auth;
pub mod backup;
pub mod change;
mod cluster;
pub mod codec;
pub mod decided;
pub mod detector;
mod flaws;
pub mod guard;
pub mod lessor;
pub mod level;
pub mod limits;
pub mod lives;
pub mod maintenance;
mod membership;
mod metadata;
#[doc(hidden)]
pub mod move_state;
#[doc(hidden)]
pub mod moving;
pub mod node;
pub mod peers;
pub mod query;
mod quota;
mod released;
mod repair;
pub mod replica;
mod session;
pub mod shard_map;
#[doc(hidden)]
pub mod times;
pub mod watch;

pub use cluster::{Alarm, AlarmKind, ClusterState, Comparison, MemberChange};
pub use flaws::{DamageFlaw, Flaws, ShardFlaw};
pub use lessor::LeaseTime;
pub use level::Level;
pub use membership::attributes::Attributes;
pub use membership::votes;
pub use membership::{
    ListedMember, MEMBERS_MAX, MemberList, MembershipAction, MembershipChange, MembershipRefusal, Observed,
    PEER_URLS_MAX, VOTERS_MAX,
};
pub use metadata::{held_keys_of, member_list_of, members_of};
pub use node::{Applied, GroupConfig, MemberMessage};
pub use query::{Answer, Consistency, Query};
#[allow(deprecated)]
pub use released::root::*;
#[doc(hidden)]
pub use repair::outside_copy;
#[doc(hidden)]
pub use replica::Repetition;
pub use replica::{
    ForceRefusal, Founding, Importing, Replayed, Restored, Restoring, ShardingConfig, Survivor, Tally,
};
pub use synod_raft as raft;
pub use votes::{VoteChange, VoteConfig};
