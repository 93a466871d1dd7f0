//! `synod snapshot restore`: makes one member of a new cluster from a file.
//!
//! It takes the flags of `etcdutl snapshot restore`. After the file it takes those of `synod serve`
//! too, and it reads their variables, so that a member is restored and served with the same ones.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::PathBuf;

use synod_backup::{Restore, Selection, is_target};
use synod_cli_support::{Exit, Failure, note};
use synod_client::moment::Moment;
use synod_server::engine::{RestoreError, RestorePlan, Restored, StartError, has_data_of_etcd};
use synod_startup::config::{self, ServeConfig};
use synod_startup::serving;

use super::database_file;
use crate::commands::file_lock::LockTimeout;

/// The variables that concern a restore. A container's others must not stop it.
const VARIABLES: &[&str] = &[
    "ETCD_NAME",
    "ETCD_DATA_DIR",
    "ETCD_INITIAL_CLUSTER",
    "ETCD_INITIAL_CLUSTER_TOKEN",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS",
];
/// These name the directories of the member that is configured, not of one with another
/// `--data-dir`.
const PLACE_VARIABLES: &[&str] = &["ETCD_WAL_DIR", "ETCD_CONFIG_FILE"];

#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The file that `synod snapshot save` or `etcdctl snapshot save` wrote, or the target of
    /// `synod backup run`
    file: PathBuf,
    /// The revision or the time to restore from a continuous backup [default: its last moment]
    #[arg(long, value_name = "MOMENT", alias = "to-revision")]
    to: Option<Moment>,
    /// Keep the revision and the history of a continuous backup, although clients have seen later
    /// ones [default: raise the revision by a billion, and compact the history]
    #[arg(long, conflicts_with_all = ["bump_revision", "mark_compacted"])]
    keep_revision: bool,
    #[command(flatten)]
    selection: Selection,
    /// The data directory of the new member [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// An empty directory for the write-ahead log [default: member/wal in the data directory]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<String>,
    /// The name of the new member [default: default]
    #[arg(long)]
    name: Option<String>,
    /// The URLs at which the other members reach this member [default: http://localhost:2380]
    #[arg(long, value_name = "URLS")]
    initial_advertise_peer_urls: Option<String>,
    /// All members of the new cluster, as NAME=URL,NAME=URL [default: only this member]
    #[arg(long, value_name = "MEMBERS")]
    initial_cluster: Option<String>,
    /// A name that distinguishes clusters with the same addresses [default: etcd-cluster]
    #[arg(long, value_name = "TOKEN")]
    initial_cluster_token: Option<String>,
    /// Raise the revision by N, so that it is higher than any that clients have seen
    #[arg(long, value_name = "N")]
    bump_revision: Option<u64>,
    /// Compact all history, so that watchers have to start again. Required with --bump-revision
    #[arg(long)]
    mark_compacted: bool,
    /// Divide the keys among the members, so that N of them hold each key [default: all members]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    copies: Option<u32>,
    /// Do not verify the SHA-256 checksum at the end of the file
    #[arg(long)]
    skip_hash_check: bool,
    /// Do not restore the users and roles of an etcd snapshot
    #[arg(long)]
    without_auth: bool,
    /// Has no effect; it is accepted for compatibility with etcdutl
    #[arg(long, value_name = "BYTES")]
    initial_memory_map_size: Option<u64>,
    #[command(flatten)]
    lock: LockTimeout,
    /// Other flags of the member, as for `synod serve`
    #[arg(allow_hyphen_values = true, trailing_var_arg = true, value_name = "FLAGS")]
    flags: Vec<String>,
}

/// Restores the member. When it stands in for etcd's tools, it reads no variables and prints no
/// result.
pub fn run(arguments: &Arguments, is_etcds_tool: bool) -> Result<Exit, Failure> {
    let (mut plan, flags) = arguments.split()?;
    let environment = std::env::vars_os().filter(|_| !is_etcds_tool);
    let loaded = config::load_flags(&flags, variables(&flags, environment));
    let loaded = loaded.map_err(|error| Failure::usage(error.to_string()))?;
    loaded.notes.iter().for_each(|message| note!("Note: {message}"));
    let config = &loaded.config;
    if has_data_of_etcd(&config.data_dir) {
        return Err(Failure::usage(format!(
            "{} contains data of etcd: choose another --data-dir",
            config.data_dir.display()
        )));
    }
    plan.wal_dir.clone_from(&config.wal_dir);
    let (restored, notes) = if is_target(&arguments.file) {
        restore_backup(arguments, config, plan)?
    } else if arguments.to.is_some()
        || arguments.selection.line.is_some()
        || !arguments.selection.identity.is_empty()
    {
        let file = arguments.file.display();
        return Err(Failure::usage(format!(
            "{file}: --to, --line and --identity need the target of `synod backup run`"
        )));
    } else {
        let path = database_file(&arguments.file);
        arguments.lock.wait(&path)?;
        serving::restore(config, &path, &plan, &mut |_| Ok(0))?
    };
    notes.iter().for_each(|message| note!("Note: {message}"));
    if !is_etcds_tool {
        let members: Vec<&str> = config.initial_cluster.iter().map(|member| &*member.name).collect();
        writeln!(
            std::io::stdout(),
            "{} is at revision {} as a member of a new cluster: {}. Start it with the same flags.",
            config.data_dir.display(),
            restored.revision,
            members.join(", ")
        )?;
    }
    Ok(Exit::Fine)
}

fn restore_backup(
    arguments: &Arguments,
    config: &ServeConfig,
    mut plan: RestorePlan,
) -> Result<(Restored, Vec<String>), Failure> {
    if !arguments.keep_revision && arguments.bump_revision.is_none() {
        plan.bump_revision = synod_database::limits::REVISION_GAP;
    }
    let directory = &config.data_dir;
    if std::fs::read_dir(directory.join("member")).is_ok_and(|mut files| files.next().is_some()) {
        return Err(Failure::usage(RestoreError::Exists(directory.clone()).to_string()));
    }
    let mut restore = Restore::plan(&arguments.file, &arguments.selection, arguments.to)?;
    // It has a fixed name, so that the next restore removes the remains of a crash.
    let scratch = directory.join("backup.restoring");
    let unusable = |error| Failure::usage(format!("{}: {error}", scratch.display()));
    std::fs::create_dir_all(&scratch).map_err(unusable)?;
    synod_backup::scratch::remove_at_signal(&scratch);
    let restored = restore.with_snapshot(&scratch, |restore, path| {
        // The error of the continuation has another type, which would lose the exit code.
        let mut failure = None;
        let restored = serving::restore(config, path, &plan, &mut |founding| {
            restore.repeat(founding, plan.bump_revision == 0).map_err(|found| {
                failure = Some(found);
                StartError::Config(String::new()).into()
            })
        });
        failure.map_or(restored, Err)
    });
    std::fs::remove_dir_all(&scratch).map_err(unusable)?;
    let (restored, mut notes) = restored?;
    let lacks = restore.lacks();
    for part in &lacks {
        notes.push(format!(
            "the member was damaged, so the backup lacks {part}, unless it was written again."
        ));
    }
    if let Some(earlier) = restore.last_complete_revision().filter(|_| !lacks.is_empty()) {
        notes.push(format!("with --to {earlier}, a restore gives an earlier moment that has all keys."));
    }
    notes.push(format!(
        "the keys are those of {}. Give {} to the other members.",
        restore.moment(),
        restore.flags()
    ));
    Ok((restored, notes))
}

impl Arguments {
    /// Separates the restore's own flags from the member's.
    fn split(&self) -> Result<(RestorePlan, Vec<String>), Failure> {
        let mut plan = RestorePlan::default();
        plan.options.skip_hash_check = self.skip_hash_check;
        plan.options.without_auth = self.without_auth;
        plan.copies = self.copies.unwrap_or(0);
        plan.bump_revision = self.bump_revision.unwrap_or(0);
        if self.mark_compacted != (plan.bump_revision > 0) {
            return Err(Failure::usage(
                "--mark-compacted required if --bump-revision > 0, and not allowed otherwise: give both or neither",
            ));
        }
        let named = [
            ("data-dir", &self.data_dir),
            ("wal-dir", &self.wal_dir),
            ("name", &self.name),
            ("initial-advertise-peer-urls", &self.initial_advertise_peer_urls),
            ("initial-cluster", &self.initial_cluster),
            ("initial-cluster-token", &self.initial_cluster_token),
        ];
        let named =
            named.into_iter().filter_map(|(name, value)| Some(format!("--{name}={}", value.as_ref()?)));
        Ok((plan, named.chain(self.flags.iter().cloned()).collect()))
    }
}

/// The variables that count beside these flags.
fn variables(
    flags: &[String],
    all: impl Iterator<Item = (OsString, OsString)>,
) -> impl Iterator<Item = (OsString, OsString)> {
    let has_data_dir = flags.iter().any(|flag| flag.trim_start_matches('-').starts_with("data-dir"));
    all.filter(move |(name, _)| {
        let name = name.to_str().unwrap_or_default();
        VARIABLES.contains(&name) || !has_data_dir && PLACE_VARIABLES.contains(&name)
    })
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::command_line;
    use crate::commands::{Command, snapshot};

    fn split(line: &str) -> Result<(RestorePlan, Vec<String>), Failure> {
        let words = format!("synod snapshot restore {line}");
        let parsed = command_line::parse(words.split(' ').map(OsString::from), |_| None).expect(line);
        let Command::Snapshot(snapshot::Command::Restore(arguments)) = parsed.command else {
            panic!("{line} is a restore")
        };
        assert_eq!(arguments.file, PathBuf::from("f.db"), "{line}");
        arguments.split()
    }

    #[test]
    fn flags_stand_before_or_after_the_file_and_those_of_clients_are_ignored() {
        for line in [
            "--data-dir d --bump-revision 7 --mark-compacted --skip-hash-check=true f.db",
            "--endpoints=https://a:1 --data-dir=d f.db --cacert c --cert c --key k -w json --skip-hash-check \
             --initial-memory-map-size 0 --mark-compacted --bump-revision=7",
        ] {
            let (plan, flags) = split(line).expect(line);
            assert_eq!((plan.bump_revision, plan.options.skip_hash_check), (7, true), "{line}");
            assert_eq!(flags, ["--data-dir=d"], "{line}");
        }
    }

    #[test]
    fn its_own_flags_are_found_among_those_of_the_member() {
        let line = "f.db --name a --log-level warn --bump-revision 7 --data-dir d --mark-compacted --without-auth --copies 3";
        let (plan, flags) = split(line).expect(line);
        assert_eq!((plan.bump_revision, plan.options.without_auth, plan.copies), (7, true, 3));
        assert_eq!(flags, ["--data-dir=d", "--name=a", "--log-level", "warn"]);
    }

    #[test]
    fn a_higher_revision_and_a_compaction_go_together() {
        for line in
            ["f.db --bump-revision 7", "f.db --mark-compacted", "f.db --mark-compacted --bump-revision=0"]
        {
            let message = split(line).expect_err(line).message.expect("a reason");
            assert!(message.contains("--bump-revision"), "{line}: {message}");
        }
        assert_eq!(split("f.db --bump-revision 0").expect("as without it").0.bump_revision, 0);
    }

    #[test]
    fn another_data_directory_does_not_get_the_log_or_the_file_of_the_configured_member() {
        let used = |flags: &[String]| -> Vec<OsString> {
            let all = ["ETCD_NAME", "ETCD_WAL_DIR", "ETCD_CONFIG_FILE", "ETCD_LISTEN_PEER_URLS"];
            variables(flags, all.into_iter().map(|name| (name.into(), "x".into())))
                .map(|(name, _)| name)
                .collect()
        };
        assert_eq!(used(&[]), ["ETCD_NAME", "ETCD_WAL_DIR", "ETCD_CONFIG_FILE"]);
        assert_eq!(used(&["--data-dir=d".to_owned()]), ["ETCD_NAME"]);
    }
}
