//! The part of `synod move check` that asks a running etcd. All its requests only read.
//!
//! It looks for obstacles to a migration, and downloads a snapshot and etcd's hash of its keys. The
//! program then rehearses the import with these, and adds its findings to the same [`Report`].

use std::fs::File;
use std::ops::RangeInclusive;
use std::path::Path;

use serde_json::Value;
use synod_api::etcdserverpb::{AlarmRequest, AlarmType, HashKvRequest};
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure};
use synod_client::{self as client, Client, Options, Repeat, call, words};

use super::endpoint::ask_all;
use super::{Context, snapshot};
use crate::format::cluster::FileHash;

/// The minor versions of etcd 3 whose data Synod imports.
const VERSIONS: RangeInclusive<u32> = 4..=synod_api::ETCD_MINOR_MAX;
/// The rehearsal needs this multiple of etcd's size: for the snapshot, for a store of up to twice
/// that size, and for sorting its changes.
const ROOM_FACTOR: u64 = 4;
/// A member needs this many bytes beside its store, for its log and its reserve.
const ROOM_BYTES: u64 = 256 << 20;

/// The result of one check, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Nothing is in the way.
    Passed,
    /// The check could not be made.
    Unknown,
    /// The move would fail, or lose something.
    Obstacle,
}

/// The results of the checks so far.
#[derive(Debug, Default)]
pub struct Report(Vec<Finding>);

#[derive(Debug)]
struct Finding {
    verdict: Verdict,
    /// A word for what was checked, such as `version` or `room`.
    topic: &'static str,
    /// No two findings of a report have one text.
    text: String,
}

impl Report {
    /// Adds a result, unless another check has had the same.
    pub fn add(&mut self, verdict: Verdict, topic: &'static str, text: impl Into<String>) {
        let text = text.into();
        if self.0.iter().all(|other| other.text != text) {
            self.0.push(Finding { verdict, topic, text });
        }
    }

    /// Prints all results and a summary, and returns the exit code of the worst.
    pub fn print(&self, context: &Context) -> Result<Exit, Failure> {
        let mut printer = context.printer();
        for Finding { verdict, topic, text } in &self.0 {
            let word = match verdict {
                Verdict::Passed => "ok",
                Verdict::Unknown => "unknown",
                Verdict::Obstacle => "OBSTACLE",
            };
            let indented = text.replace('\n', &format!("\n{:18}", ""));
            printer.line(format_args!("{word:9}{topic:9}{indented}"))?;
        }

        let count = |verdict| self.0.iter().filter(|finding| finding.verdict == verdict).count();
        let obstacles = count(Verdict::Obstacle);
        let (summary, exit) = if obstacles > 0 {
            (format!("Found {}", words::counted(obstacles, "obstacle")), Exit::Bad)
        } else if count(Verdict::Unknown) > 0 {
            ("Found no obstacle, but could not check everything".to_owned(), Exit::Partial)
        } else {
            ("Found no obstacle".to_owned(), Exit::Fine)
        };
        printer.line(summary)?;
        Ok(exit)
    }
}

/// What a member has sent beside its snapshot.
pub struct Download {
    /// The hash of its keys from just before the snapshot, or why there is none.
    pub hash: Result<FileHash, String>,
}

/// Checks the cluster, and saves a snapshot to `path`, on a disk with `free_bytes`. Returns `None`
/// if there is no snapshot, for a reason that is in the report.
pub async fn examine(
    context: &Context,
    (path, free_bytes): (&Path, u64),
    skips_hash: bool,
    report: &mut Report,
) -> Result<Option<Download>, Failure> {
    let options = context.client_options()?;
    let client = context.client()?;
    let (endpoint, member) = choose_member(&client).await?;
    let mut checks = Checks { options: &options, endpoint, member, skips_hash, report };
    let message = match checks.run(path, free_bytes).await {
        Err(failure) => failure.message.unwrap_or_default(),
        download => return download,
    };
    if ["permission denied", "user name is empty"].iter().any(|text| message.contains(text)) {
        let text = format!("{message}\nUse --user or --cert with a user who has the role root");
        report.add(Verdict::Obstacle, "rights", text);
    } else {
        report.add(Verdict::Unknown, "etcd", message);
    }
    Ok(None)
}

/// What speaks against asking a member, the gravest first. The member with the least value is
/// asked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    is_learner: bool,
    has_no_leader: bool,
    is_leader: bool,
}

/// The endpoint to ask for the hash and the snapshot, with a client of it. A member applies nothing
/// while it hashes, so a follower is best. A learner refuses most calls.
async fn choose_member(client: &Client) -> Result<(String, Client), Failure> {
    let statuses = ask_all(client, async |one| one.status().await).await;
    let candidates = statuses.iter().enumerate().filter_map(|(index, (_, status))| {
        let status = status.as_ref().ok()?;
        let is_leader = status.leader == status.header?.member_id;
        let has_no_leader = status.leader == 0;
        Some((index, Drawbacks { is_learner: status.is_learner, has_no_leader, is_leader }))
    });
    let index = match candidates.min_by_key(|(_, drawbacks)| *drawbacks) {
        Some((index, _)) => index,
        // No member has given its status, so any endpoint that connects is taken.
        None => {
            let (index, _) = client.connect(0).await?;
            index
        }
    };
    Ok(client.each().nth(index).expect("it is the number of an endpoint"))
}

/// The checks of one cluster, which all add their results to `report`.
struct Checks<'a> {
    options: &'a Options,
    /// The endpoint of `member`.
    endpoint: String,
    /// A client of the member that `choose_member` has chosen.
    member: Client,
    skips_hash: bool,
    report: &'a mut Report,
}

impl Checks<'_> {
    /// Makes all checks, and saves the snapshot. It fails if the client lacks the rights for a
    /// call. `None` if the disk has no room.
    async fn run(&mut self, path: &Path, free_bytes: u64) -> Result<Option<Download>, Failure> {
        let status = self.member.status().await?;
        self.check_members(status.header.unwrap_or_default().member_id).await?;
        self.check_alarms().await?;
        let has_room = self.check_room(status.db_size.unsigned_abs(), free_bytes);
        if !has_room {
            return Ok(None);
        }

        let hash = show_while(|| "Waiting for etcd's hash".to_owned(), self.hash()).await;
        let failed = |error| Failure::usage(format!("{}: {error}", path.display()));
        let file = File::create_new(path).map_err(failed)?;
        let left_out = snapshot::copy(&self.member, &file, snapshot::Form::Etcd, None, failed).await?;
        if left_out.has_keys() {
            return Err(Failure::refused(left_out.error_message()));
        }
        self.report.add(Verdict::Passed, "rights", "this client may take a snapshot");
        Ok(Some(Download { hash }))
    }

    /// Checks each member's version, and its use of the v2 API. `own_id` is the chosen member,
    /// which is asked at the given endpoint instead of its advertised URLs.
    async fn check_members(&mut self, own_id: u64) -> Result<(), Failure> {
        let linearizable = false;
        let list = self.member.members(linearizable).await?;
        for member in list.members {
            let urls =
                if member.id == own_id { std::slice::from_ref(&self.endpoint) } else { &member.client_ur_ls };
            let status = async { Client::with_endpoints(self.options, urls)?.status().await }.await;
            let (verdict, text) = match status {
                // Several members may advertise localhost, or one load balancer.
                Ok(status) if status.header.is_some_and(|header| header.member_id != member.id) => {
                    (Verdict::Unknown, "advertises the address of another member".to_owned())
                }
                Ok(status) => judge_version(&status.version),
                Err(_) if urls.is_empty() => (Verdict::Unknown, "has not started".to_owned()),
                Err(failure) => {
                    (Verdict::Unknown, format!("gives no status: {}", failure.message.unwrap_or_default()))
                }
            };
            self.report.add(verdict, "version", format!("{} {text}", words::name(&member)));
            if verdict != Verdict::Unknown {
                let (verdict, text) = judge_v2(self.get(&urls[0], "/v2/keys").await);
                self.report.add(verdict, "v2", format!("{}: {text}", words::name(&member)));
            }
        }
        Ok(())
    }

    async fn check_alarms(&mut self) -> Result<(), Failure> {
        let alarms = call!(self.member, Allowed, maintenance.alarm(AlarmRequest::default())).await?.alarms;
        if alarms.is_empty() {
            self.report.add(Verdict::Passed, "alarms", "no alarm is raised");
        }
        for alarm in alarms {
            let cure = match alarm.alarm() {
                AlarmType::Corrupt => "Replace that member",
                _ => "Compact and defragment, or raise the quota",
            };
            let kind = alarm.alarm().as_str_name();
            let member = alarm.member_id;
            let text =
                format!("{kind} is raised for member {member:x}\n{cure}, and run `etcdctl alarm disarm`");
            self.report.add(Verdict::Obstacle, "alarms", text);
        }
        Ok(())
    }

    /// Reports whether the disk has room for the rehearsal, and returns that too.
    fn check_room(&mut self, etcd_bytes: u64, free_bytes: u64) -> bool {
        let needed = etcd_bytes.saturating_mul(ROOM_FACTOR).saturating_add(ROOM_BYTES);
        let text =
            format!("{} are free, and up to {} are needed", words::size(free_bytes), words::size(needed));
        if free_bytes < needed {
            let cure = "\nFree space, choose another --directory, or compact and defragment etcd";
            self.report.add(Verdict::Obstacle, "room", text + cure);
        } else {
            self.report.add(Verdict::Passed, "room", text);
        }
        free_bytes >= needed
    }

    async fn hash(&self) -> Result<FileHash, String> {
        if self.skips_hash {
            return Err("--skip-hash was given".to_owned());
        }
        let versions = self.get(&self.endpoint, "/version").await;
        if versions.is_ok_and(|(_, versions)| versions["synod"].is_string()) {
            return Err("this server is Synod, which has a hash of its own".to_owned());
        }
        let ask = async |channel| client::maintenance(channel).hash_kv(HashKvRequest { revision: 0 }).await;
        let found = self.member.call_patiently(Repeat::Allowed, ask).await;
        let found = found.map_err(|failure| failure.message.unwrap_or_default())?;
        let revision = found.header.unwrap_or_default().revision;
        // etcd reports -1 if it has never compacted, where the imported copy has 0.
        Ok(FileHash { hash: found.hash, revision, compacted: found.compact_revision.max(0) })
    }

    /// The status of an HTTP response, and its body if that is JSON.
    async fn get(&self, endpoint: &str, path: &str) -> Result<(u16, Value), String> {
        let patience = self.options.command_timeout.unwrap_or(client::COMMAND_TIMEOUT);
        let document = client::fetch(self.options, endpoint, path, patience).await?;
        Ok((document.status, serde_json::from_str(&document.body).unwrap_or_default()))
    }
}

fn judge_version(version: &str) -> (Verdict, String) {
    let minor = version.strip_prefix("3.").and_then(|rest| rest.split('.').next()?.parse().ok());
    let cure = match minor {
        Some(minor) if VERSIONS.contains(&minor) => return (Verdict::Passed, format!("runs etcd {version}")),
        Some(minor) if minor < *VERSIONS.start() => "Upgrade etcd first",
        _ => "Use a newer Synod",
    };
    let (oldest, newest) = VERSIONS.into_inner();
    (Verdict::Obstacle, format!("runs etcd {version}, and Synod imports 3.{oldest} to 3.{newest}\n{cure}"))
}

/// Judges the response to `GET /v2/keys`. Keys of the v2 API are an obstacle, because Synod lacks
/// that API.
fn judge_v2(response: Result<(u16, Value), String>) -> (Verdict, String) {
    let nodes = match &response {
        Ok((404, _)) => return (Verdict::Passed, "the v2 API is off".to_owned()),
        Ok((200, body)) if body["node"].is_object() => body["node"]["nodes"].as_array(),
        Ok((status, _)) => {
            return (Verdict::Unknown, format!("/v2/keys answers with status {status} and no list of keys"));
        }
        Err(error) => {
            let cure =
                "A switch reads /metrics at this URL too. If etcd has --listen-client-http-urls, remove that";
            return (Verdict::Unknown, format!("/v2/keys cannot be read: {error}\n{cure}"));
        }
    };
    match nodes.and_then(|nodes| nodes.first()) {
        None => (Verdict::Passed, "the v2 API lists no keys".to_owned()),
        Some(node) => {
            let cure = "Move its clients to v3 (`etcd3:` in Patroni), and delete these keys";
            (
                Verdict::Obstacle,
                format!("Synod lacks the v2 API, which has keys such as {}\n{cure}", node["key"]),
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Verdict::*, *};

    #[test]
    fn only_known_versions_pass() {
        let verdicts =
            ["3.3.27", "3.4.0", "3.7.1", "3.40.0", "4.5.0", ""].map(|version| judge_version(version).0);
        assert_eq!(verdicts, [Obstacle, Passed, Passed, Obstacle, Obstacle, Obstacle]);
    }

    #[test]
    fn a_v2_api_that_cannot_be_read_does_not_pass() {
        let (empty, used) =
            (json!({"node": {"dir": true}}), json!({"node": {"nodes": [{"key": "/service"}]}}));
        let responses =
            [(404, Value::Null), (200, empty), (200, used), (200, Value::Null), (401, Value::Null)];
        assert_eq!(
            responses.map(|response| judge_v2(Ok(response)).0),
            [Passed, Passed, Obstacle, Unknown, Unknown]
        );
    }
}
