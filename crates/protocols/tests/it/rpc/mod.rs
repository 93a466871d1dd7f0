//! Call semantics: golden scripts.

mod scripts;
