//! Lists the sources that `synod lab new` copies into a project, so that it needs no checkout.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const ROOT_FILES: [&str; 4] = ["Cargo.toml", "Cargo.lock", "LICENSE-APACHE", "LICENSE-MIT"];
/// The crates that the project uses, directly or not.
const CRATES: [&str; 7] = ["machine", "sim", "live", "run", "guard", "storage", "trial"];
/// Cargo refuses a manifest whose benchmarks are missing.
const PARTS: [&str; 4] = ["Cargo.toml", "src", "template", "benches"];

fn main() -> io::Result<()> {
    let folder = |name| PathBuf::from(env::var_os(name).expect("cargo sets it"));
    let root = folder("CARGO_MANIFEST_DIR").join("../..");
    let mut rows = String::new();
    // A package from a registry has no neighbours, and its projects use that registry.
    if root.join("lib/sim").is_dir() {
        let parts = CRATES.iter().flat_map(|name| PARTS.map(|part| format!("lib/{name}/{part}")));
        for name in parts.chain(ROOT_FILES.map(String::from)).filter(|name| root.join(name).exists()) {
            println!("cargo::rerun-if-changed={}", root.join(&name).display());
            list(&root, &name, &mut rows)?;
        }
    }
    fs::write(folder("OUT_DIR").join("sources.rs"), format!("&[\n{rows}]\n"))
}

/// Adds a row for the file `name`, or for each file below that folder.
fn list(root: &Path, name: &str, rows: &mut String) -> io::Result<()> {
    let path = root.join(name);
    if path.is_file() {
        *rows += &format!("({name:?}, include_bytes!({path:?})),\n");
        return Ok(());
    }
    let mut children = fs::read_dir(path)?.map(|it| Ok(it?.file_name())).collect::<io::Result<Vec<_>>>()?;
    children.sort();
    children.iter().try_for_each(|child| list(root, &format!("{name}/{}", child.display()), rows))
}
