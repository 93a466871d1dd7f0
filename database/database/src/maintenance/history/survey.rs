//! What the `HistoryKeeper` reads from the store for one review: the records of backups, the holds
//! of standbys on compacted history, and the newest mark of a revision's time.

use synod_storage::kv::Reader;
use synod_storage::mvcc::{Revision, StoreError, View};

use crate::auth::{AuthVersion, auth_version_of};
use crate::backup::Record;
use crate::moving::Hold;
use crate::times::{self, Mark};

/// The part of a store that a review needs. A part that cannot be read is left out, so that damage
/// in one does not stop the decisions about the others. The default has no part.
#[derive(Debug, Default)]
pub struct Survey {
    pub(super) leads: bool,
    pub(super) revision: Revision,
    /// `None` if they cannot be read.
    pub(super) backups: Option<Backups>,
    pub(super) holds: Vec<StandbyHold>,
    /// `None` if they cannot be read, or if this member does not lead.
    pub(super) marks: Option<Marks>,
}

#[derive(Debug)]
pub(super) struct Backups {
    pub records: Vec<Record>,
    /// The version of the users, which a complete backup has too.
    pub users: AuthVersion,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct StandbyHold {
    pub hold: Hold,
    /// Whether this store lacks the history in spite of the hold.
    pub is_gone: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Marks {
    /// The newest mark; `None` if there are no marks.
    pub last: Option<Mark>,
}

impl Survey {
    /// Reads a view. A member that does not lead decides nothing, and reads only the backups.
    pub fn of<S: Reader>(view: &View<S>, leads: bool) -> Survey {
        let backups = Backups::of(view).ok();
        let mut survey = Survey { leads, revision: view.revision(), backups, ..Survey::default() };
        if !leads {
            return survey;
        }

        for hold in Hold::all(view).unwrap_or_default() {
            survey.holds.push(StandbyHold { hold, is_gone: hold.is_gone_in(view) });
        }
        // `split` returns the last early mark, and some later ones. If all marks count as early,
        // the last early one is the newest.
        let is_early = |_: &Mark| true;
        let later_marks_max = 0;
        if let Ok((last, _)) = times::split(view, is_early, later_marks_max) {
            survey.marks = Some(Marks { last });
        }
        survey
    }
}

impl Backups {
    fn of<S: Reader>(view: &View<S>) -> Result<Backups, StoreError> {
        Ok(Backups { records: Record::all(view)?, users: auth_version_of(view)? })
    }
}
