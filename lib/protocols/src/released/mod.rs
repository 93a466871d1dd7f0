//! The former names and forms of public items, which released programs may use.
//!
//! Each is a deprecated alias or adapter. The modules of the mechanisms re-export them under their
//! released paths.

#![allow(missing_docs, reason = "each item is documented under its new name")]
#![allow(deprecated)]

#[deprecated(note = "use chord::keyed, whose keys are bytes")]
pub mod chord_node;
mod fields;
mod mirror;
#[deprecated(note = "use quorum::keyed, whose keys are bytes")]
pub mod quorum_node;
#[deprecated(note = "use view_service::keyed, whose keys and values are bytes")]
pub mod view_node;
#[deprecated(note = "use view_service::keyed, whose keys and values are bytes")]
pub mod view_server;

use alloc::collections::BTreeMap;
use alloc::string::String;

use synod_machine::NodeId;

use self::chord_node::Chord;
use crate::commit::two_phase::{LogState, Phase, TwoPhase};
use crate::commit::{Resource, TransactionId};
use crate::kerberos::exchanges::{self, IntegrityError};
use crate::mutex::maekawa::{self, Maekawa};
use crate::replication::quorum;
use crate::routing::chord;
use crate::routing::hash_ring::HashRing;

#[deprecated(note = "renamed to BrokenInvariant")]
pub type Broken = crate::BrokenInvariant;
#[deprecated(note = "renamed to LogState")]
pub type Ledger<R> = LogState<R>;
#[deprecated(note = "renamed to Phase")]
pub type Round<W> = Phase<W>;
#[deprecated(note = "renamed to IntegrityError")]
pub type Shut = IntegrityError;
// An alias names only the type. This constant is the value of the unit struct.
#[allow(non_upper_case_globals)]
#[doc(hidden)]
#[deprecated(note = "renamed to IntegrityError")]
pub const Shut: IntegrityError = IntegrityError;
#[deprecated(note = "renamed to Kdc")]
pub type Centre = exchanges::Kdc;
#[deprecated(note = "renamed to DeadlockHandling")]
pub type Handling = maekawa::DeadlockHandling;
#[deprecated(note = "renamed to VersionedValue")]
pub type Copy = quorum::VersionedValue;
#[deprecated(note = "renamed to RingViolation")]
pub type Disorder = chord::invariants::RingViolation;
#[deprecated(note = "renamed to Membership")]
pub type Standing = chord::Membership;
#[deprecated(note = "renamed to LookupMode")]
pub type Manner = chord::LookupMode;
#[deprecated(note = "renamed to Config")]
pub type Setting = crate::snapshot::transfers::Config;

pub mod kerberos {
    #[deprecated(note = "renamed to History")]
    pub type Ledger = crate::kerberos::exchanges::invariants::History;
}

#[doc(hidden)]
#[deprecated(note = "renamed to waiting_were_sent_failed")]
pub fn the_overtaken_know<'a>(
    processes: impl IntoIterator<Item = (NodeId, &'a Maekawa)>,
) -> Result<(), String> {
    maekawa::invariants::waiting_were_sent_failed(processes)
}

impl<R: Resource> TwoPhase<R> {
    #[doc(hidden)]
    #[deprecated(note = "renamed to has_unsynced_record")]
    pub fn is_underway(&self, transaction: TransactionId) -> bool {
        self.has_unsynced_record(transaction)
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to log_state")]
    pub fn ledger(&self) -> &LogState<R> {
        self.log_state()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to coordinating")]
    pub fn rounds(&self) -> &BTreeMap<TransactionId, Phase<R::Work>> {
        self.coordinating()
    }
}

impl quorum::Config {
    #[doc(hidden)]
    #[deprecated(note = "renamed to quorums_intersect")]
    pub fn meets(&self) -> bool {
        self.quorums_intersect()
    }
}

impl Chord {
    #[doc(hidden)]
    #[deprecated(note = "renamed to membership")]
    pub fn standing(&self) -> chord::Membership {
        self.membership()
    }
}

impl HashRing {
    #[doc(hidden)]
    #[deprecated(note = "renamed to position")]
    pub fn place(&self, key: &[u8]) -> u64 {
        self.position(key)
    }
}
