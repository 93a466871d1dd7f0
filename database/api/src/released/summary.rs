//! The summary with the released form of a status.

use super::maintenance::StatusResponse;
use crate::observers::ListResponse;
use crate::summary::{Link, Outlook, Release, SummaryRequest};

/// The released form of a [`FullSummaryResponse`](crate::summary::FullSummaryResponse).
#[deprecated(note = "use FullSummaryResponse")]
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the successor describes the fields")]
pub struct SummaryResponse {
    #[prost(message, optional, tag = "1000")]
    pub status: Option<StatusResponse>,
    #[prost(message, optional, tag = "1001")]
    pub list: Option<ListResponse>,
    #[prost(message, repeated, tag = "1002")]
    pub links: Vec<Link>,
    #[prost(message, optional, tag = "1003")]
    pub release: Option<Release>,
    #[prost(message, optional, tag = "1004")]
    pub outlook: Option<Outlook>,
}

crate::rpcs::client::client!(
    /// The client of the extension.
    #[deprecated(note = "use FullSummaryClient")]
    SummaryClient {
        /// Asks for a member's summary.
        Status Unary summary(SummaryRequest) -> SummaryResponse;
    }
);

#[test]
fn a_released_summary_has_the_bytes_of_its_successor() {
    use prost::Message as _;

    let full = crate::summary::FullSummaryResponse {
        status: Some(StatusResponse { leader: 1, ..StatusResponse::default() }.into()),
        list: Some(ListResponse::default()),
        links: vec![Link { peer: 2, ..Link::default() }],
        release: Some(Release { format_level: 3, ..Release::default() }),
        outlook: Some(Outlook { is_cut_off: true, ..Outlook::default() }),
        ..Default::default()
    };
    let bytes = full.encode_to_vec();
    assert_eq!(SummaryResponse::decode(&bytes[..]).map(|old| old.encode_to_vec()), Ok(bytes));
}
