//! The part of a member that a move from etcd and a standby need.

use futures_util::future::BoxFuture;
use synod_database::moving::{Exchange, Primary};

use super::RequestError;
use crate::proto::moving::OrderRequest;

/// The requests of the service Moving.
#[doc(hidden)]
pub trait MoveApi: Send + Sync {
    /// Carries out an order if there is one, and describes the move in JSON.
    fn steer(
        &self,
        order: Option<OrderRequest>,
        with_clients: bool,
    ) -> BoxFuture<'_, Result<String, RequestError>>;

    /// Answers a standby.
    fn exchange(&self, request: Exchange) -> BoxFuture<'_, Result<Primary, RequestError>>;

    /// Whether this member knows that its cluster refuses clients, because another one leads.
    fn is_fenced(&self) -> bool;

    /// Why this member refuses changes in the present phase, if it does.
    fn refusal(&self) -> Option<&'static str>;

    /// What keeps this cluster from following another one, or from being the only one to lead.
    fn problem(&self) -> Option<String>;
}
