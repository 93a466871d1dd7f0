//! The disks of a node. They are all kept in one log, so that simulated and live runs can change a
//! disk with nothing but a restart.

use serde::{Deserialize, Serialize};
use synod_guard::{Guard, Ledger, Options, Start};
use synod_machine::{NodeId, words};
use synod_protocols::consensus::paxos;

/// What a node starts with.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Mount {
    Own,
    /// Its own disk, of which a copy is put aside.
    Copied,
    /// A new disk that takes over, with the votes mended. The disk before it is put aside.
    Replacement,
    Empty,
    Old,
    Foreign,
    Replaced,
    /// Its own disk, with itself as the only member.
    OtherList,
}

impl Mount {
    /// The values of the option `disk`.
    pub const OPTIONS: [(&str, Mount); 6] = [
        ("own", Mount::Own),
        ("empty", Mount::Empty),
        ("old", Mount::Old),
        ("foreign", Mount::Foreign),
        ("replaced", Mount::Replaced),
        ("members", Mount::OtherList),
    ];

    pub fn is_wrong(self) -> bool {
        !matches!(self, Mount::Own | Mount::Copied | Mount::Replacement)
    }

    /// The start that must come before this one, to put a disk aside.
    pub fn preparation(self) -> Option<Mount> {
        match self {
            Mount::Old => Some(Mount::Copied),
            Mount::Replaced => Some(Mount::Replacement),
            _ => None,
        }
    }
}

/// A record of the log.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write {
    /// The following records belong to this disk.
    Mount(Mount),
    Ledger(Ledger),
    Paxos(paxos::Write<u64>),
    /// All peers have admitted this life.
    Known,
}

#[derive(Clone, Default)]
pub struct Disk {
    pub ledger: Option<Ledger>,
    pub votes: Vec<paxos::Write<u64>>,
    /// The length of the log, as the guard counts it.
    pub records: u64,
}

#[derive(Default)]
pub struct Disks {
    own: Disk,
    aside: Option<Disk>,
    is_on_wrong: bool,
    /// Whether all peers have met the node's own disk since the other one was put aside.
    is_known: bool,
}

impl Disks {
    pub fn read(log: Vec<Write>) -> Disks {
        let mut disks = Disks::default();
        log.into_iter().for_each(|write| disks.apply(write));
        disks
    }

    /// Chooses the disk of a start, and returns its content. A `fault` strikes only when the peers
    /// know better, as the guard assumes. The start after it has the right disk again.
    pub fn mount(mut self, fault: Mount, foreign: impl FnOnce() -> Disk) -> (Mount, Disk) {
        let mount = match fault.preparation() {
            _ if self.is_on_wrong || !self.is_known => Mount::Own,
            Some(preparation) if self.aside.is_none() => preparation,
            _ => fault,
        };
        self.apply(Write::Mount(mount));
        let disk = match mount {
            Mount::Empty => Disk::default(),
            Mount::Foreign => foreign(),
            Mount::Old | Mount::Replaced => self.aside.expect("a disk was put aside"),
            Mount::Own | Mount::Copied | Mount::Replacement | Mount::OtherList => self.own,
        };
        (mount, disk)
    }

    fn apply(&mut self, write: Write) {
        match write {
            Write::Mount(mount) => {
                self.is_on_wrong = mount.is_wrong();
                if matches!(mount, Mount::Copied | Mount::Replacement) {
                    (self.aside, self.is_known) = (Some(self.own.clone()), false);
                }
                if mount == Mount::Replacement {
                    (self.own.ledger, self.own.records) = (None, 0);
                }
            }
            _ if self.is_on_wrong => {}
            Write::Ledger(ledger) => self.own.ledger = Some(ledger),
            Write::Paxos(vote) => {
                self.own.votes.push(vote);
                self.own.records += 1;
            }
            Write::Known => self.is_known = true,
        }
    }
}

impl Disk {
    /// The disk of the node `me` in another group with the same options.
    pub fn foreign(me: NodeId, options: &Options, mut random: impl FnMut() -> u64) -> Disk {
        let mut found = |node| {
            Guard::new(node, options, None, Start::new(0, random(), 0)).expect("an empty disk can start")
        };
        let mut guard = found(me);
        for &peer in options.members.iter().flatten().filter(|peer| **peer != me) {
            guard.meet(peer, &found(peer).greeting(me)).expect("founders accept each other");
        }
        let attempt = paxos::Write::Attempted(paxos::Ballot { round: 1, proposer: me });
        Disk { ledger: guard.unsaved().cloned(), votes: vec![attempt], records: 1 }
    }
}

words! {
    Mount {
        Self::Own | Self::Copied => "its own disk";
        Self::Replacement => "a replacement";
        Self::Empty => "an empty disk";
        Self::Old => "an old copy";
        Self::Foreign => "a foreign disk";
        Self::Replaced => "the replaced disk";
        Self::OtherList => "another list";
    }
    Write {
        Self::Mount(mount) => "start with {mount:?}";
        Self::Ledger(_) => "ledger";
        Self::Paxos(write) => "{write:?}";
        Self::Known => "known to all";
    }
}
