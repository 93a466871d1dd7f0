//! The released list of methods.

#![allow(deprecated)]

use synod_api::{Method, RpcMethod};

#[test]
fn the_released_methods_keep_their_numbers() {
    assert_eq!((Method::Watch as usize, Method::ALL.len()), (5, 56));
    assert_eq!(Method::from_path(b"/etcdserverpb.KV/Put"), Some(Method::Put));
    assert_eq!(Method::from_path(RpcMethod::RangeStream.path().as_bytes()), None);
}
