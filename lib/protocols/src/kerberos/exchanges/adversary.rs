//! An adversary on the network with the powers of the Dolev-Yao model. All packets go through it.
//!
//! It records packets, and may lose, delay, repeat, redirect, damage and recombine them. It
//! decrypts what it has keys for, learns the keys inside, and creates anything that its keys allow.
//! What it does with a packet is a choice: a random search draws it, and an exhaustive one tries
//! all.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, View};

use super::{
    Authenticator, Body, Command, Event, Key, Packet, Principal, Reply, Sealed, Stamp, Ticket, Timer, Usage,
    Write,
};

/// The highest number of recorded packets. The oldest is forgotten first.
pub const RECORDED_MAX: usize = 64;

/// The highest number of delayed packets at a time. Further ones are forwarded at once.
pub const HELD_BACK_MAX: usize = 64;

/// The adversary's actions on a packet, besides forwarding it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Attack {
    /// The packet is lost.
    Lose,
    /// The packet is delayed, perhaps until clocks have advanced.
    HoldBack,
    /// An earlier packet is sent again, with the client's address.
    Repeat,
    /// A ticket, an authenticator or the encrypted part of a reply is damaged.
    Damage,
    /// The ticket is replaced by another recorded one.
    Splice,
    /// The packet is sent to another service.
    Redirect,
    /// The unencrypted request names another service.
    Substitute,
    /// The adversary answers instead of the service, with an earlier answer.
    Reflect,
    /// The adversary creates an authenticator for a ticket whose session key it knows, or a ticket
    /// for a service whose key it knows.
    Impersonate,
}

impl Attack {
    /// Each variant once, for code that tries or lists them all.
    pub const ALL: [Attack; 9] = [
        Attack::Lose,
        Attack::HoldBack,
        Attack::Repeat,
        Attack::Damage,
        Attack::Splice,
        Attack::Redirect,
        Attack::Substitute,
        Attack::Reflect,
        Attack::Impersonate,
    ];
}

/// Options of an adversary.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AdversaryConfig {
    /// The attacks that it may use.
    pub attacks: BTreeSet<Attack>,
    /// The percentage of packets that it attacks. At 100 forwarding is one of its choices, as
    /// likely as each attack.
    pub attacks_percent: u32,
    /// The keys that it has from the start.
    pub keys: BTreeSet<Key>,
    /// How long it delays packets.
    pub delay: Duration,
}

/// An adversary on the network.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Adversary {
    config: AdversaryConfig,
    /// The keys from the configuration, and those that it has learnt.
    keys: BTreeSet<Key>,
    recorded: VecDeque<Packet>,
    /// The delayed packets, oldest first. Each firing of `Timer::Release` forwards one.
    held_back: VecDeque<Packet>,
}

/// All that it takes to act as a client: a ticket in its name, and the session key in that ticket.
struct Disguise {
    ticket: Sealed<Ticket>,
    client: Principal,
    session: Key,
}

impl Adversary {
    /// An adversary that has seen no packets yet.
    pub fn new(config: AdversaryConfig) -> Self {
        let keys = config.keys.clone();
        Adversary { config, keys, recorded: VecDeque::new(), held_back: VecDeque::new() }
    }

    /// The keys that it knows.
    pub fn keys(&self) -> &BTreeSet<Key> {
        &self.keys
    }

    /// Number of recorded packets.
    pub fn recorded(&self) -> usize {
        self.recorded.len()
    }

    fn on_packet(&mut self, cx: &Context<'_>, packet: Packet, fx: &mut Effects<'_, Self>) {
        self.learn(&packet.body, fx);
        if packet.destination == cx.me {
            // This answers a packet that it created itself.
            return;
        }

        if self.recorded.len() == RECORDED_MAX {
            self.recorded.pop_front();
        }
        self.recorded.push_back(packet.clone());

        let attacks: Vec<Attack> = self.config.attacks.iter().copied().collect();
        match self.choose_attack(&attacks, fx) {
            Some(attack) => self.attack(cx, attack, packet, fx),
            None => forward(packet, fx),
        }
    }

    /// Chooses an attack, or none.
    fn choose_attack(&self, attacks: &[Attack], fx: &mut Effects<'_, Self>) -> Option<Attack> {
        let count = u32::try_from(attacks.len()).unwrap_or(u32::MAX);
        if count == 0 {
            return None;
        }
        if self.config.attacks_percent >= 100 {
            // A single choice, so that an exhaustive search tries each attack once, not a hundred
            // times. The option after the last attack means none.
            return attacks.get(fx.choose("kerberos.attack", count + 1) as usize).copied();
        }
        if fx.choose("kerberos.whether", 100) >= self.config.attacks_percent {
            return None;
        }
        attacks.get(fx.choose("kerberos.attack", count) as usize).copied()
    }

    fn attack(&mut self, cx: &Context<'_>, attack: Attack, packet: Packet, fx: &mut Effects<'_, Self>) {
        match attack {
            Attack::Lose => fx.note("kerberos.attack.lose", 1),
            Attack::HoldBack if self.held_back.len() < HELD_BACK_MAX => {
                fx.note("kerberos.attack.hold_back", 1);
                self.held_back.push_back(packet);
                fx.arm(Timer::Release, self.config.delay..=self.config.delay);
            }
            Attack::HoldBack => forward(packet, fx),
            Attack::Repeat => {
                forward(packet, fx);
                let which = fx.choose("kerberos.which", self.recorded.len() as u32) as usize;
                let earlier = self.recorded[which].clone();
                fx.note("kerberos.attack.repeat", 1);
                forward(earlier, fx);
            }
            Attack::Damage => {
                fx.note("kerberos.attack.damage", 1);
                let hits_ticket = fx.choose("kerberos.damage", 2) == 0;
                forward(Packet { body: damage(packet.body, hits_ticket), ..packet }, fx);
            }
            Attack::Splice => {
                let ticket = self.choose_recorded(fx, |body| ticket_of(body).cloned());
                let body = replace_ticket(packet.body, ticket);
                fx.note("kerberos.attack.splice", 1);
                forward(Packet { body, ..packet }, fx);
            }
            Attack::Redirect => {
                let places: BTreeSet<_> = self.recorded.iter().map(|packet| packet.destination).collect();
                let index = fx.choose("kerberos.where", places.len() as u32) as usize;
                let destination = places.into_iter().nth(index).unwrap_or(packet.destination);
                fx.note("kerberos.attack.redirect", 1);
                forward(Packet { destination, ..packet }, fx);
            }
            Attack::Substitute => {
                let mut packet = packet;
                if let Body::TgsRequest { body, .. } = &mut packet.body {
                    // Flipping a bit is just a way to name another principal.
                    body.server = Principal(body.server.0 ^ 1);
                    fx.note("kerberos.attack.substitute", 1);
                }
                forward(packet, fx);
            }
            Attack::Reflect => self.reflect(packet, fx),
            Attack::Impersonate => self.impersonate(cx, packet, fx),
        }
    }

    /// Answers an AP request instead of the service, with an earlier AP reply or with one that its
    /// keys allow.
    fn reflect(&mut self, packet: Packet, fx: &mut Effects<'_, Self>) {
        let Body::ApRequest { ticket, authenticator, mutual: true } = &packet.body else {
            forward(packet, fx);
            return;
        };
        // With the service's key, it can open the request and make a valid reply.
        let made = self.keys.iter().find_map(|key| {
            let &Ticket { session, .. } = ticket.open(*key, Usage::Ticket).ok()?;
            let &Authenticator { time, .. } = authenticator.open(session, Usage::ApAuthenticator).ok()?;
            Some(Body::ApReply { part: Sealed::seal(session, Usage::ApReply, time) })
        });
        let earlier =
            self.choose_recorded(fx, |body| matches!(body, Body::ApReply { .. }).then(|| body.clone()));
        let Some(body) = made.or(earlier) else {
            forward(packet, fx);
            return;
        };
        fx.note("kerberos.attack.reflect", 1);
        forward(Packet { source: packet.destination, destination: packet.source, body }, fx);
    }

    /// Sends an AP request of its own in the name of the client whose request it sees, if its keys
    /// allow that. The original is forwarded too.
    fn impersonate(&mut self, cx: &Context<'_>, packet: Packet, fx: &mut Effects<'_, Self>) {
        let now = Stamp::now(cx);
        let Body::ApRequest { ticket, authenticator, .. } = &packet.body else {
            forward(packet, fx);
            return;
        };
        let forged = self.forge_ticket(ticket);
        let Some(Disguise { ticket, client, session }) =
            forged.or_else(|| self.steal_ticket(ticket, authenticator))
        else {
            forward(packet, fx);
            return;
        };

        fx.note("kerberos.attack.impersonate", 1);
        let authenticator = Authenticator { client, time: now, request: None };
        let authenticator = Sealed::seal(session, Usage::ApAuthenticator, authenticator);
        let body = Body::ApRequest { ticket, authenticator, mutual: true };
        forward(Packet { source: cx.me, destination: packet.destination, body }, fx);
        forward(packet, fx);
    }

    /// Makes a copy of the ticket with a session key of its own choice, if it has the service's
    /// key.
    fn forge_ticket(&self, ticket: &Sealed<Ticket>) -> Option<Disguise> {
        self.keys.iter().find_map(|key| {
            let original = ticket.open(*key, Usage::Ticket).ok()?;
            let client = original.client;
            let session = Key::Session(u64::from(client.0));
            let ticket = Sealed::seal(*key, Usage::Ticket, Ticket { session, ..*original });
            Some(Disguise { ticket, client, session })
        })
    }

    /// Takes the ticket as it is, if it has the session key. A key is the session key if it opens
    /// the authenticator.
    fn steal_ticket(
        &self,
        ticket: &Sealed<Ticket>,
        authenticator: &Sealed<Authenticator>,
    ) -> Option<Disguise> {
        self.keys.iter().find_map(|key| {
            let client = authenticator.open(*key, Usage::ApAuthenticator).ok()?.client;
            Some(Disguise { ticket: ticket.clone(), client, session: *key })
        })
    }

    /// Chooses something from the recorded packets, if there is any of this kind.
    fn choose_recorded<T>(&self, fx: &mut Effects<'_, Self>, pick: impl Fn(&Body) -> Option<T>) -> Option<T> {
        let mut found: Vec<T> = self.recorded.iter().filter_map(|packet| pick(&packet.body)).collect();
        if found.is_empty() {
            return None;
        }
        let which = fx.choose("kerberos.which", found.len() as u32) as usize;
        Some(found.swap_remove(which))
    }

    /// Decrypts what it has keys for, and learns the keys inside.
    fn learn(&mut self, body: &Body, fx: &mut Effects<'_, Self>) {
        let mut found: Vec<Key> = Vec::new();
        for key in &self.keys {
            if let Some(sealed) = ticket_of(body)
                && let Ok(ticket) = sealed.open(*key, Usage::Ticket)
            {
                found.push(ticket.session);
            }
            let part = match body {
                Body::AsReply { part, .. } => part.open(*key, Usage::AsReply).ok(),
                Body::TgsReply { part, .. } => part.open(*key, Usage::TgsReply).ok(),
                _ => None,
            };
            if let Some(part) = part {
                found.push(part.session);
            }
        }

        for key in found {
            if self.keys.insert(key) {
                fx.emit(Event::Learnt(key));
            }
        }
    }
}

fn forward(packet: Packet, fx: &mut Effects<'_, Adversary>) {
    fx.send(packet.destination, packet);
}

fn ticket_of(body: &Body) -> Option<&Sealed<Ticket>> {
    match body {
        Body::AsReply { ticket, .. }
        | Body::TgsRequest { ticket, .. }
        | Body::TgsReply { ticket, .. }
        | Body::ApRequest { ticket, .. } => Some(ticket),
        Body::AsRequest { .. } | Body::ApReply { .. } | Body::Error(_) => None,
    }
}

fn replace_ticket(mut body: Body, other: Option<Sealed<Ticket>>) -> Body {
    let Some(other) = other else { return body };
    match &mut body {
        Body::AsReply { ticket, .. }
        | Body::TgsRequest { ticket, .. }
        | Body::TgsReply { ticket, .. }
        | Body::ApRequest { ticket, .. } => *ticket = other,
        Body::AsRequest { .. } | Body::ApReply { .. } | Body::Error(_) => {}
    }
    body
}

/// Damages a packet's ticket if `hits_ticket` and it has one, or else its other encrypted part.
fn damage(mut body: Body, hits_ticket: bool) -> Body {
    match &mut body {
        Body::AsRequest { proof: Some(proof), .. } => *proof = proof.damaged(),
        Body::AsReply { ticket, .. }
        | Body::TgsReply { ticket, .. }
        | Body::TgsRequest { ticket, .. }
        | Body::ApRequest { ticket, .. }
            if hits_ticket =>
        {
            *ticket = ticket.damaged();
        }
        Body::AsReply { part, .. } | Body::TgsReply { part, .. } => *part = part.damaged(),
        Body::TgsRequest { authenticator, .. } | Body::ApRequest { authenticator, .. } => {
            *authenticator = authenticator.damaged();
        }
        Body::ApReply { part } => *part = part.damaged(),
        Body::AsRequest { .. } | Body::Error(_) => {}
    }
    body
}

impl Machine for Adversary {
    type Message = Packet;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Write;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = super::NEEDS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Receive { message, .. } => self.on_packet(cx, message, fx),
            Input::Fire(Timer::Release) => {
                if let Some(packet) = self.held_back.pop_front() {
                    forward(packet, fx);
                }
                if !self.held_back.is_empty() {
                    fx.arm(Timer::Release, self.config.delay..=self.config.delay);
                }
            }
            Input::Command { id, .. } => fx.reply(id, Reply::Busy),
            Input::Start { .. } | Input::Fire(_) | Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.list("keys", &self.keys);
        view.show("recorded", self.recorded.len());
        view.show("held back", self.held_back.len());
        // Entries whose names begin with `_` are only for `pictures/services.rs`.
        view.list("_keys", &self.keys);
        view.text("_party", "spy");
    }
}
