//! Many large values at once. Each has a permitted size, so no member may end.
//!
//! While the leader hangs, the values wait at the followers, and reach the next leader together.
//! Those of one follower are more than a segment of the log holds.

use std::time::Instant;

use synod_load::Rng;
use tokio::task::JoinSet;

use super::Nemesis;
use crate::fault::Fault;
use crate::workload::{Outcome, Worker, large_key};

const VALUE_BYTES: usize = 1_000_000;
/// The values that one member gets at once.
const VALUES: u64 = 20;

impl Nemesis {
    pub(super) async fn burst(&mut self, fault: Fault, one: usize) -> anyhow::Result<()> {
        let mut targets = vec![one];
        if fault == Fault::BurstAtHungLeader {
            targets = self.cluster.running().into_iter().filter(|&index| index != one).take(2).collect();
        }
        let mut writers = Vec::new();
        for target in targets {
            let shared = self.shared.only(self.cluster.members[target].endpoint());
            // A login needs the leader, so it comes first.
            let connection = shared.connect_with_retries(&self.cluster.members[target].endpoint()).await?;
            for _ in 0..VALUES {
                let rng = Rng::new(self.rng.below(u64::MAX), 1);
                writers.push(Worker::new(&shared, rng).through(connection.clone()));
            }
        }
        if fault == Fault::BurstAtHungLeader {
            self.cluster.members[one].pause()?;
        }
        let writing: JoinSet<Outcome> = writers.into_iter().map(put_large_value).collect();
        let outcomes = self.meanwhile(tokio::spawn(writing.join_all())).await?;
        let answered = outcomes.iter().filter(|outcome| matches!(outcome, Outcome::Answered(_))).count();
        self.shared.journal().add("values sent in bursts", outcomes.len() as u64);
        self.shared.journal().add("values of bursts acknowledged", answered as u64);
        // The clients give up long before a busy machine has written all this.
        self.progress.1 = Instant::now();
        self.wait_for_writes(super::SOME_WRITES).await
    }
}

async fn put_large_value(mut writer: Worker) -> Outcome {
    writer.generator.value_bytes = VALUE_BYTES;
    let key = large_key(&mut writer.generator.rng);
    writer.put(&key).await
}
