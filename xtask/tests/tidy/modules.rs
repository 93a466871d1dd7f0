//! The modules of a crate, and which of them each path in its code goes through.
//!
//! Names are resolved as far as a rule about modules needs it: through imports, re-exports and
//! globs. An import in a function counts for its whole module. A method call names no module and is
//! not seen. Test code is left out.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::Source;

/// The keywords that precede the name of an item.
const ITEMS: &[&str] = &["struct", "enum", "trait", "type", "const", "static", "fn"];

/// The names from the root of a crate to a module or an item.
pub type Path<'a> = Vec<&'a str>;

/// The modules of one crate.
#[derive(Default)]
pub struct Crate<'a> {
    modules: BTreeMap<Path<'a>, Module<'a>>,
}

/// A path in the code that goes through a module of the same crate.
pub struct Use<'a> {
    pub user: Path<'a>,
    pub used: Path<'a>,
    /// The path as the code has it.
    pub written: String,
    pub source: &'a Source,
    pub offset: usize,
}

#[derive(Default)]
struct Module<'a> {
    items: BTreeSet<&'a str>,
    imports: Vec<Import<'a>>,
    /// The paths in the code, with the file and the offset of each.
    paths: Vec<(Path<'a>, &'a Source, usize)>,
}

struct Import<'a> {
    /// The name in the importing module; `*` for a glob.
    name: &'a str,
    path: Path<'a>,
    is_public: bool,
}

/// What a path means.
enum Meaning<'a> {
    Module(Path<'a>),
    Item,
}

impl<'a> Crate<'a> {
    /// Reads the crate whose `lib.rs` or `main.rs` is in `folder`.
    pub fn read(folder: &str, sources: &'a [Source]) -> Self {
        let mut this = Self::default();
        let mut unread = vec![Path::new()];
        while let Some(module) = unread.pop() {
            let files = match module.join("/").as_str() {
                "" => ["lib.rs", "main.rs"].map(|file| format!("{folder}/{file}")),
                inner => [".rs", "/mod.rs"].map(|end| format!("{folder}/{inner}{end}")),
            };
            for source in sources.iter().filter(|source| files.contains(&source.path)) {
                let mut reader = Reader { source, tokens: tokens(source), at: 0, unread: &mut unread };
                reader.module(&module, &mut this);
            }
        }
        this
    }

    /// Every use of a module, in the order of the modules and of their code.
    pub fn uses(&self) -> Vec<Use<'a>> {
        let mut uses = Vec::new();
        for (user, module) in &self.modules {
            for &(ref path, source, offset) in &module.paths {
                let mut search = Search { within: self, visited: BTreeSet::new(), open: Vec::new() };
                search.path(user, path);
                let of = |used| Use { user: user.clone(), used, written: path.join("::"), source, offset };
                uses.extend(search.visited.into_iter().map(of));
            }
        }
        uses
    }
}

/// The resolution of one path.
struct Search<'c, 'a> {
    within: &'c Crate<'a>,
    /// The modules that the path has led through.
    visited: BTreeSet<Path<'a>>,
    /// The names that are being looked up. Globs may lead back to them.
    open: Vec<(Path<'a>, &'a str)>,
}

impl<'a> Search<'_, 'a> {
    /// Resolves a path in the code of `user`. Returns nothing if it is not of this crate.
    fn path(&mut self, user: &Path<'a>, path: &[&'a str]) -> Option<Meaning<'a>> {
        let mut module = user.clone();
        for (index, name) in path.iter().enumerate() {
            match *name {
                "crate" => module.clear(),
                "super" => drop(module.pop()),
                "self" | "*" => {}
                name => match self.name(user, &module, name) {
                    Some(Meaning::Module(inner)) => module = inner,
                    None if index == 0 => return None,
                    // Macros define items, too.
                    Some(Meaning::Item) | None => return Some(Meaning::Item),
                },
            }
            self.visited.insert(module.clone());
        }
        Some(Meaning::Module(module))
    }

    /// Looks a name up in `module`, as the code of `user` sees it.
    fn name(&mut self, user: &Path<'a>, module: &Path<'a>, name: &'a str) -> Option<Meaning<'a>> {
        let child = [module, &[name][..]].concat();
        if self.within.modules.contains_key(&child) {
            return Some(Meaning::Module(child));
        }
        if self.open.iter().any(|open| open.1 == name && open.0 == *module) {
            return None;
        }
        self.open.push((module.clone(), name));
        let meaning = self.item_or_import(user, module, name);
        self.open.pop();
        meaning
    }

    fn item_or_import(&mut self, user: &Path<'a>, module: &Path<'a>, name: &'a str) -> Option<Meaning<'a>> {
        let Module { items, imports, .. } = self.within.modules.get(module)?;
        let visible = || imports.iter().filter(|import| import.is_public || user.starts_with(module));
        if let Some(import) = visible().find(|import| import.name == name) {
            return self.path(module, &import.path).or(Some(Meaning::Item));
        }
        if items.contains(name) {
            self.visited.insert(module.clone());
            return Some(Meaning::Item);
        }
        // While the first name of a glob's own path is looked up, that glob cannot supply it.
        visible().filter(|import| import.name == "*" && import.path[0] != name).find_map(|glob| {
            let before = self.visited.clone();
            let meaning = match self.path(module, &glob.path) {
                Some(Meaning::Module(other)) => self.name(module, &other, name),
                _ => None,
            };
            if meaning.is_none() {
                self.visited = before;
            }
            meaning
        })
    }
}

/// Reads the tokens of a file.
struct Reader<'r, 'a> {
    source: &'a Source,
    tokens: Vec<(usize, &'a str)>,
    at: usize,
    /// The modules that have been declared and have files of their own.
    unread: &'r mut Vec<Path<'a>>,
}

impl<'a> Reader<'_, 'a> {
    /// Reads to the end of the file, or to the brace that closes an inline module.
    fn module(&mut self, path: &Path<'a>, all: &mut Crate<'a>) {
        let mut module = all.modules.remove(path).unwrap_or_default();
        let (mut depth, mut is_public, mut exported) = (0, false, Vec::new());
        while let Some(&(offset, token)) = self.tokens.get(self.at) {
            let previous = self.at.checked_sub(1).map_or("", |before| self.tokens[before].1);
            self.at += 1;
            match token {
                "}" if depth == 0 => break,
                "{" => (depth, is_public) = (depth + 1, false),
                "}" => (depth, is_public) = (depth - 1, false),
                ";" => is_public = false,
                "pub" => is_public = true,
                "use" => self.import(Path::new(), is_public, &mut module),
                "mod" => {
                    let child = [path, &[self.next()][..]].concat();
                    if self.next() == "{" {
                        self.module(&child, all)
                    } else {
                        self.unread.push(child)
                    }
                    is_public = false;
                }
                "macro_rules" if self.skip("!") => {
                    exported.push(self.peek());
                    module.items.insert(self.next());
                }
                "static" if previous == "'" => {}
                // The functions and types in a block belong to a type or a function.
                _ if ITEMS.contains(&token) && (depth == 0 || ITEMS[..3].contains(&token)) => {
                    module.items.insert(self.peek());
                }
                _ if is_word(token) && previous != "." && previous != "::" => {
                    let mut names = vec![token];
                    while self.skip("::") && is_word(self.peek()) {
                        names.push(self.next());
                    }
                    // A lower-case word on its own is a variable or a field, unless it is called.
                    let is_called = self.peek() == "(" && previous != "fn";
                    if names.len() > 1 || token.starts_with(char::is_uppercase) || is_called {
                        module.paths.push((names, self.source, offset));
                    }
                }
                _ => {}
            }
        }
        all.modules.insert(path.clone(), module);
        // Such macros are items of the crate's root.
        for name in exported.into_iter().filter(|_| self.source.code.contains("#[macro_export]")) {
            let import = Import { name, path: [&["crate"], &path[..], &[name]].concat(), is_public: true };
            all.modules.entry(Path::new()).or_default().imports.push(import);
        }
    }

    /// Reads what follows `use`, or a part of it that follows the names in `path`.
    fn import(&mut self, mut path: Path<'a>, is_public: bool, module: &mut Module<'a>) {
        if self.skip("{") {
            while !self.skip("}") && self.at < self.tokens.len() {
                self.import(path.clone(), is_public, module);
                self.skip(",");
            }
            return;
        }
        let offset = self.tokens.get(self.at).map_or(0, |(offset, _)| *offset);
        let last = self.next();
        let name = if last == "self" { path.last().copied().unwrap_or(last) } else { last };
        path.push(last);
        if self.skip("::") {
            return self.import(path, is_public, module);
        }
        let name = if self.skip("as") { self.next() } else { name };
        // This only keeps an old path. The name is deprecated, so the compiler reports any use.
        if is_public && path.contains(&"released") {
            return;
        }
        module.paths.push((path.clone(), self.source, offset));
        module.imports.push(Import { name, path, is_public });
    }

    fn peek(&self) -> &'a str {
        self.tokens.get(self.at).map_or("", |(_, token)| token)
    }

    fn next(&mut self) -> &'a str {
        let token = self.peek();
        self.at += 1;
        token
    }

    fn skip(&mut self, token: &str) -> bool {
        let is_there = self.peek() == token;
        self.at += usize::from(is_there);
        is_there
    }
}

/// The words and the punctuation of a file outside its tests, with their offsets. Of the operators
/// with two characters, only `::` and `..` are one token.
fn tokens(source: &Source) -> Vec<(usize, &str)> {
    let is_part = |character: char| character.is_alphanumeric() || character == '_';
    let (mut tokens, mut at) = (Vec::new(), 0);
    while let Some(first) = source.code[at..].chars().next() {
        let rest = &source.code[at..];
        let length = match first {
            _ if is_part(first) => rest.find(|character| !is_part(character)).unwrap_or(rest.len()),
            _ if rest.starts_with("::") || rest.starts_with("..") => 2,
            _ => first.len_utf8(),
        };
        if !first.is_whitespace() && !source.is_test(at) {
            tokens.push((at, &rest[..length]));
        }
        at += length;
    }
    tokens
}

fn is_word(token: &str) -> bool {
    token.starts_with(|first: char| first.is_alphabetic() || first == '_')
}
