//! Asks a member for its status and its list of members, in a way that needs no user.

use std::time::{Duration, Instant, SystemTime};

use synod_api::etcdserverpb::{FullStatusResponse, MemberListRequest, MemberListResponse, StatusRequest};
use synod_api::observers::{ListRequest, ListResponse};
use synod_api::summary::{
    FullSummaryClient, FullSummaryResponse, Link, LogEnd, Outlook, Release, SummaryRequest,
};
use synod_cli_support::Failure;
use tonic::{Response, Status};

use super::{Channel, Client, Repeat, cluster, maintenance, observers};
use crate::backups::Backups;
use crate::clock::ClockOffset;
use crate::errors::{NOT_JOINED, PERMISSION_DENIED, USER_EMPTY};

/// What one member says.
#[derive(Clone, Debug)]
pub struct Summary {
    /// The answer to etcd's `Status`.
    pub status: FullStatusResponse,
    /// The member's own list of members, which needs no majority. A learner of etcd or of an
    /// earlier version refuses to give it.
    pub list: Result<ListResponse, Status>,
    /// Its measurements of its peers; empty for etcd and earlier versions.
    pub(crate) links: Vec<Link>,
    /// `None` for etcd and for Synod before 0.1.3.
    pub(crate) release: Option<Release>,
    /// Its view of the replicas and the planner; `None` while the keyspace is undivided, and for
    /// earlier versions.
    pub outlook: Option<Outlook>,
    /// Its troubles that do not affect its vote, each as the rest of a sentence about it.
    pub(crate) warnings: Vec<String>,
    pub(crate) backups: Backups,
    /// `None` for etcd and earlier versions.
    pub(crate) clock: Option<ClockOffset>,
    pub(crate) diagnosis: Diagnosis,
}

/// What a member says about its own data. etcd, and Synod before 0.1.5, say none of it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Diagnosis {
    pub cluster_format_level: Option<u32>,
    pub log_end: Option<LogEnd>,
    /// The id of the member to start with `--force-new-cluster`, if those that this one does not
    /// hear are lost for good.
    pub member_to_force: Option<u64>,
    /// How long ago the leader had entries that this member still lacks; `None` for a short lag.
    pub lag_seconds: Option<u64>,
    pub is_disk_full: bool,
}

impl Summary {
    /// The summary of a server that has only etcd's calls.
    pub(crate) fn of_status(status: FullStatusResponse, list: Result<ListResponse, Status>) -> Summary {
        Summary {
            status,
            list,
            links: Vec::new(),
            release: None,
            outlook: None,
            warnings: Vec::new(),
            backups: Backups::default(),
            clock: None,
            diagnosis: Diagnosis::default(),
        }
    }

    /// Asks in one request, and in two more if the server has no summaries.
    pub async fn ask(channel: Channel) -> Result<Response<Summary>, Status> {
        let began = Instant::now();
        let asked_at = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let response = FullSummaryClient::new(channel.clone()).summary(SummaryRequest::WANTED).await?;
        if let Some(summary) = Summary::of_response(response.into_inner(), asked_at, began) {
            return Ok(Response::new(summary));
        }

        // etcd and earlier versions have no summary.
        let mut maintenance = maintenance(channel.clone());
        let mut observers = observers(channel);
        let request = ListRequest { linearizable: false, observers: true };
        let (status, list) =
            tokio::join!(maintenance.status(StatusRequest {}), observers.member_list(request));
        Ok(status?.map(|status| Summary::of_status(status, list.map(Response::into_inner))))
    }

    /// The summary in a response; `None` if the server has no summaries. The request was sent at
    /// `asked_at` by the system's clock, since 1970, and at `began` by the monotonic clock.
    fn of_response(response: FullSummaryResponse, asked_at: Duration, began: Instant) -> Option<Summary> {
        let FullSummaryResponse {
            status: Some(status),
            list: Some(mut list),
            links,
            release,
            outlook,
            warnings,
            backup_age_seconds,
            backup_writers,
            clock_nanoseconds,
            cluster_format_level,
            log_end,
            member_to_force,
            lag_seconds,
            is_disk_full,
            name,
            ..
        } = response
        else {
            return None;
        };

        // The list lacks the member's own name until it has applied the entry with that name.
        let own_id = status.header.as_ref().map(|header| header.member_id);
        for member in &mut list.members {
            if Some(member.id) == own_id && member.name.is_empty() {
                member.name.clone_from(&name);
            }
        }
        let member_time = clock_nanoseconds.map(Duration::from_nanos);
        Some(Summary {
            status,
            list: Ok(list),
            links,
            release,
            outlook,
            warnings,
            backups: Backups { age_seconds: backup_age_seconds, writers: backup_writers },
            clock: member_time.map(|time| ClockOffset::of(asked_at, began.elapsed(), time)),
            diagnosis: Diagnosis {
                cluster_format_level,
                log_end,
                member_to_force,
                lag_seconds,
                is_disk_full,
            },
        })
    }

    /// Whether the member's disk is too full for puts. etcd, and Synod before 0.1.5, never say so.
    pub fn is_disk_full(&self) -> bool {
        self.diagnosis.is_disk_full
    }

    /// Asks for the list alone.
    pub async fn ask_list(channel: Channel) -> Result<Response<ListResponse>, Status> {
        let summary = Summary::ask(channel).await?.into_inner();
        summary.list.map(Response::new)
    }
}

impl Client {
    /// The members. A client without a user gets the member's own list, without peer URLs.
    pub async fn members(&self, linearizable: bool) -> Result<MemberListResponse, Failure> {
        let list = async |channel| cluster(channel).member_list(MemberListRequest { linearizable }).await;
        match self.call(Repeat::Allowed, list).await {
            Err(failure) if is_for_users(&failure) => {
                let ListResponse { header, members, .. } =
                    self.call(Repeat::Allowed, Summary::ask_list).await?;
                Ok(MemberListResponse { header, members })
            }
            listed => listed,
        }
    }

    /// The status of a member, also for a client without a user, who gets none of the fields that
    /// etcd 3.6 has added. The status of a member that has not caught up since its start has no
    /// revision.
    pub async fn status(&self) -> Result<FullStatusResponse, Failure> {
        let ask = async |channel| maintenance(channel).status(StatusRequest {}).await;
        match self.call(Repeat::Allowed, ask).await {
            Err(failure) if is_for_users(&failure) => {
                Ok(self.call(Repeat::Allowed, Summary::ask).await?.status)
            }
            Err(failure) if failure.message.as_deref().is_some_and(|error| error.contains(NOT_JOINED)) => {
                let mut status = self.call(Repeat::Allowed, Summary::ask).await?.status;
                status.header.get_or_insert_default().revision = 0;
                status.errors.push(NOT_JOINED.to_owned());
                Ok(status)
            }
            status => status,
        }
    }
}

/// Whether a call was refused because the client has no token, and no certificate of a user.
fn is_for_users(failure: &Failure) -> bool {
    failure.message.as_deref().is_some_and(|error| [USER_EMPTY, PERMISSION_DENIED].contains(&error))
}
