//! `synod alarm`: lists the members' alarms, and disarms them.
//!
//! A store without space raises one. The cluster then refuses writes until there is space and the
//! alarm is disarmed.

use clap::Subcommand;
use synod_api::etcdserverpb::alarm_request::AlarmAction;
use synod_api::etcdserverpb::{AlarmMember, AlarmRequest, AlarmResponse};
use synod_cli_support::{Exit, Failure};
use synod_client::{Client, call};

use super::{Context, block_on};
use crate::cli::example;

const DISARM_EXAMPLE: &str = "\
Example:
  After deletions and a compaction have freed enough space:
      synod alarm disarm
";

/// Whether to list the alarms or to disarm them.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the active alarms
    #[command(before_help = example("alarm list"))]
    List,
    /// Clear all alarms, and list the cleared ones
    #[command(before_help = DISARM_EXAMPLE)]
    Disarm,
}

/// Prints the alarms that are raised, or those that it has disarmed.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let mut printer = context.printer_without_table()?;
    let client = context.client()?;
    let answer = block_on(async {
        let raised = ask(&client, AlarmAction::Get, AlarmMember::default()).await?;
        match arguments.action {
            Action::List => Ok(raised),
            Action::Disarm => {
                let mut ended = AlarmResponse::default();
                for alarm in raised.alarms {
                    let answer = ask(&client, AlarmAction::Deactivate, alarm).await?;
                    ended.alarms.extend(answer.alarms);
                }
                Ok(ended)
            }
        }
    })?;
    printer.print(&answer)?;
    Ok(Exit::Fine)
}

/// Disarming an alarm twice does no harm, so every request may be repeated.
async fn ask(client: &Client, action: AlarmAction, about: AlarmMember) -> Result<AlarmResponse, Failure> {
    let request = AlarmRequest { action: action.into(), member_id: about.member_id, alarm: about.alarm };
    call!(client, Allowed, maintenance.alarm(request)).await
}
