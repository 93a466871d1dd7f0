//! Runs a database node on a real disk, network and clock.
//!
//! # Parts
//! Each uses only those after it.
//! - `member` starts and stops the others, and `join` asks the peers before that.
//! - `tasks` run beside the node, and `watchdog` detects stalls.
//! - `survey` asks the peers about their data, for a forced start and the advice on it.
//! - `handle` answers requests.
//! - `threads` run the node.
//! - `state` is what all of these share.
//! - `auth` knows users and tokens; `inspect` keeps timings and recordings.
//! - `source` is the client of the cluster that this one follows.
//!
//! # Threads
//! ```text
//!  connections ──commands─▶ ┌────────┐ ──writes──▶ ┌──────┐
//!  peers ─────────frames──▶ │  core  │ ◀──tickets─ │ disk │   one fdatasync for all that waits
//!                           │ (Node) │             └──────┘
//!  connections ◀────reads── │        │ ──jobs────▶ ┌───────┐
//!      ▲                    └────────┘ ◀──done──── │ apply │   store, sessions, watches
//!      └────────────────replies, events─────────── └───────┘
//! ```
//! - **core** runs the state machine. Except for quick work (below) it waits neither for the log
//!   nor for the store, so they delay no heartbeat.
//! - **disk** appends all that waits and syncs once. Then the tickets of these writes are durable,
//!   and core carries out the effects that waited for them.
//! - **apply** applies committed entries and responds to clients. After each batch it publishes a
//!   view of the store.
//! - Reads are done by the client's own task, on the published view. For a linearizable read core
//!   first says that the view is fresh enough. In a divided keyspace, the replica gathers the
//!   keys that the view lacks from its peers.
//!
//! A thread takes all that is in its queue at once. So batches form under load, and nothing waits
//! for a batch to fill. Unless the load is heavy, waking a thread costs as much as its work. Then
//! the caller runs core or apply on its own thread (`state::combiner`): apply only for changes of
//! single keys. A member without peers also writes its log that way, under light load and if the
//! disk has been quick. With peers the disk's thread does better, since it batches their writes.
//!
//! # Failures
//! When the log or the store fails, or an invariant is broken, the member stops, gives the reason
//! once, and is not restarted. [`Member::failure`] resolves with the reason. A thread that hangs
//! reports nothing, so another one watches them all (`watchdog`).

mod auth;
mod background;
mod damaged_start;
mod early_port;
mod force_inquiry;
mod handle;
mod inspect;
mod join;
mod member;
mod options;
mod source;
mod state;
mod survey;
mod tasks;
mod threads;
mod watchdog;

pub use synod_database::Restored;
#[doc(hidden)]
pub use synod_database::guard::PeerData;
pub use synod_datadir::etcd_files::{
    ImportProgress, RestoreOptions, SnapshotSummary, TakeOverError, TakeOverOptions, TakenOver,
    has_data_of_etcd, members_of_etcd, snapshot_status, snapshot_summary, take_over_etcd,
    take_over_etcd_with,
};
pub use synod_datadir::membership::{KnownMember, Membership};
#[doc(hidden)]
pub use synod_datadir::salvage::salvage_whole_log;
pub use synod_datadir::salvage::{SalvageReport, salvage_offline};
pub use synod_datadir::set_aside::set_diverged_aside;
pub use synod_datadir::snapshot_file::SnapshotStatus;
#[doc(hidden)]
pub use synod_datadir::{Continuation, Rehearsal, free_space::space_of, restore_and_continue};
pub use synod_datadir::{
    MemberConfig, PeerMember, RestoreError, RestorePlan, StartError, Survivors, can_be_forced,
    check_restorable, cluster_id_of, defragment_offline, force_new_cluster, force_new_cluster_with,
    forget_forced, mark_forced, restore, restore_as, restore_with,
};
#[doc(hidden)]
pub use synod_datadir::{data_to_force, etcd_files::data_of_etcd};

pub use auth::{AuthOptions, Jwt, JwtError, JwtFiles, Kerberos, KerberosError};
#[doc(hidden)]
pub use damaged_start::replace_damaged;
#[doc(hidden)]
pub use force_inquiry::ForceInquiry;
pub use handle::{MemberHandle, hash_file};
pub use join::{JoinError, check_founder, join, rejoin, serving_member, survivors};
pub use member::Member;
pub use options::{MemberOptions, RevisionTimes, StoreFormat};
#[doc(hidden)]
pub use source::{Dial, DialError, FollowOptions, Login};
pub use tasks::compactor::{AutoCompaction, auto_compact};
pub use tasks::maintenance::COMPARE_EVERY;

#[allow(deprecated)]
pub use crate::released::member::{MemberBackend, compact_history};
