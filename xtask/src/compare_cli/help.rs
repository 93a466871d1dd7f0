//! Checks that `synod` takes every command and flag that the help of etcd, etcdctl and etcdutl
//! lists.
//!
//! Each is tried through a link with that program's name. No command runs, since each line ends
//! with `--help` or with a flag that does not exist.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, ensure};

pub const PROGRAMS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

/// The commands that Synod lacks, with the reasons. `synod` must refuse them by name.
const EXCEPTIONS: [(&str, &str); 1] = [("etcdutl backup", "it copies the store of API 2, which Synod lacks")];

/// Flags with a value that etcd's help shows like switches.
const SHOWN_WITHOUT_VALUE: [&str; 2] =
    ["--experimental-downgrade-check-time", "--experimental-bootstrap-defrag-threshold-megabytes"];

/// Two flags that do not exist. A flag with a value takes the first for it.
const PROBES: [&str; 2] = ["--first-probe", "--second-probe"];

/// A flag in a help text.
#[derive(Debug, PartialEq, Eq)]
struct Flag {
    /// With its dashes, as `short` is.
    long: String,
    short: Option<String>,
    takes_value: bool,
    /// Whether it is the flag of a parent command, with which it is tried.
    is_inherited: bool,
}

/// Compares the programs in the folder `theirs` with the links in `ours`. Returns the number of
/// commands and flags that were tried, and the differences.
pub fn compare(theirs: &Path, ours: &Path) -> anyhow::Result<(usize, Vec<String>)> {
    let (mut tried, mut differences) = (0, Vec::new());
    let mut unread: Vec<String> = PROGRAMS.map(str::to_owned).into();
    while let Some(command) = unread.pop() {
        tried += 1;
        let own = run(ours, &command, &["--help"])?;
        if EXCEPTIONS.iter().any(|(name, _)| *name == command) {
            let name = command.rsplit(' ').next().unwrap_or_default();
            if own.status.success() || !complaint(&own).contains(name) {
                differences.push(format!("{command}: is listed as missing, but is not refused by name"));
            }
            continue;
        }
        if !own.status.success() {
            differences.push(format!("{command}: {}", complaint(&own)));
            continue;
        }
        if command.ends_with(" help") {
            continue;
        }
        let help = run(theirs, &command, &["--help"])?;
        let (commands, flags) = parse(&String::from_utf8_lossy(&[help.stdout, help.stderr].concat()));
        ensure!(!flags.is_empty(), "the help of `{command}` lists no flags: its form has changed");
        unread.extend(commands.iter().map(|name| format!("{command} {name}")));
        for flag in flags.iter().filter(|flag| flag.long != "--help" && !flag.is_inherited) {
            for name in flag.short.iter().chain([&flag.long]) {
                tried += 1;
                let complaint = complaint(&run(ours, &command, &[name, PROBES[0], PROBES[1]])?);
                match takes_value(&complaint, &flag.long) {
                    Some(takes_value) if takes_value == flag.takes_value => {}
                    Some(true) => {
                        differences.push(format!("{command} {name}: needs a value, but is a switch"))
                    }
                    Some(false) => differences.push(format!("{command} {name}: takes no value")),
                    None => differences.push(format!("{command} {name}: {complaint}")),
                }
            }
        }
    }
    Ok((tried, differences))
}

fn run(folder: &Path, command: &str, flags: &[&str]) -> anyhow::Result<Output> {
    let mut words = command.split(' ');
    let program = folder.join(words.next().unwrap_or_default());
    let output = Command::new(&program).args(words).args(flags).env_clear().stdin(Stdio::null()).output();
    output.with_context(|| format!("{} does not run", program.display()))
}

/// The first line of standard error.
fn complaint(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default().to_owned()
}

/// Infers whether a flag takes a value from the error message for the flag and [`PROBES`]. `None`
/// if it is refused itself.
fn takes_value(complaint: &str, long: &str) -> Option<bool> {
    match PROBES.map(|probe| complaint.contains(probe.trim_start_matches('-'))) {
        [_, true] => Some(true),
        // An invalid value is reported with its flag.
        [true, false] => Some(complaint.contains(long)),
        [false, false] => None,
    }
}

/// The commands and flags in a help text. Each of the three programs has a form of its own.
fn parse(help: &str) -> (BTreeSet<String>, Vec<Flag>) {
    let (mut commands, mut flags) = (BTreeSet::new(), Vec::new());
    let mut heading = "";
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let words: Vec<&str> = line.split_whitespace().collect();
        match (heading, &words[..]) {
            _ if !line.starts_with([' ', '\t']) => heading = line,
            ("COMMANDS:" | "Available Commands:", [name, ..]) | ("Usage:", ["etcd", name]) => {
                commands.extend(name.starts_with(char::is_alphabetic).then(|| (*name).to_owned()));
            }
            ("DESCRIPTION:", _) => {}
            _ => flags.extend(parse_flag(line, heading.to_lowercase().starts_with("global"))),
        }
    }
    (commands, flags)
}

/// Parses `-w, --write-out="simple"`, `--hex[=false]`, `--name string` or `--name 'default'`.
fn parse_flag(line: &str, is_inherited: bool) -> Option<Flag> {
    let text = line.trim_start().split('\t').next()?.split("  ").next()?;
    let (short, text) = match text.split_once(", ") {
        Some((short, long)) if short.len() == 2 => (Some(short.to_owned()), long),
        _ => (None, text),
    };
    let (long, value) = text.split_at(text.find([' ', '=', '[']).unwrap_or(text.len()));
    let is_switch =
        value.starts_with('[') || ["", "true", "false"].contains(&value.trim().trim_matches('\''));
    let takes_value = !is_switch || value.trim() == "''" || SHOWN_WITHOUT_VALUE.contains(&long);
    long.starts_with("--").then(|| Flag { long: long.to_owned(), short, takes_value, is_inherited })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(help: &str) -> String {
        let (commands, flags) = parse(help);
        let flag = |flag: Flag| {
            format!(
                "{}{}{}",
                flag.short.unwrap_or_default(),
                flag.long,
                if flag.takes_value { "=" } else { "" }
            )
        };
        commands.into_iter().chain(flags.into_iter().map(flag)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_three_forms_of_help_are_read() {
        let etcdctl = "COMMANDS:\n\ta one\t\tOne\n\ta two\tTwo\n\nOPTIONS:\n  -w, --out=\"x\"\tForm\n      --hex[=false]\tHex\n";
        assert_eq!(summary(etcdctl), "a -w--out= --hex");
        let etcdutl =
            "Available Commands:\n  a   One\n\nFlags:\n      --dir string   Folder\n  -h, --help      Help\n";
        assert_eq!(summary(etcdutl), "a --dir= -h--help");
        let etcd = "Usage:\n\n  etcd --version\n  etcd a\n    One\n\nMember:\n  --dir ''\n    Folder\n  --on 'true'\n  --n '1'\n";
        assert_eq!(summary(etcd), "a --dir= --on --n=");
    }

    #[test]
    fn a_complaint_tells_the_kind_of_a_flag() {
        assert_eq!(takes_value("unexpected argument '--first-probe'", "--a"), Some(false));
        assert_eq!(takes_value("unexpected argument '--second-probe'", "--a"), Some(true));
        assert_eq!(takes_value("invalid value '--first-probe' for '--a <N>'", "--a"), Some(true));
        assert_eq!(takes_value("unexpected argument '--a'", "--a"), None);
    }
}
