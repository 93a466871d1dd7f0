//! Golden scripts: rumors told by hand, replicas compared by hand. Run the tests with
//! `UPDATE_GOLDENFILES=1` to write their output anew, and read what changed. A random partner is
//! whoever the script says.

use goldenscript::ArgumentConsumer;
use synod_machine::*;
use synod_protocols::gossip::anti_entropy::{Comparison, Message as Exchange};
use synod_protocols::gossip::epidemic::*;
use synod_protocols::gossip::replica::{Entry, EntryVersion};
use synod_protocols::gossip::rumor::{Direction, Policy};

use crate::steered::{Outcome, Script, Stage, World, node, run_all};

type Site = Epidemic<String, String>;

#[derive(Default)]
struct Sites {
    count: u64,
    rumor: Option<Policy>,
}

impl Stage for Sites {
    type Machine = Site;
    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    /// `sites 5 k=2`
    fn found(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Option<Vec<(NodeId, Site)>>> {
        if name != "sites" {
            return Ok(None);
        }
        self.count = args.next_pos().ok_or("expected a number of sites")?.parse()?;
        let contacts = args.take_key("k").ok_or("expected k=")?.parse()?;
        self.rumor = Some(Policy::feedback_counter(contacts));
        Ok(Some((1..=self.count).map(NodeId).map(|site| (site, self.again(site))).collect()))
    }

    fn again(&mut self, site: NodeId) -> Site {
        let comparison = Comparison::Merkle;
        let config = Config {
            rumor: self.rumor,
            redistribute: false,
            anti_entropy: Some(AntiEntropy { direction: Direction::PushPull, comparison }),
            ..crate::gossip::epidemic::config(site.0, self.count)
        };
        Epidemic::new(site, config)
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Command<String, String>> {
        match name {
            "write" => {
                let (key, value) = args.next_key().ok_or("expected key=value")?;
                Ok(Command::Write(key.to_owned(), value.to_owned()))
            }
            "delete" => Ok(Command::Delete(args.next_pos().ok_or("expected a key")?.to_owned())),
            other => Err(format!("no such command: {other}").into()),
        }
    }

    fn timer(&mut self, text: &str) -> Outcome<Timer> {
        Err(format!("{text}: cycles come round by cycle and compare").into())
    }

    fn message(&self, message: &Message<String, String>) -> (String, String) {
        let (kind, text) = match message {
            Message::Rumors { entries, .. } => ("rumor", entries_text(entries)),
            Message::Heard { needed, known } => match (&needed[..], &known[..]) {
                ([], known) => ("knew", keys(known)),
                (needed, []) => ("needed", keys(needed)),
                (needed, known) => ("needed", format!("{}, knew {}", keys(needed), keys(known))),
            },
            Message::Ask => ("ask", String::new()),
            Message::Exchange(Exchange::Root { .. }) => ("digest", "of all".to_owned()),
            Message::Exchange(Exchange::Tree { range, children, .. }) => {
                ("digests", format!("{} below {range:?}", children.len()))
            }
            Message::Exchange(Exchange::Versions { versions, range, .. }) => {
                ("versions", format!("in {range:?}: {}", keys(versions)))
            }
            Message::Exchange(Exchange::Want(keys)) => ("wants", keys.join(" ")),
            Message::Exchange(Exchange::Entries(entries) | Exchange::Everything { entries, .. }) => {
                ("entries", entries_text(entries))
            }
        };
        (kind.to_owned(), text)
    }

    fn reply(&self, _: &Reply<String>) -> String {
        String::new()
    }

    fn event(&self, event: &Event<String>) -> String {
        match event {
            Event::News(key, _) => format!("hears news of {key}"),
            Event::Removed(key) => format!("loses interest in {key}"),
        }
    }

    fn status(&self, site: &Site) -> String {
        let keys: Vec<String> = site.replica().entries().map(|(key, entry)| shown(key, entry)).collect();
        let keys = if keys.is_empty() { "nothing".to_owned() } else { keys.join(" ") };
        format!("{keys}{}", if site.hot() > 0 { "  infective" } else { "" })
    }

    /// `cycle n1 n2`, `compare n1 n2`: a site's cycle comes round, with this partner.
    fn steer(
        world: &mut World<Self>,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
        _: &mut String,
    ) -> Outcome<bool> {
        let timer = match name {
            "cycle" => Timer::Rumor,
            "compare" => Timer::AntiEntropy,
            _ => return Ok(false),
        };
        let (site, partner) = (node(args)?, node(args)?);
        let place = world.nodes.keys().filter(|peer| **peer != site).position(|peer| *peer == partner);
        world.choices.push_back(place.ok_or("no such partner")? as u32);
        if world.fire(site, timer) { Ok(true) } else { Err(format!("{site} waits for no such cycle").into()) }
    }
}

fn entries_text(entries: &[(String, Entry<String>)]) -> String {
    entries.iter().map(|(key, entry)| shown(key, entry)).collect::<Vec<_>>().join(" ")
}

fn shown(key: &str, entry: &Entry<String>) -> String {
    entry.value().map_or(format!("{key}†"), |value| format!("{key}={value}"))
}

fn keys(versions: &[(String, EntryVersion)]) -> String {
    versions.iter().map(|(key, _)| key.as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Sites>>("gossip/scripts", 3);
}
