//! What a member finds out about its own disk and its place in the cluster.

use futures_util::future::BoxFuture;
use synod_database::outside_copy::{Offer, Receipt};

use super::RequestError;
use crate::proto::scrub::{PassRequest, PassResponse};
use crate::proto::summary::FullSummaryResponse;

/// The requests of the service Scrub, and the facts for probes and summaries.
#[doc(hidden)]
pub trait DiagnosisApi: Send + Sync {
    /// Reports on the pass with the request's number. The number 0 requests a new pass over all
    /// files.
    fn scrub(&self, request: PassRequest) -> BoxFuture<'_, Result<PassResponse, RequestError>>;

    /// Takes lost keys that `synod repair` offers from a backup or a standby. If the offer has
    /// none, this only lists what is lost.
    fn take_offer(&self, offer: Offer) -> BoxFuture<'_, Result<Receipt, RequestError>>;

    /// Whether the member refuses puts because of its disk, with or without an alarm.
    fn is_disk_full(&self) -> bool;

    /// Adds the member's warnings, its log, its lag and its format level to its summary.
    fn diagnose(&self, summary: &mut FullSummaryResponse);
}
