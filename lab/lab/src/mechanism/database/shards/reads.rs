//! Compares reads of a divided keyspace with the oracle's store, which has all keys.
//!
//! The checkers' model knows no sorting and no filters. A member puts such a list together from the
//! pages of several replicas, and must get the answer that one store gives.

use bytes::Bytes;
use synod_database::{Answer, Query};
use synod_machine::NodeId;
use synod_sim::Violation;
use synod_storage::mvcc::{LeaseId, RangeRequest, Revision, StoreError};

use crate::mechanism::database::oracle::{IN_MEMORY, Oracle};
use crate::mechanism::database::properties::LINEARIZABILITY;

/// Checks the answer to a query, which names `revision` in its header.
pub fn judge(
    from: NodeId,
    query: &Query,
    (revision, answer): (Revision, &Result<Answer, StoreError>),
    oracle: &Oracle,
) -> Result<(), Violation> {
    let view = |at| oracle.views_since(at).next();
    let expected = match (query, answer) {
        (Query::Range(request), Err(_)) if request.revision > 0 => None,
        (Query::Range(request), _) => view(if request.revision > 0 { request.revision } else { revision })
            .map(|view| view.range(&RangeRequest { revision: 0, ..request.clone() }).map(Answer::Range)),
        (Query::Txn(request), _) => view(revision).map(|view| view.txn(request).map(Answer::Txn)),
        (Query::LeaseKeys(lease), Ok(Answer::LeaseKeys(keys))) => {
            return judge_lease_keys(from, *lease, keys, revision, oracle);
        }
        _ => None,
    };
    let Some(expected) = expected.filter(|expected| expected != answer) else { return Ok(()) };
    let sentence = format!(
        "{from} answered {query:?} at revision {revision} with {answer:?}, and one store gives {expected:?}"
    );
    Err(Violation::new(LINEARIZABILITY, [from], sentence))
}

/// Each replica gives the keys that a lease has when it is asked. So a key is listed only if it was
/// attached at some time since `revision`, and it is listed if it was attached all the time.
fn judge_lease_keys(
    from: NodeId,
    lease: LeaseId,
    found: &[Bytes],
    revision: Revision,
    oracle: &Oracle,
) -> Result<(), Violation> {
    let states: Vec<Vec<Bytes>> =
        oracle.views_since(revision).map(|view| view.lease_keys(lease).expect(IN_MEMORY)).collect();
    let Some(first) = states.first() else { return Ok(()) };
    let is_wrong = |key: &&Bytes| states.iter().all(|keys| keys.contains(key) != found.contains(key));
    let Some(key) = found.iter().chain(first).find(is_wrong) else { return Ok(()) };
    let sentence = format!(
        "{from} lists {found:?} as the keys of lease {lease}, which is wrong about {key:?} at revision {revision} and ever since"
    );
    Err(Violation::new(LINEARIZABILITY, [from], sentence))
}
