//! Asks a cluster for the times of ascending revisions. A revision gets the time of the first mark
//! at or after it, so one answer serves all revisions up to that mark.

use synod_api::backup::{TimeRequest, TimeResponse};
use synod_cli_support::Failure;
use synod_client::moment::{is_unknown_service, time_in};
use synod_client::{self as client, Channel, Client, call};
use synod_storage::mvcc::Revision;

pub struct Times<'a> {
    client: &'a Client,
    /// A connection for these requests alone. On that of the watch, unread events would hold up the
    /// answers.
    channel: Option<Channel>,
    /// The time in the last answer; `None` if the cluster did not know it.
    millis: Option<u64>,
    /// The last revision that has this time.
    until: Revision,
}

impl<'a> Times<'a> {
    /// `None` for a server that knows no times, such as etcd.
    pub async fn open(client: &'a Client) -> Result<Option<Times<'a>>, Failure> {
        let mut times = Times { client, channel: None, millis: None, until: 0 };
        match times.ask(0).await {
            Ok(_) => Ok(Some(times)),
            Err(failure) if is_unknown_service(&failure) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// The time of a revision, if the cluster knows it. The revisions must not descend.
    pub async fn of(&mut self, revision: Revision) -> Result<Option<u64>, Failure> {
        if revision > self.until {
            let answer = self.ask(revision).await?;
            self.until = answer.late.or(answer.now).map_or(revision, |mark| mark.revision);
            self.millis = time_in(&answer);
        }
        Ok(self.millis)
    }

    async fn ask(&mut self, revision: Revision) -> Result<TimeResponse, Failure> {
        // With the highest time, only the revision divides the marks into `early` and `late`.
        let request = TimeRequest { millis: u64::MAX, revision };
        if let Some(channel) = self.channel.clone()
            && let Ok(Ok(answer)) =
                self.client.within_command_timeout(client::backup(channel).time(request)).await
        {
            return Ok(answer.into_inner());
        }
        // This call also logs in again, and tries the other endpoints.
        let answer = call!(self.client, Allowed, backup.time(request)).await?;
        let (_, channel) = self.client.connect(0).await?;
        self.channel = Some(channel);
        Ok(answer)
    }
}
