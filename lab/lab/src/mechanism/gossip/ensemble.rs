//! The sites, their clients and their properties.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Effect, Group, NodeId, RequestId};
use synod_protocols::gossip::epidemic::{Command, Event, Reply};
use synod_protocols::gossip::replica::Stamp;
use synod_sim::{Clients, Plan, Step, Violation};

use super::machine::{self, Key, Site, Value};
use crate::entry::*;
use crate::mechanism::shorthand::*;

/// The number of keys.
const KEYS: u64 = 8;

/// All sites of a run.
#[derive(Debug)]
pub struct Sites {
    group: Group<Site>,
    /// The longest time between two requests.
    think: Duration,
    /// One in this many requests is a deletion; 0 for none.
    delete_one_in: u64,
    /// Requests stop at this time, so that the epidemics can end.
    until: Duration,
    /// For each key, the latest version that was acknowledged to a client.
    acknowledged: BTreeMap<Key, (Stamp, NodeId)>,
    /// Whether the next request is the write of the scene, which spreads alone.
    has_scene: bool,
    asked: BTreeMap<RequestId, Key>,
    /// The key of each stamp.
    given: BTreeMap<Stamp, Key>,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Counts {
    writes: u64,
    deletes: u64,
    news: u64,
    repaired: u64,
}

/// The time in which the first write of the story spreads.
pub(super) fn scene_length(nodes: u64) -> Duration {
    ms(if nodes > 16 { 300 } else { 100 })
}

impl Sites {
    /// The sites and the workload of these settings.
    pub fn new(plan: &Plan, settings: &Settings) -> Self {
        Sites {
            group: Group::new(settings.config::<Site>(plan.nodes)),
            think: settings.duration("think"),
            delete_one_in: settings.integer("delete-one-in"),
            until: plan.safety,
            acknowledged: BTreeMap::new(),
            has_scene: has_scene(plan),
            asked: BTreeMap::new(),
            given: BTreeMap::new(),
            counts: Counts::default(),
        }
    }
}

impl Ensemble for Sites {
    type Machine = Site;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Site>) {
        clients.after(FIRST, 0);
    }

    fn on_timer(&mut self, _: u64, clients: &mut Clients<Site>) -> Result<(), Violation> {
        if clients.now().since_start() >= self.until {
            return Ok(());
        }
        let site = *clients.draw.pick(&self.group.config.peers);
        let key = machine::key(clients.draw.below(KEYS));
        let is_scene = std::mem::take(&mut self.has_scene);
        let delete = !is_scene && self.delete_one_in > 0 && clients.draw.below(self.delete_one_in) == 0;
        let command = if delete {
            Command::Delete(key.clone())
        } else {
            Command::Write(key.clone(), machine::value(clients.draw.bits() % 1_000))
        };
        let id = clients.send(0, site, command);
        self.asked.insert(id, key);
        let pause = if is_scene {
            scene_length(self.group.config.peers.len() as u64)
        } else {
            clients.draw.duration(Duration::ZERO, self.think)
        };
        clients.after(pause, 0);
        self.counts.deletes += u64::from(delete);
        self.counts.writes += u64::from(!delete);
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply<Value>,
        _: &mut Clients<Site>,
    ) -> Result<(), Violation> {
        let (Reply::Written(stamp), Some(key)) = (reply, self.asked.remove(&id)) else { return Ok(()) };
        let latest = self.acknowledged.entry(key.clone()).or_insert((stamp, from));
        *latest = (*latest).max((stamp, from));
        if let Some(before) = self.given.insert(stamp, key.clone()) {
            let sentence =
                format!("{from} gave the stamp {stamp:?} to key {before:?}, and now to key {key:?}");
            return Err(Violation::new("unique stamps", [from], sentence));
        }
        Ok(())
    }

    fn observe(&mut self, _: &Nodes<'_, Self>, step: &Step<'_, Site>) -> Result<(), Violation> {
        for effect in step.effects {
            match effect {
                Effect::Emit(Event::News(..)) => self.counts.news += 1,
                Effect::Note { name: "gossip.repaired", value } => self.counts.repaired += value,
                _ => {}
            }
        }
        Ok(())
    }

    /// All survivors have the same data, with everything that was acknowledged.
    fn progressed(&mut self, nodes: &Nodes<'_, Self>, survivors: &[NodeId]) -> bool {
        let sites: Vec<&Site> = survivors.iter().filter_map(|node| nodes.machine(*node)).collect();
        let Some(first) = sites.first() else { return false };
        sites.len() == survivors.len()
            && sites.iter().all(|site| site.replica().tree() == first.replica().tree())
    }

    fn check_end(&mut self, nodes: &Nodes<'_, Self>) -> Result<(), Violation> {
        for (key, (stamp, site)) in &self.acknowledged {
            // The site that acknowledged a version has it or a later one, unless its disk is lost.
            let Some(machine) = nodes.machine(*site).filter(|_| !nodes.lost(*site)) else { continue };
            let kept = machine.replica().entry(key).is_some_and(|entry| entry.stamp >= *stamp);
            if !kept {
                let sentence = format!("{site} acknowledged key {key:?} at {stamp:?} and has forgotten it");
                return Err(Violation::new("durability", [*site], sentence));
            }
        }
        Ok(())
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("client.writes", self.counts.writes),
            ("client.deletes", self.counts.deletes),
            ("gossip.news", self.counts.news),
            ("gossip.found by comparison", self.counts.repaired),
        ]
    }
}

/// All nodes are up by then.
const FIRST: Duration = ms(20);
