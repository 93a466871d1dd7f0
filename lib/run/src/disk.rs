//! The data directory of a node, and the thread that writes its log.
//!
//! The directory has the file `owner`, which names the node and its group, the folder `log`, the
//! file `addresses`, and the guard's `ledger` (`gate.rs`). Each write of the machine is one record
//! of the log, and its ticket is the record's number.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc;

use serde::de::DeserializeOwned;
use synod_machine::{FromText, NodeId, Ticket};
use synod_storage::wal::{Log, LogError, LogOptions, RecordNumber};

use crate::encoding::decode;
use crate::monitor::{Monitor, Warning};

/// A request of the driver to the disk's thread.
pub(crate) enum Request {
    Write(Vec<u8>),
    /// The writes before this one are no longer needed.
    Forget(Ticket),
    /// All learned addresses, to replace the saved ones.
    Addresses(BTreeMap<NodeId, SocketAddr>),
}

/// An open log, and what earlier processes have left in it.
pub(crate) struct OpenedLog<W> {
    pub log: Log,
    /// The writes that the log still has, oldest first.
    pub saved: Vec<W>,
    /// The ticket of the last write, or 0 if there has been none.
    pub durable: Ticket,
}

/// The addresses that earlier processes have learned. They are only hints, which a node can learn
/// again, so the file is not synced, and a damaged line is skipped.
pub(crate) fn addresses(folder: &Path) -> BTreeMap<NodeId, SocketAddr> {
    let entry = |line: &str| {
        let (node, address) = line.split_once(' ')?;
        Some((NodeId::from_text(node)?, address.parse().ok()?))
    };
    fs::read_to_string(folder.join("addresses")).unwrap_or_default().lines().filter_map(entry).collect()
}

fn save_addresses(folder: &Path, addresses: &BTreeMap<NodeId, SocketAddr>) -> std::io::Result<()> {
    let lines: Vec<_> = addresses.iter().map(|(node, address)| format!("{node} {address}\n")).collect();
    fs::write(folder.join("addresses.new"), lines.concat())?;
    fs::rename(folder.join("addresses.new"), folder.join("addresses"))
}

/// Replaces a small file durably.
pub(crate) fn replace(folder: &Path, name: &str, content: &[u8]) -> std::io::Result<()> {
    let temporary = folder.join(format!("{name}.new"));
    let mut new = File::create(&temporary)?;
    new.write_all(content)?;
    new.sync_all()?;
    fs::rename(temporary, folder.join(name))?;
    File::open(folder)?.sync_all()
}

/// The node that a data directory belongs to, or `None` for a new one. A program that draws the id
/// of a node at its first start finds it again here.
pub fn saved_id(folder: &Path) -> Option<NodeId> {
    let owner = fs::read_to_string(folder.join("owner")).ok()?;
    NodeId::from_text(owner.strip_prefix("format 1, node ")?.split(' ').next()?)
}

/// Opens the log, and reads its writes. A directory of another node or group is refused.
pub(crate) fn open<W: DeserializeOwned>(
    folder: &Path,
    group: &str,
    me: NodeId,
) -> Result<OpenedLog<W>, Box<dyn std::error::Error>> {
    let owner = format!("format 1, node {me} of {group}");
    let log_folder = folder.join("log");
    let is_new = check_owner(folder, &owner, &log_folder)?;

    fs::create_dir_all(&log_folder)?;
    // The log locks the directory, so only one process gets as far as naming the owner.
    let (log, recovered) = Log::open(&log_folder, LogOptions::default())?;
    // Records are numbered from 1, so the ticket 0 stands for a log without writes.
    let durable = Ticket(recovered.next_number().0 - 1);
    if is_new && durable != Ticket(0) {
        return Err("the log has writes, but the file `owner` is missing; restore it".into());
    }
    if is_new {
        replace(folder, "owner", format!("{owner}\n").as_bytes())?;
        // The data directory itself may be new, so its entry in the parent must be durable too.
        File::open(folder.join(".."))?.sync_all()?;
    }

    let mut saved = Vec::new();
    for record in recovered {
        let (RecordNumber(number), bytes) = record?;
        let unknown = || {
            format!(
                "record {number} of the log is not a write of this machine; use the program that wrote it"
            )
        };
        saved.push(decode(&bytes).ok_or_else(unknown)?);
    }
    Ok(OpenedLog { log, saved, durable })
}

/// Returns whether the directory is new, which it is while it has no file `owner`. Fails if that
/// file has another text than the expected `owner`, or is there without a log.
fn check_owner(folder: &Path, owner: &str, log_folder: &Path) -> Result<bool, Box<dyn std::error::Error>> {
    let found = match fs::read_to_string(folder.join("owner")) {
        Ok(found) => found,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(true),
        Err(error) => return Err(error.into()),
    };
    let found = found.trim_end();
    if found != owner.trim_end() {
        return Err(format!("expected `{owner}`, found `{found}`; give each node its own directory").into());
    }
    let has_no_log = match fs::read_dir(log_folder) {
        Ok(mut files) => files.next().is_none(),
        Err(error) if error.kind() == ErrorKind::NotFound => true,
        // The log may be whole, so the advice to replace it would be wrong.
        Err(error) => return Err(format!("cannot read the folder `log`: {error}").into()),
    };
    if has_no_log {
        return Err("the folder `log` is missing or empty; restore it, or add a node with a new id".into());
    }
    Ok(false)
}

/// The disk's thread. It appends what has been requested, with one sync for each batch, and then
/// calls `synced` with the last durable ticket and the bytes of the batch.
pub(crate) fn write(
    mut log: Log,
    folder: &Path,
    requests: &mpsc::Receiver<Vec<Request>>,
    mut synced: impl FnMut(Ticket, usize),
    monitor: &Monitor,
) -> Result<(), LogError> {
    while let Ok(first) = requests.recv() {
        monitor.set_disk_busy(true);
        let batch: Vec<_> = first.into_iter().chain(requests.try_iter().flatten()).collect();
        let mut bytes = 0;
        let mut has_writes = false;
        let mut learned = None;
        for request in batch {
            match request {
                Request::Write(write) => {
                    bytes += write.len();
                    has_writes = true;
                    log.append(&[write])?;
                }
                Request::Forget(before) => log.forget(RecordNumber(before.0))?,
                Request::Addresses(addresses) => learned = Some(addresses),
            }
        }

        if has_writes {
            let RecordNumber(next) = log.sync()?;
            synced(Ticket(next - 1), bytes);
        }
        if let Some(addresses) = learned
            && save_addresses(folder, &addresses).is_err()
        {
            monitor.warn("addresses not saved", Warning::AddressesNotSaved);
        }
        monitor.set_disk_busy(false);
    }
    log.close()
}
