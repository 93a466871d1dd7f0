//! Sibling modules must not use each other in a circle.
//!
//! A module uses whatever its code or that of its descendants names. A name that comes through a
//! re-export also counts for the module that defines it. A parent and its own children make no
//! circle. Test code does not count, and neither does a `pub use` from the module `released`.

use std::collections::{BTreeMap, BTreeSet};

use crate::modules::{Crate, Path, Use};
use crate::source::{Finding, Source};

/// For each pair of siblings, the first place where one uses the other.
type Arrows<'a> = BTreeMap<(Path<'a>, Path<'a>), Use<'a>>;

/// Finds the circles in all crates. Circles that share a module are one finding.
pub fn circles(sources: &[Source]) -> Vec<Finding> {
    let roots = sources.iter().filter_map(|source| {
        let (folder, file) = source.path.rsplit_once('/')?;
        (folder.ends_with("/src") && ["lib.rs", "main.rs"].contains(&file)).then_some(folder)
    });
    let folders: BTreeSet<&str> = roots.collect();
    folders.into_iter().flat_map(|folder| in_crate(&arrows(&Crate::read(folder, sources)))).collect()
}

fn arrows<'a>(modules: &Crate<'a>) -> Arrows<'a> {
    let mut arrows = Arrows::new();
    for place in modules.uses() {
        // If the paths never part, one module contains the other.
        if let Some(depth) = place.user.iter().zip(&place.used).position(|(user, used)| user != used) {
            arrows.entry((place.user[..=depth].to_vec(), place.used[..=depth].to_vec())).or_insert(place);
        }
    }
    arrows
}

fn in_crate(arrows: &Arrows) -> Vec<Finding> {
    let users: BTreeSet<&Path> = arrows.keys().map(|(user, _)| user).collect();
    let reach: BTreeMap<_, _> = users.into_iter().map(|user| (user, reachable(arrows, user))).collect();
    let reaches = |from: &Path, to: &Path| reach.get(from).is_some_and(|reached| reached.contains(to));
    let circles: BTreeSet<Vec<&Path>> = reach
        .iter()
        .filter(|(module, _)| reaches(module, module))
        .map(|(module, reached)| reached.iter().copied().filter(|other| reaches(other, module)).collect())
        .collect();
    circles.iter().map(|circle| finding(circle, arrows)).collect()
}

fn reachable<'r, 'a>(arrows: &'r Arrows<'a>, start: &'r Path<'a>) -> BTreeSet<&'r Path<'a>> {
    let (mut reached, mut next) = (BTreeSet::new(), vec![start]);
    while let Some(module) = next.pop() {
        let used = arrows.keys().filter(|(user, _)| user == module).map(|(_, used)| used);
        next.extend(used.filter(|used| reached.insert(*used)));
    }
    reached
}

fn finding(circle: &[&Path], arrows: &Arrows) -> Finding {
    let name = |module: &Path| module[module.len() - 1].to_owned();
    let inside: Vec<_> =
        arrows.iter().filter(|((user, used), _)| circle.contains(&user) && circle.contains(&used)).collect();
    let names: Vec<String> = circle.iter().map(|module| name(module)).collect();
    let mut advice = format!("a circle of modules ({}): move what they share below them", names.join(", "));
    for ((user, used), Use { written, source, offset, .. }) in &inside {
        advice +=
            &format!("\n    {} -> {}: {written} at {}", name(user), name(used), source.location(*offset));
    }
    let (_, first) = inside[0];
    first.source.finding(first.offset, advice)
}

/// The circles of a crate with these files.
fn of(files: &[(&str, &str)]) -> Vec<Finding> {
    let source = |(path, text): &(&str, &str)| Source::new(&format!("lib/x/src/{path}"), text);
    circles(&files.iter().map(source).collect::<Vec<_>>())
}

#[test]
fn a_circle_is_named_with_an_import_for_each_arrow() {
    let found = of(&[
        ("lib.rs", "mod a; mod b; mod c; mod d;"),
        ("a.rs", "use crate::{d::D, b::B};"),
        ("b.rs", "\nfn f() { super::c::g() }"),
        ("c/mod.rs", "mod inner;"),
        ("c/inner.rs", "use crate::a::{self as other};"),
        ("d.rs", "pub struct D;"),
    ]);
    let advice = "a circle of modules (a, b, c): move what they share below them
    a -> b: crate::b::B at lib/x/src/a.rs:1
    b -> c: super::c::g at lib/x/src/b.rs:2
    c -> a: crate::a::self at lib/x/src/c/inner.rs:1";
    assert_eq!(found, [Finding { location: "lib/x/src/a.rs:1".into(), advice: advice.into() }]);
}

#[test]
fn a_name_counts_for_the_module_that_defines_it() {
    let b = "use super::a::A; pub struct B; pub fn make() {} #[macro_export] macro_rules! list { () => {} }";
    for (parent, a, expected) in [
        ("pub use b::B;", "use super::B;", 1),
        ("use self::b::B as C;", "fn f(_: crate::p::C) {}", 1),
        ("pub use b::*;", "use super::B;", 1),
        ("pub use b::*;", "use super::*; fn f(_: &'static B) {}", 1),
        ("pub use b::make;", "use super::*; fn f() { make() }", 1),
        ("pub use b::make;", "use super::*; fn f(make: A) { make.make() }", 0),
        ("pub use b::*; pub struct B;", "use super::B;", 0),
        ("pub use b::B;", "use other::B;", 0),
        ("pub use b::*;", "use super::*; fn f(_: Vec<u8>) {}", 0),
        ("", "use crate::list;", 1),
    ] {
        let parent = format!("mod a; mod b; {parent}");
        let found = of(&[("lib.rs", "mod p;"), ("p.rs", &parent), ("p/a.rs", a), ("p/b.rs", b)]);
        assert_eq!(found.len(), expected, "{parent} {a}");
    }
}

#[test]
fn a_released_item_at_its_old_path_makes_no_circle() {
    for (a, expected) in [
        ("pub use crate::released::Old;", 0),
        ("pub use crate::released::Old; enum E { Old(u8) }", 0),
        ("use crate::released::Old;", 1),
    ] {
        let released = ("released.rs", "use crate::a::New; pub struct Old;");
        assert_eq!(of(&[("lib.rs", "mod a; mod released;"), ("a.rs", a), released]).len(), expected, "{a}");
    }
}

#[test]
fn inline_modules_are_modules() {
    assert_eq!(of(&[("main.rs", "mod a { use crate::b::B; } mod b { use crate::a::A; }")]).len(), 1);
}

#[test]
fn a_parent_and_its_children_make_no_circle() {
    let parent = "mod a; mod b; use a::A; use b::B; pub struct Parent;";
    assert_eq!(
        of(&[("lib.rs", parent), ("a.rs", "use crate::{B, Parent};"), ("b.rs", "use super::Parent;")]),
        []
    );
}

#[test]
fn tests_and_comments_make_no_circle() {
    let found = of(&[
        ("lib.rs", "mod a; mod b; #[cfg(test)] mod fake;"),
        ("a.rs", "use crate::b::B; use crate::fake::F;"),
        ("b.rs", "/// [`crate::a::A`]\n#[cfg(test)] mod tests { use crate::a::A; }"),
        ("fake.rs", "use crate::a::A;"),
    ]);
    assert_eq!(found, []);
}
