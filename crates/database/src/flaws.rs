//! Known bugs that tests can switch on.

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
    /// A leader judges a change of the members at once, and counts members as absent if they have
    /// not answered since its election.
    pub silence_counts_as_absence: bool,
}
