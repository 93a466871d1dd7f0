//! The verdicts and sentences for answers that are made up.

use synod_api::etcdserverpb::ResponseHeader;
use synod_api::observers;
use synod_api::shards::{ListResponse, Shard};

use super::roll_call::{Reply, RollCall};
use super::*;
use crate::errors::NO_LEADER;

fn member(id: u64, answer: Result<FullStatusResponse, String>) -> MemberStatus {
    let member = Member {
        id,
        name: format!("n{id}"),
        client_ur_ls: vec![format!("http://10.0.0.{id}:2379")],
        ..Member::default()
    };
    MemberStatus { member, answer }
}

fn status(id: u64, leader: u64) -> Result<FullStatusResponse, String> {
    let mut status = FullStatusResponse::default();
    status.header = Some(ResponseHeader { cluster_id: 0xc, member_id: id, revision: 9, raft_term: 2 });
    status.version = "3.5.16".into();
    status.db_size = 20_480;
    status.leader = leader;
    status.raft_index = 40 - id;
    status.raft_term = 2;
    status.raft_applied_index = 40 - id;
    Ok(status)
}

fn silent() -> Result<FullStatusResponse, String> {
    Err("Connection refused".into())
}

fn three(answers: [Result<FullStatusResponse, String>; 3]) -> Report {
    let members = answers.into_iter().zip(1..).map(|(answer, id)| member(id, answer)).collect();
    Report::new(members, Vec::new())
}

// Guarantee (observers): `synod status` counts only voters when it says how many may fail.
#[test]
fn observers_count_for_no_majority() {
    let nine = |down: &[u64]| {
        let answer = |id| if down.contains(&id) { silent() } else { status(id, 1) };
        Report::new((1..=9).map(|id| member(id, answer(id))).collect(), vec![6, 7, 8, 9])
    };
    for (down, sentence) in [
        (&[][..], "Healthy: 9 of 9 members answer, n1 leads. 5 vote, 2 of them may fail."),
        (&[6, 7, 8, 9], "Degraded: 5 of 9 members answer, n1 leads. 5 vote, 2 of them may fail."),
        (&[2], "Degraded: 8 of 9 members answer, n1 leads. 5 vote, 1 more of them may fail."),
        (&[2, 3], "Degraded: 7 of 9 members answer, n1 leads. 5 vote, no more of them may fail."),
        (&[2, 3, 4], "Unhealthy: 6 of 9 members answer, but the cluster needs 3 of its 5 voters, and has 2."),
    ] {
        assert_eq!(nine(down).sentence(), sentence);
    }
    let mut full = nine(&[9]);
    let answers = full.members.iter_mut().filter_map(|member| member.answer.as_mut().ok());
    answers.for_each(|answer| answer.errors = vec!["alarm:NOSPACE ".into()]);
    let alarm = " Alarm: n1, n2, n3, n4, n5, n6, n7 and n8 report alarm:NOSPACE.";
    assert!(full.sentence().ends_with(alarm), "{}", full.sentence());
    let json = nine(&[9]).to_json();
    assert!(json.contains(r#""voters":5,"#) && json.contains(r#""role":"observer","observer":true"#));
    assert!(json.contains(r#""role":"no answer","observer":true"#), "{json}");
}

#[test]
fn a_single_voter_that_does_not_work_is_named_as_the_cause() {
    let report = Report::new(vec![member(1, silent())], Vec::new());
    assert_eq!(report.sentence(), "Unhealthy: 0 of 1 members answer, but the only voter does not work.");
}

#[test]
fn the_sentence_says_how_many_may_fail() {
    let table = [
        (
            three([status(1, 1), status(2, 1), status(3, 1)]),
            "Healthy: 3 of 3 members answer, n1 leads; 1 member may fail.",
            Exit::Fine,
        ),
        (
            three([status(1, 1), status(2, 1), silent()]),
            "Degraded: 2 of 3 members answer, n1 leads; no more member may fail.",
            Exit::Partial,
        ),
        (
            three([status(1, 1), silent(), silent()]),
            "Unhealthy: 1 of 3 members answers, but the cluster needs 2 voting members.",
            Exit::Bad,
        ),
        (
            three([status(1, 0), status(2, 0), status(3, 0)]),
            "Unhealthy: 3 of 3 members answer, but none of them leads.",
            Exit::Bad,
        ),
        (
            three([silent(), status(2, 1), status(3, 1)]),
            "Unhealthy: 2 of 3 members answer, but none of them leads.",
            Exit::Bad,
        ),
    ];
    for (report, sentence, exit) in table {
        assert_eq!(report.sentence(), sentence);
        assert_eq!(report.verdict().exit(), exit, "{sentence}");
    }
}

#[test]
fn a_shard_without_its_replicas_decides_the_verdict() {
    let mut report = three([status(1, 1), status(2, 1), status(3, 1)]);
    let shard = Shard { replicas: vec![3], target: vec![3], ..Shard::default() };
    let map = ListResponse { divided: true, copies: 1, shards: vec![shard], ..ListResponse::default() };
    report.shards = Health::new(map.clone(), &report.members);
    assert_eq!(
        report.sentence(),
        "Healthy: 3 of 3 members answer, n1 leads; no member may fail. Each key has 1 copy; none may be lost."
    );
    report.members[2].answer = silent();
    report.shards = Health::new(map, &report.members);
    assert_eq!(report.heading_and_text().0, "Unhealthy: a shard has too few replicas");
    assert!(report.to_json().contains(r#""shards":{"count":1,"copies":1,"losses_allowed":null}"#));
}

// Guarantee (shards): The status says why the planner waits, and advises only what can work now.
#[test]
fn the_advice_fits_the_obstacles() {
    let mut report = Report::new((1..=4).map(|id| member(id, status(id, 1))).collect(), Vec::new());
    let shard = Shard { replicas: vec![1, 2, 3], target: vec![1, 2, 3], ..Shard::default() };
    let map = ListResponse { divided: true, copies: 3, shards: vec![shard], ..ListResponse::default() };
    let outlook = report.outlooks.0.entry(1).or_default();
    (outlook.fill_percents, outlook.stopped_by_zone) = ([(1, 74), (4, 91)].into(), Some(0));
    assert!(report.sentence().ends_with("Every shard survives the loss of a zone. n4 is 91 % full."));
    assert_eq!(report.verdict(), Verdict::Degraded);

    report.members[2].answer = silent();
    report.shards = Health::new(map, &report.members);
    assert!(report.sentence().contains("Start n3 again, or run `synod shard rebalance`."));
    let mut obstacle = synod_api::summary::Obstacle::default();
    (obstacle.need, obstacle.reason, obstacle.ranks) = ("copy".into(), "no_room".into(), vec![0]);
    report.outlooks.0.entry(1).or_default().obstacles.push(obstacle);
    let sentence = report.sentence();
    assert!(
        sentence.ends_with("1 shard lacks a copy: no member has room.") && !sentence.contains("rebalance"),
        "{sentence}"
    );
    report.members[3].answer = silent();
    (0..2).for_each(|at| report.members[at].answer = status(at as u64 + 1, 0));
    assert!(report.sentence().contains("No shard takes changes. Start n3 and n4 again. If most"));
}

// Guarantee (shards): The headline names no more failures than every shard survives.
#[test]
fn with_observers_the_headline_counts_the_shards_too() {
    let members = (1..=7).map(|id| member(id, status(id, 1))).collect();
    let mut report = Report::new(members, vec![6, 7]);
    let shard = Shard { replicas: vec![1, 2, 3], target: vec![1, 2, 3], ..Shard::default() };
    let map = ListResponse { divided: true, copies: 3, shards: vec![shard], ..ListResponse::default() };
    report.shards = Health::new(map, &report.members);
    assert_eq!(report.heading_and_text().0, "Healthy: 5 vote; 1 member may fail");
    let answers = report.members.iter_mut().filter_map(|member| member.answer.as_mut().ok());
    answers.for_each(|answer| answer.errors = vec!["memberID:2 alarm:NOSPACE ".into()]);
    assert!(report.sentence().contains(" Alarm: n2 is full (NOSPACE), so its shards take no puts."));
}

#[test]
fn alarms_are_bad_and_learners_do_not_count() {
    let mut report = three([status(1, 1), status(2, 1), silent()]);
    report.members[2].member.is_learner = true;
    assert_eq!(report.verdict(), Verdict::Degraded);
    assert!(report.sentence().ends_with("no more member may fail."), "{}", report.sentence());
    report.members[1].answer.as_mut().expect("answered").errors = vec!["alarm:NOSPACE".into()];
    assert_eq!(report.verdict(), Verdict::Unhealthy);
    assert!(report.sentence().ends_with(" Alarm: n2 reports alarm:NOSPACE."), "{}", report.sentence());
}

#[test]
fn a_member_that_stands_still_is_named_and_counts_as_missing() {
    let mut report = three([status(1, 1), status(2, 1), status(3, 1)]);
    let error = "stalled: the disk does not answer for 9 s".to_owned();
    report.members[2].answer.as_mut().expect("answered").errors.push(error);
    assert_eq!(report.verdict(), Verdict::Degraded);
    assert_eq!(
        report.sentence(),
        "Degraded: 3 of 3 members answer, n1 leads; no more member may fail. \
         n3 is stalled: the disk does not answer for 9 s."
    );
}

#[test]
fn a_recovering_member_is_named_and_has_no_vote_that_may_fail() {
    let mut report = three([status(1, 1), status(2, 1), status(3, 1)]);
    report.members[2].answer.as_mut().expect("answered").errors.push("recovering: it lost data".into());
    assert_eq!(
        report.sentence(),
        "Degraded: 3 of 3 members answer, n1 leads; no more member may fail. n3 is recovering: it lost data."
    );
}

/// The report on members that each name a cluster, a leader, a term and the members they list.
fn of_views(views: [(u64, u64, u64, &[u64]); 3]) -> Report {
    let answer = |((cluster_id, leader, raft_term, listed), id): ((u64, u64, u64, &[u64]), u64)| {
        let header = Some(ResponseHeader { cluster_id, member_id: id, ..ResponseHeader::default() });
        let mut status = FullStatusResponse::default();
        status.header = header;
        status.leader = leader;
        status.raft_term = raft_term;
        let members = listed.iter().map(|id| member(*id, silent()).member).collect();
        let list = Ok(synod_server::proto::observers::ListResponse { members, ..Default::default() });
        (member(id, silent()).member, Ok(Summary::of_status(status, list)))
    };
    Report::of_summaries(views.into_iter().zip(1..).map(answer), Vec::new())
}

// Guarantee (recovery): `synod status` and the Cluster page never call members healthy that
// disagree on the cluster's id or its leader, or that the leader does not list.
#[test]
fn a_split_cluster_is_never_healthy() {
    let all = &[1, 2, 3][..];
    let usual = (0xc, 1, 2, all);
    for (third, verdict, said) in [
        // Its list lags.
        ((0xc, 1, 2, &[1, 3][..]), Verdict::Healthy, "1 member may fail."),
        ((0xc, 3, 1, all), Verdict::Degraded, "n3 takes n3 for the leader."),
        ((0xc, 3, 3, &[3]), Verdict::Unhealthy, "writes. n1 leads n1, n2. n3 leads n3. Choose"),
        ((0xc, 3, 1, &[3]), Verdict::Unhealthy, "writes. n1 leads n1, n2. n3 leads n3. Choose"),
        ((0xc, 3, 2, all), Verdict::Unhealthy, "writes. n1 leads n1, n2. n3 leads n3. Choose"),
        ((0xd, 1, 2, all), Verdict::Unhealthy, "n1, n2 in cluster c. n1 leads n3 in cluster d."),
    ] {
        let report = of_views([usual, usual, third]);
        assert_eq!(report.verdict(), verdict, "{}", report.sentence());
        assert!(report.sentence().contains(said), "{}", report.sentence());
    }
    let split = of_views([usual, usual, (0xc, 3, 3, &[3])]);
    assert_eq!(split.heading_and_text().0, "Unhealthy: the cluster is split");
    assert_eq!([0, 1, 2].map(|at| split.role(&split.members[at])), ["leader", "follower", "leader"]);
    // The others have not noticed yet that their leader was forced.
    let early = of_views([(0xc, 1, 3, &[1]), usual, usual]);
    assert_eq!(early.verdict(), Verdict::Degraded);
    assert!(early.sentence().contains("The leader n1 does not list n2, n3."), "{}", early.sentence());
}

#[test]
fn a_member_without_a_leader_is_missing_and_raises_no_alarm() {
    let mut report = three([status(1, 1), status(2, 1), status(3, 0)]);
    report.members[2].answer.as_mut().expect("answered").errors.push(NO_LEADER.to_owned());
    let (heading, text) = report.heading_and_text();
    assert_eq!(heading, "Degraded: no more member may fail");
    assert_eq!(text, "3 of 3 members answer, and n1 leads. n3 knows no leader.");
}

#[test]
fn unreachable_members_stay_in_the_table() {
    let mut out = Vec::new();
    three([status(1, 1), status(2, 1), silent()]).write(&mut out, false).expect("written");
    assert_eq!(
        String::from_utf8(out).expect("text"),
        "\
Degraded: 2 of 3 members answer, n1 leads; no more member may fail.

MEMBER  ROLE       ENDPOINT              TERM  APPLIED  BEHIND  SIZE   VERSION  SYNOD  LEVEL  CLOCK  NOTE
n1      leader     http://10.0.0.1:2379  2     39       0       20 kB  3.5.16   -      -      -
n2      follower   http://10.0.0.2:2379  2     38       1       20 kB  3.5.16   -      -      -
n3      no answer  http://10.0.0.3:2379  -     -        -       -      -        -      -      -      Connection refused
"
    );
}

#[test]
fn a_release_and_a_clock_are_shown_for_the_members_that_report_them() {
    let mut release = Release::default();
    (release.version, release.format_level) = ("0.1.3".into(), 9);
    let answer = |(id, release)| {
        let (status, list) = (status(id, 1).expect("a status"), Err(tonic::Status::unavailable("")));
        let clock = (id == 1).then_some(ClockOffset { seconds: -0.01234, error_seconds: 0.00029 });
        (member(id, silent()).member, Ok(Summary { release, clock, ..Summary::of_status(status, list) }))
    };
    let report = Report::of_summaries([(1, Some(release)), (2, None)].into_iter().map(answer), Vec::new());
    let mut out = Vec::new();
    report.table().write_plain(&mut out).expect("written");
    assert_eq!(
        String::from_utf8(out).expect("text"),
        "\
MEMBER  ROLE      ENDPOINT              TERM  APPLIED  BEHIND  SIZE   VERSION  SYNOD  LEVEL  CLOCK          NOTE
n1      leader    http://10.0.0.1:2379  2     39       0       20 kB  3.5.16   0.1.3  9      -12.3 ±0.4 ms
n2      follower  http://10.0.0.2:2379  2     38       1       20 kB  3.5.16   -      -      -
"
    );
    let json = report.to_json();
    assert!(json.contains(r#""clock_offset_seconds":-0.012340000,"clock_error_seconds":0.000290000,"#));
    assert!(json.contains(r#""synod_version":"0.1.3","format_level":9},{"id":"2""#), "{json}");
    assert!(json.ends_with(r#""version":"3.5.16","errors":[]}]}"#), "{json}");
}

#[test]
fn the_document_says_the_same() {
    let json = three([status(1, 1), status(2, 1), silent()]).to_json();
    assert_eq!(
        json,
        concat!(
            r#"{"schema":"synod.status/1","health":"degraded","#,
            r#""sentence":"Degraded: 2 of 3 members answer, n1 leads; no more member may fail.","#,
            r#""cluster_id":"c","leader":"1","voters":3,"answering":2,"failures_allowed":0,"members":["#,
            r#"{"id":"1","name":"n1","endpoints":["http://10.0.0.1:2379"],"role":"leader","term":2,"index":39,"#,
            r#""applied":39,"behind":0,"size_bytes":20480,"version":"3.5.16","errors":[]},"#,
            r#"{"id":"2","name":"n2","endpoints":["http://10.0.0.2:2379"],"role":"follower","term":2,"index":38,"#,
            r#""applied":38,"behind":1,"size_bytes":20480,"version":"3.5.16","errors":[]},"#,
            r#"{"id":"3","name":"n3","endpoints":["http://10.0.0.3:2379"],"role":"no answer","#,
            r#""reason":"Connection refused"}]}"#
        )
    );
}

/// The summary of a member that lists these members, and whose log ends at an index.
fn summary(id: u64, leader: u64, listed: &[u64], last_index: u64) -> Summary {
    let members = listed.iter().map(|id| member(*id, silent()).member).collect();
    let list = observers::ListResponse { members, ..Default::default() };
    let mut summary = Summary::of_status(status(id, leader).expect("a status"), Ok(list));
    summary.diagnosis.log_end.get_or_insert_default().index = last_index;
    summary
}

/// The answers at endpoints, of which the first gives the list.
fn roll_call(summaries: impl IntoIterator<Item = Summary>) -> RollCall {
    let reply = |summary| Reply { urls: vec!["endpoint".to_owned()], expected: None, answer: Ok(summary) };
    let replies: Vec<Reply> = summaries.into_iter().map(reply).collect();
    let first = replies[0].answer.clone().expect("an answer").list.expect("a list");
    RollCall { first, replies }
}

// Guarantee (api): A member's warning, as of work that keeps failing, makes the cluster degraded.
#[test]
fn a_warning_degrades_the_cluster() {
    let mut summaries = [1, 2, 3].map(|id| summary(id, 1, &[1, 2, 3], 70));
    assert_eq!(roll_call(summaries.clone()).report().verdict(), Verdict::Healthy);
    summaries[1].warnings.push("cannot scrub its store".to_owned());
    let report = roll_call(summaries).report();
    assert_eq!(report.verdict(), Verdict::Degraded);
    assert!(report.sentence().contains("n2 cannot scrub its store"), "{}", report.sentence());
}

// Guarantee (api): `synod status` shows every member that answers at an endpoint, whatever the
// first one lists. It gives only the advice of the member with the newest log, and gives it once.
#[test]
fn the_member_with_the_only_copy_is_shown_and_advises() {
    let advice = |name: &str| format!("too few members have all their data. Restart {name}");
    let mut summaries = [1, 2, 3].map(|id| summary(id, 0, &[1, 2, 3], if id == 3 { 70 } else { 0 }));
    for empty in &mut summaries[..2] {
        empty.list.as_mut().expect("a list").members[2] = Member { id: 3, ..Member::default() };
        empty.status.errors = vec!["recovering: it lost data".to_owned(), advice("n1")];
    }
    summaries[2].status.errors = vec![advice("n3")];
    let report = roll_call(summaries).report();
    assert_eq!(
        report.lines(),
        [
            "Unhealthy: 3 of 3 members answer, but the cluster needs 2 voting members. \
             Each of n1 and n2 is recovering: it lost data.",
            "Too few members have all their data. Restart n3."
        ]
    );
    assert_eq!([0, 2].map(|at| report.members[at].note()), ["recovering", ""]);
}

#[test]
fn a_member_that_only_another_list_has_is_asked_too() {
    let mut roll_call = roll_call([summary(1, 0, &[1], 9), summary(2, 0, &[1, 2, 3], 9)]);
    assert_eq!(Vec::from_iter(roll_call.unasked().iter().map(|member| member.id)), [3]);
    let urls = roll_call.unasked().remove(0).client_ur_ls;
    roll_call.replies.push(Reply { urls, expected: Some(3), answer: Err("refused".to_owned()) });
    assert_eq!(roll_call.unasked(), []);
}

#[test]
fn a_member_does_not_answer_for_another() {
    let mut roll_call = roll_call([summary(1, 1, &[1, 2], 9)]);
    roll_call.replies.push(Reply {
        urls: Vec::new(),
        expected: Some(2),
        answer: Ok(summary(1, 1, &[1, 2], 9)),
    });
    assert_eq!(roll_call.report().members[1].answer.as_ref().unwrap_err(), "n1 answers at its client URL");
}

// Guarantee (recovery): `synod status` never advises to stop the member with the newest data
// without saying that it has them.
#[test]
fn advice_against_a_member_says_what_it_has() {
    let report = |revision| {
        let mut stranger = summary(1, 0, &[1, 2, 3], 9);
        stranger.status.header.as_mut().expect("a header").revision = revision;
        roll_call([stranger, summary(3, 3, &[3], 2)]).report()
    };
    let lines = report(50).lines();
    assert!(lines[0].ends_with("The leader n3 does not list n1."), "{lines:?}");
    assert!(lines[1].starts_with("n1 has newer data than the cluster: revision 50, where the leader has 9."));
    assert!(lines[1].contains("gives up the writes that the cluster has accepted without n1."));
    assert!(
        report(9).lines()[1].starts_with("n1 may have newer data than the cluster: its log ends at entry 9,")
    );
    let behind = roll_call([summary(1, 0, &[1, 2, 3], 9), summary(3, 3, &[3], 11)]).report();
    assert!(behind.lines()[1].starts_with("Stop every member that is not listed"));
    assert!(report(9).to_json().contains(r#""unlisted":[{"id":"1","name":"n1""#));
}

#[test]
fn a_forced_start_is_advised_only_while_no_member_knows_a_leader() {
    let advice = |leader| {
        let mut summaries = [summary(1, leader, &[1, 2, 3, 4, 5], 7), summary(2, 0, &[1, 2, 3, 4, 5], 8)];
        summaries[0].diagnosis.member_to_force = Some(1);
        summaries[1].diagnosis.member_to_force = Some(2);
        roll_call(summaries).report().advice()
    };
    let given = advice(0).expect("advice");
    assert!(
        given.starts_with("Start n3, n4 and n5 again. If that is not possible, leave n3, n4 and n5 stopped, and restart n2 once"),
        "{given}"
    );
    assert_eq!(advice(3), None);
}

// Guarantee (recovery): The advice to force a member warns of a member that answers, and that the
// others do not know.
#[test]
fn the_advice_to_force_does_not_pass_over_a_member_that_is_not_listed() {
    let mut summaries = [summary(3, 0, &[1, 2, 3], 30), summary(4, 0, &[1, 2, 4], 8)];
    summaries[0].status.raft_applied_index = 100;
    summaries[0].diagnosis.member_to_force = Some(3);
    let advice = roll_call(summaries).report().advice().expect("advice");
    assert!(advice.contains("restart n3 once") && advice.contains("leaves out the data of n4,"), "{advice}");

    let mut behind = summary(3, 0, &[1, 2, 3], 30);
    behind.diagnosis.member_to_force = Some(4);
    let advice = roll_call([behind]).report().advice().expect("advice");
    assert!(advice.contains("the endpoint of the member 4 as well"), "{advice}");
}

#[test]
fn the_advice_to_force_names_the_older_versions_that_would_prevent_it() {
    let advice = |chosen| {
        let mut summaries = [1, 2].map(|id| summary(id, 0, &[1, 2, 3, 4, 5], 70));
        summaries[0].diagnosis.member_to_force = Some(chosen);
        summaries[0].diagnosis.log_end.as_mut().expect("an end").term = 2;
        summaries[1].diagnosis = Diagnosis::default();
        roll_call(summaries).report().advice().expect("advice")
    };
    assert!(
        advice(1).contains("restart n1 once") && advice(1).contains("Before that, stop n2,"),
        "{}",
        advice(1)
    );
    assert!(advice(2).contains("restart n2 once") && !advice(2).contains("Before that"), "{}", advice(2));
}

// Guarantee (api): A voter that is behind, or whose disk is full, does not count among those
// that could replace a failed one.
#[test]
fn only_voters_that_could_take_over_let_another_fail() {
    let sentence = |diagnosis| {
        let mut summaries = [1, 2, 3].map(|id| summary(id, 1, &[1, 2, 3], 9));
        summaries[2].diagnosis = diagnosis;
        roll_call(summaries).report().sentence()
    };
    let degraded = "Degraded: 3 of 3 members answer, n1 leads; no more member may fail.";
    assert_eq!(
        sentence(Diagnosis { lag_seconds: Some(40), ..Diagnosis::default() }),
        format!("{degraded} n3 lacks entries that the leader had 40 seconds ago.")
    );
    assert_eq!(sentence(Diagnosis { is_disk_full: true, ..Diagnosis::default() }), degraded);
}

#[test]
fn an_alarm_is_named_once_and_a_long_remark_gets_its_own_line() {
    let mut report = three([status(1, 1), status(2, 1), status(3, 1)]);
    for status in report.members.iter_mut().filter_map(|member| member.answer.as_mut().ok()) {
        status.errors = vec!["memberID:2 alarm:NOSPACE ".to_owned(), "memberID:3 alarm:CORRUPT ".to_owned()];
    }
    let stall = format!("stalled: {}", "x".repeat(FIRST_LINE_BYTES_MAX));
    report.members[0].answer.as_mut().expect("answered").errors.push(stall.clone());
    let lines = report.lines();
    let alarm = " Alarm: n3 has the alarm CORRUPT; n2 is full (NOSPACE), so no member takes puts.";
    assert!(lines[0].ends_with(alarm), "{lines:?}");
    assert_eq!(lines[1..], [format!("n1 is {stall}.")]);
}
