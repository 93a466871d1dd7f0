//! The messages with which `synod repair` brings a single member the keys that it has lost.
//!
//! The command sends an [`Offer`], and the member answers with a [`Receipt`]. The member keeps no
//! state between offers. Each offer names the copy from which its keys come, and the member checks
//! that the copy has the member's own history: by its record of the backup, or by the witness of
//! the standby.

use bytes::Bytes;
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{Revision, SubRevisions, Supplied, Supply, SupplyObstacle, View};

use crate::codec::{record, variants};
use crate::move_state::MoveState;

/// A copy of a member's keys outside its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OutsideCopy {
    /// A continuous backup.
    Backup {
        /// The random id of its line of history.
        line: u64,
    },
    /// Another cluster that follows this one, and can take its place.
    Standby {
        /// The id of its move.
        id: u32,
        /// The revision in the witness that its primary has confirmed.
        witnessed: Revision,
    },
}

/// A request to a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Offer {
    /// The copy. Without one, the member only reports its damage.
    pub copy: Option<OutsideCopy>,
    /// Keys of that copy for the member to take; `None` if the offer only asks what is lost.
    pub supply: Option<Supply>,
    /// The key from which on the member lists what is still lost.
    pub from: Bytes,
}

/// The member's answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Receipt {
    /// The last revision at which the copy may be read, because it shares the member's history up
    /// to there; 0 for an offer without a copy.
    pub revision: Revision,
    /// The effect of the supply. It is durable.
    pub supplied: Supplied,
    /// The first spans with lost keys, from [`Offer::from`] on.
    pub lost: Vec<Span>,
    /// Whether some history is damaged.
    pub has_lost_history: bool,
    /// Whether the member is still at work on its damage, so that this list may change.
    pub is_examining: bool,
}

variants!(OutsideCopy { 0 => Backup { line }, 1 => Standby { id, witnessed } });
variants!(SupplyObstacle { 0 => Busy, 1 => UnknownChanges });
record!(Supply { revision, spans, versions });
record!(Supplied { restored, obstacle });
record!(Offer { copy, supply, from });
record!(Receipt { revision, supplied, lost, has_lost_history, is_examining });

impl OutsideCopy {
    /// Names the standby of which `view` is a snapshot.
    ///
    /// # Errors
    /// With the reason why its keys are not known to be its primary's.
    pub fn of_standby<S: Reader>(view: &View<S>) -> Result<OutsideCopy, String> {
        let state = MoveState::of(view).map_err(|error| error.to_string())?;
        if !state.is_standby {
            return Err("that cluster is no standby".to_owned());
        }
        if !state.phase.source_leads() {
            return Err("that standby has taken over, so its keys may be newer than this member's".to_owned());
        }
        if !state.is_whole() {
            return Err("that standby is taking a new copy, and has only a part of the keys".to_owned());
        }
        if state.parting().is_some() {
            return Err(
                "that standby has another history than its primary; see `synod move status` there".to_owned()
            );
        }
        let unproved = "that standby has left no witness at its primary, because a member has run 0.1.4";
        let witnessed = state.proofs.witnessed.ok_or(unproved)?;
        Ok(OutsideCopy::Standby { id: state.id, witnessed })
    }

    /// Why a member refuses the copy if they share no revision.
    pub(crate) fn refusal(self) -> &'static str {
        match self {
            OutsideCopy::Backup { .. } => {
                "this member has no record of that line of the backup, so its history may be another one. \
                 `synod backup status` shows the member's backups, and `synod backup list` the lines for --line"
            }
            OutsideCopy::Standby { .. } => {
                "this member lacks the witness of that standby, so its history may be another one"
            }
        }
    }

    /// Whether the copy numbers the changes within a revision as the member does.
    pub(crate) fn sub_revisions(self) -> SubRevisions {
        match self {
            OutsideCopy::Backup { .. } => SubRevisions::Same,
            OutsideCopy::Standby { .. } => SubRevisions::MayDiffer,
        }
    }
}
