//! The first members of a group that can change. Its log has only the changes, so another list at a
//! later start would give the node other majorities. Such a list is not refused, because it is
//! natural to name the present members after a change.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::Path;

use synod_machine::{FromText, NodeId};

const FILE: &str = "members";
const OPTION: &str = "members=";

pub(super) struct FirstMembers {
    /// The saved list, or else the given one.
    pub nodes: Vec<NodeId>,
    is_saved: bool,
    is_given: bool,
}

impl FirstMembers {
    pub fn read(data: &Path, nodes: &[NodeId], options: &[String]) -> Result<FirstMembers, String> {
        // The mechanism reports an invalid option.
        let set = options.iter().rev().find_map(|option| BTreeSet::from_text(option.strip_prefix(OPTION)?));
        let (given, file) = (set.map_or_else(|| nodes.to_vec(), Vec::from_iter), data.join(FILE));
        let saved = match fs::read_to_string(&file) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Ok(FirstMembers { nodes: given, is_saved: false, is_given: true });
            }
            read => read.map_err(|error| format!("cannot read {}: {error}", file.display()))?,
        };
        let damaged = || format!("expected the first members in {}, such as n1,n2,n3", file.display());
        let nodes = Vec::from_text(saved.trim()).ok_or_else(damaged)?;
        Ok(FirstMembers { is_saved: true, is_given: nodes == given, nodes })
    }

    /// The option that overrules the given list, if it differs.
    pub fn option(&self) -> Option<String> {
        (!self.is_given).then(|| format!("{OPTION}{}", self.text()))
    }

    pub fn warning(&self) -> Option<String> {
        let rule = "the node keeps that list; to begin a new group, delete its directory";
        (!self.is_given).then(|| format!("the data began with the members {}; {rule}", self.text()))
    }

    /// Saves a new list. The node must hold the lock of the directory.
    pub fn save(&self, data: &Path) -> Result<(), String> {
        let (new, file) = (data.join("members.new"), data.join(FILE));
        let replace = || {
            let mut out = File::create(&new)?;
            writeln!(out, "{}", self.text()).and_then(|()| out.sync_all())?;
            fs::rename(&new, &file).and_then(|()| File::open(data)?.sync_all())
        };
        let saved = if self.is_saved { Ok(()) } else { replace() };
        saved.map_err(|error| format!("cannot write {}: {error}", file.display()))
    }

    fn text(&self) -> String {
        Vec::from_iter(self.nodes.iter().map(ToString::to_string)).join(",")
    }
}
