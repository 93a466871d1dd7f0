//! The format `-w fields`: lines with `"Name" : value`.

use std::fmt::Display;

use synod_api::etcdserverpb::ResponseHeader;
use synod_api::mvccpb::KeyValue;
use synod_cli_support::go_syntax::string_literal::quote;

/// Lines that are built field by field.
#[derive(Debug, Default)]
pub struct Fields(String);

impl Fields {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn value(mut self, name: &str, value: impl Display) -> Self {
        self.0 += &format!("\"{name}\" : {value}\n");
        self
    }

    pub fn quoted(self, name: &str, value: impl AsRef<[u8]>) -> Self {
        self.value(name, quote(value.as_ref()))
    }

    /// Adds a line with all names of a list.
    pub fn names(mut self, name: &str, names: &[String]) -> Self {
        let names: String = names.iter().map(|name| format!(" {}", quote(name.as_bytes()))).collect();
        self.0 += &format!("\"{name}\" :{names}\n");
        self
    }

    /// Adds the fields of each item.
    pub fn each<T>(self, items: impl IntoIterator<Item = T>, add: impl FnMut(Self, T) -> Self) -> Self {
        items.into_iter().fold(self, add)
    }

    /// Adds an empty line.
    pub fn gap(self) -> Self {
        Self(self.0 + "\n")
    }

    /// Adds the four lines of a header. A missing header has zeros.
    pub fn header(self, header: Option<ResponseHeader>) -> Self {
        let ResponseHeader { cluster_id, member_id, revision, raft_term } = header.unwrap_or_default();
        let ids = self.value("ClusterID", cluster_id).value("MemberID", member_id);
        ids.value("Revision", revision).value("RaftTerm", raft_term)
    }

    /// Adds six lines for each key. `prefix` precedes each name.
    pub fn keys<'k>(self, prefix: &str, keys: impl IntoIterator<Item = &'k KeyValue>) -> Self {
        self.each(keys, |fields, kv| {
            fields
                .quoted(&format!("{prefix}Key"), &kv.key)
                .value(&format!("{prefix}CreateRevision"), kv.create_revision)
                .value(&format!("{prefix}ModRevision"), kv.mod_revision)
                .value(&format!("{prefix}Version"), kv.version)
                .quoted(&format!("{prefix}Value"), &kv.value)
                .value(&format!("{prefix}Lease"), kv.lease)
        })
    }

    pub fn finish(self) -> String {
        self.0
    }
}
