//! An epidemic database: fast rumors, backed by anti-entropy.
//!
//! # The problem
//!
//! A database has many sites, each of which accepts writes. All writes should reach all sites, most
//! of them soon and at little cost.
//!
//! # The rules
//!
//! Demers et al. 1987, section 1.5. A write becomes a hot [rumor](super::rumor) at its site. Every
//! site that receives it for the first time spreads it in turn, until it loses interest. From time
//! to time each site [compares](super::anti_entropy) its [replica](super::replica) with that of a
//! random partner, which finds updates that the rumors missed. With [`Config::redistribute`] these
//! become rumors again. That is right if rumors often fail, because then many sites lack the
//! update.
//!
//! Deletions are death certificates, which spread like writes. [`Epidemic`] takes keys and values of
//! any type, and [`keyed::Site`] is the one for bytes.
//!
//! *Durability.* A site logs its own writes, and neither clients nor other sites see them before
//! they are durable. It also logs updates from other sites, but nothing waits for that: a site that
//! loses one in a crash receives it again. *Compaction.* When the log is much longer than its
//! content, it is rewritten.
//!
//! # What is guaranteed
//!
//! With anti-entropy, every write reaches all sites that are reachable from time to time, unless
//! its own site is lost before it has sent the write to another. When writes stop, all replicas
//! become equal (eventual consistency; the last writer wins). A deleted key stays deleted for the
//! lifetime of its certificate. Without anti-entropy some sites may never receive an update: the
//! residue.
//!
//! # What is assumed
//!
//! Messages between any two sites arrive from time to time. Durable writes survive crashes. Wall
//! clocks differ by much less than the lifetime of death certificates.
//!
//! # What it costs
//!
//! See [rumors](super::rumor) and [anti-entropy](super::anti_entropy). Without new updates, push
//! rumors send nothing, and a comparison of Merkle trees takes one message per cycle and site. Each
//! site writes each version once. Only the site that made the update waits for its write.
//!
//! # What is left out
//!
//! Membership: the sites are fixed. Preferring near partners (section 3).

mod describe;
pub mod keyed;
mod types;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{
    Context, Data, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, Ticket, View,
};

use super::anti_entropy::{Exchange, ITEMS_MAX, Message as ExchangeMessage};
use super::replica::{Applied, Entry, EntryVersion, Replica};
use super::rumor::{Interest, Policy, Removal};
use crate::merkle::Range;
use crate::pictures;

pub use types::{AntiEntropy, Command, Config, Event, Message, Reply, Timer};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The log is rewritten when it is longer than twice the number of keys, plus this many writes.
const LOG_SLACK_ENTRIES: u64 = 1_024;
/// How often death certificates are checked within their active lifetime.
const EXPIRY_CHECKS: u32 = 8;

/// What a contact has done for a rumor.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    /// The rumor was new to the partner.
    Useful,
    /// The partner knew it, or gives no feedback.
    Useless,
}

/// One site.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Epidemic<K: Ord, V> {
    config: Config,
    replica: Replica<K, V>,
    /// The rumors that this site spreads.
    hot: BTreeMap<K, Hot>,
    /// The write to the log of the last update by this site's clients, while it is not durable.
    /// Until it is, all messages and replies are held.
    unsynced: Option<Ticket>,
    /// The number of writes in the log.
    logged: u64,
}

/// A rumor that this site spreads: one version of a key, and the site's interest in it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Hot {
    version: EntryVersion,
    interest: Interest,
}

impl<K: Data + Ord, V: Data> Epidemic<K, V> {
    /// An empty site.
    pub fn new(me: NodeId, config: Config) -> Self {
        let replica = Replica::new(me, config.lifetimes, config.levels);
        Epidemic { config, replica, hot: BTreeMap::new(), unsynced: None, logged: 0 }
    }

    /// The site's data.
    pub fn replica(&self) -> &Replica<K, V> {
        &self.replica
    }

    /// Whether this site spreads this key as a rumor.
    pub fn is_hot(&self, key: &K) -> bool {
        self.hot.contains_key(key)
    }

    /// Number of rumors that it spreads.
    pub fn hot(&self) -> usize {
        self.hot.len()
    }

    fn restore(&mut self, saved: Vec<(K, Entry<V>)>, wall: Duration) {
        self.logged = saved.len() as u64;
        for (key, entry) in saved {
            self.replica.restore(key, entry, wall);
        }
        self.replica.expire(wall);
    }

    fn arm_timers(&self, fx: &mut Effects<'_, Self>) {
        self.arm_rumor_timer(fx);
        if self.config.anti_entropy.is_some() {
            fx.arm(Timer::AntiEntropy, jittered(self.config.anti_entropy_cycle));
        }
        let interval = self.config.lifetimes.active / EXPIRY_CHECKS;
        fx.arm(Timer::Expire, interval..=interval);
    }

    /// Arms the timer of the next contact. A site that only pushes needs none while it has no
    /// rumors.
    fn arm_rumor_timer(&self, fx: &mut Effects<'_, Self>) {
        if self.config.rumor.is_some_and(|policy| policy.direction.pulls() || !self.hot.is_empty()) {
            fx.arm(Timer::Rumor, jittered(self.config.rumor_cycle));
        }
    }

    fn command(&mut self, id: RequestId, command: Command<K, V>, wall: Duration, fx: &mut Effects<'_, Self>) {
        let (key, entry) = match command {
            Command::Read(key) => {
                let value = self.replica.get(&key).cloned();
                // A value that is not durable must not be seen yet.
                self.when_durable(fx, |fx| fx.reply(id, Reply::Value(value)));
                return;
            }
            Command::Write(key, value) => (key.clone(), self.replica.write(key, value, wall)),
            Command::Delete(key) => {
                let retention = self.retention(fx);
                (key.clone(), self.replica.delete(key, retention, wall))
            }
        };

        if let Some(ticket) = self.write(&key, fx) {
            self.unsynced = Some(ticket);
        }
        self.spread_rumor(key, fx);
        self.when_durable(fx, |fx| fx.reply(id, Reply::Written(entry.stamp)));
    }

    /// Chooses the random sites that will keep a death certificate after the others have dropped
    /// it.
    fn retention(&self, fx: &mut Effects<'_, Self>) -> BTreeSet<NodeId> {
        let mut sites = self.config.peers.clone();
        let mut drawn = BTreeSet::new();
        while drawn.len() < self.config.retention_sites && !sites.is_empty() {
            let index = fx.choose("retention site", sites.len() as u32);
            drawn.insert(sites.swap_remove(index as usize));
        }
        drawn
    }

    /// Applies versions from another site. With `spread`, the new ones become rumors here. Returns
    /// the versions that were new, and then those that were not.
    fn apply(
        &mut self,
        entries: Vec<(K, Entry<V>)>,
        spread: bool,
        wall: Duration,
        fx: &mut Effects<'_, Self>,
    ) -> (Vec<(K, EntryVersion)>, Vec<(K, EntryVersion)>) {
        let mut needed = Vec::new();
        let mut known = Vec::new();
        for (key, entry) in entries {
            let version = entry.version();
            match self.replica.apply(key.clone(), entry, wall) {
                Applied::News => {
                    self.write(&key, fx);
                    fx.emit(Event::News(key.clone(), version));
                    if spread {
                        self.spread_rumor(key.clone(), fx);
                    }
                    needed.push((key, version));
                }
                // The sender has a value that was deleted. So the dormant death certificate is
                // active again, and must spread whatever `spread` says.
                Applied::Awakened => {
                    fx.note("gossip.awakened", 1);
                    self.write(&key, fx);
                    self.spread_rumor(key.clone(), fx);
                    known.push((key, version));
                }
                Applied::Known | Applied::Obsolete | Applied::Expired => known.push((key, version)),
            }
        }
        (needed, known)
    }

    /// Makes the current version of a key a rumor.
    fn spread_rumor(&mut self, key: K, fx: &mut Effects<'_, Self>) {
        let Some(version) = self.replica.entry(&key).map(Entry::version) else { return };
        let Some(policy) = self.config.rumor else { return };
        // Whether the timer may be off. A site that pulls always has it armed.
        let quiet = self.hot.is_empty() && !policy.direction.pulls();
        self.hot.insert(key, Hot { version, interest: Interest::default() });
        if quiet {
            self.arm_rumor_timer(fx);
        }
    }

    /// One cycle of rumor mongering.
    fn contact_partner(&mut self, policy: Policy, fx: &mut Effects<'_, Self>) {
        let Some(partner) = self.choose_partner("rumor partner", fx) else { return };
        if policy.direction.pushes() && !self.hot.is_empty() {
            self.send_rumors(partner, policy, fx);
        }
        if policy.direction.pulls() {
            self.when_durable(fx, |fx| fx.send(partner, Message::Ask));
        }
        self.arm_rumor_timer(fx);
    }

    /// Sends all rumors that fit into a message.
    fn send_rumors(&mut self, to: NodeId, policy: Policy, fx: &mut Effects<'_, Self>) {
        // A rumor ends when the replica no longer has its version.
        let Self { hot, replica, .. } = self;
        hot.retain(|key, hot| replica.entry(key).is_some_and(|entry| entry.version() == hot.version));

        let keys = self.hot.keys().take(ITEMS_MAX);
        let entries: Vec<(K, Entry<V>)> =
            keys.filter_map(|key| Some((key.clone(), self.replica.entry(key)?.clone()))).collect();
        let versions: Vec<(K, EntryVersion)> =
            entries.iter().map(|(key, entry)| (key.clone(), entry.version())).collect();

        fx.note("gossip.rumors", entries.len() as u64);
        self.when_durable(fx, |fx| fx.send(to, Message::Rumors { entries, feedback: policy.feedback }));
        // No answer will come, so the contact counts at once.
        if !policy.feedback {
            self.record_contact(policy, &versions, Contact::Useless, fx);
        }
    }

    /// Updates the interest in these rumors after a contact.
    fn record_contact(
        &mut self,
        policy: Policy,
        versions: &[(K, EntryVersion)],
        contact: Contact,
        fx: &mut Effects<'_, Self>,
    ) {
        let needed = contact == Contact::Useful;
        // The coin ends a rumor if it falls on side 0. A counter never tosses it.
        let sides = match policy.removal {
            Removal::Coin(k) => k.max(1),
            Removal::Counter(_) => 1,
        };
        for (key, version) in versions {
            let Some(hot) = self.hot.get_mut(key).filter(|hot| hot.version == *version) else { continue };
            let mut coin = || fx.choose("coin", sides) == 0;
            let is_still_hot = hot.interest.contacted(&policy, needed, &mut coin);
            if !is_still_hot {
                self.hot.remove(key);
                fx.note("gossip.removed", 1);
                fx.emit(Event::Removed(key.clone()));
            }
        }
    }

    fn receive(&mut self, from: NodeId, message: Message<K, V>, wall: Duration, fx: &mut Effects<'_, Self>) {
        match (message, self.config.rumor) {
            (Message::Rumors { entries, feedback }, _) => {
                let spread = true;
                let (needed, known) = self.apply(entries, spread, wall, fx);
                if feedback {
                    self.when_durable(fx, |fx| fx.send(from, Message::Heard { needed, known }));
                }
            }
            (Message::Heard { needed, known }, Some(policy)) => {
                self.record_contact(policy, &needed, Contact::Useful, fx);
                self.record_contact(policy, &known, Contact::Useless, fx);
            }
            (Message::Ask, Some(policy)) => {
                if !self.hot.is_empty() {
                    self.send_rumors(from, policy, fx);
                }
            }
            (Message::Heard { .. } | Message::Ask, None) => {}
            (Message::Exchange(message), _) => self.exchange(from, message, wall, fx),
        }
    }

    /// Processes a message of anti-entropy: applies its entries, if it has any, and answers it.
    fn exchange(
        &mut self,
        from: NodeId,
        message: ExchangeMessage<K, V>,
        wall: Duration,
        fx: &mut Effects<'_, Self>,
    ) {
        if let ExchangeMessage::Entries(entries) | ExchangeMessage::Everything { entries, .. } = &message {
            let (needed, _) = self.apply(entries.clone(), self.config.redistribute, wall, fx);
            fx.note("gossip.repaired", needed.len() as u64);
        }
        let answers = Exchange { replica: &self.replica, wall }.answer(&message);
        self.when_durable(fx, |fx| {
            for answer in answers {
                fx.send(from, Message::Exchange(answer));
            }
        });
    }

    /// Begins anti-entropy with a random partner.
    fn compare(&mut self, anti_entropy: AntiEntropy, wall: Duration, fx: &mut Effects<'_, Self>) {
        fx.arm(Timer::AntiEntropy, jittered(self.config.anti_entropy_cycle));
        let Some(partner) = self.choose_partner("anti-entropy partner", fx) else { return };
        let AntiEntropy { direction, comparison } = anti_entropy;
        let messages = Exchange { replica: &self.replica, wall }.begin(direction, comparison);
        self.when_durable(fx, |fx| {
            for message in messages {
                fx.send(partner, Message::Exchange(message));
            }
        });
    }

    fn choose_partner(&self, label: &'static str, fx: &mut Effects<'_, Self>) -> Option<NodeId> {
        let peers = &self.config.peers;
        if peers.is_empty() {
            return None;
        }
        let index = fx.choose(label, peers.len() as u32);
        peers.get(index as usize).copied()
    }

    /// Logs the current version of a key, if it has one. Returns the write that makes it durable.
    fn write(&mut self, key: &K, fx: &mut Effects<'_, Self>) -> Option<Ticket> {
        let entry = self.replica.entry(key)?.clone();
        let ticket = fx.write((key.clone(), entry));
        self.logged += 1;
        if self.logged > 2 * self.replica.len() as u64 + LOG_SLACK_ENTRIES {
            return Some(self.compact(fx).unwrap_or(ticket));
        }
        Some(ticket)
    }

    /// Writes all entries again, so that the older log can be dropped. Returns the last of these
    /// writes, or `None` if there are no entries.
    fn compact(&mut self, fx: &mut Effects<'_, Self>) -> Option<Ticket> {
        let entries = self.replica.entries().map(|(key, entry)| (key.clone(), entry.clone()));
        let tickets: Vec<Ticket> = entries.map(|write| fx.write(write)).collect();
        let first = tickets.first()?;
        fx.forget(*first);
        self.logged = tickets.len() as u64;
        tickets.last().copied()
    }

    /// Runs `act` at once, but holds its messages and replies until `unsynced` is durable.
    fn when_durable(&self, fx: &mut Effects<'_, Self>, act: impl FnOnce(&mut Effects<'_, Self>)) {
        match self.unsynced {
            Some(ticket) => fx.hold(ticket, act),
            None => act(fx),
        }
    }
}

/// A random time around `cycle`, so that sites do not act at the same time.
fn jittered(cycle: Duration) -> core::ops::RangeInclusive<Duration> {
    cycle * 3 / 4..=cycle * 5 / 4
}

impl<K: Data + Ord, V: Data> Machine for Epidemic<K, V> {
    type Message = Message<K, V>;
    type Timer = Timer;
    type Command = Command<K, V>;
    type Reply = Reply<V>;
    type Event = Event<K>;
    type Write = (K, Entry<V>);
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::failure::GOSSIP;
    const SENTENCES: &'static [Sentence] = pictures::failure::GOSSIP_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let wall = cx.wall.since_epoch;
        match input {
            Input::Start { saved } => {
                self.restore(saved, wall);
                self.arm_timers(fx);
            }
            Input::Receive { from, message } if self.config.peers.contains(&from) => {
                self.receive(from, message, wall, fx);
            }
            Input::Receive { .. } => fx.note("gossip.nonsense", 1),
            Input::Command { id, command } => self.command(id, command, wall, fx),
            Input::Fire(Timer::Rumor) => {
                if let Some(policy) = self.config.rumor {
                    self.contact_partner(policy, fx);
                }
            }
            Input::Fire(Timer::AntiEntropy) => {
                if let Some(anti_entropy) = self.config.anti_entropy {
                    self.compare(anti_entropy, wall, fx);
                }
            }
            Input::Fire(Timer::Expire) => {
                let gone = self.replica.expire(wall);
                fx.note("gossip.expired", gone as u64);
                let interval = self.config.lifetimes.active / EXPIRY_CHECKS;
                fx.arm(Timer::Expire, interval..=interval);
            }
            Input::Durable(ticket) => self.unsynced = self.unsynced.filter(|last| *last > ticket),
            Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        /// The most keys in `_copies`, which is only for the pictures in `pictures/failure.rs`.
        const SHOWN_MAX: usize = 4;

        view.show("keys", self.replica.len());
        view.list("hot", self.hot.keys());
        view.show("digest", self.replica.tree().digest(Range::ALL));
        let text = |entry: &super::replica::Entry<V>| {
            entry.value().map_or("deleted".into(), |value| alloc::format!("{value:?}"))
        };
        let shown = self.replica.entries().take(SHOWN_MAX);
        view.pairs("_copies", shown.map(|(key, entry)| (alloc::format!("key {key:?}"), text(entry))));
    }

    fn is_routine_message(message: &Self::Message) -> bool {
        matches!(message, Message::Ask | Message::Exchange(ExchangeMessage::Root { .. }))
    }
}
