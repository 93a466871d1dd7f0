//! SWIM with Lifeguard: failure detection and membership for groups of any size, with one ping per
//! member and period.
//!
//! # The problem
//!
//! If all `n` members send heartbeats to each other, that costs `n²` messages. If one member
//! watches all others, it is a single point of failure. In SWIM each member probes *one* other per
//! period, and news about failures spreads like a rumour with the messages of the probes (Das,
//! Gupta and Motivala, "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership
//! Protocol", 2002: *the paper*). So the load per member, the time to detect a failure and the rate
//! of false alarms do not grow with the group. The weakness of SWIM is that a slow member believes
//! that the others have failed. Lifeguard corrects this (Dadgar, Phillips and Currey, "Lifeguard:
//! Local Health Awareness for More Accurate Failure Detection", 2018).
//!
//! # The rules, and where they are
//!
//! - **Probe**: ping one member. If it does not answer in time, ask `k` others to ping it. If there
//!   is no answer by the end of the period, suspect it (paper, section 3.1): `probe.rs`. All
//!   members are probed once in a random order, then again in another order (4.3):
//!   `permutation.rs`.
//! - **Spread**: each message carries the rumours that were sent least often, and each member sends
//!   a rumour `lambda · log n` times (4.1, 4.4): `rumours.rs`.
//! - **Suspect first**: a suspect remains a member until its timeout, and can refute the suspicion
//!   (4.2): `suspicion.rs`, `membership.rs`.
//! - **Incarnations**: only a member itself raises its incarnation. Of two claims the one about the
//!   higher incarnation counts. Within an incarnation the order is Alive < Suspect < Failed < Left
//!   (4.2): `membership.rs`. Incarnations are reserved on disk before they are used, so that none
//!   is used again after a restart.
//! - **Lifeguard**: a member with signs that it is slow itself waits longer for answers
//!   (LHA-Probe): [`LocalHealth`]. A suspicion that no other member shares lasts longer
//!   (LHA-Suspicion): `suspicion.rs`. A ping to a suspect carries the suspicion (Buddy System):
//!   `probe.rs`. Each part can be switched off in [`Lifeguard`].
//! - **Compare tables**: members exchange their whole tables when they join, and from time to time,
//!   also with failed members and with a stranger that pings them. This repairs lost rumours and
//!   reunites a group after a partition. A member that **leaves** announces it: `sync.rs`.
//!
//! `table.rs` is the list of members, `invariants.rs` the properties that must hold, `cost.rs` the
//! formulas.
//!
//! # What is guaranteed
//!
//! *Strong completeness*: every member that stays up and connected eventually considers a crashed
//! member failed. With round-robin order each member pings it within `2n - 1` periods, and the
//! first one does after e/(e-1) = 1.58 periods on average. *Eventual accuracy*: once messages
//! arrive in time, all members consider each other alive, whatever was claimed before. Only a
//! member itself uses its incarnations, and each stands for one value of its metadata. What a
//! member knows of another is only replaced by what overrides it. A member that announced its leave
//! is reported as left, not as failed.
//!
//! No failure detector is accurate *at every moment* in an asynchronous network. A live member may
//! be suspected and even considered failed, more often with shorter timeouts.
//!
//! # What is assumed
//!
//! Messages may be lost, delayed, duplicated and reordered at any rate. Clocks may drift as long as
//! timeouts are still meaningful. The reserved incarnation is on stable storage. Without it a
//! restarted member could announce something else under an old incarnation, and members would
//! disagree for ever. A member that draws a new id at each start needs no storage. Nodes are not
//! malicious.
//!
//! # What it costs
//!
//! Per member and period: one ping and one ack sent, and as many received, whatever `n` is. A probe
//! without an answer costs up to `k` requests, `k` pings and their answers more. A rumour reaches
//! all members in O(log n) periods. One write per [`Config::reservation`] incarnations. A step
//! takes O(log n) time; comparing tables takes O(n) per interval and member.
//!
//! # Where this differs from the papers, and why
//!
//! - *A failed member can return.* In the paper a failure overrides every incarnation, and the
//!   member returns under a new name. Here a higher incarnation brings it back, since an id belongs
//!   to a disk.
//! - *The probe order is a keyed permutation*, not a shuffled list, because 10,000 members would
//!   keep 10,000 lists of 10,000 entries. A member that joins is probed from the next pass on, and
//!   the bound of `2n - 1` periods holds for it from then on. The paper inserts it at a random
//!   position.
//! - *Gossip besides probes* and *table comparison* are not in the paper. The implementation that
//!   Lifeguard was measured in has both. They can be switched off.
//! - *The answer to a ping of a failed or departed member carries that claim*, or it would never
//!   learn that it must refute this.
//! - *A failure that is only known from another member's table raises a suspicion*: the table may
//!   be old, and the member gets a chance to refute.
//! - *Local health lengthens only periods without an answer.* Lifeguard's text lengthens all. The
//!   implementation that it was measured in goes on at the usual pace after an answer. So does this
//!   one, and has the measured false positives with short timeouts, too.
//! - A failed probe counts once against the health of the prober, and once more for each helper
//!   that did not answer, as in Lifeguard's text.
//!
//! # What is left out
//!
//! Encryption and keys, protocol versions, addresses (they are metadata here), fallback pings over
//! another transport, network coordinates and user events.
//!
//! # Example
//!
//! Two members. The first probes the second, which answers.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//! use synod_machine::NodeId;
//! use synod_protocols::failure::swim::*;
//!
//! let nodes = [NodeId(1), NodeId(2)];
//! let everybody: Arc<[Member]> = nodes.map(Member::new).into();
//! let mut group = synod_sim::manual::Cluster::new();
//! for node in nodes {
//!     group.start(node, Swim::new(node, Config::default(), Table::new(everybody.clone()), vec![]));
//! }
//! group.run(Duration::from_secs(5), |_| {});
//! let known = group.machine(nodes[0]).and_then(|one| one.table().get(nodes[1]));
//! assert_eq!(known.map(|member| member.state), Some(State::Alive));
//! ```

mod config;
pub mod cost;
mod describe;
pub mod invariants;
mod membership;
mod permutation;
mod probe;
mod rumours;
mod suspicion;
mod sync;
mod table;
mod types;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, Ticket, View,
};

use crate::pictures;

#[doc(hidden)]
pub use config::Flaws;
pub use config::{Config, Gossip, Lifeguard, ProbeOrder};
pub use describe::Setup;
pub use rumours::Rumours;
pub use suspicion::Suspicion;
pub use synod_estimators::local_health::LocalHealth;
pub use table::Table;
pub use types::*;

use permutation::Permutation;
use probe::{IndirectPing, Probe};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// One member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Swim {
    me: NodeId,
    config: Config,
    /// The members that it asks for their tables when it starts, until any member has sent one.
    seeds: Vec<NodeId>,
    phase: Phase,
    table: Table,
    /// The last announced incarnation.
    incarnation: Incarnation,
    metadata: Bytes,
    reserve: Reserve,
    /// The slots of the table that are still to be probed in the current pass.
    order: Permutation,
    /// The probe of the current period; `None` if there is no member to probe.
    probe: Option<Probe>,
    /// The number of the last ping, whether it was for an own probe or on behalf of another member.
    probes: u64,
    /// The pings on behalf of other members that await an answer, by their number.
    relays: BTreeMap<u64, IndirectPing>,
    /// The running timeout of each suspect.
    suspicions: BTreeMap<NodeId, Suspicion>,
    rumours: Rumours,
    /// Whether the timer of the next round of gossip is armed.
    gossiping: bool,
    /// Whether no other member has sent its table yet.
    alone: bool,
    /// Whether the table was sent to a stranger in this period.
    has_met: bool,
    health: LocalHealth,
}

/// The incarnations that are reserved on disk, and so may be announced without another write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Reserve {
    /// The highest one that may be used now.
    upto: Incarnation,
    pending: Option<Reservation>,
    /// An incarnation above `upto` that is to be announced as soon as it is reserved.
    wanted: Option<Incarnation>,
}

/// A write that is not durable yet, and the highest incarnation that it allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Reservation {
    ticket: Ticket,
    upto: Incarnation,
}

type Fx<'a> = Effects<'a, Swim>;

impl Swim {
    /// The member `me`, which knows those in `table` and asks `seeds` for others.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, config: Config, table: Table, seeds: Vec<NodeId>) -> Self {
        if let Err(sentence) = config.validate() {
            panic!("{sentence}");
        }
        let health = LocalHealth::new(if config.lifeguard.probe { config.health_max } else { 0 });
        Swim {
            me,
            config,
            seeds,
            phase: Phase::Starting,
            table,
            incarnation: Incarnation::default(),
            metadata: Bytes::new(),
            reserve: Reserve::default(),
            order: Permutation::default(),
            probe: None,
            probes: 0,
            relays: BTreeMap::new(),
            suspicions: BTreeMap::new(),
            rumours: Rumours::default(),
            gossiping: false,
            alone: true,
            has_met: false,
            health,
        }
    }

    /// The member `me` with the default options, which knows nobody. It compares tables with each
    /// stranger that pings it, or that its driver reports by `Input::Link`.
    pub fn unacquainted(me: NodeId) -> Self {
        Swim::new(me, Config::default(), Table::new([].into()), Vec::new())
    }

    /// Sets the metadata that the member announces first.
    #[must_use]
    pub fn with_metadata(mut self, metadata: Bytes) -> Self {
        self.metadata = metadata;
        self
    }

    /// This node.
    pub fn id(&self) -> NodeId {
        self.me
    }

    /// Options and limits.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The phase of this member.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// The last incarnation that it announced.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The highest incarnation that it may announce without another write.
    pub fn reserved(&self) -> Incarnation {
        self.reserve.upto
    }

    /// Its own metadata.
    pub fn metadata(&self) -> &Bytes {
        &self.metadata
    }

    /// All known members.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Its local health.
    pub fn health(&self) -> LocalHealth {
        self.health
    }

    /// The suspicions that have not ended.
    pub fn suspicions(&self) -> &BTreeMap<NodeId, Suspicion> {
        &self.suspicions
    }

    /// The rumours that it still spreads.
    pub fn rumours(&self) -> &Rumours {
        &self.rumours
    }

    /// The member that it probes in this period, and whether that has answered.
    pub fn probing(&self) -> Option<(NodeId, bool)> {
        self.probe.as_ref().map(|probe| (probe.target, probe.answered))
    }

    /// Number of present members, at least 1.
    fn present(&self) -> usize {
        self.table.present().max(1)
    }

    /// A random present member, except this one and those in `except`. `label` names the choice for
    /// the driver.
    fn choose_member(&self, label: &'static str, except: &[NodeId], fx: &mut Fx) -> Option<NodeId> {
        let slots = self.table.slots();
        if slots == 0 {
            return None;
        }
        let start = fx.choose(label, slots);
        self.table.find_from(start, |member| {
            member.state.is_present() && member.node != self.me && !except.contains(&member.node)
        })
    }

    /// Up to `count` different random members, as `choose_member`.
    fn choose_members(&self, label: &'static str, count: u32, except: &[NodeId], fx: &mut Fx) -> Vec<NodeId> {
        let mut taken = except.to_vec();
        for _ in 0..count {
            match self.choose_member(label, &taken, fx) {
                Some(node) => taken.push(node),
                None => break,
            }
        }
        taken.split_off(except.len())
    }

    fn start(&mut self, saved: &[Write], fx: &mut Fx) {
        // An earlier life may have used every incarnation that it reserved, so this one begins
        // above them all.
        let before = saved.iter().map(|Write::Reserve(upto)| *upto).max().unwrap_or_default();
        let before = if self.config.flaws.forgetful_incarnation { Incarnation::default() } else { before };
        // Pings are numbered from a random start, because answers to pings before a restart may
        // still arrive. The shift leaves room to count up.
        self.probes = fx.entropy() >> 1;
        self.reserve.upto = before;
        self.raise_incarnation(before.next(), fx);
    }

    /// Starts to probe, now that the first incarnation is durable.
    fn start_probing(&mut self, fx: &mut Fx) {
        self.phase = Phase::Member;
        fx.arm(Timer::Period, Duration::ZERO..=self.config.period);
        if !self.seeds.is_empty() || self.config.sync_interval.is_some() {
            fx.arm(Timer::Sync, Duration::ZERO..=self.config.timeout);
        }
    }
}

impl Machine for Swim {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::failure::SWIM;
    const SENTENCES: &'static [Sentence] = pictures::failure::SWIM_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        if self.phase == Phase::Left {
            self.answer_after_leaving(input, fx);
            return;
        }
        match input {
            Input::Start { saved } => self.start(&saved, fx),
            Input::Durable(ticket) => self.on_durable(ticket, fx),
            Input::Receive { from, message } if from != self.me => self.receive(from, message, cx, fx),
            Input::Fire(timer) => self.fire(timer, cx, fx),
            Input::Command { id, command } => self.command(id, command, fx),
            // A member without seeds learns of others from its driver, which reports connections.
            Input::Link { peer, up: true } if self.seeds.is_empty() => self.meet(peer, fx),
            // Otherwise connections do not matter: pings may be datagrams.
            Input::Receive { .. } | Input::Link { .. } => {}
            Input::Done(done) => match done {},
        }
    }

    fn inspect(&self, view: &mut View) {
        /// The largest group in which the pictures get the state of every member. In a larger one
        /// they get only the listed members, which are not alive.
        const BELIEFS_MAX: usize = 8;

        view.text("phase", alloc::format!("{:?}", self.phase).to_lowercase());
        view.show("incarnation", self.incarnation.0);
        view.show("present", self.table.present());

        let belief = |member: &Member| (member.node, alloc::format!("{:?}", member.state));
        // The counts spare a large group the walk through its table.
        let is_calm = self.table.present() == self.table.known() && self.suspicions.is_empty();
        let mut listed = Vec::new();
        if !is_calm {
            let not_alive = self.table.members().filter(|member| member.state != State::Alive);
            listed = not_alive.map(belief).take(LISTED_MAX).collect();
        }
        view.pairs("not alive", listed.iter().cloned());
        view.list("probing", self.probe.as_ref().map(|probe| probe.target));
        view.list("suspicions", self.suspicions.keys().take(LISTED_MAX));
        view.show("rumours", self.rumours.len());
        view.show("local health", self.health.score());
        // Entries whose names begin with `_` are only for `pictures/failure.rs`.
        if self.config.flaws.refute_without_incarnation {
            view.text("_bug", "no-incarnations");
        }

        let beliefs = if self.table.known() <= BELIEFS_MAX {
            self.table.members().map(belief).collect()
        } else {
            listed
        };
        let beliefs = beliefs.into_iter().filter(|(node, _)| *node != self.me);
        view.pairs("_beliefs", beliefs.map(|(node, state)| (alloc::format!("about/{node}"), state)));
    }

    fn is_routine_message(message: &Message) -> bool {
        match message {
            Message::Ping { rumours, .. } | Message::Ack { rumours, .. } => {
                rumours.iter().all(|rumour| matches!(rumour.claim, Claim::Alive { .. }))
            }
            Message::Sync { .. } => true,
            _ => false,
        }
    }
}

/// The most members in a list that `inspect` shows.
const LISTED_MAX: usize = 16;

impl Swim {
    fn receive(&mut self, from: NodeId, message: Message, cx: &Context<'_>, fx: &mut Fx) {
        match message {
            Message::Ping { probe, rumours } => {
                self.on_rumours(rumours, cx, fx);
                self.meet(from, fx);
                let rumours = self.rumours_for(from);
                fx.send(from, Message::Ack { probe, rumours });
            }
            Message::PingRequest { probe, target, patience, rumours } => {
                self.on_rumours(rumours, cx, fx);
                self.on_ping_request(from, probe, target, patience, fx);
            }
            Message::Ack { probe, rumours } => {
                self.on_rumours(rumours, cx, fx);
                self.on_ack(probe, cx, fx);
            }
            Message::Nack { probe } => self.on_nack(from, probe),
            Message::Gossip { rumours } => self.on_rumours(rumours, cx, fx),
            Message::Sync { members, reply } => self.on_sync(from, members, reply, cx, fx),
        }
    }

    fn fire(&mut self, timer: Timer, cx: &Context<'_>, fx: &mut Fx) {
        match timer {
            Timer::Period => {
                self.has_met = false;
                self.begin_period(cx, fx);
            }
            Timer::Direct => self.send_ping_requests(fx),
            Timer::Nack(relay) => self.on_nack_timer(relay, fx),
            Timer::Suspicion(node) => self.claim_failed(node, cx, fx),
            Timer::Gossip => self.gossip(fx),
            Timer::Sync => self.start_sync(fx),
            Timer::Forget(node) => self.forget(node),
            Timer::Leave => self.finish_leave(fx),
        }
    }

    fn command(&mut self, id: RequestId, command: Command, fx: &mut Fx) {
        match command {
            Command::Members => fx.reply(id, Reply::Members(self.members())),
            Command::SetMetadata(metadata) if metadata.len() > self.config.metadata_bytes_max => {
                fx.reply(id, Reply::Refused(Refusal::MetadataTooLong));
            }
            Command::SetMetadata(_) | Command::Leave if self.phase == Phase::Starting => {
                fx.reply(id, Reply::Refused(Refusal::NotReady));
            }
            Command::SetMetadata(metadata) if self.phase == Phase::Member => {
                self.metadata = metadata;
                let announced = self.raise_incarnation(self.incarnation.next(), fx);
                fx.reply(id, Reply::Announced(announced));
            }
            Command::Leave if self.phase == Phase::Member => self.leave(id, fx),
            Command::SetMetadata(_) | Command::Leave => fx.reply(id, Reply::Refused(Refusal::Leaving)),
        }
    }

    fn answer_after_leaving(&mut self, input: Input<Self>, fx: &mut Fx) {
        if let Input::Command { id, command } = input {
            match command {
                Command::Members => fx.reply(id, Reply::Members(self.members())),
                Command::SetMetadata(_) | Command::Leave => {
                    fx.reply(id, Reply::Refused(Refusal::Leaving));
                }
            }
        }
    }

    fn members(&self) -> Vec<Member> {
        let mut members: Vec<Member> = self.table.members().cloned().collect();
        members.sort_by_key(|member| member.node);
        members
    }
}
