//! The guard: a node is known by its disk and its group, not only by its id.
//!
//! # The problem
//!
//! Paxos, Raft and two-phase commit assume that a node remembers what it wrote. A volume that was
//! not mounted, a restored backup or a cloned machine breaks that assumption, and the node cannot
//! see it in its own data. It then votes as if it had promised nothing (Chandra, Griesemer and
//! Redstone, "Paxos Made Live", 2007, section 5.1). Its peers can see it, if they keep notes.
//!
//! # The rules
//!
//! - **A disk has a random number, and so has each *life***, which is one start on that disk. A
//!   node saves both in its [`Ledger`] before it greets anybody.
//! - **Two nodes greet each other first.** A [`Greeting`] has the sender's disk and latest lives,
//!   and its *sighting* of the receiver: the disk, the life and the length of the log that it last
//!   saw there.
//! - **A node takes messages only from a life that continues its sighting**, and only after it has
//!   saved the new sighting.
//! - **A node stops if a sighting of it does not fit its own past**: its disk is empty or an old
//!   copy, or another disk has replaced it. The empty disk waits for that peer at its next start,
//!   and the other two refuse every later start. If the peer may be the one that is wrong, the link
//!   stays closed, and the node stops only when most of the group contradicts it.
//! - **A list of members that never changes is saved**, and compared at each start and greeting.
//! - **Founding can be unanimous.** A node on an empty disk then takes no message until it has met
//!   all members, so one intact member is enough to stop it.
//! - **A machine that mends its own data can take over its id** on an empty or old disk. The disk
//!   gets a higher *generation*, and a node with a lower one stops, unless it reclaims its id. If
//!   two have taken the same generation, the one with the higher disk number takes the next.
//! - **A node notes the length of its own log too**, and refuses to start on a shorter one.
//!
//! # What is guaranteed
//!
//! - A node admits no life that lacks what its saved sighting shows, unless that life has a higher
//!   generation.
//! - After a unanimous founding, no member admits an empty disk in the place of another member.
//! - A node that has been let in, and has kept its disk and its list, stops only if a copy or a
//!   replacement of it has run, or if most of its group has contradicted it in this life.
//!
//! # What is assumed
//!
//! A peer that knows better is up and can be reached. Among peers that never saw what it has lost,
//! an old copy passes. A node remembers 16 lives, and an older sighting is judged by the length of
//! the log alone. Where nodes take over, a foreign disk whose generation is not lower can pass
//! for a replacement. Nodes are not malicious.
//!
//! # What it costs
//!
//! One greeting each way and one write at each end, for each pair of lives that talk to each other.
//! Each message carries its sender's life and the length of its log.
//!
//! # What is left out
//!
//! Sightings do not spread, so each node knows only the peers that it has met. A node that is
//! refused does not recover by itself: how it can return depends on its machine.
//!
//! # Example
//!
//! ```
//! use synod_guard::{Guard, Options, Refusal, Start};
//! use synod_machine::NodeId;
//!
//! let [one, two] = [NodeId(1), NodeId(2)];
//! let empty = |me, random| Guard::new(me, &Options::default(), None, Start::new(0, random, 0));
//! let (mut first, second) = (empty(one, 11)?, empty(two, 22)?);
//! first.meet(two, &second.greeting(one))?;
//!
//! let mut wiped = empty(two, 33)?;
//! assert_eq!(wiped.meet(one, &first.greeting(two)), Err(Refusal::EmptyDisk(one)));
//! # Ok::<(), Refusal>(())
//! ```
#![no_std]

extern crate alloc;

mod ledger;
mod refusal;

use alloc::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;

pub use ledger::{Greeting, Ledger};
pub use refusal::{Conflict, Refusal};

use ledger::{Fit, Identity, Sighting};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("lib.rs");

/// What a node's guard checks besides its disk.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The list of members, if it never changes; `None` for a group whose members can change.
    pub members: Option<BTreeSet<NodeId>>,
    /// Whether a node on an empty disk must meet all `members` before it takes a message.
    pub is_unanimous: bool,
    /// Whether the machine mends a loss of its data, so that an empty or old disk may take over.
    pub takes_over: bool,
    /// Whether this start takes the id back from whichever disk has replaced this one. It needs
    /// `takes_over`, and a peer that has kept its disk.
    pub reclaims: bool,
    /// Deliberate bugs, for tests only.
    #[doc(hidden)]
    pub flaws: Flaws,
}

synod_machine::flaws! {
    /// Known bugs, which tests switch on to show that the checks find them.
    #[doc(hidden)]
    pub struct Flaws {
        /// A node on an empty disk is taken for a new one, and votes as if it had promised nothing.
        empty_disk_votes,
        /// Only the disk is compared, so an old copy of it votes.
        old_copy_votes,
        /// A disk with data is trusted, even if it comes from another group.
        foreign_disk_votes,
        /// A node follows whoever spoke last, so a replaced node serves beside its replacement.
        replaced_node_returns,
        /// A node takes another list of members on its old data.
        any_members,
    }
}

/// The circumstances of a start.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    /// The number of durable records in the log, including forgotten ones.
    records: u64,
    /// The random number of the life that begins.
    life: u64,
    /// The time since 1970. A disk that takes over gets at least this as its generation.
    seconds: u64,
}

impl Start {
    /// A start on a log with this many durable records, including forgotten ones. `life` is random.
    /// `seconds` is the time since 1970, which orders replacements that do not know of each other.
    pub fn new(records: u64, life: u64, seconds: u64) -> Start {
        Start { records, life, seconds }
    }
}

/// The result of a greeting.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Meeting {
    /// The peer's life is admitted once the ledger is saved.
    Accepted,
    /// The peer has lost data or was replaced, which it learns from this node's greeting. An old
    /// greeting that arrives late has this result too.
    Outdated,
    /// The two nodes contradict each other, and their link stays closed.
    Conflict(Conflict),
    /// This node has lost data, and has taken the next generation. It greets the peer again once
    /// the ledger is saved.
    TookOver,
}

/// The guard of one life of a node. Its driver saves [`Guard::unsaved`] after the start and after
/// each meeting, and sends no greeting before the first of these is durable.
///
/// A peer is *accepted*, or *met*, when its greeting fits. Its messages are *admitted* once the
/// ledger with that sighting is saved, and this node is *let in*. A node that began on an empty
/// disk is let in when it has accepted a peer and awaits no other, or if it is the only member. Any
/// other node is let in from its start. Each change raises the ledger's *revision*, by which the
/// guard knows what is saved.
#[derive(Clone, Debug)]
pub struct Guard {
    options: Options,
    start: Start,
    ledger: Ledger,
    /// The revision of the ledger that is durable.
    saved: u64,
    /// The identity that greetings show. It follows the saved ledger, so that no peer sees a new
    /// generation that a crash could undo.
    shown: Identity,
    /// The peers that this life has accepted, each with the revision of the ledger that must be
    /// durable before its messages are admitted.
    met: BTreeMap<NodeId, u64>,
    /// The peers whose links are closed in this life, each with the reason.
    conflicts: BTreeMap<NodeId, Conflict>,
    /// Why this life must stop, once a greeting has shown that it must.
    stopped: Option<Refusal>,
    me: NodeId,
}

impl Guard {
    /// The guard of the node `me`, with the ledger on its disk. A log without a ledger is trusted.
    ///
    /// # Errors
    /// When the ledger has another list of members or a longer log, or an earlier life was refused
    /// for good. An old disk that was refused may still take over.
    pub fn new(
        me: NodeId,
        options: &Options,
        ledger: Option<Ledger>,
        start: Start,
    ) -> Result<Guard, Refusal> {
        let is_empty = start.records == 0;
        // A disk gets the number of its first life. An empty one that may take over begins with the
        // time as its generation, so that it outranks the disks that began earlier.
        let mut ledger = ledger.unwrap_or_else(|| {
            let generation = if options.takes_over && is_empty { start.seconds } else { 0 };
            Ledger::new(Identity::new(start.life, generation), is_empty)
        });
        Guard::check_start(&mut ledger, options, start)?;

        ledger.records = start.records;
        ledger.own.members = options.members.clone().or(ledger.own.members);
        // A node without peers has nobody to let it in.
        if options.members.as_ref().is_some_and(|members| members.len() <= 1) {
            ledger.is_new = false;
        }
        ledger.own.begin(start.life, start.records);
        let saved = ledger.revision;
        ledger.revision += 1;
        let shown = ledger.own.clone();
        Ok(Guard {
            options: options.clone(),
            start,
            ledger,
            saved,
            shown,
            met: BTreeMap::new(),
            conflicts: BTreeMap::new(),
            stopped: None,
            me,
        })
    }

    /// Refuses a start that the ledger rules out: by the refusal of an earlier life, by another
    /// list of members, or by a longer log.
    fn check_start(ledger: &mut Ledger, options: &Options, start: Start) -> Result<(), Refusal> {
        // The refusal of an earlier life is dropped if this life may take over in spite of it.
        match ledger.refusal.take() {
            Some(Refusal::EmptyDisk(_) | Refusal::OldCopy(_)) if options.takes_over => {}
            // The peer that refused the empty disk may be left from an earlier group. So the node
            // starts, and waits to ask that peer again (`awaited`).
            Some(refusal @ Refusal::EmptyDisk(_)) => ledger.refusal = Some(refusal),
            Some(Refusal::Replaced(_)) if options.takes_over && options.reclaims => {}
            Some(refusal) => return Err(refusal),
            None => {}
        }
        if let Some(saved) = &ledger.own.members
            && let Some(given) = &options.members
            && saved != given
            && !ledger.is_new
            && !options.flaws.any_members
        {
            return Err(Refusal::OtherMembers { saved: saved.clone(), given: given.clone() });
        }
        if start.records < ledger.records {
            return Err(Refusal::ShortLog { noted: ledger.records, found: start.records });
        }
        Ok(())
    }

    /// What this node tells `peer` when they meet, so that each can judge the other's disk.
    pub fn greeting(&self, peer: NodeId) -> Greeting {
        Greeting { sender: self.shown.clone(), receiver: self.ledger.peers.get(&peer).copied() }
    }

    /// Judges the greeting of a peer, and notes the result in the ledger.
    ///
    /// # Errors
    /// When this node must stop. The driver saves the ledger first. Every later call fails too.
    pub fn meet(&mut self, peer: NodeId, greeting: &Greeting) -> Result<Meeting, Refusal> {
        if let Some(refusal) = &self.stopped {
            return Err(refusal.clone());
        }
        let meeting = self.judge(peer, greeting);
        if let Err(refusal) = &meeting {
            self.stopped = Some(refusal.clone());
        }
        meeting
    }

    /// Compares in both directions: this node with the peer's sighting of it (`receiver`), and the
    /// peer (`sender`) with this node's sighting of the peer.
    fn judge(&mut self, peer: NodeId, Greeting { sender, receiver }: &Greeting) -> Result<Meeting, Refusal> {
        // This is the sighting that replaces the old one, `seen`, if the peer is accepted.
        let Some(sighting) = sender.sighting() else { return Ok(Meeting::Outdated) };
        let Ledger { own, peers, is_new, .. } = &self.ledger;
        let flaws = self.options.flaws;
        if let Some(own_list) = &own.members
            && let Some(list) = &sender.members
            && own_list != list
            && !flaws.any_members
        {
            return self.conflict(peer, Conflict::Members(list.clone()));
        }
        let seen = peers.get(&peer);
        // The next two are false unless a flaw is switched on.
        let trusts_own = if *is_new { flaws.empty_disk_votes } else { flaws.foreign_disk_votes };
        let trusts_theirs = flaws.foreign_disk_votes || (flaws.empty_disk_votes && sighting.earlier == 0);
        // A `Fit` says how a node relates to a sighting of its id:
        // - `Continues`: it has all that was seen, or has a higher generation.
        // - `Old`: it has the disk that was seen, but not all that was seen on it.
        // - `Replaced`: the disk that was seen has a higher generation than its own.
        // - `Other`: it has another disk of the same generation.
        // Without a sighting, any disk fits.
        let own_fit = receiver.map_or(Fit::Continues, |seen| own.fit(&seen, flaws, trusts_own));
        let peer_fit = seen.map_or(Fit::Continues, |seen| sender.fit(seen, flaws, trusts_theirs));
        // Whether to believe the peer if it reports that this node was replaced. A higher
        // generation alone proves nothing, because all disks of a younger group have one. So this
        // node must know the peer by its present disk, or know no peer at all.
        let is_known = seen.map_or(peers.is_empty(), |seen| seen.disk == sighting.disk);

        match (own_fit, peer_fit) {
            (Fit::Continues, Fit::Continues) => Ok(self.accept(peer, sighting)),
            // That peer stops when it gets this node's greeting, or this greeting is an old one.
            (Fit::Continues, Fit::Old | Fit::Replaced) => Ok(Meeting::Outdated),
            (Fit::Continues, Fit::Other) => self.conflict(peer, Conflict::TheirDisk),
            // From here on, this node's own disk does not fit the peer's sighting. If each of the
            // two knows the other by another disk, they come from two groups.
            (Fit::Other | Fit::Replaced, Fit::Other | Fit::Replaced) => {
                self.conflict(peer, Conflict::OwnDisk)
            }
            _ if self.may_take_over(peer, own_fit, *receiver, is_known) => Ok(self.take_over(*receiver)),
            (_, Fit::Continues) => self.judge_own_disk(peer, own_fit, is_known),
            // The peer does not fit either, so it may be the one that is wrong.
            _ => self.conflict(peer, Conflict::OwnDisk),
        }
    }

    /// Decides what follows if the peer's disk fits, but this node's does not and may not take
    /// over. `is_known` says whether to believe the peer's report of a replacement.
    fn judge_own_disk(&mut self, peer: NodeId, own_fit: Fit, is_known: bool) -> Result<Meeting, Refusal> {
        match own_fit {
            // A copy of this disk has displaced this node. The refusal is `Replaced`, because after
            // `OldCopy` it would take over at its next start, and the two would take turns.
            Fit::Old if self.options.takes_over => self.refuse(Refusal::Replaced(peer)),
            Fit::Old => self.refuse(Refusal::OldCopy(peer)),
            // An empty disk that does not take over has generation 0. So it can look replaced,
            // although it has only lost its data.
            Fit::Other | Fit::Replaced if self.ledger.is_new && !self.options.takes_over => {
                // The next start waits for the peer that the refusal names. If the peer of an
                // earlier refusal is still awaited, it stays the one that is named.
                let earlier_refuser = if self.options.is_unanimous { None } else { self.awaited().next() };
                self.refuse(Refusal::EmptyDisk(earlier_refuser.unwrap_or(peer)))
            }
            Fit::Replaced if is_known => self.refuse(Refusal::Replaced(peer)),
            // The peer may be the one that is wrong.
            _ => self.conflict(peer, Conflict::OwnDisk),
        }
    }

    /// Gives this disk a generation above that of `seen`, a peer's sighting of this node.
    fn take_over(&mut self, seen: Option<Sighting>) -> Meeting {
        let generation = seen.map_or(0, |seen| seen.generation).saturating_add(1);
        self.ledger.own.take_over(self.start.life, generation.max(self.start.seconds));
        self.ledger.revision += 1;
        Meeting::TookOver
    }

    /// Notes the sighting of a peer whose greeting fits. A node on an empty disk is let in as soon
    /// as it awaits no further peer.
    fn accept(&mut self, peer: NodeId, sighting: Sighting) -> Meeting {
        self.conflicts.remove(&peer);
        if self.ledger.peers.get(&peer).is_none_or(|seen| !seen.is_of_life(&sighting)) {
            self.ledger.peers.insert(peer, sighting);
            self.ledger.revision += 1;
            self.met.insert(peer, self.ledger.revision);
        }
        // If there is no entry yet, an earlier life of this node has already saved the sighting.
        self.met.entry(peer).or_insert(self.saved);
        if self.ledger.is_new && self.awaited().next().is_none() {
            self.ledger.is_new = false;
            self.ledger.refusal = None;
            self.ledger.revision += 1;
            // No peer is admitted until this change is saved.
            for revision in self.met.values_mut() {
                *revision = self.ledger.revision;
            }
        }
        Meeting::Accepted
    }

    /// Whether this node takes the next generation, given that its disk does not fit `seen`, the
    /// peer's sighting of it.
    ///
    /// An old copy, an empty disk and a node that reclaims its id have a claim, but only until they
    /// have met this peer. If the peer's sighting changes after that, another node has displaced
    /// this one. It must then yield, unless the other has the same generation and a lower disk
    /// number.
    fn may_take_over(&self, peer: NodeId, fit: Fit, seen: Option<Sighting>, is_known: bool) -> bool {
        let wins_tie = fit == Fit::Other && seen.is_some_and(|seen| seen.disk < self.ledger.own.disk);
        let has_claim = fit == Fit::Old || self.ledger.is_new || (self.options.reclaims && is_known);
        self.options.takes_over && (wins_tie || (has_claim && !self.has_met(peer)))
    }

    /// Stops this node, and puts the refusal into the ledger, since the peer that knows better may
    /// be down at the next start.
    fn refuse(&mut self, refusal: Refusal) -> Result<Meeting, Refusal> {
        self.ledger.refusal = Some(refusal.clone());
        self.ledger.revision += 1;
        Err(refusal)
    }

    /// Keeps the link to a peer closed. Fails if this node is more likely to be wrong than its
    /// peers. That refusal is not saved, so the next start tries again.
    fn conflict(&mut self, peer: NodeId, conflict: Conflict) -> Result<Meeting, Refusal> {
        // Strangers with lists of their own have no say about this group.
        if self.ledger.own.members.as_ref().is_some_and(|members| !members.contains(&peer)) {
            return Ok(Meeting::Conflict(conflict));
        }
        self.conflicts.insert(peer, conflict.clone());
        // The group is made up of the listed members, the peers that were ever accepted, and those
        // in a conflict. All conflicts count against this node, except those about a peer's disk.
        let listed = self.ledger.own.members.iter().flatten();
        let group: BTreeSet<_> =
            listed.chain(self.ledger.peers.keys()).chain(self.conflicts.keys()).collect();
        let others = group.into_iter().filter(|node| **node != self.me).count();
        let against = self.conflicts.values().filter(|conflict| **conflict != Conflict::TheirDisk).count();
        // The peers against this node must be a majority of the whole group, which includes it.
        let is_outvoted = against * 2 > others + 1;
        // A node without a past has no reason to trust its own settings more than those of a peer.
        let has_no_past = self.ledger.is_new && self.ledger.peers.is_empty();
        if is_outvoted || has_no_past {
            return Err(Refusal::Conflict(peer, conflict));
        }
        Ok(Meeting::Conflict(conflict))
    }

    /// Whether this life has accepted a greeting of the peer.
    pub fn has_met(&self, peer: NodeId) -> bool {
        self.met.contains_key(&peer)
    }

    /// Whether to take a message from this life of a peer.
    pub fn admits(&self, peer: NodeId, life: u64) -> bool {
        let is_saved = self.met.get(&peer).is_some_and(|revision| *revision <= self.saved);
        let is_let_in = !self.ledger.is_new && self.stopped.is_none();
        is_saved && is_let_in && self.ledger.peers.get(&peer).is_some_and(|seen| seen.life == life)
    }

    /// Notes the number of durable records that an admitted message states for its sender.
    pub fn observe(&mut self, peer: NodeId, records: u64) {
        // The admitted life is still running, so a conflict under its id came from another node.
        self.conflicts.remove(&peer);
        if let Some(seen) = self.ledger.peers.get_mut(&peer).filter(|seen| seen.records < records) {
            seen.records = records;
            self.ledger.revision += 1;
        }
    }

    /// Notes the number of this node's durable records.
    pub fn observe_own(&mut self, records: u64) {
        if self.ledger.records < records {
            self.ledger.records = records;
            self.ledger.revision += 1;
        }
    }

    /// The ledger, if it has changed since it was last saved. If only a number of records has
    /// changed, the driver may put the save off for some seconds.
    pub fn unsaved(&self) -> Option<&Ledger> {
        (self.ledger.revision > self.saved).then_some(&self.ledger)
    }

    /// Notes that this ledger is durable.
    pub fn saved(&mut self, ledger: &Ledger) {
        if ledger.revision > self.saved {
            self.saved = ledger.revision;
            self.shown = ledger.own.clone();
        }
    }

    /// The peers that a node on an empty disk still waits for: all members if the founding is
    /// unanimous, and otherwise the one that has refused an earlier life. A node that must stop
    /// waits for none.
    pub fn awaited(&self) -> impl Iterator<Item = NodeId> {
        let Ledger { is_new, peers, refusal, .. } = &self.ledger;
        let options = &self.options;
        let members = options.members.as_ref();
        // The peer that has refused an earlier life. It is not awaited if it is not on the list.
        let refuser = match refusal {
            Some(Refusal::EmptyDisk(peer)) if !options.is_unanimous => Some(peer),
            _ => None,
        };
        let refuser = refuser.filter(|peer| members.is_none_or(|members| members.contains(peer)));
        let waits = *is_new && self.stopped.is_none() && !options.flaws.empty_disk_votes;
        let founders = if options.is_unanimous { members } else { None };
        let all = founders.into_iter().flatten().chain(refuser).copied();
        all.filter(move |node| waits && *node != self.me && !peers.contains_key(node))
    }
}
