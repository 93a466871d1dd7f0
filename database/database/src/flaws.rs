//! Known bugs that tests can switch on, to show that the simulator finds them. Each comment
//! describes the wrong behaviour. The correct code asks for the switch at the place of the bug.

/// Bugs that databases of this kind have had, each behind a switch where the correct code is. All
/// are off by default. Tests switch one on and require the simulator to find it. Consensus has its
/// own list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flaws {
    /// The applied index is stored apart from the data, and a restart applies the last entries
    /// again.
    pub apply_again_after_restart: bool,
    /// The session table is left out of snapshots, so an old copy of a change is applied a second
    /// time.
    pub snapshot_without_sessions: bool,
    /// After the installation of a snapshot, watches continue with the next live event and miss the
    /// history in between.
    pub watch_skips_snapshot: bool,
    /// A deposed leader continues to revoke leases through its successor.
    pub lessor_outlives_leadership: bool,
    /// A read shares the result of a read index round that began before it.
    pub read_joins_round: bool,
    /// After the installation of a snapshot, changes are checked with the users and roles from
    /// before.
    pub snapshot_keeps_users: bool,
    /// A login counts after its user's password has changed.
    pub outdated_logins_count: bool,
    /// Members that were removed from the list stay voters.
    pub removed_voter_counts: bool,
    /// A leader judges a change of the members at once, without a new round of heartbeats, and
    /// counts members as absent if they have not answered since its election.
    pub silence_counts_as_absence: bool,
}

/// A known bug of a divided keyspace. Tests switch one on and require the simulator to find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShardFlaw {
    /// The leader accepts the decision of a transaction without checking the entries since its
    /// reads.
    DecisionUnchecked,
    /// A second decision about an operation counts like the first.
    LastDecisionCounts,
    /// A decision rests on the users as of the reads, and is not checked again when it is applied.
    DecisionKeepsPermission,
    /// A replica answers a read from the state that it has, without waiting for the caller's index.
    ReadSkipsReplica,
    /// The origin answers a change from the keys that it holds, before it has the other results.
    ResultTooEarly,
    /// Committed entries may leave the log, even if the replicas of a shard still need them.
    LogForgetsWhatVotersHave,
    /// Entries may leave the log as soon as a single replica of each shard has them.
    LogForgetsWhatOneReplicaHas,
    /// Members that have given a shard up still count for the entries that may leave the log.
    LogForgetsWhatFormerReplicaHad,
    /// A member that gets a snapshot keeps its shards, although it has skipped their changes.
    ReturnKeepsShards,
    /// The copy of a shard includes its sender's newest changes, which the receiver then applies
    /// again from the log.
    CopyTooNew,
    /// Replicas give a shard up without checking the replicas that remain.
    GivenUpUnchecked,
    /// A snapshot of the shared state leaves the receiver with its old sessions.
    SharedStateLacksSessions,
    /// A watch over several shards gets its events up to the revision of the fastest one.
    WatchFollowsFastestPart,
    /// The removal of a member relies on other replicas of its shards that have fallen silent since
    /// their last reports.
    AbsentReplicasCount,
    /// Changes are taken however far the replicas of their shards are behind.
    WritersOutrunReplicas,
    /// The planner balances the number of shards, and not their bytes.
    PlannerCountsShards,
    /// The planner moves a shard to an emptier member even if that member becomes the fuller one.
    PlannerOvershoots,
    /// The planner keeps the copies of a shard in different zones, however full that leaves a
    /// member.
    PlannerPrefersZones,
    /// The planner forgets a member's outages as soon as it is back.
    PlannerForgetsCrashes,
}

/// A known bug of the maintenance. Tests switch one on and require the simulator to find it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MaintenanceFlaw {
    /// The quota counts all that the engine stores, including dead data.
    DeadDataCounts,
    /// The store is measured only when its revision has changed.
    MeasuresOnlyAfterWrites,
    /// A member ignores the `NoSpace` alarms of the others.
    AlarmBindsOnlyItsMember,
    /// A leader treats its full store as a fault, and hands over its leadership.
    FullLeaderHandsOver,
    /// A member hashes its keys although it has compacted since the comparison began.
    HashIgnoresCompaction,
    /// Only a report of its writer can end the hold of a backup on history.
    HoldEndsOnlyWithReport,
    /// The report of a backup does not make the sweep wait for it.
    SweepIgnoresBackups,
    /// A mark keeps the time of its leader's clock, even if the mark before it has a later time.
    MarkKeepsEarlierTime,
}

/// A known bug of a replica whose store is damaged. Tests switch one on and require the simulator
/// to find it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DamageFlaw {
    /// A member that knows of damage of its own answers no question of another.
    DamagedMemberHelpsNobody,
    /// Damage that the read of a snapshot meets counts as a failure of the engine.
    SnapshotEndsMember,
    /// A key that no member has supplied yet counts as absent, although there are other copies.
    GapsAreEmpty,
    /// The last copy refuses an entry that depends on lost data, although it has applied that entry
    /// before its crash.
    ReplayGuesses,
    /// The replica looks at the engine's findings only when an entry waits.
    ReadsHideDamage,
    /// A member takes the data of a sound member only if no other member is damaged.
    NeedsAllOthersSound,
}
