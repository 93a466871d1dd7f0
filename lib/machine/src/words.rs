//! Tables that give messages their texts and kinds, and known bugs their names.

use crate::Never;

/// The kinds of a machine's messages, for diagrams and for faults that drop one kind.
pub trait Kinds {
    /// Every kind, as one word.
    const KINDS: &'static [&'static str];

    /// The kind of this message.
    fn kind(&self) -> &'static str;
}

impl Kinds for Never {
    const KINDS: &'static [&'static str] = &[];

    fn kind(&self) -> &'static str {
        match *self {}
    }
}

/// Implements `Debug` from a table of patterns and format strings. Type parameters get the bound
/// `Debug`, and the one that follows them.
///
/// ```
/// enum Reply<V> { Chosen(V), Busy { waiting: Vec<V> } }
///
/// synod_machine::words! {
///     Reply<V> {
///         Self::Chosen(value) => "chosen {value:?}";
///         Self::Busy { waiting } if waiting.is_empty() => "busy";
///         Self::Busy { waiting } => "busy, {} waiting", waiting.len();
///     }
/// }
/// assert_eq!(format!("{:?}", Reply::Busy { waiting: vec![7] }), "busy, 1 waiting");
/// # assert_eq!(format!("{:?}", Reply::Chosen(7)), "chosen 7");
/// ```
#[macro_export]
macro_rules! words {
    ($($type:ident $(<$($parameter:ident $(: $bound:path)?),+>)? {
        $($pattern:pat $(if $guard:expr)? => $format:literal $(, $argument:expr)*;)+
    })+) => {$(
        impl$(<$($parameter: ::core::fmt::Debug $(+ $bound)?),+>)? ::core::fmt::Debug
            for $type$(<$($parameter),+>)?
        {
            fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                match self {
                    $($pattern $(if $guard)? => ::core::write!(f, $format $(, $argument)*),)+
                }
            }
        }
    )+};
}

/// Like [`words!`], and implements [`Kinds`] as well: the first word of a text is its kind.
///
/// ```
/// use synod_machine::Kinds;
///
/// enum Message { Vote { term: u64 }, Voted(bool) }
///
/// synod_machine::messages! {
///     Message {
///         Self::Vote { term } => "vote, term {term}";
///         Self::Voted(true) => "voted yes";
///         Self::Voted(false) => "voted no";
///     }
/// }
/// assert_eq!(Message::KINDS, ["vote", "voted"]);
/// assert_eq!(Message::Vote { term: 3 }.kind(), "vote");
/// # assert_eq!(Message::Voted(true).kind(), "voted");
/// ```
#[macro_export]
macro_rules! messages {
    ($type:ident $(<$($parameter:ident $(: $bound:path)?),+>)? {
        $($pattern:pat $(if $guard:expr)? => $format:literal $(, $argument:expr)*;)+
    }) => {
        $crate::words! {
            $type $(<$($parameter $(: $bound)?),+>)? { $($pattern $(if $guard)? => $format $(, $argument)*;)+ }
        }

        impl$(<$($parameter $(: $bound)?),+>)? $crate::Kinds for $type$(<$($parameter),+>)? {
            const KINDS: &'static [&'static str] = {
                const TEXTS: &[&str] = &[$($format),+];
                const KINDS: ([&str; TEXTS.len()], usize) = $crate::macro_support::first_words(TEXTS);
                KINDS.0.split_at(KINDS.1).0
            };

            #[allow(unused_variables)]
            fn kind(&self) -> &'static str {
                match self {
                    $($pattern $(if $guard)? => const { $crate::macro_support::first_word($format) },)+
                }
            }
        }
    };
}

/// Declares a struct with a switch for each known bug. A bug's name is that of its field with
/// hyphens, unless `as` gives another, and its doc comment is the sentence that the laboratory
/// shows.
///
/// ```
/// synod_machine::flaws! {
///     /// Known bugs.
///     pub struct Flaws {
///         /// A node votes before its disk has the vote.
///         vote_before_durable,
///         /// A node votes twice in a term.
///         votes_twice as "double-vote",
///     }
/// }
/// assert_eq!(Flaws::NAMES, ["none", "vote-before-durable", "double-vote"]);
/// assert_eq!(Flaws::sentence("double-vote"), "A node votes twice in a term.");
///
/// let mut flaws = Flaws::default();
/// flaws.set("double-vote").unwrap();
/// assert!(flaws.votes_twice && flaws.set("other").is_err());
/// ```
#[macro_export]
macro_rules! flaws {
    ($(#[$attribute:meta])* $visibility:vis struct $type:ident {
        $($(#[doc = $line:literal])+ $field:ident $(as $name:literal)?,)+
    }) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
        $visibility struct $type {
            $($(#[doc = $line])+ pub $field: bool,)+
        }

        impl $type {
            /// `none`, and the name of each bug.
            pub const NAMES: &'static [&'static str] = &["none", $($crate::flaws!(@name $field $($name)?)),+];

            /// The sentence that describes the bug of this name. It panics for an unknown name.
            pub const fn sentence(name: &str) -> &'static str {
                let sentences = ["", $(concat!($($line),+).trim_ascii()),+];
                let index = $crate::macro_support::position(Self::NAMES, name);
                sentences[index.expect("expected the name of a known bug")]
            }

            /// Switches on the bug of this name.
            ///
            /// # Errors
            /// When there is no such bug.
            pub fn set(&mut self, name: &str) -> Result<(), $crate::TextError> {
                let index = $crate::macro_support::position(Self::NAMES, name);
                let index = index.ok_or_else(|| $crate::TextError::expected(&Self::NAMES.join(", "), name))?;
                *[&mut false, $(&mut self.$field),+][index] = true;
                Ok(())
            }
        }
    };
    (@name $field:ident $name:literal) => { $name };
    (@name $field:ident) => {{
        const NAME: [u8; stringify!($field).len()] = $crate::macro_support::hyphenated(stringify!($field));
        $crate::macro_support::ascii(&NAME)
    }};
}

/// Functions that the macros evaluate at compile time.
#[doc(hidden)]
pub mod macro_support {
    pub const fn first_word(text: &str) -> &str {
        let (bytes, mut end) = (text.as_bytes(), 0);
        while end < bytes.len() && !matches!(bytes[end], b' ' | b',' | b':' | b'{' | b'(') {
            end += 1;
        }
        assert!(end > 0, "expected that the text of a message begins with its kind");
        text.split_at(end).0
    }

    /// The distinct first words of `N` texts, and their number.
    pub const fn first_words<const N: usize>(texts: &[&'static str]) -> ([&'static str; N], usize) {
        let (mut words, mut count, mut index) = ([""; N], 0, 0);
        while index < N {
            let word = first_word(texts[index]);
            if position(&words, word).is_none() {
                words[count] = word;
                count += 1;
            }
            index += 1;
        }
        (words, count)
    }

    pub const fn position(words: &[&str], wanted: &str) -> Option<usize> {
        let mut index = 0;
        while index < words.len() {
            if words[index].eq_ignore_ascii_case(wanted) {
                return Some(index);
            }
            index += 1;
        }
        None
    }

    pub const fn hyphenated<const N: usize>(name: &str) -> [u8; N] {
        let (bytes, mut hyphenated, mut index) = (name.as_bytes(), [0; N], 0);
        while index < N {
            hyphenated[index] = if bytes[index] == b'_' { b'-' } else { bytes[index] };
            index += 1;
        }
        hyphenated
    }

    pub const fn ascii(bytes: &[u8]) -> &str {
        let Ok(text) = str::from_utf8(bytes) else { panic!("expected a name in ASCII") };
        text
    }
}
