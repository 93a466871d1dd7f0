//! The fields of messages.
#![allow(unused_imports)]

use super::{Fields, Visitor};
use alloc::vec::Vec;

use crate::failure::{heartbeat, phi_accrual};
use synod_machine::*;

crate::fields!(heartbeat::Message: { number, suspects });
crate::fields!(phi_accrual::Message { Start {} Heartbeat {} });
