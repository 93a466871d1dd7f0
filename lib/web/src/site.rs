//! A [`Site`]: the pages and routes that one server offers.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::{Error, Request, Routes, Runs, Simulator};

/// An entry of the menu.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    /// `/cluster`, with a page for each member.
    Cluster,
    /// `/keys`.
    Keys,
    /// `/lab`, with the lessons.
    Laboratory,
    /// `/check`.
    Check,
}

impl Section {
    /// The first segment of the section's path.
    fn name(self) -> &'static str {
        match self {
            Section::Cluster => "cluster",
            Section::Keys => "keys",
            Section::Laboratory => "lab",
            Section::Check => "check",
        }
    }
}

/// The pages and routes of a server. Every site has the Run page.
pub struct Site {
    sections: Vec<Section>,
    flags: Vec<&'static str>,
    routes: Vec<(&'static [&'static str], Arc<dyn Routes>)>,
    runs: Arc<Runs>,
}

impl Default for Site {
    fn default() -> Self {
        Site::new()
    }
}

impl Site {
    /// A site with only the Run page.
    pub fn new() -> Self {
        let runs = Arc::<Runs>::default();
        let site = Site { sections: Vec::new(), flags: Vec::new(), routes: Vec::new(), runs: runs.clone() };
        site.routes(&["runs", "compare"], runs)
    }

    /// Adds pages, and their entry in the menu.
    #[must_use]
    pub fn section(mut self, section: Section) -> Self {
        self.sections.push(section);
        self.sections.sort();
        self.sections.dedup();
        self
    }

    /// Adds a word to `/api/site`, from which the pages learn which controls to show.
    #[must_use]
    pub fn flag(mut self, flag: &'static str) -> Self {
        self.flags.push(flag);
        self
    }

    /// Mounts routes at `/api/NAME` for each name.
    ///
    /// # Panics
    /// If a name is taken.
    #[must_use]
    pub fn routes(mut self, names: &'static [&'static str], routes: Arc<dyn Routes>) -> Self {
        for name in names {
            assert!(self.routes_at(name).is_none(), "expected a free route, found /api/{name} taken");
        }
        self.routes.push((names, routes));
        self
    }

    /// Lets the Run page simulate, branch and export.
    #[must_use]
    pub fn simulator(self, simulator: Arc<dyn Simulator>) -> Self {
        self.runs.set_simulator(simulator);
        self
    }

    /// The runs that the Run page can show.
    pub fn runs(&self) -> Arc<Runs> {
        self.runs.clone()
    }

    /// The routes that answer a request.
    pub(crate) fn routes_for(&self, request: &Request) -> Result<Arc<dyn Routes>, Error> {
        request.path.first().and_then(|name| self.routes_at(name)).ok_or_else(|| request.unknown())
    }

    fn routes_at(&self, name: &str) -> Option<Arc<dyn Routes>> {
        self.routes.iter().find(|(names, _)| names.contains(&name)).map(|(_, routes)| routes.clone())
    }

    /// The answer of `/api/site`.
    pub(crate) fn describe(&self) -> Value {
        let sections: Vec<_> = self.sections.iter().map(|section| section.name()).collect();
        json!({ "sections": sections, "flags": self.flags, "version": env!("CARGO_PKG_VERSION") })
    }
}

#[cfg(not(target_family = "wasm"))]
impl Site {
    pub(crate) fn all_routes(&self) -> Vec<Arc<dyn Routes>> {
        self.routes.iter().map(|(_, routes)| routes.clone()).collect()
    }

    /// The path that `/` leads to.
    pub(crate) fn home(&self) -> String {
        format!("/{}", self.sections.first().map_or("lab/run", |section| section.name()))
    }

    /// The file of the page at a path, if this site has that page.
    pub(crate) fn page(&self, path: &str) -> Option<String> {
        let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        let (section, folder) = match segments[..] {
            ["lab", "run"] => (None, "run"),
            ["cluster"] => (Some(Section::Cluster), "cluster"),
            ["cluster", _] => (Some(Section::Cluster), "member"),
            ["load"] if self.flags.contains(&"load") => (None, "load"),
            ["login"] => (Some(Section::Cluster), "login"),
            ["keys"] => (Some(Section::Keys), "keys"),
            ["lab"] | ["lab", "learn" | "measure"] => (Some(Section::Laboratory), "laboratory"),
            ["check"] => (Some(Section::Check), "check"),
            _ => return None,
        };
        section.is_none_or(|section| self.sections.contains(&section)).then(|| format!("{folder}/index.html"))
    }
}
