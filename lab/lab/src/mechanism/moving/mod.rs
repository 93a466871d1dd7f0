//! A move from a running etcd: Synod copies it, follows it, takes over, and hands back, while the
//! clients go on.
//!
//! The nodes, their replicas and the decisions of the move are the code of the server. In etcd's
//! place is a model with three members. Its alarm CORRUPT stops all changes and the expiry of
//! leases, but no reads, renewals or watches. It has a history before the copy, and a client of its
//! own whenever it leads. Synod's clients put, compare, delete, compact, read and hold leases. An
//! operator switches, returns and finishes, and forces a switch when etcd is lost.
//!
//! As a standby, Synod refuses changes while the other cluster leads, and that one's client never
//! stops. The fence and the feed of that primary are then the code of the server too.
//!
//! # Faults
//! Some faults of a plan bring one of etcd with them: an election, a member that crashes or lags, a
//! cut between the clusters, watches that stall, or late and lost requests. After the first fault,
//! further ones are aimed at the leader when it begins a step of the move. One run in six has no
//! fault. In a third of the runs a snapshot takes seconds.
//!
//! The operator also makes mistakes. It starts the source on empty disks or on old ones, gives
//! orders that do not fit the phase, and forces either cluster while the other one runs or only
//! refuses the password. When the status advises a forced switch, it obeys.
//!
//! Under faults the way back may be lost: a late request or an expiry changes etcd, or Synod
//! compacts what etcd still needs. A return must then be refused.
//!
//! # What is left out
//! The model has one agreed state in Synod's own store, so it has neither etcd's consensus nor its
//! hash. Diagrams do not show it. Runs have no users, no watches of clients, no quotas, no lost
//! disks of Synod, and no changes of members. The tasks of the move have exact clocks, and a
//! request that feeds etcd arrives within the settling time or never.
//!
//! A replaced source takes only puts until Synod has noticed it, unless it lacks a standby's
//! witness. The answers to clients are not judged from the replacement until the forced switch.

mod clients;
mod connection;
mod etcd;
mod history;
mod judge;
mod member;
mod operator;
mod plans;
mod primary;
mod saved_copy;
mod shared;
mod subject;
mod tasks;

use synod_database::moving::MoveFlaw;
use synod_sim::{Plan, Stream, Swarm};

use self::judge::{
    ADVICE, CURRENT_ANSWERS, EQUAL_COPY, EQUAL_REPLICAS, LAST_COPY, LEASES, LIVENESS, NO_INTERRUPTION,
    ONE_HISTORY, ONE_LEADER, TRUTH,
};
use self::subject::MoveSubject;
use crate::entry::{
    About, Card, Family, Mechanism, Settings, Weakness, explained, parameters, properties, secs,
};

/// The judge keeps a record of each revision, so a forced switch skips fewer than in the server.
const SKIPPED_REVISIONS: u64 = 2_000;
const OF_MOVE: &str = "Synod's move from etcd";
const OF_API: &str = "etcd 3.5: API reference and guarantees";

static ABOUT: About = About {
    name: "move",
    family: Family::Database,
    chapter: "end",
    question: "Can Synod take over from a running etcd, and hand back, without a loss?",
    source: include_str!("mod.rs"),
    survives: &[
        "crashes, pauses and partitions of both clusters, in every phase",
        "late and lost requests between the clusters",
        "compactions that overtake the copy, and leases that end during a switch",
        "the loss of etcd, once the copy has been compared with it",
        "a source that comes back empty or old, and the loss of a primary during a new copy",
    ],
    parameters: parameters![
        /// Nodes of Synod's cluster; a hunt draws 1, 3 or 5 if it is not set.
        integer("nodes", 3, 1..=5),
        /// Synod is a standby of the other cluster; if it is not set, in a quarter of the runs.
        switch("standby", false),
    ],
    properties: properties![
        /// Synod begins to lead only at the last revision of a fenced etcd, and never feeds an etcd
        /// that leads.
        new(ONE_LEADER, OF_MOVE),
        /// All answers fit one sequence of revisions, which has each acknowledged write once.
        new(ONE_HISTORY, OF_API),
        /// A request finds every revision that a client has seen before it began.
        new(CURRENT_ANSWERS, OF_API),
        /// No lease ends before its promised time, and a switch keeps each lease with its keys.
        new(LEASES, OF_API),
        /// The cluster that follows repeats each revision exactly, and no sound copy is given up.
        new(EQUAL_COPY, OF_MOVE),
        /// Replicas are equal at the same index, and their quotas count what they hold.
        new(EQUAL_REPLICAS, OF_MOVE),
        /// Without faults, no request and no order fails.
        new(NO_INTERRUPTION, OF_MOVE),
        /// After the faults all members serve, an etcd that leads has no fence, and one more switch
        /// or return succeeds unless the way back is lost.
        new(LIVENESS, OF_MOVE),
        /// A copy takes nothing from a source with another history. A standby keeps its last whole
        /// copy until it has the next, and a forced switch leads with exactly that.
        new(LAST_COPY, OF_MOVE),
        /// While the status shows no problem, requests succeed and the source has the same history.
        /// It never reports another history wrongly.
        new(TRUTH, OF_MOVE),
        /// The forced switch that the status advises is not refused.
        new(ADVICE, OF_MOVE),
    ],
    papers: &[OF_API],
    weaknesses: explained![
        /// A switch reads etcd's last revision before the fence.
        Weakness::planted("revision-before-fence", &[ONE_LEADER]),
        /// A linearizable read does not ask etcd for its revision.
        Weakness::planted("reads-from-copy", &[CURRENT_ANSWERS]),
        /// A member acknowledges a change that has reached etcd after a switch.
        Weakness::planted("trusts-late-answers", &[ONE_HISTORY]),
        /// A switch does not ask for the leases under the fence.
        Weakness::planted("leases-before-fence", &[LEASES]),
        /// A return does not renew etcd's leases.
        Weakness::planted("return-without-renewals", &[LEASES]),
        /// A standby that is forced to lead goes on with the next revision.
        Weakness::planted("force-without-gap", &[ONE_HISTORY]),
        /// A standby copies anew from any primary that has compacted beyond it.
        Weakness::planted("ignores-witness", &[LAST_COPY]),
        /// A standby begins a new copy without saving the old one.
        Weakness::planted("erases-first", &[LAST_COPY]),
        /// The status does not show that the source has another history.
        Weakness::planted("hides-parting", &[TRUTH]),
        /// A stale copy refuses the forced switch that its status advises.
        Weakness::planted("stale-never-leads", &[ADVICE]),
        /// A forced switch takes a refused login for a lost source.
        Weakness::planted("forces-despite-login", &[ONE_LEADER]),
    ],
    must_exercise: &[
        "move.copies begun",
        "move.copies overtaken",
        "move.copies fallen behind",
        "move.switches",
        "move.switches abandoned",
        "move.switches forced",
        "move.returns",
        "move.ways back lost",
        "move.finished",
        "move.calm runs",
        "operator.advice followed",
        "operator.forced switches refused",
        "operator.forced returns refused",
        "operator.healthy statuses judged",
        "standby.requests for kept history",
        "standby.revisions fed",
        "standby.changes refused by the primary",
        "client.changes passed on",
        "lease.renewals judged",
        "note.lease expired",
        "note.raft.snapshot_installed",
    ],
    ..About::EMPTY
};

/// The catalogue entry.
pub struct MoveMechanism;

impl Mechanism for MoveMechanism {
    type Subject = MoveSubject;

    const ABOUT: &'static About = &ABOUT;
    const CARD: &'static Card = &Card {
        title: "A move between clusters",
        aliases: "migration",
        thumbnail: "time 3 0=0-5 0>1@1+1.5 1>2@3+1.5 1=6-12 1>2@7+1.5 1>0@9+1.5",
        ..Card::EMPTY
    };

    fn space(&self, settings: &Settings) -> Swarm {
        plans::space(settings.sizes(plans::SIZES))
    }

    fn shape(&self, plan: &mut Plan, _: &Settings) {
        plans::shape(plan);
    }

    fn stage(&self, plan: &mut Plan, _: &Settings) {
        plan.safety = secs(3);
    }

    fn subject(&self, plan: &Plan, settings: &Settings) -> MoveSubject {
        let flaw = settings.weakness().and_then(|weakness| match weakness.name {
            "revision-before-fence" => Some(MoveFlaw::RevisionBeforeFence),
            "reads-from-copy" => Some(MoveFlaw::ReadsFromCopy),
            "trusts-late-answers" => Some(MoveFlaw::TrustsLateAnswers),
            "leases-before-fence" => Some(MoveFlaw::LeasesBeforeFence),
            "return-without-renewals" => Some(MoveFlaw::ReturnWithoutRenewals),
            "ignores-witness" => Some(MoveFlaw::IgnoresWitness),
            "erases-first" => Some(MoveFlaw::ErasesFirst),
            "hides-parting" => Some(MoveFlaw::HidesParting),
            "stale-never-leads" => Some(MoveFlaw::StaleNeverLeads),
            "forces-despite-login" => Some(MoveFlaw::ForcesDespiteLogin),
            _ => None,
        });
        let lacks_gap = settings.weakness().is_some_and(|weakness| weakness.name == "force-without-gap");
        let is_standby = match settings.weakness() {
            _ if settings.is_given("standby") => settings.switch("standby"),
            Some(_) => lacks_gap || matches!(flaw, Some(MoveFlaw::IgnoresWitness | MoveFlaw::ErasesFirst)),
            None => Stream::named(plan.workload, "standby").below(4) == 0,
        };
        MoveSubject::new(plan, flaw, is_standby, if lacks_gap { 0 } else { SKIPPED_REVISIONS })
    }
}
