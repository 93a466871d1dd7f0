//! The faults that can be injected, and their order.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use clap::ValueEnum;
use synod_load::Rng;

/// A kind of faults, as selected on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum FaultKind {
    /// Kill one member, the leader, two members or all, or send SIGTERM to one
    Kill,
    /// Pause a member for a while
    Pause,
    /// Cut the network between members (with --partitions)
    Cut,
    /// Fill a member's disk briefly, for long, or almost completely (needs root)
    FullDisk,
    /// Make a member's file system read-only (needs root), or limit the size of its files
    FailingDisk,
    /// Freeze a member's disk, for seconds or repeatedly (needs root)
    SlowDisk,
    /// Let a member run out of file descriptors
    FewFiles,
    /// Put a member's standard error on a full disk, or into a pipe that nobody reads
    BrokenLog,
    /// Send tens of megabytes of large values at once, also while the leader hangs
    Bursts,
    /// Overwrite and compact near the quota, then fill the store and compact it again
    Quota,
    /// Keep more than a thousand idle connections to each member
    IdleClients,
    /// Run clients that cancel requests, read only part of an answer, or disconnect abruptly
    RudeClients,
    /// Put a proxy that splits, delays and merges packets before each client port and one peer port
    Proxy,
    /// Destroy a member's data, and replace the member while the others serve
    LostDisk,
    /// Remove healthy members, including the leader, add others, and move some
    Members,
    /// Destroy the data of a majority, and continue with `--force-new-cluster`
    LostMajority,
    /// Kill all members, and start one of them alone for a while
    Outage,
    /// Kill all members, and start one on an empty disk while the other with all writes is down
    WipedDisk,
    /// Copy a member's directory, stopped or frozen, and put the copy back at once or later
    OldCopy,
    /// Remove a file of a member's store, flip a bit in a small one, or add a foreign one
    DamagedStore,
    /// Fail a member's reads for a time (needs strace), or take its inodes (needs root). Also run
    /// incidents with further faults of disks, at one member, at all and at a single one
    SickDisk,
    /// Run incidents in which an operator makes a mistake, and then follows the cluster's advice
    Operator,
    /// Replace all members in turn
    RollingReplacement,
    /// Restore the cluster from a snapshot while an old member still runs or comes back
    Restore,
    /// Split, merge and move shards all the time (with --shards)
    Shards,
    /// Kill most replicas of a shard, or all of them (with --shards)
    LostReplicas,
    /// Kill a voter, and two more once an observer has replaced it (with more than five members)
    LostVoters,
    /// Enable authentication, and check that forbidden requests are denied (by default in a third
    /// of the runs)
    Users,
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().expect("no kind is hidden").get_name())
    }
}

impl FaultKind {
    /// Whether it takes too long for a short run.
    pub fn is_slow(self) -> bool {
        (self.needs_synod() && !matches!(self, Self::Shards | Self::LostReplicas | Self::BrokenLog))
            || matches!(self, Self::Members | Self::LostMajority | Self::RollingReplacement)
    }

    /// Whether it relies on Synod's files, commands or promises.
    pub fn needs_synod(self) -> bool {
        matches!(self, Self::Outage | Self::WipedDisk | Self::OldCopy | Self::DamagedStore | Self::Restore)
            || matches!(
                self,
                Self::Shards | Self::LostReplicas | Self::LostVoters | Self::BrokenLog | Self::Quota
            )
            || self.has_incidents()
    }

    pub fn has_incidents(self) -> bool {
        matches!(self, Self::SickDisk | Self::Operator)
    }

    /// Whether members need disks of their own for it.
    pub fn needs_disk(self) -> bool {
        matches!(self, Self::FullDisk | Self::FailingDisk | Self::SlowDisk | Self::SickDisk)
    }
}

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Kills a process.
    KillOne,
    /// Kills the leader's process.
    KillLeader,
    /// Kills two processes at once, which are a majority of three.
    KillTwo,
    /// Kills all processes at once.
    KillAll,
    /// Sends SIGTERM to a process.
    Terminate,
    /// Pauses a process.
    PauseOne,
    /// Pauses the leader's process.
    PauseLeader,
    /// Cuts a member off from all others.
    Isolate,
    /// Cuts a member off from the other members, but not from clients.
    IsolateFromMembers,
    /// Drops what a member sends to the others.
    Mute,
    /// Drops what the others send to a member.
    Deafen,
    /// Cuts the network between two members.
    PartTwo,
    /// Fills the disk several times for a moment.
    FullForMoments,
    /// Fills the disk for long.
    FullForLong,
    /// Leaves so little free space that the member uses it up.
    FillsByItself,
    /// Reports an error to the file system, which becomes read-only.
    ReadOnly,
    /// Limits the size of files.
    RefusedWrites,
    /// Freezes the disk for seconds.
    StandsStill,
    /// Freezes the disk several times for a moment.
    Stutters,
    /// Lets file descriptors run out.
    FewFiles,
    /// Starts a member with its standard error on a full disk.
    FullLog,
    /// Starts a member with its standard error in a pipe that is full, at once or later.
    BlockedLog,
    /// Sends many large values to one member.
    Burst,
    /// Pauses the leader, and sends many large values to two other members.
    BurstAtHungLeader,
    /// Destroys a member's data, and replaces it by a voter.
    ReplaceByVoter,
    /// Destroys a member's data, and replaces it by a learner, which becomes a voter.
    ReplaceByLearner,
    /// Removes a follower, and adds another member.
    RemoveFollower,
    /// Removes the leader, and adds another member.
    RemoveLeader,
    /// Gives a member other peer addresses.
    Move,
    /// Removes each member in turn, and adds another on its machine.
    ReplaceAll,
    /// Kills all processes, and starts one alone.
    StartAlone,
    /// Kills all processes, and starts a member without its data beside one that lags.
    WipeAfterOutage,
    /// Copies a stopped member's directory, and puts the copy back after the member has run again.
    StoppedCopy,
    /// The same with a copy of a paused member.
    FrozenCopy,
    /// Copies a stopped member's directory, and puts the copy back at once.
    LatestCopy,
    /// Removes a file of the store.
    MissingFile,
    /// Flips a bit in a small file of the store.
    FlippedBit,
    /// Adds a foreign file or folder among the store's tables.
    Leftover,
    /// Flips bits and zeroes sectors in the tables and value files of a running member.
    Rot,
    /// Fails the reads of a member's tables and value files for a time.
    ReadErrors,
    /// Takes all inodes of the disk for long.
    NoInodes,
    /// Kills all replicas of a shard but one.
    KillMostReplicas,
    /// Kills all replicas of a shard.
    KillAllReplicas,
    /// Kills three voters, the first of them so early that an observer replaces it.
    KillVotersInTurn,
}

impl Fault {
    /// The faults of one round, by kind. A fault that is listed twice comes earlier and more often.
    const ROUND: &[(FaultKind, &[Fault])] = {
        use Fault::*;
        use FaultKind::*;
        &[
            (Kill, &[KillOne, KillLeader, KillLeader, KillTwo, KillAll, Terminate]),
            (Pause, &[PauseOne, PauseLeader]),
            (Cut, &[Isolate, IsolateFromMembers, Mute, Deafen, PartTwo]),
            (FullDisk, &[FullForMoments, FullForLong, FillsByItself]),
            (FailingDisk, &[ReadOnly, RefusedWrites]),
            (SlowDisk, &[StandsStill, Stutters]),
            (FaultKind::FewFiles, &[Self::FewFiles]),
            (BrokenLog, &[FullLog, BlockedLog]),
            (Bursts, &[Burst, BurstAtHungLeader, BurstAtHungLeader]),
            (LostDisk, &[ReplaceByVoter, ReplaceByLearner]),
            (Members, &[RemoveFollower, RemoveLeader, Move]),
            (RollingReplacement, &[ReplaceAll]),
            (Outage, &[StartAlone]),
            (WipedDisk, &[WipeAfterOutage]),
            (OldCopy, &[StoppedCopy, FrozenCopy, LatestCopy]),
            (DamagedStore, &[MissingFile, MissingFile, FlippedBit, Leftover, Rot]),
            (SickDisk, &[ReadErrors, NoInodes]),
            (LostReplicas, &[KillMostReplicas, KillAllReplicas]),
            (LostVoters, &[KillVotersInTurn]),
        ]
    };

    pub fn kind(self) -> FaultKind {
        Self::ROUND.iter().find(|(_, faults)| faults.contains(&self)).expect("each fault is in a round").0
    }

    /// Whether members need disks of their own for it.
    pub fn needs_disk(self) -> bool {
        self.kind().needs_disk() && !matches!(self, Self::RefusedWrites | Self::ReadErrors)
    }

    /// Whether all members must serve when it begins.
    pub fn needs_all_members(self) -> bool {
        use FaultKind::*;
        self.kind().is_slow() || matches!(self.kind(), LostDisk | LostReplicas | BrokenLog | Bursts)
    }

    /// Whether it shows its effect late.
    pub fn is_long(self) -> bool {
        matches!(
            self,
            Self::FullForLong | Self::FillsByItself | Self::ReadOnly | Self::RefusedWrites | Self::NoInodes
        )
    }
}

/// The words of its name, such as `kill leader`.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |letter: char| {
            format!("{}{}", if letter.is_uppercase() { " " } else { "" }, letter.to_lowercase())
        };
        f.write_str(format!("{self:?}").chars().map(word).collect::<String>().trim_start())
    }
}

/// The faults of a run in random order: none is repeated before the round is complete, and a round
/// begins with one fault of each kind.
#[derive(Clone, Debug)]
pub struct Schedule {
    round: Vec<(FaultKind, Fault)>,
    rest: Vec<(FaultKind, Fault)>,
    drawn: Vec<FaultKind>,
}

impl Schedule {
    /// Creates the rounds from the faults of these kinds that are possible.
    pub fn new(kinds: &[FaultKind], is_possible: impl Fn(Fault) -> bool) -> Self {
        let of_kind = Fault::ROUND.iter().filter(|(kind, _)| kinds.contains(kind));
        let all = of_kind.flat_map(|(kind, faults)| faults.iter().map(|&fault| (*kind, fault)));
        let round = all.filter(|&(_, fault)| is_possible(fault)).collect();
        Self { round, rest: Vec::new(), drawn: Vec::new() }
    }

    /// The next fault, if there are any.
    pub fn next(&mut self, rng: &mut Rng) -> Option<Fault> {
        if self.rest.is_empty() {
            self.rest.clone_from(&self.round);
            self.drawn.clear();
        }
        let fresh = |(kind, _): &(FaultKind, Fault)| !self.drawn.contains(kind);
        let mut among: Vec<usize> = (0..self.rest.len()).filter(|&at| fresh(&self.rest[at])).collect();
        if among.is_empty() {
            among = (0..self.rest.len()).collect();
        }
        let (kind, fault) = (!among.is_empty()).then(|| self.rest.swap_remove(rng.pick(&among)))?;
        self.drawn.push(kind);
        Some(fault)
    }

    /// The faults of a round, by kind.
    pub fn kinds(&self) -> BTreeMap<FaultKind, BTreeSet<Fault>> {
        let mut kinds: BTreeMap<FaultKind, BTreeSet<Fault>> = BTreeMap::new();
        for (kind, fault) in &self.round {
            kinds.entry(*kind).or_default().insert(*fault);
        }
        kinds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_fault_is_repeated_before_all_had_their_turn_and_each_kind_comes_first() {
        let mut schedule = Schedule::new(FaultKind::value_variants(), |fault| fault.kind() != FaultKind::Cut);
        let mut rng = Rng::new(1, 1);
        let mut expected: Vec<Fault> = schedule.round.iter().map(|(_, fault)| *fault).collect();
        assert!(expected.len() > 10 && !expected.contains(&Fault::Mute), "{expected:?}");
        let mut first: Vec<Fault> = expected.iter().filter_map(|_| schedule.next(&mut rng)).collect();
        let second: Vec<Fault> = expected.iter().filter_map(|_| schedule.next(&mut rng)).collect();
        assert_ne!(first, second, "the order of each round is its own");
        let kinds = schedule.kinds();
        for (kind, faults) in &kinds {
            let early = first[..kinds.len()].iter().filter(|fault| faults.contains(fault)).count();
            assert_eq!(early, 1, "{kind:?} comes once among the first of {first:?}");
        }
        first.sort_unstable();
        expected.sort_unstable();
        assert_eq!(first, expected);
    }

    #[test]
    fn kinds_are_called_what_they_are_asked_for_by() {
        assert_eq!(
            format!("{}: {}", Fault::FullForLong.kind(), Fault::FullForLong),
            "full-disk: full for long"
        );
    }

    #[test]
    fn a_schedule_without_faults_gives_none() {
        assert_eq!(Schedule::new(&[FaultKind::IdleClients], |_| true).next(&mut Rng::new(1, 1)), None);
    }
}
