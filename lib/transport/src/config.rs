//! The configuration of a transport.

use std::collections::BTreeSet;
use std::fmt;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::{Address, TlsFiles, TlsOptions, random};

/// The configuration for [`crate::Transport::start`]. Begin with [`Config::new`].
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster's id. Peers of other clusters are refused.
    pub cluster: u64,
    /// This node's member id.
    pub member: u64,
    /// The id of this node's data directory, which changes only if its data is lost; 0 for a node
    /// without data.
    pub home: u64,
    /// The ids of the members' data directories.
    pub homes: Homes,
    /// The answer to a joining node.
    pub introduction: Introduction,
    /// A random number for this run of the process. [`Config::new`] draws it.
    pub instance: u64,
    /// The addresses to accept peers on. The system picks a port for 0; see
    /// [`crate::Transport::local_addresses`].
    pub listen: Vec<SocketAddr>,
    /// The other members. [`crate::Transport::set_peers`] changes them later.
    pub peers: Vec<PeerAddresses>,
    /// If set, connections use TLS, except for plain listeners and peers.
    pub tls: Option<TlsFiles>,
    /// Further settings of TLS.
    pub tls_options: TlsOptions,
    /// Peers' addresses without TLS. [`crate::Transport::set_plain_peers`] changes them later.
    pub plain_peers: BTreeSet<Address>,
    /// Bounds on memory.
    pub limits: Limits,
    /// Bounds on waiting.
    pub timeouts: Timeouts,
}

impl Config {
    /// A node with no peers, no TLS, and default bounds.
    pub fn new(cluster: u64, member: u64, listen: Vec<SocketAddr>) -> Config {
        Config {
            cluster,
            member,
            home: 0,
            homes: Homes::default(),
            introduction: Introduction::default(),
            instance: random(),
            listen,
            peers: Vec::new(),
            tls: None,
            tls_options: TlsOptions::default(),
            plain_peers: BTreeSet::new(),
            limits: Limits::default(),
            timeouts: Timeouts::default(),
        }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let Limits { frame_bytes_max, peer_queue_bytes_max, peer_queue_frames_max, .. } = self.limits;
        let least = |name, found: usize, expected_min: usize| {
            if found >= expected_min { Ok(()) } else { Err(ConfigError::Limit { name, found, expected_min }) }
        };
        least("frame_bytes_max", frame_bytes_max, 1)?;
        // A frame of the largest size must fit into the queue, or it could never be sent.
        least("peer_queue_bytes_max", peer_queue_bytes_max, frame_bytes_max)?;
        least("peer_queue_frames_max", peer_queue_frames_max, 1)?;
        least("peer_inbound_bytes_max", self.limits.peer_inbound_bytes_max, 1)?;
        least("handshakes_max", self.limits.handshakes_max, 1)?;
        if frame_bytes_max > u32::MAX as usize {
            return Err(ConfigError::FrameBytes { found: frame_bytes_max });
        }
        if self.timeouts.ping_interval >= self.timeouts.silence {
            return Err(ConfigError::Pings {
                ping: self.timeouts.ping_interval,
                silence: self.timeouts.silence,
            });
        }
        Ok(())
    }
}

/// An invalid configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A limit is too low.
    #[error("{name}: expected at least {expected_min}, found {found}")]
    Limit {
        /// The name of the limit.
        name: &'static str,
        /// The value that was given.
        found: usize,
        /// The smallest valid value.
        expected_min: usize,
    },
    /// A frame's length has 32 bits.
    #[error("frame_bytes_max: expected at most {}, found {found}", u32::MAX)]
    FrameBytes {
        /// The value that was given.
        found: usize,
    },
    /// The interval between pings must be shorter than the timeout for silence.
    #[error("ping_interval: expected less than the silence timeout of {silence:?}, found {ping:?}")]
    Pings {
        /// The interval.
        ping: Duration,
        /// The timeout.
        silence: Duration,
    },
}

/// The ids of the members' data directories, as far as they are known.
///
/// A member that comes back on an empty disk, or on another member's, has lost its votes and the
/// entries that it acknowledged. So each member sends the id of its data directory, and peers that
/// know another one refuse it.
#[derive(Clone)]
pub struct Homes(Arc<dyn Fn(u64) -> Option<u64> + Send + Sync>);

impl Homes {
    /// `known` returns the id of a member's directory. It is called once per connection.
    pub fn new(known: impl Fn(u64) -> Option<u64> + Send + Sync + 'static) -> Homes {
        Homes(Arc::new(known))
    }

    pub(crate) fn of(&self, member: u64) -> Option<u64> {
        (self.0)(member)
    }
}

/// No directory is known.
impl Default for Homes {
    fn default() -> Homes {
        Homes::new(|_| None)
    }
}

impl fmt::Debug for Homes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Homes")
    }
}

/// A member's answer to a joining node.
#[derive(Clone)]
pub struct Introduction {
    pub(crate) text: Arc<dyn Fn() -> Bytes + Send + Sync>,
    pub(crate) documents: Option<Documents>,
    pub(crate) takes_links: bool,
}

pub(crate) type Documents = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

impl Introduction {
    /// `text` is called for each question.
    pub fn new(text: impl Fn() -> Bytes + Send + Sync + 'static) -> Introduction {
        Introduction { text: Arc::new(text), documents: None, takes_links: true }
    }

    /// Also answers HTTP GET requests, under the same TLS rules. `json` returns the document at a
    /// path, if there is one. Without TLS, anyone who reaches the port can read it.
    #[must_use]
    pub fn with_documents(
        self,
        json: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
    ) -> Introduction {
        Introduction { documents: Some(Arc::new(json)), ..self }
    }

    /// For a member that does not run yet. It closes the connections of peers without a refusal,
    /// so that they take it for down.
    #[doc(hidden)]
    #[must_use]
    pub fn without_links(self) -> Introduction {
        Introduction { takes_links: false, ..self }
    }
}

/// The default answer is empty.
impl Default for Introduction {
    fn default() -> Introduction {
        Introduction::new(Bytes::new)
    }
}

impl fmt::Debug for Introduction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Introduction")
    }
}

/// Another member and its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddresses {
    /// Its member id.
    pub id: u64,
    /// The addresses, which are tried in turn.
    pub addresses: Vec<Address>,
}

/// Bounds on a transport's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The longest payload that is sent or accepted.
    pub frame_bytes_max: usize,
    /// Payload in the queue to one peer, including what is being written.
    pub peer_queue_bytes_max: usize,
    /// Frames in the queue to one peer, including those being written.
    pub peer_queue_frames_max: usize,
    /// Bytes that one peer has sent and that are not handled yet (see [`crate::Permit`]). One read
    /// may exceed this.
    pub peer_inbound_bytes_max: usize,
    /// Accepted connections whose handshake is not finished.
    pub handshakes_max: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            frame_bytes_max: 16 << 20,
            peer_queue_bytes_max: 64 << 20,
            peer_queue_frames_max: 16 * 1024,
            peer_inbound_bytes_max: 64 << 20,
            handshakes_max: 128,
        }
    }
}

/// Timeouts and intervals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// The timeout for a TCP connection, name resolution included.
    pub connect: Duration,
    /// The timeout for the whole handshake with TLS, on either side.
    pub handshake: Duration,
    /// How often a dialer pings: a few times within `silence`, so that a late pong does not close
    /// the link. Shorter intervals cost more, since each ping and each pong wakes a task.
    pub ping_interval: Duration,
    /// The connection is closed if nothing arrives for this long. An express lane takes six times
    /// this and the interval of pings.
    pub silence: Duration,
    /// The connection is closed if a frame stays incomplete for this long.
    pub frame_stall: Duration,
    /// The connection is closed if the system takes no bytes for this long.
    pub write_stall: Duration,
    /// The first wait before dialing again.
    pub backoff_min: Duration,
    /// The longest wait before dialing again.
    pub backoff_max: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            connect: Duration::from_secs(2),
            handshake: Duration::from_secs(3),
            ping_interval: Duration::from_millis(1_500),
            silence: Duration::from_secs(5),
            frame_stall: Duration::from_secs(3),
            write_stall: Duration::from_secs(5),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn impossible_limits_are_named() {
        let mut config = Config::new(1, 1, vec![]);
        assert_eq!(config.check(), Ok(()));
        config.limits.peer_queue_bytes_max = config.limits.frame_bytes_max - 1;
        let message = config.check().unwrap_err().to_string();
        assert!(message.starts_with("peer_queue_bytes_max: expected at least 16777216"), "{message}");
        let mut config = Config::new(1, 1, vec![]);
        config.timeouts.silence = config.timeouts.ping_interval;
        assert!(matches!(config.check(), Err(ConfigError::Pings { .. })));
    }

    #[test]
    fn each_run_draws_another_instance() {
        assert_ne!(Config::new(1, 1, vec![]).instance, Config::new(1, 1, vec![]).instance);
    }
}
