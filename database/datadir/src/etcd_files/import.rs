//! Makes a replica from a file of etcd.
//!
//! An import has two steps. [`EtcdFile::begin_import`] takes the users and the leases, and
//! [`EtcdFile::import_keys`] takes the history. An interrupted import continues after its last
//! durable change. The [parent module](super) describes the buckets.
//!
//! The bucket `key` is the history. The key of each of its entries is a `RevisionKey`: the revision
//! (`main`), the index within it (`sub`), and a flag for a deletion. Its value has the user's key.

use std::cell::RefCell;
use std::fs::{File, TryLockError};
use std::io::{self, Read as _};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use ring::digest;
use synod_api::{etcdserverpb as pb, mvccpb};
use synod_database::auth::UserChange;
use synod_database::{Founding, Importing, raft};
use synod_storage::bbolt::{BboltError, Reader};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{KeyChange, KeyValue, StoreError};

use super::limits::{Oversized, is_oversized};
use super::{
    FINISHED_COMPACTION, INDEX, Lease, REVISION_MARK, RevisionKey, SCHEDULED_COMPACTION, STORAGE_VERSION,
    TERM, users,
};
use crate::placeholder;
use crate::restore_error::{RestoreError, file_error};
use crate::snapshot_file::DIGEST_BYTES;

/// A snapshot's length without its hash is a multiple of this, and so is that of a page.
const BLOCK_BYTES: u64 = 512;
/// A higher index of the log is damage.
const INDEX_MAX: u64 = 1 << 62;
/// The newest storage version of etcd whose buckets are known to be those that are read here.
const STORAGE_VERSION_MAX: (u32, u32) = (3, synod_api::ETCD_MINOR_MAX);
/// Progress is reported after this many bytes of keys and values.
const REPORT_BYTES: u64 = 256 << 10;

/// How far etcd's data has been read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportProgress {
    /// The revision up to which keys were imported; 0 before the first key.
    pub revision: i64,
    /// The newest revision in etcd's file; 0 before the first key.
    pub newest_revision: i64,
    /// Bytes of keys and values that this process has imported.
    pub bytes: u64,
}

/// Receives the progress many times a second, and may interrupt the work.
pub type Observer<'a> = &'a mut dyn FnMut(ImportProgress) -> ControlFlow<()>;

/// The error after an [`Observer`] has interrupted the work on this path.
pub(super) fn interrupted(path: &Path) -> RestoreError {
    file_error(path)(io::ErrorKind::Interrupted.into())
}

/// The checks that a file of etcd must pass.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreOptions {
    /// Whether the SHA-256 of a snapshot is ignored, also of one in Synod's format.
    pub skip_hash_check: bool,
    /// Whether users and roles are left out.
    pub without_auth: bool,
}

/// A file of etcd that is being read.
pub struct EtcdFile {
    path: PathBuf,
    file: File,
    without_auth: bool,
    /// The entries found by the import that only raise the revision. They are not imported, but
    /// etcd's hash includes them.
    pub(crate) revision_bumps: RefCell<Vec<KeyChange>>,
}

impl EtcdFile {
    /// Opens a file and checks its hash; `None` if it is something else. Notes for the operator are
    /// added to `notes`.
    pub fn open(
        path: &Path,
        options: RestoreOptions,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, RestoreError> {
        let file = File::open(path).map_err(file_error(path))?;
        if placeholder::is_placeholder(path) {
            return Err(file_error(path)(io::Error::new(io::ErrorKind::InvalidData, placeholder::REFUSAL)));
        }
        // etcd holds this lock while it runs. A file system without locks is accepted too.
        if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            let text =
                "a running etcd writes to it: stop that, or take a snapshot with `etcdctl snapshot save`";
            return Err(file_error(path)(io::Error::other(text)));
        }
        Self::of(file, path, options, notes)
    }

    /// As [`EtcdFile::open`], for a file that is open already. `path` is for messages.
    pub(super) fn of(
        file: File,
        path: &Path,
        options: RestoreOptions,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, RestoreError> {
        let etcd_file = Self {
            path: path.to_owned(),
            file,
            without_auth: options.without_auth,
            revision_bumps: RefCell::default(),
        };
        let pages_bytes = match Reader::open(&etcd_file.file) {
            Err(BboltError::NotBbolt) => return Ok(None),
            reader => reader.map_err(|error| etcd_file.page_error(error))?.pages_bytes(),
        };
        let file_bytes = etcd_file.file.metadata().map_err(file_error(path))?.len();
        // Only a snapshot has a hash, which shows in its length.
        let has_hash = file_bytes % BLOCK_BYTES == DIGEST_BYTES;
        if has_hash && pages_bytes > file_bytes - DIGEST_BYTES {
            return Err(etcd_file.content_error("it is cut off"));
        }
        if options.skip_hash_check {
            return Ok(Some(etcd_file));
        }
        if has_hash {
            etcd_file.check_hash(file_bytes - DIGEST_BYTES)?;
        } else {
            notes.push(format!(
                "{} has no checksum, as the `member/snap/db` of a member. Its pages are checked, its values cannot be.",
                path.display()
            ));
        }
        Ok(Some(etcd_file))
    }

    fn check_hash(&self, bytes: u64) -> Result<(), RestoreError> {
        let mut digest = digest::Context::new(&digest::SHA256);
        let mut buffer = vec![0; 1 << 20];
        let mut rest = (&self.file).take(bytes);
        loop {
            match rest.read(&mut buffer).map_err(file_error(&self.path))? {
                0 => break,
                read => digest.update(&buffer[..read]),
            }
        }
        let mut found = [0; DIGEST_BYTES as usize];
        (&self.file).read_exact(&mut found).map_err(file_error(&self.path))?;
        if found == digest.finish().as_ref() {
            return Ok(());
        }
        Err(self
            .content_error("its SHA-256 does not fit its bytes (--skip-hash-check takes what can be read)"))
    }

    /// Keeps etcd and other importers away from the file while this value exists.
    pub(super) fn lock(&self) -> Result<(), RestoreError> {
        match self.file.try_lock() {
            Err(TryLockError::WouldBlock) => Err(file_error(&self.path)(io::Error::new(
                io::ErrorKind::WouldBlock,
                "another process uses it: stop that",
            ))),
            _ => Ok(()),
        }
    }

    /// A text that differs after any change of the file.
    pub(super) fn fingerprint(&self) -> Result<String, RestoreError> {
        let metadata = self.file.metadata().map_err(file_error(&self.path))?;
        let modified =
            metadata.modified().ok().and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
        Ok(format!(
            "transaction {} index {} bytes {} modified {}",
            self.reader()?.transaction(),
            self.applied()?,
            metadata.len(),
            modified.unwrap_or_default().as_nanos()
        ))
    }

    /// Imports users and leases into an empty engine, or into one with an interrupted import of
    /// this file.
    pub fn begin_import<K: Kv>(
        &self,
        engine: K,
        notes: &mut Vec<String>,
    ) -> Result<Importing<K>, RestoreError> {
        self.check_storage_version()?;
        let users = self.read_users(notes)?;
        self.note_alarms(notes)?;
        let compacted = self.read_meta()?.compacted;
        let mut importing = Importing::begin(engine, compacted).map_err(|error| self.store_error(error))?;
        importing.make_users(self.users_revision()?, users).map_err(|error| {
            self.content_error(&format!(
                "its users and roles cannot be taken over: {error} (--without-auth leaves them out)"
            ))
        })?;
        // An interrupted import that has reached the keys has all leases already.
        if importing.last_change().is_some() {
            return Ok(importing);
        }
        for (id, ttl_seconds) in self.leases()? {
            importing.grant(id, ttl_seconds).map_err(|error| self.store_error(error))?;
        }
        Ok(importing)
    }

    /// The id of each lease, with its seconds to live.
    pub(super) fn leases(&self) -> Result<Vec<(i64, i64)>, RestoreError> {
        let reader = self.reader()?;
        let mut leases = Vec::new();
        for entry in reader.bucket(b"lease").map_err(|error| self.page_error(error))? {
            let (_, value) = entry.map_err(|error| self.page_error(error))?;
            let lease =
                Lease::decode(value).map_err(|error| self.content_error(&format!("a lease: {error}")))?;
            leases.push((lease.id, lease.ttl));
        }
        Ok(leases)
    }

    /// Imports the history that `importing` lacks. After an interruption all that was read is
    /// durable. The new log begins after the file's last entry or after `index_min`, whichever is
    /// later.
    pub fn import_keys<K: Kv>(
        &self,
        mut importing: Importing<K>,
        index_min: u64,
        observer: Observer<'_>,
    ) -> Result<Founding<K>, RestoreError> {
        let reader = self.reader()?;
        let page_error = |error| self.page_error(error);
        let store_error = |error| self.store_error(error);
        // Every key sorts before the byte 255, so this skips to the bucket's last page.
        let newest = reader.bucket_near(b"key", &[u8::MAX]).map_err(page_error)?.last();
        let newest_revision = newest.transpose().map_err(page_error)?.map_or(0, |(key, _)| revision_of(&key));
        let imported_up_to = last_imported_key(&importing);
        let meta = self.read_meta()?;

        // The store must reach this revision even if no imported change has it.
        let mut revision_min = meta.compacted;
        let mut bytes = 0;
        let mut report_at = REPORT_BYTES;
        for entry in reader.bucket_near(b"key", &imported_up_to).map_err(page_error)? {
            let (key, value) = entry.map_err(page_error)?;
            if key[..] <= imported_up_to[..] {
                continue;
            }
            bytes += (key.len() + value.len()) as u64;
            let change = self.change_of(&key, value)?;
            if only_raises_revision(&change) {
                revision_min = revision_min.max(change.kv.mod_revision);
                self.revision_bumps.borrow_mut().push(change);
                continue;
            }
            importing.add(&change).map_err(store_error)?;
            if bytes >= report_at {
                report_at = bytes + REPORT_BYTES;
                let progress = ImportProgress { revision: revision_of(&key), newest_revision, bytes };
                if observer(progress).is_break() {
                    importing.persist().map_err(store_error)?;
                    return Err(interrupted(&self.path));
                }
            }
        }

        let last = (raft::Index(meta.index.max(index_min)), raft::Term(meta.term));
        importing.into_founding(revision_min, last).map_err(store_error)
    }

    /// Decodes an entry of the bucket `key`. One that only raises the revision has an empty key.
    pub(super) fn change_of(&self, key: &[u8], value: Bytes) -> Result<KeyChange, RestoreError> {
        if let Some(mod_revision) = raised_revision(key, &value) {
            return Ok(KeyChange {
                kv: KeyValue { mod_revision, ..KeyValue::default() },
                ..KeyChange::default()
            });
        }
        let change = decode_change(key, value.clone()).map_err(|found| {
            self.content_error(&format!("the entry {} of its bucket `key` {found}", key.escape_ascii()))
        })?;
        if is_oversized(&change.kv.key, value.len()) {
            self.check_limits()?;
        }
        Ok(change)
    }

    /// Whether it may have versions that a compaction is about to remove.
    pub(super) fn is_compacting(&self) -> Result<bool, RestoreError> {
        let finished = self.value("meta", FINISHED_COMPACTION)?;
        let scheduled = self.value("meta", SCHEDULED_COMPACTION)?;
        // Encoded revisions sort as numbers do, and a missing one comes first.
        Ok(finished < scheduled)
    }

    pub(super) fn compacted(&self) -> Result<i64, RestoreError> {
        self.read_meta().map(|meta| meta.compacted)
    }

    /// Fails if some change is too large. The error names all such changes, so that the operator
    /// can mend them in one go.
    fn check_limits(&self) -> Result<(), RestoreError> {
        let reader = self.reader()?;
        let mut oversized = Oversized::default();
        for entry in reader.bucket(b"key").map_err(|error| self.page_error(error))? {
            let (key, value) = entry.map_err(|error| self.page_error(error))?;
            if let Ok(KeyChange { kv, .. }) = decode_change(&key, value.clone()) {
                oversized.check(&kv.key, value.len(), kv.mod_revision);
            }
        }
        match oversized.refusal() {
            Some(text) => Err(file_error(&self.path)(io::Error::new(io::ErrorKind::Unsupported, text))),
            None => Ok(()),
        }
    }

    /// Fails if the buckets are of a newer version than this program knows. etcd writes that
    /// version since 3.6. It is empty in the middle of an upgrade.
    pub(super) fn check_storage_version(&self) -> Result<(), RestoreError> {
        let found = self.value("meta", STORAGE_VERSION)?.unwrap_or_default();
        let found = String::from_utf8_lossy(&found);
        let mut numbers = found.split('.').map(|number| number.parse::<u32>().ok());
        let version = numbers.next().flatten().zip(numbers.next().flatten());
        if found.is_empty() || version.is_some_and(|version| version <= STORAGE_VERSION_MAX) {
            return Ok(());
        }
        let (major, minor) = STORAGE_VERSION_MAX;
        let text = format!(
            "it has etcd's storage version {found}, and this program reads up to {major}.{minor}: use a \
             newer Synod, or downgrade etcd first"
        );
        Err(file_error(&self.path)(io::Error::new(io::ErrorKind::Unsupported, text)))
    }

    /// The revision of the users and roles; 0 if there were never any.
    pub(super) fn users_revision(&self) -> Result<u64, RestoreError> {
        let value = self.value("auth", users::REVISION)?;
        Ok(value.and_then(|value| value[..].try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    /// All entries of a small bucket.
    pub(super) fn entries(&self, bucket: &str) -> Result<Vec<(Bytes, Bytes)>, RestoreError> {
        let reader = self.reader()?;
        let entries = reader.bucket(bucket.as_bytes()).and_then(Iterator::collect);
        entries.map_err(|error| self.page_error(error))
    }

    /// Whether etcd has stored nothing in it yet.
    pub(super) fn is_blank(&self) -> Result<bool, RestoreError> {
        let reader = self.reader()?;
        for bucket in ["key", "lease", "members", "authUsers", "authRoles"] {
            let mut entries = reader.bucket(bucket.as_bytes()).map_err(|error| self.page_error(error))?;
            if entries.next().is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn alarms(&self) -> Result<Vec<pb::AlarmMember>, RestoreError> {
        let decode = |(alarm, _): (Bytes, Bytes)| {
            pb::AlarmMember::decode(alarm).map_err(|error| self.content_error(&format!("an alarm: {error}")))
        };
        self.entries("alarm")?.into_iter().map(decode).collect()
    }

    /// The changes that make the file's users and roles.
    pub(super) fn read_users(&self, notes: &mut Vec<String>) -> Result<Vec<UserChange>, RestoreError> {
        let mut changes = Vec::new();
        let decoders = [
            ("authRoles", users::decode_role as fn(Bytes) -> Result<Vec<UserChange>, prost::DecodeError>),
            ("authUsers", users::decode_user),
        ];
        for (bucket, decode) in decoders {
            for (_, value) in self.entries(bucket)? {
                let decoded =
                    decode(value).map_err(|error| self.content_error(&format!("its {bucket}: {error}")))?;
                changes.extend(decoded);
            }
        }
        let is_enabled = self.value("auth", users::ENABLED)?.is_some_and(|value| value[..] == [1]);
        if self.without_auth {
            if !changes.is_empty() {
                notes.push("etcd's users and roles are left out: every client has full access.".to_owned());
            }
            return Ok(Vec::new());
        }
        if is_enabled {
            changes.push(UserChange::Enable);
        }
        Ok(changes)
    }

    /// Adds a note for each alarm. Alarms are not taken over, because they name members of the old
    /// cluster.
    fn note_alarms(&self, notes: &mut Vec<String>) -> Result<(), RestoreError> {
        for alarm in self.alarms()? {
            let member = alarm.member_id;
            notes.push(match alarm.alarm() {
                pb::AlarmType::Corrupt => format!(
                    "etcd had raised the alarm CORRUPT: the keys of its member {member:x} were not those of the others. \
                     Make sure that the file is another member's."
                ),
                _ => format!(
                    "etcd had raised the alarm NOSPACE for its member {member:x}. It is not taken over: members raise it \
                     themselves when they reach --quota-backend-bytes."
                ),
            });
        }
        Ok(())
    }

    fn read_meta(&self) -> Result<Meta, RestoreError> {
        let value_error = |name: &str| self.content_error(&format!("its {name} is damaged"));
        // An index or a term that is missing or 0 counts as 1.
        let number = |name: &str| {
            let Some(value) = self.value("meta", name)? else { return Ok(1) };
            match value[..].try_into().map(u64::from_be_bytes) {
                Ok(number) if number < INDEX_MAX => Ok(number.max(1)),
                _ => Err(value_error(name)),
            }
        };
        let revision = |name: &str| {
            let Some(value) = self.value("meta", name)? else { return Ok(0) };
            RevisionKey::decode(&value).map(|revision| revision.main).ok_or_else(|| value_error(name))
        };
        Ok(Meta {
            index: number(INDEX)?,
            term: number(TERM)?,
            // A compaction that was begun counts: etcd completes it when it starts.
            compacted: revision(FINISHED_COMPACTION)?.max(revision(SCHEDULED_COMPACTION)?),
        })
    }

    /// A value in a small bucket.
    fn value(&self, bucket: &str, key: &str) -> Result<Option<Bytes>, RestoreError> {
        let entries = self.entries(bucket)?;
        Ok(entries.into_iter().find(|(found, _)| found == key).map(|(_, value)| value))
    }

    pub(super) fn reader(&self) -> Result<Reader<'_, File>, RestoreError> {
        Reader::open(&self.file).map_err(|error| self.page_error(error))
    }

    /// The error for a page that cannot be read or decoded.
    pub(super) fn page_error(&self, error: BboltError) -> RestoreError {
        match error {
            BboltError::Read { source, .. } => file_error(&self.path)(source),
            error => self.content_error(&error.to_string()),
        }
    }

    /// The error for a failure of the store that is being filled.
    pub(super) fn store_error(&self, error: StoreError) -> RestoreError {
        match error {
            StoreError::Snapshot(found) => self.content_error(&found),
            error => RestoreError::of_store(&self.path, error),
        }
    }

    /// The error for invalid content, which `found` describes.
    pub(super) fn content_error(&self, found: &str) -> RestoreError {
        RestoreError::of_content(&self.path, found)
    }

    /// The last entry of etcd's log whose change it has.
    pub(super) fn applied(&self) -> Result<u64, RestoreError> {
        self.read_meta().map(|meta| meta.index)
    }
}

/// The numbers in the bucket `meta`: the last applied entry, and the compacted revision.
struct Meta {
    index: u64,
    term: u64,
    compacted: i64,
}

/// The revision in a key of the bucket `key`; 0 if that is malformed.
fn revision_of(key: &[u8]) -> i64 {
    RevisionKey::decode(key).map_or(0, |at| at.main)
}

/// The key in the bucket `key` up to which an interrupted import has added all entries. Without
/// such entries it is empty, and so sorts before all keys.
fn last_imported_key<K: Kv>(importing: &Importing<K>) -> Vec<u8> {
    let Some((main, sub)) = importing.last_change() else { return Vec::new() };
    // The flag of a deletion is a suffix. With it, the key covers that entry whether or not it was
    // a deletion.
    RevisionKey { main, sub: sub.into(), deleted: true }.encode()
}

/// An entry without any value only raises the revision: `etcdutl snapshot restore --bump-revision`
/// writes one.
fn raised_revision(key: &[u8], value: &[u8]) -> Option<i64> {
    RevisionKey::decode(key).filter(|at| value.is_empty() && !at.deleted).map(|at| at.main)
}

/// Whether a change is Synod's [`REVISION_MARK`], or the entry that `--bump-revision` writes.
fn only_raises_revision(change: &KeyChange) -> bool {
    if change.deleted { change.kv.key == REVISION_MARK } else { change.kv.key.is_empty() }
}

fn decode_change(key: &[u8], value: Bytes) -> Result<KeyChange, String> {
    let at = RevisionKey::decode(key).ok_or("is no revision")?;
    let sub_revision = u32::try_from(at.sub).map_err(|_| "has an impossible index within its revision")?;
    let kv = mvccpb::KeyValue::decode(value).map_err(|error| format!("is damaged: {error}"))?;
    if at.deleted {
        let kv = KeyValue { key: kv.key, mod_revision: at.main, ..KeyValue::default() };
        return Ok(KeyChange { kv, sub_revision, deleted: true });
    }
    if kv.key.is_empty() {
        return Err("has no key".to_owned());
    }
    if kv.mod_revision != at.main {
        return Err(format!("says that it is of revision {}", kv.mod_revision));
    }
    let mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease } = kv;
    let kv = KeyValue { key, value, create_revision, mod_revision, version, lease };
    Ok(KeyChange { kv, sub_revision, deleted: false })
}
