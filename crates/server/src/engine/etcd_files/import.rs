//! Makes a replica from a file of etcd.

use std::fs::{File, TryLockError};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use ring::digest;
use synod_database::auth::AuthChange;
use synod_database::{Importing, Restored, raft};
use synod_storage::bbolt::{BboltError, Reader};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{KeyChange, KeyValue, StoreError};

use super::{FINISHED_COMPACTION, INDEX, Lease, RevisionKey, SCHEDULED_COMPACTION, TERM, users};
use crate::engine::backup::{DIGEST_BYTES, RestoreError, file_error};
use crate::engine::placeholder;
use crate::proto::{etcdserverpb as pb, mvccpb};

/// A snapshot's length without its hash is a multiple of this, and so is that of a page.
const BLOCK_BYTES: u64 = 512;
/// Members send each other an entry as a whole, in messages of at most 16 MiB.
const ENTRY_BYTES_MAX: usize = 15 << 20;
/// A log that came so far is damage.
const INDEX_MAX: u64 = 1 << 62;

/// What is accepted of a file of etcd.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreOptions {
    /// Whether the hash of a snapshot is ignored.
    pub skip_hash_check: bool,
    /// Whether users and roles are left out.
    pub without_auth: bool,
}

/// A file of etcd that is being read.
pub struct EtcdFile {
    path: PathBuf,
    file: File,
    without_auth: bool,
}

impl EtcdFile {
    /// Opens a file and checks its hash; `None` if it is something else. What the operator should
    /// know is added to `notes`.
    pub fn open(
        path: &Path,
        options: RestoreOptions,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, RestoreError> {
        let file = File::open(path).map_err(file_error(path))?;
        if placeholder::is_placeholder(path) {
            return Err(file_error(path)(io::Error::new(io::ErrorKind::InvalidData, placeholder::REFUSAL)));
        }
        // etcd holds this lock while it runs. A file system without locks is no obstacle.
        if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            let text =
                "a running etcd writes to it: stop that, or take a snapshot with `etcdctl snapshot save`";
            return Err(file_error(path)(io::Error::other(text)));
        }
        let etcd_file = Self { path: path.to_owned(), file, without_auth: options.without_auth };
        let pages_bytes = match Reader::open(&etcd_file.file) {
            Err(BboltError::NotBbolt) => return Ok(None),
            reader => reader.map_err(|error| etcd_file.damaged(error))?.pages_bytes(),
        };
        let file_bytes = etcd_file.file.metadata().map_err(file_error(path))?.len();
        let has_hash = file_bytes % BLOCK_BYTES == DIGEST_BYTES;
        if has_hash && pages_bytes > file_bytes - DIGEST_BYTES {
            return Err(etcd_file.broken("it is cut off"));
        }
        match (options.skip_hash_check, has_hash) {
            (true, _) => {}
            (false, true) => etcd_file.check_hash(file_bytes - DIGEST_BYTES)?,
            (false, false) => notes.push(format!(
                "{} has no checksum, as the `member/snap/db` of a member. Its pages are checked, its values cannot be.",
                path.display()
            )),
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
        Err(self.broken("its SHA-256 does not fit its bytes (--skip-hash-check takes what can be read)"))
    }

    /// Makes a replica on an empty engine.
    pub fn import<K: Kv>(
        &self,
        engine: K,
        configuration: raft::Configuration,
        notes: &mut Vec<String>,
    ) -> Result<Restored, RestoreError> {
        let reader = self.reader()?;
        let users = self.read_users(&reader, notes)?;
        self.note_alarms(&reader, notes)?;
        let meta = self.read_meta(&reader)?;
        let refused = |error: StoreError| match error {
            StoreError::Snapshot(found) => self.broken(&found),
            error => self.broken(&error.to_string()),
        };
        let mut importing = Importing::begin(engine, meta.compacted).map_err(refused)?;
        let users_revision = self.value(&reader, "auth", users::REVISION)?;
        let users_revision =
            users_revision.and_then(|value| value[..].try_into().ok()).map_or(0, u64::from_be_bytes);
        importing.change_users_after(users_revision, users).map_err(|error| {
            self.broken(&format!(
                "its users and roles cannot be taken over: {error} (--without-auth leaves them out)"
            ))
        })?;
        for entry in reader.bucket(b"lease").map_err(|error| self.damaged(error))? {
            let (_, value) = entry.map_err(|error| self.damaged(error))?;
            let lease = Lease::decode(value).map_err(|error| self.broken(&format!("a lease: {error}")))?;
            importing.grant(lease.id, lease.ttl).map_err(refused)?;
        }
        let mut revision = meta.compacted;
        for entry in reader.bucket(b"key").map_err(|error| self.damaged(error))? {
            let (key, value) = entry.map_err(|error| self.damaged(error))?;
            if let Some(raised) = raised_revision(&key, &value) {
                revision = revision.max(raised);
                continue;
            }
            let change = decode_change(&key, value).map_err(|found| {
                self.broken(&format!("the entry {} of its bucket `key` {found}", key.escape_ascii()))
            })?;
            importing.add(&change).map_err(refused)?;
        }
        let point = (raft::Index(meta.index), raft::Term(meta.term));
        importing.finish(revision, point, configuration).map_err(refused)
    }

    /// The changes that make the file's users and roles.
    fn read_users(
        &self,
        reader: &Reader<'_, File>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<AuthChange>, RestoreError> {
        let mut changes = Vec::new();
        let decoders = [
            ("authRoles", users::decode_role as fn(Bytes) -> Result<Vec<AuthChange>, prost::DecodeError>),
            ("authUsers", users::decode_user),
        ];
        for (bucket, decode) in decoders {
            for entry in reader.bucket(bucket.as_bytes()).map_err(|error| self.damaged(error))? {
                let (_, value) = entry.map_err(|error| self.damaged(error))?;
                let decoded = decode(value);
                changes.extend(decoded.map_err(|error| self.broken(&format!("its {bucket}: {error}")))?);
            }
        }
        let is_enabled = self.value(reader, "auth", users::ENABLED)?.is_some_and(|value| value[..] == [1]);
        if self.without_auth {
            if !changes.is_empty() {
                notes.push("etcd's users and roles are left out: everybody may do everything.".to_owned());
            }
            return Ok(Vec::new());
        }
        changes.extend(is_enabled.then_some(AuthChange::Enable));
        Ok(changes)
    }

    /// Alarms are not taken over: they name members of the old cluster.
    fn note_alarms(&self, reader: &Reader<'_, File>, notes: &mut Vec<String>) -> Result<(), RestoreError> {
        for entry in reader.bucket(b"alarm").map_err(|error| self.damaged(error))? {
            let (alarm, _) = entry.map_err(|error| self.damaged(error))?;
            let alarm = pb::AlarmMember::decode(alarm);
            let alarm = alarm.map_err(|error| self.broken(&format!("an alarm: {error}")))?;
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

    fn read_meta(&self, reader: &Reader<'_, File>) -> Result<Meta, RestoreError> {
        let number = |name: &str| {
            let Some(value) = self.value(reader, "meta", name)? else { return Ok(1) };
            let number = value[..].try_into().map(u64::from_be_bytes).ok();
            let number = number.filter(|number| *number < INDEX_MAX);
            number.map(|number| number.max(1)).ok_or_else(|| self.broken(&format!("its {name} is damaged")))
        };
        let revision = |name: &str| {
            let Some(value) = self.value(reader, "meta", name)? else { return Ok(0) };
            let revision =
                RevisionKey::decode(&value).ok_or_else(|| self.broken(&format!("its {name} is damaged")));
            revision.map(|revision| revision.main)
        };
        Ok(Meta {
            index: number(INDEX)?,
            term: number(TERM)?,
            // One that was begun counts: etcd ends it when it starts.
            compacted: revision(FINISHED_COMPACTION)?.max(revision(SCHEDULED_COMPACTION)?),
        })
    }

    fn value(
        &self,
        reader: &Reader<'_, File>,
        bucket: &str,
        key: &str,
    ) -> Result<Option<Bytes>, RestoreError> {
        for entry in reader.bucket(bucket.as_bytes()).map_err(|error| self.damaged(error))? {
            let (found, value) = entry.map_err(|error| self.damaged(error))?;
            if found == key {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    pub(super) fn reader(&self) -> Result<Reader<'_, File>, RestoreError> {
        Reader::open(&self.file).map_err(|error| self.damaged(error))
    }

    pub(super) fn damaged(&self, error: BboltError) -> RestoreError {
        match error {
            BboltError::Read { source, .. } => file_error(&self.path)(source),
            error => self.broken(&error.to_string()),
        }
    }

    pub(super) fn broken(&self, found: &str) -> RestoreError {
        RestoreError::NoCopy { path: self.path.clone(), found: found.to_owned() }
    }

    /// The last entry of etcd's log whose change it has.
    pub(super) fn applied(&self) -> Result<u64, RestoreError> {
        self.read_meta(&self.reader()?).map(|meta| meta.index)
    }
}

struct Meta {
    index: u64,
    term: u64,
    compacted: i64,
}

/// An entry without any value only raises the revision: `etcdutl snapshot restore --bump-revision`
/// writes one.
fn raised_revision(key: &[u8], value: &[u8]) -> Option<i64> {
    RevisionKey::decode(key).filter(|at| value.is_empty() && !at.deleted).map(|at| at.main)
}

fn decode_change(key: &[u8], value: Bytes) -> Result<KeyChange, String> {
    let at = RevisionKey::decode(key).ok_or("is no revision")?;
    let sub_revision = u32::try_from(at.sub).map_err(|_| "has an impossible place")?;
    if value.len() > ENTRY_BYTES_MAX {
        return Err(format!("has {} bytes, and members take at most {ENTRY_BYTES_MAX}", value.len()));
    }
    let kv = mvccpb::KeyValue::decode(value).map_err(|error| format!("is damaged: {error}"))?;
    if at.deleted {
        let kv = KeyValue { key: kv.key, mod_revision: at.main, ..KeyValue::default() };
        return Ok(KeyChange { kv, sub_revision, deleted: true });
    }
    if kv.mod_revision != at.main {
        return Err(format!("says that it is of revision {}", kv.mod_revision));
    }
    let kv = KeyValue {
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    };
    Ok(KeyChange { kv, sub_revision, deleted: false })
}
