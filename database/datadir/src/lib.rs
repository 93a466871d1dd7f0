//! The data directory of a member. This crate only serves `synod_server`, and offers no API; that
//! crate re-exports what its users need.
//!
//! All work here blocks the calling thread. Nothing starts a task or uses the network.
//!
//! - [`open()`] checks a directory, repairs what it can, and opens its log and its store.
//! - [`membership`], [`lives`] and [`founding`] keep the small files beside them.
//! - [`free_space`] measures the disk, and keeps a reserve on it.
//! - [`snapshot_file`] is the format of backups, and [`restore()`] makes a member from one.
//! - [`etcd_files`] reads and writes the files of etcd.
//! - [`force_new_cluster`], [`set_aside`] and [`defragment_offline`] change the directory of a
//!   member that is stopped.
//!
//! All files of a member are in the folder `member` of its data directory: the log in `wal`, the
//! store in `store`, and the small files beside them. A parameter `data_dir` is the data directory,
//! and in the functions for the small files `directory` is that folder.

mod check;
mod checked_file;
mod condition;
mod config;
mod defragment;
pub mod etcd_files;
mod force;
mod force_mark;
pub mod founding;
pub mod free_space;
mod identity;
pub mod lives;
pub mod log_compression;
mod log_directory;
mod log_inspection;
mod log_reading;
pub mod membership;
mod new_member;
mod open;
pub mod outcomes;
pub mod padding;
pub mod peer_url;
mod placeholder;
mod read_retries;
mod rehearsal;
mod removal;
pub mod requests;
mod restore;
mod restore_error;
pub mod salvage;
pub mod saved_copy;
#[doc(hidden)]
pub mod scrub;
pub mod set_aside;
pub mod snapshot_file;
mod spare_inodes;
mod timed_kv;
#[doc(hidden)]
pub mod unlisted;

use std::any::Any;

pub use check::{COPY_READABLE_SECTORS, check_directory};
pub use config::{MemberConfig, PeerMember, StartError};
pub use defragment::defragment_offline;
pub use force::{Survivors, data_to_force, force_new_cluster, force_new_cluster_with};
pub use force_mark::{can_be_forced, forget_forced, mark_forced};
pub use identity::cluster_id_of;
pub use log_reading::{ReadLog, read_log};
pub use open::{DataDir, open, records_of};
pub use rehearsal::{Rehearsal, hash_file};
pub use restore::{Continuation, restore_and_continue};
pub use restore::{RestorePlan, check_restorable, restore, restore_as, restore_with};
pub use restore_error::RestoreError;
pub use timed_kv::{Engine, StoreView};

/// The message of a panic.
pub fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    text.unwrap_or("a broken invariant").to_owned()
}
