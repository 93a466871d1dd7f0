//! `synod kdc`: a Kerberos key distribution centre whose principals are in Synod. This crate only
//! serves the program `synod`, and offers no API.
//!
//! The decisions are those of [`synod_kerberos::Kdc`], which has all principals in memory. They are
//! stored in a cluster, encrypted under a master key, and every server follows them with a watch.
//! Without a cluster, a single member inside the process takes its place. A realm for tests
//! has no store.

mod connections;
mod keytab;
mod listeners;
mod location;
mod master_key;
mod pictures;
mod principal;
mod principals;
mod serve;
mod server;
mod store;
mod test_realm;
mod updates;

use synod_cli_support::{Exit, Failure};
use synod_ctl::Context;

/// The commands of `synod kdc`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Serve a realm, and print the krb5.conf for it
    Serve(serve::Arguments),
    /// Serve a temporary realm for a test suite, and write its key tables and krb5.conf
    TestRealm(test_realm::Arguments),
    /// Add a user or a service
    Add(principals::Add),
    /// Change the password, the key or the limits of a principal
    Change(principals::Change),
    /// Remove a principal
    Remove(principals::Remove),
    /// List the principals
    List(principals::List),
    /// Write the keys of a principal to a key table
    Keytab(keytab::Arguments),
}

/// Runs a command.
pub fn run(context: &Context, command: Command) -> Result<Exit, Failure> {
    match command {
        Command::Serve(arguments) => serve::run(context, arguments),
        Command::TestRealm(arguments) => test_realm::run(&arguments),
        Command::Add(arguments) => arguments.run(context),
        Command::Change(arguments) => arguments.run(context),
        Command::Remove(arguments) => arguments.run(context),
        Command::List(arguments) => arguments.run(context),
        Command::Keytab(arguments) => keytab::run(context, &arguments),
    }
}
