//! Output for members, alarms, endpoints and snapshot files.
//!
//! The formats are etcdctl's. `out.message` writes protobuf and refuses a table. `out.table` writes
//! the simple format or a table, and refuses protobuf. `Columns::Old` and `Columns::New` are the
//! columns of etcd's tools in the versions 3.5 and 3.7.

use std::time::Duration;

use synod_api::etcdserverpb::{
    AlarmMember, AlarmResponse, DowngradeResponse, FullStatusResponse, HashKvResponse, Member,
    MemberAddResponse, MemberListResponse, ResponseHeader,
};
use synod_cli_support::go_syntax::duration;
use synod_cli_support::size;
use synod_client::json::{self, Object};
use synod_client::table::Table;

use super::fields::Fields;
use super::{Answer, Columns, Format, Printer, Written};

/// The cells of a table's row.
macro_rules! row {
    ($($cell:expr),* $(,)?) => { vec![$($cell.to_string()),*] };
}

impl Answer for MemberListResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let Self { header, ref members } = *self;
        let row = |Member { id, name, peer_ur_ls, client_ur_ls, is_learner }: &Member| {
            let status = if name.is_empty() { "unstarted" } else { "started" };
            row![format!("{id:x}"), status, name, peer_ur_ls.join(","), client_ur_ls.join(","), is_learner]
        };
        let headings = "ID,Status,Name,Peer Addrs,Client Addrs,Is Learner";
        match out.format {
            Format::Fields => out.fields(Fields::new().header(header).each(members, |all, member| {
                all.value("ID", member.id)
                    .quoted("Name", &member.name)
                    .each(&member.peer_ur_ls, |all, url| all.quoted("PeerURL", url))
                    .each(&member.client_ur_ls, |all, url| all.quoted("ClientURL", url))
                    .value("IsLearner", member.is_learner)
                    .gap()
            })),
            Format::Json if out.style.is_hexadecimal => out.line(hexadecimal_members_json(self)),
            Format::Json => {
                out.json(Object::with_header(header).list("members", members.iter().map(member_json)))
            }
            Format::Protobuf => out.message(self),
            _ => out.table(&Table::new(headings, members.iter().map(row))),
        }
    }
}

/// The list for `-w json --hex`, whose ids survive readers that take numbers for floats. etcdctl
/// 3.5 writes `clientURLS` and 3.7 `clientURLs`, so scripts get both.
pub fn hexadecimal_members_json(answer: &MemberListResponse) -> String {
    let id = |id: u64| format!("{id:x}");
    let urls = |urls: &[String]| match urls {
        [] => "null".to_owned(),
        urls => json::list(urls.iter().map(|url| json::string(url))),
    };
    let member = |member: &Member| {
        Object::new()
            .text("ID", &id(member.id))
            .raw("name", &json::string(&member.name))
            .raw("peerURLs", &urls(&member.peer_ur_ls))
            .raw("clientURLS", &urls(&member.client_ur_ls))
            .raw("clientURLs", &urls(&member.client_ur_ls))
            .switch("isLearner", member.is_learner)
            .finish()
    };
    let header = answer.header.unwrap_or_default();
    let header = Object::new()
        .text("cluster_id", &id(header.cluster_id))
        .text("member_id", &id(header.member_id))
        .number_always("raft_term", header.raft_term);
    Object::new().raw("header", &header.finish()).list("members", answer.members.iter().map(member)).finish()
}

fn member_json(member: &Member) -> String {
    Object::new()
        .number("ID", member.id)
        .text("name", &member.name)
        .texts("peerURLs", &member.peer_ur_ls)
        .texts("clientURLs", &member.client_ur_ls)
        .switch("isLearner", member.is_learner)
        .finish()
}

/// A change of the members that was made.
#[derive(Debug)]
pub struct MembersChanged {
    /// The member that was changed.
    id: u64,
    /// The words between the member and the cluster in the sentence.
    what: &'static str,
    /// The answer, in the type for an addition. The answers to other changes have the same fields,
    /// except for the added member.
    answer: MemberAddResponse,
}

impl MembersChanged {
    pub fn of(id: u64, what: &'static str, header: Option<ResponseHeader>, members: Vec<Member>) -> Self {
        MembersChanged { id, what, answer: MemberAddResponse { header, member: None, members } }
    }

    pub fn added(answer: &MemberAddResponse) -> Self {
        let id = answer.member.as_ref().map_or(0, |member| member.id);
        MembersChanged { id, what: "added to", answer: answer.clone() }
    }
}

impl Answer for MembersChanged {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let MemberAddResponse { header, member, members } = self.answer.clone();
        let cluster = header.map_or(0, |header| header.cluster_id);
        match out.format {
            Format::Simple | Format::Fields => {
                out.line(format!("Member {:16x} {} cluster {cluster:16x}", self.id, self.what))
            }
            Format::Json => {
                let added = Object::with_header(header).object("member", member.as_ref().map(member_json));
                out.json(added.list("members", members.iter().map(member_json)))
            }
            // Without an added member, the answer is encoded like a list of members.
            _ if member.is_none() => out.message(&MemberListResponse { header, members }),
            _ => out.message(&self.answer),
        }
    }
}

impl Answer for AlarmResponse {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let Self { header, ref alarms } = *self;
        let json = |one: &AlarmMember| {
            Object::new().number("memberID", one.member_id).number("alarm", one.alarm).finish()
        };
        match out.format {
            Format::Simple => alarms.iter().try_for_each(|one| {
                out.line(format_args!("memberID:{} alarm:{} ", one.member_id, one.alarm().as_str_name()))
            }),
            Format::Fields => out.fields(Fields::new().header(header).each(alarms, |all, one| {
                all.value("MemberID", one.member_id).value("AlarmType", one.alarm().as_str_name()).gap()
            })),
            Format::Json => out.json(Object::with_header(header).list("alarms", alarms.iter().map(json))),
            _ => out.message(self),
        }
    }
}

/// A JSON object with an endpoint and its answer.
fn endpoint_json(endpoint: &str, name: &str, answer: Object) -> String {
    Object::new().raw("Endpoint", &json::string(endpoint)).raw(name, &answer.finish()).finish()
}

/// The endpoints that answered, with their status.
#[derive(Debug)]
pub struct EndpointStatuses(pub Vec<(String, FullStatusResponse)>);

impl EndpointStatuses {
    fn table(&self, columns: Columns) -> Table {
        let row = |(endpoint, status): &(String, FullStatusResponse)| {
            let id = status.header.map_or(0, |header| header.member_id);
            let about = row![endpoint, format!("{id:x}"), status.version];
            let role = row![status.leader == id, status.is_learner];
            let log = row![
                status.raft_term,
                status.raft_index,
                status.raft_applied_index,
                status.errors.join(", ")
            ];
            if columns == Columns::Old {
                return [about, row![size(status.db_size)], role, log].concat();
            }
            let used_percent = status.db_size_in_use.saturating_mul(100).checked_div(status.db_size);
            let unused = format!("{}%", used_percent.map_or(0, |used| 100_i64.saturating_sub(used)));
            let sizes =
                row![size(status.db_size), size(status.db_size_in_use), unused, size(status.db_size_quota)];
            let downgrade = status.downgrade_info.clone().unwrap_or_default();
            [
                about,
                row![status.storage_version],
                sizes,
                role,
                log,
                row![downgrade.target_version, downgrade.enabled],
            ]
            .concat()
        };
        let headings = match columns {
            Columns::Old => {
                "endpoint,ID,version,db size,is leader,is learner,raft term,raft index,raft applied index,errors"
            }
            Columns::New => {
                "endpoint,ID,version,storage version,db size,in use,percentage not in use,quota,is leader,\
                 is learner,raft term,raft index,raft applied index,errors,downgrade target version,\
                 downgrade enabled"
            }
        };
        Table::new(headings, self.0.iter().map(row))
    }
}

impl Answer for EndpointStatuses {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        match out.format {
            Format::Fields => out.fields(
                Fields::new().each(&self.0, |all, (endpoint, status)| add_status(all, endpoint, status)),
            ),
            Format::Json => {
                let json =
                    |(endpoint, status): &(String, _)| endpoint_json(endpoint, "Status", status_json(status));
                out.line(json::list(self.0.iter().map(json)))
            }
            _ => out.table(&self.table(out.style.columns)),
        }
    }
}

fn add_status(fields: Fields, endpoint: &str, status: &FullStatusResponse) -> Fields {
    let downgrade = status.downgrade_info.clone().unwrap_or_default();
    fields
        .header(status.header)
        .quoted("Version", &status.version)
        .quoted("StorageVersion", &status.storage_version)
        .value("DBSize", status.db_size)
        .value("DBSizeInUse", status.db_size_in_use)
        .value("DBSizeQuota", status.db_size_quota)
        .value("Leader", status.leader)
        .value("IsLearner", status.is_learner)
        .value("RaftIndex", status.raft_index)
        .value("RaftAppliedIndex", status.raft_applied_index)
        .value("Errors", format!("[{}]", status.errors.join(" ")))
        .quoted("Endpoint", endpoint)
        .quoted("DowngradeTargetVersion", downgrade.target_version)
        .value("DowngradeEnabled", downgrade.enabled)
        .gap()
}

fn status_json(status: &FullStatusResponse) -> Object {
    let downgrade = status.downgrade_info.as_ref().map(|info| {
        Object::new().switch("enabled", info.enabled).text("targetVersion", &info.target_version).finish()
    });
    Object::with_header(status.header)
        .text("version", &status.version)
        .number("dbSize", status.db_size)
        .number("leader", status.leader)
        .number("raftIndex", status.raft_index)
        .number("raftTerm", status.raft_term)
        .number("raftAppliedIndex", status.raft_applied_index)
        .texts("errors", &status.errors)
        .number("dbSizeInUse", status.db_size_in_use)
        .switch("isLearner", status.is_learner)
        .text("storageVersion", &status.storage_version)
        .number("dbSizeQuota", status.db_size_quota)
        .object("downgradeInfo", downgrade)
}

/// The outcome of `endpoint health` for one endpoint.
#[derive(Debug)]
pub struct EndpointHealth {
    pub endpoint: String,
    /// How long the check took.
    pub took: Duration,
    /// The problem, which is empty if the endpoint is healthy.
    pub error: String,
}

impl EndpointHealth {
    pub fn is_healthy(&self) -> bool {
        self.error.is_empty()
    }

    fn add_fields(&self, fields: Fields) -> Fields {
        fields
            .quoted("Endpoint", &self.endpoint)
            .value("Health", self.is_healthy())
            .value("Took", duration::format(self.took))
            .value("Error", &self.error)
            .gap()
    }

    fn json(&self) -> String {
        Object::new()
            .text("endpoint", &self.endpoint)
            .raw("health", &self.is_healthy().to_string())
            .text("took", &duration::format(self.took))
            .text("error", &self.error)
            .finish()
    }

    fn row(&self) -> Vec<String> {
        row![self.endpoint, self.is_healthy(), duration::format(self.took), self.error]
    }
}

#[derive(Debug)]
pub struct EndpointHealths(pub Vec<EndpointHealth>);

impl Answer for EndpointHealths {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let all = self.0.iter();
        match out.format {
            // The command reports the unhealthy endpoints on standard error.
            Format::Simple => {
                for EndpointHealth { endpoint, took, .. } in all.filter(|one| one.is_healthy()) {
                    let took = duration::format(*took);
                    out.line(format_args!(
                        "{endpoint} is healthy: successfully committed proposal: took = {took}"
                    ))?;
                }
                Ok(())
            }
            Format::Fields => out.fields(Fields::new().each(all, |fields, one| one.add_fields(fields))),
            Format::Json => out.line(json::list(all.map(EndpointHealth::json))),
            _ => out.table(&Table::new("endpoint,health,took,error", all.map(EndpointHealth::row))),
        }
    }
}

/// The endpoints that answered, with the hash of their keys.
#[derive(Debug)]
pub struct EndpointHashes(pub Vec<(String, HashKvResponse)>);

impl Answer for EndpointHashes {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        match out.format {
            Format::Fields => out.fields(Fields::new().each(&self.0, |all, (endpoint, hash)| {
                let all = all.header(hash.header).quoted("Endpoint", endpoint).value("Hash", hash.hash);
                all.value("HashRevision", hash.hash_revision).gap()
            })),
            Format::Json => out.line(json::list(self.0.iter().map(|(endpoint, hash)| {
                let fields = Object::with_header(hash.header)
                    .number("hash", hash.hash)
                    .number("compact_revision", hash.compact_revision)
                    .number("hash_revision", hash.hash_revision);
                endpoint_json(endpoint, "HashKV", fields)
            }))),
            _ if out.style.columns == Columns::Old => {
                let rows = self.0.iter().map(|(endpoint, hash)| row![endpoint, hash.hash]);
                out.table(&Table::new("endpoint,hash", rows))
            }
            _ => {
                let rows =
                    self.0.iter().map(|(endpoint, hash)| row![endpoint, hash.hash, hash.hash_revision]);
                out.table(&Table::new("endpoint,hash,hash_revision", rows))
            }
        }
    }
}

/// What `snapshot status` prints of a file.
#[derive(Clone, Debug)]
pub struct SnapshotStatus {
    /// A CRC-32C of the content.
    pub hash: u32,
    /// The newest revision.
    pub revision: i64,
    /// The number of keys, or of entries if that is not known.
    pub keys: u64,
    /// The length without the checksum at the end.
    pub bytes: u64,
    /// The storage version; empty unless etcd 3.6 or a later one has written the file.
    pub version: String,
}

impl Answer for SnapshotStatus {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let Self { hash, revision, keys, bytes, ref version } = *self;
        let row = row![format!("{hash:x}"), revision, keys, size(bytes as i64)];
        match out.format {
            Format::Fields => {
                let state = Fields::new().value("Hash", hash).value("Revision", revision);
                out.fields(state.value("Keys", keys).value("Size", bytes).value("Version", version))
            }
            Format::Json => {
                let state = Object::new().number_always("hash", hash).number_always("revision", revision);
                let sizes = state.number_always("totalKey", keys).number_always("totalSize", bytes);
                out.json(sizes.raw("version", &json::string(version)))
            }
            _ if out.style.columns == Columns::Old => {
                out.table(&Table::new("Hash,Revision,Total Keys,Total Size", [row]))
            }
            _ => out.table(&Table::new(
                "Hash,Revision,Total Keys,Total Size,Version",
                [[row, row![version]].concat()],
            )),
        }
    }
}

/// What `hashkv` prints of a file.
#[derive(Clone, Copy, Debug)]
pub struct FileHash {
    /// The hash of all versions of all keys.
    pub hash: u32,
    /// The newest revision in the hash.
    pub revision: i64,
    /// The compacted revision. If there is none, it is -1 for printing, but 0 in
    /// `synod move check`.
    pub compacted: i64,
}

impl Answer for FileHash {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let Self { hash, revision, compacted } = *self;
        match out.format {
            Format::Fields => {
                let hashed = Fields::new().value("Hash", hash).value("Hash revision", revision);
                out.fields(hashed.value("Compact revision", compacted))
            }
            Format::Json => {
                let hashed =
                    Object::new().number_always("hash", hash).number_always("hashRevision", revision);
                out.json(hashed.number_always("compactRevision", compacted))
            }
            _ => out
                .table(&Table::new("hash,hash revision,compact revision", [row![hash, revision, compacted]])),
        }
    }
}

/// A step of a downgrade that has succeeded.
#[derive(Debug)]
pub struct Downgraded {
    /// The name of the command.
    pub step: &'static str,
    pub answer: DowngradeResponse,
}

impl Answer for Downgraded {
    fn write(&self, out: &mut Printer<'_>) -> Written {
        let DowngradeResponse { header, ref version } = self.answer;
        match out.format {
            Format::Simple => {
                out.line(format_args!("Downgrade {} success, cluster version {version}", self.step))
            }
            Format::Fields => out.fields(Fields::new().header(header).quoted("Version", version)),
            Format::Json => out.json(Object::with_header(header).text("version", version)),
            _ => out.message(&self.answer),
        }
    }
}
