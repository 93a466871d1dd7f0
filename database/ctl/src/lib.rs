//! The commands of the program `synod` that talk to a running cluster: those of etcdctl, and
//! `status`, `top`, `shard`, `scrub` and `bench`. This crate only serves that program, and offers
//! no API.
//!
//! Each command has a module with its arguments, and runs in a [`Context`]. [`cli`] has the flags
//! and the syntax that they share, and `format` prints their answers.

pub mod cli;
mod commands;
mod format;
mod key_range;

pub use commands::{
    Context, alarm, auth, bench, block_on, check, compact, defrag, del, downgrade, elect, endpoint, get,
    lease, lock, make_mirror, member, move_check, move_leader, moving, put, role, scrub, shard, snapshot,
    status, top, txn, user, watch,
};
pub use key_range::{KeyRange, RangeArguments};
