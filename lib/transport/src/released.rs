//! The former names of public items, which released programs may use.

#![allow(missing_docs, reason = "each item is documented under its new name")]

#[deprecated(note = "renamed to Reloadable")]
pub type Renewed<T> = crate::Reloadable<T>;
