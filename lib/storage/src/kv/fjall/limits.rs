//! The memory and the open files that an engine may use, beside its options.

/// The most value files that any engine keeps open.
pub const VALUE_FILES_MAX: usize = 4_096;

/// What an engine may use to make reads in a large store cheap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The bytes of the tables' filters and indexes that stay in memory, as `table_reader.rs`
    /// counts them.
    pub pinned_bytes: u64,
    /// The number of value files that stay open, from 1 to [`VALUE_FILES_MAX`].
    pub value_files: usize,
    /// The number of tables whose files stay open with their pinned filters and indexes, beside
    /// those that lsm-tree keeps open.
    pub table_files: usize,
}

impl Limits {
    pub const DEFAULT: Self = Self { pinned_bytes: 4 << 20, value_files: 64, table_files: 0 };
}
