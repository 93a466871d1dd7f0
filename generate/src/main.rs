//! Writes the API's messages and its table of methods in Rust, from the `.proto` files.
//!
//! `cargo xtask generate` runs it. The result is kept in the repository, so that nobody who builds
//! Synod has to compile a generator. Every `bytes` field becomes `bytes::Bytes`: decoding a request
//! slices its buffer, and keys and values are not copied between the socket and the log.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::sync::mpsc;

use anyhow::{Context as _, ensure};
use prost::Message as _;
use prost_build::{Service, ServiceGenerator};

const SOURCES: &[&str] = &[
    "kv.proto",
    "rpc.proto",
    "auth.proto",
    "auth_rpc.proto",
    "health.proto",
    "lock.proto",
    "election.proto",
    "inspect.proto",
    "shards.proto",
    "moving.proto",
    "load.proto",
    "backup.proto",
    "scrub.proto",
];
/// The methods that came after the release of their service. Programs implement its trait without
/// them, so they have a default body and no type of their own.
const ADDED_LATER: &[&str] = &["RangeStream", "Sample", "Auto", "Abandon", "Intents", "Intend", "Writers"];
/// The messages of `rpc.proto` that have got fields since their release. Each is generated as a
/// struct that can grow, with `Full` before its name. So are the stubs of a service that returns
/// one. The module `released` has the old forms, in a file with the service's name.
const GROWN: &[&str] = &["SnapshotResponse", "StatusResponse"];
/// Where the sources are, from the repository's root.
const PROTO: &str = "database/api/proto";
/// Where the result is.
const RUST: &str = "database/api/src/generated";

fn main() -> anyhow::Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the package is in a repository")?;
    let (proto, rust) = (root.join(PROTO), root.join(RUST));
    if std::env::args().nth(1).as_deref() != Some("--check") {
        return generate(&proto, &rust);
    }
    let generated = tempfile::tempdir()?;
    generate(&proto, generated.path())?;
    let is_up_to_date = files(generated.path())? == files(&rust)?;
    ensure!(is_up_to_date, "{RUST} does not match {PROTO}: run `cargo xtask generate`");
    Ok(())
}

/// Writes a file for each package, the table, and the descriptors, which the JSON gateway reads.
fn generate(proto: &Path, folder: &Path) -> anyhow::Result<()> {
    let mut descriptors = protox::compile(SOURCES, [proto])?;
    let mut with_comments = descriptors.clone();
    let mut config = prost_build::Config::new();
    for message in with_comments.file.iter_mut().flat_map(|file| &mut file.message_type) {
        if GROWN.contains(&message.name()) {
            message.name = Some(format!("Full{}", message.name()));
            config.message_attribute(format!(".etcdserverpb.{}", message.name()), "#[non_exhaustive]");
        }
    }
    descriptors.file.iter_mut().for_each(|file| file.source_code_info = None);
    fs::write(folder.join("descriptors.bin"), descriptors.encode_to_vec())?;
    let (rows, table) = mpsc::channel();
    config
        .bytes(["."])
        .service_generator(Box::new(Table(rows)))
        .out_dir(folder)
        .compile_fds(with_comments)
        .with_context(|| format!("cannot write to {}", folder.display()))?;
    let table: String = table.try_iter().collect();
    Ok(fs::write(folder.join("rpcs.rs"), format!("// This file is @generated.\nrpcs! {{\n{table}}}\n"))?)
}

/// Sends the rows of the table, in the form that the macro `rpcs!` of `synod-api` reads.
struct Table(mpsc::Sender<String>);

impl ServiceGenerator for Table {
    fn generate(&mut self, service: Service, package_file: &mut String) {
        let Service { name, proto_name, package, .. } = &service;
        // The health protocol has a method `Watch` too, and dots in the name of its package.
        let (module, prefix) = match name.as_str() {
            "Health" => ("health", "Health"),
            "Inspect" => ("inspect", "Inspect"),
            "Shards" => ("shards", "Shards"),
            "Moving" => ("moving", "Moving"),
            "Load" => ("load", "Load"),
            "Backup" => ("backup", "Backup"),
            "Scrub" => ("scrub", "Scrub"),
            _ => (package.as_str(), ""),
        };
        let (mut stem, mut name) = (name.to_lowercase(), name.clone());
        if service.methods.iter().any(|method| GROWN.contains(&method.output_type.as_str())) {
            *package_file += &format!("#[allow(deprecated)] pub use crate::released::{stem}::*;");
            (stem, name) = (format!("full_{stem}"), format!("Full{name}"));
        }
        *package_file += &format!("pub use crate::rpcs::{{{stem}_client, {stem}_server}};");
        let mut rows = String::new();
        service.comments.append_with_indent(1, &mut rows);
        rows += &format!("    service \"{package}.{proto_name}\" in {module}: {name}, ");
        rows += &format!("{stem}_client::{name}Client, {stem}_server::{name}Server {{\n");
        for method in &service.methods {
            let prost_build::Method { name, proto_name, input_type, output_type, .. } = method;
            let variant: String = name.split('_').map(|word| word[..1].to_uppercase() + &word[1..]).collect();
            let kind = match (method.client_streaming, method.server_streaming) {
                (false, false) => "Unary",
                (false, true) => "ServerStream",
                (true, true) => "BidiStream",
                (true, false) => {
                    panic!("{proto_name}: the stubs have no form for a stream of requests alone")
                }
            };
            let full = if GROWN.contains(&output_type.as_str()) { "Full" } else { "" };
            let end = if ADDED_LATER.contains(&proto_name.as_str()) {
                "[] { Err(tonic::Status::unimplemented(\"\")) }".to_owned()
            } else if method.server_streaming {
                format!("[{proto_name}Stream];")
            } else {
                "[];".to_owned()
            };
            method.comments.append_with_indent(2, &mut rows);
            rows += &format!("        {prefix}{variant} = \"{proto_name}\", ");
            rows += &format!("{kind} {name}({input_type}) -> {full}{output_type} {end}\n");
        }
        self.0.send(rows + "    }\n").expect("the receiver outlives the generator");
    }
}

/// The files of a folder by their names.
fn files(folder: &Path) -> anyhow::Result<BTreeMap<OsString, Vec<u8>>> {
    let entries = fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))?;
    entries
        .map(|entry| {
            let entry = entry?;
            Ok((entry.file_name(), fs::read(entry.path())?))
        })
        .collect()
}
