//! [`Leases`]: checks that no lease ends before its promised time.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_check::etcd::{LeaseEnd, LeaseRun, Renewal, leased_keys_go_at_once, leases_never_expire_early};
use synod_machine::NodeId;
use synod_sim::{FaultKind, Plan, Violation};
use synod_storage::mvcc::LeaseId;

use super::oracle::Oracle;

/// The longest time to live that clients request.
const TIME_TO_LIVE_MAX: Duration = Duration::from_secs(4);

/// The most renewals of a lease that are kept.
const RENEWALS_MAX: usize = 64;

/// All leases of a run.
pub struct Leases {
    runs: BTreeMap<LeaseId, LeaseRun>,
    forgotten: usize,
    tolerance: Duration,
}

impl Leases {
    /// No leases. A lease is timed by its leader's clock, so it may end earlier in true time if the
    /// plan's clocks can run fast.
    pub fn new(plan: &Plan) -> Self {
        let faults = plan.faults.faults.iter().map(|fault| match fault.what {
            FaultKind::Drift { ppm, .. } => ppm.unsigned_abs(),
            _ => 0,
        });
        let drift_ppm = faults.chain([plan.clock.drift_ppm_max]).max().unwrap_or_default();
        let tolerance = TIME_TO_LIVE_MAX * drift_ppm / 1_000_000 + Duration::from_millis(1);
        Leases { runs: BTreeMap::new(), forgotten: 0, tolerance }
    }

    /// The number of leases so far.
    pub fn len(&self) -> usize {
        self.forgotten + self.runs.len()
    }

    /// Forgets the promises of a cluster that has ended.
    pub fn begin_epoch(&mut self) {
        self.forgotten += std::mem::take(&mut self.runs).len();
    }

    /// A client that sent a request at `sent` was promised this time to live.
    pub fn promised(
        &mut self,
        node: NodeId,
        lease: LeaseId,
        sent: Duration,
        time_to_live: Duration,
    ) -> Result<(), Violation> {
        let renewals = &mut self.run(lease).renewals;
        renewals.push(Renewal { sent, time_to_live });
        if renewals.len() > RENEWALS_MAX {
            keep_strictest(renewals);
        }
        self.judge(node, lease)
    }

    /// The end of a lease was committed, which is the earliest time at which anyone can know of it.
    pub fn ended(&mut self, node: NodeId, lease: LeaseId, end: LeaseEnd) -> Result<(), Violation> {
        self.run(lease).end = Some(end);
        self.judge(node, lease)
    }

    /// A client received the answer that a lease does not exist. Then its end must be committed, or
    /// the client could still find its keys.
    pub fn gone(&self, node: NodeId, lease: LeaseId) -> Result<(), Violation> {
        if self.runs.get(&lease).is_none_or(|run| run.end.is_some()) {
            return Ok(());
        }
        let sentence = format!("{node} answers that lease {lease} is gone, and its end is not committed");
        Err(Violation::new("a lease that is gone has no keys", [node], sentence))
    }

    /// Whether a lease had ended by this time.
    pub fn ended_before(&self, lease: LeaseId, moment: Duration) -> bool {
        self.runs.get(&lease).and_then(|run| run.end).is_some_and(|end| end.at < moment)
    }

    /// Forgets leases that ended before this revision, or, if they had no keys, before this time.
    pub fn forget(&mut self, revision: u64, moment: Duration) {
        let known = self.runs.len();
        self.runs.retain(|_, run| match run.end {
            Some(LeaseEnd { revision: Some(ended), .. }) => ended > revision,
            Some(LeaseEnd { revision: None, at, .. }) => at >= moment,
            None => true,
        });
        self.forgotten += known - self.runs.len();
    }

    /// Checks that the keys of ended leases were deleted.
    pub fn judge_all(&self, oracle: &Oracle) -> Result<(), Violation> {
        let ended: Vec<LeaseRun> = self.runs.values().filter(|run| run.end.is_some()).cloned().collect();
        leased_keys_go_at_once(oracle.history(), &ended)
            .map_err(|broken| Violation::new(&broken.property.to_string(), [], broken.sentence))
    }

    fn run(&mut self, lease: LeaseId) -> &mut LeaseRun {
        self.runs.entry(lease).or_insert_with(|| LeaseRun { lease, renewals: Vec::new(), end: None })
    }

    fn judge(&self, node: NodeId, lease: LeaseId) -> Result<(), Violation> {
        let Some(run) = self.runs.get(&lease) else { return Ok(()) };
        leases_never_expire_early(std::slice::from_ref(run), self.tolerance)
            .map_err(|broken| Violation::new(&broken.property.to_string(), [node], broken.sentence))
    }
}

/// Keeps the strictest renewals: the one sent last, and the one that promised the latest end. All
/// others follow from these.
fn keep_strictest(renewals: &mut Vec<Renewal>) {
    let last = renewals.iter().max_by_key(|renewal| renewal.sent).copied();
    let longest = renewals.iter().max_by_key(|renewal| renewal.sent + renewal.time_to_live).copied();
    *renewals = last.into_iter().chain(longest).collect();
}
