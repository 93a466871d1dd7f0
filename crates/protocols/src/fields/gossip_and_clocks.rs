//! The fields of messages.
#![allow(unused_imports)]

use super::{Fields, Visitor};
use alloc::vec::Vec;

use crate::clocks::matrix::Update;
use crate::clocks::{
    DifferentialClock, HybridClock, HybridTimestamp, LamportClock, LogicalClock, ReplicatedLog, Stamped,
    StampedMessage, VectorClock, VersionVector,
};
use crate::gossip::{anti_entropy, epidemic, replica, rumor};
use crate::merkle;
use crate::mutex::{Reply, central};
use crate::snapshot::{chandy_lamport, lai_yang, stable_property, transfers};
use synod_machine::*;

impl Fields for HybridTimestamp {
    fn visit(&mut self, to: &mut dyn Visitor) {
        *self = HybridTimestamp::from_bits(to.number(self.bits(), u64::MAX));
    }
}
impl Fields for merkle::Range {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let (mut level, mut position) = (self.level(), self.bounds().0);
        level.visit(to);
        position.visit(to);
        *self = merkle::Range::around(position, level);
    }
}
crate::fields!(replica::Stamp: { time, site });
crate::fields!(replica::Content<u64> { Value(value) Death(certificate) });
crate::fields!(replica::Certificate: { activated, retention });
crate::fields!(replica::Entry<u64>: { stamp, content });
crate::fields!(replica::EntryVersion: { stamp, activated });
crate::fields!(anti_entropy::Terms: { gives, wants });
crate::fields!(anti_entropy::Message<u64, u64> {
    Everything { terms, range, entries }
    Versions { terms, range, versions }
    Tree { terms, range, children }
    Root { terms, digest }
    Want(keys)
    Entries(entries)
});
crate::fields!(epidemic::Message<u64, u64> {
    Rumors { entries, feedback }
    Heard { needed, known }
    Ask {}
    Exchange(message)
});
impl<S: Fields, T: Fields> Fields for StampedMessage<S, T> {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let StampedMessage { stamp, message } = self;
        stamp.visit(to);
        message.visit(to);
    }
}
crate::fields!(Update<()>: { matrix, records });
crate::fields!(transfers::Transfer: { amount, task });
crate::fields!(transfers::Account: { balance, tasks });
crate::fields!(chandy_lamport::SnapshotId: { collector, sequence });
crate::fields!(chandy_lamport::Part<transfers::Account, transfers::Transfer>: { state, channels });
crate::fields!(chandy_lamport::Message<transfers::Transfer, transfers::Account> {
    Application(message)
    Marker(snapshot)
    Part { id, part }
});
crate::fields!(lai_yang::Report<transfers::Account, transfers::Transfer>: { first, state, sent, received });
crate::fields!(lai_yang::Body<transfers::Transfer, transfers::Account> {
    Application { number, message }
    Announcement {}
    Report(report)
});
crate::fields!(lai_yang::Message<transfers::Transfer, transfers::Account>: { colour, body });
