//! The Maintenance service, which is about one member.

use std::sync::Arc;
use std::time::Duration;

use tonic::Status;

use super::edge::Edge;
use super::errors;
use crate::member_api::{Alarm, AlarmKind, Consistency, MemberApi, MoveApi};
use crate::metrics::signed;
use crate::proto::etcdserverpb as pb;
use crate::version::EtcdVersion;

/// Each member checks requests against the alarms that it has applied, and the others apply an
/// alarm a moment after the member that got the request. The response waits this long, so that the
/// client's next request finds the same alarms at any healthy member.
const ALARM_SPREADS_IN: Duration = Duration::from_millis(100);

/// The entry among a status's errors while this cluster is fenced.
const FENCE_REPORT: &str = "a fence, because another cluster leads (`synod move status`)";

/// Answers etcd's calls for operators, such as those for the status, alarms and snapshots.
pub struct MaintenanceService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> MaintenanceService<B> {
    /// The status with the fields of etcd 3.5, also before the member has caught up.
    pub(crate) async fn local_status(&self) -> Result<pb::FullStatusResponse, Status> {
        let status = self.0.backend.status().await?;
        let position = self.0.backend.position();
        let mut problems = Vec::new();
        if position.leader.is_none() {
            problems.push(errors::NO_LEADER.text.to_owned());
        }
        problems.extend(self.0.backend.losses());
        problems.extend(self.0.backend.alarms().iter().map(describe));
        let is_fenced = self.0.backend.moves().is_some_and(MoveApi::is_fenced);
        if is_fenced {
            problems.push(FENCE_REPORT.to_owned());
        }
        if let Some(problem) = self.0.backend.moves().and_then(MoveApi::problem) {
            problems.push(format!("a problem of the move (`synod move status`): {problem}"));
        }
        let stalled = self.0.metrics.health.complaints();
        problems.extend(stalled.iter().map(|complaint| format!("stalled: {complaint}")));

        let mut response = pb::FullStatusResponse::default();
        response.header = self.0.header(position.revision);
        response.version = self.0.backend.etcd_version().as_str().to_owned();
        response.db_size = signed(status.store_bytes);
        response.leader = position.leader.unwrap_or(0);
        response.raft_index = status.committed_index;
        response.raft_term = position.term;
        response.raft_applied_index = status.applied_index;
        response.errors = problems;
        response.db_size_in_use = signed(status.store_bytes_in_use);
        response.is_learner = position.is_learner;
        response.db_size_quota = signed(status.quota_bytes);
        Ok(response)
    }

    /// The status with the fields of etcd 3.6, if the member reports that version or a later one.
    /// Unlike the status in a summary (`ClusterService::summary`), it is for clients that rely on
    /// its revision.
    ///
    /// # Errors
    /// The backend's. A member refuses until it has caught up after its start.
    pub async fn full_status(&self) -> Result<pb::FullStatusResponse, Status> {
        self.0.backend.check_revision().await?;
        let mut status = self.local_status().await?;
        if let Some(version) = self.0.backend.etcd_version().storage() {
            status.storage_version = version;
            status.downgrade_info = Some(pb::DowngradeInfo::default());
        }
        Ok(status)
    }

    /// A hash of the whole store.
    pub async fn hash(&self, _request: pb::HashRequest) -> Result<pb::HashResponse, Status> {
        let (header, hash) = self.0.read(self.0.backend.hash().await?);
        Ok(pb::HashResponse { header, hash })
    }

    /// A hash of all keys up to a revision. As in etcd, the compacted revision is -1 if there is
    /// none.
    pub async fn hash_kv(&self, request: pb::HashKvRequest) -> Result<pb::HashKvResponse, Status> {
        let hash = self.0.backend.hash_kv(request.revision).await?;
        Ok(pb::HashKvResponse {
            header: self.0.header(hash.revision),
            hash: hash.hash,
            compact_revision: if hash.compacted == 0 { -1 } else { hash.compacted },
            hash_revision: hash.hash_revision,
        })
    }

    /// Hands leadership to another member. The leader may be named too, which changes nothing.
    pub async fn move_leader(
        &self,
        request: pb::MoveLeaderRequest,
    ) -> Result<pb::MoveLeaderResponse, Status> {
        let own_id = self.0.backend.identity().member_id;
        if self.0.backend.position().leader != Some(own_id) {
            return Err(errors::NOT_LEADER.status());
        }
        if self.0.backend.observers().contains(&request.target_id) {
            return Err(errors::OBSERVER_CANNOT_LEAD.status());
        }
        if request.target_id != own_id {
            self.0.backend.move_leader(request.target_id).await?;
        }
        Ok(pb::MoveLeaderResponse { header: None })
    }

    /// Lists, raises or lowers alarms, as in etcd. A list has all members' alarms, of one kind or
    /// of all. Lowering needs the exact alarm, and ignores one that is not raised.
    pub async fn alarm(&self, request: pb::AlarmRequest) -> Result<pb::AlarmResponse, Status> {
        use pb::alarm_request::AlarmAction;
        // The kind that the request names; `None` stands for all kinds in a list, and for no alarm
        // in a change.
        let named = match request.alarm() {
            pb::AlarmType::None => None,
            pb::AlarmType::Nospace => Some(AlarmKind::NoSpace),
            pb::AlarmType::Corrupt => Some(AlarmKind::Corrupt),
        };
        // The alarms for the response: those that are listed, or the one that is changed.
        let alarms: Vec<Alarm> = if request.action() == AlarmAction::Get {
            let raised = self.0.backend.alarms();
            raised.into_iter().filter(|alarm| named.is_none_or(|kind| kind == alarm.kind)).collect()
        } else {
            let alarm = named.map(|kind| Alarm { member_id: request.member_id, kind });
            let raises = request.action() == AlarmAction::Activate;
            self.change_alarm(alarm, raises).await?.into_iter().collect()
        };

        let alarms = alarms
            .into_iter()
            .map(|alarm| pb::AlarmMember { member_id: alarm.member_id, alarm: alarm_type(alarm.kind).into() })
            .collect();
        Ok(pb::AlarmResponse { header: self.0.header_now(), alarms })
    }

    /// Raises or lowers an alarm, and returns it. Returns `None` if there is none, or if the one to
    /// lower is not raised.
    async fn change_alarm(&self, alarm: Option<Alarm>, raises: bool) -> Result<Option<Alarm>, Status> {
        // An alarm can keep everybody from writing.
        self.0.check_root().await?;
        let raised = self.0.backend.alarms();
        let Some(alarm) = alarm.filter(|alarm| raises || raised.contains(alarm)) else { return Ok(None) };
        self.0.backend.set_alarm(alarm, raises).await?;
        let has_peers = self.0.backend.members(Consistency::Serializable).await?.len() > 1;
        if has_peers {
            tokio::time::sleep(ALARM_SPREADS_IN).await;
        }
        Ok(Some(alarm))
    }

    /// Returns the space of removed data to the file system. The answer has no header, as in etcd.
    pub async fn defragment(
        &self,
        _request: pb::DefragmentRequest,
    ) -> Result<pb::DefragmentResponse, Status> {
        self.0.backend.defragment().await?;
        Ok(pb::DefragmentResponse { header: None })
    }

    /// Validates the target of a downgrade, as etcd does. A downgrade never begins: members return
    /// to an older program without one.
    pub async fn downgrade(&self, request: pb::DowngradeRequest) -> Result<pb::DowngradeResponse, Status> {
        use pb::downgrade_request::DowngradeAction;
        let current = self.0.backend.etcd_version();
        match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate) => check_downgrade(current, &request.version)?,
            Ok(DowngradeAction::Enable) => {
                check_downgrade(current, &request.version)?;
                return Err(Status::failed_precondition(
                    "synod: no downgrade is needed: start the members with the older program, one at a time",
                ));
            }
            Ok(DowngradeAction::Cancel) => return Err(errors::NO_DOWNGRADE_IN_PROGRESS.status()),
            Err(_) => return Err(Status::unknown("etcdserver: unknown method")),
        }
        Ok(pb::DowngradeResponse { header: self.0.header_now(), version: current.series().to_owned() })
    }
}

/// A cluster can go back by one minor version.
fn check_downgrade(current: EtcdVersion, target: &str) -> Result<(), Status> {
    match major_and_minor(target) {
        None => Err(errors::WRONG_DOWNGRADE_VERSION_FORMAT.status()),
        Some((3, minor)) if minor.checked_add(1) == Some(current.minor()) => Ok(()),
        Some(_) => Err(errors::INVALID_DOWNGRADE_TARGET_VERSION.status()),
    }
}

/// Reads a version of two or three numbers, and ignores what follows a `-` or a `+`.
fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let numbers = version.split(['-', '+']).next()?.split('.').map(str::parse::<u32>);
    let numbers: Vec<u32> = numbers.collect::<Result<_, _>>().ok()?;
    match numbers[..] {
        [major, minor] | [major, minor, _] => Some((major, minor)),
        _ => None,
    }
}

/// Prints an alarm as etcd does, with its trailing space.
fn describe(alarm: &Alarm) -> String {
    format!("memberID:{} alarm:{} ", alarm.member_id, alarm.kind)
}

fn alarm_type(kind: AlarmKind) -> pb::AlarmType {
    match kind {
        AlarmKind::NoSpace => pb::AlarmType::Nospace,
        AlarmKind::Corrupt => pb::AlarmType::Corrupt,
    }
}
