//! The verdicts on clusters that are made up.

use std::collections::BTreeSet;

use synod_api::etcdserverpb::{FullStatusResponse, Member};
use synod_api::shards::{Absence, ListResponse, Shard};
use synod_api::summary::Outlook;
use synod_client::survey::{Peer, Survey};

use super::{Roll, Trouble, Verdict};
use crate::format::{Format, Printer, Style};

/// The members n1 to `count`, of which up to five vote. Without shards, the keyspace is whole.
fn roll(count: u64, shards: &[&[u64]], troubles: &[(u64, Trouble)]) -> Roll {
    let shard =
        |ids: &&[u64]| Shard { replicas: ids.to_vec(), target: ids.to_vec(), held: true, ..Shard::default() };
    let divided = !shards.is_empty();
    let shards = if divided { shards.iter().map(shard).collect() } else { vec![Shard::default()] };
    let map = ListResponse { divided, copies: 3, shards, ..ListResponse::default() };
    let peer = |id| Peer {
        member: Member {
            id,
            name: format!("n{id}"),
            client_ur_ls: vec![format!("n{id}:2379")],
            ..Member::default()
        },
        answer: if troubles.contains(&(id, Trouble::Silent)) {
            Err("refused".into())
        } else {
            Ok(map.clone())
        },
    };
    Roll {
        survey: Survey::new(map.clone(), (1..=count).map(peer).collect()),
        voters: (1..=count.min(5)).collect(),
        leader: Some(1),
        troubles: troubles.iter().cloned().collect(),
        outlook: Outlook::default(),
    }
}

fn damaged() -> Trouble {
    Trouble::Ailing("stalled: the disk has lost a block".to_owned())
}

// Guarantee (recovery): `member ok-to-stop` counts only members that answer, have caught up and
// have no damage.
#[test]
fn only_working_members_count() {
    let sound = roll(3, &[], &[]);
    assert_eq!(Verdict::on_stop(&sound, &[2]).text(), "Yes, n2 may stop now: 2 of 3 voters would be left.");
    assert!(!Verdict::on_stop(&sound, &[2, 3]).is_yes());
    for trouble in
        [Trouble::Silent, Trouble::Behind, Trouble::CutOff, Trouble::Corrupt, Trouble::DiskFull, damaged()]
    {
        let expected = format!(
            "No, n2 must not stop now: 1 of 3 voters would be left, and the cluster needs 2. n3 {}.",
            trouble.text()
        );
        let troubled = roll(3, &[], &[(3, trouble)]);
        assert_eq!(Verdict::on_stop(&troubled, &[2]).text(), expected);
        assert!(Verdict::on_stop(&troubled, &[3]).is_yes());
    }
    assert!(!Verdict::on_stop(&Roll { leader: None, ..sound }, &[2]).is_yes());
}

#[test]
fn a_status_shows_the_trouble_of_its_own_member() {
    let trouble = |errors: &[&str], leader, applied| {
        let mut status = FullStatusResponse::default();
        status.errors.extend(errors.iter().map(|error| (*error).to_owned()));
        status.leader = leader;
        status.raft_applied_index = applied;
        Trouble::of(2, &status, Some(1), 10)
    };
    assert_eq!(trouble(&["memberID:2 alarm:NOSPACE ", "memberID:22 alarm:CORRUPT "], 1, 10), None);
    assert_eq!(trouble(&["memberID:2 alarm:CORRUPT "], 1, 10), Some(Trouble::Corrupt));
    assert_eq!(trouble(&["stalled: the disk has lost a block."], 1, 10), Some(damaged()));
    assert_eq!(trouble(&[], 0, 10), Some(Trouble::CutOff));
    assert_eq!(trouble(&[], 1, 9), Some(Trouble::Behind));
}

// Guarantee (shards): Members may stop only if a majority of the voters stays, and one of the
// replicas of each shard.
#[test]
fn both_kinds_of_majorities_are_checked() {
    let mut roll = roll(7, &[&[1, 2, 6], &[3, 6, 7]], &[]);
    let by_votes = Verdict::on_stop(&roll, &[3, 4, 5]);
    assert!(by_votes.lacks_votes && by_votes.stopped.is_empty());
    let by_shards = Verdict::on_stop(&roll, &[6, 7]);
    assert!(!by_shards.lacks_votes && by_shards.stopped == [1]);
    assert!(Verdict::on_stop(&roll, &[2, 3]).is_yes());

    roll.survey.map.shards[1].target = vec![2, 3, 7];
    assert_eq!(Verdict::on_stop(&roll, &[2, 3]).stopped, [1], "the move may end meanwhile");
    roll.survey.intents.away.push(Absence { member_id: 1, seconds: 60 });
    roll.survey.peers[6].answer.as_mut().expect("an answer").shards[1].held = false;
    let verdict = Verdict::on_stop(&roll, &[6]);
    assert_eq!(
        verdict.reason(),
        "shards 1 and 2 would be left without a majority. n1 is announced as away until `synod shard back n1`. \
         n7 has yet to copy shard 2."
    );
    let mut out = Vec::new();
    Printer::new(&mut out, Format::Json, Style::default()).print(&verdict).expect("printed");
    let json: serde_json::Value = serde_json::from_slice(&out).expect("JSON");
    assert_eq!(json["ok"], false);
    assert_eq!(json["stopped_shards"], serde_json::json!([1, 2]));
    assert_eq!(json["not_counted"][1]["name"], "n7");
}

// Guarantee (damage): `member remove` does not take away the last sound copy, but it removes a
// broken member from a cluster that has other troubles too.
#[test]
fn a_removal_keeps_a_sound_copy() {
    let one_damaged = roll(3, &[], &[(2, damaged()), (3, Trouble::Silent)]);
    assert!(Verdict::on_removal(&one_damaged, 3, None).is_yes());
    assert_eq!(Verdict::on_removal(&one_damaged, 1, None).bare, [0]);
    let two_damaged = roll(3, &[], &[(1, damaged()), (2, damaged()), (3, Trouble::Silent)]);
    assert_eq!(Verdict::on_removal(&two_damaged, 3, None).bare, [0], "it may return with the lost keys");

    let divided = roll(6, &[&[1, 2, 3], &[4, 5, 6]], &[(4, damaged()), (5, damaged())]);
    assert_eq!(Verdict::on_removal(&divided, 6, None).bare, [1]);
    let moved = |target: [u64; 3]| {
        Verdict::on_removal(&divided, 6, Some(&[[1, 2, 3].into(), BTreeSet::from(target)]))
    };
    assert_eq!(moved([3, 4, 5]).stopped, [1]);
    assert!(moved([2, 3, 4]).is_yes());
}

#[test]
fn a_member_that_only_the_command_misses_is_trusted_on_request() {
    let mut roll = roll(3, &[], &[(2, Trouble::Silent), (3, Trouble::Silent)]);
    roll.survey.map.shards[0].in_touch = vec![1, 2, 3];
    assert!(!Verdict::on_removal(&roll, 3, None).is_yes());
    roll.trust_the_cluster(3);
    assert!(Verdict::on_removal(&roll, 3, None).is_yes());
}

#[test]
fn members_without_shards_are_trusted_only_if_others_are_out_of_reach() {
    let mut dead = roll(5, &[&[1, 2, 3]], &[(4, Trouble::Silent), (5, Trouble::Silent)]);
    dead.trust_the_cluster(3);
    assert!(Verdict::on_removal(&dead, 3, None).lacks_votes);

    let mut hidden = roll(5, &[&[1, 2, 3]], &[2, 3, 4, 5].map(|id| (id, Trouble::Silent)));
    hidden.survey.map.shards[0].in_touch = vec![1, 2];
    hidden.trust_the_cluster(3);
    assert!(Verdict::on_removal(&hidden, 3, None).is_yes());
}

#[test]
fn a_member_that_has_never_started_is_named_as_such() {
    let mut roll = roll(3, &[], &[(3, Trouble::Silent)]);
    roll.survey.peers[2].member.client_ur_ls.clear();
    assert!(Verdict::on_stop(&roll, &[2]).reason().ends_with(" n3 has not started yet."));
}

#[test]
fn a_member_with_a_full_disk_can_be_replaced_while_all_are_full() {
    let full = roll(3, &[], &[1, 2, 3].map(|id| (id, Trouble::DiskFull)));
    assert!(Verdict::on_removal(&full, 3, None).is_yes());
}
