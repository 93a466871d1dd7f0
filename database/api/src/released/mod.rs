//! Former forms of public items, which released programs may use. They may match all variants of
//! [`Method`], so it can take no new one.

#![allow(deprecated)]

#[deprecated(note = "use FullStatusResponse, FullSnapshotResponse and FullMaintenanceClient")]
pub mod later;
pub(crate) mod maintenance;
pub(crate) mod summary;

use crate::rpcs::{Kind, RpcMethod};

macro_rules! methods {
    ($($Method:ident)*) => {
        /// A method of etcd 3.5 or of Synod 0.1.2.
        #[deprecated(note = "use RpcMethod, which also has the later methods")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Method {$(
            #[doc = concat!("See [`RpcMethod::", stringify!($Method), "`].")]
            $Method,
        )*}

        impl Method {
            /// All methods, in the order of the variants.
            pub const ALL: &[Method] = &[$(Method::$Method,)*];

            const fn successor(self) -> RpcMethod {
                match self {
                    $(Method::$Method => RpcMethod::$Method,)*
                }
            }
        }
    };
}

methods! {
    Range Put DeleteRange Txn Compact Watch LeaseGrant LeaseRevoke LeaseKeepAlive LeaseTimeToLive
    LeaseLeases MemberAdd MemberRemove MemberUpdate MemberList MemberPromote Alarm Status Defragment
    Hash HashKv Snapshot MoveLeader Downgrade AuthEnable AuthDisable AuthStatus Authenticate UserAdd
    UserGet UserList UserDelete UserChangePassword UserGrantRole UserRevokeRole RoleAdd RoleGet RoleList
    RoleDelete RoleGrantPermission RoleRevokePermission HealthCheck HealthWatch Lock Unlock Campaign
    Proclaim Leader Observe Resign InspectMember InspectRecord ShardsList ShardsReplicas ShardsCut
    ShardsPlan
}

impl Method {
    /// See [`RpcMethod::path`].
    pub const fn path(self) -> &'static str {
        self.successor().path()
    }

    /// See [`RpcMethod::kind`].
    pub const fn kind(self) -> Kind {
        self.successor().kind()
    }

    /// The method with this path.
    pub fn from_path(path: &[u8]) -> Option<Method> {
        Method::ALL.iter().copied().find(|method| method.path().as_bytes() == path)
    }

    /// See [`RpcMethod::names`].
    pub fn names(self) -> (&'static str, &'static str) {
        self.successor().names()
    }
}
