//! Asks a member for its status and its list of members, in a way that needs no user.

use std::time::{Duration, Instant, SystemTime};

use synod_api::etcdserverpb::{FullStatusResponse, MemberListRequest, MemberListResponse, StatusRequest};
use synod_api::observers::{ListRequest, ListResponse};
use synod_api::summary::{FullSummaryClient, FullSummaryResponse, Link, Outlook, Release, SummaryRequest};
use synod_cli_support::Failure;
use tonic::{Response, Status};

use super::{Channel, Client, Repeat, cluster, maintenance, observers};
use crate::clock::ClockOffset;
use crate::errors::{NOT_JOINED, PERMISSION_DENIED, USER_EMPTY};

/// What one member says.
#[derive(Debug)]
pub struct Summary {
    /// The answer to etcd's `Status`.
    pub status: FullStatusResponse,
    /// Its own list, which needs no majority. A learner of etcd or of an earlier version refuses.
    pub list: Result<ListResponse, Status>,
    /// Empty for etcd and earlier versions.
    pub(crate) links: Vec<Link>,
    /// `None` for etcd and for Synod before 0.1.3.
    pub(crate) release: Option<Release>,
    /// `None` while the keyspace is whole, and for earlier versions.
    pub outlook: Option<Outlook>,
    pub(crate) warnings: Vec<String>,
    pub(crate) backup_age_seconds: Option<f64>,
    /// `None` for etcd and earlier versions.
    pub(crate) clock: Option<ClockOffset>,
}

impl Summary {
    /// Asks in one request, and in two more if the server has no summaries.
    pub async fn ask(channel: Channel) -> Result<Response<Summary>, Status> {
        let (began, asked) = (Instant::now(), SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
        let response = FullSummaryClient::new(channel.clone()).summary(SummaryRequest::WANTED).await?;
        if let FullSummaryResponse {
            status: Some(status),
            list: Some(list),
            links,
            release,
            outlook,
            warnings,
            backup_age_seconds,
            clock_nanoseconds,
            ..
        } = response.into_inner()
        {
            let told = clock_nanoseconds.map(Duration::from_nanos);
            return Ok(Response::new(Summary {
                status,
                list: Ok(list),
                links,
                release,
                outlook,
                warnings,
                backup_age_seconds,
                clock: told.map(|told| ClockOffset::of(asked, began.elapsed(), told)),
            }));
        }
        // etcd and earlier versions have no summary.
        let (mut maintenance, mut observers) = (maintenance(channel.clone()), observers(channel));
        let request = ListRequest { linearizable: false, observers: true };
        let (status, list) =
            tokio::join!(maintenance.status(StatusRequest {}), observers.member_list(request));
        Ok(status?.map(|status| Summary {
            status,
            list: list.map(Response::into_inner),
            links: Vec::new(),
            release: None,
            outlook: None,
            warnings: Vec::new(),
            backup_age_seconds: None,
            clock: None,
        }))
    }

    /// Asks for the list alone.
    pub async fn ask_list(channel: Channel) -> Result<Response<ListResponse>, Status> {
        Summary::ask(channel).await?.into_inner().list.map(Response::new)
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

    /// The status of a member, also for a client without a user. It gets no fields of etcd 3.6.
    /// The status of a member that has not caught up since its start has no revision.
    pub async fn status(&self) -> Result<FullStatusResponse, Failure> {
        match self
            .call(Repeat::Allowed, async |channel| maintenance(channel).status(StatusRequest {}).await)
            .await
        {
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
