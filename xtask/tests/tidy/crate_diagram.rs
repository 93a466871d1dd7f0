//! The diagram of crates in ARCHITECTURE.md, generated from the manifests.
//!
//! It shows what the crates depend on. `boundaries.rs` says what they may depend on.

use std::collections::{BTreeMap, BTreeSet};

use crate::boundaries::ours;
use crate::generated::fill;
use crate::source::Source;

/// Each crate, with the crates that it depends on when it ships.
type Graph = BTreeMap<String, BTreeSet<String>>;

pub fn page(page: &str, sources: &[Source]) -> Result<String, String> {
    let mut graph = Graph::new();
    for source in sources {
        if let ["crates", name, "Cargo.toml"] = source.path.split('/').collect::<Vec<_>>()[..] {
            let manifest = source.text.parse().map_err(|error| format!("{}: {error}", source.path))?;
            graph.insert(name.to_owned(), ours(&manifest));
        }
    }
    if let Some(name) = graph.values().flatten().find(|name| !graph.contains_key(*name)) {
        return Err(format!("expected the package synod-{name} in crates/{name}"));
    }
    if !page.contains("<!-- generated: crates -->") {
        return Err("expected a generated region `crates`".to_owned());
    }
    fill(page, |_| format!("```text\n{}```\n", diagram(&graph)))
}

/// A line for each crate, from the top layer down, without the arrows that follow from others.
fn diagram(graph: &Graph) -> String {
    let mut layers: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
    for name in graph.keys() {
        layers.entry(layer(graph, name)).or_default().push(name);
    }
    let width = graph.keys().map(String::len).max().unwrap_or_default();
    let line = |name: &&str| {
        let is_implied = |used: &str| graph[*name].iter().any(|other| reaches(graph, other, used));
        let direct: Vec<&str> =
            graph[*name].iter().map(String::as_str).filter(|used| !is_implied(used)).collect();
        format!("{name:width$} -> {}", direct.join(", "))
    };
    let text = |(layer, names): (&usize, &Vec<&str>)| match layer {
        0 => format!("{layer}  {}\n", names.join(", ")),
        _ => format!("{layer}  {}\n", names.iter().map(line).collect::<Vec<_>>().join("\n   ")),
    };
    layers.iter().rev().map(text).collect()
}

/// The length of the longest chain of dependencies from a crate.
fn layer(graph: &Graph, name: &str) -> usize {
    graph[name].iter().map(|used| 1 + layer(graph, used)).max().unwrap_or(0)
}

fn reaches(graph: &Graph, from: &str, to: &str) -> bool {
    graph[from].iter().any(|used| used == to || reaches(graph, used, to))
}

#[test]
fn crates_stand_above_what_they_use() {
    let manifest = |name: &str, text: &str| Source::new(&format!("crates/{name}/Cargo.toml"), text);
    let sources = [
        manifest("app", "[dependencies]\nsynod-mid = '1'\nsynod-low = '1'\nsynod-side = '1'\nserde = '1'"),
        manifest("mid", "[dependencies]\nsynod-low = '1'\n[dev-dependencies]\nsynod-side = '1'"),
        manifest("tool", "[dependencies]\nsynod-side = '1'"),
        manifest("low", ""),
        manifest("side", ""),
    ];
    let text = page("<!-- generated: crates -->\n<!-- end -->", &sources).unwrap();
    assert!(
        text.contains("\n2  app  -> mid, side\n1  mid  -> low\n   tool -> side\n0  low, side\n"),
        "{text}"
    );
    assert!(page("no diagram", &sources).is_err());
}
