//! [`Picture`] and [`Sentence`]: how a machine tells the pages what to draw and what to say.
//!
//! Both are plain data that a trace carries in its header, so a machine needs no JavaScript.

/// The most slots of a picture.
const SLOTS_MAX: usize = 24;

/// A figure that the pages draw from the entries of [`Machine::inspect`](crate::Machine::inspect)
/// and from the texts of messages. `docs/teach/pictures.md` shows each kind.
///
/// An argument named `entry` is the name of an entry. A `pattern` matches a whole text: `*` stands
/// for any text, `{name}` for any text that is used again under that name, and `{{` and `}}` for
/// braces. A `when` is a condition, as in a [`Sentence`].
///
/// ```
/// use synod_machine::{Picture, Tone};
///
/// const PICTURES: &[Picture] = &[
///     Picture::ring("The ring").size("ring size").place("identifier").links("Fingers", "fingers"),
///     Picture::table("Votes").pairs("votes").tone("*=yes", Tone::Settled, "in favour"),
/// ];
/// assert_eq!(PICTURES[1].kind(), "table");
/// ```
///
/// # Panics
/// A picture with more than 24 slots panics. In a constant, that is an error of the compiler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Picture {
    kind: &'static str,
    title: &'static str,
    slots: [Slot; SLOTS_MAX],
    filled: usize,
}

/// The name of a slot, and its values. Unused values are empty.
type Slot = [&'static str; 5];

/// The meaning of a colour. A picture always gives a word or a shape with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Tone {
    /// The thing to look at.
    Focus,
    /// Decided, granted or done.
    Settled,
    /// Open, or waiting for another node.
    Waiting,
    /// The effect of a fault.
    Fault,
    /// Idle, or in the past.
    Quiet,
}

impl Tone {
    const fn name(self) -> &'static str {
        match self {
            Tone::Focus => "focus",
            Tone::Settled => "settled",
            Tone::Waiting => "waiting",
            Tone::Fault => "fault",
            Tone::Quiet => "quiet",
        }
    }
}

/// Declares methods that each fill one slot. A parameter is a text, or with `: Tone` a tone.
macro_rules! slots {
    ($($(#[$doc:meta])+ $slot:ident($($parameter:ident $(: $tone:ident)?),*);)+) => {$(
        $(#[$doc])+
        pub const fn $slot(self, $($parameter: slots!(@type $($tone)?)),*) -> Self {
            self.with(&[stringify!($slot), $(slots!(@text $parameter $($tone)?)),*])
        }
    )+};
    (@type) => { &'static str };
    (@type $tone:ident) => { $tone };
    (@text $parameter:ident) => { $parameter };
    (@text $parameter:ident $tone:ident) => { $parameter.name() };
}

impl Picture {
    const fn new(kind: &'static str, title: &'static str) -> Self {
        Picture { kind, title, slots: [[""; 5]; SLOTS_MAX], filled: 0 }
    }

    const fn with(mut self, values: &[&'static str]) -> Self {
        assert!(self.filled < SLOTS_MAX, "expected at most 24 slots in a picture, found more");
        self.slots[self.filled].split_at_mut(values.len()).0.copy_from_slice(values);
        self.filled += 1;
        self
    }

    /// The name of its kind, such as `ring`.
    pub const fn kind(&self) -> &'static str {
        self.kind
    }

    /// Its title.
    pub const fn title(&self) -> &'static str {
        self.title
    }

    /// Its slots in order: each is a name, followed by the values.
    pub fn slots(&self) -> impl Iterator<Item = &[&'static str]> + Clone {
        let used = |slot: &Slot| slot.iter().rposition(|value| !value.is_empty()).map_or(0, |last| last + 1);
        self.slots[..self.filled].iter().map(move |slot| &slot[..used(slot)])
    }
}

/// Marks on a close-up of the space-time diagram.
impl Picture {
    /// A close-up of the steps around the cursor.
    pub const fn marks(title: &'static str) -> Self {
        Picture::new("marks", title)
    }

    slots! {
        /// Writes an entry beside each step that changes it. Pairs with a name for each node are
        /// written as a vector.
        label(entry);
        /// Writes a text beside each step for which a condition holds.
        chip(when, tone: Tone, text);
        /// Draws a band along a node's line for as long as a condition holds.
        span(when, tone: Tone, text);
        /// Draws a line through the steps that report `pattern`, with the entry as each node has
        /// recorded it. The pattern's `{id}` tells one cut from another.
        cut(pattern, entry);
        /// Marks the messages that match and cross the cut, and adds their `{amount}` to its sum.
        carries(pattern);
        /// Shades the past and the future of the chosen step. It also says that the machine has a
        /// logical clock of its own, so the page hides the observer's.
        cones();
        /// Shows one chain of causes, with distances in proportion to time.
        to_scale();
        /// Draws an estimate with its bound, and the true value if that entry exists.
        band(estimate, bound, truth);
    }
}

/// Rings.
impl Picture {
    /// The nodes on a circle, with the messages that led to the chosen step.
    pub const fn ring(title: &'static str) -> Self {
        Picture::new("ring", title)
    }

    slots! {
        /// The number of positions.
        size(entry);
        /// The list of a node's positions. Without it, the nodes are evenly spaced.
        place(entry);
        /// Pairs of a name and a position, which are drawn for the node that began the chain.
        links(title, entry);
        /// The position after which the arc that a node owns begins.
        arc(entry);
        /// The list of the positions of a node's keys. In boxes, the list of the keys that it has.
        keys(entry);
        /// The commands and messages that name a sought position as `{key}`.
        sought(pattern);
        /// Puts a token on the nodes for which a condition holds.
        token(when, text);
    }
}

/// Tables.
impl Picture {
    /// A row for each node.
    pub const fn table(title: &'static str) -> Self {
        Picture::new("table", title)
    }

    slots! {
        /// One column with an entry. A title `group/name` puts the column into a group.
        column(title, entry);
        /// A column for each name in an entry of [pairs](crate::View::pairs).
        pairs(entry);
        /// A column for each index of a log that is written as `1-3@1 4-7@2`. The cells after the
        /// entry `commit` are open.
        log(entry, commit);
        /// Keeps a pair in view, in grey, after its node has dropped it.
        remember();
        /// The tone of the cells whose `column=value` matches, and its word in the legend.
        tone(pattern, tone: Tone, word);
        /// Counts the cells of the columns that match. `word` appears when the count reaches the
        /// number in `entry`.
        enough(pattern, entry, word);
        /// Says under the columns that match whether the nodes agree.
        agreement(pattern);
        /// A column for a set of nodes, which is the latest list whose name matches. The pattern's
        /// `{column}` chooses the column beside it, and `enough` has the size that suffices.
        set(title, pattern, enough);
        /// The number of nodes from which the sets are drawn.
        among(entry);
    }
}

/// Grids and curves.
impl Picture {
    /// A cell for each node. It stays readable with a thousand nodes.
    pub const fn grid(title: &'static str) -> Self {
        Picture::new("grid", title)
    }

    /// Numbers over the time of the whole run.
    pub const fn curve(title: &'static str) -> Self {
        Picture::new("curve", title)
    }

    slots! {
        /// The tone of the nodes for which a condition holds, in a grid or on a ring. The first
        /// one that holds counts, and an empty condition always holds.
        state(when, tone: Tone, word);
        /// A line with the number of nodes for which a condition holds. A grid has it below.
        count(when, word);
        /// A line for each node, from an entry that begins with a number.
        value(entry);
        /// Lines from one node's [courses](crate::View::course) whose names match.
        course(pattern);
        /// A level from an entry.
        threshold(entry, word);
        /// Takes the values as clocks in milliseconds, and draws how far each is from the time on
        /// which the nodes agree in the end.
        clocks();
    }
}

/// Boxes.
impl Picture {
    /// The sealed parts of messages, or the places through which a call passes.
    pub const fn boxes(title: &'static str) -> Self {
        Picture::new("boxes", title)
    }

    slots! {
        /// A part of the messages that match: the key that seals it, its content, and a key inside
        /// it, which may be empty. The parts of the first pattern that matches count.
        part(pattern, key, content, inner_key);
        /// The entry that stands under a node's name.
        caption(entry);
        /// A place, in a domain. Places stand from left to right, and are numbered from 1.
        stage(domain, name);
        /// A numbered arrow between two places, at each step of the chain for which a condition
        /// holds. The first arrow begins a chain.
        arrow(when, from, to);
        /// A dashed arrow, for data that is used where it is.
        touch(when, from, to);
        /// Takes the arrows from all steps up to the cursor, each once, instead of from one chain.
        whole_run();
        /// Joins the places from one to another while a condition holds.
        merge(when, from, to, name);
    }
}

/// A sentence about the steps for which a condition holds. The first that fits a step tells it.
///
/// A condition is a list of terms with ` & ` between them, and `not ` may precede a term. `P` is a
/// pattern as in a [`Picture`].
///
/// | term | the step |
/// |---|---|
/// | `starts` | is the start of a node |
/// | `gets P`, `command P`, `timer P` | has such a message, command or timer as its input |
/// | `sends P`, `answers P`, `reports P` | has such a message, reply or event among its effects |
/// | `was P`, `is P`, `becomes P` | finds, leaves or puts its node in such a role |
/// | `has P`, `sets P` | leaves its node with such an `entry=value`, or changes the entry to it |
///
/// The text can use `{node}`, `{from}`, `{to}`, the names from its patterns and the names of
/// entries. A sentence does not fit a step that lacks one of them.
///
/// ```
/// use synod_machine::Sentence;
///
/// const SENTENCES: &[Sentence] = &[
///     Sentence::turning("reports learns {value}", "{node} learns that {value} is chosen."),
///     Sentence::new("gets prepare {ballot} & sends promise*", "{node} promises {ballot}."),
/// ];
/// assert!(SENTENCES[0].is_turning_point);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sentence {
    /// The condition.
    pub when: &'static str,
    /// The text.
    pub text: &'static str,
    /// Whether the step also belongs to the short story of its run.
    pub is_turning_point: bool,
}

impl Sentence {
    /// A sentence about an ordinary step.
    pub const fn new(when: &'static str, text: &'static str) -> Self {
        Sentence { when, text, is_turning_point: false }
    }

    /// A sentence about a turning point.
    pub const fn turning(when: &'static str, text: &'static str) -> Self {
        Sentence { when, text, is_turning_point: true }
    }
}
