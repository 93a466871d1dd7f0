//! The disk of a simulated node: a log whose bytes can be lost, torn, delayed, refused and
//! corrupted.

mod format;
mod log;

pub use format::{Corruption, LogFormat, PlainFormat, Scan, SegmentPlace};
pub use log::DiskShape;
pub(crate) use log::{Disk, Recovered, RecoveryError, SyncStart};

/// The size of a sector, which a disk writes completely or not at all.
pub const SECTOR_BYTES: usize = 512;
