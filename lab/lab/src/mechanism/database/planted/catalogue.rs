//! The known bugs, with the workloads and faults of their hunts.

use synod_database::raft::RecoveryFlaw;
use synod_sim::{Delay, FaultKind};

use super::Planted;
use super::focus::{
    busy_readers, contested, flooded, installing, isolated, leased_reads, losses_among_elections, ms, only,
    outage, quiet, repeat_fault, replicated,
};
use crate::mechanism::database::driver::DriverFlaw;
use crate::mechanism::database::properties::{
    ADMISSION, ADVICE, AUTHORIZATION, EQUAL_REPLICAS, LAST_COPY, LEASES, LIMITS, LINEARIZABILITY, LIVENESS,
    LOG_INTEGRITY, NO_LOST_WRITE, PROGRESS, VOTES, WATCHES,
};
use crate::mechanism::database::run_config::NEVER;
use crate::mechanism::database::scenario::Scenario;
use crate::mechanism::database::shards::Layout;

/// The properties that a vote or an acknowledgement breaks if it rests on lost data.
const CONSENSUS_BROKEN: &[&str] =
    &["election safety", "leader completeness", "state machine safety", "log matching"];

/// The known bugs of consensus, of a whole keyspace, and of the driver.
pub const BUGS: &[Planted] = &[
    Planted {
        name: "reply-before-fsync",
        sentence: "Appends and votes are answered, and the leader counts itself, before the disk has them.",
        breaks: &["durability"],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(700), ms(300), FaultKind::Crash),
        setting: |setting| setting.shard.raft.flaws.reply_before_durable = true,
    },
    Planted {
        name: "leak-held-effects",
        sentence: "The driver releases held messages and replies before their writes are durable.",
        breaks: &["durability"],
        space: replicated,
        plan: |plan| {
            plan.sabotage.leak_held_effects = true;
            repeat_fault(plan, ms(700), ms(300), FaultKind::Crash);
        },
        setting: |_| {},
    },
    Planted {
        name: "forget-vote",
        sentence: "A restarted node forgets its vote.",
        breaks: &["durability of votes", "election safety"],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(700), ms(300), FaultKind::Crash),
        setting: |setting| setting.shard.raft.flaws.forget_vote = true,
    },
    Planted {
        name: "commit-older-term",
        sentence: "A leader commits entries of older terms by counting copies: the Raft paper's figure 8.",
        breaks: &["leader completeness", "state machine safety"],
        space: replicated,
        plan: |plan| {
            quiet(plan);
            // Slow enough for elections between two entries.
            plan.network.delay = Delay::micros(10_000, 60_000);
            repeat_fault(plan, ms(200), ms(300), isolated(plan.nodes));
        },
        setting: |setting| {
            setting.shard.raft.flaws.commit_older_term = true;
            setting.shard.raft.inflight_messages_max = 1;
            contested(setting);
            // Few enough operations for one entry at a time.
            (setting.load.clients, setting.load.batch_max, setting.load.think) = (2, 1, ms(100));
        },
    },
    Planted {
        name: "vote-for-stale-log",
        sentence: "Votes are given to candidates whose log is behind.",
        breaks: &["leader completeness", "state machine safety"],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(600), ms(500), isolated(plan.nodes)),
        setting: |setting| {
            setting.shard.raft.flaws.vote_for_stale_log = true;
            contested(setting);
        },
    },
    Planted {
        name: "append-without-check",
        sentence: "A follower takes entries without checking the entry before them.",
        breaks: &["log matching", "state machine safety", "leader completeness", "durability"],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(600), ms(500), isolated(plan.nodes)),
        setting: |setting| {
            setting.shard.raft.flaws.append_without_check = true;
            contested(setting);
        },
    },
    Planted {
        name: "read-of-deposed-leader",
        sentence: "A leader serves reads without checking that it still leads.",
        breaks: &[LINEARIZABILITY],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(1_500), ms(2_000), isolated(plan.nodes)),
        setting: |setting| {
            setting.shard.raft.flaws.read_without_quorum = true;
            setting.shard.raft.check_quorum = false;
            setting.shard.raft.lease_drift_ppm = None;
            busy_readers(setting);
        },
    },
    Planted {
        name: "read-joins-round",
        sentence: "A read shares the answer of a round that began before the read arrived.",
        breaks: &[LINEARIZABILITY],
        space: replicated,
        plan: |plan| {
            quiet(plan);
            // Slow enough for writes to be acknowledged before a read is answered.
            plan.network.delay = Delay::micros(500, 30_000);
        },
        setting: |setting| {
            setting.flaws.read_joins_round = true;
            setting.shard.raft.lease_drift_ppm = None;
            busy_readers(setting);
        },
    },
    Planted {
        name: "lease-ignores-drift",
        sentence: "A leader's lease lasts the whole election time, although clocks drift (here by up to a third).",
        breaks: &[LINEARIZABILITY],
        space: |space| {
            replicated(space);
            space.drift_ppm_bound = 300_000;
        },
        plan: |plan| {
            quiet(plan);
            plan.clock.drift_ppm_max = 300_000;
            repeat_fault(plan, ms(1_500), ms(1_500), isolated(plan.nodes));
        },
        setting: |setting| {
            setting.shard.raft.flaws.lease_ignores_drift = true;
            leased_reads(setting, 300_000);
        },
    },
    Planted {
        name: "drift-past-the-bound",
        sentence: "Clocks drift by up to a third, where leases are set up for a thousandth.",
        breaks: &[LINEARIZABILITY, LEASES],
        space: replicated,
        plan: |plan| {
            quiet(plan);
            plan.clock.drift_ppm_max = 300_000;
            repeat_fault(plan, ms(1_500), ms(1_500), isolated(plan.nodes));
        },
        setting: |setting| leased_reads(setting, 1_000),
    },
    Planted {
        name: "lease-survives-transfer",
        sentence: "A leader that transfers its leadership keeps serving reads by its lease.",
        breaks: &[LINEARIZABILITY],
        space: replicated,
        plan: |plan| {
            quiet(plan);
            plan.network.delay = Delay::micros(500, 30_000);
            repeat_fault(plan, ms(500), ms(500), isolated(plan.nodes));
        },
        setting: |setting| {
            setting.shard.raft.flaws.lease_survives_transfer = true;
            leased_reads(setting, 500);
            setting.load.mix.upkeep = 25;
        },
    },
    Planted {
        name: "apply-again-after-restart",
        sentence: "The applied index is stored apart from the data: a restart applies the last entries again.",
        breaks: &[EQUAL_REPLICAS, "durability of entries", "no panic"],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(800), ms(300), FaultKind::Kill),
        setting: |setting| {
            setting.flaws.apply_again_after_restart = true;
            setting.persist_entries = 20;
        },
    },
    Planted {
        name: "accept-torn-tail",
        sentence: "The log accepts records that were only partly written when the power failed.",
        breaks: &[LOG_INTEGRITY, "durability of entries", "durability of votes", "log matching"],
        space: replicated,
        plan: |plan| {
            plan.sabotage.accept_torn_tail = true;
            repeat_fault(plan, ms(500), ms(300), FaultKind::CrashAtSync);
        },
        setting: |setting| setting.load.value_bytes_max = 1_000,
    },
    Planted {
        name: "write-not-cut",
        sentence: "All changes that have waited for a leader become one write, which no record of the log holds.",
        breaks: &[LIMITS],
        space: replicated,
        plan: flooded,
        setting: |_| {},
    },
    Planted {
        name: "forward-not-cut",
        sentence: "A follower forwards its waiting changes in one message, which no frame holds.",
        breaks: &[LIMITS],
        space: replicated,
        plan: flooded,
        setting: |_| {},
    },
    Planted {
        name: "forward-without-window",
        sentence: "A follower forwards all its waiting changes at once, and overruns its send queue.",
        breaks: &[LIMITS],
        space: replicated,
        plan: flooded,
        setting: |_| {},
    },
    Planted {
        name: "watch-skips-snapshot",
        sentence: "After a snapshot was installed, watches skip the events that the snapshot includes.",
        breaks: &[WATCHES],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(1_500), ms(1_500), isolated(plan.nodes)),
        setting: |setting| {
            setting.flaws.watch_skips_snapshot = true;
            installing(setting);
            setting.load.streams = 4;
        },
    },
    Planted {
        name: "lessor-outlives-leadership",
        sentence: "A deposed leader keeps ending leases, through its successor.",
        breaks: &[LEASES],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(1_500), ms(1_500), isolated(plan.nodes)),
        setting: |setting| {
            setting.flaws.lessor_outlives_leadership = true;
            setting.load.mix.lease = 60;
        },
    },
    Planted {
        name: "snapshot-without-sessions",
        sentence: "Snapshots leave out which requests were applied: a late copy of a change is applied again.",
        breaks: &[EQUAL_REPLICAS, NO_LOST_WRITE],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(1_200), ms(1_000), isolated(plan.nodes)),
        setting: |setting| {
            setting.flaws.snapshot_without_sessions = true;
            installing(setting);
            setting.shard.resend_after = ms(30);
        },
    },
    Planted {
        name: "snapshot-keeps-users",
        sentence: "A replica that installs a snapshot keeps its old permissions.",
        breaks: &[AUTHORIZATION, EQUAL_REPLICAS],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(1_500), ms(1_500), isolated(plan.nodes)),
        setting: |setting| {
            setting.flaws.snapshot_keeps_users = true;
            setting.has_users = true;
            installing(setting);
        },
    },
    Planted {
        name: "outdated-logins-count",
        sentence: "A login stays valid after the password has changed.",
        breaks: &[AUTHORIZATION],
        space: replicated,
        plan: quiet,
        setting: |setting| {
            setting.flaws.outdated_logins_count = true;
            setting.has_users = true;
        },
    },
    Planted {
        name: "removed-voter-counts",
        sentence: "A removed member's vote still counts.",
        breaks: &[LIVENESS],
        space: |space| space.nodes = vec![5],
        plan: quiet,
        setting: |setting| setting.flaws.removed_voter_counts = true,
    },
    Planted {
        name: "peers-from-replayed-lists",
        sentence: "A member that joins takes its peers from the old lists that it replays, and cuts off its leader.",
        breaks: &[LIVENESS],
        space: |space| space.nodes = vec![7],
        plan: |plan| only(plan, Scenario::Replacement),
        setting: |setting| {
            // The whole log stays, and arrives in many pieces.
            setting.persist_entries = NEVER;
            setting.shard.raft.append_bytes_max = 500;
            setting.load.mix.upkeep = 0;
        },
    },
    Planted {
        name: "start-from-store-alone",
        sentence: "After a crash a member answers from its store, whose keys and users are far behind its log.",
        breaks: &[PROGRESS, AUTHORIZATION],
        space: replicated,
        plan: |plan| repeat_fault(plan, ms(800), ms(300), FaultKind::Crash),
        setting: |setting| {
            setting.persist_entries = NEVER;
            setting.load.mix.local_read = 30;
        },
    },
    Planted {
        name: "older-copy-admitted",
        sentence: "A member on an empty disk or an older copy of its directory is admitted as the original.",
        breaks: &["durability of entries", "durability of votes", "no panic"],
        space: replicated,
        plan: |plan| only(plan, Scenario::Replacement),
        setting: |_| {},
    },
    Planted {
        name: "shorter-log-unnoticed",
        sentence: "A log that has lost its end is taken for one with a torn write, and its member keeps its vote.",
        breaks: &["durability of entries", "durability of votes", "no panic", PROGRESS],
        space: replicated,
        plan: |plan| only(plan, Scenario::Replacement),
        setting: |_| {},
    },
    Planted {
        name: "recovering-member-votes",
        sentence: "A member that has lost data votes before it has caught up.",
        breaks: CONSENSUS_BROKEN,
        space: replicated,
        plan: losses_among_elections,
        setting: contested,
    },
    Planted {
        name: "restore-keeps-cluster-id",
        sentence: "A restored cluster has the id of the original, so one old member stops the restored ones.",
        breaks: &[ADMISSION],
        space: replicated,
        plan: |plan| only(plan, Scenario::Restore),
        setting: |_| {},
    },
    Planted {
        name: "silence-counts-as-absence",
        sentence: "A new leader counts members that have not answered yet as absent, and removes one that the majority needs.",
        breaks: &[LIVENESS],
        space: replicated,
        plan: |plan| only(plan, Scenario::LostMember),
        setting: |setting| setting.flaws.silence_counts_as_absence = true,
    },
    Planted {
        name: "observer-votes-without-log",
        sentence: "The leader gives a vote to an observer that does not have the log.",
        breaks: &[VOTES],
        space: |space| space.nodes = vec![7],
        plan: |plan| only(plan, Scenario::Takeover),
        setting: |setting| setting.load.think = ms(60),
    },
    Planted {
        name: "restore-keeps-logins",
        sentence: "Tokens of the original cluster are valid in a cluster that is restored from its backup.",
        breaks: &[AUTHORIZATION],
        space: replicated,
        plan: |plan| only(plan, Scenario::Restore),
        setting: |setting| setting.has_users = true,
    },
    Planted {
        name: "damaged-store-opened",
        sentence: "A store that has lost a table is opened, and serves old values without an error.",
        breaks: &[EQUAL_REPLICAS, LINEARIZABILITY],
        space: replicated,
        plan: |plan| only(plan, Scenario::Replacement),
        setting: |_| {},
    },
    Planted {
        name: "restored-members-disagree",
        sentence: "Members that are restored from one backup disagree about the placement of the shards.",
        breaks: &[EQUAL_REPLICAS],
        space: |space| space.nodes = vec![5],
        plan: |plan| {
            Layout { shards: 4, copies: 2 }.impose(plan, false);
            only(plan, Scenario::Restore);
        },
        setting: |_| {},
    },
    Planted {
        name: "empty-member-forced",
        sentence: "A forced start asks only for a leader, so a member on an empty disk becomes the cluster.",
        breaks: &[LAST_COPY],
        space: |space| space.nodes = vec![4],
        plan: outage,
        setting: |_| {},
    },
    Planted {
        name: "advice-ignores-logs",
        sentence: "The advice names a member to force that has its disk, but not the newest log.",
        breaks: &[ADVICE],
        space: |space| space.nodes = vec![6],
        plan: outage,
        setting: |setting| setting.load.think = ms(10),
    },
];

/// The bugs that are switched on in the driver.
pub const DRIVER_FLAWS: &[(&str, DriverFlaw)] = &[
    ("peers-from-replayed-lists", DriverFlaw::PeersFromReplayedLists),
    ("write-not-cut", DriverFlaw::WriteNotCut),
    ("forward-not-cut", DriverFlaw::ForwardNotCut),
    ("forward-without-window", DriverFlaw::ForwardWithoutWindow),
    ("start-from-store-alone", DriverFlaw::StartsFromStoreAlone),
    ("older-copy-admitted", DriverFlaw::AdmitsAnyDirectory),
    ("shorter-log-unnoticed", DriverFlaw::IgnoresShorterLog),
    ("recovering-member-votes", DriverFlaw::Recovery(RecoveryFlaw::VotesAtOnce)),
    ("restore-keeps-cluster-id", DriverFlaw::RestoreKeepsClusterId),
    ("restore-keeps-logins", DriverFlaw::RestoreKeepsLogins),
    ("observer-votes-without-log", DriverFlaw::VoteIgnoresLog),
    ("restored-members-disagree", DriverFlaw::RestoredMembersDisagree),
    ("damaged-store-opened", DriverFlaw::OpensDamagedStore),
    ("empty-member-forced", DriverFlaw::ForceAsksOnlyForLeader),
    ("advice-ignores-logs", DriverFlaw::AdviceIgnoresLogs),
];
