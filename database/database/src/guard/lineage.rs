//! The evidence of lost data between members that have not met since the loss.
//!
//! A member learns of its loss in the handshake of a connection. A member that is being forced
//! makes no handshakes, and its log may be of a cluster that two members on empty disks have
//! founded. So before `forcing.rs` compares the members' logs, it checks their [`Lineage`]s, which
//! have the facts that a handshake would show.
//!
//! A member has lost data if its own list of lives lacks what a peer has seen of it. Each recovery
//! makes it a new *incarnation*, with a higher number, against which older sightings do not count.

use synod_machine::NodeId;
use synod_raft::Index;

use super::{Guard, Incarnations};
use crate::codec::{Codec, record};
use crate::lives::{Lives, Mismatch};

/// A member's own lives, and what it has seen of those of its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    lives: Lives,
    incarnations: Incarnations,
}

record!(Lineage { lives, incarnations });

impl Lineage {
    /// The lineage of the member with this guard.
    pub fn of(guard: &Guard) -> Lineage {
        Lineage { lives: guard.lives.clone(), incarnations: guard.incarnations.clone() }
    }

    /// The binary form.
    pub fn encoded(&self) -> Vec<u8> {
        self.to_bytes().into()
    }

    /// Reads the binary form; `None` for anything else.
    pub fn decoded(bytes: Vec<u8>) -> Option<Lineage> {
        Lineage::from_bytes(bytes.into())
    }

    /// How the member `id`, which has this lineage, differs from what the member with the lineage
    /// `witness` has seen of it. `None` if it does not differ, or has recovered since.
    pub(super) fn loss_known_to(&self, id: NodeId, witness: &Lineage) -> Option<Mismatch> {
        let has_recovered_since = self.incarnations.own > witness.seen_incarnation(id);
        if has_recovered_since {
            return None;
        }
        // Credentials are what a member shows in a handshake. The check takes the directory and the
        // lives from `own`, and the sighting of `id` from `theirs`. It ignores the rest, so no
        // published directory (`None`) and no count of records (0) is given.
        let own = self.lives.credentials(id, None, 0);
        let theirs = witness.lives.credentials(id, None, 0);
        own.check(&theirs).err()
    }

    /// Whether this member has admitted the member `id`, whose lineage is `peer`, on the directory
    /// that it has now.
    pub(super) fn has_admitted(&self, id: NodeId, peer: &Lineage) -> bool {
        let directory = peer.lives.present(0).directory;
        self.lives.sightings().get(&id).is_some_and(|seen| seen.directory == directory)
    }

    /// Whether this member and `other` have admitted some third member on different directories,
    /// with no recovery in between. One of the two has then worked with a member that had lost its
    /// data and did not know it.
    pub(super) fn contradicts(&self, other: &Lineage) -> bool {
        self.lives.sightings().iter().any(|(id, seen)| {
            let Some(seen_by_other) = other.lives.sightings().get(id) else { return false };
            let is_same_incarnation = self.seen_incarnation(*id) == other.seen_incarnation(*id);
            is_same_incarnation && seen.directory != seen_by_other.directory
        })
    }

    fn seen_incarnation(&self, id: NodeId) -> Index {
        self.incarnations.seen.get(&id).copied().unwrap_or_default()
    }
}
