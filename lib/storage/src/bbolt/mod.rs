//! Reads and writes files of bbolt, the embedded database in which etcd keeps its data.
//!
//! # The format
//! A file is a sequence of pages. The first two are meta pages, and the valid one of the newer
//! transaction counts. It has the number of pages, and the root of a tree whose leaves have the
//! buckets. Each bucket is a tree of its own, and a small one may be a page within its parent's
//! value. A page is a header, a header for each element, and then the keys and values. One that is
//! too small for its elements continues in the pages after it. Numbers are little-endian, as on all
//! machines that etcd supports.
//!
//! # Reading
//! [`Reader`] reads a page when it is needed. So memory is limited by the tree's depth, whatever
//! the file's size. Pages other than the meta pages have no checksums. But their numbers, kinds and
//! lengths are checked, keys must ascend, and no tree has more pages than the file. So a damaged
//! file gives an error with its offset, and a walk ends.
//!
//! # Writing
//! [`write()`] writes a file from its beginning to its end, with full pages in the order of the
//! keys. The first pages name the root, which comes last. So the content is produced twice: first
//! to count the pages, and then to write them. This needs neither the memory nor the disk space for
//! a copy.
//!
//! # Left out
//! Changing a file. Reading the list of free pages, which only changes need.

mod format;
mod reader;
mod writer;

use std::io;

pub use self::reader::{Bucket, ReadAt, Reader};
pub use self::writer::{Buckets, write};

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BboltError {
    /// The file system failed.
    #[error("it cannot be read at offset {offset}: {source}")]
    Read {
        /// The offset in the file.
        offset: u64,
        /// What the operating system has reported.
        source: io::Error,
    },
    /// The file is not a bbolt file.
    #[error("it is not a bbolt file")]
    NotBbolt,
    /// Both meta pages are damaged.
    #[error("the checksums of both its meta pages, at offset 0 and behind it, do not fit")]
    Meta,
    /// It ends too early.
    #[error("it is cut off: its pages take {expected} bytes, and it has {found}")]
    Truncated {
        /// The bytes of all pages.
        expected: u64,
        /// The bytes of the file.
        found: u64,
    },
    /// A page is damaged.
    #[error("page {page}, at offset {offset}, is damaged: {found}")]
    Page {
        /// Its number, counted from the first meta page.
        page: u64,
        /// Its offset in the file.
        offset: u64,
        /// What is wrong with it, as a clause of the message.
        found: String,
    },
}
