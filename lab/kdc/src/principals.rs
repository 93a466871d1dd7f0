//! The commands that add, change, remove and list principals.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Exit, Failure, log};
use synod_client::table::Table;
use synod_ctl::Context;
use synod_ctl::cli::password;
use synod_kerberos::wire::{EncryptionType, Name};

use crate::location::{Location, Purpose};
use crate::principal::{Principal, Secret};
use crate::store::Store;

const PASSWORD_BYTES_MAX: usize = 1_023;
const TIME_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);

const ADD_EXAMPLES: &str = "\
Examples:
  synod kdc add ann                         prompts for the password
  synod kdc add ann < password.txt
  synod kdc add HTTP/db.example.com --random-key
";
const CHANGE_EXAMPLES: &str = "\
Examples:
  synod kdc change ann --new-password
  synod kdc change ann --disable
  synod kdc change krbtgt/EXAMPLE.COM --random-key --keep-old
";

/// The properties of a principal.
#[derive(Debug, clap::Args)]
struct Properties {
    /// Use a random key in the place of a password, as a service does
    #[arg(long)]
    random_key: bool,
    /// Issue tickets for it although it has a password. Their holders can try to guess it
    #[arg(long)]
    service: bool,
    /// Longest lifetime of its tickets [default: 10h]
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    lifetime: Option<u64>,
    /// Longest time for which its tickets can be renewed [default: 168h]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    renewable: Option<u64>,
    /// Encryption types of the new keys. The first encrypts its tickets [default: all four]
    #[arg(long, value_name = "TYPES", value_delimiter = ',', value_parser = encryption_type)]
    enctypes: Vec<EncryptionType>,
}

fn seconds(text: &str) -> Result<u64, String> {
    let time = Some(duration::parse(text)?).filter(|time| *time <= TIME_MAX);
    time.map(|time| time.as_secs()).ok_or_else(|| "expected at most a year, which is 8760h".to_owned())
}

pub fn lifetime(text: &str) -> Result<u64, String> {
    Some(seconds(text)?).filter(|seconds| *seconds > 0).ok_or_else(|| "expected at least 1s".to_owned())
}

fn encryption_type(text: &str) -> Result<EncryptionType, String> {
    let names = || EncryptionType::ALL.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(", ");
    let found = EncryptionType::ALL.iter().find(|kind| kind.name().eq_ignore_ascii_case(text.trim()));
    found.copied().ok_or_else(|| format!("expected one of {}", names()))
}

impl Properties {
    fn secret(&self, name: &str) -> Result<Secret, Failure> {
        if self.random_key {
            return Ok(Secret::Random);
        }
        let password =
            if io::stdin().is_terminal() { password::ask_twice(name)? } else { password::read_line()? };
        match password.trim_start_matches('\u{feff}') {
            "" => Err(Failure::usage(
                "expected a password as the first line of standard input, or --random-key",
            )),
            password if password.len() > PASSWORD_BYTES_MAX => {
                Err(Failure::usage(format!("expected a password of at most {PASSWORD_BYTES_MAX} bytes")))
            }
            password => Ok(Secret::Password(password.to_owned())),
        }
    }

    fn apply(&self, principal: &mut Principal, name: &Name, secret: Option<&Secret>, keeps_old: bool) {
        if let Some(secret) = secret {
            let lists = [self.enctypes.clone(), principal.types(), EncryptionType::ALL.to_vec()];
            let mut types = Vec::new();
            for kind in lists.into_iter().find(|list| !list.is_empty()).unwrap_or_default() {
                types.extend(Some(kind).filter(|kind| !types.contains(kind)));
            }
            principal.set_keys(name, secret, &types, keeps_old);
            principal.is_service = self.random_key;
        }
        principal.is_service |= self.service;
        principal.lifetime_seconds = self.lifetime.unwrap_or(principal.lifetime_seconds);
        principal.renewable_seconds = self.renewable.unwrap_or(principal.renewable_seconds);
    }
}

#[derive(Debug, clap::Args)]
#[command(before_help = ADD_EXAMPLES)]
pub struct Add {
    /// The principal, such as ann or HTTP/db.example.com
    name: String,
    #[command(flatten)]
    properties: Properties,
    #[command(flatten)]
    location: Location,
}

impl Add {
    pub fn run(self, context: &Context) -> Result<Exit, Failure> {
        Name::parse(&self.name, "").map_err(Failure::usage)?;
        let secret = self.properties.secret(&self.name)?;
        self.location.run(context, Purpose::Administer, async |store| {
            let (name, mut principal) = (store.name(&self.name)?, Principal::default());
            if !self.properties.random_key {
                spare_granting(store, &name, "have a password")?;
            }
            self.properties.apply(&mut principal, &name, Some(&secret), false);
            if !store.replace(&name, Some(&principal), 0).await? {
                return Err(Failure::refused(format!("{name} exists already; use `synod kdc change`")));
            }
            log::print(&format!("Added the {} {name}\n", kind(&principal)))
        })
    }
}

#[derive(Debug, clap::Args)]
#[command(before_help = CHANGE_EXAMPLES, override_usage = "synod kdc change [OPTIONS] <NAME>")]
#[command(group = clap::ArgGroup::new("secret").args(["new_password", "random_key"]))]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true).args([
    "new_password", "random_key", "service", "lifetime", "renewable", "disable", "enable",
]))]
#[command(mut_arg("enctypes", |argument| argument.requires("secret")))]
pub struct Change {
    /// The principal
    name: String,
    /// Prompt for a new password, or read it from standard input
    #[arg(long)]
    new_password: bool,
    /// Keep the present keys beside the new ones, so that their tickets stay valid
    #[arg(long, requires = "secret")]
    keep_old: bool,
    /// Issue no more tickets to it or for it
    #[arg(long, conflicts_with = "enable")]
    disable: bool,
    /// Undo --disable
    #[arg(long)]
    enable: bool,
    #[command(flatten)]
    properties: Properties,
    #[command(flatten)]
    location: Location,
}

impl Change {
    pub fn run(self, context: &Context) -> Result<Exit, Failure> {
        let has_secret = self.new_password || self.properties.random_key;
        let secret = has_secret.then(|| self.properties.secret(&self.name)).transpose()?;
        self.location.run(context, Purpose::Administer, async |store| {
            let name = store.name(&self.name)?;
            if self.new_password || self.disable {
                spare_granting(store, &name, "have a password or be disabled")?;
            }
            loop {
                let (mut principal, revision) = store.principal(&name).await?;
                let was_service = principal.is_service;
                self.properties.apply(&mut principal, &name, secret.as_ref(), self.keep_old);
                principal.is_enabled = (principal.is_enabled || self.enable) && !self.disable;
                if store.replace(&name, Some(&principal), revision).await? {
                    let now =
                        if was_service == principal.is_service { "" } else { ", which it was not before" };
                    let (kind, version) = (kind(&principal), principal.version());
                    return log::print(&format!(
                        "Changed {name}. It is a {kind}{now}, with key version {version}\n"
                    ));
                }
            }
        })
    }
}

#[derive(Debug, clap::Args)]
#[command(before_help = synod_ctl::cli::example("kdc remove ann"))]
pub struct Remove {
    /// The principal
    name: String,
    #[command(flatten)]
    location: Location,
}

impl Remove {
    pub fn run(self, context: &Context) -> Result<Exit, Failure> {
        self.location.run(context, Purpose::Administer, async |store| {
            let name = store.name(&self.name)?;
            spare_granting(store, &name, "be removed")?;
            while !store.replace(&name, None, store.stored(&name).await?.mod_revision).await? {}
            log::print(&format!("Removed {name}. Its tickets for services stay valid until they end\n"))
        })
    }
}

#[derive(Debug, clap::Args)]
#[command(before_help = synod_ctl::cli::example("kdc list"))]
pub struct List {
    #[command(flatten)]
    location: Location,
}

impl List {
    pub fn run(self, context: &Context) -> Result<Exit, Failure> {
        self.location.run(context, Purpose::Administer, async |store| {
            let snapshot = store.snapshot().await?;
            let time = |seconds| duration::format(Duration::from_secs(seconds));
            let rows = snapshot.principals.iter().map(|(name, principal)| {
                let types: Vec<_> = principal.types().iter().map(|kind| kind.name()).collect();
                vec![
                    name.to_string(),
                    format!("{}{}", if principal.is_enabled { "" } else { "disabled " }, kind(principal)),
                    principal.version().to_string(),
                    time(principal.lifetime_seconds),
                    time(principal.renewable_seconds),
                    if principal.types() == EncryptionType::ALL { "all".to_owned() } else { types.join(",") },
                ]
            });
            let damaged = snapshot
                .damaged
                .iter()
                .map(|name| [&name.to_string(), "damaged", "-", "-", "-", "-"].map(str::to_owned).to_vec());
            let table =
                Table::new("principal,kind,key version,lifetime,renewable,enctypes", rows.chain(damaged));
            let mut out = io::BufWriter::new(io::stdout().lock());
            table.write_plain(&mut out)?;
            Ok(out.flush()?)
        })
    }
}

fn kind(principal: &Principal) -> &'static str {
    if principal.is_service { "service" } else { "user" }
}

/// Refuses what would end all logins, or let somebody forge them.
pub fn spare_granting(store: &Store, name: &Name, what: &str) -> Result<(), Failure> {
    if *name != store.granting() {
        return Ok(());
    }
    Err(Failure::refused(format!("{name} protects all tickets of the realm, and cannot {what}")))
}
