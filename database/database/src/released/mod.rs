//! The types of the releases up to 0.1.2, as adapters over [`node`](crate::node),
//! [`replica`](crate::replica) and [`change`](crate::change).
//!
//! Those releases had enums that cannot grow, and room for several consensus groups. Programs that
//! were written for them keep working, so nothing here may change. Nothing else in this project
//! uses these types: they are deprecated, and the compiler's warnings are errors in CI.

#![allow(deprecated)]

/// Defines methods that call those of the same names on a field.
macro_rules! forward {
    ($field:ident:) => {};
    ($field:ident: fn $name:ident(&self $(, $it:ident: $type:ty)*) $(-> $result:ty)?; $($rest:tt)*) => {
        pub fn $name(&self $(, $it: $type)*) $(-> $result)? {
            self.$field.$name($($it),*)
        }
        forward! { $field: $($rest)* }
    };
    ($field:ident: fn $name:ident(&mut self $(, $it:ident: $type:ty)*) $(-> $result:ty)?; $($rest:tt)*) => {
        pub fn $name(&mut self $(, $it: $type)*) $(-> $result)? {
            self.$field.$name($($it),*)
        }
        forward! { $field: $($rest)* }
    };
}

mod auth;
mod conversions;
mod node;
pub mod proposal;
mod renamed;
mod replica;
pub mod routing;
mod types;
pub mod wire;

pub use self::auth::AuthChange;

/// The items that `lib.rs` exports at the root of the crate.
pub mod root {
    pub use super::node::{Group, GroupBoot, Node, NodeConfig, Remembered};
    pub use super::renamed::{Shard, ShardBoot, ShardConfig, ShardTimer};
    pub use super::replica::{Replica, ReplicaConfig, Replicas};
    pub use super::types::{
        Command, Done, Event, GroupId, GroupTimer, Job, Message, Refusal, Reply, Timer, Write,
    };
    pub use super::{proposal, routing, wire};
}
