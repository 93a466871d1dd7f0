//! The commands. Each module has the arguments of one and runs it.

mod alarm;
mod auth;
mod bench;
mod check;
mod compact;
mod completions;
mod defrag;
mod del;
mod dev;
mod elect;
mod endpoint;
pub mod exit_codes;
mod forwarding;
mod gateway;
mod get;
mod grpc_proxy;
mod key_range;
#[cfg(feature = "lab")]
mod lab;
mod lease;
mod lock;
mod make_mirror;
mod man;
mod member;
mod move_leader;
pub mod password;
mod progress;
mod put;
mod role;
mod serve;
mod session;
mod snapshot;
mod status;
mod txn;
mod user;
mod version;
mod watch;

use std::cell::OnceCell;
use std::future::Future;
use std::io::Stdout;

use clap::Subcommand;
use rustix::fs::Mode;
use rustix::process::umask;

use crate::cli::{CommandLine, GlobalOptions, Program};
use crate::client::{self, Client};
use crate::config::dns;
use crate::failure::{Exit, Failure};
use crate::format::Printer;
use exit_codes::ExitCodes;

pub use key_range::prefix_end;
pub use version::ETCD_VERSION;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a cluster on this machine, to try and to develop against
    Dev(dev::Arguments),
    /// Serve one member of a cluster, with etcd's own flags
    Serve(serve::Arguments),
    /// Say how healthy the cluster is, and list its members
    Status(status::Arguments),
    /// Read keys
    Get(get::Arguments),
    /// Write a key
    Put(put::Arguments),
    /// Delete keys
    Del(del::Arguments),
    /// Show changes of keys as they happen
    Watch(watch::Arguments),
    /// Compare keys, then read and write, in one step
    Txn(txn::Arguments),
    /// Grant, renew and revoke leases
    Lease(lease::Arguments),
    /// Hold a lock, also while a command runs
    Lock(lock::Arguments),
    /// Take part in an election, or show who leads
    Elect(elect::Arguments),
    /// Forget history below a revision
    #[command(alias = "compaction")]
    Compact(compact::Arguments),
    /// Give the disk what no revision shows any more
    Defrag(defrag::Arguments),
    /// List alarms that members have raised, and end them
    Alarm(alarm::Arguments),
    /// Add users, and give them roles
    #[command(subcommand)]
    User(user::Command),
    /// Add roles, and permit them keys
    #[command(subcommand)]
    Role(role::Command),
    /// Say whether requests need a user
    #[command(subcommand)]
    Auth(auth::Command),
    /// Copy a member's store, and make a new cluster from a copy
    #[command(subcommand)]
    Snapshot(snapshot::Command),
    /// List the members of the cluster
    Member(member::Arguments),
    /// Hand leadership to another member
    MoveLeader(move_leader::Arguments),
    /// Copy keys to another cluster, and go on with what changes
    MakeMirror(make_mirror::Arguments),
    /// Pass connections on to the members, for programs that know one address
    #[command(subcommand)]
    Gateway(gateway::Command),
    /// Pass gRPC and metrics on, with other certificates for clients than for members
    #[command(subcommand)]
    GrpcProxy(grpc_proxy::Command),
    /// Ask each endpoint for its status, health or hash
    Endpoint(endpoint::Arguments),
    /// Measure how fast a cluster answers
    Bench(bench::Arguments),
    /// Say whether a history keeps a consistency model, or a cluster bears a load
    Check(check::Arguments),
    /// Hunt for bugs of the database itself, in simulated worlds
    #[cfg(feature = "lab")]
    Lab(lab::Arguments),
    /// Is not part of this program
    #[cfg(not(feature = "lab"))]
    #[command(hide = true, disable_help_flag = true)]
    Lab {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<std::ffi::OsString>,
    },
    /// Print the completion script of a shell
    #[command(alias = "completion")]
    Completions(completions::Arguments),
    /// Write the manual pages
    Man(man::Arguments),
    /// Print the version
    Version(version::Arguments),
}

pub fn run(command_line: CommandLine) -> Result<Exit, Failure> {
    let CommandLine { global, command, program } = command_line;
    let codes = ExitCodes::of(&command, global.has_user());
    let result = run_in(Context { global, program, options: OnceCell::new() }, command);
    if program.is_etcds_tool() { codes.translate(result) } else { result }
}

fn run_in(context: Context, command: Command) -> Result<Exit, Failure> {
    if context.global.debug() {
        crate::serving::log::start_simply(crate::config::serve::LogLevel::Debug);
    }
    if matches!(command, Command::Dev(_) | Command::Serve(_) | Command::Snapshot(_)) {
        // Their files contain all keys and values. Only the owner may read them, as with etcd.
        umask(Mode::RWXG | Mode::RWXO);
    }
    match command {
        Command::Dev(arguments) => dev::run(arguments),
        Command::Serve(arguments) => serve::run(arguments),
        Command::Status(arguments) => status::run(&context, &arguments),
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
        Command::Defrag(arguments) => defrag::run(&context, &arguments),
        Command::Alarm(arguments) => alarm::run(&context, &arguments),
        Command::User(command) => user::run(&context, &command),
        Command::Role(command) => role::run(&context, &command),
        Command::Auth(command) => auth::run(&context, &command),
        Command::Snapshot(command) => snapshot::run(&context, &command),
        Command::Member(arguments) => member::run(&context, arguments),
        Command::Gateway(command) => gateway::run(&context, &command),
        Command::GrpcProxy(command) => grpc_proxy::run(&context, &command),
        Command::Endpoint(arguments) => endpoint::run(&context, &arguments),
        Command::Bench(arguments) => bench::run(&context, &arguments),
        Command::Check(arguments) => check::run(&context, &arguments),
        #[cfg(feature = "lab")]
        Command::Lab(arguments) => lab::run(&arguments),
        #[cfg(not(feature = "lab"))]
        Command::Lab { .. } => Err(Failure::usage(
            "this program was built without the laboratory: build it without --no-default-features",
        )),
        Command::Completions(arguments) => completions::run(context.program, &arguments),
        Command::Man(arguments) => man::run(&arguments),
        Command::Version(_) if context.is_etcds_tool() => {
            context.printer().line(format_args!("{}", context.program.version())).map(|()| Exit::Fine)
        }
        Command::Version(arguments) => version::run(&arguments),
    }
}

/// The global options, with a client and a printer made from them.
#[derive(Debug)]
pub struct Context {
    global: GlobalOptions,
    program: Program,
    /// A password is asked for once.
    options: OnceCell<client::Options>,
}

impl Context {
    /// Whether the program was started under the name `etcdctl` or `etcdutl`.
    pub fn is_etcds_tool(&self) -> bool {
        self.program.is_etcds_tool()
    }

    pub fn client(&self) -> Result<Client, Failure> {
        Client::new(&self.client_options()?)
    }

    pub fn client_options(&self) -> Result<client::Options, Failure> {
        if let Some(options) = self.options.get() {
            return Ok(options.clone());
        }
        let mut options = self.global.client_options(self.program)?;
        if let Some(discovery) = self.global.discovery(true) {
            options = discovery.apply(options, &dns::name_servers())?;
        }
        Ok(self.options.get_or_init(|| options).clone())
    }

    /// A printer to standard output in the selected format.
    pub fn printer(&self) -> Printer<std::io::BufWriter<Stdout>> {
        Printer::new(std::io::BufWriter::new(std::io::stdout()), self.global.format(), self.global.style())
    }
}

/// Runs the requests of a command on this thread. Background tasks, such as an unfinished read of
/// standard input, do not delay the exit.
pub fn block_on<T>(conversation: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::internal(format!("the runtime cannot be started: {error}")))?;
    let result = runtime.block_on(conversation);
    runtime.shutdown_background();
    result
}
