//! The text of `synod --help`: the commands by their purpose, on one screen.

const GROUPS: [(&str, &[&str]); 9] = [
    ("Run a cluster", &["dev", "serve", "move", "gateway", "grpc-proxy"]),
    ("Use keys", &["get", "put", "del", "txn", "watch", "lease", "lock", "elect"]),
    ("Inspect", &["status", "top", "history", "diff", "endpoint", "alarm", "bench", "check"]),
    ("Maintain", &["member", "shard", "move-leader", "compact", "defrag", "scrub", "downgrade"]),
    ("Back up", &["backup", "snapshot", "undo", "repair", "salvage", "hashkv", "make-mirror"]),
    ("Control access", &["auth", "user", "role"]),
    ("Experiment", &["lab", "node"]),
    ("Other services", &["available", "ntp", "kdc"]),
    ("This program", &["help", "version", "completions", "man"]),
];

/// The help of the whole program, without the commands that this build lacks.
pub fn of(program: &clap::Command) -> String {
    let is_offered =
        |name: &&str| program.get_subcommands().any(|it| it.get_name() == *name && !it.is_hide_set());
    let row = |(purpose, names): (&str, &[&str])| {
        let names = Vec::from_iter(names.iter().copied().filter(is_offered)).join(", ");
        (!names.is_empty()).then(|| format!("  {:<16} {names}\n", format!("{purpose}:")))
    };
    format!(
        "{}\n\n{}\nUsage: synod <COMMAND> [OPTIONS]\n\nCommands:\n{}\n\
         `synod help COMMAND` describes a command and its flags.\n",
        program.get_about().unwrap_or_default(),
        super::EXAMPLES,
        GROUPS.into_iter().filter_map(row).collect::<String>()
    )
}
