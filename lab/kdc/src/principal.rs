//! [`Principal`]: the record of a user or a service.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_cli_support::Failure;
use synod_kerberos::Account;
use synod_kerberos::wire::{Aes, EncryptionType, Key, Name};

use crate::master_key::random;

const HOUR: u64 = 3_600;

/// A principal as it is stored, in JSON under the master key.
#[derive(Clone, Serialize, Deserialize)]
pub struct Principal {
    /// The version, the encryption type and the secret of each key, the newest version first.
    keys: Vec<(u32, i64, Vec<u8>)>,
    pub is_service: bool,
    pub is_enabled: bool,
    pub lifetime_seconds: u64,
    pub renewable_seconds: u64,
}

/// Where new keys come from.
pub enum Secret {
    Password(String),
    Random,
}

impl Default for Principal {
    fn default() -> Principal {
        let (lifetime_seconds, renewable_seconds) = (10 * HOUR, 7 * 24 * HOUR);
        Principal {
            keys: Vec::new(),
            is_service: true,
            is_enabled: true,
            lifetime_seconds,
            renewable_seconds,
        }
    }
}

impl Principal {
    /// The version of its newest keys; 0 if it has none yet.
    pub fn version(&self) -> u32 {
        self.keys.first().map_or(0, |(version, ..)| *version)
    }

    pub fn keys(&self) -> impl Iterator<Item = (u32, Key)> {
        self.keys.iter().filter_map(|(version, kind, secret)| Some((*version, Key::new(*kind, secret)?)))
    }

    /// The types of its newest keys.
    pub fn types(&self) -> Vec<EncryptionType> {
        self.keys().filter(|(version, _)| *version == self.version()).map(|(_, key)| key.kind()).collect()
    }

    /// Gives it the next version of keys. With `keeps_old` the present version stays, and no other.
    pub fn set_keys(&mut self, name: &Name, secret: &Secret, types: &[EncryptionType], keeps_old: bool) {
        let old = self.version();
        self.keys.retain(|(version, ..)| keeps_old && *version == old);
        let new = types.iter().map(|kind| match secret {
            Secret::Password(password) => {
                Key::from_password(*kind, password.as_bytes(), name.salt().as_bytes())
            }
            Secret::Random => Key::random(*kind, &mut || u64::from_le_bytes(random())),
        });
        self.keys.splice(..0, new.map(|key| (old + 1, key.kind() as i64, key.secret().to_vec())));
    }

    pub fn account(&self) -> Account<Aes> {
        let mut account = Account::new(self.keys().collect(), Duration::from_secs(self.lifetime_seconds));
        (account.is_service, account.is_enabled) = (self.is_service, self.is_enabled);
        account.renewable_max = Duration::from_secs(self.renewable_seconds);
        account
    }
}

/// Parses the name of a principal that must be of this realm.
pub fn name_in(realm: &str, text: &str) -> Result<Name, Failure> {
    let name = Name::parse(text, realm).map_err(Failure::usage)?;
    if name.realm() == realm {
        return Ok(name);
    }
    Err(Failure::usage(format!("expected a principal of the realm {realm}, found {name}")))
}
