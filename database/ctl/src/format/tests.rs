//! Every answer in every format, compared with the output of `etcdctl`.

use std::io;

use bytes::Bytes;
use synod_api::etcdserverpb::response_op::Response;
use synod_api::etcdserverpb::*;
use synod_api::mvccpb::event::EventType;
use synod_api::mvccpb::{Event, KeyValue};

use super::cluster::{
    EndpointHashes, EndpointHealth, EndpointHealths, EndpointStatuses, MembersChanged, SnapshotStatus,
};
use super::lease::TimeToLive;
use super::*;

fn written(answer: &impl Answer, format: Format) -> String {
    styled(answer, format, Style::default())
}

fn styled(answer: &impl Answer, format: Format, style: Style) -> String {
    String::from_utf8_lossy(&bytes(answer, format, style)).into_owned()
}

fn bytes(answer: &impl Answer, format: Format, style: Style) -> Vec<u8> {
    let mut out = Vec::new();
    Printer::new(&mut out, format, style).print(answer).expect("the answer has this format");
    out
}

/// Checks the formats `simple`, `json` and `fields`. `{H}` stands for the header, `{KV}` for a key.
#[track_caller]
fn check(answer: &impl Answer, simple: &str, json: &str, fields: &str) {
    assert_eq!(written(answer, Format::Simple), simple);
    let json = json.replace("{H}", HEADER_JSON).replace("{KV}", KV_JSON);
    assert_eq!(written(answer, Format::Json), json + "\n");
    assert_eq!(written(answer, Format::Fields), format!("{HEADER_FIELDS}{fields}"));
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { cluster_id: 10_144_879_847_569_953_045, member_id: 7, revision, raft_term: 2 })
}

fn kv(value: &'static [u8]) -> KeyValue {
    KeyValue {
        key: Bytes::from_static(b"a"),
        create_revision: 2,
        mod_revision: 5,
        version: 3,
        value: Bytes::from_static(value),
        lease: 0,
    }
}

const HEADER_JSON: &str = r#""cluster_id":10144879847569953045,"member_id":7,"revision":5,"raft_term":2"#;
const HEADER_FIELDS: &str =
    "\"ClusterID\" : 10144879847569953045\n\"MemberID\" : 7\n\"Revision\" : 5\n\"RaftTerm\" : 2\n";
const KV_JSON: &str = r#"{"key":"YQ==","create_revision":2,"mod_revision":5,"version":3,"value":"Mw=="}"#;

fn kv_fields(prefix: &str) -> String {
    format!(
        "\"{prefix}Key\" : \"a\"\n\"{prefix}CreateRevision\" : 2\n\"{prefix}ModRevision\" : 5\n\
         \"{prefix}Version\" : 3\n\"{prefix}Value\" : \"3\"\n\"{prefix}Lease\" : 0\n"
    )
}

#[test]
fn ranges() {
    let range = RangeResponse { header: header(5), kvs: vec![kv(b"3")], more: true, count: 4 };
    let json = r#"{"header":{{H}},"kvs":[{KV}],"more":true,"count":4}"#;
    check(&range, "a\n3\n", json, &(kv_fields("") + "\"More\" : true\n\"Count\" : 4\n"));
    let values_only = Style { values_only: true, ..Style::default() };
    assert_eq!(styled(&range, Format::Simple, values_only), "3\n");
    let hexadecimal = Style { is_hexadecimal: true, ..Style::default() };
    let odd = RangeResponse { kvs: vec![kv(b"x\xff\n")], ..range };
    assert_eq!(styled(&odd, Format::Simple, hexadecimal), "\\x61\n\\x78\\xff\\x0a\n");
    let nothing = RangeResponse { header: header(5), ..RangeResponse::default() };
    assert_eq!(written(&nothing, Format::Json), format!("{{\"header\":{{{HEADER_JSON}}}}}\n"));
    let leased = KeyValue { lease: 9, ..kv(b"") };
    assert!(keys::key_value_json(&leased).ends_with(r#""version":3,"lease":9}"#));
}

#[test]
fn keys_and_values_are_written_as_bytes() {
    let range = RangeResponse { kvs: vec![kv(b"x\xff")], ..RangeResponse::default() };
    assert_eq!(bytes(&range, Format::Simple, Style::default()), b"a\nx\xff\n");
}

#[test]
fn puts_and_deletions() {
    let put = PutResponse { header: header(5), prev_kv: Some(kv(b"3")) };
    check(&put, "OK\na\n3\n", r#"{"header":{{H}},"prev_kv":{KV}}"#, &kv_fields("Prev"));
    let delete = DeleteRangeResponse { header: header(5), deleted: 1, prev_kvs: vec![kv(b"3")] };
    let json = r#"{"header":{{H}},"deleted":1,"prev_kvs":[{KV}]}"#;
    check(&delete, "1\na\n3\n", json, &format!("\"Deleted\" : 1\n{}", kv_fields("Prev")));
}

#[test]
fn transactions() {
    let inner = Some(ResponseHeader { revision: 5, ..ResponseHeader::default() });
    let op = |response| ResponseOp { response: Some(response) };
    let transaction = TxnResponse {
        header: header(5),
        succeeded: true,
        responses: vec![
            op(Response::ResponsePut(PutResponse { header: inner, prev_kv: None })),
            op(Response::ResponseRange(RangeResponse {
                header: inner,
                kvs: vec![kv(b"3")],
                more: false,
                count: 1,
            })),
            op(Response::ResponseDeleteRange(DeleteRangeResponse { header: inner, ..Default::default() })),
        ],
    };
    let json = concat!(
        r#"{"header":{{H}},"succeeded":true,"responses":["#,
        r#"{"Response":{"response_put":{"header":{"revision":5}}}},"#,
        r#"{"Response":{"response_range":{"header":{"revision":5},"kvs":[{KV}],"count":1}}},"#,
        r#"{"Response":{"response_delete_range":{"header":{"revision":5}}}}]}"#
    );
    let inner = "\"ClusterID\" : 0\n\"MemberID\" : 0\n\"Revision\" : 5\n\"RaftTerm\" : 0\n";
    let range = kv_fields("") + "\"More\" : false\n\"Count\" : 1\n";
    let fields = format!("\"Succeeded\" : true\n{inner}{inner}{range}{inner}\"Deleted\" : 0\n");
    check(&transaction, "SUCCESS\n\nOK\n\na\n3\n\n0\n", json, &fields);
    let failed = TxnResponse { header: header(5), ..TxnResponse::default() };
    check(&failed, "FAILURE\n", r#"{"header":{{H}}}"#, "\"Succeeded\" : false\n");
}

#[test]
fn watches() {
    let gone = KeyValue { key: Bytes::from_static(b"a"), mod_revision: 6, ..KeyValue::default() };
    let events = vec![
        Event { r#type: EventType::Put.into(), kv: Some(kv(b"3")), prev_kv: None },
        Event { r#type: EventType::Delete.into(), kv: Some(gone), prev_kv: Some(kv(b"3")) },
    ];
    let answer = WatchResponse { header: header(5), events, ..WatchResponse::default() };
    assert_eq!(written(&answer, Format::Simple), "PUT\na\n3\nDELETE\na\n3\na\n\n");
    assert_eq!(
        written(&answer, Format::Json),
        format!(
            "{{\"Header\":{{{HEADER_JSON}}},\"Events\":[{{\"kv\":{KV_JSON}}},\
             {{\"type\":1,\"kv\":{{\"key\":\"YQ==\",\"mod_revision\":6}},\"prev_kv\":{KV_JSON}}}],\
             \"CompactRevision\":0,\"Canceled\":false,\"Created\":false,\"CancelReason\":\"\"}}\n"
        )
    );
    let fields = written(&answer, Format::Fields);
    assert!(fields.starts_with(&format!("{HEADER_FIELDS}\"Type\" : PUT\n\"Key\" : \"a\"\n")), "{fields}");
    assert!(fields.contains("\"Type\" : DELETE\n\"PrevKey\" : \"a\"\n"), "{fields}");
    let canceled = WatchResponse { canceled: true, compact_revision: 24, ..WatchResponse::default() };
    assert_eq!(
        written(&canceled, Format::Json),
        "{\"Header\":{},\"Events\":[],\"CompactRevision\":24,\"Canceled\":true,\"Created\":false,\
         \"CancelReason\":\"\"}\n"
    );
    let refused = WatchResponse { cancel_reason: "why".into(), ..canceled.clone() };
    let new = bytes(&refused, Format::Json, Style { columns: Columns::New, ..Style::default() });
    let new = String::from_utf8(new).expect("text");
    assert!(new.contains(r#""Events":null,"#) && new.contains(r#""CancelReason":"why"}"#), "{new}");
    assert!(!keys::is_progress(&canceled) && !keys::is_progress(&answer));
    assert!(keys::is_progress(&WatchResponse { header: header(5), ..WatchResponse::default() }));
}

#[test]
fn leases() {
    let grant = LeaseGrantResponse { header: header(5), id: 0x1f, ttl: 100, error: String::new() };
    let (json, fields) = (r#"{{H},"ID":31,"TTL":100,"Error":""}"#, "\"ID\" : 31\n\"TTL\" : 100\n");
    check(&grant, "lease 000000000000001f granted with TTL(100s)\n", json, fields);
    let renewed = LeaseKeepAliveResponse { header: header(5), id: 0x1f, ttl: 100 };
    let json = r#"{{H},"ID":31,"TTL":100}"#;
    check(&renewed, "lease 000000000000001f keepalived with TTL(100)\n", json, fields);
    check(&Changed { header: header(5), text: "revoked".into() }, "revoked\n", r#"{"header":{{H}}}"#, "");
    let leases = LeaseLeasesResponse { header: header(5), leases: vec![LeaseStatus { id: 0x1f }] };
    check(&leases, "found 1 leases\n000000000000001f\n", r#"{{H},"leases":[{"id":31}]}"#, "\"ID\" : 31\n");
}

#[test]
fn what_remains_of_a_lease() {
    let answer = LeaseTimeToLiveResponse {
        header: header(5),
        id: 0x1f,
        ttl: 99,
        granted_ttl: 100,
        keys: vec![Bytes::from_static(b"k1"), Bytes::from_static(b"k2")],
    };
    let with_keys = TimeToLive { answer: answer.clone(), with_keys: true };
    check(
        &with_keys,
        "lease 000000000000001f granted with TTL(100s), remaining(99s), attached keys([k1 k2])\n",
        r#"{{H},"id":31,"ttl":99,"granted-ttl":100,"keys":["azE=","azI="]}"#,
        "\"ID\" : 31\n\"TTL\" : 99\n\"GrantedTTL\" : 100\n\"Key\" : \"k1\"\n\"Key\" : \"k2\"\n",
    );
    let expired = LeaseTimeToLiveResponse { ttl: -1, granted_ttl: 0, keys: vec![], ..answer };
    let expired = TimeToLive { answer: expired, with_keys: false };
    assert_eq!(written(&expired, Format::Simple), "lease 000000000000001f already expired\n");
    assert!(written(&expired, Format::Json).ends_with("\"ttl\":-1,\"granted-ttl\":0,\"keys\":null}\n"));
}

#[test]
fn members() {
    let member = Member {
        id: 0xac7c_97ef_0ec1_93b0,
        name: "n1".into(),
        peer_ur_ls: vec!["http://127.0.0.1:23791".into()],
        client_ur_ls: vec!["http://127.0.0.1:23790".into()],
        is_learner: false,
    };
    let unstarted =
        Member { id: 1, peer_ur_ls: vec!["http://b:1".into()], is_learner: true, ..Member::default() };
    let list = MemberListResponse { header: header(5), members: vec![member.clone(), unstarted] };
    assert_eq!(
        written(&list, Format::Simple),
        "ac7c97ef0ec193b0, started, n1, http://127.0.0.1:23791, http://127.0.0.1:23790, false\n\
         1, unstarted, , http://b:1, , true\n"
    );
    let one = MemberListResponse { header: header(5), members: vec![member] };
    assert_eq!(
        written(&one, Format::Json),
        format!(
            "{{\"header\":{{{HEADER_JSON}}},\"members\":[{{\"ID\":12428976124636271536,\"name\":\"n1\",\
             \"peerURLs\":[\"http://127.0.0.1:23791\"],\"clientURLs\":[\"http://127.0.0.1:23790\"]}}]}}\n"
        )
    );
    assert_eq!(
        written(&one, Format::Fields),
        format!(
            "{HEADER_FIELDS}\"ID\" : 12428976124636271536\n\"Name\" : \"n1\"\n\"PeerURL\" : \"http://127.0.0.1:23791\"\n\
             \"ClientURL\" : \"http://127.0.0.1:23790\"\n\"IsLearner\" : false\n\n"
        )
    );
    assert_eq!(
        written(&one, Format::Table),
        "\
+------------------+---------+------+------------------------+------------------------+------------+
|        ID        | STATUS  | NAME |       PEER ADDRS       |      CLIENT ADDRS      | IS LEARNER |
+------------------+---------+------+------------------------+------------------------+------------+
| ac7c97ef0ec193b0 | started |   n1 | http://127.0.0.1:23791 | http://127.0.0.1:23790 |      false |
+------------------+---------+------+------------------------+------------------------+------------+
"
    );
}

fn with_new_columns(answer: &impl Answer) -> String {
    let style = Style { columns: Columns::New, ..Style::default() };
    String::from_utf8(bytes(answer, Format::Simple, style)).expect("text")
}

#[test]
fn endpoints() {
    let mut status = FullStatusResponse::default();
    status.header = header(5);
    status.version = "3.5.16".into();
    status.db_size = 20_480;
    status.leader = 7;
    status.raft_index = 38;
    status.raft_term = 2;
    status.raft_applied_index = 37;
    status.db_size_in_use = 4096;
    let statuses = EndpointStatuses(vec![("127.0.0.1:23790".into(), status)]);
    assert_eq!(
        written(&statuses, Format::Simple),
        "127.0.0.1:23790, 7, 3.5.16, 20 kB, true, false, 2, 38, 37, \n"
    );
    assert_eq!(
        written(&statuses, Format::Json),
        format!(
            "[{{\"Endpoint\":\"127.0.0.1:23790\",\"Status\":{{\"header\":{{{HEADER_JSON}}},\"version\":\"3.5.16\",\
             \"dbSize\":20480,\"leader\":7,\"raftIndex\":38,\"raftTerm\":2,\"raftAppliedIndex\":37,\
             \"dbSizeInUse\":4096}}}}]\n"
        )
    );
    assert_eq!(written(&statuses, Format::Fields).matches("RaftTerm").count(), 1);
    assert!(written(&statuses, Format::Fields).ends_with(
        "\"Errors\" : []\n\"Endpoint\" : \"127.0.0.1:23790\"\n\"DowngradeTargetVersion\" : \"\"\n\
         \"DowngradeEnabled\" : false\n\n"
    ));
    assert_eq!(
        with_new_columns(&statuses),
        "127.0.0.1:23790, 7, 3.5.16, , 20 kB, 4.1 kB, 80%, 0 B, true, false, 2, 38, 37, , , false\n"
    );
    let healths = EndpointHealths(vec![EndpointHealth {
        endpoint: "127.0.0.1:23790".into(),
        took: std::time::Duration::from_nanos(1_117_394),
        error: String::new(),
    }]);
    assert_eq!(
        written(&healths, Format::Table),
        "\
+-----------------+--------+------------+-------+
|    ENDPOINT     | HEALTH |    TOOK    | ERROR |
+-----------------+--------+------------+-------+
| 127.0.0.1:23790 |   true | 1.117394ms |       |
+-----------------+--------+------------+-------+
"
    );
    assert_eq!(
        written(&healths, Format::Simple),
        "127.0.0.1:23790 is healthy: successfully committed proposal: took = 1.117394ms\n"
    );
    let hash = HashKvResponse { header: header(5), hash: 1_105_756, compact_revision: -1, hash_revision: 5 };
    let hashes = EndpointHashes(vec![("127.0.0.1:23790".into(), hash)]);
    assert_eq!(written(&hashes, Format::Simple), "127.0.0.1:23790, 1105756\n");
    assert_eq!(with_new_columns(&hashes), "127.0.0.1:23790, 1105756, 5\n");
    assert!(written(&hashes, Format::Table).contains("|    ENDPOINT     |  HASH   |\n"));
}

#[test]
fn changed_members() {
    let member = Member { id: 0x1f, peer_ur_ls: vec!["http://b:1".into()], ..Member::default() };
    let answer =
        MemberAddResponse { header: header(0), member: Some(member.clone()), members: vec![member.clone()] };
    let added = MembersChanged::added(&answer);
    assert_eq!(
        written(&added, Format::Simple),
        "Member               1f added to cluster 8cc9da78b36d1115\n"
    );
    let json = r#"{"ID":31,"peerURLs":["http://b:1"]}"#;
    let written_json = written(&added, Format::Json);
    assert!(
        written_json.ends_with(&format!(",\"member\":{json},\"members\":[{json}]}}\n")),
        "{written_json}"
    );
    let removed = MembersChanged::of(0x1f, "removed from", header(0), Vec::new());
    assert!(written(&removed, Format::Simple).starts_with("Member               1f removed from cluster "));
}

#[test]
fn members_with_hexadecimal_ids() {
    let member = Member { id: 0x1f, peer_ur_ls: vec!["http://b:1".into()], ..Member::default() };
    assert_eq!(
        cluster::hexadecimal_members_json(&MemberListResponse { header: header(0), members: vec![member] }),
        "{\"header\":{\"cluster_id\":\"8cc9da78b36d1115\",\"member_id\":\"7\",\"raft_term\":2},\
         \"members\":[{\"ID\":\"1f\",\"name\":\"\",\"peerURLs\":[\"http://b:1\"],\"clientURLS\":null,\
         \"clientURLs\":null}]}"
    );
}

#[test]
fn changes_and_lists_are_encoded_as_their_messages() {
    fn decoded<M: prost::Message + Default>(answer: &impl Answer) -> M {
        M::decode(&bytes(answer, Format::Protobuf, Style::default())[..]).expect("valid")
    }
    let users = AuthUserListResponse { header: header(5), users: vec!["ann".into()] };
    assert_eq!(decoded::<AuthUserListResponse>(&users), users);
    let changed = Changed { header: header(5), text: String::new() };
    assert_eq!(decoded::<AuthRoleDeleteResponse>(&changed).header, header(5));
    let members = vec![Member { id: 1, ..Member::default() }];
    let removed = MembersChanged::of(2, "removed from", header(0), members.clone());
    assert_eq!(decoded::<MemberRemoveResponse>(&removed).members, members);
    let added = MemberAddResponse { header: header(0), member: members.first().cloned(), members };
    assert_eq!(decoded::<MemberAddResponse>(&MembersChanged::added(&added)), added);
}

#[test]
fn snapshots() {
    let status = SnapshotStatus {
        hash: 0x9583_9b50,
        revision: 3_512,
        keys: 115_969,
        bytes: 29_184_000,
        version: "3.6.0".into(),
    };
    assert_eq!(with_new_columns(&status), "95839b50, 3512, 115969, 29 MB, 3.6.0\n");
    assert_eq!(written(&status, Format::Simple), "95839b50, 3512, 115969, 29 MB\n");
    let json =
        r#"{"hash":2508430160,"revision":3512,"totalKey":115969,"totalSize":29184000,"version":"3.6.0"}"#;
    assert_eq!(written(&status, Format::Json), format!("{json}\n"));
    let fields = "\"Hash\" : 2508430160\n\"Revision\" : 3512\n\"Keys\" : 115969\n\"Size\" : 29184000\n";
    assert_eq!(written(&status, Format::Fields), format!("{fields}\"Version\" : 3.6.0\n"));
    let table = written(&status, Format::Table);
    assert!(table.contains("|   HASH   | REVISION | TOTAL KEYS | TOTAL SIZE |\n"), "{table}");
    assert!(table.contains("| 95839b50 |     3512 |     115969 |      29 MB |\n"), "{table}");
}

#[test]
fn tables_exist_for_members_and_endpoints_only() {
    let mut out = Vec::new();
    let failure = Printer::new(&mut out, Format::Table, Style::default()).print(&RangeResponse::default());
    let failure = failure.expect_err("no table");
    assert_eq!(failure.message.as_deref(), Some("table not supported as output format"));
    assert!(out.is_empty());
}

#[test]
fn a_reader_that_left_is_no_error() {
    struct Gone;
    impl Write for Gone {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let put = PutResponse::default();
    let failure = Printer::new(Gone, Format::Simple, Style::default()).print(&put).expect_err("gone");
    assert_eq!(failure, Failure { exit: synod_cli_support::Exit::Fine, message: None });
}

#[test]
fn alarms() {
    let alarm = AlarmMember { member_id: 7, alarm: AlarmType::Nospace.into() };
    let answer = AlarmResponse { header: header(5), alarms: vec![alarm] };
    let json = r#"{"header":{{H}},"alarms":[{"memberID":7,"alarm":1}]}"#;
    check(&answer, "memberID:7 alarm:NOSPACE \n", json, "\"MemberID\" : 7\n\"AlarmType\" : NOSPACE\n\n");
    assert_eq!(written(&AlarmResponse::default(), Format::Json), "{}\n");
}
