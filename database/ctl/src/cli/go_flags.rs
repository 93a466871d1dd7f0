//! Rewrites a command line from the syntax of etcdctl (Go's cobra) into the syntax of clap.
//!
//! In cobra a flag may stand before its command, a switch may have a value (`--prefix=false`), a
//! value may begin with `-`, the last of a repeated flag wins, and a command may be abbreviated.
//! Words that are no known flag keep their order, so that clap reports the errors.
//!
//! A [`Line`] sorts the words into commands, flags and the rest. It then writes them in that order,
//! with each flag as one word: `--name` or `--name=value`. For example, `-w json member list`
//! becomes `member list --write-out=json`.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use clap::{Arg, ArgAction, Command};
use synod_cli_support::go_syntax::parse_bool;

/// The word after which nothing is a flag.
const END_OF_FLAGS: &str = "--";
/// The command that takes the flags of etcd's server, which are not rewritten.
pub const SERVE: &str = "serve";
/// The command that prints the help of another.
pub const HELP: &str = "help";
const HELP_FLAG: &str = "--help";

/// The differences between the programs that parse a line.
#[derive(Clone, Copy)]
pub struct Rules<'r> {
    /// Whether a command of the first level may be abbreviated.
    pub is_abbreviable: &'r dyn Fn(&str) -> bool,
    /// Whether flags are also found among the words of a command that `lock` runs, as in etcd's
    /// tools. It also lets an abbreviated command win over an argument with the same spelling.
    pub finds_flags_everywhere: bool,
}

/// The rules for the lines that `txn` and `watch -i` read.
const SCRIPT: Rules<'static> = Rules { is_abbreviable: &|_| true, finds_flags_everywhere: false };

/// A command line in its parts.
pub struct Line<'c> {
    /// The program and the commands below it.
    path: Vec<&'c Command>,
    /// The known flags, each with its value if one was given.
    flags: Vec<(&'c Arg, Option<OsString>)>,
    /// All other words.
    rest: Vec<OsString>,
}

/// Parses a line of a script, which has no program name.
pub(crate) fn parse_script_line<P: clap::Parser>(words: Vec<OsString>) -> Result<P, clap::Error> {
    P::try_parse_from(Line::read(&P::command(), words, SCRIPT).into_words())
}

impl<'c> Line<'c> {
    /// Reads the words that follow the program's name.
    pub fn read(root: &'c Command, words: Vec<OsString>, rules: Rules<'_>) -> Self {
        let mut line = Line { path: vec![root], flags: Vec::new(), rest: Vec::new() };
        let words = line.take_commands(words, rules);
        line.take_flags(words, rules);
        line
    }

    /// The names of the commands, such as `member list`.
    pub fn command_name(&self) -> String {
        self.path[1..].iter().map(|command| command.get_name()).collect::<Vec<_>>().join(" ")
    }

    /// If the line names no known command, the word that stands where one is expected.
    pub fn unknown_command(&self) -> Option<&OsStr> {
        if self.path.len() > 1 {
            return None;
        }
        self.rest.first().map(OsString::as_os_str)
    }

    /// Requests the help if the line ends with a group of commands.
    pub fn default_to_help(&mut self) {
        if self.command().has_subcommands() && self.rest.is_empty() {
            self.rest.push(HELP_FLAG.into());
        }
    }

    /// Takes each global flag that is missing from its `ETCDCTL_` variable, unless that is empty.
    /// `variable` looks up the environment.
    pub fn add_variables(&mut self, variable: impl Fn(&str) -> Option<OsString>) {
        let globals = self.path.iter().flat_map(|command| command.get_arguments());
        for argument in globals.filter(|argument| argument.is_global_set()) {
            let name = argument.get_long().unwrap_or_default().to_uppercase().replace('-', "_");
            let value = variable(&format!("ETCDCTL_{name}")).filter(|value| !value.is_empty());
            if value.is_some() && !self.flags.iter().any(|(given, _)| *given == argument) {
                self.flags.push((argument, value));
            }
        }
    }

    /// Removes and returns the arguments that the command has no place for.
    pub fn take_surplus(&mut self) -> Vec<OsString> {
        let end_of_flags = self.rest.iter().position(|word| word == END_OF_FLAGS);
        // An unknown flag may have a value that looks like an argument, so clap gets all words.
        if self.rest[..end_of_flags.unwrap_or(self.rest.len())].iter().any(|word| is_flag(word)) {
            return Vec::new();
        }
        let positions = self.command().get_positionals().count();
        // The word `--` takes no position.
        let has_end_among_kept = end_of_flags.is_some_and(|end| end <= positions);
        let kept = if has_end_among_kept { positions + 1 } else { positions };
        self.rest.split_off(kept.min(self.rest.len()))
    }

    /// The line for clap: the commands, the known flags, and the rest.
    pub fn into_words(self) -> Vec<OsString> {
        let commands = self.path[1..].iter().map(|command| command.get_name().into());
        let flags = self.flags.into_iter().filter_map(|(argument, value)| flag_word(argument, value));
        commands.chain(flags).chain(self.rest).collect()
    }

    /// The innermost command so far.
    fn command(&self) -> &'c Command {
        self.path[self.path.len() - 1]
    }

    /// Follows the words that name commands, and returns the others.
    fn take_commands(&mut self, words: Vec<OsString>, rules: Rules<'_>) -> Vec<OsString> {
        let mut others = Vec::new();
        let mut words = words.into_iter().peekable();
        while self.command().has_subcommands()
            && let Some(word) = words.next()
        {
            if is_flag(&word) {
                // A flag's value cannot name a command.
                let has_value = self.is_followed_by_value(&word, words.peek());
                others.push(word);
                if has_value && let Some(value) = words.next() {
                    others.push(value);
                }
                continue;
            }
            match self.subcommand(&word, rules) {
                // `help get` becomes `get --help`.
                Some(command) if command.get_name() == HELP => others.push(HELP_FLAG.into()),
                Some(command) => self.path.push(command),
                None => {
                    others.push(word);
                    break;
                }
            }
        }
        if self.command_name() == SERVE {
            // Its flags have another syntax: clap would take `-wal-dir` for `-w al-dir`.
            others.push(END_OF_FLAGS.into());
        }
        others.extend(words);
        others
    }

    /// Whether `next` is the value of `flag`, while the commands are still being read.
    fn is_followed_by_value(&self, flag: &OsStr, next: Option<&OsString>) -> bool {
        if let Some((argument, value)) = self.flag(flag) {
            return value.is_none() && needs_value(argument);
        }
        // The flag may belong to a command further on, so its kind is not known yet.
        let may_be_value = |next: &OsString| !is_flag(next) && self.command().find_subcommand(next).is_none();
        !flag.as_bytes().contains(&b'=') && next.is_some_and(may_be_value)
    }

    /// The command with this name, or the only one whose name begins with it.
    fn subcommand(&self, word: &OsStr, rules: Rules<'_>) -> Option<&'c Command> {
        let parent = self.command();
        if let Some(command) = parent.find_subcommand(word) {
            return Some(command);
        }
        // If the parent takes arguments too, the word is one: `synod check d` is about a file, and
        // is not short for `check datascale`.
        let may_be_argument = parent.get_positionals().next().is_some() && !rules.finds_flags_everywhere;
        if word.is_empty() || may_be_argument {
            return None;
        }

        let word = word.to_str()?;
        let mut fitting = parent.get_subcommands().filter(|command| {
            let mut names = command.get_all_aliases().chain([command.get_name()]);
            names.any(|name| name.starts_with(word))
                && (self.path.len() > 1 || (rules.is_abbreviable)(command.get_name()))
        });
        let first = fitting.next()?;
        let is_unique = fitting.next().is_none();
        is_unique.then_some(first)
    }

    /// Sorts the words that name no command into `flags` and `rest`.
    fn take_flags(&mut self, words: Vec<OsString>, rules: Rules<'_>) {
        // The position of the argument that names the program which `lock` runs; `None` for a
        // command without such an argument. The words after that name are *foreign*.
        let program_position = self.command().get_positionals().position(|argument| {
            argument.is_trailing_var_arg_set() && !argument.is_allow_hyphen_values_set()
        });
        let mut positionals_seen = 0;
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            let is_foreign = program_position.is_some_and(|position| positionals_seen > position);
            // cobra removes a `--` among the foreign words, but clap would pass it on to the
            // program. So it is moved before all arguments, where clap removes it too.
            if word == END_OF_FLAGS && is_foreign && rules.finds_flags_everywhere {
                self.rest.insert(0, word);
                break;
            }
            if word == END_OF_FLAGS || (is_foreign && !rules.finds_flags_everywhere) {
                self.rest.push(word);
                break;
            }
            match self.flag(&word) {
                Some((argument, None)) if needs_value(argument) => match words.next() {
                    Some(value) => self.set(argument, Some(value)),
                    None => self.rest.push(word),
                },
                Some((argument, value)) => self.set(argument, value),
                None => {
                    if !is_flag(&word) {
                        positionals_seen += 1;
                    }
                    self.rest.push(word);
                }
            }
        }
        self.rest.extend(words);
    }

    /// Adds a flag. It replaces an earlier use of that flag, unless its values add up.
    fn set(&mut self, argument: &'c Arg, value: Option<OsString>) {
        if !matches!(argument.get_action(), ArgAction::Append | ArgAction::Count) {
            self.flags.retain(|(given, _)| *given != argument);
        }
        self.flags.push((argument, value));
    }

    /// The flag that a word names, and the value that is part of the word. Flags with several
    /// values are left to clap.
    fn flag(&self, word: &OsStr) -> Option<(&'c Arg, Option<OsString>)> {
        let inherited = self.path.iter().flat_map(|command| command.get_arguments());
        let mut known = (self.command().get_arguments())
            .chain(inherited.filter(|argument| argument.is_global_set()))
            .filter(|argument| argument.get_long().is_some())
            .filter(|argument| argument.get_num_args().is_none_or(|count| count.max_values() <= 1));
        let (argument, value) = match word.as_bytes() {
            [b'-', b'-', flag @ ..] => {
                let mut parts = flag.splitn(2, |byte| *byte == b'=');
                let name = parts.next()?;
                let argument = known.find(|argument| argument.get_long().map(str::as_bytes) == Some(name))?;
                (argument, parts.next())
            }
            [b'-', letter, after @ ..] => {
                let argument = known.find(|argument| argument.get_short() == Some(char::from(*letter)))?;
                // A command that takes a member's flags also takes `-data-dir`, which must not be
                // read as `-d ata-dir`.
                let takes_member_flags =
                    self.command().get_positionals().any(Arg::is_allow_hyphen_values_set);
                match after {
                    [] => (argument, None),
                    [b'=', value @ ..] => (argument, Some(value)),
                    value if needs_value(argument) && !takes_member_flags => (argument, Some(value)),
                    _ => return None,
                }
            }
            _ => return None,
        };
        Some((argument, value.map(|value| OsStr::from_bytes(value).to_owned())))
    }
}

fn is_flag(word: &OsStr) -> bool {
    word.len() > 1 && word.as_bytes().starts_with(b"-") && word != END_OF_FLAGS
}

/// Whether the next word is the flag's value if it has no `=`.
fn needs_value(argument: &Arg) -> bool {
    argument.get_action().takes_values() && !argument.is_require_equals_set()
}

/// A flag as one word. `None` if it only selects the default.
fn flag_word(argument: &Arg, value: Option<OsString>) -> Option<OsString> {
    let mut word = OsString::from(format!("--{}", argument.get_long()?));
    let Some(value) = value else { return Some(word) };
    if matches!(argument.get_action(), ArgAction::SetTrue)
        && let Ok(is_on) = parse_switch(&value.to_string_lossy())
    {
        return is_on.then_some(word);
    }
    // For a flag with a fixed set of values and no default, an empty value means that it is not
    // given.
    let is_choice = argument.get_value_parser().possible_values().is_some() && needs_value(argument);
    if value.is_empty() && is_choice && argument.get_default_values().is_empty() {
        return None;
    }
    word.push("=");
    word.push(value);
    Some(word)
}

/// Parses the value of a switch: Go's words, and those that are common in variables.
pub(crate) fn parse_switch(text: &str) -> Result<bool, String> {
    let text = text.to_ascii_lowercase();
    match text.as_str() {
        "y" | "yes" | "on" => Ok(true),
        "n" | "no" | "off" => Ok(false),
        other => parse_bool(other).ok_or_else(|| "expected true or false".into()),
    }
}
