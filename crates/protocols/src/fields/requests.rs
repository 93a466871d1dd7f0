//! The fields of messages.
#![allow(unused_imports)]

use super::{Fields, Visitor};
use alloc::vec::Vec;

use crate::retry::RetryPolicy;
use crate::rpc::call;
use bytes::Bytes;
use synod_machine::*;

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
