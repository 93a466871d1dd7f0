//! Deprecated items are kept for the users of released versions, and the project itself uses none.
//! So the compiler's warning is silenced only where a crate keeps them: in its module `released`,
//! on a `pub use` from that module, and in that module's test. A field or a trait's method cannot
//! move there, so the code that keeps one working has an `#[expect]` with the reason.

use crate::source::{Finding, Source};

/// Finds the attributes that silence the lint `deprecated` anywhere else.
pub fn silenced_warnings(source: &Source) -> Vec<Finding> {
    let code = &source.code;
    let is_in_released = source.path.split('/').any(|part| ["released", "released.rs"].contains(&part));
    let silences = |at: &usize| {
        let before = &code[..*at];
        let list = before.rfind(['(', ')']).filter(|open| before[*open..].starts_with('('));
        list.is_some_and(|open| before[..open].ends_with("allow") || before[..open].ends_with("![expect"))
    };
    let advice = "use the successor, or move this to the crate's module `released`";
    let silenced = source.words("deprecated").filter(silences);
    silenced
        .filter(|at| !is_in_released && !is_on_reexport(&code[*at..]))
        .map(|at| source.finding(at, advice))
        .collect()
}

/// Whether the item after this rest of an attribute is a `pub use` from `released`.
fn is_on_reexport(rest: &str) -> bool {
    let statement = rest.split(';').next().unwrap_or_default();
    let item = statement.rsplit(']').next().unwrap_or_default().trim_start();
    item.strip_prefix("pub use ").is_some_and(|path| path.split("::").any(|name| name == "released"))
}

#[test]
fn a_silenced_warning_is_found_outside_the_released_items() {
    let function = "#[allow(deprecated)]\nfn f() {}";
    for (path, text, expected) in [
        ("src/a.rs", function, 1),
        ("tests/it/a.rs", "#![allow(unused, deprecated)]", 1),
        ("src/a.rs", "#[expect(deprecated, reason = \"old\")]\nlet a = b;", 0),
        ("src/a.rs", "#![expect(deprecated)]", 1),
        ("src/lib.rs", "#[allow(deprecated)]\npub use other::Old;", 1),
        ("src/lib.rs", "#[allow(deprecated)]\nuse crate::released::Old;", 1),
        ("src/lib.rs", "#[allow(deprecated)]\n#[doc(hidden)]\npub use crate::released::{Old, Older};", 0),
        ("src/a.rs", "#[allow(unused)]\n#[deprecated(note = \"old\")]\npub fn f() {}", 0),
        ("src/released.rs", function, 0),
        ("src/released/a.rs", function, 0),
        ("tests/it/released/mod.rs", function, 0),
    ] {
        let found = silenced_warnings(&Source::new(&format!("lib/x/{path}"), text));
        assert_eq!(found.len(), expected, "{path}: {text}");
    }
}
