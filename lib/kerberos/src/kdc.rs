//! [`Kdc`]: the authentication service and the ticket-granting service (RFC 4120, sections 3.1
//! and 3.3).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Context, Effects, Input, Machine, Mono, Needs, Never, View, words};

use crate::{
    Body, Cipher, Credentials, Flags, Issued, Message, Random, Refusal, Refused, Remember, Request, Ticket,
    Usage, verify,
};

/// What the key distribution centre knows of a principal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Account<C: Cipher> {
    /// Its keys with their versions. The first encrypts its tickets, and those of other versions only
    /// decrypt tickets that were issued earlier.
    pub keys: Vec<(u32, C::Key)>,
    /// Whether it must prove its key. Otherwise anybody could get data to guess its password from.
    pub requires_proof: bool,
    /// Whether tickets for it are issued. Their holders could guess its password from them.
    pub is_service: bool,
    /// Whether it gets tickets, and others get tickets for it.
    pub is_enabled: bool,
    /// The longest lifetime of its tickets, as client or as server.
    pub lifetime_max: Duration,
    /// The longest time for which they can be renewed.
    pub renewable_max: Duration,
}

impl<C: Cipher> Account<C> {
    /// An enabled service that must prove its key, and whose tickets cannot be renewed.
    pub fn new(keys: Vec<(u32, C::Key)>, lifetime_max: Duration) -> Self {
        let renewable_max = Duration::ZERO;
        Account {
            keys,
            requires_proof: true,
            is_service: true,
            is_enabled: true,
            lifetime_max,
            renewable_max,
        }
    }

    /// Its newest keys of these types, in their order.
    fn keys_of<'a>(&'a self, types: &'a [i32]) -> impl Iterator<Item = &'a C::Key> {
        let newest =
            self.keys.iter().take_while(|(version, _)| *version == self.keys[0].0).map(|(_, key)| key);
        types.iter().filter_map(move |wanted| newest.clone().find(|key| C::encryption_type(key) == *wanted))
    }
}

/// News from the store of principals.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Update<C: Cipher> {
    /// These are all principals.
    All(BTreeMap<C::Name, Account<C>>),
    /// A principal was added, changed or removed.
    One(C::Name, Option<Account<C>>),
    /// The principals are up to date, and may be used for so long without further news.
    Confirmed(Duration),
}

/// An answered request, for the log.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Event<C: Cipher> {
    /// The client got a ticket for the server.
    Issued(C::Name, C::Name),
    /// A request for a server was refused. The client is known if it has named itself.
    Refused(Option<C::Name>, C::Name, Refusal),
}

words! {
    Update<C: Cipher> {
        Self::All(accounts) => "load all principals: {}", accounts.len();
        Self::One(name, Some(_)) => "set {name:?}";
        Self::One(name, None) => "remove {name:?}";
        Self::Confirmed(_) => "the principals are up to date";
    }
    Event<C: Cipher> {
        Self::Issued(client, server) => "issued a ticket for {server:?} to {client:?}";
        Self::Refused(Some(client), server, refusal) => "refused {client:?} a ticket for {server:?}: {refusal}";
        Self::Refused(None, server, refusal) => "refused a ticket for {server:?}: {refusal}";
    }
}

/// The key distribution centre of one realm.
///
/// As a [`Machine`] it keeps no replay cache. A repeated TGS request gets a reply that only the real
/// client can read, and clients do repeat their requests when a datagram is lost.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Kdc<C: Cipher> {
    granting: C::Name,
    skew: Duration,
    accounts: BTreeMap<C::Name, Account<C>>,
    /// Until when the machine uses the accounts; `None` for ever.
    trusted_until: Option<Mono>,
}

impl<C: Cipher> Kdc<C> {
    /// A key distribution centre whose ticket-granting service is the principal `granting`.
    pub fn new(granting: C::Name, skew: Duration, accounts: BTreeMap<C::Name, Account<C>>) -> Self {
        Kdc { granting, skew, accounts, trusted_until: None }
    }

    /// Answers a request. `remember` gets the authenticator of a TGS request.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn answer(
        &self,
        now: Duration,
        Request { credentials, body }: &Request<C>,
        random: &mut Random<'_>,
        remember: &mut Remember<'_, C>,
    ) -> Result<Issued<C>, Refusal> {
        if body.options.has(Flags::UNSUPPORTED) {
            return Err(Refusal::BadOption);
        }
        match credentials {
            Credentials::Client(client, proof) => self.log_in(now, client, proof.as_ref(), body, random),
            Credentials::Ticket(ticket, authenticator) => {
                let is_renewal = body.options.has(Flags::RENEW);
                if is_renewal && C::label(ticket).0.is_some_and(|named| *named != body.server) {
                    return Err(Refusal::ServerMismatch);
                }
                let server = if is_renewal { &body.server } else { &self.granting };
                // This is checked before any decryption, which would let a stranger try passwords.
                let server = (server, &self.server(server)?.keys[..]);
                let (usage, clock) = (Usage::TgsAuthenticator, (now, self.skew));
                let (earlier, proof) = verify::<C>(server, (ticket, authenticator), usage, clock, remember)?;
                let checksum = proof.checksum.ok_or(Refusal::ChecksumMissing)?;
                if !C::knows_checksum(&earlier.session, &checksum) {
                    return Err(Refusal::ChecksumUnknown);
                }
                if !C::is_signed(&earlier.session, &checksum, &body.signed) {
                    return Err(Refusal::Modified);
                }
                let reply = match &proof.subkey {
                    Some(subkey) => (subkey, Usage::TgsReplyToSubkey),
                    None => (&earlier.session, Usage::TgsReply),
                };
                let limits = if is_renewal {
                    Limits::to_renew(now, &earlier, body)
                } else {
                    Limits::of(&earlier, body)
                }?;
                self.issue(now, &earlier.client, body, limits, reply, random)
            }
        }
    }

    fn log_in(
        &self,
        now: Duration,
        client: &C::Name,
        proof: Option<&C::SealedProof>,
        body: &Body<C>,
        random: &mut Random<'_>,
    ) -> Result<Issued<C>, Refusal> {
        let account = self.client(client)?;
        let favourite = account.keys_of(&body.types).next().ok_or(Refusal::NoCommonType)?;
        if body.options.has(Flags::RENEW | Flags::FORWARDED) {
            return Err(Refusal::BadOption);
        }
        let mut flags = Flags::INITIAL | body.options & Flags::PERMISSIONS;
        let key = match proof {
            None if account.requires_proof => return Err(Refusal::ProofRequired),
            None => favourite,
            Some(proof) => {
                let opened =
                    account.keys_of(&body.types).find_map(|key| Some((key, C::open_proof(key, proof)?)));
                let (key, time) = opened.ok_or(Refusal::ProofFailed)?;
                if time.abs_diff(now) > self.skew {
                    return Err(Refusal::Skew);
                }
                flags = flags | Flags::PRE_AUTHENTICATED;
                key
            }
        };
        let limits = Limits { flags, login: now, end: body.till, renew_till: wanted_renewal(body) };
        let issued = self.issue(now, client, body, limits, (key, Usage::AsReply), random)?;
        Ok(Issued { key_type: Some(C::encryption_type(key)), ..issued })
    }

    fn issue(
        &self,
        now: Duration,
        client: &C::Name,
        body: &Body<C>,
        limits: Limits,
        (reply_key, usage): (&C::Key, Usage),
        random: &mut Random<'_>,
    ) -> Result<Issued<C>, Refusal> {
        // A client that was removed or disabled gets nothing more for its earlier ticket.
        let (own, server) = (self.client(client)?, self.server(&body.server)?);
        let model = server.keys_of(&body.types).next().ok_or(Refusal::NoCommonType)?;
        let after = |time: Duration| now.saturating_add(time);
        let end = limits.end.min(after(own.lifetime_max.min(server.lifetime_max)));
        if end <= now {
            return Err(if body.till <= now { Refusal::NeverValid } else { Refusal::TicketExpired });
        }
        let renewable_max = after(own.renewable_max.min(server.renewable_max));
        // Java rejects a reply without the flag that it asked for, even if no renewal can add time.
        let is_wanted = |till: &Duration| *till > end || body.options.has(Flags::RENEWABLE);
        let renew_till = limits.renew_till.map(|till| till.min(renewable_max)).filter(is_wanted);
        let flags = renew_till.map_or(limits.flags, |_| limits.flags | Flags::RENEWABLE);
        let ticket = Ticket::new(client.clone(), body.server.clone(), C::random_key(model, random), now, end);
        let ticket = Ticket { flags, login: limits.login, renew_till, ..ticket };
        let sealed = C::seal_ticket(&server.keys[0], &ticket, random);
        let part = C::seal_part(reply_key, usage, &ticket, body.nonce, random);
        Ok(Issued { client: ticket.client, server: ticket.server, ticket: sealed, part, key_type: None })
    }

    fn client(&self, name: &C::Name) -> Result<&Account<C>, Refusal> {
        let account =
            self.accounts.get(name).filter(|_| *name != self.granting).ok_or(Refusal::ClientUnknown)?;
        if account.is_enabled { Ok(account) } else { Err(Refusal::ClientRevoked) }
    }

    fn server(&self, name: &C::Name) -> Result<&Account<C>, Refusal> {
        match self.accounts.get(name).ok_or(Refusal::ServerUnknown)? {
            Account { is_enabled: false, .. } => Err(Refusal::ServerRevoked),
            Account { is_service: false, .. } => Err(Refusal::NoService),
            account => Ok(account),
        }
    }

    fn respond(&self, cx: &Context<'_>, request: Request<C>, fx: &mut Effects<'_, Self>) -> Message<C> {
        let now = cx.wall.since_epoch;
        let answer = match self.trusted_until {
            Some(until) if cx.now > until => Err(Refusal::Unavailable),
            _ => self.answer(now, &request, &mut || fx.entropy(), &mut |_| Ok(())),
        };
        let refusal = match answer {
            Ok(issued) => {
                fx.emit(Event::Issued(issued.client.clone(), issued.server.clone()));
                return Message::Issued(issued);
            }
            Err(refusal) => refusal,
        };
        let mut refused = Refused::<C>::new(refusal, request.body.server, now);
        if let Credentials::Client(client, _) = request.credentials {
            if let (Refusal::ProofRequired | Refusal::ProofFailed, Ok(account)) =
                (refusal, self.client(&client))
            {
                refused.types = account.keys_of(&request.body.types).map(C::encryption_type).collect();
            }
            refused.client = Some(client);
        }
        // Every login begins so.
        if refusal != Refusal::ProofRequired {
            fx.emit(Event::Refused(refused.client.clone(), refused.server.clone(), refusal));
        }
        Message::Refused(refused)
    }
}

/// What the request and the credentials allow a new ticket, before the limits of its principals.
#[derive(Clone, Copy)]
struct Limits {
    flags: Flags,
    login: Duration,
    end: Duration,
    renew_till: Option<Duration>,
}

impl Limits {
    /// For a ticket that is issued from the ticket-granting ticket `first`.
    fn of<C: Cipher>(first: &Ticket<C>, body: &Body<C>) -> Result<Limits, Refusal> {
        if body.options.has(Flags::FORWARDED) && !first.flags.has(Flags::FORWARDABLE) {
            return Err(Refusal::BadOption);
        }
        let inherited = Flags::PRE_AUTHENTICATED | Flags::FORWARDED | body.options & Flags::PERMISSIONS;
        Ok(Limits {
            flags: first.flags & inherited | body.options & Flags::FORWARDED | Flags::TRANSIT_CHECKED,
            login: first.login,
            end: body.till.min(first.end),
            renew_till: wanted_renewal(body).zip(first.renew_till).map(|(wanted, most)| wanted.min(most)),
        })
    }

    /// For a renewal, which has the lifetime of the old ticket (section 3.3.3).
    fn to_renew<C: Cipher>(now: Duration, old: &Ticket<C>, body: &Body<C>) -> Result<Limits, Refusal> {
        let renew_till = old.renew_till.ok_or(Refusal::BadOption)?;
        // MIT's clients only repeat the old end. Java names a new one, and rejects any later one.
        let latest = if body.till > old.end { body.till.min(renew_till) } else { renew_till };
        Ok(Limits {
            flags: old.flags.without(Flags::RENEWABLE),
            login: old.login,
            end: now.saturating_add(old.end.saturating_sub(old.start)).min(latest),
            renew_till: Some(renew_till),
        })
    }
}

fn wanted_renewal<C: Cipher>(body: &Body<C>) -> Option<Duration> {
    match body.options {
        options if options.has(Flags::RENEWABLE) => Some(body.renew_till),
        options => options.has(Flags::RENEWABLE_OK).then_some(body.till),
    }
}

impl<C: Cipher> Machine for Kdc<C> {
    type Message = Message<C>;
    type Timer = Never;
    type Command = Update<C>;
    type Reply = Never;
    type Event = Event<C>;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { wall_clock: true, ..Needs::NONE };

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Receive { from, message: Message::Request(request) } => {
                let response = self.respond(cx, request, fx);
                fx.send(from, response);
            }
            Input::Receive { .. } => fx.note("replies to no request", 1),
            Input::Command { command, .. } => match command {
                Update::All(accounts) => self.accounts = accounts,
                Update::One(name, Some(account)) => drop(self.accounts.insert(name, account)),
                Update::One(name, None) => drop(self.accounts.remove(&name)),
                Update::Confirmed(time) => self.trusted_until = Some(cx.now + time),
            },
            Input::Start { .. } | Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("principals", self.accounts.len());
    }
}
