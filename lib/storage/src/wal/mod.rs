//! The write-ahead log of a node.
//!
//! # Problem
//!
//! Everything that a node promises depends on bytes that survive a crash: votes, accepted entries,
//! commit indexes. The log stores opaque payloads, numbers them, and reports when they are durable.
//! All Raft groups of a node share one log, so that one `fdatasync` serves all waiting writes.
//! After a crash the log returns exactly what was durable, or refuses to start. It never returns
//! other bytes, and never silently fewer.
//!
//! # Layout
//!
//! A log is a directory of **segments** `<sequence>.wal`, with sixteen hexadecimal digits each. A
//! segment has a fixed size. It is filled with zeros and synced *before* it is used, so that an
//! append only overwrites existing blocks. Then `fdatasync` has no metadata to commit, and a full
//! disk shows when a segment is prepared, not when a record is appended. A used segment may be
//! recycled without writing zeros again.
//!
//! Some file systems and volumes write overwritten blocks to another place, and need space for
//! that. A flag turns this off on btrfs for these files. Where that is impossible (ZFS, thin
//! volumes), any write may find the disk full. That ends the log like any failed write (rule 6),
//! with an error that says that space is missing.
//!
//! ```text
//! 0      header            magic, version, log id, sequence, first record number, size, checksum
//! 4096   header again      so that one damaged block does not make a segment unreadable
//! 8192   frame frame frame ...      each at a multiple of 8
//!
//! frame = length and kind (4) · index (4) · payload crc (4) · header crc (4) · payload · padding
//! kind  = record | mark (all before number n was durable by then) | closed (a mark, and the end)
//! ```
//!
//! The header crc of a frame also covers the log id, the segment's sequence and the frame's offset.
//! So three things can never be taken for a frame of this segment: an old frame of a recycled
//! segment, a frame of another log, and a log file that is stored inside a record.
//!
//! # Rules
//!
//! 1. A record is *durable* when `sync` has returned. One `fdatasync` covers everything that was
//!    appended before it.
//! 2. The first write after a sync begins with a mark: "everything before record n was durable".
//!    [`Log::settle`] writes one when the log is idle, and [`Log::close`] at the end.
//! 3. A segment's header becomes durable only after all records before its first one. So a later
//!    header is a mark, too.
//! 4. Every opening starts a new segment. A segment that may have a torn tail is never written
//!    again. Otherwise, new records could fill the gap before old ones behind the cut, and make
//!    these valid again.
//! 5. Segments are removed oldest first, and each removal is durable before the next. So the
//!    remaining ones are always a suffix of the log.
//! 6. A failed write or sync ends the log ([`LogError::Fatal`]). It is never retried: after a
//!    failed `fsync` the content of the disk is unknown, and a second one could succeed although
//!    data is lost.
//!
//! # Telling a torn tail from corruption
//!
//! A crash may lose unsynced writes in any subset of sectors. (A sector of 512 bytes is either old
//! or new.) The records before the first invalid frame are the *valid prefix*. Let n be the number
//! expected at that frame.
//!
//! - A later segment begins after n, or a mark anywhere behind the damage says that n was durable:
//!   **corruption**, refused with file and offset.
//! - The frame becomes valid when a single bit is flipped: **corruption**, because no power loss
//!   flips one bit. (This is checked for headers, and for payloads up to
//!   [`format::FLIP_SEARCH_BYTES_MAX`]. If the rest of that sector is all zeros, a lost sector
//!   explains the damage as well, and it counts as torn.)
//! - The last segment is shorter than it was prepared: **corruption**, because no crash shortens
//!   it.
//! - Otherwise it is a **torn tail**. Nothing on disk says that n was ever acknowledged, and the
//!   log is cut there. Valid records behind the damage belong to the same unsynced batch, and are
//!   cut with it.
//!
//! **What the log cannot detect.** Damage of more than one bit, such as a block that the disk has
//! zeroed, looks exactly like a torn write if it reaches to the end of the log, so that no mark is
//! left behind it. It is cut, with every record and mark in that block. Deleted segments at the
//! newest or the oldest end are not detected either. So an owner should note elsewhere how far the
//! log has reached, and check that it has the records that it needs, between [`Log::check`] and
//! [`Log::open_checked`]. Three more faults remain: a directory that was rolled back as a whole,
//! two or more faults in places that protect each other (both copies of a header), and one in 2^32
//! errors for each checksum.
//!
//! # After damage
//!
//! [`Remains`] has the records that a refused log still holds, on both sides of the damage. Only
//! the owner knows what they are worth. If it goes on, [`replace_damaged`] begins a new log with
//! the records of its choice, and keeps the old segments as `<sequence>.damaged`.
//!
//! # One copy over another
//!
//! A directory is often moved in two passes, and a backup is often unpacked over newer files. The
//! copy that comes last is whole, but segments of the other remain. The file `EXTENT` names the
//! first and the last segment of the copy that came last.
//!
//! - Segments before the first were forgotten, and are recycled.
//! - Segments after the last are set aside as `<sequence>.leftover`, but only if the segments
//!   themselves confirm the end: the newest one in use was not cut by a later opening, and the last
//!   one is unused or closed. An outdated `EXTENT` alone therefore costs no record.
//! - A prepared segment that was never used is skipped if the segments around it fit together.
//!
//! # Direct writes
//!
//! Blocks of 4,096 bytes are written past the page cache where the file system allows it
//! (`O_DIRECT`). Raw direct and cached writes to a prewritten file were measured in turns on one
//! machine (ext4 on a virtual disk). Direct writes took 0.7 of the time for 64 records of 256 bytes
//! a sync, 0.75 for 1,024, and the same for one. This pays for frames, checksums and the copy into
//! aligned memory: compared with the raw cached file, the log reaches 1.1 of the rate with 1 record
//! a sync, 1.05 with 64 and 0.85 with 1,024. The memory is in a huge page, because the disk is
//! given the address of each page: otherwise 32 KB and their sync took a tenth longer, and 280 KB a
//! quarter. The last partial block is written again with what follows it. That costs no more than
//! padding every write to whole blocks or sectors, which would give a small record sixteen times
//! its space. So the log pads nothing, and its owner may pad large records
//! ([`Log::room_in_block`]). `benches/log_ratio.rs` measures the log beside the raw file.
//!
//! # Left out
//!
//! Encryption, more than one writer, and reading records while the log is written: the owner keeps
//! in memory, or in the store, what it still needs. The owner may also compress its records, one
//! segment at a time ([`Log::segment_start`]). Without direct writes, a log that is reopened after
//! a failed sync *without a reboot* may read data from the page cache that the disk does not have.
//! After a failed sync, restart the machine or rely on the other replicas.

pub mod exercise;
pub mod format;
pub mod scan;

#[cfg(feature = "log")]
mod buffer;
#[cfg(feature = "log")]
pub mod directory;
#[cfg(feature = "log")]
mod error;
#[cfg(feature = "log")]
mod extent;
#[cfg(feature = "log")]
mod log;
#[cfg(feature = "log")]
mod names;
#[cfg(feature = "log")]
mod recovery;
#[cfg(feature = "log")]
mod remains;
#[cfg(feature = "log")]
mod removal;
#[cfg(feature = "log")]
mod segment_pool;

pub use format::{LogId, RecordNumber};

#[cfg(feature = "log")]
pub use error::LogError;
#[cfg(feature = "log")]
#[doc(hidden)]
pub use error::is_bad_sector;
#[cfg(feature = "log")]
pub use log::{CheckedLog, Log, LogOptions};
#[cfg(feature = "log")]
pub use recovery::{Recovered, TornTail};
#[cfg(feature = "log")]
pub use remains::{Remains, replace_damaged};

pub use crate::Progress;
