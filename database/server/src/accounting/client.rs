//! The sender of a request.

use std::net::IpAddr;
use std::sync::Arc;

/// A longer name of a user is cut off.
const USER_BYTES_MAX: usize = 256;

/// An address, and the user if one is known.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Client {
    pub address: IpAddr,
    pub user: Option<Arc<str>>,
}

impl Client {
    pub fn at(address: IpAddr) -> Client {
        Client { address: address.to_canonical(), user: None }
    }

    pub fn with_user(&self, name: &str) -> Client {
        Client { address: self.address, user: Some(name[..name.floor_char_boundary(USER_BYTES_MAX)].into()) }
    }
}
