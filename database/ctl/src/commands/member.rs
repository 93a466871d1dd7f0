//! `synod member`: lists and changes the cluster's members.

use clap::Subcommand;
use synod_api::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberPromoteRequest, MemberRemoveRequest,
    MemberRemoveResponse, MemberUpdateRequest,
};
use synod_cli_support::go_syntax::string_literal::quote;
use synod_cli_support::{Exit, Failure, note};
use synod_client::survey::{Freshness, Survey};
use synod_client::{self as client, Client, Options, Repeat, errors};
use tonic::Status;

use super::scrub::after_scrub;
use super::stopping::{Roll, Verdict};
use super::{Context, block_on, shard};
use crate::cli::example;
use crate::format::cluster::MembersChanged;
use crate::format::{Format, Printer};

const LIST_EXAMPLES: &str = "\
Examples:
  synod member list
  synod member list -w table
";
const ADD_EXAMPLES: &str = "\
Examples:
  synod member add n4 --peer-urls=http://10.0.0.4:2380
  synod member add n4 --peer-urls=http://10.0.0.4:2380 --learner
";
const REMOVE_EXAMPLES: &str = "\
Examples:
  synod member remove ac7c97ef0ec193b0 --dry-run
  synod member remove ac7c97ef0ec193b0

The command first asks whether the other members have a majority and a sound
copy of all keys. If not, it changes nothing.
";
const OK_TO_STOP_EXAMPLES: &str = "\
Examples:
  synod member ok-to-stop n2 && systemctl stop synod
  synod member ok-to-stop --zone b -w json

The exit code is 0 if a majority of the voters and of each shard's replicas
would be left, 1 if not, and 69 if no member responds. A member counts if it
answers, has caught up, has neither damage nor a full disk, and is not announced
as away.
";

/// What to do with which member.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the members
    #[command(before_help = LIST_EXAMPLES)]
    List {
        /// "l" (linearizable) lists the newest members. "s" (serializable) gives the member's own
        /// list, which needs no leader
        #[arg(long, default_value = "l", value_parser = ["l", "s"])]
        #[arg(hide_possible_values = true, value_name = "l|s")]
        consistency: String,
    },
    /// Add a member, and print the variables to start it with
    #[command(before_help = ADD_EXAMPLES)]
    Add {
        /// The name of the new member
        name: String,
        /// The URLs at which the other members will reach the new member
        #[arg(long, value_name = "URLS", value_delimiter = ',', required = true)]
        peer_urls: Vec<String>,
        /// Add the member as a learner, which receives the data but does not vote
        #[arg(long)]
        learner: bool,
    },
    /// Remove a member permanently. Its shards move to other members first
    #[command(before_help = REMOVE_EXAMPLES)]
    Remove {
        /// The ID of the member, in hexadecimal
        #[arg(value_parser = parse_member, value_name = "MEMBER")]
        id: u64,
        /// Only say what would be done, or why the removal would be refused
        #[arg(long)]
        dry_run: bool,
    },
    /// Say whether the cluster would go on serving all keys if these members stopped now
    #[command(before_help = OK_TO_STOP_EXAMPLES)]
    OkToStop {
        #[command(flatten)]
        members: shard::Members,
        /// Print the answer as one JSON document (schema synod.stop/1)
        #[arg(long)]
        json: bool,
    },
    /// Change the peer URLs of a member
    #[command(before_help = example("member update ac7c97ef0ec193b0 --peer-urls=http://10.0.0.9:2380"))]
    Update {
        /// The ID of the member, in hexadecimal
        #[arg(value_parser = parse_member, value_name = "MEMBER")]
        id: u64,
        /// The new URLs at which the other members reach this member
        #[arg(long, value_name = "URLS", value_delimiter = ',', required = true)]
        peer_urls: Vec<String>,
    },
    /// Turn a learner into a voting member
    #[command(before_help = example("member promote ac7c97ef0ec193b0"))]
    Promote {
        /// The ID of the member, in hexadecimal
        #[arg(value_parser = parse_member, value_name = "MEMBER")]
        id: u64,
    },
}

pub(crate) fn parse_member(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16)
        .map_err(|_| "expected a member's ID in hexadecimal, as `synod member list` shows it".to_owned())
}

/// Prints the members, or changes them and prints the result.
pub fn run(context: &Context, arguments: Arguments) -> Result<Exit, Failure> {
    let mut printer = context.printer();
    check_format(context, printer.format, &arguments.action)?;

    let client = context.client()?;
    // Sends a change of the members and returns its answer. The change is repeated while the only
    // voter refuses it because of a scrub, but never if its outcome is unknown.
    macro_rules! change {
        ($method:ident, $request:expr) => {{
            let send = async |channel| client::cluster(channel).$method($request).await.map_err(as_refusal);
            block_on(after_scrub(async || client.call(Repeat::Forbidden, &send).await))?
        }};
    }
    match arguments.action {
        Action::List { consistency } => {
            let members = block_on(client.members(consistency == "l"))?;
            if members.members.iter().all(|member| member.peer_ur_ls.is_empty()) {
                note!("Note: without --user, the list has no peer URLs and may be out of date");
            }
            printer.print(&members)?;
        }
        Action::Add { name, peer_urls, learner } => {
            let request = MemberAddRequest { peer_ur_ls: peer_urls, is_learner: learner };
            let added = change!(member_add, request.clone());
            printer.print(&MembersChanged::added(&added))?;
            if printer.format == Format::Simple {
                printer.line(format_args!("\n{}", start_variables(&name, &request.peer_ur_ls, &added)))?;
            }
        }
        Action::Remove { id, dry_run: true } => {
            let preview = block_on(shard::preview(&context.client_options()?, id))?;
            printer.print(&preview)?;
        }
        Action::Remove { id, dry_run: false } => {
            let answer = block_on(remove(&context.client_options()?, id))?;
            printer.print(&MembersChanged::of(id, "removed from", answer.header, answer.members))?;
        }
        Action::OkToStop { members, json } => {
            if json {
                printer.format = Format::Json;
            }
            return ok_to_stop(context, &mut printer, &members);
        }
        Action::Update { id, peer_urls } => {
            let request = MemberUpdateRequest { id, peer_ur_ls: peer_urls };
            let answer = change!(member_update, request.clone());
            printer.print(&MembersChanged::of(id, "updated in", answer.header, answer.members))?;
        }
        Action::Promote { id } => {
            let answer = change!(member_promote, MemberPromoteRequest { id });
            printer.print(&MembersChanged::of(id, "promoted in", answer.header, answer.members))?;
        }
    }
    Ok(Exit::Fine)
}

/// Refuses a format in which the answer cannot be printed, before any member is changed.
fn check_format(context: &Context, format: Format, action: &Action) -> Result<(), Failure> {
    if !matches!(action, Action::List { .. }) {
        context.printer_without_table()?;
        if format == Format::Fields {
            return Err(Failure::unsupported_format("fields"));
        }
    }
    // These answers are made by this command, so they have no protobuf message.
    let is_question = matches!(action, Action::OkToStop { .. } | Action::Remove { dry_run: true, .. });
    if is_question && format == Format::Protobuf {
        return Err(Failure::unsupported_format("protobuf"));
    }
    Ok(())
}

/// Prints whether the cluster can do without these members. The exit code says so too.
fn ok_to_stop(
    context: &Context,
    printer: &mut Printer<'_>,
    members: &shard::Members,
) -> Result<Exit, Failure> {
    let options = context.client_options()?;
    // A roll call gets the condition of every member, and needs no user.
    let roll = block_on(Roll::call(&options))?;
    // The roll lacks the zones, so `--zone` needs a full survey of the shards. That needs root if
    // there are users.
    let ids = if members.has_zone() {
        let survey = block_on(Survey::take(&options, Freshness::Any))?;
        members.find(&survey)?
    } else {
        members.find(&roll.survey)?
    };
    let verdict = Verdict::on_stop(&roll, &ids);
    // The exit code must say no even if the reader of the output has gone.
    let printed = printer.print(&verdict);
    if verdict.is_yes() { printed.map(|()| Exit::Fine) } else { Ok(Exit::Bad) }
}

/// Moves a member's shards to the others, and then removes it.
async fn remove(options: &Options, id: u64) -> Result<MemberRemoveResponse, Failure> {
    // The intents that the evacuation has changed, such as the member's mark as leaving.
    let marks = shard::evacuate(options, id).await?;
    let request = MemberRemoveRequest { id };
    let send = async |channel| client::cluster(channel).member_remove(request).await.map_err(as_refusal);
    let removed = Client::new(options)?.call(Repeat::Forbidden, send).await;
    // The removal can still be refused, if another member has failed since the checks. The member
    // then stays, so it must not remain marked as leaving.
    if removed.as_ref().is_err_and(|failure| failure.exit == Exit::Bad) {
        shard::take_back(options, marks).await;
    }
    removed
}

/// Turns "unhealthy cluster" into a refusal. Its code, which is etcd's, would otherwise mean that
/// the outcome of the change is unknown.
fn as_refusal(status: Status) -> Status {
    if status.message() == errors::UNHEALTHY {
        return Status::failed_precondition(status.message());
    }
    status
}

/// The variables with which the new member is to be started.
fn start_variables(name: &str, peer_urls: &[String], added: &MemberAddResponse) -> String {
    let own = added.member.clone().unwrap_or_default();
    let pairs = |member: &Member| -> Vec<String> {
        // The cluster learns the new member's name only when that starts.
        let name = if member.id == own.id { name } else { &member.name };
        member.peer_ur_ls.iter().map(|url| format!("{name}={url}")).collect()
    };
    let members: Vec<String> = added.members.iter().flat_map(pairs).collect();
    let variables = [
        ("ETCD_NAME", name.to_owned()),
        ("ETCD_INITIAL_CLUSTER", members.join(",")),
        ("ETCD_INITIAL_ADVERTISE_PEER_URLS", peer_urls.join(",")),
        ("ETCD_INITIAL_CLUSTER_STATE", "existing".to_owned()),
    ];
    variables.map(|(name, value)| format!("{name}={}", quote(value.as_bytes()))).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_printed_starts_the_member() {
        let member = |id: u64, name: &str| Member {
            id,
            name: name.to_owned(),
            peer_ur_ls: vec![format!("http://10.0.0.{id}:2380")],
            ..Member::default()
        };
        let (own, members) = (Some(member(2, "")), vec![member(1, "n1"), member(2, "")]);
        let added = MemberAddResponse { header: None, member: own, members };
        assert_eq!(
            start_variables("n2", &member(2, "").peer_ur_ls, &added),
            "ETCD_NAME=\"n2\"\n\
             ETCD_INITIAL_CLUSTER=\"n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380\"\n\
             ETCD_INITIAL_ADVERTISE_PEER_URLS=\"http://10.0.0.2:2380\"\n\
             ETCD_INITIAL_CLUSTER_STATE=\"existing\""
        );
    }
}
