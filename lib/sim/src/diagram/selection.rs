//! [`Selection`]: the rows that a diagram shows if it has no room for all.
//!
//! Rows are offered in the order of their importance, and taken while there is room. Routine is
//! left out first, without a line of its own. Any other gap becomes a line with a count.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::Weight;

use super::focus::Focus;
use super::rows::{Kind, Row};

/// How far the causes of a decisive step are followed back.
const CAUSES_MAX: usize = 6;
/// The number of rows before the first fault, change of a role or command of a calm run.
const BEFORE_MOMENT: usize = 4;

/// The rows that are shown.
pub(super) struct Selection<'a> {
    rows: &'a [Row],
    pub shown: BTreeSet<usize>,
    /// Whether each row is shown if there is room. The others are routine.
    is_told: Vec<bool>,
    /// The rows of the real work, if there are so few that routine is told too.
    rare_work: Vec<usize>,
    /// For each place, the number of told rows before it.
    told_before: Vec<usize>,
    rows_max: usize,
    /// The number of lines, those of folds included, and its limit.
    lines: usize,
    lines_max: usize,
}

impl<'a> Selection<'a> {
    /// The rows of a run without a violation: its faults, one round of its work, and each kind of
    /// event once.
    pub(super) fn of_calm_run(rows: &'a [Row], rows_max: usize) -> Self {
        let is_idle = |row: &Row| row.is_silent || (row.kind != Kind::Receive && !row.matters());
        let all = rows.iter().map(|row| row.kind == Kind::Command || !is_idle(row)).collect();
        let mut chosen = Selection::new(rows, all, rows_max, rows_max + 1);
        if chosen.takes_all() {
            return chosen;
        }
        let first = |is: &dyn Fn(&Row) -> bool| chosen.told().find(|place| is(&rows[*place]));
        let moment =
            first(&|row| row.matters() && matches!(row.kind, Kind::World | Kind::Loss) && row.name != "note")
                .or_else(|| first(&|row| row.weight >= Weight::Command));
        let before: Vec<usize> = chosen.told().take_while(|place| Some(*place) < moment).collect();
        let begin = if before.len() > BEFORE_MOMENT { before[before.len() - BEFORE_MOMENT] } else { 0 };
        let window: Vec<usize> = chosen.told().filter(|place| *place >= begin).collect();
        chosen.offer(chosen.told_of(Kind::World), rows_max / 4);
        chosen.offer(chosen.rare_work.clone(), rows_max);
        chosen.offer(chosen.first_round(), rows_max * 2 / 5);
        chosen.offer(window.clone(), (rows_max * 3 / 4).saturating_sub(chosen.shown.len()));
        chosen.offer(chosen.novelties(), rows_max);
        chosen.offer(window, rows_max);
        chosen.offer(before.into_iter().rev().collect(), rows_max);
        chosen
    }

    /// The rows of a run that ends with a violation: the decisive steps and their causes. If there
    /// are none, as for a lack of progress, the faults and the end of the run.
    pub(super) fn of_violation(rows: &'a [Row], focus: &Focus, rows_max: usize) -> Self {
        let all = rows.iter().map(|row| !is_set_up(row)).collect();
        let mut chosen = Selection::new(rows, all, rows_max, rows_max + rows_max / 2);
        chosen.offer(chosen.told_of(Kind::Violation), 1);
        chosen.offer(focus.decisive.iter().rev().copied().collect(), rows_max * 2 / 3);
        chosen.takes_all();
        let faults: Vec<usize> = chosen.told_of(Kind::World).into_iter().rev().collect();
        let causes = chosen.causes(&focus.decisive, CAUSES_MAX);
        chosen.offer(chosen.causes(&focus.decisive, 1), rows_max / 4);
        chosen.offer(faults.clone(), rows_max / 4);
        chosen.offer(focus.related.clone(), rows_max / 6);
        chosen.offer(chosen.undelivered(&focus.decisive, &causes), rows_max / 6);
        chosen.offer(causes, rows_max);
        chosen.offer(focus.related.clone(), rows_max);
        chosen.offer(chosen.told_of(Kind::Loss).into_iter().rev().collect(), rows_max / 6);
        chosen.offer(faults, rows_max);
        chosen.offer(chosen.rare_work.iter().rev().copied().collect(), rows_max);
        chosen.offer(chosen.last_roles(), rows_max / 6);
        // Rows that merely come last would only distract from the decisive ones.
        let least = if focus.decisive.is_empty() { rows_max } else { rows_max / 2 };
        let mut seen = BTreeSet::new();
        let mut is_new = |row: &'a Row| row.kind != Kind::InFlight && seen.insert(row.words());
        let last = chosen.told().rev().filter(|place| is_new(&rows[*place])).collect();
        chosen.offer(last, least.saturating_sub(chosen.shown.len()));
        chosen
    }

    /// The rows of an explored path, each of which is a choice of the explorer. Its point is at
    /// its end.
    pub(super) fn of_path(rows: &'a [Row], rows_max: usize) -> Self {
        let mut chosen = Selection::new(rows, Vec::new(), rows_max, 2 * rows_max);
        chosen.tell(rows.iter().map(|row| !is_set_up(row)).collect());
        chosen.offer(chosen.told().rev().collect(), rows_max * 3 / 5);
        chosen.offer(chosen.told_of(Kind::World), rows_max);
        chosen.offer(chosen.told().rev().collect(), rows_max);
        chosen
    }

    /// The told rows in a range of places.
    pub(super) fn told_in(&self, places: std::ops::Range<usize>) -> impl Iterator<Item = usize> {
        places.filter(|place| self.is_told[*place])
    }

    /// The routine rows that are not shown.
    pub(super) fn routine(&self) -> impl Iterator<Item = &Row> {
        let is_left_out = |place: &usize| !self.is_told[*place] && !self.shown.contains(place);
        (0..self.rows.len()).filter(is_left_out).map(|place| &self.rows[place])
    }

    /// `all` says which rows are told if they all fit.
    fn new(rows: &'a [Row], all: Vec<bool>, rows_max: usize, lines_max: usize) -> Self {
        let (shown, is_told, rare_work, told_before) = Default::default();
        let mut chosen =
            Selection { rows, shown, is_told, rare_work, told_before, rows_max, lines: 0, lines_max };
        let count = |told: &[bool]| told.iter().filter(|is_told| **is_told).count();
        // A fault loses the same kind of message again and again, and the first time tells it.
        let mut losses = BTreeSet::new();
        let mut is_repeated =
            |row: &Row| row.kind == Kind::Loss && !losses.insert((row.mark.nodes(), row.shape()));
        let work: Vec<bool> =
            rows.iter().map(|row| row.matters() && row.kind != Kind::InFlight && !is_repeated(row)).collect();
        // Some mechanisms consist of little but routine, as a failure detector does.
        let is_rare = count(&work) < rows_max / 2;
        chosen.rare_work = (0..rows.len()).filter(|place| is_rare && work[*place]).collect();
        let is_all_told = is_rare || count(&all) <= rows_max;
        chosen.tell(if is_all_told { all } else { work });
        chosen
    }

    fn tell(&mut self, is_told: Vec<bool>) {
        self.told_before = vec![0];
        for (place, is_told) in is_told.iter().enumerate() {
            self.told_before.push(self.told_before[place] + usize::from(*is_told));
        }
        self.is_told = is_told;
        self.lines = self.fold(0, self.is_told.len());
    }

    /// Shows all told rows if they fit, and returns whether they do.
    fn takes_all(&mut self) -> bool {
        let fits = self.told().count() <= self.rows_max;
        if fits {
            self.offer(self.told().collect(), self.rows_max);
        }
        fits
    }

    fn told(&self) -> impl DoubleEndedIterator<Item = usize> {
        (0..self.rows.len()).filter(|place| self.is_told[*place])
    }

    fn told_of(&self, kind: Kind) -> Vec<usize> {
        self.told().filter(|place| self.rows[*place].kind == kind).collect()
    }

    /// The number of lines for the rows from `first` to before `end`, if none of them is shown.
    fn fold(&self, first: usize, end: usize) -> usize {
        usize::from(self.told_before[end] > self.told_before[first])
    }

    /// Shows the first `count` of these rows that are not shown yet, as far as there is room.
    fn offer(&mut self, places: Vec<usize>, count: usize) {
        let most = self.rows_max.min(self.shown.len() + count);
        for place in places {
            if self.shown.len() >= most {
                return;
            }
            if self.shown.contains(&place) {
                continue;
            }
            let first = self.shown.range(..place).next_back().map_or(0, |before| before + 1);
            let end = self.shown.range(place..).next().map_or(self.rows.len(), |after| *after);
            let lines =
                self.lines + 1 + self.fold(first, place) + self.fold(place + 1, end) - self.fold(first, end);
            if lines > self.lines_max {
                return;
            }
            self.lines = lines;
            self.shown.insert(place);
        }
    }

    /// The rows that led to these, the nearest first, up to `depth` rows back.
    fn causes(&self, places: &BTreeSet<usize>, depth: usize) -> Vec<usize> {
        let cause = |place: &usize| {
            let chain = std::iter::successors(Some(*place), |place| {
                let cause = self.rows[*place].cause?;
                // A periodic timer leads back to nothing but itself.
                (self.rows[cause].text != self.rows[*place].text).then_some(cause)
            });
            chain.skip(1).find(|cause| !self.rows[*cause].is_silent)
        };
        let mut causes = Vec::new();
        let mut level: Vec<usize> = places.iter().rev().copied().collect();
        for _ in 0..depth {
            level = level.iter().filter_map(cause).collect();
            causes.extend(&level);
            // The cause of routine is more routine.
            level.retain(|place| self.is_told[*place]);
        }
        causes
    }

    /// The lost messages of decisive rows and of their causes, and the messages of decisive rows
    /// that are late. The last one comes first.
    fn undelivered(&self, decisive: &BTreeSet<usize>, causes: &[usize]) -> Vec<usize> {
        let is_missed = |row: &Row| match (row.kind, &row.cause) {
            (Kind::Loss, Some(cause)) => decisive.contains(cause) || causes.contains(cause),
            // The run ends before the messages of its last step can arrive.
            (Kind::InFlight, Some(cause)) => decisive.contains(cause) && Some(cause) != decisive.last(),
            _ => false,
        };
        (0..self.rows.len())
            .rev()
            .filter(|place| self.rows[*place].matters() && is_missed(&self.rows[*place]))
            .collect()
    }

    /// The last change of each node's role.
    fn last_roles(&self) -> Vec<usize> {
        let mut seen = BTreeSet::new();
        let mut is_last =
            |row: &Row| row.weight == Weight::Role && seen.insert(row.step.map(|(_, node)| node));
        self.told().rev().filter(|place| is_last(&self.rows[*place])).collect()
    }

    /// The first command that makes nodes exchange messages, with all that follows from it.
    fn first_round(&self) -> Vec<usize> {
        let mut origins: Vec<Option<usize>> = Vec::new();
        let mut rounds: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (place, row) in self.rows.iter().enumerate() {
            let origin = match row.kind {
                Kind::Command => Some(place),
                // Routine belongs to no command, even if a command has armed its timer.
                Kind::Timer | Kind::Receive if row.weight == Weight::Routine => None,
                _ => row.cause.and_then(|cause| origins[cause]),
            };
            origins.push(origin);
            if let Some(origin) = origin.filter(|_| self.is_told[place]) {
                rounds.entry(origin).or_default().push(place);
            }
        }
        let has_messages =
            |round: &Vec<usize>| round.iter().any(|place| self.rows[*place].kind == Kind::Receive);
        rounds.into_values().find(has_messages).unwrap_or_default()
    }

    /// The first row of each kind of event that is not shown yet, in the order of the run.
    fn novelties(&self) -> Vec<usize> {
        let kind = |place: usize| {
            let Row { kind, text, events, outcome, .. } = &self.rows[place];
            let word = |text: &'a str, count| {
                text.split([' ', ','])
                    .filter(|word| word.starts_with(char::is_alphabetic) && !word.contains(char::is_numeric))
                    .nth(count)
            };
            (
                *kind,
                word(text, usize::from(*kind != Kind::Receive && *kind != Kind::Loss)),
                word(outcome, 0).or(word(events, 0)),
            )
        };
        let mut seen: BTreeSet<_> = self.shown.iter().copied().map(kind).collect();
        self.told()
            .filter(|place| self.rows[*place].kind != Kind::InFlight && seen.insert(kind(*place)))
            .collect()
    }
}

/// Whether a row belongs to the start of every run, and so explains no violation.
fn is_set_up(row: &Row) -> bool {
    row.is_silent && matches!(row.kind, Kind::Start | Kind::Link | Kind::Drop)
}
