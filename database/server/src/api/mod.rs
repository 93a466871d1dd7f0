//! The etcd v3 services over any [`MemberApi`](crate::member_api::MemberApi).
//!
//! Each service validates a request ([`check`], [`limits`]), converts it into the store's terms
//! ([`convert`]), passes it to the member, and adds a header to the response. All error codes and
//! texts are in one table ([`errors`]). Nothing here keeps state beyond a client's own stream.

mod auth;
mod backup;
pub mod check;
mod cluster;
pub mod convert;
mod edge;
mod election;
pub mod encode;
pub mod errors;
mod health;
mod inspect;
mod kv;
mod lease;
pub mod limits;
mod load;
mod lock;
mod maintenance;
mod moving;
mod queue;
pub mod range_pieces;
mod scrub;
mod shards;
pub mod watch;

pub use auth::AuthService;
pub(crate) use backup::BackupService;
pub use cluster::ClusterService;
pub use edge::{Edge, Signals, requires_leader};
pub(crate) use election::LEADERS_MAX;
pub use election::{ElectionService, closed_early};
pub use health::HealthService;
pub use inspect::InspectService;
pub use kv::KvService;
pub use lease::LeaseService;
pub use limits::Limits;
pub(crate) use load::LoadService;
pub use lock::LockService;
pub use maintenance::MaintenanceService;
pub(crate) use moving::MovingService;
pub use queue::ClientGone;
pub(crate) use scrub::{ScrubService, after_scrub};
pub use shards::ShardsService;

#[allow(deprecated)]
pub use crate::released::api::{Observer, large_range, pieces};
pub use crate::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION, EtcdVersion, VERSION, feature_gates};
