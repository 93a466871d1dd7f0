//! The subject's role in the life of its nodes: the log at a start, and the actions of an operator
//! that depend on the state of the run, which a plan cannot foresee.

use synod_machine::NodeId;

/// An action that a subject [asks](crate::Subject::intervene) of the world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Intervention {
    /// The node loses power if it is up, and starts at once on this log.
    Restart(NodeId, LogSource),
    /// The node's process ends, and never starts again. Unlike a lost disk, this does not count
    /// against the majority that the heal needs: the subject knows its members.
    Retire(NodeId),
    /// The durable part of the node's log is copied, for [`LogSource::Copy`].
    CopyLog(NodeId),
    /// The node's commands that were [held](crate::Subject::holds) are offered again, in order.
    Release(NodeId),
    /// The answers of [`Subject::connects`](crate::Subject::connects) may have changed, so nodes
    /// get notices about their links.
    Reconnect,
    /// The first two nodes exchange their messages through the third, for as long as a fault blocks
    /// their own link and none blocks the others.
    Detour(NodeId, NodeId, NodeId),
}

/// The log on which a node is restarted. With any log but its own, the messages that are on their
/// way to it are lost: they may belong to another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogSource {
    /// The node's own log.
    Own,
    /// An empty log. The worker's storage is lost too.
    Empty,
    /// Its last [copy](Intervention::CopyLog).
    Copy,
    /// Its own log after damage: a flipped bit, a zeroed block, an old block or a lost segment. The
    /// subject gets [what is sound](SavedLog::damage), and may [replace](SavedLog::replace) that.
    Damaged,
}

/// The log of a node that starts, before its machine gets it.
#[derive(Debug)]
pub struct SavedLog<W> {
    pub(crate) writes: Vec<W>,
    pub(crate) records: u64,
    pub(crate) damage: Option<(Vec<u64>, Option<u64>)>,
}

impl<W> SavedLog<W> {
    /// The writes that the log still has, oldest first.
    pub fn writes(&self) -> &[W] {
        &self.writes
    }

    /// The number of records that the log was ever given, forgotten ones included.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// For a [damaged](LogSource::Damaged) log, the record number of each write, and that of its
    /// last record unless its end is damaged.
    pub fn damage(&self) -> Option<(&[u64], Option<u64>)> {
        self.damage.as_ref().map(|(numbers, end)| (&numbers[..], *end))
    }

    /// Replaces a damaged log by these writes, whose records follow the number `after`.
    ///
    /// # Panics
    /// If the log is not damaged.
    pub fn replace(&mut self, after: u64, writes: Vec<W>) {
        assert!(self.damage.is_some(), "expected a damaged log to replace, found a sound one");
        (self.records, self.writes) = (after + writes.len() as u64, writes);
    }

    /// Appends a write, which is durable before the machine starts.
    pub fn append(&mut self, write: W) {
        self.writes.push(write);
        self.records += 1;
    }

    /// Lends the log to a subject that this one wraps, whose machine has other writes.
    pub fn translated<V: From<W>, T>(&mut self, act: impl FnOnce(&mut SavedLog<V>) -> T) -> T
    where
        W: From<V>,
    {
        let writes = self.writes.drain(..).map(V::from).collect();
        let mut inner = SavedLog { writes, records: self.records, damage: self.damage.take() };
        let result = act(&mut inner);
        let SavedLog { writes, records, damage } = inner;
        *self = SavedLog { writes: writes.into_iter().map(W::from).collect(), records, damage };
        result
    }
}
