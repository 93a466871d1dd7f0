//! The worker that holds a node's records in an engine, with a hash tree over them.
//!
//! The tree has three levels: partitions, leaves and keys. The digest of a partition or a leaf is
//! the XOR of those of its keys, so a write updates it without reading other keys. Only these two
//! levels are in memory. The engine's keys begin with their slot, so a leaf is one short scan.

use bytes::{BufMut, Bytes};
use synod_machine::{Machine, Mono, Output, Ticket, Worker};
use synod_protocols::merkle::Digest;
use synod_protocols::position;
use synod_storage::kv::{Batch, Kv, KvError, Space, Span, successor};

use crate::api::{Kind, Refusal};
use crate::config::{Config, Flaw, KEY_BYTES_MAX};
use crate::jobs::{Done, Job, Outcome, Summary, Task};
use crate::messages::{Ask, Entry, OVERHEAD_BYTES, Piece, Scan};
use crate::placement::slot;
use crate::record::{Actor, Change, Record, decode_context};

const RECORDS: Space = Space::Current;
const SLOT_BYTES: usize = size_of::<u16>();

/// The records of a node: the worker of a [`Store`](crate::Store).
///
/// It panics if the engine fails, because the engine's state is unknown from then on.
#[derive(Debug)]
pub struct Replica<K> {
    engine: K,
    config: Config,
    partitions: Vec<Summary>,
    leaves: Vec<Digest>,
    life: u64,
    /// How often records of each partition were dropped. The counters of their dots went with them,
    /// so each epoch has its own actor.
    epochs: Vec<u64>,
    /// The engine's number of the sync under way, and the ticket that it covers.
    persisting: Option<(u64, Ticket)>,
}

impl<K: Kv> Replica<K> {
    /// Opens the replica in an engine, and reads all its records to build the hash tree.
    ///
    /// # Errors
    /// If the engine cannot be read, or holds something else than records.
    pub fn open(engine: K, config: &Config) -> Result<Self, KvError> {
        let count = config.partitions();
        let snapshot = engine.snapshot();
        let mut replica = Replica {
            engine,
            config: config.clone(),
            partitions: vec![Summary::default(); count],
            leaves: vec![0; count * count],
            life: 0,
            epochs: vec![0; count],
            persisting: None,
        };
        for stored in synod_storage::kv::Reader::scan_uncached(&snapshot, RECORDS, Span::ALL) {
            let (place, record) = stored?;
            let digest = digest_at(&place, &record)?;
            replica.account(&place, 0, digest);
        }
        Ok(replica)
    }

    fn run(&mut self, job: Job) -> Result<Option<Outcome>, KvError> {
        let outcome = match job {
            Job::Begin { life } => {
                self.life = life;
                return Ok(None);
            }
            Job::Merge(entries) => return self.merge(entries).map(|()| None),
            Job::Drop { partition, version } => return self.drop_batch(partition, version).map(|()| None),
            Job::Persist(ticket) => {
                self.persisting = Some((self.engine.begin_persist()?, ticket));
                return Ok(None);
            }
            Job::Write { request, task } => match self.write(task)? {
                Ok((entry, context)) => Outcome::Written { request, entry, context },
                Err(refusal) => Outcome::Refused { request, refusal },
            },
            Job::Read { reader, key } => Outcome::Read { reader, record: self.stored(&place_of(&key))? },
            Job::Survey { view } => Outcome::Surveyed { view, partitions: self.partitions.clone() },
            Job::Leaves { peer, number, partition } => {
                Outcome::Leaves { peer, number, partition, digests: self.leaves_of(partition).to_vec() }
            }
            Job::Page { peer, number, leaves, after, bytes } => {
                let (records, last) = self.page(&leaves, after, bytes)?;
                Outcome::Page { peer, number, records, last }
            }
            Job::Compare { peer, number, view, ask } => {
                Outcome::Compared { peer, number, view, differing: self.compare(ask)? }
            }
            Job::Scan { node, request, scan, settled } => {
                let (outlines, last) = self.scan(&scan)?;
                Outcome::Scanned { node, request, piece: Piece { outlines, last, settled } }
            }
        };
        Ok(Some(outcome))
    }

    /// Adds a version. Returns the new record, and its context unless the client would miss a
    /// sibling.
    fn write(&mut self, task: Task) -> Result<Result<(Entry, Option<Bytes>), Refusal>, KvError> {
        let key = task.key().clone();
        let place = place_of(&key);
        let old = decode_at(&place, &self.stored(&place)?)?;
        let before = old.digest(&key);
        let actor = self.actor(self.leaf_at(&place) >> self.config.partition_bits);
        let written = match task {
            Task::Change(Change { value, context, .. }) => decode_context(&context).and_then(|mut seen| {
                if self.config.has(Flaw::LastWriteWins) {
                    seen.merge(old.vector());
                }
                let own_values = usize::from(value.is_some());
                let new = old.written(actor, &seen, value)?;
                Ok(((new.values().count() == own_values).then(|| new.context()), new))
            }),
            Task::Edit(edit) => {
                edit.apply(old, actor, self.config.has(Flaw::FoldShares)).map(|new| (None, new))
            }
        };
        let (context, new) = match written {
            Ok(written) => written,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let record = new.encode();
        if record.len() > self.config.record_bytes_max {
            return Ok(Err(Refusal::TooManySiblings));
        }
        self.put(place, before, &new, record.clone())?;
        Ok(Ok((Entry { key, record }, context)))
    }

    fn actor(&self, partition: usize) -> Actor {
        position::of_numbers(self.life, self.epochs[partition], 0).to_le_bytes()
    }

    fn merge(&mut self, entries: Vec<Entry>) -> Result<(), KvError> {
        for Entry { key, record } in entries {
            let Some(theirs) = Record::decode(&record).filter(|_| key.len() <= KEY_BYTES_MAX) else {
                continue;
            };
            let place = place_of(&key);
            let mut ours = decode_at(&place, &self.stored(&place)?)?;
            let before = ours.digest(&key);
            if ours.merge(theirs) {
                let encoded = if before == 0 { record } else { ours.encode() };
                self.put(place, before, &ours, encoded)?;
            }
        }
        Ok(())
    }

    fn put(&mut self, place: Bytes, before: Digest, record: &Record, encoded: Bytes) -> Result<(), KvError> {
        let is_erased = self.config.has(Flaw::EraseTombstones) && record.values().next().is_none();
        let after = if is_erased { 0 } else { record.digest(&place[SLOT_BYTES..]) };
        self.account(&place, before, after);
        let mut batch = Batch::default();
        batch.push(RECORDS, place, (after != 0).then_some(encoded));
        self.engine.write(batch)
    }

    /// Updates the tree for a key whose digest has changed. Zero stands for no record.
    fn account(&mut self, place: &[u8], before: Digest, after: Digest) {
        let leaf = self.leaf_at(place);
        self.leaves[leaf] ^= before ^ after;
        let summary = &mut self.partitions[leaf >> self.config.partition_bits];
        summary.digest ^= before ^ after;
        summary.keys = summary.keys + u64::from(after != 0) - u64::from(before != 0);
        summary.version += u64::from(after != 0);
    }

    fn compare(&mut self, ask: Ask) -> Result<Vec<u16>, KvError> {
        Ok(match ask {
            Ask::Partitions(theirs) => {
                differing(theirs, self.partitions.iter().map(|summary| summary.digest))
            }
            Ask::Leaves { partition, digests } => {
                differing(digests, self.leaves_of(partition.into()).iter().copied())
            }
            Ask::Keys(keys) => {
                let ours = keys.iter().map(|(key, _)| {
                    let place = place_of(key);
                    // A new owner is offered every key, and need not look for any of them.
                    let is_empty = self.leaves[self.leaf_at(&place)] == 0;
                    if is_empty { Ok(0) } else { digest_at(&place, &self.stored(&place)?) }
                });
                let ours = ours.collect::<Result<Vec<_>, _>>()?;
                differing(keys.iter().map(|(_, digest)| *digest), ours)
            }
            Ask::Records(entries) => self.merge(entries).map(|()| Vec::new())?,
            Ask::Finished => Vec::new(),
        })
    }

    /// The next batch of records in these leaves, and where to go on if it is full.
    fn page(
        &self,
        leaves: &[usize],
        after: Option<Bytes>,
        batch_bytes: usize,
    ) -> Result<(Vec<(Entry, Digest)>, Option<Bytes>), KvError> {
        let rest = Span { start: after.map_or(Bytes::new(), |after| successor(&after)), end: None };
        let (mut records, mut bytes) = (Vec::new(), 0);
        for run in leaves.chunk_by(|leaf, next| leaf + 1 == *next) {
            let span = self.span_of(run[0], run[run.len() - 1]).intersection(&rest);
            if span.is_empty() {
                continue;
            }
            for stored in self.engine.scan_uncached(RECORDS, span) {
                let (place, record) = stored?;
                let digest = digest_at(&place, &record)?;
                let entry = Entry { key: place.slice(SLOT_BYTES..), record };
                bytes += entry.bytes();
                records.push((entry, digest));
                if bytes >= batch_bytes {
                    return Ok((records, Some(place)));
                }
            }
        }
        Ok((records, None))
    }

    /// The outlines of the next records that a listing wants, and the key at which it has stopped.
    /// It reads a few batches at most, so that other jobs do not wait long.
    fn scan(&self, scan: &Scan) -> Result<(Vec<Entry>, Option<Bytes>), KvError> {
        let start = if scan.after.is_empty() { Bytes::new() } else { successor(&place_of(&scan.after)) };
        let (mut outlines, mut kept, mut read, batch) = (Vec::new(), 0, 0, self.config.batch_bytes);
        for stored in self.engine.scan_uncached(RECORDS, Span { start, end: None }) {
            let (place, record) = stored?;
            let key = place.slice(SLOT_BYTES..);
            let (kind, name) = Kind::of(&key);
            read += OVERHEAD_BYTES + record.len();
            if kind == scan.kind && name.starts_with(&scan.prefix) {
                let entry =
                    Entry { key: key.clone(), record: decode_at(&place, &record)?.outline().encode() };
                kept += entry.bytes();
                outlines.push(entry);
            }
            if outlines.len() > scan.limit.into() || kept >= batch / 2 || read >= 4 * batch {
                return Ok((outlines, Some(key)));
            }
        }
        Ok((outlines, None))
    }

    fn drop_batch(&mut self, partition: usize, version: u64) -> Result<(), KvError> {
        if self.partitions[partition].version != version {
            return Ok(());
        }
        let count = self.partitions.len();
        let leaves = (partition * count..(partition + 1) * count).skip_while(|leaf| self.leaves[*leaf] == 0);
        let mut batch = Batch::default();
        for (entry, digest) in self.page(&leaves.collect::<Vec<_>>(), None, self.config.batch_bytes)?.0 {
            let place = place_of(&entry.key);
            self.account(&place, digest, 0);
            batch.push(RECORDS, place, None);
        }
        self.epochs[partition] += 1;
        self.engine.write(batch)
    }

    fn stored(&self, place: &[u8]) -> Result<Bytes, KvError> {
        Ok(self.engine.get(RECORDS, place)?.unwrap_or_default())
    }

    /// None for a partition that does not exist, which a peer may name.
    fn leaves_of(&self, partition: usize) -> &[Digest] {
        self.leaves.chunks(self.partitions.len()).nth(partition).unwrap_or_default()
    }

    fn leaf_at(&self, place: &[u8]) -> usize {
        usize::from(u16::from_be_bytes([place[0], place[1]])) >> self.slot_bits_of_leaf()
    }

    fn span_of(&self, first_leaf: usize, last_leaf: usize) -> Span {
        let start = |leaf: usize| {
            let slot = u16::try_from(leaf << self.slot_bits_of_leaf()).ok()?;
            Some(Bytes::copy_from_slice(&slot.to_be_bytes()))
        };
        Span { start: start(first_leaf).expect("a leaf begins at a slot"), end: start(last_leaf + 1) }
    }

    fn slot_bits_of_leaf(&self) -> u32 {
        u16::BITS - 2 * self.config.partition_bits
    }

    /// The ticket of a sync that has just ended.
    fn persisted(&mut self) -> Result<Option<Outcome>, KvError> {
        let Some((number, ticket)) = self.persisting else { return Ok(None) };
        if self.engine.persisted()? < number {
            return Ok(None);
        }
        self.persisting = None;
        Ok(Some(Outcome::Persisted(ticket)))
    }
}

#[cfg(feature = "sim")]
impl<K: Kv> Replica<K> {
    pub(crate) fn engine(&self) -> &K {
        &self.engine
    }

    pub(crate) fn partitions(&self) -> &[Summary] {
        &self.partitions
    }

    pub(crate) fn record(&self, key: &[u8]) -> Result<Record, KvError> {
        let place = place_of(key);
        decode_at(&place, &self.stored(&place)?)
    }
}

impl<K: Kv, M: Machine<Job = Job, Done = Done>> Worker<M> for Replica<K> {
    fn work(&mut self, _: Mono, job: Job, out: &mut Output<M>) {
        // Surveys come regularly, so the end of a sync is noticed without waiting for it.
        let persisted = if matches!(job, Job::Survey { .. }) { self.persisted() } else { Ok(None) };
        if out.done.is_empty() {
            out.done(Done::default());
        }
        let done = out.done.last_mut().expect("one was just added");
        done.jobs += 1;
        for outcome in [persisted, self.run(job)] {
            done.outcomes.extend(outcome.unwrap_or_else(|error| panic!("the engine has failed: {error}")));
        }
    }

    fn idle(&mut self, _: Mono, _: &mut Output<M>) -> bool {
        false
    }
}

/// The engine's key for a client's key.
fn place_of(key: &[u8]) -> Bytes {
    let mut place = Vec::with_capacity(SLOT_BYTES + key.len());
    place.put_u16(slot(key));
    place.put_slice(key);
    place.into()
}

fn decode_at(place: &[u8], record: &[u8]) -> Result<Record, KvError> {
    Record::decode(record).filter(|_| place.len() >= SLOT_BYTES).ok_or_else(|| KvError::Damaged {
        what: format!("the record at \"{}\"", place.escape_ascii()),
        cause: format!("expected siblings and their version vector, found {} other bytes", record.len()),
    })
}

fn digest_at(place: &[u8], record: &[u8]) -> Result<Digest, KvError> {
    Ok(decode_at(place, record)?.digest(&place[SLOT_BYTES..]))
}

fn differing(theirs: impl IntoIterator<Item = Digest>, ours: impl IntoIterator<Item = Digest>) -> Vec<u16> {
    let pairs = (0..=u16::MAX).zip(theirs.into_iter().zip(ours));
    pairs.filter(|(_, (theirs, ours))| *theirs != 0 && theirs != ours).map(|(index, _)| index).collect()
}
