//! The description of the epidemic database: its options, texts and invariants.

use alloc::format;
use alloc::string::String;
use core::fmt::{self, Debug, Display};

use synod_machine::{
    Arguments, BrokenInvariant, Describe, FromText, Observed, TextError, messages, parse, words,
};

use super::*;
use crate::gossip::anti_entropy::Comparison;
use crate::gossip::replica::{Certificate, Content, Lifetimes, Stamp};
use crate::gossip::rumor::Direction;
use crate::words::few;

impl Describe for Epidemic<u8, u64> {
    /// The options of every site. `peers` has all sites.
    type Config = Config;
    type History = Latest<u8>;

    /// A site is *infective* while it spreads a rumor.
    const ROLES: &'static [(char, &'static str)] = &[('I', "infective")];

    fn default_config(nodes: &[NodeId]) -> Config {
        let day = Duration::from_secs(24 * 3_600);
        Config {
            peers: nodes.to_vec(),
            rumor: Some(Policy::feedback_counter(2)),
            rumor_cycle: Duration::from_millis(10),
            anti_entropy: Some(AntiEntropy {
                direction: Direction::PushPull,
                comparison: Comparison::Merkle,
            }),
            anti_entropy_cycle: Duration::from_millis(100),
            redistribute: true,
            lifetimes: Lifetimes { active: day, dormant: 10 * day },
            retention_sites: 2,
            levels: 4,
        }
    }

    fn set_option(config: &mut Config, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value, &mut config.rumor, &mut config.anti_entropy) {
            ("rumor", "false", rumor, _) => *rumor = None,
            ("direction", _, Some(policy), _) => policy.direction = parse(value)?,
            ("interest", "feedback" | "blind", Some(policy), _) => policy.feedback = value == "feedback",
            ("k", _, Some(Policy { removal: Removal::Counter(k) | Removal::Coin(k), .. }), _) => {
                *k = parse(value)?
            }
            ("removal", "coin", Some(Policy { removal, .. }), _) => {
                let (Removal::Counter(k) | Removal::Coin(k)) = *removal;
                *removal = Removal::Coin(k);
            }
            ("anti-entropy", "none", _, exchange) => *exchange = None,
            ("anti-entropy", _, _, Some(exchange)) => exchange.direction = parse(value)?,
            ("comparison", "merkle", _, Some(exchange)) => exchange.comparison = Comparison::Merkle,
            ("comparison", "digest", _, Some(exchange)) => exchange.comparison = Comparison::Digest,
            ("comparison", "full", _, Some(exchange)) => exchange.comparison = Comparison::Full,
            ("rumor-cycle", ..) => config.rumor_cycle = parse(value)?,
            ("anti-entropy-cycle", ..) => config.anti_entropy_cycle = parse(value)?,
            ("redistribute", ..) => config.redistribute = parse(value)?,
            ("active", ..) => config.lifetimes.active = parse(value)?,
            ("dormant", ..) => config.lifetimes.dormant = parse(value)?,
            ("retention-sites", ..) => config.retention_sites = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Config, node: NodeId) -> Self {
        Epidemic::among(config, node)
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Self::Command, TextError> {
        match name {
            "write" => Ok(Command::Write(arguments.at(0)?, arguments.at(1)?)),
            "delete" => Ok(Command::Delete(arguments.at(0)?)),
            "read" => Ok(Command::Read(arguments.at(0)?)),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        self.letter()
    }

    fn summary(&self) -> String {
        self.in_one_line()
    }

    fn observe(
        latest: &mut Self::History,
        node: NodeId,
        seen: Observed<'_, Self>,
    ) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Restart { .. } => forget_site(latest, node),
            Observed::Step(site) => site.check_versions(latest, node)?,
            _ => {}
        }
        Ok(())
    }
}

/// For each site and key, the latest version since the site's last start.
pub(super) type Latest<K> = BTreeMap<(NodeId, K), EntryVersion>;

/// Forgets the versions of a site that has restarted, because it may have lost those that were not
/// durable.
pub(super) fn forget_site<K: Ord>(latest: &mut Latest<K>, node: NodeId) {
    latest.retain(|(site, _), _| *site != node);
}

// The parts of the description that `keyed::Site` shares.
impl<K: Data + Ord, V: Data> Epidemic<K, V> {
    /// The site `node`, from a configuration whose `peers` include that site itself.
    pub(super) fn among(config: &Config, node: NodeId) -> Self {
        let peers = config.peers.iter().copied().filter(|peer| *peer != node).collect();
        Epidemic::new(node, Config { peers, ..config.clone() })
    }

    pub(super) fn letter(&self) -> char {
        if self.hot.is_empty() { '·' } else { 'I' }
    }

    pub(super) fn in_one_line(&self) -> String {
        let all: Vec<_> = self.replica.entries().map(|(key, entry)| (key, entry.clone())).collect();
        format!("[{}]{}", entries_text(&all), if self.hot.is_empty() { "" } else { ", infective" })
    }

    /// No resurrection: the versions of a site never go back while it is up.
    pub(super) fn check_versions(&self, latest: &mut Latest<K>, node: NodeId) -> Result<(), BrokenInvariant> {
        for (key, found) in self.replica.entries().map(|(key, entry)| (key, entry.version())) {
            let before = latest.insert((node, key.clone()), found);
            if let Some(before) = before
                && before > found
            {
                let sentence = format!("{node} had key {key:?} at {before:?}, and went back to {found:?}");
                return Err(BrokenInvariant::new("no resurrection", sentence));
            }
        }
        Ok(())
    }
}

impl FromText for Direction {
    const EXPECTED: &'static str = "push, pull or push-pull";

    fn from_text(text: &str) -> Option<Self> {
        match text {
            "push" => Some(Direction::Push),
            "pull" => Some(Direction::Pull),
            "push-pull" => Some(Direction::PushPull),
            _ => None,
        }
    }
}

/// The number of keys that a line shows. The others are counted.
const SHOWN_MAX: usize = 3;

/// Entries as `1=502 4=deleted`.
fn entries_text<K: Debug, V: Debug>(entries: &[(K, Entry<V>)]) -> impl Display {
    let shown = entries.iter().map(|(key, entry)| fmt::from_fn(move |f| write!(f, "{key:?}={entry:?}")));
    few(shown, SHOWN_MAX)
}

fn keys<K: Debug>(versions: &[(K, EntryVersion)]) -> impl Display {
    few(versions.iter().map(|(key, _)| key), SHOWN_MAX)
}

// These tables define the `Debug` texts that traces and diagrams show.
messages! {
    Message<K, V> {
        Self::Rumors { entries, .. } => "rumor {}", entries_text(entries);
        Self::Heard { needed, known } if known.is_empty() => "heard needed {}", keys(needed);
        Self::Heard { needed, known } if needed.is_empty() => "heard knew {}", keys(known);
        Self::Heard { needed, known } => "heard needed {}, knew {}", keys(needed), keys(known);
        Self::Ask => "ask";
        Self::Exchange(ExchangeMessage::Root { .. }) => "digests of all";
        Self::Exchange(ExchangeMessage::Tree { range, children, .. }) =>
            "digests {} below {range:?}", children.len();
        Self::Exchange(ExchangeMessage::Versions { versions, .. }) => "versions {}", keys(versions);
        Self::Exchange(ExchangeMessage::Want(keys)) => "want {}", few(keys, SHOWN_MAX);
        Self::Exchange(ExchangeMessage::Entries(entries) | ExchangeMessage::Everything { entries, .. }) =>
            "entries {}", entries_text(entries);
    }
}

words! {
    Command<K, V> {
        Self::Write(key, value) => "write {key:?}={value:?}";
        Self::Delete(key) => "delete {key:?}";
        Self::Read(key) => "read {key:?}";
    }
    Reply<V> {
        Self::Written(_) => "written";
        Self::Value(Some(value)) => "{value:?}";
        Self::Value(None) => "no value";
    }
    Event<K> { Self::News(key, _) => "news of {key:?}"; Self::Removed(key) => "loses interest in {key:?}"; }
    Timer { Self::Rumor => "rumor"; Self::AntiEntropy => "anti-entropy"; Self::Expire => "expire"; }
    Stamp { Self { time, site } => "{time:?}@{site}"; }
    Entry<V> { Self { content, .. } => "{content:?}"; }
    Content<V> { Self::Value(value) => "{value:?}"; Self::Death(_) => "deleted"; }
    Certificate { Self { retention, .. } => "death certificate, kept by {}", few(retention, 4); }
    EntryVersion { Self { stamp, activated: None } => "{stamp:?}"; Self { stamp, .. } => "{stamp:?}, deleted"; }
}
