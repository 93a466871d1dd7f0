//! The pictures and sentences of the mechanisms, by family. The web pages draw a run with its
//! machine's pictures, and tell its steps with the sentences. `docs/teach/pictures.md` explains
//! both.

pub(crate) mod clocks;
pub(crate) mod commit;
pub(crate) mod consensus;
pub(crate) mod failure;
pub(crate) mod mutex;
pub(crate) mod replication;
pub(crate) mod routing;
pub(crate) mod services;
