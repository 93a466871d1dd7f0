//! Nodes that join, leave and crash, with clients that read, write, look up keys and make nodes
//! leave.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Effect, Group, Mono, NodeId, RequestId};
use synod_protocols::routing::chord::invariants::{Members, RingViolation};
use synod_protocols::routing::chord::{Event, Found, Identifier, LookupMode, Membership, Peer, Ring, Setup};
use synod_sim::{ALL_STARTED, Clients, InputKind, Plan, Step, Violation};

use super::machine::{self, Chord, Command, Reply, put};
use crate::entry::*;
use crate::mechanism::shorthand::*;

/// The length of identifiers: enough to distinguish nodes, and short enough to read.
pub(super) const BITS: u32 = 16;
/// The number of nodes that found the ring: one more than the longest successor list.
pub(super) const FOUNDERS: u64 = 5;
/// The least time between two departures, in which the other nodes notice the first. The mechanism
/// assumes this.
pub(super) const QUIET: Duration = ms(900);
/// The number of keys. Each is written by one client, with the values 1, 2, 3 and so on.
const KEYS: u64 = 12;
/// The token of the timer that makes nodes join again. The other tokens are numbers of nodes.
const REJOIN: u64 = 0;

/// All nodes of a run, with their clients.
#[derive(Debug)]
pub struct ChordNodes {
    group: Group<Chord>,
    /// The time at which a node last crashed or left.
    went: Mono,

    /// Whether the clients begin with one put and one get.
    has_scene: bool,
    healed: bool,
    /// Founders that have not started yet. Properties are checked when all have.
    unfounded: BTreeSet<NodeId>,
    /// The nodes that clients made leave.
    away: BTreeSet<NodeId>,
    keys: BTreeMap<Identifier, Written>,
    asked: BTreeMap<RequestId, Asked>,
    /// The number of joins and departures. While it does not change, an ideal ring stays the same.
    changes: u64,
    /// The lookups that began in an ideal ring, with the number of changes at that time.
    settled: BTreeMap<RequestId, u64>,
    /// The number of changes, and the routes of each node, at the last check of the invariants.
    checked: (u64, Vec<Option<Routes>>),
    tally: Tally,
}

/// The state of a member that the invariants read: its successors, and the beginning of its range.
type Routes = (Vec<Peer>, Option<Identifier>);

#[derive(Clone, Copy, Debug, Default)]
struct Written {
    begun: u64,
    complete: u64,
    open: bool,
}

#[derive(Clone, Copy, Debug)]
enum Asked {
    Put { key: Identifier, value: u64 },
    Get { key: Identifier, least: u64 },
    Lookup,
    Leave,
    Join,
}

/// The scene: n4 stores a key at n1, n6 joins and takes it over, and n3 finds it there.
const SCENE_KEY: Identifier = Identifier(64_000);
const SCENE_PUT: u64 = u64::MAX - 1;
const SCENE_GET: u64 = u64::MAX - 2;
pub(super) const SCENE_LENGTH: Duration = ms(60);

impl ChordNodes {
    /// The ensemble of a run.
    pub(super) fn of(plan: &Plan, settings: &Settings) -> Self {
        let mut setup =
            config_in_full::<Chord>(settings, plan.nodes, &format!("bits={BITS} founders=n1..n{FOUNDERS}"));
        // The timeout is a round trip, and some more for clock drift.
        let bound = plan.network.delay_bound.unwrap_or(plan.network.delay.most());
        setup.config.answer_timeout = bound * 2 + bound / 10 + micros(100);
        // The founders are up by then.
        setup.config.join_after = ms(15);
        let mut nodes = ChordNodes::new(setup);
        nodes.has_scene = has_scene(plan);
        nodes
    }

    /// The nodes of a ring.
    pub fn new(setup: Setup) -> Self {
        let unfounded = setup.founders.iter().copied().collect();
        let checked = (0, vec![None; setup.nodes.len()]);
        let (away, keys, asked, settled, tally) = Default::default();
        let (group, went) = (Group::new(setup), Mono::ZERO);
        ChordNodes {
            group,
            went,
            has_scene: false,
            healed: false,
            unfounded,
            away,
            keys,
            asked,
            changes: 0,
            settled,
            checked,
            tally,
        }
    }

    fn has_crashes(&self) -> bool {
        !self.group.config.restarted.is_empty()
    }

    /// Checks Zave's invariants after a step of `node`, once all founders have started. Most steps
    /// change no routes, and need no check.
    fn check_ring(&mut self, nodes: &Nodes<'_, Self>, node: NodeId) -> Result<(), Violation> {
        let member = nodes.machine(node).filter(|chord| chord.is_member());
        let routes = member.map(|chord| (chord.table().successors().to_vec(), chord.owned_after()));
        let (changes, known) = (&mut self.checked.0, &mut self.checked.1[node.0 as usize - 1]);
        let is_unchanged = *changes == self.changes && *known == routes;
        (*changes, *known) = (self.changes, routes);
        if is_unchanged || !self.unfounded.is_empty() {
            return Ok(());
        }
        let named =
            |property| move |RingViolation { nodes, sentence }| Violation::new(property, nodes, sentence);
        let members = Self::members(nodes);
        members.one_live_successor().map_err(named("one live successor"))?;
        members.ordered_lists().map_err(named("ordered lists"))?;
        members.one_ordered_ring().map_err(named("one ordered ring"))?;
        if self.has_crashes() { Ok(()) } else { members.one_owner().map_err(named("one owner")) }
    }

    fn members<'a>(nodes: &Nodes<'a, Self>) -> Members<'a> {
        machine::members(nodes.machines().map(|(_, chord)| chord))
    }

    fn play_scene(&mut self, is_put: bool, clients: &mut Clients<Chord>) {
        let key = SCENE_KEY;
        let (node, command, asked) = if is_put {
            self.keys.insert(key, Written { begun: 1, open: true, ..Written::default() });
            (NodeId(4), put(key, 1), Asked::Put { key, value: 1 })
        } else {
            let least = self.keys.get(&key).map_or(0, |written| written.complete);
            (NodeId(3), Command::Get { key: machine::key(key) }, Asked::Get { key, least })
        };
        self.asked.insert(clients.send(node.0, node, command), asked);
    }

    fn ask(&mut self, node: NodeId, clients: &mut Clients<Chord>) {
        let key = |draw: u64| Ring::of_bits(BITS).of_name(&draw.to_le_bytes());
        let (draw, key) = (clients.draw.below(16), key(clients.draw.below(KEYS)));
        let written = self.keys.get(&key).copied().unwrap_or_default();
        let (command, asked) = match draw {
            0 if self.may_leave(node, clients.now()) => {
                self.went = clients.now();
                self.away.insert(node);
                (Command::Leave, Asked::Leave)
            }
            1 | 2 => {
                let key = Identifier(clients.draw.below(1 << BITS));
                let manner = if draw == 1 { LookupMode::Iterative } else { LookupMode::Recursive };
                (Command::Lookup { key: machine::key(key), manner }, Asked::Lookup)
            }
            _ if draw % 2 == 0 && !written.open => {
                let value = written.begun + 1;
                self.keys.insert(key, Written { begun: value, open: true, ..written });
                (put(key, value), Asked::Put { key, value })
            }
            _ => (Command::Get { key: machine::key(key) }, Asked::Get { key, least: written.complete }),
        };
        let id = clients.send(node.0, node, command);
        self.asked.insert(id, asked);
    }

    /// Founders never leave, and the other nodes need time to notice each departure.
    fn may_leave(&self, node: NodeId, now: Mono) -> bool {
        node.0 > FOUNDERS && !self.healed && !self.away.contains(&node) && now > self.went + QUIET
    }

    fn judge(
        &mut self,
        from: NodeId,
        key: Identifier,
        least: u64,
        value: Option<&Bytes>,
    ) -> Result<(), Violation> {
        self.tally.add("client.read");
        let value = value.map_or(Ok(0), |bytes| std::str::from_utf8(bytes).unwrap_or("").parse::<u64>());
        let begun = self.keys.get(&key).map_or(0, |written| written.begun);
        let sentence = match value {
            Ok(value) if value > begun => {
                format!("key {key}: write {value} was read, but only {begun} were begun")
            }
            // A crashed node loses its keys.
            Ok(value) if value < least && !self.has_crashes() => {
                format!(
                    "key {key}: write {least} was complete when the read began at {from}, and it gave write {value}"
                )
            }
            Ok(_) => return Ok(()),
            Err(_) => format!("key {key}: a value was read that was never written"),
        };
        Err(Violation::new("latest value", [from], sentence))
    }

    /// Checks a lookup. The owner and the predecessor that it names must be neighbours around the
    /// key. If the ring was ideal all the time, the owner must be the right one. While members join
    /// and leave, nothing more is promised: the owner may have left, or have a new predecessor.
    fn judge_lookup(
        &mut self,
        nodes: &Nodes<'_, Self>,
        from: NodeId,
        id: RequestId,
        found: &Found,
    ) -> Result<(), Violation> {
        let ring = Ring::of_bits(BITS);
        let Found { key, owner, predecessor, .. } = *found;
        let settled = self.settled.remove(&id).filter(|changes| *changes == self.changes);
        let sentence = if !ring.up_to(predecessor.id, key, owner.id) {
            format!("expected two neighbours around key {key}, found {predecessor} and {owner}")
        } else if settled.is_none() {
            return Ok(());
        } else {
            self.tally.add("client.found_ideal");
            let right = Self::members(nodes).owner(key);
            if right == Some(owner) {
                return Ok(());
            }
            let right = right.map_or("no member".into(), |right| right.to_string());
            format!("the ring is ideal, and key {key} belongs to {right}: the lookup found {owner}")
        };
        Err(Violation::new("right owner", [from], sentence))
    }
}

impl Ensemble for ChordNodes {
    type Machine = Chord;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Chord>) {
        if self.has_scene {
            clients.after(ALL_STARTED + ms(1), SCENE_PUT);
            clients.after(SCENE_LENGTH - ms(12), SCENE_GET);
        }
        let first = if self.has_scene { SCENE_LENGTH } else { ALL_STARTED };
        for NodeId(node) in self.group.config.nodes.clone() {
            let pause = first + clients.draw.duration(Duration::ZERO, ms(30));
            clients.after(pause, node);
        }
        clients.after(QUIET, REJOIN);
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Chord>) -> Result<(), Violation> {
        if token == REJOIN {
            for node in self.away.clone() {
                let id = clients.send(node.0, node, Command::Join);
                self.asked.insert(id, Asked::Join);
            }
            clients.after(QUIET, REJOIN);
            return Ok(());
        }
        if token == SCENE_PUT || token == SCENE_GET {
            self.play_scene(token == SCENE_PUT, clients);
            return Ok(());
        }
        self.ask(NodeId(token), clients);
        let pause = clients.draw.duration(ms(1), ms(60));
        clients.after(pause, token);
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        _: &mut Clients<Chord>,
    ) -> Result<(), Violation> {
        let Some(asked) = self.asked.remove(&id) else { return Ok(()) };
        match (asked, reply) {
            (Asked::Put { key, value }, Reply::Stored) => {
                let written = self.keys.entry(key).or_default();
                (written.complete, written.open) = (written.complete.max(value), false);
                self.tally.add("client.stored");
            }
            (Asked::Put { key, .. }, Reply::NotAMember) => self.keys.entry(key).or_default().open = false,
            (Asked::Get { key, least }, Reply::Value(value)) => {
                self.judge(from, key, least, value.as_ref())?
            }
            (Asked::Lookup, Reply::Found(_)) => self.tally.add("client.found"),
            (Asked::Leave, Reply::Left) => self.tally.add("client.left"),
            (Asked::Leave, _) => {
                self.away.remove(&from);
            }
            (_, Reply::Unavailable) => self.tally.add("client.unavailable"),
            _ => {}
        }
        Ok(())
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, Chord>) -> Result<(), Violation> {
        if let InputKind::Command(id) = step.given
            && matches!(self.asked.get(&id), Some(Asked::Lookup))
            && self.unfounded.is_empty()
            && Self::members(nodes).ideal().is_ok()
        {
            self.settled.insert(id, self.changes);
        }
        for effect in step.effects {
            match effect {
                Effect::Emit(event) => {
                    self.changes += 1;
                    if *event == Event::Joined {
                        self.tally.add("chord.joined");
                        self.unfounded.remove(&step.node);
                        self.away.remove(&step.node);
                    }
                }
                Effect::Reply { id, reply: Reply::Found(found), .. } => {
                    self.judge_lookup(nodes, step.node, *id, found)?;
                }
                _ => {}
            }
        }
        self.check_ring(nodes, step.node)
    }

    fn crashed(&mut self, node: NodeId) {
        self.group.config.restarted.push(node);
        self.changes += 1;
        self.away.remove(&node);
    }

    fn heal(
        &mut self,
        nodes: &Nodes<'_, Self>,
        _: &[NodeId],
        _: &mut Clients<Chord>,
    ) -> Result<(), Violation> {
        self.healed = true;
        let outside = |chord: &Chord| {
            matches!(chord.membership(), Membership::Outside { .. } | Membership::Leaving { .. })
        };
        self.away.extend(nodes.machines().filter(|(_, chord)| outside(chord)).map(|(node, _)| node));
        Ok(())
    }

    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        let members = Self::members(nodes);
        members.len() == survivors.len() && members.ideal().is_ok() && members.every_key_owned().is_ok()
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let operations = ["client.stored", "client.read", "client.found"].map(|name| self.tally.get(name));
        self.tally.and(&[("client.operations", operations.iter().sum())])
    }
}
