//! Translates the names of operations and clients in the results of checkers.
//!
//! A checker numbers the operations of the history that it was given and calls them `#7`. That
//! history may lack operations of the log, such as failed ones. Here its numbers become those of
//! the log, in ids and in sentences. Clients that have names in the log are numbers for the
//! checkers, and get their names back.

use super::Explained;
use crate::format::Log;
use crate::history::{Client, OperationId};
use crate::model::{Breach, Finding, Judgement};

/// Gives the operations of a breach the numbers of the log; `sources` has them by the checker's
/// number. `mark` stands before a number in a text.
pub(super) fn renamed(mut judgement: Judgement, sources: &[usize], mark: char) -> Judgement {
    if let Finding::Broken(breach) = &mut judgement.finding {
        let witness = breach.witness.iter_mut().map(|operation| &mut operation.id);
        for id in witness.chain(breach.steps.iter_mut().flat_map(|step| &mut step.operations)) {
            *id = sources.get(id.0 as usize).map_or(*id, |&source| OperationId(source as u64));
        }
        texts(breach).for_each(|text| *text = in_text(text, sources, mark));
    }
    judgement
}

fn texts(breach: &mut Breach) -> impl Iterator<Item = &mut String> {
    let witness = breach.witness.iter_mut().map(|operation| &mut operation.text);
    witness.chain(breach.steps.iter_mut().map(|step| &mut step.text)).chain([&mut breach.sentence])
}

/// Replaces the number after each `#`, except within quotes or after a letter, where it is part of
/// a value.
fn in_text(text: &str, sources: &[usize], mark: char) -> String {
    let mut renamed = String::with_capacity(text.len());
    let (mut rest, mut is_quoted, mut last) = (text.chars(), false, ' ');
    while let Some(character) = rest.next() {
        let digits = rest.as_str().bytes().take_while(u8::is_ascii_digit).count();
        let (number, after) = rest.as_str().split_at(digits);
        let is_mark = character == '#' && !is_quoted && !last.is_alphanumeric();
        if is_mark && let Some(source) = number.parse().ok().and_then(|index: usize| sources.get(index)) {
            renamed += &format!("{mark}{source}");
            rest = after.chars();
        } else {
            renamed.push(character);
            is_quoted ^= character == '"';
            renamed.extend((character == '\\' && is_quoted).then(|| rest.next()).flatten());
        }
        last = character;
    }
    renamed
}

/// Calls clients by the names that they have in the log.
pub(super) fn name_clients(log: &Log, findings: &mut [Explained]) {
    for explained in findings {
        let Finding::Broken(breach) = &mut explained.judgement.finding else { continue };
        for text in texts(breach) {
            for word in ["client ", "session "] {
                *text = with_names(text, word, |client| log.client_name(client));
            }
        }
    }
}

/// The text with names in the place of numbers behind `word`.
fn with_names(text: &str, word: &str, name: impl Fn(Client) -> String) -> String {
    let mut parts = text.split(word);
    let mut named = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let digits = part.bytes().take_while(u8::is_ascii_digit).count();
        named.push_str(word);
        match part[..digits].parse() {
            Ok(number) => named.push_str(&name(Client(number))),
            Err(_) => named.push_str(&part[..digits]),
        }
        named.push_str(&part[digits..]);
    }
    named
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_have_their_names() {
        let name = |client: Client| if client.0 == 7 { "\"w\"".to_owned() } else { client.0.to_string() };
        assert_eq!(
            with_names("client 7 and client 8, client", "client ", name),
            "client \"w\" and client 8, client"
        );
    }

    #[test]
    fn numbers_become_those_of_the_log() {
        let sources = [0, 4, 7];
        assert_eq!(in_text("#2 returned what #1 wrote.", &sources, '#'), "#7 returned what #4 wrote.");
        assert_eq!(in_text("#12 (#0), #", &sources, '#'), "#12 (#0), #");
    }

    #[test]
    fn values_stay_as_they_are() {
        let sources = [5, 6];
        assert_eq!(
            in_text(r##"write "#1 \" #1" of #1, a#1"##, &sources, '#'),
            r##"write "#1 \" #1" of #6, a#1"##
        );
        assert_eq!(in_text("\"a\\", &sources, '#'), "\"a\\");
    }
}
