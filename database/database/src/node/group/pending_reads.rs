//! Linearizable reads that are not answered yet: they wait for a read index, and then until the
//! replica has applied up to there.
//!
//! All waiting reads share one round of the read index. Reads that arrive during a round wait for
//! the next one. So the cost of a read falls with the load, and no read waits for a timer.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Mono, NodeId, RequestId};
use synod_raft::Index;
use synod_storage::mvcc::LeaseId;

use crate::Query;

/// A request that needs a read index.
#[derive(Clone, Debug)]
pub enum PendingRead {
    /// A client's read.
    Query { id: RequestId, query: Query },
    /// A request about a lease, which this node answers as the leader.
    Lease(LeaseRequest),
}

/// A request about a lease, as its leader receives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseRequest {
    pub lease: LeaseId,
    /// The node of the client; may be this one.
    pub from: NodeId,
    /// The boot of that node.
    pub boot: u64,
    /// The client's request there.
    pub id: RequestId,
    /// Whether to renew the lease, or only to read its time.
    pub renew: bool,
}

#[derive(Clone, Debug)]
struct Waiting {
    since: Mono,
    read: PendingRead,
}

/// The reads that share one request for a read index.
#[derive(Clone, Debug)]
struct Round {
    /// The id of that request to Raft.
    id: RequestId,
    reads: Vec<Waiting>,
}

/// The unanswered reads at one node.
#[derive(Clone, Debug, Default)]
pub struct PendingReads {
    /// Reads that wait for the next round.
    gathered: Vec<Waiting>,
    /// The current round. Two at a time would each serve fewer reads: the throughput was a tenth
    /// lower with 64 clients.
    round: Option<Round>,
    /// Reads with a read index, which the replica has not reached yet.
    confirmed: BTreeMap<Index, Vec<Waiting>>,
}

impl PendingReads {
    /// Adds a read to the next round.
    pub fn add(&mut self, read: PendingRead, now: Mono) {
        self.gathered.push(Waiting { since: now, read });
    }

    /// Begins a round for all reads that wait for one. `round` is the id of its request to Raft.
    /// Returns false if there are no such reads, or if a round is in progress.
    pub fn begin(&mut self, round: RequestId) -> bool {
        if self.gathered.is_empty() || self.round.is_some() {
            return false;
        }
        self.round = Some(Round { id: round, reads: std::mem::take(&mut self.gathered) });
        true
    }

    /// Adds the waiting reads to the current round, whose read index may be older than they are. A
    /// known bug, for tests only.
    pub(crate) fn join(&mut self) {
        if let Some(round) = &mut self.round {
            round.reads.append(&mut self.gathered);
        }
    }

    /// Records the read index of a round.
    pub fn confirm(&mut self, round: RequestId, index: Index) {
        if let Some(reads) = self.take_round(round) {
            self.confirmed.entry(index).or_default().extend(reads);
        }
    }

    /// Records that a round failed: its reads wait for the next one.
    pub fn refuse(&mut self, round: RequestId) {
        if let Some(reads) = self.take_round(round) {
            self.gathered.extend(reads);
        }
    }

    /// Removes and returns the reads that can be answered when the replica has applied up to
    /// `applied`.
    pub fn ready(&mut self, applied: Index) -> Vec<PendingRead> {
        let reached = self.confirmed.extract_if(..=applied, |_, _| true);
        reached.flat_map(|(_, reads)| reads).map(|waiting| waiting.read).collect()
    }

    /// Removes and returns the reads that have waited for `limit`.
    pub fn expire(&mut self, now: Mono, limit: Duration) -> Vec<PendingRead> {
        let mut expired = Vec::new();
        for reads in self.queues_mut() {
            let late = reads.extract_if(.., |waiting| now.since(waiting.since) >= limit);
            expired.extend(late.map(|waiting| waiting.read));
        }
        self.confirmed.retain(|_, reads| !reads.is_empty());
        expired
    }

    /// When the oldest read was added.
    pub fn oldest(&self) -> Option<Mono> {
        let round = self.round.iter().flat_map(|round| &round.reads);
        let all = self.gathered.iter().chain(round).chain(self.confirmed.values().flatten());
        all.map(|waiting| waiting.since).min()
    }

    /// Whether any read waits for a round to begin.
    pub fn gathering(&self) -> bool {
        !self.gathered.is_empty()
    }

    /// The number of unanswered reads.
    pub fn len(&self) -> usize {
        let round = self.round.as_ref().map_or(0, |round| round.reads.len());
        self.gathered.len() + round + self.confirmed.values().map(Vec::len).sum::<usize>()
    }

    fn take_round(&mut self, id: RequestId) -> Option<Vec<Waiting>> {
        self.round.take_if(|round| round.id == id).map(|round| round.reads)
    }

    fn queues_mut(&mut self) -> impl Iterator<Item = &mut Vec<Waiting>> {
        let round = self.round.iter_mut().map(|round| &mut round.reads);
        std::iter::once(&mut self.gathered).chain(round).chain(self.confirmed.values_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Mono {
        Mono::from_start(Duration::from_millis(millis))
    }

    fn read(reads: &mut PendingReads, id: u64) {
        reads.add(PendingRead::Query { id: RequestId(id), query: Query::Revision }, at(id));
    }

    fn ids(reads: Vec<PendingRead>) -> Vec<u64> {
        let id = |read| match read {
            PendingRead::Query { id, .. } | PendingRead::Lease(LeaseRequest { id, .. }) => id.0,
        };
        reads.into_iter().map(id).collect()
    }

    #[test]
    fn reads_that_wait_share_a_round_and_later_ones_take_the_next() {
        let mut reads = PendingReads::default();
        assert!(!reads.begin(RequestId(100)), "nothing waits");
        read(&mut reads, 1);
        read(&mut reads, 2);
        assert!(reads.begin(RequestId(100)));
        read(&mut reads, 3);
        reads.confirm(RequestId(100), Index(5));
        assert_eq!(ids(reads.ready(Index(9))), [1, 2], "the answer may be older than read 3");
        assert!(reads.begin(RequestId(101)));
        reads.confirm(RequestId(101), Index(6));
        assert_eq!((ids(reads.ready(Index(6))), reads.len()), (vec![3], 0));
    }

    #[test]
    fn a_read_waits_until_the_replica_has_come_as_far_as_the_index() {
        let mut reads = PendingReads::default();
        for (id, index) in [(1, 7), (2, 5)] {
            read(&mut reads, id);
            assert!(reads.begin(RequestId(100 + id)));
            reads.confirm(RequestId(100 + id), Index(index));
        }
        assert_eq!(ids(reads.ready(Index(4))), [] as [u64; 0]);
        assert_eq!(ids(reads.ready(Index(5))), [2]);
        assert_eq!(ids(reads.ready(Index(7))), [1]);
    }

    #[test]
    fn reads_of_a_round_without_an_answer_gather_anew() {
        let mut reads = PendingReads::default();
        read(&mut reads, 1);
        assert!(reads.begin(RequestId(100)));
        reads.refuse(RequestId(100));
        reads.confirm(RequestId(100), Index(1));
        assert_eq!((ids(reads.ready(Index(9))), reads.gathering()), (vec![], true));
    }

    #[test]
    fn one_round_is_under_way_at_a_time() {
        let mut reads = PendingReads::default();
        read(&mut reads, 1);
        assert!(reads.begin(RequestId(100)));
        read(&mut reads, 9);
        assert!(!reads.begin(RequestId(200)));
        reads.confirm(RequestId(100), Index(1));
        assert!(reads.begin(RequestId(200)));
    }

    #[test]
    fn late_reads_are_given_up_wherever_they_stand() {
        let mut reads = PendingReads::default();
        read(&mut reads, 1);
        reads.begin(RequestId(100));
        reads.confirm(RequestId(100), Index(99));
        read(&mut reads, 2);
        reads.begin(RequestId(101));
        read(&mut reads, 3);
        read(&mut reads, 50);
        assert_eq!(reads.oldest(), Some(at(1)));
        let mut late = ids(reads.expire(at(110), Duration::from_millis(100)));
        late.sort_unstable();
        assert_eq!((late, reads.len(), reads.oldest()), (vec![1, 2, 3], 1, Some(at(50))));
        reads.confirm(RequestId(101), Index(1));
        assert_eq!(ids(reads.ready(Index(u64::MAX))), [] as [u64; 0]);
    }
}
