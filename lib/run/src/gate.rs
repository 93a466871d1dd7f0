//! [`Gate`]: a node's guard with its file, as the links use it.
//!
//! The guard (the crate `synod-guard`) notices a node that runs on an empty, old or foreign disk.
//! Its *ledger* records the disks, the lives and the lengths of the logs of this node and its
//! peers. Two guards *meet* by exchanging *greetings*, and a message is *admitted* only from a life
//! whose greeting was accepted and saved. The guard is pure, so the gate adds the lock, the file
//! and the clock.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, SystemTime};

use synod_guard::{Conflict, Greeting, Guard, Ledger, Meeting, Options, Start};
use synod_machine::{NodeId, Ticket};
use tokio::sync::Notify;

use crate::disk;
use crate::encoding::{decode, encode};
use crate::monitor::{Monitor, Warning};
use crate::packet::{Life, Stamp};

const FILE: &str = "ledger";
/// The first byte of the file. The ledger and a checksum follow.
const FORMAT: u8 = 1;
/// How often the lengths of the logs are saved. A new life is saved at once.
const SAVE_EVERY: Duration = Duration::from_secs(5);

pub(crate) struct Gate {
    guard: Mutex<Guard>,
    folder: PathBuf,
    /// The lock that is held while the file is written. The blocking writer owns it, so it stays
    /// locked even if the task that waits for the writer is dropped.
    file: Arc<tokio::sync::Mutex<()>>,
    /// The number of durable records in this node's log, including forgotten ones.
    records: AtomicU64,
    /// Why the node must stop.
    failure: OnceLock<String>,
    /// Wakes [`Gate::watch`] when `failure` is set.
    failed: Notify,
}

impl Gate {
    /// Begins a life, and saves it. The log of the directory must be open, since that locks it.
    pub(crate) fn open(
        folder: &Path,
        me: NodeId,
        options: &Options,
        life: Life,
        Ticket(records): Ticket,
    ) -> Result<Gate, String> {
        let seconds = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let earlier = read(folder)?;
        let guard = Guard::new(me, options, earlier, Start::new(records, life, seconds));
        let mut guard = guard.map_err(|refusal| refusal.to_string())?;
        let ledger = guard.unsaved().expect("a start changes the ledger").clone();
        write(folder, &ledger)?;
        guard.saved(&ledger);
        Ok(Gate {
            guard: Mutex::new(guard),
            folder: folder.to_owned(),
            file: Arc::default(),
            records: records.into(),
            failure: OnceLock::new(),
            failed: Notify::new(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Guard> {
        self.guard.lock().expect("expected that no task of the links has panicked")
    }

    /// The number of this node's durable records.
    pub(crate) fn records(&self) -> u64 {
        self.records.load(Relaxed)
    }

    pub(crate) fn set_records(&self, Ticket(records): Ticket) {
        self.records.store(records, Relaxed);
    }

    pub(crate) fn greeting(&self, peer: NodeId) -> Greeting {
        self.lock().greeting(peer)
    }

    pub(crate) fn has_met(&self, peer: NodeId) -> bool {
        self.lock().has_met(peer)
    }

    /// The peers that a node on an empty disk must still meet.
    pub(crate) fn awaited(&self) -> Vec<NodeId> {
        self.lock().awaited().collect()
    }

    /// Whether to take a message with this stamp. If so, the length of the peer's log is noted.
    pub(crate) fn admits(&self, peer: NodeId, Stamp { life, records }: Stamp) -> bool {
        let mut guard = self.lock();
        let is_admitted = guard.admits(peer, life);
        if is_admitted {
            guard.observe(peer, records);
        }
        is_admitted
    }

    /// Takes a greeting, and saves what it has shown. Returns whether the peer is accepted.
    pub(crate) async fn meet(&self, peer: NodeId, greeting: &Greeting, monitor: &Monitor) -> bool {
        let meeting = self.lock().meet(peer, greeting);
        self.save(monitor).await;
        let warning = match meeting {
            Ok(Meeting::Accepted) => return true,
            Ok(Meeting::Conflict(Conflict::Members(_))) => Warning::OtherMembers(peer),
            Ok(Meeting::Conflict(_)) => Warning::OtherDisk(peer),
            Ok(Meeting::TookOver) => Warning::DataLost,
            Ok(_) => Warning::Outdated(peer),
            Err(refusal) => {
                self.fail(refusal.to_string());
                return false;
            }
        };
        monitor.warn("greetings refused", warning);
        false
    }

    /// Saves the ledger if it has changed. A save that fails is repeated. No new life is admitted
    /// until one succeeds.
    pub(crate) async fn save(&self, monitor: &Monitor) {
        let file = Arc::clone(&self.file).lock_owned().await;
        self.lock().observe_own(self.records());
        let Some(ledger) = self.lock().unsaved().cloned() else { return };
        let folder = self.folder.clone();
        let written = tokio::task::spawn_blocking(move || {
            let saved = write(&folder, &ledger).map(|()| ledger);
            (saved, file)
        });
        match written.await {
            Ok((Ok(ledger), _file)) => self.lock().saved(&ledger),
            Ok((Err(_), _)) => monitor.warn("ledgers not saved", Warning::LedgerNotSaved),
            Err(panic) => self.fail(panic.to_string()),
        }
    }

    pub(crate) fn refusal(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    fn fail(&self, reason: String) {
        let _ = self.failure.set(reason);
        self.failed.notify_one();
    }

    /// Saves the ledger from time to time. Returns when the node must stop, with the reason.
    pub(crate) async fn watch(&self, monitor: &Monitor) -> String {
        while tokio::time::timeout(SAVE_EVERY, self.failed.notified()).await.is_err() {
            self.save(monitor).await;
        }
        self.failure.get().cloned().unwrap_or_default()
    }
}

/// The saved ledger; `None` if there is no file.
fn read(folder: &Path) -> Result<Option<Ledger>, String> {
    let bytes = match std::fs::read(folder.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| format!("cannot read the file `{FILE}`: {error}"))?,
    };
    let ledger = parse(&bytes).ok_or_else(|| {
        format!("the file `{FILE}` is damaged or of a newer version; replace this node with a new member")
    })?;
    Ok(Some(ledger))
}

fn parse(bytes: &[u8]) -> Option<Ledger> {
    let (body, checksum) = bytes.split_last_chunk()?;
    if crc32fast::hash(body).to_le_bytes() != *checksum {
        return None;
    }
    decode(body.strip_prefix(&[FORMAT])?)
}

fn write(folder: &Path, ledger: &Ledger) -> Result<(), String> {
    let mut bytes = encode(ledger, vec![FORMAT]);
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    disk::replace(folder, FILE, &bytes).map_err(|error| format!("cannot write the file `{FILE}`: {error}"))
}
