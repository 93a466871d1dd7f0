//! Members that must not serve as they are. They must repair themselves or exit with a reason, and
//! must not report that they are healthy before.

use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::ensure;
use synod_test_cluster::Member;

use super::{Nemesis, RETRY, STEP_MAX};
use crate::patience::Patience;
use crate::supervisor::probe;

/// How long a member that must not serve may take to end.
pub const REFUSAL_MAX: Duration = Duration::from_secs(40);

/// Why a member without its data cannot recover, in the words of etcd and of Synod.
const CANNOT_RECOVER: [&str; 4] = [
    "has already been bootstrapped",
    // Its first flags do not fit any more, since it has moved.
    "make them equal",
    "no member at this member's peer URLs",
    // The others have moved, too, so that its flags reach no member.
    "none of the other members in --initial-cluster answers",
];
pub const WAS_REMOVED: [&str; 2] = ["was removed from the cluster", "removed from the cluster"];
/// What a member logs when it has got back what it had lost.
const CAUGHT_UP: &str = "has caught up, and votes and serves clients again";

impl Nemesis {
    /// Starts a member that may have to end, so the supervisor leaves it alone. Clients still use
    /// it, since they cannot know what became of its data.
    pub(super) fn start_unsupervised(&mut self, one: usize) -> anyhow::Result<()> {
        self.cluster.members[one].is_member = false;
        self.is_changing = true;
        self.cluster.start(one)
    }

    /// The member has turned out to serve, and must go on.
    pub(super) fn supervise(&mut self, one: usize) {
        self.enter(one);
        self.is_changing = false;
    }

    /// Replaces a member that was refused.
    pub(super) async fn replace_refused(&mut self, one: usize) -> anyhow::Result<()> {
        self.leave(one);
        self.replace(one, false).await?;
        self.is_changing = false;
        Ok(())
    }

    /// Waits until a member that has lost data serves again.
    /// Returns `false` if it has ended instead, with a reason why it cannot recover, or if it
    /// has no way to find its cluster.
    pub(super) async fn recovers(&mut self, one: usize) -> anyhow::Result<bool> {
        let knows_a_peer = self.flags_name_a_peer(one);
        let mut patience = Patience::new(STEP_MAX, [&self.cluster.members[one]]);
        loop {
            let member = &mut self.cluster.members[one];
            if let Some(status) = member.exit_status() {
                check(member, status, &CANNOT_RECOVER)?;
                member.kill();
                return Ok(false);
            }
            let (is_ready, has_recovered) = (member.is_ready(), member.output().contains(CAUGHT_UP));
            if is_ready && has_recovered {
                return Ok(true);
            }
            if let Some(waited) = patience.exhausted() {
                // Like any new founder, it waits for the members in its flags, and refuses others.
                if !is_ready && !knows_a_peer && member.output().contains("WrongCluster") {
                    member.kill();
                    return Ok(false);
                }
                let found = if is_ready { "serves without a recovery" } else { "has not recovered" };
                return Err(member.error(format!("has lost data, and {found} after {waited:.0?}")));
            }
            self.wait(RETRY).await?;
        }
    }

    /// Whether another member still has an address from this one's `--initial-cluster`.
    fn flags_name_a_peer(&self, one: usize) -> bool {
        let members = &self.cluster.members;
        let Some(origin) = &members[one].origin else { return true };
        let is_named = |other: usize| origin.initial_cluster.contains(&members[other].place.peer_url());
        self.cluster.present().into_iter().any(|other| other != one && is_named(other))
    }

    /// Waits until a member that must not serve has ended with one of these reasons.
    pub(super) async fn refuses(&mut self, one: usize, reasons: &[&str]) -> anyhow::Result<ExitStatus> {
        let status = self.stays_out(one, reasons[0], REFUSAL_MAX).await?;
        let member = &mut self.cluster.members[one];
        let Some(status) = status else {
            return Err(member.error(format!("must refuse with {:?}, but still runs", reasons[0])));
        };
        check(member, status, reasons)?;
        member.kill();
        Ok(status)
    }

    /// Fails if a member serves within a time. Returns its exit status as soon as it has ended.
    pub(super) async fn stays_out(
        &mut self,
        one: usize,
        reason: &str,
        time: Duration,
    ) -> anyhow::Result<Option<ExitStatus>> {
        let began = Instant::now();
        loop {
            let member = &mut self.cluster.members[one];
            let status = member.exit_status();
            let health = tokio::time::timeout(RETRY, probe(member.place.client, "/health")).await;
            if member.is_ready() || matches!(health, Ok(Ok(200))) {
                return Err(member.error(format!("must refuse with {reason:?}, but serves")));
            }
            if status.is_some() || began.elapsed() > time {
                return Ok(status);
            }
            self.wait(RETRY).await?;
        }
    }
}

/// Fails unless a member has refused to serve, by itself, and with one of these reasons.
pub fn check(member: &Member, status: ExitStatus, reasons: &[&str]) -> anyhow::Result<()> {
    let output = member.output();
    let has_reason = reasons.iter().any(|reason| output.contains(reason)) && !output.contains("panicked at");
    let problem = format!("ended with {status}, expected it to refuse with {:?}", reasons[0]);
    // A removed member exits with 0, so that its supervisor does not start it again.
    let may_succeed = reasons == WAS_REMOVED;
    ensure!(has_reason && status.code().is_some_and(|code| code != 0 || may_succeed), member.error(problem));
    Ok(())
}
