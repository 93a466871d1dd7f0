//! The Auth service: users, roles, permissions, and tokens for passwords.
//!
//! Passwords are hashed here, at the member that receives them, and are never in the log.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use synod_database::auth::{Access, AuthError, AuthState, Caller, ROOT, UserChange};
use synod_storage::mvcc::KeyRange;
use tonic::Status;

use super::edge::Edge;
use super::errors::{self, auth_error_status};
use crate::member_api::{MemberApi, Negotiated};
use crate::proto::authpb::{Permission, permission};
use crate::proto::etcdserverpb as pb;

/// The Auth service. Its errors are the backend's.
pub struct AuthService<B>(pub Arc<Edge<B>>);

/// Defines the methods that only propose a change.
macro_rules! changes {
    ($($(#[$doc:meta])* $name:ident($request:tt: $Request:ident) -> $Response:ident = $change:expr;)*) => {$(
        $(#[$doc])*
        pub async fn $name(&self, $request: pb::$Request) -> Result<pb::$Response, Status> {
            Ok(pb::$Response { header: self.change($change).await? })
        }
    )*};
}

impl<B: MemberApi> AuthService<B> {
    changes! {
        /// Enables authentication.
        auth_enable(_: AuthEnableRequest) -> AuthEnableResponse = UserChange::Enable;
        /// Disables authentication.
        auth_disable(_: AuthDisableRequest) -> AuthDisableResponse = UserChange::Disable;
        /// Deletes a user. Root must stay while authentication is enabled.
        user_delete(request: AuthUserDeleteRequest) -> AuthUserDeleteResponse =
            UserChange::DeleteUser(request.name);
        /// Gives a user a role.
        user_grant_role(request: AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse =
            UserChange::GrantRole { user: request.user, role: request.role };
        /// Takes a role from a user.
        user_revoke_role(request: AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse =
            UserChange::RevokeRole { user: request.name, role: request.role };
        /// Adds a role without permissions.
        role_add(request: AuthRoleAddRequest) -> AuthRoleAddResponse = UserChange::AddRole(request.name);
        /// Deletes a role, and takes it from all users who have it.
        role_delete(request: AuthRoleDeleteRequest) -> AuthRoleDeleteResponse =
            UserChange::DeleteRole(request.role);
    }

    /// Whether authentication is enabled.
    pub async fn auth_status(&self, _: pb::AuthStatusRequest) -> Result<pb::AuthStatusResponse, Status> {
        let (header, state) = self.0.read(self.0.backend.users().await?);
        let version = state.version();
        Ok(pb::AuthStatusResponse { header, enabled: version.enabled, auth_revision: version.revision })
    }

    /// Exchanges a password for a token. If the name is empty, the password may instead be a
    /// Kerberos ticket, in the form of HTTP's field `Authorization`.
    pub async fn authenticate(
        &self,
        request: pb::AuthenticateRequest,
    ) -> Result<pb::AuthenticateResponse, Status> {
        let pb::AuthenticateRequest { name, password } = request;
        let token = if name.is_empty() && Negotiated::is_offer(&password) {
            self.0.backend.negotiate(&password).await?.token
        } else {
            self.0.backend.log_in(name, password).await?
        };
        Ok(pb::AuthenticateResponse { header: self.0.header_now(), token })
    }

    /// Adds a user without roles. Only the hash of the password enters the log.
    pub async fn user_add(&self, request: pb::AuthUserAddRequest) -> Result<pb::AuthUserAddResponse, Status> {
        let pb::AuthUserAddRequest { name, password, options, .. } = request;
        if name.is_empty() {
            return Err(errors::USER_EMPTY.status());
        }
        let password = match options {
            Some(options) if options.no_password => None,
            _ => Some(self.0.backend.hash_password(password).await?),
        };
        let header = self.change(UserChange::AddUser { name, password }).await?;
        Ok(pb::AuthUserAddResponse { header })
    }

    /// A user's roles. Users may read their own.
    pub async fn user_get(&self, request: pb::AuthUserGetRequest) -> Result<pb::AuthUserGetResponse, Status> {
        let is_own = |_: &AuthState, user: &str| user == request.name;
        let (header, state) = self.users_for(is_own).await?;
        let user = state.user(&request.name).ok_or_else(|| auth_error_status(AuthError::UserNotFound))?;
        Ok(pb::AuthUserGetResponse { header, roles: user.roles.iter().cloned().collect() })
    }

    /// The names of all users. With authentication, this needs the role root.
    pub async fn user_list(&self, _: pb::AuthUserListRequest) -> Result<pb::AuthUserListResponse, Status> {
        let (header, state) = self.users_for(|_, _| false).await?;
        Ok(pb::AuthUserListResponse { header, users: state.users().map(str::to_owned).collect() })
    }

    /// Changes a user's password. As in etcd, its hash may be given instead.
    pub async fn user_change_password(
        &self,
        request: pb::AuthUserChangePasswordRequest,
    ) -> Result<pb::AuthUserChangePasswordResponse, Status> {
        let pb::AuthUserChangePasswordRequest { name, password, hashed_password } = request;
        let password = if password.is_empty() {
            let hash =
                STANDARD.decode(hashed_password).map_err(|_| auth_error_status(AuthError::NoPassword))?;
            Bytes::from(hash)
        } else {
            self.0.backend.hash_password(password).await?
        };
        let header = self.change(UserChange::ChangePassword { name, password }).await?;
        Ok(pb::AuthUserChangePasswordResponse { header })
    }

    /// A role's permissions. Users may read those of their own roles.
    pub async fn role_get(&self, request: pb::AuthRoleGetRequest) -> Result<pb::AuthRoleGetResponse, Status> {
        let has_role = |state: &AuthState, user: &str| {
            state.user(user).is_some_and(|user| user.roles.contains(&request.role))
        };
        let (header, state) = self.users_for(has_role).await?;
        let role = state.role(&request.role).ok_or_else(|| auth_error_status(AuthError::RoleNotFound))?;
        if request.role == ROOT {
            // The role root may do everything, whatever was granted to it.
            let perm_type = permission::Type::Readwrite.into();
            let all = Permission { perm_type, key: Bytes::new(), range_end: Bytes::from_static(b"\0") };
            return Ok(pb::AuthRoleGetResponse { header, perm: vec![all] });
        }
        let permissions = role.permissions.iter().map(|((key, end), access)| Permission {
            perm_type: permission_type(*access).into(),
            key: key.clone(),
            range_end: end.clone(),
        });
        Ok(pb::AuthRoleGetResponse { header, perm: permissions.collect() })
    }

    /// The names of all roles. With authentication, this needs the role root.
    pub async fn role_list(&self, _: pb::AuthRoleListRequest) -> Result<pb::AuthRoleListResponse, Status> {
        let (header, state) = self.users_for(|_, _| false).await?;
        Ok(pb::AuthRoleListResponse { header, roles: state.roles().map(str::to_owned).collect() })
    }

    /// Gives a role access to a range, in place of an earlier access to exactly that range.
    pub async fn role_grant_permission(
        &self,
        request: pb::AuthRoleGrantPermissionRequest,
    ) -> Result<pb::AuthRoleGrantPermissionResponse, Status> {
        let permission = request.perm.ok_or_else(|| errors::PERMISSION_NOT_GIVEN.status())?;
        let access = match permission::Type::try_from(permission.perm_type) {
            Ok(permission::Type::Read) => Access::Read,
            Ok(permission::Type::Write) => Access::Write,
            Ok(permission::Type::Readwrite) => Access::ReadWrite,
            Err(_) => return Err(errors::INVALID_AUTH_MANAGEMENT.status()),
        };
        let range = KeyRange { key: permission.key, end: permission.range_end };
        let header = self.change(UserChange::GrantPermission { role: request.name, range, access }).await?;
        Ok(pb::AuthRoleGrantPermissionResponse { header })
    }

    /// Takes a permission from a role.
    pub async fn role_revoke_permission(
        &self,
        request: pb::AuthRoleRevokePermissionRequest,
    ) -> Result<pb::AuthRoleRevokePermissionResponse, Status> {
        let range = KeyRange { key: request.key, end: request.range_end };
        let header = self.change(UserChange::RevokePermission { role: request.role, range }).await?;
        Ok(pb::AuthRoleRevokePermissionResponse { header })
    }

    /// Changes the users or roles, and returns the header for the response.
    async fn change(&self, change: UserChange) -> Result<Option<pb::ResponseHeader>, Status> {
        self.0.backend.change_users(change).await?;
        Ok(self.0.header_now())
    }

    /// The users and roles, for a caller who may read them: root, or a user for whose name
    /// `concerns` returns `true`.
    async fn users_for(
        &self,
        concerns: impl Fn(&AuthState, &str) -> bool,
    ) -> Result<(Option<pb::ResponseHeader>, Arc<AuthState>), Status> {
        let (header, state) = self.0.read(self.0.backend.users().await?);
        let caller = self.0.backend.caller();
        let rights = state.rights(&caller).map_err(auth_error_status)?;
        let is_concerned = matches!(&caller, Caller::User { name, .. } if concerns(&state, name));
        if !is_concerned {
            rights.all().map_err(auth_error_status)?;
        }
        Ok((header, state))
    }
}

fn permission_type(access: Access) -> permission::Type {
    match access {
        Access::Read => permission::Type::Read,
        Access::Write => permission::Type::Write,
        Access::ReadWrite => permission::Type::Readwrite,
    }
}
