//! The links between the members, as their failure detectors measure them.
//!
//! Both ends of a link may report it, and the two reports make one row. A report's `via` is the
//! member through which the link takes a detour, or 0 if it is direct. The parameter `name` gives
//! the name of the member with an id.

use std::collections::{BTreeMap, BTreeSet};

use synod_api::summary::Link;

use crate::Summary;
use crate::json::{self, Object};
use crate::table::Table;

/// A larger cluster shows only the links of its leader, and those that take a detour.
const ALL_PAIRS_MEMBERS_MAX: usize = 5;
/// A larger offset of two clocks gets a sentence.
const OFFSET_SECONDS_MAX: f64 = 1.0;

/// The measurements, by the ids of the member that has made them and of its peer.
#[derive(Debug, Default)]
pub struct Links(BTreeMap<(u64, u64), Link>);

/// Two members, in the order of their names.
#[derive(Clone, Copy)]
struct Pair {
    one: u64,
    other: u64,
}

impl Links {
    pub fn add(&mut self, Summary { status, links, .. }: &Summary) {
        let Some(header) = &status.header else { return };
        self.0.extend(links.iter().map(|link| ((header.member_id, link.peer), *link)));
    }

    /// Whether some members reach each other only through a third.
    pub fn has_detour(&self) -> bool {
        self.0.values().any(|link| link.via != 0)
    }

    /// Each pair of members once, in the order of their names.
    fn pairs(&self, name: &dyn Fn(u64) -> String) -> Vec<Pair> {
        // A member is sorted by its name, and by its id if two names are equal.
        let sort_key = |id: u64| (name(id), id);
        let mut pairs = BTreeSet::new();
        for &(from, to) in self.0.keys() {
            let mut ends = [sort_key(from), sort_key(to)];
            ends.sort();
            pairs.insert(ends);
        }
        pairs.into_iter().map(|[(_, one), (_, other)]| Pair { one, other }).collect()
    }

    /// A figure of a pair, from whichever end has it.
    fn at_either_end<T>(&self, Pair { one, other }: Pair, figure: impl Fn(&Link) -> Option<T>) -> Option<T> {
        [(one, other), (other, one)].iter().find_map(|ends| figure(self.0.get(ends)?))
    }

    /// How far the second member's clock is ahead, in seconds.
    fn offset(&self, Pair { one, other }: Pair) -> Option<f64> {
        let measured = |ends| self.0.get(&ends).and_then(|link| link.clock_offset_seconds);
        measured((one, other)).or_else(|| measured((other, one)).map(|seconds| -seconds))
    }

    /// The third member through which the pair is connected; `None` for a direct link.
    fn via(&self, pair: Pair) -> Option<u64> {
        self.at_either_end(pair, |link| Some(link.via).filter(|via| *via != 0))
    }

    /// Sentences about the first detour and the largest offset, each with a space before it.
    pub fn complaints(&self, name: &dyn Fn(u64) -> String) -> String {
        let pairs = self.pairs(name);
        let mut sentences = String::new();

        let detour = pairs.iter().find_map(|pair| Some((self.via(*pair)?, *pair)));
        if let Some((via, Pair { one, other })) = detour {
            sentences +=
                &format!(" {} and {} reach each other only through {}.", name(one), name(other), name(via));
        }

        let offsets = pairs.iter().filter_map(|pair| Some((self.offset(*pair)?.abs(), *pair)));
        let largest = offsets.max_by(|(one, _), (other, _)| one.total_cmp(other));
        if let Some((seconds, Pair { one, other })) = largest
            && seconds > OFFSET_SECONDS_MAX
        {
            sentences +=
                &format!(" The clocks of {} and {} differ by {seconds:.1} s.", name(one), name(other));
        }
        sentences
    }

    /// `None` if no member has reported a link.
    pub fn table(&self, name: &dyn Fn(u64) -> String, leader: Option<u64>) -> Option<Table> {
        let mut pairs = self.pairs(name);
        let members: BTreeSet<u64> = pairs.iter().flat_map(|&Pair { one, other }| [one, other]).collect();
        if members.len() > ALL_PAIRS_MEMBERS_MAX {
            let has_leader = |Pair { one, other }| leader.is_some_and(|id| id == one || id == other);
            pairs.retain(|pair| has_leader(*pair) || self.via(*pair).is_some());
        }
        if pairs.is_empty() {
            return None;
        }
        let rows = pairs.iter().map(|pair| self.row(*pair, name));
        Some(Table::new("link,round trip,phi,syncs,clock offset", rows))
    }

    fn row(&self, pair: Pair, name: &dyn Fn(u64) -> String) -> Vec<String> {
        let Pair { one, other } = pair;
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let sync = |ends| or_dash(self.0.get(&ends).and_then(|link: &Link| link.sync_seconds).map(time));
        let via = self.via(pair).map(|via| format!(" via {}", name(via)));
        vec![
            format!("{} - {}{}", name(one), name(other), via.unwrap_or_default()),
            or_dash(self.at_either_end(pair, |link| link.round_trip_seconds).map(time)),
            or_dash(self.at_either_end(pair, |link| link.phi).map(|phi| format!("{phi:.1}"))),
            // A member reports the sync time of its peer, so `one`'s own time comes first.
            format!("{} / {}", sync((other, one)), sync((one, other))),
            or_dash(self.offset(pair).map(signed_time)),
        ]
    }

    /// The links that one member has measured; `None` if it reports none.
    pub fn to_json(&self, member: u64) -> Option<String> {
        let measured = self.0.range((member, 0)..=(member, u64::MAX));
        let links: Vec<String> = measured.map(|(_, link)| link_json(link)).collect();
        (!links.is_empty()).then(|| json::list(links))
    }
}

fn link_json(link: &Link) -> String {
    let finite = |figure: Option<f64>| figure.filter(|it| it.is_finite()).map(|it| it.to_string());
    let via = (link.via != 0).then(|| json::string(&format!("{:x}", link.via)));
    Object::new()
        .text("peer", &format!("{:x}", link.peer))
        .object("round_trip_seconds", finite(link.round_trip_seconds))
        .object("phi", finite(link.phi))
        .object("sync_seconds", finite(link.sync_seconds))
        .object("clock_offset_seconds", finite(link.clock_offset_seconds))
        .object("via", via)
        .finish()
}

fn signed_time(seconds: f64) -> String {
    let sign = if seconds < 0.0 { '-' } else { '+' };
    format!("{sign}{}", time(seconds.abs()))
}

fn time(seconds: f64) -> String {
    match seconds * 1e3 {
        ..10.0 => format!("{:.1} ms", seconds * 1e3),
        ..1_000.0 => format!("{:.0} ms", seconds * 1e3),
        _ => format!("{seconds:.1} s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_ends_of_a_link_make_one_row_and_bad_links_a_sentence() {
        let link = |peer, sync, phi, offset, via| {
            let mut link = Link::default();
            (link.peer, link.via, link.phi) = (peer, via, phi);
            (link.round_trip_seconds, link.sync_seconds) = (Some(0.0004), Some(sync));
            link.clock_offset_seconds = offset;
            link
        };
        let links = Links(BTreeMap::from([
            ((1, 2), link(2, 0.020, None, None, 0)),
            ((2, 1), link(1, 1.5, Some(0.25), Some(3.0), 3)),
        ]));
        let name = |id| format!("n{id}");
        let mut text = Vec::new();
        links.table(&name, Some(1)).unwrap().write_simple(&mut text).unwrap();
        assert_eq!(String::from_utf8(text).unwrap(), "n1 - n2 via n3, 0.4 ms, 0.2, 1.5 s / 20 ms, -3.0 s\n");
        assert_eq!(
            links.complaints(&name),
            " n1 and n2 reach each other only through n3. The clocks of n1 and n2 differ by 3.0 s."
        );
        assert_eq!(
            links.to_json(1).unwrap(),
            r#"[{"peer":"2","round_trip_seconds":0.0004,"sync_seconds":0.02}]"#
        );
    }
}
