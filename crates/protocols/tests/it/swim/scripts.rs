//! Golden scripts: a group steered by hand, in words. The files beside this one are the
//! documentation of how members behave; run the tests with `UPDATE_GOLDENFILES=1` to write their
//! output anew, and read what changed.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use goldenscript::ArgumentConsumer;
use synod_machine::*;
use synod_protocols::failure::swim::invariants::History;
use synod_protocols::failure::swim::*;

use crate::steered::{Outcome, Script, Stage, World, boot, node, parse, run_all};

/// Rounds of probes until everybody's first word is no news any more.
const ROUNDS_MAX: usize = 400;

/// A group with its invariants.
#[derive(Default)]
pub struct Group {
    pub config: Config,
    /// What each member begins with: those it knows, and those it asks to join.
    pub members: BTreeMap<NodeId, (Vec<NodeId>, Vec<NodeId>)>,
    pub history: History,
}

impl Stage for Group {
    type Machine = Swim;
    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    fn found(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Option<Vec<(NodeId, Swim)>>> {
        if name != "group" {
            return Ok(None);
        }
        let mut config = Config { order: ProbeOrder::Random, sync_interval: None, ..Config::paper() };
        while let Some((key, value)) = args.next_key() {
            match key {
                "helpers" => config.helpers = value.parse()?,
                "suspicion" => config.suspicion = value == "yes",
                "gossip" if value == "yes" => config.gossip = Config::default().gossip,
                "lifeguard" => {
                    for part in value.split(',') {
                        match part {
                            "probe" => config.lifeguard.probe = true,
                            "suspicion" => config.lifeguard.suspicion = true,
                            "buddy" => config.lifeguard.buddy = true,
                            other => return Err(format!("no such part of Lifeguard: {other}").into()),
                        }
                    }
                }
                "flaw" => match value {
                    "refute_without_incarnation" => config.flaws.refute_without_incarnation = true,
                    "forgetful_incarnation" => config.flaws.forgetful_incarnation = true,
                    other => return Err(format!("no such flaw: {other}").into()),
                },
                other => return Err(format!("no such option: {other}").into()),
            }
        }
        let all: Vec<NodeId> = std::iter::from_fn(|| args.next_pos()).map(parse).collect::<Outcome<_>>()?;
        self.config = config;
        self.members = all.iter().map(|id| (*id, (all.clone(), vec![]))).collect();
        Ok(Some(all.into_iter().map(|id| (id, self.again(id))).collect()))
    }

    /// Everybody hears everybody's first word: scripts begin with what they are about.
    fn founded(world: &mut World<Self>) -> Outcome<()> {
        let all: Vec<NodeId> = world.nodes.keys().copied().collect();
        for round in 0..ROUNDS_MAX {
            if world.machines().all(|(_, swim)| swim.rumours().is_empty()) {
                world.environment.lines = Some(Vec::new());
                world.now = Mono::from_start(Duration::from_secs(100));
                return Ok(());
            }
            for (place, id) in all.iter().enumerate() {
                probe(world, *id, all[(place + 1 + round % (all.len() - 1)) % all.len()]);
                while !world.network.is_empty() {
                    world.deliver(0);
                }
            }
        }
        Err("the first words do not settle".into())
    }

    fn again(&mut self, node: NodeId) -> Swim {
        self.history.restarted(node);
        let (table, seeds) = self.members[&node].clone();
        let table = Table::new(table.into_iter().map(Member::new).collect());
        Swim::new(node, self.config.clone(), table, seeds)
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        match name {
            "leave" => Ok(Command::Leave),
            "say" => {
                let text = args.next_pos().ok_or("expected a text")?.to_owned();
                Ok(Command::SetMetadata(Bytes::from(text)))
            }
            other => Err(format!("no such command: {other}").into()),
        }
    }

    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        Ok(match text {
            "period" => Timer::Period,
            "direct" => Timer::Direct,
            "gossip" => Timer::Gossip,
            "sync" => Timer::Sync,
            "leave" => Timer::Leave,
            other => match other.strip_prefix("suspicion ") {
                Some(suspect) => Timer::Suspicion(parse(suspect)?),
                None => return Err(format!("no such timer: {other}").into()),
            },
        })
    }

    fn message(&self, message: &Message) -> (String, String) {
        let news = |rumours: &[Rumour]| match rumours {
            [] => String::new(),
            _ => format!("[{}]", rumours.iter().map(rumour_text).collect::<Vec<_>>().join(", ")),
        };
        let (kind, text) = match message {
            Message::Ping { rumours, .. } => ("ping", news(rumours)),
            Message::PingRequest { target, rumours, .. } => {
                ("ping-req", format!("({target}) {}", news(rumours)))
            }
            Message::Ack { rumours, .. } => ("ack", news(rumours)),
            Message::Nack { .. } => ("nack", String::new()),
            Message::Gossip { rumours } => ("gossip", news(rumours)),
            Message::Sync { members, reply } => {
                let all: Vec<String> = members.iter().map(member_text).collect();
                ("sync", format!("[{}]{}", all.join(", "), if *reply { " and yours?" } else { "" }))
            }
        };
        (kind.to_owned(), text)
    }

    fn reply(&self, reply: &Reply) -> String {
        format!("{reply:?}")
    }

    fn event(&self, event: &Event) -> String {
        match event {
            Event::Joined(node) => format!("sees {node} join"),
            Event::Suspected(node) => format!("suspects {node}"),
            Event::Refuted(node) => format!("hears {node} refute"),
            Event::Failed(node) => format!("takes {node} for failed"),
            Event::Left(node) => format!("sees {node} leave"),
            Event::Changed(node) => format!("hears {node} say something else"),
        }
    }

    fn status(&self, swim: &Swim) -> String {
        let mut members: Vec<&Member> = swim.table().members().collect();
        members.sort_by_key(|member| member.node);
        let members: Vec<String> = members.iter().map(|member| member_text(member)).collect();
        let waits: Vec<String> = swim
            .suspicions()
            .iter()
            .map(|(node, suspicion)| format!("{node} {:?}", suspicion.wait()))
            .collect();
        let waits =
            if waits.is_empty() { String::new() } else { format!("; waits for {}", waits.join(", ")) };
        let score = swim.health().score();
        let health = if score == 0 { String::new() } else { format!("; local health {score}") };
        format!("in {}: {}{waits}{health}", swim.incarnation(), members.join(", "))
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &Swim>) -> Result<(), String> {
        let verdict = machines.values().try_for_each(|swim| self.history.observe(swim));
        verdict.map_err(|(property, sentence)| format!("{property}: {sentence}"))
    }

    fn steer(
        world: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &mut String,
    ) -> Outcome<bool> {
        match name {
            "join" => {
                let (id, seed) = (node(args)?, node(args)?);
                world.environment.stage.members.insert(id, (vec![], vec![seed]));
                boot(world, id);
            }
            "probe" => probe(world, node(args)?, node(args)?),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// The next period of `id`, in which it probes `target`.
fn probe(world: &mut World<Group>, id: NodeId, target: NodeId) {
    let (table, _) = &world.environment.stage.members[&id];
    let seat = table.iter().position(|known| *known == target).unwrap_or(0);
    world.choices.push_front(seat as u32);
    world.fire(id, Timer::Period);
}

fn member_text(member: &Member) -> String {
    let state = match member.state {
        State::Alive => "alive",
        State::Suspect => "suspect",
        State::Failed => "failed",
        State::Left => "left",
    };
    let said = String::from_utf8_lossy(&member.metadata);
    let said = if said.is_empty() { String::new() } else { format!(" \"{said}\"") };
    format!("{} {state} {}{said}", member.node, member.incarnation)
}

fn rumour_text(rumour: &Rumour) -> String {
    let (node, incarnation) = (rumour.node, rumour.incarnation);
    match &rumour.claim {
        Claim::Alive { metadata } if metadata.is_empty() => format!("{node} alive {incarnation}"),
        Claim::Alive { metadata } => {
            format!("{node} alive {incarnation} \"{}\"", String::from_utf8_lossy(metadata))
        }
        Claim::Suspect { by } => format!("{node} suspect {incarnation} by {by}"),
        Claim::Failed { by } => format!("{node} failed {incarnation} by {by}"),
        Claim::Left => format!("{node} left {incarnation}"),
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Group>>("swim/scripts", 12);
}
