//! The part of a member that a *move* needs: a live migration from etcd, or a standby.

use futures_util::future::BoxFuture;
use synod_database::moving::{Exchange, Primary};

use super::RequestError;
use crate::proto::moving::OrderRequest;

/// The requests of the service Moving.
#[doc(hidden)]
pub trait MoveApi: Send + Sync {
    /// Carries out an order if there is one, and describes the move in JSON. With `with_clients`,
    /// the description of a live migration includes the other clients of its source.
    fn steer(
        &self,
        order: Option<OrderRequest>,
        with_clients: bool,
    ) -> BoxFuture<'_, Result<String, RequestError>>;

    /// Answers a standby's request with the state of this cluster, its primary.
    fn exchange(&self, request: Exchange) -> BoxFuture<'_, Result<Primary, RequestError>>;

    /// Whether this member knows that its cluster refuses clients, because another one leads.
    fn is_fenced(&self) -> bool;

    /// Why this member refuses changes in the present phase, if it does.
    fn refusal(&self) -> Option<&'static str>;

    /// The reason why this cluster cannot follow its source, or is not the only one to lead, in
    /// words for the operator; `None` if there is no such problem.
    fn problem(&self) -> Option<String>;
}
