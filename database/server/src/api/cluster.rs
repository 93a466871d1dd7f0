//! The Cluster service.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use synod_database::{Level, PEER_URLS_MAX};
use synod_datadir::peer_url;
use synod_machine::NodeId;
use tonic::Status;

use super::MaintenanceService;
use super::edge::Edge;
use super::{convert, errors};
use crate::member_api::{Consistency, ListedMember, Member, MemberApi, MembershipAction, RequestError};
use crate::proto::etcdserverpb as pb;
use crate::proto::observers::{ListRequest, ListResponse};
use crate::proto::summary::FullSummaryResponse;

/// Answers etcd's calls that list and change the members.
pub struct ClusterService<B>(pub Arc<Edge<B>>);

impl<B: MemberApi> ClusterService<B> {
    /// Lists the members.
    ///
    /// # Errors
    /// The backend's.
    pub async fn member_list(
        &self,
        request: pb::MemberListRequest,
    ) -> Result<pb::MemberListResponse, Status> {
        let is_serializable = !request.linearizable;
        let consistency: Consistency = convert::consistency(is_serializable);
        let members = self.0.backend.members(consistency).await?.into_iter().map(member).collect();
        // As in etcd, the header has no revision.
        Ok(pb::MemberListResponse { header: self.0.header(0), members })
    }

    /// Lists the members, and names the observers among them if the client asks for that.
    pub(crate) async fn member_list_with_observers(
        &self,
        request: ListRequest,
    ) -> Result<ListResponse, Status> {
        let listed = self.member_list(pb::MemberListRequest { linearizable: request.linearizable }).await?;
        let observers = if request.observers { self.0.backend.observers() } else { Vec::new() };
        Ok(ListResponse { header: listed.header, members: listed.members, observers })
    }

    /// The list for a client that has not logged in: this member's own, which needs no leader,
    /// without the peer URLs.
    pub(crate) async fn public_member_list(&self, request: ListRequest) -> Result<ListResponse, Status> {
        let request = ListRequest { linearizable: false, ..request };
        let mut list = self.member_list_with_observers(request).await?;
        for member in &mut list.members {
            member.peer_ur_ls.clear();
        }
        Ok(list)
    }

    /// This member's status and its own list of members, as far as any client may know them.
    pub(crate) async fn summary(&self) -> Result<FullSummaryResponse, Status> {
        let list = self.public_member_list(ListRequest { linearizable: false, observers: true }).await?;
        let mut summary = FullSummaryResponse::default();
        summary.status = Some(MaintenanceService(Arc::clone(&self.0)).local_status().await?);
        summary.list = Some(list);
        summary.links = self.0.backend.links();
        summary.outlook = self.0.backend.outlook();
        if let Some(trouble) = self.0.backend.account().and_then(|account| account.audit_trouble()) {
            summary.warnings.push(trouble.to_owned());
        }
        if let Some(backups) = self.0.backend.backups() {
            summary.backup_age_seconds = backups.oldest_age().map(|age| age.as_secs_f64());
            summary.backup_writers = backups.writers();
            // Any client gets the summary, and an error may name the backup's target or a key.
            for writer in &mut summary.backup_writers {
                writer.error.clear();
            }
        }

        let clock = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        summary.clock_nanoseconds = clock.as_nanos().try_into().ok();
        let release = summary.release.get_or_insert_default();
        super::VERSION.clone_into(&mut release.version);
        release.format_level = Level::NEWEST.0.into();
        if let Some(diagnosis) = self.0.backend.diagnosis() {
            diagnosis.diagnose(&mut summary);
        }
        Ok(summary)
    }

    /// Adds a member. The operator starts it afterwards.
    pub async fn member_add(&self, request: pb::MemberAddRequest) -> Result<pb::MemberAddResponse, Status> {
        let peer_urls = peer_urls(&request.peer_ur_ls)?;
        // The new id must not be 0, which in the API stands for no member, as in a status without a
        // leader.
        let id = synod_transport::random().max(1);
        let listed = ListedMember { peer_urls, is_learner: request.is_learner };
        let members = self.change(MembershipAction::Add(NodeId(id), listed)).await?;
        let added = members.iter().find(|member| member.id == id).cloned();
        Ok(pb::MemberAddResponse { header: self.0.header(0), member: added, members })
    }

    /// Removes a member for good.
    pub async fn member_remove(
        &self,
        request: pb::MemberRemoveRequest,
    ) -> Result<pb::MemberRemoveResponse, Status> {
        let members = self.change(MembershipAction::Remove(NodeId(request.id))).await?;
        Ok(pb::MemberRemoveResponse { header: self.0.header(0), members })
    }

    /// Gives a member other peer URLs.
    pub async fn member_update(
        &self,
        request: pb::MemberUpdateRequest,
    ) -> Result<pb::MemberUpdateResponse, Status> {
        let peer_urls = peer_urls(&request.peer_ur_ls)?;
        let members = self.change(MembershipAction::Update(NodeId(request.id), peer_urls)).await?;
        Ok(pb::MemberUpdateResponse { header: self.0.header(0), members })
    }

    /// Makes a learner a voter.
    pub async fn member_promote(
        &self,
        request: pb::MemberPromoteRequest,
    ) -> Result<pb::MemberPromoteResponse, Status> {
        let changed = self.0.backend.change_members(MembershipAction::Promote(NodeId(request.id))).await;
        if let Err(RequestError::Membership(refusal)) = &changed {
            let reason = errors::membership_error(*refusal).text;
            self.0.metrics.promotion_failures.get_or_create(&[("Reason", reason)]).inc();
        }
        let members = changed?.into_iter().map(member).collect();
        Ok(pb::MemberPromoteResponse { header: self.0.header(0), members })
    }

    async fn change(&self, action: MembershipAction) -> Result<Vec<pb::Member>, Status> {
        Ok(self.0.backend.change_members(action).await?.into_iter().map(member).collect())
    }
}

/// Validates peer URLs. It sorts them and drops duplicates, as etcd does.
fn peer_urls(urls: &[String]) -> Result<Vec<String>, Status> {
    let urls: Option<BTreeSet<String>> = urls.iter().map(|url| peer_url::normalize(url)).collect();
    match urls {
        Some(urls) if (1..=PEER_URLS_MAX).contains(&urls.len()) => Ok(urls.into_iter().collect()),
        _ => Err(errors::BAD_MEMBER_URLS.status()),
    }
}

fn member(member: Member) -> pb::Member {
    pb::Member {
        id: member.id,
        name: member.name,
        peer_ur_ls: member.peer_urls,
        client_ur_ls: member.client_urls,
        is_learner: member.is_learner,
    }
}
