//! The servers: the key distribution centre with its two services, and application services.
//!
//! Each has an [`Acceptor`], which checks tickets and has the replay cache, and a `Log`, which
//! makes the writes for that cache. A `WriteTicket` identifies a write to the disk, and has nothing
//! to do with the tickets of Kerberos.
//!
//! A client gets its first ticket from the centre's authentication service (the *AS* exchange), and
//! with that one further tickets from the ticket-granting service (*TGS*). It shows these to
//! application services (*AP*). With each ticket that it shows, it sends a fresh *authenticator*,
//! which has the time. The replay cache remembers those, so that none is accepted twice.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use synod_kerberos::{Account, Credentials, Issued, Request};
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, Ticket as WriteTicket, View};

use super::acceptor::{Accepted, Acceptor, ReplayCache};
use super::symbolic::{Symbolic, TYPE, error_code};
use super::{
    Address, Body, Command, Event, Key, Packet, Principal, Reply, Sealed, Seen, Stamp, TICKET_GRANTING,
    TgsBody, Timer, Usage, Write, send_packet,
};

/// Number of written authenticators after which the log is replaced by the current replay cache.
pub const SEEN_WRITES_MAX: u64 = 1_024;

/// The log of an acceptor, with its replay cache if that is durable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Log {
    /// The write that marks this start.
    started: WriteTicket,
    /// Whether that write is durable. No authenticator is accepted before. Otherwise the server
    /// could take a restart for its first start, and accept a replay.
    ready: bool,
    /// The number of authenticators that were written since the last checkpoint or start.
    writes: u64,
}

impl Log {
    fn start<M: Machine<Write = Write>>(
        &mut self,
        cx: &Context<'_>,
        acceptor: &mut Acceptor,
        saved: Vec<Write>,
        fx: &mut Effects<'_, M>,
    ) {
        acceptor.restore(Stamp::now(cx), saved);
        self.started = fx.write(Write::Started);
    }

    /// Notes that all writes up to `durable` are on disk.
    fn confirm(&mut self, durable: WriteTicket) {
        if durable >= self.started {
            self.ready = true;
        }
    }

    /// Logs an accepted authenticator if the cache is durable. Returns the write that the answer
    /// must wait for. With another cache this is the mark of the start, which is durable already.
    fn write_accepted<M: Machine<Write = Write>>(
        &mut self,
        acceptor: &Acceptor,
        seen: Seen,
        fx: &mut Effects<'_, M>,
    ) -> WriteTicket {
        if acceptor.cache != ReplayCache::Durable {
            return self.started;
        }
        self.writes += 1;
        if self.writes >= SEEN_WRITES_MAX {
            self.writes = 0;
            let all = fx.write(Write::All(acceptor.seen.iter().copied().collect()));
            fx.forget(all);
            return all;
        }
        fx.write(Write::Seen(seen))
    }
}

/// A principal in the database of the key distribution centre.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The version of its current key.
    pub key_version: u32,
    /// Whether it must prove its key before it gets a ticket. Otherwise anyone could get data
    /// encrypted with that key, and guess a weak password from it.
    pub requires_proof: bool,
}

/// The key distribution centre (KDC): authentication service and ticket-granting service.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Kdc {
    /// The number of principals, for `inspect`.
    principals: usize,
    /// The centre of `synod_kerberos`, which takes all decisions. This machine adds addresses, and
    /// a replay cache.
    nested: synod_kerberos::Kdc<Symbolic>,
    /// The adversary that all packets go through, if there is one.
    wire: Option<Address>,
    /// The acceptor of the ticket-granting service. It serves only as the replay cache, because
    /// `nested` checks the tickets.
    granting: Acceptor,
    log: Log,
}

impl Kdc {
    /// A key distribution centre with its database. `granting` is the acceptor of the
    /// ticket-granting service.
    pub fn new(
        principals: BTreeMap<Principal, Entry>,
        lifetime_max: Duration,
        granting: Acceptor,
        wire: Option<Address>,
    ) -> Self {
        let account = |owner, Entry { key_version: version, requires_proof }| {
            let mut account =
                Account::new([(version, Key::LongTerm { owner, version })].into(), lifetime_max);
            account.requires_proof = requires_proof;
            account
        };
        let mut accounts: BTreeMap<_, _> =
            principals.iter().map(|(name, entry)| (*name, account(*name, *entry))).collect();
        let granting_account =
            account(granting.me, Entry { key_version: granting.key_version, requires_proof: true });
        // Clients ask for `TICKET_GRANTING`, even if the acceptor has another name.
        accounts.insert(granting.me, granting_account.clone());
        accounts.insert(TICKET_GRANTING, granting_account);

        let nested = synod_kerberos::Kdc::new(granting.me, granting.skew, accounts);
        Kdc { principals: principals.len(), nested, wire, granting, log: Log::default() }
    }

    fn on_packet(&mut self, cx: &Context<'_>, packet: Packet, fx: &mut Effects<'_, Self>) {
        let now = Stamp::now(cx);
        let wire = self.wire;
        let to = packet.source;
        // `signed` is the part of the request that the checksum in a TGS request's authenticator
        // covers. An AS request has the same fields.
        let (credentials, signed) = match packet.body {
            Body::AsRequest { client, server, till, nonce, proof } => {
                (Credentials::Client(client, proof), TgsBody { server, till, nonce })
            }
            Body::TgsRequest { .. } if !self.log.ready => {
                fx.note("kerberos.not_ready", 1);
                return;
            }
            Body::TgsRequest { ticket, authenticator, body } => {
                (Credentials::Ticket(ticket, authenticator), body)
            }
            _ => {
                fx.note("kerberos.nonsense", 1);
                return;
            }
        };

        let TgsBody { server, till, nonce } = signed;
        let body = synod_kerberos::Body::new(server, till.since_epoch(), [TYPE].into(), nonce, signed);
        let request = Request::new(credentials, body);

        // `nested` gives the authenticator to `remember`, which sets `seen` or refuses a replay.
        // Only a TGS request has an authenticator, so `seen` tells the two exchanges apart.
        let mut seen = None;
        let remember = &mut |shown: &_| {
            seen = Some(self.granting.remember(now, shown)?);
            Ok(())
        };
        match self.nested.answer(now.since_epoch(), &request, &mut || fx.entropy(), remember) {
            Ok(Issued { client, ticket, part, .. }) => {
                // An AS reply waits for no write, and ticket 0 is always durable.
                let after = match seen {
                    None => WriteTicket(0),
                    Some(seen) => self.log.write_accepted(&self.granting, seen, fx),
                };
                let body = match seen {
                    None => Body::AsReply { client, ticket, part },
                    Some(_) => Body::TgsReply { client, ticket, part },
                };
                fx.hold(after, |fx| send_packet(wire, cx.me, to, body, fx));
            }
            Err(refusal) => {
                fx.emit(Event::Refused(error_code(refusal)));
                send_packet(wire, cx.me, to, Body::Error(error_code(refusal)), fx);
            }
        }
    }
}

impl Machine for Kdc {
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
            Input::Start { saved } => self.log.start(cx, &mut self.granting, saved, fx),
            Input::Receive { message, .. } => self.on_packet(cx, message, fx),
            Input::Durable(ticket) => self.log.confirm(ticket),
            Input::Command { id, .. } => fx.reply(id, Reply::Busy),
            Input::Fire(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("principals", self.principals);
        view.show("authenticators remembered", self.granting.remembered());
        // Entries whose names begin with `_` are only for `pictures/services.rs`. `_keys` has
        // patterns for the texts of keys: the centre knows every long-term key.
        view.text("_keys", "K(*)");
        view.text("_party", "KDC");
    }
}

/// An application service.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Service {
    acceptor: Acceptor,
    /// The adversary that all packets go through, if there is one.
    wire: Option<Address>,
    log: Log,
    /// With a durable cache, the `Accepted` events that wait for their writes, oldest first. The
    /// driver holds only messages and replies, not events.
    pending: Vec<(WriteTicket, Event)>,
}

impl Service {
    /// A service with its acceptor.
    pub fn new(acceptor: Acceptor, wire: Option<Address>) -> Self {
        Service { acceptor, wire, log: Log::default(), pending: Vec::new() }
    }

    /// The part that checks tickets and authenticators, and has the replay cache.
    pub fn acceptor(&self) -> &Acceptor {
        &self.acceptor
    }

    fn on_packet(&mut self, cx: &Context<'_>, packet: Packet, fx: &mut Effects<'_, Self>) {
        let Packet { source: to, body: Body::ApRequest { ticket, authenticator, mutual }, .. } = packet
        else {
            fx.note("kerberos.nonsense", 1);
            return;
        };
        if !self.log.ready {
            fx.note("kerberos.not_ready", 1);
            return;
        }

        let now = Stamp::now(cx);
        match self.acceptor.accept(now, &ticket, &authenticator, Usage::ApAuthenticator) {
            Err(code) => {
                fx.emit(Event::Refused(code));
                send_packet(self.wire, cx.me, to, Body::Error(code), fx);
            }
            Ok(Accepted { ticket, authenticator }) => {
                let client = ticket.client;
                let session = ticket.session;
                let time = authenticator.time;
                let after = self.log.write_accepted(&self.acceptor, Seen { time, client }, fx);
                let accepted = Event::Accepted { server: self.acceptor.me, client, time, session };
                if self.acceptor.cache == ReplayCache::Durable {
                    self.pending.push((after, accepted));
                } else {
                    fx.emit(accepted);
                }

                if mutual {
                    let reply = Body::ApReply { part: Sealed::seal(session, Usage::ApReply, time) };
                    fx.hold(after, |fx| send_packet(self.wire, cx.me, to, reply, fx));
                }
            }
        }
    }

    fn on_durable(&mut self, ticket: WriteTicket, fx: &mut Effects<'_, Self>) {
        self.log.confirm(ticket);
        let durable_count = self.pending.iter().take_while(|(after, _)| *after <= ticket).count();
        for (_, event) in self.pending.drain(..durable_count) {
            fx.emit(event);
        }
    }
}

impl Machine for Service {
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
            Input::Start { saved } => self.log.start(cx, &mut self.acceptor, saved, fx),
            Input::Receive { message, .. } => self.on_packet(cx, message, fx),
            Input::Durable(ticket) => self.on_durable(ticket, fx),
            Input::Command { id, .. } => fx.reply(id, Reply::Busy),
            Input::Fire(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("service", self.acceptor.me);
        view.show("authenticators remembered", self.acceptor.remembered());
        // The picture lets the service open what is sealed with any version of its key.
        view.text("_keys", format_args!("K({0:?}), K({0:?} *)", self.acceptor.me));
        view.show("_party", self.acceptor.me);
    }
}
