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
        let seen_incarnation = witness.incarnations.seen.get(&id).copied().unwrap_or_default();
        let has_recovered_since = self.incarnations.own > seen_incarnation;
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
}
