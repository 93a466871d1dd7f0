//! Why a node cannot start or answer.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Why a node cannot start or answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration cannot be used.
    #[error("{0}")]
    Config(String),
    /// The address cannot be used.
    #[error("cannot listen on {0}: {1}; choose another address, or stop the process that uses it")]
    Listen(SocketAddr, io::Error),
    /// The data directory is damaged, in use, or that of another node.
    #[error("cannot use the data in {}: {}", .0.display(), .1)]
    Data(PathBuf, String),
    /// The system has refused a thread or another resource.
    #[error("cannot start the node: {0}")]
    System(#[from] io::Error),
    /// Too many commands wait. The command had no effect.
    #[error("too many commands wait for this node; try again later")]
    Overloaded,
    /// Nothing has arrived in time. A command may still take effect.
    #[error("nothing has arrived within {0:?}")]
    TimedOut(Duration),
    /// The node has ended, for this reason. A command may have taken effect.
    #[error("the node has stopped: {0}")]
    Stopped(String),
}
