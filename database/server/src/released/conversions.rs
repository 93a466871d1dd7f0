//! Converts between the former interface ([`Backend`], [`Frozen`], [`BackendError`]) and the
//! present one ([`MemberApi`], [`RangeView`], [`RequestError`]).
//!
//! Both directions are needed. A user's own `Backend` must work as a `MemberApi` behind the
//! services, and the real member must still be a `Backend` for the programs that call it.

use std::sync::Arc;
use std::thread;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use synod_database::auth::{AuthChange, AuthError, AuthState, UserChange};
use synod_storage::kv::Span;
use synod_storage::mvcc::{
    KeyRange, LeaseId, Operation, RangeCursor, RangePage, RangeRequest, RangeResponse, RangeTotal, Revision,
    StoreError, TxnRequest, TxnResponse,
};
use tokio::runtime::Builder;
use tokio::sync::mpsc;

use super::backend::*;
use super::member::MemberBackend;
use crate::member_api::{self, MemberApi, RangeView, RequestError};
use crate::metrics::Metrics;
use crate::proto::inspect::RecordRequest;
use crate::proto::shards::{ListRequest, ListResponse};
use crate::proto::summary::Link;

/// Defines the methods that both traits have, and that differ only in their errors. Each calls the
/// method of the same name in the trait `$other`, on `$inner(self)`, and converts its error to
/// `$error`. The first rule lists the methods, and the second one writes them.
macro_rules! common_methods {
    ($other:ident, $inner:path, $error:ty) => {
        common_methods! {
            $other, $inner, $error,
            plain {
                identity() -> Identity;
                position() -> Position;
                hold();
                release();
                watch_stream() -> WatchStream;
                observers() -> Vec<u64>;
                measure(metrics: &Metrics);
                is_guarded() -> bool;
                caller() -> Caller;
                alarms() -> Vec<Alarm>;
                links() -> Vec<Link>;
                losses() -> Vec<String>;
            }
            async {
                propose(operation: Operation) -> Applied;
                range(request: RangeRequest, consistency: Consistency) -> Read<RangeResponse>;
                read_txn(request: TxnRequest, consistency: Consistency) -> Read<TxnResponse>;
                compaction_finished(revision: Revision) -> ();
                lease_keep_alive(id: LeaseId) -> Option<i64>;
                lease_time_to_live(id: LeaseId, keys: bool) -> Option<LeaseTimeToLive>;
                leases() -> Vec<LeaseId>;
                members(consistency: Consistency) -> Vec<Member>;
                change_members(action: MembershipAction) -> Vec<Member>;
                status() -> Status;
                hash() -> Read<u32>;
                hash_kv(revision: Revision) -> HashKv;
                move_leader(target: u64) -> ();
                defragment() -> ();
                inspect() -> String;
                list_shards(request: ListRequest) -> ListResponse;
                cut_keys(span: Span, pieces: usize) -> Vec<Bytes>;
                plan_shards(plan: shard_map::Plan) -> ();
                identify(credentials: Credentials, need: Need) -> Caller;
                identify_now(credentials: Credentials) -> Caller;
                users() -> Read<Arc<AuthState>>;
                hash_password(password: String) -> Bytes;
                log_in(name: String, password: String) -> String;
                probe(consistency: Consistency) -> ();
                count_keys() -> i64;
                set_alarm(alarm: Alarm, raised: bool) -> ();
            }
        }
    };
    (
        $other:ident, $inner:path, $error:ty,
        plain { $($plain:ident($($given:ident: $given_type:ty),*) $(-> $result:ty)?;)* }
        async { $($name:ident($($it:ident: $type:ty),*) -> $value:ty;)* }
    ) => {
        $(fn $plain(&self $(, $given: $given_type)*) $(-> $result)? {
            $other::$plain($inner(self) $(, $given)*)
        })*
        $(fn $name(&self $(, $it: $type)*) -> impl Future<Output = Result<$value, $error>> + Send {
            $other::$name($inner(self) $(, $it)*).err_into()
        })*
        fn check_watch(&self, range: &KeyRange) -> Result<(), $error> {
            Ok($other::check_watch($inner(self), range)?)
        }
    };
}

impl<B: Backend> MemberApi for B {
    common_methods!(Backend, std::convert::identity, RequestError);

    async fn range_view(
        &self,
        range: &KeyRange,
        consistency: Consistency,
    ) -> Result<Box<dyn RangeView>, RequestError> {
        Ok(Box::new(Adapted(self.frozen_range(range, consistency).await?)))
    }

    fn snapshot(&self, format: SnapshotFormat) -> Result<member_api::Pieces, RequestError> {
        relay(Backend::snapshot(self, format)?)
    }

    fn record(&self, request: &RecordRequest) -> Result<member_api::Pieces, RequestError> {
        relay(Backend::record(self, request)?)
    }

    fn for_caller(&self, caller: Caller) -> Option<Self> {
        Backend::for_caller(self, caller)
    }

    async fn change_users(&self, change: UserChange) -> Result<(), RequestError> {
        Ok(Backend::change_users(self, change.into()).await?)
    }
}

impl Backend for MemberBackend {
    common_methods!(MemberApi, MemberBackend::handle, BackendError);

    async fn frozen(&self, consistency: Consistency) -> Result<Box<dyn Frozen>, BackendError> {
        self.frozen_range(&KeyRange::all(), consistency).await
    }

    async fn frozen_range(
        &self,
        range: &KeyRange,
        consistency: Consistency,
    ) -> Result<Box<dyn Frozen>, BackendError> {
        Ok(Box::new(Adapted(self.handle().range_view(range, consistency).await?)))
    }

    fn copy(&self) -> Result<Pieces, BackendError> {
        Backend::snapshot(self, SnapshotFormat::Synod)
    }

    fn snapshot(&self, format: SnapshotFormat) -> Result<Pieces, BackendError> {
        Ok(relay(self.handle().snapshot(format)?)?)
    }

    fn record(&self, request: &RecordRequest) -> Result<Pieces, BackendError> {
        Ok(relay(self.handle().record(request)?)?)
    }

    fn for_caller(&self, caller: Caller) -> Option<Self> {
        self.handle().for_caller(caller).map(MemberBackend)
    }

    async fn change_users(&self, change: AuthChange) -> Result<(), BackendError> {
        Ok(self.handle().propose_users(change.by(self.handle().caller())).await?)
    }
}

/// A view of one interface, as a view of the other.
pub struct Adapted<V: ?Sized>(pub Box<V>);

/// Implements the trait `$this`, whose error is `$error`, for a wrapped view of the trait `$other`.
macro_rules! view {
    ($this:ident for $other:ident, $error:ty) => {
        impl $this for Adapted<dyn $other> {
            fn revision(&self) -> Revision {
                $other::revision(&*self.0)
            }

            fn range_total(&self, request: &RangeRequest) -> Result<RangeTotal, StoreError> {
                $other::range_total(&*self.0, request)
            }

            fn range_piece(
                &self,
                request: &RangeRequest,
                cursor: &RangeCursor,
                bytes_max: usize,
            ) -> Result<RangePage, StoreError> {
                $other::range_piece(&*self.0, request, cursor, bytes_max)
            }

            fn fetch_total<'f>(
                &'f self,
                request: &'f RangeRequest,
            ) -> BoxFuture<'f, Result<RangeTotal, $error>> {
                $other::fetch_total(&*self.0, request).err_into().boxed()
            }

            fn fetch_piece<'f>(
                &'f self,
                request: &'f RangeRequest,
                cursor: &'f RangeCursor,
                bytes_max: usize,
            ) -> BoxFuture<'f, Result<RangePage, $error>> {
                $other::fetch_piece(&*self.0, request, cursor, bytes_max).err_into().boxed()
            }
        }
    };
}

view!(RangeView for Frozen, RequestError);
view!(Frozen for RangeView, BackendError);

/// Converts the errors in both directions, given the variants that both have.
macro_rules! errors {
    ($($variant:ident $(($value:ident))?),*) => {
        impl From<RequestError> for BackendError {
            fn from(error: RequestError) -> BackendError {
                match error {
                    RequestError::Shards(error) => BackendError::Auth(AuthError::Shards(error)),
                    RequestError::NotJoined => BackendError::NoLeader,
                    error @ RequestError::LeftOut(_) => BackendError::Internal(error.to_string()),
                    RequestError::Moving | RequestError::Status(..) => BackendError::Refused(error.to_string()),
                    $(RequestError::$variant $(($value))? => BackendError::$variant $(($value))?,)*
                }
            }
        }

        impl From<BackendError> for RequestError {
            fn from(error: BackendError) -> RequestError {
                match error {
                    BackendError::Auth(AuthError::Shards(error)) => RequestError::Shards(error),
                    $(BackendError::$variant $(($value))? => RequestError::$variant $(($value))?,)*
                }
            }
        }
    };
}

errors! {
    NoLeader, NotLeader, LeaderChanged, Timeout, TimeoutLeaderFailed, TimeoutConnectionLost,
    TooManyRequests, Stopped, RequestTooLarge, NoSpace, Corrupt, Unhealthy, Learner,
    BadLeaderTransferee, Membership(refusal), Outdated(member), Unsupported(what), Store(error),
    Auth(error), Refused(text), Internal(text)
}

impl From<BackendError> for tonic::Status {
    fn from(error: BackendError) -> tonic::Status {
        RequestError::from(error).into()
    }
}

/// Passes pieces on with the other type of errors, one at a time, until either end is dropped.
/// That takes a thread: the caller may have no runtime, or may block it while it waits for pieces.
pub fn relay<E: Send + 'static, F: From<E> + Send + 'static>(
    mut source: mpsc::Receiver<Result<Bytes, E>>,
) -> Result<mpsc::Receiver<Result<Bytes, F>>, RequestError> {
    let (sender, pieces) = mpsc::channel(1);
    let pass_on = async move {
        while let Ok(room) = sender.reserve().await {
            let piece = tokio::select! {
                piece = source.recv() => piece,
                () = sender.closed() => None,
            };
            let Some(piece) = piece else { return };
            room.send(piece.map_err(F::from));
        }
    };
    let failed = |error| RequestError::Internal(format!("cannot start a thread: {error}"));
    let run = move || {
        let runtime = Builder::new_current_thread().build().expect("it has no driver that could fail");
        runtime.block_on(pass_on);
    };
    thread::Builder::new().spawn(run).map_err(failed)?;
    Ok(pieces)
}
