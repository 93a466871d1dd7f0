//! Finds the public types that are not released yet, and could never grow once they are.
//!
//! Users may match all variants of an enum, and build a struct whose fields are all public. After a
//! release, a new variant or field would break them, unless the type is `#[non_exhaustive]`. A type
//! that has only moved is not new: a released path still leads to it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::rustdoc::{Documents, list};

/// The code that is generated from protocol files cannot have the attribute.
const GENERATED: &str = "/generated/";

/// The new types of these packages that lack the attribute, each with a path and its file.
pub fn exhaustive(released: &Documents, today: &Documents, packages: &[String]) -> Vec<String> {
    let old_paths: BTreeSet<String> =
        packages.iter().flat_map(|package| released.exports(package)).map(|export| export.path).collect();
    let (old, new): (Vec<_>, Vec<_>) = packages
        .iter()
        .flat_map(|package| today.exports(package))
        .partition(|export| old_paths.contains(&export.path));
    // A type that was renamed keeps its released name as an alias.
    let old: BTreeSet<u64> = old
        .iter()
        .flat_map(|old| [&old.item["id"], &old.item["inner"]["type_alias"]["type"]["resolved_path"]["id"]])
        .filter_map(Value::as_u64)
        .collect();
    let mut found = BTreeMap::new();
    for export in new.iter().filter(|export| !export.is_hidden && is_exhaustive(export.item, today)) {
        let file = export.item["span"]["filename"].as_str().unwrap_or_default();
        if let Some(id) =
            export.item["id"].as_u64().filter(|id| !old.contains(id) && !file.contains(GENERATED))
        {
            found.entry(id).or_insert_with(|| format!("{} in {file}", export.path));
        }
    }
    found.into_values().collect()
}

fn is_exhaustive(item: &Value, documents: &Documents) -> bool {
    let kind = &item["inner"]["struct"]["kind"];
    let fields: Vec<_> = list(&kind["plain"]["fields"]).chain(list(&kind["tuple"])).collect();
    let is_public = |id: &&Value| documents.item(id).is_some_and(|field| field["visibility"] == "public");
    let is_open = !item["inner"]["enum"].is_null() || !fields.is_empty() && fields.iter().all(is_public);
    is_open && !list(&item["attrs"]).any(|attribute| attribute == "non_exhaustive")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::rustdoc::tests::document;
    use super::*;

    #[test]
    fn only_new_types_that_cannot_grow_are_found() {
        let (an_enum, a_field) = (json!({"enum": {}}), json!({"struct_field": {}}));
        let with_fields = |ids: &[u64]| json!({"struct": {"kind": {"plain": {"fields": ids}}}});
        let released = Documents::new(BTreeMap::from([document("old", &[("Moved", an_enum.clone())], &[])]));
        let items = [
            ("Moved", an_enum.clone()),
            ("Closed", an_enum.clone()),
            ("Marked", an_enum),
            ("public", a_field.clone()),
            ("private", a_field),
            ("Record", with_fields(&[4])),
            ("Opaque", with_fields(&[4, 5])),
        ];
        let (name, mut new) = document("new", &items, &[]);
        new["index"]["3"]["attrs"] = json!(["non_exhaustive"]);
        new["index"]["5"]["visibility"] = json!("default");
        let old = document(
            "old",
            &[("", json!({"use": {"name": "Moved", "id": 100}}))],
            &[("enum", ["new", "Moved"])],
        );
        let today = Documents::new(BTreeMap::from([(name, new), old]));
        let found = exhaustive(&released, &today, &["new".into(), "old".into()]);
        assert_eq!(found, ["new::Closed in ", "new::Record in "]);
    }
}
