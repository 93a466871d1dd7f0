//! The part of `synod status` that is about the copies of a divided keyspace.

use synod_api::shards::{ListResponse, Shard};

use super::{MemberStatus, Verdict};
use crate::json::Object;
use crate::survey::{Peer, Survey, first_obstacle};
use crate::words::{self, counted, grouped, listed, verb};

/// A log with more entries is remarked on, if a shard that lacks replicas keeps it from shrinking.
const LOG_ENTRIES_NOTABLE: u64 = 10_000;

/// The state of the shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// It is that of the shard in the worst state.
    pub verdict: Verdict,
    /// The number of further replicas that any shard may lose and still take changes.
    pub(crate) losses_allowed: Option<usize>,
    /// Sentences, each with a space before it.
    pub text: String,
    /// The members of the shards without a running replica, and all holders that are down.
    lost: Vec<String>,
    down: Vec<String>,
    /// Whether the plan has too few copies of some shard, and whether too few members answer for
    /// them.
    lacks_copies: bool,
    lacks_members: bool,
    count: usize,
    copies: u32,
}

impl Health {
    /// The state according to one member's map. `None` if the keyspace is whole.
    pub fn new(map: ListResponse, members: &[MemberStatus]) -> Option<Health> {
        let peer = |status: &MemberStatus| Peer {
            member: status.member.clone(),
            answer: status.answer.as_ref().map(|_| ListResponse::default()).map_err(String::clone),
        };
        map.divided.then(|| Health::of(&Survey::new(map, members.iter().map(peer).collect())))
    }

    /// The state according to the answers of all members.
    pub fn of(survey: &Survey) -> Health {
        let shards = &survey.map.shards;
        let copies = survey.map.copies as usize;
        let ranks = |is: &dyn Fn(usize, &Shard) -> bool| -> Vec<usize> {
            (0..shards.len()).filter(|rank| is(*rank, &shards[*rank])).collect()
        };
        // A replica that catches up counts, as it does for the members that take changes.
        let up = |shard: &Shard| shard.replicas.iter().filter(|id| survey.answer(**id).is_some()).count();
        let spare = |shard: &Shard| up(shard).checked_sub(shard.replicas.len() / 2 + 1);
        let losses_allowed = shards.iter().map(spare).min().flatten();
        let away = ranks(&|_, shard| up(shard) == 0);
        let frozen = ranks(&|_, shard| up(shard) > 0 && spare(shard).is_none());
        let short = ranks(&|_, shard| spare(shard).is_some() && up(shard) < copies);

        let mut text = String::new();
        if let Some(allowed) = losses_allowed.filter(|_| short.is_empty()) {
            let allowed = if allowed == 0 { "none".to_owned() } else { allowed.to_string() };
            text += &format!(" Each key has {}; {allowed} may be lost.", counted(copies, "copy"));
        }
        let mut say = |ranks: &[usize], singular, plural| {
            if !ranks.is_empty() {
                text += &format!(" S{} {}.", &words::shards(ranks)[1..], verb(ranks.len(), singular, plural));
            }
        };
        say(
            &away,
            "is unavailable: none of its replicas answers",
            "are unavailable: none of their replicas answers",
        );
        say(
            &frozen,
            "takes no changes: most of its replicas are down",
            "take no changes: most of their replicas are down",
        );
        say(&short, "has too few copies", "have too few copies");
        let verdict = match losses_allowed {
            None => Verdict::Unhealthy,
            Some(_) if !short.is_empty() => Verdict::Degraded,
            Some(_) => Verdict::Healthy,
        };
        let entries = survey.map.log_entries;
        if losses_allowed.is_none() && entries > LOG_ENTRIES_NOTABLE {
            text += &format!(
                " The log is held back for the missing replicas: it has {} entries.",
                grouped(entries)
            );
        }
        let down = shards.iter().flat_map(|shard| &shard.target).filter(|id| survey.answer(**id).is_none());
        let able = survey.peers.iter().filter(|peer| peer.answer.is_ok() && !peer.member.is_learner);
        Health {
            verdict,
            losses_allowed,
            text: text + &copying(survey),
            lost: survey.names(away.iter().flat_map(|rank| &shards[*rank].replicas)),
            down: survey.names(down),
            lacks_copies: shards.iter().any(|shard| shard.target.len() < copies),
            lacks_members: able.count() < copies,
            count: shards.len(),
            copies: survey.map.copies,
        }
    }

    /// A sentence about a step that can bring all copies back now, unless the present plan does
    /// that. A rebalance gets `flags`. `waits_for` tells whether the planner gives a reason for
    /// missing copies.
    pub fn advice(&self, flags: &str, waits_for: &dyn Fn(&str) -> bool) -> String {
        let cure = match () {
            () if !self.lost.is_empty() => {
                let lost = listed(&self.lost);
                return format!(
                    " Start {lost} again. For keys that are lost for good, see `synod shard abandon --help`."
                );
            }
            () if waits_for("no_room") => "make room: compact the history, raise the quotas or add a member",
            () if ["no_source", "unmeasured"].into_iter().any(waits_for) => return String::new(),
            () if self.lacks_members => &format!("add a member and run `synod shard rebalance{flags}`"),
            () => &format!("run `synod shard rebalance{flags}`"),
        };
        match (self.down.is_empty(), self.lacks_copies) {
            (false, _) => format!(" Start {} again, or {cure}.", listed(&self.down)),
            (true, true) => format!(" To get the missing copies, {cure}."),
            (true, false) => String::new(),
        }
    }

    /// The value of `shards` in the document of `synod status --json`.
    pub fn to_json(&self) -> String {
        let allowed = self.losses_allowed.map_or("null".into(), |count| count.to_string());
        let sizes = Object::new().number("count", self.count as u64).number("copies", self.copies);
        sizes.raw("losses_allowed", &allowed).finish()
    }
}

/// A sentence about the copies that are being made.
fn copying(survey: &Survey) -> String {
    match (survey.pending().count(), first_obstacle(survey)) {
        (0, _) => String::new(),
        (_, Some(obstacle)) => format!(" S{}.", &obstacle[1..]),
        (count, None) => format!(" {} {} being copied.", counted(count, "replica"), verb(count, "is", "are")),
    }
}
