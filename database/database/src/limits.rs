//! The sizes that a node's log and connections take, and the sizes that follow from them.
//!
//! A node never asks for a larger write or message, whatever its clients and peers send: a write
//! that the log refuses would end the member, and a message that no frame holds would never arrive.
//! The simulator checks every write and every message against these limits.

use synod_storage::wal::format::{SEGMENT_BYTES_DEFAULT, record_bytes_max};

/// The largest encoded write: one record of the log.
pub const WRITE_BYTES_MAX: usize = record_bytes_max(SEGMENT_BYTES_DEFAULT);
/// The largest encoded message: one frame between members.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// The most bytes that wait to be sent to one peer. Further messages are dropped.
pub const SEND_QUEUE_BYTES_MAX: usize = 64 << 20;
/// The most messages that wait to be sent to one peer.
pub const SEND_QUEUE_MESSAGES_MAX: usize = 16 * 1024;
/// The largest encoded change. It leaves room for the head of a write or a message.
pub const CHANGE_BYTES_MAX: usize = (16 << 20) - (32 << 10);

const _: () = assert!(CHANGE_BYTES_MAX + 1024 <= WRITE_BYTES_MAX && WRITE_BYTES_MAX <= MESSAGE_BYTES_MAX);

/// The revisions that a cluster skips when it goes on from an older state than its clients may
/// have seen: after a restore from a backup, and after a forced switch. Their caches would not
/// notice that revisions have gone back.
#[doc(hidden)]
pub const REVISION_GAP: u64 = 1_000_000_000;
