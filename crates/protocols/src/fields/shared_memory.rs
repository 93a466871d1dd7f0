//! The fields of messages.
#![allow(unused_imports)]

use super::{Fields, Visitor};
use alloc::vec::Vec;

use crate::replication::shared_memory::{self as memory, Config, Key, Level, Replica, Reply};
use synod_machine::*;

crate::fields!(memory::Key: (number));
crate::fields!(memory::Stamp: { counter, writer });
crate::fields!(memory::Version: { stamp, value });
crate::fields!(memory::Command { Read(key) Write(key, value) });
crate::fields!(memory::Body { Request(command) Order { origin, command } Update { key, value, seen } });
crate::fields!(memory::Message { Packet { number, body } Received(count) Mail { key, version } Copies(copies) });
