//! The web pages of Synod and the HTTP server for them.
//!
//! The pages are plain ES modules in `pages/`, embedded in the program. This crate knows neither
//! the database nor the laboratory. A program builds a [`Site`], mounts [`Routes`] for the parts
//! that it has, and calls [`serve`].
//!
//! The Run page shows traces (`docs/build/trace.md`), whether they come from a [`Simulator`], from
//! a file or from a recording of real members. [`Runs`] keeps them, and an index answers questions
//! about them, so that the browser holds only the visible part.
//!
//! ```
//! use synod_web::{Site, Source};
//!
//! let trace = r#"{"synod_trace":1,"machine":"counter","nodes":[1]}
//! {"e":0,"t":0,"n":1,"in":{"k":"start","saved":0},"out":[]}
//! {"end":1,"fingerprint":"a2f5829448c7e0a6"}"#;
//! let site = Site::new();
//! site.runs().publish("mine", Source::Trace, trace.to_owned(), false)?;
//! // `serve(listener, site, Options::default())` shows it at `/lab/run#r=mine`.
//! # Ok::<(), synod_web::Error>(())
//! ```
//!
//! Compiled to WebAssembly, the crate has neither the server nor the pages. Its module `worker`
//! then answers the requests of a page within the browser.

#[cfg(not(target_family = "wasm"))]
mod assets;
mod exchange;
#[cfg(not(target_family = "wasm"))]
mod guard;
mod recipe;
mod run;
#[cfg(not(target_family = "wasm"))]
mod serve;
mod site;
#[cfg(not(target_family = "wasm"))]
mod threads;
#[cfg(target_family = "wasm")]
pub mod worker;

pub use exchange::{Admission, Answer, Error, File, Reply, Request, Routes};
pub use http::Method;
pub use recipe::{Recipe, Simulator};
pub use run::store::{Runs, Source};
#[cfg(not(target_family = "wasm"))]
pub use serve::{Options, serve};
pub use site::{Section, Site};
#[cfg(not(target_family = "wasm"))]
pub use threads::{Reports, Stopwatch, blocking};
#[cfg(target_family = "wasm")]
pub use worker::{Reports, Stopwatch, blocking};
