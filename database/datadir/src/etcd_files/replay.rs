//! Applies the entries of etcd's log that its database file lacks, as etcd would at its next start.
//!
//! After a crash these are the last acknowledged writes. etcd 3.4 has such entries after an orderly
//! stop too, because it saves the applied index only with changes of keys and users. They may be
//! requests that etcd has refused, so each is checked again: against permissions and alarms.
//!
//! Changes of users are not applied. If one of them would alter anything, the log is refused. The
//! same holds for a transaction that some versions of etcd permit and others do not.

use std::ops::ControlFlow;
use std::path::Path;

use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::etcdserverpb::{AlarmMember, AlarmType};
use synod_database::auth::Caller;
use synod_database::{Founding, Importing};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{Operation, RequestOp};

use super::import::EtcdFile;
use super::log::EtcdLog;
use super::request::{Header, Request};
use crate::restore_error::RestoreError;

/// Whether the log changes users or roles in a way that the file lacks.
pub fn changes_users<K: Kv>(
    file: &EtcdFile,
    log: &EtcdLog,
    importing: &Importing<K>,
) -> Result<bool, RestoreError> {
    Ok(log.requests_after(file.applied()?).any(|request| match request {
        // etcd does not compare the revision of the users here.
        Request::Users(header, change) => {
            importing.alters_users(&Caller::certified(&header.user), (**change).clone())
        }
        _ => false,
    }))
}

/// A warning for a restore of a member's database file at `path`, which leaves the log out.
pub fn warn_of_log(file: &EtcdFile, path: &Path) -> Option<String> {
    if !path.ends_with("snap/db") {
        return None;
    }
    let member = path.parent()?.parent()?;
    let directory = member.join("wal");
    let applied = file.applied().ok()?;
    // A damaged log is a common reason for such a restore.
    let log = EtcdLog::read(&directory, applied, &mut |_| ControlFlow::Continue(())).ok()?;
    let is_change = |request: &&Request| matches!(request, Request::Store(..) | Request::Users(..));
    let changes = log.requests_after(applied).filter(is_change).count();
    (changes > 0).then(|| {
        format!(
            "{} has {changes} later requests, which are not restored. If etcd was killed, acknowledged writes are \
             among them: `synod serve --force-new-cluster` on etcd's directory keeps them.",
            directory.display()
        )
    })
}

/// Applies the changes of keys and leases that the file lacks. Stops and returns `false` if it is
/// unknown whether etcd has permitted one of them.
pub fn apply<K: Kv>(
    file: &EtcdFile,
    log: &EtcdLog,
    founding: &mut Founding<K>,
) -> Result<bool, RestoreError> {
    let mut alarms = file.alarms()?;
    let users_revision = file.users_revision()?;
    for request in log.requests_after(file.applied()?) {
        match request {
            Request::Alarm(request) => {
                let alarm = AlarmMember { member_id: request.member_id, alarm: request.alarm };
                match request.action() {
                    AlarmAction::Activate => alarms.push(alarm),
                    AlarmAction::Deactivate => alarms.retain(|raised| *raised != alarm),
                    AlarmAction::Get => {}
                }
            }
            Request::Store(header, operation) if !alarms.iter().any(|alarm| forbids(alarm, operation)) => {
                let caller = caller(header, operation, users_revision);
                let permits =
                    |operation| founding.permits(&caller, operation).map_err(|error| file.store_error(error));
                // If only the lenient check permits it, the outcome depends on etcd's version.
                let lenient = as_checked_by_early_versions(operation);
                if permits(&**operation)? {
                    founding.apply(operation).map_err(|error| file.store_error(error))?;
                } else if let Some(lenient) = &lenient
                    && permits(lenient)?
                {
                    return Ok(false);
                }
            }
            _ => {}
        }
    }
    Ok(true)
}

/// The part of a transaction that all versions of etcd check. 3.5.16 skips nested transactions, and
/// the leases and previous values of puts. `None` for any other operation.
fn as_checked_by_early_versions(operation: &Operation) -> Option<Operation> {
    let Operation::Txn(txn) = operation else { return None };
    let mut txn = txn.clone();
    for branch in [&mut txn.success, &mut txn.failure] {
        branch.retain(|op| !matches!(op, RequestOp::Txn(_)));
        for op in branch {
            if let RequestOp::Put(put) = op {
                put.lease = 0;
                put.prev_kv = false;
            }
        }
    }
    Some(Operation::Txn(txn))
}

/// Whether etcd refuses an operation while this alarm is raised.
fn forbids(alarm: &AlarmMember, operation: &Operation) -> bool {
    let grows = match operation {
        Operation::Put(_) | Operation::LeaseGrant { .. } => true,
        // etcd does not look into nested transactions.
        Operation::Txn(txn) => {
            txn.success.iter().chain(&txn.failure).any(|op| matches!(op, RequestOp::Put(_)))
        }
        _ => false,
    };
    alarm.alarm() == AlarmType::Corrupt || (alarm.alarm() == AlarmType::Nospace && grows)
}

/// The caller whose permissions etcd checks when it applies an operation.
fn caller(header: &Header, operation: &Operation, users_revision: u64) -> Caller {
    match operation {
        Operation::Compact { .. } | Operation::LeaseGrant { .. } => Caller::Member,
        // A lease that has expired is revoked in the name of root, at any revision.
        Operation::LeaseRevoke { .. } => Caller::certified(&header.user),
        // etcd refuses a request that was accepted before the last change of the users.
        _ if header.users_revision < users_revision => Caller::Nobody,
        _ => Caller::certified(&header.user),
    }
}
