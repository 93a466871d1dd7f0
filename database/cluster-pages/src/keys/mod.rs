//! The routes of the Keys page.
//!
//! Each call carries the visitor's token, so the member checks the permissions. Reads are
//! serializable: they work without a majority, and each answer names the member that gave it. Keys
//! travel as [`escape`] writes them.

mod change;
mod groups;
mod read;

use std::sync::Arc;

use synod_client::words::name;
use synod_client::{Channel, escape};
use synod_server::member_api::MemberApi as _;
use synod_web::{Answer, Error, Reply, Request, Routes};

use super::login::Visitor;
use super::members::Members;

pub struct Keys {
    pub members: Arc<Members>,
    /// Whether visitors may save and delete keys.
    pub may_write: bool,
}

/// One member's store, as one visitor may use it.
struct Store {
    channel: Channel,
    /// The member's name.
    member: String,
    /// A member without a leader may lack the newest changes.
    has_leader: bool,
}

impl Keys {
    async fn respond(self: Arc<Self>, request: Request) -> Result<Reply, Error> {
        let (method, path) = request.route();
        if method != "GET" && !self.may_write {
            return Err(Error::new(403, "these pages are read-only: start the member with --web-write"));
        }
        let visitor = Visitor::of(&request, &self.members).await?;
        let local = self.members.best_local().map(|backend| (backend.identity(), backend.position()));
        let (identity, position) = local?;
        let member = self.members.entry_of(identity.member_id).await?;
        let channel = self.members.connections.to(&member, &visitor.token);
        let store = Store { channel, member: name(&member), has_leader: position.leader.is_some() };

        let document = match (method, &path[..]) {
            ("GET", ["keys"]) => store.list(&request).await,
            ("GET", ["keys", "readable"]) => store.readable(visitor.name).await,
            ("GET", ["keys", "groups"]) => store.groups(&request).await,
            ("GET", ["keys", "size"]) => store.size(&request).await,
            ("GET", ["key"]) => store.revisions(&request).await,
            ("GET", ["key", "value"]) => return store.download(&request).await.map(Reply::file),
            ("PUT", ["key"]) => store.save(&request.json()?).await,
            ("DELETE", ["key"]) => store.delete(&request.json()?).await,
            _ => Err(request.unknown()),
        };
        document.map(Reply::json)
    }
}

impl Routes for Keys {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(self.respond(request))
    }
}

/// The bytes of a key in a request.
pub fn read_key(text: Option<&str>) -> Result<Vec<u8>, Error> {
    let text =
        text.filter(|text| !text.is_empty()).ok_or_else(|| Error::bad("expected a key, found none"))?;
    escape::unescape(text).map_err(Error::bad)
}
