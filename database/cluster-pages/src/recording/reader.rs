//! Reads the records of one member, and calls it again when the call breaks off, as in a restart.
//! Each call that gets a response becomes one *part* of the recording.

use std::time::Duration;

use synod_api::inspect::RecordRequest;
use synod_api::inspect::inspect_client::InspectClient;
use synod_api::inspect::record_response::End;
use synod_client as client;
use synod_web::Error;
use tonic::{Code, Status};

use super::gathered::Report;
use super::{Options, Reports, Target};
use crate::errors::of_status;

const RETRY_EVERY: Duration = Duration::from_millis(50);
/// For this long after the start, a member that refuses because it is still recording is asked
/// again. It needs a moment to notice that the reader of the last recording has gone.
const BUSY_PATIENCE: Duration = Duration::from_millis(700);
/// How often a member's recording may break off before it is given up.
const PARTS_MAX: usize = 5;

pub struct Reader {
    /// The member's position among the targets.
    pub member: usize,
    pub target: Target,
    pub options: Options,
    /// The rest of this member's share of the recording's records.
    pub records_left: usize,
    pub reports: Reports,
}

impl Reader {
    /// Reports the member's records until the recording ends, or the member is given up.
    pub async fn run(mut self) {
        let member = self.member;
        let mut parts = 0;
        while parts < PARTS_MAX && self.records_left > 0 && self.reports.began.elapsed() < self.options.length
        {
            let mut has_begun = false;
            let Err(status) = self.read(&mut has_begun).await else { return };
            if has_begun {
                parts += 1;
                self.reports.send(Report::Lost { member });
            } else if status.code() != Code::AlreadyExists || self.reports.began.elapsed() >= BUSY_PATIENCE {
                // A member that is out of reach may come back, but any other refusal is final.
                let may_return = client::is_lost_connection(&status);
                self.reports.send(Report::Refused { member, error: refusal(status) });
                if !may_return {
                    return;
                }
            }
            tokio::time::sleep(RETRY_EVERY).await;
        }
    }

    /// Makes one call, and reads it to the end of the recording. It sets `has_begun` at the first
    /// response, so that the caller can tell a refusal from a call that has broken off.
    async fn read(&mut self, has_begun: &mut bool) -> Result<(), Status> {
        let asked = self.reports.now();
        let rest = self.options.length.saturating_sub(self.reports.began.elapsed());
        // The time is rounded up, because 0 would stand for the member's own limit.
        let request = RecordRequest {
            milliseconds: rest.as_millis() as u32 + 1,
            records: self.records_left as u32,
            values: self.options.values,
        };
        let mut client = InspectClient::new(self.target.channel.clone());
        let mut responses = client.record(request).await?.into_inner();

        while let Some(response) = responses.message().await? {
            if response.member_id != self.target.id {
                let found = response.member_id;
                return Err(Status::failed_precondition(format!(
                    "another member, {found:x}, answers at its address"
                )));
            }
            self.records_left = self.records_left.saturating_sub(response.records.len());
            let is_last = response.end() != End::None;
            let asked = if *has_begun { None } else { Some(asked) };
            *has_begun = true;
            self.reports.send(Report::Records { member: self.member, asked, response });
            if is_last {
                return Ok(());
            }
        }
        Err(Status::unavailable("the recording broke off"))
    }
}

fn refusal(status: Status) -> Error {
    match status.code() {
        Code::AlreadyExists => Error::new(409, "another recording is running; it ends within 30 seconds"),
        Code::Unimplemented => Error::new(501, "the member runs an older version, which cannot record"),
        _ => of_status(status),
    }
}
