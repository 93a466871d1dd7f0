//! Alters one field of a message.

use synod_machine::NodeId;
use synod_protocols::fields::Visitor;

/// Shows a visitor the fields of a message.
pub type Visit<T> = fn(&mut T, &mut dyn Visitor);

/// The length of a list that is far longer than any node expects.
const LONG: usize = 1_000;

/// One field of a message, and its new value.
#[derive(Clone, Copy, Debug)]
pub struct Alteration {
    /// The index of the field, in the order of the visit.
    pub field: usize,
    pub to: Extreme,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Extreme {
    Zero,
    One,
    Less,
    More,
    /// Much higher, but still credible from a peer.
    Far,
    Half,
    AlmostMost,
    Most,
}

pub const EXTREMES: [Extreme; 8] = [
    Extreme::Zero,
    Extreme::One,
    Extreme::Less,
    Extreme::More,
    Extreme::Far,
    Extreme::Half,
    Extreme::AlmostMost,
    Extreme::Most,
];

impl Extreme {
    fn number(self, number: u64, most: u64) -> u64 {
        match self {
            Extreme::Zero => 0,
            Extreme::One => 1,
            Extreme::Less => number.saturating_sub(1),
            Extreme::More => number.saturating_add(1).min(most),
            Extreme::Far => number.saturating_add(1 << 40).min(most),
            Extreme::Half => most / 2 + 1,
            Extreme::AlmostMost => most - 1,
            Extreme::Most => most,
        }
    }

    fn length(self, length: usize) -> usize {
        match self {
            Extreme::Zero => 0,
            Extreme::Less => length.saturating_sub(1),
            Extreme::More => length + 1,
            Extreme::Most => LONG,
            _ => length,
        }
    }
}

/// Carries an alteration out, and counts fields.
#[derive(Default)]
struct Altering {
    wanted: Option<Alteration>,
    seen: usize,
    changed: bool,
    /// The altered message could be true, so only its sender can know that it is false.
    lies: bool,
}

impl Altering {
    fn change<T: PartialEq>(&mut self, old: T, new: impl Fn(Extreme, &T) -> T, is_absurd: bool) -> T {
        let index = self.seen;
        self.seen += 1;
        let Some(Alteration { to, .. }) = self.wanted.filter(|wanted| wanted.field == index) else {
            return old;
        };
        let new = new(to, &old);
        self.changed = new != old;
        let is_extreme = matches!(to, Extreme::Half | Extreme::AlmostMost | Extreme::Most);
        self.lies = !(is_absurd && is_extreme);
        new
    }
}

impl Visitor for Altering {
    fn number(&mut self, number: u64, most: u64) -> u64 {
        self.change(number, |extreme, number| extreme.number(*number, most), true)
    }

    fn name(&mut self, name: NodeId) -> NodeId {
        self.change(name, |extreme, name| NodeId(extreme.number(name.0, u64::MAX)), false)
    }

    fn length(&mut self, length: usize) -> usize {
        self.change(length, |extreme, length| extreme.length(*length), false)
    }
}

/// The number of fields of a message.
pub fn fields_of<T: Clone>(visit: Visit<T>, message: &T) -> usize {
    let mut altering = Altering::default();
    visit(&mut message.clone(), &mut altering);
    altering.seen
}

/// The message with one field altered, and whether it is a lie; `None` if nothing changed.
pub fn altered<T: Clone>(visit: Visit<T>, message: &T, alteration: Alteration) -> Option<(T, bool)> {
    let mut message = message.clone();
    let mut altering = Altering { wanted: Some(alteration), ..Altering::default() };
    visit(&mut message, &mut altering);
    altering.changed.then_some((message, altering.lies))
}

#[test]
fn serde_shows_every_number_name_and_length() {
    use std::collections::{BTreeMap, BTreeSet};
    use std::time::Duration;

    use synod_protocols::{fields::visit, merkle::Range};

    fn with<T: super::Wire + Clone>(value: T, field: usize, to: Extreme) -> T {
        altered(visit, &value, Alteration { field, to }).unwrap().0
    }
    let mixed = |number: i32| (true, 'x', Some(Ok::<_, ()>(BTreeMap::from([(NodeId(1), number)]))), 0.5);
    assert_eq!(fields_of(visit, &mixed(7)), 3);
    assert_eq!(with(mixed(7), 2, Extreme::Half), mixed(i32::MIN));
    assert_eq!(with(Duration::ZERO, 0, Extreme::Most), Duration::MAX);
    assert_eq!(with(String::from("a"), 0, Extreme::More), "ax");
    assert_eq!(with(vec![1_u8, 2], 0, Extreme::More), [1, 2, 1]);
    assert_eq!(with(BTreeSet::from([NodeId(1)]), 0, Extreme::Most).len(), LONG);
    assert_eq!(with(BTreeSet::<NodeId>::new(), 0, Extreme::Most).len(), LONG);
    assert!(with(Vec::<u8>::new(), 0, Extreme::More).is_empty());
    assert_eq!(with(Range::ALL, 0, Extreme::Most), Range::ALL, "decoding refuses the level");
}
