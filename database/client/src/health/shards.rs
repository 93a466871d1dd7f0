//! The part of `synod status` that is about the copies of a divided keyspace.

use std::collections::BTreeSet;

use synod_api::shards::{ListResponse, Shard};
use synod_api::summary::{Assessment, Outlook};

use super::planner::names;
use super::{MemberStatus, Verdict};
use crate::json::Object;
use crate::survey::{Peer, Survey, first_obstacle};
use crate::words::{self, counted, grouped, listed, verb};

/// A log with more entries is remarked on, if a shard that lacks replicas keeps it from shrinking.
const LOG_ENTRIES_NOTABLE: u64 = 10_000;

/// The state of the shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// The verdict on the shard in the worst state.
    pub verdict: Verdict,
    /// The number of further replicas that any shard may lose and still take changes; `None` if
    /// some shard has no majority.
    pub(crate) losses_allowed: Option<usize>,
    /// The sentences about the shards, each with a space before it.
    pub text: String,
    /// The names of the members that hold a shard of which no replica answers.
    lost: Vec<String>,
    /// The members that shall hold a shard and do not answer, in ascending order.
    down: Vec<u64>,
    /// Whether the plan has too few copies of some shard.
    lacks_copies: bool,
    /// The members that do not answer, in ascending order.
    silent: Vec<u64>,
    /// The members that answer and are no learners.
    able: Vec<u64>,
    /// The number of shards.
    count: usize,
    /// The number of replicas that each shard shall have.
    copies: u32,
}

impl Health {
    /// The state according to one member's map. `None` if the keyspace is whole.
    pub fn new(map: ListResponse, members: &[MemberStatus]) -> Option<Health> {
        if !map.divided {
            return None;
        }
        // The members were not asked for their maps, so an empty one stands for each answer.
        let peer = |status: &MemberStatus| Peer {
            member: status.member.clone(),
            answer: status.answer.as_ref().map(|_| ListResponse::default()).map_err(String::clone),
        };
        let ailing = members.iter().filter(|status| status.has_ailment());
        let ailing = Vec::from_iter(ailing.map(|status| status.member.id));
        let survey = Survey::new(map, members.iter().map(peer).collect());
        Some(Health::with_ailing(&survey, &ailing))
    }

    /// The state according to the answers of all members.
    pub fn of(survey: &Survey) -> Health {
        Health::with_ailing(survey, &[])
    }

    /// The `ailing` members are stalled or recovering. They may serve now, but they cannot stand in
    /// for a replica that is lost.
    fn with_ailing(survey: &Survey, ailing: &[u64]) -> Health {
        let shards = &survey.map.shards;
        let copies = survey.map.copies as usize;
        let losses_allowed = losses_allowed(survey, ailing);
        let shortages = Shortages::of(survey);
        let verdict = match losses_allowed {
            None => Verdict::Unhealthy,
            Some(_) if !shortages.too_few_copies.is_empty() => Verdict::Degraded,
            Some(_) => Verdict::Healthy,
        };

        let down = shards.iter().flat_map(|shard| &shard.target).filter(|id| survey.answer(**id).is_none());
        let able = survey.peers.iter().filter(|peer| peer.answer.is_ok() && !peer.member.is_learner);
        let silent = survey.peers.iter().filter(|peer| peer.answer.is_err());
        Health {
            verdict,
            losses_allowed,
            text: sentences(survey, &shortages, losses_allowed),
            lost: survey.names(shortages.unavailable.iter().flat_map(|rank| &shards[*rank].replicas)),
            down: BTreeSet::from_iter(down.copied()).into_iter().collect(),
            lacks_copies: shards.iter().any(|shard| shard.target.len() < copies),
            silent: BTreeSet::from_iter(silent.map(|peer| peer.member.id)).into_iter().collect(),
            able: able.map(|peer| peer.member.id).collect(),
            count: shards.len(),
            copies: survey.map.copies,
        }
    }

    /// A sentence about a step that can bring all copies back now. It is empty if the present plan
    /// does that, or if no step is known. The leader names the step in its `outlook`, after trying
    /// it with the function that would refuse it.
    pub fn advice(&self, outlook: &Outlook, name: &dyn Fn(u64) -> String) -> String {
        if !self.lost.is_empty() {
            let lost = listed(&self.lost);
            return format!(
                " Start {lost} again. For keys that are lost for good, see `synod shard abandon --help`."
            );
        }
        let assessment = outlook.assessment.clone().unwrap_or_else(|| self.estimate(outlook));
        // The members that the operator is told to start: the absent ones that shall hold a shard
        // or whose whole zone is absent, unless their absence is announced.
        let mut down = [&self.down[..], &assessment.absent_with_zone].concat();
        down.retain(|id| self.silent.contains(id) && !outlook.away_seconds.contains_key(id));
        let down = names(&down, name);

        let cure = match assessment.remedy.as_str() {
            // The leader has not noticed a change yet, or a command would not reach some member.
            _ if assessment.absent != self.silent => None,
            "rebalance" => {
                // A plain rebalance would give shards to the members that are leaving.
                let without = outlook.leaving.iter().map(|id| format!(" --without {}", name(*id)));
                Some(format!("run `synod shard rebalance{}`", String::from_iter(without)))
            }
            "back" => Some(format!("run `synod shard back {}`", names(&assessment.recalled, name).join(" "))),
            "make_room" => {
                Some("make room: compact the history, free disk space or raise the quotas".to_owned())
            }
            // A cluster that lacks a voter may refuse a new one.
            "add_member" if !down.is_empty() => {
                let them = verb(down.len(), "it", "them");
                Some(format!("remove {them} and add {}", verb(down.len(), "a member", "members")))
            }
            "add_member" => Some("add a member".to_owned()),
            _ => None,
        };
        match cure {
            Some(cure) if down.is_empty() => format!(" To get the missing copies, {cure}."),
            Some(cure) => format!(" Start {} again, or {cure}.", listed(&down)),
            None if down.is_empty() => String::new(),
            None => format!(" Start {} again.", listed(&down)),
        }
    }

    /// A stand-in for the assessment that a leader of an earlier version does not give. It has the
    /// remedy as far as that can be told without the sizes of the shards.
    fn estimate(&self, outlook: &Outlook) -> Assessment {
        let waits_for = |reason| {
            outlook.obstacles.iter().any(|obstacle| obstacle.need == "copy" && obstacle.reason == reason)
        };
        let is_excused = |id: &u64| outlook.leaving.contains(id) || outlook.away_seconds.contains_key(id);
        let mut assessment = Assessment::default();
        assessment.absent.clone_from(&self.silent);
        assessment.recalled.extend(self.able.iter().copied().filter(is_excused));

        let copies = self.copies as usize;
        let remedy = if self.down.is_empty() && !self.lacks_copies {
            ""
        } else if waits_for("no_room") {
            "make_room"
        } else if waits_for("no_source") || waits_for("unmeasured") {
            ""
        } else if self.able.len() < copies {
            "add_member"
        } else if self.able.len() - assessment.recalled.len() < copies {
            "back"
        } else {
            "rebalance"
        };
        assessment.remedy = remedy.to_owned();
        assessment
    }

    /// The value of `shards` in the document of `synod status --json`.
    pub fn to_json(&self) -> String {
        let allowed = self.losses_allowed.map_or("null".into(), |count| count.to_string());
        let sizes = Object::new().number("count", self.count as u64).number("copies", self.copies);
        sizes.raw("losses_allowed", &allowed).finish()
    }
}

/// The ranks of the shards that lack replicas, by how many of their replicas answer.
#[derive(Default)]
struct Shortages {
    /// No replica answers.
    unavailable: Vec<usize>,
    /// Some replicas answer, but no majority.
    without_majority: Vec<usize>,
    /// A majority answers, but fewer replicas than each shard shall have.
    too_few_copies: Vec<usize>,
}

impl Shortages {
    fn of(survey: &Survey) -> Shortages {
        let mut shortages = Shortages::default();
        for (rank, shard) in survey.map.shards.iter().enumerate() {
            let answering = answering_replicas(survey, shard);
            if answering == 0 {
                shortages.unavailable.push(rank);
            } else if answering < majority(shard) {
                shortages.without_majority.push(rank);
            } else if answering < survey.map.copies as usize {
                shortages.too_few_copies.push(rank);
            }
        }
        shortages
    }
}

/// The number of a shard's replicas that answer. One that catches up counts, as it does when the
/// members decide whether to take a change.
fn answering_replicas(survey: &Survey, shard: &Shard) -> usize {
    shard.replicas.iter().filter(|id| survey.answer(**id).is_some()).count()
}

fn majority(shard: &Shard) -> usize {
    shard.replicas.len() / 2 + 1
}

/// The least number of replicas that a shard has beyond its majority, not counting the `ailing`
/// ones. `None` if some shard has no majority.
fn losses_allowed(survey: &Survey, ailing: &[u64]) -> Option<usize> {
    let mut by_shard = Vec::new();
    for shard in &survey.map.shards {
        let beyond_majority = answering_replicas(survey, shard).checked_sub(majority(shard))?;
        let ailing_replicas = shard.replicas.iter().filter(|id| ailing.contains(id)).count();
        by_shard.push(beyond_majority.saturating_sub(ailing_replicas));
    }
    by_shard.into_iter().min()
}

/// The sentences about the shards, each with a space before it.
fn sentences(survey: &Survey, shortages: &Shortages, losses_allowed: Option<usize>) -> String {
    let mut text = String::new();
    if shortages.too_few_copies.is_empty()
        && let Some(allowed) = losses_allowed
    {
        let copies = survey.map.copies as usize;
        let allowed = if allowed == 0 { "none".to_owned() } else { allowed.to_string() };
        text += &format!(" Each key has {}; {allowed} may be lost.", counted(copies, "copy"));
    }

    text += &about_shards(
        &shortages.unavailable,
        "is unavailable: none of its replicas answers",
        "are unavailable: none of their replicas answers",
    );
    text += &about_shards(
        &shortages.without_majority,
        "takes no changes: most of its replicas are down",
        "take no changes: most of their replicas are down",
    );
    text += &about_shards(&shortages.too_few_copies, "has too few copies", "have too few copies");

    let entries = survey.map.log_entries;
    if losses_allowed.is_none() && entries > LOG_ENTRIES_NOTABLE {
        text +=
            &format!(" The log is held back for the missing replicas: it has {} entries.", grouped(entries));
    }
    text + &copying(survey)
}

/// A sentence whose subject is the shards with these ranks; empty if there are none.
fn about_shards(ranks: &[usize], singular: &str, plural: &str) -> String {
    if ranks.is_empty() {
        return String::new();
    }
    format!(" {} {}.", capitalized(&words::shards(ranks)), verb(ranks.len(), singular, plural))
}

/// Gives a capital to a phrase that begins with "shard".
fn capitalized(phrase: &str) -> String {
    format!("S{}", &phrase[1..])
}

/// A sentence about the copies that are being made.
fn copying(survey: &Survey) -> String {
    match (survey.pending().count(), first_obstacle(survey)) {
        (0, _) => String::new(),
        (_, Some(obstacle)) => format!(" {}.", capitalized(&obstacle)),
        (count, None) => format!(" {} {} being copied.", counted(count, "replica"), verb(count, "is", "are")),
    }
}

#[cfg(test)]
mod tests {
    use synod_api::etcdserverpb::{FullStatusResponse, Member};

    use super::*;

    /// The advice for four members and a shard at the first three, while n3 does not answer.
    fn advice(change: impl FnOnce(&mut Outlook)) -> String {
        let shard = Shard { replicas: vec![1, 2, 3], target: vec![1, 2, 3], ..Shard::default() };
        let map = ListResponse { divided: true, copies: 3, shards: vec![shard], ..ListResponse::default() };
        let peer = |id| Peer {
            member: Member { id, ..Member::default() },
            answer: if id == 3 { Err("refused".to_owned()) } else { Ok(map.clone()) },
        };
        let health = Health::of(&Survey::new(map.clone(), (1..=4).map(peer).collect()));
        let mut outlook = Outlook::default();
        change(&mut outlook);
        health.advice(&outlook, &|id| format!("n{id}"))
    }

    #[test]
    fn a_damaged_replica_leaves_no_other_to_spare() {
        let shard = Shard { replicas: vec![1, 2, 3], target: vec![1, 2, 3], ..Shard::default() };
        let map = ListResponse { divided: true, copies: 3, shards: vec![shard], ..ListResponse::default() };
        let member = |id| {
            let mut status = FullStatusResponse::default();
            if id == 3 {
                status.errors.push("stalled: the disk has lost a block".to_owned());
            }
            MemberStatus { member: Member { id, ..Member::default() }, answer: Ok(status) }
        };
        let health = Health::new(map, &[1, 2, 3].map(member)).expect("a divided keyspace");
        assert_eq!(health.text, " Each key has 3 copies; none may be lost.");
    }

    // Guarantee (shards): The status advises only the command that the leader has tried, and only
    // if it reaches the same members.
    #[test]
    fn the_advice_is_the_leaders() {
        let of_leader = |remedy: &str, absent: &[u64]| {
            advice(|outlook| {
                let assessment = outlook.assessment.insert(Assessment::default());
                assessment.remedy = remedy.to_owned();
                assessment.absent = absent.to_vec();
                assessment.recalled = vec![4];
            })
        };
        assert_eq!(of_leader("rebalance", &[3]), " Start n3 again, or run `synod shard rebalance`.");
        assert_eq!(of_leader("back", &[3]), " Start n3 again, or run `synod shard back n4`.");
        assert_eq!(of_leader("add_member", &[3]), " Start n3 again, or remove it and add a member.");
        assert_eq!(of_leader("", &[3]), " Start n3 again.");
        assert_eq!(of_leader("rebalance", &[]), " Start n3 again.");
        let of_earlier_leader = advice(|outlook| outlook.leaving = vec![4]);
        assert_eq!(of_earlier_leader, " Start n3 again, or run `synod shard back n4`.");
    }
}
