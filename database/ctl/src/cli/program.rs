//! The name under which the program was started. A link with the name of one of etcd's programs
//! replaces that program in units, images and scripts.

use std::ffi::OsStr;
use std::path::Path;

use super::go_flags::HELP;

/// The etcd version whose behaviour Synod has.
pub const ETCD_VERSION: &str = "3.7.1";
/// The first two numbers of [`ETCD_VERSION`].
pub const API_VERSION: &str = "3.7";

/// The commands of etcdctl, and also `ntp` and `kdc`, which Synod 0.1.3 has listed with them. Only
/// these can be abbreviated, so a new command leaves each abbreviation unique.
const OF_ETCDCTL: &[&str] = &[
    "get",
    "put",
    "del",
    "watch",
    "txn",
    "lease",
    "lock",
    "elect",
    "compact",
    "defrag",
    "alarm",
    "user",
    "role",
    "auth",
    "snapshot",
    "downgrade",
    "member",
    "move-leader",
    "make-mirror",
    "endpoint",
    "check",
    "completions",
    "version",
    "ntp",
    "kdc",
    HELP,
];
/// The commands of etcdutl.
const OF_ETCDUTL: [&str; 6] = ["snapshot", "defrag", "hashkv", "completions", "version", HELP];

/// The reason why the commands of etcd's old API are missing.
const API_2: &str =
    "it belongs to the etcd v2 API, which Synod does not have; use `get`, `put`, `del` and `watch`";

/// The program that this process acts as.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Program {
    /// Any name that is none of the others.
    #[default]
    Synod,
    /// A server, a gateway or a proxy.
    Etcd,
    /// etcd's client.
    Etcdctl,
    /// etcd's tool for the files of a stopped member.
    Etcdutl,
}

impl Program {
    /// The program for the first word of a command line.
    pub fn at(path: &OsStr) -> Self {
        let name = Path::new(path).file_name().unwrap_or_default();
        let mut links = [Self::Etcd, Self::Etcdctl, Self::Etcdutl].into_iter();
        links.find(|program| name == program.name()).unwrap_or_default()
    }

    /// The file name that selects this program.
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

    /// Whether the tool of etcd that this program replaces has the command, which may then be
    /// abbreviated. For Synod and etcd, that tool is etcdctl.
    pub fn shares(self, command: &str) -> bool {
        match self {
            Self::Etcdutl => OF_ETCDUTL.contains(&command),
            _ => OF_ETCDCTL.contains(&command),
        }
    }

    /// The output of `version` in etcdctl and etcdutl.
    pub fn version(self) -> String {
        format!("{} version: {ETCD_VERSION}\nAPI version: {API_VERSION}", self.name())
    }

    /// Why a command of some version of etcd's programs is missing, and what to use instead.
    pub fn missing(command: &str) -> Option<&'static str> {
        Some(match command {
            "backup" => "it copies the files of etcd 2; use `snapshot save` and `snapshot restore`",
            "migrate" => {
                "it converts etcd's files; a Synod member converts its files by itself when it starts"
            }
            "options" => "it lists the flags that etcdctl hides; `help COMMAND` shows all of them",
            "cluster-health" => "it belongs to the etcd v2 API; use `endpoint health --cluster`",
            "ls" | "mk" | "mkdir" | "rm" | "rmdir" | "set" | "setdir" | "update" | "updatedir"
            | "exec-watch" => API_2,
            _ => return None,
        })
    }
}
