//! The faults that can be injected, and their order.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;

use super::rng::Rng;

/// A kind of faults, as selected on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum FaultKind {
    /// Kill processes: one, the leader, two at once, all; ask some to end by SIGTERM
    Kill,
    /// Let a process stand still for a while
    Pause,
    /// Cut the network between members (with --partitions)
    Cut,
    /// Fill a member's disk: for moments, for long, or nearly, so that it fills by itself (needs
    /// root)
    FullDisk,
    /// Let a member's disk fail: its file system becomes read-only (needs root), or its files may
    /// not grow
    FailingDisk,
    /// Let a member's disk stand still, for seconds or again and again (needs root)
    SlowDisk,
    /// Take away the files that a member could still open
    FewFiles,
    /// More than a thousand clients a member that hold a connection and ask for nothing
    IdleClients,
    /// Clients that cancel what they have begun, read a part of a large answer, or leave without a
    /// word
    RudeClients,
    /// A proxy before each client port and one peer port, which cuts, delays and gathers what it
    /// passes on
    Proxy,
    /// Destroy a member's data, and replace the member while the others serve
    LostDisk,
    /// Remove members that are well, the leader too, have others join, and move some
    Members,
    /// Destroy the data of a majority, and go on with `--force-new-cluster`
    LostMajority,
    /// Kill all members, and start one of them alone for a while
    Outage,
    /// Kill all members, and start one on an empty disk while the other with all writes is down
    WipedDisk,
    /// Copy a member's directory, stopped or frozen, and put the copy back at once or later
    OldCopy,
    /// Remove a file of a member's store, flip a bit in a small one, or add a foreign one
    DamagedStore,
    /// Replace all members in turn
    RollingReplacement,
    /// Restore the cluster from a snapshot, while an old member runs or turns up again
    Restore,
    /// Let users count: clients log in, one may not touch most keys, and one without a login gets
    /// nothing (in a third of the runs where nobody asks for it)
    Users,
}

impl FaultKind {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Cut => "cut",
            Self::FullDisk => "full-disk",
            Self::FailingDisk => "failing-disk",
            Self::SlowDisk => "slow-disk",
            Self::FewFiles => "few-files",
            Self::IdleClients => "idle-clients",
            Self::RudeClients => "rude-clients",
            Self::Proxy => "proxy",
            Self::LostDisk => "lost-disk",
            Self::Members => "members",
            Self::LostMajority => "lost-majority",
            Self::Outage => "outage",
            Self::WipedDisk => "wiped-disk",
            Self::OldCopy => "old-copy",
            Self::DamagedStore => "damaged-store",
            Self::RollingReplacement => "rolling-replacement",
            Self::Restore => "restore",
            Self::Users => "users",
        }
    }

    /// Whether it takes too long for a short run.
    pub fn is_slow(self) -> bool {
        self.needs_synod() || matches!(self, Self::Members | Self::LostMajority | Self::RollingReplacement)
    }

    /// Whether it relies on Synod's files, commands or promises.
    pub fn needs_synod(self) -> bool {
        matches!(self, Self::Outage | Self::WipedDisk | Self::OldCopy | Self::DamagedStore | Self::Restore)
    }

    /// Whether members need disks of their own for it.
    pub fn needs_disk(self) -> bool {
        matches!(self, Self::FullDisk | Self::FailingDisk | Self::SlowDisk)
    }
}

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Kills a process.
    KillOne,
    /// Kills the leader's process.
    KillLeader,
    /// Kills a majority at once.
    KillTwo,
    /// Kills all processes at once.
    KillAll,
    /// Sends SIGTERM to a process.
    Terminate,
    /// Pauses a process.
    PauseOne,
    /// Pauses the leader's process.
    PauseLeader,
    /// Cuts a member off from everybody.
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
}

impl Fault {
    /// The faults of one round, by kind. A fault that is listed twice comes earlier and more often.
    const ROUND: &[(FaultKind, &[Fault])] = &[
        (
            FaultKind::Kill,
            &[
                Self::KillOne,
                Self::KillLeader,
                Self::KillLeader,
                Self::KillTwo,
                Self::KillAll,
                Self::Terminate,
            ],
        ),
        (FaultKind::Pause, &[Self::PauseOne, Self::PauseLeader]),
        (FaultKind::Cut, &[Self::Isolate, Self::IsolateFromMembers, Self::Mute, Self::Deafen, Self::PartTwo]),
        (FaultKind::FullDisk, &[Self::FullForMoments, Self::FullForLong, Self::FillsByItself]),
        (FaultKind::FailingDisk, &[Self::ReadOnly, Self::RefusedWrites]),
        (FaultKind::SlowDisk, &[Self::StandsStill, Self::Stutters]),
        (FaultKind::FewFiles, &[Self::FewFiles]),
        (FaultKind::LostDisk, &[Self::ReplaceByVoter, Self::ReplaceByLearner]),
        (FaultKind::Members, &[Self::RemoveFollower, Self::RemoveLeader, Self::Move]),
        (FaultKind::RollingReplacement, &[Self::ReplaceAll]),
        (FaultKind::Outage, &[Self::StartAlone]),
        (FaultKind::WipedDisk, &[Self::WipeAfterOutage]),
        (FaultKind::OldCopy, &[Self::StoppedCopy, Self::FrozenCopy, Self::LatestCopy]),
        (FaultKind::DamagedStore, &[Self::MissingFile, Self::MissingFile, Self::FlippedBit, Self::Leftover]),
    ];

    /// Whether members need disks of their own for it.
    pub fn needs_disk(self) -> bool {
        matches!(
            self,
            Self::FullForMoments
                | Self::FullForLong
                | Self::FillsByItself
                | Self::ReadOnly
                | Self::StandsStill
                | Self::Stutters
        )
    }

    pub fn is_cut(self) -> bool {
        matches!(self, Self::Isolate | Self::IsolateFromMembers | Self::Mute | Self::Deafen | Self::PartTwo)
    }

    /// Whether it changes the members.
    pub fn is_change(self) -> bool {
        matches!(
            self,
            Self::ReplaceByVoter
                | Self::ReplaceByLearner
                | Self::RemoveFollower
                | Self::RemoveLeader
                | Self::Move
                | Self::ReplaceAll
        )
    }

    pub fn is_copy(self) -> bool {
        matches!(self, Self::StoppedCopy | Self::FrozenCopy | Self::LatestCopy)
    }

    pub fn is_damage(self) -> bool {
        matches!(self, Self::MissingFile | Self::FlippedBit | Self::Leftover)
    }

    /// Whether all members must serve when it begins.
    pub fn needs_all_members(self) -> bool {
        self.is_change()
            || self.is_copy()
            || self.is_damage()
            || matches!(self, Self::StartAlone | Self::WipeAfterOutage)
    }

    /// Whether it shows its effect late.
    pub fn is_long(self) -> bool {
        matches!(self, Self::FullForLong | Self::FillsByItself | Self::ReadOnly | Self::RefusedWrites)
    }

    /// Its name in the output.
    pub fn name(self) -> &'static str {
        match self {
            Self::KillOne => "kill one",
            Self::KillLeader => "kill the leader",
            Self::KillTwo => "kill two",
            Self::KillAll => "kill all",
            Self::Terminate => "ask to end",
            Self::PauseOne => "pause one",
            Self::PauseLeader => "pause the leader",
            Self::Isolate => "isolate",
            Self::IsolateFromMembers => "isolate from members",
            Self::Mute => "mute",
            Self::Deafen => "deafen",
            Self::PartTwo => "part two",
            Self::FullForMoments => "disk full for moments",
            Self::FullForLong => "disk full for long",
            Self::FillsByItself => "disk fills by itself",
            Self::ReadOnly => "file system read-only",
            Self::RefusedWrites => "files may not grow",
            Self::StandsStill => "disk stands still",
            Self::Stutters => "disk stutters",
            Self::FewFiles => "no file can be opened",
            Self::ReplaceByVoter => "replace a lost disk by a voter",
            Self::ReplaceByLearner => "by a learner",
            Self::RemoveFollower => "remove a follower",
            Self::RemoveLeader => "remove the leader",
            Self::Move => "move",
            Self::ReplaceAll => "replace all in turn",
            Self::StartAlone => "kill all, start one alone",
            Self::WipeAfterOutage => "kill all, wipe one",
            Self::StoppedCopy => "older copy of a stopped member",
            Self::FrozenCopy => "older copy of a frozen member",
            Self::LatestCopy => "latest copy",
            Self::MissingFile => "missing file",
            Self::FlippedBit => "flipped bit",
            Self::Leftover => "leftover",
        }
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
        let mut schedule = Schedule::new(FaultKind::value_variants(), |fault| !fault.is_cut());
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
        for kind in FaultKind::value_variants() {
            assert_eq!(FaultKind::from_str(kind.name(), false), Ok(*kind));
        }
    }

    #[test]
    fn a_schedule_without_faults_gives_none() {
        assert_eq!(Schedule::new(&[FaultKind::IdleClients], |_| true).next(&mut Rng::new(1, 1)), None);
    }
}
