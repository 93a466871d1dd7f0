//! The parts of the services whose signatures name the former error type.

use bytes::Bytes;
use synod_database::auth::AuthError;
use tokio::sync::mpsc;
use tonic::Status;

use self::large_range::RangeMessage;
use super::backend::{BackendError, Pieces};
use super::conversions::relay;
use crate::api::{ElectionService, InspectService, KvService, LEADERS_MAX, range_pieces};
use crate::member_api::MemberApi;
use crate::proto::etcdserverpb::RangeRequest;
use crate::proto::inspect::RecordRequest;
use crate::proto::v3electionpb::LeaderRequest;

/// As [`range_pieces`].
#[deprecated(note = "use `range_pieces`")]
pub mod large_range {
    use bytes::Bytes;
    use synod_storage::mvcc::RangeRequest;
    use tonic::Status;

    use crate::api::range_pieces;
    use crate::proto::etcdserverpb::ResponseHeader;
    use crate::released::backend::{BackendError, Frozen};
    use crate::released::conversions::Adapted;

    pub use crate::api::range_pieces::{ALL_KEPT_BYTES_MAX, KEPT_BYTES_MAX, PIECE_BYTES};

    /// The pieces of a response, in order.
    pub type Pieces = tokio::sync::mpsc::Receiver<Result<Bytes, BackendError>>;

    /// As [`range_pieces::RangeMessage`].
    #[allow(missing_docs, reason = "that type has them")]
    pub enum RangeMessage {
        Whole(Bytes),
        InPieces { bytes: u32, pieces: Pieces },
    }

    /// As [`range_pieces::range`].
    ///
    /// # Errors
    /// As [`range_pieces::range`].
    pub async fn range(
        view: Box<dyn Frozen>,
        header: Option<ResponseHeader>,
        request: RangeRequest,
    ) -> Result<RangeMessage, Status> {
        super::adapt(range_pieces::range(Box::new(Adapted(view)), header, request).await?)
    }
}

/// The former name of [`large_range`].
#[deprecated(note = "use `range_pieces`")]
pub mod pieces {
    pub use super::large_range::{RangeMessage as Large, *};
}

/// Takes the messages of [`ElectionService::observe`].
#[deprecated(note = "`ElectionService::stream_leaders` takes a sender")]
pub struct Observer(mpsc::Sender<Result<Bytes, BackendError>>);

impl Observer {
    /// An observer, and its messages.
    pub fn new() -> (Observer, Pieces) {
        let (sender, messages) = mpsc::channel(LEADERS_MAX);
        (Observer(sender), messages)
    }
}

impl<B: MemberApi> ElectionService<B> {
    /// As [`ElectionService::stream_leaders`].
    #[deprecated(note = "use `stream_leaders`")]
    pub async fn observe(self, request: LeaderRequest, observer: Observer) {
        self.stream_leaders(request, observer.0).await;
    }
}

impl<B: MemberApi> InspectService<B> {
    /// As [`InspectService::begin_recording`].
    ///
    /// # Errors
    /// As [`InspectService::begin_recording`].
    #[deprecated(note = "use `begin_recording`")]
    pub fn record(&self, request: &RecordRequest) -> Result<Pieces, Status> {
        Ok(relay(self.begin_recording(request)?)?)
    }
}

impl<B: MemberApi> KvService<B> {
    /// As [`KvService::range_in_pieces`].
    #[deprecated(note = "use `range_in_pieces`")]
    pub async fn range_at_large(&self, request: RangeRequest) -> Result<RangeMessage, Status> {
        adapt(self.range_in_pieces(request).await?)
    }
}

/// The status of a refusal by authentication, or of an error of shards in that form.
#[deprecated(note = "convert a `RequestError` into a `Status`")]
pub fn auth_status(error: AuthError) -> Status {
    BackendError::Auth(error).into()
}

/// Gives the pieces of a response the former error type.
fn adapt(message: range_pieces::RangeMessage) -> Result<RangeMessage, Status> {
    Ok(match message {
        range_pieces::RangeMessage::Whole(bytes) => RangeMessage::Whole(bytes),
        range_pieces::RangeMessage::InPieces { bytes, pieces } => {
            RangeMessage::InPieces { bytes, pieces: relay(pieces)? }
        }
    })
}
