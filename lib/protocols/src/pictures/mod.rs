//! The pictures and sentences of the mechanisms, by family. `docs/teach/pictures.md` explains both.

pub(crate) mod clocks;
pub(crate) mod commit;
pub(crate) mod consensus;
pub(crate) mod failure;
pub(crate) mod mutex;
pub(crate) mod replication;
pub(crate) mod routing;
pub(crate) mod services;
