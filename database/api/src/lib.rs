//! The messages and methods of the etcd v3 API, compatible with etcd 3.7 field by field.
//!
//! A released struct cannot take a new field. So a message that has grown has a successor with all
//! fields, such as [`etcdserverpb::FullStatusResponse`], and so do the stubs of its service.
//!
//! `cargo xtask generate` writes `generated/` from the files in `proto/`: the messages of each
//! package, and one table of all methods. The macro `rpcs!` turns the table into [`RpcMethod`],
//! and into a client and a server for tonic, such as [`etcdserverpb::kv_client`].
//!
//! `bytes` fields are [`Bytes`](prost::bytes::Bytes): slices of the buffer that a message came in.

#[doc(hidden)]
pub mod incomplete;
pub mod observers;
mod released;
mod rpcs;
pub mod summary;

#[allow(deprecated)]
pub use released::{Method, later};
pub use rpcs::{Encoded, Kind, RpcMethod};

/// The newest minor version of etcd 3 whose API and files are known.
#[doc(hidden)]
pub const ETCD_MINOR_MAX: u32 = 7;

/// The encoded `FileDescriptorSet` of all packages, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

macro_rules! packages {
    ($($(#[$doc:meta])* $package:ident = $file:literal;)*) => {$(
        $(#[$doc])*
        #[allow(missing_docs, clippy::all, reason = "generated")]
        pub mod $package {
            include!($file);
        }
    )*};
}

packages! {
    /// Keys and events.
    mvccpb = "generated/mvccpb.rs";
    /// Permissions.
    authpb = "generated/authpb.rs";
    /// The services KV, Watch, Lease, Cluster, Maintenance and Auth with their messages.
    etcdserverpb = "generated/etcdserverpb.rs";
    /// The service Lock with its messages.
    v3lockpb = "generated/v3lockpb.rs";
    /// The service Election with its messages.
    v3electionpb = "generated/v3electionpb.rs";
    /// The gRPC health protocol.
    health = "generated/grpc.health.v1.rs";
    /// Synod's own service Inspect with its messages.
    inspect = "generated/synod.rs";
    /// Synod's own service Shards with its messages.
    shards = "generated/synod.shards.rs";
    /// Synod's own service Moving with its messages.
    moving = "generated/synod.moving.rs";
    /// Synod's own service Load with its messages.
    load = "generated/synod.load.rs";
    /// Synod's own service Backup with its messages.
    backup = "generated/synod.backup.rs";
    /// Synod's own service Scrub with its messages.
    scrub = "generated/synod.scrub.rs";
}
