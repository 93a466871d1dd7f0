//! Few places of the database may delete, overwrite or forget data, and the manual has each of
//! them.
//!
//! A new caller of one of these functions is a new way to lose data. So it has to be listed here,
//! and to get a row with its proof in the manual.

use crate::source::{Finding, Source};

const PAGE: &str = "docs/operate/last-copy.md";
/// The code of the database.
const FOLDERS: &[&str] = &["database/", "lib/storage/src/", "lib/raft/src/", "program/synod/src/"];

/// Calls that destroy data, with the only files that may have them.
struct Act {
    calls: &'static [&'static str],
    callers: &'static [&'static str],
    /// Whether the manual must link each caller. Otherwise they only write their own output or
    /// temporary files, or run a step that the manual has under another link.
    is_in_manual: bool,
}

const ACTS: &[Act] = &[
    Act {
        calls: &["fs::remove_file(", "fs::remove_dir_all("],
        callers: &[
            "lib/storage/src/kv/fjall/removal.rs",
            "lib/storage/src/wal/directory.rs",
            "database/datadir/src/removal.rs",
            "database/backup/src/target.rs",
        ],
        is_in_manual: true,
    },
    Act {
        calls: &["fs::remove_file(", "fs::remove_dir_all("],
        callers: &[
            "database/backup/src/scratch.rs",
            "database/ctl/src/commands/snapshot.rs",
            "program/synod/src/commands/snapshot/restore.rs",
        ],
        is_in_manual: false,
    },
    // A rename replaces its target.
    Act {
        calls: &["fs::rename(", ".set_len(", ".write_all_at("],
        callers: &[
            "lib/storage/src/kv/fjall/blocks.rs",
            "lib/storage/src/kv/fjall/current_file.rs",
            "lib/storage/src/kv/fjall/recovery_check.rs",
            "lib/storage/src/kv/fjall/value_file.rs",
            "lib/storage/src/wal/directory.rs",
            "database/ctl/src/commands/snapshot.rs",
            "database/datadir/src/checked_file.rs",
            "database/datadir/src/etcd_files/take_over.rs",
            "database/datadir/src/restore.rs",
            "database/datadir/src/saved_copy.rs",
            "database/datadir/src/set_aside.rs",
        ],
        is_in_manual: true,
    },
    Act {
        calls: &["fs::rename(", ".set_len(", ".write_all_at("],
        callers: &[
            "database/datadir/src/lives.rs",
            "database/datadir/src/log_directory.rs",
            "database/datadir/src/outcomes.rs",
            "database/datadir/src/placeholder.rs",
            "database/datadir/src/salvage.rs",
        ],
        is_in_manual: false,
    },
    // These empty a file that exists. The callers write their own output, or a file with a new name.
    Act {
        calls: &["File::create(", "fs::write(", ".truncate(true)"],
        callers: &[
            "lib/storage/src/kv/fjall/current_file.rs",
            "lib/storage/src/kv/fjall/original_marks.rs",
            "lib/storage/src/kv/fjall/spare_manifest.rs",
            "lib/storage/src/wal/directory.rs",
            "database/backup/src/archive.rs",
            "database/ctl/src/commands/bench/mod.rs",
            "database/datadir/src/checked_file.rs",
            "database/datadir/src/placeholder.rs",
            "database/datadir/src/saved_copy.rs",
            "database/startup/src/serving/self_signed.rs",
            "program/synod/src/commands/man.rs",
        ],
        is_in_manual: false,
    },
    Act {
        calls: &["remove_generation(", ".retire("],
        callers: &[
            "lib/storage/src/kv/fjall/current_file.rs",
            "lib/storage/src/kv/fjall/excision.rs",
            "lib/storage/src/kv/fjall/generation.rs",
            "lib/storage/src/kv/fjall/mod.rs",
            "lib/storage/src/kv/fjall/originals.rs",
            // This one retires segments.
            "lib/storage/src/wal/log.rs",
        ],
        is_in_manual: true,
    },
    Act { calls: &["directory.remove("], callers: &["lib/storage/src/wal/removal.rs"], is_in_manual: true },
    Act {
        calls: &["RetiredSegment::if_", "UnneededFile::Spare("],
        callers: &["lib/storage/src/wal/log.rs", "lib/storage/src/wal/removal.rs"],
        is_in_manual: true,
    },
    Act {
        calls: &["self.log.truncate(", "self.log.compact(", "self.log.rebase("],
        callers: &["lib/raft/src/removal.rs"],
        is_in_manual: true,
    },
    Act {
        calls: &[".truncate_log(", ".compact_log(", ".reset_log("],
        callers: &["lib/raft/src/follower.rs", "lib/raft/src/restore.rs", "lib/raft/src/snapshot.rs"],
        is_in_manual: true,
    },
    Act {
        calls: &["fx.forget("],
        callers: &["database/database/src/node/mod.rs", "lib/raft/src/lib.rs", "lib/raft/src/node.rs"],
        is_in_manual: true,
    },
    Act {
        calls: &["directory.rename(", "file.set_size("],
        callers: &[
            "lib/storage/src/wal/log.rs",
            "lib/storage/src/wal/remains.rs",
            "lib/storage/src/wal/segment_pool.rs",
        ],
        is_in_manual: true,
    },
    Act { calls: &["replace_damaged(&**"], callers: &["database/datadir/src/open.rs"], is_in_manual: true },
    Act {
        calls: &["set_aside::prepare("],
        callers: &[
            "database/server/src/engine/state/recovery.rs",
            "database/server/src/engine/damaged_start.rs",
            "database/server/src/engine/join.rs",
        ],
        is_in_manual: true,
    },
    Act {
        calls: &["store.install(", "store.install_shared(", ".start_over("],
        callers: &[
            "database/database/src/replica/snapshots.rs",
            "database/database/src/replica/state/mirror.rs",
            "database/database/src/replica/restore.rs",
        ],
        is_in_manual: true,
    },
    Act {
        calls: &["holdings.give_up(", "store.clear_step(", "store.bump_revision("],
        callers: &[
            "database/database/src/replica/restore.rs",
            "database/database/src/replica/sharding/copies.rs",
            "database/database/src/replica/sharding/mod.rs",
            "database/database/src/replica/state/holdings.rs",
            "database/database/src/replica/state/mirror.rs",
            "database/database/src/replica/state/shards.rs",
        ],
        is_in_manual: true,
    },
    Act {
        calls: &[".compact_step("],
        callers: &[
            "lib/storage/src/mvcc/clear.rs",
            "database/database/src/replica/base.rs",
            "database/database/src/replica/damage/impairment.rs",
            "database/database/src/replica/replay.rs",
            "database/database/src/replica/restore.rs",
            "database/database/src/replica/restore/repetition.rs",
            "database/datadir/src/defragment.rs",
            "database/datadir/src/new_member.rs",
        ],
        is_in_manual: true,
    },
    Act {
        calls: &[".postpone_refused_repair("],
        callers: &["lib/storage/src/mvcc/repair.rs", "database/database/src/replica/damage/repairs.rs"],
        is_in_manual: true,
    },
    Act {
        calls: &["set_tolerance(", "keep_no_values("],
        callers: &[
            "database/database/src/replica/damage/impairment.rs",
            "database/database/src/replica/damage/repairs.rs",
            "database/database/src/replica/replay.rs",
        ],
        is_in_manual: true,
    },
    Act {
        calls: &["force_new_cluster_with("],
        callers: &["database/datadir/src/force.rs", "database/startup/src/serving/force.rs"],
        is_in_manual: true,
    },
    Act {
        calls: &[".repair_alone(", ".replay_last_copy("],
        callers: &["database/datadir/src/salvage.rs"],
        is_in_manual: true,
    },
    Act {
        calls: &["holdings.clear_step("],
        callers: &[
            "database/database/src/replica/sharding/upkeep.rs",
            "database/database/src/replica/state/shards.rs",
        ],
        is_in_manual: false,
    },
    Act {
        calls: &["set_diverged_aside("],
        callers: &[
            "database/datadir/src/check.rs",
            "database/startup/src/serving/recovery.rs",
            "program/synod/src/commands/serve.rs",
        ],
        is_in_manual: false,
    },
    Act { calls: &["upload.abort("], callers: &["database/backup/src/writer/upkeep.rs"], is_in_manual: true },
    // This caller uses the function of `serving`. The server's function of this name has no inquiry.
    Act {
        calls: &["force_new_cluster("],
        callers: &["program/synod/src/commands/serve.rs"],
        is_in_manual: false,
    },
    Act {
        calls: &["unlisted::forget_all("],
        callers: &["database/datadir/src/set_aside.rs"],
        is_in_manual: true,
    },
    Act {
        calls: &[".remove_orphans("],
        callers: &["lib/storage/src/mvcc/repair_walk.rs"],
        is_in_manual: true,
    },
    Act {
        calls: &["target.delete("],
        callers: &[
            "database/backup/src/removal.rs",
            "database/backup/src/writer/follower.rs",
            "database/backup/src/writer/upkeep.rs",
        ],
        is_in_manual: true,
    },
];

/// The places of a call in the product's code, without the definition of its function.
fn calls_of<'a>(source: &'a Source, call: &'a str) -> impl Iterator<Item = usize> + 'a {
    let found = source.code.match_indices(call).map(|(at, _)| at);
    found.filter(|at| !source.is_test(*at) && !source.code[..*at].ends_with("fn "))
}

/// Finds calls that destroy data in files that are not listed for them.
pub fn unlisted_callers(source: &Source) -> Vec<Finding> {
    if !source.is_rust() || !FOLDERS.iter().any(|folder| source.path.starts_with(folder)) {
        return Vec::new();
    }
    let advice = format!(
        "this can destroy data: call a function that takes the proof, or list this file in \
         xtask/tests/tidy/destruction.rs and its proof in {PAGE}"
    );
    let mut findings = Vec::new();
    for call in ACTS.iter().flat_map(|act| act.calls) {
        let is_listed = |act: &Act| act.calls.contains(call) && act.callers.contains(&source.path.as_str());
        if !ACTS.iter().any(is_listed) {
            findings.extend(calls_of(source, call).map(|at| source.finding(at, &advice)));
        }
    }
    findings.sort();
    findings.dedup();
    findings
}

/// Finds listed files that have no such call any more, or that the manual does not link.
pub fn stale_callers(sources: &[Source]) -> Vec<Finding> {
    let find = |path: &str| sources.iter().find(|source| source.path == path);
    let page = find(PAGE).expect("the manual has the table of acts");
    let mut findings = Vec::new();
    for act in ACTS {
        for caller in act.callers {
            let has_call = |source: &Source| act.calls.iter().any(|call| calls_of(source, call).count() > 0);
            if !find(caller).is_some_and(has_call) {
                let advice =
                    format!("it has none of {:?}: take it from xtask/tests/tidy/destruction.rs", act.calls);
                findings.push(Finding { location: (*caller).to_owned(), advice });
            }
            if act.is_in_manual && !page.text.contains(&format!("(../../{caller})")) {
                findings.push(page.finding(0, format!("link {caller} in the row of its act")));
            }
        }
    }
    findings
}

#[test]
fn a_new_caller_is_found() {
    let count = |path, code| unlisted_callers(&Source::new(path, code)).len();
    let removal = "fn tidy() { fs::remove_file(path); }";
    assert_eq!(count("database/server/src/serve.rs", removal), 1);
    assert_eq!(count("database/datadir/src/removal.rs", removal), 0);
    assert_eq!(count("database/server/tests/it/main.rs", removal), 0);
    assert_eq!(count("database/datadir/src/removal.rs", "fn a() { state.store.install(installer); }"), 1);
}
