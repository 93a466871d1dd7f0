//! How a node finds its group, and how a group begins.
//!
//! A node without data asks the nodes that its driver has found. If one of them has a group, the
//! node adopts that group's founding. Only if all founders say that they have none does the first
//! of them found one. So a founder that has lost its disk joins its old group again.
//!
//! The *founders* are the members with the numbers 1 to `Settings::founders`. A group's *origin* is
//! the random number that tells it from all others. An *introduction* is a `Seeking` or a `Hello`,
//! by which a node says whether it has a group, and which. A node with a group answers it with a
//! `View`.
//!
//! A node's id belongs to its disk, and contains its member's `number`. So two nodes can have the
//! same number. A *seed* is an address that the driver calls, and a *contact* is any node that was
//! heard lately, in whatever group. A node's *charter* is the durable record of the group that it
//! has founded or adopted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::{Mono, NodeId};
use synod_protocols::consensus::raft::Index;

use super::{Charter, Founding, Fx, Member, Message, View, Write, number};
use crate::StateMachine;

/// A contact is dropped after this silence. The runtime asks each seed every two seconds.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A founder's word that it has no group counts for this long.
const SEEKING_LASTS: Duration = Duration::from_secs(1);
/// A node listens for this long before it founds a group, or believes that it is in the wrong one.
/// By then, each node that has it as a seed has contacted it.
const LISTENING: Duration = Duration::from_millis(2500);
const INTRODUCE_EVERY: Duration = Duration::from_secs(2);
const CONTACTS_MAX: usize = 256;

/// A node that was heard lately.
pub(super) struct Contact {
    /// When the node became a contact.
    first_heard: Mono,
    /// When it last gave a sign of life.
    last_heard: Mono,
    /// What the node has said about its group, and when.
    standing: Option<(Mono, Standing)>,
}

impl Contact {
    fn has_group(&self) -> bool {
        matches!(self.standing, Some((_, Standing::Within { .. })))
    }
}

/// What a node has said: that it has no group and expects so many founders, or that it is in the
/// group of this origin.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Seeking { founders: u32 },
    Within { origin: u64 },
}

impl Standing {
    /// What a message says about its sender.
    fn of(message: &Message) -> Standing {
        match message {
            Message::Seeking { founders } => Standing::Seeking { founders: *founders },
            Message::Hello { origin, .. }
            | Message::Within(origin, _)
            | Message::View(View { founding: Founding { origin, .. }, .. }) => {
                Standing::Within { origin: *origin }
            }
        }
    }
}

impl<S: StateMachine> Member<S> {
    /// Notes a sign of life. `None` for this node itself, and if there is no room for a new
    /// contact.
    fn note_contact(&mut self, now: Mono, node: NodeId) -> Option<&mut Contact> {
        let has_room = self.contacts.len() < CONTACTS_MAX || self.contacts.contains_key(&node);
        if !has_room || node == self.me {
            return None;
        }
        let contact = self.contacts.entry(node).or_insert(Contact {
            first_heard: now,
            last_heard: now,
            standing: None,
        });
        contact.last_heard = now;
        Some(contact)
    }

    /// Introduces this node to a seed that has answered.
    pub(super) fn on_link(&mut self, now: Mono, peer: NodeId, fx: &mut Fx<'_, S>) {
        let is_contact = self.note_contact(now, peer).is_some();
        if is_contact {
            self.introduce(peer, fx);
        }
    }

    fn introduce(&self, to: NodeId, fx: &mut Fx<'_, S>) {
        // Member 1 founds the group, and may not hear an older group or a second node with its own
        // number. A node that does hear one *objects*: it names 0 founders, so that member 1 counts
        // it as missing.
        let nodes_with_number_1 = self.contacts.keys().filter(|id| number(**id) == 1).count();
        let objects = self.hears_other_group() || nodes_with_number_1 > 1;
        let message = match &self.charter {
            None if objects => Message::Seeking { founders: 0 },
            None => Message::Seeking { founders: self.settings.founders },
            Some(Charter { founding, joined }) => {
                Message::Hello { origin: founding.origin, is_joining: joined.is_none() }
            }
        };
        // No node may hear of a founding that a crash of this one could undo.
        fx.hold(self.charter_ticket, |fx| fx.send(to, message));
    }

    /// Handles a `Seeking`, a `Hello` or a `View`.
    pub(super) fn on_introduction(&mut self, now: Mono, from: NodeId, message: Message, fx: &mut Fx<'_, S>) {
        let standing = Standing::of(&message);
        let Some(contact) = self.note_contact(now, from) else { return };
        // A node never leaves its group, so a later `Seeking` is a message that was overtaken.
        if !contact.has_group() {
            contact.standing = Some((now, standing));
        }
        match message {
            Message::View(view) => {
                self.on_view(now, view, fx);
                return;
            }
            Message::Hello { origin, is_joining: true } if self.origin() == Some(origin) => {
                self.admit(now, from)
            }
            _ => {}
        }
        // A node with a group answers. For one without, the sender may be the last missing founder.
        match (self.view(), standing) {
            (Some(view), _) => fx.hold(self.charter_ticket, |fx| fx.send(from, Message::View(view))),
            (None, Standing::Seeking { .. }) => self.try_to_found(now, fx),
            (None, Standing::Within { .. }) => {}
        }
    }

    fn view(&self) -> Option<View> {
        let founding = self.charter.as_ref()?.founding.clone();
        let commit = self.raft.as_ref()?.commit();
        let members = self.members()?.clone();
        Some(View { founding, commit, members, leader: self.leader })
    }

    /// Adopts the peer's group if this node has none, and acts on the members that the peer knows.
    fn on_view(&mut self, now: Mono, view: View, fx: &mut Fx<'_, S>) {
        if self.charter.is_none() {
            self.adopt(view.founding.clone(), fx);
        }
        if self.origin() != Some(view.founding.origin) {
            return;
        }
        if !self.is_ready
            && let Some(leader) = view.leader
        {
            // A joining node introduces itself to its contacts, and only the leader can admit it.
            self.note_contact(now, leader);
        }
        self.check_membership(view.commit, &view.members, fx);
    }

    /// Makes this the node's group, for good. A founder is a member from the beginning of the log.
    pub(super) fn adopt(&mut self, founding: Founding, fx: &mut Fx<'_, S>) {
        let joined = founding.founders.contains(&self.me).then_some(Index(0));
        self.charter = Some(Charter { founding, joined });
        self.save_charter(fx);
    }

    pub(super) fn save_charter(&mut self, fx: &mut Fx<'_, S>) {
        if let Some(charter) = &self.charter {
            self.charter_ticket = fx.write(Write::Charter(charter.clone()));
        }
    }

    /// The other nodes that have no group and expect as many founders as this one, by their
    /// numbers, and when each said so.
    fn seekers(&self) -> BTreeMap<u32, Vec<(NodeId, Mono)>> {
        let mut seekers = BTreeMap::<_, Vec<_>>::new();
        for (id, contact) in &self.contacts {
            if let Some((at, Standing::Seeking { founders })) = contact.standing
                && founders == self.settings.founders
            {
                seekers.entry(number(*id)).or_default().push((*id, at));
            }
        }
        seekers
    }

    /// The numbers of the founders for which there is not exactly one node, counting this one.
    /// `None` if this node is no founder.
    pub(super) fn missing_founders(&self) -> Option<BTreeSet<u32>> {
        let own = number(self.me);
        if own > self.settings.founders {
            return None;
        }
        let seekers = self.seekers();
        let is_missing = |founder: &u32| {
            // `seekers` leaves out this node.
            let expected = if *founder == own { 0 } else { 1 };
            seekers.get(founder).map_or(0, Vec::len) != expected
        };
        Some((1..=self.settings.founders).filter(is_missing).collect())
    }

    /// Founds a group, if this node is member 1, all founders have lately said that they have none,
    /// and no node of any group is heard.
    fn try_to_found(&mut self, now: Mono, fx: &mut Fx<'_, S>) {
        let has_listened = now.since_start() >= LISTENING;
        let is_complete = self.missing_founders().is_some_and(|missing| missing.is_empty());
        let is_first = self.charter.is_none() && number(self.me) == 1;
        if !is_first || !has_listened || !is_complete || self.hears_other_group() {
            return;
        }
        // An older group may know only the address of another founder. So each founder must have
        // been listening for long enough too, and its word must be recent.
        let is_sure = |(id, at): &(NodeId, Mono)| {
            now.since(*at) <= SEEKING_LASTS && now.since(self.contacts[id].first_heard) >= LISTENING
        };
        let mut others = self.seekers();
        others.retain(|founder, _| *founder <= self.settings.founders);
        if others.values().flatten().all(is_sure) {
            let founders = others.into_values().flatten().map(|(id, _)| id).chain([self.me]).collect();
            self.adopt(Founding { origin: fx.entropy(), founders }, fx);
            fx.note("replicated.founded", 1);
        }
    }

    fn hears_other_group(&self) -> bool {
        self.foreigners().next().is_some()
    }

    /// The contacts that are in a different group, each with its origin. For a node without a
    /// group, these are all that have one.
    pub(super) fn foreigners(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.contacts.iter().filter_map(|(id, contact)| match contact.standing {
            Some((_, Standing::Within { origin })) if self.origin() != Some(origin) => Some((*id, origin)),
            _ => None,
        })
    }

    /// Whether the contacts in one other group that have been heard for a while are more than those
    /// in this node's group, counting this node too. A single foreign node may be the one that is
    /// wrong.
    fn is_outnumbered(&self, now: Mono) -> bool {
        let with_group = self.contacts.values().filter(|contact| contact.has_group()).count();
        let own_group_size = with_group - self.foreigners().count() + 1;
        let lasting =
            || self.foreigners().filter(|(id, _)| now.since(self.contacts[id].first_heard) >= LISTENING);
        let size_of_group = |origin| lasting().filter(|(_, other)| *other == origin).count();
        lasting().any(|(_, origin)| size_of_group(origin) > own_group_size)
    }

    pub(super) fn tick_founding(&mut self, now: Mono, fx: &mut Fx<'_, S>) {
        self.contacts.retain(|_, contact| now.since(contact.last_heard) <= SILENCE_MAX);
        self.try_to_found(now, fx);
        if self.charter.is_some() && self.is_outnumbered(now) {
            let reason =
                "its data belongs to another group, as its peers report; start it on its own directory";
            self.end(reason, fx);
            return;
        }
        if !self.is_ready || self.leader.is_none() || now.since(self.introduced) >= INTRODUCE_EVERY {
            self.introduce_to_all(now, fx);
        }
    }

    /// Introduces this node to all members, and to its contacts while it cannot serve. Followers do
    /// this too. They then have each other's addresses before the leader fails, and their guards
    /// notice an old copy of a disk even without the leader.
    pub(super) fn introduce_to_all(&mut self, now: Mono, fx: &mut Fx<'_, S>) {
        self.introduced = now;
        let members = self.raft.iter().flat_map(|raft| raft.configuration().members());
        let mut asked: BTreeSet<NodeId> = members.collect();
        // Their answers keep contacts alive, so a node that always asked them would never drop one.
        if !self.is_ready || self.leader.is_none() {
            asked.extend(self.contacts.keys());
        }
        asked.remove(&self.me);
        for node in asked {
            self.introduce(node, fx);
        }
    }
}
