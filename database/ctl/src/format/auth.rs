//! Output for users, roles and authentication.
//!
//! The formats are etcdctl's. In each `match`, the last arm writes protobuf, and refuses a table.

use synod_api::authpb::{Permission, permission};
use synod_api::etcdserverpb::{
    AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse, AuthUserGetResponse, AuthUserListResponse,
};
use synod_client::json::Object;
use synod_client::{OPEN, prefix_end};

use super::fields::Fields;
use super::{Answer, Format, Printer, Written};

/// A range as etcdctl shows it. An open range has no bracket at its end.
pub fn shown_range(key: &[u8], end: &[u8]) -> Vec<u8> {
    if end == OPEN { [b"[", key, b", <open ended>"].concat() } else { [b"[", key, b", ", end, b")"].concat() }
}

/// The answer to `user get`, with the user's name, which the response lacks.
#[derive(Debug)]
pub struct UserRoles<'a> {
    pub name: &'a str,
    pub answer: AuthUserGetResponse,
}

impl Answer for UserRoles<'_> {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let AuthUserGetResponse { header, ref roles } = self.answer;
        let listed: String = roles.iter().map(|role| format!(" {role}")).collect();
        match out.format {
            Format::Simple => out.line(format_args!("User: {}\nRoles:{listed}", self.name)),
            Format::Fields => out.fields(Fields::new().header(header).names("Roles", roles)),
            Format::Json => out.json(Object::with_header(header).texts("roles", roles)),
            _ => out.message(&self.answer),
        }
    }
}

impl Answer for AuthUserListResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        match out.format {
            Format::Simple => self.users.iter().try_for_each(|user| out.line(user)),
            Format::Fields => out.fields(Fields::new().header(self.header).names("Users", &self.users)),
            Format::Json => out.json(Object::with_header(self.header).texts("users", &self.users)),
            _ => out.message(self),
        }
    }
}

impl Answer for AuthRoleListResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        match out.format {
            Format::Simple => self.roles.iter().try_for_each(|role| out.line(role)),
            Format::Fields => out.fields(Fields::new().header(self.header).names("Roles", &self.roles)),
            Format::Json => out.json(Object::with_header(self.header).texts("roles", &self.roles)),
            _ => out.message(self),
        }
    }
}

/// The answer to `role get`, with the role's name, which the response lacks.
#[derive(Debug)]
pub struct RolePermissions<'a> {
    pub role: &'a str,
    pub answer: AuthRoleGetResponse,
}

impl RolePermissions<'_> {
    fn write_simple(&self, out: &mut Printer<'_>) -> Written {
        out.line(format_args!("Role {}", self.role))?;
        // Each list leaves out the permissions of the `other` kind only, so those for reading and
        // writing are in both.
        for (title, other) in [("KV Read:", permission::Type::Write), ("KV Write:", permission::Type::Read)] {
            out.line(title)?;
            let permissions = self.answer.perm.iter().filter(|permission| permission.perm_type() != other);
            for Permission { key, range_end, .. } in permissions {
                let shown = if range_end.is_empty() { key.to_vec() } else { shown_range(key, range_end) };
                if !key.is_empty() && prefix_end(key) == *range_end {
                    out.bytes(&[b"\t", &shown, b" (prefix ", key, b")"])?;
                } else {
                    out.bytes(&[b"\t", &shown])?;
                }
            }
        }
        Ok(())
    }
}

impl Answer for RolePermissions<'_> {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let AuthRoleGetResponse { header, ref perm } = self.answer;
        let json = |Permission { perm_type, key, range_end }: &Permission| {
            Object::new()
                .number("permType", *perm_type)
                .bytes("key", key)
                .bytes("range_end", range_end)
                .finish()
        };
        match out.format {
            Format::Simple => self.write_simple(out),
            Format::Fields => out.fields(Fields::new().header(header).each(perm, |all, one| {
                let kind = format!(" {}", one.perm_type().as_str_name());
                all.value("PermType", kind).quoted("Key", &one.key).quoted("RangeEnd", &one.range_end)
            })),
            Format::Json => out.json(Object::with_header(header).list("perm", perm.iter().map(json))),
            _ => out.message(&self.answer),
        }
    }
}

impl Answer for AuthStatusResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let Self { header, enabled, auth_revision: revision } = *self;
        match out.format {
            Format::Simple => out.line(format!("Authentication Status: {enabled}\nAuthRevision: {revision}")),
            Format::Fields => out.fields(
                Fields::new().header(header).value("Enabled", enabled).value("AuthRevision", revision),
            ),
            Format::Json => out.json(
                Object::with_header(header).switch("enabled", enabled).number("authRevision", revision),
            ),
            _ => out.message(self),
        }
    }
}
