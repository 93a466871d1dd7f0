//! `synod move-leader`: hands leadership to another member.

use synod_api::etcdserverpb::{MoveLeaderRequest, StatusRequest};
use synod_cli_support::{Exit, Failure};
use synod_client::{Client, call};

use super::member::parse_member;
use super::{Context, block_on};
use crate::format::Changed;

const EXAMPLES: &str = "\
Example:
  synod member list                      show the IDs of the members
  synod move-leader 8211f1d0f64f3269
";

/// The member that shall lead.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The ID of the new leader, in hexadecimal
    #[arg(value_parser = parse_member, value_name = "MEMBER")]
    target: u64,
}

/// Finds the leader among the endpoints, and asks it to hand over.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let printer = context.printer_without_table()?;
    let client = context.client()?;
    let target_id = arguments.target;
    let moved = block_on(async {
        let (leader, id) = leader(&client).await?;
        // `Forbidden`: the request is not sent again if its answer is lost.
        let answer =
            call!(leader, Forbidden, maintenance.move_leader(MoveLeaderRequest { target_id })).await?;
        Ok(Changed {
            header: answer.header,
            text: format!("Leadership transferred from {id:x} to {target_id:x}"),
        })
    })?;
    printer.finish(&moved)
}

/// The client and the ID of the leader. Only the leader can transfer leadership.
async fn leader(client: &Client) -> Result<(Client, u64), Failure> {
    let mut failure = None;
    for (_, alone) in client.each() {
        match call!(alone, Allowed, maintenance.status(StatusRequest {})).await {
            Ok(status) if status.header.is_some_and(|header| header.member_id == status.leader) => {
                return Ok((alone, status.leader));
            }
            Ok(_) => {}
            Err(error) => failure = Some(error),
        }
    }
    let names: Vec<String> = client.each().map(|(name, _)| name).collect();
    let message = format!("no leader endpoint given at [{}]", names.join(" "));
    Err(match failure {
        Some(failure) => failure.within(&message),
        None => Failure::usage(message),
    })
}
