//! The server: a database node on real disks, networks and clocks, and the etcd v3 API for it.
//!
//! The API's services validate requests and know etcd's error texts. All that depends on state is
//! up to a [`Backend`], which knows no wire formats. So the same services run on a real node, and
//! on a scripted one in the tests of HTTP/2.
//!
//! - [`proto`]: the API's messages and stubs.
//! - [`backend`]: the interface between the services and a node.
//! - [`engine`]: the node: threads, queues, the log.
//! - [`api`]: the services.
//! - [`http`]: the client port: TLS, gRPC over HTTP/2, and probes.
//! - [`tls`]: certificates, with the meaning of etcd's flags.
//! - [`health`]: which parts of a member are stalled.
//! - [`metrics`]: the counters and gauges.
//! - [`serve`]: a member with its client port.
//!
//! [`Backend`]: backend::Backend

pub mod api;
pub mod backend;
pub mod engine;
mod figures;
pub mod health;
pub mod http;
pub mod metrics;
pub mod proto;
pub mod serve;
mod ticks;
pub mod tls;
mod version;
