//! The unit of a continuous backup. The writer says what it has ([`Wanted`]), and a member answers
//! with a [`Frame`] of what has happened since. A *mark* maps a time to a revision.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{CopyPage, LeaseId, Revision, StoreError, View};

use crate::auth::{AuthVersion, META_STATE, auth_version_of};
use crate::codec::{decode_stored, record};
use crate::shard_map::{Abandoned, META_ABANDONED};
use crate::times::{self, Mark};

/// What the writer of a backup has, and so does not need again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The last revision that the writer has; `None` to begin at the newest one.
    pub after: Option<Revision>,
    /// The revision of the last mark that it has.
    pub marked: Revision,
    /// The version of the users that it has; `None` if it has none.
    pub users: Option<AuthVersion>,
    /// Whether it wants a list of all leases.
    pub lists_leases: bool,
}

/// The changes of some revisions, and the state that has no revisions: leases, users and times.
/// That state is from one *view* of a member, which may be at a later revision than the changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frame {
    /// The revision before the first change.
    pub after: Revision,
    /// The last revision of which the pages have all changes. They may have later ones too.
    pub until: Revision,
    /// Encoded [`CopyPage`]s.
    pub pages: Vec<Bytes>,
    /// The revision of the view.
    pub revision: Revision,
    /// The index of the view's last entry.
    pub index: u64,
    /// The member's time just after it has taken the view, in milliseconds since 1970.
    pub millis: u64,
    /// The compacted revision of the view.
    pub compacted: Revision,
    /// Leases of the view, with their seconds to live. It includes every lease of the view that the
    /// changes name.
    pub leases: BTreeMap<LeaseId, i64>,
    /// Whether the view has no other leases.
    pub has_all_leases: bool,
    /// Leases of earlier frames that the view lacks. [`Frame::shorten`] finds them.
    pub ended_leases: Vec<LeaseId>,
    /// The version and the stored form of the users, if they differ from the writer's.
    pub users: Option<(AuthVersion, Bytes)>,
    /// The marks after the last one that the writer has.
    pub marks: Vec<Mark>,
}

record!(Wanted { after, marked, users, lists_leases });
record!(Frame {
    after,
    until,
    pages,
    revision,
    index,
    millis,
    compacted,
    leases,
    has_all_leases,
    ended_leases,
    users,
    marks,
});

impl Frame {
    /// The state of a view. The caller adds the pages with [`Frame::add`], and may lower `until`.
    ///
    /// # Errors
    /// When the store cannot be read, or changes cannot lead from `wanted` to this view.
    pub fn begin<S: Reader>(view: &View<S>, wanted: &Wanted, millis: u64) -> Result<Frame, StoreError> {
        let revision = view.revision();
        let compacted = view.compacted();
        let after = wanted.after.unwrap_or(revision);
        if !(1..=revision).contains(&after) {
            return Err(StoreError::FutureRevision { requested: after, current: revision });
        }
        // A shard that is given up loses its keys without any change, so no changes lead across the
        // revision `at` of that. The writer gets the error for history that is gone.
        let abandoned: Option<Abandoned> = decode_stored(view.meta(META_ABANDONED)?, "abandoned shards")?;
        if abandoned.iter().flatten().any(|(_, at)| *at > after) {
            return Err(StoreError::Compacted { requested: after, compacted });
        }

        let version = auth_version_of(view)?;
        let users = if wanted.users == Some(version) { None } else { view.meta(META_STATE)? };
        let leases = if wanted.lists_leases { view.leases()? } else { Vec::new() };
        let (_, marks) = times::split(view, |mark| mark.revision <= wanted.marked, usize::MAX)?;
        Ok(Frame {
            after,
            until: revision,
            revision,
            index: view.applied_index(),
            millis,
            compacted,
            leases: BTreeMap::from_iter(leases),
            has_all_leases: wanted.lists_leases,
            users: users.map(|users| (version, users)),
            marks,
            ..Frame::default()
        })
    }

    /// Adds a page, and the leases that its changes name, as far as the view has them. `bytes` is
    /// the encoded form of `page`.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn add<S: Reader>(
        &mut self,
        view: &View<S>,
        bytes: Bytes,
        page: &CopyPage,
    ) -> Result<(), StoreError> {
        for id in BTreeSet::from_iter(page.leases()) {
            if let Some(ttl) = view.lease_ttl_seconds(id)? {
                self.leases.insert(id, ttl);
            }
        }
        self.pages.push(bytes);
        Ok(())
    }

    /// Keeps of a list of all leases only its differences from the `known` ones, and those that the
    /// changes name.
    ///
    /// # Errors
    /// When a page is damaged.
    pub fn shorten(&mut self, known: &BTreeMap<LeaseId, i64>) -> Result<(), StoreError> {
        if !self.has_all_leases {
            return Ok(());
        }
        self.has_all_leases = false;

        let mut named = BTreeSet::new();
        if !self.leases.is_empty() {
            for page in &self.pages {
                named.extend(CopyPage::of(page)?.leases());
            }
        }
        self.ended_leases = known.keys().copied().filter(|id| !self.leases.contains_key(id)).collect();
        self.leases.retain(|id, ttl| named.contains(id) || known.get(id) != Some(ttl));
        Ok(())
    }

    /// Whether it has nothing that a restore needs.
    pub fn is_empty(&self) -> bool {
        let has_leases = self.has_all_leases || !self.leases.is_empty() || !self.ended_leases.is_empty();
        self.until == self.after && !has_leases && self.users.is_none() && self.marks.is_empty()
    }
}
