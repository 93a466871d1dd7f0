//! The description of Kerberos: its parties, options, texts, fields and invariants.
//!
//! Texts use the notation of the literature: `{T7}K(p1)` is the ticket of `p7`, encrypted with the
//! key of `p1`.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{
    Arguments, BrokenInvariant, Describe, Kinds, NodeId, Observed, TextError, messages, parse, words,
};

use super::invariants::History;
use super::*;
use crate::fields::{Fields, Visitor};
use crate::retry::RetryPolicy;

/// The longest lifetime of a ticket.
const LIFETIME: Duration = Duration::from_secs(36_000);

/// The parties of a realm. The node `n3` has the principal `p3`.
#[derive(Clone, Debug)]
pub struct Realm {
    /// The nodes that get tickets, and authenticate to the services.
    pub clients: Vec<NodeId>,
    /// The configuration of every client, with the addresses of the other parties. Its `me` and
    /// `key` are placeholders, which each client replaces with its own.
    pub client: ClientConfig,
    /// The options of every server.
    pub acceptor: Acceptor,
    /// The options of the adversary, if `client` names one.
    pub adversary: AdversaryConfig,
    /// The version of the key that clients derive from their passwords. The centre has version 1,
    /// so any other version acts as a wrong password.
    pub password: u32,
}

impl From<NodeId> for Principal {
    fn from(node: NodeId) -> Self {
        Principal(u16::try_from(node.0).expect("a realm has fewer than 65,536 nodes"))
    }
}

impl Attack {
    /// The names of [`Attack::ALL`], in the same order.
    pub const NAMES: [&str; 9] = [
        "lose",
        "hold-back",
        "repeat",
        "damage",
        "splice",
        "redirect",
        "substitute",
        "reflect",
        "impersonate",
    ];
}

impl Describe for Party {
    type Config = Realm;
    type History = History;

    const ROLES: &'static [(char, &'static str)] =
        &[('K', "key distribution centre"), ('S', "service"), ('A', "adversary"), ('c', "asking")];

    /// The first node is the centre, the second a service, and the others are clients.
    fn default_config(nodes: &[NodeId]) -> Realm {
        let client = ClientConfig {
            me: TICKET_GRANTING,
            key: Key::Session(0),
            centre: nodes[0],
            services: [(nodes[1].into(), nodes[1])].into(),
            wire: None,
            retry: RetryPolicy { attempts_max: Some(4), ..RetryPolicy::default() },
            proves: true,
            lifetime: LIFETIME,
        };
        let attacks = BTreeSet::new();
        let keys = BTreeSet::new();
        let adversary = AdversaryConfig { attacks, attacks_percent: 100, keys, delay: LIFETIME };
        Realm {
            clients: nodes[2..].into(),
            client,
            acceptor: Acceptor::new(TICKET_GRANTING),
            adversary,
            password: 1,
        }
    }

    fn set_option(realm: &mut Realm, name: &str, value: &str) -> Result<(), TextError> {
        let Realm { clients, client, acceptor, adversary, password } = realm;
        let key = |node: &NodeId| Key::LongTerm { owner: (*node).into(), version: 1 };
        match (name, value) {
            ("clients", _) => *clients = parse(value)?,
            ("centre", _) => client.centre = parse(value)?,
            ("services", _) => {
                let nodes: Vec<NodeId> = parse(value)?;
                client.services = nodes.into_iter().map(|node| (node.into(), node)).collect();
            }
            ("adversary", _) => client.wire = Some(parse(value)?),
            ("attempts", _) => client.retry.attempts_max = Some(parse(value)?),
            ("retry-spread", _) => client.retry.spread_percent = parse(value)?,
            ("proof", "on-demand") => client.proves = false,
            ("password", "wrong") => *password = 2,
            ("lifetime", _) => client.lifetime = parse(value)?,
            ("skew", _) => acceptor.skew = parse(value)?,
            ("cache", "none") => acceptor.cache = ReplayCache::None,
            ("cache", "memory") => acceptor.cache = ReplayCache::Memory,
            ("cache", "durable") => acceptor.cache = ReplayCache::Durable,
            ("attack", "all") => adversary.attacks = Attack::ALL.into(),
            ("attack", _) => {
                let index = Attack::NAMES.iter().position(|name| *name == value).ok_or(TextError::Unknown)?;
                adversary.attacks = [Attack::ALL[index]].into();
            }
            ("attacks-percent", _) => adversary.attacks_percent = parse(value)?,
            ("hold-back", _) => adversary.delay = parse(value)?,
            ("known-key", "service") => adversary.keys.extend(client.services.values().next().map(key)),
            ("known-key", "password") => adversary.keys.extend(clients.first().map(key)),
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(realm: &Realm, node: NodeId) -> Self {
        let me = Principal::from(node);
        let mut acceptor = realm.acceptor.clone();
        let wire = realm.client.wire;
        if node == realm.client.centre {
            let service_entry = || Entry { key_version: 1, requires_proof: false };
            let user_entry = || Entry { key_version: 1, requires_proof: true };
            let services = realm.client.services.keys().map(|service| (*service, service_entry()));
            let users = realm.clients.iter().map(|node| ((*node).into(), user_entry()));
            Party::Centre(Kdc::new(services.chain(users).collect(), LIFETIME, acceptor, wire))
        } else if Some(node) == wire {
            Party::Adversary(Adversary::new(realm.adversary.clone()))
        } else if realm.clients.contains(&node) {
            let key = Key::LongTerm { owner: me, version: realm.password };
            Party::Client(Client::new(ClientConfig { me, key, ..realm.client.clone() }))
        } else {
            acceptor.me = me;
            Party::Service(Service::new(acceptor, wire))
        }
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        match name {
            "access" => {
                let service = arguments.at::<NodeId>(0)?.into();
                let mutual = arguments.get("mutual")?;
                Ok(Command::Access { service, mutual: mutual.unwrap_or(true) })
            }
            "destroy" => Ok(Command::Destroy),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        match self {
            Party::Centre(_) => 'K',
            Party::Service(_) => 'S',
            Party::Adversary(_) => 'A',
            Party::Client(client) if client.is_busy() => 'c',
            Party::Client(_) => '·',
        }
    }

    fn summary(&self) -> String {
        match self {
            Party::Centre(_) => "is the key distribution centre".into(),
            Party::Service(service) => {
                format!("remembers {} authenticators", service.acceptor().remembered())
            }
            Party::Adversary(adversary) => format!("knows {:?}", adversary.keys()),
            Party::Client(client) => format!("has tickets until {:?}", client.tickets().collect::<Vec<_>>()),
        }
    }

    fn observe(history: &mut History, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        let verdict = match seen {
            Observed::Event(event) => history.observe(event),
            Observed::Reply(reply) => history.answered(node.into(), reply),
            _ => Ok(()),
        };
        verdict.map_err(|(property, sentence)| BrokenInvariant::new(property, sentence))
    }
}

impl Kinds for Packet {
    const KINDS: &'static [&'static str] = Body::KINDS;

    fn kind(&self) -> &'static str {
        self.body.kind()
    }
}

// This table and `words!` below define the `Debug` texts that traces and diagrams show.
messages! {
    Body {
        Self::AsRequest { client, server, proof: None, .. } => "as-req {client:?} {server:?}";
        Self::AsRequest { client, server, .. } => "as-req {client:?} {server:?} {{t}}K({client:?})";
        Self::AsReply { ticket, part, .. } => "as-rep {ticket:?} {part:?}";
        Self::TgsRequest { ticket, authenticator, body } => "tgs-req {:?} {ticket:?} {authenticator:?}", body.server;
        Self::TgsReply { ticket, part, .. } => "tgs-rep {ticket:?} {part:?}";
        Self::ApRequest { ticket, authenticator, mutual: true } => "ap-req {ticket:?} {authenticator:?}";
        Self::ApRequest { ticket, authenticator, .. } => "ap-req {ticket:?} {authenticator:?} one-way";
        Self::ApReply { part } => "ap-rep {part:?}";
        Self::Error(code) => "error {}", error(*code);
    }
}

/// The number of an error, and its meaning.
fn error(code: ErrorCode) -> String {
    let meaning = match code {
        ErrorCode::ClientUnknown => "unknown client",
        ErrorCode::ServerUnknown => "unknown server",
        ErrorCode::NeverValid => "never valid",
        ErrorCode::ProofFailed => "wrong proof",
        ErrorCode::ProofRequired => "proof required",
        ErrorCode::BadIntegrity => "cannot decrypt",
        ErrorCode::TicketExpired => "ticket expired",
        ErrorCode::TicketNotYetValid => "ticket not yet valid",
        ErrorCode::Repeat => "replay",
        ErrorCode::NotUs => "ticket of another server",
        ErrorCode::BadMatch => "different clients",
        ErrorCode::Skew => "clock skew",
        ErrorCode::Modified => "modified request",
        ErrorCode::BadKeyVersion => "old key",
        ErrorCode::Generic => "replay cache full",
    };
    format!("{} ({meaning})", code.number())
}

words! {
    Packet { Self { body, .. } => "{body:?}"; }
    Stamp { stamp => "{stamp}"; }
    Principal { &TICKET_GRANTING => "krbtgt"; Self(number) => "p{number}"; }
    Key {
        Self::LongTerm { owner, version: 1 } => "K({owner:?})";
        Self::LongTerm { owner, version } => "K({owner:?} v{version})";
        Self::Session(number) => "S{:04x}", number & 0xffff;
    }
    Ticket { Self { client, .. } => "T{}", client.0; }
    Authenticator { Self { client, .. } => "A{}", client.0; }
    KdcPart { Self { session, .. } => "{session:?}"; }
    Command {
        Self::Access { service, mutual: true } => "access {service:?}";
        Self::Access { service, mutual: false } => "access {service:?} one-way";
        Self::Destroy => "destroy tickets";
    }
    Reply {
        Self::Authenticated { session, mutual: true, .. } => "authenticated {session:?}";
        Self::Authenticated { mutual: false, .. } => "sent, unanswered";
        Self::Failed(code) => "failed with {}", error(*code);
        Self::NoAnswer => "no answer";
        Self::Busy => "busy";
        Self::Destroyed => "destroyed";
    }
    Event {
        Self::Made { client, server, time } => "makes A{} for {server:?} at {time}", client.0;
        Self::Accepted { server, client, time, .. } => "accepts {client:?} at {server:?} by {time}";
        Self::Refused(code) => "refuses with {}", error(*code);
        Self::Learnt(key) => "learns {key:?}";
    }
    Timer { Self::Retry => "retry"; Self::Release => "release"; }
    Write {
        Self::Started => "started";
        Self::Seen(seen) => "seen A{} of {}", seen.client.0, seen.time;
        Self::All(all) => "seen {} in all", all.len();
    }
}

// The test with extreme messages alters packets through `Fields`. Through serde it would also reach
// into their encrypted parts.
impl<T> Fields for Sealed<T> {
    // Encrypted fields cannot be changed without the key.
    fn visit(&mut self, _: &mut dyn Visitor) {}
}

crate::fields!(Packet: { source, destination, body });
crate::fields!(Body {
    AsRequest { client, server, till, nonce, proof }
    AsReply { client, ticket, part }
    TgsRequest { ticket, authenticator, body }
    TgsReply { client, ticket, part }
    ApRequest { ticket, authenticator, mutual }
    ApReply { part }
    Error(code)
});
