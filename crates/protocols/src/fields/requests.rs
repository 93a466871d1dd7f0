//! The fields of messages.
#![allow(unused_imports)]

use super::{Fields, Visitor};
use alloc::vec::Vec;

use crate::kerberos::exchanges as kerberos;
use crate::retry::RetryPolicy;
use crate::routing::chord;
use crate::rpc::call;
use bytes::Bytes;
use synod_machine::*;

crate::fields!(chord::Identifier: (place));
crate::fields!(chord::Call: (number));
crate::fields!(chord::Peer: { id, node });
crate::fields!(chord::Departure: { peer, predecessor });
crate::fields!(chord::Found: { key, owner, predecessor, hops, timeouts });
crate::fields!(chord::Advice: { from, successors, preceding });
crate::fields!(chord::Question {
    Neighbours {}
    Route { key, joining }
    Forward { origin, lookup, key, hops, timeouts }
    Put { key, value }
    Get { key }
    Take { keys, after, leaving }
});
crate::fields!(chord::Answer {
    Neighbours { predecessor, successors }
    Advice(advice)
    Accepted {}
    Stored {}
    Value(value)
    Taken {}
    NotMine(nearer)
    NotAMember { left }
});
crate::fields!(chord::Message {
    Ask { call, question }
    Answer { call, answer }
    Notify { peer, wants_keys }
    Arrived { lookup, found }
});
crate::fields!(call::Interface: (number));
crate::fields!(call::Incarnation: (number));
crate::fields!(call::Activity: { client, incarnation });
crate::fields!(call::CallId: { activity, sequence });
crate::fields!(call::Semantics { Maybe {} AtLeastOnce {} AtMostOnce {} ExactlyOnce {} });
crate::fields!(call::Binding: { server, incarnation });
crate::fields!(call::Refusal { Stale(incarnation) Orphan {} Garbage {} NoSuchProcedure {} Busy {} });
crate::fields!(call::Request: { call, semantics, server, closed, oldest, procedure, arguments });
crate::fields!(call::Message {
    Request(request)
    Response { call, results }
    Refused { call, refusal }
    Working { call }
    Import(interface)
    Imported(interface, binding)
    Export(interface, incarnation)
    Exported(interface, incarnation)
});
impl<T> Fields for kerberos::Sealed<T> {
    // Who has not the key can change nothing of it.
    fn visit(&mut self, _: &mut dyn Visitor) {}
}
impl Fields for kerberos::ErrorCode {
    fn visit(&mut self, _: &mut dyn Visitor) {}
}
crate::fields!(kerberos::Stamp: (microseconds));
crate::fields!(kerberos::Principal: (number));
crate::fields!(kerberos::TgsBody: { server, till, nonce });
crate::fields!(kerberos::Body {
    AsRequest { client, server, till, nonce, proof }
    AsReply { client, ticket, part }
    TgsRequest { ticket, authenticator, body }
    TgsReply { client, ticket, part }
    ApRequest { ticket, authenticator, mutual }
    ApReply { part }
    Error(code)
});
crate::fields!(kerberos::Packet: { source, destination, body });
