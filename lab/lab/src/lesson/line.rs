//! [`Line`]: the forms of the lines in a figure's answers.

/// A line of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    /// `n1 ─grant─▶ n2  text`, or with `✕` if the message is lost.
    Arrow {
        from: &'a str,
        kind: &'a str,
        to: &'a str,
        text: &'a str,
        is_lost: bool,
    },
    /// `n1 answers request 3: text`
    Reply {
        node: &'a str,
        text: &'a str,
    },
    /// `    n1 text`: something happens at a node.
    Event {
        node: &'a str,
        text: &'a str,
    },
    /// `n1 text`: the state of a node.
    State {
        node: &'a str,
        text: &'a str,
    },
    Other,
}

impl<'a> Line<'a> {
    pub fn of(line: &'a str) -> Self {
        let Some((node, text)) = line.trim().split_once(' ') else { return Line::Other };
        if let Some((kind, rest)) = text.strip_prefix('─').and_then(|text| text.split_once('─')) {
            let is_lost = rest.starts_with('✕');
            let rest = rest.trim_start_matches(['▶', '✕']).trim_start();
            let (to, text) = rest.split_once(' ').unwrap_or((rest, ""));
            return Line::Arrow { from: node, kind, to, text: text.trim(), is_lost };
        }
        if !is_node(node) {
            return Line::Other;
        }
        match text.strip_prefix("answers request ").and_then(|rest| rest.split_once(": ")) {
            Some((_, text)) => Line::Reply { node, text },
            None if line.starts_with(' ') => Line::Event { node, text },
            None => Line::State { node, text: text.trim() },
        }
    }
}

/// Whether a word is the name of a node, such as `n1` or `P2`.
pub(super) fn is_node(word: &str) -> bool {
    word.strip_prefix(['n', 'P']).is_some_and(|number| number.parse::<u64>().is_ok())
}
