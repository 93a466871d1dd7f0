//! Lists the files of `pages/`, so that `src/assets.rs` embeds all of them.

use std::path::Path;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    // A WebAssembly module embeds no page, so a changed page does not build it again.
    if env::var("CARGO_CFG_TARGET_FAMILY").is_ok_and(|family| family == "wasm") {
        println!("cargo::rerun-if-changed=build.rs");
        return Ok(());
    }
    println!("cargo::rerun-if-changed=pages");
    let mut names = Vec::new();
    collect(Path::new("pages"), "", &mut names)?;
    names.sort();
    let row = |name| {
        format!("({name:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/pages/\", {name:?}))),\n")
    };
    let rows: String = names.iter().map(row).collect();
    let out = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    fs::write(Path::new(&out).join("files.rs"), format!("&[\n{rows}]"))
}

fn collect(folder: &Path, prefix: &str, names: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            collect(&entry.path(), &format!("{name}/"), names)?;
        } else if [".html", ".css", ".js", ".svg"].iter().any(|extension| name.ends_with(extension)) {
            names.push(name);
        }
    }
    Ok(())
}
