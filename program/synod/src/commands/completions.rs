//! `synod completions`: prints the completion script of a shell, with the flags of `serve`.

use clap_complete::Shell;
use synod_cli_support::{Exit, Failure};
use synod_ctl::cli::Program;
use synod_startup::config::catalogue::{self, Kind};
use synod_startup::config::help;

use super::CommandLine;

const EXAMPLES: &str = "\
Examples:
  synod completions bash > ~/.local/share/bash-completion/completions/synod
  synod completions zsh > ~/.zfunc/_synod
  synod completions fish > ~/.config/fish/completions/synod.fish
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The shell that the script is for
    shell: Shell,
    /// Leave out the descriptions of commands and flags
    #[arg(long)]
    no_descriptions: bool,
}

pub fn run(program: Program, arguments: &Arguments) -> Result<Exit, Failure> {
    use std::io::Write as _;
    std::io::stdout().write_all(&script(program, arguments))?;
    Ok(Exit::Fine)
}

fn script(program: Program, arguments: &Arguments) -> Vec<u8> {
    let mut command = if program.is_etcds_tool() { CommandLine::of(program) } else { with_flags_of_serve() };
    if arguments.no_descriptions {
        command = without_descriptions(command);
    }
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, program.name(), &mut script);
    script
}

fn without_descriptions(command: clap::Command) -> clap::Command {
    command.about(None).mut_args(|argument| argument.help(None)).mut_subcommands(without_descriptions)
}

/// The command line for completions and manual pages. `serve` parses its own arguments, so its
/// flags are added here.
pub fn with_flags_of_serve() -> clap::Command {
    let argument = |topic: &'static str, flag: &catalogue::Flag| {
        let argument = clap::Arg::new(flag.name).long(flag.name).help(flag.help).help_heading(topic);
        match flag.kind {
            Kind::Switch => argument.action(clap::ArgAction::SetTrue),
            Kind::Value if flag.default.is_empty() => argument.value_name("VALUE"),
            Kind::Value => argument.value_name("VALUE").default_value(flag.default),
        }
    };
    let flags = catalogue::groups().flat_map(|(topic, flags)| flags.iter().map(move |flag| (topic, flag)));
    let arguments =
        flags.filter(|(_, flag)| flag.name != "version").map(|(topic, flag)| argument(topic, flag));
    let serve = clap::Command::new("serve")
        .about("Run one member of a cluster, with the same flags as etcd")
        .long_about(help::ABOUT)
        .before_help(help::EXAMPLES)
        .args(arguments);
    CommandLine::of(Program::Synod).mut_subcommand("serve", |_| serve)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(program: Program, shell: Shell, no_descriptions: bool) -> String {
        String::from_utf8(script(program, &Arguments { shell, no_descriptions })).expect("text")
    }

    #[test]
    fn a_script_is_for_the_name_of_the_program_and_may_lack_descriptions() {
        let [with, without] = [false, true].map(|is_bare| text(Program::Etcdctl, Shell::Fish, is_bare));
        assert!(with.contains("complete -c etcdctl") && with.contains("Read keys"));
        assert!(without.contains("sort-by") && !without.contains("Read keys"));
    }

    #[test]
    fn scripts_complete_the_flags_of_serve() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = text(Program::Synod, shell, false);
            assert!(script.contains("initial-cluster-token") && script.contains("sort-by"), "{shell}");
        }
    }
}
