//! The released implementations of [`Fields`]. New messages need none: [`visit`] takes them as they
//! are.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::clocks::StampedMessage;
use crate::commit::{Message, Operation, Vote};
use crate::fields::{Fields, Visitor, visit};
use crate::snapshot::transfers::{Account, Transfer};

/// Implements [`Fields`] by a call of [`visit`], for each type in lines of the form
/// `module: Type, Type;`.
macro_rules! forward {
    ($($($module:ident)::+: $($name:ident $(<$($argument:ty),+>)?),+;)*) => {$(
        const _: () = {
            use crate::$($module)::+ as module;
            $(impl Fields for module::$name $(<$($argument),+>)? {
                // With `inline`, only a program that calls the method compiles it.
                #[inline]
                fn visit(&mut self, to: &mut dyn Visitor) {
                    visit(self, to);
                }
            })+
        };
    )*};
}

forward! {
    clocks: HybridTimestamp, Dot, VersionVector, Siblings<Bytes>;
    clocks::matrix: Update<()>;
    commit: TransactionId, Operation, Outcome, Vote;
    commit::paxos_commit: Body<Vec<Operation>>;
    commit::three_phase: State, Body<Vec<Operation>>;
    commit::two_phase: Message<Vec<Operation>>;
    consensus::ben_or: Step, Message;
    consensus::binary: Bit;
    consensus::flp: Message;
    consensus::multi_paxos: Slot, Value, Vote, Memberships, Snapshot, Message;
    consensus::paxos: Proposal<Vote>, Ballot, Proposal<char>, Message<char>;
    consensus::two_generals: Message;
    failure::heartbeat: Message;
    failure::phi_accrual: Message;
    failure::swim: Incarnation, State, Member, Rumour, Claim, Message;
    gossip::anti_entropy: Terms, Message<u8, u64>;
    gossip::epidemic: Message<u8, u64>;
    gossip::replica: Stamp, Content<u64>, Certificate, Entry<u64>, EntryVersion;
    kerberos::exchanges: ErrorCode, Stamp, Principal, TgsBody;
    merkle: Range;
    mutex::central: Message;
    mutex::lamport: Message;
    mutex::maekawa: Request, Body, Message;
    mutex::ricart_agrawala: Message;
    mutex::token_ring: Number, Token, Message;
    replication::quorum: Key, Message, Serial, Tag, VersionedValue;
    replication::shared_memory: Key, Stamp, Version, Command, Body, Message;
    replication::view_service: Key, Update, Message, Lsn, View;
    routing::chord: Question, Answer, Message, Identifier, Call, Peer, Departure, Found, Advice;
    rpc::call: Interface, Incarnation, Activity, CallId, Semantics, Binding, Refusal, Request, Message;
    rpc::lightweight: Binding, Call, Stack, Payload, Failure, Message;
    snapshot::chandy_lamport: SnapshotId, Part<Account, Transfer>, Message<Transfer, Account>;
    snapshot::lai_yang: Report<Account, Transfer>, Body<Transfer, Account>, Message<Transfer, Account>;
    snapshot::transfers: Transfer, Account;
    time_sync::berkeley: Message;
    time_sync::cristian: Message;
    time_sync::ntp: Offset, Timestamp, Mode, Packet;
}

// These two cannot use `visit`, because their type parameters need not implement serde's traits.
impl<S: Fields, T: Fields> Fields for StampedMessage<S, T> {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let StampedMessage { stamp, message } = self;
        stamp.visit(to);
        message.visit(to);
    }
}

impl<B: Fields> Fields for Message<B> {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let Message { transaction, body } = self;
        transaction.visit(to);
        body.visit(to);
    }
}
