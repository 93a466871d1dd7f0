//! The session table: a change that is sent several times takes effect at most once.
//!
//! Each node has one session, which is replaced when the node restarts. A session has the sequence
//! numbers of applied changes at or above a floor, which the node itself declares with each change:
//! it no longer waits for the changes below it. So a session's size is limited by the number of
//! changes that a node may have pending. The table is part of the replicated state and of
//! snapshots; without it, old copies would take effect again.

use std::collections::{BTreeMap, VecDeque};

use bytes::{BufMut, Bytes};
use synod_machine::NodeId;

use crate::change::Envelope;
use crate::codec::{Codec, decode, record};

/// The origin of changes that a cluster itself proposes, once and in its own term, such as revoking
/// a lease. They need no session.
pub const INTERNAL: NodeId = NodeId(0);

/// The session table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Sessions {
    sessions: BTreeMap<NodeId, Session>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Session {
    /// The node's newest boot from which a change was applied. Changes of earlier ones are ignored.
    boot: u64,
    /// No change with a lower sequence number takes effect any more.
    floor: u64,
    /// The applied sequence numbers at or above the floor, ascending. They mostly come in order,
    /// and all of them are encoded after each batch, so a queue is faster than a tree.
    applied: VecDeque<u64>,
}

record!(Sessions { sessions });

/// The stored form has the count of the applied sequence numbers in 64 bits.
impl Codec for Session {
    fn encode(&self, out: &mut impl BufMut) {
        out.put_u64_le(self.boot);
        out.put_u64_le(self.floor);
        out.put_u64_le(self.applied.len() as u64);
        for sequence in &self.applied {
            out.put_u64_le(*sequence);
        }
    }

    fn decode(bytes: &mut Bytes) -> Option<Session> {
        let boot = decode(bytes)?;
        let floor = decode(bytes)?;
        let count: u64 = decode(bytes)?;
        let applied: VecDeque<u64> = (0..count).map(|_| decode(bytes)).collect::<Option<_>>()?;
        applied.iter().is_sorted_by(|one, next| one < next).then_some(Session { boot, floor, applied })
    }
}

impl Session {
    /// The place in `applied` at which to insert a sequence number; `None` if it is not new.
    fn place_of(&self, sequence: u64) -> Option<usize> {
        if sequence < self.floor {
            None
        } else if self.applied.back() < Some(&sequence) {
            // The usual case: it is above the last applied number, or there is none.
            Some(self.applied.len())
        } else {
            self.applied.binary_search(&sequence).err()
        }
    }
}

impl Sessions {
    /// Returns whether a change may take effect, and records it: it is the first copy, and its
    /// origin may still wait for it.
    pub(crate) fn record(&mut self, envelope: &Envelope) -> bool {
        if envelope.origin == INTERNAL {
            return true;
        }
        let session = self.sessions.entry(envelope.origin).or_default();
        if envelope.boot < session.boot {
            return false;
        }
        if envelope.boot > session.boot {
            *session = Session { boot: envelope.boot, floor: 0, applied: VecDeque::new() };
        }

        let Some(place) = session.place_of(envelope.sequence) else { return false };
        session.applied.insert(place, envelope.sequence);
        if envelope.floor > session.floor {
            session.floor = envelope.floor;
            session.applied.drain(..session.applied.partition_point(|sequence| *sequence < envelope.floor));
        }
        true
    }

    /// Whether [`Sessions::record`] would let a change take effect.
    pub(crate) fn is_new(&self, envelope: &Envelope) -> bool {
        self.sessions.get(&envelope.origin).is_none_or(|session| {
            let is_new_in_boot = session.place_of(envelope.sequence).is_some();
            envelope.boot > session.boot || (envelope.boot == session.boot && is_new_in_boot)
        })
    }

    /// The sequence numbers of a node's boot that this table has as applied, and `earlier` has not.
    pub fn decided_since(&self, earlier: &Sessions, node: NodeId, boot: u64) -> Vec<u64> {
        let of = |table: &Sessions| {
            let session = table.sessions.get(&node).filter(|session| session.boot == boot);
            session.map(|session| session.applied.clone()).unwrap_or_default()
        };
        let before = of(earlier);
        of(self).into_iter().filter(|sequence| before.binary_search(sequence).is_err()).collect()
    }

    /// The newest boot of a node from which a change was applied; 0 if there is none.
    pub fn boot(&self, node: NodeId) -> u64 {
        self.sessions.get(&node).map_or(0, |session| session.boot)
    }

    /// The binary form, as it is in the store.
    pub fn encode(&self) -> Bytes {
        // A session has its node, its boot, its floor and a count before its sequence numbers.
        let numbers: usize = self.sessions.values().map(|session| 4 + session.applied.len()).sum();
        let mut out = Vec::with_capacity((numbers + 1) * size_of::<u64>());
        Codec::encode(self, &mut out);
        out.into()
    }

    /// Decodes what [`Sessions::encode`] wrote; `None` for anything else.
    pub fn decode(bytes: Bytes) -> Option<Sessions> {
        Sessions::from_bytes(bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::Attributes;
    use crate::change::Change;

    fn envelope(origin: u64, boot: u64, sequence: u64, floor: u64) -> Envelope {
        let change = Change::Publish(Attributes::default());
        Envelope { origin: NodeId(origin), boot, sequence, floor, change }
    }

    /// A node that proposes, gives up and restarts. Copies of what it sent stay in the network
    /// forever.
    #[derive(Clone, Debug)]
    enum Step {
        Propose,
        /// The oldest pending change was applied or given up: the floor rises.
        Settle,
        Restart,
        /// Some copy arrives, not necessarily for the first time.
        Arrive(prop::sample::Index),
    }

    fn steps() -> impl Strategy<Value = (u64, Step)> {
        let step = prop_oneof![
            4 => Just(Step::Propose),
            2 => Just(Step::Settle),
            1 => Just(Step::Restart),
            8 => any::<prop::sample::Index>().prop_map(Step::Arrive),
        ];
        (1..3u64, step)
    }

    #[derive(Default)]
    struct Origin {
        boot: u64,
        next: u64,
        waiting: BTreeSet<u64>,
    }

    proptest! {
        // Guarantee (node): A change is applied at most once, however often it is sent.
        #[test]
        fn a_proposal_is_let_through_at_most_once(steps in prop::collection::vec(steps(), 1..200)) {
            let mut sessions = Sessions::default();
            let mut origins: BTreeMap<u64, Origin> = BTreeMap::new();
            let mut copies: Vec<Envelope> = Vec::new();
            let mut admitted: BTreeSet<(NodeId, u64, u64)> = BTreeSet::new();
            for (node, step) in steps {
                let origin = origins.entry(node).or_default();
                match step {
                    Step::Propose => {
                        let floor = origin.waiting.first().copied().unwrap_or(origin.next);
                        copies.push(envelope(node, origin.boot, origin.next, floor));
                        origin.waiting.insert(origin.next);
                        origin.next += 1;
                    }
                    Step::Settle => drop(origin.waiting.pop_first()),
                    Step::Restart => *origin = Origin { boot: origin.boot + 1, ..Origin::default() },
                    Step::Arrive(_) if copies.is_empty() => {}
                    Step::Arrive(which) => {
                        let copy = which.get(&copies);
                        let name = (copy.origin, copy.boot, copy.sequence);
                        let newest = admitted.range(..=(copy.origin, u64::MAX, 0)).next_back().copied();
                        let newest_boot = newest.filter(|name| name.0 == copy.origin).map_or(0, |name| name.1);
                        let session = sessions.sessions.get(&copy.origin);
                        let floor = session.filter(|s| s.boot == copy.boot).map_or(0, |s| s.floor);
                        let is_first = !admitted.contains(&name);
                        let expected = is_first && copy.boot >= newest_boot && copy.sequence >= floor;
                        prop_assert_eq!(sessions.is_new(copy), expected, "{:?}", copy);
                        prop_assert_eq!(sessions.record(copy), expected, "{:?}", copy);
                        if expected {
                            admitted.insert(name);
                        }
                    }
                }
                // A snapshot or a restart at any moment changes nothing.
                sessions = Sessions::decode(sessions.encode()).expect("it was encoded just now");
                for session in sessions.sessions.values() {
                    prop_assert!(session.applied.front().is_none_or(|first| *first >= session.floor));
                }
            }
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            if let Some(sessions) = Sessions::decode(bytes.clone().into()) {
                prop_assert_eq!(Sessions::decode(sessions.encode()), Some(sessions));
            }
        }
    }

    // Guarantee (node): The table that detects duplicate changes has a bounded size.
    #[test]
    fn the_table_holds_what_is_at_or_above_the_floor_and_nothing_of_earlier_lives() {
        let mut sessions = Sessions::default();
        for sequence in 0..10_000 {
            assert!(sessions.record(&envelope(1, 1, sequence, sequence.saturating_sub(10))));
            assert!(sessions.sessions[&NodeId(1)].applied.len() <= 11);
        }
        assert!(!sessions.record(&envelope(1, 1, 5, 0)), "below the floor, whatever floor the old copy has");
        assert!(sessions.record(&envelope(1, 2, 0, 0)));
        assert_eq!(sessions.sessions[&NodeId(1)].applied.len(), 1);
        assert!(!sessions.record(&envelope(1, 1, 10_000, 0)), "of an earlier boot");
    }

    #[test]
    fn what_a_group_proposes_by_itself_has_no_session() {
        let mut sessions = Sessions::default();
        let internal = envelope(INTERNAL.0, 0, 0, 0);
        assert!(sessions.record(&internal) && sessions.record(&internal));
        assert_eq!(sessions, Sessions::default());
    }

    #[test]
    fn what_follows_the_table_is_refused() {
        let mut bytes = Sessions::default().encode().to_vec();
        bytes.push(0);
        assert_eq!(Sessions::decode(bytes.into()), None);
    }
}
