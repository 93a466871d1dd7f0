//! The tasks that run beside the node for as long as its member does.

pub mod admission;
pub mod compactor;
pub mod history;
pub mod leader_log;
pub mod maintenance;
pub mod members;
pub mod moving;
pub mod recovery;
pub mod store_format;
pub mod survey;
pub mod votes;
