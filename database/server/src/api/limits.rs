//! All limits on clients. The defaults are etcd's where it has such a limit.
//!
//! A connection can hold at most `connection_window_bytes` of unread data,
//! `partial_request_bytes_max` of incomplete requests, and for each of its `streams_max` streams
//! one message of `message_bytes_max`, a header list of `header_bytes_max` and, for watches, the
//! backend's bounded queues.

use std::time::Duration;

/// The longest lease, as in etcd.
pub const LEASE_TTL_SECONDS_MAX: i64 = 9_000_000_000;

/// The largest request that the log takes, whatever [`Limits::request_bytes_max`] says. A record, a
/// segment and a frame between members have 16 MiB each, and need some of that for themselves.
pub(super) const LOGGED_BYTES_MAX: usize = (16 << 20) - (64 << 10);
const _: () = assert!(LOGGED_BYTES_MAX < synod_database::limits::CHANGE_BYTES_MAX);

/// Limits on clients.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The largest request that is written to the log. A larger one gets InvalidArgument "request
    /// is too large", and so does one of about 16 MiB or more.
    pub request_bytes_max: usize,
    /// How much larger than `request_bytes_max` a message may be. Larger messages are not read.
    pub message_overhead_bytes_max: usize,
    /// The most operations in a transaction. A nested one gets what its parent has left.
    pub txn_operations_max: usize,
    /// Larger watch responses are split, if the client allows it.
    pub watch_response_bytes_max: usize,
    /// The most watches in one stream.
    pub watches_per_stream_max: usize,
    /// The shortest time to live of a lease, rounded up to seconds. Shorter ones are raised to it.
    pub lease_ttl_min: Duration,
    /// The most connections of clients. Further ones are closed at once.
    pub connections_max: usize,
    /// The most open streams of a connection.
    pub streams_max: u32,
    /// The most bytes in the header list of a request.
    pub header_bytes_max: u32,
    /// The most bytes in the incomplete requests of a connection.
    pub partial_request_bytes_max: usize,
    /// The most bytes that a client may send on one stream before the server reads them.
    pub stream_window_bytes: u32,
    /// The most such bytes on all streams of a connection.
    pub connection_window_bytes: u32,
    /// The most bytes of one stream's responses that the client has not read. Beyond this no more
    /// are made.
    pub send_buffer_bytes_max: usize,
    /// The time limit of the TLS handshake.
    pub handshake_timeout: Duration,
    /// The time limit for the first byte of a connection, and for the head of a request.
    pub head_timeout: Duration,
    /// An HTTP/2 client that is silent for this long is pinged.
    pub keep_alive_interval: Duration,
    /// How long the client may take to answer the ping.
    pub keep_alive_timeout: Duration,
    /// How long open requests may take to end at shutdown.
    pub shutdown_grace: Duration,
    /// The time limit for the read of a health probe.
    pub probe_timeout: Duration,
}

impl Limits {
    /// The largest message that is read.
    pub fn message_bytes_max(&self) -> usize {
        self.request_bytes_max + self.message_overhead_bytes_max
    }

    /// The shortest lease in seconds, rounded up.
    pub fn lease_ttl_seconds_min(&self) -> i64 {
        let seconds = self.lease_ttl_min.as_secs() + u64::from(self.lease_ttl_min.subsec_nanos() > 0);
        i64::try_from(seconds).unwrap_or(LEASE_TTL_SECONDS_MAX).clamp(1, LEASE_TTL_SECONDS_MAX)
    }
}

impl Default for Limits {
    fn default() -> Self {
        let mebibyte = 1024 * 1024;
        Limits {
            request_bytes_max: mebibyte * 3 / 2,
            message_overhead_bytes_max: 512 * 1024,
            txn_operations_max: 128,
            watch_response_bytes_max: mebibyte * 2,
            watches_per_stream_max: 65_536,
            lease_ttl_min: Duration::from_millis(1_500),
            connections_max: 16_384,
            streams_max: 4_096,
            header_bytes_max: 64 * 1024,
            partial_request_bytes_max: 64 * mebibyte,
            stream_window_bytes: mebibyte as u32,
            connection_window_bytes: 4 * mebibyte as u32,
            send_buffer_bytes_max: mebibyte,
            handshake_timeout: Duration::from_secs(10),
            head_timeout: Duration::from_secs(10),
            keep_alive_interval: Duration::from_secs(30),
            keep_alive_timeout: Duration::from_secs(20),
            shutdown_grace: Duration::from_secs(5),
            probe_timeout: Duration::from_secs(5),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_lease_is_rounded_up_to_whole_seconds() {
        let seconds = |min| Limits { lease_ttl_min: min, ..Limits::default() }.lease_ttl_seconds_min();
        assert_eq!(Limits::default().lease_ttl_seconds_min(), 2);
        assert_eq!(seconds(Duration::from_secs(3)), 3);
        assert_eq!(seconds(Duration::from_millis(1)), 1);
        assert_eq!(seconds(Duration::ZERO), 1);
    }

    #[test]
    fn the_node_and_the_simulator_know_the_limits_of_the_log_and_the_transport() {
        use synod_database::limits::*;
        let transport = synod_transport::Limits::default();
        assert_eq!(WRITE_BYTES_MAX, synod_storage::wal::LogOptions::default().record_bytes_max());
        assert_eq!(MESSAGE_BYTES_MAX, transport.frame_bytes_max);
        assert_eq!(SEND_QUEUE_BYTES_MAX, transport.peer_queue_bytes_max);
        assert_eq!(SEND_QUEUE_MESSAGES_MAX, transport.peer_queue_frames_max);
    }
}
