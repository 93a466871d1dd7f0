//! [`Card`]: how an entry of the catalogue is named, drawn and started by hand.

use synod_machine::Sentence;
use synod_sim::Standalone;

use super::Entry;

/// An entry's names and pictures, and its form for real processes. Unlike
/// [`About`](crate::entry::About), it can grow.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Card {
    /// The heading. It is empty if the name will do, with a capital letter and spaces.
    pub title: &'static str,
    /// The other names in textbooks and papers, separated by spaces.
    pub aliases: &'static str,
    /// The numbers of figures that show a part of the mechanism, each with the names of that part.
    pub parts: &'static [(&'static str, &'static str)],
    /// The signs in its messages, for legends. Each is a clause without a full stop.
    pub notation: &'static [&'static str],
    /// The names of its first nodes, if they play different parts.
    pub cast: &'static [&'static str],
    /// Its small picture, in the notation of `lib/web/pages/laboratory/thumbnails.js`.
    pub thumbnail: &'static str,
    /// The sentences for the commands of its scripts. They come before those of the machine.
    pub script_sentences: &'static [Sentence],
    /// Whether a late message or timer can violate its properties.
    pub is_timed: bool,
    /// The node that a person starts. Where the times of the library suit only a simulation,
    /// presets adapt them to round trips of 50 ms, and keep an idle group quiet.
    pub standalone: Option<fn(&'static dyn Entry) -> Standalone>,
}

impl Card {
    /// The card of an entry that declares nothing.
    pub const EMPTY: Card = Card {
        title: "",
        aliases: "",
        parts: &[],
        notation: &[],
        cast: &[],
        thumbnail: "ring 3 0>1 1>2 2>0",
        script_sentences: &[],
        is_timed: false,
        standalone: None,
    };

    /// The heading of the entry with this card and name.
    pub(crate) fn heading(&self, name: &str) -> String {
        if !self.title.is_empty() {
            return self.title.to_owned();
        }
        let mut letters = name.chars().map(|letter| if letter == '-' { ' ' } else { letter });
        letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
    }

    /// Each alias, with the number of its figures. That is empty for the whole mechanism.
    pub(crate) fn names(&self) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
        let lists = [("", self.aliases)].into_iter().chain(self.parts.iter().copied());
        lists.flat_map(|(section, names)| names.split_whitespace().map(move |name| (name, section)))
    }
}
