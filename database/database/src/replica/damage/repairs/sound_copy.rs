//! Gets past a waiting entry with the data of members that have applied it (rule 6 of the
//! [repairs](super)): by the snapshot of one of them, or by a recovery in a new directory.
//!
//! An entry *waits* when it needs data that this member's store has lost. In a *round*, the store
//! asks the other members each of its questions for that data once. A member that cannot help says
//! whether it is sound, and how far it has applied the log.
//!
//! A recovery gives up this member's data directory and its vote. So it needs a proof that the
//! directory is *spare*: sound members hold all its keys, and can elect a leader without it.
//!
//! In an undivided keyspace every member holds all keys, so one round of questions is a proof. With
//! shards, only the members' reports say which keys they hold. A first round then makes the
//! directory *seem* spare, and a later round with later reports proves it.

use std::time::Duration;

use synod_machine::NodeId;
use synod_raft::Index;

use super::failed_questions::Round;
use super::others::can_others_elect;
use crate::flaws::DamageFlaw;
use crate::repair::message::Standing;
use crate::replica::damage::host::{Coverage, Host};

/// The search for a sound copy of this member's keys.
#[derive(Default)]
pub(super) struct SoundCopySearch {
    /// A sound member that has compacted what the waiting entry needs. The next step begins to
    /// fetch its snapshot.
    pub peer: Option<NodeId>,
    /// How often such a member has been chosen. It makes the choice rotate.
    choices: usize,
    /// The entry that waited when the last round proved that this member's directory is spare, and
    /// that it is this member's turn to recover; `None` without such a proof.
    pub may_recover_at: Option<Index>,
    /// The first of the successive rounds that have suggested so, by reports that may be outdated.
    seems_spare: Option<SeemsSpare>,
}

#[derive(Clone, Copy)]
struct SeemsSpare {
    /// The entry that waited.
    entry: Index,
    /// When that round ended, on the clock of
    /// [`report_time`](crate::replica::damage::Holders::report_time).
    since: Duration,
}

impl SoundCopySearch {
    /// Whether there seems to be a sound copy for the entry that waits, if one does.
    pub fn is_in_sight(&self, stalled_at: Option<Index>) -> bool {
        self.peer.is_some() || self.seems_spare.is_some_and(|spare| Some(spare.entry) == stalled_at)
    }

    /// Forgets all signs that the others can do without this member's directory.
    pub fn forget_proof(&mut self) {
        self.may_recover_at = None;
        self.seems_spare = None;
    }

    /// Decides from a finished `round` how to get past an `entry`.
    pub fn look_for(&mut self, host: &impl Host, round: &Round, entry: Index) {
        let needs_all = host.has_flaw(DamageFlaw::NeedsAllOthersSound);
        if needs_all && !round.all_say(|_, peer| is_sound_and_past(peer, entry)) {
            return;
        }

        let sound: Vec<NodeId> =
            round.answers().filter(|(_, peer)| is_sound_and_past(*peer, entry)).map(|(id, _)| id).collect();
        if host.snapshot_has_keys() && !sound.is_empty() {
            // Each round asks another member, in case the link to one is too slow.
            self.choices += 1;
            self.peer = Some(sound[self.choices % sound.len()]);
        }
        self.review_proof(host, round, sound, entry);
    }

    /// Decides whether the `round` proves that this member may recover. `sound` are the sound
    /// members that have applied the `entry`.
    fn review_proof(&mut self, host: &impl Host, round: &Round, sound: Vec<NodeId>, entry: Index) {
        // Damaged members recover in the order of their ids. So it is this member's turn if each
        // other one is either sound and past the entry, or damaged and has a higher id.
        let waits_for_me = |id: NodeId, peer: Standing| id > host.config().me && !peer.is_sound;
        let is_my_turn = round.all_say(|id, peer| is_sound_and_past(peer, entry) || waits_for_me(id, peer));
        if sound.is_empty() || !is_my_turn || !can_others_elect(host) {
            self.forget_proof();
            return;
        }

        match host.coverage(&sound) {
            Coverage::Incomplete => self.forget_proof(),
            Coverage::Reported => {
                let is_proven = self.confirm_reports(host, sound, entry);
                self.may_recover_at = is_proven.then_some(entry);
            }
            Coverage::Certain => self.may_recover_at = Some(entry),
        }
    }

    /// Whether the `sound` members are proven to hold all keys of this one.
    ///
    /// One round can mislead in two ways. A peer may call itself sound, although its attempt to
    /// answer has just run into damage of its own. And its last report may name keys that it has
    /// lost with its disk since. So the first round for an `entry` only notes its time. A later
    /// round is a proof if the peers that are still sound, and have reported after that time, hold
    /// all keys.
    fn confirm_reports(&mut self, host: &impl Host, mut sound: Vec<NodeId>, entry: Index) -> bool {
        let Some(spare) = self.seems_spare.filter(|spare| spare.entry == entry) else {
            self.seems_spare = Some(SeemsSpare { entry, since: host.report_time() });
            return false;
        };
        sound.retain(|peer| host.has_reported_after(*peer, spare.since));
        host.coverage(&sound) != Coverage::Incomplete
    }
}

/// Whether a member is sound, and has applied the entry.
fn is_sound_and_past(peer: Standing, entry: Index) -> bool {
    peer.is_sound && peer.applied >= entry
}
