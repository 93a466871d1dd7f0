//! The commands and flags of a program, from its `--help`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use synod_test_cluster::command::output;

/// Every command, flag and named value, as a user writes them: `synod lease keep-alive --once`.
pub fn offered(program: &Path) -> anyhow::Result<BTreeSet<String>> {
    let mut offers = BTreeSet::new();
    let mut unread = vec![Vec::new()];
    while let Some(path) = unread.pop() {
        let name = ["synod".to_owned()].iter().chain(&path).cloned().collect::<Vec<_>>().join(" ");
        let (commands, flags) = parse(&output(Command::new(program).args(&path).arg("--help"))?);
        offers.extend(flags.into_iter().map(|flag| format!("{name} {flag}")));
        offers.insert(name);
        unread.extend(commands.into_iter().map(|command| [&path[..], &[command]].concat()));
    }
    Ok(offers)
}

/// Whether the program accepts a flag or a value that its help hides.
pub fn accepts(program: &Path, what: &str) -> anyhow::Result<bool> {
    if !what.contains(" -") {
        return Ok(false);
    }
    // A flag with an optional value is listed up to the bracket of that value.
    let what = what.trim_end_matches('[');
    // A flag may take the first `--help` as its value. The second keeps the command from running.
    let answer = Command::new(program).args(what.split(' ').skip(1)).args(["--help", "--help"]).output()?;
    Ok(answer.status.success() || String::from_utf8_lossy(&answer.stderr).contains("invalid value '--help'"))
}

/// The commands that a help text lists, and the flags with their named values.
fn parse(help: &str) -> (Vec<String>, Vec<String>) {
    let (mut commands, mut flags) = (Vec::new(), Vec::new());
    let mut lists_commands = false;
    let mut flag = String::new();
    for line in help.lines() {
        let text = line.trim_start();
        let first = text.split([' ', '=', ':', ',']).next().unwrap_or_default();
        if line == "Commands:" {
            lists_commands = true;
        } else if text.is_empty() || !line.starts_with(' ') {
            lists_commands = false;
        } else if lists_commands && line.len() - text.len() == 2 && text.starts_with(char::is_uppercase) {
            // The program's own help has a line for each purpose.
            let names = text.split_once(':').unwrap_or_default().1.trim().split(", ");
            commands.extend(names.filter(|name| *name != "help").map(str::to_owned));
        } else if lists_commands {
            // Continuation lines of a description are indented further.
            if line.len() - text.len() == 2 && first != "help" {
                commands.push(first.to_owned());
            }
        } else if text.starts_with(['<', '[']) && line.len() - text.len() == 2 {
            // The values of a positional argument have no flag before them.
            flag.clear();
        } else if let Some(value) = text.strip_prefix("- ") {
            let value = value.split([':', ' ']).next().unwrap_or_default();
            flags.push(format!("{flag} {value}").trim_start().to_owned());
        } else if text.starts_with('-') && line.len() - text.len() <= 6 {
            // A line of a description may begin with a flag too, but it is indented further.
            let words =
                text.split([' ', ',', '=']).take_while(|word| word.is_empty() || word.starts_with('-'));
            for word in words.filter(|word| !word.is_empty()) {
                flag = word.to_owned();
                flags.push(flag.clone());
            }
        }
    }
    (commands, flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_flags_and_values_are_found_in_a_help() {
        let help = "Keys and more - a database\n\nExamples:\n  Write:\n      synod put greeting\n\nCommands:\n  get   Read \
                    keys\n  put   Write a key\n          and more\n  help  Print this\n\nArguments:\n  [LOAD]\n          Possible values:\n          - quick: \
                    Short\n\nOptions:\n  -w, --write-out <FORM>\n          \
                    Form\n\n          Possible values:\n          - json: For programs\n          - table\n\nMember:\n  --name \
                    [default]\n      This member's name.\n";
        let (commands, flags) = parse(help);
        assert_eq!(commands, ["get", "put"]);
        assert_eq!(parse("Commands:\n  Use keys:  get, help, put\n").0, commands);
        assert_eq!(flags, ["quick", "-w", "--write-out", "--write-out json", "--write-out table", "--name"]);
    }
}
