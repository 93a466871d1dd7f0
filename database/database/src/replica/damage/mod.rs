//! What a replica does while its store is damaged, and how it gets the lost data back.
//!
//! Work that meets damage changes nothing, and waits in the [`Impairment`]. [`Repairs`] asks the
//! other members for the data, and lets the work go on; [`repairs`] has its rules. If they have
//! compacted the data, a [`replacement`] fetches a whole store. An operator can make [`offers`]
//! from a backup. [`FirstOutcomes`] makes an entry end after a crash as it did before.
//!
//! # How the replica calls it
//! These are the main operations.
//!
//! | when | operations |
//! |---|---|
//! | after every job, and when idle | [`Repairs::step`], [`Repairs::has_work`] |
//! | a peer or an operator sends something | [`Repairs::receive`], [`Repairs::take_offer`] |
//! | the leader sends a snapshot | [`Repairs::yield_to_leader`] |
//! | the driver asks | [`Repairs::report`] |
//! | entries come, or meet damage | [`Impairment::queue_if_stalled`], [`Impairment::stall`] |
//! | an entry replaces lost keys | [`Impairment::note_given_up`] |
//! | before other work | [`Impairment::allows_upkeep`] and the like |
//! | that work reads the store | [`Impairment::upkeep`], [`Impairment::history`] |
//! | the sweep runs, and may give up damaged history | [`Impairment::sweep`] |
//! | around each operation | [`FirstOutcomes::of`], [`FirstOutcomes::note`] |
//! | at a start | [`FirstOutcomes::recall`], [`FirstOutcomes::inherit_log`] |
//!
//! # What it needs
//! This folder knows neither the state of the replica nor its shards. It has three traits instead:
//! - [`Host`]: the store, the last applied entry, and the means to make them durable;
//! - [`Holders`]: which other members have this one's keys;
//! - [`Applier`]: the two ways in which the state advances, by entries and by a snapshot.
//!
//! The host keeps the [`Impairment`] and the [`FirstOutcomes`], because each entry needs them. Only
//! this folder sees their fields.

mod host;
mod impairment;
mod offers;
mod outcomes;
mod repairs;
mod replacement;

pub(super) use self::host::{Applier, Coverage, Holders, Host, Installation};
pub(super) use self::impairment::Impairment;
pub(super) use self::outcomes::FirstOutcomes;
pub use self::outcomes::Outcomes;
pub use self::repairs::DamageReport;
pub(super) use self::repairs::Repairs;
