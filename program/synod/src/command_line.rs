//! Parses the process's arguments, which may be in the syntax of etcd, etcdctl or etcdutl.

#[cfg(test)]
mod tests;

use std::ffi::{OsStr, OsString};

use clap::FromArgMatches as _;
use clap::error::{ContextKind, ErrorKind};
use synod_cli_support::{Exit, note};
use synod_ctl::cli::go_flags::{Line, Rules, SERVE};
use synod_ctl::cli::{Program, hide_unused};
use synod_startup::config::catalogue;

use crate::commands::{CommandLine, exit_codes};

/// The commands that the program has under the name `etcd`. All other words are flags of the first.
const OF_ETCD: [&str; 3] = [SERVE, "gateway", "grpc-proxy"];

/// The commands in which etcdctl ignores surplus arguments.
const IGNORE_SURPLUS: [&str; 11] = [
    "get",
    "put",
    "defrag",
    "version",
    "lease list",
    "member list",
    "endpoint status",
    "endpoint health",
    "endpoint hashkv",
    "role grant-permission",
    "role revoke-permission",
];

/// A command line that runs no command: it is wrong, or requests the help or the version.
#[derive(Debug)]
pub struct Refusal {
    error: clap::Error,
    program: Program,
}

impl Refusal {
    /// Prints the help, the version or the error, and returns the exit code.
    pub fn print(&self) -> Exit {
        let printed = self.error.print();
        match self.error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion if printed.is_ok() => Exit::Fine,
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Exit::Internal,
            _ if self.program.is_etcds_tool() => Exit::OfCommand(self.code_of_etcdctl()),
            _ => Exit::Usage,
        }
    }

    /// etcdctl has one exit code for errors of its flag parser, and others for errors of its
    /// commands.
    fn code_of_etcdctl(&self) -> u8 {
        let culprit = self.error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
        let is_given =
            self.error.get(ContextKind::InvalidValue).is_some_and(|value| !value.to_string().is_empty());
        let is_id = culprit.starts_with("--lease") || (culprit.starts_with('<') && culprit != "<REVISION>");
        match self.error.kind() {
            ErrorKind::MissingRequiredArgument | ErrorKind::ArgumentConflict => exit_codes::BAD_ARGUMENTS,
            ErrorKind::UnknownArgument if !culprit.starts_with('-') => exit_codes::BAD_ARGUMENTS,
            ErrorKind::ValueValidation if is_id => exit_codes::BAD_ARGUMENTS,
            ErrorKind::InvalidValue if is_given => exit_codes::BAD_FEATURE,
            _ => exit_codes::ERROR,
        }
    }
}

/// Parses the process's arguments, with the program's name first, and its variables.
pub fn parse(
    arguments: impl IntoIterator<Item = OsString>,
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<CommandLine, Refusal> {
    let mut arguments = arguments.into_iter();
    let path = arguments.next().unwrap_or_default();
    let program = Program::at(&path);
    let command = CommandLine::of(program);
    let parsed = rewrite(program, &command, arguments.collect(), variable)
        .and_then(|(name, words)| {
            hide_unused(command, &name).try_get_matches_from([path].into_iter().chain(words))
        })
        .and_then(|mut matches| CommandLine::from_arg_matches_mut(&mut matches));
    match parsed {
        Ok(command_line) => Ok(CommandLine { program, ..command_line }),
        Err(error) => Err(Refusal { error, program }),
    }
}

/// The name of the flag in `word`, if `serve` takes it and the client commands do not.
fn flag_of_member<'w>(command: &clap::Command, word: &'w OsStr) -> Option<&'w str> {
    let flag = word.to_str()?.strip_prefix("--")?.split('=').next()?;
    let is_global = command.get_arguments().any(|argument| argument.get_long() == Some(flag));
    let is_for_any_program = ["help", "version"].contains(&flag);
    let is_of_member = catalogue::names().any(|name| name == flag);
    (is_of_member && !is_global && !is_for_any_program).then_some(flag)
}

/// The name of the command, and the words after the program's name in the form that clap reads.
fn rewrite(
    program: Program,
    command: &clap::Command,
    mut words: Vec<OsString>,
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<(String, Vec<OsString>), clap::Error> {
    let refused = |reason: String| Err(clap::Error::raw(ErrorKind::InvalidSubcommand, reason + "\n"));
    if program == Program::Etcd && words.first().is_none_or(|word| !OF_ETCD.iter().any(|name| word == name)) {
        words.insert(0, SERVE.into());
    }
    if program == Program::Etcdctl
        && let Some(api) = variable("ETCDCTL_API").filter(|api| !api.is_empty() && api != "3")
    {
        return refused(format!("unsupported API version: {}; set ETCDCTL_API=3", api.display()));
    }
    let rules = Rules {
        is_abbreviable: &|name| program.shares(name),
        finds_flags_everywhere: program.is_etcds_tool(),
    };
    let misplaced = words.first().and_then(|word| flag_of_member(command, word)).map(str::to_owned);
    let mut line = Line::read(command, words, rules);
    // etcd's tools had another command of this name.
    let is_etcds_backup = program.is_etcds_tool() && line.command_name().starts_with("backup");
    if let Some(name) = is_etcds_backup.then_some("backup").or(line.unknown_command().and_then(OsStr::to_str))
        && let Some(reason) = Program::missing(name)
    {
        return refused(format!("the command `{name}` is not supported: {reason}"));
    }
    let name = line.command_name();
    if program == Program::Synod
        && (name.is_empty() || name == SERVE)
        && let Some(flag) = misplaced
    {
        return refused(format!(
            "--{flag} is a flag of a member; it must follow `serve`: synod serve --{flag} ..."
        ));
    }
    // Containers set the variables for etcdctl beside the member and its proxy.
    if name != SERVE && name != "grpc-proxy start" {
        line.add_variables(variable);
    }
    if program.is_etcds_tool() {
        line.default_to_help();
    }
    if IGNORE_SURPLUS.contains(&name.as_str()) {
        for word in line.take_surplus() {
            note!("Note: {word:?} is ignored, because `{name}` takes no more arguments");
        }
    }
    Ok((name, line.into_words()))
}
