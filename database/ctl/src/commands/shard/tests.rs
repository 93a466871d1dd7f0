//! The plans and the texts of `synod shard`, for surveys that are made up.

use bytes::Bytes;
use synod_api::etcdserverpb::Member;
use synod_api::shards::{Copy, ListResponse, Shard};
use synod_api::summary::Outlook;
use synod_cli_support::Failure;
use synod_client::health::{Health, Verdict};
use synod_client::survey::{Peer, Survey};
use synod_client::words;

use super::abandon::Abandonment;
use super::carry_out::Remainder;
use super::evacuation::Removal;
use super::intents::Announcement;
use super::proposal::Proposal;
use crate::commands::stopping::{Roll, Trouble};
use crate::format::{Format, Printer, Style};

const MB: u64 = 1_000_000;

/// A shard's first key, megabytes, replicas and target.
type Row = (&'static str, u64, &'static [u64], &'static [u64]);

const WHOLE: &[Row] = &[("", 30, &[1, 2, 3, 4], &[1, 2, 3, 4]), ("m", 10, &[1, 2, 3, 4], &[1, 2, 3, 4])];
const SPREAD: &[Row] = &[("", 30, &[1, 2, 3], &[1, 2, 3]), ("m", 10, &[2, 3, 4], &[2, 3, 4])];
const MOVING: &[Row] = &[("", 30, &[1, 2, 3], &[2, 3, 4]), ("m n", 10, &[2, 3, 4], &[2, 3, 4])];

/// The members n1 to n4 with a quota of 100 MB. Copies in progress are half done.
fn survey(rows: &[Row], down: &[u64]) -> Survey {
    let answer = |id: u64| {
        let shard = |&(start, size, replicas, target): &Row| {
            let (held, bytes) = (replicas.contains(&id), size * MB);
            let copy = Copy { copied_bytes: bytes / 2, ..Copy::default() };
            Shard {
                start: start.into(),
                replicas: replicas.to_vec(),
                target: target.to_vec(),
                held,
                keys: size * 100,
                bytes,
                copy: (!held && target.contains(&id)).then_some(copy),
                ..Shard::default()
            }
        };
        let (shards, divided) = (rows.iter().map(shard).collect(), rows != WHOLE);
        let sizes = ListResponse { quota_bytes: 100 * MB, store_bytes: 50 * MB, ..ListResponse::default() };
        ListResponse { member_id: id, planned: 7, divided, copies: 3, shards, log_entries: 50_000, ..sizes }
    };
    let peer = |id| Peer {
        member: Member {
            id,
            name: format!("n{id}"),
            client_ur_ls: vec![format!("n{id}:2379")],
            ..Member::default()
        },
        answer: if down.contains(&id) { Err("Connection refused".into()) } else { Ok(answer(id)) },
    };
    Survey::new(answer(1), (1..=4).map(peer).collect())
}

fn roll(rows: &[Row], down: &[u64]) -> Roll {
    Roll {
        survey: survey(rows, down),
        voters: (1..=4).collect(),
        leader: Some(1),
        troubles: down.iter().map(|id| (*id, Trouble::Silent)).collect(),
        outlook: Outlook::default(),
    }
}

fn rebalance<'s>(survey: &'s Survey, without: &[u64]) -> Result<Proposal<'s>, Failure> {
    let mut proposal = Proposal::new(survey);
    proposal.rebalance_without(without);
    let members = proposal.choose_members()?;
    proposal.spread(&members, Some(1))?;
    proposal.check().map(|()| proposal)
}

fn targets(proposal: &Proposal<'_>) -> Vec<Vec<u64>> {
    proposal.request().shards.into_iter().map(|shard| shard.target).collect()
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Failure>, words: &str) {
    let message = result.expect_err("a refusal").message.unwrap_or_default();
    assert!(message.contains(words), "{message}");
}

#[test]
fn only_the_first_division_is_announced() {
    let whole = survey(WHOLE, &[]);
    let text = rebalance(&whole, &[]).expect("a plan").text();
    let expected = "The store has 40 MB. On 4 members, with 3 copies of each key: 2 shards, 10 MB to 40 MB a \
                    member.\nn1 gets the least, because it leads.\nNothing has to be copied.\nThis divides the \
                    keyspace, which cannot be undone.";
    assert!(text.starts_with(expected), "{text}");
    let text = rebalance(&survey(SPREAD, &[]), &[]).expect("a plan").text();
    assert!(text.ends_with("a member.\nThere is nothing to do."), "{text}");
}

// Guarantee (shards): A split does not divide the keyspace. Nor does a rebalance, unless there are
// more members than copies.
#[test]
fn the_keyspace_is_not_divided_in_vain() {
    let mut whole = survey(WHOLE, &[]);
    let mut split = Proposal::new(&whole);
    split.split(["c", "m"].map(Bytes::from).into()).expect("valid keys");
    assert_eq!(targets(&split), [[0; 0]; 3]);
    assert_eq!(
        split.text(),
        "A new shard 2 will begin at c, on all members.\nShard 3 begins at m already.\nNothing has to be copied."
    );
    whole.peers[3].member.is_learner = true;
    for survey in [whole, survey(WHOLE, &[4]), survey(WHOLE, &[3, 4])] {
        assert!(!rebalance(&survey, &[]).expect("a plan").is_change());
    }
}

#[test]
fn a_rebalance_replaces_a_member_that_is_down() {
    let survey = survey(SPREAD, &[1]);
    let proposal = rebalance(&survey, &[]).expect("a plan");
    assert_eq!(targets(&proposal), [[2, 3, 4]; 2]);
    let text = proposal.text();
    assert!(text.starts_with("n1 is down. Other members take its place in 1 shard.\n"), "{text}");
    assert!(text.ends_with("\n30 MB will be copied to 1 new replica."), "{text}");
}

// Guarantee (shards): A rebalance that would exceed a member's quota is refused.
#[test]
fn a_plan_that_cannot_work_is_refused() {
    let large: &[Row] = &[("", 90, &[1, 2, 3], &[1, 2, 3]), ("m", 20, &[2, 3, 4], &[2, 3, 4])];
    assert_refused(
        rebalance(&survey(large, &[]), &[2]),
        "no member has room for a further copy of the 90 MB",
    );
    let large = survey(large, &[]);
    let mut by_hand = Proposal::new(&large);
    by_hand.move_copy(1, 2, 1).expect("a valid move");
    assert_refused(by_hand.check(), "n1 would hold 110 MB, but its quota is 100 MB");
    assert_refused(rebalance(&survey(SPREAD, &[1]), &[2]), "needs 3 copies, but only 2 members");
    let mut hidden = survey(SPREAD, &[4]);
    hidden.map.shards[1].in_touch = vec![4];
    assert_refused(rebalance(&hidden, &[]), "n4 is in touch with the cluster, but does not answer");
    let mut proposal = Proposal::new(&hidden);
    proposal.move_copy(0, 1, 4).expect("a valid move");
    assert_refused(proposal.check(), "n4 cannot take a shard");
}

#[test]
fn an_absence_that_would_stop_a_shard_gets_a_warning() {
    let away = |ids| Announcement::away(&roll(SPREAD, &[]), ids, std::time::Duration::from_secs(1_800));
    assert_eq!(away(&[4]).text, "n4 may be away for 30 minutes, and is not replaced until then.");
    assert!(away(&[1, 4]).text.contains("Warning: 2 of 4 voters would be left, and the cluster needs 3."));
    assert!(away(&[1, 2]).text.contains("shard 1 would be left without a majority"));
    let absent = Survey { intents: away(&[1]).request.added.expect("an absence"), ..survey(SPREAD, &[1]) };
    assert!(!rebalance(&absent, &[]).expect("a plan").is_change());
    assert_refused(rebalance(&absent, &[4]), "while n1 is away");
}

#[test]
fn a_move_that_was_taken_back_is_not_done() {
    let mut before = survey(SPREAD, &[]);
    let proposal = rebalance(&before, &[1]).expect("a plan");
    assert_refused(proposal.check_outcome(&before), "shard 1 is at n1");
    assert_eq!(proposal.check_outcome(&survey(MOVING, &[])), Ok(()));
    before.intents.leaving = vec![4];
    assert_refused(Proposal::new(&before).empty(1, None), "`synod shard back n4`");
}

// Guarantee (shards): A removal is checked before any shard moves, and its plan leaves no shard
// with fewer copies.
#[test]
fn a_removal_costs_no_copy() {
    let plan = |roll: &Roll, member| {
        let removal = Removal::plan(roll, &roll.survey, member)?;
        Ok(removal.proposal.map(|proposal| (targets(&proposal), proposal.intents().added.is_some())))
    };
    assert_eq!(plan(&roll(SPREAD, &[]), 1), Ok(Some((vec![vec![2, 3, 4]; 2], true))));
    assert_refused(plan(&roll(SPREAD, &[3, 4]), 2), "etcdserver: unhealthy cluster");
    assert_refused(plan(&roll(SPREAD, &[4]), 2), "only 2 other members can hold shards");
    assert_refused(plan(&roll(SPREAD, &[]), 5), "etcdserver: member not found");
    assert_refused(plan(&roll(&[("", 1, &[4], &[4])], &[4]), 4), "see `synod shard abandon --help`");

    let three = |down| {
        let mut roll = roll(&SPREAD[..1], down);
        roll.survey.peers.pop();
        roll.voters.remove(&4);
        roll
    };
    assert_refused(plan(&three(&[3]), 2), "etcdserver: unhealthy cluster");
    assert_eq!(plan(&three(&[3]), 3), Ok(None));
    assert_eq!(plan(&three(&[]), 3), Ok(Some((vec![vec![1, 2, 3]], false))), "its copy goes with it");
}

#[test]
fn bad_input_is_told_what_was_expected() {
    let (spread, whole) = (survey(SPREAD, &[]), survey(WHOLE, &[]));
    let new = || Proposal::new(&spread);
    assert_eq!((spread.find("n3"), spread.find("04"), spread.rank(2)), (Ok(3), Ok(4), Ok(1)));
    assert_refused(spread.find("n5"), "expected one of n1, n2, n3, n4");
    assert_refused(spread.rank(3), "shows 2 shards");
    assert_refused(new().merge(1), "shard 2 is the last one");
    assert_refused(new().split([Bytes::new()].into()), "not empty");
    assert_refused(new().split((0..4_095).map(|n| format!("{n}").into()).collect()), "at most 4,096");
    assert_refused(new().split([vec![1; 32_001].into()].into()), "at most 32000 bytes");
    assert_refused(new().set_copies(5), "the cluster has 4 members");
    assert_refused(new().move_copy(0, 4, 1), "expected one of n1, n2 and n3 for --from");
    assert_refused(new().move_copy(0, 1, 2), "n2 holds shard 1 already");
    assert_refused(Proposal::new(&whole).move_copy(0, 1, 2), "divide the keyspace");
}

#[test]
fn a_command_waits_only_for_its_own_shards() {
    let moving = survey(MOVING, &[]);
    let mut proposal = Proposal::new(&moving);
    assert_eq!(proposal.awaited(), [""]);
    proposal.move_copy(1, 2, 1).expect("a valid move");
    assert_eq!(proposal.awaited(), ["m n"]);
    assert!(Proposal::new(&survey(MOVING, &[1, 2, 3])).awaited().is_empty(), "it has no source");
}

// Guarantee (shards): A shard that a running member holds is not given up.
#[test]
fn only_a_lost_shard_is_given_up() {
    assert_refused(Abandonment::new(&survey(SPREAD, &[2, 3]), 1), "shard 2 is not lost");
    let mut lost = survey(SPREAD, &[2, 3, 4]);
    let text = Abandonment::new(&lost, 1).expect("an order").text();
    let expected = "All keys of shard 2, from m to the last key, will be given up. n2, n3 and n4 held it. It \
                    begins again without keys, on n1.";
    assert!(text.starts_with(expected), "{text}");
    lost.map.shards[1].in_touch = vec![4];
    assert_refused(Abandonment::new(&lost, 1), "shard 2 is not lost");
}

#[test]
fn a_merge_first_moves_the_smaller_shard() {
    let apart = survey(SPREAD, &[]);
    let mut first = Proposal::new(&apart);
    first.merge(0).expect("a plan");
    assert_eq!(targets(&first), [[1, 2, 3]; 2]);
    let start = first.then_merge.expect("a second step");
    assert_refused(Proposal::finish_merge(&apart, &start), "moved apart");
    let together = survey(&[SPREAD[0], ("m", 10, &[1, 2, 3], &[1, 2, 3])], &[]);
    assert_eq!(targets(&Proposal::finish_merge(&together, &start).expect("a plan")), [[1, 2, 3]]);
}

// Guarantee (shards): A merge asks all that can refuse it before it moves a shard.
#[test]
fn a_merge_that_could_not_end_does_not_begin() {
    let merge = |survey: &Survey| Proposal::new(survey).merge(0);
    assert_refused(merge(&survey(&[("", 30, &[1, 2], &[1, 2]), SPREAD[1]], &[])), "fewer copies");
    assert_refused(merge(&survey(SPREAD, &[1])), "fewer copies");
    assert_refused(merge(&survey(SPREAD, &[3, 4])), "most replicas of shard 2 are down");
    assert_refused(
        merge(&survey(&[("", 85, &[1, 2, 3], &[1, 2, 3]), SPREAD[1]], &[])),
        "n1 would be more than 90 %",
    );
    let mut leaving = survey(SPREAD, &[]);
    leaving.intents.leaving = vec![1];
    assert_refused(merge(&leaving), "run `synod shard back n1` first");
}

// Guarantee (shards): No command gives a shard to a member whose disk has no room for it.
#[test]
fn commands_see_the_disks() {
    let survey = survey(SPREAD, &[]);
    let with_small_disk = || {
        let mut proposal = Proposal::new(&survey);
        proposal.assessment.room_bytes.insert(4, 20 * MB);
        proposal
    };
    let mut by_hand = with_small_disk();
    by_hand.move_copy(0, 1, 4).expect("a valid move");
    assert_refused(by_hand.check(), "n4 would hold 40 MB, but its disk has room for 20 MB");
    assert_refused(with_small_disk().empty(1, None), "no member has room for a further copy of the 30 MB");
}

#[test]
fn the_list_shows_copies_in_progress_and_missing_members() {
    let survey = survey(MOVING, &[3]);
    let print = |format| {
        let mut out = Vec::new();
        Printer::new(&mut out, format, Style::default()).print(&survey).expect("printed");
        String::from_utf8(out).expect("text")
    };
    assert_eq!(
        print(Format::Simple),
        r#"SHARD  FROM             KEYS   SIZE   CHANGES  HELD BY   NOTE
1      (the first key)  3,000  30 MB  0/s      n1 n2 n3  n3 does not answer; being copied to n4: 50 %; leaving n1
2      "m n"            1,000  10 MB  0/s      n2 n3 n4  n3 does not answer

MEMBER  ZONE  SHARDS  SIZE   USED   QUOTA   NOTE
n1      -     1       30 MB  50 MB  100 MB
n2      -     2       40 MB  50 MB  100 MB
n3      -     2       40 MB  -      -       Connection refused
n4      -     1       10 MB  50 MB  100 MB
"#
    );
    let json: serde_json::Value = serde_json::from_str(&print(Format::Json)).expect("JSON");
    assert_eq!(json["shards"][0]["target"], serde_json::json!(["n2", "n3", "n4"]));
    assert_eq!((&json["settled"], &json["shards"][1]["start"]), (&false.into(), &"bSBu".into()));
    assert_eq!(Remainder::of(&survey).line(30 * MB), "Copied 15 MB of 30 MB (50 %), 1 replica to go");
    assert_eq!(words::key(b"/a\xff"), r#""/a\xff""#);
}

#[test]
fn the_status_names_the_shards_that_lack_replicas() {
    let table: [(&[Row], &[u64], Verdict, &str); 6] = [
        (SPREAD, &[], Verdict::Healthy, " Each key has 3 copies; 1 may be lost."),
        (MOVING, &[], Verdict::Healthy, " Each key has 3 copies; 1 may be lost. 1 replica is being copied."),
        (MOVING, &[1], Verdict::Degraded, " Shard 1 has too few copies. 1 replica is being copied."),
        (
            SPREAD,
            &[2],
            Verdict::Degraded,
            " Shards 1 and 2 have too few copies. Start n2 again, or run `synod shard rebalance`.",
        ),
        (
            SPREAD,
            &[1, 2],
            Verdict::Unhealthy,
            " Shard 1 takes no changes: most of its replicas are down. Shard 2 has too few copies. The log \
             is held back for the missing replicas: it has 50,000 entries. Start n1 and n2 again, or remove \
             them and add members.",
        ),
        (
            &[("", 1, &[1], &[1])],
            &[1],
            Verdict::Unhealthy,
            " Shard 1 is unavailable: none of its replicas answers. The log is held back for the missing \
             replicas: it has 50,000 entries. Start n1 again. For keys that are lost for good, see `synod shard \
             abandon --help`.",
        ),
    ];
    for (rows, down, verdict, text) in table {
        let health = Health::of(&survey(rows, down));
        assert_eq!(
            (
                health.verdict,
                health.text.clone() + &health.advice(&Outlook::default(), &|id| format!("n{id}"))
            ),
            (verdict, text.to_owned())
        );
    }
}
