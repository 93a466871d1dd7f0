//! The server: a database node on real disks, networks and clocks, and the etcd v3 API for it.
//!
//! The API's services validate requests and know etcd's error texts. All that depends on state is
//! up to a [`MemberApi`]. So the same services run on a real member, and on a scripted one in the
//! tests of HTTP/2.
//!
//! - [`proto`]: the API's messages and stubs.
//! - [`member_api`]: the interface between the services and a member.
//! - [`engine`]: the member: threads, queues, the data directory.
//! - [`api`]: the services.
//! - [`http`]: the client port: TLS, gRPC over HTTP/2, and probes.
//! - [`tls`]: certificates, with the meaning of etcd's flags.
//! - [`health`]: which parts of a member are stalled.
//! - [`metrics`]: the counters and gauges.
//! - [`serve`]: a member with its client port.
//!
//! [`MemberApi`]: member_api::MemberApi

mod accounting;
pub mod api;
pub mod engine;
mod figures;
pub mod health;
pub mod http;
pub mod member_api;
pub mod metrics;
pub mod proto;
mod released;
pub mod serve;
mod text;
mod ticks;
pub mod tls;
mod version;

#[doc(hidden)]
pub use accounting::AuditLog;
pub use released::backend;
