//! The proof that a primary still has the history that its standby has copied.
//!
//! A cluster that was restored, or started on empty disks, keeps its id and uses revisions again.
//! Once it has compacted beyond the copy, no event can show that. So a standby that is in step
//! leaves a *witness* at its primary, as the writer of a backup leaves its record. A restore drops
//! the witness, empty disks never had it, and an old copy of the disks has an old one. Without a
//! recent one, the standby gives up nothing.

use bytes::Bytes;
use synod_storage::kv::{Kv, Reader};
use synod_storage::mvcc::{Store, StoreError, View};

use super::host::{Host, MoveError, UNKNOWN_STEP};
use super::leader::Leader;
use crate::codec::{Codec as _, decode_stored, record};
use crate::move_state::Step;

const META_WITNESSES: &[u8] = b"witnesses";
/// The most witnesses. Those of standbys that are gone are the first to make room.
const WITNESSES_MAX: usize = 16;
/// The seconds after which a witness is renewed. Each renewal is an entry in the primary's log.
const RENEW_SECONDS: u64 = 60;
/// A witness may be this much older than the last moment at which the standby was in step.
const AGE_SECONDS_MAX: u64 = 2 * RENEW_SECONDS;

struct Witness {
    /// The id of the standby's move.
    standby: u32,
    /// The standby's time, in seconds since 1970. The primary compares it with nothing.
    at: u64,
}

record!(Witness { standby, at });

fn decoded(stored: Option<Bytes>) -> Result<Vec<Witness>, StoreError> {
    Ok(decode_stored(stored, "witnesses of standbys")?.unwrap_or_default())
}

/// Adds or renews the witness of a standby.
pub(crate) fn leave<K: Kv>(store: &mut Store<K>, standby: u32, at: u64) -> Result<(), StoreError> {
    let mut witnesses = decoded(store.meta(META_WITNESSES)?)?;
    witnesses.retain(|witness| witness.standby != standby);
    witnesses.insert(0, Witness { standby, at });
    witnesses.truncate(WITNESSES_MAX);
    store.set_meta(META_WITNESSES, Some(witnesses.to_bytes()));
    Ok(())
}

/// Removes all witnesses, because the store begins another history.
pub(crate) fn clear<K: Kv>(store: &mut Store<K>) {
    store.set_meta(META_WITNESSES, None);
}

/// The time in the witness of a standby.
pub(super) fn find<S: Reader>(view: &View<S>, standby: u32) -> Result<Option<u64>, StoreError> {
    let witnesses = decoded(view.meta(META_WITNESSES)?)?;
    Ok(witnesses.iter().find(|witness| witness.standby == standby).map(|witness| witness.at))
}

/// Whether a witness with the time `offered` should replace the one that there is.
pub(super) fn is_due(witnessed_at: Option<u64>, offered: u64) -> bool {
    witnessed_at.is_none_or(|at| at.abs_diff(offered) >= RENEW_SECONDS)
}

impl<H: Host> Leader<'_, H> {
    /// Offers the primary a witness that the copy was in step with it at `now`.
    pub async fn renew_witness(&self, epoch: u32, now: u64) -> Result<(), MoveError> {
        match self.exchange(epoch, &[Step::Witness(Some(now))], false).await {
            Err(error) if error.is_transient() => Err(error),
            // A primary of 0.1.4 keeps no witnesses, and can still be followed.
            _ => Ok(()),
        }
    }

    /// Fails unless the source is known to have all that the copy has, or a later state of it. Only
    /// then may the copy be given up.
    pub async fn check_copy_is_spare(&self) -> Result<(), MoveError> {
        self.check_not_parted()?;
        let own = self.progress()?;
        let in_step = own.state.complete.filter(|_| own.state.is_standby && own.state.next_page.is_none());
        let Some((in_step_at, _)) = in_step else { return Ok(()) };
        self.source_revision().await?;
        let witnessed_at = match self.exchange(own.state.epoch, &[Step::Witness(None)], false).await {
            Err(MoveError::Obstacle(text)) if text == UNKNOWN_STEP => None,
            answer => answer?.witnessed_at,
        };
        if witnessed_at.is_some_and(|at| at.saturating_add(AGE_SECONDS_MAX) >= in_step_at) {
            return Ok(());
        }
        Err(MoveError::Parted(format!(
            "the standby needs a new copy, but the primary cannot show that it has the same history: it was \
             restored, has lost its disks, or runs 0.1.4. {}",
            self.advice_for_last_copy(own.revision)
        )))
    }
}
