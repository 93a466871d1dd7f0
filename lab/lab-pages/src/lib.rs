//! The laboratory behind the pages: its catalogue, its hunts, and the simulator of the Run page.
//!
//! This crate also compiles to WebAssembly, so it takes clocks and threads only from `synod_web`.
//! It only serves the program `synod` and the static site, and offers no API.

mod bounded;
mod catalogue;
#[cfg(test)]
mod course_tests;
pub mod exploration;
mod hunts;
#[cfg(test)]
mod picture_tests;
mod simulator;
mod studies;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use synod_web::{Section, Site};

pub use simulator::check;

/// Adds the Laboratory page to a site, and lets its Run page simulate, branch and export.
pub fn mount(site: Site) -> Site {
    site.section(Section::Laboratory)
        .simulator(Arc::new(simulator::Laboratory::default()))
        .routes(&["laboratory"], Arc::new(catalogue::Catalogue))
        .routes(&["studies"], Arc::new(studies::Studies::default()))
        .routes(&["hunts"], Arc::new(hunts::Hunts::default()))
}
