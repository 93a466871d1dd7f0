//! The cluster's health, computed from the members' answers, as a sentence, a table and JSON. It
//! serves `synod status` and the Cluster page. `roll_call.rs` gathers the command's answers.
//!
//! A member is *working* if it counts for a majority now, and *reliable* if it could also stand in
//! for one that fails. The text has three parts: the *standing* gives the verdict and says how many
//! members may fail, *remarks* name single troubles, and the *advice* is about steps that may lose
//! data.
//!
//! For example, five working voters of which one lags have four reliable ones. The majority is
//! three, so one more member may fail.

mod links;
mod outlooks;
mod planner;
mod remarks;
mod roll_call;
mod shards;
mod split;

use std::collections::BTreeMap;
use std::io::{self, Write};

use synod_api::etcdserverpb::{FullStatusResponse, Member};
use synod_api::summary::Release;
use synod_cli_support::{Exit, size};

use crate::Summary;
use crate::backups::Backups;
use crate::clock::ClockOffset;
use crate::json::{self, Object};
use crate::summary::Diagnosis;
use crate::table::Table;
use crate::words::{listed, name};
use links::Links;
use outlooks::Outlooks;
use remarks::Grouped;
pub use shards::Health;
use split::Views;

/// The cause of the verdict on a split cluster.
const SPLIT: &str = "but they form separate clusters, which accept different writes";

/// A sentence that would make the first line longer gets a line of its own.
const FIRST_LINE_BYTES_MAX: usize = 300;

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

/// The members with their statuses.
#[derive(Debug)]
pub struct Report {
    /// Sorted by name.
    pub members: Vec<MemberStatus>,
    /// The members that answer, although the cluster does not list them.
    unlisted: Vec<MemberStatus>,
    /// The user's endpoints that do not answer, although all members do.
    silent_endpoints: Vec<String>,
    /// The ids of the members that have no vote and are no learners.
    pub observers: Vec<u64>,
    /// Present if the keyspace is divided.
    pub shards: Option<Health>,
    /// What each member and endpoint takes for its cluster.
    pub views: Views,
    /// What the members report about their connections to each other.
    pub(crate) links: Links,
    /// The release of Synod that each member runs, by id, for those that report one.
    releases: BTreeMap<u64, Release>,
    /// The offset of each member's clock from this host's, by id, for those that tell their time.
    clocks: BTreeMap<u64, ClockOffset>,
    /// What the members of a divided keyspace report about the planner and about their peers.
    outlooks: Outlooks,
    /// What each member says about its own data, by id, for those that answer.
    diagnoses: BTreeMap<u64, Diagnosis>,
    /// The members' troubles that do not affect their votes.
    warnings: Grouped,
    backups: Backups,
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
            unlisted: Vec::new(),
            silent_endpoints: Vec::new(),
            observers,
            shards: None,
            views: Views::default(),
            links: Links::default(),
            releases: BTreeMap::new(),
            clocks: BTreeMap::new(),
            outlooks: Outlooks::default(),
            diagnoses: BTreeMap::new(),
            warnings: Grouped::default(),
            backups: Backups::default(),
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
                report.backups.add(&summary.backups, summary.status.leader == member.id);
                for warning in &summary.warnings {
                    report.warnings.add(name(&member), warning);
                }
                if let Some(outlook) = &summary.outlook {
                    report.outlooks.0.insert(member.id, outlook.clone());
                }
                report.note_details(member.id, summary);
            }
            report.members.push(MemberStatus { member, answer: answer.map(|summary| summary.status) });
        }
        report
    }

    /// Adds a member that answers although the cluster does not list it. It gets a row in the
    /// table, but is not counted among the members.
    fn add_unlisted(&mut self, member: Member, summary: &Summary) {
        self.note_details(member.id, summary);
        self.unlisted.push(MemberStatus { member, answer: Ok(summary.status.clone()) });
    }

    fn note_details(&mut self, id: u64, summary: &Summary) {
        if let Some(release) = &summary.release {
            self.releases.insert(id, release.clone());
        }
        if let Some(clock) = summary.clock {
            self.clocks.insert(id, clock);
        }
        self.diagnoses.insert(id, summary.diagnosis);
    }

    /// The member to ask for the shard map: the one that has applied most.
    pub fn informant(&self) -> Option<&Member> {
        self.answering().max_by_key(|(_, status)| status.raft_applied_index).map(|(member, _)| member)
    }

    /// The worse of the verdicts on the members and on the shards.
    pub fn verdict(&self) -> Verdict {
        let on_shards = self.shards.as_ref().map_or(Verdict::Healthy, |shards| shards.verdict);
        self.verdict_on_members().max(on_shards)
    }

    fn verdict_on_members(&self) -> Verdict {
        if self.failures_allowed().is_none() || self.leader().is_none() || !self.alarms().is_empty() {
            Verdict::Unhealthy
        } else if !self.views.complaints().is_empty()
            || self.links.has_detour()
            || !self.warnings.is_empty()
            || self.backups.show_trouble()
            || self.outlooks.show_trouble(self.leader())
            || self.members.iter().any(|member| !self.is_reliable(member))
        {
            Verdict::Degraded
        } else {
            Verdict::Healthy
        }
    }

    /// The cluster's health, how many more members may fail, and all remarks.
    pub fn sentence(&self) -> String {
        self.standing() + &self.complaints()
    }

    /// [`Report::sentence`] in lines. The first is short, and has as many remarks as fit.
    fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.standing()];
        for remark in self.remarks() {
            if lines[0].len() + remark.len() < FIRST_LINE_BYTES_MAX {
                lines[0] += &format!(" {remark}");
            } else {
                lines.push(remark);
            }
        }
        lines.extend(self.advice());
        lines
    }

    /// The first sentence, such as "Healthy: 3 of 3 members answer, n1 leads; 1 member may fail."
    fn standing(&self) -> String {
        let counted = self.counted();
        match (self.failures_allowed(), self.leader()) {
            (Some(allowed), Some(leader)) => {
                let verdict = self.verdict();
                let leader = self.name_of(leader);
                let punctuation = if self.observers.is_empty() { ';' } else { '.' };
                format!("{verdict:?}: {counted}, {leader} leads{punctuation} {}.", self.may_fail(allowed))
            }
            _ => format!("Unhealthy: {counted}, {}.", self.cause()),
        }
    }

    /// [`Report::sentence`] as a heading and the text below it.
    pub fn heading_and_text(&self) -> (String, String) {
        let verdict = self.verdict();
        let counted = self.counted();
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

    /// Whether a member answers, is neither stalled nor recovering, and knows the leader if there
    /// is one.
    fn is_working(&self, member: &MemberStatus) -> bool {
        member.answer.is_ok() && !member.has_ailment() && !self.is_cut_off(member)
    }

    /// Whether a working member could also take the place of another: it has the recent entries,
    /// and room for more.
    fn is_reliable(&self, member: &MemberStatus) -> bool {
        let diagnosis = self.diagnosis(member);
        self.is_working(member) && diagnosis.lag_seconds.is_none() && !diagnosis.is_disk_full
    }

    fn diagnosis(&self, member: &MemberStatus) -> Diagnosis {
        self.diagnoses.get(&member.member.id).copied().unwrap_or_default()
    }

    /// Whether a member answers, but does not know the cluster's present leader.
    fn is_cut_off(&self, member: &MemberStatus) -> bool {
        let Ok(status) = &member.answer else { return false };
        self.leader().is_some_and(|leader| status.leader != leader)
    }

    /// A phrase such as "2 of 3 members answer".
    fn counted(&self) -> String {
        let all = self.members.len();
        let answering = self.answering().count();
        let answer = if answering == 1 { "answers" } else { "answer" };
        format!("{answering} of {all} members {answer}")
    }

    /// A clause that says why the cluster cannot serve. It is meaningful only without a majority or
    /// without a leader.
    fn cause(&self) -> String {
        match self.failures_allowed() {
            None if self.views.is_split() => SPLIT.to_owned(),
            None if !self.observers.is_empty() => {
                let voters = self.voters().count();
                let working = self.working_voters();
                format!("but the cluster needs {} of its {voters} voters, and has {working}", voters / 2 + 1)
            }
            None if self.voters().count() == 1 => "but the only voter does not work".to_owned(),
            None => format!("but the cluster needs {} voting members", self.voters().count() / 2 + 1),
            Some(_) => "but none of them leads".to_owned(),
        }
    }

    /// A clause that says how many members may fail. `allowed` is the number that the majority of
    /// the voters allows. The replicas of the shards may allow fewer.
    fn may_fail(&self, allowed: usize) -> String {
        if !self.observers.is_empty() && self.shards.is_none() {
            return self.voters_that_may_fail(allowed);
        }

        let allowed_by_shards =
            self.shards.as_ref().map_or(allowed, |shards| shards.losses_allowed.unwrap_or(0));
        let votes = if self.observers.is_empty() {
            String::new()
        } else {
            format!("{} vote; ", self.voters().count())
        };
        let more = if self.members.iter().all(|member| self.is_reliable(member)) { "" } else { "more " };
        match allowed.min(allowed_by_shards) {
            0 => format!("{votes}no {more}member may fail"),
            1 => format!("{votes}1 {more}member may fail"),
            many => format!("{votes}{many} {more}members may fail"),
        }
    }

    /// That clause for an undivided cluster with observers, such as "5 vote, 2 of them may fail".
    fn voters_that_may_fail(&self, allowed: usize) -> String {
        let are_all_reliable = self.voters().all(|voter| self.is_reliable(voter));
        let how_many = match (allowed, are_all_reliable) {
            (0, true) => "none".to_owned(),
            (0, false) => "no more".to_owned(),
            (allowed, true) => allowed.to_string(),
            (allowed, false) => format!("{allowed} more"),
        };
        format!("{} vote, {how_many} of them may fail", self.voters().count())
    }

    /// The remarks and the advice, each with a space before it.
    fn complaints(&self) -> String {
        self.remarks().into_iter().chain(self.advice()).map(|remark| format!(" {remark}")).collect()
    }

    /// Sentences about shards, single members and alarms.
    fn remarks(&self) -> Vec<String> {
        let name = |id| self.name_of(id);
        let mut remarks = self.views.complaints();
        if let Some(shards) = &self.shards {
            remarks.extend(sentences_of(&self.about_shards(shards)));
        }
        remarks.extend(self.about_members());
        remarks.extend(self.warnings.sentences());
        remarks.extend(self.backups.remarks());
        remarks.extend(sentences_of(&self.links.complaints(&name)));
        remarks.extend(sentences_of(&self.outlooks.complaints(self.leader(), &name)));
        if !self.silent_endpoints.is_empty() {
            remarks.push(format!("There is no answer at {}.", listed(&self.silent_endpoints)));
        }
        let alarms = self.alarms();
        if !alarms.is_empty() {
            remarks.push(format!("Alarm: {}.", alarms.join("; ")));
        }
        remarks
    }

    /// The advice on a split or a lost majority, whose steps may give up data. It is long, so it is
    /// never in the first line.
    fn advice(&self) -> Option<String> {
        self.views.advice().or_else(|| self.advice_on_forcing())
    }

    /// The sentences about the replicas of the shards, each with a space before it. They leave
    /// out the usual advice without a leader, because every cure but a restart needs one.
    fn about_shards(&self, shards: &Health) -> String {
        let down: Vec<&Member> = self.silent().collect();
        let outlook = self.outlooks.of(self.leader()).cloned().unwrap_or_default();
        let is_away = |member: &&Member| outlook.away_seconds.contains_key(&member.id);
        let is_announced = !down.is_empty() && down.iter().all(is_away);
        match (self.failures_allowed(), self.leader()) {
            (Some(_), Some(_)) if !is_announced => {
                shards.text.clone() + &shards.advice(&outlook, &|id| self.name_of(id))
            }
            // Either the absence is announced, or some member knows a leader, so that perhaps only
            // this client does not reach the others. Neither calls for advice.
            _ if self.answering().any(|(_, status)| status.leader != 0) => shards.text.clone(),
            (None, _) if !down.is_empty() => format!(
                " No shard takes changes. Start {} again. If most voters are lost for good, see `--force-new-cluster` \
                 in the manual's page on shards.",
                listed(&Vec::from_iter(down.into_iter().map(name)))
            ),
            _ => " No shard takes changes.".to_owned(),
        }
    }

    /// Writes the sentences, a table of the members, the format level, and a table of the links.
    pub fn write(&self, out: &mut dyn Write, with_borders: bool) -> io::Result<()> {
        writeln!(out, "{}\n", self.lines().join("\n"))?;
        let write = if with_borders { Table::write } else { Table::write_plain };
        write(&self.table(), out)?;
        if let Some(level) = self.cluster_format_level() {
            writeln!(
                out,
                "\nThe cluster's data has format level {level}. LEVEL is the highest that a program reads."
            )?;
        }
        let Some(links) = self.links.table(&|id| self.name_of(id), self.leader()) else { return Ok(()) };
        writeln!(out)?;
        write(&links, out)
    }

    /// The document of `synod status --json`, on one line.
    pub fn to_json(&self) -> String {
        let header = self.answering().find_map(|(_, status)| status.header.as_ref());
        let cluster = header.map_or(0, |header| header.cluster_id);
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
            .object("cluster_format_level", self.cluster_format_level().map(|level| level.to_string()))
            .object("backup_age_seconds", self.backups.age_seconds.map(|age| format!("{age:.3}")))
            .object("backup_writer", self.backups.writer_json())
            .object("shards", self.shards.as_ref().map(Health::to_json))
            .object("planner", self.outlooks.of(self.leader()).map(planner::to_json))
            .raw("members", &json::list(self.members.iter().map(|member| self.member_json(member))))
            .list("unlisted", self.unlisted.iter().map(|member| self.member_json(member)))
            .finish()
    }

    /// The highest level that any member reports. That is the newest one, since it never falls.
    fn cluster_format_level(&self) -> Option<u32> {
        self.members.iter().filter_map(|member| self.diagnosis(member).cluster_format_level).max()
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

    fn silent(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.answer.is_err()).map(|member| &member.member)
    }

    /// How many more voters may fail without losing the majority; `None` if it is lost, or if the
    /// cluster is split.
    fn failures_allowed(&self) -> Option<usize> {
        let majority = self.voters().count() / 2 + 1;
        if self.working_voters() < majority || self.views.is_split() {
            return None;
        }
        Some(self.voters().filter(|voter| self.is_reliable(voter)).count().saturating_sub(majority))
    }

    /// The leader of the newest known term, if it answers.
    pub fn leader(&self) -> Option<u64> {
        let led = self.answering().map(|(_, status)| status).filter(|status| status.leader != 0);
        let leader = led.max_by_key(|status| status.raft_term)?.leader;
        self.answering().any(|(member, _)| member.id == leader).then_some(leader)
    }

    /// The name of a member, or its id if it has none or is not listed.
    pub fn name_of(&self, id: u64) -> String {
        let member = self.members.iter().chain(&self.unlisted).find(|member| member.member.id == id);
        member.map_or_else(|| format!("{id:x}"), |member| name(&member.member))
    }

    /// The advice on how to make room in a divided keyspace, as the end of the sentence about its
    /// alarm. It is empty if the cluster cannot serve, or if another sentence has better advice.
    fn cure_for_room(&self) -> &'static str {
        let waits_for = |reason| self.outlooks.waits(self.leader(), "room", reason);
        let can_serve = self.failures_allowed().is_some() && self.leader().is_some();
        // A full disk has a warning of its own, which says what it lacks.
        let has_full_disk = self.diagnoses.values().any(|diagnosis| diagnosis.is_disk_full);
        if !can_serve || waits_for("single_key") || has_full_disk {
            ""
        } else if waits_for("off") {
            ". Compact the history, or run `synod shard auto repair`"
        } else {
            ". Compact the history, raise the quota, or add members"
        }
    }

    /// The highest committed log index that any member knows.
    pub fn newest_index(&self) -> u64 {
        self.answering().map(|(_, status)| status.raft_index).max().unwrap_or(0)
    }

    /// `leader`, `follower`, `observer`, `learner`, `not listed` or `no answer`.
    pub fn role(&self, member: &MemberStatus) -> &'static str {
        match &member.answer {
            Err(_) => "no answer",
            Ok(_) if self.unlisted.iter().any(|other| other.member.id == member.member.id) => "not listed",
            Ok(_) if member.member.is_learner => "learner",
            Ok(_) if self.leader() == Some(member.member.id) => "leader",
            Ok(status) if status.leader == member.member.id && self.views.is_split() => "leader",
            Ok(_) if self.is_observer(member) => "observer",
            Ok(_) => "follower",
        }
    }

    fn table(&self) -> Table {
        let headings = "member,role,endpoint,term,applied,behind,size,version,synod,level,clock,note";
        Table::new(headings, self.members.iter().chain(&self.unlisted).map(|member| self.row(member)))
    }

    fn row(&self, member: &MemberStatus) -> Vec<String> {
        // The cells between the endpoint and the note.
        const FIGURES: usize = 8;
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
                member.note(),
            ]),
            Err(reason) => {
                row.extend(std::iter::repeat_n("-".to_owned(), FIGURES));
                let kind = if self.is_observer(member) { "an observer; " } else { "" };
                row.push(format!("{kind}{reason}"));
            }
        }
        row
    }

    fn member_json(&self, member: &MemberStatus) -> String {
        let strings = |texts: &[String]| json::list(texts.iter().map(|text| json::string(text)));
        let fields = Object::new()
            .text("id", &format!("{:x}", member.member.id))
            .text("name", &member.member.name)
            .raw("endpoints", &strings(&member.member.client_ur_ls))
            .text("role", self.role(member));
        // An observer gets a field of its own, because `role` does not show it while it is silent.
        let fields = if self.is_observer(member) { fields.raw("observer", "true") } else { fields };
        let clock = self.clocks.get(&member.member.id);
        let diagnosis = self.diagnosis(member);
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
                .object("last_term", diagnosis.log_end.map(|end| end.term.to_string()))
                .object("last_index", diagnosis.log_end.map(|end| end.index.to_string()))
                .object("lag_seconds", diagnosis.lag_seconds.map(|seconds| seconds.to_string()))
                .object("clock_offset_seconds", clock.map(|clock| format!("{:.9}", clock.seconds)))
                .object("clock_error_seconds", clock.map(|clock| format!("{:.9}", clock.error_seconds)))
                .object("links", self.links.to_json(member.member.id)),
        };
        let fields = match self.releases.get(&member.member.id) {
            Some(release) => {
                fields.text("synod_version", &release.version).number("format_level", release.format_level)
            }
            None => fields,
        };
        fields.finish()
    }
}

/// The single sentences of a text.
fn sentences_of(text: &str) -> impl Iterator<Item = String> {
    text.trim_start().split_inclusive(". ").map(|sentence| sentence.trim_end().to_owned())
}

#[cfg(test)]
mod tests;
