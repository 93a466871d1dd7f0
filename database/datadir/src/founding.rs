//! Whether the [votes](synod_database::votes) of the *founders*, the first members of a cluster,
//! are to be limited to five.
//!
//! All founders vote at first. Their maintenance proposes the limit later. But a cluster that an
//! older program has founded keeps all its votes, so a file in the data directory says that this
//! program was there from the beginning.

use synod_database::node::Write;
use synod_database::{ListedMember, VOTERS_MAX};
use synod_machine::NodeId;

use crate::checked_file;
use crate::config::{MemberConfig, StartError, directory_error};
use crate::membership::Membership;

const MARK: &str = "five-votes";

/// Marks the directory, if this is the first start of one of more than five founders.
pub fn note_founding(config: &MemberConfig, known: &Membership, saved: &[Write]) -> Result<(), StartError> {
    let has_started = saved.iter().any(|write| matches!(write, Write::Boot { .. }));
    if has_started || known.index > 0 || known.founders.len() <= VOTERS_MAX {
        return Ok(());
    }
    let path = config.data_dir.join("member").join(MARK);
    checked_file::create(&path, std::io::empty()).map_err(directory_error(&path))
}

/// The founders in the order of their names, which is the order in which they keep their votes.
/// Empty unless this program has founded their cluster with more than five.
pub fn founders_to_limit(config: &MemberConfig) -> Vec<(NodeId, ListedMember)> {
    if !config.data_dir.join("member").join(MARK).exists() {
        return Vec::new();
    }
    let mut founders = Vec::from_iter(config.listed());
    founders.sort_by_cached_key(|(id, _)| config.name_of(id.0));
    founders
}
