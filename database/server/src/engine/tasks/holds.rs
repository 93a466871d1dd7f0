//! Ends the [holds](Hold) of compacted history that have become too large or too old.

use std::collections::BTreeMap;

use synod_database::moving::{Hold, Host as _, Room};
use synod_database::node::Reply;
use tokio::time::Instant;

use crate::engine::handle::{MemberHandle, MoveHost};

/// A standby in step releases compacted history sooner, which is not worth a line in the log.
const QUIET_SECONDS: u64 = 10;

/// The holds that this leader has seen.
#[derive(Default)]
pub struct Holds(BTreeMap<Hold, Seen>);

struct Seen {
    since: Instant,
    is_logged: bool,
    is_loss_logged: bool,
}

impl Holds {
    /// Call it about once a second.
    pub async fn review(&mut self, handle: &MemberHandle) {
        let shared = &handle.shared;
        let holds = shared.view().and_then(|view| Hold::all(&*view)).unwrap_or_default();
        self.0.retain(|hold, _| holds.contains(hold));
        for hold in holds {
            let seen = self.0.entry(hold).or_insert(Seen {
                since: Instant::now(),
                is_logged: false,
                is_loss_logged: false,
            });
            let room = Room {
                size_bytes: shared.store.size_bytes(),
                quota_bytes: handle.config.quota_bytes,
                is_short: shared.alarms.is_any_raised() || shared.store.space.shortage().is_some(),
            };
            let host = MoveHost(handle);
            let revision = hold.revision;
            let state = host.progress().state;
            let purpose = hold.purpose(&state);
            if let Some(reason) = Hold::reason_to_lapse(&state, room, seen.since.elapsed()) {
                // A refused entry is proposed again at the next review.
                if let [Reply::Completed] = host.propose(vec![hold.lapse()]).await[..] {
                    tracing::info!(revision, "compacted history is no longer kept for {purpose}: {reason}");
                }
            } else if shared.view().is_ok_and(|view| hold.is_gone_in(&*view)) {
                if !seen.is_loss_logged {
                    seen.is_loss_logged = true;
                    let cause = "it has run short of room, has lost it to damage, or has got its store from \
                                 another member";
                    tracing::info!(
                        revision,
                        "this member lacks the compacted history for {purpose}: {cause}"
                    );
                }
            } else if !seen.is_logged && seen.since.elapsed().as_secs() >= QUIET_SECONDS {
                seen.is_logged = true;
                tracing::info!(revision, "compacted history is kept for {purpose}");
            }
        }
    }
}
