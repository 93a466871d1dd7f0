//! [`Keepers`]: drives each member's [`HistoryKeeper`], as the server's task does.
//!
//! - [`writer`]: the writer of a backup, which saves, falls silent and returns;
//! - [`judge`]: the checks of the marks, and of the history that a hold keeps.
//!
//! Each process has a wall clock of its own. Most are nearly right, some are off by minutes, and a
//! few were never set. No clock is set while its process runs, and no world has a standby.

mod judge;
mod writer;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::backup::{Record, RecordChange};
use synod_database::change::Change;
use synod_database::maintenance::Facts;
use synod_database::maintenance::history::{BackupAges, HistoryKeeper, Recording, Round, Situation, Survey};
use synod_database::node::{Command, Node, Reply};
use synod_database::replica::Replica;
use synod_machine::{Mono, NodeId, RequestId};
use synod_sim::{Clients, Plan, Stream, Violation};
use synod_storage::kv::MemoryKv;

use self::judge::HistoryJudge;
use self::writer::Writer;
use crate::mechanism::database::illness::Illness;
use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::oracle::{IN_MEMORY, Oracle};
use crate::mechanism::database::properties::HOLD_ENDS;
use crate::mechanism::database::rot_orders::is_sound;
use crate::mechanism::database::run_config::LONG;
use crate::mechanism::database::scenario::Scenario;
use crate::mechanism::database::sizes::Sizes;
use crate::mechanism::database::strain::Strain;
use crate::mechanism::database::workload::LANE;

/// One in this many of the worlds that can record times does so.
const WORLDS_BETWEEN: u64 = 3;
/// The true time at the start of each run, in milliseconds since 1970.
const START_MILLIS: u64 = 1_800_000_000_000;
/// While an alarm is raised, a backup may reach only one part in this many of its usual age.
const ALARM_SHARE: u32 = 12;
/// Wall clocks count whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// The keepers of all members.
pub struct Keepers {
    /// Whether each start chooses its [`Recording`] anew, as while an operator changes the flag.
    has_mixed_flags: bool,
    review_every: Duration,
    /// The age at which the backup loses its hold.
    age_max: Duration,
    members: BTreeMap<NodeId, Member>,
    writer: Option<Writer>,
    judge: HistoryJudge,
    requests: BTreeMap<RequestId, Request>,
    draw: Stream,
    /// The counts of events, by name.
    counts: BTreeMap<&'static str, u64>,
}

/// What one process has for its history.
struct Member {
    keeper: HistoryKeeper,
    ages: BackupAges,
    /// Its wall clock at the start of the run.
    start_millis: u64,
    /// The record that its reviews have found to lack a revision, and since when.
    lacking: Option<(Record, Duration)>,
}

/// A change under way.
struct Request {
    /// The member whose keeper waits for it. `None` for the writer, and after a crash.
    keeper: Option<NodeId>,
    /// The count that rises if it succeeds.
    count: &'static str,
}

/// Whether the members in the world of a plan keep their history. Slow worlds have bounds of their
/// own, and a story has no such entries.
fn has_keepers(plan: &Plan) -> bool {
    let is_possible = !plan.heal.is_zero()
        && plan.safety < LONG
        // Without notices, members never learn that the others can read these changes.
        && plan.network.link_notice.is_some()
        && Sizes::of(plan).is_none()
        && Illness::of(plan).is_none()
        && Strain::of(plan).is_none()
        && !Scenario::of(plan).ends_cluster();
    is_possible && Stream::named(plan.workload, "has times").below(WORLDS_BETWEEN) == 0
}

/// Whether the world of a plan has a backup. Most of those with times have one.
pub fn has_backup(plan: &Plan) -> bool {
    has_keepers(plan) && Stream::named(plan.workload, "has backup").below(4) > 0
}

/// The time of a wall clock that showed `start_millis` at the start of the run.
fn wall_millis(start_millis: u64, now: Duration) -> u64 {
    start_millis + now.as_millis() as u64
}

impl Keepers {
    /// The keepers of a plan, if it has any.
    pub fn of(plan: &Plan) -> Option<Keepers> {
        if !has_keepers(plan) {
            return None;
        }
        let mut draw = Stream::named(plan.workload, "keepers");
        let has_mixed_flags = draw.below(4) == 0;
        let review_every = Duration::from_millis(draw.between(100, 1_000));
        let age_max = Duration::from_millis(draw.between(800, 3_000));
        Some(Keepers {
            has_mixed_flags,
            review_every,
            age_max,
            members: BTreeMap::new(),
            writer: has_backup(plan).then(|| Writer::new(plan, age_max)),
            judge: HistoryJudge::new(has_mixed_flags),
            requests: BTreeMap::new(),
            draw,
            counts: BTreeMap::new(),
        })
    }

    /// Whether a hold may keep compacted history in this world.
    pub fn has_backup(&self) -> bool {
        self.writer.is_some()
    }

    /// The counts of events, by name.
    pub fn counts(&self, oracle: &Oracle) -> Vec<(&'static str, u64)> {
        let mut counts = Vec::from_iter(self.counts.clone());
        counts.push(("times.marks compared", self.judge.comparisons));
        if self.has_backup() {
            counts.push(("backup.holds ended", oracle.backup.lapses));
            counts.push(("backup.reads of held history", self.judge.reads));
        }
        counts
    }

    /// Checks a replica after a step of its node.
    pub fn stepped(&mut self, replica: &Replica<MemoryKv>, oracle: &Oracle) -> Result<(), Violation> {
        self.judge.check_metadata(replica, oracle)
    }

    /// A node's process has ended.
    pub fn crashed(&mut self, node: NodeId) {
        self.members.remove(&node);
        for request in self.requests.values_mut() {
            request.keeper.take_if(|keeper| *keeper == node);
        }
    }

    /// Takes a reply if it is for a keeper or for the writer.
    pub fn takes_reply(&mut self, id: RequestId, reply: &Reply) -> bool {
        let Some(request) = self.requests.remove(&id) else { return false };
        if let Some(node) = request.keeper {
            self.members.get_mut(&node).expect("a crash ends the wait of its keeper").keeper.answered();
        }
        *self.counts.entry(request.count).or_default() += u64::from(*reply == Reply::Completed);
        true
    }

    /// Lets the `running` members and the writer act. Once the faults are over, there are
    /// `survivors`, and the writer is gone for good.
    pub fn tick(
        &mut self,
        view: &dyn Nodes,
        running: &[NodeId],
        survivors: Option<&[NodeId]>,
        oracle: &Oracle,
        clients: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        for &node in running {
            let Some((group, replica)) = view.node(node).zip(view.replica(node)) else { continue };
            self.judge.check_history(replica, oracle)?;
            self.review(group, replica, clients)?;
        }
        match survivors {
            Some(survivors) => self.judge.check_release(view, survivors, self.age_max, oracle),
            None => {
                self.report(view, oracle, clients);
                Ok(())
            }
        }
    }

    /// Whether the backup has yet to lose its hold.
    pub fn awaits_release(&self, view: &dyn Nodes, survivors: &[NodeId], oracle: &Oracle) -> bool {
        self.has_backup() && self.judge.awaits_release(view, survivors, oracle)
    }

    /// Runs a member's review, if one is due.
    fn review(
        &mut self,
        group: &Node,
        replica: &Replica<MemoryKv>,
        clients: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        let node = replica.node();
        let now = clients.now();
        if !self.members.contains_key(&node) {
            let member = self.start_member(now);
            self.members.insert(node, member);
        }
        let member = self.members.get_mut(&node).expect("it was just started");
        if member.keeper.deadline().is_none_or(|deadline| deadline > now) {
            return Ok(());
        }

        let leads = group.leader() == Some(node);
        let survey = Survey::of(&replica.view(), leads);
        let situation = Situation {
            now,
            wall_millis: wall_millis(member.start_millis, now.since_start()),
            facts: &Facts::of(replica),
            usage: replica.usage(),
            moving: replica.move_state(),
            has_older_peer: group.has_older_peer(),
        };
        let round = member.keeper.review(survey, situation, &mut member.ages);
        member.check_lapse(replica, leads, &round, self.age_max, now.since_start())?;

        for proposal in round.proposals {
            let count = match proposal.change {
                Change::Time(Some(_)) => "times.marks recorded",
                Change::Time(None) => "times.marks removed",
                Change::Backup(_) if replica.cluster().alarms.is_empty() => "backup.lapses",
                Change::Backup(_) => "backup.lapses with an alarm",
                other => panic!("expected a change of the times or of a backup, found {other:?}"),
            };
            let id = clients.send(LANE, node, Command::Propose(proposal.change));
            self.requests.insert(id, Request { keeper: Some(node), count });
        }
        Ok(())
    }

    fn start_member(&mut self, now: Mono) -> Member {
        let draw = &mut self.draw;
        let way_back = Duration::from_millis(draw.between(0, 3_000));
        let recording = match draw.below(3) {
            0 if self.has_mixed_flags => Recording::Off,
            1 => Recording::On,
            _ => Recording::Automatic { is_founding: false, way_back },
        };
        let start_millis = match draw.below(12) {
            0 => 0,
            1..=3 => draw.between(START_MILLIS - 200_000, START_MILLIS + 200_000),
            _ => draw.between(START_MILLIS - 300, START_MILLIS + 300),
        };
        Member {
            keeper: HistoryKeeper::new(recording, self.review_every, now),
            ages: BackupAges::new(self.age_max),
            start_millis,
            lacking: None,
        }
    }

    /// Passes the writer's next report through one of the members, as the service Backup does.
    fn report(&mut self, view: &dyn Nodes, oracle: &Oracle, clients: &mut Clients<Node>) {
        let now = view.time();
        let Some(writer) = &mut self.writer else { return };
        let Some(mut record) = writer.save(now, wall_millis(START_MILLIS, now), oracle.revision()) else {
            return;
        };
        let nodes = Vec::from_iter(self.members.keys().copied());
        if nodes.is_empty() {
            return;
        }
        let node = *self.draw.pick(&nodes);
        let Some(replica) = view.replica(node) else { return };

        let member = &self.members[&node];
        let millis = wall_millis(member.start_millis, now);
        record.users = replica.auth().version();
        record.holds_history =
            member.ages.may_hold_history(&record, &Facts::of(replica), replica.revision(), millis);
        let has_begun = oracle.backup.after(oracle.applied()).is_some();
        let change = if has_begun { RecordChange::Report(record, 0) } else { RecordChange::Begin(record) };
        let id = clients.send(LANE, node, Command::Propose(Change::Backup(change.into())));
        self.requests.insert(id, Request { keeper: None, count: "backup.reports" });
    }
}

impl Member {
    /// Checks by the true time that a round ends the backup's hold neither too soon nor too late.
    fn check_lapse(
        &mut self,
        replica: &Replica<MemoryKv>,
        leads: bool,
        round: &Round,
        age_max: Duration,
        now: Duration,
    ) -> Result<(), Violation> {
        let node = replica.node();
        if !is_sound(replica) {
            self.lacking = None;
            return Ok(());
        }
        let mut records = Record::all(&replica.view()).expect(IN_MEMORY);
        let lacking = records.pop().filter(|record| record.saved < replica.revision());
        self.lacking.take_if(|(known, _)| Some(&*known) != lacking.as_ref());
        if self.lacking.is_none() {
            self.lacking = lacking.map(|record| (record, now));
        }

        let limit = if replica.cluster().alarms.is_empty() { age_max } else { age_max / ALARM_SHARE };
        let has_lapse = round.proposals.iter().any(|proposal| matches!(proposal.change, Change::Backup(_)));
        let sentence = match &self.lacking {
            None if has_lapse => format!("{node} ends the hold of a backup that has all its revisions"),
            Some((record, _)) if has_lapse => {
                // A clock that is ahead makes the backup look older.
                let millis = wall_millis(self.start_millis.max(START_MILLIS), now);
                let age = Duration::from_millis(millis - record.saved_millis);
                if age > limit {
                    return Ok(());
                }
                format!("{node} ends the hold of a backup that is {age:?} old, and may be {limit:?} old")
            }
            Some((record, since)) if leads && record.holds_history && now > *since + limit + ROUNDING => {
                format!(
                    "{node} leads and lets a backup keep its hold, although it has lacked revision {} since \
                     {since:?}, and may be {limit:?} old",
                    record.saved + 1
                )
            }
            _ => return Ok(()),
        };
        Err(Violation::new(HOLD_ENDS, [node], sentence))
    }
}
