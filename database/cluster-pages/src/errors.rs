//! The errors of members, as errors of the pages.

use synod_client as client;
use synod_server::api::errors;
use synod_web::Error;
use tonic::{Code, Status};

/// The error for a failed call. The page reacts to 401 with its login form.
pub fn of_status(status: Status) -> Error {
    let needs_login = [errors::INVALID_AUTH_TOKEN, errors::AUTH_OLD_REVISION, errors::USER_EMPTY];
    match status.code() {
        _ if needs_login.iter().any(|error| error.text == status.message()) => login_required(),
        Code::PermissionDenied => Error::new(403, "your user has no permission for this"),
        _ if client::is_lost_connection(&status) => Error::new(503, reason(&status)),
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => Error::bad(reason(&status)),
        Code::NotFound => Error::new(404, reason(&status)),
        _ => Error::new(502, reason(&status)),
    }
}

pub fn login_required() -> Error {
    Error::new(401, "this cluster has users: log in")
}

/// Why a call failed, without the prefixes that etcd's clients expect.
pub fn reason(status: &Status) -> String {
    let reason = client::reason(status);
    reason.trim_start_matches("etcdserver: ").trim_start_matches("mvcc: ").to_owned()
}
