//! [`Outage`]: the power fails, most members come back on empty disks, and the operator forces one.
//!
//! The operator obeys the members' advice, or gives the flag to all of them: one after the other
//! as in a StatefulSet, or at once. Each start decides with the code of the server.
//! - The advised start must not be refused, and some start must be accepted.
//! - The member that goes ahead must have all that an answering member knows to be committed.

use std::collections::BTreeMap;

use synod_database::guard::{self, PeerData};
use synod_database::raft::{EntryId, Raft};
use synod_machine::NodeId;
use synod_sim::{Stream, Violation};

use crate::mechanism::database::driver::DriverFlaw;
use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::properties::{ADVICE, LAST_COPY};

/// The members that answer after the outage. None of them knows a leader.
pub struct Outage<'v> {
    answers: BTreeMap<NodeId, PeerData>,
    /// The logs of those that still have their disks.
    logs: BTreeMap<NodeId, &'v Raft>,
    flaw: Option<DriverFlaw>,
}

/// What the operator does.
#[derive(Clone, Copy, Debug)]
pub enum Reaction {
    Obeys,
    ForcesEachInTurn,
    ForcesAllAtOnce,
}

impl<'v> Outage<'v> {
    /// Chooses the `voters` that lose their disks. `None` unless one with data answers afterwards.
    pub fn draw(
        view: &'v dyn Nodes,
        voters: &[NodeId],
        flaw: Option<DriverFlaw>,
        draw: &mut Stream,
    ) -> Option<Outage<'v>> {
        let mut order = voters.to_vec();
        draw.shuffle(&mut order);
        let (lost, intact) = order.split_at(order.len() / 2 + 1);
        let mut empty = PeerData::default();
        empty.voters = voters.iter().copied().collect();
        empty.last = Some(EntryId::default());
        let mut outage = Outage { answers: BTreeMap::new(), logs: BTreeMap::new(), flaw };
        for node in intact {
            let Some(raft) = view.node(*node).map(|it| it.raft()) else { continue };
            let index = raft.durable_index();
            let mut data = empty.clone();
            data.last = Some(EntryId { term: raft.log().term(index)?, index });
            outage.answers.insert(*node, data);
            outage.logs.insert(*node, raft);
        }
        let has_data = outage.logs.values().any(|raft| raft.durable_index().0 > 0);
        empty.is_recovering = true;
        for (rank, node) in lost.iter().enumerate() {
            // Some of the machines stay down.
            if rank == 0 || draw.below(3) > 0 {
                outage.answers.insert(*node, empty.clone());
            }
        }
        has_data.then_some(outage)
    }

    /// The member whose forced start goes ahead.
    pub fn forced_member(mut self, reaction: Reaction, draw: &mut Stream) -> Result<NodeId, Violation> {
        let mut order = Vec::from_iter(self.answers.keys().copied());
        draw.shuffle(&mut order);
        let forced = match reaction {
            Reaction::Obeys => self.obey()?,
            Reaction::ForcesEachInTurn => {
                let first = order.iter().copied().find(|node| self.accepts(*node));
                first.ok_or_else(|| {
                    Violation::new(ADVICE, order, "every forced start is refused".to_owned())
                })?
            }
            Reaction::ForcesAllAtOnce => {
                self.answers.values_mut().for_each(|data| data.is_forcing = true);
                order.retain(|node| self.accepts(*node));
                let [only] = order[..] else {
                    let sentence = format!("all members are forced at once, and {order:?} go ahead");
                    return Err(Violation::new(LAST_COPY, order, sentence));
                };
                only
            }
        };
        self.check_last_copy(forced).map(|()| forced)
    }

    fn obey(&self) -> Result<NodeId, Violation> {
        let heard = self.answers.iter().map(|(node, data)| (*node, data.standing()));
        let advised = match self.flaw {
            Some(DriverFlaw::AdviceIgnoresLogs) => self.logs.keys().next().copied(),
            _ => guard::advice(&heard.collect()).and_then(|advice| advice.newest),
        };
        let sentence = match advised {
            Some(node) if self.accepts(node) => return Ok(node),
            Some(node) => format!("the advice is to force {node}, and that start is refused"),
            None => "no leader can be elected, and the advice names no member to force".to_owned(),
        };
        Err(Violation::new(ADVICE, self.answers.keys().copied(), sentence))
    }

    fn accepts(&self, node: NodeId) -> bool {
        let mut peers = self.answers.clone();
        let own = peers.remove(&node).expect("only members that answer are forced");
        self.flaw == Some(DriverFlaw::ForceAsksOnlyForLeader)
            || guard::check_force(node, &own, &peers).is_ok()
    }

    fn check_last_copy(&self, forced: NodeId) -> Result<(), Violation> {
        let own = self.logs.get(&forced);
        for (node, raft) in &self.logs {
            let index = raft.commit().min(raft.durable_index());
            let Some(term) = raft.log().term(index) else { continue };
            let has_entry = |own: &&Raft| {
                let is_in_log = own.log().matches(EntryId { term, index }) && index <= own.durable_index();
                is_in_log || index <= own.log().base().index
            };
            if !own.is_some_and(has_entry) && (index.0 > 0 || own.is_none()) {
                let sentence =
                    format!("{forced} is forced without {index}, which {node} has, and {node} answers");
                return Err(Violation::new(LAST_COPY, [forced, *node], sentence));
            }
        }
        Ok(())
    }
}
