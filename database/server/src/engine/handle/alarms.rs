//! Refuses changes because of the quota, the disk or an alarm, and sets how often replicas are
//! compared.

use std::time::Duration;

use synod_database::maintenance::Verdict;
use synod_storage::mvcc::Operation;
use tokio::sync::oneshot;

use super::MemberHandle;
use crate::engine::state::alarms::Refusal;
use crate::member_api::{Consistency, RequestError};

impl MemberHandle {
    /// Sets how often replicas are compared while this member leads; zero for never.
    pub fn compare_every(&self, every: Duration) {
        self.shared.alarms.compare_every.send_replace(Some(every));
    }

    /// Decides about a change while an alarm is raised, or when it seems not to fit.
    ///
    /// # Errors
    /// When it is refused. If this member is full, it raises its alarm first, as in etcd.
    pub(crate) async fn check_alarms_and_space(&self, operation: &Operation) -> Result<(), RequestError> {
        let alarms = &self.shared.alarms;
        if alarms.facts().judge_at(operation, self.shared.store.usage()) == Verdict::Full {
            // The alarm stops all members, so it must not rest on a store that is behind.
            self.wait_for(Consistency::Linearizable).await?;
        }
        let usage = self.shared.store.usage();
        match alarms.facts().judge_at(operation, usage) {
            Verdict::Accept => return Ok(()),
            Verdict::Corrupt => return Err(RequestError::Corrupt),
            Verdict::Full => {
                // The task for maintenance raises the alarm, and then drops `hold`.
                let (hold, raised) = oneshot::channel();
                alarms.refusals.send_modify(|refusals| refusals.push(Refusal { usage, hold }));
                tokio::select! {
                    _ = raised => {}
                    () = self.stopped() => {}
                }
            }
            _ => {}
        }
        Err(RequestError::NoSpace)
    }
}
