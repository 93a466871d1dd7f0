//! The fields of messages.
#![allow(unused_imports)]

use super::{Fields, Visitor};
use alloc::vec::Vec;

use crate::time_sync::ntp::{Offset, Timestamp};
use crate::time_sync::{berkeley, cristian};
use synod_machine::*;

impl Fields for Offset {
    fn visit(&mut self, to: &mut dyn Visitor) {
        let mut nanoseconds = self.nanoseconds();
        nanoseconds.visit(to);
        *self = Offset::from_nanoseconds(nanoseconds);
    }
}
crate::fields!(cristian::Message {
    Ask { attempt }
    Time { attempt, time, error }
});
crate::fields!(berkeley::Message {
    Ask { round }
    Clock { round, time, version }
    Correct { round, by, error, version }
    Candidate {}
    Accept {}
    Refuse {}
    Quit {}
});
