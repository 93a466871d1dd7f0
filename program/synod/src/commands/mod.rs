//! The list of commands, and their dispatch. The modules here have the commands that are about the
//! program itself, or that join several crates.

mod check;
mod completions;
mod defrag;
pub mod exit_codes;
mod file_lock;
mod hashkv;
mod man;
mod moving;
mod overview;
mod salvage;
mod serve;
mod snapshot;
mod version;

use clap::{CommandFactory as _, Parser, Subcommand};
use rustix::fs::Mode;
use rustix::process::umask;
use synod_cli_support::{Exit, Failure, log};
use synod_ctl::cli::go_flags::HELP;
use synod_ctl::cli::{ETCD_VERSION, GlobalOptions, Program, TEMPLATE};
use synod_ctl::{
    Context, alarm, auth, bench, compact, del, downgrade, elect, endpoint, get, lease, lock, make_mirror,
    member, move_leader, put, role, scrub, shard, status, top, txn, user, watch,
};
#[cfg(feature = "lab")]
use synod_lab_cli as lab;
use synod_proxy::{gateway, grpc_proxy};
use synod_web::Site;

use exit_codes::ExitCodes;

const EXAMPLES: &str = "\
Examples:
  synod dev                  # run three members on this machine until Ctrl-C
  synod put greeting hello   # write a key, as any etcd client can
  synod get greeting         # read it
  synod status               # show how many members the cluster can lose
  synod serve --name n1      # run one member for production, with etcd's flags
";

/// A distributed key-value database that works with any etcd v3 client
#[derive(Debug, Parser)]
#[command(name = "synod", version, before_help = EXAMPLES, max_term_width = 80)]
#[command(subcommand_required = true, arg_required_else_help = true, disable_help_subcommand = true)]
pub struct CommandLine {
    #[command(flatten)]
    pub global: GlobalOptions,
    #[command(subcommand)]
    pub command: Command,
    #[arg(skip)]
    pub program: Program,
}

impl CommandLine {
    /// The commands and flags as the help of this program shows them.
    pub fn of(program: Program) -> clap::Command {
        fn with_template(command: clap::Command) -> clap::Command {
            command.help_template(TEMPLATE).mut_subcommands(with_template)
        }
        let help = clap::Command::new(HELP).about("Print the help of a command");
        let command = with_template(Self::command().subcommand(help));
        if !program.is_etcds_tool() {
            let overview = overview::of(&command);
            return command.override_help(overview);
        }
        let hide_others = |command: clap::Command| {
            let is_other = !program.shares(command.get_name());
            command.hide(is_other)
        };
        command.name(program.name()).version(ETCD_VERSION).before_help(None).mut_subcommands(hide_others)
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a local cluster for experiments and development
    Dev(synod_dev::Arguments),
    /// Run one member of a cluster, with the same flags as etcd
    Serve(serve::Arguments),
    /// Show the health of the cluster and of each member
    Status(status::Arguments),
    /// Show the prefixes and the clients that cause the load
    Top(top::Arguments),
    /// Read keys
    Get(get::Arguments),
    /// Write a key
    Put(put::Arguments),
    /// Delete keys
    Del(del::Arguments),
    /// Print changes to keys as they happen
    Watch(watch::Arguments),
    /// Run a transaction: compare, read and write keys atomically
    Txn(txn::Arguments),
    /// Grant, renew and revoke leases
    Lease(lease::Arguments),
    /// Acquire a distributed lock, and optionally run a command under it
    Lock(lock::Arguments),
    /// Take part in an election, or show its current leader
    Elect(elect::Arguments),
    /// Delete the old versions of keys up to a revision
    #[command(alias = "compaction")]
    Compact(compact::Arguments),
    /// Free the disk space that compacted data still occupies
    Defrag(defrag::Arguments),
    /// Read all files of members from their disks, and repair the damage
    Scrub(scrub::Arguments),
    /// Fetch the keys that a single member has lost from its backup or its standby
    Repair(synod_backup::repair::Arguments),
    /// List or clear the alarms that members have raised
    Alarm(alarm::Arguments),
    /// Manage users and their roles
    #[command(subcommand)]
    User(user::Command),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(role::Command),
    /// Turn authentication on or off, or show its status
    #[command(subcommand)]
    Auth(auth::Command),
    /// Save a backup of the data, or restore a cluster from one
    #[command(subcommand)]
    Snapshot(snapshot::Command),
    /// Back up every revision to a directory or to S3
    #[command(subcommand)]
    Backup(synod_backup::Command),
    /// List the earlier changes of keys, with their revisions and times
    History(synod_backup::history::Arguments),
    /// Compare keys at two revisions or times
    Diff(synod_backup::diff::Arguments),
    /// Put the keys of a prefix back as they were at a revision or a time
    Undo(synod_backup::undo::Arguments),
    /// Save what is sound in the damaged data directory of a stopped member
    Salvage(salvage::Arguments),
    /// Show the hash of the keys in a snapshot
    Hashkv(hashkv::Arguments),
    /// Move from a running etcd, or switch to a standby
    #[command(subcommand)]
    Move(moving::Command),
    /// Return a cluster of etcd to its previous version
    #[command(subcommand)]
    Downgrade(downgrade::Command),
    /// List, add, update, promote or remove members
    Member(member::Arguments),
    /// Divide the keys among the members, so that the cluster holds more data
    Shard(shard::Arguments),
    /// Transfer leadership to another member
    MoveLeader(move_leader::Arguments),
    /// Copy keys to another cluster, and keep copying their changes
    MakeMirror(make_mirror::Arguments),
    /// Run a TCP proxy that gives clients one address for all members
    #[command(subcommand)]
    Gateway(gateway::Command),
    /// Run a proxy for gRPC and metrics that terminates TLS
    #[command(subcommand)]
    GrpcProxy(grpc_proxy::Command),
    /// Show the status, health or hash of each endpoint
    Endpoint(endpoint::Arguments),
    /// Measure the throughput and latency of a cluster
    Bench(bench::Arguments),
    /// Check a recorded history for consistency, or a cluster for performance
    Check(check::Arguments),
    /// Run a store in the manner of Dynamo, which takes writes during partitions
    #[cfg(feature = "available")]
    #[command(subcommand)]
    Available(synod_available_server::Command),
    /// Ask NTP servers for the time, or serve it
    #[cfg(feature = "ntp")]
    #[command(subcommand)]
    Ntp(synod_ntp::Command),
    /// Run a Kerberos key distribution centre, and manage its principals
    #[cfg(feature = "kdc")]
    #[command(subcommand)]
    Kdc(synod_kdc::Command),
    /// Run and break distributed algorithms, and the database, in a simulator
    #[cfg(feature = "lab")]
    Lab(lab::Arguments),
    /// This command was left out of this build
    #[cfg(not(feature = "lab"))]
    #[command(hide = true, disable_help_flag = true, alias = "node")]
    #[cfg_attr(not(feature = "available"), command(alias = "available"))]
    #[cfg_attr(not(feature = "ntp"), command(alias = "ntp"))]
    #[cfg_attr(not(feature = "kdc"), command(alias = "kdc"))]
    Lab {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<std::ffi::OsString>,
    },
    /// Run one node of a distributed algorithm, such as SWIM or Paxos
    #[cfg(feature = "lab")]
    Node(lab::NodeArguments),
    /// Print the completion script for a shell
    #[command(alias = "completion")]
    Completions(completions::Arguments),
    /// Write the manual pages to a directory
    Man(man::Arguments),
    /// Print the version
    Version(version::Arguments),
}

pub fn run(command_line: CommandLine) -> Result<Exit, Failure> {
    let CommandLine { global, command, program } = command_line;
    let codes = ExitCodes::of(&command, global.has_user());
    let result = run_in(Context::new(global, program), command);
    if program.is_etcds_tool() { codes.translate(result) } else { result }
}

fn run_in(context: Context, command: Command) -> Result<Exit, Failure> {
    if matches!(command, Command::Dev(_) | Command::Serve(_) | Command::Gateway(_) | Command::GrpcProxy(_)) {
        log::use_queues()?;
    }
    if context.global.debug {
        log::start_simply(tracing::Level::DEBUG);
    }
    if matches!(
        command,
        Command::Dev(_)
            | Command::Serve(_)
            | Command::Snapshot(_)
            | Command::Backup(_)
            | Command::Diff(_)
            | Command::Undo(_)
            | Command::Repair(_)
            | Command::Hashkv(_)
            | Command::Salvage(_)
            | Command::Move(_)
    ) {
        // Their files contain all keys and values. Only the owner may read them, as with etcd.
        umask(Mode::RWXG | Mode::RWXO);
    }
    match command {
        Command::Dev(arguments) => synod_dev::run(arguments, mount_tools),
        Command::Serve(arguments) => serve::run(arguments),
        Command::Status(arguments) => status::run(&context, &arguments),
        Command::Scrub(arguments) => scrub::run(&context, &arguments),
        Command::Top(arguments) => top::run(&context, &arguments),
        Command::Get(arguments) => get::run(&context, &arguments),
        Command::Put(arguments) => put::run(&context, &arguments),
        Command::Del(arguments) => del::run(&context, &arguments),
        Command::Watch(arguments) => watch::run(&context, arguments),
        Command::Txn(arguments) => txn::run(&context, &arguments),
        Command::Lease(arguments) => lease::run(&context, &arguments),
        Command::Lock(arguments) => lock::run(&context, &arguments),
        Command::Elect(arguments) => elect::run(&context, &arguments),
        Command::MoveLeader(arguments) => move_leader::run(&context, &arguments),
        Command::MakeMirror(arguments) => make_mirror::run(&context, &arguments),
        Command::Compact(arguments) => compact::run(&context, &arguments),
        Command::Salvage(arguments) => salvage::run(&arguments),
        Command::Defrag(arguments) => defrag::run(&context, &arguments),
        Command::Alarm(arguments) => alarm::run(&context, &arguments),
        Command::User(command) => user::run(&context, &command),
        Command::Role(command) => role::run(&context, &command),
        Command::Auth(command) => auth::run(&context, &command),
        Command::Snapshot(command) => snapshot::run(&context, &command),
        Command::Backup(command) => synod_backup::run(&context, &command),
        Command::History(arguments) => synod_backup::history::run(&context, &arguments),
        Command::Diff(arguments) => synod_backup::diff::run(&context, &arguments),
        Command::Undo(arguments) => synod_backup::undo::run(&context, &arguments),
        Command::Repair(arguments) => synod_backup::repair::run(&context, &arguments),
        Command::Hashkv(arguments) => hashkv::run(&context, &arguments),
        Command::Move(command) => moving::run(&context, &command),
        Command::Downgrade(command) => downgrade::run(&context, command),
        Command::Member(arguments) => member::run(&context, arguments),
        Command::Shard(arguments) => shard::run(&context, &arguments),
        Command::Gateway(command) => gateway::run(&context, &command),
        Command::GrpcProxy(command) => grpc_proxy::run(&context, &command),
        Command::Endpoint(arguments) => endpoint::run(&context, &arguments),
        Command::Bench(arguments) => bench::run(&context, &arguments),
        Command::Check(arguments) => check::run(&context, &arguments),
        #[cfg(feature = "available")]
        Command::Available(command) => synod_available_server::run(command),
        #[cfg(feature = "ntp")]
        Command::Ntp(command) => synod_ntp::run(command),
        #[cfg(feature = "kdc")]
        Command::Kdc(command) => {
            umask(Mode::RWXG | Mode::RWXO);
            synod_kdc::run(&context, command)
        }
        #[cfg(feature = "lab")]
        Command::Lab(arguments) => lab::run(&arguments),
        #[cfg(feature = "lab")]
        Command::Node(arguments) => lab::run_node(&arguments),
        #[cfg(not(feature = "lab"))]
        Command::Lab { .. } => Err(Failure::usage(
            "this command is part of the laboratory: build Synod again without --no-default-features",
        )),
        Command::Completions(arguments) => completions::run(context.program, &arguments),
        Command::Man(arguments) => man::run(&arguments),
        Command::Version(_) if context.is_etcds_tool() => version::run_as_tool(context.program),
        Command::Version(arguments) => version::run(&arguments),
    }
}

/// Adds the web pages that need no cluster.
fn mount_tools(site: Site) -> Site {
    #[cfg(feature = "lab")]
    let site = lab::mount(site);
    synod_check_cli::mount(site)
}
