//! The client: it gets the tickets that it needs, and authenticates to services.
//!
//! It works on one `Access` command at a time. The tickets that it has decide the next request
//! (`advance`), so a retry and the next step are the same code. The steps are numbered as in
//! `mod.rs`.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, RequestId, View};

use super::types::Waiting;
use super::{
    Address, Authenticator, Body, Command, ErrorCode, Event, KdcPart, Key, Packet, Principal, Reply, Sealed,
    Stamp, TICKET_GRANTING, TgsBody, Ticket, Timer, Usage, Write, send_packet,
};
use crate::retry::RetryPolicy;

/// The highest number of waiting commands at a client. Further ones are refused.
pub const ACCESSES_MAX: usize = 64;

/// Options of a client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClientConfig {
    /// The client.
    pub me: Principal,
    /// Its key, which is derived from the password.
    pub key: Key,
    /// The address of the key distribution centre.
    pub centre: Address,
    /// The addresses of services.
    pub services: BTreeMap<Principal, Address>,
    /// The adversary that all packets go through, if there is one.
    pub wire: Option<Address>,
    /// How long to wait for answers, and how often to repeat requests.
    pub retry: RetryPolicy,
    /// Whether the first request contains the proof of the key (pre-authentication) without being
    /// asked for it.
    pub proves: bool,
    /// The requested lifetime of tickets.
    pub lifetime: Duration,
}

/// A user's side of the exchanges: it gets tickets, keeps them, and shows them to services.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Client {
    config: ClientConfig,
    /// Its tickets, by the server that each is for.
    credentials: BTreeMap<Principal, Credential>,
    current: Option<Access>,
    /// The `Access` commands that have not begun, oldest first.
    waiting: VecDeque<Waiting>,
    /// The time of the last authenticator. Each has a different one.
    last: Stamp,
}

/// A ticket and its session key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Credential {
    ticket: Sealed<Ticket>,
    session: Key,
    end: Stamp,
}

/// An `Access` command in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Access {
    id: RequestId,
    service: Principal,
    mutual: bool,
    /// The number of requests since the command began, or since its last ticket arrived.
    attempts: u32,
    stage: Stage,
}

/// The last request, and what identifies its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    FirstTicket { nonce: u64 },
    ServiceTicket { nonce: u64 },
    Service { time: Stamp },
}

impl Client {
    /// A client without tickets.
    pub fn new(config: ClientConfig) -> Self {
        let credentials = BTreeMap::new();
        let waiting = VecDeque::new();
        Client { config, credentials, current: None, waiting, last: Stamp::default() }
    }

    /// The client.
    pub fn principal(&self) -> Principal {
        self.config.me
    }

    /// The servers that it has tickets for, and when these end.
    pub fn tickets(&self) -> impl Iterator<Item = (Principal, Stamp)> + '_ {
        self.credentials.iter().map(|(server, credential)| (*server, credential.end))
    }

    /// Whether a command is in progress.
    pub fn is_busy(&self) -> bool {
        self.current.is_some()
    }

    fn command(&mut self, cx: &Context<'_>, id: RequestId, command: Command, fx: &mut Effects<'_, Self>) {
        match command {
            Command::Destroy => {
                self.credentials.clear();
                fx.reply(id, Reply::Destroyed);
            }
            Command::Access { .. } if self.waiting.len() >= ACCESSES_MAX => fx.reply(id, Reply::Busy),
            Command::Access { .. } => {
                self.waiting.push_back((id, command));
                self.start_next(cx, fx);
            }
        }
    }

    fn start_next(&mut self, cx: &Context<'_>, fx: &mut Effects<'_, Self>) {
        while self.current.is_none() {
            let Some((id, Command::Access { service, mutual })) = self.waiting.pop_front() else { return };
            // The stage is a placeholder until `advance` sends the first request.
            let stage = Stage::FirstTicket { nonce: 0 };
            self.current = Some(Access { id, service, mutual, attempts: 0, stage });
            self.advance(cx, fx);
        }
    }

    /// Sends the request for the next missing ticket, or to the service.
    fn advance(&mut self, cx: &Context<'_>, fx: &mut Effects<'_, Self>) {
        let now = Stamp::now(cx);
        self.credentials.retain(|_, credential| credential.end > now);
        let Some(access) = &mut self.current else { return };
        access.attempts += 1;
        let Access { service, mutual, attempts, .. } = *access;
        let Some(address) = self.config.services.get(&service).copied() else {
            self.finish(cx, Reply::Failed(ErrorCode::ServerUnknown), fx);
            return;
        };

        if let Some(credential) = self.credentials.get(&service).cloned() {
            let session = credential.session;
            let request = self.begin_ap_exchange(now, credential, service, mutual, fx);
            send_packet(self.config.wire, cx.me, address, request, fx);
            if !mutual {
                self.finish(cx, Reply::Authenticated { time: self.last, session, mutual: false }, fx);
                return;
            }
        } else if let Some(credential) = self.credentials.get(&TICKET_GRANTING).cloned() {
            let request = self.begin_tgs_exchange(now, credential, service, fx);
            send_packet(self.config.wire, cx.me, self.config.centre, request, fx);
        } else {
            let request = self.begin_as_exchange(now, fx);
            send_packet(self.config.wire, cx.me, self.config.centre, request, fx);
        }

        match self.config.retry.wait(attempts) {
            Some(wait) => fx.arm(Timer::Retry, wait),
            None => self.finish(cx, Reply::NoAnswer, fx),
        }
    }

    /// Begins the AS exchange (step 1), which gets a ticket for the ticket-granting service.
    fn begin_as_exchange(&mut self, now: Stamp, fx: &mut Effects<'_, Self>) -> Body {
        let nonce = fx.entropy();
        self.set_stage(Stage::FirstTicket { nonce });
        let proof = self.config.proves.then(|| Sealed::seal(self.config.key, Usage::PreAuthentication, now));
        let till = now.plus(self.config.lifetime);
        Body::AsRequest { client: self.config.me, server: TICKET_GRANTING, till, nonce, proof }
    }

    /// Begins the TGS exchange (step 2), which shows that ticket to get one for the service.
    fn begin_tgs_exchange(
        &mut self,
        now: Stamp,
        credential: Credential,
        service: Principal,
        fx: &mut Effects<'_, Self>,
    ) -> Body {
        let nonce = fx.entropy();
        self.set_stage(Stage::ServiceTicket { nonce });
        let body = TgsBody { server: service, till: now.plus(self.config.lifetime), nonce };
        let authenticator = self.make_authenticator(now, &credential, TICKET_GRANTING, Some(body), fx);
        Body::TgsRequest { ticket: credential.ticket, authenticator, body }
    }

    /// Begins the AP exchange (step 3), which shows the service its ticket.
    fn begin_ap_exchange(
        &mut self,
        now: Stamp,
        credential: Credential,
        service: Principal,
        mutual: bool,
        fx: &mut Effects<'_, Self>,
    ) -> Body {
        let authenticator = self.make_authenticator(now, &credential, service, None, fx);
        self.set_stage(Stage::Service { time: self.last });
        Body::ApRequest { ticket: credential.ticket, authenticator, mutual }
    }

    fn set_stage(&mut self, stage: Stage) {
        if let Some(access) = &mut self.current {
            access.stage = stage;
        }
    }

    /// Makes a new authenticator. Repeated requests need one, too, because a copy would be refused.
    fn make_authenticator(
        &mut self,
        now: Stamp,
        credential: &Credential,
        server: Principal,
        request: Option<TgsBody>,
        fx: &mut Effects<'_, Self>,
    ) -> Sealed<Authenticator> {
        // A replay cache knows an authenticator by its client and time, so no time is used twice.
        self.last = now.max(Stamp(self.last.0 + 1));
        let client = self.config.me;
        let time = self.last;
        fx.emit(Event::Made { client, server, time });
        let usage = if request.is_some() { Usage::TgsAuthenticator } else { Usage::ApAuthenticator };
        Sealed::seal(credential.session, usage, Authenticator { client, time, request })
    }

    fn receive(&mut self, cx: &Context<'_>, body: Body, fx: &mut Effects<'_, Self>) {
        let Some(Access { stage, service, .. }) = self.current else {
            fx.note("kerberos.unasked", 1);
            return;
        };
        match (stage, body) {
            (Stage::FirstTicket { nonce }, Body::AsReply { ticket, part, .. }) => {
                let part = part.open(self.config.key, Usage::AsReply).ok().cloned();
                self.on_ticket(cx, ticket, part, TICKET_GRANTING, nonce, fx);
            }
            (Stage::ServiceTicket { nonce }, Body::TgsReply { ticket, part, .. }) => {
                let session = self.credentials.get(&TICKET_GRANTING).map(|credential| credential.session);
                let part = session.and_then(|session| part.open(session, Usage::TgsReply).ok().cloned());
                self.on_ticket(cx, ticket, part, service, nonce, fx);
            }
            (Stage::Service { time }, Body::ApReply { part }) => {
                let session = self.credentials.get(&service).map(|credential| credential.session);
                if let Some(session) = session
                    && part.open(session, Usage::ApReply) == Ok(&time)
                {
                    self.finish(cx, Reply::Authenticated { time, session, mutual: true }, fx);
                } else {
                    // The reply does not prove that its sender could read the last authenticator.
                    fx.note("kerberos.unproven_reply", 1);
                }
            }
            (_, Body::Error(code)) => self.on_error(cx, code, fx),
            _ => fx.note("kerberos.unasked", 1),
        }
    }

    /// Keeps a ticket if its reply answers the last request. `part` is `None` if the client could
    /// not decrypt it.
    fn on_ticket(
        &mut self,
        cx: &Context<'_>,
        ticket: Sealed<Ticket>,
        part: Option<KdcPart>,
        asked_server: Principal,
        asked_nonce: u64,
        fx: &mut Effects<'_, Self>,
    ) {
        let Some(KdcPart { session, server, nonce, end }) = part else {
            fx.note("kerberos.unreadable_reply", 1);
            return;
        };
        if server != asked_server || nonce != asked_nonce {
            fx.note("kerberos.other_reply", 1);
            return;
        }

        self.credentials.insert(server, Credential { ticket, session, end });
        if let Some(access) = &mut self.current {
            access.attempts = 0;
        }
        self.advance(cx, fx);
    }

    /// Processes an error. Errors are not authenticated, but all that a forged one can do is end an
    /// access, like a lost packet.
    fn on_error(&mut self, cx: &Context<'_>, code: ErrorCode, fx: &mut Effects<'_, Self>) {
        let Some(access) = &self.current else { return };
        match code {
            ErrorCode::ProofRequired if !self.config.proves => {
                self.config.proves = true;
                self.advance(cx, fx);
            }
            // A repeated packet was refused. Only the answer to the original counts.
            ErrorCode::Repeat => fx.note("kerberos.repeat_refused", 1),
            _ => {
                // The next access gets a new ticket, because this one may use an old key.
                self.credentials.remove(&access.service);
                if matches!(access.stage, Stage::ServiceTicket { .. }) {
                    self.credentials.remove(&TICKET_GRANTING);
                }
                self.finish(cx, Reply::Failed(code), fx);
            }
        }
    }

    fn finish(&mut self, cx: &Context<'_>, reply: Reply, fx: &mut Effects<'_, Self>) {
        if let Some(access) = self.current.take() {
            fx.disarm(Timer::Retry);
            fx.reply(access.id, reply);
        }
        self.start_next(cx, fx);
    }
}

impl Machine for Client {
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
            Input::Command { id, command } => self.command(cx, id, command, fx),
            Input::Receive { message, .. } => self.receive(cx, message.body, fx),
            Input::Fire(Timer::Retry) => self.advance(cx, fx),
            Input::Start { .. } | Input::Fire(_) | Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("principal", self.config.me);
        for (server, end) in self.tickets() {
            view.show(&alloc::format!("ticket for {server:?} until"), end);
        }
        if let Some(Access { service, stage, attempts, .. }) = &self.current {
            let wanted = match stage {
                Stage::FirstTicket { .. } => "a first ticket, to reach",
                Stage::ServiceTicket { .. } => "a ticket for",
                Stage::Service { .. } => "access to",
            };
            view.text("asks", format_args!("for {wanted} {service:?}, attempt {attempts}"));
        }
        // Entries whose names begin with `_` are only for `pictures/services.rs`.
        view.show("_keys", self.config.key);
        view.show("_party", self.config.me);
    }
}
