//! The cluster's health, computed from the members' answers, as a sentence, a table and JSON.

mod links;
mod outlooks;
mod planner;
mod shards;
mod split;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use synod_api::etcdserverpb::{FullStatusResponse, Member};
use synod_api::summary::{BACKUP_AGE_MAX, Release};
use synod_cli_support::{Exit, size};

use crate::Summary;
use crate::clock::ClockOffset;
use crate::errors::NO_LEADER;
use crate::json::{self, Object};
use crate::table::Table;
use crate::words::{listed, name, verb};
use links::Links;
use outlooks::Outlooks;
pub use shards::Health;
use split::Views;

/// Prefix of errors about a stalled part of a member.
const STALLED: &str = "stalled: ";
/// Prefix of the error of a member that has lost data, and has no vote until it has caught up.
const RECOVERING: &str = "recovering:";
/// The cause of the verdict on a split cluster.
const SPLIT: &str = "but they form separate clusters, which accept different writes";

/// If more members report the same alarms, the sentence gives only their number.
const REPEATED_ALARMS_MAX: usize = 5;

/// Version of the JSON document. It changes when a field changes its meaning.
const SCHEMA: &str = "synod.status/1";

/// A member with its own status, or the reason why there is none.
#[derive(Debug)]
pub struct MemberStatus {
    /// Its entry in the member list.
    pub member: Member,
    /// The error is a text for the user.
    pub answer: Result<FullStatusResponse, String>,
}

impl MemberStatus {
    /// A sentence about its stalled part or its recovery, with a space before it.
    fn ailment(&self) -> Option<String> {
        let errors = &self.answer.as_ref().ok()?.errors;
        let said = errors.iter().find(|error| is_ailment(error))?;
        Some(format!(" {} is {}.", name(&self.member), said.trim_end_matches('.')))
    }
}

/// The members with their statuses.
#[derive(Debug)]
pub struct Report {
    /// Sorted by name.
    pub members: Vec<MemberStatus>,
    /// The ids of the members that have no vote and are no learners.
    pub observers: Vec<u64>,
    /// Present if the keyspace is divided.
    pub shards: Option<Health>,
    /// What each member and endpoint takes for its cluster.
    pub views: Views,
    pub(crate) links: Links,
    /// By id, for the members that report one.
    releases: BTreeMap<u64, Release>,
    /// By id, for the members that tell their time.
    clocks: BTreeMap<u64, ClockOffset>,
    outlooks: Outlooks,
    /// Sentences about troubles that cost no vote, each with a space before it.
    warnings: String,
    /// The age of the oldest continuous backup, in seconds.
    backup_age: Option<f64>,
}

/// The cluster's health, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Every member answers, one leads, and there is no alarm.
    Healthy,
    /// The cluster serves, but a member or a copy is missing, or a member is stalled, recovering,
    /// behind, cut off, unknown to the leader or reached by a detour, or has a warning.
    Degraded,
    /// The cluster or one of its shards cannot serve, it is split, or a member has an alarm.
    Unhealthy,
}

impl Verdict {
    /// The exit code of `synod status`.
    pub fn exit(self) -> Exit {
        match self {
            Self::Healthy => Exit::Fine,
            Self::Degraded => Exit::Partial,
            Self::Unhealthy => Exit::Bad,
        }
    }
}

impl Report {
    /// A report that knows nothing of shards, views and links yet.
    pub fn new(members: Vec<MemberStatus>, observers: Vec<u64>) -> Report {
        Report {
            members,
            observers,
            shards: None,
            views: Views::default(),
            links: Links::default(),
            releases: BTreeMap::new(),
            clocks: BTreeMap::new(),
            outlooks: Outlooks::default(),
            warnings: String::new(),
            backup_age: None,
        }
    }

    /// The report on members with their answers.
    pub fn of_summaries(
        answers: impl Iterator<Item = (Member, Result<Summary, String>)>,
        observers: Vec<u64>,
    ) -> Report {
        let mut report = Report::new(Vec::new(), observers);
        for (member, answer) in answers {
            if let Ok(summary) = &answer {
                report.views.add(summary);
                report.links.add(summary);
                if summary.status.leader == member.id {
                    report.backup_age = summary.backup_age_seconds;
                }
                report.warnings.extend(summary.warnings.iter().map(|it| format!(" {} {it}.", name(&member))));
                report.outlooks.0.extend(summary.outlook.clone().map(|outlook| (member.id, outlook)));
                report.releases.extend(summary.release.clone().map(|release| (member.id, release)));
                report.clocks.extend(summary.clock.map(|clock| (member.id, clock)));
            }
            report.members.push(MemberStatus { member, answer: answer.map(|summary| summary.status) });
        }
        report
    }

    /// The member to ask for the shard map: the one that has applied most.
    pub fn informant(&self) -> Option<&Member> {
        self.answering().max_by_key(|(_, status)| status.raft_applied_index).map(|(member, _)| member)
    }

    /// The worse of the verdicts on the members and on the shards.
    pub fn verdict(&self) -> Verdict {
        self.verdict_on_members().max(self.shards.as_ref().map_or(Verdict::Healthy, |shards| shards.verdict))
    }

    fn verdict_on_members(&self) -> Verdict {
        if self.failures_allowed().is_none() || self.leader().is_none() || !self.alarms().is_empty() {
            Verdict::Unhealthy
        } else if self.views.complaint().is_some()
            || self.links.has_detour()
            || !self.warnings.is_empty()
            || self.backup_age.is_some_and(|age| age > BACKUP_AGE_MAX.as_secs_f64())
            || self.outlooks.show_trouble(self.leader())
            || self.members.iter().any(|member| !self.is_working(member))
        {
            Verdict::Degraded
        } else {
            Verdict::Healthy
        }
    }

    /// The cluster's health, and how many more members may fail.
    pub fn sentence(&self) -> String {
        let counted = self.counted();
        let standing = match (self.failures_allowed(), self.leader()) {
            (Some(allowed), Some(leader)) => {
                let (verdict, leader) = (self.verdict(), self.name_of(leader));
                let stop = if self.observers.is_empty() { ';' } else { '.' };
                format!("{verdict:?}: {counted}, {leader} leads{stop} {}.", self.may_fail(allowed))
            }
            _ => format!("Unhealthy: {counted}, {}.", self.cause()),
        };
        standing + &self.complaints()
    }

    /// The same as [`Report::sentence`], as a heading and the text below it.
    pub fn heading_and_text(&self) -> (String, String) {
        let (verdict, counted) = (self.verdict(), self.counted());
        let (heading, standing) = match (self.failures_allowed(), self.leader()) {
            (Some(allowed), Some(leader)) => {
                let heading = match (self.verdict_on_members(), verdict) {
                    (Verdict::Unhealthy, _) => "an alarm is raised".into(),
                    (_, Verdict::Unhealthy) => "a shard has too few replicas".into(),
                    _ => self.may_fail(allowed),
                };
                (heading, format!("and {} leads", self.name_of(leader)))
            }
            (Some(_), None) => ("no member leads".into(), self.cause()),
            (None, _) if self.views.is_split() => ("the cluster is split".into(), self.cause()),
            (None, _) => ("the majority is lost".into(), self.cause()),
        };
        (format!("{verdict:?}: {heading}"), format!("{counted}, {standing}.{}", self.complaints()))
    }

    /// Whether a member answers, has no ailment, and knows the leader if there is one.
    fn is_working(&self, member: &MemberStatus) -> bool {
        member.answer.is_ok() && member.ailment().is_none() && !self.is_cut_off(member)
    }

    fn is_cut_off(&self, member: &MemberStatus) -> bool {
        self.leader().zip(member.answer.as_ref().ok()).is_some_and(|(leader, status)| status.leader != leader)
    }

    fn counted(&self) -> String {
        let (all, answering) = (self.members.len(), self.answering().count());
        let answer = if answering == 1 { "answers" } else { "answer" };
        format!("{answering} of {all} members {answer}")
    }

    /// Why the cluster cannot serve, if it cannot.
    fn cause(&self) -> String {
        match self.failures_allowed() {
            None if self.views.is_split() => SPLIT.to_owned(),
            None if !self.observers.is_empty() => {
                let (voters, working) = (self.voters().count(), self.working_voters());
                format!("but the cluster needs {} of its {voters} voters, and has {working}", voters / 2 + 1)
            }
            None => format!("but the cluster needs {} voting members", self.voters().count() / 2 + 1),
            Some(_) => "but none of them leads".to_owned(),
        }
    }

    fn may_fail(&self, allowed: usize) -> String {
        let of_shards = self.shards.as_ref().map_or(allowed, |shards| shards.losses_allowed.unwrap_or(0));
        if !self.observers.is_empty() && self.shards.is_none() {
            let allowed = match (allowed, self.voters().all(|voter| self.is_working(voter))) {
                (0, true) => "none".to_owned(),
                (0, false) => "no more".to_owned(),
                (allowed, true) => allowed.to_string(),
                (allowed, false) => format!("{allowed} more"),
            };
            return format!("{} vote, {allowed} of them may fail", self.voters().count());
        }
        let votes = if self.observers.is_empty() {
            String::new()
        } else {
            format!("{} vote; ", self.voters().count())
        };
        let more = if self.members.iter().all(|member| self.is_working(member)) { "" } else { "more " };
        match allowed.min(of_shards) {
            0 => format!("{votes}no {more}member may fail"),
            1 => format!("{votes}1 {more}member may fail"),
            many => format!("{votes}{many} {more}members may fail"),
        }
    }

    /// Sentences about shards, single members and alarms, each with a space before it.
    fn complaints(&self) -> String {
        let cut_off = self.members.iter().filter(|member| self.is_cut_off(member) && !self.views.is_split());
        let cut_off = cut_off.map(|member| match member.answer.as_ref().map_or(0, |status| status.leader) {
            0 => format!(" {} knows no leader.", name(&member.member)),
            former => format!(" {} takes {} for the leader.", name(&member.member), self.name_of(former)),
        });
        let ailments = self.members.iter().filter_map(MemberStatus::ailment);
        let shards = self.shards.iter().map(|shards| self.about_shards(shards));
        let members: String =
            self.views.complaint().into_iter().chain(shards).chain(ailments).chain(cut_off).collect();
        let name = |id| self.name_of(id);
        let members = members
            + &self.warnings
            + &self.backup_age.map(|age| format!(" The backup is {age:.1} s old.")).unwrap_or_default()
            + &self.links.complaints(&name)
            + &self.outlooks.complaints(self.leader(), &name);
        match self.alarms() {
            alarms if alarms.is_empty() => members,
            alarms => format!("{members} Alarm: {}.", alarms.join("; ")),
        }
    }

    /// The sentences about the copies. Every cure but a restart needs a leader.
    fn about_shards(&self, shards: &Health) -> String {
        let down = || self.members.iter().filter(|it| it.answer.is_err()).map(|it| &it.member);
        let outlook = self.outlooks.of(self.leader()).cloned().unwrap_or_default();
        let is_announced = down().count() > 0 && down().all(|it| outlook.away_seconds.contains_key(&it.id));
        match (self.failures_allowed(), self.leader()) {
            (Some(_), Some(_)) if !is_announced => {
                shards.text.clone() + &shards.advice(&outlook, &|id| self.name_of(id))
            }
            // Perhaps only this client does not reach the others.
            _ if self.answering().any(|(_, status)| status.leader != 0) => shards.text.clone(),
            (None, _) if down().count() > 0 => format!(
                " No shard takes changes. Start {} again. If most voters are lost for good, see `--force-new-cluster` \
                 in the manual's page on shards.",
                listed(&Vec::from_iter(down().map(name)))
            ),
            _ => " No shard takes changes.".to_owned(),
        }
    }

    /// Writes the sentence, a table of the members, and one of their links.
    pub fn write(&self, out: &mut dyn Write, with_borders: bool) -> io::Result<()> {
        writeln!(out, "{}\n", self.sentence())?;
        let write = if with_borders { Table::write } else { Table::write_plain };
        write(&self.table(), out)?;
        let Some(links) = self.links.table(&|id| self.name_of(id), self.leader()) else { return Ok(()) };
        writeln!(out)?;
        write(&links, out)
    }

    /// The document of `synod status --json`, on one line.
    pub fn to_json(&self) -> String {
        let cluster =
            self.answering().find_map(|(_, status)| status.header.as_ref()).map_or(0, |h| h.cluster_id);
        let leader = self.leader().map_or("null".into(), |id| json::string(&format!("{id:x}")));
        let allowed = self.failures_allowed().map_or("null".into(), |count| count.to_string());
        Object::new()
            .text("schema", SCHEMA)
            .text("health", &format!("{:?}", self.verdict()).to_lowercase())
            .text("sentence", &self.sentence())
            .text("cluster_id", &format!("{cluster:x}"))
            .raw("leader", &leader)
            .number_always("voters", self.voters().count() as u64)
            .number_always("answering", self.answering().count() as u64)
            .raw("failures_allowed", &allowed)
            .object("backup_age_seconds", self.backup_age.map(|age| format!("{age:.3}")))
            .object("shards", self.shards.as_ref().map(Health::to_json))
            .object(
                "planner",
                self.outlooks.of(self.leader()).map(|outlook| {
                    let planner =
                        Object::new().text("mode", &outlook.auto).text("next_step", &outlook.next_step);
                    let obstacles = outlook.obstacles.iter().map(|it| {
                        let kind = Object::new().text("need", &it.need).text("reason", &it.reason);
                        kind.number("shards", it.ranks.len() as u64)
                            .text("text", &planner::obstacle(it))
                            .finish()
                    });
                    planner
                        .number("next_step_seconds", outlook.next_step_seconds)
                        .list("waiting", obstacles)
                        .finish()
                }),
            )
            .raw("members", &json::list(self.members.iter().map(|member| self.member_json(member))))
            .finish()
    }

    fn voters(&self) -> impl Iterator<Item = &MemberStatus> {
        self.members.iter().filter(|member| !member.member.is_learner && !self.is_observer(member))
    }

    pub(crate) fn is_observer(&self, member: &MemberStatus) -> bool {
        self.observers.contains(&member.member.id)
    }

    fn working_voters(&self) -> usize {
        self.voters().filter(|member| self.is_working(member)).count()
    }

    fn answering(&self) -> impl Iterator<Item = (&Member, &FullStatusResponse)> {
        self.members.iter().filter_map(|member| Some((&member.member, member.answer.as_ref().ok()?)))
    }

    /// How many more voters may fail without losing the majority; `None` if it is lost, or if the
    /// cluster is split.
    fn failures_allowed(&self) -> Option<usize> {
        let majority = self.voters().count() / 2 + 1;
        self.working_voters().checked_sub(majority).filter(|_| !self.views.is_split())
    }

    /// The leader of the newest known term, if it answers.
    pub fn leader(&self) -> Option<u64> {
        let newest =
            self.answering().filter(|(_, status)| status.leader != 0).max_by_key(|(_, s)| s.raft_term)?;
        let leader = newest.1.leader;
        self.answering().any(|(member, _)| member.id == leader).then_some(leader)
    }

    /// The name of a member, or its id if it has none or is not listed.
    pub fn name_of(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.member.id == id);
        member.map_or_else(|| format!("{id:x}"), |member| name(&member.member))
    }

    fn alarms(&self) -> Vec<String> {
        let of_member = |(member, status): (&Member, &FullStatusResponse)| {
            let is_alarm = |error: &&String| !is_ailment(error) && *error != NO_LEADER;
            let raised = status.errors.iter().filter(is_alarm);
            let raised: Vec<&str> = raised.map(String::as_str).collect();
            (!raised.is_empty()).then(|| (name(member), raised.join(", ")))
        };
        let all: Vec<(String, String)> = self.answering().filter_map(of_member).collect();
        if let Some(full) = self.full_members().filter(|_| self.shards.is_some() && !all.is_empty()) {
            let (are, their) = (verb(full.len(), "is", "are"), verb(full.len(), "its", "their"));
            let waits_for = |reason| self.outlooks.waits(self.leader(), "room", reason);
            let cure = match () {
                () if self.failures_allowed().and(self.leader()).is_none() || waits_for("single_key") => "",
                () if waits_for("off") => ". Compact the history, or run `synod shard auto repair`",
                () => ". Compact the history, raise the quota, or add members",
            };
            return vec![format!(
                "{} {are} full (NOSPACE), so {their} shards take no puts{cure}",
                listed(&full)
            )];
        }
        // Every member lists the alarms of the whole cluster.
        if all.len() > REPEATED_ALARMS_MAX && all.iter().all(|(_, raised)| *raised == all[0].1) {
            return vec![format!("{} members report {}", all.len(), all[0].1.trim_end())];
        }
        all.iter().map(|(name, raised)| format!("{name} reports {raised}")).collect()
    }

    /// The names of the members with the alarm NOSPACE; `None` if there is any other alarm.
    fn full_members(&self) -> Option<Vec<String>> {
        let errors = self.answering().flat_map(|(_, status)| &status.errors);
        let full = errors.filter(|error| !is_ailment(error) && *error != NO_LEADER).map(|error| {
            let id = error.strip_prefix("memberID:")?.trim_end().strip_suffix(" alarm:NOSPACE")?;
            id.parse().ok().filter(|id| *id != 0).map(|id| self.name_of(id))
        });
        Some(full.collect::<Option<BTreeSet<String>>>()?.into_iter().collect())
    }

    /// The highest committed log index that any member knows.
    pub fn newest_index(&self) -> u64 {
        self.answering().map(|(_, status)| status.raft_index).max().unwrap_or(0)
    }

    /// `leader`, `follower`, `observer`, `learner` or `no answer`.
    pub fn role(&self, member: &MemberStatus) -> &'static str {
        match &member.answer {
            Err(_) => "no answer",
            Ok(_) if member.member.is_learner => "learner",
            Ok(_) if self.leader() == Some(member.member.id) => "leader",
            Ok(status) if status.leader == member.member.id && self.views.is_split() => "leader",
            Ok(_) if self.is_observer(member) => "observer",
            Ok(_) => "follower",
        }
    }

    fn table(&self) -> Table {
        let row = |member: &MemberStatus| {
            let endpoint = member.member.client_ur_ls.first().cloned().unwrap_or_default();
            let mut row = vec![name(&member.member), self.role(member).to_owned(), endpoint];
            let release = self.releases.get(&member.member.id);
            match &member.answer {
                Ok(status) => row.extend([
                    status.raft_term.to_string(),
                    status.raft_applied_index.to_string(),
                    self.newest_index().saturating_sub(status.raft_applied_index).to_string(),
                    size(status.db_size),
                    status.version.clone(),
                    release.map_or("-".into(), |release| release.version.clone()),
                    release.map_or("-".into(), |release| release.format_level.to_string()),
                    self.clocks.get(&member.member.id).map_or("-".into(), ClockOffset::to_string),
                    status.errors.join(", "),
                ]),
                Err(reason) => {
                    row.extend(std::iter::repeat_n("-".to_owned(), 8));
                    let kind = if self.is_observer(member) { "an observer; " } else { "" };
                    row.push(format!("{kind}{reason}"));
                }
            }
            row
        };
        let headings = "member,role,endpoint,term,applied,behind,size,version,synod,level,clock,note";
        Table::new(headings, self.members.iter().map(row))
    }

    fn member_json(&self, member: &MemberStatus) -> String {
        let strings = |texts: &[String]| json::list(texts.iter().map(|text| json::string(text)));
        let fields = Object::new()
            .text("id", &format!("{:x}", member.member.id))
            .text("name", &member.member.name)
            .raw("endpoints", &strings(&member.member.client_ur_ls))
            .text("role", self.role(member));
        // A member that does not answer has no role.
        let fields = if self.is_observer(member) { fields.raw("observer", "true") } else { fields };
        let clock = self.clocks.get(&member.member.id);
        let fields = match &member.answer {
            Err(reason) => fields.text("reason", reason),
            Ok(status) => fields
                .number_always("term", status.raft_term)
                .number_always("index", status.raft_index)
                .number_always("applied", status.raft_applied_index)
                .number_always("behind", self.newest_index().saturating_sub(status.raft_applied_index))
                .number_always("size_bytes", status.db_size)
                .text("version", &status.version)
                .raw("errors", &strings(&status.errors))
                .object("clock_offset_seconds", clock.map(|clock| format!("{:.9}", clock.seconds)))
                .object("clock_error_seconds", clock.map(|clock| format!("{:.9}", clock.error_seconds)))
                .object("links", self.links.to_json(member.member.id)),
        };
        match self.releases.get(&member.member.id) {
            Some(release) => {
                fields.text("synod_version", &release.version).number("format_level", release.format_level)
            }
            None => fields,
        }
        .finish()
    }
}

/// Whether an error of a member says that it does not count for a majority now.
fn is_ailment(error: &str) -> bool {
    error.starts_with(STALLED) || error.starts_with(RECOVERING)
}

#[cfg(test)]
mod tests;
