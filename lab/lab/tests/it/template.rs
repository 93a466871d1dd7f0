//! The project that `synod lab new` writes compiles, finds its own bug, and names a fix that works.

use std::path::Path;
use std::process::{Command, Output};

use synod_lab::template::{Crates, create};

/// The lines with the bug, and the lines that a comment above them names as the fix.
const BUG: &str = "fx.write(command);\n                fx.reply(id, self.sum);\n";
const FIX: [&str; 2] = ["let ticket = fx.write(command);", "fx.hold(ticket, |fx| fx.reply(id, self.sum));"];

fn cargo(folder: &Path, command: &str) -> Output {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../Cargo.lock");
    std::fs::copy(workspace, folder.join("Cargo.lock")).expect("the versions that are at hand");
    Command::new(env!("CARGO"))
        .args(command.split(' '))
        .args(["--quiet", "--offline"])
        .current_dir(folder)
        .env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("template"))
        .envs([("CARGO_PROFILE_DEV_DEBUG", "false"), ("CARGO_PROFILE_DEV_LTO", "off")])
        .output()
        .expect("cargo can be run")
}

#[test]
#[ignore = "slow"]
fn the_first_hunt_finds_the_bug_and_the_fix_removes_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let project = folder.path().join("my-machine");
    let checkout = Crates::around(Path::new(env!("CARGO_MANIFEST_DIR")));
    assert!(matches!(checkout, Crates::Checkout(_)), "this test is in a checkout");
    create(&project, &checkout).expect("written");
    // `test/template` builds and runs the project with this feature.
    let tree = cargo(&project, "tree --features real --depth 1");
    assert!(String::from_utf8_lossy(&tree.stdout).contains("synod-live"), "{tree:?}");
    let output = cargo(&project, "run");
    let told = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{told}{}", String::from_utf8_lossy(&output.stderr));
    for part in ["durability violated", "shrunk in", "at ", "crash", "start with", "legend"] {
        assert!(told.contains(part), "no `{part}` in\n{told}");
    }
    assert!(told.lines().count() < 60, "it fits on a screen and a half:\n{told}");

    let source = project.join("src/main.rs");
    let text = std::fs::read_to_string(&source).expect("it was written");
    for line in FIX {
        assert!(text.contains(&format!("//     {line}\n")), "a comment in the source names the fix");
    }
    std::fs::write(&source, text.replacen(BUG, &FIX.concat(), 1)).expect("written");
    let output = cargo(&project, "run");
    let told = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{told}{}", String::from_utf8_lossy(&output.stderr));
    assert!(told.starts_with("✓ nothing found in 1000 runs"), "{told}");
}

#[test]
fn outside_of_a_checkout_the_crates_come_from_the_registry() {
    let folder = tempfile::tempdir().expect("a folder");
    assert_eq!(Crates::around(folder.path()), Crates::Registry);
    let project = folder.path().join("mine");
    create(&project, &Crates::Registry).expect("written");
    let manifest = std::fs::read_to_string(project.join("Cargo.toml")).expect("it was written");
    assert!(manifest.contains("synod-sim = \"") && !manifest.contains("path"), "{manifest}");
}

#[test]
fn an_existing_project_is_not_overwritten() {
    let folder = tempfile::tempdir().expect("a folder");
    let project = folder.path().join("mine");
    create(&project, &Crates::Registry).expect("written");
    let error = create(&project, &Crates::Registry).expect_err("it is there").to_string();
    assert!(error.contains("is not empty"), "{error}");
    let error = create(&folder.path().join("3 x"), &Crates::Registry).expect_err("no name").to_string();
    assert!(error.contains("found `3 x`"), "{error}");
}
