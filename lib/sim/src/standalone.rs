//! [`Standalone`]: a mechanism as a node that a person starts, configures and gives commands.

use std::fmt;

use synod_machine::{Arguments, Describe, Never, NoWorker, NodeId, TextError, Worker};

use crate::panics::catch_panic;
use crate::program::{Codec, Encoded, Portable, Program};

/// Boots a node of a group, with options by name.
type BootNode = dyn Fn(NodeId, &[NodeId], &[(&str, &str)]) -> Result<Program, String>;

/// A mechanism without its types: it boots nodes, and parses typed commands. `synod_live` runs it.
#[non_exhaustive]
pub struct Standalone {
    /// The name, which also names the group.
    pub name: &'static str,
    /// An example of each command, for help and errors.
    pub commands: &'static [&'static str],
    /// An example of each option, such as `retry=200ms`.
    pub options: &'static [&'static str],
    /// The size of a group whose nodes were not named.
    pub nodes: u64,
    /// Whether the option `members` names the first members of a group that can change.
    pub has_first_members: bool,
    /// Whether a node gets lost data back from its peers, so that an empty disk may take over.
    pub mends_data: bool,
    boot: Box<BootNode>,
    parse: fn(&str, &Arguments<'_>) -> Result<Encoded, TextError>,
}

impl Standalone {
    /// A described mechanism without a worker.
    pub fn of<M: Describe<Job = Never> + Portable>(name: &'static str) -> Standalone {
        Self::with_worker::<M, NoWorker>(name)
    }

    /// A described mechanism whose worker needs no storage.
    pub fn with_worker<M: Describe + Portable, W: Worker<M> + Default + Send + 'static>(
        name: &'static str,
    ) -> Standalone {
        let boot = |me: NodeId, nodes: &[NodeId], options: &[(&str, &str)]| {
            let mut config = M::default_config(nodes);
            for &(name, value) in options {
                M::set_option(&mut config, name, value)
                    .map_err(|error| refused_option(name, value, &error))?;
            }
            Ok(Codec::derived().program(M::boot(&config, me), W::default()))
        };
        let parse =
            |name: &str, arguments: &Arguments<'_>| Ok(Encoded::of(&M::parse_command(name, arguments)?));
        Standalone { parse, ..Self::without_commands(name, boot) }
    }

    /// A mechanism that takes no commands. `boot` gets the node, its group and the options.
    pub fn without_commands(
        name: &'static str,
        boot: impl Fn(NodeId, &[NodeId], &[(&str, &str)]) -> Result<Program, String> + 'static,
    ) -> Standalone {
        let parse = |_: &str, _: &Arguments<'_>| Err(TextError::Unknown);
        let (boot, has_first_members, mends_data) = (Box::new(boot), false, false);
        Standalone { name, commands: &[], options: &[], nodes: 3, has_first_members, mends_data, boot, parse }
    }

    /// Sets [`Standalone::has_first_members`].
    #[must_use]
    pub fn with_first_members(self) -> Standalone {
        Standalone { has_first_members: true, ..self }
    }

    /// Sets [`Standalone::mends_data`].
    #[must_use]
    pub fn mending_data(self) -> Standalone {
        Standalone { mends_data: true, ..self }
    }

    /// Sets options before those of the user.
    #[must_use]
    pub fn preset(self, preset: &'static [(&'static str, &'static str)]) -> Standalone {
        let inner = self.boot;
        let boot = move |me, nodes: &[NodeId], options: &[(&str, &str)]| {
            inner(me, nodes, &[preset, options].concat())
        };
        Standalone { boot: Box::new(boot), ..self }
    }

    /// Names a command to which the machine replies only if it refuses it. The node replies `ok`
    /// otherwise, so that nobody waits in vain.
    ///
    /// # Panics
    /// When the line is not a command.
    #[must_use]
    pub fn unanswered(self, line: &str) -> Standalone {
        let (command, inner) = (self.parse(line).expect("expected a command"), self.boot);
        let boot = move |me, nodes: &[NodeId], options: &[(&str, &str)]| {
            let mut program = inner(me, nodes, options)?;
            program.unanswered.push(command.clone());
            Ok(program)
        };
        Standalone { boot: Box::new(boot), ..self }
    }

    /// Sets the examples of commands and options.
    #[must_use]
    pub fn examples(self, commands: &'static [&'static str], options: &'static [&'static str]) -> Standalone {
        Standalone { commands, options, ..self }
    }

    /// Boots the node `me` of a group. Each option has the form `name=value`.
    ///
    /// # Errors
    /// When an option is unknown or invalid, or the mechanism cannot run on these nodes.
    pub fn boot(&self, me: NodeId, nodes: &[NodeId], options: &[impl AsRef<str>]) -> Result<Program, String> {
        let mut pairs = Vec::new();
        for option in options.iter().map(AsRef::as_ref) {
            pairs.push(
                option.split_once('=').ok_or_else(|| format!("expected NAME=VALUE, found `{option}`"))?,
            );
        }
        let unfit = |panic| {
            format!(
                "{} cannot run with these nodes and options (its usual nodes are n1..n{}): {panic}",
                self.name, self.nodes
            )
        };
        let booted = catch_panic(|| (self.boot)(me, nodes, &pairs)).map_err(unfit)?;
        booted.map_err(|error| format!("{error}; {}", listed("options", self.options)))
    }

    /// Parses a typed command. Words are separated by spaces, and `name=value` is a named argument.
    /// Text in double quotes is taken as it is.
    ///
    /// # Errors
    /// When the command is unknown, or an argument is missing or invalid.
    pub fn parse(&self, line: &str) -> Result<Encoded, String> {
        let words = words(line)?;
        let Some((&(None, name), arguments)) = words.split_first() else {
            return Err(format!("expected a command, found `{line}`; {}", listed("commands", self.commands)));
        };
        (self.parse)(name, &Arguments(arguments.to_vec())).map_err(|error| {
            let problem = match error {
                TextError::Unknown => format!("there is no command `{line}`"),
                TextError::Invalid(problem) => problem,
            };
            format!("{problem}; {}", listed("commands", self.commands))
        })
    }
}

impl fmt::Debug for Standalone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Standalone").field("name", &self.name).finish_non_exhaustive()
    }
}

fn refused_option(name: &str, value: &str, error: &TextError) -> String {
    match error {
        TextError::Unknown => format!("there is no option `{name}={value}`"),
        TextError::Invalid(problem) => format!("{name}: {problem}"),
    }
}

fn listed(what: &str, examples: &[&str]) -> String {
    match examples {
        [] => format!("this mechanism lists no {what}"),
        _ => format!("examples of its {what}: {}", examples.join(", ")),
    }
}

/// The words of a line, each with its name if it has one.
fn words(line: &str) -> Result<Vec<(Option<&str>, &str)>, String> {
    let (mut words, mut rest) = (Vec::new(), line.trim_start());
    while !rest.is_empty() {
        let named =
            rest.split_once('=').filter(|(name, _)| !name.contains(|c: char| c == '"' || c.is_whitespace()));
        let (name, value) = named.map_or((None, rest), |(name, value)| (Some(name), value));
        let (word, after) = match value.strip_prefix('"') {
            Some(quoted) => {
                quoted.split_once('"').ok_or_else(|| format!("expected a closing quote in `{line}`"))?
            }
            None => value.split_once(char::is_whitespace).unwrap_or((value, "")),
        };
        words.push((name, word));
        rest = after.trim_start();
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_spaces_and_equal_signs() {
        let expected =
            vec![(None, "put"), (None, "a = b"), (Some("ttl"), "5 s"), (Some("w"), "2"), (None, "")];
        assert_eq!(words(" put\t\"a = b\" ttl=\"5 s\" w=2 \"\"\r"), Ok(expected));
        words("put \"a").expect_err("the quote is open");
    }
}
