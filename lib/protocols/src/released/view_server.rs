//! The released forms of the server and the log of primary-backup and chain replication, with
//! letters as keys.
//!
//! Each wraps its counterpart in [`keyed`]. Released methods return references to the released
//! `Update` and `Log`, so each wrapper also keeps a copy of its data in those types.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::{self, Debug};
use core::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};
use synod_machine::{NodeId, RequestId};

use super::mirror::same_words;
use crate::replication::view_service::keyed::{self, Datum};
use crate::replication::view_service::{Config, Lsn, Place, View};

type KeyedUpdate = keyed::Update<Key, u64>;
type KeyedLog = keyed::Log<Key, u64>;
type KeyedServer = keyed::Server<Key, u64>;

/// The name of a register, a letter as in the papers' examples.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key(pub char);

// Letters and numbers count towards no limit.
impl Datum for Key {
    fn weight(&self) -> usize {
        0
    }
}

impl Datum for u64 {
    fn weight(&self) -> usize {
        0
    }
}

/// An update in the log.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Update {
    /// Its position.
    pub lsn: Lsn,
    /// The client's request. It is unique in the system, so that any server can answer it.
    pub request: RequestId,
    /// The register.
    pub key: Key,
    /// It replaces the register's value when the update is applied.
    pub value: u64,
}

impl From<KeyedUpdate> for Update {
    fn from(KeyedUpdate { lsn, request, key, value }: KeyedUpdate) -> Update {
        Update { lsn, request, key, value }
    }
}

impl From<Update> for KeyedUpdate {
    fn from(Update { lsn, request, key, value }: Update) -> KeyedUpdate {
        KeyedUpdate { lsn, request, key, value }
    }
}

same_words! { Update = KeyedUpdate; }

/// Converts each item of a list, for `mirror!`.
pub(super) fn each<A, B: From<A>>(items: Vec<A>) -> Vec<B> {
    items.into_iter().map(B::from).collect()
}

/// A server's log, as [`keyed::Log`].
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "KeyedLog", into = "KeyedLog")]
pub struct Log {
    keyed: KeyedLog,
    /// The updates again, in the released type, because callers borrow them.
    updates: BTreeMap<Lsn, Update>,
}

impl From<KeyedLog> for Log {
    fn from(keyed: KeyedLog) -> Log {
        let updates = keyed.updates().map(|update| (update.lsn, update.clone().into())).collect();
        Log { keyed, updates }
    }
}

impl From<Log> for KeyedLog {
    fn from(log: Log) -> KeyedLog {
        log.keyed
    }
}

impl Log {
    /// A log that begins with these registers.
    pub fn starting_at(committed: Lsn, registers: BTreeMap<Key, u64>) -> Self {
        KeyedLog::starting_at(committed, registers).into()
    }

    /// The last update.
    pub fn last(&self) -> Lsn {
        self.keyed.last()
    }

    /// The last update that is known to be committed.
    pub fn committed(&self) -> Lsn {
        self.keyed.committed()
    }

    /// Number of updates that are still in the log.
    pub fn len(&self) -> usize {
        self.keyed.len()
    }

    /// Whether no update is left in the log.
    pub fn is_empty(&self) -> bool {
        self.keyed.is_empty()
    }

    /// The registers after the last committed update.
    pub fn registers(&self) -> &BTreeMap<Key, u64> {
        self.keyed.registers()
    }

    /// An update that is still in the log.
    pub fn get(&self, lsn: Lsn) -> Option<&Update> {
        self.updates.get(&lsn)
    }

    /// The updates after `lsn`, or `None` if the log no longer has them all.
    pub fn after(&self, lsn: Lsn) -> Option<Vec<Update>> {
        self.keyed.after(lsn).map(each)
    }

    /// Replaces everything after `after`, which is not committed, by these updates. Returns whether
    /// they fit.
    pub fn replace_after(&mut self, after: Lsn, updates: &[Update]) -> bool {
        let fits = self.keyed.replace_after(after, &each(updates.to_vec()));
        if fits {
            // The copy follows: the updates after `after` are dropped, and the new ones added.
            self.updates.split_off(&after.next());
            self.updates.extend(updates.iter().map(|update| (update.lsn, update.clone())));
        }
        fits
    }

    /// Commits the updates up to `lsn`, and returns those that were not committed before. Of the
    /// committed ones, `retained_max` stay in the log, and all after `needed`.
    pub fn commit(&mut self, lsn: Lsn, needed: Lsn, retained_max: u64) -> Vec<Update> {
        let committed = self.keyed.commit(lsn, needed, retained_max);
        // The keyed log has dropped its oldest updates, so the copy drops as many.
        while self.updates.len() > self.keyed.len() {
            self.updates.pop_first();
        }
        each(committed)
    }

    /// The committed value of a register.
    pub fn value(&self, key: Key) -> u64 {
        self.registers().get(&key).copied().unwrap_or(0)
    }

    /// The last update of a register that is not committed.
    pub fn pending(&self, key: Key) -> Option<&Update> {
        self.get(self.keyed.pending_of(&key)?.lsn)
    }
}

/// A server, as [`keyed::Server`].
#[derive(Clone, PartialEq, Eq)]
pub struct Server {
    keyed: KeyedServer,
    /// Its log in the released type. The copies that an exploration makes share it.
    log: Arc<Log>,
}

impl Server {
    /// A server before its start.
    pub fn new(me: NodeId, config: Config) -> Self {
        let replies_anywhere = true;
        Server { keyed: KeyedServer::with(me, config, replies_anywhere), log: Arc::default() }
    }

    /// The updates that this server has, including those that are not committed yet.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// The newest view that it knows.
    pub fn view(&self) -> &View {
        self.keyed.view()
    }

    /// Its place in the view, once its log continues that of the upstream neighbour.
    pub fn place(&self) -> Option<&Place> {
        self.keyed.place()
    }

    pub(super) fn keyed(&self) -> &KeyedServer {
        &self.keyed
    }

    /// Changes the wrapped server, and renews the copy of its log if that has changed too.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut KeyedServer)) {
        change(&mut self.keyed);
        if self.log.keyed != *self.keyed.log() {
            self.log = Arc::new(self.keyed.log().clone().into());
        }
    }
}

/// Implements `Hash` and `Debug` by the wrapped value alone. The copies in the released types must
/// not change the fingerprints or texts of saved runs.
macro_rules! as_keyed {
    ($($name:ident),+) => {$(
        impl Hash for $name {
            fn hash<H: Hasher>(&self, state: &mut H) {
                self.keyed.hash(state);
            }
        }

        impl Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.keyed.fmt(f)
            }
        }
    )+};
}

as_keyed!(Log, Server);
