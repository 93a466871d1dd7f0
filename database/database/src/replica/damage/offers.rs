//! Takes the keys that `synod repair` offers from a backup or a standby.

use synod_machine::Output;
use synod_storage::kv::Reader;
use synod_storage::mvcc::{Revision, StoreError, Supplied, SupplyObstacle, View};

use super::host::Host;
use crate::backup::Record;
use crate::moving::witness;
use crate::node::Node;
use crate::repair::outside_copy::{Offer, OutsideCopy, Receipt};
use crate::replica::failure::{expect_engine, unless_damaged};

/// Restores the keys of an offer durably, and lists those that are still lost. An error is the
/// reason for a refusal, which has changed nothing.
///
/// An offer may name a *copy*, which is the backup or the standby, and may bring a *supply* of keys
/// that were read from that copy at one revision. Without a supply it is only a question.
pub(super) fn take(host: &mut impl Host, offer: &Offer, out: &mut Output<Node>) -> Result<Receipt, String> {
    check_is_only_copy(host)?;
    expect_engine(host.store_mut().flush());

    // This view shows the store as of the flush above. It has no keys, so it meets no damage.
    let view = host.store().resident_view();
    let mut receipt = Receipt::default();
    if let Some(copy) = offer.copy {
        let Some(shared) = expect_engine(shared_revision(copy, &view)) else {
            return Err(copy.refusal().to_owned());
        };
        receipt.revision = shared;
        if let Some(supply) = &offer.supply {
            if supply.revision > receipt.revision {
                return Err(copy.refusal().to_owned());
            }
            // The result for the case that taking the keys meets other damage.
            let further_damage = Supplied { restored: 0, obstacle: Some(SupplyObstacle::Busy) };
            receipt.supplied = match host.store_mut().take_supply(supply, copy.sub_revisions()) {
                Err(StoreError::Snapshot(refusal)) => return Err(refusal),
                supplied => unless_damaged(supplied).unwrap_or(further_damage),
            };
            // The restored keys are not in the log. Later entries will find them, so a replay after
            // a crash must find them too.
            host.persist(out);
        }
    }

    let damage = host.store().damage();
    receipt.lost = host.store().lost_keys(&offer.from);
    receipt.has_lost_history = damage.history > 0;
    receipt.is_examining = damage.has_bad_blocks;
    Ok(receipt)
}

/// The revision up to which a copy has the history of `view`; `None` if nothing proves any.
fn shared_revision<S: Reader>(copy: OutsideCopy, view: &View<S>) -> Result<Option<Revision>, StoreError> {
    Ok(match copy {
        OutsideCopy::Backup { line } => {
            // A writer enters each revision into the member's record as `fetched` before it stores
            // that revision. So all that the backup has up to there is this member's history. A
            // record that a restore has inherited is about another cluster, and proves nothing.
            let is_own = |record: &Record| record.line == line && !record.is_inherited();
            Record::all(view)?.into_iter().find(is_own).map(|record| record.fetched.min(view.revision()))
        }
        OutsideCopy::Standby { id, witnessed } => {
            // The member must have the witness that the standby knows, or a later one. A member
            // that runs on an old copy of its disk may have made the later revisions a second time.
            let found = witness::find(view, id)?;
            found.map(|witness| witness.revision).filter(|revision| *revision >= witnessed)
        }
    })
}

/// Checks that this member may take keys from outside. The members of one cluster must end with the
/// same data, so none may take keys by itself.
fn check_is_only_copy(host: &impl Host) -> Result<(), &'static str> {
    if host.point().configuration.members().count() > 1 {
        return Err(
            "expected a single member: the members of a cluster repair each other. `synod status` says what to \
             do if none has the data",
        );
    }
    if host.is_divided() {
        return Err("expected a member without shards. Restore the backup into a new cluster instead");
    }
    if host.is_follower() {
        return Err(
            "expected a member that takes changes, found one that follows another cluster. If it is the standby, \
             give it as --from-standby, and its primary as --endpoints",
        );
    }
    Ok(())
}
