//! The first document of a YAML text as a tree.
//!
//! The tree of `yaml_rust2` has no line numbers and refuses repeated keys, so this one is built
//! from the parser's events. An alias shares the node of its anchor, and does not copy it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::str::Chars;

use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

/// These two limits bound the depth of the tree, and with it the use of the stack. The anchors
/// count because an alias puts a whole subtree in place without nesting in the text.
const DEPTH_MAX: usize = 16;
const ANCHORS_MAX: usize = 128;
/// The most entries that all `<<` together take from other tables. Each alias can take thousands.
const MERGED_MAX: usize = 100_000;
/// The parser's number for a node without an anchor.
const NO_ANCHOR: usize = 0;

#[derive(Clone, Debug)]
pub enum Node {
    Null,
    Scalar(Rc<str>),
    List(Rc<[Node]>),
    /// In the order of the text, with repeated keys.
    Table(Rc<[Entry]>),
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub key: Rc<str>,
    /// The line of the key, from 1.
    pub line: usize,
    pub value: Node,
}

/// A line, and the problem there.
pub type SyntaxError = (usize, String);

/// Parses the first document, and returns it with the number of its first line. The node is
/// [`Node::Null`] if there is no document.
pub fn parse(text: &str) -> Result<(Node, usize), SyntaxError> {
    let mut builder = Builder { parser: Parser::new_from_str(text), anchors: BTreeMap::new(), merged: 0 };
    loop {
        match builder.next()? {
            (Event::StreamStart | Event::DocumentStart, _) => {}
            (event, line) => {
                let root = builder.node(event, line, 0)?;
                return Ok((root.unwrap_or(Node::Null), line));
            }
        }
    }
}

struct Builder<'t> {
    parser: Parser<Chars<'t>>,
    /// The nodes that have an anchor, by the parser's number for it.
    anchors: BTreeMap<usize, Node>,
    /// The number of entries that `<<` has taken so far.
    merged: usize,
}

impl Builder<'_> {
    fn next(&mut self) -> Result<(Event, usize), SyntaxError> {
        match self.parser.next_token() {
            Ok((event, marker)) => Ok((event, marker.line())),
            Err(error) => Err((error.marker().line(), error.info().to_owned())),
        }
    }

    /// The next node and its line; `None` at the end of a list or a table.
    fn child(&mut self, depth: usize) -> Result<Option<(Node, usize)>, SyntaxError> {
        let (event, line) = self.next()?;
        Ok(self.node(event, line, depth + 1)?.map(|node| (node, line)))
    }

    /// The node that begins with `event`; `None` if the event ends one.
    fn node(&mut self, event: Event, line: usize, depth: usize) -> Result<Option<Node>, SyntaxError> {
        if depth > DEPTH_MAX || self.anchors.len() > ANCHORS_MAX {
            return Err((line, format!("expected at most {DEPTH_MAX} levels and {ANCHORS_MAX} anchors")));
        }
        let (node, anchor) = match event {
            Event::Scalar(text, TScalarStyle::Plain, anchor, _)
                if matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL") =>
            {
                (Node::Null, anchor)
            }
            Event::Scalar(text, _, anchor, _) => (Node::Scalar(text.into()), anchor),
            Event::Alias(anchor) => (self.anchors.get(&anchor).cloned().unwrap_or(Node::Null), NO_ANCHOR),
            Event::SequenceStart(anchor, _) => {
                let mut items = Vec::new();
                while let Some((item, _)) = self.child(depth)? {
                    items.push(item);
                }
                (Node::List(items.into()), anchor)
            }
            Event::MappingStart(anchor, _) => (Node::Table(self.entries(depth)?.into()), anchor),
            _ => return Ok(None),
        };
        if anchor != NO_ANCHOR {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    /// The entries of a table, with those that `<<` takes from other tables.
    fn entries(&mut self, depth: usize) -> Result<Vec<Entry>, SyntaxError> {
        let mut entries = Vec::new();
        let mut merged = BTreeMap::new();
        while let Some((key, line)) = self.child(depth)? {
            let value = self.child(depth)?.map_or(Node::Null, |(value, _)| value);
            let Node::Scalar(key) = key else { return Err((line, "expected a name as the key".into())) };
            if &*key != "<<" {
                entries.push(Entry { key, line, value });
                continue;
            }
            let sources = if let Node::List(items) = &value { items } else { std::slice::from_ref(&value) };
            for source in sources {
                let Node::Table(source) = source else { return Err((line, "<<: expected a table".into())) };
                self.merged += source.len();
                if self.merged > MERGED_MAX {
                    return Err((line, format!("<<: expected at most {MERGED_MAX} keys from other tables")));
                }
                for entry in source.iter() {
                    merged.entry(Rc::clone(&entry.key)).or_insert_with(|| entry.clone());
                }
            }
        }

        // The table's own keys win.
        for entry in &entries {
            merged.remove(&entry.key);
        }
        Ok(merged.into_values().chain(entries).collect())
    }
}
