//! The counters of a node, and its warnings.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use synod_machine::NodeId;

use crate::encoding::VALUE_BYTES_MAX;

/// A warning ends when its cause has not recurred for this long.
const WARNING_LASTS: Duration = Duration::from_secs(15);
/// Anybody can send packets, so only this many of their sources are named at a time.
const SOURCES_MAX: usize = 16;
const DISK_SLOW_AFTER: Duration = Duration::from_secs(3);

/// A problem of a running node that its operator should know of. Its text says what to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Warning {
    /// The disk has been busy with one batch of writes for three seconds or more.
    SlowDisk,
    /// The learned addresses could not be written to the data directory.
    AddressesNotSaved,
    /// A packet from this host was damaged, foreign or oversized.
    Refused(IpAddr),
    /// No stream to this peer could be opened for a second or more.
    Unreachable(NodeId),
    /// A message for this peer was dropped, because too many wait for it.
    FullLink(NodeId),
    /// A message for this peer was dropped, because it is too large.
    TooLarge(NodeId),
    /// A message from this peer could not be decoded.
    NotUnderstood(NodeId),
    /// This peer has an empty or old disk, or was replaced. It is told so, and gets no messages.
    Outdated(NodeId),
    /// This peer and the local node know each other by other disks, so their link is closed.
    OtherDisk(NodeId),
    /// This peer has another list of members, so the link to it is closed.
    OtherMembers(NodeId),
    /// The local disk is empty, and the node takes no message until it has met this member.
    Awaited(NodeId),
    /// The local disk has lost data that a peer has seen, and the machine has to mend that.
    DataLost,
    /// The messages of this peer are dropped, because they have this older version.
    OldVersion(NodeId, u32),
    /// The host name of this peer, or the one that the local node advertises, has no address.
    Unresolved(NodeId),
    /// No seed answers, and no other node does.
    NoSeedAnswers,
    /// The guard's file could not be written. No peer that has restarted is admitted meanwhile.
    LedgerNotSaved,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SlowDisk => write!(f, "the disk has not finished a write within {DISK_SLOW_AFTER:?}"),
            Self::AddressesNotSaved => f.write_str("cannot save the addresses of peers; check the disk"),
            Self::Refused(host) => write!(
                f,
                "packets from {host} are refused; check that all nodes agree on the group, the secret and the ids"
            ),
            Self::Unreachable(peer) => {
                write!(f, "cannot connect to {peer}; check that it runs, and its address and secret")
            }
            Self::FullLink(peer) => {
                write!(f, "messages for {peer} are dropped, because too many wait for it")
            }
            Self::TooLarge(peer) => {
                write!(
                    f,
                    "a message for {peer} was dropped, because it has more than {VALUE_BYTES_MAX} bytes"
                )
            }
            Self::NotUnderstood(peer) => {
                write!(f, "cannot decode a message from {peer}; check that it runs the same program")
            }
            Self::Outdated(peer) => write!(f, "{peer} is refused: it has lost data, or was replaced"),
            Self::OtherDisk(peer) => write!(
                f,
                "the link to {peer} is closed, because one of the two has changed its data directory; \
                 check both"
            ),
            Self::OtherMembers(peer) => write!(
                f,
                "the link to {peer} is closed, because it has different members; give all nodes the same list"
            ),
            Self::Awaited(peer) => write!(f, "this node has no data, and waits for {peer}; start {peer}, or found a new group without {peer}, \
                 with empty directories at all nodes"),
            Self::LedgerNotSaved => f.write_str("cannot write the file `ledger`; check the disk"),
            Self::DataLost => f.write_str("the data directory is an old copy, or was lost; the node catches up"),
            Self::OldVersion(peer, version) => {
                write!(f, "{peer} sends messages of version {version}, which is too old; upgrade it")
            }
            Self::Unresolved(peer) => write!(f, "the host name of {peer} has no address; check the name"),
            Self::NoSeedAnswers => f.write_str(
                "no seed answers; check the addresses, the name of the group and the secret, and that UDP passes",
            ),
        }
    }
}

/// The counters and warnings that all threads of a node share.
#[derive(Default)]
pub(crate) struct Monitor(Mutex<State>);

#[derive(Default)]
struct State {
    counters: BTreeMap<&'static str, u64>,
    /// When each warning was last raised.
    raised: BTreeMap<Warning, Instant>,
    disk_busy_since: Option<Instant>,
}

impl Monitor {
    pub(crate) fn count(&self, name: &'static str, value: u64) {
        let mut state = self.state();
        let counter = state.counters.entry(name).or_default();
        *counter = counter.saturating_add(value);
    }

    /// Counts one occurrence under this name, and raises its warning.
    pub(crate) fn warn(&self, name: &'static str, warning: Warning) {
        self.count(name, 1);
        let mut state = self.state();
        let now = Instant::now();
        state.raised.retain(|other, at| *other != warning && now - *at < WARNING_LASTS);
        let names_source = |warning: &Warning| matches!(warning, Warning::Refused(_));
        let sources = state.raised.keys().filter(|raised| names_source(raised)).count();
        if !names_source(&warning) || sources < SOURCES_MAX {
            state.raised.insert(warning, now);
        }
    }

    /// Counts a damaged, foreign or oversized packet from this host.
    pub(crate) fn refuse(&self, source: IpAddr) {
        self.warn("packets refused", Warning::Refused(source));
    }

    pub(crate) fn clear(&self, warning: Warning) {
        self.state().raised.remove(&warning);
    }

    pub(crate) fn set_disk_busy(&self, is_busy: bool) {
        self.state().disk_busy_since = is_busy.then(Instant::now);
    }

    pub(crate) fn counters(&self) -> BTreeMap<&'static str, u64> {
        self.state().counters.clone()
    }

    pub(crate) fn warnings(&self, now: Instant) -> BTreeSet<Warning> {
        let state = self.state();
        let recent = state.raised.iter().filter(|(_, at)| now - **at < WARNING_LASTS);
        let mut warnings: BTreeSet<Warning> = recent.map(|(warning, _)| *warning).collect();
        if state.disk_busy_since.is_some_and(|since| now - since >= DISK_SLOW_AFTER) {
            warnings.insert(Warning::SlowDisk);
        }
        warnings
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no thread panics while it has the counters")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_crowd_out_no_other_warning_and_warnings_end() {
        let (monitor, began) = (Monitor::default(), Instant::now());
        (0..=255).for_each(|host| monitor.refuse([127, 0, 0, host].into()));
        monitor.warn("full", Warning::FullLink(NodeId(2)));
        monitor.set_disk_busy(true);
        assert_eq!(monitor.warnings(began).len(), SOURCES_MAX + 1);
        assert_eq!(monitor.warnings(Instant::now() + WARNING_LASTS), [Warning::SlowDisk].into());
        assert_eq!(monitor.counters()["packets refused"], 256);
    }
}
