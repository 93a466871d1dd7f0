//! Output for users, roles and authentication.

use std::io::{self, Write};

use prost::Message as _;
use synod_server::proto::authpb::{Permission, permission};
use synod_server::proto::etcdserverpb::{
    AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse, AuthUserAddResponse, AuthUserGetResponse,
    AuthUserListResponse, ResponseHeader,
};

use super::json::{self, Object};
use super::keys::header_json;
use super::{Answer, Style, fields};
use crate::commands::prefix_end;
use crate::go_syntax::string_literal::quote;

/// The end of a range without one.
const OPEN: &[u8] = b"\0";

/// A change that was made.
#[derive(Debug)]
pub struct Changed {
    pub header: Option<ResponseHeader>,
    /// The simple form.
    pub text: String,
}

/// The roles of a user.
#[derive(Debug)]
pub struct UserRoles<'a> {
    pub name: &'a str,
    pub answer: AuthUserGetResponse,
}

/// What a role permits.
#[derive(Debug)]
pub struct RolePermissions<'a> {
    pub role: &'a str,
    pub answer: AuthRoleGetResponse,
}

/// A range as etcdctl shows it, where an open one has no bracket at its end.
pub fn shown_range(key: &[u8], end: &[u8]) -> Vec<u8> {
    if end == OPEN { [b"[", key, b", <open ended>"].concat() } else { [b"[", key, b", ", end, b")"].concat() }
}

fn names(out: &mut dyn Write, label: &str, names: &[String]) -> io::Result<()> {
    write!(out, "\"{label}\" :")?;
    names.iter().try_for_each(|name| write!(out, " {}", quote(name.as_bytes())))?;
    writeln!(out)
}

fn with_names(header: Option<&ResponseHeader>, label: &str, names: &[String]) -> String {
    let names = names.iter().map(|name| json::string(name));
    Object::new().object("header", header_json(header)).list(label, names).finish()
}

impl Answer for Changed {
    fn write_simple(&self, out: &mut dyn Write, _: Style) -> io::Result<()> {
        writeln!(out, "{}", self.text)
    }

    fn write_fields(&self, out: &mut dyn Write) -> io::Result<()> {
        fields::header(out, self.header.as_ref())
    }

    fn to_json(&self) -> String {
        Object::new().object("header", header_json(self.header.as_ref())).finish()
    }

    fn to_protobuf(&self) -> Option<Vec<u8>> {
        // The answers to all changes have the header alone.
        Some(AuthUserAddResponse { header: self.header }.encode_to_vec())
    }
}

impl Answer for UserRoles<'_> {
    fn write_simple(&self, out: &mut dyn Write, _: Style) -> io::Result<()> {
        write!(out, "User: {}\nRoles:", self.name)?;
        self.answer.roles.iter().try_for_each(|role| write!(out, " {role}"))?;
        writeln!(out)
    }

    fn write_fields(&self, out: &mut dyn Write) -> io::Result<()> {
        fields::header(out, self.answer.header.as_ref())?;
        names(out, "Roles", &self.answer.roles)
    }

    fn to_json(&self) -> String {
        with_names(self.answer.header.as_ref(), "roles", &self.answer.roles)
    }

    fn to_protobuf(&self) -> Option<Vec<u8>> {
        Some(self.answer.encode_to_vec())
    }
}

impl Answer for AuthUserListResponse {
    fn write_simple(&self, out: &mut dyn Write, _: Style) -> io::Result<()> {
        self.users.iter().try_for_each(|user| writeln!(out, "{user}"))
    }

    fn write_fields(&self, out: &mut dyn Write) -> io::Result<()> {
        fields::header(out, self.header.as_ref())?;
        names(out, "Users", &self.users)
    }

    fn to_json(&self) -> String {
        with_names(self.header.as_ref(), "users", &self.users)
    }

    fn to_protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }
}

impl Answer for AuthRoleListResponse {
    fn write_simple(&self, out: &mut dyn Write, _: Style) -> io::Result<()> {
        self.roles.iter().try_for_each(|role| writeln!(out, "{role}"))
    }

    fn write_fields(&self, out: &mut dyn Write) -> io::Result<()> {
        fields::header(out, self.header.as_ref())?;
        names(out, "Roles", &self.roles)
    }

    fn to_json(&self) -> String {
        with_names(self.header.as_ref(), "roles", &self.roles)
    }

    fn to_protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }
}

impl Answer for RolePermissions<'_> {
    fn write_simple(&self, out: &mut dyn Write, _: Style) -> io::Result<()> {
        writeln!(out, "Role {}", self.role)?;
        for (title, other) in [("KV Read:", permission::Type::Write), ("KV Write:", permission::Type::Read)] {
            writeln!(out, "{title}")?;
            for Permission { key, range_end, .. } in
                self.answer.perm.iter().filter(|permission| permission.perm_type() != other)
            {
                let shown = if range_end.is_empty() { key.to_vec() } else { shown_range(key, range_end) };
                out.write_all(&[b"\t", &shown[..]].concat())?;
                if prefix_end(key) == *range_end {
                    out.write_all(&[b" (prefix ", &key[..], b")"].concat())?;
                }
                writeln!(out)?;
            }
        }
        Ok(())
    }

    fn write_fields(&self, out: &mut dyn Write) -> io::Result<()> {
        fields::header(out, self.answer.header.as_ref())?;
        self.answer.perm.iter().try_for_each(|permission| {
            writeln!(out, "\"PermType\" :  {}", permission.perm_type().as_str_name())?;
            writeln!(out, "\"Key\" : {}", quote(&permission.key))?;
            writeln!(out, "\"RangeEnd\" : {}", quote(&permission.range_end))
        })
    }

    fn to_json(&self) -> String {
        let permission = |permission: &Permission| {
            Object::new()
                .number("permType", permission.perm_type)
                .bytes("key", &permission.key)
                .bytes("range_end", &permission.range_end)
                .finish()
        };
        Object::new()
            .object("header", header_json(self.answer.header.as_ref()))
            .list("perm", self.answer.perm.iter().map(permission))
            .finish()
    }

    fn to_protobuf(&self) -> Option<Vec<u8>> {
        Some(self.answer.encode_to_vec())
    }
}

impl Answer for AuthStatusResponse {
    fn write_simple(&self, out: &mut dyn Write, _: Style) -> io::Result<()> {
        writeln!(out, "Authentication Status: {}\nAuthRevision: {}", self.enabled, self.auth_revision)
    }

    fn write_fields(&self, out: &mut dyn Write) -> io::Result<()> {
        fields::header(out, self.header.as_ref())?;
        writeln!(out, "\"Enabled\" : {}\n\"AuthRevision\" : {}", self.enabled, self.auth_revision)
    }

    fn to_json(&self) -> String {
        Object::new()
            .object("header", header_json(self.header.as_ref()))
            .switch("enabled", self.enabled)
            .number("authRevision", self.auth_revision)
            .finish()
    }

    fn to_protobuf(&self) -> Option<Vec<u8>> {
        Some(self.encode_to_vec())
    }
}
