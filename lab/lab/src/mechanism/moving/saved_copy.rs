//! The copy that a member of a standby keeps on its disk while it gets a new one.

use std::rc::Rc;

use synod_database::move_state::Users;
use synod_database::moving::{MoveError, SavedCopy, Snapshot};
use synod_machine::NodeId;
use synod_storage::kv::MemorySnapshot;
use synod_storage::mvcc::Revision;

use super::connection::Pages;
use super::history::{StoreView, retained};
use super::shared::Shared;

pub struct Disk {
    pub shared: Rc<Shared>,
    pub node: NodeId,
}

impl SavedCopy<MemorySnapshot> for Disk {
    type History = Pages;

    fn revision(&self) -> Option<Revision> {
        self.shared.saved_copies.borrow().get(&self.node).map(|view| view.revision())
    }

    async fn save(&self, view: StoreView) -> Result<(), MoveError> {
        self.shared.rest(self.shared.config.unit).await;
        if self.revision() < Some(view.revision()) {
            self.shared.saved_copies.borrow_mut().insert(self.node, view);
        }
        Ok(())
    }

    async fn read(&self) -> Result<Snapshot<Pages>, MoveError> {
        let view = self.shared.saved_copies.borrow().get(&self.node).cloned().ok_or(MoveError::Outdated)?;
        self.shared.count("standby.saved copies read");
        Ok(Snapshot {
            compacted: view.compacted(),
            bytes: 0,
            users: Users::default(),
            leases: view.leases()?.into_iter().collect(),
            history: Pages::new(&self.shared, &retained(&view), view.compacted()),
        })
    }

    fn discard(&self, whole_at: Revision) -> Result<(), MoveError> {
        let revision = self.revision();
        assert!(revision < Some(whole_at), "expected a copy from before {whole_at}, found {revision:?}");
        self.shared.saved_copies.borrow_mut().remove(&self.node);
        Ok(())
    }
}
