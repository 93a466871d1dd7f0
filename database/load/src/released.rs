//! The former forms of public items, which released programs may use.

#![allow(deprecated)]

use synod_api::Method;

impl crate::convert::Call {
    /// As [`Self::rpc_method`].
    #[deprecated(note = "use rpc_method")]
    pub fn method(&self) -> Method {
        Method::from_path(self.rpc_method().path().as_bytes()).expect("each call has a released method")
    }
}
