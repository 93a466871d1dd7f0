//! Unit files, manifests and defaults in `deploy/` name only settings that `synod serve` has.

use crate::source::{Finding, Source, root};

/// The file with the flags that `synod serve --help` lists.
const CATALOGUE: &str = "database/startup/src/config/catalogue.rs";
/// The code that precedes a flag's name in that file.
const BEFORE_NAMES: &[&str] = &["value(", "switch(", "name:"];
const FOLDER: &str = "deploy/";
const VARIABLE_PREFIX: &str = "ETCD_";

/// Finds variables and flags of `synod serve` that do not exist.
pub fn unknown_settings(source: &Source) -> Vec<Finding> {
    if !source.path.starts_with(FOLDER) {
        return Vec::new();
    }
    let catalogue = std::fs::read_to_string(root().join(CATALOGUE)).expect("the catalogue is there");
    let flags = flags(&catalogue);
    assert!(flags.contains(&"initial-cluster"), "{CATALOGUE} lists no flags as {BEFORE_NAMES:?}");
    unknown(source, &flags)
}

fn flags(catalogue: &str) -> Vec<&str> {
    let after = BEFORE_NAMES.iter().flat_map(|before| catalogue.split(before).skip(1));
    after.filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next()).collect()
}

fn unknown(source: &Source, flags: &[&str]) -> Vec<Finding> {
    let is_end = |character: char| !character.is_ascii_alphanumeric() && !"_-".contains(character);
    let mut findings = Vec::new();
    let mut begin = 0;
    for line in source.text.split_inclusive('\n') {
        // Flags of other commands may appear in other lines.
        let serves = line.contains("synod serve") || line.trim_start().starts_with("- --");
        for word in line.split(is_end) {
            let variable = word.strip_prefix(VARIABLE_PREFIX).filter(|name| !name.is_empty());
            let name = match (variable, word.strip_prefix("--")) {
                (Some(variable), _) => variable.to_lowercase().replace('_', "-"),
                (None, Some(flag)) if serves && !flag.is_empty() => flag.to_owned(),
                _ => continue,
            };
            if !flags.contains(&name.as_str()) {
                findings.push(source.finding(begin, format!("`synod serve` has no --{name}")));
            }
        }
        begin += line.len();
    }
    findings
}

#[test]
fn unknown_settings_are_found() {
    let flags = flags("value(\n  \"data-dir\", \"\"), switch(\"auto-tls\", \"x\"), Flag { name: \"cors\" }");
    assert_eq!(flags, ["data-dir", "auto-tls", "cors"]);
    let of = |text: &str| unknown(&Source::new("deploy/x.yaml", text), &flags).len();
    assert_eq!(
        of("#ETCD_DATA_DIR=/d\nExecStart=synod serve --cors=*\n- --auto-tls\nsynod get --prefix a"),
        0
    );
    for wrong in ["# ETCD_DATADIR=/d", "value: $(ETCD_NAMES)", "synod serve --data-dirs /d", "  - --tls=true"]
    {
        assert_eq!(of(wrong), 1, "{wrong}");
    }
}

fn deployed(path: &str) -> String {
    std::fs::read_to_string(root().join(FOLDER).join(path)).expect("the file is there")
}

#[test]
fn applying_the_manifest_again_keeps_a_cluster_marked_as_existing() {
    assert!(!deployed("kubernetes/synod.yaml").contains("name: ETCD_INITIAL_CLUSTER_STATE"));
}

#[test]
fn the_user_of_the_image_owns_its_working_directory() {
    let image = deployed("Dockerfile");
    let last = |word| image.lines().rev().find_map(|line| line.strip_prefix(word)).expect(word);
    let (user, _) = last("USER ").split_once(':').expect("a user and a group");
    assert!(image.contains(&format!("install -d -m 775 -o {user} -g 0 {}\n", last("WORKDIR "))));
}
