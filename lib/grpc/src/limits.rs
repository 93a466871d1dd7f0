//! All bounds on the resources that a peer can use.

/// The configurable bounds.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Open streams.
    pub streams_max: u32,
    /// The header list of a request or response, as HPACK counts it.
    pub header_list_bytes_max: u32,
    /// Received bytes of one stream that were not released.
    pub stream_window_bytes: u32,
    /// Received bytes of all streams that were not released.
    pub connection_window_bytes: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            streams_max: 4_096,
            header_list_bytes_max: 16 * 1024,
            stream_window_bytes: 1024 * 1024,
            connection_window_bytes: 4 * 1024 * 1024,
        }
    }
}

/// A header block in several frames.
pub const BLOCK_BYTES_MAX: usize = 64 * 1024;
/// Frames of a header block.
pub const CONTINUATIONS_MAX: u32 = 32;
/// Streams that are reset right after they were opened. Each stream that is served allows one more.
pub const RAPID_RESETS_MAX: u32 = 128;
/// Frames that request nothing (PING, SETTINGS, PRIORITY, empty DATA, resets of closed streams)
/// between two that do, or two calls of [`Connection::tick`](crate::Connection::tick).
pub const IDLE_FRAMES_MAX: u32 = 10_000;
/// The output buffer. Beyond this no more data is moved into it, and a server reads and answers
/// nothing.
pub const OUTPUT_BYTES_MAX: usize = 256 * 1024;
