//! Writes a new project: a state machine in the simulator, with a bug to find.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The source of a project's crates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Crates {
    /// The folder `lib` of a checkout.
    Checkout(PathBuf),
    /// The registry, with this version.
    Registry,
}

impl Crates {
    /// The checkout that the working directory is in, otherwise the registry. The folder in which
    /// this program was built does not matter, because it may not exist here.
    pub fn found() -> Self {
        let working = std::env::current_dir().unwrap_or_default();
        Crates::around(&working)
    }

    /// The checkout that a folder is in, otherwise the registry.
    pub fn around(folder: &Path) -> Self {
        let mut crates = folder.ancestors().map(|folder| folder.join("lib"));
        let checkout = crates.find(|crates| {
            ["machine", "sim"].iter().all(|name| crates.join(name).join("Cargo.toml").is_file())
        });
        checkout.map_or(Crates::Registry, Crates::Checkout)
    }

    fn dependency(&self, name: &str) -> String {
        let version = env!("CARGO_PKG_VERSION");
        // The runtime takes a minute to build, which a first hunt should not wait for.
        let optional = if name == "live" { ", optional = true" } else { "" };
        match self {
            Crates::Checkout(folder) => {
                let path = toml::Value::String(folder.join(name).display().to_string());
                format!("synod-{name} = {{ path = {path}{optional} }}\n")
            }
            Crates::Registry if name == "live" => {
                format!("synod-{name} = {{ version = \"{version}\"{optional} }}\n")
            }
            Crates::Registry => format!("synod-{name} = \"{version}\"\n"),
        }
    }
}

/// Writes a project into a new or empty folder. Returns its files.
///
/// # Errors
/// When the folder is not empty, its name cannot be a package's name, or it cannot be written.
pub fn create(folder: &Path, crates: &Crates) -> io::Result<Vec<PathBuf>> {
    let refuse = |problem: String| Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
    let name = folder.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if !name.starts_with(|c: char| c.is_ascii_alphabetic()) || !name.chars().all(plain) {
        return refuse(format!(
            "expected a folder whose name can be a package's, such as my-machine, found `{name}`"
        ));
    }
    if fs::read_dir(folder).is_ok_and(|mut files| files.next().is_some()) {
        return refuse(format!("{} is not empty; name a new folder", folder.display()));
    }
    let manifest = format!(
        "[package]\nname = \"{name}\"\nversion = \"0.1.0\"\nedition = \"2024\"\npublish = false\n\n[dependencies]\n\
         serde = {{ version = \"1\", features = [\"derive\"] }}\n{}{}{}\n\
         # The commands `node` and `live`, which run the machine between real processes.\n\
         [features]\nreal = [\"dep:synod-live\"]\n\n\
         # A project of its own, wherever it lies.\n[workspace]\nexclude = [\"synod\"]\n\n\
         # Simulated worlds are worth some optimization.\n[profile.dev]\nopt-level = 1\n",
        crates.dependency("live"),
        crates.dependency("machine"),
        crates.dependency("sim")
    );
    fs::create_dir_all(folder.join("src"))?;
    let files = [
        ("Cargo.toml", manifest.as_str()),
        ("src/main.rs", synod_sim::TEMPLATE),
        (".gitignore", "/target\n/failure.jsonl\n"),
    ];
    files
        .into_iter()
        .map(|(file, text)| {
            let file = folder.join(file);
            fs::write(&file, text).map(|()| file)
        })
        .collect()
}
