//! The tidy test: the rules for every line of the repository, as ordinary tests.
//!
//! A rule is a function from a file to its findings. Its own test shows that it finds a planted
//! sample. Here the rules are applied to the repository; a failure names file and line, and says
//! what to do.

mod boundaries;
mod circles;
mod deprecations;
mod destruction;
mod division;
mod drivers;
mod durability;
mod figures;
mod generated;
mod guarantees;
mod leftovers;
mod lengths;
mod licences;
mod limits;
mod module_docs;
mod modules;
mod purity;
mod readme;
mod references;
mod settings;
mod signals;
mod source;
mod spawns;
mod versions;
mod wording;

use source::{Finding, Source};

#[test]
fn files_and_functions_are_short() {
    apply(&[lengths::files, lengths::functions]);
}

#[test]
fn pure_code_is_pure() {
    apply(&[purity::banned_calls]);
}

#[test]
fn every_driver_uses_the_runner() {
    apply(&[drivers::own_sinks]);
}

// Guarantee (node): A member syncs each of its files on the descriptor that wrote it, so that no
// failed write goes unnoticed.
#[test]
fn durable_files_are_synced_where_they_are_written() {
    apply(&[durability::unsynced_writes]);
}

// Guarantee (recovery): Only the acts in the manual's table delete, overwrite or forget data.
#[test]
fn every_act_that_destroys_data_is_listed() {
    apply(&[destruction::unlisted_callers]);
    judge(destruction::stale_callers(source::repository()));
}

#[test]
fn a_server_watches_its_tasks_and_never_prints() {
    apply(&[spawns::unwatched, spawns::prints]);
}

#[test]
fn commands_listen_for_signals_in_one_way() {
    apply(&[signals::own_handlers]);
}

#[test]
fn nothing_is_left_for_later() {
    apply(&[leftovers::markers, leftovers::ignored_tests, leftovers::unwraps]);
}

#[test]
fn tests_do_not_sleep() {
    apply(&[leftovers::sleeping_tests]);
}

#[test]
fn no_machine_is_special() {
    apply(&[leftovers::machine_paths]);
}

#[test]
fn modules_say_what_they_are() {
    apply(&[module_docs::missing_heads]);
}

#[test]
fn mechanisms_open_with_their_essay() {
    apply(&[module_docs::missing_sections]);
}

#[test]
fn crates_keep_to_their_boundaries() {
    apply(&[boundaries::forbidden_dependencies, boundaries::missing_no_std, boundaries::missing_lints]);
}

#[test]
fn few_files_of_the_replica_ask_whether_the_keyspace_is_divided() {
    apply(&[division::stray_questions]);
    judge(division::stale_askers(source::repository()));
}

#[test]
fn three_modules_have_all_unsafe_code() {
    apply(&[boundaries::stray_unsafe]);
}

#[test]
fn sibling_modules_do_not_use_each_other_in_a_circle() {
    judge(circles::circles(source::repository()));
}

#[test]
fn only_released_items_are_exempt_from_deprecation() {
    apply(&[deprecations::silenced_warnings]);
}

#[test]
fn the_readme_promises_two_commands() {
    apply(&[readme::setup_commands]);
    assert!(source::root().join("README.md").exists(), "README.md: write it");
}

#[test]
fn documents_point_to_what_exists() {
    apply(&[references::dead_references, references::missing_sections, references::deprecated_names]);
}

#[test]
fn texts_can_be_followed() {
    apply(&[wording::unavailable_sources, wording::headless_clauses, wording::leaning_comments]);
}

#[test]
fn figures_and_sessions_can_be_checked() {
    apply(&[figures::wrong_ratios]);
    judge(figures::unchecked_sessions(source::repository()));
    judge(figures::unknown_messages(source::repository()));
}

#[test]
fn deployments_name_settings_that_exist() {
    apply(&[settings::unknown_settings]);
}

#[test]
fn the_index_of_tests_matches_their_comments() {
    generated::check("docs/reference/tests.md", source::repository(), guarantees::page);
}

#[test]
fn the_page_of_limits_matches_the_code() {
    generated::check("docs/operate/limits.md", source::repository(), limits::page);
}

#[test]
fn the_list_of_mechanisms_matches_the_essays() {
    generated::check("lib/protocols/README.md", source::repository(), module_docs::list_mechanisms);
}

#[test]
fn each_release_has_a_version_of_its_own() {
    judge(versions::ambiguous_versions(source::repository()));
}

#[test]
fn dependencies_are_free_to_use() {
    judge(licences::forbidden_licences(&licences::metadata()));
}

fn apply(rules: &[fn(&Source) -> Vec<Finding>]) {
    let sources = source::repository();
    judge(rules.iter().flat_map(|rule| sources.iter().flat_map(rule)).collect());
}

fn judge(mut findings: Vec<Finding>) {
    findings.sort();
    let lines: Vec<String> =
        findings.iter().map(|Finding { location, advice }| format!("{location}: {advice}")).collect();
    assert!(lines.is_empty(), "{} findings\n{}\n", lines.len(), lines.join("\n"));
}
