//! The fields of messages.
#![allow(unused_imports)]

use super::{Fields, Visitor};
use alloc::vec::Vec;

use crate::replication::view_service::*;
use synod_machine::{Mono, NodeId, RequestId};

crate::fields!(RequestId: (number));
crate::fields!(Lsn: (number));
crate::fields!(Key: (letter));
crate::fields!(Update: { lsn, request, key, value });
crate::fields!(View: { number, servers, joining });
crate::fields!(Message {
    Alive { view, restarted, last, at }
    View { view, at }
    Follow { view, committed }
    Transfer { view, after, registers, updates, committed }
    Replicate { view, updates, committed }
    Ack { view, lsn }
    Ready { view, node }
    Query { view, request, key }
});
impl Fields for Mono {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let mut time = self.since_start();
        time.visit(to);
        *self = Mono::from_start(time);
    }
}
