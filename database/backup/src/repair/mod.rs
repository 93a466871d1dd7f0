//! `synod repair`: gives a single member the keys that its disk has lost, from its backup or its
//! standby.
//!
//! The backup or the standby is called the *copy*. The command unpacks it on this machine, asks the
//! member which keys are lost, and sends it their versions from the copy.

mod member;
mod report;
mod standby;

use std::path::{Path, PathBuf};

use synod_cli_support::{Exit, Failure};
use synod_client::Client;
use synod_client::moment::Moment;
use synod_ctl::Context;
use synod_database::outside_copy::OutsideCopy;

use self::member::{Damage, Member, Repaired};
use self::report::Report;
use crate::output::print;
use crate::restore::Restore;
use crate::restore::selection::Selection;

const EXAMPLES: &str = "\
Examples:
  synod repair --from-backup s3://backups/prod
  synod repair --from-standby https://10.0.1.5:2379

The member keeps running. A key comes back only in the version that was lost, so
no revision is made and no watch gets an event. The exit code is 0 if the member
has all its keys in the end, 1 if some are still lost, and 2 if none is known to
be lost but the scrub has found another problem.
";

/// The copy that has the lost keys.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
#[command(group = clap::ArgGroup::new("copy").required(true).args(["from_backup", "from_standby"]))]
pub struct Arguments {
    /// Take the keys from this continuous backup of the member
    #[arg(long, value_name = "TARGET")]
    from_backup: Option<PathBuf>,
    /// Take the keys from the standby with these client URLs. It gets the same credentials
    #[arg(long, value_name = "URLS", value_delimiter = ',', conflicts_with_all = ["identity", "line", "to"])]
    from_standby: Vec<String>,
    /// Read the backup only up to this revision or time, because a later part is damaged or missing
    #[arg(long, value_name = "MOMENT")]
    to: Option<Moment>,
    /// Where to unpack the copy. Nothing stays there
    #[arg(long, value_name = "DIR", default_value = ".")]
    directory: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

/// Scrubs the member, and repairs the keys that it has lost.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let wants_json = context.wants_json()?;
    let member = Member::new(context.client()?);
    // A wrong copy is refused before the scrub, which may take long.
    let copy = match &arguments.from_backup {
        Some(target) => Chosen::Backup(Box::new(plan(target, arguments, &member)?)),
        None => Chosen::Standby(Client::with_endpoints(&context.client_options()?, &arguments.from_standby)?),
    };
    // Without a copy, this asks whether the member takes keys from outside at all.
    member.check(None)?;

    let mut repaired = Repaired::default();
    let mut damage = member.find_damage()?;
    if !damage.lost.is_empty() {
        repaired = copy.repair(&member, &arguments.directory)?;
        // The repair scrubs again if it has restored keys, and the problems of that scrub replace
        // the earlier ones. The member is asked once more for the keys that are still lost.
        let other_problems = repaired.other_problems.take().unwrap_or(damage.other_problems);
        damage = Damage { other_problems, ..member.damage()? };
    }

    let report = Report { repaired, damage };
    let text = if wants_json { report.json().to_string() } else { report.text() };
    print(&format!("{text}\n"))?;
    Ok(report.exit())
}

/// The copy that the command line names.
enum Chosen {
    Backup(Box<Restore>),
    Standby(Client),
}

impl Chosen {
    fn repair(self, member: &Member, directory: &Path) -> Result<Repaired, Failure> {
        match self {
            Chosen::Backup(mut restore) => {
                let copy = copy_of(&restore);
                // `rehearse` restores the backup into a temporary store. The advice is only for the
                // failures of the backup, so those of the member are wrapped in `Ok` to get past
                // it.
                let rehearsed = restore.rehearse(directory, |store| Ok(member.repair(copy, &store.view())));
                rehearsed.map_err(with_advice)?
            }
            Chosen::Standby(client) => standby::read(&client, directory, |view| {
                member.repair(OutsideCopy::of_standby(view).map_err(Failure::refused)?, view)
            }),
        }
    }
}

/// Plans the restore of the last moment, up to `--to`, at which the backup has all keys and the
/// same history as the member.
fn plan(target: &Path, arguments: &Arguments, member: &Member) -> Result<Restore, Failure> {
    let Arguments { selection, to, .. } = arguments;
    let mut restore = Restore::plan(target, selection, *to)?;
    // The plans for earlier revisions must stay on the line that the first plan has chosen.
    let selection = Selection { line: Some(restore.line()), ..selection.clone() };
    let plan_at = |revision| Restore::plan(target, &selection, Some(Moment::Revision(revision)));
    // The member keeps a record of the backup's progress, and returns the revision up to which that
    // proves a common history. It accepts no keys from a later revision.
    let shared = member.check(Some(copy_of(&restore)))?;
    if shared < restore.revision() {
        restore = plan_at(shared)?;
    }
    if restore.lacks().is_empty() {
        return Ok(restore);
    }

    // The planned restore begins with a snapshot from which a damaged member has left keys out. So
    // go back to the last revision that a complete snapshot leads to.
    let Some(complete) = restore.last_complete_revision() else {
        return Err(Failure::refused(
            "that backup has no usable snapshot with all keys; `synod backup list` shows what it has",
        ));
    };
    let restore = plan_at(complete.min(restore.revision()))?;
    if !restore.lacks().is_empty() {
        let problem = format!("the backup of revision {} lacks keys", restore.revision());
        return Err(with_advice(Failure::refused(problem)));
    }
    Ok(restore)
}

/// Adds advice on how to avoid a part of the backup that cannot be used.
fn with_advice(mut failure: Failure) -> Failure {
    let advice =
        "An earlier revision may have the lost keys too: choose one from `synod backup list` with --to";
    if failure.exit == Exit::Bad {
        failure.message = failure.message.map(|problem| format!("{problem}. {advice}"));
    }
    failure
}

fn copy_of(restore: &Restore) -> OutsideCopy {
    OutsideCopy::Backup { line: restore.line_id() }
}
