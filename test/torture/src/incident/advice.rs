//! Reads advice in the words of `synod status` and of a member's log, as an operator does.

use std::fmt;

/// Commands that cure nothing, or that are named without the arguments that they need.
const NO_CURES: [&str; 7] = ["status", "scrub", "top", "endpoint", "help", "shard list", "member list"];
const INCOMPLETE: [&str; 7] =
    ["del --escaped", "repair", "member add", "member remove", "shard unpin", "shard move", "shard back"];
const FORCE: &str = " with --force-new-cluster";

/// A step that the operator is told to take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advice {
    /// Start these members again.
    Start(Vec<String>),
    /// Run `synod` with these arguments.
    Run(String),
    AddMemberAndRun(String),
    /// Remove these members, and add new ones.
    Replace(Vec<String>),
    /// Compact the whole history.
    Compact,
    /// Restart this member once with `--force-new-cluster`.
    Force(String),
    StopOthersAndForce(String),
    /// Delete the data of the members that this forced one does not list, and add them again.
    AddOthersAgain(String),
    /// Choose one of the separate clusters, and add the members of the others to it.
    KeepOneCluster,
    /// Stop the member, run `synod salvage`, and restore the result.
    Salvage,
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start(names) => write!(f, "start {}", names.join(", ")),
            Self::Run(command) => write!(f, "run `synod {command}`"),
            Self::AddMemberAndRun(command) => write!(f, "add a member and run `synod {command}`"),
            Self::Replace(names) => write!(f, "replace {}", names.join(", ")),
            Self::Compact => f.write_str("compact the history"),
            Self::StopOthersAndForce(name) => write!(f, "stop the others, and restart {name}{FORCE}"),
            Self::Force(name) => write!(f, "restart {name}{FORCE}"),
            Self::AddOthersAgain(name) => {
                write!(f, "delete the data of the members that {name} has left out")
            }
            Self::KeepOneCluster => f.write_str("keep one of the clusters"),
            Self::Salvage => f.write_str("run `synod salvage`"),
        }
    }
}

/// All advice in a text, each piece once. `speaker` is the member whose log has the text, if any.
pub fn read(text: &str, speaker: Option<&str>) -> Vec<Advice> {
    let mut found = Vec::new();
    for sentence in text.lines().flat_map(|line| line.split(". ")) {
        for advice in steps(sentence, speaker).into_iter().chain(commands(sentence)) {
            if !found.contains(&advice) {
                found.push(advice);
            }
        }
    }
    found
}

/// The advice that is given in words.
fn steps(sentence: &str, speaker: Option<&str>) -> Vec<Advice> {
    let mut found = Vec::new();
    let sentence = sentence.to_lowercase();
    if let Some(rest) = sentence.trim_start().strip_prefix("start ")
        && let Some((members, alternative)) = rest.split_once(" again")
        && !names(members).is_empty()
    {
        found.push(Advice::Start(names(members)));
        if alternative.starts_with(", or remove ") {
            found.push(Advice::Replace(names(members)));
        }
    }
    if let Some((before, _)) = sentence.split_once(FORCE)
        && let Some((_, member)) = before.rsplit_once("start ")
    {
        let named = names(member).pop();
        let is_about_speaker = member.starts_with("once") || member.starts_with("this ");
        match speaker {
            Some(speaker) if is_about_speaker => found.push(Advice::Force(speaker.to_owned())),
            _ if before.contains("stop the others") => found.extend(named.map(Advice::StopOthersAndForce)),
            _ => found.extend(named.map(Advice::Force)),
        }
    }
    if let Some(speaker) = speaker
        && sentence.contains("delete the data directories of")
    {
        found.push(Advice::AddOthersAgain(speaker.to_owned()));
    }
    if sentence.contains("compact the history") || sentence.contains("a compaction ends this") {
        found.push(Advice::Compact);
    }
    if sentence.contains("the cluster to keep") {
        found.push(Advice::KeepOneCluster);
    }
    found
}

/// The commands between backticks that can be run as they stand.
fn commands(sentence: &str) -> Vec<Advice> {
    let mut found = Vec::new();
    for (at, opening) in sentence.match_indices("`synod ") {
        let Some((command, _)) = sentence[at + opening.len()..].split_once('`') else { continue };
        let before = sentence[..at].to_lowercase();
        let has_placeholder = command.chars().any(|letter| letter.is_ascii_uppercase());
        if command.starts_with("salvage") {
            found.push(Advice::Salvage);
        } else if before.ends_with("see ")
            || has_placeholder
            || INCOMPLETE.contains(&command)
            || NO_CURES.iter().any(|no_cure| command.starts_with(no_cure))
        {
            continue;
        } else if before.ends_with("add a member and run ") {
            found.push(Advice::AddMemberAndRun(command.to_owned()));
        } else {
            found.push(Advice::Run(command.to_owned()));
        }
    }
    found
}

/// The words that are names of members, such as `m2`.
fn names(text: &str) -> Vec<String> {
    let is_name = |word: &&str| word.strip_prefix('m').is_some_and(|number| number.parse::<u8>().is_ok());
    text.split([' ', ',']).filter(is_name).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alternatives_are_read_in_their_order() {
        let text =
            "Shard 1 has too few copies. Start m2 and m3 again, or run `synod shard rebalance --without m4`.";
        let start = Advice::Start(vec!["m2".into(), "m3".into()]);
        assert_eq!(read(text, None), [start, Advice::Run("shard rebalance --without m4".into())]);
        let text = "Start m3 again, or remove it and add a member.";
        assert_eq!(read(text, None)[1..], [Advice::Replace(vec!["m3".into()])]);
        let text = "To get the missing copies, add a member and run `synod shard rebalance`.";
        assert_eq!(read(text, None), [Advice::AddMemberAndRun("shard rebalance".into())]);
    }

    #[test]
    fn the_member_to_force_is_the_named_one_or_the_speaker() {
        let text =
            "Data was lost at m2, m3. If that is not possible, restart m1 once with --force-new-cluster. ";
        assert_eq!(read(&text.repeat(2), Some("m2")), [Advice::Force("m1".into())]);
        let text = "To go on from that, stop the others, and restart m3 once with --force-new-cluster.";
        assert_eq!(read(text, None), [Advice::StopOthersAndForce("m3".into())]);
        let text =
            "To go on without these writes, start once with --force-new-cluster. `synod salvage /D` saves it";
        assert_eq!(read(text, Some("m2")), [Advice::Force("m2".into()), Advice::Salvage]);
        assert_eq!(read("restart the member with the newest data once with --force-new-cluster", None), []);
    }

    #[test]
    fn references_and_commands_without_their_arguments_are_no_advice() {
        let text = "For lost keys, see `synod shard abandon --help`. `synod top` shows it. Add it with \
                    `synod member add`, or run `synod snapshot save FILE`.";
        assert_eq!(read(text, None), []);
    }
}
