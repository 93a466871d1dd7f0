//! The commands `status`, `leave` and `remove`.

use std::io::Write as _;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Method;
use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure, note};
use synod_machine::NodeId;

use crate::client::{At, Client, Miss};
use crate::protocol::{Stage, Status, parse_node};
use crate::secret::{SecretArgument, Signer};

const STATUS_EXAMPLES: &str = "\
Examples:
  synod available status                 exit code 1 if a member is down
  synod available status --at host2:8098 --json
";
const LEAVE_EXAMPLES: &str = "\
Examples:
  synod available leave n3               succeeds when n3 has left
  synod available leave n3 --at host2:8098 --secret-file group.key
";
const REMOVE_EXAMPLES: &str = "\
Example:
  synod available remove n3              the others restore its copies;
                                         what only n3 holds is missing
                                         unless it runs again
";

#[derive(Debug, clap::Args)]
#[command(before_help = STATUS_EXAMPLES)]
pub struct StatusArguments {
    #[command(flatten)]
    at: At,
    /// Print the status as one JSON object, with the node's counters
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
#[command(before_help = LEAVE_EXAMPLES)]
pub struct LeaveArguments {
    /// The member, as `status` names it
    #[arg(value_parser = parse_node)]
    node: NodeId,
    #[command(flatten)]
    at: At,
    #[command(flatten)]
    secret: SecretArgument,
    /// How long to wait for the end of the handover, which goes on regardless
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = duration::parse)]
    wait: Duration,
}

#[derive(Debug, clap::Args)]
#[command(before_help = REMOVE_EXAMPLES)]
pub struct RemoveArguments {
    /// The member, as `status` names it
    #[arg(value_parser = parse_node)]
    node: NodeId,
    #[command(flatten)]
    at: At,
    #[command(flatten)]
    secret: SecretArgument,
    /// Remove the member even if it is up, or if half of the members or more do not answer
    #[arg(long)]
    force: bool,
}

pub async fn status(arguments: StatusArguments) -> Result<Exit, Failure> {
    let status = Client::to(arguments.at.target()?).status().await?;
    let mut out = std::io::stdout().lock();
    if arguments.json {
        writeln!(out, "{}", serde_json::to_string(&status).expect("a status is JSON"))?;
    } else {
        let (node, stage) = (NodeId(status.node), status.stage.name());
        writeln!(out, "{node} is {stage}, in a group with N = {}.", status.replicas)?;
        writeln!(
            out,
            "Keys that it owns: {}. Keys to hand over: {}. Partitions that it awaits: {}.\n",
            status.keys, status.keys_to_hand_over, status.partitions_awaited
        )?;
        writeln!(out, "MEMBER    STAGE    STATE  PARTITIONS")?;
        for member in &status.members {
            let (node, state) = (NodeId(member.node).to_string(), if member.is_up { "up" } else { "down" });
            writeln!(out, "{node:<9} {:<8} {state:<6} {}", member.stage.name(), member.partitions)?;
        }
        status.warnings.iter().try_for_each(|warning| writeln!(out, "Warning: {warning}"))?;
    }
    let is_member = matches!(status.stage, Stage::Active | Stage::Leaving);
    Ok(if is_member && status.members.iter().all(|member| member.is_up) { Exit::Fine } else { Exit::Bad })
}

pub async fn leave(arguments: LeaveArguments) -> Result<Exit, Failure> {
    let (mut client, node, began) = (Client::to(arguments.at.target()?), arguments.node, Instant::now());
    let is_up = |status: &Status| status.member(node.0).map(|member| member.is_up);
    let before = is_up(&client.status().await?);
    dismiss(&mut client, node, "leave", arguments.secret.read()?.as_deref()).await?;
    let advice = "Its data can be deleted once its own status shows no keys to hand over";
    let Some(mut was_up) = before else {
        writeln!(std::io::stdout(), "{node} has left or was removed before. {advice}.")?;
        return Ok(Exit::Fine);
    };
    note!("{node} is handing over its keys.");
    warn_of_shortage(&mut client).await;
    loop {
        let status = client.status().await?;
        match is_up(&status) {
            Some(is_up) => was_up = is_up,
            None if was_up => {
                writeln!(std::io::stdout(), "{node} has left. {advice}.")?;
                return Ok(Exit::Fine);
            }
            // The roster does not say who has ended a membership.
            None => {
                note!("{node} was down, and may have been removed before the end of its handover. {advice}.");
                return Ok(Exit::Partial);
            }
        }
        if began.elapsed() >= arguments.wait {
            let down = status.members.iter().filter(|member| !member.is_up);
            down.for_each(|member| note!("{} is down: start it, or remove it.", NodeId(member.node)));
            note!("{node} is still leaving. Repeat this command to wait longer.");
            return Ok(Exit::Partial);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

pub async fn remove(arguments: RemoveArguments) -> Result<Exit, Failure> {
    let (mut client, node) = (Client::to(arguments.at.target()?), arguments.node);
    if !arguments.force && client.status().await?.member(node.0).is_some_and(|member| member.is_up) {
        let advice = "use `leave`, which loses nothing, or add --force";
        return Err(Failure::refused(format!("expected a member that is down, but {node} is up; {advice}")));
    }
    let how = if arguments.force { "remove?force=true" } else { "remove" };
    dismiss(&mut client, node, how, arguments.secret.read()?.as_deref()).await?;
    writeln!(std::io::stdout(), "{node} is removed. The other members restore its copies.")?;
    warn_of_shortage(&mut client).await;
    Ok(Exit::Fine)
}

async fn warn_of_shortage(client: &mut Client) {
    if let Some(shortage) = client.status().await.ok().and_then(|status| status.shortage()) {
        note!("Warning: {shortage}");
    }
}

pub async fn dismiss(
    client: &mut Client,
    node: NodeId,
    how: &str,
    secret: Option<&[u8]>,
) -> Result<(), Failure> {
    let path = format!("/members/{node}/{how}");
    let signed = path.split_once('?').map_or(path.as_str(), |(path, _)| path);
    let proof = Signer::new(&client.status().await?.group, secret).authorization(signed);
    match client.send(Method::POST, &path, Some(("authorization", &proof)), Bytes::new()).await {
        Ok(response) if response.status().is_success() => Ok(()),
        Ok(response) => Err(Failure::refused(Miss::of(&response).to_string())),
        Err(miss) => Err(Failure::unreachable(format!("{miss}; repeat the command"))),
    }
}
