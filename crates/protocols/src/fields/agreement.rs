//! The fields of messages.
#![allow(unused_imports)]

use super::{Fields, Visitor};
use alloc::vec::Vec;

use crate::clocks::{Dot, Siblings};
use crate::commit::invariants::{CommitNode, History};
use crate::commit::{self, paxos_commit, three_phase, two_phase};
use crate::mutex::{Command, Reply, central, lamport, maekawa, ricart_agrawala, token_ring};
use bytes::Bytes;
use synod_machine::*;

crate::fields!(two_phase::TransactionId: { coordinator, number });
crate::fields!(two_phase::Operation { Read(account) Add(account, amount) });
crate::fields!(two_phase::Outcome { Commit {} Abort {} });
crate::fields!(two_phase::Vote { Yes {} No {} ReadOnly {} });
crate::fields!(two_phase::Message<Vec<two_phase::Operation>> {
    Prepare { transaction, work, peers }
    Vote { transaction, vote }
    Decision { transaction, outcome }
    Ack { transaction }
    Inquire { transaction }
});
crate::fields!(three_phase::State { Wait {} Precommit {} Recovering {} });
crate::fields!(three_phase::Body<Vec<commit::Operation>> {
    Prepare { work, participants }
    Vote(vote)
    Precommit {}
    Ack {}
    Decision(outcome)
    Inquire {}
    State(state)
});
crate::fields!(crate::consensus::paxos::Proposal<commit::Vote>: { ballot, value });
crate::fields!(paxos_commit::Body<Vec<commit::Operation>> {
    Prepare { work, participants }
    Phase1a(ballot)
    Phase1b { ballot, accepted }
    Phase2a { ballot, votes, participants }
    Phase2b { ballot, votes }
    Rejected(promised)
    Decision(outcome)
});
impl<B: Fields> Fields for commit::Message<B> {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let commit::Message { transaction, body } = self;
        transaction.visit(to);
        body.visit(to);
    }
}
crate::fields!(Dot: { replica, counter });
crate::fields!(central::Message { Request {} Grant {} Release {} });
crate::fields!(lamport::Message { Request(stamp) Acknowledge(stamp) Release(stamp) });
crate::fields!(maekawa::Request: { stamp, node });
crate::fields!(maekawa::Body {
    Request(request) Grant(request) Failed(request) Inquire(request) Yield(request) Release(request)
});
crate::fields!(maekawa::Message: { clock, body });
crate::fields!(ricart_agrawala::Message { Request(stamp) Reply(stamp) Alive {} Join {} });
crate::fields!(token_ring::Number: { count, by });
crate::fields!(token_ring::Token: { number, hops, absent });
crate::fields!(token_ring::Message { Token(token) Inquiry(number) Consent(number) Refusal { number, known } });
