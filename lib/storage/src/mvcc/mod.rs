//! The multi-version key-value store over any ordered key-value engine, with etcd's revisions,
//! transactions, leases and history.
//!
//! [`Store`] applies operations in order and is the only writer; [`View`] is a snapshot for
//! readers. The layout in the engine is described in `record.rs`, the rules for transactions in
//! `check.rs` and `execute.rs`, those for ranges in `range.rs`. A store of a divided keyspace
//! applies its part of each operation (`parts.rs`), gains spans by copies (`copy.rs`), and clears
//! those that it loses (`clear.rs`). The size that a quota counts is defined in `quota.rs`. A
//! damaged store goes on (`damage.rs`), and repairs itself from others (`repair.rs`).
//!
//! # Terms
//! - The *owner* is the code that drives the store, such as the database's replica.
//! - `Current`, `Log`, `Past` and the like are the engine's [spaces](crate::kv::Space). `Log`, the
//!   *log of changes*, is the store's history, and not the replicated log.
//! - A *position* is the revision of a change, with its number within that revision.
//! - The *overlay* holds the changes that the engine does not have yet. A *flush* of the store
//!   writes them to the engine as one batch, which does not make them durable.
//! - The *head* of an entry is all of it but the user's value, which may be stored elsewhere.

mod accounting;
mod census;
mod changes;
mod check;
mod clear;
mod compaction;
mod concessions;
mod copy;
mod copy_import;
mod damage;
mod damage_record;
mod deletions;
mod encoding;
mod event_pages;
mod execute;
mod first_outcome;
mod gaps;
mod hash;
mod history;
mod import;
mod key_counts;
mod mirror;
mod operation;
mod overlay;
mod parts;
mod quota;
mod range;
mod range_counts;
mod range_pages;
mod range_tombstones;
mod recent_events;
mod record;
mod repair;
mod repair_changes;
mod repair_from_copy;
mod repair_keys;
mod repair_messages;
mod repair_originals;
mod repair_progress;
mod repair_values;
mod repair_walk;
mod retention;
mod salvage;
mod sizes;
mod snapshot;
mod state;
mod steps;
mod store;
mod superseded_sizes;
mod supply;
mod types;
mod version_cache;
mod versions;
mod view;

#[doc(hidden)]
pub use self::record::meta_key;
pub use self::{
    census::Census,
    changes::KeyChange,
    check::{TXN_NESTING_MAX, TXN_OPERATIONS_MAX, check_operation, check_txn, is_read_only},
    clear::ClearCursor,
    compaction::Sweep,
    copy::{CopyCursor, CopyPage},
    damage::Damage,
    damage_record::{FirstOutcome, Tolerance},
    encoding::DecodeError,
    event_pages::{EventCursor, EventPage},
    hash::RevisionHash,
    history::{HistoryLimits, HistoryPage},
    import::{Importer, InPlace},
    operation::TXN_LIST_ITEMS_MAX,
    parts::{AppliedParts, Part},
    range_pages::{RangeCursor, RangePage, RangeTotal},
    record::KEY_BYTES_MAX,
    repair::RepairStep,
    repair_from_copy::{SubRevisions, Supplied, SupplyObstacle},
    repair_messages::RepairAnswer,
    sizes::SpanSize,
    snapshot::{ChunkSummary, Installer, SnapshotChunk, SnapshotCursor},
    steps::{Decision, Step},
    store::{Applied, Events, RANGE_TOMBSTONE_KEYS_MIN, Store},
    supply::Supply,
    types::*,
    view::View,
};

#[allow(deprecated)]
pub use crate::released::{MARKED_KEYS_MIN, RangePiece};
