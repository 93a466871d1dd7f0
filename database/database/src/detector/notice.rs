//! What the detector tells its driver, with a sentence for the log.

use std::time::Duration;

use synod_estimators::ntp::Offset;
use synod_estimators::phi_accrual::Phi;
use synod_machine::NodeId;
use synod_raft::Term;

/// A decision or a finding of the detector. See
/// [`Node::take_notice`](crate::node::Node::take_notice).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// This node stands for election.
    Election {
        /// The term of the election.
        term: Term,
        /// The reason.
        cause: Cause,
    },
    /// This node hands its leadership over.
    Handover {
        /// The successor.
        to: NodeId,
        /// The reason.
        motive: Motive,
    },
    /// The driver should connect to a peer through another member, until the direct link works.
    Detour {
        /// The peer that does not answer directly.
        peer: NodeId,
        /// The member that reaches it.
        via: NodeId,
    },
    /// A peer's clock differs by more than a second.
    ClockOffset {
        /// The member whose clock was compared with this node's.
        peer: NodeId,
        /// How far its clock is ahead.
        offset: Offset,
    },
    /// [`Node::sheds_clients`](crate::node::Node::sheds_clients) has become true.
    ShedsClients,
    /// [`Node::sheds_clients`](crate::node::Node::sheds_clients) has become false again.
    TakesClients,
}

/// Why a node stands for election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The leader has sent nothing.
    Silence {
        /// The member that this node followed until the silence.
        leader: NodeId,
        /// The time since its last message.
        silence: Duration,
        /// The level of suspicion, unless the leader runs an older program.
        phi: Option<Phi>,
    },
    /// The connection to the leader has closed.
    Disconnected {
        /// The member that this node followed, at the other end of that connection.
        leader: NodeId,
    },
    /// The leader hands over.
    Asked {
        /// The member that has asked this node to stand at once.
        leader: NodeId,
    },
    /// The node has started, or has lost its majority as the leader.
    NoLeader,
    /// Its last election has brought no leader.
    NoResult,
}

/// Why a leader hands over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Motive {
    /// A sync of its log has taken this long.
    SlowDisk(Duration),
    /// Its driver has [reported](crate::node::Node::set_unfit) a fault, or its store is damaged.
    Unfit,
    /// The successor would answer writes sooner.
    Slower {
        /// The estimated time of a write with this leader.
        here: Duration,
        /// That time with the successor as the leader.
        there: Duration,
    },
    /// It is announced as away.
    Away,
}

impl Notice {
    /// One sentence without a full stop, in which members have the names that `name` gives them.
    pub fn describe(&self, name: &dyn Fn(NodeId) -> String) -> String {
        match *self {
            Notice::Election { term, cause } => {
                format!("standing for election in {term}, because {}", cause.describe(name))
            }
            Notice::Handover { to, motive } => {
                format!("handing leadership to {}, because {}", name(to), motive.describe())
            }
            Notice::Detour { peer, via } => {
                format!(
                    "{} answers only through {}: check the network between the members",
                    name(peer),
                    name(via)
                )
            }
            Notice::ClockOffset { peer, offset } => {
                let way = if offset > Offset::ZERO { "ahead of" } else { "behind" };
                let time = seconds(offset.magnitude());
                format!("the clock of {} is {time} {way} this member's: check their time service", name(peer))
            }
            Notice::ShedsClients => {
                "sending clients away, because this member is stalled and the others are not".to_owned()
            }
            Notice::TakesClients => "taking clients again".to_owned(),
        }
    }
}

impl Cause {
    fn describe(self, name: &dyn Fn(NodeId) -> String) -> String {
        match self {
            Cause::Silence { leader, silence, phi } => {
                let phi = phi.map_or_else(String::new, |phi| format!(", φ = {:.1}", phi.value()));
                format!("{} had been silent for {}{phi}", name(leader), seconds(silence))
            }
            Cause::Disconnected { leader } => format!("the connection to {} had closed", name(leader)),
            Cause::Asked { leader } => format!("{} is handing over", name(leader)),
            Cause::NoLeader => "no member leads".to_owned(),
            Cause::NoResult => "the last election had no result".to_owned(),
        }
    }
}

impl Motive {
    fn describe(self) -> String {
        let millis = |time: Duration| format!("{:.0} ms", (time.as_secs_f64() * 1e3).ceil());
        match self {
            Motive::SlowDisk(sync) => format!("a sync of this member's log has taken {}", seconds(sync)),
            Motive::Away => "this member is announced as away".to_owned(),
            Motive::Unfit => "this member is stalled".to_owned(),
            Motive::Slower { here, there } => {
                format!("a write takes {} here and would take {} there", millis(here), millis(there))
            }
        }
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}
