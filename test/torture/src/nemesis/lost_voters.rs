//! A voter is killed, and an observer must replace it. Then two more voters are killed. Three of
//! the first five are gone now, and the cluster must still have a majority.

use std::time::{Duration, Instant};

use anyhow::bail;
use synod_api::observers::{ListRequest, ObserversClient};

use super::{Nemesis, RETRY, STEP_MAX};
use crate::connection::ANSWER_TIMEOUT;
use crate::testbed::VOTERS_MAX;

/// The time that consensus gets to adopt the voters of the list.
const ADOPTION: Duration = Duration::from_secs(3);

impl Nemesis {
    pub(super) async fn lose_voters(&mut self) -> anyhow::Result<()> {
        let voters = self.wait_for_voters("five voters", |_| true).await?;
        let first = self.rng.pick(&voters);
        self.kill(&[first]);
        self.supervisor.timeline.push(format!("m{} crashes", first + 1));
        let mut voters =
            self.wait_for_voters("an observer to replace the voter", |now| !now.contains(&first)).await?;
        self.shared.count("voters replaced by observers");
        self.wait(ADOPTION).await?;

        let more = [(); 2].map(|()| voters.swap_remove(self.rng.index(voters.len())));
        self.kill(&more);
        self.supervisor.timeline.push(format!("then m{} and m{}", more[0] + 1, more[1] + 1));
        self.wait_for_voters("a majority of the new voters", |_| true).await?;
        self.supervisor.restart(&mut self.cluster)
    }

    /// Waits until a majority confirms a list with five voters that are as expected.
    pub async fn wait_for_voters(
        &mut self,
        expected: &str,
        are_expected: impl Fn(&[usize]) -> bool,
    ) -> anyhow::Result<Vec<usize>> {
        let began = Instant::now();
        loop {
            let one = self.rng.pick(&self.cluster.running());
            match tokio::time::timeout(ANSWER_TIMEOUT, self.voters_at(one)).await {
                Ok(Ok(voters)) if voters.len() == VOTERS_MAX && are_expected(&voters) => return Ok(voters),
                found if began.elapsed() > STEP_MAX => {
                    bail!("Expected {expected} within {STEP_MAX:?}, found the voters {found:?}.")
                }
                _ => self.wait(RETRY).await?,
            }
        }
    }

    /// The voters in the linearizable list of a member.
    async fn voters_at(&self, one: usize) -> anyhow::Result<Vec<usize>> {
        let connection = self.shared.connect(&self.cluster.members[one].endpoint()).await?;
        let request = ListRequest { linearizable: true, observers: true };
        let list = ObserversClient::new(connection.service).member_list(request).await?.into_inner();
        let voters =
            list.members.iter().filter(|member| !member.is_learner && !list.observers.contains(&member.id));
        let urls: Vec<&String> = voters.flat_map(|voter| &voter.peer_ur_ls).collect();
        let is_voter = |index: &usize| urls.contains(&&self.cluster.members[*index].place.peer_url());
        Ok(self.cluster.present().into_iter().filter(is_voter).collect())
    }
}
