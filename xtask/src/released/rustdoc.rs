//! Rustdoc's JSON of a crate, completed with the items that it re-exports from other crates of the
//! workspace.
//!
//! Rustdoc only names such items, and `cargo semver-checks` does not follow the names. An item that
//! has moved to another crate would seem to be missing, and a change inside it would go unseen. So
//! the documents of all crates get one numbering of items, and a crate's document takes in those
//! of the crates that it re-exports from. It then describes the crate as its users see it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

/// The members of the format whose numbers are ids of items.
const IDS: &[&str] =
    &["root", "id", "parent", "items", "fields", "tuple", "variants", "impls", "implementations"];
/// The numbers of a crate's items differ in this many low bits.
const ITEM_BITS: u32 = 24;

/// The documents of a workspace. An item has the same id in all of them.
pub struct Documents {
    names: Vec<String>,
    documents: Vec<Value>,
}

/// An item, with one of the paths by which users can import it.
pub struct Export<'a> {
    pub path: String,
    pub item: &'a Value,
    /// Whether the path passes through something that is `#[doc(hidden)]`.
    pub is_hidden: bool,
}

impl Documents {
    /// Takes the documents by the names of their crates.
    pub fn new(documents: BTreeMap<String, Value>) -> Self {
        let (names, mut documents): (Vec<_>, Vec<_>) = documents.into_iter().unzip();
        // Both the crate that defines an item and those that name it know its kind and its path.
        let key = |summary: &Value| format!("{} {}", summary["kind"], summary["path"]);
        let mut defined = BTreeMap::new();
        for (place, document) in (0..).zip(&documents) {
            let own = by_id(&document["paths"]).filter(|(_, summary)| is_own(summary));
            defined.extend(own.map(|(id, summary)| (key(summary), place << ITEM_BITS | id)));
        }
        for (place, document) in (0..).zip(&mut documents) {
            let foreign = by_id(&document["paths"]).filter(|(_, summary)| !is_own(summary));
            let elsewhere: BTreeMap<u64, u64> =
                foreign.filter_map(|(id, summary)| Some((id, *defined.get(&key(summary))?))).collect();
            let new_id = |id| elsewhere.get(&id).copied().unwrap_or(place << ITEM_BITS | id);
            renumber(document, false, &new_id);
            for table in ["index", "paths"] {
                document[table] = with_new_keys(document[table].take(), &new_id);
            }
        }
        Documents { names, documents }
    }

    /// The document of a package, with the crates that it re-exports from.
    pub fn completed(&self, package: &str) -> Option<Value> {
        let first = self.place(package)?;
        let mut completed = self.documents[first].clone();
        let sources = self.exports(package).into_iter().filter_map(|export| export.item["id"].as_u64());
        let others: BTreeSet<usize> = sources.map(place_of).filter(|place| *place != first).collect();
        for place in others {
            for table in ["index", "paths"] {
                // What a third crate defines may have been taken in already, and in full.
                for (id, entry) in
                    by_id(&self.documents[place][table]).filter(|(id, _)| place_of(*id) == place)
                {
                    completed[table][id.to_string()] = entry.clone();
                }
            }
        }
        Some(completed)
    }

    /// Everything that users can import from a package, as far as this workspace defines it.
    pub fn exports(&self, package: &str) -> Vec<Export<'_>> {
        let mut exports = Vec::new();
        if let Some(place) = self.place(package)
            && let Some(item) = self.item(&self.documents[place]["root"])
        {
            let root = Export { path: self.names[place].clone(), item, is_hidden: false };
            self.add_members(&root, &mut Vec::new(), &mut exports);
        }
        exports
    }

    /// The item with an id, if this workspace defines it.
    pub fn item(&self, id: &Value) -> Option<&Value> {
        let id = id.as_u64()?;
        self.documents.get(place_of(id))?["index"].get(id.to_string()).filter(|item| is_own(item))
    }

    /// `open` has the modules on the way here, to which a re-export may lead back.
    fn add_members<'a>(&'a self, module: &Export<'a>, open: &mut Vec<&'a Value>, all: &mut Vec<Export<'a>>) {
        if open.contains(&&module.item["id"]) {
            return;
        }
        open.push(&module.item["id"]);
        let members = list(&module.item["inner"]["module"]["items"]).filter_map(|id| self.item(id));
        for member in members.filter(|member| member["visibility"] == "public") {
            let import = &member["inner"]["use"];
            let Some(item) = (if import.is_null() { Some(member) } else { self.item(&import["id"]) }) else {
                continue;
            };
            let path = match import["name"].as_str().or(member["name"].as_str()) {
                Some(name) if import["is_glob"] != true => format!("{}::{name}", module.path),
                _ => module.path.clone(),
            };
            let export =
                Export { path, item, is_hidden: module.is_hidden || is_hidden(member) || is_hidden(item) };
            self.add_members(&export, open, all);
            all.push(export);
        }
        open.pop();
    }

    fn place(&self, package: &str) -> Option<usize> {
        self.names.iter().position(|name| *name == package.replace('-', "_"))
    }
}

/// The elements of a list; none if the value is something else.
pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn by_id(table: &Value) -> impl Iterator<Item = (u64, &Value)> {
    table.as_object().into_iter().flatten().filter_map(|(id, entry)| Some((id.parse().ok()?, entry)))
}

/// The place of the document that defines an item.
fn place_of(id: u64) -> usize {
    (id >> ITEM_BITS) as usize
}

fn is_own(entry: &Value) -> bool {
    entry["crate_id"] == 0
}

fn is_hidden(item: &Value) -> bool {
    list(&item["attrs"]).any(|attribute| attribute["other"] == "#[doc(hidden)]")
}

fn renumber(value: &mut Value, is_id: bool, new_id: &dyn Fn(u64) -> u64) {
    match value {
        Value::Number(number) if is_id => *value = number.as_u64().map(new_id).into(),
        Value::Array(elements) => elements.iter_mut().for_each(|element| renumber(element, is_id, new_id)),
        Value::Object(members) => {
            for (name, member) in members {
                match name.as_str() {
                    // The links in the documentation are no part of the API.
                    "links" => *member = Map::new().into(),
                    name => renumber(member, IDS.contains(&name), new_id),
                }
            }
        }
        _ => {}
    }
}

fn with_new_keys(table: Value, new_id: &dyn Fn(u64) -> u64) -> Value {
    let Value::Object(entries) = table else { return table };
    entries
        .into_iter()
        .filter_map(|(id, entry)| Some((new_id(id.parse().ok()?).to_string(), entry)))
        .collect()
}

#[cfg(test)]
pub mod tests {
    use serde_json::json;

    use super::*;

    /// The document of a crate with these items in its root, and these items of other crates. Their
    /// ids count from 1 and from 100.
    pub fn document(name: &str, items: &[(&str, Value)], foreign: &[(&str, [&str; 2])]) -> (String, Value) {
        let root = (name, json!({"module": {"items": Vec::from_iter(1..=items.len())}}));
        let mut document = json!({"root": 0, "index": {}, "paths": {}});
        for (id, (item, inner)) in [root].iter().chain(items).enumerate() {
            let kind = inner.as_object().and_then(|inner| inner.keys().next());
            document["paths"][id.to_string()] = json!({"crate_id": 0, "kind": kind, "path": [name, item]});
            document["index"][id.to_string()] =
                json!({"id": id, "crate_id": 0, "name": item, "visibility": "public", "inner": inner});
        }
        for (id, (kind, path)) in (100..).zip(foreign) {
            document["paths"][id.to_string()] = json!({"crate_id": 1, "kind": kind, "path": path});
        }
        (name.to_owned(), document)
    }

    #[test]
    fn a_document_takes_in_the_items_that_its_crate_re_exports() {
        let documents = Documents::new(BTreeMap::from([
            document("new", &[("Moved", json!({"enum": {"variants": [7]}}))], &[]),
            document(
                "old",
                &[("", json!({"use": {"name": "Kept", "id": 100}}))],
                &[("enum", ["new", "Moved"])],
            ),
            document("other", &[("Unrelated", json!({"enum": {}}))], &[]),
        ]));
        assert_eq!(
            Vec::from_iter(documents.exports("old").into_iter().map(|export| export.path)),
            ["old::Kept"]
        );
        let completed = documents.completed("old").unwrap();
        let item = |id: &Value| &completed["index"][id.to_string()];
        let import = item(&item(&completed["root"])["inner"]["module"]["items"][0]);
        assert_eq!(item(&import["inner"]["use"]["id"])["name"], "Moved");
        assert!(!completed.to_string().contains("Unrelated"));
    }
}
