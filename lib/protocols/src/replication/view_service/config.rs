//! The options and limits of the view service and its servers.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::NodeId;

use super::Arrangement;

/// Options and limits. All nodes must have the same ones.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// How the servers of a view pass updates on.
    pub arrangement: Arrangement,
    /// The view service.
    pub service: NodeId,
    /// The servers, which are all in the first view.
    pub servers: Vec<NodeId>,
    /// The time between two heartbeats of a server.
    pub alive_every: Duration,
    /// A server that sends no heartbeat for this long is left out of the next view.
    pub dead_after: Duration,
    /// How long a server may answer clients after it sent a heartbeat. It must be shorter than
    /// `dead_after`, by more than clocks drift apart meanwhile. `None`: for ever, which is unsafe.
    pub lease: Option<Duration>,
    /// A server that has not acknowledged anything for this long receives its updates again.
    pub repeat_after: Duration,
    /// The highest number of updates that are not committed. Further ones are refused.
    pub pending_max: u64,
    /// Number of committed updates that are kept for servers that are behind. One that lacks more
    /// gets all registers.
    pub retained_max: u64,
    /// Number of records after which a checkpoint replaces the log on disk.
    pub records_max: usize,
}

impl Config {
    /// Node 1 is the view service, and `servers` serve.
    pub fn new(arrangement: Arrangement, servers: impl IntoIterator<Item = NodeId>) -> Self {
        Config {
            arrangement,
            service: NodeId(1),
            servers: servers.into_iter().collect(),
            alive_every: Duration::from_millis(50),
            dead_after: Duration::from_millis(500),
            lease: Some(Duration::from_millis(400)),
            repeat_after: Duration::from_millis(100),
            pending_max: 10_000,
            retained_max: 100,
            records_max: 1_000,
        }
    }
}
