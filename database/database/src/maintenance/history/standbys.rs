//! Ends the [holds](Hold) of compacted history that have become too large or too old. A hold
//! retains history for a standby, or for the source of this cluster's own move. The leader calls
//! this in each review.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::Mono;

use super::survey::StandbyHold;
use super::{Kept, Notice, Proposal, Round};
use crate::move_state::MoveState;
use crate::moving::{Hold, Room};

/// A hold is logged only when it has lasted for this time. A standby that keeps up releases history
/// sooner, which is not worth a line in the log.
const QUIET_TIME: Duration = Duration::from_secs(10);

/// The holds that this member has seen as the leader.
#[derive(Debug, Default)]
pub(super) struct StandbyHolds {
    seen: BTreeMap<Hold, Seen>,
}

#[derive(Debug)]
struct Seen {
    /// When this leader first saw the hold.
    since: Mono,
    /// Whether the notice that the history is kept has been given.
    is_logged: bool,
    /// Whether the notice that it is gone has been given.
    is_loss_logged: bool,
}

impl StandbyHolds {
    /// Adds to a leader's round what the present `holds` call for.
    pub fn review(
        &mut self,
        holds: &[StandbyHold],
        moving: &MoveState,
        room: Room,
        now: Mono,
        round: &mut Round,
    ) {
        // The hold of a standby that has advanced is another one, whose age begins anew.
        self.seen.retain(|seen, _| holds.iter().any(|present| present.hold == *seen));
        for &StandbyHold { hold, is_gone } in holds {
            let seen =
                self.seen.entry(hold).or_insert(Seen { since: now, is_logged: false, is_loss_logged: false });
            let age = now.since(seen.since);
            let kept = Kept { revision: hold.revision, purpose: hold.purpose(moving) };
            if let Some(reason) = Hold::reason_to_lapse(moving, room, age) {
                let notice = Some(Notice::HistoryIsReleased(kept, reason));
                round.proposals.push(Proposal { change: hold.lapse(), notice });
            } else if is_gone {
                if !seen.is_loss_logged {
                    seen.is_loss_logged = true;
                    round.notices.push(Notice::HistoryIsGone(kept));
                }
            } else if !seen.is_logged && age >= QUIET_TIME {
                seen.is_logged = true;
                round.notices.push(Notice::HistoryIsKept(kept));
            }
        }
    }
}
