//! Checks the Kerberos tickets of clients, and finds the users that their principals stand for.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use ring::rand::{SystemRandom, generate};
use synod_kerberos::Refusal;
use synod_kerberos::wire::Name;
use synod_kerberos::wire::keytab::{self, Entry};
use synod_kerberos::wire::negotiate::{Accepted, Offer};

/// The first component of the principals whose tickets are taken. A host's key table has others
/// too.
const SERVICE: &str = "HTTP";
const KEYTAB_BYTES_MAX: u64 = 1 << 20;
/// The bits of a file's mode that let every user read or write it.
const OTHERS_READ_OR_WRITE: u32 = 0o006;
/// The wildcard of a rule. In the pattern it matches any one component of a principal, and in the
/// user's name it stands for that component.
const ANY: &str = "*";

/// The settings of logins with Kerberos tickets.
#[derive(Debug)]
pub struct Kerberos {
    keytab: PathBuf,
    /// The member's own realm, which is that of its keys at the start; `None` if they had several.
    realm: Option<String>,
    /// Patterns of principals with their users. A pattern without a realm has the member's own.
    rules: Vec<(Name, String)>,
}

/// Why [`Kerberos::load`] has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KerberosError {
    /// The key table cannot be used.
    #[error("{}: {}", .0.display(), .1)]
    Keytab(PathBuf, String),
    /// A rule is malformed.
    #[error("expected rules such as *@EXAMPLE.COM=* or */admin=root, found {0:?}")]
    Rule(String),
}

impl Kerberos {
    /// Reads a key table in MIT's format. It is read again for each login.
    ///
    /// Each rule has the form `PRINCIPAL=USER`, and the first that matches decides. One component
    /// of the principal may be `*`, which the user may repeat.
    ///
    /// # Errors
    /// When a rule is malformed, or the file is not private or has no key of an `HTTP` service.
    /// Also when it has keys of several realms, and a rule names none.
    pub fn load(keytab: &Path, rules: &[String]) -> Result<Kerberos, KerberosError> {
        let rules =
            rules.iter().map(|rule| parse_rule(rule).ok_or_else(|| KerberosError::Rule(rule.clone())));
        let rules = rules.collect::<Result<Vec<_>, _>>()?;
        let entries = read(keytab)?;
        let realms = Vec::from_iter(BTreeSet::from_iter(entries.iter().map(|entry| entry.name.realm())));
        let realm = (realms.len() == 1).then(|| realms[0].to_owned());
        if realm.is_none() && rules.iter().any(|(pattern, _)| pattern.realm().is_empty()) {
            let problem = format!(
                "it has keys of the realms {}, so expected a realm in each rule of --kerberos-users, such as *@{}=*",
                realms.join(" and "),
                realms[0]
            );
            return Err(KerberosError::Keytab(keytab.to_owned(), problem));
        }
        Ok(Kerberos { keytab: keytab.to_owned(), realm, rules })
    }

    /// Checks a client's SPNEGO token, and returns its user and the facts of the accepted ticket.
    /// The error is a sentence for the client.
    ///
    /// It reads a file, so it may block.
    pub(crate) fn accept(&self, token: &[u8]) -> Result<(String, Accepted), String> {
        let offer = Offer::decode(token).map_err(|_| "expected a Kerberos ticket, found another token")?;
        let entries = read(&self.keytab).map_err(|error| {
            tracing::warn!("cannot use the key table {error}");
            "this member cannot use its key table"
        })?;
        let service = offer.service();
        let own = entries.iter().filter(|entry| entry.name == *service);
        let keys: Vec<_> = own.map(|entry| (entry.version, entry.key.clone())).collect();
        if keys.is_empty() {
            return Err(format!("the ticket is for {service}, and this member has no key of that service"));
        }

        let system = SystemRandom::new();
        let mut random =
            || u64::from_le_bytes(generate(&system).expect("the system gives random bytes").expose());
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let accepted = offer.accept(&keys, now, &mut random).map_err(|refusal| refusal.to_string())?;
        // Kerberos allows for skewed clocks, and so takes an expired ticket for some more minutes.
        // But the token for the client ends with the ticket, and would be void at once.
        if accepted.end <= now {
            return Err(format!("{} by this member's clock; run kinit", Refusal::TicketExpired));
        }
        Ok((self.user_of(&accepted.client, service.realm())?, accepted))
    }

    /// The user of a client whose ticket comes from the KDC of the realm `issuer`.
    fn user_of(&self, client: &Name, issuer: &str) -> Result<String, String> {
        let own = self.realm.as_deref();
        // A KDC can write any name into a ticket, so only that of the member's own realm may vouch
        // for clients of other realms.
        if client.realm() != issuer && own != Some(issuer) {
            return Err(format!(
                "expected a ticket for {client} from its own realm, found one from {issuer}"
            ));
        }
        let user = self.rules.iter().find_map(|rule| apply(rule, client, own));
        user.ok_or_else(|| format!("no rule gives {client} a user"))
    }
}

/// Reads the keys of `HTTP` services from a key table. It fails if there are none.
fn read(path: &Path) -> Result<Vec<Entry>, KerberosError> {
    let wrong = |problem: &dyn std::fmt::Display| KerberosError::Keytab(path.to_owned(), problem.to_string());
    let file = File::open(path).map_err(|error| wrong(&error))?;
    let mode = file.metadata().map_err(|error| wrong(&error))?.mode();
    if mode & OTHERS_READ_OR_WRITE != 0 {
        return Err(wrong(&"every user could forge tickets with these keys; run chmod o-rw on the file"));
    }

    let mut bytes = Vec::new();
    file.take(KEYTAB_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| wrong(&error))?;
    let mut entries = match keytab::decode(&bytes) {
        Some((entries, _)) if bytes.len() as u64 <= KEYTAB_BYTES_MAX => entries,
        _ => return Err(wrong(&"expected a key table of at most 1 MiB")),
    };
    entries.retain(|entry| entry.name.components()[0] == SERVICE);
    if entries.is_empty() {
        return Err(wrong(&"expected an AES key of HTTP/HOST"));
    }
    Ok(entries)
}

/// Splits `PRINCIPAL=USER` into the pattern and the user; `None` if the rule is malformed.
fn parse_rule(rule: &str) -> Option<(Name, String)> {
    let (pattern, user) = rule.rsplit_once('=')?;
    let pattern = Name::parse(pattern.trim(), "").ok()?;
    let user = user.trim();
    let mut wildcards = pattern.components().iter().filter(|part| part.contains(ANY));
    // A pattern has at most one wildcard, which is a whole component. The user may have the
    // wildcard only if the pattern does.
    let is_clear = match (wildcards.next(), wildcards.next()) {
        (None, _) => !user.contains(ANY),
        (Some(only), more) => only == ANY && more.is_none(),
    };
    let is_valid = is_clear && !user.is_empty() && !pattern.realm().contains(ANY);
    is_valid.then(|| (pattern, user.to_owned()))
}

/// The user that a rule gives a client, if its pattern matches.
fn apply((pattern, user): &(Name, String), client: &Name, own_realm: Option<&str>) -> Option<String> {
    let realm = if pattern.realm().is_empty() { own_realm? } else { pattern.realm() };
    let mut pairs = pattern.components().iter().zip(client.components());
    let matches = client.realm() == realm
        && client.components().len() == pattern.components().len()
        && pairs.clone().all(|(wanted, found)| wanted == ANY || wanted == found);
    // The client's component at the place of the wildcard.
    let any = pairs.find(|(wanted, _)| *wanted == ANY).map_or("", |(_, found)| found);
    matches.then(|| user.replace(ANY, any))
}

#[cfg(test)]
mod tests {
    use synod_kerberos::wire::Key;

    use super::*;

    fn load(realms: &[&str], rules: &[&str]) -> Result<Kerberos, KerberosError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut bytes = keytab::MAGIC.to_vec();
        for realm in realms {
            let name = Name::parse("HTTP/db", realm).unwrap();
            let key = Key::new(17, &[7; 16]).unwrap();
            Entry::new(name, 1, key).encode(std::time::Duration::ZERO, &mut bytes);
        }
        std::fs::write(file.path(), bytes).unwrap();
        Kerberos::load(file.path(), &Vec::from_iter(rules.iter().map(ToString::to_string)))
    }

    // Guarantee (users): The key of a second realm lets in only that realm's principals, and only
    // by rules that name it.
    #[test]
    fn a_second_realm_never_counts_as_the_own() {
        let user = |kerberos: &Kerberos, client, issuer| {
            kerberos.user_of(&Name::parse(client, "").unwrap(), issuer).ok()
        };
        let ambiguous = load(&["OWN", "PARTNER"], &["*=*", "*@PARTNER=partner-*"]).unwrap_err();
        assert!(ambiguous.to_string().contains("realms OWN and PARTNER"), "{ambiguous}");
        // The partner's key may also be added while the member runs.
        let one = load(&["OWN", "OWN"], &["*=*", "*@PARTNER=partner-*"]).unwrap();
        let two = load(&["OWN", "PARTNER"], &["*@OWN=*", "*@PARTNER=partner-*"]).unwrap();
        for kerberos in [&one, &two] {
            assert_eq!(user(kerberos, "root@OWN", "OWN").unwrap(), "root");
            assert_eq!(user(kerberos, "root@PARTNER", "PARTNER").unwrap(), "partner-root");
            assert_eq!(user(kerberos, "root@OWN", "PARTNER"), None);
        }
        assert_eq!(user(&one, "ann@PARTNER", "OWN").unwrap(), "partner-ann", "the own KDC may trust others");
    }

    // Guarantee (users): A principal of another realm, or with more components, is not the user of the
    // same name.
    #[test]
    fn a_rule_matches_whole_components_of_one_realm() {
        for (rule, client, expected) in [
            ("*=*", "ann@OWN", Some("ann")),
            ("*=*", "root@OTHER", None),
            ("*=*", "root/admin@OWN", None),
            (" */admin = root ", "ann/admin@OWN", Some("root")),
            ("*/admin=root", r"ann\/admin@OWN", None),
            ("*@OTHER=guest-*", "ann@OTHER", Some("guest-ann")),
            ("ann=root", "anna@OWN", None),
        ] {
            let user = apply(&parse_rule(rule).unwrap(), &Name::parse(client, "").unwrap(), Some("OWN"));
            assert_eq!(user.as_deref(), expected, "{rule} {client}");
        }
        for rule in ["ann", "ann=", "=root", "a*=root", "*/*=*", "ann=*", "*@*=*"] {
            assert_eq!(parse_rule(rule), None, "{rule}");
        }
    }
}
