//! A member's own decisions about alarms, comparisons of replicas, the votes of founders, the
//! format of its store, and its history.
//!
//! # Problem
//! Some changes have no client. A member must notice that its store is full or has room again,
//! that it is time to compare the replicas, or that it should not lead. A mistake here stops a
//! healthy cluster, so these decisions have to run in the simulator like all others.
//!
//! # How it works
//! [`Maintenance`] is a state machine beside the node. Its driver gives it the [`Facts`] that the
//! replica has applied, the store's [`Usage`] and the time. It answers with [`Action`]s, most of
//! which are ordinary commands for the node. It looks at the state, not at events, and repeats a
//! command until the state shows its effect. Before a client's change goes to the node, the driver
//! asks for a [`Verdict`].
//!
//! The times of revisions, and the history that waits for backups and standbys, need a wall clock
//! and a view of the store. They have a machine of their own, in the module `history`.
//!
//! # Rules
//! - A member raises its `NoSpace` alarm when its store has reached the quota or has no room for a
//!   request, and when its disk is nearly full. It lowers the alarm when there is room again. etcd
//!   leaves that to the operator.
//! - The leader compares the replicas regularly. There is also a comparison after each start of a
//!   member that finds keys, after a change of the members, and after shards have moved: restores,
//!   forced starts and copies make replicas differ.
//! - A corrupt member ends its watches and hands over leadership, since followers that lag get the
//!   leader's store. Its votes and its log are sound, so it stays in consensus.
//! - If more than [`VOTERS_MAX`] members have founded the cluster, all vote at first. The leader
//!   makes the surplus ones observers, and keeps its own vote.
//! - A store of an older format is converted once no peer has run an older version for a while,
//!   because the member cannot return to that version afterwards.
//! - After a start the store may be far behind. So its size is no reason to raise or lower the
//!   alarm until a linearizable read has succeeded.
//!
//! # When there is room again
//! The quota judges that from the present usage, and from the one at which the store was found full
//! (the field `full`). The member notes the latter when it refuses a request for lack of room, when
//! its own check finds the store full, and when an operator's alarm appears. An *old* alarm, which
//! the member asked for before its start, leaves no such note.

mod comparisons;
mod facts;
#[doc(hidden)]
pub mod history;
mod room;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Mono, NodeId};

use crate::auth::Caller;
use crate::change::Change;
use crate::node::Command;
use crate::{Alarm, AlarmKind, Consistency, ListedMember, MemberChange, Query, VOTERS_MAX, VoteChange};

use self::comparisons::Comparisons;
pub use self::comparisons::{COMPARE_EVERY, HashJob, Hashes};
pub use self::facts::Facts;
pub use self::room::{Verdict, fits};
#[doc(hidden)]
pub use crate::flaws::MaintenanceFlaw;
pub use crate::quota::{DiskSpace, Usage};

/// The pause before a command that has failed is repeated.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The pause after a conversion of the store has failed, which it does for lack of space.
const CONVERT_AGAIN_AFTER: Duration = Duration::from_secs(600);

/// The settings of a member's maintenance. Begin with the default.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MaintenanceConfig {
    /// How often the member checks whether its store is full, or has room again.
    pub check_every: Duration,
    /// How often a leader compares the replicas. With zero this member never begins a comparison.
    /// `None` stands for [`COMPARE_EVERY`], or for one day while the cluster can still go back to a
    /// version without alarms.
    pub compare_every: Option<Duration>,
    /// The wait before a comparison out of turn, so that members that start together share one.
    pub compare_soon_after: Duration,
    /// Regular comparisons take at most one part in this many of the member's time.
    pub comparing_share: u32,
    /// Whether a version without alarms has made the member's directory. Then its start does not
    /// cause the cluster's first comparison, after which no member can go back to that version.
    pub is_upgraded: bool,
    /// The founders whose votes are to be limited, in the order in which they keep them. Empty if
    /// an older program has founded the cluster: its voters keep their votes.
    pub founders: Vec<(NodeId, ListedMember)>,
    /// How long the member runs without a peer of an older version before it converts its store.
    /// `None` if there is nothing to convert.
    pub convert_after: Option<Duration>,
}

impl Default for MaintenanceConfig {
    fn default() -> Self {
        MaintenanceConfig {
            check_every: Duration::from_secs(1),
            compare_every: None,
            compare_soon_after: Duration::from_secs(2),
            comparing_share: 200,
            is_upgraded: false,
            founders: Vec::new(),
            convert_after: None,
        }
    }
}

/// What a driver does for the maintenance.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Give the node this command, and report its end to [`Maintenance::answered`].
    Request(Purpose, Command),
    /// Run this job on a view of the store, and pass the result to [`Maintenance::hashed`]. It
    /// reads all keys.
    Hash(HashJob),
    /// End the watch streams of all clients, so that they go to other members.
    EndWatches,
    /// Begin to convert the store to the newest format, and report a failure to
    /// [`Maintenance::conversion_failed`].
    ConvertStore,
}

/// The purpose of a command. At most one command of each purpose is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Purpose {
    /// Wait until the replica has all that was committed before the start.
    CatchUp,
    /// Raise this member's `NoSpace` alarm.
    Raise,
    /// Lower that alarm.
    Lower,
    /// Begin a comparison.
    Compare,
    /// Propose this member's hashes for the current comparison.
    ReportHashes,
    /// Let another voter lead.
    HandOver,
    /// Limit the votes of the founders.
    LimitVotes,
}

/// The maintenance of one member, from its start to its end.
///
/// Call [`Maintenance::step`] at the start, after each other call, when the facts or the leader
/// have changed, and at the [`Maintenance::deadline`].
#[derive(Debug)]
pub struct Maintenance {
    config: MaintenanceConfig,
    requests: Requests,
    comparisons: Comparisons,
    /// Whether it has caught up since it was last without a leader.
    has_caught_up: bool,
    /// Whether it has caught up since its start.
    has_ever_caught_up: bool,
    /// Whether a step has seen every alarm that the member asked for before its start. An alarm
    /// that appears afterwards is about the present store.
    has_seen_old_alarms: bool,
    /// Whether the last step has seen this member's alarm `NoSpace`.
    had_no_space: bool,
    /// The usage when the store was found to be full, from which the quota judges whether there is
    /// room again. `None` if it has not been found full since the alarm was last lowered, or if
    /// that was before the start, after which the quota may be a larger one.
    full: Option<Usage>,
    /// A client's request was refused for lack of room, and the alarm is not requested yet.
    owes_alarm: bool,
    /// The usage on which the last step has decided.
    measured: Usage,
    /// Whether the last step has seen this member's alarm `Corrupt`.
    was_corrupt: bool,
    /// The number of attempts to hand over, which go to the voters in turn.
    handovers: usize,
    /// When the store is converted; `None` if that has begun, or is not needed.
    convert_at: Option<Mono>,
    has_older_peer: bool,
}

/// The commands under way, and the outputs of the present step.
#[derive(Debug, Default)]
struct Requests {
    now: Mono,
    /// The earliest time of the next command of a purpose; `None` while one is under way. A purpose
    /// has no entry before its first command.
    next_at: BTreeMap<Purpose, Option<Mono>>,
    actions: Vec<Action>,
    deadline: Option<Mono>,
}

impl Maintenance {
    /// The maintenance of a member that starts with this replica.
    pub fn new(config: MaintenanceConfig, now: Mono, facts: &Facts, usage: Usage) -> Maintenance {
        Maintenance {
            convert_at: config.convert_after.map(|wait| now + wait),
            has_older_peer: false,
            config,
            requests: Requests::default(),
            comparisons: Comparisons::new(now, facts, usage),
            has_caught_up: false,
            has_ever_caught_up: false,
            has_seen_old_alarms: false,
            had_no_space: facts.has_alarm(facts.me, AlarmKind::NoSpace),
            full: None,
            owes_alarm: false,
            measured: usage,
            was_corrupt: false,
            handovers: 0,
        }
    }

    /// Decides what to do now. `leader` is the one that the node knows.
    pub fn step(&mut self, now: Mono, facts: &Facts, usage: Usage, leader: Option<NodeId>) -> Vec<Action> {
        self.requests.now = now;
        self.requests.deadline = None;

        let leads = leader == Some(facts.me);
        // A member without a leader has to catch up again. On the way its store may pass through a
        // peak of size that has been compacted since, which must not raise the alarm.
        self.has_caught_up &= leader.is_some();
        if !self.has_caught_up && leader.is_some() {
            let read = Command::Read { query: Query::Revision, consistency: Consistency::Linearizable };
            self.requests.send(Purpose::CatchUp, read);
        }

        self.review_space(facts, usage);
        self.review_corruption(facts, leads);
        self.review_comparisons(facts, usage, leads);
        if leads {
            self.review_votes(facts);
        }
        self.review_format();
        std::mem::take(&mut self.requests.actions)
    }

    /// The time of the next step, if nothing else happens.
    pub fn deadline(&self) -> Option<Mono> {
        self.requests.deadline
    }

    /// Notes that the command of this purpose has succeeded, or was refused.
    pub fn answered(&mut self, now: Mono, purpose: Purpose, has_succeeded: bool) {
        // A `Raise` can succeed without an effect, as when there are too many alarms. Its
        // repetitions must not fill the log.
        let pause =
            if has_succeeded && purpose == Purpose::Raise { self.config.check_every } else { RETRY_AFTER };
        self.requests.next_at.insert(purpose, Some(now + pause));
        match purpose {
            Purpose::CatchUp => {
                self.has_caught_up = has_succeeded;
                self.has_ever_caught_up |= has_succeeded;
            }
            Purpose::ReportHashes if has_succeeded => self.comparisons.reported(),
            _ => {}
        }
    }

    /// Notes that a client's request has received [`Verdict::Full`] at this usage.
    pub fn refused(&mut self, usage: Usage) {
        if self.has_ever_caught_up && !self.had_no_space {
            self.full = Some(usage);
            self.owes_alarm = !self.is_raising();
        }
    }

    /// Whether the alarm is being raised. As in etcd, a client learns of [`Verdict::Full`] only
    /// after that.
    pub fn is_raising(&self) -> bool {
        self.requests.is_under_way(Purpose::Raise)
    }

    /// Changes [`MaintenanceConfig::compare_every`].
    pub fn set_compare_every(&mut self, every: Option<Duration>) {
        self.config.compare_every = every;
    }

    /// Tells whether a peer runs an older version (`Node::has_older_peer`). Call it before a step.
    pub fn set_has_older_peer(&mut self, has_older_peer: bool) {
        self.has_older_peer = has_older_peer;
    }

    /// The conversion of the store could not begin.
    pub fn conversion_failed(&mut self, now: Mono) {
        self.convert_at = Some(now + CONVERT_AGAIN_AFTER);
    }

    /// Converts the store when that is due. Each sight of an older peer starts the wait anew.
    fn review_format(&mut self) {
        let Some(at) = &mut self.convert_at else { return };
        let Some(wait) = self.config.convert_after else { return };
        let now = self.requests.now;
        if self.has_older_peer {
            *at = (*at).max(now + wait);
        }
        if *at <= now {
            self.convert_at = None;
            self.requests.actions.push(Action::ConvertStore);
        } else {
            // Peers come and go without any change of the facts.
            self.requests.wake_at(now + self.config.check_every);
        }
    }

    /// Raises or lowers this member's alarm `NoSpace`.
    fn review_space(&mut self, facts: &Facts, usage: Usage) {
        let alarm = Alarm { member: facts.me, kind: AlarmKind::NoSpace };
        let has_no_space = facts.has_alarm(alarm.member, alarm.kind);
        // Only a planted bug decides on an earlier usage than the present one.
        if !facts.has(MaintenanceFlaw::MeasuresOnlyAfterWrites) || usage.revision != self.measured.revision {
            self.measured = usage;
        }
        let usage = self.measured;
        self.follow_alarm(facts, has_no_space, usage);

        let has_refused_request = std::mem::take(&mut self.owes_alarm);
        // Nobody would lower the alarm of a removed member.
        let may_raise = !facts.is_former();
        if has_no_space {
            if self.has_caught_up && !self.is_raising() && facts.quota.has_room_again(usage, self.full) {
                self.requests.send(Purpose::Lower, propose(MemberChange::Lower(alarm)));
            }
        } else if may_raise && has_refused_request {
            self.requests.send_now(Purpose::Raise, propose(MemberChange::Raise(alarm)));
        } else if may_raise && self.has_caught_up && facts.quota.is_full(usage) {
            self.full = Some(usage);
            self.requests.send(Purpose::Raise, propose(MemberChange::Raise(alarm)));
        }

        // The store and its disk fill up without any change of the facts.
        if has_no_space || facts.quota.limit_bytes > 0 || usage.disk.size_bytes > 0 {
            self.requests.wake_at(self.requests.now + self.config.check_every);
        }
    }

    /// Sets and clears [`Maintenance::full`] as this member's alarm comes and goes.
    fn follow_alarm(&mut self, facts: &Facts, has_no_space: bool, usage: Usage) {
        let was_raised = has_no_space && !self.had_no_space;
        let was_lowered = !has_no_space && self.had_no_space;
        self.had_no_space = has_no_space;
        if was_raised && self.has_seen_old_alarms {
            // If this member has asked for the alarm, it has set `full` at that time. That figure
            // stays, because room may have been made while the alarm was on its way. So the present
            // usage counts only for an alarm that an operator has raised.
            self.full = self.full.or(Some(usage));
        } else if was_lowered && !self.is_raising() {
            // While a `Raise` is under way, `full` stays for the alarm that it may bring back.
            self.full = None;
        }
        // An old alarm may appear while the member catches up, and for as long as a change that it
        // proposed before its start can still take effect.
        self.has_seen_old_alarms = self.has_ever_caught_up && !facts.admits_old_changes;

        if let Some(full) = &mut self.full
            && full.is_counting
        {
            // The store was still counting its size when it was found to be full, so that figure
            // was too low. The highest one counts, because a sweep may make room before the count
            // ends.
            full.bytes = full.bytes.max(usage.bytes);
            full.is_counting = usage.is_counting;
        }
    }

    /// Ends the watches of a member that has become corrupt, and lets another member lead.
    fn review_corruption(&mut self, facts: &Facts, leads: bool) {
        let is_corrupt = facts.refuses_reads();
        if !self.was_corrupt && facts.refuses_watches() {
            self.requests.actions.push(Action::EndWatches);
        }
        self.was_corrupt = is_corrupt;

        let is_unfit = is_corrupt || (self.had_no_space && facts.has(MaintenanceFlaw::FullLeaderHandsOver));
        if is_unfit && leads {
            self.hand_over_leadership(facts);
        }
    }

    /// Offers the leadership to the other voters that are not corrupt, to one in each attempt.
    fn hand_over_leadership(&mut self, facts: &Facts) {
        let is_heir = |id: &NodeId| *id != facts.me && !facts.has_alarm(*id, AlarmKind::Corrupt);
        let heirs: Vec<NodeId> = facts.voters().into_iter().filter(is_heir).collect();
        if heirs.is_empty() {
            return;
        }
        let heir = heirs[self.handovers % heirs.len()];
        let is_sent = self.requests.send(Purpose::HandOver, Command::Transfer(heir));
        if is_sent {
            self.handovers += 1;
        }
    }

    /// Proposes to limit the votes while more than [`VOTERS_MAX`] members vote. The node refuses
    /// that command until each member has said that its version knows observers.
    fn review_votes(&mut self, facts: &Facts) {
        let founders = &self.config.founders;
        let voters = facts.voters();
        if founders.is_empty() || voters.len() <= VOTERS_MAX {
            return;
        }
        let rank = |id: &NodeId| founders.iter().position(|(founder, _)| founder == id).unwrap_or(usize::MAX);
        let mut voters = Vec::from_iter(voters);
        // The leader sorts first (`false` is less than `true`) and keeps its vote, which saves an
        // election. The founders follow in their order, and then the other voters.
        voters.sort_by_key(|id| (*id != facts.me, rank(id)));
        let voters = voters.into_iter().take(VOTERS_MAX).collect();
        let limit = VoteChange::Limit { founders: founders.iter().cloned().collect(), voters };
        self.requests.send(Purpose::LimitVotes, Command::Propose(Change::Votes(Caller::Member, limit)));
    }
}

/// The command with which a member proposes a change of its own.
fn propose(change: MemberChange) -> Command {
    Command::Propose(Change::Cluster(None, change))
}

impl Requests {
    /// Sends a command, unless one of its purpose is under way or has just ended. Returns whether
    /// it did.
    fn send(&mut self, purpose: Purpose, command: Command) -> bool {
        if self.is_under_way(purpose) {
            return false;
        }
        if let Some(&Some(at)) = self.next_at.get(&purpose)
            && at > self.now
        {
            self.wake_at(at);
            return false;
        }
        self.send_now(purpose, command);
        true
    }

    /// Sends a command without waiting for the pause after the last one of its purpose.
    fn send_now(&mut self, purpose: Purpose, command: Command) {
        assert!(!self.is_under_way(purpose), "expected no command under way for {purpose:?}, found one");
        self.next_at.insert(purpose, None);
        self.actions.push(Action::Request(purpose, command));
    }

    fn is_under_way(&self, purpose: Purpose) -> bool {
        self.next_at.get(&purpose) == Some(&None)
    }

    fn wake_at(&mut self, at: Mono) {
        self.deadline = Some(self.deadline.map_or(at, |earlier| earlier.min(at)));
    }
}
