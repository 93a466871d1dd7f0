//! The name under which the program was started. A link with the name of one of etcd's programs
//! replaces that program in units, images and scripts.

use std::ffi::OsStr;
use std::path::Path;

use clap::CommandFactory as _;

use super::CommandLine;
use super::go_flags::HELP;
use crate::commands::ETCD_VERSION;

/// The commands that etcdctl lacks. They are never abbreviated, so that the abbreviations of
/// etcdctl stay unique.
const BEYOND_ETCDCTL: [&str; 8] = ["dev", "serve", "status", "gateway", "grpc-proxy", "bench", "lab", "man"];
const OF_ETCDUTL: [&str; 5] = ["snapshot", "defrag", "completions", "version", HELP];

const API_2: &str = "it belongs to the API of etcd 2, which Synod lacks; use `get`, `put`, `del` and `watch`";

/// Which program this process is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Program {
    #[default]
    Synod,
    /// A server, a gateway or a proxy.
    Etcd,
    Etcdctl,
    Etcdutl,
}

impl Program {
    /// The program for the first word of a command line.
    pub fn at(path: &OsStr) -> Self {
        let name = Path::new(path).file_name().unwrap_or_default();
        let mut links = [Self::Etcd, Self::Etcdctl, Self::Etcdutl].into_iter();
        links.find(|program| name == program.name()).unwrap_or_default()
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Synod => "synod",
            Self::Etcd => "etcd",
            Self::Etcdctl => "etcdctl",
            Self::Etcdutl => "etcdutl",
        }
    }

    /// Whether it is etcdctl or etcdutl, with their exit codes and version.
    pub fn is_etcds_tool(self) -> bool {
        matches!(self, Self::Etcdctl | Self::Etcdutl)
    }

    /// Whether the tool of etcd that this program replaces has the command.
    pub(super) fn shares(self, command: &str) -> bool {
        match self {
            Self::Etcdutl => OF_ETCDUTL.contains(&command),
            _ => !BEYOND_ETCDCTL.contains(&command),
        }
    }

    /// The command line as this program's help shows it.
    pub fn command(self) -> clap::Command {
        let help = clap::Command::new(HELP).about("Print the help of a command");
        let command = CommandLine::command().subcommand(help);
        if !self.is_etcds_tool() {
            return command;
        }
        let hide_others = |command: clap::Command| {
            let is_other = !self.shares(command.get_name());
            command.hide(is_other)
        };
        command.name(self.name()).version(ETCD_VERSION).before_help(None).mut_subcommands(hide_others)
    }

    /// What `version` prints in etcdctl and etcdutl.
    pub fn version(self) -> String {
        let (api, _) = ETCD_VERSION.rsplit_once('.').unwrap_or_default();
        format!("{} version: {ETCD_VERSION}\nAPI version: {api}", self.name())
    }
}

/// Why a command of some version of etcd's programs is missing, and what to use instead.
pub(super) fn missing(command: &str) -> Option<&'static str> {
    Some(match command {
        "backup" => "it copies the files of etcd 2; use `snapshot save` and `snapshot restore`",
        "migrate" => "it converts etcd's own files; a member of Synod converts its files when it starts",
        "downgrade" => {
            "it changes the format of etcd's files; to go back to etcd, restore a snapshot with it"
        }
        "cluster-health" => "it belongs to the API of etcd 2; use `endpoint health --cluster`",
        "ls" | "mk" | "mkdir" | "rm" | "rmdir" | "set" | "setdir" | "update" | "updatedir" | "exec-watch" => {
            API_2
        }
        _ => return None,
    })
}
