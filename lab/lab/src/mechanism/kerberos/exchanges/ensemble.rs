//! A key distribution centre, two services, clients, and optionally an adversary that sees all
//! packets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::{Effect, Group, Mono, NodeId, RequestId};
use synod_protocols::kerberos::exchanges::{Command, ErrorCode, Event, Party, Principal, Reply, Stamp};
use synod_sim::{Clients, Step, Violation};

use crate::entry::*;
use crate::mechanism::shorthand::*;

/// The principals of the services.
const SERVICES: [Principal; 2] = [Principal(2), Principal(3)];
/// The first of the clients. The node before it is the adversary.
pub(super) const FIRST_CLIENT: u64 = 5;

/// After the heal, clients without access try again at this interval.
const ASK_AGAIN: Duration = secs(1);
/// The token of that timer, which is not the number of a node.
const ALL: u64 = 0;
/// The token of the scene's timer, the time between its accesses, and its length.
const SCENE: u64 = u64::MAX;
const SCENE_PACE: Duration = ms(25);
pub(super) const SCENE_LENGTH: Duration = ms(100);
/// An accepted authenticator can be this much older than the skew, because clocks have errors.
const CLOCK_ERROR: Duration = secs(1);

/// The accesses of the clients.
#[derive(Clone, Copy, Debug)]
pub enum Workload {
    /// Each client accesses random services, with pauses of up to this length.
    Drawn(Duration),
    /// The client makes this many accesses to one service, one after the other.
    Counted { accesses: u64, mutual: bool },
}

/// All parties of a run.
#[derive(Debug)]
pub struct Parties {
    group: Group<Party>,
    workload: Workload,
    /// The true time at which each authenticator was made.
    made: BTreeMap<(Principal, Principal, Stamp), Mono>,
    /// After the heal, the clients that have not had access yet.
    owed: Option<BTreeSet<NodeId>>,
    accesses: u64,
    /// The services that the first client has yet to access in its scene.
    scene: &'static [Principal],
    tally: Tally,
}

/// Whether the settings say how the adversary attacks.
pub(super) fn has_attacks(settings: &Settings) -> bool {
    ["attack", "attacks-percent", "known-key"].iter().any(|name| settings.is_given(name))
}

impl Parties {
    /// The parties of a world with `nodes` nodes.
    pub fn new(settings: &Settings, nodes: u64, workload: Workload) -> Self {
        let adversary = if matches!(workload, Workload::Drawn(_)) { "adversary=n4" } else { "" };
        let options = format!("services=n2..n3 clients=n{FIRST_CLIENT}..n{nodes} {adversary}");
        let realm = config_in_full::<Party>(settings, nodes, &options);
        let (made, tally) = Default::default();
        Parties { group: Group::new(realm), workload, made, owed: None, accesses: 0, scene: &[], tally }
    }

    /// Begins with a first access, another with the same ticket, and one to the other service. The
    /// adversary only listens.
    pub fn with_scene(mut self) -> Self {
        self.group.config.adversary.attacks.clear();
        Parties { scene: &[SERVICES[0], SERVICES[0], SERVICES[1]], ..self }
    }

    fn access(&mut self, node: NodeId, clients: &mut Clients<Party>) {
        self.accesses += 1;
        let (service, mutual) = match self.workload {
            Workload::Drawn(_) => (*clients.draw.pick(&SERVICES), clients.draw.below(4) > 0),
            Workload::Counted { mutual, .. } => (SERVICES[0], mutual),
        };
        clients.send(node.0, node, Command::Access { service, mutual });
    }
}

impl Ensemble for Parties {
    type Machine = Party;

    synod_sim::described!(group);

    fn begin(&mut self, clients: &mut Clients<Party>) {
        let first = if self.scene.is_empty() { ms(50) } else { SCENE_LENGTH };
        self.group.config.clients.iter().for_each(|node| clients.after(first, node.0));
        if !self.scene.is_empty() {
            clients.after(SCENE_PACE, SCENE);
        }
    }

    fn on_timer(&mut self, node: u64, clients: &mut Clients<Party>) -> Result<(), Violation> {
        if node == ALL {
            self.owed.clone().into_iter().flatten().for_each(|node| self.access(node, clients));
            clients.after(ASK_AGAIN, ALL);
        } else if node == SCENE {
            if let Some(&service) = self.scene.split_off_first() {
                clients.send(FIRST_CLIENT, NodeId(FIRST_CLIENT), Command::Access { service, mutual: true });
                clients.after(SCENE_PACE, SCENE);
            }
        } else if self.owed.is_none() {
            self.access(NodeId(node), clients);
            if let Workload::Drawn(think) = self.workload {
                let pause = clients.draw.duration(Duration::ZERO, think);
                clients.after(pause, node);
            }
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        _: RequestId,
        reply: Reply,
        clients: &mut Clients<Party>,
    ) -> Result<(), Violation> {
        self.tally.add(match reply {
            Reply::Authenticated { mutual: true, .. } => "client.authenticated",
            Reply::Authenticated { .. } => "client.sent",
            Reply::Failed(_) => "client.failed",
            Reply::NoAnswer | Reply::Busy | Reply::Destroyed => "client.no_answer",
        });
        if let (Reply::Authenticated { mutual: true, .. }, Some(owed)) = (reply, &mut self.owed) {
            owed.remove(&from);
        }
        if matches!(self.workload, Workload::Counted { accesses, .. } if self.accesses < accesses) {
            self.access(from, clients);
        }
        Ok(())
    }

    fn observe(&mut self, nodes: &Nodes<'_, Self>, step: &Step<'_, Party>) -> Result<(), Violation> {
        let now = nodes.stepped_at(step.node);
        for effect in step.effects {
            match *effect {
                Effect::Send { .. } => self.tally.add("kerberos.packets"),
                Effect::Emit(Event::Refused(ErrorCode::Repeat)) => self.tally.add("kerberos.replays_refused"),
                Effect::Emit(Event::Refused(ErrorCode::Skew)) => self.tally.add("kerberos.skews_refused"),
                Effect::Emit(Event::Made { client, server, time }) => {
                    self.made.insert((client, server, time), now);
                }
                Effect::Emit(Event::Accepted { server, client, time, .. }) => {
                    let age = now - *self.made.get(&(client, server, time)).unwrap_or(&now);
                    if age > self.group.config.acceptor.skew + CLOCK_ERROR {
                        let sentence = format!(
                            "{server:?} has accepted an authenticator of {client:?} that is {age:?} old (e{})",
                            step.number
                        );
                        return Err(Violation::new("freshness", [step.node], sentence));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn heal(
        &mut self,
        _: &Nodes<'_, Self>,
        _: &[NodeId],
        clients: &mut Clients<Party>,
    ) -> Result<(), Violation> {
        self.owed = Some(self.group.config.clients.iter().copied().collect());
        clients.after(ASK_AGAIN, ALL);
        Ok(())
    }

    fn progressed(&mut self, _: &Nodes<'_, Self>, _: &[NodeId]) -> bool {
        self.owed.as_ref().is_some_and(BTreeSet::is_empty)
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        self.tally.and(&[("kerberos.accepted", self.group.history.accepted())])
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let mut unjudged = Vec::new();
        if self.group.history.accepted() == 0 {
            unjudged.extend(
                ["agreement", "no replay", "freshness"].map(|name| (name, "no service accepted a client")),
            );
        }
        if self.tally.get("client.authenticated") == 0 {
            unjudged.push(("mutual agreement", "no service authenticated itself"));
        }
        unjudged
    }
}
